//! Modules are compiled only once, and stay loaded within limits.

use std::collections::HashSet;
use std::fs;
use std::path::PathBuf;

use super::*;
use crate::runtime::{ModuleError, Start};

const COMPILED: &str = "orama_runtime_compilations_total";
const HITS: &str = "orama_runtime_cache_hits_total";
const DAMAGED: &str = "orama_runtime_cache_damaged_total";
const EVICTED: &str = "orama_runtime_modules_evicted_total";
const LOADED: &str = "orama_runtime_modules_loaded";
const BYTES: &str = "orama_runtime_module_memory_bytes";
const FILES: &str = "orama_runtime_module_files";

fn echo() -> (ContentId, Bytes) {
    let wasm = Bytes::from(wat::parse_str(ECHO).unwrap());
    (ContentId::of(&wasm), wasm)
}

/// A script with the smallest possible engine.
fn script(source: &str) -> String {
    format!(
        r#"(module (import "env" "memory" (memory 1))
            (func (export "orama_alloc") (param i32) (result i32) (i32.const 8))
            (func (export "orama_load") (param i32 i32) (result i32) (i32.const 0))
            (func (export "_start"))
            (@custom "orama.script" "{source}"))"#
    )
}

pub(super) fn id_of(wat: &str) -> ContentId {
    ContentId::of(&wat::parse_str(wat).unwrap())
}

fn files(node: &Node, extension: &str) -> Vec<PathBuf> {
    let compiled = node.dir.path().join("compiled");
    let engine = fs::read_dir(compiled).unwrap().next().unwrap().unwrap();
    fs::read_dir(engine.path())
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .filter(|path| path.extension().is_some_and(|e| e == extension))
        .collect()
}

#[tokio::test]
async fn neither_a_second_deploy_nor_a_restart_compiles_again() {
    let node = Node::new();
    let (cid, wasm) = echo();
    assert!(node.runtime.loaded(&cid).is_none());
    assert!(node.runtime.load(cid).await.unwrap().is_none());
    let deploys = (0..20).map(|_| node.runtime.prepare(cid, wasm.clone()));
    for module in futures::future::join_all(deploys).await {
        module.unwrap();
    }
    assert_eq!(node.counter(COMPILED), 1);
    assert!(node.runtime.loaded(&cid).is_some());

    let node = node.restart();
    assert!(node.runtime.loaded(&cid).is_none());
    let module = node.runtime.load(cid).await.unwrap().unwrap();
    node.runtime.prepare(cid, wasm.clone()).await.unwrap();
    assert_eq!(
        node.runtime
            .run(&module, node.call(b"x"))
            .await
            .result
            .unwrap(),
        "x"
    );
    assert_eq!((node.counter(COMPILED), node.counter(HITS)), (0, 1));

    let node = node.restart();
    node.runtime.prepare(cid, wasm).await.unwrap();
    assert_eq!((node.counter(COMPILED), node.counter(HITS)), (0, 1));
}

#[tokio::test]
async fn damaged_files_are_compiled_again() {
    let mut node = Node::new();
    let (cid, wasm) = echo();
    for (extension, damage) in [
        ("cwasm", (|bytes| bytes[2000] ^= 1) as fn(&mut Vec<u8>)),
        ("cwasm", |bytes| bytes.truncate(5000)),
        ("cwasm", Vec::clear),
        ("check", |bytes| bytes[3] ^= 1),
        ("check", Vec::clear),
    ] {
        node.runtime.prepare(cid, wasm.clone()).await.unwrap();
        let dir = node.dir.clone();
        let path = files(&node, extension).remove(0);
        drop(node);
        let mut bytes = fs::read(&path).unwrap();
        damage(&mut bytes);
        fs::write(&path, bytes).unwrap();
        node = Node::with(dir, 16, 16);
        assert!(node.runtime.load(cid).await.unwrap().is_none());
        assert_eq!(node.counter(DAMAGED), 1);
        let module = node.runtime.prepare(cid, wasm.clone()).await.unwrap();
        assert_eq!(node.counter(COMPILED), 1);
        assert_eq!(
            node.runtime
                .run(&module, node.call(b"x"))
                .await
                .result
                .unwrap(),
            "x"
        );
    }
    // An interrupted write does not count as corruption.
    let dir = node.dir.clone();
    fs::remove_file(files(&node, "check").remove(0)).unwrap();
    let leftover = files(&node, "cwasm").remove(0).with_extension("cwasm.tmp");
    fs::write(&leftover, b"half").unwrap();
    drop(node);
    let node = Node::with(dir, 16, 16);
    assert!(!leftover.exists());
    assert!(node.runtime.load(cid).await.unwrap().is_none());
    assert_eq!(node.counter(DAMAGED), 0);
    assert!(files(&node, "cwasm").is_empty());
}

