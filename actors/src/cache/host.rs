//! Host functions for the cache of a namespace.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use orama_cluster::live::LiveValue;
use orama_proto::Namespace;
use orama_proto::host_error::HostError;
use orama_proto::limits::{CACHE_TTL_MAX_SECS, CACHE_VALUE_MAX_BYTES};
use wasmtime::Caller;

use super::{Cache, CacheError, DEFAULT_MAP, as_bytes};
use crate::hostfn::bytes::{bytes, name, return_bytes};
use crate::hostfn::last_error::{or_fail, require_call};
use crate::hostfn::native::{self, NativeCall, NativeResult};
use crate::runtime::guest::Guest;
use crate::runtime::import::{HostResult, Import, import};
use crate::runtime::memory::Slice;
use crate::runtime::slices;

/// The cache operations that host functions use. Unit tests fake them.
#[async_trait]
pub trait CacheStore: Send + Sync + 'static {
    /// Reads an entry, if it exists.
    async fn get(&self, namespace: &Namespace, key: &str) -> Result<Option<Bytes>, HostError>;

    /// Sets an entry, and returns whether it did. With `if_absent`, an existing entry is kept.
    async fn set(
        &self,
        namespace: &Namespace,
        key: &str,
        value: Bytes,
        ttl: Option<Duration>,
        if_absent: bool,
    ) -> Result<bool, HostError>;

    /// Removes an entry, if it exists.
    async fn delete(&self, namespace: &Namespace, key: &str) -> Result<(), HostError>;

    /// Increments a counter and returns the new value. The TTL applies only if this creates the counter.
    async fn add(
        &self,
        namespace: &Namespace,
        key: &str,
        by: i64,
        ttl: Option<Duration>,
    ) -> Result<i64, HostError>;
}

type Caches = Arc<dyn CacheStore>;

pub(crate) const FAMILY: &[Import<Caches>] = &[
    // A [cache](../guides/cache.md) value, as text.
    import!([waits, last_error: go rust js] bytes cache_get(key: Slice) = get(caches)),
    // Like `cache_put`, without a result.
    import!([waits, last_error] async cache_set(key: Slice, value: Slice, ttl: i64) = set(caches)),
    // Sets a value with a TTL in seconds. 0 means no expiry.
    import!([waits, last_error: go rust js] async cache_put(key: Slice, value: Slice, ttl: i64) -> u32 = put(caches)),
    // 1 if the value was set. 2 if the key exists; its value is kept.
    import!([waits, last_error: go rust js] async cache_put_if_absent(key: Slice, value: Slice, ttl: i64) -> u32 = put_if_absent(caches)),
    // Deletes a key. 1 if the key no longer exists.
    import!([waits, last_error: go rust js] async cache_delete(key: Slice) -> u32 = delete(caches)),
    // Increments a counter and returns the new value. After a failure, such as a value that is no number, it returns 0.
    import!([waits, last_error] async cache_incr(key: Slice) -> i64 = increment(caches)),
    // Increments a counter and returns the new value. After a failure, such as a value that is no number, it returns 0.
    import!([waits, last_error: rust js] async cache_incr_by(key: Slice, by: i64) -> i64 = add(caches)),
    // Like `cache_incr_by`. If the call creates the counter, it expires after `ttl` seconds.
    import!([waits, last_error: go rust js] async cache_incr_ttl(key: Slice, by: i64, ttl: i64) -> i64 = add_with_ttl(caches)),
];

/// Returns the caller's namespace and the key, or `None` if the key is invalid or the module is initialising.
fn read_key(
    caller: &mut Caller<'_, Guest>,
    function: &str,
    key: Slice,
) -> Option<(Namespace, String)> {
    let key = name(caller, function, key)?;
    require_call(caller).then(|| (caller.data().function.namespace.clone(), key))
}

async fn get(mut caller: Caller<'_, Guest>, caches: Caches, key: Slice) -> HostResult {
    let Some((namespace, key)) = read_key(&mut caller, "cache_get", key) else {
        return Ok(0);
    };
    let lookup = slices::wait(&mut caller, caches.get(&namespace, &key)).await;
    match or_fail(&mut caller, "cache_get", lookup).flatten() {
        Some(value) => return_bytes(&mut caller, &value).await,
        None => Ok(0),
    }
}

/// Like `cache_put`, but without a result.
async fn set(
    caller: Caller<'_, Guest>,
    caches: Caches,
    key: Slice,
    value: Slice,
    ttl: i64,
) -> HostResult<()> {
    put(caller, caches, key, value, ttl).await?;
    Ok(())
}

async fn put(
    caller: Caller<'_, Guest>,
    caches: Caches,
    key: Slice,
    value: Slice,
    ttl: i64,
) -> HostResult<u32> {
    let is_set = store(caller, caches, "cache_set", [key, value], ttl, false).await;
    Ok(is_set.is_some().into())
}

async fn put_if_absent(
    caller: Caller<'_, Guest>,
    caches: Caches,
    key: Slice,
    value: Slice,
    ttl: i64,
) -> HostResult<u32> {
    let function = "cache_put_if_absent";
    let is_set = store(caller, caches, function, [key, value], ttl, true).await;
    Ok(is_set.map_or(0, |is_set| if is_set { 1 } else { 2 }))
}

