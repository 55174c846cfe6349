//! Reads a file from the local disk or from another node.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use orama_proto::NodeId;
use orama_proto::file::{CHUNK_BYTES, FileId};
use orama_proto::sql::DatabaseId;

use super::stored::Index;
use super::{FileError, Files};

/// An open file, whose chunks can be read in any order. Cheap to clone.
#[derive(Clone)]
pub struct OpenFile(Arc<OpenFileState>);

/// How a read verifies a local copy. The bytes of another node are always verified with SHA-256.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verification {
    /// By the checksums of the blocks that are read, if the copy has them.
    Fast,
    Sha256,
}

struct OpenFileState {
    files: Files,
    database: DatabaseId,
    id: FileId,
    index: Index,
    /// The nodes that have the file; this node comes first if it is a healthy one of them.
    holders: Vec<NodeId>,
}

impl Files {
    /// Opens a file that these nodes have.
    ///
    /// # Errors
    /// [`FileError::Missing`] if no reachable holder has an intact copy.
    pub async fn read(
        &self,
        database: &DatabaseId,
        id: FileId,
        mut holders: Vec<NodeId>,
    ) -> Result<OpenFile, FileError> {
        let local = self.0.cluster.node_id();
        let opened = |index, holders| {
            OpenFile(Arc::new(OpenFileState {
                files: self.clone(),
                database: database.clone(),
                id,
                index,
                holders,
            }))
        };
        holders.sort_by_key(|node| (!self.0.cluster.is_healthy(*node), *node != local));
        for node in &holders {
            let index = if *node == local {
                self.stored(database, id)
                    .await
                    .map(|file| file.index.clone())
            } else {
                self.fetch_index(*node, database, id).await
            };
            match index {
                Ok(index) => return Ok(opened(index, holders)),
                Err(error) => {
                    tracing::debug!(file = %id, %node, %error, "trying another copy of a file");
                }
            }
        }
        // Fall back to the local disk: after a recovery, this node may have a copy without being listed as a holder.
        match self.stored(database, id).await {
            Ok(file) => Ok(opened(file.index.clone(), vec![local])),
            Err(_) => Err(self.read_failed(database, id, None)),
        }
    }
}

impl OpenFile {
    pub fn bytes(&self) -> u64 {
        self.0.index.bytes
    }

    pub(super) fn digests(&self) -> &[[u8; 32]] {
        &self.0.index.digests
    }

    /// Reads and verifies a chunk, counted from 0. Every chunk but the last has [`CHUNK_BYTES`].
    ///
    /// # Errors
    /// [`FileError::Missing`] if no reachable copy has the chunk intact.
    pub(super) async fn chunk(&self, chunk: u64) -> Result<Bytes, FileError> {
        let OpenFileState {
            files,
            database,
            id,
            index,
            holders,
        } = &*self.0;
        let local = files.0.cluster.node_id();
        for node in holders {
            let read = if *node == local {
                files.read_local_chunk(database, *id, chunk).await
            } else {
                files.fetch_chunk(*node, database, *id, chunk).await
            };
            let Ok(bytes) = read else {
                if *node == local || files.0.cluster.linked().iter().any(|m| m.id == *node) {
                    files.repair_copy(*node, database, *id, holders);
                }
                continue;
            };
            let to_verify = bytes.clone();
            let state = Arc::clone(&self.0);
            let is_intact =
                tokio::task::spawn_blocking(move || state.index.matches(chunk, &to_verify));
            if is_intact.await.unwrap_or(false) {
                return Ok(bytes);
            }
            tracing::error!(file = %id, %node, piece = chunk, "a chunk of a stored file is damaged; reading another copy and replacing this one");
            files.repair_copy(*node, database, *id, holders);
        }
        tracing::warn!(file = %id, piece = chunk, pieces = index.digests.len(), "no copy of the file has this chunk");
        Err(files.read_failed(database, *id, Some(chunk)))
    }

    /// Reads and verifies a part of a chunk, as [`Self::range`] yields it.
    ///
    /// # Errors
    /// [`FileError::Missing`] if no reachable copy has it intact.
    pub async fn part(
        &self,
        chunk: u64,
        part: Range<usize>,
        verification: Verification,
    ) -> Result<Bytes, FileError> {
        if verification == Verification::Fast
            && let Some(bytes) = self.local_part(chunk, part.clone()).await
        {
            return Ok(bytes);
        }
        // This also reports and repairs a local copy whose checksum did not match.
        let bytes = self.chunk(chunk).await?;
        Ok(bytes.slice_ref(bytes.get(part).ok_or(FileError::Missing)?))
    }

    async fn local_part(&self, chunk: u64, part: Range<usize>) -> Option<Bytes> {
        let files = &self.0.files;
        if self.0.holders.first() != Some(&files.0.cluster.node_id()) {
            return None;
        }
        let file = files.stored(&self.0.database, self.0.id).await.ok()?;
        if file.checksums.is_empty() {
            return None;
        }
        tokio::task::spawn_blocking(move || file.checked_part(chunk, part))
            .await
            .ok()?
    }

    /// Splits a byte range into chunks. Yields each chunk's number, and the start and end within that chunk.
    pub fn range(
        &self,
        from: u64,
        until: u64,
    ) -> impl Iterator<Item = (u64, usize, usize)> + use<> {
        let from = from.min(until);
        let until = until.min(self.bytes());
        let size = CHUNK_BYTES as u64;
        let chunks = from / size..until.div_ceil(size);
        chunks.filter(move |_| from < until).map(move |chunk| {
            let begin = chunk * size;
            let offset_in_chunk =
                |at: u64| usize::try_from(at.saturating_sub(begin).min(size)).unwrap_or(0);
            (chunk, offset_in_chunk(from), offset_in_chunk(until))
        })
    }
}

impl Files {
    pub(super) async fn read_local_chunk(
        &self,
        database: &DatabaseId,
        id: FileId,
        chunk: u64,
    ) -> Result<Bytes, FileError> {
        let file = self.stored(database, id).await?;
        let read = tokio::task::spawn_blocking(move || file.chunk(chunk))
            .await
            .map_err(|e| FileError::Disk(e.to_string()))?;
        read.map_err(FileError::from_io)
    }
}
