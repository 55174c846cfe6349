//! Helpers that let other crates' tests inspect a group's files and records.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use openraft::{Membership, StoredMembership};
use orama_proto::GroupId;

use crate::StorageFault;
use crate::log::RaftLog;
use crate::metrics::Metrics;
pub use crate::pairs_state::state_hash;
use crate::pairs_state::{Change, StateDb, Unusable};
use crate::types::{MembershipRecord, Position, RaftMembership};

/// The last purged index and the last index of the metadata group's log, which must be closed.
pub fn log_ends(path: &Path) -> Result<(Option<u64>, Option<u64>), StorageFault> {
    let metrics =
        Metrics::register(&prometheus::Registry::new()).map_err(|e| StorageFault::Io {
            path: path.to_owned(),
            source: std::io::Error::other(e),
        })?;
    let log = RaftLog::open(path, &metrics)?;
    let (purged, last) = log.group(GroupId::META)?.ends();
    Ok((purged.map(|at| at.index), last.map(|at| at.index)))
}

/// Simulates a diverged replica: deletes a stopped node's metadata pairs whose keys contain `needle`, and updates the
/// checksum to match.
pub fn lose_pairs(state: &Path, needle: &[u8]) -> std::io::Result<usize> {
    let damaged = |reason: Unusable| std::io::Error::other(reason.0);
    let db = StateDb::open(state).map_err(std::io::Error::other)?;
    let mut state = db.map_err(damaged)?.group(GroupId::META).map_err(damaged)?;
    let pairs = state.pairs()?.into_iter().map(|(key, _)| key.to_vec());
    let lost: Vec<Change> = pairs
        .filter(|key| key.windows(needle.len()).any(|part| part == needle))
        .map(|key| Change { key, value: None })
        .collect();
    let count = lost.len();
    if let Some(at) = state.at {
        let membership = state.membership.clone();
        state.apply(lost, at, membership)?;
    }
    state.db().flush()?;
    Ok(count)
}

/// Waits until the log is closed after a shutdown.
pub async fn log_closed(path: &Path) {
    while !RaftLog::is_closed(path) {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
}

/// A position for samples.
pub const AT: Position = Position {
    term: 3,
    leader: 9,
    index: 300,
};

/// A joint configuration, with two sets of voters and a learner.
pub fn membership() -> MembershipRecord {
    let voters = vec![BTreeSet::from([1, 2]), BTreeSet::from([1, 3])];
    let all = BTreeSet::from([1, 2, 3, 4]);
    let members = Membership::new_with_defaults(voters, all);
    let stored: RaftMembership = StoredMembership::new(Some(AT.into()), members);
    MembershipRecord::from(&stored)
}
