//! Downloads one blob in chunks from any node that has it, resumes from another holder after a failure, and
//! verifies the hash.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use orama_proto::blob::{BLOB_CHUNK_BYTES, BlobChunk, BlobRequest, BlobResponse};
use orama_proto::{ContentId, NodeId};
use xxhash_rust::xxh3::xxh3_64;

use super::fetch::Failure;
use super::metrics::Metrics;
use super::peers::{Peers, send_request};
use crate::blobs::BLOB_MAX_BYTES;
use orama_mesh::CallError;

/// The maximum number of passes over all holders. A pass without progress is the last.
const ROUNDS: usize = 3;
/// The delay between two passes.
const ROUND_DELAY: Duration = Duration::from_millis(200);
/// How long a node may take to report whether it has a blob.
const HAS_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a chunk may take.
const CHUNK_TIMEOUT: Duration = Duration::from_secs(10);
/// The minimum size of every chunk but the last, so that a peer cannot prolong a transfer with tiny chunks.
const CHUNK_MIN_BYTES: u64 = 64 << 10;
/// How often a chunk is requested while the holder's bulk lane is full, and the delay between attempts.
const BUSY_TRIES: u32 = 40;
const BUSY_RETRY_DELAY: Duration = Duration::from_millis(50);

/// A download in progress.
pub(super) struct Pull<'a, R> {
    pub(super) peers: &'a dyn Peers,
    pub(super) cid: ContentId,
    /// The node to try first, without asking whether it has the blob.
    pub(super) first: Option<NodeId>,
    /// Checks whether the disk has space for a number of bytes.
    pub(super) has_space: R,
    pub(super) metrics: &'a Metrics,
}

/// The bytes received so far, and the nodes that sent them.
#[derive(Default)]
struct Partial {
    bytes: Vec<u8>,
    total: Option<u64>,
    from: BTreeSet<NodeId>,
}

/// Why a holder's part of a transfer ended.
enum DownloadOutcome {
    /// All bytes have arrived.
    Complete,
    /// The transfer was interrupted, and another holder may continue it.
    Interrupted,
    /// The holder reports a different size than an earlier holder did.
    SizeMismatch,
    Full,
}

