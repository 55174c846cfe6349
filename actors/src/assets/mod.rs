//! An in-memory cache of the static assets of function versions.
//!
//! The first request for a version reads its archive once, for an index with each file's position and hash. From then
//! on a request reads only its own file. Indexes and files count against the memory budget, and have separate caches, so
//! that large files evict no index.

mod content;
mod hashed;
pub(crate) mod host;
mod lru;
mod response;
pub mod routing;

use std::collections::HashMap;
use std::sync::Arc;

use bytes::Bytes;
use orama_cluster::{BlobNet, MetaStore};
use orama_proto::asset_archive::{self, AssetArchive};
use orama_proto::asset_rules::AssetRules;
use orama_proto::function::FunctionSpec;
use orama_proto::metrics::Metric;
use orama_proto::{ApiError, ContentId};
use prometheus::{IntGauge, Registry};
use xxhash_rust::xxh3::xxh3_128;

use crate::budget::{Holder, MemoryBudget, Reservation, with_guard};
use crate::{errors, media_type};
pub use content::Content;
use lru::Lru;
pub(crate) use response::ServiceRequest;

/// The caches use at most 1/8 of the budget, and a quarter of that is for indexes.
const BUDGET_DIVISOR: usize = 8;
/// The memory of a file in an index, besides its path.
const INDEX_ENTRY_BYTES: usize = 256;

/// A file of an archive.
pub struct Asset {
    pub size: usize,
    pub media_type: &'static str,
    /// A hash of the content.
    pub hash: u128,
    archive: AssetArchive,
    offset: usize,
}

/// The index of an archive.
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

/// The static assets that this node has in memory.
pub struct AssetCache {
    blobs: BlobNet,
    meta: MetaStore,
    memory: Arc<Holder>,
    indexes: Lru<ContentId, (Assets, Reservation)>,
    /// By archive and offset. The hash of a file is no key, because a tenant could make it collide.
    contents: Lru<(ContentId, usize), Content>,
}

impl AssetCache {
    pub(crate) fn new(
        blobs: BlobNet,
        meta: &MetaStore,
        budget: &MemoryBudget,
        registry: &Registry,
    ) -> Result<Self, prometheus::Error> {
        let help = "Static assets and their indexes cached in this node's memory.";
        let cached_bytes = IntGauge::register(registry, "orama_pages_bytes", help, ())?;
        let quarter = budget.bodies.max_bytes() / BUDGET_DIVISOR / 4;
        Ok(Self {
            blobs,
            meta: meta.clone(),
            memory: Arc::clone(&budget.bodies),
            indexes: Lru::new(quarter, cached_bytes.clone()),
            contents: Lru::new(3 * quarter, cached_bytes),
        })
    }

    async fn get(&self, archive: AssetArchive) -> Result<Assets, ApiError> {
        let load = async {
            let bytes = self.read_archive(archive).await?;
            let indexed = tokio::task::spawn_blocking(move || index(archive, &bytes)).await;
            let assets = indexed
                .map_err(|_| errors::unexpected("reading static assets was interrupted"))??;
            let entries = assets
                .files
                .keys()
                .map(|path| path.len() + INDEX_ENTRY_BYTES);
            let memory = entries.sum::<usize>() + assets.rules.memory();
            Ok(((assets, self.reserve(memory)?), memory))
        };
        Ok(self.indexes.get_or_load(archive.cid, load).await?.0.clone())
    }

    /// Cached files give way if the node is short of memory.
    fn reserve(&self, bytes: usize) -> Result<Reservation, ApiError> {
        let reserved = self.memory.reserve(bytes).or_else(|| {
            self.contents.make_room(self.memory.max_bytes());
            self.memory.reserve(bytes)
        });
        reserved.ok_or_else(|| {
            self.memory.count_rejection();
            errors::unavailable("this node has no free memory for the static assets right now")
        })
    }

    async fn read_archive(
        &self,
        AssetArchive { cid, bytes }: AssetArchive,
    ) -> Result<Bytes, ApiError> {
        let reserved = self.reserve(usize::try_from(bytes).unwrap_or(usize::MAX))?;
        let archive = self.blobs.get(cid).await.map_err(|error| {
            tracing::warn!(%cid, %error, "a static asset archive cannot be read");
            errors::unavailable("the static assets cannot be read on this node right now")
        })?;
        Ok(with_guard(archive, reserved))
    }
}

fn index(archive: AssetArchive, bytes: &[u8]) -> Result<Assets, ApiError> {
    let index = asset_archive::index(bytes)?;
    // Ignore invalid rules: the deploy has validated them if the version uses them.
    let rules = AssetRules::read(bytes, &index).unwrap_or_default();
    let files = index.into_iter().map(|(path, range)| {
        let asset = Asset {
            size: range.len(),
            media_type: media_type::from_file_name(&path),
            archive,
            offset: range.start,
            hash: xxh3_128(&bytes[range]),
        };
        (path, asset)
    });
    Ok(Assets {
        files: Arc::new(files.collect()),
        rules: Arc::new(rules),
        hashed: None,
    })
}
