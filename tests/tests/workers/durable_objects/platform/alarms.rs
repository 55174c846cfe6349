//! An alarm runs without a request, whatever has happened to its object.

use orama_tests::Node;
use orama_tests::clock::Clock;
use reqwest::Method;
use serde_json::json;

use super::{App, await_at_least, operator, stops};

#[tokio::test(flavor = "multi_thread")]
async fn an_alarm_waits_in_a_paused_namespace_and_wakes_its_object_by_name() {
    let node = Node::start().await;
    let app = App::create(&node, "shop").await;
    let operator = operator(&node);
    let instance = app.ask("evicted", "instance").await;
    operator.ok(&["namespace", "pause", "shop"]).await;
    // Objects keep running and still take calls, as functions do.
    assert_eq!(app.ask("evicted", "instance").await, instance);
    for name in ["aborted", "evicted"] {
        app.call(name, "schedule", json!([0])).await;
    }
    app.abort("aborted").await;
    await_at_least(&node, &stops("idle"), 1.0).await;
    node.await_metric("orama_durable_objects_live", 0.0).await;
    assert!(app.marks().await.is_empty());

    operator.ok(&["namespace", "resume", "shop"]).await;
    for name in ["aborted", "evicted"] {
        app.await_mark(&format!("alarm of {name}, retry 0")).await;
        app.await_no_alarm(name).await;
    }
    assert_eq!(app.marks().await.len(), 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn alarms_survive_a_kill_before_and_during_their_run() {
    let clock = Clock::default();
    let mut node = clock.install(Node::builder()).start().await;
    let app = App::create(&node, "shop").await;
    app.call("later", "schedule", json!([3_600_000])).await;
    app.call("running", "schedule", json!([0, ["hang"]])).await;
    let interrupted = "alarm of running, retry 0";
    app.await_mark(interrupted).await;

    // The running alarm leaves the namespace's only concurrency slot to requests.
    let limit_concurrency = async |limit: &str| {
        let limits = json!({"limits": {"concurrency": limit}});
        let path = "/v1/admin/namespaces/shop/limits";
        let reply = node.admin(Method::PATCH, path, Some(limits)).await;
        reply.expect(200);
    };
    limit_concurrency("1").await;
    assert_eq!(app.ask("later", "hasAlarm").await, true);
    limit_concurrency("default").await;

    node.kill();
    clock.set_ahead(3_600);
    node.start_again().await;
    app.await_mark("alarm of later, retry 0").await;
    await_at_least(&node, "orama_durable_object_events_total", 2.0).await;
    app.await_no_alarm("running").await;
    // The kill was not the object's fault, so it does not count as an attempt.
    let marks = app.marks().await;
    let runs = marks.iter().filter(|mark| *mark == interrupted);
    assert_eq!(runs.count(), 2, "{marks:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_alarm_that_resets_its_object_is_retried() {
    let node = Node::start().await;
    let app = App::create(&node, "shop").await;
    for fault in ["abort", "trap"] {
        app.call(fault, "schedule", json!([0, [fault]])).await;
    }
    for fault in ["abort", "trap"] {
        app.await_mark(&format!("alarm of {fault}, retry 1")).await;
        app.await_no_alarm(fault).await;
    }
    assert_eq!(app.marks().await.len(), 4);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "the retries take two minutes; `./check --full` runs it"]
async fn an_alarm_is_dropped_after_six_retries() {
    let node = Node::start().await;
    let app = App::create(&node, "shop").await;
    let faults = ["throw"; 8];
    app.call("a", "schedule", json!([0, faults])).await;
    let abandoned = "orama_durable_object_alarms_abandoned_total";
    node.await_metric(abandoned, 1.0).await;
    app.await_no_alarm("a").await;
    let runs = (0..=6).map(|retry| format!("alarm of a, retry {retry}"));
    assert_eq!(app.marks().await, Vec::from_iter(runs));
}
