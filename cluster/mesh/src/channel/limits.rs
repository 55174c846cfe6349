//! The limits on streams and on the bytes that they buffer.

use std::sync::Arc;

use orama_proto::limits::{KIB, MIB};
use orama_proto::metrics::Metric;
use prometheus::{IntCounter, PullingGauge, Registry};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The largest message.
pub const MESSAGE_MAX_BYTES: usize = 32 * MIB;
/// The unread bytes that every stream may have at its receiver, and the queued bytes at which its sender waits.
pub(super) const WINDOW_BYTES: usize = 16 * KIB;
/// The window of a stream with large messages, if one of the node's [`LARGE_WINDOWS_MAX`] is free.
pub(super) const LARGE_WINDOW_BYTES: usize = 256 * KIB;
/// The share of a window that a chunk takes besides its data.
pub(super) const CHUNK_OVERHEAD: usize = 64;
/// Streams take turns in a batch, with at most this many bytes each time.
pub(super) const CHUNK_MAX_BYTES: usize = 32 * KIB;
/// A batch is full from this size.
pub(super) const BATCH_BYTES: usize = MIB;

/// The streams of a node, opened and accepted.
pub const STREAMS_MAX: usize = 65_536;
const LARGE_WINDOWS_MAX: usize = 256;

/// The streams and large windows of a node.
pub(super) struct Limits {
    streams: Arc<Semaphore>,
    large_windows: Arc<Semaphore>,
    rejected: IntCounter,
}

impl Limits {
    pub(super) fn register(registry: &Registry) -> prometheus::Result<Self> {
        Self::with_sizes(STREAMS_MAX, LARGE_WINDOWS_MAX, registry)
    }

    pub(super) fn with_sizes(
        streams: usize,
        large_windows: usize,
        registry: &Registry,
    ) -> prometheus::Result<Self> {
        Ok(Self {
            streams: measured(
                registry,
                "orama_mesh_channel_streams",
                "Open streams of messages between this node and others.",
                streams,
            )?,
            large_windows: measured(
                registry,
                "orama_mesh_channel_large_windows",
                "Streams that may buffer 256 KiB instead of 16 KiB on this node. Beyond 256, large messages are slower.",
                large_windows,
            )?,
            rejected: IntCounter::register(
                registry,
                "orama_mesh_channel_rejected_total",
                "Streams rejected because this node has too many.",
                (),
            )?,
        })
    }

    pub(super) fn stream(&self) -> Option<OwnedSemaphorePermit> {
        let permit = Arc::clone(&self.streams).try_acquire_owned();
        permit.inspect_err(|_| self.rejected.inc()).ok()
    }

    pub(super) fn large_window(&self) -> Option<OwnedSemaphorePermit> {
        Arc::clone(&self.large_windows).try_acquire_owned().ok()
    }
}

/// A semaphore with a gauge of the permits in use.
fn measured(
    registry: &Registry,
    name: &str,
    help: &str,
    permits: usize,
) -> prometheus::Result<Arc<Semaphore>> {
    let semaphore = Arc::new(Semaphore::new(permits));
    let observed = Arc::clone(&semaphore);
    let in_use = move || (permits - observed.available_permits()) as f64;
    PullingGauge::register(registry, name, help, Box::new(in_use))?;
    Ok(semaphore)
}
