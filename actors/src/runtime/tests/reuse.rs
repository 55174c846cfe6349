//! Reusable instances, where a test needs the clock or the limits of the runtime. The other rules are tested on real
//! nodes, in `tests/tests/functions/scripts/reuse.rs`.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::future::join_all;
use orama_proto::function::FunctionVersion;
use orama_proto::manifest::Manifest;

use super::{Node, version};
use crate::runtime::{Call, PreparedModule};

/// Outputs one byte: the number of its invocations, which it keeps on its stack.
const COUNTER: &str = r#"(module
    (import "wasi_snapshot_preview1" "fd_write" (func $write (param i32 i32 i32 i32) (result i32)))
    (import "env" "next_invocation" (func $next (param i32) (result i32)))
    (memory (export "memory") 1)
    (data (i32.const 0) "\10\00\00\00\01\00\00\00")
    (func (export "_start") (local $count i32)
        (loop $serve
            (i32.store (i32.const 16) (local.tee $count (i32.add (local.get $count) (i32.const 1))))
            (drop (call $write (i32.const 1) (i32.const 0) (i32.const 1) (i32.const 8)))
            (br_if $serve (call $next (i32.const 0))))))"#;

fn function(reuse: bool) -> Arc<FunctionVersion> {
    let manifest = format!("name: f\nsnapshot: false\nreuse: {reuse}");
    Arc::new(version(Manifest::parse(&manifest).unwrap().spec))
}

async fn count(node: &Node, module: &Arc<PreparedModule>, function: &Arc<FunctionVersion>) -> u8 {
    let call = Call {
        function: Arc::clone(function),
        ..node.call(b"")
    };
    node.runtime.run(module, call).await.result.unwrap()[0]
}

#[tokio::test]
async fn an_idle_instance_moves_between_threads_and_expires() {
    let node = Node::new();
    let module = node.prepare(COUNTER).await;
    let reused = function(true);
    let isolated = function(false);
    for expected in 1..=3 {
        assert_eq!(count(&node, &module, &reused).await, expected);
        assert_eq!(count(&node, &module, &isolated).await, 1);
    }
    let on_other_thread = || {
        let thread = tokio::runtime::Builder::new_current_thread()
            .enable_time()
            .build();
        thread.unwrap().block_on(count(&node, &module, &reused))
    };
    let counted = std::thread::scope(|scope| scope.spawn(on_other_thread).join());
    assert_eq!(counted.unwrap(), 4);

    for (seconds, expected) in [(30, 5), (60, 1)] {
        let later = Instant::now() + Duration::from_secs(seconds);
        node.runtime.inner.idle.sweep(later);
        assert_eq!(count(&node, &module, &reused).await, expected);
    }
}

#[tokio::test]
async fn most_instances_of_a_burst_expire_early() {
    // Each invocation sleeps for 20 ms, so that they overlap.
    let import = r#"(import "wasi_snapshot_preview1" "poll_oneoff"
        (func $poll (param i32 i32 i32 i32) (result i32))) (memory"#;
    let sleep = "(loop $serve
        (i32.store (i32.const 80) (i32.const 1))
        (i64.store (i32.const 88) (i64.const 20000000))
        (drop (call $poll (i32.const 64) (i32.const 128) (i32.const 1) (i32.const 160)))";
    let wat = COUNTER
        .replace("(memory", import)
        .replace("(loop $serve", sleep);
    let node = Node::new();
    let module = node.prepare(&wat).await;
    let reused = function(true);
    for (seconds, expected) in [(0, [1, 1, 1, 1]), (1, [2, 2, 2, 2]), (10, [3, 3, 1, 1])] {
        let later = Instant::now() + Duration::from_secs(seconds);
        node.runtime.inner.idle.sweep(later);
        let burst = (0..4).map(|_| count(&node, &module, &reused));
        assert_eq!(join_all(burst).await, expected);
    }
}

#[tokio::test]
async fn the_least_recently_used_instance_frees_its_slot() {
    // Half of these slots stay free.
    let node = Node::with(Arc::new(tempfile::tempdir().unwrap()), 4, 100);
    let module = node.prepare(COUNTER).await;
    let functions = [(); 3].map(|()| function(true));
    for (index, expected) in [(0, 1), (1, 1), (0, 2), (2, 1), (0, 3), (2, 2), (1, 1)] {
        assert_eq!(count(&node, &module, &functions[index]).await, expected);
    }
}

#[tokio::test]
async fn an_idle_instance_ends_when_its_module_is_unloaded() {
    let node = Node::with(Arc::new(tempfile::tempdir().unwrap()), 256, 1);
    let module = node.prepare(COUNTER).await;
    let reused = function(true);
    assert_eq!(count(&node, &module, &reused).await, 1);
    drop(module);
    node.prepare(&COUNTER.replace("\"memory\") 1", "\"memory\") 2"))
        .await;
    node.runtime.inner.idle.sweep(Instant::now());
    let module = node.prepare(COUNTER).await;
    assert_eq!(count(&node, &module, &reused).await, 1);
}
