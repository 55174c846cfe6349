//! The lifetime of an invocation, and the handlers of triggers.

use std::time::{Duration, Instant};

use orama_proto::invocation::{InvocationRecord, InvocationStatus};
use orama_tests::cluster::{Cluster, Convergence, Options};
use orama_tests::{Deploy, Node, Orama, PATIENCE, Tenant, await_record, guests};
use reqwest::{Method, Response};
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

const SOURCE: &str = include_str!("../../../guests/scripts/lifetime.js");
const EGRESS: (&str, &str) = ("ORAMA_EGRESS_ALLOW", "127.0.0.1/32");
const RAN_ON: &str = "x-orama-node";

/// A pending request from the script to the test's server: its connection, and the rest of its path.
struct HeldRequest(TcpStream, String);

impl HeldRequest {
    async fn write(&mut self, text: &str) {
        self.0.write_all(text.as_bytes()).await.unwrap();
    }

    async fn release(mut self) {
        self.write("HTTP/1.1 204 OK\r\nconnection: close\r\n\r\n")
            .await;
    }
}

/// The function `app`, and the server that it calls.
struct App {
    tenant: Tenant,
    gate: TcpListener,
}

impl App {
    async fn deploy(tenant: Tenant) -> Self {
        let gate = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let app = Self { tenant, gate };
        app.tenant.deploy(app.function("app", SOURCE, 120)).await;
        app
    }

    fn function(&self, name: &str, source: &str, timeout: u32) -> Deploy {
        Deploy::new(name, &guests::script(source))
            .env(
                "GATE",
                &format!("http://{}", self.gate.local_addr().unwrap()),
            )
            .field("retry_count", 2)
            .timeout(timeout)
    }

    async fn get(&self, route: &str) -> Response {
        let path = format!("/v1/invoke/shop/app/{route}");
        let request = self.tenant.request(Method::GET, &path);
        request.send().await.unwrap()
    }

    async fn held(&self, path: &str) -> HeldRequest {
        let accepted = tokio::time::timeout(PATIENCE, self.gate.accept()).await;
        let (mut socket, _) = accepted.expect(path).unwrap();
        let mut head = Vec::new();
        while !head.ends_with(b"\r\n\r\n") {
            assert_ne!(socket.read_buf(&mut head).await.unwrap(), 0);
        }
        let head = String::from_utf8(head).unwrap();
        let target = head.split(' ').nth(1).unwrap();
        let rest = target.strip_prefix(path).expect(target);
        HeldRequest(socket, rest.to_owned())
    }

    /// Expects one record of a request, with this status and these words in its log.
    async fn logged(&self, id: &str, status: InvocationStatus, words: &[&str]) {
        let record = await_record(&self.tenant, "app", id).await;
        assert_eq!(record.status, status, "{record:?}");
        for word in words {
            assert!(log(&record).contains(word), "{word}: {record:?}");
        }
    }

    /// Starts a proxied stream, and reads its first token while the upstream response is still open.
    async fn proxy(&self) -> (Response, HeldRequest) {
        let upstream = async {
            let mut upstream = self.held("/upstream").await;
            let head = "HTTP/1.1 200 OK\r\nconnection: close\r\ntransfer-encoding: chunked\r\n\r\n";
            upstream.write(head).await;
            upstream
        };
        let (mut response, mut upstream) = tokio::join!(self.get("proxy"), upstream);
        upstream.write("1\r\na\r\n").await;
        assert_eq!(response.chunk().await.unwrap().unwrap(), "a");
        (response, upstream)
    }
}

fn log(record: &InvocationRecord) -> String {
    let lines = record.wasm_logs.iter().map(|line| line.message.as_str());
    lines.collect::<Vec<_>>().join("\n")
}

fn header(response: &Response, name: &str) -> String {
    response.headers()[name].to_str().unwrap().to_owned()
}

fn id_of(response: &Response) -> String {
    header(response, "x-request-id")
}

