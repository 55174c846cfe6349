//! Schedules blob downloads: one per blob regardless of the number of callers, with limited concurrency, each in
//! its own task.

use std::collections::HashMap;
use std::io::{Error, ErrorKind};
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use orama_proto::{ContentId, NodeId};
use parking_lot::Mutex;
use tokio::sync::{Semaphore, watch};

use super::Inner;
use super::pull::Pull;
use crate::blobs::BlobError;

/// The maximum number of concurrent transfers, each of which may hold a whole blob in memory. A peer serves the same
/// number of concurrent calls on the bulk lane.
pub(super) const FETCH_CONCURRENCY: usize = 4;
/// The maximum number of pending transfers. Further fetches are rejected.
pub(super) const FETCHES_MAX: usize = 256;
/// How long a whole transfer may take.
const FETCH_TIMEOUT: Duration = Duration::from_secs(300);

/// Why a transfer failed. Every waiting caller gets a clone.
#[derive(Debug, Clone)]
pub(super) enum Failure {
    /// No reachable node has the whole blob.
    Missing,
    /// This node's disk has no space for the blob.
    Full,
    Other(Arc<str>),
}

type Outcome = Result<Bytes, Failure>;

/// The running and queued transfers.
pub(super) struct Fetches {
    running: Mutex<HashMap<ContentId, watch::Receiver<Option<Outcome>>>>,
    slots: Semaphore,
}

impl Default for Fetches {
    fn default() -> Self {
        Self {
            running: Mutex::default(),
            slots: Semaphore::new(FETCH_CONCURRENCY),
        }
    }
}

#[cfg(test)]
impl Fetches {
    pub(super) fn is_empty(&self) -> bool {
        self.running.lock().is_empty()
    }
}

/// Unregisters a transfer when its task ends for any reason.
struct FetchGuard(Arc<Inner>, ContentId);

impl Drop for FetchGuard {
    fn drop(&mut self) {
        self.0.fetches.running.lock().remove(&self.1);
    }
}

impl Inner {
    /// Fetches, verifies and stores the blob. The peer `first` is tried before all others.
    pub(super) async fn fetch(
        self: &Arc<Self>,
        cid: ContentId,
        first: Option<NodeId>,
    ) -> Result<Bytes, BlobError> {
        let io_error = |kind, reason: &str| BlobError::Io {
            cid,
            source: Error::new(kind, reason.to_owned()),
        };
        let mut receiver = {
            let mut running = self.fetches.running.lock();
            match running.get(&cid) {
                Some(receiver) => receiver.clone(),
                None if running.len() >= FETCHES_MAX => {
                    let reason = "too many blobs are being fetched";
                    return Err(io_error(ErrorKind::ResourceBusy, reason));
                }
                None => {
                    let (sender, receiver) = watch::channel(None);
                    running.insert(cid, receiver.clone());
                    let guard = FetchGuard(Arc::clone(self), cid);
                    // The transfer has its own task, because this caller may be cancelled while others still wait.
                    self.runtime.spawn(async move {
                        let outcome = guard.0.transfer(cid, first).await;
                        sender.send_replace(Some(outcome));
                        drop(guard);
                    });
                    receiver
                }
            }
        };
        let outcome = match receiver.wait_for(Option::is_some).await {
            Ok(outcome) => outcome.clone(),
            Err(_) => None,
        };
        match outcome {
            Some(Ok(bytes)) => Ok(bytes),
            Some(Err(Failure::Missing)) => Err(BlobError::Missing(cid)),
            Some(Err(Failure::Full)) => Err(BlobError::Full(cid)),
            Some(Err(Failure::Other(reason))) => Err(io_error(ErrorKind::Other, &reason)),
            None => Err(io_error(ErrorKind::Interrupted, "the transfer was stopped")),
        }
    }

    async fn transfer(&self, cid: ContentId, first: Option<NodeId>) -> Outcome {
        let _slot = self.fetches.slots.acquire().await;
        // An earlier transfer may have finished since the caller found the blob missing.
        if self.store.contains(cid).await
            && let Ok(bytes) = self.store.get(cid).await
        {
            return Ok(bytes);
        }
        let since = Instant::now();
        let outcome = self.pull_and_store(cid, first).await;
        let label = match &outcome {
            Ok(_) => "ok",
            Err(Failure::Missing) => "missing",
            Err(Failure::Full) => "full",
            Err(Failure::Other(_)) => "failed",
        };
        self.metrics.fetches.with_label_values(&[label]).inc();
        if let Ok(bytes) = &outcome {
            let took = since.elapsed();
            self.metrics.fetch_seconds.observe(took.as_secs_f64());
            tracing::debug!(blob = %cid, bytes = bytes.len(), ?took, "blob fetched");
        }
        outcome
    }

    async fn pull_and_store(&self, cid: ContentId, first: Option<NodeId>) -> Outcome {
        let pull = Pull {
            peers: self.peers.as_ref(),
            cid,
            first,
            has_space: |bytes| self.store.has_space(bytes),
            metrics: &self.metrics,
        };
        let bytes = tokio::time::timeout(FETCH_TIMEOUT, pull.run())
            .await
            .map_err(|_| Failure::Other("the transfer took too long".into()))??;
        match self.store.put(bytes.clone()).await {
            Ok(_) => Ok(bytes),
            Err(BlobError::Full(_)) => Err(Failure::Full),
            Err(error) => Err(Failure::Other(error.to_string().into())),
        }
    }
}