impl<R: Fn(u64) -> bool> Pull<'_, R> {
    /// Downloads and verifies the blob.
    pub(super) async fn run(self) -> Result<Bytes, Failure> {
        let mut partial = Partial::default();
        // Once data from several holders has been inconsistent, each holder must deliver the whole blob.
        let mut single_source = false;
        let mut faulty = BTreeSet::new();
        for round in 0..ROUNDS {
            if round > 0 {
                tokio::time::sleep(ROUND_DELAY).await;
            }
            let mut made_progress = false;
            let mut holders = self.holders(&faulty);
            while let Some(holder) = holders.next().await {
                let Some(holder) = holder else { continue };
                if single_source {
                    partial = Partial::default();
                }
                let len_before = partial.bytes.len();
                let mut outcome = self.download_from(&mut partial, holder).await;
                if matches!(outcome, DownloadOutcome::SizeMismatch) {
                    // Restart the download, because it is unknown which of the two holders is wrong.
                    single_source = true;
                    partial = Partial::default();
                    outcome = self.download_from(&mut partial, holder).await;
                }
                made_progress |= partial.bytes.len() > len_before;
                match outcome {
                    DownloadOutcome::Full => return Err(Failure::Full),
                    DownloadOutcome::Interrupted | DownloadOutcome::SizeMismatch => continue,
                    DownloadOutcome::Complete => {}
                }
                let download = std::mem::take(&mut partial);
                let bytes = Bytes::from(download.bytes);
                if self.verify(bytes.clone()).await {
                    return Ok(bytes);
                }
                self.metrics.wrong.inc();
                tracing::warn!(blob = %self.cid, from = ?download.from, "the received blob does not match its hash");
                single_source = true;
                made_progress = true;
                if download.from.len() == 1 {
                    faulty.extend(download.from);
                }
            }
            if !made_progress {
                break;
            }
        }
        Err(Failure::Missing)
    }

    /// The nodes that have the blob, in the order of their responses. Yields `None` for each node that lacks it.
    fn holders(
        &self,
        faulty: &BTreeSet<NodeId>,
    ) -> impl futures::Stream<Item = Option<NodeId>> + Unpin + use<'_, R> {
        let peers = self.peers;
        let request = BlobRequest::Has { cid: self.cid };
        let first = self.first.filter(|node| !faulty.contains(node));
        let linked = peers.linked();
        // All nodes are queried concurrently. The first to respond is probably the least busy.
        let responses: FuturesUnordered<_> = linked
            .into_iter()
            .filter(|node| Some(*node) != first && !faulty.contains(node))
            .map(|node| {
                let request = request.clone();
                async move {
                    let deadline = Instant::now() + HAS_TIMEOUT;
                    match send_request(peers, node, &request, deadline).await {
                        Ok(BlobResponse::Present { bytes }) if bytes <= BLOB_MAX_BYTES as u64 => {
                            Some(node)
                        }
                        _ => None,
                    }
                }
            })
            .collect();
        futures::stream::iter(first.map(Some)).chain(responses)
    }

    /// Downloads chunks from one holder until the blob is complete or a request fails.
    async fn download_from(&self, partial: &mut Partial, holder: NodeId) -> DownloadOutcome {
        loop {
            let offset = partial.bytes.len() as u64;
            let Some(chunk) = self.chunk(holder, offset).await else {
                return DownloadOutcome::Interrupted;
            };
            match partial.total {
                None if chunk.total > BLOB_MAX_BYTES as u64 => return DownloadOutcome::Interrupted,
                None if !(self.has_space)(chunk.total) => return DownloadOutcome::Full,
                None => partial.total = Some(chunk.total),
                Some(total) if total != chunk.total => return DownloadOutcome::SizeMismatch,
                Some(_) => {}
            }
            let Some(remaining) = chunk.total.checked_sub(offset) else {
                return DownloadOutcome::Interrupted;
            };
            let len = chunk.bytes.len() as u64;
            if len > remaining
                || len < remaining.min(CHUNK_MIN_BYTES)
                || chunk.bytes.len() > BLOB_CHUNK_BYTES
                || xxh3_64(&chunk.bytes) != chunk.digest
            {
                tracing::debug!(blob = %self.cid, from = %holder, offset, "a chunk is damaged");
                return DownloadOutcome::Interrupted;
            }
            self.metrics.received.inc_by(len);
            partial.bytes.extend_from_slice(&chunk.bytes);
            partial.from.insert(holder);
            if len == remaining {
                return DownloadOutcome::Complete;
            }
        }
    }

    async fn chunk(&self, holder: NodeId, offset: u64) -> Option<BlobChunk> {
        let cid = self.cid;
        let request = BlobRequest::Read { cid, offset };
        for _ in 0..BUSY_TRIES {
            match send_request(self.peers, holder, &request, Instant::now() + CHUNK_TIMEOUT).await {
                Ok(BlobResponse::Chunk(chunk)) => return Some(chunk),
                // Retry: the holder's bulk lane may be busy with snapshots or other transfers.
                Err(CallError::Busy(_)) => tokio::time::sleep(BUSY_RETRY_DELAY).await,
                Ok(_) => return None,
                Err(error) => {
                    tracing::debug!(blob = %cid, %error, offset, "a transfer was interrupted");
                    return None;
                }
            }
        }
        None
    }

    async fn verify(&self, bytes: Bytes) -> bool {
        let hashed = tokio::task::spawn_blocking(move || ContentId::of(&bytes)).await;
        hashed.is_ok_and(|found| found == self.cid)
    }
}
