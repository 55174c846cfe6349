//! The cache of a namespace.

use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use orama_actors::cache;
use orama_cluster::live::{LiveValue, SharedBytes};
use orama_proto::ApiError;
use orama_proto::api::cache::{
    CacheCleared, CacheDone, CacheEntry, CacheHealth, CacheIncrRequest, CacheKeyRequest, CacheKeys,
    CacheKeysRequest, CachePutRequest, CacheResults, CacheScanRequest,
};
use orama_proto::limits::{CACHE_VALUE_MAX_BYTES, JSON_BODY_MAX_BYTES};
use serde::de::DeserializeOwned;
use serde_json::value::{RawValue, to_raw_value};

use super::{Api, HttpResult};
use crate::gateway::json_body::parse_json;
use crate::gateway::pipeline::Call;
use crate::gateway::respond;

/// The size limit of a put body. JSON escaping may need six characters for each byte of a value.
const PUT_BODY_MAX_BYTES: usize = 6 * CACHE_VALUE_MAX_BYTES + JSON_BODY_MAX_BYTES;

impl Api {
    pub(super) fn cache_health() -> HttpResult {
        respond::ok(&CacheHealth {
            status: "ok".into(),
            service: "olric".into(),
        })
    }

    pub(super) async fn cache_get(&self, mut call: Call) -> HttpResult {
        let request: CacheKeyRequest = self.read_cache(&mut call, JSON_BODY_MAX_BYTES).await?;
        let namespace = call.namespace()?;
        let keys = [request.key];
        let found = self.platform.cache().get(&namespace, &request.dmap, &keys);
        let value = found.await.map_err(cache::api_error)?.pop().flatten();
        let [key] = keys;
        match value {
            Some(value) => respond::ok(&to_entry(key, value, Some(request.dmap))?),
            None => Err(missing(&key)),
        }
    }

    pub(super) async fn cache_get_many(&self, mut call: Call) -> HttpResult {
        let request: CacheKeysRequest = self.read_cache(&mut call, 4 * JSON_BODY_MAX_BYTES).await?;
        let namespace = call.namespace()?;
        let cache = self.platform.cache();
        let found = cache
            .get(&namespace, &request.dmap, &request.keys)
            .await
            .map_err(cache::api_error)?
            .into_iter();
        let pairs = request.keys.into_iter().zip(found);
        let results = pairs.filter_map(|(key, value)| Some(to_entry(key, value?, None)));
        respond::ok(&CacheResults {
            results: results.collect::<Result<_, _>>()?,
            dmap: request.dmap,
        })
    }

    pub(super) async fn cache_put(&self, mut call: Call) -> HttpResult {
        let request: CachePutRequest = self.read_cache(&mut call, PUT_BODY_MAX_BYTES).await?;
        let namespace = call.namespace()?;
        let value = parse_value(&request.value)?;
        let ttl = parse_ttl(request.ttl.as_deref())?;
        let cache = self.platform.cache();
        let map = &request.dmap;
        let key = &request.key;
        let put = cache.put(&namespace, map, key, value, ttl, request.if_absent);
        put.await.map_err(cache::api_error)?;
        done(request.key, request.dmap)
    }

    pub(super) async fn cache_delete(&self, mut call: Call) -> HttpResult {
        let request: CacheKeyRequest = self.read_cache(&mut call, JSON_BODY_MAX_BYTES).await?;
        let namespace = call.namespace()?;
        let cache = self.platform.cache();
        let deleted = cache.delete(&namespace, &request.dmap, &request.key).await;
        if deleted.map_err(cache::api_error)? {
            done(request.key, request.dmap)
        } else {
            Err(missing(&request.key))
        }
    }

    pub(super) async fn cache_incr(&self, mut call: Call) -> HttpResult {
        let request: CacheIncrRequest = self.read_cache(&mut call, JSON_BODY_MAX_BYTES).await?;
        let namespace = call.namespace()?;
        let ttl = parse_ttl(request.ttl.as_deref())?;
        let cache = self.platform.cache();
        let sum = cache
            .add(&namespace, &request.dmap, &request.key, request.by, ttl)
            .await
            .map_err(cache::api_error)?;
        let sum = LiveValue::Number(sum);
        respond::ok(&to_entry(request.key, sum, Some(request.dmap))?)
    }

    pub(super) async fn cache_scan(&self, mut call: Call) -> HttpResult {
        let request: CacheScanRequest = self.read_cache(&mut call, JSON_BODY_MAX_BYTES).await?;
        let namespace = call.namespace()?;
        let expression = request.expression.as_deref();
        let cache = self.platform.cache();
        let found = cache
            .scan(&namespace, &request.dmap, expression)
            .await
            .map_err(cache::api_error)?;
        respond::ok(&CacheKeys {
            count: found.keys.len(),
            keys: found.keys,
            truncated: found.truncated,
            dmap: request.dmap,
        })
    }

