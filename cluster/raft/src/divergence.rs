//! Detects that a group has lost entries which this replica has committed.
//!
//! Committed entries never change, so openraft does not compare them again. But nodes restored from older copies of
//! their directories can elect a leader that lacks entries which another node has committed. That node would skip the
//! leader's entries at those indexes as duplicates, or replace its own with a snapshot. So a replica asks for the
//! leader's version of its last committed entry after a start and before a snapshot, and checks every append.

use std::io;
use std::path::PathBuf;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use openraft::ServerState;
use openraft::async_runtime::watch::WatchReceiver;
use orama_mesh::{Declined, Lane, Service};
use orama_proto::{GroupId, NodeId};
use xxhash_rust::xxh3::xxh3_64;

use super::group::Group;
use super::log::GroupLog;
use super::machine::blocking;
use super::terms::Terms;
use super::types::{EntryRecord, PayloadRecord, Position, RaftVote, VoteRecord};
use super::wire::{self, Append, EntryId, GroupRequest, GroupResponse, Lookup};

const LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);

/// This replica's committed history, for comparison with the leader's log.
pub(super) struct History {
    pub(super) log: GroupLog,
    pub(super) snapshot_dir: PathBuf,
    /// Whether it has been compared with a leader's since the start.
    is_compared: AtomicBool,
    /// Set when the leader's log is found to differ.
    divergence: OnceLock<LogDivergence>,
}

impl History {
    pub(super) fn new(log: GroupLog, snapshot_dir: PathBuf) -> Self {
        Self {
            log,
            snapshot_dir,
            is_compared: AtomicBool::new(false),
            divergence: OnceLock::new(),
        }
    }
}

/// The group lacks an entry that this replica has committed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("in {group}, entry {ours} is committed on this node, but the leader has {theirs} instead")]
pub struct LogDivergence {
    pub group: GroupId,
    ours: Position,
    /// The leader's entry at that index, or its last one.
    theirs: Position,
}

impl EntryId {
    fn of(entry: &EntryRecord) -> Self {
        let sum = match &entry.payload {
            PayloadRecord::Command(command) => Some(xxh3_64(&command.0)),
            PayloadRecord::Blank | PayloadRecord::Members(_) => None,
        };
        Self { at: entry.at, sum }
    }

    fn without_sum(at: Position) -> Self {
        Self { at, sum: None }
    }

    /// Positions are not enough, because a restored node can lead in the same term again.
    fn differs_from(self, other: Self) -> bool {
        self.at != other.at || self.sum.zip(other.sum).is_some_and(|(a, b)| a != b)
    }
}

/// What a comparison needs of openraft's state, all from one moment.
struct Standing {
    vote: RaftVote,
    is_leader: bool,
    committed: Option<Position>,
    members: Vec<NodeId>,
}

impl Group {
    /// The divergence that makes this replica reject its leader's entries, if any.
    pub fn divergence(&self) -> Option<LogDivergence> {
        self.inner.history.divergence.get().cloned()
    }

    /// Whether `leader` has this replica's committed entries, as far as the members can tell. It is false if the leader
    /// does not respond. Call it before anything of this replica is replaced or deleted.
    pub async fn agrees_with(&self, leader: NodeId) -> bool {
        let Ok(standing) = self.standing().await else {
            // A replica that has stopped is repaired or replaced like a damaged one.
            return self.divergence().is_none();
        };
        if leader == self.inner.shared.node {
            return standing.is_leader;
        }
        self.compare_with(leader, standing).await.is_ok()
    }

    #[cfg(test)]
    pub(super) fn assume_compared(&self) {
        let history = &self.inner.history;
        history.is_compared.store(true, Ordering::Relaxed);
    }

    /// Checks the leader's append request against the entries committed on this replica.
    pub(super) async fn compare(&self, append: &Append) -> Result<(), Declined> {
        if let Some(divergence) = self.inner.history.divergence.get() {
            return Err(Declined(divergence.to_string()));
        }
        if !self.inner.history.is_compared.load(Ordering::Relaxed) {
            self.compare_with_sender(append.vote).await?;
        }
        let applied = {
            let metrics = self.inner.raft.metrics();
            let status = metrics.borrow_watched();
            // The entries of a deposed leader may differ, and openraft rejects it anyway.
            let is_deposed = status.vote > RaftVote::from(append.vote);
            status.last_applied.filter(|_| !is_deposed)
        };
        let Some(applied) = applied.map(Position::from) else {
            return Ok(());
        };
        // Logs that match at an index also match before it, so checking the last entry is enough.
        let is_applied = |at: &Position| at.index <= applied.index;
        let entry = append.entries.iter().rfind(|entry| is_applied(&entry.at));
        let previous = append.prev.filter(is_applied).map(EntryId::without_sum);
        let Some(theirs) = entry.map(EntryId::of).or(previous) else {
            return Ok(());
        };
        let ours = if theirs.at.index == applied.index && theirs.sum.is_none() {
            Some(EntryId::without_sum(applied))
        } else {
            self.entry_id(theirs.at.index).await
        };
        match ours {
            Some(ours) if ours.differs_from(theirs) => {
                Err(self.record_divergence(ours.at, theirs.at))
            }
            _ => Ok(()),
        }
    }

