//! Compares the bindings with Miniflare's.

use std::path::Path;

use orama_tests::{Node, orama_binary, seed, setting, size};

/// `ORAMA_TEST_AREAS=kv,r2:ranges` selects files of `tests/guests/workers/bindings/cases/`, and cases in them.
#[tokio::test(flavor = "multi_thread")]
async fn bindings_give_the_same_results_as_on_miniflare() {
    compare("").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn durable_objects_give_the_same_results_as_on_miniflare() {
    compare("durable_calls,durable_events,durable_sql,durable_storage").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn random_programs_of_objects_give_the_same_results_as_on_miniflare() {
    compare("durable_programs").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn websockets_give_the_same_results_as_on_miniflare() {
    compare("durable_sockets").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn service_bindings_give_the_same_results_as_on_miniflare() {
    compare("services").await;
}

async fn compare(default_areas: &str) {
    let node = Node::builder().start().await;
    let tenant = node.tenant("cases").await;
    let home = tempfile::tempdir().unwrap();
    let runner = Path::new(env!("CARGO_MANIFEST_DIR")).join("guests/workers/bindings/compare.mjs");
    let areas = std::env::var("ORAMA_TEST_AREAS").unwrap_or_else(|_| default_areas.to_owned());
    let rounds = setting("ORAMA_TEST_ROUNDS", size(2, 20));
    let status = tokio::process::Command::new("node")
        .args([runner, orama_binary()])
        .arg(format!("{}/v1/invoke/cases", tenant.url()))
        .args(areas.split_terminator(','))
        .current_dir(&home)
        .env("ORAMA_HOME", home.path())
        .env("ORAMA_API_URL", tenant.url())
        .env("ORAMA_TOKEN", &tenant.credential)
        .env("ORAMA_TEST_SEED", seed().to_string())
        .env("ORAMA_TEST_ROUNDS", rounds.to_string())
        .kill_on_drop(true)
        .status();
    assert!(status.await.unwrap().success(), "see the cases that FAILED");
}
