//! Host functions: the same under each module name, and how bytes get to a guest.

pub(crate) mod cache;
mod database;
pub(crate) mod fake_database;
mod http;
mod push;
mod response;

use std::sync::Arc;

use bytes::Bytes;
use orama_proto::invocation::{LogLevel, Principal};
use orama_proto::{ContentId, Namespace};

use crate::runtime::GuestError;
use crate::runtime::tests::{Node, lines};

const MALLOC: &str = r#"(func (export "malloc") (param i32) (result i32) (i32.const 8192))"#;
const ORAMA_ALLOC: &str =
    r#"(func (export "orama_alloc") (param i32) (result i32) (i32.const 16384))"#;

/// A module that calls a function with the name at 1024 and writes the result, or `none` for 0.
fn calling_module(module: &str, function: &str, name: Option<&str>, allocators: &str) -> String {
    let (params, args) = match name {
        Some(name) => (
            "(param i32 i32)",
            format!("(i32.const 1024) (i32.const {})", name.len()),
        ),
        None => ("", String::new()),
    };
    format!(
        r#"(module
  (import "{module}" "{function}" (func $ask {params} (result i64)))
  (import "wasi_snapshot_preview1" "fd_write" (func $write (param i32 i32 i32 i32) (result i32)))
  (memory (export "memory") 1)
  (data (i32.const 1024) "{name}") (data (i32.const 2048) "none")
  {allocators}
  (func (export "_start") (local $p i64)
    (local.set $p (call $ask {args}))
    (i32.store (i32.const 0) (i32.wrap_i64 (i64.shr_u (local.get $p) (i64.const 32))))
    (i32.store (i32.const 4) (i32.wrap_i64 (local.get $p)))
    (if (i64.eqz (local.get $p)) (then
      (i32.store (i32.const 0) (i32.const 2048))
      (i32.store (i32.const 4) (i32.const 4))))
    (drop (call $write (i32.const 1) (i32.const 0) (i32.const 1) (i32.const 8)))))"#,
        name = name.unwrap_or_default(),
    )
}

/// A module that calls `function` with texts and writes the bytes that it returns, or for an `i32` one byte
/// with the number.
fn caller(function: &str, texts: &[&str], result: &str, pages: u32) -> String {
    let mut data = String::new();
    let mut args = String::new();
    for (at, text) in (1024..).step_by(1024).zip(texts) {
        let bytes: String = text.bytes().map(|b| format!("\\{b:02x}")).collect();
        data += &format!("(data (i32.const {at}) \"{bytes}\")");
        args += &format!("(i32.const {at}) (i32.const {})", text.len());
    }
    let params = "i32 i32 ".repeat(texts.len());
    let call = format!("(call $function {args})");
    let output = match result {
        "i32" => {
            format!("(i32.store8 (i32.const 16) {call}) (local.set $p (i64.const 0x10_0000_0001))")
        }
        _ => format!("(local.set $p {call})"),
    };
    format!(
        r#"(module
  (import "env" "{function}" (func $function (param {params}) (result {result})))
  (import "wasi_snapshot_preview1" "fd_write" (func $write (param i32 i32 i32 i32) (result i32)))
  (memory (export "memory") {pages}) {data}
  (func (export "malloc") (param i32) (result i32) (i32.const 65536))
  (func (export "_start") (local $p i64) {output}
    (i32.store (i32.const 0) (i32.wrap_i64 (i64.shr_u (local.get $p) (i64.const 32))))
    (i32.store (i32.const 4) (i32.wrap_i64 (local.get $p)))
    (drop (call $write (i32.const 1) (i32.const 0) (i32.const 1) (i32.const 8)))))"#
    )
}

