//! What each rule demands of a way to run code.

use orama_proto::invocation::{InvocationStatus, Trigger};
use orama_proto::invocation_kind::InvocationKind::{self, *};
use orama_tests::{Deploy, eventually, guests};
use reqwest::Method;
use serde_json::json;

use super::fixture::{Fixture, Job, function_of, is_socket};

/// The namespace's concurrency in the row of overload.
pub(super) const SLOTS: usize = 8;
const RUNNING: &str = "orama_invocations_running";
const QUEUED: &str = "orama_invocations_queued";

fn trigger_of(kind: InvocationKind) -> Trigger {
    match kind {
        Request | StreamedUpload | StreamedResponse | SocketPair => Trigger::Http,
        SocketFrame | PersistentSocket | SocketOpen | SocketMessage | SocketClose => {
            Trigger::Websocket
        }
        Event | NestedCall | ServiceCall => Trigger::Function,
        QueueBatch => Trigger::Queue,
        WorkflowStep => Trigger::Workflow,
        ObjectCall | ObjectMessage | Alarm => Trigger::Object,
    }
}

/// The sum of the series that begin with `prefix`.
async fn total(fixture: &Fixture, prefix: &str) -> f64 {
    let metrics = fixture.node.metrics_text().await;
    let series = metrics.lines().filter(|line| line.starts_with(prefix));
    series
        .map(|line| line.rsplit(' ').next().unwrap().parse::<f64>().unwrap())
        .sum()
}

async fn await_at_least(least: f64, value: impl AsyncFn() -> f64) {
    eventually(async || {
        let value = value().await;
        (value >= least)
            .then_some(())
            .ok_or(format!("{value} is below {least}"))
    })
    .await;
}

async fn end_of(job: &mut Job) -> Option<u16> {
    (&mut job.client).await.unwrap()
}

pub(super) async fn cached_response_stays_with_its_caller(fixture: &Fixture, kind: InvocationKind) {
    for user in [&fixture.ann, &fixture.bob] {
        let job = fixture.send(
            user,
            kind,
            json!({"action": "cache", "page": format!("{kind:?}")}),
        );
        fixture.await_report(&job.id, "done").await;
        assert_eq!(fixture.reports(&job.id, "own=true"), 1);
    }
}

