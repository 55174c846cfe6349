//! Data groups replicate the namespaces' SQL databases. Each is a Raft group, and a namespace belongs to one
//! permanently. A group also replicates registers, which are small linearizable values.
//!
//! Any node can serve a request: a node without a replica forwards it. This module's `OVERVIEW.md` explains the
//! design.

mod adoption;
mod apply;
mod bursts;
mod command;
mod compact;
mod compare;
mod copies;
mod dropped;
mod erasure;
#[cfg(test)]
mod golden_tests;
mod history;
mod interactive;
mod inventory;
mod leader_hints;
mod limit_cause;
mod limiter;
mod local_replica;
mod maintenance;
mod metrics;
mod net;
mod reads;
mod rebuild;
pub(crate) mod recovered;
mod registers;
mod repair;
mod replica_choice;
mod rewrite_space;
mod scheduler;
mod shape;
mod sql;
mod state_machine;
mod status;
#[cfg(test)]
mod tests;
mod threads;
mod transfers;
mod wire;
mod writes;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::atomic::AtomicUsize;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use orama_proto::sql::DatabaseId;
use orama_proto::{GroupId, NodeId};
use parking_lot::RwLock;
use tokio::sync::Notify;

use crate::meta::MetaStore;
use copies::Copies;
use history::{past, restore};
use limiter::ConcurrencyLimiter;
use metrics::Metrics;
use orama_mesh::Mesh;
use orama_raft::{
    Backend, DiskMachine, Group, GroupOptions, Groups, OpenFault, ProposeFault, ReadFault,
    StartMode, StorageFault,
};
use orama_sql::{DatabaseInfo, DatabasesOptions};
use scheduler::QueueBudget;
use state_machine::{
    DataStateMachine, NodeShared, OwnWrites, POSTPONE_MIN_FREE_BYTES, SqlTime, StateMachineOptions,
};
use threads::Threads;
use transfers::Transfers;
use writes::Writes;

pub use adoption::{AdoptionError, DatabaseUpload};
pub(crate) use bursts::Recipient;
pub use copies::Export;
pub use history::{Histories, HistoryError, Restored};
pub use interactive::{Transaction, TransactionError};
pub(crate) use inventory::{Inventory, RestoreCopy};
pub use limit_cause::LimitCause;
pub use reads::{QueryResponse, SqlQuery};
pub(crate) use registers::LIVE_RECORD_KEY;
pub use sql::Written;
pub use status::DatabaseStatus;
pub use wire::Progress;

/// A register or a database cannot be read or written.
#[derive(Debug, thiserror::Error)]
pub enum DataError {
    /// There is no such group.
    #[error("there is no data group {0}")]
    NoGroup(GroupId),
    /// The present value is not the expected one; nothing changed. Carries the present value.
    #[error("the register does not have the expected value")]
    Differs(Option<String>),
    /// No leader or no replica could be reached in time; nothing changed.
    #[error("group {0} has no leader that can be reached")]
    Unavailable(GroupId),
    /// The change may or may not have been made.
    #[error("group {0}: the outcome is unknown")]
    Unknown(GroupId),
    /// A key or value over its limit (256 bytes, 4 KiB), too many registers (10,000 a
    /// group), or a transaction over 1 MiB.
    #[error("{cause}: the limit is {limit}")]
    Limit {
        cause: LimitCause,
        /// The limit.
        limit: usize,
    },
    /// No reachable replica is fresh enough for the read; the text describes the lag. For a write, the leader rejected
    /// it because this node's metadata is stale, and nothing was proposed.
    #[error("the replica is stale: {0}")]
    Stale(String),
    /// The local database is being rebuilt, and no other replica is reachable. For a write, no replica could take over
    /// as the leader, and nothing was proposed.
    #[error("the database needs a rebuild: {0}")]
    Fenced(String),
    /// The disk is full on the leader, or a replica lacks the space for a scrub.
    #[error("group {0}: the leader's disk is full")]
    Full(GroupId),
    /// Writes arrive faster than they are applied, or the database's or the leader's queue is full. Nothing was
    /// proposed. Carries the retry delay.
    #[error("writes to this database are throttled because they are slow or too many are queued: try again in {} s", whole_seconds(.0))]
    Busy(Duration),
    /// The group has stopped on this node.
    #[error("group {group} has stopped: {why}")]
    Stopped { group: GroupId, why: String },
}

