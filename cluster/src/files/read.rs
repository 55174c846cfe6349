//! Reads a file from the local disk or from another node.

use std::sync::Arc;

use bytes::Bytes;
use orama_proto::NodeId;
use orama_proto::file::{FileId, PIECE_BYTES};
use orama_proto::sql::DatabaseId;

use super::stored::Index;
use super::{FileError, Files};

/// A file that can be read, piece by piece and in any order. Cheap to clone.
#[derive(Clone)]
pub struct OpenFile(Arc<Opened>);

struct Opened {
    files: Files,
    of: DatabaseId,
    id: FileId,
    index: Index,
    /// The nodes that have the file; this node comes first if it is one of them.
    holders: Vec<NodeId>,
}

impl Files {
    /// Opens a file that these nodes have.
    ///
    /// # Errors
    /// [`FileError::Missing`] when none of them can be reached and has it whole.
    pub async fn read(
        &self,
        of: &DatabaseId,
        id: FileId,
        mut holders: Vec<NodeId>,
    ) -> Result<OpenFile, FileError> {
        let here = self.0.cluster.node_id();
        holders.sort_by_key(|node| (*node != here, !self.0.cluster.is_healthy(*node)));
        for node in &holders {
            let index = match *node == here {
                true => self.stored(of, id).await.map(|file| file.index.clone()),
                false => self.index_of(*node, of, id).await,
            };
            match index {
                Ok(index) => return Ok(self.opened(of, id, index, holders)),
                Err(error) => {
                    tracing::debug!(file = %id, %node, %error, "trying another copy of a file");
                }
            }
        }
        // A recovery may have brought a copy that is not recorded yet.
        match self.stored(of, id).await {
            Ok(file) => Ok(self.opened(of, id, file.index.clone(), vec![here])),
            Err(_) => Err(FileError::Missing),
        }
    }

    fn opened(&self, of: &DatabaseId, id: FileId, index: Index, holders: Vec<NodeId>) -> OpenFile {
        OpenFile(Arc::new(Opened {
            files: self.clone(),
            of: of.clone(),
            id,
            index,
            holders,
        }))
    }
}

impl OpenFile {
    pub fn bytes(&self) -> u64 {
        self.0.index.bytes
    }

    /// Reads and verifies a piece, counted from 0. All but the last one have [`PIECE_BYTES`].
    ///
    /// # Errors
    /// [`FileError::Missing`] when no copy that can be reached has it whole.
    pub async fn piece(&self, piece: u64) -> Result<Bytes, FileError> {
        let Opened {
            files,
            of,
            id,
            index,
            holders,
        } = &*self.0;
        let here = files.0.cluster.node_id();
        for node in holders {
            let read = match *node == here {
                true => files.piece_here(of, *id, piece).await,
                false => files.piece_of(*node, of, *id, piece).await,
            };
            let Ok(bytes) = read else {
                if *node == here || files.0.cluster.linked().iter().any(|m| m.id == *node) {
                    files.repair_copy(*node, of, *id, holders);
                }
                continue;
            };
            let (checked, index) = (bytes.clone(), Arc::clone(&self.0));
            let fits = tokio::task::spawn_blocking(move || index.index.fits(piece, &checked));
            if fits.await.unwrap_or(false) {
                return Ok(bytes);
            }
            tracing::error!(file = %id, %node, piece, "a chunk of a stored file is damaged; reading another copy and replacing this one");
            files.repair_copy(*node, of, *id, holders);
        }
        tracing::warn!(file = %id, piece, pieces = index.digests.len(), "no copy of the file has this chunk");
        Err(FileError::Missing)
    }

    /// Splits a range of bytes by pieces: for each the number of the piece and the range within it.
    pub fn range(
        &self,
        from: u64,
        until: u64,
    ) -> impl Iterator<Item = (u64, usize, usize)> + use<> {
        let (from, until) = (from.min(until), until.min(self.bytes()));
        let size = PIECE_BYTES as u64;
        let pieces = from / size..until.div_ceil(size);
        pieces.filter(move |_| from < until).map(move |piece| {
            let begin = piece * size;
            let within = |at: u64| usize::try_from(at.saturating_sub(begin).min(size)).unwrap_or(0);
            (piece, within(from), within(until))
        })
    }
}

impl Files {
    pub(super) async fn piece_here(
        &self,
        of: &DatabaseId,
        id: FileId,
        piece: u64,
    ) -> Result<Bytes, FileError> {
        let file = self.stored(of, id).await?;
        let read = tokio::task::spawn_blocking(move || file.piece(piece)).await;
        let read = read.map_err(|e| FileError::Disk(e.to_string()))?;
        read.map_err(FileError::of)
    }
}
