//! Ends the calls of an event shortly before its timeout.
//!
//! A failed event is retried, but not one that has timed out. Without this, a service that hangs would turn every event
//! into a dead letter at its first attempt.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use orama_proto::invocation_kind::InvocationKind;
use tokio::time::{Instant, timeout_at};

use super::call::GuestError;
use super::guest::Guest;

/// The longest time that is left for the function to handle the error.
const MARGIN_MAX: Duration = Duration::from_secs(2);

/// A call has reached its [`CallDeadline`].
#[derive(Debug, thiserror::Error)]
#[error("no complete response shortly before the function's timeout")]
pub struct TimeIsShort;

/// The end of a call to another service or function. It has none unless it belongs to an event with retries.
#[derive(Debug, Clone, Default)]
pub(crate) struct CallDeadline(Option<(Instant, HasHung)>);

/// Whether a call of the invocation has reached its deadline, or a client's own timeout has cancelled it.
#[derive(Debug, Clone, Default)]
struct HasHung(Arc<AtomicBool>);

/// Marks a call as hung if it is dropped before it completes.
struct PendingCall<'a>(Option<&'a HasHung>);

impl PendingCall<'_> {
    fn complete(mut self) {
        self.0 = None;
    }
}

impl Drop for PendingCall<'_> {
    fn drop(&mut self) {
        if let Some(has_hung) = self.0 {
            has_hung.0.store(true, Ordering::Relaxed);
        }
    }
}

impl CallDeadline {
    /// For a call that starts now.
    pub(crate) fn of(guest: &mut Guest) -> Self {
        if guest.kind != InvocationKind::Event || guest.function.spec.retry_count == 0 {
            return Self(None);
        }
        let end = Instant::from(guest.deadline.at);
        let left = end.saturating_duration_since(Instant::now());
        let has_hung = guest.host_state.get_or_default::<HasHung>().clone();
        Self(Some((end - margin(guest.deadline.after, left), has_hung)))
    }

    pub(crate) async fn limit<T>(&self, call: impl Future<Output = T>) -> Result<T, TimeIsShort> {
        let Some((deadline, has_hung)) = &self.0 else {
            return Ok(call.await);
        };
        let pending = PendingCall(Some(has_hung));
        let output = timeout_at(*deadline, call).await.map_err(|_| TimeIsShort)?;
        pending.complete();
        Ok(output)
    }
}

/// The error of a guest that has run out of time. A client library may spend the margin on a retry of its own.
pub(super) fn timeout_error(guest: &mut Guest) -> GuestError {
    let has_hung = guest.host_state.get_or_default::<HasHung>();
    if has_hung.0.load(Ordering::Relaxed) {
        GuestError::HungCall
    } else {
        GuestError::Timeout {
            after: guest.deadline.after,
        }
    }
}

/// A late call gets half of the time that is left, so that the function can still report an error.
fn margin(timeout: Duration, left: Duration) -> Duration {
    MARGIN_MAX.min(timeout / 5).min(left / 2)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_call_has_some_time_and_leaves_some() {
        let millis = Duration::from_millis;
        for (timeout, left, expected) in [
            (30_000, 30_000, 2_000),
            (30_000, 2_000, 1_000),
            (1_000, 1_000, 200),
            (1_000, 0, 0),
        ] {
            assert_eq!(margin(millis(timeout), millis(left)), millis(expected));
        }
    }
}
