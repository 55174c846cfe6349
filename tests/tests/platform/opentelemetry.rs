//! The OTLP export of one node, and its behaviour when the collector fails.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use opentelemetry_proto::tonic::collector::logs::v1::{
    ExportLogsPartialSuccess, ExportLogsServiceResponse,
};
use orama_tests::collector::{Collector, Span};
use orama_tests::{Deploy, Node, Orama, PATIENCE, Socket, Tenant, Upstream, gate, guests};
use prost::Message;
use reqwest::Method;
use serde_json::json;

const INVOKE: &str = "POST /v1/functions/{function}/invoke";
const CALLER: &str = "b7ad6b7169203331";

/// Every value that must not be exported contains `hunter2`.
const SHOP: &str = r#"
import { db, invoke } from "orama";
export default async ({ step, url }) => {
  if (step === "order") {
    console.log("ordering");
    await db.first("SELECT 'hunter2', ? /* hunter2 */", "hunter2");
    await db.exec("INSERT 'hunter2'").catch(() => {});
    const init = { method: "POST", headers: { authorization: "hunter2" }, body: "hunter2" };
    await fetch(`${url.replace("//", "//hunter2:hunter2@")}/hunter2?key=hunter2`, init);
    await invoke("flaky", { step: "fail" }).catch(() => {});
  } else if (step === "fail") {
    throw new Error("out of stock");
  } else if (step === "many") {
    for (let n = 0; n < 520; n++) await db.first("SELECT 1");
  } else {
    console.log("hello");
  }
  return "done";
};"#;

/// Invokes a function in a trace with this number, and returns the trace's id.
async fn traced(tenant: &Tenant, number: u8, flags: &str, name: &str, input: String) -> String {
    let trace = format!("{number:032x}");
    let request = tenant
        .request(Method::POST, &format!("/v1/functions/{name}/invoke"))
        .header("traceparent", format!("00-{trace}-{CALLER}-{flags}"));
    let reply = request.body(input).send().await.unwrap();
    assert_eq!(reply.status(), 200, "{:?}", reply.text().await);
    trace
}

