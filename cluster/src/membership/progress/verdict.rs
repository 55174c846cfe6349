//! Decides whether this node is impaired, as a pure function of its delay and the members' reports.
//!
//! A node is compared with the members' upper median, which only a minority can exceed. So a cluster that is slow, full
//! or overloaded as a whole sheds nobody.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};

/// A shorter delay is never a fault.
pub(super) const DELAY_LIMIT: Duration = Duration::from_secs(3);
/// A disk whose median sync is faster than this is never slow.
const SLOW_SYNC: Duration = Duration::from_millis(250);
/// How many times the members' median a node must exceed.
const FACTOR: u32 = 4;
/// A delay is remembered this long. Longer delays count as equal.
const WINDOW: Duration = Duration::from_secs(30);
/// An impaired node returns when it has been without a delay for this long.
const RECOVERY: Duration = Duration::from_secs(10);

/// Members exchange it, so the order of its variants is a wire format.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::membership) enum Cause {
    DiskHung,
    DiskFull,
    DiskFailing,
    DiskSlow,
    DirectoryMissing,
    MetadataBehind,
    SecondCluster,
    WrongClock,
}

impl Cause {
    pub(super) const ALL: [Self; 8] = [
        Self::DiskHung,
        Self::DiskFull,
        Self::DiskFailing,
        Self::DiskSlow,
        Self::DirectoryMissing,
        Self::MetadataBehind,
        Self::SecondCluster,
        Self::WrongClock,
    ];

    pub(super) fn label(self) -> &'static str {
        match self {
            Self::DiskHung => "disk_hung",
            Self::DiskFull => "disk_full",
            Self::DiskFailing => "disk_failing",
            Self::DiskSlow => "disk_slow",
            Self::DirectoryMissing => "directory_missing",
            Self::MetadataBehind => "metadata_behind",
            Self::SecondCluster => "second_cluster",
            Self::WrongClock => "wrong_clock",
        }
    }

    pub(super) fn describe(self) -> &'static str {
        match self {
            Self::DiskHung => "its disk hangs",
            Self::DiskFull => "its disk is full",
            Self::DiskFailing => "writes to its disk fail",
            Self::DiskSlow => "its disk is much slower than those of the other members",
            Self::DirectoryMissing => "its data directory is missing",
            Self::MetadataBehind => "it lacks changes of the metadata that other members have",
            Self::WrongClock => "its clock is more than a minute away from those of most members",
            Self::SecondCluster => {
                "it has founded a second cluster at the address of a member of another one. To rejoin that one, move its \
                 data directory aside, and start it with --join and without --bootstrap-expect"
            }
        }
    }
}

/// For how long a node has made no progress.
#[derive(Debug, Clone, Copy)]
pub(super) struct Delay {
    pub(super) time: Duration,
    pub(super) cause: Cause,
}

/// The durations of recent disk probes.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct SyncTimes {
    pub(super) median: Duration,
    /// The 80th percentile. When all disks become slow, it rises before any median does.
    pub(super) high: Duration,
}

/// A node's progress, according to itself. Members exchange it, so its fields and their order are a wire format.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::membership) struct ProgressReport {
    /// The longest delay within [`WINDOW`].
    pub(in crate::membership) worst_delay: Duration,
    /// See [`SyncTimes::high`].
    pub(in crate::membership) sync_time: Duration,
    /// The cause of a delay beyond [`DELAY_LIMIT`], or of the impairment.
    pub(in crate::membership) cause: Option<Cause>,
    pub(in crate::membership) is_impaired: bool,
    /// The applied index of the metadata.
    pub(in crate::membership) applied: u64,
}

#[derive(Default)]
pub(super) struct Judge {
    delays: VecDeque<(Instant, Duration)>,
    /// While this node is impaired: why, and when that was last seen.
    impairment: Option<(Cause, Instant)>,
}

impl Judge {
    /// `members` has an item for each member, which is `None` for a silent one. The report lacks the applied index.
    pub(super) fn judge(
        &mut self,
        now: Instant,
        delay: Option<Delay>,
        syncs: SyncTimes,
        members: &[Option<ProgressReport>],
    ) -> ProgressReport {
        let time = delay.map_or(Duration::ZERO, |it| it.time.min(WINDOW));
        self.delays
            .retain(|(at, earlier)| *earlier > time && now < *at + WINDOW);
        self.delays.push_back((now, time));
        let delay_limit = outlier_limit(members, |it| it.worst_delay).max(DELAY_LIMIT);
        let sync_limit = outlier_limit(members, |it| it.sync_time).max(SLOW_SYNC);
        let overdue = delay.filter(|it| it.time > DELAY_LIMIT).map(|it| it.cause);

        if let Some(cause) = overdue.filter(|_| time > delay_limit) {
            self.impairment = Some((cause, now));
        } else if syncs.median > sync_limit {
            self.impairment = Some((Cause::DiskSlow, now));
        } else if self.worst_delay() <= delay_limit && syncs.high <= sync_limit {
            // The others are no better any more.
            self.impairment = None;
        } else if self
            .impairment
            .take_if(|(_, at)| now >= *at + RECOVERY)
            .is_some()
        {
            // The fault was this node's alone, and must not excuse the next member's.
            self.delays.clear();
        }
        ProgressReport {
            worst_delay: self.worst_delay(),
            sync_time: syncs.high,
            cause: overdue.or(self.impairment.map(|(cause, _)| cause)),
            is_impaired: self.impairment.is_some(),
            applied: 0,
        }
    }

    fn worst_delay(&self) -> Duration {
        self.delays
            .front()
            .map_or(Duration::ZERO, |(_, time)| *time)
    }
}

/// [`FACTOR`] times the upper median. A silent member counts as infinitely slow.
fn outlier_limit(
    members: &[Option<ProgressReport>],
    measure: fn(&ProgressReport) -> Duration,
) -> Duration {
    let times = members
        .iter()
        .map(|it| it.as_ref().map_or(Duration::MAX, measure));
    let mut times = Vec::from_iter(times);
    times.sort_unstable();
    let median = times.get(times.len() / 2).unwrap_or(&Duration::MAX);
    median.saturating_mul(FACTOR)
}

#[cfg(test)]
#[path = "verdict_tests.rs"]
mod tests;
