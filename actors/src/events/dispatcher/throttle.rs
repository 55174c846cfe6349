//! Throttles event delivery. A function that keeps failing is invoked less often, so that an outage of a service
//! that it needs does not use up the retries of all its events. Held events are released at a bounded rate.

use std::collections::{BTreeSet, HashMap};
use std::time::Duration;

use orama_proto::backoff::Backoff;
use orama_proto::limits::EVENTS_RETURNING_PER_SEC;
use orama_proto::{ApiError, ErrorCode, FunctionName, Timestamp};

use crate::events::queue::event::{Event, Origin};
use crate::events::time::after;
use crate::invoke::InvokeOutput;
use crate::invoke::worker::rejects_input;

/// A function's events are held after events of this many different origins have failed in a row.
const FAILURE_THRESHOLD: usize = 5;
/// The minimum and maximum pause between probes. The pause doubles with each failure.
const PAUSE_RANGE: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(30));
/// The window of the rate limit for released events.
const WINDOW: Duration = Duration::from_millis(100);
const RELEASED_PER_WINDOW: u32 = EVENTS_RETURNING_PER_SEC / 10;
/// A function's state is dropped after this long without an update.
const STATE_TTL: Duration = Duration::from_secs(600);

/// The functions of a database that have recently failed or had held events.
#[derive(Default)]
pub(super) struct Throttles(HashMap<FunctionName, Throttle>);

#[derive(Default)]
struct Throttle {
    /// The origins of the events that have failed since the last success, up to [`FAILURE_THRESHOLD`].
    failed: BTreeSet<Origin>,
    /// The pauses between probes while the function is failing, and when the current one ends.
    backoff: Option<Backoff>,
    paused_until: Timestamp,
    /// The running event that probes whether the function works again.
    probing: Option<i64>,
    /// When the function recovered.
    recovered_at: Timestamp,
    /// The end of the current window, and the number of held events that were released in it.
    released: (Timestamp, u32),
    /// When this state last changed.
    updated_at: Timestamp,
}

/// The functions that are throttled.
#[derive(Default)]
pub(super) struct Held {
    /// The functions that get no events.
    pub(super) waiting: Vec<FunctionName>,
    /// The functions that get one event, to probe whether they work again.
    pub(super) probing: Vec<FunctionName>,
}

impl Throttle {
    fn is_failing(&self) -> bool {
        self.failed.len() == FAILURE_THRESHOLD
    }

    fn is_from_wrong_clock(&self, now: Timestamp) -> bool {
        let times = [
            self.updated_at,
            self.paused_until,
            self.recovered_at,
            self.released.0,
        ];
        times.iter().any(|at| at.is_far_ahead_of(now))
    }

    fn is_rate_limited(&self, now: Timestamp) -> bool {
        self.released.0 > now && self.released.1 >= RELEASED_PER_WINDOW
    }
}

impl Throttles {
    /// The functions that are throttled now. A function that has changed since its failures is reset, because its new
    /// version may work.
    pub(super) fn held(
        &mut self,
        now: Timestamp,
        changed_at: impl Fn(&FunctionName) -> Timestamp,
    ) -> Held {
        self.0.retain(|function, throttle| {
            after(throttle.updated_at, STATE_TTL) > now
                && !throttle.is_from_wrong_clock(now)
                && (changed_at(function) <= throttle.updated_at || !throttle.is_failing())
        });
        let mut held = Held::default();
        for (function, throttle) in &self.0 {
            if throttle.is_failing() && throttle.probing.is_none() && throttle.paused_until <= now {
                held.probing.push(function.clone());
            } else if throttle.is_failing() || throttle.is_rate_limited(now) {
                held.waiting.push(function.clone());
            }
        }
        held
    }

    /// When the result of [`Self::held`] changes next, unless an event ends earlier.
    pub(super) fn next(&self, now: Timestamp) -> Option<Timestamp> {
        let next = self.0.values().map(|throttle| match () {
            () if throttle.is_failing() && throttle.paused_until > now => throttle.paused_until,
            () if throttle.is_rate_limited(now) => throttle.released.0,
            () => after(throttle.updated_at, STATE_TTL),
        });
        next.min()
    }

    /// Whether a function keeps failing.
    pub(super) fn is_failing(&self, function: &FunctionName) -> bool {
        self.0.get(function).is_some_and(Throttle::is_failing)
    }

    /// Whether an event may start now. `changed_at` is when its function was last enabled or deployed.
    pub(super) fn may_start(
        &mut self,
        event: &Event,
        changed_at: Timestamp,
        now: Timestamp,
    ) -> bool {
        let throttle = self.0.get_mut(&event.function);
        let recovered_at = throttle
            .as_ref()
            .map_or(Timestamp(0), |throttle| throttle.recovered_at);
        if let Some(throttle) = throttle.filter(|throttle| throttle.is_failing()) {
            let is_allowed = throttle.probing.is_none() && throttle.paused_until <= now;
            if is_allowed {
                throttle.probing = Some(event.id);
            }
            return is_allowed;
        }
        if event.at >= changed_at.max(recovered_at).0 {
            return true;
        }
        let throttle = self.0.entry(event.function.clone()).or_default();
        if throttle.released.0 <= now {
            throttle.released = (after(now, WINDOW), 0);
        }
        let is_allowed = !throttle.is_rate_limited(now);
        throttle.released.1 += u32::from(is_allowed);
        throttle.updated_at = now;
        is_allowed
    }

