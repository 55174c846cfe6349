//! The objects' share holds under concurrent writes, and an object can always shrink.

use futures::future::join_all;
use orama_tests::cluster::{Cluster, Options};
use orama_tests::{Node, size};
use serde_json::json;

use super::{App, limit_database};
use crate::durable_objects::failover::THREE_NODES;

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_writers_on_three_nodes_stay_within_the_share_and_can_delete() {
    let cluster = Cluster::start(3, Options::default()).await;
    cluster.converged(THREE_NODES).await;
    let app = App::create(cluster.node(0), "shop").await;
    limit_database(cluster.node(0), "16MiB").await;
    let index = "CREATE VIRTUAL TABLE notes USING fts5(text); WITH RECURSIVE n(i) AS \
        (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 2000) INSERT INTO notes SELECT hex(randomblob(20)) FROM n";
    app.call("search", "sql", json!([index])).await;
    let names = Vec::from_iter((0..24).map(|number| format!("writer {number}")));
    join_all(names.iter().map(|name| app.ask(name, "instance"))).await;

    let writes = names
        .iter()
        .map(|name| app.try_call(name, "putLarge", json!([2, "word"])));
    let outcomes = join_all(writes).await;
    let classes = app
        .tenant
        .get("/v1/durable-objects/classes")
        .await
        .expect(200)
        .json();
    let ratio = classes["bytes"].as_f64().unwrap() / classes["limit_bytes"].as_f64().unwrap();
    assert!(ratio < 1.05, "{classes}");
    for (name, outcome) in names.iter().zip(outcomes) {
        let stored = app.call(name, "countLarge", json!(["word"])).await;
        assert_eq!(stored, if outcome.is_ok() { 2 } else { 0 }, "{outcome:?}");
    }

    app.try_call("search", "fill", json!(["keys"]))
        .await
        .error(&["SQLITE_FULL"]);
    app.call(
        "search",
        "sql",
        json!(["DELETE FROM notes WHERE rowid % 2 = 0"]),
    )
    .await;
    app.call(
        "search",
        "sql",
        json!(["INSERT INTO notes(notes) VALUES ('optimize')"]),
    )
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_delete_whose_trigger_inserts_stays_within_the_size_limit() {
    let node = Node::start().await;
    let app = App::create(&node, "shop").await;
    limit_database(&node, "16MiB").await;
    let schema = "CREATE TABLE old (n); CREATE TABLE archive (data); WITH RECURSIVE n(i) AS \
        (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 150) INSERT INTO old SELECT i FROM n; \
        CREATE TRIGGER keep AFTER DELETE ON old BEGIN INSERT INTO archive VALUES (randomblob(100000)); END";
    app.call("a", "sql", json!([schema])).await;

    let outcome = app.try_call("a", "sql", json!(["DELETE FROM old"])).await;
    assert!(!outcome.is_ok(), "{outcome:?}");
    let bytes = app.listed("objects", "a").await["bytes"].as_u64().unwrap();
    assert!(bytes < 100_000, "{bytes}");
    app.call("a", "sql", json!(["DELETE FROM old WHERE n <= 10"]))
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_large_table_can_be_rewritten_in_batches_and_dropped() {
    let node = Node::start().await;
    let app = App::create(&node, "shop").await;
    app.call("a", "write", json!([1])).await;
    let stored_bytes = async || app.listed("objects", "a").await["bytes"].as_u64().unwrap();
    let before = stored_bytes().await;
    // The full size is more than the object's memory.
    let batches = size(1, 30);
    for _ in 0..batches {
        app.call("a", "insertBlobs", json!([2000, 2500])).await;
    }
    let content = json!(["SELECT count(*), sum(unicode(hex(substr(data, -1)))) FROM blobs"]);
    let expected = app.call("a", "sql", content.clone()).await;
    app.try_call("a", "undoDrop", json!([]))
        .await
        .error(&["planned failure"]);
    app.ask("a", "rewriteBlobs").await;
    app.abort("a").await;
    assert_eq!(app.call("a", "sql", content).await, expected);

    app.call("a", "sql", json!(["DROP TABLE blobs"])).await;
    // Only the trunks of the freelist stay, so nothing of the rows is stored.
    assert!(stored_bytes().await < before + batches * 60_000);
    // Neither are rows that went into free pages, and were rolled back.
    app.abort("a").await;
    let after_drop = stored_bytes().await;
    app.try_call("a", "undoInsert", json!([]))
        .await
        .error(&["planned failure"]);
    assert!(stored_bytes().await < after_drop + 20_000);
    app.call("a", "write", json!([2])).await;
    app.abort("a").await;
    assert_eq!(app.ask("a", "verify").await, 2);
}
