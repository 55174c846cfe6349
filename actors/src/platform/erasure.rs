//! Erases deleted namespaces from this node's journal, modules and stored files. The Raft log, the metadata and the
//! databases are erased in `orama_cluster`.
//!
//! After a deletion, the eraser waits for a third of the erasure deadline, so that the namespace's last invocations and
//! uploads can end. One pass then covers all deletions so far. Deletions during the wait are handled by the next pass,
//! still within the deadline. Late records, for example from a partitioned worker, also trigger a pass.

use std::sync::Arc;
use std::time::{Duration, Instant};

use orama_cluster::Cluster;
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use crate::admin::Admin;
use crate::deploy::Deployer;
use crate::instrumentation::journal::FLUSH_TIMEOUT;
use crate::metadata::record_start;

const RETRY_DELAY: Duration = Duration::from_millis(200);
const CHECK_INTERVAL_MAX: Duration = Duration::from_secs(60);

/// The names of the stores in the report of overdue work, in the order of [`Eraser::pass`].
const STORES: [&str; 4] = ["files", "modules", "old data directory", "journal"];

pub(super) struct Eraser {
    pub(super) admin: Arc<Admin>,
    pub(super) deployer: Arc<Deployer>,
}

impl Eraser {
    pub(super) async fn run(self) {
        let cluster = &self.admin.cluster;
        let deadline = cluster.erasure().deadline();
        let mut erased = self
            .blocking(|cluster| Ok(cluster.erased()))
            .await
            .unwrap_or_default();
        let mut pending = [None; STORES.len()];
        self.catch_up().await;
        let mut was_down = cluster.deletions() != erased;
        loop {
            let deletions = cluster.deletions();
            let began = Instant::now();
            let is_pending = pending.iter().any(Option::is_some);
            if deletions == erased && !is_pending && !self.has_late_records().await {
                sleep((deadline / 60).clamp(RETRY_DELAY, CHECK_INTERVAL_MAX)).await;
                continue;
            }
            for (store, since) in STORES.iter().zip(&mut pending) {
                let since = *since.get_or_insert(began);
                cluster.erasure().set_pending(store, Some(since));
            }
            // After downtime, erase immediately, because the deadline may have passed. The regular pass below then
            // removes modules that are still too recent now.
            if std::mem::take(&mut was_down) {
                self.pass().await;
            }
            // Flush now, so that a worker's records and last-use times reach the members before they erase.
            let _ = self.flush_journal().await;
            sleep(deadline / 3).await;
            let done = self.pass().await;
            let pending_since = (cluster.deletions() != deletions).then_some(began);
            for ((store, since), is_done) in STORES.iter().zip(&mut pending).zip(done) {
                if is_done {
                    *since = pending_since;
                    cluster.erasure().set_pending(store, pending_since);
                }
            }
            if !done.contains(&false) {
                erased = deletions.clone();
                let recorded = self.blocking(move |cluster| cluster.record_erased(&deletions));
                if let Err(error) = recorded.await {
                    tracing::warn!(%error, "cannot record an erasure; it is repeated at the next start");
                }
            }
        }
    }

    /// Returns which of the stores are erased.
    async fn pass(&self) -> [bool; STORES.len()] {
        let cluster = &self.admin.cluster;
        if cluster.orphan_cleanup_paused() {
            tracing::warn!("deleted namespaces are not erased while the file `recovered` exists");
            return [false; STORES.len()];
        }
        self.catch_up().await;
        // A younger module may belong to a deploy that is in progress on another node.
        let min_age = cluster.erasure().deadline() / 4;
        let results = [
            self.admin.storage.erase().await,
            self.deployer.erase(min_age).await,
            self.blocking(Cluster::remove_left_data).await,
            self.erase_journal().await,
        ];
        for (store, result) in STORES.iter().zip(&results) {
            if let Err(error) = result {
                tracing::warn!(store, %error, "cannot erase deleted namespaces; will retry");
            }
        }
        results.map(|result| result.is_ok())
    }

    async fn has_late_records(&self) -> bool {
        let store = self.admin.journal_store.clone();
        let found = self.blocking(move |cluster| {
            if cluster.orphan_cleanup_paused() {
                return Ok(false);
            }
            let found = store.has_deleted(|name| cluster.meta().namespace(name).is_some());
            found.map_err(std::io::Error::other)
        });
        found.await.unwrap_or(false)
    }

    /// Waits for current metadata, because a node that was cut off may not know all namespaces.
    async fn catch_up(&self) {
        while self.admin.meta.catch_up().await.is_err() {
            sleep(RETRY_DELAY).await;
        }
    }

    async fn flush_journal(&self) -> Result<(), String> {
        let journal = self.admin.journal.clone();
        journal.flush(FLUSH_TIMEOUT).await;
        self.blocking(move |_| journal.write_uses().map_err(std::io::Error::other))
            .await
    }

    async fn erase_journal(&self) -> Result<(), String> {
        self.flush_journal().await?;
        let store = self.admin.journal_store.clone();
        self.blocking(move |cluster| {
            let meta = cluster.meta();
            let erased = store.erase(|name| record_start::of(meta, name));
            erased.map_err(std::io::Error::other)
        })
        .await
    }

    async fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Cluster) -> std::io::Result<T> + Send + 'static,
    ) -> Result<T, String> {
        let cluster = self.admin.cluster.clone();
        let result = spawn_blocking(move || work(&cluster)).await;
        result
            .map_err(|e| e.to_string())?
            .map_err(|e| e.to_string())
    }
}
