//! Snapshots of small guests. Snapshots of Go programs are tested with whole nodes, in `tests/`.

use super::*;
use crate::runtime::Start;

/// A reactor that counts for a while during its initialisation and returns the result. `end` comes after that.
fn counter(from: u32, end: &str, more: &str) -> String {
    format!(
        r#"(module
  (import "wasi_snapshot_preview1" "clock_time_get" (func $clock (param i32 i64 i32) (result i32)))
  (import "wasi_snapshot_preview1" "random_get" (func $random (param i32 i32) (result i32)))
  (import "env" "log_info" (func $log (param i32 i32)))
  (memory (export "memory") 1)
  (table $table 2 funcref)
  (global $count (mut i64) (i64.const {from}))
  (func $nothing)
  (elem declare func $nothing)
  (func (export "_initialize")
    (loop $again
      (global.set $count (i64.add (global.get $count) (i64.const 1)))
      (br_if $again (i64.lt_u (global.get $count) (i64.const 1000000))))
    (i64.store (i32.const 8) (global.get $count))
    {end})
  (func (export "handle") (param i32 i32) (result i64)
    ;; A byte that another instance must not see.
    (i32.store8 (i32.const 0) (i32.add (i32.load8_u (i32.const 0)) (i32.const 0x30)))
    (i64.store (i32.const 1) (i64.add (i64.load (i32.const 8)) (i64.const 0x3131313131000000)))
    (i64.const 0x100000000))
  {more})"#
    )
}

/// Creates the snapshot that a function's first call requests. Returns how the function starts afterwards.
async fn create_snapshot(node: &Node, wat: &str) -> (Arc<PreparedModule>, Start) {
    let wasm = Bytes::from(wat::parse_str(wat).unwrap());
    let module = node.prepare(wat).await;
    let mut requests = node.runtime.snapshot_requests().unwrap();
    node.runtime
        .run(&module, node.call(b""))
        .await
        .result
        .unwrap();
    let program = module.program(&requests.try_recv().unwrap().function);
    let start = node
        .runtime
        .take_snapshot(&module, &program, async { Ok(wasm) })
        .await;
    (module, start)
}

#[tokio::test]
async fn reactor_snapshot_starts_after_initialization() {
    let node = Node::new();
    let (module, start) = create_snapshot(&node, &counter(0, "", "")).await;
    let Start::Snapshot(snapshot, _) = start else {
        panic!("{start:?}");
    };
    assert!(snapshot.resumed.is_some());
    // Each call has a memory of its own.
    for _ in 0..3 {
        let outcome = node.runtime.run(&module, node.call(b"")).await;
        assert_eq!(outcome.result.unwrap(), "0");
        assert_eq!(outcome.memory_peak, 64 * 1024);
    }
    // A version whose memory limit is below the snapshot's size starts from the beginning.
    let mut function = (*node.call(b"").function).clone();
    let snapshot = |function: &FunctionVersion| {
        node.runtime
            .snapshot_for(&module, &Arc::new(function.clone()))
    };
    assert!(snapshot(&function).is_some());
    function.spec.memory_limit_mb = 0;
    assert!(snapshot(&function).is_none());
}

#[tokio::test]
async fn unsupported_guests_run_without_a_snapshot() {
    for (end, more, expected) in [
        (
            "(call $log (i32.const 0) (i32.const 1))",
            "",
            "calls a host function",
        ),
        (
            "(drop (call $clock (i32.const 0) (i64.const 0) (i32.const 16)))",
            "",
            "calls a host function",
        ),
        (
            "(drop (call $random (i32.const 16) (i32.const 8)))",
            "",
            "calls a host function",
        ),
        (
            "(table.set $table (i32.const 0) (ref.func $nothing))",
            "",
            "table",
        ),
        (
            "(memory.init $apart (i32.const 64) (i32.const 0) (i32.const 1))",
            r#"(data $apart "x")"#,
            "passive data segments",
        ),
        (
            "(drop (memory.grow (i32.const 300))) (i32.store (i32.const 0x1100000) (i32.const 1))",
            "",
            "18 MiB of memory",
        ),
    ] {
        let node = Node::new();
        let (module, start) = create_snapshot(&node, &counter(0, end, more)).await;
        let Start::Unsupported(reason) = start else {
            panic!("{end} has a snapshot");
        };
        assert!(reason.contains(expected), "{end}: {reason}");
        let outcome = node.runtime.run(&module, node.call(b"")).await;
        assert_eq!(outcome.result.unwrap(), "0");
    }
}

