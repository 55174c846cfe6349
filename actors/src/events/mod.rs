//! Messages that start functions, schedules, asynchronous calls and workflows. See `OVERVIEW.md`.

mod api;
mod concurrency;
mod dead_letters;
mod dispatch;
mod due;
mod event;
pub(crate) mod host;
mod metrics;
mod options;
mod ordering;
mod outcome;
mod publish;
mod queue;
mod queue_list;
mod requests;
mod results;
mod scan;
mod schedule;
mod schedules;
mod serve;
mod throttle;
mod timers;
mod workflows;
mod wrong_clock;

use std::collections::{BTreeSet, HashMap};
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::sync::{Arc, Weak};

use orama_cluster::pubsub::PubSub;
use orama_cluster::{Cluster, DataGroups};
use orama_proto::GroupId;
use orama_proto::sql::DatabaseId;
use parking_lot::{Mutex, RwLock};
use prometheus::Registry;

use crate::admission::quotas::Quotas;
use crate::database::Sql;
use crate::instrumentation::metering::Metering;
use crate::instrumentation::telemetry::Telemetry;
use crate::invoke::router::Router;
use crate::metadata::Metadata;
use metrics::Metrics;
use queue::Queue;
use serve::DatabaseServer;

pub(crate) use api::check_trigger;
pub use dead_letters::DeadLetterPage;
pub(crate) use dead_letters::Move;
pub use host::calls::Functions;
pub use host::pubsub::Messages;
pub use host::transaction::Published;
pub(crate) use publish::Publisher;
pub(crate) use requests::AsyncCall;
pub use schedule::Schedule;
pub use workflows::RunFilter;

/// Handle of the events. Cheap to clone.
#[derive(Clone)]
pub struct Events(Arc<Inner>);

struct Inner {
    meta: Metadata,
    cluster: Cluster,
    data: DataGroups,
    live: PubSub,
    metering: Metering,
    queue: Queue,
    router: Router,
    quotas: Quotas,
    telemetry: Telemetry,
    metrics: Metrics,
    /// How many functions of one namespace events may run here at once.
    most: usize,
    /// A random number that identifies this process as the owner of queues.
    owner: u64,
    /// The data groups that this node led at the last check.
    led: RwLock<BTreeSet<GroupId>>,
    /// The databases with events that are being served.
    servers: Mutex<HashMap<DatabaseId, Arc<DatabaseServer>>>,
    runtime: tokio::runtime::Handle,
    /// Handled events whose results are not recorded in their databases yet.
    unsettled: AtomicUsize,
    stopped: AtomicBool,
}

impl Events {
    /// Starts nothing before [`Self::start`]. Events use at most half of a namespace's `places` on this node.
    #[allow(clippy::too_many_arguments, reason = "the services that events use")]
    pub(crate) fn new(
        cluster: &Cluster,
        metering: &Metering,
        meta: &Metadata,
        sql: &Sql,
        router: &Router,
        quotas: &Quotas,
        telemetry: &Telemetry,
        places: usize,
        registry: &Registry,
    ) -> Result<Self, prometheus::Error> {
        Ok(Self(Arc::new(Inner {
            meta: meta.clone(),
            cluster: cluster.clone(),
            data: cluster.data().clone(),
            live: cluster.pubsub().clone(),
            metering: metering.clone(),
            queue: Queue { sql: sql.clone() },
            router: router.clone(),
            quotas: quotas.clone(),
            telemetry: telemetry.clone(),
            metrics: Metrics::register(registry)?,
            most: (places / 2).max(1),
            owner: uuid::Uuid::new_v4().as_u64_pair().0 >> 12,
            led: RwLock::default(),
            servers: Mutex::default(),
            runtime: tokio::runtime::Handle::current(),
            unsettled: AtomicUsize::new(0),
            stopped: AtomicBool::new(false),
        })))
    }

    /// Begins to serve the databases that this node leads. The task ends with the last handle, or when it is
    /// aborted.
    pub(crate) fn start(&self) -> tokio::task::AbortHandle {
        let events = Arc::downgrade(&self.0);
        let told = Weak::clone(&events);
        self.0.data.on_own_write(move |database| {
            if let Some(events) = told.upgrade() {
                events.changed(database);
            }
        });
        let sweep = self.sweep_results(results::SWEEP_INTERVAL);
        tokio::spawn(futures::future::join(dispatch::run(events), sweep)).abort_handle()
    }
}