#[tokio::test]
async fn other_engines_directories_are_removed() {
    let node = Node::new();
    let (cid, wasm) = echo();
    node.runtime.prepare(cid, wasm).await.unwrap();
    let compiled = node.dir.path().join("compiled");
    let old = compiled.join("0123456789abcdef0123456789abcdef");
    let foreign = compiled.join("notes");
    fs::create_dir(&old).unwrap();
    fs::create_dir(&foreign).unwrap();
    let node = node.restart();
    assert!(!old.exists() && foreign.exists());
    assert!(node.runtime.load(cid).await.unwrap().is_some());
}

#[tokio::test]
async fn loaded_modules_are_bounded_and_sweep_keeps_listed_ones() {
    let node = Node::with(Arc::new(tempfile::tempdir().unwrap()), 16, 2);
    let mut cids = Vec::new();
    for i in 0..3 {
        let wat = format!(
            r#"(module (memory (export "memory") 1) (func (export "_start") (drop (i32.const {i}))))"#
        );
        let wasm = Bytes::from(wat::parse_str(wat).unwrap());
        let cid = ContentId::of(&wasm);
        node.runtime.prepare(cid, wasm).await.unwrap();
        cids.push(cid);
        // Advances the runtime's clock, so that the next module is more recently used.
        node.run(&sleeper(5), b"").await;
        if i == 1 {
            break;
        }
    }
    // The sleeper is one of the two loaded modules.
    let loaded = cids
        .iter()
        .filter(|cid| node.runtime.loaded(cid).is_some())
        .count();
    assert!(loaded <= 1, "{loaded}");
    assert!(node.counter(EVICTED) >= 1);
    for cid in &cids {
        assert!(node.runtime.load(*cid).await.unwrap().is_some());
    }
    let keep: HashSet<_> = [cids[0]].into();
    assert_eq!(node.runtime.sweep(keep).await, 2);
    assert!(node.runtime.load(cids[0]).await.unwrap().is_some());
    assert!(node.runtime.load(cids[1]).await.unwrap().is_none());
}

/// A distinct module with this much data.
fn with_data(number: usize, kib: usize) -> String {
    let data = "x".repeat(kib * 1024);
    format!(
        r#"(module (memory (export "memory") 64) (data (i32.const 0) "{number}{data}") (func (export "_start")))"#
    )
}

fn node_within(limits: ModuleLimits) -> Node {
    let dir = Arc::new(tempfile::tempdir().unwrap());
    Node::make(dir, 16, limits, Arc::<FakeDatabase>::default())
}

#[tokio::test]
async fn large_module_evicts_as_many_of_the_oldest_as_it_needs() {
    // A small module counts as about 49 KiB, and the large one as about 97 KiB.
    let node = node_within(ModuleLimits {
        bytes: 225 * 1024,
        files: 100,
    });
    let small = [0, 1, 2, 3].map(|number| with_data(number, 0));
    for wat in &small {
        node.prepare(wat).await;
    }
    assert_eq!((node.gauge(LOADED), node.counter(EVICTED)), (4, 0));

    node.prepare(&with_data(4, 3072)).await;
    let is_loaded = small.map(|wat| node.runtime.loaded(&id_of(&wat)).is_some());
    assert_eq!(is_loaded, [false, false, true, true]);
    assert_eq!((node.gauge(LOADED), node.counter(EVICTED)), (3, 2));
}

