//! A killed node keeps every acknowledged write, and nothing of an unfinished turn.

use orama_tests::clock::Clock;
use orama_tests::{Node, size};
use serde_json::json;

use super::{App, await_at_least, await_erased, files_with};

const STAGED: &str = "orama_durable_object_staged_commits_total";
const TRANSACTIONS: &str = "orama_sql_transactions_total";

#[tokio::test(flavor = "multi_thread")]
async fn writes_that_had_an_effect_survive_a_kill_and_a_restart() {
    let mut node = Node::start().await;
    let app = App::create(&node, "shop").await;
    for name in ["replied", "in transaction"] {
        app.call(name, "write", json!([1])).await;
    }
    let calls = [
        app.spawn_call("marked", "writeAndMark", json!([1])),
        app.spawn_call(
            "in transaction",
            "writeAndFail",
            json!([0, "transaction", "hang"]),
        ),
    ];
    app.await_mark("in transaction").await;
    app.await_mark("written").await;
    node.crash_and_restart().await;
    for call in calls {
        assert!(!call.await.unwrap());
    }
    for name in ["replied", "marked", "in transaction"] {
        assert_eq!(app.ask(name, "verify").await, 1, "{name}");
    }

    app.call("replied", "write", json!([2])).await;
    node.stop().await;
    node.start_again().await;
    assert_eq!(app.ask("replied", "verify").await, 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_turn_may_be_larger_than_a_log_entry() {
    let mut node = Node::start().await;
    let app = App::create(&node, "shop").await;
    let megabytes = size(2, 30);
    // The second turn replaces the values of the first.
    for word in ["first", "second"] {
        app.call("a", "putLarge", json!([megabytes, word])).await;
    }
    let rows = size(2, 20);
    app.call("a", "write", json!([1])).await;
    app.call("a", "insertBlobs", json!([rows, 1_000_000])).await;
    assert!(node.metric(STAGED).await >= 3.0);

    node.crash_and_restart().await;
    let count = app.call("a", "countLarge", json!(["second"])).await;
    assert_eq!(count, megabytes);
    let query = json!(["SELECT sum(length(data)) AS bytes FROM blobs"]);
    let bytes = app.call("a", "sql", query).await;
    assert_eq!(bytes, json!([{"bytes": rows * 1_000_000}]));
    assert_eq!(app.ask("a", "verify").await, 1);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "stages 30 MB; `./check --full` runs it"]
async fn a_kill_during_staging_leaves_no_residue() {
    const MARKER: &str = "zqstagedword";
    const MEGABYTES: u32 = 30;
    let clock = Clock::default();
    let builder = Node::builder().env("ORAMA_ERASURE_DEADLINE", "2s");
    let mut node = clock.install(builder).start().await;
    let app = App::create(&node, "shop").await;
    app.call("a", "putLarge", json!([1, "kept"])).await;

    for attempt in 1.. {
        let before = node.metric(TRANSACTIONS).await;
        let call = app.spawn_call("a", "putLarge", json!([MEGABYTES, MARKER]));
        await_at_least(&node, TRANSACTIONS, before + 4.0).await;
        node.kill();
        let was_acknowledged = call.await.unwrap();
        assert_ne!(files_with(&node, MARKER), "");
        // Staged rows expire after five minutes. The sweeper looks right after the start, so the node must trust the
        // new time at once, which it does without this file.
        clock.set_ahead(attempt * 600);
        std::fs::remove_file(node.data_dir().join("clock")).unwrap();
        node.start_again().await;
        let count = app.call("a", "countLarge", json!([MARKER])).await;
        if count == 0 && !was_acknowledged {
            break;
        }
        assert_eq!(count, MEGABYTES);
        assert!(attempt < 5, "every commit ended before the kill");
        app.ask("a", "deleteAll").await;
        app.call("a", "putLarge", json!([1, "kept"])).await;
    }

    await_at_least(&node, "orama_durable_object_swept_rows_total", 1.0).await;
    app.cli().ok(&["db", "scrub", "--yes"]).await;
    await_erased(&node, MARKER).await;
    assert_eq!(app.call("a", "countLarge", json!(["kept"])).await, 1);
}
