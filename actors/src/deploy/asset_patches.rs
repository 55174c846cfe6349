//! Uploads of static assets that leave out the files of a deployed version.
//!
//! Both steps hold a whole archive in memory, so they run under the permits of a deploy.

use bytes::Bytes;
use orama_proto::api::sites::PagesPieces;
use orama_proto::asset_archive::AssetArchive;
use orama_proto::asset_pieces::{self, Patch, Step};
use orama_proto::limits::MIB;
use orama_proto::{ApiError, ContentId, ErrorCode, Namespace, boxed_future};

use super::Deployer;
use crate::budget::{Reservation, with_guard};
use crate::errors;

impl Deployer {
    /// Verifies the archive first, so that a client replaces a damaged one with a whole upload.
    #[boxed_future]
    pub async fn asset_pieces(
        &self,
        namespace: &Namespace,
        archive: AssetArchive,
    ) -> Result<PagesPieces, ApiError> {
        let namespace_semaphore = self.namespace_permits.for_key(namespace);
        let _permits = self.acquire_permits(&namespace_semaphore).await?;
        let reserved = self.reserve_archive(archive.bytes as usize)?;
        let bytes = with_guard(self.read_blob(archive.cid).await?, reserved);
        let described =
            tokio::task::spawn_blocking(move || asset_pieces::describe(archive.cid, &bytes)).await;
        described.map_err(|_| errors::unexpected("reading static assets was interrupted"))
    }

    /// For each archive, the bytes on disk that it shares with none before it. `None` if this node lacks one.
    pub async fn added_asset_bytes(&self, archives: Vec<ContentId>) -> Option<Vec<u64>> {
        self.blobs.store().added_bytes(archives).await
    }

    /// The archive of an upload, which may be a patch.
    pub(super) async fn whole_archive(
        &self,
        namespace: &Namespace,
        upload: Bytes,
    ) -> Result<Bytes, ApiError> {
        let Some((patch, new_bytes)) = Patch::decode(&upload)? else {
            return Ok(upload);
        };
        let conflict = || {
            let message = "the upload does not match the static assets of a version in this namespace: deploy again";
            ApiError::new(ErrorCode::Conflict, message)
        };
        self.meta.catch_up().await?;
        // Without this check, a content id would be enough to copy another tenant's files.
        if !self.meta.has_module(namespace, patch.base) {
            return Err(conflict());
        }
        let reserved = self.reserve_archive(patch.result_bytes())?;
        let mut archive = self.apply(&patch, new_bytes).await;
        if archive.is_none() {
            // Another node may have described the base. This fetches or repairs it here.
            self.read_blob(patch.base).await?;
            archive = self.apply(&patch, new_bytes).await;
        }
        Ok(with_guard(archive.ok_or_else(conflict)?, reserved))
    }

    async fn apply(&self, patch: &Patch, mut new_bytes: &[u8]) -> Option<Vec<u8>> {
        let mut archive = Vec::with_capacity(patch.result_bytes());
        for &Step { offset, length } in &patch.steps {
            let Some(offset) = offset else {
                archive.extend_from_slice(new_bytes.split_off(..length)?);
                continue;
            };
            for done in (0..length).step_by(MIB) {
                let read = self.blobs.store().read_range(
                    patch.base,
                    offset + done,
                    MIB.min(length - done),
                );
                archive.extend_from_slice(&read.await.ok()?);
            }
        }
        let expected = patch.result;
        let verify = move || (ContentId::of(&archive) == expected).then_some(archive);
        tokio::task::spawn_blocking(verify).await.ok()?
    }

    fn reserve_archive(&self, bytes: usize) -> Result<Reservation, ApiError> {
        let memory = &self.invoker.memory().bodies;
        memory.reserve(bytes).ok_or_else(|| {
            memory.count_rejection();
            errors::unavailable("this node has no free memory for the static assets right now")
        })
    }
}
