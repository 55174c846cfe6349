//! Blobs: files named by their content id, atomic, fsynced, verified on read.
//!
//! See `OVERVIEW.md` beside this file for the write path and its failures.

mod files;
mod layout;
mod metrics;
mod net;
mod piece_table;
#[cfg(test)]
pub(crate) mod small_disk;
#[cfg(test)]
mod split_tests;
#[cfg(test)]
mod tests;

use std::collections::HashSet;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use orama_proto::ContentId;
use orama_proto::blob::BLOB_CHUNK_BYTES;
use tokio::sync::Semaphore;

pub use self::net::{BlobNet, TooFewCopies};

use self::files::Files;
use self::metrics::Metrics;
use self::piece_table::PieceTable;
use orama_sql::disk::BULK_RESERVED_BYTES;

/// Largest blob: twice the largest module.
pub const BLOB_MAX_BYTES: usize = 64 * 1024 * 1024;
/// The maximum number of concurrent disk operations, which bounds memory and threads. Further calls wait.
pub const BLOB_CONCURRENCY: usize = 8;
/// The number of damaged files kept for inspection. The oldest are deleted first.
pub const CORRUPT_KEPT: usize = 16;

/// The usual unit in which a file takes disk space.
const DISK_BLOCK_BYTES: u64 = 4096;

/// A blob cannot be written or read.
#[derive(Debug, thiserror::Error)]
pub enum BlobError {
    /// There is no such blob here.
    #[error("blob {0} is not on this node")]
    Missing(ContentId),
    /// The file's contents do not match its content id.
    #[error("blob {cid} is corrupt: its bytes hash to {found}")]
    Corrupt {
        cid: ContentId,
        /// The content id of the bytes that were found.
        found: ContentId,
    },
    /// The disk or quota is full.
    #[error("no space left for blob {0}")]
    Full(ContentId),
    #[error("blob {cid}: {source}")]
    Io { cid: ContentId, source: io::Error },
}

/// The blobs of this node. Cheap to clone.
#[derive(Debug, Clone)]
pub struct BlobStore {
    files: Arc<Files>,
    permits: Arc<Semaphore>,
    metrics: Metrics,
}

impl BlobStore {
    /// Opens the directory, and removes the temporary files of interrupted writes.
    pub fn open(dir: &Path, registry: &prometheus::Registry) -> io::Result<Self> {
        Self::open_with(dir, BULK_RESERVED_BYTES, registry)
    }

    fn open_with(dir: &Path, reserve: u64, registry: &prometheus::Registry) -> io::Result<Self> {
        let metrics = Metrics::register(registry).map_err(io::Error::other)?;
        Ok(Self {
            files: Arc::new(Files::open(dir, reserve, metrics.clone())?),
            permits: Arc::new(Semaphore::new(BLOB_CONCURRENCY)),
            metrics,
        })
    }

    /// Stores the bytes durably. An existing blob is compared instead of rewritten, and its age for
    /// [`BlobStore::sweep`] is reset.
    ///
    /// # Errors
    /// [`BlobError::Full`] or [`BlobError::Io`]; nothing is left behind.
    pub async fn put(&self, bytes: Bytes) -> Result<ContentId, BlobError> {
        let metrics = self.metrics.clone();
        let outcome = self
            .blocking(move |files| {
                let since = Instant::now();
                let cid = ContentId::of(&bytes);
                let result = files.put(cid, &bytes);
                metrics.put(since, bytes.len(), &result);
                result.map(|_| cid)
            })
            .await;
        // This only happens after a panic or during shutdown. The real id is then unknown.
        outcome.unwrap_or_else(|source| {
            Err(BlobError::Io {
                cid: ContentId::of(&[]),
                source,
            })
        })
    }

    /// Reads and verifies a blob. A corrupt one is set aside, not deleted.
    pub async fn get(&self, cid: ContentId) -> Result<Bytes, BlobError> {
        let metrics = self.metrics.clone();
        self.with_blob(cid, move |files| {
            let since = Instant::now();
            let result = files.get(cid);
            metrics.get(since, &result);
            result
        })
        .await
    }

    /// Whether the blob's files are here; does not verify them.
    pub async fn contains(&self, cid: ContentId) -> bool {
        matches!(self.size(cid).await, Ok(Some(_)))
    }

