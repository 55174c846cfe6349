//! The archive of 0.3.23 has all that the earlier ones have, and migrations that kept an `AUTOINCREMENT` counter.

use orama_tests::Tenant;
use serde_json::{Value, json};

use super::release_0_3_3::{check_members, check_objects_and_assets, restore};
use super::release_0_3_12::{
    check_large_file_and_shared_assets, check_that_the_run_resumes, retry_the_exhausted_alarm,
};
use super::release_0_3_15::{check_socket_settings, run_queued_visits};
use super::{Archive, check_shop, post, read_description, rows};

/// Checks what a backup keeps too, and returns the requests of the queued calls.
async fn resume_work(shop: &Tenant, archive: &Archive) -> [Value; 2] {
    let insert = json!({"sql": "INSERT INTO orders(item) VALUES (4)"});
    post(shop, "/v1/rqlite/exec", insert).await;
    let orders = [1, 2, 4].map(|id| json!({"id": id, "item": id}));
    assert_eq!(rows(shop, "SELECT * FROM orders").await, json!(orders));

    check_large_file_and_shared_assets(shop, archive).await;
    check_that_the_run_resumes(shop, archive).await;
    retry_the_exhausted_alarm(shop).await;
    let requests = run_queued_visits(shop).await;
    check_socket_settings(shop).await;
    requests
}

#[tokio::test(flavor = "multi_thread")]
async fn the_cluster_keeps_its_history_and_resumes_its_work() {
    let archive = Archive::unpack("0.3.23");
    let cluster = archive.start_cluster().await;
    check_shop(&cluster, &archive).await;
    check_members(&cluster, &archive).await;
    let shop = cluster.node(0).client("shop", &archive.stored.api_key);
    let [anonymous, _] = resume_work(&shop, &archive).await;
    assert_eq!(anonymous["headers"]["Cookie"], json!(["session=stored"]));

    let stored: Value = read_description(&archive.dir);
    let query =
        json!({"at": stored["before_last_rows"], "sql": "SELECT count(*) AS count FROM notes"});
    let past = post(&shop, "/v1/rqlite/history/query", query).await;
    assert_eq!(past["items"], json!([{"count": 45}]));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_backup_resumes_its_work() {
    let archive = Archive::unpack("0.3.23");
    let node = restore(&archive).await;
    let shop = node.client("shop", &archive.stored.api_key);
    check_objects_and_assets(&shop, &archive).await;
    resume_work(&shop, &archive).await;
}
