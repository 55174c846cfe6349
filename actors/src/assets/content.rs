//! Reads one file of an archive.

use std::io::Write as _;
use std::sync::Arc;

use bytes::Bytes;
use flate2::Compression;
use flate2::write::GzEncoder;
use orama_proto::ApiError;
use tokio::sync::OnceCell;
use xxhash_rust::xxh3::xxh3_128;

use super::{Asset, AssetCache};
use crate::budget::{Holder, with_guard};
use crate::{errors, media_type};

/// Smaller files gain nothing by compression.
const COMPRESSED_MIN_BYTES: usize = 256;
/// The memory of a cached file besides its bytes.
const OVERHEAD_BYTES: usize = 512;

/// The bytes of a file, which all its responses share.
pub struct Content {
    pub(super) bytes: Bytes,
    media_type: &'static str,
    gzip: OnceCell<Option<Bytes>>,
    memory: Arc<Holder>,
}

impl Content {
    /// The bytes keep the content in use, so that other requests find it even after the cache has evicted it.
    pub fn bytes(self: &Arc<Self>) -> Bytes {
        with_guard(self.bytes.clone(), Arc::clone(self))
    }

    /// The gzipped content, if it is smaller and the node has memory for it. It is compressed only once.
    pub async fn gzip(self: &Arc<Self>) -> Option<Bytes> {
        if self.bytes.len() < COMPRESSED_MIN_BYTES || !media_type::is_compressible(self.media_type)
        {
            return None;
        }
        let compress = async || {
            let reserved = self.memory.reserve(self.bytes.len()).ok_or(())?;
            let content = self.bytes.clone();
            let mut compressed = tokio::task::spawn_blocking(move || {
                let mut encoder = GzEncoder::new(Vec::new(), Compression::default());
                encoder.write_all(&content).and_then(|()| encoder.finish())
            })
            .await
            .map_err(drop)?
            .map_err(drop)?;
            compressed.shrink_to_fit();
            let memory = reserved.split(compressed.len());
            let is_smaller = compressed.len() < self.bytes.len();
            Ok::<_, ()>(is_smaller.then(|| with_guard(compressed, memory)))
        };
        let compressed = self.gzip.get_or_try_init(compress).await.ok()?.clone()?;
        Some(with_guard(compressed, Arc::clone(self)))
    }
}

impl AssetCache {
    pub async fn content(&self, asset: &Asset) -> Result<Arc<Content>, ApiError> {
        let memory = asset.size + OVERHEAD_BYTES;
        let load = async {
            self.contents.make_room(memory);
            let reserved = self.reserve(memory)?;
            let content = Content {
                bytes: with_guard(self.read_verified(asset).await?, reserved),
                media_type: asset.media_type,
                gzip: OnceCell::new(),
                memory: Arc::clone(&self.memory),
            };
            Ok((content, memory))
        };
        self.contents
            .get_or_load((asset.archive.cid, asset.offset), load)
            .await
    }

    async fn read_verified(&self, asset: &Asset) -> Result<Vec<u8>, ApiError> {
        let read = self
            .blobs
            .store()
            .read_range(asset.archive.cid, asset.offset, asset.size);
        if let Ok(bytes) = read.await {
            let hash = asset.hash;
            let verify = move || (xxh3_128(&bytes) == hash).then_some(bytes);
            if let Ok(Some(bytes)) = tokio::task::spawn_blocking(verify).await {
                return Ok(bytes);
            }
        }
        // Reading the whole archive finds the damage, and repairs it from a peer.
        let archive = self.read_archive(asset.archive).await?;
        let bytes = archive.get(asset.offset..asset.offset + asset.size);
        bytes
            .map(<[u8]>::to_vec)
            .ok_or_else(|| errors::unexpected("a static asset is outside its archive"))
    }
}
