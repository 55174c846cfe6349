//! A function's `env` as WASI variables, and in snapshots.

use std::sync::Arc;

use bytes::Bytes;
use orama_proto::function::FunctionVersion;

use super::Node;
use super::modules::id_of;
use crate::runtime::cache::{CodeMetadata, CodeName};
use crate::runtime::{Call, Start};

/// A reactor that reads its environment while it initialises, and returns it.
fn reactor(export: &str) -> String {
    format!(
        r#"(module
        (import "wasi_snapshot_preview1" "environ_sizes_get" (func $sizes (param i32 i32) (result i32)))
        (import "wasi_snapshot_preview1" "environ_get" (func $get (param i32 i32) (result i32)))
        (memory (export "memory") 1)
        (func (export "{export}"))
        (func (export "_initialize") (local $i i32)
            (drop (call $sizes (i32.const 0) (i32.const 4)))
            (drop (call $get (i32.const 64) (i32.const 1024)))
            (loop $slow (br_if $slow (i32.lt_u (local.tee $i (i32.add (local.get $i) (i32.const 1))) (i32.const 3000000)))))
        (func (export "handle") (param i32 i32) (result i64)
            (i64.or (i64.shl (i64.load32_u (i32.const 4)) (i64.const 32)) (i64.const 1024))))"#
    )
}

fn call_with(node: &Node, wat: &str, variables: &[(&str, &str)]) -> Call {
    let mut call = node.call(b"");
    let mut function = FunctionVersion::clone(&call.function);
    function.wasm_cid = id_of(wat);
    let variables = variables
        .iter()
        .map(|&(name, value)| (name.to_owned(), value.to_owned()));
    function.spec.env_vars = variables.collect();
    call.function = Arc::new(function);
    call
}

#[tokio::test]
async fn only_a_module_that_asks_gets_variables() {
    let node = Node::new();
    for (export, expected) in [("orama_wants_env", "A=1=é\0B=\0"), ("other", "")] {
        let wat = reactor(export);
        let module = node.prepare(&wat).await;
        let call = call_with(&node, &wat, &[("B", ""), ("A", "1=é")]);
        assert_eq!(
            node.runtime.run(&module, call).await.result.unwrap(),
            expected
        );
        for variable in [("A=B", ""), ("A", "\0"), ("ORAMA_SNAPSHOT", "1")] {
            let checked = module.check(&call_with(&node, &wat, &[variable]).function.spec);
            assert_eq!(checked.is_ok(), expected.is_empty(), "{variable:?}");
        }
    }
}

#[tokio::test]
async fn each_environment_has_its_own_snapshot_until_no_version_uses_it() {
    let node = Node::new();
    let wat = reactor("orama_wants_env");
    let module = node.prepare(&wat).await;
    let call = |value| call_with(&node, &wat, &[("KEY", value)]);
    let output = async |value| node.runtime.run(&module, call(value)).await.result.unwrap();
    let program = |value| module.program(&call(value).function);
    for value in ["old", "new"] {
        assert_eq!(output(value).await, format!("KEY={value}\0"));
        let wasm = async { Ok(Bytes::from(wat::parse_str(&wat).unwrap())) };
        let start = node
            .runtime
            .take_snapshot(&module, &program(value), wasm)
            .await;
        assert!(matches!(start, Start::Snapshot(..)), "{start:?}");
    }
    assert_eq!(output("old").await, "ORAMA_SNAPSHOT=1\0KEY=old\0");

    let current = [call("new").function];
    node.runtime.sweep_outdated(&current).await.unwrap();
    assert!(!node.runtime.has_snapshot(&program("old")));
    assert!(node.runtime.has_snapshot(&program("new")));
    assert_eq!(output("old").await, "KEY=old\0");
    assert_eq!(output("new").await, "ORAMA_SNAPSHOT=1\0KEY=new\0");
}

#[tokio::test]
async fn compiled_functions_outlast_snapshots_until_their_module_is_not_current() {
    let node = Node::new();
    let wat = reactor("orama_wants_env");
    let module = node.prepare(&wat).await;
    let function = call_with(&node, &wat, &[("KEY", "value")]).function;
    // Only a large module gets this file by itself.
    let cache = &node.runtime.inner.modules.cache;
    let name = CodeName::functions(&function.wasm_cid);
    cache.store(&name, &[], CodeMetadata::default()).unwrap();

    let wasm = async { Ok(Bytes::from(wat::parse_str(&wat).unwrap())) };
    let program = module.program(&function);
    let start = node.runtime.take_snapshot(&module, &program, wasm).await;
    assert!(matches!(start, Start::Snapshot(..)), "{start:?}");
    node.runtime.sweep([function.wasm_cid].into()).await;
    node.runtime.sweep_outdated(&[function]).await.unwrap();
    assert!(cache.contains(&name));
    node.runtime.sweep_outdated(&[]).await.unwrap();
    assert!(!cache.contains(&name));
}

#[tokio::test]
async fn a_persistent_socket_gets_variables() {
    // It accepts its client only if there is exactly one variable.
    let wat = r#"(module
        (import "wasi_snapshot_preview1" "environ_sizes_get" (func $sizes (param i32 i32) (result i32)))
        (memory (export "memory") 1)
        (func (export "orama_wants_env"))
        (func (export "malloc") (param i32) (result i32) (i32.const 1024))
        (func (export "ws_open") (param i32 i32) (result i32)
            (drop (call $sizes (i32.const 0) (i32.const 4)))
            (i32.ne (i32.load (i32.const 0)) (i32.const 1)))
        (func (export "ws_frame") (param i32 i32) (result i32) (i32.const 0))
        (func (export "ws_close") (param i32 i32)))"#;
    let node = Node::new();
    let module = node.prepare(wat).await;
    for variables in [&[][..], &[("KEY", "value")]] {
        let (session, _) = node
            .runtime
            .open_session(&module, call_with(&node, wat, variables))
            .await;
        assert_eq!(session.is_some(), !variables.is_empty());
    }
}