async fn until<T>(description: &str, check: impl AsyncFn() -> Option<T>) -> T {
    let began = Instant::now();
    loop {
        if let Some(found) = check().await {
            return found;
        }
        assert!(began.elapsed() < PATIENCE, "{description}");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

/// Returns the name of the node that ran the function, as do the other scenarios that return a string.
async fn response_precedes_background_work(app: &App, ending: &str, expected_log: &str) -> String {
    let response = app.get(&format!("background?{ending}")).await;
    let id = id_of(&response);
    let node = header(&response, RAN_ON);
    assert_eq!(response.status(), 201);
    assert_eq!(header(&response, "x-own"), "1");
    assert_eq!(response.content_length(), Some(5));
    assert_eq!(response.text().await.unwrap(), "early");
    app.held("/background").await.release().await;
    app.logged(&id, InvocationStatus::Success, &[expected_log])
        .await;
    node
}

async fn tokens_stream(app: &App) -> String {
    let (response, mut upstream) = app.proxy().await;
    let id = id_of(&response);
    let node = header(&response, RAN_ON);
    upstream.write("1\r\nb\r\n0\r\n\r\n").await;
    assert_eq!(response.text().await.unwrap(), "b");
    app.logged(&id, InvocationStatus::Success, &[]).await;
    let record = await_record(&app.tenant, "app", &id).await;
    assert_eq!((log(&record).as_str(), record.output_size), ("", 2));
    node
}

async fn a_broken_stream_aborts_the_connection(app: &App) -> String {
    let (response, upstream) = app.proxy().await;
    let id = id_of(&response);
    let node = header(&response, RAN_ON);
    drop(upstream);
    assert!(response.text().await.is_err());
    app.logged(&id, InvocationStatus::Error, &[]).await;
    node
}

async fn disconnect_cancels_a_stream(app: &App) -> String {
    let (response, _upstream) = app.proxy().await;
    let id = id_of(&response);
    let node = header(&response, RAN_ON);
    drop(response);
    app.held("/background").await.release().await;
    let words = ["aborted AbortError", "background done"];
    app.logged(&id, InvocationStatus::Success, &words).await;
    node
}

async fn disconnect_before_the_response_aborts_the_signal(app: &App) {
    let request = app
        .tenant
        .request(Method::GET, "/v1/invoke/shop/app/waiting");
    let upstream = tokio::select! {
        response = request.send() => panic!("{response:?}"),
        upstream = app.held("/upstream") => upstream,
    };
    app.held("/background").await.release().await;
    upstream.release().await;
    let record = until("the invocation is recorded", async || {
        let mut records = app.tenant.logs("app").await.invocations.into_iter();
        records.find(|record| log(record).contains("left early"))
    })
    .await;
    assert!(record.error_message.contains("disconnected"), "{record:?}");
}

async fn slow_client_pauses_the_stream_but_not_timers(app: &App) -> String {
    let response = app.get("flood").await;
    let id = id_of(&response);
    let node = header(&response, RAN_ON);
    let stalled = app.held("/stalled/").await;
    let chunks: usize = stalled.1.parse().unwrap();
    let body = response.bytes().await.unwrap();
    assert_eq!(body.len(), chunks * 100_000);
    for (number, chunk) in body.chunks(100_000).enumerate() {
        assert!(chunk == [b'0' + (number % 10) as u8; 100_000], "{number}");
    }
    stalled.release().await;
    app.logged(&id, InvocationStatus::Success, &[]).await;
    node
}

async fn stray_failures_are_logged(app: &App) {
    for (route, status, body, words) in [
        ("plain", 200, "plain", &[][..]),
        ("timers", 200, "[2001,0,true]", &[]),
        ("never", 200, "early", &["can never settle"]),
        (
            "stray",
            200,
            "survived",
            &["unhandled rejection: Error: stray error", "a timer failed"],
        ),
        ("expected", 418, "teapot", &["background done"]),
    ] {
        let response = app.get(route).await;
        let id = id_of(&response);
        assert_eq!(response.status(), status, "{route}");
        assert!(response.content_length().is_some(), "{route}");
        let text = response.text().await.unwrap();
        assert!(text.contains(body), "{route}: {text}");
        app.logged(&id, InvocationStatus::Success, words).await;
    }

    let tenant = &app.tenant;
    tenant.deploy(app.function("short", SOURCE, 2)).await;
    let reply = tenant
        .get("/v1/invoke/shop/short/endless")
        .await
        .expect(200);
    let record = await_record(tenant, "short", &reply.request_id()).await;
    assert_eq!(record.status, InvocationStatus::Success);
    assert!(
        record.duration_ms >= 2000 && log(&record).contains("timeout"),
        "{record:?}"
    );
}

async fn a_nested_call_waits_for_background_work(app: &App) {
    let source = "export default (_, env, ctx) => {
        ctx.waitUntil(fetch(env.GATE + '/background').then(() => { throw new Error('background error'); }));
        return { ok: true };
    }";
    let tenant = &app.tenant;
    tenant.deploy(app.function("callee", source, 120)).await;
    // Over HTTP, a JSON handler's result is also sent before its background work ends.
    assert_eq!(
        tenant.invoke("callee", "").await.output(),
        br#"{"ok":true}"#
    );
    app.held("/background").await.release().await;
    let release = async { app.held("/background").await.release().await };
    let (response, ()) = tokio::join!(app.get("nested"), release);
    let record = await_record(tenant, "callee", &id_of(&response)).await;
    assert!(log(&record).contains("background error"), "{record:?}");
    assert_eq!(response.text().await.unwrap(), r#"{"ok":true}"#);
}

#[tokio::test(flavor = "multi_thread")]
async fn background_work_outlives_the_response_the_client_and_a_drain() {
    let mut node = Node::builder().env(EGRESS.0, EGRESS.1).start().await;
    let app = App::deploy(node.tenant("shop").await).await;
    response_precedes_background_work(&app, "", "background done").await;
    response_precedes_background_work(&app, "reject", "was rejected: Error: background error")
        .await;
    response_precedes_background_work(&app, "memory", "out of memory").await;
    tokens_stream(&app).await;
    a_broken_stream_aborts_the_connection(&app).await;
    disconnect_cancels_a_stream(&app).await;
    disconnect_before_the_response_aborts_the_signal(&app).await;
    slow_client_pauses_the_stream_but_not_timers(&app).await;
    stray_failures_are_logged(&app).await;
    a_nested_call_waits_for_background_work(&app).await;

    // Close the connection, so that only the background work can keep the HTTP threads running.
    let request = app
        .tenant
        .request(Method::GET, "/v1/invoke/shop/app/background");
    let response = request.header("connection", "close").send().await.unwrap();
    let id = id_of(&response);
    assert_eq!(response.text().await.unwrap(), "early");
    let mut held = app.held("/background").await;
    node.terminate();
    until("the listener closes", async || {
        TcpStream::connect(node.addr()).await.err()
    })
    .await;
    // The background fetch must stay open. A thread that counted as idle would stop within a second and close it.
    let closed = tokio::time::timeout(Duration::from_millis(1500), held.0.read_u8()).await;
    assert!(closed.is_err(), "{closed:?}");
    held.release().await;
    assert!(node.wait(PATIENCE).await.success());
    node.start_again().await;
    let tenant = node.client_for(&app.tenant);
    let record = await_record(&tenant, "app", &id).await;
    assert_eq!(log(&record), "background done", "{record:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn forwarded_invocations_stream_and_outlive_their_response() {
    let options = Options {
        args: vec!["--max-running".into(), "1".into()],
        env: vec![(EGRESS.0.into(), EGRESS.1.into())],
        ..Options::default()
    };
    let mut cluster = Cluster::start(3, options).await;
    let members = 3;
    let voters = 3;
    cluster.converged(Convergence { members, voters }).await;
    let app = App::deploy(cluster.node(0).tenant("shop").await).await;
    let origin = cluster.name(0);
    let await_free_peers = async || {
        let eligible = async || cluster.node(0).metric("orama_forward_eligible_peers").await;
        until("two free peers", async || {
            (eligible().await == 2.0).then_some(())
        })
        .await;
    };

    // Its background work keeps the origin's only slot, so all other invocations are forwarded.
    assert_eq!(header(&app.get("background").await, RAN_ON), origin);
    let _occupant = app.held("/background").await;
    await_free_peers().await;
    let plain = app.get("plain").await;
    assert_ne!(header(&plain, RAN_ON), origin);
    assert_eq!(plain.text().await.unwrap(), "plain");
    await_free_peers().await;
    assert_ne!(
        response_precedes_background_work(&app, "", "background done").await,
        origin
    );
    await_free_peers().await;
    assert_ne!(tokens_stream(&app).await, origin);
    await_free_peers().await;
    assert_ne!(a_broken_stream_aborts_the_connection(&app).await, origin);
    await_free_peers().await;
    assert_ne!(disconnect_cancels_a_stream(&app).await, origin);
    await_free_peers().await;
    disconnect_before_the_response_aborts_the_signal(&app).await;
    await_free_peers().await;
    assert_ne!(
        slow_client_pauses_the_stream_but_not_timers(&app).await,
        origin
    );
    await_free_peers().await;

    let (response, _upstream) = app.proxy().await;
    let peer = cluster.index(&header(&response, RAN_ON));
    cluster.kill(peer);
    assert!(
        response.text().await.is_err(),
        "the stream must abort when its node is killed"
    );
}

pub async fn triggers_reach_their_handlers_or_are_reported(tenant: &Tenant) {
    let orama = Orama::for_tenant(tenant);
    orama
        .ok(&["function", "init", "job", "--language", "js"])
        .await;
    let dir = orama.home().join("job");
    let settings = std::fs::read_to_string(dir.join("function.yaml")).unwrap();
    let settings = settings.replace("count: 0", "count: 5") + "triggers:\n  - topic: orders\n";
    std::fs::write(dir.join("function.yaml"), settings).unwrap();
    let output = orama.run_in(&dir, &["function", "deploy"]).await;
    let warning = "warning: function job is triggered by the topic \"orders\" but exports no handler `message`";
    assert!(
        output.code == 0 && output.stderr.contains(warning),
        "{output:?}"
    );
    let add = [
        "function",
        "triggers",
        "add",
        "job",
        "--schedule",
        "0 0 1 1 *",
    ];
    let output = orama.run_in(&dir, &add).await;
    assert!(
        output.code == 0 && output.stderr.contains("no handler `scheduled`"),
        "{output:?}"
    );

    let source = "export default {
        message() {},
        scheduled({ cron, scheduledTime, noRetry }, env, ctx) {
            noRetry();
            const isRecent = scheduledTime <= Date.now() && scheduledTime > Date.now() - 600000;
            ctx.waitUntil(Promise.reject(new Error(`${cron} ${isRecent}`)));
        },
    }";
    std::fs::write(dir.join("function.js"), source).unwrap();
    let output = orama.run_in(&dir, &["function", "deploy"]).await;
    assert!(
        output.code == 0 && !output.stderr.contains("warning"),
        "{output:?}"
    );
    let trigger = json!({"cron_expression": "* * * * * *"});
    let added = tenant
        .json(Method::POST, "/v1/functions/job/triggers", &trigger)
        .await;
    assert_eq!(added.expect(201).json()["warnings"], Value::Null);
    let dead_letter = until("a dead letter", async || {
        let list = tenant.get("/v1/functions/job/dead-letters").await;
        list.expect(200).json()["dead_letters"].get(0).cloned()
    })
    .await;
    assert_eq!(dead_letter["attempts"], 1, "{dead_letter}");
    assert!(
        dead_letter["error"]
            .as_str()
            .unwrap()
            .contains("Error: * * * * * * true"),
        "{dead_letter}"
    );
}
