//! Host functions for `env.ASSETS`. They read the archive of the version that runs, even if a newer one is deployed.

use std::sync::Arc;

use hashlink::LruCache;
use orama_proto::ContentId;
use orama_proto::host_error::{HostError, HostErrorCode};
use orama_proto::limits::KIB;
use serde_json::json;
use wasmtime::Caller;

use super::response::headers;
use super::routing::{AssetRequest, AssetResponse, decode};
use super::{AssetCache, Assets, Content};
use crate::hostfn::bytes::{name, return_bytes};
use crate::hostfn::last_error::{fail, or_fail};
use crate::runtime::guest::Guest;
use crate::runtime::import::{HostResult, Import, import};
use crate::runtime::memory::Slice;
use crate::runtime::slices;

const CHUNK_BYTES: usize = 256 * KIB;

const OPEN_FILES_MAX: usize = 4;

/// The files that an invocation has partly read. If the cache evicted one, each chunk would load all of it again.
struct OpenFiles(LruCache<(ContentId, usize), Arc<Content>>);

impl Default for OpenFiles {
    fn default() -> Self {
        Self(LruCache::new(OPEN_FILES_MAX))
    }
}

type Cache = Arc<AssetCache>;

pub(crate) const FAMILY: &[Import<Cache>] = &[
    // Looks up a path and query in the version's [static assets](../guides/web-apps.md). Returns JSON with `status`,
    // `headers`, and the `file` and `size` of the body.
    import!([no_effect, last_error: js] bytes assets_fetch(method: Slice, target: Slice) = fetch(cache)),
    // Up to 256 KiB of a `file` that `assets_fetch` has named.
    import!([no_effect, last_error: js] bytes assets_read(file: Slice, from: i64) = read(cache)),
];

async fn load(caller: &mut Caller<'_, Guest>, cache: &AssetCache, path: &str) -> Option<Assets> {
    let function = Arc::clone(&caller.data().function);
    let loaded = slices::wait(caller, Box::pin(cache.for_path(&function, path))).await;
    or_fail(caller, "assets", loaded)
}

async fn fetch(
    mut caller: Caller<'_, Guest>,
    cache: Cache,
    method: Slice,
    target: Slice,
) -> HostResult {
    let texts = [method, target].map(|text| name(&mut caller, "assets_fetch", text));
    let [Some(method), Some(target)] = texts else {
        return Ok(0);
    };
    let (path, query) = target.split_once('?').unwrap_or((&target, ""));
    let Some(assets) = load(&mut caller, &cache, &decode(path)).await else {
        return Ok(0);
    };
    let spec = &caller.data().function.spec;
    let request = AssetRequest {
        assets: &assets,
        routing: &spec.options.asset_routing.clone().unwrap_or_default(),
        method: &method,
        path,
        query,
    };
    let found = request.fetch();
    let headers = headers(&request, &found, spec);
    let mut response = match found {
        AssetResponse::Empty(status) | AssetResponse::Redirect(status, _) => {
            json!({"status": status})
        }
        AssetResponse::File(status, (file, asset)) => {
            json!({"status": status, "file": file, "size": asset.size})
        }
    };
    response["headers"] = json!(headers);
    return_bytes(&mut caller, response.to_string().as_bytes()).await
}

async fn read(mut caller: Caller<'_, Guest>, cache: Cache, file: Slice, from: i64) -> HostResult {
    let Some(file) = name(&mut caller, "assets_read", file) else {
        return Ok(0);
    };
    let Some(assets) = load(&mut caller, &cache, &format!("/{file}")).await else {
        return Ok(0);
    };
    let Some((_, asset)) = assets.file(&file) else {
        let error = HostError::new(HostErrorCode::NotFound, "there is no such file");
        fail(&mut caller, "assets_read", error);
        return Ok(0);
    };
    let key = (asset.archive.cid, asset.offset);
    let content = match caller
        .data_mut()
        .host_state
        .get_or_default::<OpenFiles>()
        .0
        .remove(&key)
    {
        Some(content) => Some(content),
        None => {
            let content =
                slices::wait_in_session(&mut caller, Box::pin(cache.content(asset))).await;
            or_fail(&mut caller, "assets", content)
        }
    };
    let rest = content
        .as_ref()
        .and_then(|it| it.bytes.get(usize::try_from(from).ok()?..));
    if let Some(content) = &content
        && rest.is_some_and(|rest| rest.len() > CHUNK_BYTES)
    {
        let OpenFiles(open) = caller.data_mut().host_state.get_or_default();
        open.insert(key, Arc::clone(content));
    }
    let chunk = rest.and_then(|rest| rest.chunks(CHUNK_BYTES).next());
    return_bytes(&mut caller, chunk.unwrap_or_default()).await
}