#[tokio::test]
async fn host_functions_work_under_each_module_name() {
    let node = Node::new();
    for module in ["env", "host", "orama"] {
        for (function, name, output) in [
            ("get_caller_wallet", None, "0xabc"),
            ("get_caller_jwt_subject", None, "0xabc"),
            ("get_caller_claim", Some("role"), "admin"),
            ("get_caller_claim", Some("other"), "none"),
            (
                "get_request_id",
                None,
                "7f000001-0000-4000-8000-000000000001",
            ),
            ("get_env", Some("KEY"), "värde"),
            ("get_env", Some("OTHER"), "none"),
            ("get_secret", Some("TOKEN"), "s3cret"),
            ("get_secret", Some("OTHER"), "none"),
        ] {
            let outcome = node
                .run(&calling_module(module, function, name, MALLOC), b"")
                .await;
            assert_eq!(
                outcome.result.as_ref().unwrap(),
                output,
                "{module}.{function}({name:?})"
            );
            assert!(outcome.logs.is_empty(), "{outcome:?}");
        }
        for (function, level) in [("log_info", LogLevel::Info), ("log_error", LogLevel::Error)] {
            let guest = format!(
                r#"(module (import "{module}" "{function}" (func $log (param i32 i32)))
                (memory (export "memory") 1) (data (i32.const 8) "two\nlines")
                (func (export "_start") (call $log (i32.const 8) (i32.const 9)) (call $log (i32.const 65530) (i32.const 9))))"#
            );
            let outcome = node.run(&guest, b"").await;
            assert_eq!(lines(&outcome, level), ["two\nlines"]);
            assert_eq!(lines(&outcome, LogLevel::Warn).len(), 1);
        }
    }
}

#[tokio::test]
async fn callers_without_a_jwt_have_no_subject() {
    let node = Node::new();
    let key = Principal::ApiKey {
        namespace: Namespace::parse("tenant").unwrap(),
        key_id: "k".into(),
    };
    for (principal, wallet, subject) in [
        (key, "tenant", "none"),
        (Principal::Anonymous, "none", "none"),
        (Principal::System, "none", "none"),
    ] {
        for (function, output) in [
            ("get_caller_wallet", wallet),
            ("get_caller_jwt_subject", subject),
        ] {
            let module = node
                .prepare(&calling_module("env", function, None, MALLOC))
                .await;
            let mut call = node.call(b"");
            call.principal = Arc::new(principal.clone());
            assert_eq!(
                node.runtime.run(&module, call).await.result.unwrap(),
                output
            );
        }
    }
}

#[tokio::test]
async fn allocator_is_required_and_orama_alloc_is_preferred() {
    let node = Node::new();
    let pointer_module = |allocators: &str| {
        let module = calling_module("env", "get_env", Some("KEY"), allocators);
        // Writes the pointer it was given in place of the bytes.
        module.replace("(i32.store (i32.const 4) (i32.wrap_i64 (local.get $p)))",
            "(i32.store (i32.const 12) (i32.load (i32.const 0))) (i32.store (i32.const 0) (i32.const 12)) (i32.store (i32.const 4) (i32.const 4))")
    };
    let both = format!("{MALLOC} {ORAMA_ALLOC}");
    for (allocators, ptr) in [(MALLOC, 8192u32), (ORAMA_ALLOC, 16384), (&both, 16384)] {
        let output = node
            .run(&pointer_module(allocators), b"")
            .await
            .result
            .unwrap();
        assert_eq!(output.as_ref(), ptr.to_le_bytes());
    }
    // A module without an allocator is rejected at deploy. The error names the import that needs it.
    let wasm = Bytes::from(wat::parse_str(pointer_module("")).unwrap());
    let error = node
        .runtime
        .prepare(ContentId::of(&wasm), wasm)
        .await
        .unwrap_err();
    assert!(
        error.to_string().contains("env.get_env returns bytes"),
        "{error}"
    );
}

