//! Limits how long a node trusts metadata that no quorum has confirmed, because stale metadata may miss revocations.

use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::sync::watch;

use super::Cluster;
use super::core::Core;

/// An idle node confirms this often within its limit, so it rejects credentials up to a twentieth of it early.
const CONFIRMATIONS_PER_LIMIT: u32 = 20;
const RETRY_INTERVAL: Duration = Duration::from_millis(100);
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(5);

/// Periodically confirms the metadata with a quorum, if `max_staleness` is set. Heartbeats are not enough, because a
/// deposed leader sends them too.
pub(super) async fn run(core: Arc<Core>, confirmed_at: watch::Sender<Instant>) {
    while let Some(limit) = core.options.max_staleness {
        let began = Instant::now();
        let mut pause = RETRY_INTERVAL;
        if core.meta.confirm(began + CONFIRM_TIMEOUT).await.is_ok() {
            confirmed_at.send_replace(began);
            pause = limit / CONFIRMATIONS_PER_LIMIT;
        }
        tokio::time::sleep(pause).await;
    }
}

impl Cluster {
    fn stale_at(&self) -> Option<Instant> {
        let limit = self.mesh().and(self.core.options.max_staleness)?;
        Some(self.core.confirmed_at() + limit)
    }

    /// Whether this node may have missed a revocation: it does not apply what its peers have, or no quorum has
    /// confirmed its metadata for `max_staleness`.
    pub fn is_stale(&self) -> bool {
        self.core.progress.is_metadata_behind()
            || self.stale_at().is_some_and(|at| at <= Instant::now())
    }

    /// Waits until [`Self::is_stale`].
    pub async fn wait_until_stale(&self) {
        while !self.is_stale() {
            let behind = self.core.progress.wait_until_metadata_is_behind();
            match self.stale_at() {
                // Boxed, because every WebSocket holds this future.
                Some(at) => drop(Box::pin(tokio::time::timeout_at(at.into(), behind)).await),
                None => behind.await,
            }
        }
    }
}
