//! Routes for the cache.

use orama_proto::api::cache::{
    CacheCleared, CacheDone, CacheEntry, CacheHealth, CacheIncrRequest, CacheKeyRequest, CacheKeys,
    CacheKeysRequest, CachePutRequest, CacheResults, CacheScanRequest,
};

use super::*;
use crate::gateway::api::Api;

#[rustfmt::skip]
pub(super) const ROUTES: &[Route] = &[
    on(GET, "/v1/cache/health", Public, Audit::Read, LimitClass::Exempt)
        .calls("CacheHealth", handler!(|_, _| Api::cache_health()))
        .link()
        .returns("Reports whether the cache is available.", &[(200, json::<CacheHealth>)]),
    on(POST, "/v1/cache/get", READ, Audit::Read, LimitClass::Standard)
        .calls("CacheGet", handler!(|api, call| api.cache_get(call).await))
        .takes(json::<CacheKeyRequest>)
        .returns("Returns a cache entry, or 404 if it does not exist.", &[(200, json::<CacheEntry>)]),
    on(POST, "/v1/cache/mget", READ, Audit::Read, LimitClass::Standard)
        .calls("CacheGetMany", handler!(|api, call| api.cache_get_many(call).await))
        .takes(json::<CacheKeysRequest>)
        .returns("Returns several cache entries. Missing keys are omitted.", &[(200, json::<CacheResults>)]),
    on(POST, "/v1/cache/put", Owner, APPLICATION, LimitClass::Standard)
        .calls("CachePut", handler!(|api, call| api.cache_put(call).await))
        .takes(json::<CachePutRequest>)
        .returns("Sets a cache entry.", &[(200, json::<CacheDone>)]),
    on(POST, "/v1/cache/delete", Owner, APPLICATION, LimitClass::Standard)
        .calls("CacheDelete", handler!(|api, call| api.cache_delete(call).await))
        .takes(json::<CacheKeyRequest>)
        .returns("Deletes a cache entry. Returns 404 if it does not exist.", &[(200, json::<CacheDone>)]),
    on(POST, "/v1/cache/incr", Owner, APPLICATION, LimitClass::Standard)
        .calls("CacheIncr", handler!(|api, call| api.cache_incr(call).await))
        .takes(json::<CacheIncrRequest>)
        .returns("Increments a counter. A missing key counts as 0.", &[(200, json::<CacheEntry>)]),
    on(POST, "/v1/cache/scan", READ, Audit::Read, LimitClass::Standard)
        .calls("CacheScan", handler!(|api, call| api.cache_scan(call).await))
        .takes(json::<CacheScanRequest>)
        .returns("Lists the keys of a cache map.", &[(200, json::<CacheKeys>)]),
    on(POST, "/v1/cache/clear", Owner, Audit::Sampled("cache.clear"), LimitClass::Standard)
        .calls("CacheClear", handler!(|api, call| api.cache_clear(call).await))
        .takes(json::<CacheScanRequest>)
        .returns("Deletes the entries whose keys match, or all entries of a map.", &[(200, json::<CacheCleared>)]),
];
