//! A fault in a turn or a transaction discards its writes, and nothing else.

use orama_proto::invocation::{InvocationStatus, Trigger};
use orama_tests::{Node, eventually, size};
use serde_json::{Value, json};

use super::App;

/// Asserts that the object `a` has all of this generation, and nothing of a later one.
async fn expect_generation(app: &App, generation: u32, case: &str) {
    assert_eq!(app.ask("a", "verify").await, generation, "{case}");
    assert_eq!(app.ask("a", "hasAlarm").await, false, "{case}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reset_discards_only_the_open_turn() {
    let node = Node::start().await;
    let app = App::create(&node, "shop").await;
    let bystander = app.ask("b", "instance").await;
    let cases = [
        ("turn", "trap", "memory"),
        ("transaction", "trap", "memory"),
        ("transaction", "abort", "planned abort"),
        ("transactionSync", "ignoreRollback", "UNIQUE"),
    ];
    for (generation, (scope, fault, words)) in (1..).zip(cases) {
        let case = format!("{fault} in a {scope}");
        app.call("a", "write", json!([generation])).await;
        let instance = app.ask("a", "instance").await;
        let outcome = app.try_call("a", "writeAndFail", json!([0, scope, fault]));
        assert_eq!(outcome.await.error(&[words])["retryable"], false, "{case}");
        assert_ne!(app.ask("a", "instance").await, instance, "{case}");
        expect_generation(&app, generation, &case).await;
    }
    assert_eq!(app.ask("b", "instance").await, bystander);
}

/// A script cannot catch the error, so the object is reset and its open turn is discarded.
#[tokio::test(flavor = "multi_thread")]
async fn running_out_of_memory_rolls_a_transaction_back() {
    let node = Node::start().await;
    let app = App::create(&node, "shop").await;
    app.call("a", "write", json!([1])).await;
    for scope in ["transactionSync", "transaction", "turn"] {
        let instance = app.ask("a", "instance").await;
        let outcome = app.try_call("a", "writeAndFail", json!([0, scope, "exhaustMemory"]));
        outcome.await.error(&["memory"]);
        assert_ne!(app.ask("a", "instance").await, instance, "{scope}");
        expect_generation(&app, 1, scope).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_timeout_limits_computing_and_discards_the_open_turn() {
    const TIMEOUT_SECONDS: u32 = 3;
    let node = Node::start().await;
    let owner = App::new(node.tenant("shop").await);
    owner.deploy(TIMEOUT_SECONDS, |_| {}).await;
    // The caller needs a longer timeout than the object, to see it fail.
    let bind_to_owner = |config: &mut Value| {
        config["name"] = json!("front");
        config["durable_objects"]["bindings"][0]["script_name"] = json!("app");
        for key in ["migrations", "queues"] {
            config.as_object_mut().unwrap().remove(key);
        }
    };
    owner.deploy(240, bind_to_owner).await;
    let front = App {
        function: "front",
        ..owner
    };

    front.call("a", "write", json!([1])).await;
    let instance = front.ask("a", "instance").await;
    let longer_than_timeout = (TIMEOUT_SECONDS + 1) * 1000;
    front.call("a", "wait", json!([longer_than_timeout])).await;
    assert_eq!(front.ask("a", "instance").await, instance);

    for scope in size(&["transaction"][..], &["transaction", "turn"]) {
        let outcome = front.try_call("a", "writeAndFail", json!([0, scope, "spin"]));
        outcome.await.error(&["was reset", "timeout"]);
        expect_generation(&front, 1, scope).await;
    }
    eventually(async || {
        let records = front.tenant.logs("app").await.invocations;
        let is_recorded = records.iter().any(|record| {
            record.trigger_type == Trigger::Object && record.status == InvocationStatus::Timeout
        });
        is_recorded.then_some(()).ok_or(format!("{records:?}"))
    })
    .await;
}
