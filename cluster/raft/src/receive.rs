//! Receives a snapshot from the leader in chunks. It is written to a temporary file, which becomes a snapshot once
//! it is complete and verified.
//!
//! A group receives one snapshot at a time. A newer offer replaces an unfinished transfer, and a repeated offer
//! resumes it. Everything here blocks.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use orama_proto::GroupId;
use parking_lot::Mutex;
use xxhash_rust::xxh3::xxh3_64;

use super::container::verify;
use super::snapshot::SnapshotFile;
use super::wire::{Chunk, SnapshotId};
use orama_sql::disk;

/// A shortage of space is forgotten if no leader has offered a snapshot for this long.
const SHORTAGE_EXPIRY: Duration = Duration::from_secs(60);

/// Why an offer or a chunk was rejected.
#[derive(Debug, thiserror::Error)]
pub(super) enum ReceiveError {
    #[error("it needs {0} bytes of free disk space")]
    DiskFull(u64),
    #[error("another snapshot is being installed")]
    Installing,
    #[error("no such snapshot is being received")]
    Unknown,
    #[error("the snapshot does not match the offer: {0}")]
    Damaged(String),
    #[error("the snapshot cannot be stored: {0}")]
    Io(#[from] io::Error),
}

struct Partial {
    id: SnapshotId,
    file: File,
    written: u64,
}

#[derive(Default)]
struct Slot {
    partial: Option<Partial>,
    installing: bool,
}

/// Receives one group's snapshots, one at a time. Cheap to clone.
#[derive(Clone)]
pub(super) struct Incoming {
    group: GroupId,
    dir: PathBuf,
    path: PathBuf,
    slot: Arc<Mutex<Slot>>,
    /// The free bytes that the last offer lacked, and when. Unlike `slot`, it is not locked during I/O.
    shortage: Arc<Mutex<Option<(u64, Instant)>>>,
}

impl Incoming {
    pub(super) fn new(dir: &Path, group: GroupId) -> Self {
        Self {
            group,
            dir: dir.to_owned(),
            // Startup removes files with this suffix after a crash.
            path: dir.join(format!("{:08x}-incoming.tmp", group.0)),
            slot: Arc::default(),
            shortage: Arc::default(),
        }
    }

    /// The free disk space that the leader's snapshot needs, while there is less.
    pub(super) fn space_needed(&self) -> Option<u64> {
        let (bytes, at) = (*self.shortage.lock())?;
        (at.elapsed() < SHORTAGE_EXPIRY).then_some(bytes)
    }

    /// Starts or resumes a transfer. Returns the offset of the first missing byte.
    pub(super) fn offer(&self, id: SnapshotId) -> Result<u64, ReceiveError> {
        let mut slot = self.slot.lock();
        if slot.installing {
            return Err(ReceiveError::Installing);
        }
        if let Some(partial) = slot.partial.as_ref().filter(|p| p.id == id) {
            return Ok(partial.written);
        }
        slot.partial = None;
        disk::remove_file(&self.path)?;
        // Installing needs space for the snapshot and for the new state.
        let bytes = id.length.saturating_mul(2);
        if !disk::has_room(&self.dir, bytes) {
            let needed = bytes.saturating_add(disk::RESERVED_BYTES);
            *self.shortage.lock() = Some((needed, Instant::now()));
            return Err(ReceiveError::DiskFull(needed));
        }
        *self.shortage.lock() = None;
        let file = File::options()
            .write(true)
            .create_new(true)
            .open(&self.path)?;
        slot.partial = Some(Partial {
            id,
            file,
            written: 0,
        });
        Ok(0)
    }

    /// Writes a chunk and returns the next offset to send. A corrupt or out-of-order chunk does not advance the offset.
    pub(super) fn chunk(&self, chunk: &Chunk) -> Result<u64, ReceiveError> {
        let mut slot = self.slot.lock();
        let partial = slot
            .partial
            .as_mut()
            .filter(|p| p.id == chunk.id)
            .ok_or(ReceiveError::Unknown)?;
        let bytes = chunk.bytes.as_slice();
        let end = chunk.offset.saturating_add(bytes.len() as u64);
        let is_next = chunk.offset == partial.written && end <= partial.id.length;
        if is_next && xxh3_64(bytes) == chunk.sum {
            partial.file.write_all_at(bytes, partial.written)?;
            partial.written = end;
        }
        Ok(partial.written)
    }

