//! Ends the calls of an event shortly before its timeout.
//!
//! A failed event is retried, but not one that has timed out. Without this, a service that hangs would turn every event
//! into a dead letter at its first attempt.

use std::time::Duration;

use orama_proto::invocation_kind::InvocationKind;
use tokio::time::{Instant, timeout_at};

use super::guest::Guest;

/// The longest time that is left for the function to handle the error.
const MARGIN_MAX: Duration = Duration::from_secs(2);

/// A call has reached its [`CallDeadline`].
#[derive(Debug, thiserror::Error)]
#[error("no complete response shortly before the function's timeout")]
pub struct TimeIsShort;

/// The end of a call to another service or function. It has none unless it belongs to an event with retries.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct CallDeadline(Option<Instant>);

impl CallDeadline {
    /// For a call that starts now.
    pub(crate) fn of(guest: &Guest) -> Self {
        let has_retries =
            guest.kind == InvocationKind::Event && guest.function.spec.retry_count > 0;
        Self(has_retries.then(|| {
            let end = Instant::from(guest.deadline.at);
            end - margin(
                guest.deadline.after,
                end.saturating_duration_since(Instant::now()),
            )
        }))
    }

    pub(crate) async fn limit<T>(self, call: impl Future<Output = T>) -> Result<T, TimeIsShort> {
        match self.0 {
            Some(deadline) => timeout_at(deadline, call).await.map_err(|_| TimeIsShort),
            None => Ok(call.await),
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
