//! Which node runs the objects of each shard.
//!
//! A replica of a namespace's data group claims a shard when a call or an alarm needs it, by replacing the token in the
//! shard's row. Safety rests only on that token. Timeouts and the state of links decide only when a shard moves.

mod claim;
mod confirm;
mod handover;
mod holdings;
mod lease;
mod liveness;
mod metrics;
mod namespace;
mod policy;
#[cfg(test)]
mod policy_tests;
mod route;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use orama_cluster::Cluster;
use orama_proto::NodeId;
use orama_proto::api::NamespaceState;
use orama_proto::durable_objects::Shard;
use orama_proto::sql::{DatabaseId, ReadLevel, ReadOptions};
use orama_proto::topology::NodeState;
use parking_lot::Mutex;
use prometheus::Registry;
use tokio::sync::mpsc;
use tokio::task::AbortHandle;

use super::store::Store;
use crate::invoke::router::Router;
pub(crate) use lease::{ShardLease, WatchedLease};
use liveness::Liveness;
use metrics::Metrics;
use namespace::NamespaceShards;
pub(crate) use namespace::Uncommitted;
use policy::{Decision, Readiness, Replica, View};

/// Notes of alarms that the scheduler has not read yet. A dropped note delays its alarm until the next scan.
const ALARM_NOTES_MAX: usize = 4096;

/// This node does not own the shard and will not claim it now. The caller routes again after a short pause.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("this node does not own the Durable Object")]
pub(crate) struct NotOwner;

/// This process no longer owns the shard, or cannot find out whether it does.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the Durable Object has moved to another node")]
pub(crate) struct Lost;

/// Why a call has no node to go to.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(crate) enum RouteError {
    #[error("the namespace was deleted")]
    Deleted,
    #[error("the namespace is being restored")]
    Restoring,
    /// This may pass, so the caller tries again while it has time.
    #[error("no node that can run the Durable Object is reachable")]
    Unavailable,
}

/// An alarm that this node has just committed.
pub(super) struct AlarmNote {
    pub(super) database: DatabaseId,
    pub(super) due_ms: i64,
}

/// The shards whose alarms this node runs.
#[derive(Default)]
pub(super) struct WantedShards {
    /// It owns these shards, or is their preferred node.
    pub(super) first_choice: Vec<Shard>,
    /// These shards have no owner. It claims them if their preferred node does not.
    pub(super) fallback: Vec<Shard>,
}

/// Cheap to clone.
#[derive(Clone)]
pub(crate) struct Ownership(Arc<Inner>);

struct Inner {
    cluster: Cluster,
    /// A random number that tells this process from earlier ones of the same node.
    boot: i64,
    /// The namespaces whose objects were used recently.
    namespaces: Mutex<HashMap<DatabaseId, Arc<NamespaceShards>>>,
    liveness: Mutex<Liveness>,
    /// The members whose load reports ask for work, and since when. The others are warming up or draining.
    open_since: Mutex<BTreeMap<NodeId, Instant>>,
    /// The node has loaded its modules after its start. Until then it owns shards only if no other replica is ready.
    is_warm: AtomicBool,
    /// These members would run alarms at the wrong time, so they own shards only if no other replica can.
    wrong_clocks: Mutex<BTreeSet<NodeId>>,
    /// The node is stopping, so it owns shards only if no other replica can.
    is_stopping: AtomicBool,
    /// The node owns no shards any more.
    is_stopped: AtomicBool,
    services: Arc<Services>,
    alarm_notes: Mutex<Option<mpsc::Receiver<AlarmNote>>>,
}

/// The handles that all namespaces share.
struct Services {
    store: Store,
    metrics: Metrics,
    /// Claims and reads serve many callers, so they run in tasks that outlive the first caller and its thread.
    runtime: tokio::runtime::Handle,
    alarm_notes: mpsc::Sender<AlarmNote>,
}

