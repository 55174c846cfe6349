//! The timeouts of Raft. They all grow with the heartbeat interval, except for the lease that reads rely on.

use std::time::Duration;

/// The default and shortest heartbeat interval. openraft also gives up on a heartbeat's response after it.
pub const HEARTBEAT_DEFAULT: Duration = Duration::from_millis(150);
/// A follower with the default timing does not campaign between two heartbeats at this interval.
pub const HEARTBEAT_MAX: Duration = Duration::from_millis(750);

/// How long a leader serves reads after a quorum has responded. No voter of any release or timing waits for less, so
/// this must never grow.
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

    /// A time that is `millis` with the default heartbeat.
    fn scaled(self, millis: u32) -> Duration {
        self.heartbeat * millis / HEARTBEAT_DEFAULT.as_millis() as u32
    }

    /// The range of the election timeout. A follower waits for the maximum (its lease), and then for a random time in
    /// the range. By default, an election starts 1.15 to 1.5 s after the last contact with the leader.
    pub(super) fn election(self) -> [Duration; 2] {
        [self.scaled(400), self.scaled(750)]
    }

    /// How long a leader sends nothing after it has lost its quorum. An election fits into it.
    pub(super) fn silence(self) -> Duration {
        self.scaled(1_600)
    }

    /// By then an election has ended, if there is a quorum.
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
    fn any_two_timings_are_safe_and_stable_together() {
        for millis in 0..2_000 {
            let timing = Timing::new(Duration::from_millis(millis));
            let [least, most] = timing.election();
            assert!(most >= LEASE && timing.silence() >= 2 * most);
            assert!(HEARTBEAT_MAX < least + most);
        }
    }
}
