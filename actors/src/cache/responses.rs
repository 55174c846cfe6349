//! Stores the HTTP responses of a script's `caches`. They have a map of their own kind, which no other API can name.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use orama_cluster::live::{Change, ChangeResult, LiveMap, LiveValue, MapKind};
use orama_proto::Namespace;
use orama_proto::limits::{CACHE_KEY_MAX_BYTES, CACHE_VALUE_MAX_BYTES};
use orama_proto::topology::Release;
use wasmtime::Caller;

use super::{CALL_TIMEOUT, Cache, CacheError, as_bytes};
use crate::hostfn::bytes::{bytes, text};
use crate::runtime::guest::Guest;
use crate::runtime::import::{HostResult, Import, import};
use crate::runtime::memory::Slice;
use crate::runtime::operations::{self, Failed};

const FOUND: u8 = 1;

pub(crate) const FAMILY: &[Import<Arc<Cache>>] = &[
    // An [operation](#operations) on a cached response: a `ttl` above 0 stores it for that many seconds, 0 reads it and -1 deletes it. The last two send a frame if it exists.
    import!(async response_cache_start(key: Slice, value: Slice, ttl: i64) -> u32 = start(cache))
        .since(Release::BINDINGS),
];

async fn start(
    mut caller: Caller<'_, Guest>,
    cache: Arc<Cache>,
    key: Slice,
    value: Slice,
    ttl: i64,
) -> HostResult<u32> {
    let try_start = || {
        if !caller.data().in_call {
            return Err(Failed("the module is still initialising".into()));
        }
        let key = text(&mut caller, "the key", key, CACHE_KEY_MAX_BYTES)?;
        let value = bytes(&mut caller, value, CACHE_VALUE_MAX_BYTES)?;
        let memory = operations::hold(caller.data_mut(), key.len() + value.len())?;
        let namespace = caller.data().function.namespace.clone();
        Ok(operations::start(caller.data_mut(), |frames| async move {
            let slot = frames.slot().await;
            let found = access(&cache, &namespace, &key, value, ttl).await;
            drop((slot, memory));
            match found.map_err(|error| error.to_string())? {
                Some(value) => frames.send(FOUND, value).await,
                None => Ok(()),
            }
        }))
    };
    Ok(try_start().unwrap_or_else(|failed| operations::fail(caller.data_mut(), failed)))
}

async fn access(
    cache: &Cache,
    namespace: &Namespace,
    key: &str,
    value: Bytes,
    ttl: i64,
) -> Result<Option<Bytes>, CacheError> {
    let deadline = Instant::now() + CALL_TIMEOUT;
    let database = cache.0.sql.database(namespace, deadline).await;
    let database = database.map_err(CacheError::Namespace)?;
    let key = LiveMap::new(&database, MapKind::Responses, "").key(key);
    let change = match u64::try_from(ttl) {
        Ok(0) => {
            let mut values = cache.0.live.get(vec![key], deadline).await?;
            cache.0.metrics.read(&values);
            return Ok(values.pop().flatten().map(as_bytes));
        }
        Ok(seconds) => {
            let (value, ttl) = (LiveValue::bytes(value), Some(Duration::from_secs(seconds)));
            Change::Put { key, value, ttl }
        }
        Err(_) => Change::Remove(key),
    };
    let result = cache.change(change, deadline).await?;
    Ok((result == ChangeResult::Removed(true)).then(Bytes::new))
}