    /// Asks the sender of a request for its version of the last committed entry, unless it is deposed.
    pub(super) async fn compare_with_sender(&self, sender: VoteRecord) -> Result<(), Declined> {
        let standing = self.standing().await?;
        if standing.vote > RaftVote::from(sender) {
            return Ok(());
        }
        let group = self.clone();
        // A task of its own, because a heartbeat's deadline may be shorter than this round trip.
        let compared = async move { group.compare_with(NodeId(sender.node()), standing).await };
        let joined = tokio::spawn(compared).await;
        joined.map_err(|error| Declined(error.to_string()))?
    }

    async fn compare_with(&self, leader: NodeId, standing: Standing) -> Result<(), Declined> {
        let history = &self.inner.history;
        if let Some(divergence) = history.divergence.get() {
            return Err(Declined(divergence.to_string()));
        }
        if let Some(committed) = standing.committed {
            let ours = self.entry_id(committed.index).await;
            let ours = ours.unwrap_or(EntryId::without_sum(committed));
            match self.find_entry(leader, committed.index, &standing).await {
                Lookup::Found(theirs) if theirs.differs_from(ours) => {
                    return Err(self.record_divergence(committed, theirs.at));
                }
                Lookup::EndsAt(last) => return Err(self.record_divergence(committed, last)),
                Lookup::Later => {
                    let why = "this replica has not yet compared its log with the leader's";
                    return Err(Declined(why.into()));
                }
                Lookup::Found(_) | Lookup::Unknown => {}
            }
        }
        history.is_compared.store(true, Ordering::Relaxed);
        Ok(())
    }

    /// Asks the leader, and the other members if the leader got that entry in a snapshot.
    async fn find_entry(&self, leader: NodeId, index: u64, standing: &Standing) -> Lookup {
        let request = GroupRequest::Lookup {
            index,
            vote: VoteRecord::from(&standing.vote),
        };
        let found = self.request_lookup(leader, &request).await;
        if found != Lookup::Unknown {
            return found;
        }
        let is_other = |node: &&NodeId| ![leader, self.inner.shared.node].contains(node);
        let others = standing.members.iter().filter(is_other);
        let lookups = others.map(|node| self.request_lookup(*node, &request));
        let mut lookups = futures::future::join_all(lookups).await.into_iter();
        let found = lookups.find(|lookup| matches!(lookup, Lookup::Found(_)));
        found.unwrap_or(Lookup::Unknown)
    }

    async fn request_lookup(&self, node: NodeId, request: &GroupRequest) -> Lookup {
        let body = wire::request(self.inner.id, request);
        let (Some(links), Ok(body)) = (&self.inner.shared.links, body) else {
            return Lookup::Later;
        };
        let deadline = Instant::now() + LOOKUP_TIMEOUT;
        let response = links.call(node, Lane::Heartbeat, Service::Group, body, deadline);
        match response.await.map(|body| wire::read_response(&body)) {
            Ok(Ok(GroupResponse::Lookup(lookup))) => lookup,
            _ => Lookup::Later,
        }
    }

    /// Serves [`GroupRequest::Lookup`].
    pub(super) async fn serve_lookup(&self, index: u64, caller: VoteRecord) -> Lookup {
        let Ok(standing) = self.standing().await else {
            return Lookup::Later;
        };
        let history = &self.inner.history;
        let (_, last) = history.log.ends();
        // A leader has every entry that was committed in an earlier term, also before it knows that they are committed.
        let has_all = standing.is_leader && standing.vote >= RaftVote::from(caller);
        let follows_leader = standing.is_leader
            || (history.is_compared.load(Ordering::Relaxed) && history.divergence.get().is_none());
        let is_committed = standing.committed.is_some_and(|at| index <= at.index);
        match last {
            Some(last) if has_all && last.index < index => Lookup::EndsAt(last),
            _ if has_all || (follows_leader && is_committed) => {
                let found = self.entry_id(index).await;
                found.map_or(Lookup::Unknown, Lookup::Found)
            }
            _ => Lookup::Later,
        }
    }

    async fn standing(&self) -> Result<Standing, Declined> {
        let standing = self.inner.raft.with_raft_state(|state| {
            let members = state.membership_state.effective().voter_ids();
            Standing {
                vote: *state.vote_ref(),
                is_leader: state.server_state == ServerState::Leader,
                committed: state.local_committed().map(|at| Position::from(*at)),
                members: members.map(NodeId).collect(),
            }
        });
        standing.await.map_err(|error| Declined(error.to_string()))
    }

    /// This replica's entry at an index. `None` if it is unreadable, or arrived in a snapshot.
    async fn entry_id(&self, index: u64) -> Option<EntryId> {
        let log = self.inner.history.log.clone();
        let dir = self.inner.history.snapshot_dir.clone();
        let group = self.inner.id;
        let find = move || {
            let read = log.read(index, index.saturating_add(1), 0);
            let (entries, _) = read.map_err(io::Error::other)?;
            if let Some(entry) = entries.first() {
                return Ok(Some(EntryId::of(&EntryRecord::from(entry))));
            }
            let purged = log.ends().0.filter(|at| at.index == index);
            let at = purged.or_else(|| Terms::read(&dir, group).position(index));
            Ok(at.map(EntryId::without_sum))
        };
        blocking(find).await.unwrap_or_default()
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
            self.inner.shared.divergence_found.send_replace(());
        }
        why
    }
}