impl Ownership {
    /// Must be called within the node's runtime.
    pub(crate) fn new(
        cluster: &Cluster,
        store: Store,
        registry: &Registry,
    ) -> Result<Self, prometheus::Error> {
        let (note_sender, note_receiver) = mpsc::channel(ALARM_NOTES_MAX);
        let services = Services {
            store,
            metrics: Metrics::register(registry)?,
            runtime: tokio::runtime::Handle::current(),
            alarm_notes: note_sender,
        };
        Ok(Self(Arc::new(Inner {
            cluster: cluster.clone(),
            boot: random_token(),
            namespaces: Mutex::default(),
            liveness: Mutex::new(Liveness::new(Instant::now())),
            open_since: Mutex::default(),
            is_warm: AtomicBool::new(false),
            wrong_clocks: Mutex::default(),
            is_stopping: AtomicBool::new(false),
            is_stopped: AtomicBool::new(false),
            services: Arc::new(services),
            alarm_notes: Mutex::new(Some(note_receiver)),
        })))
    }

    /// Starts the task that watches the other members and hands shards over.
    pub(crate) fn start(&self, router: Router) -> Vec<AbortHandle> {
        self.observe_members(&router);
        vec![tokio::spawn(self.clone().supervise(router)).abort_handle()]
    }

    /// Ends this node's start-up warm-up.
    pub(crate) fn mark_warm(&self) {
        self.0.is_warm.store(true, Ordering::SeqCst);
    }

    /// The notes of [`ShardLease::note_alarm`]. Only the first call returns them.
    pub(super) fn take_alarm_notes(&self) -> Option<mpsc::Receiver<AlarmNote>> {
        self.0.alarm_notes.lock().take()
    }

    /// The shards that this node owns or would claim, by its own replica. `None` if that cannot be read. Afterwards the
    /// replica has all of this node's earlier commits.
    pub(super) async fn wanted(&self, database: &DatabaseId) -> Option<WantedShards> {
        let namespace = self.0.namespaces.lock().get(database).cloned();
        let high_water = namespace.as_ref().map(|it| &it.high_water);
        let local = ReadOptions {
            level: ReadLevel::None,
            at_least: high_water.map_or(0, |index| index.load(Ordering::Acquire)),
            ..ReadOptions::default()
        };
        let table = confirm::read_table(&self.0.services.store, database, local, None).await?;
        let view = self.view(database);
        let mut wanted = WantedShards::default();
        for (shard, row) in Shard::all().zip(&table.claims) {
            let holdings = namespace.as_ref().map(|it| it.holdings.lock());
            if let Some(held) = holdings.as_ref().and_then(|it| it.get(shard)) {
                if !held.is_stopping() {
                    wanted.first_choice.push(shard);
                }
                continue;
            }
            let owner = row.as_ref().map(|claim| claim.node);
            match view.decide(owner) {
                Decision::Claim(_) if view.preferred(shard) != Some(view.me) => {
                    // No other replica takes a shard whose row names this node.
                    if owner == Some(view.me) {
                        wanted.first_choice.push(shard);
                    } else {
                        wanted.fallback.push(shard);
                    }
                }
                // Trying to run the alarm releases the row, so that another replica finds it.
                Decision::Claim(_) | Decision::Release => wanted.first_choice.push(shard),
                Decision::Wait | Decision::Decline => {}
            }
        }
        Some(wanted)
    }

    /// Checks that a database exists and may have owners.
    fn check_open(&self, database: &DatabaseId) -> Result<(), RouteError> {
        let meta = self.0.cluster.meta();
        let entry = meta.namespace(&database.namespace);
        if entry.is_none_or(|entry| entry.created_at != database.created_at) {
            return Err(RouteError::Deleted);
        }
        if meta.namespace_state(&database.namespace) == NamespaceState::Restoring {
            return Err(RouteError::Restoring);
        }
        Ok(())
    }

