//! Deletes modules that no version refers to any more.

use std::sync::Weak;
use std::time::Duration;

use super::Deployer;
use super::prefetch;
use super::publish::CONCURRENT_DEPLOYS_MAX;
use crate::runtime::ModuleError;

/// How often unused blobs and compiled modules are deleted.
const SWEEP_INTERVAL: Duration = Duration::from_secs(60 * 60);
/// A younger blob may belong to a deploy on another node that is not yet known here.
const SWEEP_MIN_AGE: Duration = Duration::from_secs(60 * 60);

pub(super) async fn run(deployer: Weak<Deployer>) {
    let mut ticks = tokio::time::interval(SWEEP_INTERVAL);
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        let Some(deployer) = deployer.upgrade() else {
            return;
        };
        deployer.sweep(SWEEP_MIN_AGE).await;
    }
}

impl Deployer {
    /// Like [`Self::sweep`], for an erasure: it reports failures, also deletes damaged blobs, and keeps idle scripts.
    pub(crate) async fn erase(&self, min_age: Duration) -> Result<(), String> {
        let permits = self.permits.acquire_many(CONCURRENT_DEPLOYS_MAX as u32);
        let _permits = permits.await.map_err(|_| "the node is stopping")?;
        self.meta.catch_up().await.map_err(|error| error.message)?;
        let keep = self.meta.referenced_blobs();
        let compiled = self.runtime.erase(keep.clone()).await;
        let snapshots = self.sweep_outdated().await;
        let blobs = self.blobs.store().erase(keep, min_age).await;
        compiled.and(snapshots).map_err(|error| error.to_string())?;
        blobs.map_err(|error| error.to_string())
    }

    /// Each change of `env` leaves a snapshot with the old values, while its module stays in use. An old version keeps its
    /// module for a rollback, but not the compiled functions that speed up such a change.
    async fn sweep_outdated(&self) -> Result<(), ModuleError> {
        let current = prefetch::current(self.meta.active_functions());
        self.runtime.sweep_outdated(&current).await
    }

    /// Deletes blobs and compiled modules that no version refers to. No deploy runs on this node meanwhile,
    /// since it could lose a module that it is about to refer to. Modules of deploys on other nodes are younger
    /// than `min_age`.
    async fn sweep(&self, min_age: Duration) {
        if self.cluster.orphan_cleanup_paused() {
            return;
        }
        let permits = self.permits.acquire_many(CONCURRENT_DEPLOYS_MAX as u32);
        let Ok(_permits) = permits.await else {
            return;
        };
        // Catch up first: after a partition, this node may store the blob of a version that it does not know yet.
        if let Err(error) = self.meta.catch_up().await {
            tracing::debug!(%error, "unused modules are kept: the metadata may be old");
            return;
        }
        let keep = self.meta.referenced_blobs();
        let compiled = self.runtime.sweep(keep.clone()).await;
        if let Err(error) = self.sweep_outdated().await {
            tracing::warn!(%error, "unused snapshots could not be removed");
        }
        match self.blobs.store().sweep(keep, min_age).await {
            Ok(blobs) => tracing::debug!(blobs, compiled, "unused modules removed"),
            Err(error) => tracing::warn!(%error, "unused blobs could not be removed"),
        }
    }
}