#[tokio::test]
async fn failing_allocator_makes_the_call_return_zero() {
    let node = Node::new();
    for body in [
        "unreachable",
        "(i32.const 0)",
        "(i32.const 65535)",
        "(i32.const -1)",
    ] {
        let malloc = format!(r#"(func (export "malloc") (param i32) (result i32) {body})"#);
        let outcome = node
            .run(&calling_module("env", "get_env", Some("KEY"), &malloc), b"")
            .await;
        assert_eq!(outcome.result.as_ref().unwrap(), "none", "{body}");
        assert_eq!(lines(&outcome, LogLevel::Warn).len(), 1, "{outcome:?}");
    }
    // An allocator that re-enters itself gets 0 from the inner call.
    let nested = r#"(func (export "malloc") (param i32) (result i32)
        (drop (call $ask (i32.const 1024) (i32.const 3))) (i32.const 8192))"#;
    let outcome = node
        .run(&calling_module("env", "get_env", Some("KEY"), nested), b"")
        .await;
    assert_eq!(outcome.result.as_ref().unwrap(), "värde");
    assert_eq!(lines(&outcome, LogLevel::Warn).len(), 1, "{outcome:?}");
    // An allocator that never returns times out.
    let stuck =
        r#"(func (export "malloc") (param i32) (result i32) (loop $l (br $l)) unreachable)"#;
    let outcome = node
        .run(&calling_module("env", "get_env", Some("KEY"), stuck), b"")
        .await;
    assert!(
        matches!(outcome.result, Err(GuestError::Timeout { .. })),
        "{outcome:?}"
    );
}

#[tokio::test]
async fn invalid_names_return_zero_and_log_a_warning() {
    let node = Node::new();
    for function in ["get_env", "get_secret", "get_caller_claim"] {
        for args in [
            "(i32.const 65530) (i32.const 10)",
            "(i32.const -1) (i32.const -1)",
            "(i32.const 0) (i32.const 65537)",
            "(i32.const 3000) (i32.const 2)",
        ] {
            let guest = calling_module("env", function, Some("KEY"), MALLOC)
                .replace("(i32.const 1024) (i32.const 3)", args)
                .replace(
                    "(data (i32.const 1024)",
                    r#"(data (i32.const 3000) "\ff\fe") (data (i32.const 1024)"#,
                );
            let outcome = node.run(&guest, b"").await;
            assert_eq!(outcome.result.as_ref().unwrap(), "none");
            let warnings = lines(&outcome, LogLevel::Warn);
            assert!(
                warnings.len() == 1 && warnings[0].starts_with(function),
                "{warnings:?}"
            );
        }
    }
}

#[tokio::test]
async fn vault_errors_are_logged_as_warnings() {
    let node = Node::new();
    for (name, reason) in [
        ("SEALED", "the vault is sealed"),
        ("not a name", "secret name"),
    ] {
        let outcome = node
            .run(
                &calling_module("env", "get_secret", Some(name), MALLOC),
                b"",
            )
            .await;
        assert_eq!(outcome.result.as_ref().unwrap(), "none");
        let warnings = lines(&outcome, LogLevel::Warn);
        assert!(
            warnings.len() == 1 && warnings[0].contains(reason),
            "{warnings:?}"
        );
    }
}

#[tokio::test]
async fn unsupported_host_functions_log_a_warning() {
    let node = Node::new();
    for (function, texts) in [
        ("turn_credentials", 0),
        ("get_caller_device_id", 0),
        ("get_caller_device_state", 0),
        ("get_caller_attestation", 0),
        ("get_caller_attestation_verdict", 0),
        ("approve_device", 2),
        ("deny_device", 2),
        ("deny_device_with_evidence", 3),
    ] {
        let (module, zero) = match texts {
            0 => (calling_module("env", function, None, MALLOC), "none"),
            _ => (caller(function, &["a"; 3][..texts], "i32", 1), "\0"),
        };
        let outcome = node.run(&module, b"").await;
        assert_eq!(outcome.result.as_ref().unwrap(), zero);
        let expected = format!("{function}: not offered by this platform");
        assert_eq!(lines(&outcome, LogLevel::Warn), [expected]);
    }
}

#[tokio::test]
async fn function_without_its_service_returns_zero() {
    let node = Node::new();
    for (function, result, output) in [
        ("storage_delete", "i32", "\0"),
        ("storage_delete_unshared", "i32", "\0"),
        ("ephemeral_state_list", "i64", ""),
    ] {
        let outcome = node.run(&caller(function, &["a"], result, 2), b"").await;
        assert_eq!(outcome.result.unwrap(), output);
    }
}