#[tokio::test]
async fn only_loaded_modules_count_towards_half_of_the_limits() {
    let node = node_within(ModuleLimits {
        bytes: usize::MAX,
        files: 4,
    });
    let sources = [0, 1, 2, 3, 4].map(|number| with_data(number, 0));
    for wat in &sources[1..] {
        node.prepare(wat).await;
    }
    let cids = sources.iter().map(|wat| id_of(wat));
    let first_three = cids.clone().take(3);
    assert_eq!(node.runtime.modules_filling_half(first_three), None);
    assert_eq!(node.runtime.modules_filling_half(cids), Some(4));
}

#[tokio::test]
async fn snapshots_count_and_a_shared_engine_counts_once() {
    let node = Node::with(Arc::new(tempfile::tempdir().unwrap()), 16, 4);
    node.prepare(&script("first")).await;
    node.prepare(&script("second")).await;
    assert_eq!((node.gauge(LOADED), node.gauge(FILES)), (2, 3));

    let reactor = r#"(module (memory (export "memory") 1)
        (global $count (mut i32) (i32.const 0))
        (func (export "_initialize")
            (loop $again
                (global.set $count (i32.add (global.get $count) (i32.const 1)))
                (br_if $again (i32.lt_u (global.get $count) (i32.const 1000000))))
            (i32.store (i32.const 8) (global.get $count)))
        (func (export "handle") (param i32 i32) (result i64) (i64.const 0)))"#;
    let module = node.prepare(reactor).await;
    assert_eq!((node.gauge(FILES), node.counter(EVICTED)), (4, 0));
    let program = module.program(&FunctionVersion {
        wasm_cid: id_of(reactor),
        ..version(FunctionSpec::default())
    });
    let wasm = async { Ok(Bytes::from(wat::parse_str(reactor).unwrap())) };
    let start = node.runtime.take_snapshot(&module, &program, wasm).await;
    assert!(matches!(start, Start::Snapshot(..)), "{start:?}");
    assert_eq!((node.gauge(LOADED), node.gauge(FILES)), (2, 4));
    assert!(node.runtime.loaded(&id_of(&script("first"))).is_none());
}

#[tokio::test]
async fn no_order_of_loads_exceeds_the_limits_or_miscounts() {
    let limits = ModuleLimits {
        bytes: 225 * 1024,
        files: 4,
    };
    let node = node_within(limits);
    let sources = [
        with_data(0, 0),
        with_data(1, 3072),
        with_data(2, 1536),
        script("first"),
        script("second"),
    ];
    for wat in &sources {
        node.prepare(wat).await;
    }
    let cids = sources.each_ref().map(|wat| id_of(wat));
    // The digits of the numbers are all sequences of three loads.
    for number in 0..125 {
        for index in [number % 5, number / 5 % 5, number / 25] {
            assert!(node.runtime.load(cids[index]).await.unwrap().is_some());
            assert!(node.runtime.loaded(&cids[index]).is_some());
            assert!(node.gauge(BYTES) <= limits.bytes && node.gauge(FILES) <= limits.files);
        }
    }
    assert!(node.counter(EVICTED) > 0);
    node.runtime.erase(HashSet::new()).await.unwrap();
    assert_eq!([LOADED, BYTES, FILES].map(|name| node.gauge(name)), [0; 3]);
}

