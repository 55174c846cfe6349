//! An alarm runs without a request, whatever has happened to its object.

use std::time::Duration;

use orama_tests::clock::Clock;
use orama_tests::{Node, eventually, size};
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
async fn alarms_wait_for_a_working_release_and_can_be_retried_when_exhausted() {
    const UNSTARTED: &str = "orama_durable_object_alarms_unstarted_total";
    const EXHAUSTED: &str = "orama_durable_object_alarms_abandoned_total";
    let clock = Clock::default();
    let node = clock.install_trusted(Node::builder()).start().await;
    let app = App::create(&node, "shop").await;
    let mut seconds = 3600;
    let mut skip_ahead_until = async |metric: &str, added: f64| {
        let goal = node.metric(metric).await + added;
        while node.metric(metric).await < goal {
            seconds += 70;
            clock.set_ahead(seconds);
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
    };
    let faults = ["throw"; 7];
    for name in ["retried", "expired"] {
        app.call(name, "schedule", json!([3_600_000, faults])).await;
    }
    for release in ["no alarm handler", "throwing constructor"] {
        app.tenant.set_secret("SECRET", release).await;
        skip_ahead_until(UNSTARTED, 8.0).await;
        assert_eq!(app.listed("objects", "retried").await["alarm_failures"], 1);
    }

    app.tenant.set_secret("SECRET", "fixed").await;
    skip_ahead_until(EXHAUSTED, 2.0).await;
    for name in ["retried", "expired"] {
        assert_eq!(app.ask(name, "hasAlarm").await, false);
        let listed = app.listed("exhausted-alarms", name).await;
        assert!(
            listed["alarm"].is_null() && listed["exhausted_alarm"].is_i64(),
            "{listed}"
        );
        let mut marks = app.marks().await;
        marks.retain(|mark| mark.contains(name));
        let runs = (0..=6).map(|retry| format!("alarm of {name}, retry {retry}"));
        assert_eq!(marks, Vec::from_iter(runs));
    }

    app.exec("DELETE FROM marks").await;
    let retry = [
        "durable-object",
        "retry-alarm",
        "app",
        "Probe",
        "--name",
        "retried",
    ];
    app.cli().ok(&retry).await;
    app.await_no_alarm("retried").await;
    assert!(
        app.cli()
            .run(&retry)
            .await
            .all()
            .contains("no exhausted alarm")
    );
    app.await_mark("alarm of retried, retry 0").await;
    clock.set_ahead(seconds + 15 * 24 * 3600);
    eventually(async || {
        let listed = app.listed("exhausted-alarms", "expired").await;
        listed.is_null().then_some(()).ok_or(listed.to_string())
    })
    .await;
    assert_eq!(app.marks().await.len(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn waiting_alarms_delay_no_other() {
    let node = Node::start().await;
    let app = App::create(&node, "shop").await;
    let waiting = size(50, 200);
    app.task("each", json!(["waiting", waiting, "schedule", 0, ["hang"]]))
        .await
        .value();
    app.call("last", "schedule", json!([0])).await;
    app.await_mark("alarm of last, retry 0").await;
    node.await_metric("orama_durable_object_alarms_running", f64::from(waiting))
        .await;
}
