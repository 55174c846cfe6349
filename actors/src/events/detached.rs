//! Runs a commit and the delivery that follows it as a task of its own, so that a caller who leaves cannot separate them.

use std::sync::Arc;
use std::time::Duration;

use orama_proto::Namespace;
use prometheus::Registry;
use tokio::runtime::Handle;
use tokio::task::JoinError;
use tokio::time::{Instant, sleep};

use crate::tenant_limit::TenantLimit;

const TASKS_MAX: usize = 1024;
const TASKS_PER_NAMESPACE: usize = 256;
const DRAIN_POLL_INTERVAL: Duration = Duration::from_millis(10);

#[derive(Clone)]
pub(super) struct Detached {
    limit: Arc<TenantLimit>,
    /// The node's runtime, which outlives those of the gateway's threads.
    runtime: Handle,
}

impl Detached {
    pub(super) fn register(registry: &Registry) -> prometheus::Result<Self> {
        Ok(Self {
            limit: TenantLimit::register(
                "durable_publishes",
                TASKS_MAX,
                TASKS_PER_NAMESPACE,
                registry,
            )?,
            runtime: Handle::current(),
        })
    }

    /// Waits for a free place, and then runs `work` to its end, even if this future is dropped.
    pub(super) async fn run<T: Send + 'static>(
        &self,
        namespace: &Namespace,
        work: impl Future<Output = T> + Send + 'static,
    ) -> Result<T, JoinError> {
        let permit = self.limit.acquire(namespace).await;
        let task = self.runtime.spawn(async move {
            let _permit = permit;
            work.await
        });
        task.await
    }

    /// Waits until no task runs. Returns false after `timeout`.
    pub(super) async fn drain(&self, timeout: Duration) -> bool {
        let deadline = Instant::now() + timeout;
        while self.limit.used() > 0 && Instant::now() < deadline {
            sleep(DRAIN_POLL_INTERVAL).await;
        }
        self.limit.used() == 0
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use futures::FutureExt;
    use tokio::task::unconstrained;

    use super::*;

    #[tokio::test]
    async fn abandoned_work_is_bounded_and_a_drain_waits_for_it() {
        let detached = Detached::register(&Registry::new()).unwrap();
        let namespace = "shop".parse().unwrap();
        let finished = Arc::new(AtomicUsize::new(0));
        for _ in 0..2 * TASKS_PER_NAMESPACE {
            let finished = Arc::clone(&finished);
            let work = async move { finished.fetch_add(1, Ordering::Relaxed) };
            assert!(
                unconstrained(detached.run(&namespace, work))
                    .now_or_never()
                    .is_none()
            );
        }
        assert!(detached.drain(Duration::from_secs(60)).await);
        assert_eq!(finished.load(Ordering::Relaxed), TASKS_PER_NAMESPACE);
    }
}
