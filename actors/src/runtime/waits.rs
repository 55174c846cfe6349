//! Splits the duration of a call by what its guest waited for.
//!
//! A guest is in at most one wait, so the parts never overlap. Its waits in the slow lane are queue time, and all
//! remaining time counts as CPU time. A wait lasts until the thread next polls the guest.

use std::time::{Duration, Instant};

use orama_proto::timing::Timing;

/// What a guest waits for. A wait for several operations has the first of their kinds, in this order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum WaitKind {
    Sql,
    Fetch,
    Other,
}

#[derive(Default)]
struct Total {
    nanos: u64,
    calls: u32,
}

/// The waits and calls of one invocation.
#[derive(Default)]
pub(crate) struct Waits {
    sql: Total,
    fetch: Total,
    other: Total,
    current: Option<(WaitKind, Instant)>,
}

impl Waits {
    fn total(&mut self, kind: WaitKind) -> &mut Total {
        match kind {
            WaitKind::Sql => &mut self.sql,
            WaitKind::Fetch => &mut self.fetch,
            WaitKind::Other => &mut self.other,
        }
    }

    pub(crate) fn count_call(&mut self, kind: WaitKind) {
        let total = self.total(kind);
        total.calls = total.calls.saturating_add(1);
    }

    /// Begins a wait, unless one has begun. Only then does it call `now`.
    pub(crate) fn begin(&mut self, kind: WaitKind, now: impl FnOnce() -> Instant) {
        self.current.get_or_insert_with(|| (kind, now()));
    }

    /// Ends the current wait, if there is one.
    pub(crate) fn end(&mut self, at: Instant) {
        if let Some((kind, since)) = self.current.take() {
            let nanos = at.saturating_duration_since(since).as_nanos();
            let nanos = u64::try_from(nanos).unwrap_or(u64::MAX);
            let total = self.total(kind);
            total.nanos = total.nanos.saturating_add(nanos);
        }
    }

    /// Splits the duration of a call that has ended. A wait that was cut short counts.
    pub(super) fn split(&mut self, ended: Instant, duration: Duration, queued: Duration) -> Timing {
        self.end(ended);
        let sql_us = self.sql.nanos / 1_000;
        let fetch_us = self.fetch.nanos / 1_000;
        let other_us = self.other.nanos / 1_000;
        let duration_us = u64::try_from(duration.as_micros()).unwrap_or(u64::MAX);
        let queue_us = u64::try_from(queued.as_micros()).unwrap_or(u64::MAX);
        Timing {
            queue_us,
            cpu_us: duration_us.saturating_sub(queue_us + sql_us + fetch_us + other_us),
            sql_us,
            fetch_us,
            other_us,
            sql_calls: self.sql.calls,
            fetch_calls: self.fetch.calls,
            other_calls: self.other.calls,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nested_and_unfinished_waits_count_once() {
        let start = Instant::now();
        let at = |micros| start + Duration::from_micros(micros);
        let mut waits = Waits::default();
        waits.count_call(WaitKind::Sql);
        waits.begin(WaitKind::Sql, || at(10));
        waits.begin(WaitKind::Other, || at(20));
        waits.end(at(30));
        waits.end(at(40));
        waits.begin(WaitKind::Other, || at(50));
        waits.end(at(55));
        waits.count_call(WaitKind::Fetch);
        waits.count_call(WaitKind::Fetch);
        waits.begin(WaitKind::Fetch, || at(60));
        let expected = Timing {
            queue_us: 5,
            cpu_us: 30,
            sql_us: 20,
            fetch_us: 40,
            other_us: 5,
            sql_calls: 1,
            fetch_calls: 2,
            ..Timing::default()
        };
        let duration = Duration::from_micros(100);
        let queued = Duration::from_micros(5);
        assert_eq!(waits.split(at(100), duration, queued), expected);
    }
}
