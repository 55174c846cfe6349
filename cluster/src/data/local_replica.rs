//! Reports the state of this node's copy of a database, without any I/O.

use std::time::Duration;

use orama_proto::sql::DatabaseId;
use orama_raft::{HEARTBEAT_DEFAULT, HEARTBEAT_MAX};

use super::{DataGroups, Replica};

/// A replica is cut off when it has missed this many heartbeats, which is when an election starts at the latest.
const MISSED_HEARTBEATS_MAX: u32 = 10;

impl DataGroups {
    /// The interval of Raft's heartbeats, with which the duration of an election scales.
    pub fn heartbeat(&self) -> Duration {
        let configured = self.0.options.group.heartbeat;
        configured.clamp(HEARTBEAT_DEFAULT, HEARTBEAT_MAX)
    }

    /// Whether this node has an intact copy of a database, and is in contact with its leader.
    pub fn has_usable_replica(&self, database: &DatabaseId) -> bool {
        self.replica_of(database).is_some_and(|replica| {
            let silence = replica.group.since_leader_contact();
            !replica.machine.is_fenced(database)
                && silence.is_some_and(|time| time < self.heartbeat() * MISSED_HEARTBEATS_MAX)
        })
    }

    /// The index of the last entry that was applied to this node's copy of a database. A later read sees that entry.
    pub fn applied_to(&self, database: &DatabaseId) -> Option<u64> {
        let databases = self.replica_of(database)?.machine.databases()?;
        Some(databases.find(database)?.mark.applied)
    }

    fn replica_of(&self, database: &DatabaseId) -> Option<Replica> {
        self.serving_replica(self.0.meta.group_of(database)?)
    }
}