/// Rounds up to at least one second, so that a client does not retry immediately.
fn whole_seconds(time: &Duration) -> u64 {
    (time.as_secs_f64().ceil() as u64).max(1)
}

impl DataError {
    fn from_read_fault(group: GroupId, fault: ReadFault) -> Self {
        match fault {
            ReadFault::NoLeader => Self::Unavailable(group),
            ReadFault::Stopped(why) => Self::Stopped { group, why },
        }
    }
    fn from_propose_fault(group: GroupId, fault: ProposeFault) -> Self {
        match fault {
            ProposeFault::NoLeader => Self::Unavailable(group),
            ProposeFault::Full => Self::Full(group),
            ProposeFault::Busy(retry_after) => Self::Busy(retry_after),
            ProposeFault::Stopped(why) => Self::Stopped { group, why },
            ProposeFault::Unknown(_) => Self::Unknown(group),
            ProposeFault::TooLarge(_) => LimitCause::EntrySize.exceeded(),
            ProposeFault::Rejected(why) => Self::Stale(why),
        }
    }
}

/// The value that a register must have for a write to succeed.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub enum Expect {
    Anything,
    /// The register has no value.
    Absent,
    /// The register has this value.
    Value(String),
}

/// The longest key of a register, bytes.
pub const KEY_MAX_BYTES: usize = 256;
/// The longest value of a register, bytes.
pub const VALUE_MAX_BYTES: usize = 4096;
/// How many registers a group may have.
pub const REGISTERS_MAX: usize = 10_000;

/// A data group applies this many times more entries between snapshots than the metadata group. Its state is already in
/// files, so a snapshot copies every changed database and barely speeds up a restart.
const SNAPSHOT_RATIO: u64 = 20;

/// Settings of a node's data groups.
#[derive(Debug, Clone)]
pub(crate) struct DataOptions {
    /// The directory of the groups. `copies/` in it holds copies that are being transferred.
    pub(crate) dir: PathBuf,
    /// Settings of the Raft groups.
    pub(crate) group: GroupOptions,
    /// How often checkpoints and floors are checked.
    pub(crate) checkpoint_every: Duration,
    /// How often databases of deleted namespaces are looked for.
    pub(crate) drop_every: Duration,
    /// How often databases are compared with the other replicas.
    pub(crate) compare_every: Duration,
    /// How often databases with much free space are looked for.
    pub(crate) compact_every: Duration,
    /// How much history each database keeps.
    pub(crate) history: orama_sql::HistoryOptions,
    /// The memory of the connections to all databases.
    pub(crate) connection_bytes: usize,
    /// A worker has no replicas, and sends its calls in bursts.
    pub(crate) is_worker: bool,
}

impl DataOptions {
    /// Settings with the usual intervals.
    pub(crate) fn new(dir: PathBuf, group: GroupOptions) -> Self {
        Self {
            dir,
            group,
            checkpoint_every: Duration::from_secs(1),
            drop_every: Duration::from_secs(5),
            compare_every: Duration::from_secs(3),
            compact_every: Duration::from_secs(10),
            history: orama_sql::HistoryOptions::default(),
            connection_bytes: usize::MAX,
            is_worker: false,
        }
    }
}

/// Handle of the data groups. Cheap to clone.
#[derive(Clone)]
pub struct DataGroups(Arc<Inner>);

