//! Delivers the queued events of the databases that this node leads, and records their results.

mod batches;
mod breakers;
mod concurrency;
mod leadership;
mod ordering;
mod outcome;
mod scan;
mod serve;
mod state;
mod sweep;
mod throttle;
mod wrong_clock;

use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use orama_cluster::Cluster;
use orama_proto::GroupId;
use orama_proto::sql::DatabaseId;
use parking_lot::{Mutex, RwLock};

use super::invocations::AsyncInvocations;
use super::metrics::Metrics;
use super::publish::Topics;
use super::queue::Queue;
use super::schedules::Schedules;
use super::workflows::Workflows;
use crate::admission::quotas::Quotas;
use crate::instrumentation::telemetry::Telemetry;
use crate::invoke::router::Router;
use crate::metadata::Metadata;
use state::DatabaseServer;

/// How often a stopping node checks whether all results are recorded.
const SETTLE_CHECK_INTERVAL: Duration = Duration::from_millis(5);

/// The features that add events to the queue. The dispatcher runs their background work, and passes results to them.
#[derive(Clone)]
pub(super) struct Sources {
    pub(super) topics: Topics,
    pub(super) schedules: Schedules,
    pub(super) invocations: AsyncInvocations,
    pub(super) workflows: Workflows,
}

pub(super) struct Dispatcher {
    meta: Metadata,
    cluster: Cluster,
    queue: Queue,
    sources: Sources,
    router: Router,
    quotas: Quotas,
    telemetry: Telemetry,
    metrics: Arc<Metrics>,
    /// The maximum number of in-flight events per namespace.
    max_running: usize,
    /// A random number that identifies this process as the owner of queues.
    owner: u64,
    /// The data groups that this node led at the last check.
    led: RwLock<BTreeSet<GroupId>>,
    /// The databases with events that are being served.
    servers: Mutex<HashMap<DatabaseId, Arc<DatabaseServer>>>,
    /// The databases whose servers were not allowed to scan since the last round, perhaps only for a moment.
    interrupted: Mutex<HashSet<DatabaseId>>,
    runtime: tokio::runtime::Handle,
    /// Handled events whose results are not recorded in their databases yet.
    pending_results: AtomicUsize,
    stopped: AtomicBool,
}

impl Dispatcher {
    /// Events use at most half of a namespace's concurrency `slots` on this node.
    pub(super) fn new(
        cluster: &Cluster,
        queue: &Queue,
        sources: &Sources,
        router: &Router,
        quotas: &Quotas,
        telemetry: &Telemetry,
        slots: usize,
    ) -> Arc<Self> {
        Arc::new(Self {
            meta: queue.meta.clone(),
            cluster: cluster.clone(),
            queue: queue.clone(),
            sources: sources.clone(),
            router: router.clone(),
            quotas: quotas.clone(),
            telemetry: telemetry.clone(),
            metrics: Arc::clone(&queue.metrics),
            max_running: (slots / 2).max(1),
            owner: uuid::Uuid::new_v4().as_u64_pair().0 >> 12,
            led: RwLock::default(),
            servers: Mutex::default(),
            interrupted: Mutex::default(),
            runtime: tokio::runtime::Handle::current(),
            pending_results: AtomicUsize::new(0),
            stopped: AtomicBool::new(false),
        })
    }

    pub(super) fn start(self: &Arc<Self>) -> tokio::task::AbortHandle {
        self.serve_breakers();
        let weak = Arc::downgrade(self);
        self.cluster.data().on_own_write(move |database| {
            if let Some(dispatcher) = weak.upgrade() {
                dispatcher.on_write(database);
            }
        });
        let rounds = leadership::run(Arc::downgrade(self));
        let sweeps = self.sweep(sweep::SWEEP_INTERVAL);
        tokio::spawn(futures::future::join(rounds, sweeps)).abort_handle()
    }

    pub(super) async fn stop(&self, max_wait: Duration) {
        self.stopped.store(true, Ordering::Relaxed);
        let all_recorded = async {
            while self.pending_results.load(Ordering::SeqCst) > 0 {
                tokio::time::sleep(SETTLE_CHECK_INTERVAL).await;
            }
        };
        if tokio::time::timeout(max_wait, all_recorded).await.is_err() {
            tracing::warn!(
                events = self.pending_results.load(Ordering::SeqCst),
                "failed to record the results of events; another node will redeliver them"
            );
        }
    }
}
