//! The cache as functions use it.

use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use orama_proto::Namespace;
use orama_proto::host_error::HostError;
use orama_proto::invocation::LogLevel;

use crate::cache::CacheStore;
use crate::runtime::tests::{Node, lines};

/// The cache of one namespace.
#[derive(Default)]
pub(crate) struct FakeCache(parking_lot::Mutex<std::collections::HashMap<String, Bytes>>);

#[async_trait]
impl CacheStore for FakeCache {
    async fn get(&self, namespace: &Namespace, key: &str) -> Result<Option<Bytes>, HostError> {
        assert_eq!(namespace.as_str(), "tenant");
        let value = self.0.lock().get(key).cloned();
        Ok(value)
    }

    async fn set(
        &self,
        _: &Namespace,
        key: &str,
        value: Bytes,
        ttl: Option<Duration>,
        if_absent: bool,
    ) -> Result<bool, HostError> {
        assert!(ttl.is_none_or(|ttl| ttl == Duration::from_secs(7)));
        let mut entries = self.0.lock();
        let should_set = !if_absent || !entries.contains_key(key);
        if should_set {
            entries.insert(key.into(), value);
        }
        Ok(should_set)
    }

    async fn add(
        &self,
        _: &Namespace,
        key: &str,
        by: i64,
        ttl: Option<Duration>,
    ) -> Result<i64, HostError> {
        assert!(ttl.is_none_or(|ttl| ttl == Duration::from_secs(7)));
        let mut entries = self.0.lock();
        let text = entries
            .get(key)
            .map(|value| String::from_utf8_lossy(value).into_owned());
        let sum = text
            .unwrap_or("0".into())
            .parse()
            .map(|value: i64| value + by);
        if let Ok(sum) = &sum {
            entries.insert(key.into(), sum.to_string().into());
        }
        sum.map_err(|_| HostError::invalid("no number"))
    }

    async fn delete(&self, _: &Namespace, _: &str) -> Result<(), HostError> {
        Err(HostError::unavailable("no cache here"))
    }
}

/// A module that makes calls on the key `k`, and writes the value that the cache has in the end.
fn guest(calls: &str) -> String {
    format!(
        r#"(module
  (import "env" "cache_get" (func $get (param i32 i32) (result i64)))
  (import "env" "cache_set" (func $set (param i32 i32 i32 i32 i64)))
  (import "env" "cache_put_if_absent" (func $new (param i32 i32 i32 i32 i64) (result i32)))
  (import "env" "cache_incr_ttl" (func $add_for (param i32 i32 i64 i64) (result i64)))
  (import "env" "cache_delete" (func $delete (param i32 i32) (result i32)))
  (import "env" "cache_incr" (func $incr (param i32 i32) (result i64)))
  (import "env" "cache_incr_by" (func $add (param i32 i32 i64) (result i64)))
  (import "wasi_snapshot_preview1" "fd_write" (func $write (param i32 i32 i32 i32) (result i32)))
  (memory (export "memory") 32) (data (i32.const 1024) "k41")
  (func (export "malloc") (param i32) (result i32) (i32.const 4096))
  (func (export "_start") (local $p i64)
    {calls}
    (local.set $p (call $get (i32.const 1024) (i32.const 1)))
    (i32.store (i32.const 0) (i32.wrap_i64 (i64.shr_u (local.get $p) (i64.const 32))))
    (i32.store (i32.const 4) (i32.wrap_i64 (local.get $p)))
    (drop (call $write (i32.const 1) (i32.const 0) (i32.const 1) (i32.const 8)))))"#
    )
}

/// A call of `cache_set` with this many bytes at 1025.
fn set(bytes: u32, ttl: i64) -> String {
    format!(
        "(call $set (i32.const 1024) (i32.const 1) (i32.const 1025) (i32.const {bytes}) (i64.const {ttl}))"
    )
}

#[tokio::test]
async fn guest_sets_increments_and_reads_cache_entries() {
    let incr = "(drop (call $incr (i32.const 1024) (i32.const 1)))";
    let add = "(drop (call $add (i32.const 1024) (i32.const 1) (i64.const -2)))";
    // The first call creates the entry, so the second returns 2, which is added.
    let new =
        "(call $new (i32.const 1024) (i32.const 1) (i32.const 1025) (i32.const 2) (i64.const 7))";
    let twice = format!(
        "(drop {new}) (drop (call $add_for (i32.const 1024) (i32.const 1) (i64.extend_i32_u {new}) (i64.const 7)))"
    );
    for (calls, expected) in [
        (String::new(), ""),
        (twice, "43"),
        (incr.to_owned(), "1"),
        (set(2, 0) + incr, "42"),
        (set(2, 7) + add, "39"),
    ] {
        let outcome = Node::new().run(&guest(&calls), b"").await;
        assert_eq!(outcome.result.as_ref().unwrap(), expected, "{calls}");
        assert!(outcome.logs.is_empty(), "{outcome:?}");
    }
}

#[tokio::test]
async fn cache_errors_are_logged_as_warnings() {
    for (calls, expected) in [
        (
            set(2, -1),
            "cache_set: the TTL must be 0 (no expiry) to 315360000 seconds, not -1",
        ),
        (set(2, 315_360_001), "not 315360001"),
        (
            set(1_048_577, 0),
            "cache_set: 1048577 bytes were given, the limit is 1048576",
        ),
        (
            "(drop (call $add_for (i32.const 1024) (i32.const 1) (i64.const 1) (i64.const -1)))"
                .into(),
            "cache_incr_ttl: the TTL must be 0 (no expiry) to",
        ),
        (
            "(drop (call $delete (i32.const 1024) (i32.const 1)))".into(),
            "cache_delete: no cache here",
        ),
    ] {
        let outcome = Node::new().run(&guest(&calls), b"").await;
        assert_eq!(outcome.result.as_ref().unwrap(), "", "{calls}");
        let warnings = lines(&outcome, LogLevel::Warn);
        assert!(
            warnings.len() == 1 && warnings[0].contains(expected),
            "{warnings:?}"
        );
    }
}