/// Returns whether the entry was set, or `None` after a failure.
async fn store(
    mut caller: Caller<'_, Guest>,
    caches: Caches,
    function: &str,
    [key, value]: [Slice; 2],
    ttl: i64,
    if_absent: bool,
) -> Option<bool> {
    let (namespace, key) = read_key(&mut caller, function, key)?;
    let ttl = or_fail(&mut caller, function, parse_ttl(ttl))?;
    let value = bytes(&mut caller, value, CACHE_VALUE_MAX_BYTES);
    let value = or_fail(&mut caller, function, value)?;
    let set = caches.set(&namespace, &key, value, ttl, if_absent);
    let result = slices::wait(&mut caller, set).await;
    or_fail(&mut caller, function, result)
}

/// Converts a TTL in seconds. `None` means no expiry.
fn parse_ttl(ttl: i64) -> Result<Option<Duration>, HostError> {
    match u64::try_from(ttl) {
        Ok(0) => Ok(None),
        Ok(seconds) if seconds <= CACHE_TTL_MAX_SECS => Ok(Some(Duration::from_secs(seconds))),
        _ => Err(HostError::invalid(format!(
            "the TTL must be 0 (no expiry) to {CACHE_TTL_MAX_SECS} seconds, not {ttl}"
        ))),
    }
}

async fn delete(mut caller: Caller<'_, Guest>, caches: Caches, key: Slice) -> HostResult<u32> {
    let Some((namespace, key)) = read_key(&mut caller, "cache_delete", key) else {
        return Ok(0);
    };
    let result = slices::wait(&mut caller, caches.delete(&namespace, &key)).await;
    Ok(or_fail(&mut caller, "cache_delete", result)
        .is_some()
        .into())
}

async fn increment(caller: Caller<'_, Guest>, caches: Caches, key: Slice) -> HostResult<i64> {
    add_to(caller, caches, "cache_incr", key, 1, 0).await
}

async fn add(caller: Caller<'_, Guest>, caches: Caches, key: Slice, by: i64) -> HostResult<i64> {
    add_to(caller, caches, "cache_incr_by", key, by, 0).await
}

async fn add_with_ttl(
    caller: Caller<'_, Guest>,
    caches: Caches,
    key: Slice,
    by: i64,
    ttl: i64,
) -> HostResult<i64> {
    add_to(caller, caches, "cache_incr_ttl", key, by, ttl).await
}

async fn add_to(
    mut caller: Caller<'_, Guest>,
    caches: Caches,
    function: &str,
    key: Slice,
    by: i64,
    ttl: i64,
) -> HostResult<i64> {
    let Some((namespace, key)) = read_key(&mut caller, function, key) else {
        return Ok(0);
    };
    let result = match parse_ttl(ttl) {
        Ok(ttl) => slices::wait(&mut caller, caches.add(&namespace, &key, by, ttl)).await,
        Err(error) => Err(error),
    };
    Ok(or_fail(&mut caller, function, result).unwrap_or(0))
}

#[async_trait]
impl CacheStore for Cache {
    async fn get(&self, namespace: &Namespace, key: &str) -> Result<Option<Bytes>, HostError> {
        let keys = [key.to_owned()];
        let mut lookup = Self::get(self, namespace, DEFAULT_MAP, &keys)
            .await
            .map_err(HostError::from)?;
        Ok(lookup.pop().flatten().map(as_bytes))
    }

    async fn set(
        &self,
        namespace: &Namespace,
        key: &str,
        value: Bytes,
        ttl: Option<Duration>,
        if_absent: bool,
    ) -> Result<bool, HostError> {
        let value = LiveValue::bytes(value);
        let put = self.put(namespace, DEFAULT_MAP, key, value, ttl, if_absent);
        match put.await {
            Ok(()) => Ok(true),
            Err(CacheError::Exists) => Ok(false),
            Err(error) => Err(error.into()),
        }
    }

    async fn delete(&self, namespace: &Namespace, key: &str) -> Result<(), HostError> {
        let deleted = Self::delete(self, namespace, DEFAULT_MAP, key).await;
        deleted.map(drop).map_err(HostError::from)
    }

    async fn add(
        &self,
        namespace: &Namespace,
        key: &str,
        by: i64,
        ttl: Option<Duration>,
    ) -> Result<i64, HostError> {
        let sum = Self::add(self, namespace, DEFAULT_MAP, key, by, ttl).await;
        sum.map_err(HostError::from)
    }
}

/// Serves the calls that the SDKs forward from native tests.
pub(crate) async fn call_natively(cache: &dyn CacheStore, call: NativeCall<'_>) -> NativeResult {
    let namespace = call.context.namespace();
    match (call.function, call.bytes, call.numbers) {
        ("cache_get", [key], []) => cache
            .get(namespace, native::text(key)?)
            .await
            .map(native::optional),
        ("cache_put" | "cache_put_if_absent", [key, value], [seconds]) => {
            let if_absent = call.function == "cache_put_if_absent";
            let key = native::text(key)?;
            let ttl = parse_ttl(*seconds)?;
            let set = cache.set(namespace, key, value.clone(), ttl, if_absent);
            Ok(native::number(if set.await? { 1 } else { 2 }))
        }
        ("cache_delete", [key], []) => cache
            .delete(namespace, native::text(key)?)
            .await
            .map(native::success),
        ("cache_incr_by", [key], [by]) => cache
            .add(namespace, native::text(key)?, *by, None)
            .await
            .map(native::number),
        ("cache_incr_ttl", [key], [by, seconds]) => cache
            .add(namespace, native::text(key)?, *by, parse_ttl(*seconds)?)
            .await
            .map(native::number),
        _ => Err(native::not_offered()),
    }
}
