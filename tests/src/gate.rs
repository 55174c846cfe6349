//! Keeps guests running, so that they hold their concurrency slots and memory, until the test releases them.
//!
//! A guest that sleeps for a fixed time would finish too early or too late on a slow machine. The gate is two counters
//! in the namespace's cache. A guest increments `arrived` to get a ticket, and waits until `released` reaches it.

use std::time::{Duration, Instant};

use reqwest::Method;
use serde_json::json;

use crate::PATIENCE;
use crate::{Deploy, Tenant, guests};

/// A function that waits at the gate and then returns `1`.
///
/// It first runs the WAT instructions in `work`. They may call `$read` (`fd_read`), and use the locals `$at` and `$end`
/// and the memory below address 16 or from 1024 up.
pub fn function(name: &str, work: &str) -> Deploy {
    let module = guests::wat(&format!(
        r#"(module
            (import "wasi_snapshot_preview1" "poll_oneoff" (func $poll (param i32 i32 i32 i32) (result i32)))
            (import "wasi_snapshot_preview1" "fd_read" (func $read (param i32 i32 i32 i32) (result i32)))
            (import "wasi_snapshot_preview1" "fd_write" (func $write (param i32 i32 i32 i32) (result i32)))
            (import "env" "cache_incr_by" (func $add (param i32 i32 i64) (result i64)))
            (memory (export "memory") 1)
            (data (i32.const 256) "1") (data (i32.const 272) "arrived") (data (i32.const 288) "released")
            (func (export "_start") (local $at i32) (local $end i32) (local $number i64)
                {work}
                (local.set $number (call $add (i32.const 272) (i32.const 7) (i64.const 1)))
                (if (i64.eqz (local.get $number)) (then unreachable))
                (i32.store (i32.const 80) (i32.const 1))
                (i64.store (i32.const 88) (i64.const 50000000))
                (loop $closed
                    (if (call $poll (i32.const 64) (i32.const 128) (i32.const 1) (i32.const 192)) (then unreachable))
                    (br_if $closed
                        (i64.lt_s (call $add (i32.const 288) (i32.const 8) (i64.const 0)) (local.get $number))))
                (i32.store (i32.const 0) (i32.const 256))
                (i32.store (i32.const 4) (i32.const 1))
                (drop (call $write (i32.const 1) (i32.const 0) (i32.const 1) (i32.const 8)))))"#
    ));
    Deploy::new(name, &module).timeout(120)
}

/// Returns when this many guests of the namespace wait at the gate.
pub async fn await_guests(tenant: &Tenant, count: i64) {
    let began = Instant::now();
    while waiting(tenant).await < count {
        assert!(began.elapsed() < PATIENCE, "fewer than {count} at the gate");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

/// Releases the guests that are waiting now. Guests that arrive later still wait.
pub async fn release(tenant: &Tenant) {
    add(tenant, "released", waiting(tenant).await).await;
}

/// How many guests of the namespace wait at the gate.
pub async fn waiting(tenant: &Tenant) -> i64 {
    add(tenant, "arrived", 0).await - add(tenant, "released", 0).await
}

async fn add(tenant: &Tenant, key: &str, by: i64) -> i64 {
    let body = json!({"dmap": "default", "key": key, "by": by});
    let reply = tenant.json(Method::POST, "/v1/cache/incr", &body).await;
    let sum = reply.expect(200).json()["value"].as_i64();
    sum.expect("the sum")
}