    /// Records an event's result.
    pub(super) fn ended(
        &mut self,
        event: &Event,
        result: Option<&Result<InvokeOutput, ApiError>>,
        now: Timestamp,
    ) {
        if let Some(throttle) = self.0.get_mut(&event.function) {
            throttle.probing = throttle.probing.filter(|id| *id != event.id);
        }
        let failure_codes = [ErrorCode::FunctionExecutionFailed, ErrorCode::Timeout];
        match result {
            Some(Ok(_)) => self.succeeded(&event.function, now),
            Some(Err(error)) if rejects_input(error) => {}
            Some(Err(error)) if failure_codes.contains(&error.code) => {
                self.failed(event, now);
            }
            // The function did not run.
            _ => {}
        }
    }

    fn succeeded(&mut self, function: &FunctionName, now: Timestamp) {
        let Some(throttle) = self.0.get_mut(function) else {
            return;
        };
        if throttle.is_failing() {
            throttle.recovered_at = now;
            throttle.updated_at = now;
        }
        throttle.failed.clear();
        throttle.backoff = None;
    }

    fn failed(&mut self, event: &Event, now: Timestamp) {
        let throttle = self.0.entry(event.function.clone()).or_default();
        throttle.updated_at = now;
        if throttle.is_failing() && throttle.paused_until > now {
            return;
        }
        if !throttle.is_failing() {
            throttle.failed.insert(event.origin());
        }
        if throttle.is_failing() {
            let backoff = throttle
                .backoff
                .get_or_insert_with(|| Backoff::new(PAUSE_RANGE.0, PAUSE_RANGE.1));
            throttle.paused_until = after(now, backoff.next_delay());
        }
    }
}

#[cfg(test)]
mod tests {
    use orama_proto::invocation::Trigger;

    use super::*;
    use crate::events::queue::event::tests::event;

    const SECOND: u64 = 1_000_000;

    fn event_with_id(id: i64) -> Event {
        let mut event = event(Trigger::Pubsub, b"");
        event.id = id;
        event.event = id.to_string();
        event.at = 1;
        event
    }

    fn failed() -> Result<InvokeOutput, ApiError> {
        Err(ApiError::new(ErrorCode::FunctionExecutionFailed, "no"))
    }

    fn success() -> Result<InvokeOutput, ApiError> {
        Ok(InvokeOutput {
            output: bytes::Bytes::new(),
            has_logged_failure: false,
            http: None,
            duration_ms: 1,
            node: "n".into(),
        })
    }

    fn unchanged(_: &FunctionName) -> Timestamp {
        Timestamp(0)
    }

    #[test]
    fn one_failing_event_does_not_hold_other_events() {
        let mut throttles = Throttles::default();
        let now = Timestamp(SECOND);
        for _ in 0..20 {
            throttles.ended(&event_with_id(1), Some(&failed()), now);
        }
        assert!(!throttles.is_failing(&event_with_id(1).function));
        assert!(throttles.held(now, unchanged).waiting.is_empty());
        assert!(throttles.may_start(&event_with_id(2), Timestamp(0), now));
    }

    #[test]
    fn failing_function_is_probed_with_backoff_until_it_recovers() {
        let mut throttles = Throttles::default();
        let mut now = Timestamp(SECOND);
        for id in 1..=9 {
            throttles.ended(&event_with_id(id), Some(&failed()), now);
        }
        let mut pauses = Vec::new();
        for id in 10..17 {
            assert_eq!(throttles.held(now, unchanged).waiting.len(), 1);
            assert!(!throttles.may_start(&event_with_id(id), Timestamp(0), now));
            let paused_until = throttles.next(now).unwrap();
            pauses.push((paused_until.0 - now.0) / SECOND);
            now = paused_until;
            assert_eq!(throttles.held(now, unchanged).probing.len(), 1);
            assert!(throttles.may_start(&event_with_id(id), Timestamp(0), now));
            assert!(!throttles.may_start(&event_with_id(99), Timestamp(0), now));
            throttles.ended(&event_with_id(id), Some(&failed()), now);
        }
        assert_eq!(pauses, [1, 2, 4, 8, 16, 30, 30]);

        // A new version gets events immediately.
        let deployed_at = Timestamp(now.0 + 1);
        let mut other = Throttles::default();
        for id in 1..=5 {
            other.ended(&event_with_id(id), Some(&failed()), now);
        }
        assert!(other.held(deployed_at, |_| deployed_at).waiting.is_empty());

        now = throttles.next(now).unwrap();
        assert!(throttles.may_start(&event_with_id(17), Timestamp(0), now));
        throttles.ended(&event_with_id(17), Some(&success()), now);
        let held = throttles.held(now, unchanged);
        assert!(held.waiting.is_empty() && held.probing.is_empty());
    }

    #[test]
    fn held_events_are_released_at_a_bounded_rate() {
        let mut throttles = Throttles::default();
        let enabled_at = Timestamp(SECOND);
        let mut started = 0;
        for tick in 0..1_000 {
            let now = Timestamp(enabled_at.0 + tick * SECOND / 1_000);
            let allowed =
                (0..5).filter(|id| throttles.may_start(&event_with_id(*id), enabled_at, now));
            started += allowed.count() as u32;
        }
        assert_eq!(started, EVENTS_RETURNING_PER_SEC);
        // The rate limit does not apply to new events.
        let mut new = event_with_id(1);
        new.at = enabled_at.0;
        assert!((0..1_000).all(|_| throttles.may_start(&new, enabled_at, enabled_at)));
    }
}
