//! The archive of 0.3.15 also has the queued calls of outsiders, socket events, a worker node that was removed for
//! silence, and a backup with shared assets. It has no Cloudflare Worker, whose formats are those of 0.3.12.

use orama_tests::{Socket, Tenant, eventually};
use serde_json::{Value, json};

use super::release_0_3_3::{check_credentials, restore};
use super::release_0_3_12::check_large_file_and_shared_assets;
use super::{Archive, MEMBERS, check_shop, post, rows};

/// Waits until the function `visit` has received this input or message, and returns the request that it saw.
async fn await_visit(shop: &Tenant, input: &str) -> Value {
    let sql = format!(
        "SELECT request FROM visits WHERE iif(json_valid(input), input ->> '$.data', input) = '{input}'"
    );
    let request = eventually(async || {
        rows(shop, &sql).await[0]["request"]
            .as_str()
            .map(str::to_owned)
            .ok_or_else(|| format!("no visit has the input {input:?}"))
    })
    .await;
    if request.is_empty() {
        return Value::Null;
    }
    serde_json::from_str(&request).unwrap()
}

/// Lets the queued events run. Returns the requests of the anonymous caller and of the end user.
pub(super) async fn run_queued_visits(shop: &Tenant) -> [Value; 2] {
    assert_eq!(rows(shop, "SELECT * FROM visits").await, json!([]));
    post(shop, "/v1/functions/visit/enable", json!({})).await;
    assert_eq!(await_visit(shop, "for ada").await, Value::Null);
    [
        await_visit(shop, "from anybody").await,
        await_visit(shop, "from ada").await,
    ]
}

pub(super) async fn check_socket_settings(shop: &Tenant) {
    let mut socket = Socket::open(shop, "visit").await;
    assert_eq!(socket.exchange("stored ping").await, "stored pong");
    socket.send("a frame").await;
    await_visit(shop, "a frame").await;
    // Only `ws_events` invokes the function when a socket opens.
    let opened = "SELECT count(*) AS count FROM visits WHERE input LIKE '%client_id%'";
    assert_eq!(rows(shop, opened).await, json!([{"count": 1}]));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_cluster_runs_queued_calls_with_their_requests() {
    let archive = Archive::unpack("0.3.15");
    let cluster = archive.start_cluster().await;
    check_shop(&cluster, &archive).await;
    let client = |i| cluster.node(i).client("shop", &archive.stored.api_key);
    for i in 0..MEMBERS {
        check_credentials(cluster.node(i), &archive).await;
        check_large_file_and_shared_assets(&client(i), &archive).await;
    }
    let [anonymous, end_user] = run_queued_visits(&client(0)).await;
    assert_eq!(anonymous["headers"]["Cookie"], json!(["session=stored"]));
    assert_eq!(anonymous["query"], "async=1&page=2");
    assert_eq!(end_user["headers"]["X-Stored"], json!(["header"]));
    check_socket_settings(&client(0)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_backup_restores_shared_assets_and_queued_calls() {
    let archive = Archive::unpack("0.3.15");
    let node = restore(&archive).await;
    let shop = node.client("shop", &archive.stored.api_key);
    check_large_file_and_shared_assets(&shop, &archive).await;
    // This node has another master key, so it cannot decrypt the headers. The calls must still not look like events.
    for request in run_queued_visits(&shop).await {
        assert_eq!(request["headers"], json!({}), "{request}");
    }
    check_socket_settings(&shop).await;
}
