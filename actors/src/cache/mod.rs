//! A namespace's cache: named maps whose entries are held in the cluster's memory.
//!
//! This module checks limits and keys. `orama_cluster::live` places and replicates the entries.

mod errors;
pub(crate) mod host;
mod metrics;
pub(crate) mod responses;

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures::{StreamExt as _, stream};
use orama_cluster::live::{Change, ChangeResult, LiveMap, LiveValue, MapKind};
use orama_cluster::{LiveError, LiveState};
use orama_proto::Namespace;
use orama_proto::limits::{
    CACHE_KEY_MAX_BYTES, CACHE_KEYS_MAX, CACHE_MAP_MAX_BYTES, CACHE_SCAN_MAX, CACHE_TTL_MAX_SECS,
    CACHE_VALUE_MAX_BYTES, SQL_WRITE_MAX_SECS,
};
use orama_proto::sql::SqlError;
use prometheus::Registry;
use regex::{Regex, RegexBuilder};

pub use errors::api_error;
pub use host::CacheStore;

use crate::database::Sql;
use crate::metadata::Metadata;
use metrics::Metrics;

/// The map for functions, and for requests that name no map.
pub const DEFAULT_MAP: &str = "default";
/// The timeout of one call, which waits for a new leader as long as SQL does.
const CALL_TIMEOUT: Duration = Duration::from_secs(SQL_WRITE_MAX_SECS);
/// The number of concurrent deletions in [`Cache::clear`].
const CONCURRENT_DELETIONS: usize = 256;
/// The memory for a compiled regular expression, which also bounds the time that a match takes.
const REGEX_MAX_BYTES: usize = 256 << 10;

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CacheError {
    /// A key, value or name exceeds its size limit.
    #[error("{what} has {bytes} bytes, the limit is {limit}")]
    TooLarge {
        what: &'static str,
        bytes: usize,
        limit: usize,
    },
    /// The request is not valid.
    #[error("{0}")]
    Invalid(String),
    /// The key exists, and `if_absent` was set.
    #[error("the key exists already")]
    Exists,
    /// The value is not a number, so it cannot be incremented.
    #[error("the value of this key is not a whole number")]
    NoNumber,
    /// The sum would overflow.
    #[error("the sum would not fit into 64 bits; the value stays as it is")]
    Overflow,
    /// The cluster could not read or change the entry.
    #[error(transparent)]
    Live(#[from] LiveError),
    /// The namespace could not be looked up.
    #[error("{0}")]
    Namespace(SqlError),
}

/// Keys of a map, in order.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ScanResult {
    /// The keys that fit into the response.
    pub keys: Vec<String>,
    /// Whether there are more keys.
    pub truncated: bool,
}

/// The result of [`Cache::clear`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ClearResult {
    /// How many entries it removed.
    pub deleted: usize,
    /// Whether there are more to remove.
    pub truncated: bool,
}

/// The caches of the namespaces. Cheap to clone.
#[derive(Clone)]
pub struct Cache(Arc<Inner>);

struct Inner {
    live: LiveState,
    sql: Sql,
    meta: Metadata,
    metrics: Metrics,
}

impl Cache {
    pub(crate) fn new(
        live: LiveState,
        sql: Sql,
        meta: Metadata,
        registry: &Registry,
    ) -> Result<Self, prometheus::Error> {
        let metrics = Metrics::register(registry)?;
        Ok(Self(Arc::new(Inner {
            live,
            sql,
            meta,
            metrics,
        })))
    }

    async fn map(
        &self,
        namespace: &Namespace,
        name: &str,
        deadline: Instant,
    ) -> Result<LiveMap, CacheError> {
        if name.is_empty() {
            return Err(CacheError::Invalid("the map has no name".into()));
        }
        check_size("the map's name", name.len(), CACHE_MAP_MAX_BYTES)?;
        if name.contains(char::is_control) {
            let text = "the map's name has a control character";
            return Err(CacheError::Invalid(text.into()));
        }
        let lookup = self.0.sql.database(namespace, deadline).await;
        let database = lookup.map_err(CacheError::Namespace)?;
        Ok(LiveMap::new(&database, MapKind::Cache, name))
    }