    /// Size of the blob, if it is here; does not verify it.
    pub(crate) async fn size(&self, cid: ContentId) -> Result<Option<u64>, BlobError> {
        self.with_blob(cid, move |files| files.size(cid)).await
    }

    /// Returns up to [`BLOB_CHUNK_BYTES`] at `offset`, and the blob's size. At offset 0 the whole blob is verified
    /// first, so that no peer downloads a corrupt file.
    pub(crate) async fn chunk(
        &self,
        cid: ContentId,
        offset: u64,
    ) -> Result<(Vec<u8>, u64), BlobError> {
        if offset == 0 {
            let blob = self.get(cid).await?;
            let first = &blob[..blob.len().min(BLOB_CHUNK_BYTES)];
            return Ok((first.to_vec(), blob.len() as u64));
        }
        let read = move |files: &Files| files.read_at(cid, offset, BLOB_CHUNK_BYTES);
        self.with_blob(cid, read).await
    }

    /// Up to `len` bytes at `offset`. The caller must verify them.
    pub async fn read_range(
        &self,
        cid: ContentId,
        offset: usize,
        len: usize,
    ) -> Result<Vec<u8>, BlobError> {
        let read = move |files: &Files| files.read_at(cid, offset as u64, len);
        Ok(self.with_blob(cid, read).await?.0)
    }

    /// For each archive of static assets, the bytes that it shares with none before it. `None` if one is not here.
    pub async fn added_bytes(&self, archives: Vec<ContentId>) -> Option<Vec<u64>> {
        let measure = move |files: &Files| {
            let mut seen = HashSet::new();
            let added = archives.into_iter().map(|cid| {
                let path = files.path(cid);
                let mut parts = vec![(cid, path.metadata()?.len())];
                if let Some(table) = PieceTable::open(cid, &path)? {
                    parts.extend(table.pieces()?);
                }
                parts.retain(|(id, _)| seen.insert(*id));
                Ok(parts
                    .iter()
                    .map(|(_, bytes)| bytes.next_multiple_of(DISK_BLOCK_BYTES))
                    .sum())
            });
            added.collect::<io::Result<Vec<u64>>>()
        };
        self.blocking(measure).await.ok()?.ok()
    }

    /// Verifies and fsyncs the blob, and resets its age for [`BlobStore::sweep`], as a repeated put would.
    pub(crate) async fn verify_and_refresh(&self, cid: ContentId) -> Result<(), BlobError> {
        self.with_blob(cid, move |files| files.verify_and_refresh(cid))
            .await
    }

    /// Whether a blob of this size fits without using the space reserved for the metadata.
    pub(crate) fn has_space(&self, bytes: u64) -> bool {
        self.files.has_space(bytes)
    }

    /// Removes blobs that are not in `keep` and are older than `min_age`. Returns their number.
    ///
    /// `min_age` must be longer than a deploy takes from its put to its commit:
    /// until then nothing refers to the blob but the deploy itself.
    pub async fn sweep(&self, keep: HashSet<ContentId>, min_age: Duration) -> io::Result<u64> {
        self.blocking(move |files| files.sweep(&keep, min_age))
            .await?
    }

    /// Like [`BlobStore::sweep`], and also deletes the damaged files of blobs that are not in `keep`.
    pub async fn erase(&self, keep: HashSet<ContentId>, min_age: Duration) -> io::Result<()> {
        self.blocking(move |files| {
            files.sweep(&keep, min_age)?;
            files.sweep_corrupt(&keep)
        })
        .await?
    }

    /// Like [`Self::blocking`], but reports a failed task as an I/O error of the blob.
    async fn with_blob<T: Send + 'static>(
        &self,
        cid: ContentId,
        work: impl FnOnce(&Files) -> Result<T, BlobError> + Send + 'static,
    ) -> Result<T, BlobError> {
        let result = self.blocking(work).await;
        result.map_err(|source| BlobError::Io { cid, source })?
    }

    /// Runs `work` on a blocking thread. The thread owns the permit, and finishes even if the caller is cancelled.
    async fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Files) -> T + Send + 'static,
    ) -> io::Result<T> {
        let permit = Arc::clone(&self.permits)
            .acquire_owned()
            .await
            .map_err(io::Error::other)?;
        let files = Arc::clone(&self.files);
        tokio::task::spawn_blocking(move || {
            let result = work(&files);
            drop(permit);
            result
        })
        .await
        .map_err(io::Error::other)
    }
}
