//! Starts the background tasks, and stops the platform.

use std::sync::Arc;
use std::time::Duration;

use orama_proto::api::ActorInfo;
use orama_proto::boxed_future;

use super::erasure::Eraser;
use super::{Platform, Services};
use crate::{admin, push};

/// How long a node that stops waits until the results of handled events are recorded.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a drain waits for the journal.
const LAST_FLUSH_TIMEOUT: Duration = Duration::from_secs(10);

impl Drop for Services {
    fn drop(&mut self) {
        for task in self.tasks.lock().drain(..) {
            task.abort();
        }
    }
}

impl Platform {
    pub(super) fn start_tasks(&self) {
        let services = &self.0;
        let namespaces = admin::namespaces::clean_up_deleted(
            Arc::downgrade(&services.admin),
            self.metering().clone(),
        );
        let record_starts = crate::metadata::record_start::correct_all(services.cluster.clone());
        let receipts = push::api::follow_receipts(Arc::clone(&services.push));
        let quotas = self.quotas().clone();
        let metering = self.metering().clone();
        let meta = services.cluster.meta().clone();
        let idle_instances = services.invoker.runtime.sweep_idle(meta);
        let eraser = Eraser {
            admin: Arc::clone(&services.admin),
            deployer: Arc::clone(&services.deployer),
        };
        let deployer = Arc::clone(&services.deployer);
        let router = services.invoker.router.clone();
        let durable_objects = services.durable_objects.clone();
        let warm_up = async move {
            deployer.warmed_up().await;
            durable_objects.mark_warm();
            router.mark_warm();
        };
        let mut tasks = services.tasks.lock();
        tasks.extend([
            tokio::spawn(warm_up).abort_handle(),
            tokio::spawn(namespaces).abort_handle(),
            tokio::spawn(record_starts).abort_handle(),
            tokio::spawn(eraser.run()).abort_handle(),
            tokio::spawn(receipts).abort_handle(),
            tokio::spawn(services.metadata_memory.clone().run()).abort_handle(),
            tokio::spawn(idle_instances).abort_handle(),
            tokio::spawn(crate::runtime::keep_heaps_trimmed()).abort_handle(),
            tokio::spawn(Arc::clone(&services.audit).run()).abort_handle(),
            tokio::spawn(quotas.run(services.cluster.clone(), metering)).abort_handle(),
            tokio::spawn(Arc::clone(&services.saturation).run()).abort_handle(),
            services.events.start(),
            services.metering.start(),
            services.statistics.start(),
        ]);
        tasks.extend(services.deployer.start());
        tasks.extend(services.storage.start());
        tasks.extend(services.usage.start(services.admin.storage_usage.clone()));
        tasks.extend(services.clients.start());
        let objects = &services.durable_objects;
        tasks.extend(objects.start(&services.cluster, &services.invoker));
    }

    /// The state of the long-lived actors.
    pub fn actors(&self) -> Vec<ActorInfo> {
        let mut actors = self.0.invoker.workers.info();
        actors.push(self.0.invoker.router.info());
        actors.push(self.0.invoker.journal.info());
        actors.push(self.0.durable_objects.info());
        actors.extend(self.0.secrets.vaults.info());
        actors
    }

    /// The first half of a stop: takes no more work from other nodes and hands over its Durable Objects and the
    /// groups that it leads. Requests of clients are still served.
    #[boxed_future(?Send)]
    pub async fn step_down(&self) {
        self.0.invoker.router.leave();
        // An election would delay the last commits of the objects.
        self.0.durable_objects.hand_over().await;
        self.0.usage.flush_before_stop().await;
        self.0.cluster.step_down().await;
    }

    /// Rejects new invocations and deploys, waits up to `limit` for running invocations, flushes the journal, stops
    /// the actors, hands over the groups that this node leads, and leaves the mesh. Returns how many
    /// invocations were still running at the end.
    #[boxed_future(?Send)]
    pub async fn drain(&self, limit: Duration) -> usize {
        self.0.invoker.admission.close();
        self.0.invoker.long_requests.begin_drain();
        self.0.deployer.close();
        let left = self.0.invoker.admission.idle(limit).await;
        if left > 0 {
            tracing::warn!(
                left,
                "invocations were still running at the end of the drain"
            );
        }
        // Invocations call objects until they end, and objects run on the router's threads.
        self.0.durable_objects.stop().await;
        self.0.events.stop(SETTLE_TIMEOUT).await;
        self.0.invoker.router.stop();
        for task in self.0.tasks.lock().drain(..) {
            task.abort();
        }
        tokio::join!(self.0.usage.flush_at_stop(), self.0.statistics.hand_over());
        if !self.0.invoker.journal.flush(LAST_FLUSH_TIMEOUT).await {
            tracing::error!("the journal could not be flushed before shutdown");
        }
        let journal = self.0.invoker.journal.clone();
        let written = tokio::task::spawn_blocking(move || journal.write_uses()).await;
        if let Ok(Err(error)) = written {
            tracing::warn!(%error, "failed to save the past minute's last-used times of functions, secrets and files");
        }
        self.0.invoker.journal.stop();
        self.0.secrets.vaults.stop();
        // This comes last, because the node leads groups and serves its peers until now.
        tokio::join!(self.0.cluster.shutdown(), self.telemetry().stop());
        left
    }
}