    /// Reads entries; a missing one is `None`.
    pub async fn get(
        &self,
        namespace: &Namespace,
        map: &str,
        keys: &[String],
    ) -> Result<Vec<Option<LiveValue>>, CacheError> {
        let deadline = Instant::now() + CALL_TIMEOUT;
        if keys.len() > CACHE_KEYS_MAX {
            let text = format!("at most {CACHE_KEYS_MAX} keys can be asked for at once");
            return Err(CacheError::Invalid(text));
        }
        let map = self.map(namespace, map, deadline).await?;
        let keys: Result<Vec<_>, _> = keys
            .iter()
            .map(|key| check_key(key).map(|()| map.key(key)))
            .collect();
        let values = self.0.live.get(keys?, deadline).await?;
        self.0.metrics.read(&values);
        Ok(values)
    }

    /// Sets an entry with an optional TTL. With `if_absent`, an existing entry is kept, and the error is
    /// [`CacheError::Exists`].
    pub async fn put(
        &self,
        namespace: &Namespace,
        map: &str,
        key: &str,
        value: LiveValue,
        ttl: Option<Duration>,
        if_absent: bool,
    ) -> Result<(), CacheError> {
        check_key(key)?;
        let bytes = match &value {
            LiveValue::Bytes(value) | LiveValue::Json(value) => value.0.len(),
            LiveValue::Number(_) => 0,
        };
        check_size("the value", bytes, CACHE_VALUE_MAX_BYTES)?;
        check_ttl(ttl)?;
        let deadline = Instant::now() + CALL_TIMEOUT;
        let key = self.map(namespace, map, deadline).await?.key(key);
        let put = if if_absent {
            Change::PutIfAbsent { key, value, ttl }
        } else {
            Change::Put { key, value, ttl }
        };
        match self.change(put, deadline).await? {
            ChangeResult::Exists => Err(CacheError::Exists),
            _ => Ok(()),
        }
    }

    /// Removes an entry. Returns whether it existed.
    pub async fn delete(
        &self,
        namespace: &Namespace,
        map: &str,
        key: &str,
    ) -> Result<bool, CacheError> {
        check_key(key)?;
        let deadline = Instant::now() + CALL_TIMEOUT;
        let key = self.map(namespace, map, deadline).await?.key(key);
        let removed = self.change(Change::Remove(key), deadline).await?;
        Ok(removed == ChangeResult::Removed(true))
    }

    /// Removes the entries whose keys match an unanchored regex, up to the key limit of [`Self::scan`].
    ///
    /// # Errors
    /// Some entries may already be removed. It is safe to retry.
    pub async fn clear(
        &self,
        namespace: &Namespace,
        map: &str,
        expression: Option<&str>,
    ) -> Result<ClearResult, CacheError> {
        let ScanResult { keys, truncated } = self.scan(namespace, map, expression).await?;
        let deletions = keys.iter().map(|key| self.delete(namespace, map, key));
        let mut deletions = stream::iter(deletions).buffer_unordered(CONCURRENT_DELETIONS);
        let mut deleted = 0;
        while let Some(existed) = deletions.next().await {
            deleted += usize::from(existed?);
        }
        Ok(ClearResult { deleted, truncated })
    }

    /// Increments a counter and returns the new value. A missing entry counts as 0, and is created with the TTL.
    pub async fn add(
        &self,
        namespace: &Namespace,
        map: &str,
        key: &str,
        by: i64,
        ttl: Option<Duration>,
    ) -> Result<i64, CacheError> {
        check_key(key)?;
        check_ttl(ttl)?;
        let deadline = Instant::now() + CALL_TIMEOUT;
        let key = self.map(namespace, map, deadline).await?.key(key);
        let add = match ttl {
            Some(ttl) => Change::AddWithTtl { key, by, ttl },
            None => Change::Add { key, by },
        };
        match self.change(add, deadline).await? {
            ChangeResult::Number(sum) => Ok(sum),
            ChangeResult::NotANumber => Err(CacheError::NoNumber),
            ChangeResult::Overflow => Err(CacheError::Overflow),
            ChangeResult::Put
            | ChangeResult::Removed(_)
            | ChangeResult::OutOfMemory
            | ChangeResult::Exists => Err(LiveError::Unknown.into()),
        }
    }