#[tokio::test]
async fn only_idle_scripts_beyond_the_most_recent_are_unloaded() {
    let node = Node::new();
    let sources = [with_data(0, 0), script("a"), script("b"), script("c")];
    for wat in &sources {
        node.prepare(wat).await;
    }
    let cids = sources.each_ref().map(|wat| id_of(wat));
    let table = &node.runtime.inner.modules.loaded;
    for (cid, last_used) in cids.iter().zip([1, 5, 20, 30]) {
        table.get(cid, last_used).unwrap();
    }
    let is_loaded = || cids.map(|cid| table.contains(&cid));
    table.unload_idle_scripts(10, 1);
    assert_eq!(is_loaded(), [true, false, true, true]);
    table.unload_idle_scripts(40, 1);
    assert_eq!(is_loaded(), [true, false, false, true]);
}

#[tokio::test]
async fn only_scripts_in_memory_keep_their_states_on_disk() {
    let sources = [sleeper(1), script("idle"), script("recent")];
    let cids = sources.each_ref().map(|wat| id_of(wat));
    let node = Node::with(Arc::new(tempfile::tempdir().unwrap()), 16, 1);
    for wat in &sources {
        node.prepare(wat).await;
    }
    assert_eq!(node.runtime.sweep(cids.into()).await, 0, "at startup");
    assert_eq!(node.runtime.sweep(cids.into()).await, 1);
    assert_eq!(files(&node, "script").len(), 1);

    let node = node.restart();
    let on_disk = cids.map(|cid| node.runtime.is_compiled(&cid));
    assert_eq!(on_disk, [true, false, true]);
    assert!(node.run(&sources[1], b"").await.result.is_ok());
    assert_eq!(node.counter(COMPILED), 0, "the engine was kept");
}

#[tokio::test]
async fn rejected_module_leaves_no_files() {
    let node = Node::new();
    let bad_body = wat::parse_str(
        r#"(module (memory (export "memory") 1) (func (export "_start") (drop (i32.const 7))))"#,
    )
    .unwrap();
    // A function body that pops an empty stack passes validation, and fails in the compiler.
    let at = bad_body
        .windows(3)
        .rposition(|w| w == [0x41, 7, 0x1a])
        .unwrap();
    let mut broken = bad_body.clone();
    broken[at] = 0x1a;
    for wasm in [&b"#!/bin/sh"[..], &broken] {
        let wasm = Bytes::copy_from_slice(wasm);
        let error = node
            .runtime
            .prepare(ContentId::of(&wasm), wasm)
            .await
            .unwrap_err();
        assert!(matches!(error, ModuleError::Invalid(_)), "{error:?}");
    }
    assert_eq!(node.counter(COMPILED), 0);
    // Too many globals for the pool are detected only after compiling.
    let globals = "(global i64 (i64.const 0))".repeat(300_000);
    let wat =
        format!(r#"(module {globals} (memory (export "memory") 1) (func (export "_start")))"#);
    let wasm = Bytes::from(wat::parse_str(wat).unwrap());
    let error = node
        .runtime
        .prepare(ContentId::of(&wasm), wasm)
        .await
        .unwrap_err();
    assert!(
        matches!(&error, ModuleError::Invalid(text) if text.contains("exceeds the limits of an instance")),
        "{error:?}"
    );
    assert!(files(&node, "cwasm").is_empty());
}

#[tokio::test]
async fn a_script_needs_the_release_of_its_engines_newest_import() {
    use orama_proto::topology::Release;

    let node = Node::new();
    for (import, export, release) in [
        ("get_env", "orama_import_missing", Release::OLDEST),
        ("removed", "orama_import_missing", Release::OLDEST),
        ("removed", "orama_import_unknown", Release::OLDEST),
        ("message_bytes", "orama_import_unknown", Release::V0_4),
    ] {
        let engine = format!(
            r#"(import "orama" "{import}" (func (param i32 i32) (result i64)))
            (func (export "{export}"))
            (func (export "orama_alloc")"#
        );
        let script = script("").replace(r#"(func (export "orama_alloc")"#, &engine);
        let module = node.prepare(&script).await;
        assert_eq!(node.runtime.release_needed(&module), release, "{import}");
    }
}
