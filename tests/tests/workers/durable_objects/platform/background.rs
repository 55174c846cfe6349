//! Work that outlives its event or its caller is finished, and leaves nothing behind.

use orama_proto::limits::{CALL_DEPTH_MAX, FETCHES_PER_NAMESPACE};
use orama_tests::{Node, Socket, Upstream, eventually};
use serde_json::{Value, json};

use super::{App, await_at_least, operator};

const DROPPED: &str = "orama_durable_object_dropped_work_total";

#[tokio::test(flavor = "multi_thread")]
async fn timers_have_their_grace_and_then_make_room() {
    // With so few slots, a namespace has at most 48 live objects.
    const OBJECTS: usize = 52;
    let node = Node::builder().env("ORAMA_MAX_RUNNING", "8").start().await;
    let app = App::create(&node, "shop").await;
    let mut socket = Socket::at(&node.url(), "/v1/invoke/shop/app")
        .await
        .unwrap();
    app.call("room", "saveLater", json!(["secret"])).await;
    app.await_mark("holding secret").await;
    app.tenant.set_secret("SECRET", "new").await;
    assert_eq!(socket.until_closed().await, Some(1012));
    app.exec("INSERT INTO marks VALUES ('release secret')")
        .await;
    assert_eq!(app.ask("room", "afterHold").await["released"], "secret");

    app.task("each", json!(["signal", OBJECTS, "leave", "signal"]))
        .await
        .value();
    assert_eq!(node.metric(DROPPED).await, 0.0);
    app.task("each", json!(["timer", OBJECTS, "leave", "timer"]))
        .await
        .value();
    await_at_least(&node, DROPPED, 1.0).await;
    eventually(async || {
        let logs = app.tenant.get("/v1/logs").await;
        let is_logged = logs.text().contains("background work were dropped");
        is_logged.then_some(()).ok_or("no log line".into())
    })
    .await;
    operator(&node).ok(&["namespace", "suspend", "shop"]).await;
    node.await_metric(DROPPED, OBJECTS as f64).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_object_gets_back_what_the_end_of_an_invocation_frees() {
    let page = Upstream::start(|_| (200, "x".repeat(1 << 20))).await;
    let node = Node::builder()
        .env("ORAMA_EGRESS_ALLOW", "127.0.0.1/32")
        .start()
        .await;
    let app = App::create(&node, "shop").await;
    for keeps_reader in [false, true] {
        for _ in 0..=FETCHES_PER_NAMESPACE / 8 {
            let calls = json!(["fetcher", 8, "fetchWithoutReading", page.url, keeps_reader]);
            app.task("each", calls).await.value();
        }
        if !keeps_reader {
            node.await_metric("orama_egress_running", 0.0).await;
        }
    }

    let services = json!([{"binding": "SELF", "service": "app"}]);
    app.deploy(240, |config| config["services"] = services)
        .await;
    app.call("a", "pollService", json!([3 * CALL_DEPTH_MAX]))
        .await;
    app.await_mark("polled").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn calls_and_messages_arrive_in_order_after_their_sender_has_left() {
    const MESSAGES: usize = 1000;
    let node = Node::start().await;
    let app = App::create(&node, "shop").await;
    app.task("insertAndDelete", json!([30])).await.value();
    assert_eq!(app.marks().await, [""; 0]);

    for name in ["b", "c", "d"] {
        app.task("unawaited", json!([name])).await.value();
        app.await_mark(&format!("called {name}")).await;
        assert_eq!(app.ask(name, "increment").await, 2);
    }

    let mut socket = Socket::at(&node.url(), "/v1/invoke/shop/app")
        .await
        .unwrap();
    assert_eq!(socket.exchange("x".repeat(5_000_000)).await, "5000000");
    for _ in 0..MESSAGES {
        socket.send("x".repeat(500)).await;
    }
    socket.half_close().await;
    app.await_mark("closed").await;
    assert_eq!(
        app.call("room", "get", json!(["messages"])).await,
        MESSAGES + 1
    );
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes minutes; `./check --full` runs it"]
async fn two_million_calls_leave_the_memory_flat() {
    const ROUNDS: usize = 10;
    let node = Node::start().await;
    let app = App::create(&node, "shop").await;
    let instance: Value = app.ask("a", "instance").await;
    let mut resident = Vec::new();
    for _ in 0..ROUNDS {
        for _ in 0..40 {
            app.task("repeat", json!(["a", 5000, "increment"]))
                .await
                .value();
        }
        resident.push(node.resident_bytes() >> 20);
    }
    println!("resident MiB after each 200,000 calls: {resident:?}");
    assert_eq!(app.ask("a", "instance").await, instance);
    assert_eq!(app.ask("a", "increment").await, 2_000_001);
    // The caches fill in the first half.
    let (first, second) = resident.split_at(ROUNDS / 2);
    assert!(second.iter().max().unwrap() < &(first.iter().max().unwrap() + 16));
}
