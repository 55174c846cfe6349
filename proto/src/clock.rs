//! The node's wall clock, which is the machine's clock with three protections against wrong settings.
//!
//! - A jump forward takes effect at once, because a resumed machine needs that. But nothing is deleted by it until it
//!   has lasted for the settle time.
//! - A jump back is ignored for the settle time, so that new data is not dated as already expired.
//! - While the machine's clock is far from a quorum of the members, the node uses their time.
//!
//! A clock is stored as its *origin*: what it showed when the monotonic clock of this process was zero. A running clock
//! keeps its origin, and a jump changes it.

use std::sync::LazyLock;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::time::{Duration, Instant, UNIX_EPOCH};

use crate::Timestamp;

/// A smaller step of a clock counts as skew, and is followed at once.
pub const JUMP_MIN: Duration = Duration::from_secs(60);

static STARTED: LazyLock<Instant> = LazyLock::new(Instant::now);
/// The members' clock, while it replaces the machine's.
static MEMBERS: SharedOrigin = SharedOrigin::unset();
/// The clock that has settled. Only a node sets it.
static TRUSTED: SharedOrigin = SharedOrigin::unset();
/// The same clock, once it has run for long enough to overrule a jump back.
static FLOOR: SharedOrigin = SharedOrigin::unset();
/// Whether the trusted clock continues from the last run, and so lacks the downtime.
static LACKS_DOWNTIME: AtomicBool = AtomicBool::new(false);

/// In microseconds since the Unix epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Origin(i64);

impl Origin {
    /// The clock that shows `time` now.
    fn of(time: Duration) -> Self {
        Self(micros(time).saturating_sub(micros(STARTED.elapsed())))
    }

    fn time(self) -> Duration {
        let time = self.0.saturating_add(micros(STARTED.elapsed()));
        Duration::from_micros(time.max(0).cast_unsigned())
    }

    fn is_near(self, other: Self) -> bool {
        Duration::from_micros(self.0.abs_diff(other.0)) <= JUMP_MIN
    }
}

fn micros(time: Duration) -> i64 {
    i64::try_from(time.as_micros()).unwrap_or(i64::MAX)
}

struct SharedOrigin(AtomicI64);

impl SharedOrigin {
    const UNSET: i64 = i64::MIN;

    const fn unset() -> Self {
        Self(AtomicI64::new(Self::UNSET))
    }

    fn time(&self) -> Option<Duration> {
        let origin = self.0.load(Ordering::Relaxed);
        (origin != Self::UNSET).then(|| Origin(origin).time())
    }

    fn set(&self, origin: Option<Origin>) {
        let origin = origin.map_or(Self::UNSET, |origin| origin.0);
        self.0.store(origin, Ordering::Relaxed);
    }
}

pub(crate) fn machine() -> Duration {
    UNIX_EPOCH.elapsed().unwrap_or_default()
}

/// The time since the Unix epoch. See [`Timestamp::now`].
pub fn now() -> Duration {
    MEMBERS.time().unwrap_or_else(|| {
        let machine = machine();
        let floor = FLOOR.time().filter(|floor| machine + JUMP_MIN < *floor);
        floor.unwrap_or(machine)
    })
}

pub(crate) fn settled() -> Duration {
    let now = now();
    let trusted = TRUSTED.time().filter(|trusted| *trusted + JUMP_MIN < now);
    trusted.unwrap_or(now)
}

/// The time of the clock that has settled, in a node.
pub fn trusted() -> Option<Timestamp> {
    TRUSTED.time().map(Timestamp::from_duration)
}

/// How far [`now`] can be trusted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Confidence {
    Settled,
    /// The clock has jumped forward, and may be corrected.
    MaybeAhead,
    /// The node has started with a clock that is behind, and continues from its last run. The true time is later.
    Behind,
}

pub fn confidence() -> Confidence {
    let now = now();
    if settled() + JUMP_MIN < now {
        Confidence::MaybeAhead
    } else if LACKS_DOWNTIME.load(Ordering::Relaxed)
        && MEMBERS.time().is_none()
        && machine() + JUMP_MIN < now
    {
        Confidence::Behind
    } else {
        Confidence::Settled
    }
}

/// Compares the machine's clock with a quorum of the members, whose clocks are `ahead_ms` ahead of it. Without such a
/// quorum, the last comparison stands. Returns whether the machine's clock is wrong, so that theirs is used.
pub fn compare_with_members(ahead_ms: Option<i64>) -> bool {
    let machine = Origin::of(machine());
    let members = match ahead_ms {
        Some(ahead_ms) => Some(Origin(
            machine.0.saturating_add(ahead_ms.saturating_mul(1_000)),
        )),
        None => MEMBERS.time().map(Origin::of),
    };
    let replacement = members.filter(|members| !members.is_near(machine));
    MEMBERS.set(replacement);
    replacement.is_some()
}

