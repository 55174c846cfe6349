//! Tracks the applied index and the floor, the index up to which the files are durable.

use std::io;
use std::time::{Duration, Instant};

use orama_proto::record;

use super::{DataStateMachine, save_fault};
use orama_raft::ResumePoint;
use orama_sql::{Databases, Floor};

/// The version of the group's record in a floor.
const FLOOR_VERSION: u8 = 1;
/// The floor is raised after this many entries.
const FLOOR_ENTRIES: u64 = 10_000;
/// It is also raised after this time, when there is anything new.
const FLOOR_INTERVAL: Duration = Duration::from_secs(30);

/// Index of the last applied entry; 0 before the first.
pub(super) fn index_of(point: &ResumePoint) -> u64 {
    point.at.map_or(0, |at| at.index)
}

pub(super) fn floor_at(point: &ResumePoint) -> io::Result<Floor> {
    Ok(Floor {
        index: index_of(point),
        opaque: record::encode(FLOOR_VERSION, point).map_err(io::Error::other)?,
    })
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
            let new_entries = index_of(&progress).saturating_sub(floor.0);
            new_entries >= FLOOR_ENTRIES || (new_entries > 0 && floor.1.elapsed() >= FLOOR_INTERVAL)
        };
        if due {
            self.raise(&databases, &progress)?;
        }
        Ok(())
    }

    pub(super) fn raise(&self, databases: &Databases, to: &ResumePoint) -> io::Result<()> {
        let mut floor = self.floor.lock();
        if index_of(to) > floor.0 {
            databases.raise_floor(&floor_at(to)?).map_err(save_fault)?;
            *floor = (index_of(to), Instant::now());
        }
        Ok(())
    }
}