    /// Verifies the complete file. Other transfers are rejected until [`Self::done`].
    pub(super) fn finish(&self, id: SnapshotId) -> Result<SnapshotFile, ReceiveError> {
        let mut slot = self.slot.lock();
        if slot.installing {
            return Err(ReceiveError::Installing);
        }
        let is_complete = |p: &mut Partial| p.id == id && p.written == id.length;
        let partial = slot
            .partial
            .take_if(is_complete)
            .ok_or(ReceiveError::Unknown)?;
        slot.installing = true;
        drop(slot);
        let verify_file = || -> Result<SnapshotFile, ReceiveError> {
            partial.file.sync_all()?;
            let header = verify(&self.path).map_err(|e| ReceiveError::Damaged(e.to_string()))?;
            if header.group != self.group.0 || header.at != id.at {
                return Err(ReceiveError::Damaged("it is a different snapshot".into()));
            }
            Ok(SnapshotFile::new(self.path.clone(), header))
        };
        // A panic must not leave the slot occupied.
        let file = catch_unwind(AssertUnwindSafe(verify_file)).unwrap_or_else(|_| {
            Err(ReceiveError::Damaged(
                "its structure is inconsistent".into(),
            ))
        });
        if file.is_err() {
            self.done();
        }
        file
    }

    /// Deletes an unfinished transfer of a snapshot that is older than `index`.
    pub(super) fn discard_before(&self, index: u64) -> io::Result<()> {
        let mut slot = self.slot.lock();
        let is_old = |partial: &mut Partial| partial.id.at.is_none_or(|at| at.index < index);
        match slot.partial.take_if(is_old) {
            Some(_) => fs::remove_file(&self.path),
            None => Ok(()),
        }
    }

    /// Ends the transfer after the verified snapshot was installed or declined.
    pub(super) fn done(&self) {
        // The installation may already have moved the file.
        let _ = fs::remove_file(&self.path);
        self.slot.lock().installing = false;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::snapshot::SnapshotStore;
    use crate::types::{MembershipRecord, Position};
    use serde_bytes::ByteBuf;

    fn chunk(id: SnapshotId, contents: &[u8], offset: usize, size: usize) -> Chunk {
        let bytes = &contents[offset..(offset + size).min(contents.len())];
        Chunk {
            id,
            offset: offset as u64,
            sum: xxh3_64(bytes),
            bytes: ByteBuf::from(bytes),
        }
    }

    #[test]
    fn chunks_must_arrive_in_order_and_the_file_is_verified() {
        let source = tempfile::tempdir().unwrap();
        let (store, _) = SnapshotStore::open(source.path(), GroupId(2)).unwrap();
        let at = Some(Position {
            term: 1,
            leader: 1,
            index: 9,
        });
        let pairs: Vec<_> = (0..50u8).map(|i| (vec![1, i], vec![i; 40])).collect();
        let file = store
            .write(at, MembershipRecord::default(), &pairs)
            .unwrap();
        let contents = fs::read(&file.path).unwrap();
        let id = SnapshotId {
            at,
            length: contents.len() as u64,
            sum: [0; 16],
        };

        let dir = tempfile::tempdir().unwrap();
        let incoming = Incoming::new(dir.path(), GroupId(2));
        assert_eq!(incoming.offer(id).unwrap(), 0);
        assert_eq!(incoming.chunk(&chunk(id, &contents, 0, 100)).unwrap(), 100);
        // Out-of-order, duplicate and corrupt chunks do not advance the offset.
        assert_eq!(
            incoming.chunk(&chunk(id, &contents, 300, 100)).unwrap(),
            100
        );
        assert_eq!(incoming.chunk(&chunk(id, &contents, 0, 100)).unwrap(), 100);
        let mut bad = chunk(id, &contents, 100, 100);
        bad.bytes[5] ^= 1;
        assert_eq!(incoming.chunk(&bad).unwrap(), 100);
        // Repeating the offer after a broken link resumes the transfer.
        assert_eq!(incoming.offer(id).unwrap(), 100);
        assert!(matches!(incoming.finish(id), Err(ReceiveError::Unknown)));
        assert_eq!(
            incoming
                .chunk(&chunk(id, &contents, 100, contents.len()))
                .unwrap(),
            id.length
        );
        let received = incoming.finish(id).unwrap();
        assert_eq!(received.pairs().unwrap(), pairs);
        assert!(matches!(incoming.offer(id), Err(ReceiveError::Installing)));
        incoming.done();
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 0);

        // An invalid file is rejected even if all its chunks were valid.
        let other = SnapshotId {
            at: None,
            length: 64,
            sum: [0; 16],
        };
        assert_eq!(incoming.offer(other).unwrap(), 0);
        incoming.chunk(&chunk(other, &[7; 64], 0, 64)).unwrap();
        assert!(matches!(
            incoming.finish(other),
            Err(ReceiveError::Damaged(_))
        ));
        let huge = SnapshotId {
            at: None,
            length: u64::MAX,
            sum: [0; 16],
        };
        assert!(matches!(
            incoming.offer(huge),
            Err(ReceiveError::DiskFull(_))
        ));
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 0);
    }
}
