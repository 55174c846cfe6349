//! Script failures, at the top level and in handlers.

use std::time::SystemTime;

use orama_proto::ErrorCode;
use orama_tests::{Deploy, Tenant, await_record, eventually, guests};
use serde_json::{Value, json};

pub async fn top_level_errors_and_io_fail_the_deploy(tenant: &Tenant) {
    for (statement, words) in [
        (
            "crypto.randomUUID()",
            "random values cannot be made at the top level",
        ),
        (
            "setTimeout(() => {})",
            "timers cannot be set at the top level",
        ),
        (
            "await fetch('http://127.0.0.1/')",
            "cannot be asked at the top level",
        ),
        ("secret('KEY')", "cannot be asked at the top level"),
        (
            "await db.query('SELECT 1')",
            "cannot be asked at the top level",
        ),
        ("await invoke('other')", "cannot be asked at the top level"),
        (
            "new WebSocket('ws://127.0.0.1/')",
            "cannot be opened at the top level",
        ),
        ("Promise.reject(new RangeError('lost'))", "RangeError: lost"),
        ("null.x", "TypeError"),
        ("process.env.DEBUG; null.x", "TypeError"),
    ] {
        let source = format!(
            "import {{ db, invoke, secret }} from 'orama';\n{statement};\nexport default () => 1"
        );
        let rejected = tenant
            .try_deploy(Deploy::new("top", &guests::script(&source)))
            .await;
        rejected.expect_error(ErrorCode::ValidationFailed, &[words, "function.ts:2:"]);
    }
    for (source, words) in [
        ("await new Promise(() => {})", "nothing is left to settle"),
        ("new Uint8Array(300e6)", "memory limit exceeded (256 MB)"),
    ] {
        let rejected = tenant
            .try_deploy(Deploy::new("top", &guests::script(source)))
            .await;
        rejected.expect_error(ErrorCode::ValidationFailed, &[words]);
    }
}

pub async fn handler_failures_have_clear_errors(tenant: &Tenant) {
    let module = guests::script(include_str!("../../../guests/scripts/endings.js"));
    tenant.deploy(Deploy::new("ends", &module)).await;
    let invoke_with_ending = async |ending: &str| {
        tenant
            .invoke("ends", json!({"ending": ending}).to_string())
            .await
    };
    for (ending, words) in [
        ("thrown", &["TypeError", "thrown (function.ts:9:"][..]),
        ("pending", &["nothing is left to settle"]),
        (
            "recursion",
            &[
                "RangeError: Maximum call stack size exceeded",
                "function.ts:19:",
            ],
        ),
        ("nested", &["RangeError: Maximum call stack size exceeded"]),
        ("strings", &["memory limit exceeded (64 MB)"]),
        ("text", &["Uncaught 'just a text'"]),
        ("response", &["only the handler `fetch`"]),
    ] {
        invoke_with_ending(ending)
            .await
            .expect_error(ErrorCode::FunctionExecutionFailed, words);
    }
    let no_json = tenant.invoke("ends", "{").await;
    no_json.expect_error(ErrorCode::ValidationFailed, &["the input is not JSON"]);
    invoke_with_ending("expected")
        .await
        .expect_error(ErrorCode::NotFound, &["no such item"]);
    for (ending, words) in [
        ("thrown", "function.ts:9:"),
        ("unhandled", "RangeError: nobody listens"),
        ("unhandled", "function.ts:16:"),
        ("timer", "function.ts:18:"),
        ("forgotten", "before 1 of its timers"),
        (
            "logs",
            "one of 2 { a: [ 1n, 'b' ], m: Map(1) { 1 => null } }",
        ),
    ] {
        let record = await_record(
            tenant,
            "ends",
            &invoke_with_ending(ending).await.request_id(),
        )
        .await;
        let mut lines = record.wasm_logs.iter();
        assert!(lines.any(|line| line.message.contains(words)), "{record:?}");
    }
    let record = await_record(
        tenant,
        "ends",
        &invoke_with_ending("levels").await.request_id(),
    )
    .await;
    let levels: Vec<_> = record.wasm_logs.iter().map(|line| line.level).collect();
    assert_eq!(json!(levels), json!(["info", "info", "warn", "error"]));
    invoke_with_ending("awaited").await.expect(200);
    // Background work continues after the response.
    let cached = eventually(async || {
        let cached = invoke_with_ending("cached").await.json();
        match &cached[2] {
            Value::Null => Err(cached.to_string()),
            _ => Ok(cached),
        }
    });
    assert_eq!(cached.await, json!([null, "done", "done"]));

    let began = SystemTime::UNIX_EPOCH.elapsed().unwrap().as_millis();
    let first = invoke_with_ending("fresh").await.json();
    let second = invoke_with_ending("fresh").await.json();
    assert_eq!((&first["calls"], &second["calls"]), (&json!(1), &json!(1)));
    assert_ne!(first["random"][0], second["random"][0]);
    assert_ne!(first["random"][1], second["random"][1]);
    assert!(u128::from(first["now"].as_u64().unwrap()) >= began);

    tenant.deploy(Deploy::new("ends", &module).timeout(1)).await;
    invoke_with_ending("loop")
        .await
        .expect_error(ErrorCode::Timeout, &[]);

    let module = guests::script("export default { fetch: async () => ({ a: 1 }) }");
    tenant.deploy(Deploy::new("ends", &module)).await;
    let words = ["must answer a Response, not { a: 1 }"];
    invoke_with_ending("")
        .await
        .expect_error(ErrorCode::FunctionExecutionFailed, &words);
}
