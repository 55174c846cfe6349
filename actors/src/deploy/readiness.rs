//! How long a starting node loads modules before it reports that it is ready anyway.

use std::time::{Duration, Instant};

use orama_proto::topology::Release;

use super::{Deployer, warm_worker};

const MEMBER_TIMEOUT: Duration = Duration::from_secs(30);
/// No peer serves requests meanwhile. This is enough to load precompiled modules.
const SINGLE_NODE_TIMEOUT: Duration = Duration::from_secs(1);
/// A rolling upgrade stops the next member when this one is ready, and the last old one takes its machine code with it.
const UPGRADE_TIMEOUT: Duration = Duration::from_secs(600);
const UPGRADE_CHECK_INTERVAL: Duration = Duration::from_secs(1);

impl Deployer {
    /// Waits a limited time until the modules that are likely to be invoked are loaded. Invocations of other modules are
    /// forwarded, or wait for their module.
    pub async fn warmed_up(&self) {
        let started_at = Instant::now();
        let timeout = match self.cluster.mesh() {
            Some(_) if self.cluster.is_worker() => warm_worker::DEADLINE,
            Some(_) => MEMBER_TIMEOUT,
            None => SINGLE_NODE_TIMEOUT,
        };
        if self.is_warm_within(timeout).await || !self.older_member_serves() {
            return;
        }
        tracing::info!("still compiling modules, while members of the older release serve them");
        while started_at.elapsed() < UPGRADE_TIMEOUT && self.older_member_serves() {
            if self.is_warm_within(UPGRADE_CHECK_INTERVAL).await {
                return;
            }
        }
    }

    async fn is_warm_within(&self, timeout: Duration) -> bool {
        let mut warm = self.warm.subscribe();
        let is_warm = tokio::time::timeout(timeout, warm.wait_for(|warm| *warm));
        is_warm.await.is_ok()
    }

    fn older_member_serves(&self) -> bool {
        let own = Release::from_version(env!("CARGO_PKG_VERSION"));
        let topology = self.meta.topology();
        let mut older = topology.nodes.values().filter(|it| it.release() < own);
        let mesh = self.cluster.mesh();
        mesh.is_some_and(|mesh| older.any(|it| it.id != mesh.node_id() && mesh.is_healthy(it.id)))
    }
}
