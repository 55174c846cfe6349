//! Finds the module of a version: in memory, in the compiled cache of this node or a member, or as a blob,
//! which is then compiled.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::TryFutureExt;
use orama_cluster::{BlobError, BlobNet};
use orama_proto::ContentId;

use crate::errors::LoadError;
use crate::keyed_semaphore::KeyedSemaphore;
use crate::runtime::{BoxFuture, Compile, PreparedModule, Runtime};

/// How long an invocation waits for its module. Loading continues afterwards.
const LOAD_TIMEOUT: Duration = Duration::from_secs(30);

/// Provides the bytes of modules from this node's disk or from other nodes. This is a trait so that tests need
/// no mesh.
pub(crate) trait Blobs: Send + Sync + 'static {
    /// Resolves when this node has the blob, which it fetches from another node if necessary.
    fn ensure(&self, cid: ContentId) -> BoxFuture<'_, Result<(), BlobError>>;
    /// The blob, after checking its hash.
    fn get(&self, cid: ContentId) -> BoxFuture<'_, Result<Bytes, BlobError>>;
}

impl Blobs for BlobNet {
    fn ensure(&self, cid: ContentId) -> BoxFuture<'_, Result<(), BlobError>> {
        Box::pin(Self::ensure(self, cid))
    }
    fn get(&self, cid: ContentId) -> BoxFuture<'_, Result<Bytes, BlobError>> {
        Box::pin(Self::get(self, cid))
    }
}

pub(crate) struct Modules {
    runtime: Runtime,
    blobs: Box<dyn Blobs>,
    loading: KeyedSemaphore<ContentId>,
}

impl Modules {
    pub(crate) fn new(runtime: Runtime, blobs: impl Blobs) -> Self {
        Self {
            runtime,
            blobs: Box::new(blobs),
            loading: KeyedSemaphore::new(1),
        }
    }

    /// A module that a caller waits for.
    pub(crate) async fn get(&self, cid: ContentId) -> Result<Arc<PreparedModule>, LoadError> {
        if let Some(module) = self.runtime.loaded(&cid) {
            return Ok(module);
        }
        // Boxed, so that the future of every other call stays small.
        Box::pin(async {
            let _priority = self.runtime.prioritize(cid);
            self.prefetch(cid, Compile::IfNeeded).await
        })
        .await
    }

    /// A module that no caller waits for yet.
    pub(crate) async fn prefetch(
        &self,
        cid: ContentId,
        compile: Compile,
    ) -> Result<Arc<PreparedModule>, LoadError> {
        tokio::time::timeout(LOAD_TIMEOUT, self.find(cid, compile))
            .await
            .unwrap_or(Err(LoadError::Late(LOAD_TIMEOUT)))
    }

    async fn find(
        &self,
        cid: ContentId,
        compile: Compile,
    ) -> Result<Arc<PreparedModule>, LoadError> {
        let semaphore = self.loading.for_key(&cid);
        let _load_permit = semaphore.acquire().await;
        // The previous holder of the permit may have loaded it.
        if let Some(module) = self.runtime.loaded(&cid) {
            return Ok(module);
        }
        if let Some(module) = self.runtime.load(cid).await? {
            return Ok(module);
        }
        // Fetching it from another node may take long, so this comes before the permits for preparing it.
        self.blobs.ensure(cid).await?;
        let wasm = || self.blobs.get(cid).map_err(LoadError::from);
        self.runtime.prepare_from(cid, wasm, compile).await
    }
}