#[tokio::test]
async fn transient_snapshot_failure_is_retried() {
    let node = Node::new();
    let module = node.prepare(&counter(0, "", "")).await;
    let function = node.call(b"").function;
    let program = module.program(&function);
    let missing_blob = async { Err("nobody has it".into()) };
    let start = node
        .runtime
        .take_snapshot(&module, &program, missing_blob)
        .await;
    assert!(matches!(start, Start::Plain(_)), "{start:?}");
    let mut requests = node.runtime.snapshot_requests().unwrap();
    let mut calls = 0;
    while requests.try_recv().is_err() {
        node.runtime.snapshot_for(&module, &function);
        calls += 1;
    }
    assert_eq!(calls, 100_000);
}

/// A command that computes inside every construct that resuming must handle. It then outputs its input and the result.
const NESTED: &str = r#"(module
  (import "wasi_snapshot_preview1" "fd_read" (func $read (param i32 i32 i32 i32) (result i32)))
  (import "wasi_snapshot_preview1" "fd_write" (func $write (param i32 i32 i32 i32) (result i32)))
  (type $inner (func (param i32 i64 f64) (result i64 i32)))
  (memory (export "memory") 1)
  (table funcref (elem $deep))
  (global $work (mut i32) (i32.const 0))
  (func $busy
    (loop $again
      (global.set $work (i32.add (global.get $work) (i32.const 1)))
      (br_if $again (i32.lt_u (global.get $work) (i32.const 1000000)))))
  ;; Reads in the second round of a loop, in the second arm of a condition, with operands waiting at each level.
  (func $deep (type $inner) (local $round i32)
    i64.const 40
    block $out (result i64)
      loop $next (result i64)
        (local.set $round (i32.add (local.get $round) (i32.const 1)))
        local.get 1
        (i32.lt_u (local.get $round) (i32.const 2))
        if (result i64)
          i64.const 100
        else
          call $busy
          (i64.extend_i32_u (call $read (i32.const 0) (i32.const 64) (i32.const 1) (i32.const 72)))
        end
        i64.add
        (br_if $out (i32.ge_u (local.get $round) (i32.const 3)))
        drop
        br $next
      end
    end
    i64.add
    (i32.trunc_f64_u (local.get 2)))
  (func (export "_start") (local $sum i32)
    (i32.store (i32.const 64) (i32.const 128))
    (i32.store (i32.const 68) (i32.const 8))
    i32.const 7
    (call_indirect (type $inner) (i32.const 1) (i64.const 2) (f64.const 3.5) (i32.const 0))
    local.set $sum
    i32.wrap_i64
    i32.add
    (local.set $sum (i32.add (local.get $sum)))
    (i32.store8 (i32.const 136) (local.get $sum))
    (i32.store (i32.const 68) (i32.const 9))
    (drop (call $write (i32.const 1) (i32.const 64) (i32.const 1) (i32.const 72)))))"#;

#[tokio::test]
async fn command_resumes_inside_nested_calls() {
    let node = Node::new();
    let (module, start) = create_snapshot(&node, NESTED).await;
    assert!(matches!(start, Start::Snapshot(..)), "{start:?}");
    for input in [&b"12345678"[..], b"abcdefgh"] {
        let outcome = node.runtime.run(&module, node.call(input)).await;
        let output = outcome.result.unwrap();
        // `$deep` contributes 40 + 2 and 3, and its caller 7.
        assert_eq!((&output[..8], output[8]), (input, 52));
    }
}
