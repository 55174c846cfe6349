//! `go test` and `cargo test` of a new project reach the node that `ORAMA_API_URL` names.

use std::path::Path;

use orama_tests::{Node, Orama, Subscriber, SubscriberEvent, Tenant, guests};
use reqwest::Method;
use serde_json::json;
use tokio::process::Command;

/// Runs a project's tests. Returns whether they passed, and their output.
async fn run_tests(command: &mut Command, project: &Path, tenant: &Tenant) -> (bool, String) {
    let command = command
        .current_dir(project)
        .env("ORAMA_API_URL", tenant.url())
        .env("ORAMA_TOKEN", &tenant.credential);
    let output = command.output().await.unwrap();
    let printed = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    (output.status.success(), printed)
}

#[tokio::test(flavor = "multi_thread")]
async fn tests_in_go_and_rust_use_database_cache_files_and_messages() {
    let node = Node::start().await;
    let shop = node.tenant("shop").await;
    let orama = Orama::for_tenant(&shop);
    orama
        .ok(&["db", "exec", "CREATE TABLE notes(text TEXT UNIQUE)"])
        .await;
    let samples = Path::new(env!("CARGO_MANIFEST_DIR")).join("guests/packages");

    orama.ok(&["function", "init", "in-go"]).await;
    let in_go = orama.home().join("in-go");
    std::fs::copy(
        samples.join("on_node_test.go"),
        in_go.join("on_node_test.go"),
    )
    .unwrap();
    let mut go = Command::new(guests::go_toolchain());
    go.args(["test", "-count=1", "-vet=off", "."])
        .envs(guests::go_environment());

    orama
        .ok(&["function", "init", "in-rust", "--language", "rust"])
        .await;
    let in_rust = orama.home().join("in-rust");
    std::fs::create_dir(in_rust.join("tests")).unwrap();
    std::fs::copy(samples.join("on_node.rs"), in_rust.join("tests/on_node.rs")).unwrap();
    let mut cargo = Command::new("cargo");
    cargo
        .args(["test", "--offline", "--test", "on_node"])
        .env("CARGO_TARGET_DIR", in_rust.join("target"));

    for (command, project, messages) in [
        (&mut go, &in_go, &["1", "2", "3"][..]),
        (&mut cargo, &in_rust, &["4"]),
    ] {
        // Compile before subscribing. It can take minutes, and a subscriber that ignores pings for that long is closed.
        let (passed, output) = run_tests(command, project, &shop.with_credential("wrong")).await;
        assert!(!passed && output.contains("ORAMA_TOKEN: 401"), "{output}");
        let mut news = Subscriber::open(&shop, "news").await;
        let (passed, output) = run_tests(command, project, &shop).await;
        assert!(passed, "{output}");
        for message in messages {
            assert_eq!(
                news.next().await,
                SubscriberEvent::Message(message.as_bytes().into())
            );
        }
    }

    shop.set_secret("KEY", "value").await;
    let secret = json!({"function": "get_secret", "bytes": ["S0VZ"]});
    let response = shop
        .json(Method::POST, "/v1/host-calls", &secret)
        .await
        .json();
    assert!(
        response["bytes"] == "" && response["warning"].is_string(),
        "{response}"
    );
}
