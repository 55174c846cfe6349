//! The timeouts of Raft. They all grow with the heartbeat interval, except for the lease that reads rely on.

use std::time::Duration;

/// The default and shortest heartbeat interval. openraft also uses the interval as the timeout of a heartbeat.
pub const HEARTBEAT_DEFAULT: Duration = Duration::from_millis(150);
/// The longest heartbeat interval. It is short enough that a follower with the default timing does not start an
/// election between two heartbeats.
pub const HEARTBEAT_MAX: Duration = Duration::from_millis(750);

/// How long a leader may serve lease reads after a quorum has responded. Never increase it: it is the shortest time
/// that a voter of any release or configuration waits before electing a new leader.
pub(super) const LEASE: Duration = Duration::from_millis(750);

#[derive(Debug, Clone, Copy)]
pub(super) struct Timing {
    pub(super) heartbeat: Duration,
}

impl Timing {
    pub(super) fn new(heartbeat: Duration) -> Self {
        let heartbeat = heartbeat.clamp(HEARTBEAT_DEFAULT, HEARTBEAT_MAX);
        Self { heartbeat }
    }

    /// Scales a timeout, given for the default heartbeat interval, to the configured interval.
    fn scaled(self, millis: u32) -> Duration {
        self.heartbeat * millis / HEARTBEAT_DEFAULT.as_millis() as u32
    }

    /// The range of the election timeout. A follower waits for the maximum (its lease), and then for a random time in
    /// the range. By default, an election starts 1.15 to 1.5 s after the last contact with the leader.
    pub(super) fn election(self) -> [Duration; 2] {
        [self.scaled(400), self.scaled(750)]
    }

    /// How long a leader pauses its heartbeats after losing its quorum. It is long enough for an election.
    pub(super) fn silence(self) -> Duration {
        self.scaled(1_600)
    }

    /// How far the target of a leadership transfer may lag. It waits for its last entries for the shortest election
    /// timeout.
    pub(super) fn successor_lag(self) -> Duration {
        self.scaled(300)
    }

    /// The time within which an election completes if a quorum is reachable.
    pub(super) fn failover(self) -> Duration {
        self.scaled(2_000)
    }

    /// How long a request for a read index may take before it is repeated.
    pub(super) fn read_index(self) -> Duration {
        self.scaled(1_000)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn election_timeouts_outlast_the_lease_and_the_slowest_heartbeat() {
        for millis in 0..2_000 {
            let timing = Timing::new(Duration::from_millis(millis));
            let [election_min, election_max] = timing.election();
            assert!(election_max >= LEASE && timing.silence() >= 2 * election_max);
            assert!(HEARTBEAT_MAX < election_min + election_max);
        }
    }
}
