//! One request across two nodes, an event and a `fetch` is exported as one trace.

use std::collections::BTreeSet;
use std::process::Stdio;
use std::time::{Duration, Instant};

use orama_tests::cluster::{Cluster, Options, free_port};
use orama_tests::collector::{Collector, Span};
use orama_tests::{Deploy, PATIENCE, Tenant, Upstream, guests, http_client};
use reqwest::Method;
use serde_json::{Value, json};

const INVOKE: &str = "POST /v1/functions/{function}/invoke";

/// A module that publishes on `orders`. Each `round` gives a different module.
fn order(round: u32) -> Deploy {
    let module = guests::wat(&format!(
        r#"(module
            (import "env" "pubsub_publish" (func $publish (param i32 i32 i32 i32) (result i32)))
            (memory (export "memory") 1)
            (data (i32.const 0) "orders{round}")
            (func (export "_start")
                (drop (call $publish (i32.const 0) (i32.const 6) (i32.const 6) (i32.const 1)))))"#
    ));
    Deploy::new("order", &module)
}

/// Creates a shop whose mailer fetches the URL for each order.
async fn shop(cluster: &Cluster, url: &str) -> Tenant {
    let mailer = guests::wat(&format!(
        r#"(module
            (import "env" "http_fetch" (func $fetch (param i32 i32 i32 i32 i32 i32 i32 i32) (result i64)))
            (memory (export "memory") 1)
            (data (i32.const 256) {url:?})
            (func (export "malloc") (param i32) (result i32) (i32.const 8192))
            (func (export "_start")
                (drop (call $fetch (i32.const 0) (i32.const 0) (i32.const 256) (i32.const {})
                    (i32.const 0) (i32.const 0) (i32.const 0) (i32.const 0)))))"#,
        url.len(),
    ));
    let tenant = cluster.node(0).tenant("shop").await;
    tenant.deploy(Deploy::new("mailer", &mailer)).await;
    let path = "/v1/functions/mailer/triggers";
    let source = json!({"topic": "orders"});
    tenant.json(Method::POST, path, &source).await.expect(201);
    tenant
}

fn options(collector: &Collector) -> Options {
    let env = [
        ("OTEL_EXPORTER_OTLP_ENDPOINT", collector.url()),
        ("OTEL_BSP_SCHEDULE_DELAY", "20"),
        ("ORAMA_EGRESS_ALLOW", "127.0.0.1"),
    ];
    Options {
        env: env.map(|(name, value)| (name.into(), value.into())).into(),
        ..Options::default()
    }
}

/// Waits for the span of a request, and returns its trace id.
async fn trace_of(collector: &mut Collector, request_id: String) -> String {
    let matches = |span: &Span| span.attributes.get("orama.request_id") == Some(&request_id);
    collector.until(|c| c.spans.iter().any(matches)).await;
    let span = collector.spans.iter().find(|span| matches(span));
    span.unwrap().trace.clone()
}

/// Has a worker forward an order to a member, checks the trace, and returns its spans.
async fn forwarded_order() -> Vec<Span> {
    let mut collector = Collector::start().await;
    let upstream = Upstream::start(|_| (200, String::new())).await;
    let mut cluster = Cluster::founder(options(&collector)).await;
    let worker = cluster.add_worker().await;
    let tenant = shop(&cluster, &upstream.url).await;
    let via = cluster.node(worker).client_for(&tenant);

    // A worker forwards the first call of a module to a member, once the member has reported a free slot.
    let deadline = Instant::now() + PATIENCE;
    let mut round = 0;
    let reply = loop {
        tenant.deploy(order(round)).await;
        let reply = via.invoke("order", "").await.expect(200);
        if reply.header("x-orama-node") == cluster.name(0) {
            break reply;
        }
        assert!(Instant::now() < deadline, "no call was forwarded");
        round += 1;
    };
    let trace = trace_of(&mut collector, reply.request_id()).await;
    let order = format!("{INVOKE} > forward order > order");
    let tree = [
        INVOKE.to_owned(),
        format!("{INVOKE} > forward order"),
        order.clone(),
        format!("{order} > INSERT"),
        format!("{order} > queue mailer"),
        format!("{order} > queue mailer > mailer"),
        format!("{order} > queue mailer > mailer > GET"),
    ];
    let is_complete = |collector: &Collector| {
        let paths = collector.tree(&trace).into_iter();
        // Ignore optional spans: a busy member may first decline the call, and may forward the event.
        let mut paths: Vec<String> = paths
            .filter(|path| !path.ends_with("declined)") && !path.ends_with("forward mailer"))
            .map(|path| path.replace(" > forward mailer", ""))
            .collect();
        paths.sort();
        paths == tree
    };
    collector.until(is_complete).await;

    let span = |name| collector.named(&trace, name)[0];
    let node = |name| &span(name).attributes["service.instance.id"];
    assert_eq!(*node(INVOKE), cluster.name(worker));
    assert_eq!(*node("order"), cluster.name(0));
    assert_eq!(span(INVOKE).parent, "");
    let queued = &span("queue mailer").time;
    assert!(span("order").time.contains(&queued.start) && queued.end <= span("mailer").time.start);
    let traceparent = format!("00-{trace}-{}-01", span("GET").id);
    let fetched = upstream.take();
    assert!(
        fetched
            .iter()
            .any(|item| item.header("traceparent") == traceparent)
    );
    collector.spans.retain(|span| span.trace == trace);
    collector.spans
}

