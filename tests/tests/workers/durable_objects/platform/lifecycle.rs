//! Objects are evicted and restarted without losing calls, and each event is recorded and counted.

use std::time::Instant;

use futures::future::join_all;
use orama_proto::Timestamp;
use orama_proto::api::usage::{Month, UsageReport};
use orama_proto::invocation::{InvocationStatus, Trigger};
use orama_proto::limits::{LOG_LINES_MAX, MESSAGES_PER_BATCH, MESSAGES_PER_INVOCATION};
use orama_tests::{Node, eventually};
use serde_json::{Value, json};

use super::{App, stops};

#[tokio::test(flavor = "multi_thread")]
async fn calls_during_evictions_run_exactly_once() {
    // With so few slots, a namespace has at most 48 live objects.
    const OBJECTS: usize = 56;
    let node = Node::builder().env("ORAMA_MAX_RUNNING", "8").start().await;
    let app = App::create(&node, "shop").await;
    // Each caller follows another, and so calls the objects that were used least recently.
    let firsts = [0, 1, OBJECTS / 2];
    let visits = firsts.map(|first| app.task("visit", json!([OBJECTS, first])));
    let visits = join_all(visits).await.into_iter();
    let visits = Vec::from_iter(visits.map(|outcome| outcome.value()));
    for object in 0..OBJECTS {
        let mut counts = Vec::from_iter(visits.iter().map(|it| it[object].as_u64().unwrap()));
        counts.sort_unstable();
        assert_eq!(counts, [1, 2, 3], "object {object}");
    }
    assert!(node.metric(&stops("evicted")).await + node.metric(&stops("idle")).await > 0.0);
}

#[tokio::test(flavor = "multi_thread")]
async fn objects_call_each_other_while_their_caller_holds_the_only_slot() {
    let node = Node::builder().env("ORAMA_MAX_RUNNING", "1").start().await;
    let app = App::create(&node, "shop").await;
    let visited = app.call("a", "relay", json!([["b", "a"]])).await;
    assert_eq!(visited, json!(["a", "b", "a"]));
}

/// Makes a change while an event of the object `a` runs. Returns what that event saw, and what the next call sees.
async fn change_during_event(app: &App, name: &str, change: impl Future) -> (Value, Value) {
    let running = app.call("a", "hold", json!([name]));
    let next = async {
        app.await_mark(&format!("holding {name}")).await;
        change.await;
        let release = format!("INSERT INTO marks VALUES ('release {name}')");
        tokio::join!(app.ask("a", "afterHold"), app.exec(&release)).0
    };
    tokio::join!(running, next)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_secret_and_a_deploy_restart_objects_after_their_running_events() {
    let node = Node::start().await;
    let app = App::create(&node, "shop").await;
    app.tenant.set_secret("SECRET", "old").await;

    // The next instance sees the last write of the running event, so the two have not overlapped.
    let change = app.tenant.set_secret("SECRET", "new");
    let (running, next) = change_during_event(&app, "secret", change).await;
    assert_eq!(running, json!({"release": "first", "secret": "old"}));
    let expected = json!({"release": "first", "secret": "new", "released": "secret"});
    assert_eq!(next, expected);

    let deploy = async {
        app.await_mark("holding endless").await;
        app.deploy(240, |config| config["vars"]["RELEASE"] = json!("second"))
            .await;
    };
    let (endless, (running, next)) = tokio::join!(
        app.try_call("b", "hold", json!(["endless"])),
        change_during_event(&app, "deploy", deploy),
    );
    assert_eq!(running, json!({"release": "first", "secret": "new"}));
    let expected = json!({"release": "second", "secret": "new", "released": "deploy"});
    assert_eq!(next, expected);
    let error = endless.error(&["code was updated", "outcome of the call is unknown"]);
    assert_eq!(error["retryable"], true);
    assert_eq!(app.ask("b", "afterHold").await["release"], "second");
}

#[tokio::test(flavor = "multi_thread")]
async fn each_event_has_its_own_record_and_limits() {
    let node = Node::start().await;
    let app = App::create(&node, "shop").await;
    let id = app.ask("a", "identity").await["id"].clone();
    for lines in [LOG_LINES_MAX + 5, LOG_LINES_MAX] {
        app.call("a", "log", json!([lines])).await;
    }
    let batches = MESSAGES_PER_INVOCATION / MESSAGES_PER_BATCH / 2 + 1;
    for _ in 0..2 {
        app.call("a", "publish", json!([batches, MESSAGES_PER_BATCH]))
            .await;
    }
    let outcome = app.try_call("a", "fail", json!(["throw"])).await;
    outcome.error(&["planned failure"]);
    app.call("a", "schedule", json!([0])).await;

    let methods = [
        "identity", "log", "log", "publish", "publish", "fail", "schedule", "alarm",
    ];
    let mut records = eventually(async || {
        let mut records = app.tenant.logs("app").await.invocations;
        records.retain(|record| record.trigger_type == Trigger::Object);
        let complaint = format!("{} records", records.len());
        let is_complete = records.len() >= methods.len();
        is_complete.then_some(records).ok_or(complaint)
    })
    .await;
    assert_eq!(node.metric("orama_durable_object_starts_total").await, 1.0);
    assert_eq!(records.len(), methods.len());
    records.sort_by_key(|record| record.started_at);
    let path = format!("Probe/{}", id.as_str().unwrap());
    for (record, method) in records.iter().zip(methods) {
        let summary = record.http.as_ref().unwrap();
        assert_eq!(&*summary.method, method);
        assert_eq!(summary.path.as_deref(), Some(path.as_str()));
        assert_eq!(record.status == InvocationStatus::Error, method == "fail");
    }
    assert_eq!(records[1].dropped_log_lines, 5);
    assert_eq!(records[2].dropped_log_lines, 0);
    assert_eq!(records[2].wasm_logs.len(), LOG_LINES_MAX);
    assert!(records[5].wasm_logs[0].message.contains("planned failure"));

    // Each event counts as an invocation, and so does the Worker's request for each call.
    let expected = 2 * methods.len() as u64 - 1;
    let usage = format!("/v1/usage/{}", Month::containing(Timestamp::now()));
    eventually(async || {
        let report: UsageReport = app.tenant.get(&usage).await.expect(200).parse();
        let count: u64 = report.rows.iter().map(|row| row.counts.invocations).sum();
        let complaint = format!("{count} invocations, not {expected}");
        (count == expected).then_some(()).ok_or(complaint)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn commits_do_not_wake_the_event_dispatcher() {
    const COMMITS: u32 = 100;
    const READS: &str = "orama_sql_reads_total";
    /// Covers the scans for alarms and the measurements of the database's size.
    const BACKGROUND_READS_PER_SECOND: f64 = 8.0;
    let node = Node::start().await;
    let app = App::create(&node, "shop").await;
    app.task("enqueue", json!(["consumed"])).await.value();
    app.await_mark("consumed").await;
    app.task("commit", json!([1])).await.value();

    // A dispatcher that wakes reads its tables.
    let began = Instant::now();
    let before = node.metric(READS).await;
    app.task("commit", json!([COMMITS])).await.value();
    let reads = node.metric(READS).await - before;
    let background = BACKGROUND_READS_PER_SECOND * began.elapsed().as_secs_f64();
    assert!(reads < f64::from(COMMITS / 2) + background, "{reads} reads");
}
