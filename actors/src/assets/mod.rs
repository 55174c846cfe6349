//! An in-memory cache of the static assets of function versions.
//!
//! An archive is loaded from its blob on the first request for one of its files. Files are slices of it, shared by all
//! responses. Archives count against the memory budget, and the least recently used are evicted.

mod hashed;
pub(crate) mod host;
mod response;
pub mod routing;

use std::collections::HashMap;
use std::io::Write as _;
use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use flate2::Compression;
use flate2::write::GzEncoder;
use orama_cluster::{BlobNet, MetaStore};
use orama_proto::asset_archive::{self, AssetArchive};
use orama_proto::asset_rules::AssetRules;
use orama_proto::function::FunctionSpec;
use orama_proto::metrics::Metric;
use orama_proto::{ApiError, ContentId};
use parking_lot::Mutex;
use prometheus::{IntGauge, Registry};
use tokio::sync::OnceCell;
use xxhash_rust::xxh3::xxh3_128;

use crate::budget::{Holder, MemoryBudget, with_guard};
use crate::keyed_semaphore::KeyedSemaphore;
use crate::{errors, media_type};
pub(crate) use response::ServiceRequest;

/// Cached archives use at most 1/8 of the budget, unless there is only one.
const BUDGET_DIVISOR: usize = 8;
/// Smaller files gain nothing by compression.
const COMPRESSED_MIN_BYTES: usize = 256;

/// A file of an archive.
pub struct Asset {
    pub content: Bytes,
    pub media_type: &'static str,
    /// A hash of the content.
    pub hash: u128,
    gzip: OnceCell<Option<Bytes>>,
    memory: Arc<Holder>,
}

impl Asset {
    /// The gzipped content, if it is smaller and the node has memory for it. It is compressed only once.
    pub async fn gzip(&self) -> Option<Bytes> {
        if self.content.len() < COMPRESSED_MIN_BYTES
            || !media_type::is_compressible(self.media_type)
        {
            return None;
        }
        let compress = async || {
            let reserved = self.memory.reserve(self.content.len()).ok_or(())?;
            let content = self.content.clone();
            let compressed = tokio::task::spawn_blocking(move || {
                let mut encoder = GzEncoder::new(Vec::new(), Compression::default());
                encoder.write_all(&content).and_then(|()| encoder.finish())
            });
            let mut compressed = compressed.await.map_err(drop)?.map_err(drop)?;
            compressed.shrink_to_fit();
            let memory = reserved.split(compressed.len());
            let is_smaller = compressed.len() < self.content.len();
            Ok::<_, ()>(is_smaller.then(|| with_guard(compressed, memory)))
        };
        self.gzip.get_or_try_init(compress).await.ok()?.clone()
    }
}

/// The contents of an archive.
#[derive(Default, Clone)]
pub struct Assets {
    /// The files, by paths such as `css/site.css`.
    files: Arc<HashMap<String, Asset>>,
    /// Its `_headers` and `_redirects`, which apply only to versions with `asset_rules` or `asset_routing`.
    pub rules: Arc<AssetRules>,
    /// The name of one more file, and the files of the other version that has it.
    hashed: Option<(String, Arc<HashMap<String, Asset>>)>,
}

impl Assets {
    pub fn file(&self, name: &str) -> Option<(&String, &Asset)> {
        let other = self.hashed.as_ref().filter(|(hashed, _)| hashed == name);
        let files = other.map_or(&self.files, |(_, files)| files);
        files.get_key_value(name)
    }
}

/// Clients cache assets and revalidate them each time, so a deploy shows at once.
pub fn cache_control(spec: &FunctionSpec) -> &'static str {
    let is_open = spec.is_public && !spec.is_internal && spec.options.invocable_by.is_empty();
    if !is_open {
        "private, no-cache"
    } else if spec.options.asset_routing.is_some() {
        "public, max-age=0, must-revalidate"
    } else {
        "no-cache"
    }
}

struct CachedArchive {
    assets: Assets,
    bytes: usize,
    last_used: Instant,
}