#[tokio::test(flavor = "multi_thread")]
async fn a_request_across_two_nodes_with_an_event_and_a_fetch_is_one_trace() {
    forwarded_order().await;
}

/// Jaeger 1.31, the release that conda-forge has, cannot receive OTLP. So the test stands in for the OpenTelemetry
/// Collector, and passes the decoded spans on in Zipkin's format.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Jaeger; `./check --full` runs it"]
async fn jaeger_shows_the_request_as_one_trace() {
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/../scripts/install-jaeger.sh");
    let installed = std::process::Command::new(script).output().unwrap();
    assert!(installed.status.success(), "{installed:?}");
    let program = String::from_utf8(installed.stdout).unwrap();
    let spans = forwarded_order().await;

    let [zipkin, query, query_grpc, collector_grpc] = [(); 4].map(|()| free_port());
    let unused_servers = [
        "admin.http.",
        "collector.http-server.",
        "http-server.",
        "processor.jaeger-binary.server-",
        "processor.jaeger-compact.server-",
        "processor.zipkin-compact.server-",
    ];
    let mut jaeger = tokio::process::Command::new(program.trim())
        .args(unused_servers.map(|server| format!("--{server}host-port=127.0.0.1:0")))
        .arg(format!("--collector.zipkin.host-port={zipkin}"))
        .arg(format!(
            "--collector.grpc-server.host-port={collector_grpc}"
        ))
        .arg(format!("--query.http-server.host-port={query}"))
        .arg(format!("--query.grpc-server.host-port={query_grpc}"))
        // Disable Jaeger's self-tracing, which would send to a fixed port.
        .env_clear()
        .env("JAEGER_DISABLED", "true")
        .stdin(Stdio::null())
        .kill_on_drop(true)
        .spawn()
        .unwrap();

    let client = http_client();
    let deadline = Instant::now() + PATIENCE;
    let mut pause = async || {
        assert!(jaeger.try_wait().unwrap().is_none() && Instant::now() < deadline);
        tokio::time::sleep(Duration::from_millis(100)).await;
    };
    let batch: Vec<Value> = spans.iter().map(for_zipkin).collect();
    let post = || client.post(format!("http://{zipkin}/api/v2/spans"));
    loop {
        match post().json(&batch).send().await {
            Ok(reply) => break assert_eq!(reply.status(), 202, "{:?}", reply.text().await),
            Err(_) => pause().await,
        }
    }
    let url = format!("http://{query}/api/traces/{}", spans[0].trace);
    let jaeger_trace = loop {
        if let Ok(reply) = client.get(&url).send().await
            && let Ok(mut found) = reply.json::<Value>().await
            && found["data"][0]["spans"].as_array().map(Vec::len) == Some(spans.len())
        {
            break found["data"][0].take();
        }
        pause().await;
    };
    let mut roots = 0;
    let mut nodes = BTreeSet::new();
    for span in jaeger_trace["spans"].as_array().unwrap() {
        let id = &span["spanID"];
        let parent = &span["references"][0]["spanID"];
        let mut tags = span["tags"].as_array().unwrap().iter();
        let node = &tags
            .find(|tag| tag["key"] == "service.instance.id")
            .unwrap()["value"];
        let name = &span["operationName"];
        let micros = &span["duration"];
        println!("{id} under {parent} on {node}: {name}, {micros} µs");
        // Jaeger warns about a missing parent, and suspects clock skew if a span ends after its parent. Only the
        // event's spans may do that, because they are asynchronous.
        let is_of_event = *name == "GET" || name.as_str().unwrap().ends_with("mailer");
        for warning in span["warnings"].as_array().into_iter().flatten() {
            let is_skew = warning.to_string().contains("clock skew");
            assert!(is_of_event && is_skew, "{span:#}");
        }
        roots += usize::from(parent.is_null());
        nodes.insert(node.as_str().unwrap());
    }
    assert_eq!((roots, nodes.len()), (1, 2), "{jaeger_trace:#}");
}

fn for_zipkin(span: &Span) -> Value {
    json!({
        "traceId": span.trace,
        "id": span.id,
        "parentId": Some(&span.parent).filter(|parent| !parent.is_empty()),
        "name": span.name,
        "kind": Some(&span.kind).filter(|kind| *kind != "INTERNAL"),
        "timestamp": span.time.start,
        "duration": (span.time.end - span.time.start).max(1),
        "localEndpoint": {"serviceName": span.attributes["service.name"]},
        "tags": span.attributes,
    })
}
