//! Sends a snapshot: an offer, chunks from the offset that the receiver requests, and an install request. Only lost
//! chunks are resent, and after a broken link the next offer of the same snapshot resumes the transfer.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::sync::Arc;
use std::time::Duration;

use openraft::errors::{NetworkError, RPCError, StreamingError};
use openraft::network::RPCTypes;
use openraft::raft::SnapshotResponse;
use serde_bytes::ByteBuf;
use xxhash_rust::xxh3::xxh3_64;

use super::disk_machine_driver::DiskMachineDriver;
use super::network::Peer;
use super::outgoing_snapshots::Body;
use super::snapshot::SnapshotFile;
use super::types::{RaftVote, Types, VoteRecord};
use super::wire::{CHUNK_MAX_BYTES, Chunk, RaftRequest, RaftResponse, SnapshotId};
use orama_mesh::Lane;

/// How long a receiver may take for a chunk.
const CHUNK_TIMEOUT: Duration = Duration::from_secs(5);
/// The base timeout for verifying and installing a snapshot. It grows with the snapshot's size.
const INSTALL_TIMEOUT: Duration = Duration::from_secs(60);
/// The bytes that a slow receiver verifies, unpacks and installs per second.
const INSTALL_BYTES_PER_SECOND: u64 = 4 << 20;
/// The transfer is abandoned after this many failures without progress, and openraft starts another.
const FAILURES_MAX: u32 = 5;
const RETRY_DELAY: Duration = Duration::from_millis(50);

/// The transfer of one snapshot to one replica.
pub(super) struct SnapshotTransfer {
    peer: Peer,
    vote: VoteRecord,
    snapshot: SnapshotFile,
}

fn network_error(reason: impl ToString) -> StreamingError<Types> {
    NetworkError::from_string(reason).into()
}

fn install_timeout(length: u64) -> Duration {
    INSTALL_TIMEOUT + Duration::from_secs(length / INSTALL_BYTES_PER_SECOND)
}

/// The file to send: the snapshot file itself, or a disk machine's packed snapshot.
enum Source {
    File(File),
    Body(Body),
}

impl Source {
    fn file(&self) -> &File {
        match self {
            Self::File(file) => file,
            Self::Body(body) => &body.file,
        }
    }
}

/// Opens the file to send. The handle stays readable even if a newer snapshot replaces the file.
fn open(
    snapshot: &SnapshotFile,
    driver: Option<&DiskMachineDriver>,
) -> io::Result<(Arc<Source>, SnapshotId)> {
    let source = match driver {
        Some(driver) => Source::Body(driver.body(snapshot)?),
        None => Source::File(File::open(&snapshot.path)?),
    };
    let file = source.file();
    let length = file.metadata()?.len();
    let mut sum = [0; 16];
    file.read_exact_at(&mut sum, length.saturating_sub(16))?;
    let id = SnapshotId {
        at: snapshot.header.at,
        length,
        sum,
    };
    Ok((Arc::new(source), id))
}

fn read(file: &File, id: SnapshotId, offset: u64) -> io::Result<Chunk> {
    let remaining = usize::try_from(id.length.saturating_sub(offset)).unwrap_or(usize::MAX);
    let mut bytes = vec![0; remaining.min(CHUNK_MAX_BYTES)];
    file.read_exact_at(&mut bytes, offset)?;
    Ok(Chunk {
        id,
        offset,
        sum: xxh3_64(&bytes),
        bytes: ByteBuf::from(bytes),
    })
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> Result<T, StreamingError<Types>> {
    tokio::task::spawn_blocking(work)
        .await
        .map_err(network_error)?
        // Report a network error, because a storage error would stop the group. The retry uses the newest snapshot.
        .map_err(network_error)
}

impl SnapshotTransfer {
    pub(super) fn new(peer: Peer, vote: RaftVote, snapshot: SnapshotFile) -> Self {
        Self {
            peer,
            vote: VoteRecord::from(&vote),
            snapshot,
        }
    }

    async fn call(
        &self,
        message: &RaftRequest,
        ttl: Duration,
    ) -> Result<RaftResponse, RPCError<Types>> {
        let action = RPCTypes::InstallSnapshot;
        self.peer.call(Lane::Bulk, message, ttl, action).await
    }

    pub(super) async fn run(self) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        let snapshot = self.snapshot.clone();
        let driver = self.peer.network.driver.clone();
        let (source, id) = blocking(move || open(&snapshot, driver.as_deref())).await?;
        let mut next_offset = None;
        let mut furthest = None;
        let mut failures = 0;
        loop {
            let response = match next_offset {
                None => {
                    let offer = RaftRequest::Offer(self.vote, id);
                    self.call(&offer, CHUNK_TIMEOUT).await
                }
                Some(offset) if offset >= id.length => {
                    let install = RaftRequest::Install(self.vote, id);
                    self.call(&install, install_timeout(id.length)).await
                }
                Some(offset) => {
                    let source = Arc::clone(&source);
                    let chunk = blocking(move || read(source.file(), id, offset)).await?;
                    let bytes = chunk.bytes.len() as u64;
                    let labels = [self.peer.network.group.to_string(), "sent".to_owned()];
                    let sent = &self.peer.network.metrics.snapshot_bytes;
                    sent.with_label_values(&labels).inc_by(bytes);
                    self.call(&RaftRequest::Chunk(self.vote, chunk), CHUNK_TIMEOUT)
                        .await
                }
            };
            let error = match response {
                Ok(RaftResponse::Snapshot(vote)) => return Ok(SnapshotResponse::new(vote.into())),
                Ok(RaftResponse::Want(next)) if next_offset.is_none_or(|last| next > last) => {
                    next_offset = Some(next.min(id.length));
                    // Only progress resets the count, because a receiver might accept every offer but no chunk.
                    if next_offset > furthest {
                        furthest = next_offset;
                        failures = 0;
                    }
                    continue;
                }
                // The chunk was corrupt or out of order, so continue at the receiver's offset.
                Ok(RaftResponse::Want(next)) => {
                    next_offset = Some(next);
                    network_error("a chunk was not accepted")
                }
                Ok(_) => network_error("the receiver sent an unexpected response type"),
                Err(error) => {
                    next_offset = None;
                    error.into()
                }
            };
            failures += 1;
            if failures >= FAILURES_MAX {
                return Err(error);
            }
            tokio::time::sleep(RETRY_DELAY * failures).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn install_timeout_grows_with_snapshot_size() {
        let seconds = |length| install_timeout(length).as_secs();
        assert_eq!(seconds(0), 60);
        assert_eq!(seconds(INSTALL_BYTES_PER_SECOND - 1), 60);
        assert_eq!(seconds(10 << 30), 60 + 2560);
        // An impossible length does not overflow.
        assert!(seconds(u64::MAX) > 1 << 40);
    }
}