/// The archives that this node has in memory.
pub struct AssetCache {
    blobs: BlobNet,
    meta: MetaStore,
    memory: Arc<Holder>,
    archives: Mutex<HashMap<ContentId, CachedArchive>>,
    loading: KeyedSemaphore<ContentId>,
    cached_bytes: IntGauge,
}

impl AssetCache {
    pub(crate) fn new(
        blobs: BlobNet,
        meta: &MetaStore,
        budget: &MemoryBudget,
        registry: &Registry,
    ) -> Result<Self, prometheus::Error> {
        let help = "Static asset archives cached in this node's memory.";
        let cached_bytes = IntGauge::register(registry, "orama_pages_bytes", help, ())?;
        Ok(Self {
            blobs,
            meta: meta.clone(),
            memory: Arc::clone(&budget.bodies),
            archives: Mutex::default(),
            loading: KeyedSemaphore::new(1),
            cached_bytes,
        })
    }

    async fn get(&self, archive: AssetArchive) -> Result<Assets, ApiError> {
        if let Some(assets) = self.cached(archive.cid) {
            return Ok(assets);
        }
        let lock = self.loading.for_key(&archive.cid);
        let _permit = lock.acquire().await;
        // A concurrent request may have loaded it in the meantime.
        if let Some(assets) = self.cached(archive.cid) {
            return Ok(assets);
        }
        let bytes = usize::try_from(archive.bytes).unwrap_or(usize::MAX);
        self.make_room(&mut self.archives.lock(), bytes);
        let assets = self.load(archive.cid, bytes).await?;
        let bytes = bytes.saturating_add(assets.rules.memory());
        let entry = CachedArchive {
            assets: assets.clone(),
            bytes,
            last_used: Instant::now(),
        };
        let mut archives = self.archives.lock();
        // Other archives may have been loaded meanwhile.
        self.make_room(&mut archives, bytes);
        archives.insert(archive.cid, entry);
        self.cached_bytes.add((bytes as u64).cast_signed());
        Ok(assets)
    }

    fn cached(&self, cid: ContentId) -> Option<Assets> {
        let mut archives = self.archives.lock();
        let entry = archives.get_mut(&cid)?;
        entry.last_used = Instant::now();
        Some(entry.assets.clone())
    }

    fn make_room(&self, archives: &mut HashMap<ContentId, CachedArchive>, bytes: usize) {
        let room = (self.memory.max_bytes() / BUDGET_DIVISOR).saturating_sub(bytes);
        let mut total: usize = archives.values().map(|entry| entry.bytes).sum();
        while total > room
            && let Some((&oldest, _)) = archives.iter().min_by_key(|(_, entry)| entry.last_used)
            && let Some(evicted) = archives.remove(&oldest)
        {
            total -= evicted.bytes;
        }
        self.cached_bytes.set((total as u64).cast_signed());
    }

    async fn load(&self, cid: ContentId, bytes: usize) -> Result<Assets, ApiError> {
        let Some(reserved) = self.memory.reserve(bytes) else {
            self.memory.count_rejection();
            return Err(errors::unavailable(
                "this node has no free memory for the static assets right now",
            ));
        };
        let archive = self.blobs.get(cid).await.map_err(|error| {
            tracing::warn!(%cid, %error, "a static asset archive cannot be read");
            errors::unavailable("the static assets cannot be read on this node right now")
        })?;
        let archive = with_guard(archive, reserved);
        let memory = Arc::clone(&self.memory);
        let read = tokio::task::spawn_blocking(move || {
            let index = asset_archive::index(&archive)?;
            // Ignore invalid rules: the deploy has validated them if the version uses them.
            let rules = AssetRules::read(&archive, &index).unwrap_or_default();
            let files = index.into_iter().map(|(path, range)| {
                let content = archive.slice(range);
                let asset = Asset {
                    hash: xxh3_128(&content),
                    content,
                    media_type: media_type::from_file_name(&path),
                    gzip: OnceCell::new(),
                    memory: Arc::clone(&memory),
                };
                (path, asset)
            });
            Ok(Assets {
                files: Arc::new(files.collect()),
                rules: Arc::new(rules),
                hashed: None,
            })
        });
        read.await
            .map_err(|_| errors::unexpected("reading static assets was interrupted"))?
    }
}
