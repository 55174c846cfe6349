//! The Go and Rust SDKs: their unit tests, and projects from `orama function init` on a real node.

use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use orama_proto::ErrorCode;
use orama_tests::sql::Database;
use orama_tests::{Node, Orama, PATIENCE, Reply, Socket, Tenant, await_record, eventually, guests};
use serde_json::{Value, json};

use crate::streaming_server::{StreamingServer, TOKENS};

fn go(dir: &Path, target: &[(&str, &str)], args: &[&str]) -> String {
    let output = Command::new(guests::go_toolchain())
        .args(args)
        .current_dir(dir)
        .envs(guests::go_environment())
        .envs(target.iter().copied())
        .output()
        .unwrap();
    let printed = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert!(output.status.success(), "go {args:?}: {printed}");
    printed
}

#[test]
fn go_sdk_passes_its_tests() {
    let sdk = Path::new(env!("CARGO_MANIFEST_DIR")).join("../sdk/go/fn");
    go(&sdk, &[], &["vet", "./..."]);
    let wasm = [("GOOS", "wasip1"), ("GOARCH", "wasm")];
    go(&sdk, &wasm, &["vet", "-trimpath", "./..."]);
    let output = go(&sdk, &[], &["test", "-count=1", "./..."]);
    assert!(output.starts_with("ok"), "{output}");
    let gofmt = guests::go_toolchain().with_file_name("gofmt");
    let unformatted = Command::new(gofmt)
        .args(["-l", "."])
        .current_dir(&sdk)
        .output();
    assert_eq!(unformatted.unwrap().stdout, b"");
}

#[test]
fn rust_sdk_passes_its_tests_with_serde() {
    let sdk = Path::new(env!("CARGO_MANIFEST_DIR")).join("../sdk/rust/orama-fn");
    let target = Path::new(env!("CARGO_TARGET_TMPDIR")).join("orama-fn");
    let output = Command::new("cargo")
        .args(["test", "--locked", "--lib", "--features", "serde"])
        .current_dir(&sdk)
        .env("CARGO_TARGET_DIR", target)
        .output()
        .unwrap();
    let printed = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert!(
        output.status.success() && printed.contains("typed::"),
        "{printed}"
    );
}

/// The arguments that select a language in `init`, and the file with the handler.
type Language = (&'static [&'static str], &'static str);
const GO: Language = (&[], "function.go");
const RUST: Language = (&["--language", "rust"], "src/main.rs");

/// A command line that finds every compiler.
fn cli_with_compilers(tenant: &Tenant) -> Orama {
    Orama::for_tenant(tenant).with_rust()
}

