//! `examples/relay`.

use std::fs;
use std::sync::atomic::{AtomicBool, Ordering};

use orama_tests::{Node, Orama, Upstream, eventually, guests, http_client, orama_binary};
use ring::hmac;
use tokio::process::Command;

use super::messenger::copy_example;

#[tokio::test]
async fn unit_tests_pass() {
    let dir = tempfile::tempdir().unwrap();
    let mut go = Command::new(guests::go_toolchain());
    go.args(["test", "-count=1", "./..."])
        .current_dir(copy_example("relay", dir.path()).await)
        .envs(guests::go_environment())
        .env("ORAMA_BIN", orama_binary());
    let output = go.output().await.unwrap();
    assert!(output.status.success(), "{output:?}");
    assert_eq!(
        String::from_utf8_lossy(&output.stdout)
            .matches("ok ")
            .count(),
        2
    );
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes much CPU time; `./check --full` runs it"]
async fn a_signed_event_is_delivered_after_a_failure() {
    let is_up = AtomicBool::new(false);
    let status = move || {
        if is_up.swap(true, Ordering::SeqCst) {
            200
        } else {
            503
        }
    };
    let target = Upstream::start(move |_| (status(), String::new())).await;
    let node = Node::builder()
        .env("ORAMA_EGRESS_ALLOW", "127.0.0.1/32")
        .start()
        .await;
    let shop = node.tenant("shop").await;
    shop.set_secret("WEBHOOK_KEY", "key").await;
    let orama = Orama::for_tenant(&shop);
    let project = copy_example("relay", orama.home()).await;
    let manifest = project.join("deliver/function.yaml");
    let settings = fs::read_to_string(&manifest).unwrap();
    fs::write(
        manifest,
        settings.replace("http://127.0.0.1:8080", &target.url),
    )
    .unwrap();
    guests::prepare_go_for_http();
    orama.ok_in(&project, &["deploy"]).await;

    for (key, status) in [("", 401), ("key", 202), ("key", 202)] {
        let signature = hmac::sign(
            &hmac::Key::new(hmac::HMAC_SHA256, key.as_bytes()),
            b"e1\npaid",
        );
        let request = http_client()
            .put(format!("{}/v1/invoke/shop/receive/events/e1", shop.url()))
            .header(
                "X-Signature",
                String::from_iter(signature.as_ref().iter().map(|byte| format!("{byte:02x}"))),
            );
        assert_eq!(request.body("paid").send().await.unwrap().status(), status);
    }
    eventually(async || {
        let query = "SELECT id FROM events WHERE delivered_at >= received_at";
        let rows = orama.ok(&["db", "query", query]).await;
        if rows.contains("e1") {
            Ok(())
        } else {
            Err(rows)
        }
    })
    .await;
    let bodies = Vec::from_iter(target.take().into_iter().map(|request| request.body));
    assert_eq!(bodies, ["paid", "paid"]);
}
