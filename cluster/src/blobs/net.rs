//! Blob replication: fetches missing blobs, and copies a blob to a quorum before a deploy is acknowledged.
//! Receivers pull in chunks and verify the hash.

mod fetch;
mod handover;
mod metrics;
mod peers;
mod pull;
mod replicate;
mod serve;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use orama_proto::{ContentId, boxed_future};

use self::fetch::Fetches;
use self::handover::BlobHandover;
use self::metrics::Metrics;
use self::peers::Peers;
use super::files::is_damage;
use super::{BlobError, BlobStore};
use crate::membership::Cluster;
use crate::membership::stored::NodeData;
use orama_mesh::Service;

/// A blob does not have enough copies.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{held} of {needed} nodes hold blob {cid}")]
pub struct TooFewCopies {
    pub cid: ContentId,
    pub held: usize,
    pub needed: usize,
}

/// The node's blobs together with its peers'. Cheap to clone.
#[derive(Clone)]
pub struct BlobNet {
    inner: Arc<Inner>,
}

struct Inner {
    store: BlobStore,
    peers: Arc<dyn Peers>,
    fetches: Fetches,
    metrics: Metrics,
    /// Runs the transfers, so that they outlive their callers and the callers' threads.
    runtime: tokio::runtime::Handle,
}

impl BlobNet {
    /// Starts serving blobs to peers and fetching blobs from them. Must be called on a tokio runtime that runs as long
    /// as the node.
    pub fn start(
        store: BlobStore,
        cluster: Cluster,
        registry: &prometheus::Registry,
    ) -> Result<Self, prometheus::Error> {
        let mesh = cluster.mesh().cloned();
        let cluster = Arc::new(cluster);
        let net = Self::with_peers(store, Arc::<Cluster>::clone(&cluster), registry)?;
        let handover = BlobHandover::new(&net.inner, &cluster);
        cluster.register_store(NodeData::Blobs, Arc::new(handover));
        if let Some(mesh) = mesh {
            mesh.serve(Service::Blobs, serve::handler(&net.inner));
        }
        Ok(net)
    }

    fn with_peers(
        store: BlobStore,
        peers: Arc<dyn Peers>,
        registry: &prometheus::Registry,
    ) -> Result<Self, prometheus::Error> {
        Ok(Self {
            inner: Arc::new(Inner {
                store,
                peers,
                fetches: Fetches::default(),
                metrics: Metrics::register(registry)?,
                runtime: tokio::runtime::Handle::current(),
            }),
        })
    }

    /// The blobs of this node.
    pub fn store(&self) -> &BlobStore {
        &self.inner.store
    }

    /// Reads a blob locally, or else fetches, verifies and stores it from a linked member. Calls for the same blob
    /// share one transfer.
    ///
    /// # Errors
    /// [`BlobError::Missing`] if no reachable node has the blob, or the error of this node's own copy or disk.
    #[boxed_future]
    pub async fn get(&self, cid: ContentId) -> Result<Bytes, BlobError> {
        match self.inner.store.get(cid).await {
            Err(error) if worth_fetching(&error) => self.fetch_from_peers(cid, error).await,
            other => other,
        }
    }

    /// Fetches the blob if its file is missing. An existing file is not verified.
    #[boxed_future]
    pub async fn ensure(&self, cid: ContentId) -> Result<(), BlobError> {
        if self.inner.store.contains(cid).await {
            return Ok(());
        }
        let missing = BlobError::Missing(cid);
        self.fetch_from_peers(cid, missing).await.map(drop)
    }

    async fn fetch_from_peers(
        &self,
        cid: ContentId,
        local_error: BlobError,
    ) -> Result<Bytes, BlobError> {
        // Without peers, the local error is final.
        if self.inner.peers.linked().is_empty() {
            return Err(local_error);
        }
        match self.inner.fetch(cid, None).await {
            Err(BlobError::Missing(_)) => Err(local_error),
            other => other,
        }
    }

    /// Returns once a quorum of the metadata group's voters has stored the blob durably. This node counts if it is a
    /// voter, so the blob must have been put here first. The remaining voters keep fetching until the deadline.
    ///
    /// # Errors
    /// [`TooFewCopies`] at the deadline.
    #[boxed_future]
    pub async fn replicate(&self, cid: ContentId, deadline: Instant) -> Result<(), TooFewCopies> {
        self.inner.replicate(cid, deadline).await
    }
}

/// Whether fetching a peer's copy could resolve this error.
fn worth_fetching(error: &BlobError) -> bool {
    match error {
        BlobError::Missing(_) | BlobError::Corrupt { .. } => true,
        // Putting the fetched bytes sets the unreadable file aside.
        BlobError::Io { source, .. } => is_damage(source),
        BlobError::Full(_) => false,
    }
}
