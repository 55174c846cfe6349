//! Nested calls and asynchronous invocations.

use std::time::Duration;

use orama_proto::function::FunctionSpec;
use orama_proto::invocation::{Principal, Trigger};

use super::start_node;
use crate::support::{ECHO, Settings, ns, run_in_actix_system};

/// Calls the function `echo` with its own input, and writes the result.
const CALLER: &str = r#"(module
  (import "wasi_snapshot_preview1" "fd_read" (func $read (param i32 i32 i32 i32) (result i32)))
  (import "wasi_snapshot_preview1" "fd_write" (func $write (param i32 i32 i32 i32) (result i32)))
  (import "env" "function_invoke" (func $invoke (param i32 i32 i32 i32) (result i64)))
  (memory (export "memory") 4)
  (data (i32.const 512) "echo")
  (func (export "malloc") (param i32) (result i32) (i32.const 65536))
  (func (export "_start") (local $result i64)
    (i32.store (i32.const 0) (i32.const 1024))
    (i32.store (i32.const 4) (i32.const 4096))
    (drop (call $read (i32.const 0) (i32.const 0) (i32.const 1) (i32.const 8)))
    (local.set $result
      (call $invoke (i32.const 512) (i32.const 4) (i32.const 1024) (i32.load (i32.const 8))))
    (i32.store (i32.const 0) (i32.wrap_i64 (i64.shr_u (local.get $result) (i64.const 32))))
    (i32.store (i32.const 4) (i32.wrap_i64 (local.get $result)))
    (drop (call $write (i32.const 1) (i32.const 0) (i32.const 1) (i32.const 8)))))"#;

#[test]
fn nested_and_async_calls_work_with_a_single_slot() {
    run_in_actix_system(async {
        // With a single slot, a nested call that needed its own slot would wait forever.
        let settings = Settings {
            max_running: 1,
            per_namespace: 1,
            ..Settings::default()
        };
        let (_dir, node) = start_node(&settings).await;
        let internal = FunctionSpec {
            is_internal: true,
            ..FunctionSpec::default()
        };
        node.deploy("tenant", "echo", ECHO, internal).await;
        node.deploy("tenant", "caller", CALLER, FunctionSpec::default())
            .await;
        let completed = node.call("tenant", "caller", Principal::Admin, b"hi").await;
        assert_eq!(completed.unwrap().output, "hi");
        let logs = node.logs("tenant", "echo").await;
        assert_eq!(logs[0].trigger_type, Trigger::Function);

        let invoke = node.invoke("tenant", "caller", Principal::Admin, b"later");
        let id = node
            .platform
            .events()
            .invocations()
            .invoke(node.platform.invoker(), invoke, &Default::default())
            .await
            .unwrap()
            .invocation_id;
        let state = loop {
            let state = node
                .platform
                .events()
                .invocations()
                .state(&ns("tenant"), &id)
                .await
                .unwrap();
            match state.status.as_str() {
                "pending" => tokio::time::sleep(Duration::from_millis(5)).await,
                _ => break state,
            }
        };
        assert_eq!(
            (state.status.as_str(), state.output.as_deref()),
            ("success", Some("later"))
        );
        let unknown = node
            .platform
            .events()
            .invocations()
            .state(&ns("tenant"), "none")
            .await;
        assert_eq!(unknown.unwrap_err().code.status(), 404);
        node.stop().await;
    });
}
