//! The archive of 0.3.12 also has shared assets, block checksums, an exhausted alarm and a sleeping workflow run. It
//! keeps its Worker and that release's JavaScript engine, so nothing is deployed again.

use orama_tests::{Orama, Tenant, eventually};
use serde::Deserialize;
use serde_json::Value;

use super::release_0_3_3::{check_members, check_objects_and_assets, restore};
use super::{Archive, MEMBERS, check_shop, get, read_description};

/// The further fields of this archive's `cluster.json`.
#[derive(Deserialize)]
struct Stored {
    /// The id of a stored file of several blocks.
    large_file: String,
}

pub(super) async fn check_large_file_and_shared_assets(shop: &Tenant, archive: &Archive) {
    let stored: Stored = read_description(&archive.dir);
    let large = "unchanged ".repeat(30_000);
    for path in [
        &format!("/v1/storage/get/{}", stored.large_file),
        "/v1/invoke/shop/site@1/large.txt",
        "/v1/invoke/shop/site@2/large.txt",
    ] {
        assert!(get(shop, path).await.text() == large, "{path}");
    }
    let page = get(shop, "/v1/invoke/shop/site@1/help/").await;
    assert_eq!(page.text(), "<h1>First page</h1>");
}

/// Waits until the Worker's response has this value in a field, and returns the response.
async fn await_field(shop: &Tenant, path: &str, field: &str, value: Value) -> Value {
    let path = format!("/v1/invoke/shop/rooms/{path}");
    eventually(async || match shop.get(&path).await {
        reply if reply.status == 200 && reply.json()[field] == value => Ok(reply.json()),
        reply => Err(format!("{reply:?}")),
    })
    .await
}

pub(super) async fn check_that_the_run_resumes(shop: &Tenant, archive: &Archive) {
    let run = await_field(shop, "order", "status", "complete".into()).await;
    assert_eq!(run["output"]["item"], "stored order");
    // The older release ran the first step, and this one the second.
    let seconds = |step: &str| run["output"][step].as_i64().unwrap() / 1000;
    assert!(seconds("placedAt") <= archive.stored.written_at, "{run}");
    assert!(seconds("shippedAt") > archive.stored.written_at, "{run}");
}

pub(super) async fn retry_the_exhausted_alarm(shop: &Tenant) {
    shop.set_secret("REPAIRED", "yes").await;
    let room = await_field(shop, "?name=failing", "hasRung", false.into()).await;
    assert_eq!(room["alarm"], Value::Null);
    // This fails unless the alarm is exhausted.
    let retry = [
        "durable-object",
        "retry-alarm",
        "rooms",
        "Room",
        "--name",
        "failing",
    ];
    Orama::for_tenant(shop).ok(&retry).await;
    await_field(shop, "?name=failing", "hasRung", true.into()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_cluster_resumes_its_work_without_a_redeploy() {
    let archive = Archive::unpack("0.3.12");
    let cluster = archive.start_cluster().await;
    check_shop(&cluster, &archive).await;
    check_members(&cluster, &archive).await;
    let client = |i| cluster.node(i).client("shop", &archive.stored.api_key);
    for shop in (0..MEMBERS).map(client) {
        check_large_file_and_shared_assets(&shop, &archive).await;
    }
    check_that_the_run_resumes(&client(0), &archive).await;
    retry_the_exhausted_alarm(&client(0)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_backup_resumes_its_work_without_a_redeploy() {
    let archive = Archive::unpack("0.3.12");
    let node = restore(&archive).await;
    let shop = node.client("shop", &archive.stored.api_key);
    check_objects_and_assets(&shop, &archive).await;
    check_large_file_and_shared_assets(&shop, &archive).await;
    check_that_the_run_resumes(&shop, &archive).await;
    retry_the_exhausted_alarm(&shop).await;
}
