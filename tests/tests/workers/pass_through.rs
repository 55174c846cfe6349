//! Bodies pass through a Worker as they do on workerd. `repository` runs the same cases behind the manual's proxies.

use orama_tests::{Node, Orama};

const GUEST: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/guests/workers/pass-through");

async fn run_cases(args: &[&str]) {
    let mut node = tokio::process::Command::new("node");
    let status = node
        .arg(format!("{GUEST}/cases.mjs"))
        .args(args)
        .kill_on_drop(true)
        .status();
    assert!(status.await.unwrap().success(), "see the cases that FAILED");
}

#[tokio::test(flavor = "multi_thread")]
async fn bodies_arrive_whole_or_fail() {
    run_cases(&["workerd"]).await;
    let node = Node::builder()
        .env("ORAMA_EGRESS_ALLOW", "127.0.0.1")
        .start()
        .await;
    let orama = Orama::for_tenant(&node.tenant("shop").await);
    for file in ["worker.js", "wrangler.json"] {
        std::fs::copy(format!("{GUEST}/{file}"), orama.home().join(file)).unwrap();
    }
    orama.ok_in(orama.home(), &["function", "deploy"]).await;
    run_cases(&["direct", &format!("{}/v1/invoke/shop/relay", node.url())]).await;
}
