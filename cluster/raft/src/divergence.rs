//! Detects a leader whose log diverges from this replica's committed entries.
//!
//! Committed entries never change, so openraft does not compare them again. But nodes restored from older copies of
//! their directories can elect a leader that lacks entries which another node has committed. That node would keep
//! its own entries, mistake the leader's entries at those indexes for ones that it has, and diverge permanently. It
//! therefore compares them itself and accepts nothing from such a leader.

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

/// How long a message may be under way: one that was sent before this node was started may say less
/// than what was committed here after it.
const OLD_MESSAGES: Duration = Duration::from_secs(5);

/// What a replica knows of its own history, to compare a leader's with it.
pub(super) struct History {
    log: GroupLog,
    started: Instant,
    /// How far the group was committed for certain when it was started here.
    committed: Option<Position>,
    /// The leader was seen to have another one.
    parted: OnceLock<LogDivergence>,
}

impl History {
    pub(super) fn of(recovered: &Recovered) -> Self {
        Self {
            log: recovered.log.clone(),
            started: Instant::now(),
            committed: recovered.log.committed().max(recovered.store.at()),
            parted: OnceLock::new(),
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
    /// Why this replica takes nothing from its leader, if it has seen that their histories differ.
    pub fn divergence(&self) -> Option<LogDivergence> {
        self.inner.history.parted.get().cloned()
    }

    /// Compares what a leader says of its log with what is committed here.
    pub(super) async fn compare(&self, append: &Append) -> Result<(), Declined> {
        let leader = (append.vote.term(), append.vote.node());
        // A leader that has committed an entry of its own term knows everything that was committed
        // before this node was started.
        if let (Some(ours), Some(theirs)) = (self.inner.history.committed, append.commit)
            && (ours.term, ours.leader) <= leader
            && (theirs.term, theirs.leader) == leader
            && theirs.index < ours.index
            && self.inner.heard.committed() < ours.index
        {
            return Err(match self.inner.history.started.elapsed() < OLD_MESSAGES {
                true => Declined("the message may predate this node's start".into()),
                false => self.part(ours, theirs),
            });
        }
        let entries = append.entries.iter().map(|entry| entry.at);
        self.compare_positions(append.vote, append.prev.into_iter().chain(entries))
            .await
    }

    /// Compares places in the log of this vote's leader, in order, with what is applied here.
    pub(super) async fn compare_positions(
        &self,
        vote: VoteRecord,
        theirs: impl Iterator<Item = Position>,
    ) -> Result<(), Declined> {
        let applied = {
            let metrics = self.inner.raft.metrics();
            metrics.borrow_watched().last_applied
        };
        // An earlier leader may have others: openraft tells it that it leads no more. A term can have several
        // leaders, of which the one with the higher id is the later.
        let is_current = |at: &Position| (at.term, at.leader) <= (vote.term(), vote.node());
        let Some(applied) = applied.map(Position::from).filter(is_current) else {
            return Ok(());
        };
        // Two logs with the same entry at a place are the same before it: the last one is enough.
        let Some(theirs) = theirs.filter(|at| at.index <= applied.index).last() else {
            return Ok(());
        };
        let ours = if theirs.index == applied.index {
            Some(applied)
        } else {
            let log = self.inner.history.log.clone();
            let find = move || log.position(theirs.index).map_err(std::io::Error::other);
            // One that is purged, or cannot be read, says nothing.
            blocking(find).await.unwrap_or_default()
        };
        match ours {
            Some(ours) if ours != theirs => Err(self.part(ours, theirs)),
            _ => Ok(()),
        }
    }

    fn part(&self, ours: Position, theirs: Position) -> Declined {
        let group = self.inner.id;
        let parted = LogDivergence {
            group,
            ours,
            theirs,
        };
        let why = Declined(parted.to_string());
        if self.inner.history.parted.set(parted).is_ok() {
            tracing::error!(%group, why = why.0, "this replica has diverged from its leader and rejects its entries");
        }
        why
    }
}
