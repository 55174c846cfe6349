//! Tracks the applied index and the floor, the index up to which the files are durable.

use std::io;
use std::time::{Duration, Instant};

use orama_proto::record;

use super::{DataStateMachine, save_fault};
use orama_raft::{MembershipRecord, Position, ResumePoint};
use orama_sql::{Databases, Floor};

/// The version of the group's record in a floor.
const FLOOR_VERSION: u8 = 1;
/// The floor is raised after this many entries.
const FLOOR_ENTRIES: u64 = 10_000;
/// It is also raised after this time, when there is anything new.
const FLOOR_INTERVAL: Duration = Duration::from_secs(30);

/// The entry up to which all databases have finished applying, and the members at that point.
#[derive(Debug, Clone, Default)]
pub(in crate::data) struct Progress {
    pub(in crate::data) at: Option<Position>,
    pub(in crate::data) membership: MembershipRecord,
}

impl Progress {
    /// Index of the last applied entry; 0 before the first.
    pub(in crate::data) fn index(&self) -> u64 {
        self.at.map_or(0, |at| at.index)
    }
    pub(super) fn from_resumed(resumed: &ResumePoint) -> Self {
        Self {
            at: resumed.at,
            membership: resumed.membership.clone(),
        }
    }
    pub(super) fn floor(&self) -> io::Result<Floor> {
        let resumed = ResumePoint {
            at: self.at,
            membership: self.membership.clone(),
        };
        let opaque = record::encode(FLOOR_VERSION, &resumed);
        Ok(Floor {
            index: self.index(),
            opaque: opaque.map_err(io::Error::other)?,
        })
    }
}

pub(super) fn resumed(floor: &Floor) -> Result<ResumePoint, String> {
    record::decode(FLOOR_VERSION, &floor.opaque)
        .map_err(|e| format!("the group checkpoint cannot be read: {e}"))
}

impl DataStateMachine {
    /// Keeps write-ahead logs short and raises the floor when it is due. Blocks.
    pub(in crate::data) fn maintain(&self) -> io::Result<()> {
        let databases = self.opened()?;
        databases.checkpoint().map_err(save_fault)?;
        let progress = self.progress.lock().clone();
        let due = {
            let floor = self.floor.lock();
            let new_entries = progress.index().saturating_sub(floor.0);
            new_entries >= FLOOR_ENTRIES || (new_entries > 0 && floor.1.elapsed() >= FLOOR_INTERVAL)
        };
        if due {
            self.raise(&databases, &progress)
        } else {
            Ok(())
        }
    }

    pub(super) fn raise(&self, databases: &Databases, to: &Progress) -> io::Result<()> {
        let mut floor = self.floor.lock();
        if to.index() > floor.0 {
            databases.raise_floor(&to.floor()?).map_err(save_fault)?;
            *floor = (to.index(), Instant::now());
        }
        Ok(())
    }
}
