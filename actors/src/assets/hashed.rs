//! Finds files with a content hash in other versions, so that a page can load its scripts across a release.

use std::sync::Arc;

use orama_proto::function::FunctionVersion;
use orama_proto::limits::{ASSET_ARCHIVES_SEARCHED, ASSET_KEEP_DEFAULT_SECS, ASSET_PATH_MAX_BYTES};
use orama_proto::{ApiError, Timestamp};

use super::routing::runs_worker_first;
use super::{AssetCache, Assets};
use crate::media_type;

/// The length of the base64 hashes of Vite, Rollup and esbuild, and of webpack's usual short hashes.
const HASH_LENGTH: usize = 8;
/// Only bundlers write to these folders, so a hash there may look like a word.
const BUNDLER_FOLDERS: [&str; 3] = ["/_nuxt/", "/_astro/", "/_app/immutable/"];

impl AssetCache {
    /// A version's assets, with another version's file at a decoded path if they lack it.
    pub async fn for_path(
        &self,
        function: &FunctionVersion,
        path: &str,
    ) -> Result<Assets, ApiError> {
        let Some(own_archive) = function.spec.options.pages else {
            return Ok(Assets::default());
        };
        let mut own = self.get(own_archive).await?;
        let name = path.strip_prefix('/').unwrap_or(path);
        let may_be_file = name.len() <= ASSET_PATH_MAX_BYTES && name.contains('.');
        if !may_be_file || own.files.contains_key(name) || !has_content_hash(path) {
            return Ok(own);
        }
        let versions = self.meta.versions(&function.namespace, &function.name);
        let mut archives: Vec<_> = in_use(&versions.unwrap_or_default())
            .filter(|other| other.version < function.version || other.canary().is_some())
            .filter(|other| has_same_access(function, other, path))
            .filter_map(|other| other.spec.options.pages.filter(|it| *it != own_archive))
            .collect();
        archives.dedup();
        for archive in archives.into_iter().take(ASSET_ARCHIVES_SEARCHED) {
            let assets = self.get(archive).await?;
            if assets.files.contains_key(name) {
                own.hashed = Some((name.to_owned(), assets.files));
                break;
            }
        }
        Ok(own)
    }
}

/// The versions whose pages may still be open: the stable version, then the others, newest first.
fn in_use(newest_first: &[Arc<FunctionVersion>]) -> impl Iterator<Item = &FunctionVersion> {
    let mut used = Vec::<&FunctionVersion>::new();
    for version in newest_first {
        let options = &version.spec.options;
        let canary = version.canary();
        let default = (options.keeps_hashed_assets_by_default() || canary.is_some())
            .then_some(ASSET_KEEP_DEFAULT_SECS);
        let secs = options.keep_hashed_assets_sec.or(default).unwrap_or(0);
        let since = Timestamp::now().secs().saturating_sub(secs.into());
        let switched_at = canary.map_or(Some(version.created_at), |canary| canary.ended_at);
        let has_expired = switched_at.is_some_and(|at| secs == 0 || at.secs() < since);
        if version.is_released() && !used.first().is_some_and(|first| first.is_released()) {
            used.insert(0, version);
        } else if version.is_released() || !has_expired {
            used.push(version);
        }
        // A release limits all versions before it, so that a later deploy cannot bring their files back.
        if version.is_released() && has_expired {
            break;
        }
    }
    used.into_iter()
}

/// A version must not publish a file that the other version's access rules or Worker protected.
fn has_same_access(function: &FunctionVersion, other: &FunctionVersion, path: &str) -> bool {
    let [own, other] = [&function.spec, &other.spec].map(|spec| {
        let routing = spec.options.asset_routing.as_ref();
        let is_guarded = routing.is_some_and(|routing| runs_worker_first(routing, path));
        let callers = &spec.options.invocable_by;
        (spec.is_public, spec.is_internal, callers, is_guarded)
    });
    own == other
}

/// Whether a path names a file other than HTML, with a hash before one of the dots in its name.
fn has_content_hash(path: &str) -> bool {
    let kind = media_type::from_file_name(path);
    let is_code = kind.ends_with("javascript") || matches!(kind, "text/css" | "application/wasm");
    let ends_with_hash = |stem: &str| {
        let (prefix, hash) = stem.split_at_checked(stem.len().checked_sub(HASH_LENGTH)?)?;
        let word = stem.rsplit(['.', '-', '_']).next()?;
        let is_hex = word.bytes().all(|b| matches!(b, b'0'..=b'9' | b'a'..=b'f'));
        // Digits alone are more often a date.
        let is_hex = is_hex && word.len() >= HASH_LENGTH && word.contains(char::is_lowercase);
        let is_base64 = |b: u8| b.is_ascii_alphanumeric() || b"-_".contains(&b);
        let is_bundled = BUNDLER_FOLDERS.iter().any(|folder| path.contains(folder));
        let capital = hash.rfind(char::is_uppercase);
        let is_random = is_code && (capital.is_some() || hash.contains(char::is_numeric))
            || path.contains("/assets/") && capital > Some(0) && hash.contains(char::is_lowercase);
        let is_separate = prefix.ends_with(['.', '-']) || is_bundled && prefix.is_empty();
        Some(is_hex || is_separate && hash.bytes().all(is_base64) && (is_bundled || is_random))
    };
    let name = path.rsplit('/').next().unwrap_or_default();
    let mut stems = name.match_indices('.').map(|(dot, _)| &name[..dot]);
    // Next.js has hashes of several forms, some of them in the names of folders.
    let is_from_next = path.contains("/_next/static/");
    !kind.contains("html") && (is_from_next || stems.any(|stem| ends_with_hash(stem) == Some(true)))
}