    /// The cached state of a namespace, which then counts as used.
    fn namespace(&self, database: &DatabaseId) -> Result<Arc<NamespaceShards>, RouteError> {
        self.check_open(database)?;
        let mut namespaces = self.0.namespaces.lock();
        if let Some(namespace) = namespaces.get(database) {
            *namespace.used_at.lock() = Instant::now();
            return Ok(Arc::clone(namespace));
        }
        let services = Arc::clone(&self.0.services);
        let namespace = Arc::new(NamespaceShards::new(database.clone(), services));
        namespaces.insert(database.clone(), Arc::clone(&namespace));
        Ok(namespace)
    }

    fn observe_members(&self, router: &Router) {
        let mut members = Vec::new();
        if let Some(mesh) = self.0.cluster.mesh() {
            let topology = self.0.cluster.topology();
            let nodes = topology.nodes.keys();
            members.extend(nodes.map(|node| (*node, mesh.is_responsive(*node))));
            let wrong_clocks = self.0.cluster.wrong_clocks();
            *self.0.wrong_clocks.lock() = wrong_clocks;
            self.observe_loads(&members, router);
        }
        self.0.liveness.lock().observe(&members, Instant::now());
    }

    fn observe_loads(&self, members: &[(NodeId, bool)], router: &Router) {
        let loads = BTreeMap::from_iter(router.loads());
        // A member without a report may be starting. But a node that is starting itself has no reports yet, and must
        // not conclude that it is as ready as the others.
        let is_starting = !self.0.is_warm.load(Ordering::SeqCst);
        let now = Instant::now();
        let mut open_since = self.0.open_since.lock();
        let previous = std::mem::take(&mut *open_since);
        for (node, _) in members {
            if loads.get(node).map_or(is_starting, |load| !load.closed) {
                open_since.insert(*node, previous.get(node).copied().unwrap_or(now));
            }
        }
    }

    /// What this node knows now about the replicas of a database.
    fn view(&self, database: &DatabaseId) -> View {
        let cluster = &self.0.cluster;
        let me = cluster.node_id();
        let topology = cluster.topology();
        let group = cluster.meta().group_of(database);
        let placement = group.and_then(|group| topology.groups.get(&group));
        let nodes = placement.into_iter().flat_map(|it| &it.replicas);
        let members = nodes.filter_map(|node| topology.nodes.get(node));
        // Impaired replicas keep their shards if the others are no quorum, because then they still lead the group.
        let impaired = members.clone().filter(|it| cluster.is_impaired(it.id));
        let can_shed = 2 * impaired.count() < members.clone().count();
        let can_host = !self.is_stopped() && cluster.data().has_usable_replica(database);
        let now = Instant::now();
        let liveness = self.0.liveness.lock();
        let wrong_clocks = self.0.wrong_clocks.lock();
        let open_since = self.0.open_since.lock();
        let is_warm = self.0.is_warm.load(Ordering::SeqCst);
        let replicas = members.map(|member| {
            let is_me = member.id == me;
            let warm_for = if is_me {
                is_warm.then_some(Duration::MAX)
            } else {
                let since = open_since.get(&member.id);
                since.map(|since| now.saturating_duration_since(*since))
            };
            let is_active = member.state == NodeState::Active
                && warm_for.is_some()
                && !wrong_clocks.contains(&member.id);
            let readiness = if is_me && !can_host {
                Readiness::Unable
            } else if is_me && self.is_stopping() {
                Readiness::Stopping
            } else if is_active {
                Readiness::Active
            } else {
                Readiness::Draining
            };
            let link = if is_me {
                policy::Link::OWN
            } else if can_shed && cluster.is_impaired(member.id) {
                // It has made no progress for that long already.
                policy::Link::Down(policy::GONE_AFTER)
            } else {
                liveness.link(member.id, now)
            };
            Replica {
                node: member.id,
                readiness,
                link,
                warm_for: warm_for.unwrap_or_default(),
            }
        });
        View {
            me,
            seed: database.created_at.0,
            replicas: replicas.collect(),
        }
    }
}

/// A random positive number that JSON and SQLite both preserve.
fn random_token() -> i64 {
    (rand::random::<u64>() >> 12).cast_signed() + 1
}
