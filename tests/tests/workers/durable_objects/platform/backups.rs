//! What backups, point-in-time restores and erasure do to objects.

use orama_proto::Timestamp;
use orama_tests::Node;
use serde_json::json;

use super::{App, await_erased, files_with, operator};

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_restores_objects_on_another_node_and_under_another_name() {
    let (node, new_node) = tokio::join!(Node::start(), Node::start());
    let app = App::create(&node, "shop").await;
    app.call("a", "write", json!([1])).await;
    app.call("a", "putLarge", json!([1, "word"])).await;
    let identity = app.ask("a", "identity").await;
    let unique_id = app.task("uniqueId", json!([])).await.value();
    let increment = json!({"id": unique_id, "method": "increment", "args": []});
    assert_eq!(app.post(increment.clone()).await.value(), 1);
    // The pause keeps the alarm due until the backup is taken.
    let source = operator(&node);
    source.ok(&["namespace", "pause", "shop"]).await;
    app.call("sleeper", "schedule", json!([0])).await;
    let dir = node.scratch().join("backup").display().to_string();
    source.ok(&["backup", &dir]).await;
    app.call("a", "write", json!([2])).await;

    let target = operator(&new_node);
    target.ok(&["restore", &dir]).await;
    let restore = ["restore", &dir, "-n", "shop", "--as", "copy"];
    let restored = source.json(&restore).await;
    let copy = node.client("copy", restored["api_keys"]["copy"].as_str().unwrap());
    for (orama, tenant) in [(&target, new_node.client_for(&app.tenant)), (&source, copy)] {
        let restored = App::new(tenant);
        assert_eq!(restored.ask("a", "identity").await, identity);
        assert_eq!(restored.ask("a", "verify").await, 1);
        assert_eq!(restored.call("a", "countLarge", json!(["word"])).await, 1);
        assert_eq!(restored.post(increment.clone()).await.value(), 2);
        assert!(restored.marks().await.is_empty());
        let namespace = &restored.tenant.namespace;
        orama.ok(&["namespace", "resume", namespace]).await;
        restored.await_mark("alarm of sleeper, retry 0").await;
    }

    // The copy has the same ids, on the same node, but shares nothing.
    assert_eq!(app.ask("a", "verify").await, 2);
    assert_eq!(app.post(increment).await.value(), 2);
    assert!(app.marks().await.is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_restores_the_objects_of_a_deleted_namespace_under_its_own_name() {
    let node = Node::start().await;
    let app = App::create(&node, "shop").await;
    assert_eq!(app.ask("a", "increment").await, 1);
    let orama = operator(&node);
    let dir = node.scratch().join("backup").display().to_string();
    orama.ok(&["backup", &dir]).await;
    assert_eq!(app.ask("a", "increment").await, 2);

    orama.ok(&["namespace", "delete", "shop", "--force"]).await;
    orama.ok(&["restore", &dir, "-n", "shop"]).await;
    orama.ok(&["namespace", "resume", "shop"]).await;
    assert_eq!(app.ask("a", "increment").await, 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_point_in_time_restore_leaves_objects_as_they_are() {
    let node = Node::start().await;
    let app = App::create(&node, "shop").await;
    app.call("a", "write", json!([1])).await;
    let before = Timestamp::now().to_string();
    app.exec("INSERT INTO marks VALUES ('undone')").await;
    app.call("a", "write", json!([2])).await;
    app.call("a", "schedule", json!([3_600_000])).await;
    assert_eq!(app.ask("new", "increment").await, 1);

    let restore = ["db", "restore", "--at", &before, "--yes"];
    app.cli().ok(&restore).await;
    assert!(app.marks().await.is_empty());
    assert_eq!(app.ask("new", "increment").await, 2);
    app.abort("a").await;
    assert_eq!(app.ask("a", "verify").await, 2);
    assert_eq!(app.ask("a", "hasAlarm").await, true);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_scrub_erases_deleted_values_and_deleting_the_namespace_erases_all() {
    const DELETED: &str = "zqdeletedword";
    const KEPT: &str = "zqkeptword";
    let builder = Node::builder().env("ORAMA_ERASURE_DEADLINE", "2s");
    let node = builder.start().await;
    let app = App::create(&node, "shop").await;
    let sql = async |args| app.call("a", "sql", args).await;
    sql(json!(["CREATE TABLE notes (text TEXT UNIQUE)"])).await;
    for word in [DELETED, KEPT] {
        sql(json!(["INSERT INTO notes VALUES (?)", word])).await;
        app.call("a", "put", json!([word, word])).await;
    }
    app.call("a", "put", json!(["replaced", DELETED])).await;
    // The name is erased with its object. The values are too large to be deleted by the commit itself.
    app.call(DELETED, "putLarge", json!([1, DELETED])).await;

    sql(json!(["DELETE FROM notes WHERE text = ?", DELETED])).await;
    app.call("a", "remove", json!([DELETED])).await;
    app.call("a", "put", json!(["replaced", ""])).await;
    app.ask(DELETED, "deleteAll").await;
    assert_ne!(files_with(&node, DELETED), "");
    app.cli().ok(&["db", "scrub", "--yes"]).await;
    await_erased(&node, DELETED).await;

    app.call("a", "put", json!(["after the scrub", 1])).await;
    app.abort("a").await;
    let notes = sql(json!(["SELECT text FROM notes"])).await;
    assert_eq!(notes, json!([{"text": KEPT}]));
    assert_eq!(app.call("a", "get", json!([KEPT])).await, KEPT);
    assert_ne!(files_with(&node, KEPT), "");

    let delete = ["namespace", "delete", "shop", "--force"];
    operator(&node).ok(&delete).await;
    await_erased(&node, KEPT).await;
    node.await_metric("orama_durable_objects_live", 0.0).await;
}