    pub(super) async fn cache_clear(&self, mut call: Call) -> HttpResult {
        let request: CacheScanRequest = self.read_cache(&mut call, JSON_BODY_MAX_BYTES).await?;
        let namespace = call.namespace()?;
        let expression = request.expression.as_deref();
        let cache = self.platform.cache();
        super::audited::name_resource(&request.dmap);
        let cleared = cache
            .clear(&namespace, &request.dmap, expression)
            .await
            .map_err(cache::api_error)?;
        respond::ok(&CacheCleared {
            status: "ok".into(),
            deleted: cleared.deleted,
            truncated: cleared.truncated,
            dmap: request.dmap,
        })
    }

    async fn read_cache<T: DeserializeOwned>(
        &self,
        call: &mut Call,
        limit: usize,
    ) -> Result<T, ApiError> {
        let (body, _share) = self.counted_body(call, limit).await?;
        parse_json("cache", &body)
    }
}

fn done(key: String, dmap: String) -> HttpResult {
    respond::ok(&CacheDone {
        status: "ok".into(),
        key,
        dmap,
    })
}

fn missing(key: &str) -> ApiError {
    ApiError::not_found(format!("Key not found: {key:?}"))
}

/// Converts JSON to a stored value. Strings lose their quotes, so that functions read the same bytes.
fn parse_value(json: &RawValue) -> Result<LiveValue, ApiError> {
    let text = json.get();
    if text == "null" {
        return Err(ApiError::validation(
            "value: null cannot be stored; delete the key instead",
        ));
    }
    if text.starts_with('"') {
        let text: String = serde_json::from_str(text)
            .map_err(|error| ApiError::validation(format!("value: {error}")))?;
        return Ok(LiveValue::bytes(text));
    }
    Ok(match text.parse() {
        Ok(number) => LiveValue::Number(number),
        Err(_) => LiveValue::Json(SharedBytes(text.to_owned().into())),
    })
}

/// An entry for the response.
fn to_entry(key: String, value: LiveValue, dmap: Option<String>) -> Result<CacheEntry, ApiError> {
    let mut value_base64 = None;
    let value = match &value {
        LiveValue::Number(number) => to_raw_value(number),
        LiveValue::Json(json) => RawValue::from_string(String::from_utf8_lossy(&json.0).into()),
        LiveValue::Bytes(bytes) => match std::str::from_utf8(&bytes.0) {
            Ok(text) => to_raw_value(text),
            Err(_) => {
                value_base64 = Some(STANDARD.encode(&bytes.0));
                to_raw_value(&())
            }
        },
    };
    let value = value.map_err(|error| {
        tracing::error!(%error, "a cached value is not valid JSON");
        ApiError::new(orama_proto::ErrorCode::Internal, "the value is damaged")
    })?;
    Ok(CacheEntry {
        key,
        value,
        value_base64,
        dmap,
    })
}

/// The TTL that `ttl` specifies; `None` means no expiry.
fn parse_ttl(ttl: Option<&str>) -> Result<Option<Duration>, ApiError> {
    match ttl.map(str::trim) {
        None | Some("") => Ok(None),
        Some(text) => parse_ttl_text(text),
    }
}

/// Parses a Go duration, such as `300ms` or `1h30m`; 0 means no expiry.
fn parse_ttl_text(text: &str) -> Result<Option<Duration>, ApiError> {
    let invalid = || {
        let text = format!("ttl: {text:?} is not a duration such as 300ms, 30s, 5m or 1h30m");
        ApiError::validation(text)
    };
    let time = orama_proto::quantities::parse_duration_with_unit(text).ok_or_else(invalid)?;
    Ok((!time.is_zero()).then_some(time))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_values_round_trip() {
        for json in [
            "1",
            "-9223372036854775808",
            "18446744073709551616",
            "1.10",
            "true",
            "\"42\"",
            "\"\"",
            r#""\u0000ü""#,
            "[1, 2]",
            "{\"a\": null}",
        ] {
            let raw = RawValue::from_string(json.into()).unwrap();
            let entry = to_entry("k".into(), parse_value(&raw).unwrap(), None).unwrap();
            let value = |json: &str| serde_json::from_str::<serde_json::Value>(json).unwrap();
            assert_eq!(value(entry.value.get()), value(json), "{json}");
        }
        let null = RawValue::from_string("null".into()).unwrap();
        assert!(parse_value(&null).is_err());
        let bytes = to_entry("k".into(), LiveValue::bytes(vec![0xff]), None).unwrap();
        assert_eq!(
            (bytes.value.get(), bytes.value_base64.as_deref()),
            ("null", Some("/w=="))
        );
    }

    #[test]
    fn ttl_accepts_go_durations() {
        let secs = |text: &str| parse_ttl_text(text).map(|time| time.map(|t| t.as_secs_f64()));
        for (text, expected) in [
            ("2s", Some(2.0)),
            ("1h30m", Some(5_400.0)),
            ("1.5s", Some(1.5)),
            ("7d", Some(604_800.0)),
            ("300ms", Some(0.3)),
            ("0", None),
            ("0s", None),
        ] {
            assert_eq!(secs(text).unwrap(), expected, "{text}");
        }
        for text in [
            "5",
            "-5s",
            "s",
            "1 h",
            "1e9h",
            "..s",
            "9999999999999999999999999h",
        ] {
            assert!(secs(text).is_err(), "{text}");
        }
    }
}
