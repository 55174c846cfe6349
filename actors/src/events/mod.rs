//! The durable event queue and the features built on it: triggers, cron schedules, asynchronous invocations and
//! workflows. See `OVERVIEW.md`.

mod detached;
mod dispatcher;
mod gaps;
pub(crate) mod host;
mod invocations;
mod messages;
mod metrics;
mod options;
mod publish;
mod queue;
mod schedules;
mod time;
mod triggers;
mod workflows;

use std::sync::Arc;
use std::time::Duration;

use orama_cluster::Cluster;
use orama_proto::api::events::QueueList;
use orama_proto::{ApiError, FunctionName, Namespace};
use prometheus::Registry;

use crate::admission::quotas::Quotas;
use crate::database::Sql;
use crate::instrumentation::metering::Metering;
use crate::instrumentation::telemetry::Telemetry;
use crate::invoke::router::Router;
use crate::metadata::Metadata;
use crate::secrets::vault::MasterKeys;
use detached::Detached;
use dispatcher::{Dispatcher, Sources};
use metrics::Metrics;
use schedules::Schedules;

pub(crate) use invocations::AsyncCall;
pub use invocations::AsyncInvocations;
pub(crate) use messages::SendOps;
pub(crate) use publish::Publisher;
pub use publish::{Published, Topics};
pub use queue::Queue;
pub use queue::dead_letters::DeadLetterPage;
pub use schedules::Schedule;
pub(crate) use triggers::check_trigger;
pub use triggers::{Tick, Triggers};
pub use workflows::{RunFilter, Workflows};

/// Wires the parts of this module together, and gives access to them. Cheap to clone.
#[derive(Clone)]
pub struct Events(Arc<Inner>);

struct Inner {
    queue: Queue,
    triggers: Triggers,
    sources: Sources,
    dispatcher: Arc<Dispatcher>,
    // The host functions use the remaining fields.
    meta: Metadata,
    quotas: Quotas,
}

impl Events {
    /// Starts nothing before [`Self::start`]. Events use at most half of a namespace's `slots` on this node.
    #[allow(clippy::too_many_arguments, reason = "the services that events use")]
    pub(crate) fn new(
        cluster: &Cluster,
        metering: &Metering,
        meta: &Metadata,
        sql: &Sql,
        router: &Router,
        quotas: &Quotas,
        telemetry: &Telemetry,
        masters: &MasterKeys,
        slots: usize,
        registry: &Registry,
    ) -> Result<Self, prometheus::Error> {
        let metrics = Arc::new(Metrics::register(registry)?);
        let queue = Queue {
            meta: meta.clone(),
            sql: sql.clone(),
            metrics: Arc::clone(&metrics),
        };
        let sources = Sources {
            topics: Topics {
                meta: meta.clone(),
                queue: queue.clone(),
                metrics: Arc::clone(&metrics),
                pubsub: cluster.pubsub().clone(),
                metering: metering.clone(),
                gaps: gaps::Gaps::new(
                    cluster.pubsub().clone(),
                    sql.clone(),
                    cluster.meta().clone(),
                ),
                detached: Detached::register(registry)?,
            },
            schedules: Schedules {
                meta: meta.clone(),
                queue: queue.clone(),
                metrics: Arc::clone(&metrics),
            },
            invocations: AsyncInvocations {
                masters: masters.clone(),
                queue: queue.clone(),
                metrics: Arc::clone(&metrics),
            },
            workflows: Workflows {
                meta: meta.clone(),
                queue: queue.clone(),
                metrics,
                router: router.clone(),
                slots,
                runtime: tokio::runtime::Handle::current(),
            },
        };
        Ok(Self(Arc::new(Inner {
            dispatcher: Dispatcher::new(
                cluster, &queue, &sources, router, quotas, telemetry, slots,
            ),
            triggers: Triggers {
                meta: meta.clone(),
                queue: queue.clone(),
                router: router.clone(),
            },
            queue,
            sources,
            meta: meta.clone(),
            quotas: quotas.clone(),
        })))
    }

    /// Queued events and dead letters.
    pub fn queue(&self) -> &Queue {
        &self.0.queue
    }

    /// The functions that have queued events or dead letters.
    pub async fn queues(&self, namespace: &Namespace) -> Result<QueueList, ApiError> {
        let mut list = self.0.queue.list(namespace).await?;
        let open = if list.queues.iter().any(|queue| queue.waiting > 0) {
            self.0.dispatcher.open_breakers(namespace).await
        } else {
            Some(Vec::new())
        };
        for queue in &mut list.queues {
            let is_this = |function: &FunctionName| function.as_str() == queue.function;
            queue.breaker_open = open.as_ref().map(|open| open.iter().any(is_this));
        }
        Ok(list)
    }

    /// Publishing of messages.
    pub fn topics(&self) -> &Topics {
        &self.0.sources.topics
    }

    /// Pub/sub and cron triggers.
    pub fn triggers(&self) -> &Triggers {
        &self.0.triggers
    }

    /// Asynchronous invocations and their results.
    pub fn invocations(&self) -> &AsyncInvocations {
        &self.0.sources.invocations
    }

    /// Workflow runs.
    pub fn workflows(&self) -> &Workflows {
        &self.0.sources.workflows
    }

    /// Starts delivering the events of the databases that this node leads. The task ends when it is aborted, or when the
    /// last handle is dropped.
    pub(crate) fn start(&self) -> tokio::task::AbortHandle {
        self.0.dispatcher.start()
    }

    /// Stops starting functions, and waits until the results of handled events are recorded. The functions must have
    /// ended.
    pub(crate) async fn stop(&self, timeout: Duration) {
        self.0.dispatcher.stop(timeout).await;
        let topics = self.topics();
        // Otherwise the other nodes tell their subscribers of a possible gap.
        if topics.detached.drain(timeout).await {
            topics.pubsub.announce_stop().await;
        }
    }

    /// Deletes expired results and runs at this interval, in addition to the sweep that a started node runs.
    pub fn sweep_results(&self, interval: Duration) -> impl Future<Output = ()> + use<> {
        self.0.dispatcher.sweep(interval)
    }
}
