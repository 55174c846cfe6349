//! Starters of web frameworks deploy as they are built, and respond as on Miniflare.

use std::path::{Path, PathBuf};

use orama_tests::browser::Browser;
use orama_tests::{Node, Orama};
use serde_json::json;

fn built(path: &str) -> PathBuf {
    let path = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("../target/frameworks")
        .join(path);
    assert!(path.exists(), "run scripts/build-frameworks first");
    path
}

async fn run(script: &str, name: &str) {
    super::assets::compare(
        &built("node/bin/node"),
        script,
        built(name).to_str().unwrap(),
    )
    .await;
}

async fn compare(name: &str) {
    run("assets/framework.mjs", name).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs scripts/build-frameworks"]
async fn next() {
    run("stacks/next.mjs", "next").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs scripts/build-frameworks"]
async fn next_runs_a_server_action_from_a_browser() {
    if !orama_tests::browser::is_permitted() {
        return;
    }
    let node = Node::builder().arg("--base-domain=orama.localhost");
    let (node, browser) = tokio::join!(node.start(), Browser::start());
    let shop = node.tenant("shop").await;
    shop.set_secret("TOKEN", "set").await;
    let deployed = Orama::for_tenant(&shop)
        .run_in(built("next"), &["deploy"])
        .await
        .expect_code(0);
    assert!(!deployed.all().contains("top level reads"), "{deployed:?}");

    let mut tab = browser
        .open(&format!(
            "http://ns-shop.orama.localhost:{}/",
            node.addr().port()
        ))
        .await;
    tab.until(
        "document.querySelector('form')?.dataset.hydrated",
        json!("true"),
    )
    .await;
    tab.value("window.isSamePage = true").await;
    tab.fill("input[name=name]", "Zoë").await;
    tab.click("button").await;
    let state = "[document.querySelector('h1')?.innerText, window.isSamePage]";
    tab.until(state, json!(["Hello, Zoë", true])).await;
    tab.click("a").await;
    tab.until(state, json!(["About", true])).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs scripts/build-frameworks"]
async fn astro() {
    compare("astro").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs scripts/build-frameworks"]
async fn nuxt() {
    compare("nuxt").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs scripts/build-frameworks"]
async fn react_router() {
    compare("react-router").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs scripts/build-frameworks"]
async fn sveltekit() {
    compare("sveltekit").await;
}