async fn await_series(node: &Node, series: &str, minimum: f64) {
    let deadline = Instant::now() + PATIENCE;
    while node.metric(series).await < minimum {
        assert!(Instant::now() < deadline, "{series} is below {minimum}");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

fn dropped(reason: &str, signal: &str) -> String {
    format!("orama_telemetry_dropped_total{{reason=\"{reason}\",signal=\"{signal}\"}}")
}

#[tokio::test(flavor = "multi_thread")]
async fn exported_spans_and_logs_have_correct_parents_and_leak_no_secrets() {
    let mut collector = Collector::start().await;
    let upstream = Upstream::start(|_| (404, String::new())).await;
    let node = Node::builder()
        .env("OTEL_EXPORTER_OTLP_ENDPOINT", collector.url())
        .env("OTEL_EXPORTER_OTLP_HEADERS", "x-key=Basic%20hunter3")
        .env("OTEL_EXPORTER_OTLP_TRACES_COMPRESSION", "gzip")
        .env("OTEL_RESOURCE_ATTRIBUTES", "team=blue")
        .env("OTEL_BSP_SCHEDULE_DELAY", "20")
        .env("OTEL_BLRP_SCHEDULE_DELAY", "20")
        .env("ORAMA_EGRESS_ALLOW", "127.0.0.1")
        .env("ORAMA_MAX_RUNNING", "1")
        .env("ORAMA_MAX_QUEUE_WAIT", "60s")
        .start()
        .await;
    let tenant = node.tenant("shop").await;
    let module = guests::script(SHOP);
    let shop = Deploy::new("shop", &module).timeout(120);
    tenant.deploy(shop).await;
    let flaky = Deploy::new("flaky", &module).field("retry_count", 1);
    tenant.deploy(flaky.field("retry_delay_seconds", 1)).await;

    let input = json!({"step": "order", "url": upstream.url}).to_string();
    let trace = traced(&tenant, 1, "01", "shop", input).await;
    let children = ["POST", "SELECT", "INSERT", "flaky", "flaky"];
    let mut tree = children
        .map(|name| format!("{INVOKE} > shop > {name}"))
        .to_vec();
    tree.extend([INVOKE.to_owned(), format!("{INVOKE} > shop")]);
    tree.sort();
    collector.until(|c| c.tree(&trace) == tree).await;
    let span = |name| collector.named(&trace, name)[0].clone();
    assert_eq!(span(INVOKE).parent, CALLER);
    for (name, key, value) in [
        (INVOKE, "http.response.status_code", "200"),
        (INVOKE, "service.name", "orama"),
        (INVOKE, "team", "blue"),
        ("shop", "orama.namespace", "shop"),
        ("SELECT", "db.query.text", "SELECT ?, ?"),
        ("INSERT", "error.type", "INVALID_ARGUMENT"),
        ("POST", "server.address", "127.0.0.1"),
        ("POST", "error.type", "404"),
        ("flaky", "error.type", "error"),
    ] {
        assert_eq!(span(name).attributes[key], value, "{name}");
    }
    let retry = collector.named(&trace, "flaky")[1].clone();
    assert_eq!(retry.attributes["orama.attempt"], "2");
    let traceparent = format!("00-{trace}-{}-01", span("POST").id);
    assert_eq!(upstream.take()[0].header("traceparent"), traceparent);
    let attempt = span("shop").id;
    for (span, severity, text) in [
        (&attempt, "INFO", "ordering"),
        (&attempt, "WARN", "see `orama logs`"),
        (&retry.id, "ERROR", "out of stock"),
    ] {
        let has_log = |c: &Collector| {
            let mut logs = c
                .logs
                .iter()
                .filter(|l| l.trace == trace && l.span == *span);
            logs.any(|log| log.severity == severity && log.body.contains(text))
        };
        collector.until(has_log).await;
    }

    // An unsampled request has logs and no spans, and a health check has neither.
    let unsampled = traced(&tenant, 2, "00", "shop", "{}".into()).await;
    tenant.get("/health").await.expect(200);
    let has_logged = |c: &Collector| c.logs.iter().any(|log| log.trace == unsampled);
    collector.until(has_logged).await;

    // The logs of a trace that the node started are found by its id.
    let id = tenant.invoke("shop", "{}").await.expect(200).request_id();
    let root = |c: &Collector| {
        let mut roots = c.spans.iter().filter(|span| span.parent.is_empty());
        let root = roots.find(|span| span.attributes.get("orama.request_id") == Some(&id));
        root.map(|span| span.trace.clone())
    };
    collector.until(|c| root(c).is_some()).await;
    orama_tests::await_record(&tenant, "shop", &id).await;
    let node_trace = root(&collector).unwrap();
    let cli = Orama::for_tenant(&tenant);
    let found = cli
        .ok(&["function", "logs", "shop", "--trace", &node_trace])
        .await;
    assert!(found.contains("Showing 1 invocation"), "{found}");
    assert!(collector.tree(&unsampled).is_empty());
    assert!(collector.spans.iter().all(|s| !s.name.contains("health")));

    // Each WebSocket frame starts a trace.
    let mut socket = Socket::open(&tenant, "shop").await;
    socket.send("{}").await;
    let frame = socket.json().await;
    let is_frame = |span: &Span| {
        let id = span.attributes.get("faas.invocation_id");
        span.parent.is_empty() && id.is_some_and(|id| frame["request_id"] == *id)
    };
    collector.until(|c| c.spans.iter().any(is_frame)).await;

    let large_trace = traced(
        &tenant,
        3,
        "01",
        "shop",
        json!({"step": "many"}).to_string(),
    )
    .await;
    collector
        .until(|c| !c.named(&large_trace, INVOKE).is_empty())
        .await;
    assert!((490..=500).contains(&collector.tree(&large_trace).len()));
    assert!(node.metric(&dropped("span_limit", "traces")).await >= 22.0);

    tenant.deploy(gate::function("gate", "")).await;
    let second = async {
        gate::await_guests(&tenant, 1).await;
        let release = async {
            await_series(&node, "orama_invocations_queued", 1.0).await;
            gate::release(&tenant).await;
        };
        tokio::join!(traced(&tenant, 4, "01", "shop", "{}".into()), release).0
    };
    let (_, queued_trace) = tokio::join!(tenant.invoke("gate", ""), second);
    collector.until(|c| c.tree(&queued_trace).len() == 2).await;
    let span = |name| collector.named(&queued_trace, name)[0];
    assert_eq!(span("wait for slot").parent, span(INVOKE).id);
    assert!(span("wait for slot").time.end <= span("shop").time.start);

    for request in &collector.requests {
        assert!(!request.body.contains("hunter"), "{}", request.body);
        assert_eq!(request.header("x-key"), "Basic hunter3");
    }
    let log = node.log();
    assert!(log.contains("the OpenTelemetry export works") && !log.contains("hunter3"));
}

/// A function that logs 1,000 lines.
fn talker() -> Deploy {
    let module = guests::wat(
        r#"(module
            (import "env" "log_info" (func $log (param i32 i32)))
            (memory (export "memory") 1)
            (data (i32.const 0) "line")
            (func (export "_start") (local $n i32)
                (loop $more
                    (call $log (i32.const 0) (i32.const 4))
                    (br_if $more
                        (i32.lt_u (local.tee $n (i32.add (local.get $n) (i32.const 1))) (i32.const 1000))))))"#,
    );
    Deploy::new("talker", &module)
}

#[tokio::test(flavor = "multi_thread")]
async fn failing_collector_does_not_affect_invocations() {
    // This collector accepts connections but never reads. The log export has no timeout, so an invocation that waited
    // for it would hang.
    let hanging = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let hanging = format!("http://{}", hanging.local_addr().unwrap());
    let mut node = Node::builder()
        .env("OTEL_EXPORTER_OTLP_ENDPOINT", &hanging)
        .env("OTEL_EXPORTER_OTLP_TIMEOUT", "0")
        .env("OTEL_EXPORTER_OTLP_TRACES_TIMEOUT", "50")
        .env("OTEL_BSP_SCHEDULE_DELAY", "20")
        .start()
        .await;
    let tenant = node.tenant("shop").await;
    tenant.deploy(talker()).await;
    for _ in 0..20 {
        tenant.invoke("talker", "").await.expect(200);
    }
    assert!(node.metric(&dropped("queue_full", "logs")).await >= 2_000.0);
    await_series(&node, &dropped("export_failed", "traces"), 40.0).await;
    assert_eq!(node.metric("orama_telemetry_exported_total").await, 0.0);
    node.stop().await;
    let log = node.log();
    assert_eq!(log.matches("no response within 50ms").count(), 1, "{log}");

    // This collector returns 503 once, and then a partial success. Traces are configured for another protocol.
    let requests = AtomicUsize::new(0);
    let partial_success = Some(ExportLogsPartialSuccess {
        rejected_log_records: 7,
        error_message: "too old".into(),
    });
    let partial = ExportLogsServiceResponse { partial_success }.encode_to_vec();
    let rejecting_collector =
        Upstream::start(move |_| match requests.fetch_add(1, Ordering::Relaxed) {
            0 => (503, String::new()),
            _ => (200, String::from_utf8(partial.clone()).unwrap()),
        })
        .await;
    node.reconfigure(|builder| {
        builder
            .env("OTEL_EXPORTER_OTLP_ENDPOINT", &rejecting_collector.url)
            .env("OTEL_EXPORTER_OTLP_TRACES_PROTOCOL", "grpc")
            .env("OTEL_BLRP_SCHEDULE_DELAY", "3600000")
    });
    node.start_again().await;
    assert!(
        node.log()
            .contains("TRACES_PROTOCOL: grpc is not supported")
    );
    let tenant = node.client_for(&tenant);
    // Two invocations fill a batch. The third invocation's log is flushed at shutdown.
    for _ in 0..2 {
        tenant.invoke("talker", "").await.expect(200);
    }
    await_series(&node, "orama_telemetry_exported_total", 1_993.0).await;
    assert_eq!(node.metric(&dropped("rejected", "logs")).await, 7.0);
    assert_eq!(rejecting_collector.take().len(), 2);
    tenant.invoke("talker", "").await.expect(200);
    node.stop().await;
    assert_eq!(rejecting_collector.take().len(), 1);
    let log = node.log();
    assert!(
        log.contains("rejected 7 of 2000 items: too old") && !log.contains("export works"),
        "{log}"
    );
}