pub(super) async fn failure_is_counted(fixture: &Fixture, kind: InvocationKind) {
    let trigger = trigger_of(kind).as_str();
    let errors = format!(r#"orama_invocations_total{{status="error",trigger="{trigger}"}}"#);
    let before = total(fixture, &errors).await;
    let job = fixture.begin(kind, "throw").await;
    assert_eq!(
        fixture.record(kind, &job.id).await.status,
        InvocationStatus::Error
    );
    assert!(total(fixture, &errors).await > before);
    if matches!(
        kind,
        SocketFrame | PersistentSocket | SocketMessage | ObjectMessage
    ) {
        assert!(!job.client.is_finished(), "the socket stays open");
    }
}

pub(super) async fn failure_counts_against_a_canary(fixture: &Fixture, kind: InvocationKind) {
    let path = format!("/v1/functions/{}/canary", function_of(kind));
    let errors = async || {
        let status = fixture.owner.get(&path).await.expect(200).json();
        status["canary"]["errors"].as_f64().unwrap()
    };
    let before = errors().await;
    let _job = fixture.begin(kind, "throw").await;
    await_at_least(before + 1.0, errors).await;
}

pub(super) async fn failed_run_uses_an_attempt(fixture: &Fixture, kind: InvocationKind) {
    // Enough to open the circuit breaker while some still run.
    let jobs = [(); 7].map(|()| fixture.send(&fixture.owner, kind, json!({"action": "throw"})));
    for job in &jobs {
        fixture.record(kind, &job.id).await;
        if kind == Alarm {
            fixture.await_report(&job.id, "retry=1").await;
        }
    }
    let recovery = fixture.begin(kind, "succeed").await;
    fixture.await_report(&recovery.id, "done").await;
    fixture.node.await_metric("orama_events_waiting", 0.0).await;
    assert_eq!(jobs.map(|job| fixture.reports(&job.id, "started")), [1; 7]);
}

pub(super) async fn one_caller_does_not_stall_the_others(fixture: &Fixture, kind: InvocationKind) {
    // Behind an open circuit breaker, these would outlast the test.
    let mut jobs = Vec::new();
    for _ in 0..20 {
        jobs.push(fixture.begin(kind, "reject").await);
    }
    if matches!(kind, Event | QueueBatch) {
        for _ in 0..20 {
            let job = fixture.begin(kind, "throw").await;
            fixture.record(kind, &job.id).await;
        }
    }
    let job = fixture.send(&fixture.bob, kind, json!({"action": "succeed"}));
    fixture.await_report(&job.id, "done").await;
}

pub(super) async fn queue_drops_callers_that_have_left(fixture: &Fixture, kind: InvocationKind) {
    let node = &fixture.node;
    node.await_metric(RUNNING, 0.0).await;
    if kind == ObjectCall {
        return object_drops_callers_that_have_left(fixture).await;
    }
    let mut holders = Vec::new();
    for _ in 0..SLOTS {
        holders.push(fixture.begin(Request, "wait").await);
    }
    let patient = fixture.send(&fixture.ann, Request, json!({"action": "succeed"}));
    node.await_metric(QUEUED, 1.0).await;
    let abandoned = node.metric("orama_invocations_abandoned_total").await;
    let leaving = fixture.send(&fixture.ann, kind, json!({"action": "succeed"}));
    node.await_metric(QUEUED, 2.0).await;
    leaving.client.abort();
    node.await_metric("orama_invocations_abandoned_total", abandoned + 1.0)
        .await;
    for holder in &holders {
        fixture.release(&holder.id).await;
    }
    fixture.await_report(&patient.id, "done").await;
    assert_eq!(fixture.reports(&leaving.id, "started"), 0);
}

async fn object_drops_callers_that_have_left(fixture: &Fixture) {
    let node = &fixture.node;
    let call = |mut job: serde_json::Value| {
        job["room"] = json!("busy");
        fixture.send(&fixture.ann, ObjectCall, job)
    };
    let queued = async || {
        let list = node
            .admin(Method::GET, "/v1/admin/actors", None)
            .await
            .json();
        let mut actors = list["actors"].as_array().unwrap().iter();
        actors.find(|it| it["name"] == "durable-objects").unwrap()["mailbox"]
            .as_f64()
            .unwrap()
    };
    let blocker = call(json!({"action": "wait", "blocks": true}));
    fixture.await_report(&blocker.id, "started").await;
    let leaving = [(); 4].map(|()| call(json!({"action": "succeed"})));
    await_at_least(4.0, queued).await;
    let unawaited = call(json!({"action": "succeed", "isAwaited": false, "gate": "sender"}));
    let patient = call(json!({"action": "succeed"}));
    await_at_least(6.0, queued).await;
    fixture.release("sender").await;
    for job in &leaving {
        job.client.abort();
    }
    node.await_metric(RUNNING, 2.0).await;
    fixture.release(&blocker.id).await;
    fixture.await_report(&unawaited.id, "done").await;
    fixture.await_report(&patient.id, "done").await;
    assert_eq!(
        leaving.map(|job| fixture.reports(&job.id, "started")),
        [0; 4]
    );
    assert_eq!(fixture.reports(&unawaited.id, "left"), 0);
}

pub(super) async fn time_limit_holds(fixture: &Fixture, kind: InvocationKind) {
    let may_wait = matches!(kind, SocketPair | ObjectCall | ObjectMessage | Alarm);
    let job = fixture
        .begin(kind, if may_wait { "spin" } else { "hang" })
        .await;
    assert_ne!(
        fixture.record(kind, &job.id).await.status,
        InvocationStatus::Success
    );
}

pub(super) async fn code_learns_that_its_client_has_left(fixture: &Fixture, kind: InvocationKind) {
    if matches!(kind, Request | NestedCall) {
        return code_continues_without_its_client(fixture, kind).await;
    }
    // A socket handles its events in order.
    let job = fixture
        .begin(
            kind,
            if matches!(kind, PersistentSocket | SocketOpen) {
                "succeed"
            } else {
                "hang"
            },
        )
        .await;
    assert_eq!(fixture.reports(&job.id, "left"), 0);
    job.client.abort();
    fixture.await_report(&job.id, "left").await;
}

async fn code_continues_without_its_client(fixture: &Fixture, kind: InvocationKind) {
    let disconnects = async || {
        fixture
            .node
            .metric("orama_http_requests_abandoned_total")
            .await
    };
    let job = fixture.begin(kind, "wait").await;
    let before = disconnects().await;
    job.client.abort();
    await_at_least(before + 1.0, disconnects).await;
    fixture.release(&job.id).await;
    fixture.await_report(&job.id, "done").await;
}

/// `pass_through.rs` has the bodies that break off.
pub(super) async fn body_arrives_whole(fixture: &Fixture, kind: InvocationKind) {
    let job = fixture.send(
        &fixture.ann,
        kind,
        json!({"action": "measure", "payload": "é".repeat(50_000)}),
    );
    fixture.await_report(&job.id, "done").await;
    assert_eq!(fixture.reports(&job.id, "bytes=50000"), 1);
}

pub(super) async fn code_sees_its_caller(fixture: &Fixture, kind: InvocationKind) {
    let expected = match kind {
        Request | StreamedUpload | StreamedResponse | SocketFrame | PersistentSocket
        | SocketOpen | SocketMessage | SocketClose | SocketPair | Event | WorkflowStep
        | NestedCall | ServiceCall => "caller=ann",
        QueueBatch | ObjectCall | ObjectMessage | Alarm => "caller=none",
    };
    let job = fixture.begin(kind, "identify").await;
    fixture.await_report(&job.id, "done").await;
    assert_eq!(fixture.reports(&job.id, expected), 1);
}

/// `functions/outsiders.rs` has the requests that compiled functions see.
pub(super) async fn an_outsiders_input_never_passes_for_an_event(
    fixture: &Fixture,
    kind: InvocationKind,
) {
    let expected = match kind {
        Request | StreamedUpload | StreamedResponse | SocketPair | Event => "http",
        SocketFrame | PersistentSocket | SocketOpen | SocketMessage | SocketClose => "websocket",
        // Only the namespace's own code or keys start these.
        QueueBatch | WorkflowStep | NestedCall | ServiceCall | ObjectCall | ObjectMessage
        | Alarm => trigger_of(kind).as_str(),
    };
    let job = fixture.begin(kind, "nameTrigger").await;
    fixture.await_report(&job.id, "done").await;
    assert_eq!(fixture.reports(&job.id, &format!("trigger={expected}")), 1);
}

pub(super) async fn revocation_closes_sockets_and_lets_other_work_finish(
    fixture: &Fixture,
    kind: InvocationKind,
) {
    let mut job = fixture.begin(kind, "wait").await;
    if fixture.barrier.wait().await.is_leader() {
        fixture
            .owner
            .call(Method::POST, "/v1/auth/revoke-tokens", "{}")
            .await
            .expect(200);
    }
    fixture.barrier.wait().await;
    let mut rejected = fixture.send(&fixture.ann, kind, json!({"action": "succeed"}));
    assert_eq!(end_of(&mut rejected).await, Some(401));
    if is_socket(kind) {
        assert_eq!(end_of(&mut job).await, Some(4403));
    } else {
        fixture.release(&job.id).await;
    }
}

pub(super) async fn work_never_reaches_a_later_namespace_of_the_same_name(
    fixture: &Fixture,
    kind: InvocationKind,
) {
    let node = &fixture.node;
    if fixture.barrier.wait().await.is_leader() {
        fixture.owner.set_secret("KEY", "old").await;
    }
    fixture.barrier.wait().await;
    let job = fixture.begin(kind, "useNamespace").await;
    fixture.await_report(&job.id, "waiting").await;
    let mut successor = None;
    if fixture.barrier.wait().await.is_leader() {
        node.admin(Method::DELETE, "/v1/admin/namespaces/shop", None)
            .await
            .expect(200);
        let tenant = node.tenant("shop").await;
        tenant.set_secret("KEY", "private").await;
        tenant
            .deploy(Deploy::new("plain", &guests::constant("1")))
            .await;
        successor = Some(tenant);
    }
    fixture.barrier.wait().await;
    fixture.let_continue(&job.id);
    // The deletion itself ends sockets, objects and the work of the event queue.
    if matches!(
        kind,
        Request | StreamedUpload | StreamedResponse | NestedCall | ServiceCall
    ) {
        fixture.await_report(&job.id, "done").await;
    }
    node.await_metric(RUNNING, 0.0).await;
    for service in ["secret", "sql", "cache", "publish", "invoke"] {
        assert_eq!(
            fixture.reports(&job.id, &format!("before/{service}")),
            1,
            "{service}"
        );
        assert_eq!(
            fixture.reports(&job.id, &format!("after/{service}")),
            0,
            "{service}"
        );
    }
    if let Some(tenant) = successor {
        assert_eq!(tenant.logs("plain").await.invocations.len(), 0);
    }
}

pub(super) async fn work_counts_toward_the_concurrency_quota(
    fixture: &Fixture,
    kind: InvocationKind,
) {
    let node = &fixture.node;
    let probe = async || {
        end_of(&mut fixture.send(&fixture.bob, Request, json!({"action": "succeed"}))).await
    };
    let job = fixture.begin(kind, "wait").await;
    // An object's call counts through its caller.
    if matches!(kind, ObjectMessage | Alarm) {
        node.await_metric(RUNNING, 0.0).await;
        assert_eq!(probe().await, Some(200));
    } else {
        assert_eq!(probe().await, Some(429));
    }
    fixture.release(&job.id).await;
    fixture.record(kind, &job.id).await;
    node.await_metric(RUNNING, 0.0).await;
}

pub(super) async fn cpu_time_is_charged(fixture: &Fixture, kind: InvocationKind) {
    let seconds = async || total(fixture, "orama_function_cpu_seconds_total").await;
    let before = seconds().await;
    let job = fixture.begin(kind, "compute").await;
    fixture.await_report(&job.id, "done").await;
    // Five million rounds of an interpreter take longer on any machine.
    await_at_least(before + 0.025, seconds).await;
}

pub(super) async fn run_has_a_record(fixture: &Fixture, kind: InvocationKind) {
    let job = fixture.begin(kind, "succeed").await;
    let record = fixture.record(kind, &job.id).await;
    assert_eq!(record.status, InvocationStatus::Success, "{record:?}");
    assert_eq!(record.trigger_type, trigger_of(kind));
}

pub(super) async fn drain_lets_work_finish(fixture: &Fixture, kind: InvocationKind) {
    let mut job = fixture.begin(kind, "wait").await;
    if fixture.barrier.wait().await.is_leader() {
        fixture.node.terminate();
    }
    eventually(
        async || match tokio::net::TcpStream::connect(fixture.node.addr()).await {
            Ok(_) => Err("the node still listens".to_owned()),
            Err(_) => Ok(()),
        },
    )
    .await;
    // A listener's work ends with its socket, unless it is passed to `waitUntil`.
    if kind != SocketPair {
        fixture.release(&job.id).await;
    }
    let end = end_of(&mut job).await;
    if is_socket(kind) {
        assert_eq!(end, Some(1012));
    } else {
        assert!(matches!(end, Some(200 | 202)), "{end:?}");
    }
}
