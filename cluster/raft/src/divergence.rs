//! Detects a leader whose log diverges from this replica's committed entries.
//!
//! Committed entries never change, so openraft does not compare them again. But nodes restored from older copies of
//! their directories can elect a leader that lacks entries which another node has committed. That node would keep
//! its own entries, skip the leader's entries at those indexes as duplicates, and diverge permanently. Each replica
//! therefore compares log positions itself, and rejects a leader whose log differs.

use std::sync::OnceLock;
use std::time::{Duration, Instant};

use openraft::async_runtime::watch::WatchReceiver;
use orama_mesh::Declined;
use orama_proto::GroupId;

use super::group::Group;
use super::log::GroupLog;
use super::machine::blocking;
use super::recover::Recovered;
use super::types::{Position, VoteRecord};
use super::wire::Append;

/// How long a message may be in flight. A message sent before this node started may carry an outdated commit index.
const MESSAGE_AGE_MAX: Duration = Duration::from_secs(5);

/// This replica's committed history, for comparison with the leader's log.
pub(super) struct History {
    pub(super) log: GroupLog,
    started: Instant,
    /// The position known to be committed when the group started on this node.
    committed: Option<Position>,
    /// Set when the leader's log is found to differ.
    divergence: OnceLock<LogDivergence>,
}

impl History {
    pub(super) fn new(recovered: &Recovered) -> Self {
        Self {
            log: recovered.log.clone(),
            started: Instant::now(),
            committed: recovered.log.committed().max(recovered.store.at()),
            divergence: OnceLock::new(),
        }
    }
}

/// The leader lacks an entry that this replica has committed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "in {group}, entry {ours} is committed on this node, but the leader lacks it (it has \
     {theirs}): other nodes were restored from older copies of their data directories. Nothing \
     has been overwritten. Stop all nodes; `orama node recover` compares their directories and \
     reports which one to start from"
)]
pub struct LogDivergence {
    group: GroupId,
    ours: Position,
    theirs: Position,
}

impl Group {
    /// The divergence that makes this replica reject its leader's entries, if any.
    pub fn divergence(&self) -> Option<LogDivergence> {
        self.inner.history.divergence.get().cloned()
    }

    /// Checks the leader's append request against the entries committed on this replica.
    pub(super) async fn compare(&self, append: &Append) -> Result<(), Declined> {
        let leader = (append.vote.term(), append.vote.node());
        // Once a leader has committed an entry of its own term, its commit index must cover everything that was
        // committed before this node started. A lower index means that the leader has lost entries.
        if let (Some(ours), Some(theirs)) = (self.inner.history.committed, append.commit)
            && (ours.term, ours.leader) <= leader
            && (theirs.term, theirs.leader) == leader
            && theirs.index < ours.index
            && self.inner.leader_contact.committed() < ours.index
        {
            return Err(if self.inner.history.started.elapsed() < MESSAGE_AGE_MAX {
                Declined("the message may predate this node's start".into())
            } else {
                self.record_divergence(ours, theirs)
            });
        }
        let entries = append.entries.iter().map(|entry| entry.at);
        self.compare_positions(append.vote, append.prev.into_iter().chain(entries))
            .await
    }

    /// Checks ascending positions from the log of this vote's leader against the applied entries.
    pub(super) async fn compare_positions(
        &self,
        vote: VoteRecord,
        theirs: impl Iterator<Item = Position>,
    ) -> Result<(), Declined> {
        let applied = {
            let metrics = self.inner.raft.metrics();
            metrics.borrow_watched().last_applied
        };
        // Skip the check for a deposed leader: its entries may differ, and openraft rejects it anyway. A term can have
        // several leaders, and the higher node id is the later leader.
        let is_current = |at: &Position| (at.term, at.leader) <= (vote.term(), vote.node());
        let Some(applied) = applied.map(Position::from).filter(is_current) else {
            return Ok(());
        };
        // Logs that match at an index also match before it, so checking the last position is enough.
        let Some(theirs) = theirs.filter(|at| at.index <= applied.index).last() else {
            return Ok(());
        };
        let ours = if theirs.index == applied.index {
            Some(applied)
        } else {
            let log = self.inner.history.log.clone();
            let find = move || log.position(theirs.index).map_err(std::io::Error::other);
            // A purged or unreadable entry cannot be compared.
            blocking(find).await.unwrap_or_default()
        };
        match ours {
            Some(ours) if ours != theirs => Err(self.record_divergence(ours, theirs)),
            _ => Ok(()),
        }
    }

    fn record_divergence(&self, ours: Position, theirs: Position) -> Declined {
        let group = self.inner.id;
        let divergence = LogDivergence {
            group,
            ours,
            theirs,
        };
        let why = Declined(divergence.to_string());
        if self.inner.history.divergence.set(divergence).is_ok() {
            tracing::error!(%group, why = why.0, "this replica has diverged from its leader and rejects its entries");
        }
        why
    }
}