/// Deploys a new project unchanged, and then with `code` as its handler.
async fn deploy(tenant: &Tenant, orama: &Orama, (init, file): Language, code: &str) {
    orama
        .ok(&[&["function", "init", "uses"], init].concat())
        .await;
    let dir = orama.home().join("uses");
    orama.ok_in(&dir, &["function", "deploy"]).await;
    let greeting = tenant.invoke("uses", r#"{"name":"Ada"}"#).await.expect(200);
    assert_eq!(greeting.json(), json!({"message": "Hello, Ada!"}));
    assert_logged(tenant, &greeting, "greeting Ada").await;
    let wrong = tenant.invoke("uses", "name=Ada").await;
    wrong.expect_error(ErrorCode::ValidationFailed, &["input"]);

    std::fs::write(dir.join(file), code).unwrap();
    let yaml = "name: uses\nenv: {PLACE: here}\n";
    std::fs::write(dir.join("function.yaml"), yaml).unwrap();
    orama.ok_in(&dir, &["function", "deploy"]).await;
}

async fn assert_logged(tenant: &Tenant, reply: &Reply, words: &str) {
    let record = await_record(tenant, "uses", &reply.request_id()).await;
    let mut lines = record.wasm_logs.iter();
    assert!(lines.any(|line| line.message == words), "{record:?}");
}

/// Runs a function that uses the database, secrets and caller. Returns its output and request id.
async fn run_platform_sample(language: Language, code: &str, input: &str) -> (Value, String) {
    let node = Node::builder()
        .env("ORAMA_EGRESS_ALLOW", "127.0.0.1/32")
        .start()
        .await;
    let tenant = node.tenant("platform").await;
    tenant.set_secret("KEY", "sésame").await;
    deploy(&tenant, &cli_with_compilers(&tenant), language, code).await;
    let reply = tenant.invoke("uses", input).await.expect(200);
    assert_logged(&tenant, &reply, "seen 2 people").await;
    assert_logged(&tenant, &reply, "printed").await;
    (reply.json(), reply.request_id())
}

const ROLLBACK_ERROR: &str =
    "transaction, statement 2: near \"nonsense\": syntax error (INVALID_ARGUMENT)";
const MISSING_SECRET_ERROR: &str =
    "secret: there is no NOT_THERE; `orama function secrets set NOT_THERE` sets it (NOT_FOUND)";

#[tokio::test(flavor = "multi_thread")]
async fn go_sdk_calls_host_functions() {
    let code = include_str!("../../guests/packages/platform.go");
    let (response, request) = run_platform_sample(GO, code, "KEY").await;
    assert_eq!(
        response,
        json!({
            "first": [1, 1], "second": 2, "count": 2, "names": ["Ada", "Bob"], "bytes": 2,
            "taken": "CONSTRAINT_VIOLATION", "undone": ROLLBACK_ERROR, "missing": true,
            "secret": "sésame", "unknown": MISSING_SECRET_ERROR, "lost": 0,
            "caller": "platform", "env": "here", "request": request,
            "counted": [5, 6], "set": [true, false],
        })
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn rust_sdk_calls_host_functions() {
    let code = include_str!("../../guests/packages/platform.rs");
    let server = StreamingServer::start().await;
    let input = json!({"secret": "KEY", "upstream": server.url});
    let (response, request) = run_platform_sample(RUST, code, &input.to_string()).await;
    assert_eq!(
        response,
        json!({
            "streamed": {"type": "text/event-stream", "tokens": TOKENS.concat(), "cut": true},
            "first": 1, "count": 2,
            "people": [
                {"name": "Ada", "photo": 2, "boss": null},
                {"name": "Bob \"č\"", "photo": null, "boss": 1},
            ],
            "taken": "CONSTRAINT_VIOLATION", "undone": ROLLBACK_ERROR,
            "secret": "sésame", "unknown": MISSING_SECRET_ERROR,
            "caller": "platform", "env": "here", "request": request,
            "counted": [5, 6], "set": [true, false],
        })
    );
}

/// Sends the input `special`, which gets `status`, as the third of four invocations. Returns the output of the last.
async fn run_reuse_sample((init, file): Language, code: &str, special: &str, status: u16) -> Value {
    let node = Node::start().await;
    let tenant = node.tenant("shop").await;
    let orama = cli_with_compilers(&tenant);
    orama
        .ok(&[&["function", "init", "uses"], init].concat())
        .await;
    let dir = orama.home().join("uses");
    std::fs::write(dir.join(file), code).unwrap();
    std::fs::write(dir.join("function.yaml"), "name: uses\nreuse: true\n").unwrap();
    orama.ok_in(&dir, &["function", "deploy"]).await;
    let ada = node.user(&tenant, "ada", json!({})).await;
    let bob = node.user(&tenant, "bob", json!({})).await;
    let first = ada.invoke("uses", "first").await;
    assert_eq!(first.json(), json!([1, "ada", "first"]));
    assert_eq!(bob.invoke("uses", "").await.json(), json!([2, "bob", ""]));
    bob.invoke("uses", special).await.expect(status);
    ada.invoke("uses", "last").await.json()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rust_instance_is_reused_after_an_expected_failure() {
    let code = include_str!("../../guests/packages/reuse.rs");
    let last = run_reuse_sample(RUST, code, "missing", 404).await;
    assert_eq!(last, json!([4, "ada", "last"]));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "compiling net/http takes half a minute; `./check --full` runs it"]
async fn a_go_instance_is_reused_until_it_leaks_a_goroutine() {
    guests::prepare_go_for_http();
    let code = include_str!("../../guests/packages/reuse.go");
    let last = run_reuse_sample(GO, code, "goroutine", 200).await;
    assert_eq!(last, json!([1, "ada", "last"]));
}

#[tokio::test(flavor = "multi_thread")]
async fn rust_websocket_example_from_the_guide_counts_frames() {
    let page = include_str!("../../../docs/guides/websockets.md");
    let (_, code) = page.split_once("```rust\n").unwrap();
    let (code, _) = code.split_once("```").unwrap();
    let node = Node::start().await;
    let tenant = node.tenant("counting").await;
    let orama = cli_with_compilers(&tenant);
    orama
        .ok(&["function", "init", "counter", "--language", "rust"])
        .await;
    let dir = orama.home().join("counter");
    std::fs::remove_file(dir.join("src/main.rs")).unwrap();
    std::fs::write(dir.join("src/lib.rs"), code).unwrap();
    let manifest = std::fs::read_to_string(dir.join("Cargo.toml")).unwrap();
    let library = "[lib]\ncrate-type = [\"cdylib\"]\n\n";
    std::fs::write(dir.join("Cargo.toml"), library.to_owned() + &manifest).unwrap();
    let yaml = "name: counter\nws_persistent: true\n";
    std::fs::write(dir.join("function.yaml"), yaml).unwrap();
    orama.ok_in(&dir, &["function", "deploy"]).await;
    let mut socket = Socket::open(&tenant, "counter").await;
    assert_eq!(socket.exchange("hello").await, "1: hello");
    // Invalid UTF-8 is a failure, and the connection stays open.
    socket.send_binary(b"\xff").await;
    assert_eq!(socket.exchange("world").await, "3: world");
    let errors = r#"orama_invocations_total{status="error",trigger="websocket"}"#;
    node.await_metric(errors, 1.0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn functions_publish_and_call_each_other() {
    let node = Node::start().await;
    for (namespace, language, code) in [
        ("go", GO, include_str!("../../guests/packages/messages.go")),
        (
            "rust",
            RUST,
            include_str!("../../guests/packages/messages.rs"),
        ),
    ] {
        let tenant = node.tenant(namespace).await;
        let orama = cli_with_compilers(&tenant);
        deploy(&tenant, &orama, language, code).await;
        let add = ["function", "triggers", "add", "uses", "--topic", "*"];
        orama.ok(&add).await;
        let response = tenant.invoke("uses", "{}").await.expect(200).json();
        let sequence = response["seq"].as_i64().unwrap();
        assert_eq!(response["doubled"], 42);
        let missing = response["missing"].as_str().unwrap();
        assert!(
            missing.starts_with("invoke: ") && missing.ends_with(" (NOT_FOUND)"),
            "{missing}"
        );

        // The messages and the asynchronous invocation that the function received.
        let select_messages =
            "SELECT group_concat(topic || data || bytes, ' ' ORDER BY topic) FROM heard";
        let expected_messages = format!(
            r#"four[{{"seq":{sequence}}}]0 later[3]0 one[{{"id":7}}]0 three[null]2 two["text"]0"#
        );
        await_value(&tenant, select_messages, &expected_messages).await;
        durable_work(&tenant, &orama).await;
    }
}

async fn await_value(tenant: &Tenant, sql: &str, expected: &str) {
    let database = Database::for_tenant(tenant);
    let deadline = Instant::now() + PATIENCE;
    loop {
        let value = database.value(sql, Vec::new()).await;
        if value == expected {
            break;
        }
        assert!(Instant::now() < deadline, "{value}, not {expected}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

async fn finished_run(tenant: &Tenant, id: &str) -> Value {
    let deadline = Instant::now() + PATIENCE;
    loop {
        let reply = tenant.get(&format!("/v1/runs/{id}")).await;
        let details = reply.expect(200).json();
        if !details["run"]["ended_at"].is_null() {
            return details;
        }
        assert!(Instant::now() < deadline, "{details}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

/// Deploys the module of `uses` again as a workflow, and lets `uses` schedule invocations and control runs.
async fn durable_work(tenant: &Tenant, orama: &Orama) {
    let dir = orama.home().join("uses");
    std::fs::write(dir.join("function.yaml"), "name: flow\n").unwrap();
    orama.ok_in(&dir, &["function", "deploy"]).await;
    let direct = tenant.invoke("flow", "{}").await;
    direct.expect_error(ErrorCode::ValidationFailed, &["is a workflow"]);

    let hang = [
        "workflow",
        "start",
        "flow",
        "--id",
        "hang",
        "--data",
        r#"{"do":"hang"}"#,
    ];
    orama.ok(&hang).await;
    let faults = r#"workflow start flow --id faults --data {"do":"faults"}"#;
    orama.ok(&Vec::from_iter(faults.split(' '))).await;
    let run = finished_run(tenant, "faults").await;
    assert!(
        run["run"]["error"].to_string().contains("cannot be nested"),
        "{run}"
    );
    assert_eq!(run["steps"][0]["attempts"], 3, "{run}");
    eventually(async || {
        let logs = tenant
            .get("/v1/logs?function=flow&text=printed+in+a+step")
            .await;
        let logs = logs.expect(200).json();
        match logs["invocations"].get(0) {
            Some(_) => Ok(()),
            None => Err(logs.to_string()),
        }
    })
    .await;
    let reply = tenant
        .invoke("uses", r#"{"do":"durable"}"#)
        .await
        .expect(200)
        .json();
    let calls = r#"[false,true,null,false,true,false,null,null,"cancelled","NOT_FOUND"]"#;
    assert_eq!(reply[0].to_string(), calls);
    let path = format!("/v1/invocations/{}", reply[1].as_str().unwrap());
    assert_eq!(tenant.get(&path).await.json()["status"], "cancelled");
    let select_delayed =
        "SELECT group_concat(data, '' ORDER BY data) FROM heard WHERE topic = 'later'";
    await_value(tenant, select_delayed, "[3][4]").await;

    let order = finished_run(tenant, "order").await;
    let declined = "step card: attempt 1: declined";
    let output = json!(["order", 2, declined, "INVALID_ARGUMENT", "parcel 9", false]);
    assert_eq!(order["output"], output, "{order}");
    // Ignore order 7, which the cancelled run may have inserted.
    let orders = "SELECT group_concat(id) FROM orders WHERE id != 7";
    await_value(tenant, orders, "5").await;
    let hung = finished_run(tenant, "hang").await;
    assert_eq!(
        hung["output"],
        r#"step hang: step "hang" timed out after 1 ms (TIMEOUT)"#
    );
    assert_eq!(hung["steps"][0]["attempts"], 2);
    let duplicate_step_run = finished_run(tenant, reply[2].as_str().unwrap()).await;
    let error = duplicate_step_run["run"]["error"]
        .as_str()
        .unwrap_or_default();
    assert!(error.contains("\"same\""), "{duplicate_step_run}");
}