struct Inner {
    node: NodeId,
    groups: Groups,
    meta: MetaStore,
    mesh: Option<Mesh>,
    options: DataOptions,
    /// The replicas of the groups that run on this node.
    machines: RwLock<BTreeMap<GroupId, Arc<DataStateMachine>>>,
    /// A round-robin counter for choosing replicas.
    turn: AtomicUsize,
    leader_hints: leader_hints::LeaderHints,
    /// Only a worker has them.
    bursts: Option<Arc<bursts::Bursts>>,
    read_latencies: replica_choice::ReadLatencies,
    metrics: Metrics,
    counters: orama_sql::Metrics,
    /// Limits the file handles of all groups together.
    databases: DatabasesOptions,
    limiter: Arc<ConcurrencyLimiter>,
    threads: Threads,
    writes: Arc<Writes>,
    /// The interactive transactions that run on this node.
    transactions: Arc<interactive::OpenTransactions>,
    /// The memory budget for the queued writes of all groups.
    waiting: Arc<QueueBudget>,
    copies: Copies,
    transfers: Transfers,
    past_cache: past::PastCache,
    /// Held during a scrub that this node proposes, so that waiting scrubs occupy no apply threads.
    scrubbing: tokio::sync::Mutex<()>,
    /// Notified when a database was fenced.
    fenced: Arc<Notify>,
    own_writes: OwnWrites,
    sql_time: SqlTime,
}

/// A replica on this node.
struct Replica {
    group: Group,
    machine: Arc<DataStateMachine>,
}

impl Replica {
    /// Lists the databases on a blocking thread. `None` if they are closed.
    async fn list_databases(&self) -> Option<Vec<DatabaseInfo>> {
        let databases = self.machine.databases()?;
        let listed = tokio::task::spawn_blocking(move || databases.list());
        listed.await.ok()
    }
}

impl DataGroups {
    /// Registers the mesh service and starts maintenance, but no group yet. Must be called within a runtime.
    pub(crate) fn new(
        node: NodeId,
        groups: Groups,
        meta: MetaStore,
        mesh: Option<Mesh>,
        options: DataOptions,
        registry: &prometheus::Registry,
    ) -> Result<Self, prometheus::Error> {
        let metrics = Metrics::register(registry)?;
        let bursts = mesh
            .clone()
            .filter(|_| options.is_worker)
            .map(|mesh| bursts::Bursts::new(mesh, metrics.burst_calls.clone()));
        let inner = Arc::new(Inner {
            node,
            groups,
            meta,
            mesh,
            machines: RwLock::default(),
            turn: AtomicUsize::new(0),
            leader_hints: leader_hints::LeaderHints::default(),
            bursts,
            read_latencies: replica_choice::ReadLatencies::default(),
            counters: orama_sql::Metrics::register(registry)?,
            databases: DatabasesOptions::for_memory(options.connection_bytes)
                .with_history(options.history),
            limiter: Arc::new(ConcurrencyLimiter::new(
                limiter::READS,
                metrics.reads_waiting.clone(),
            )),
            threads: Threads::new(limiter::READS.per_node),
            writes: Arc::new(Writes::new(metrics.clone())),
            transactions: interactive::OpenTransactions::start(metrics.clone()),
            waiting: QueueBudget::new(scheduler::WAITING_NODE_BYTES_MAX, &metrics),
            copies: Copies::new(&options.dir, &metrics.reads_waiting),
            transfers: Transfers::new(metrics.clone()),
            past_cache: past::PastCache::default(),
            scrubbing: tokio::sync::Mutex::default(),
            fenced: Arc::default(),
            own_writes: OwnWrites::default(),
            sql_time: SqlTime::default(),
            metrics,
            options,
        });
        net::serve(&inner);
        let sweep_every = inner.options.drop_every;
        tokio::spawn(restore::sweep(Arc::downgrade(&inner), sweep_every));
        maintenance::spawn(&inner);
        Ok(Self(inner))
    }