    async fn change(&self, change: Change, deadline: Instant) -> Result<ChangeResult, CacheError> {
        let changed = self.0.live.change(change, deadline).await;
        self.0.metrics.changed(changed.is_ok());
        Ok(changed?)
    }

    /// Lists a map's keys that match an unanchored regex.
    pub async fn scan(
        &self,
        namespace: &Namespace,
        map: &str,
        expression: Option<&str>,
    ) -> Result<ScanResult, CacheError> {
        let expression = expression.map(compile_regex).transpose()?;
        let deadline = Instant::now() + CALL_TIMEOUT;
        let map = self.map(namespace, map, deadline).await?;
        let mut keys = Vec::new();
        let mut truncated = false;
        let lookup = self.0.live.names(&map, deadline, |names| {
            let is_match = |name: &String| expression.as_ref().is_none_or(|e| e.is_match(name));
            let last = names.last().cloned();
            keys.extend(names.into_iter().filter(is_match));
            keys.sort_unstable();
            if keys.len() > CACHE_SCAN_MAX {
                truncated = true;
                keys.truncate(CACHE_SCAN_MAX);
            }
            // The group's remaining keys sort after `last`, so they would be truncated too.
            !truncated || last < keys.last().cloned()
        });
        lookup.await?;
        Ok(ScanResult { keys, truncated })
    }
}

fn check_key(key: &str) -> Result<(), CacheError> {
    if key.is_empty() {
        Err(CacheError::Invalid("the key is empty".into()))
    } else {
        check_size("the key", key.len(), CACHE_KEY_MAX_BYTES)
    }
}

fn check_size(what: &'static str, bytes: usize, limit: usize) -> Result<(), CacheError> {
    if bytes > limit {
        Err(CacheError::TooLarge { what, bytes, limit })
    } else {
        Ok(())
    }
}

fn check_ttl(ttl: Option<Duration>) -> Result<(), CacheError> {
    if ttl.is_some_and(|ttl| ttl > Duration::from_secs(CACHE_TTL_MAX_SECS)) {
        let text = "the TTL is at most ten years; an entry without a TTL never expires";
        Err(CacheError::Invalid(text.into()))
    } else {
        Ok(())
    }
}

fn compile_regex(expression: &str) -> Result<Regex, CacheError> {
    check_size("the expression", expression.len(), CACHE_KEY_MAX_BYTES)?;
    let regex = RegexBuilder::new(expression)
        .size_limit(REGEX_MAX_BYTES)
        .build();
    regex.map_err(|error| CacheError::Invalid(format!("this expression cannot be used: {error}")))
}

/// A value as functions read it: numbers and other JSON become text.
pub fn as_bytes(value: LiveValue) -> Bytes {
    match value {
        LiveValue::Number(number) => number.to_string().into(),
        LiveValue::Bytes(bytes) | LiveValue::Json(bytes) => bytes.0,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pathological_regexes_are_rejected_or_run_in_linear_time() {
        for (expression, is_accepted) in [
            ("^user-", true),
            ("(a*)*b", true),
            ("((a{100}){100}){100}", false),
            ("(", false),
        ] {
            let regex = compile_regex(expression);
            assert_eq!(regex.is_ok(), is_accepted, "{expression}: {regex:?}");
        }
        let text = "a".repeat(1_000);
        assert!(!compile_regex("(a*)*b").unwrap().is_match(&text));
    }

    #[test]
    fn empty_and_oversized_keys_are_rejected() {
        assert_eq!(
            check_key(""),
            Err(CacheError::Invalid("the key is empty".into()))
        );
        let long = "k".repeat(CACHE_KEY_MAX_BYTES + 1);
        let error = check_key(&long).unwrap_err().to_string();
        assert_eq!(error, "the key has 1025 bytes, the limit is 1024");
        assert_eq!(check_key(&long[1..]), Ok(()));
    }
}