/// The trusted time, which a node stores across restarts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TrustedTime {
    pub time: Timestamp,
    /// Whether that clock has run for the settle time. A new node's first reading may be wrong too.
    pub is_established: bool,
}

/// Decides when a jump of the clock has lasted long enough to be trusted. A node has one.
#[derive(Debug)]
pub struct JumpWatch {
    settle_time: Duration,
    trusted: Origin,
    is_established: bool,
    /// The clock as last read, and since when it has not jumped.
    current: (Origin, Instant),
}

impl JumpWatch {
    /// Continues from the time of the last run. Downtime counts as a jump, because it looks the same as a wrong clock.
    pub fn new(stored: Option<TrustedTime>, settle_time: Duration) -> Self {
        let machine = Origin::of(machine());
        let stored_origin = stored.map(|it| Origin::of(Duration::from_micros(it.time.0)));
        LACKS_DOWNTIME.store(stored.is_some(), Ordering::Relaxed);
        Self {
            settle_time,
            trusted: stored_origin.unwrap_or(machine),
            is_established: stored.is_some_and(|it| it.is_established),
            current: (machine, Instant::now()),
        }
    }

    /// Reads the clock, and applies the result to the whole process. Returns the seconds of a jump that has not settled,
    /// which are negative for a jump back.
    pub fn update(&mut self) -> Option<i64> {
        let origin = Origin::of(MEMBERS.time().unwrap_or_else(machine));
        self.observe(origin, Instant::now());
        LACKS_DOWNTIME.fetch_and(origin != self.trusted, Ordering::Relaxed);
        TRUSTED.set(Some(self.trusted));
        FLOOR.set(self.is_established.then_some(self.trusted));
        (origin != self.trusted).then(|| (origin.0 - self.trusted.0) / 1_000_000)
    }

    pub fn trusted(&self) -> TrustedTime {
        TrustedTime {
            time: Timestamp::from_duration(self.trusted.time()),
            is_established: self.is_established,
        }
    }

    fn observe(&mut self, origin: Origin, now: Instant) {
        let (previous, since) = self.current;
        let since = if origin.is_near(previous) { since } else { now };
        self.current = (origin, since);
        let has_lasted = now.saturating_duration_since(since) >= self.settle_time;
        let corrects_first_reading = !self.is_established && origin < self.trusted;
        if has_lasted || corrects_first_reading || origin.is_near(self.trusted) {
            self.trusted = origin;
            self.is_established |= has_lasted;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SETTLE_SECS: u64 = 600;
    const DAY: i64 = 86_400;

    /// The trusted clock after each reading. A reading is a second of uptime and the error of the clock in seconds.
    fn trusted(is_established: bool, readings: &[(u64, i64)]) -> Vec<i64> {
        let start = Instant::now();
        let mut watch = JumpWatch {
            settle_time: Duration::from_secs(SETTLE_SECS),
            trusted: Origin(0),
            is_established,
            current: (Origin(0), start),
        };
        let trusted = readings.iter().map(|(uptime, error)| {
            let now = start + Duration::from_secs(*uptime);
            watch.observe(Origin(error * 1_000_000), now);
            watch.trusted.0 / 1_000_000
        });
        trusted.collect()
    }

    #[test]
    fn a_jump_is_trusted_once_it_has_lasted() {
        for jump in [2 * DAY, -2 * DAY] {
            let brief = [(1, jump), (599, jump), (600, 0), (900, jump), (1400, jump)];
            assert_eq!(trusted(true, &brief), [0; 5]);
            let lasting = [(1, jump), (600, jump + 3), (601, jump + 3)];
            assert_eq!(trusted(true, &lasting), [0, 0, jump + 3]);
            let changing = [(1, jump), (300, 2 * jump), (700, 2 * jump)];
            assert_eq!(trusted(true, &changing), [0; 3]);
        }
        assert_eq!(trusted(true, &[(1, 30), (2, -20)]), [30, -20]);
    }

    #[test]
    fn a_new_node_follows_a_jump_back_at_once() {
        assert_eq!(trusted(false, &[(1, DAY), (2, -DAY)]), [0, -DAY]);
        assert_eq!(trusted(false, &[(600, 0), (601, -DAY)]), [0, 0]);
    }
}
