//! Sleeping runs outlast deploys, a disabled function, a restart, and a backup and restore.

use orama_tests::{Node, Orama};
use reqwest::Method;
use serde_json::json;

use super::{Shop, invocation_path, jobs, note};

const BACKUP_KEY: &str = "BwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwc=";

#[tokio::test(flavor = "multi_thread")]
async fn a_run_keeps_its_version_until_it_is_moved_or_the_function_is_deleted() {
    let node = Node::start().await;
    let shop = Shop::on(&node).await;
    for id in ["stays", "moved", "disabled", "deleted"] {
        shop.start(id, "release").await;
        shop.await_status(id, "sleeping").await;
    }
    shop.start("fixed", "buggy").await;
    shop.expect_failure("fixed", &["a bug"]).await;

    // Create enough versions to trigger pruning. Even-numbered versions have `RELEASE=second`.
    shop.0.deploy(jobs().env("RELEASE", "second")).await;
    for version in 1..=102 {
        let body = json!({"version": version}).to_string();
        shop.post("/v1/functions/jobs/rollback", &body)
            .await
            .expect(200);
    }
    let mut versions: Vec<u64> = shop
        .0
        .versions("jobs")
        .await
        .iter()
        .map(|info| info.version)
        .collect();
    versions.sort_unstable();
    assert_eq!(versions[..2], [1, 5]);

    for id in ["moved", "fixed"] {
        let moved = shop
            .post(&format!("/v1/runs/{id}/retry"), r#"{"version":104}"#)
            .await;
        assert_eq!(moved.expect(200).json()["version"], 104);
    }
    shop.signal("stays", "go", "").await;
    shop.signal("moved", "go", "").await;
    for (id, release) in [("stays", "first"), ("moved", "second"), ("fixed", "second")] {
        assert_eq!(shop.output(id).await, release, "{id}");
        assert_eq!(shop.notes(id).await, json!(["before"]), "{id}");
    }

    shop.post("/v1/functions/jobs/disable", "")
        .await
        .expect(200);
    shop.signal("disabled", "go", "").await;
    let held = shop.await_status("disabled", "running").await;
    assert_eq!(held["signals"][0]["name"], "go");
    shop.post("/v1/functions/jobs/enable", "").await.expect(200);
    assert_eq!(shop.output("disabled").await, "first");

    shop.0
        .call(Method::DELETE, "/v1/functions/jobs", "")
        .await
        .expect(200);
    shop.expect_failure("deleted", &["deleted"]).await;
    shop.post("/v1/runs/deleted/retry", "").await.expect(404);
    let version = shop.0.deploy(jobs()).await.version;
    let body = json!({"version": version}).to_string();
    shop.post("/v1/runs/deleted/retry", &body).await.expect(200);
    shop.signal("deleted", "go", "").await;
    assert_eq!(shop.output("deleted").await, "first");
    assert_eq!(shop.notes("deleted").await, json!(["before"]));
}

fn operator(node: &Node) -> Orama {
    Orama::new()
        .env("ORAMA_API_URL", node.url())
        .env("ORAMA_ADMIN_TOKEN", node.admin_token())
        .env("ORAMA_BACKUP_KEY", BACKUP_KEY)
}

#[tokio::test(flavor = "multi_thread")]
async fn durable_work_survives_a_crash_and_a_restore() {
    let mut node = Node::start().await;
    let shop = Shop::on(&node).await;
    for id in ["restarted", "restored"] {
        shop.start(id, "release").await;
        shop.await_status(id, "sleeping").await;
    }
    shop.start("votes", "votes").await;
    shop.signal("votes", "vote", r#""kept""#).await;
    let reminder = [("delay", "3d"), ("invocation-id", "reminder")];
    let scheduled = shop
        .queue(&reminder, note("never", "1"))
        .await
        .expect(202)
        .json();
    let scheduled = shop.get(&invocation_path(&scheduled)).await;
    shop.start("nap", "nap").await;
    shop.await_notes("nap", json!(["before"])).await;

    node.crash_and_restart().await;
    let shop = Shop(node.client_for(&shop.0));
    // This run must wake by its timer alone.
    shop.await_notes("nap", json!(["before", "after"])).await;
    shop.signal("restarted", "go", "").await;
    assert_eq!(shop.output("restarted").await, "first");

    let mut first = note("ordered", "1");
    first["gate"] = json!("ordered");
    for input in [first, note("ordered", "2"), note("ordered", "3")] {
        shop.queue(&[("key", "k")], input).await.expect(202);
    }
    shop.await_notes("ordered", json!(["1"])).await;
    let backup = tempfile::tempdir().unwrap();
    let backup = backup.path().to_str().unwrap();
    operator(&node).ok(&["backup", backup]).await;
    drop(node);
    let node = Node::start().await;
    operator(&node).ok(&["restore", backup]).await;
    operator(&node).ok(&["namespace", "resume", "shop"]).await;
    let shop = Shop(node.client_for(&shop.0));
    // The attempt that was running during the backup is repeated, and still holds its key.
    shop.await_notes("ordered", json!(["1", "1"])).await;
    shop.open_gate("ordered").await;

    shop.await_notes("ordered", json!(["1", "1", "2", "3"]))
        .await;
    for id in ["restored", "votes"] {
        shop.signal(id, "go", "").await;
    }
    for id in ["restarted", "restored"] {
        assert_eq!(shop.output(id).await, "first");
        assert_eq!(shop.notes(id).await, json!(["before"]));
    }
    assert_eq!(
        shop.output("votes").await,
        json!([true, "kept", null, null])
    );
    assert_eq!(shop.get(&invocation_path(&scheduled)).await, scheduled);
    let again = shop.queue(&reminder, note("never", "1")).await.json();
    assert_eq!(again["invocation_id"], scheduled["invocation_id"]);
}
