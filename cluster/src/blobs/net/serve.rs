//! Serves other nodes' requests for blobs.

use std::sync::Arc;

use orama_proto::blob::{BLOB_VERSION, BlobChunk, BlobRequest, BlobResponse};
use orama_proto::{ContentId, NodeId};
use xxhash_rust::xxh3::xxh3_64;

use super::{Inner, worth_fetching};
use crate::blobs::{BLOB_MAX_BYTES, BlobError};
use orama_mesh::{Callers, Declined, Handler, Rpc, Service};

/// Serves every peer, because a new node fetches modules before all nodes know it.
pub(super) fn handler(inner: &Arc<Inner>) -> Arc<dyn Handler> {
    let blobs = Rpc::<BlobRequest, BlobResponse>::new(Service::Blobs, BLOB_VERSION);
    blobs.handler(inner, Callers::AnyPeer, |inner, call| async move {
        inner.handle(call.from, call.body).await
    })
}

impl Inner {
    async fn handle(
        self: &Arc<Self>,
        from: NodeId,
        request: BlobRequest,
    ) -> Result<BlobResponse, Declined> {
        let result = match request {
            BlobRequest::Has { cid } => self.store.size(cid).await.map(|bytes| match bytes {
                Some(bytes) => BlobResponse::Present { bytes },
                None => BlobResponse::Absent,
            }),
            BlobRequest::Read { cid, offset } => self.read(cid, offset).await,
            BlobRequest::Hold { cid, bytes } => self.ensure_stored(cid, bytes, from).await,
        };
        match result {
            Ok(response) => Ok(response),
            Err(BlobError::Missing(_) | BlobError::Corrupt { .. }) => Ok(BlobResponse::Absent),
            // The message contains no file path, so it is safe to send.
            Err(error) => Err(Declined(error.to_string())),
        }
    }

    async fn read(&self, cid: ContentId, offset: u64) -> Result<BlobResponse, BlobError> {
        let (bytes, total) = self.store.chunk(cid, offset).await?;
        self.metrics.served.inc_by(bytes.len() as u64);
        Ok(BlobResponse::Chunk(BlobChunk {
            total,
            digest: xxh3_64(&bytes),
            bytes,
        }))
    }

    pub(super) async fn ensure_stored(
        self: &Arc<Self>,
        cid: ContentId,
        bytes: u64,
        from: NodeId,
    ) -> Result<BlobResponse, BlobError> {
        if bytes > BLOB_MAX_BYTES as u64 {
            return Ok(BlobResponse::Absent);
        }
        match self.store.verify_and_refresh(cid).await {
            Err(error) if worth_fetching(&error) => drop(self.fetch(cid, Some(from)).await?),
            verified => verified?,
        }
        Ok(BlobResponse::Held)
    }
}
