//! Limits how long a node trusts metadata that no quorum has confirmed, because stale metadata may miss revocations.

use std::sync::Arc;
use std::time::{Duration, Instant};

use super::Cluster;
use super::core::Core;

const CONFIRM_INTERVAL: Duration = Duration::from_millis(500);
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(5);

/// Periodically confirms the metadata with a quorum, if `max_staleness` is set. Heartbeats are not enough, because a
/// deposed leader sends them too.
pub(super) async fn run(core: Arc<Core>) {
    while core.options.max_staleness.is_some() {
        let began = Instant::now();
        if core.meta.confirm(began + CONFIRM_TIMEOUT).await.is_ok() {
            *core.confirmed_at.lock() = began;
        }
        tokio::time::sleep(CONFIRM_INTERVAL).await;
    }
}

impl Cluster {
    fn stale_at(&self) -> Option<Instant> {
        let limit = self.mesh().and(self.core.options.max_staleness)?;
        Some(*self.core.confirmed_at.lock() + limit)
    }

    /// Whether this node may lack a change of the metadata that is older than `max_staleness`.
    pub fn is_stale(&self) -> bool {
        self.stale_at().is_some_and(|at| at <= Instant::now())
    }

    /// Waits until [`Self::is_stale`].
    pub async fn wait_until_stale(&self) {
        while !self.is_stale() {
            match self.stale_at() {
                // Boxed, because every WebSocket holds this future.
                Some(at) => Box::pin(tokio::time::sleep_until(at.into())).await,
                None => std::future::pending().await,
            }
        }
    }
}
