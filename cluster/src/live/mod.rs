//! Replicated in-memory state: caches, counters and the ephemeral state of WebSocket clients. Acknowledged changes
//! survive the failure of any one node. This module's `OVERVIEW.md` explains the protocol.

mod change;
mod cluster_env;
mod contents;
mod draft;
#[cfg(test)]
mod golden_tests;
mod key;
mod leader;
mod local;
mod metrics;
mod notice;
mod record;
mod replica;
mod requests;
#[cfg(test)]
mod tests;
mod value;
mod wire;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use orama_proto::{GroupId, NodeId};
use parking_lot::RwLock;
use tokio::sync::{Semaphore, mpsc};
use tokio::task::JoinSet;

use crate::data::{DataGroups, LIVE_RECORD_KEY};
use crate::meta::MetaStore;
use contents::MemoryBudget;
use local::Local;
use metrics::Metrics;
use orama_mesh::Mesh;
use orama_raft::Groups;

pub use change::{Change, ChangeResult, DisconnectedClients, RemovalReason};
pub use contents::ListedEntry;
pub use key::{LiveKey, LiveMap, MapKind};
pub use notice::Notice;
pub use value::{LiveValue, SharedBytes};

/// The size limit of a node's queued changes across all groups, in KiB.
const WAITING_KIB: usize = 64 << 10;
/// The capacity of the notice queue. Further notices are dropped, so that no change waits for subscribers.
const NOTICES: usize = 65_536;
/// How often the node checks for started or stopped groups, and updates the metrics.
const CHECK_INTERVAL: Duration = Duration::from_millis(200);

/// Live state cannot be read or changed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum LiveError {
    /// Nothing was done.
    #[error("no node that can serve the request was reached in time")]
    Unavailable,
    /// The change may have been made.
    #[error("the response was lost: it may have been done")]
    Unknown,
    /// Nothing was read.
    #[error("the values exceed 16 MiB in total: request fewer at once")]
    TooLong,
    /// Nothing was done, because the queue is full.
    #[error("too many changes are queued")]
    Busy,
}

struct Inner {
    node: NodeId,
    groups: Groups,
    data: DataGroups,
    meta: MetaStore,
    mesh: Option<Mesh>,
    locals: RwLock<BTreeMap<GroupId, Arc<Local>>>,
    /// Memory for the live state of all namespaces.
    bytes: u64,
    waiting: Semaphore,
    metrics: Metrics,
    /// Where notices for subscribers are sent.
    notices: RwLock<Option<mpsc::Sender<Notice>>>,
}

/// Live state of the cluster. Cheap to clone.
#[derive(Clone)]
pub struct LiveState(Arc<Inner>);

impl LiveState {
    /// Creates the handle and serves requests of other nodes. [`Self::run`] must run beside it.
    pub(crate) fn new(
        node: NodeId,
        groups: Groups,
        data: DataGroups,
        meta: MetaStore,
        mesh: Option<Mesh>,
        bytes: u64,
        registry: &prometheus::Registry,
    ) -> Result<Self, prometheus::Error> {
        let live = Self(Arc::new(Inner {
            node,
            groups,
            data,
            meta,
            mesh,
            locals: RwLock::default(),
            bytes,
            waiting: Semaphore::new(WAITING_KIB),
            metrics: Metrics::register(registry)?,
            notices: RwLock::default(),
        }));
        requests::serve(&live.0);
        Ok(live)
    }

    /// Leads the live state of every group that this node leads. Runs as long as the node is a
    /// member.
    pub(crate) async fn run(self) {
        let mut tasks = JoinSet::new();
        let mut with_task = BTreeSet::new();
        loop {
            while let Some(finished) = tasks.try_join_next() {
                if let Ok(group) = finished {
                    with_task.remove(&group);
                }
            }
            for group in self.groups() {
                let running = self.0.groups.get(group).filter(|g| !g.is_stopped());
                if let Some(running) = running
                    && with_task.insert(group)
                {
                    let inner = Arc::clone(&self.0);
                    tasks.spawn(cluster_env::lead_when_elected(inner, group, running));
                }
            }
            self.update_metrics();
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
    }

    /// Notices about entries that clients own, in the groups that this node leads. A notice may be repeated after an
    /// election.
    pub fn notices(&self) -> mpsc::Receiver<Notice> {
        let (sender, receiver) = mpsc::channel(NOTICES);
        *self.0.notices.write() = Some(sender);
        receiver
    }

    fn groups(&self) -> impl Iterator<Item = GroupId> + use<> {
        (1..=self.0.meta.topology().hashed_groups()).map(GroupId)
    }

    fn update_metrics(&self) {
        let locals: Vec<Arc<Local>> = self.0.locals.read().values().cloned().collect();
        let mut entries = 0;
        let mut bytes = 0;
        let mut missing = 0;
        let mut owned = 0;
        let mut responses = 0;
        for local in locals {
            let replica = local.replica.read();
            entries += replica.contents.len() as u64;
            bytes += replica.contents.bytes();
            responses += replica.contents.response_bytes;
            owned += replica.contents.owned_len() as u64;
            missing += local.missing();
        }
        let to_i64 = |n: u64| i64::try_from(n).unwrap_or(i64::MAX);
        self.0.metrics.entries.set(to_i64(entries));
        self.0.metrics.bytes.set(to_i64(bytes));
        self.0.metrics.response_bytes.set(to_i64(responses));
        self.0.metrics.owned.set(to_i64(owned));
        self.0.metrics.missing.set(missing);
    }

    /// Whether this node has its replica of a group's live state. A rolling restart may then stop the next node.
    pub(crate) async fn is_settled(&self, group: GroupId, deadline: Instant) -> bool {
        self.0.settled(group, deadline).await
    }

    /// Whether a node has a complete replica of a group that this node leads.
    pub(crate) fn can_rely_on(&self, group: GroupId, node: NodeId) -> bool {
        if self.0.data.known_register(group, LIVE_RECORD_KEY).is_none() {
            return true;
        }
        let local = self.0.local(group);
        local.opened().is_some() && local.holds(node)
    }
}

impl Inner {
    /// This node's part of a group's live state, created at the first use.
    fn local(&self, group: GroupId) -> Arc<Local> {
        if let Some(local) = self.locals.read().get(&group) {
            return Arc::clone(local);
        }
        let share = self.bytes / u64::from(self.meta.topology().hashed_groups().max(1));
        let budget = MemoryBudget {
            total: share,
            // No single namespace may use all the memory.
            per_namespace: share / 2,
        };
        let mut locals = self.locals.write();
        let new = || Arc::new(Local::new(budget));
        Arc::clone(locals.entry(group).or_insert_with(new))
    }
}
