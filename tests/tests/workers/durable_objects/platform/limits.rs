//! The limits on a turn, on the objects' share of the database, and on a namespace's memory.

use orama_tests::{Node, eventually};
use serde_json::json;

use super::{App, limit_database};

const FULL: &[&str] = &["SQLITE_FULL", "share of its database"];

#[tokio::test(flavor = "multi_thread")]
async fn a_write_past_the_limit_of_a_turn_fails_and_the_object_continues() {
    let node = Node::start().await;
    let app = App::create(&node, "shop").await;
    app.call("a", "write", json!([1])).await;
    let instance = app.ask("a", "instance").await;
    for (method, args) in [
        ("putLarge", json!([40, "word"])),
        ("insertBlobs", json!([40, 1_000_000])),
    ] {
        let outcome = app.try_call("a", method, args).await;
        outcome.error(&["SQLITE_FULL", "32 MiB"]);
    }
    app.call("a", "write", json!([2])).await;
    assert_eq!(app.ask("a", "instance").await, instance);

    app.abort("a").await;
    assert_eq!(app.ask("a", "verify").await, 2);
    assert_eq!(app.call("a", "countLarge", json!(["word"])).await, 0);
    let blobs = app.call("a", "sql", json!(["SELECT 1 FROM blobs"])).await;
    assert_eq!(blobs, json!([]));
}

/// Uses up the share, mostly with rows of the object `a`.
async fn fill(app: &App) {
    for (name, kind) in [("a", "rows"), ("b", "keys")] {
        app.try_call(name, "fill", json!([kind])).await.error(FULL);
    }
    let outcome = app.try_call("new", "put", json!(["key", 1])).await;
    outcome.error(FULL);
}

/// Waits until there is room for a third of the share, and leaves it unused.
async fn await_room(app: &App) {
    eventually(async || {
        let outcome = app
            .try_call("new", "insertBlobs", json!([1, 700_000]))
            .await;
        outcome.is_ok().then_some(()).ok_or(format!("{outcome:?}"))
    })
    .await;
    app.ask("new", "deleteAll").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn full_objects_leave_room_for_others_and_can_still_delete() {
    let mut node = Node::start().await;
    let app = App::create(&node, "shop").await;
    limit_database(&node, "4MiB").await;
    app.call("kept", "put", json!(["key", "value"])).await;
    fill(&app).await;

    // The next process has to claim the shards in a full namespace.
    node.crash_and_restart().await;
    assert_eq!(app.call("kept", "get", json!(["key"])).await, "value");
    app.exec("CREATE TABLE own AS SELECT zeroblob(100000)")
        .await;
    app.task("enqueue", json!(["consumed"])).await.value();
    app.await_mark("consumed").await;
    app.call("sleeper", "schedule", json!([0])).await;
    app.await_mark("alarm of sleeper, retry 0").await;
    app.await_no_alarm("sleeper").await;
    assert_eq!(app.call("kept", "remove", json!(["key"])).await, true);

    app.call("a", "sql", json!(["DELETE FROM blobs"])).await;
    await_room(&app).await;
    let check = app.call("a", "sql", json!(["PRAGMA integrity_check"]));
    assert_eq!(check.await, json!([{"integrity_check": "ok"}]));

    fill(&app).await;
    app.ask("a", "deleteAll").await;
    await_room(&app).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn objects_cannot_take_the_memory_of_another_namespace() {
    let mut node = Node::start().await;
    let greedy = App::create(&node, "greedy").await;
    let shop = App::create(&node, "shop").await;
    for app in [&greedy, &shop] {
        app.ask("a", "increment").await;
    }
    // The limit is set only now, because compilers need more.
    node.stop().await;
    node.reconfigure(|builder| builder.env("ORAMA_MEMORY_LIMIT", "768MiB"));
    node.start_again().await;

    let error = greedy.task("hoard", json!([48])).await.error(&["memory"]);
    assert_eq!(error["overloaded"], true);
    assert!(node.metric("orama_durable_objects_live").await > 8.0);
    assert_eq!(shop.ask("a", "increment").await, 2);
    shop.call("b", "write", json!([1])).await;
    assert_eq!(shop.ask("b", "verify").await, 1);
}