    /// Runs a group here, if it does not run yet.
    pub(crate) async fn start(&self, group: GroupId, begin: StartMode) -> Result<Group, OpenFault> {
        if let Some(running) = self.0.groups.get(group) {
            return Ok(running);
        }
        let group_options = &self.0.options.group;
        let options = StateMachineOptions {
            snapshot_entries: group_options.snapshot_every.saturating_mul(SNAPSHOT_RATIO),
            postpone_min_free: POSTPONE_MIN_FREE_BYTES,
            databases: self.0.databases.clone(),
        };
        let meta = self.0.meta.clone();
        // An unknown namespace is not stale, because this node may not have learned of it yet.
        let is_stale = move |id: &DatabaseId| {
            let entry = meta.namespace(&id.namespace.unbound());
            !id.is_platform() && entry.is_some_and(|entry| entry.created_at > id.created_at)
        };
        let meta = self.0.meta.clone();
        let rules = Arc::new(move || meta.topology().sql_rules());
        let machine = Arc::new(DataStateMachine::new(
            group,
            self.0.groups.files_of(group),
            options,
            NodeShared {
                counters: self.0.counters.clone(),
                metrics: self.0.metrics.clone(),
                fenced: Arc::clone(&self.0.fenced),
                waiting: Arc::clone(&self.0.waiting),
                rules,
                own_writes: Arc::clone(&self.0.own_writes),
                sql_time: Arc::clone(&self.0.sql_time),
            },
            Box::new(is_stale),
        ));
        let backend = Backend::Files(Arc::clone(&machine) as Arc<dyn DiskMachine>);
        let starting = self.0.groups.start(group, backend, group_options, begin);
        let running = starting.await?;
        self.0.machines.write().insert(group, machine);
        Ok(running)
    }

    /// Stops a group here and deletes this node's copy.
    pub(crate) async fn remove(&self, group: GroupId) -> Result<(), StorageFault> {
        self.0.machines.write().remove(&group);
        self.0.groups.remove(group).await
    }

    /// The groups that have a state machine on this node.
    fn local_groups(&self) -> Vec<GroupId> {
        self.0.machines.read().keys().copied().collect()
    }

    /// Waits for a background task's next round. `None` once the groups have been dropped.
    async fn next_round(inner: &Weak<Inner>, interval: Duration) -> Option<Self> {
        tokio::time::sleep(interval).await;
        inner.upgrade().map(Self)
    }

    /// Returns the local replica, which may be an outgoing one, if the group has formed. Before that, the founding node
    /// is the only voter and would commit unreplicated writes.
    fn replica(&self, group: GroupId) -> Option<Replica> {
        let topology = self.0.meta.topology();
        topology.groups.get(&group).filter(|it| it.formed)?;
        self.running_replica(group)
    }

    /// Like [`Self::replica`], for clients' requests. An outgoing replica serves them only while it leads, because it
    /// may have been removed from its group without knowing. So does the replica of an impaired node.
    fn serving_replica(&self, group: GroupId) -> Option<Replica> {
        let topology = self.0.meta.topology();
        let placement = topology.groups.get(&group).filter(|it| it.formed)?;
        let replica = self.running_replica(group)?;
        let node = self.0.node;
        let is_impaired = self.0.mesh.as_ref().is_some_and(|it| it.is_impaired(node));
        let leads = || replica.group.leader() == Some(node) && !self.0.groups.is_suspended();
        let is_serving = (placement.replicas.contains(&node) && !is_impaired) || leads();
        is_serving.then_some(replica)
    }

    fn running_replica(&self, group: GroupId) -> Option<Replica> {
        Some(Replica {
            group: self.0.groups.get(group)?,
            machine: self.0.machines.read().get(&group).cloned()?,
        })
    }

    fn require_replica(&self, group: GroupId) -> Result<Replica, DataError> {
        self.replica(group).ok_or(DataError::Unavailable(group))
    }

    fn check_group(&self, group: GroupId) -> Result<(), DataError> {
        let groups = self.0.meta.topology().data_groups;
        if group == GroupId::META || group.0 > groups {
            Err(DataError::NoGroup(group))
        } else {
            Ok(())
        }
    }
}

/// The deadline of one attempt, which leaves half of the remaining time for other replicas.
fn attempt_deadline(deadline: Instant, tries: usize) -> Instant {
    let now = Instant::now();
    if tries <= 1 {
        return deadline;
    }
    now + deadline.saturating_duration_since(now) / 2
}
