//! Tests that need real connections.

use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::sync::Arc;
use std::time::{Duration, Instant};

use orama_proto::limits::{MIB, WASM_MAX_BYTES};
use orama_proto::{ApiError, Namespace};
use prometheus::Registry;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::health::Health;
use super::metrics::Metrics;
use super::pipeline::{Backend, Call, Pipeline, PipelineOptions};
use super::server::listen;
use super::sockets::Sockets;
use super::tests::Fake;
use super::{Gateway, GatewayOptions, NodeFacts};

/// Shares the fake backend with the test.
struct Shared(Arc<Fake>);

impl Backend for Shared {
    fn authenticate(
        &self,
        credential: &str,
    ) -> Result<orama_proto::invocation::Principal, ApiError> {
        self.0.authenticate(credential)
    }
    async fn call(&self, call: Call) -> Result<actix_web::HttpResponse, ApiError> {
        self.0.call(call).await
    }
}

struct Node {
    gateway: Gateway,
    fake: Arc<Fake>,
    health: Health,
    registry: Registry,
}

fn node() -> Node {
    node_at(([127, 0, 0, 1], 0).into())
}

fn node_at(addr: SocketAddr) -> Node {
    let options = GatewayOptions {
        public_addr: None,
        keep_alive: Duration::from_secs(75),
        addr,
        console: None,
        tls: None,
        sign_in: Arc::default(),
        workers: 1,
        max_connections: 64,
        rebalance_connections: true,
        base_domain: None,
        public_url: None,
        isolate_cookies: false,
        trusted_proxies: Default::default(),
        body_max_bytes: MIB,
        streamed_body_max_bytes: MIB,
        drain_timeout: Duration::from_secs(30),
        reload: None,
        dev_namespace: None,
        site_port: None,
        facts: NodeFacts {
            node_id: String::new(),
            node_name: String::new(),
        },
    };
    let health = Health::starting();
    let registry = Registry::new();
    let metrics = Metrics::register(&registry).unwrap();
    let sockets = Arc::new(
        Sockets::register(64, Duration::from_secs(30), Arc::default(), &registry).unwrap(),
    );
    let fake = Arc::new(Fake::new());
    let pipeline_options = PipelineOptions {
        resync: Default::default(),
        base_domain: None,
        isolate_cookies: false,
        trusted_proxies: Default::default(),
        rebalance_connections: true,
    };
    let pipeline = Pipeline::new(
        pipeline_options,
        Shared(fake.clone()),
        health.clone(),
        metrics,
    );
    Node {
        gateway: listen(&options, pipeline, sockets).unwrap(),
        fake,
        health,
        registry,
    }
}

async fn connect(gateway: &Gateway) -> TcpStream {
    TcpStream::connect(gateway.addr).await.unwrap()
}

/// Reads one response with a `Content-Length`.
async fn read_response(stream: &mut TcpStream) -> String {
    let mut bytes = Vec::new();
    let mut buffer = [0; 4096];
    loop {
        let n = tokio::time::timeout(Duration::from_secs(20), stream.read(&mut buffer))
            .await
            .unwrap()
            .unwrap();
        bytes.extend_from_slice(&buffer[..n]);
        let text = String::from_utf8_lossy(&bytes).into_owned();
        if let Some((head, body)) = text.split_once("\r\n\r\n") {
            let length = head.lines().find_map(|l| {
                l.to_ascii_lowercase()
                    .strip_prefix("content-length: ")?
                    .parse()
                    .ok()
            });
            if n == 0 || body.len() >= length.unwrap_or(0) {
                return text;
            }
        }
        assert!(n > 0, "closed early: {text:?}");
    }
}

#[actix_web::test]
async fn connection_is_reused_after_successes_and_errors() {
    let node = node();
    let mut stream = connect(&node.gateway).await;
    actix_web::rt::spawn(node.gateway.server);
    for (request, status) in [
        ("GET /v1/auth/whoami HTTP/1.1\r\nHost: x\r\n\r\n", "200"),
        ("HEAD /v1/auth/whoami HTTP/1.1\r\nHost: x\r\n\r\n", "200"),
        (
            "POST /v1/nothing HTTP/1.1\r\nHost: x\r\nContent-Length: 3\r\n\r\nabc",
            "404",
        ),
        (
            "POST /v1/functions/f/invoke HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n3\r\nabc\r\n2\r\nde\r\n0\r\n\r\n",
            "200",
        ),
        ("GET /v1/functions HTTP/1.1\r\nHost: x\r\n\r\n", "401"),
    ] {
        stream.write_all(request.as_bytes()).await.unwrap();
        let text = if request.starts_with("HEAD") {
            // The response has a content length but no body.
            let mut buffer = [0; 4096];
            let n = stream.read(&mut buffer).await.unwrap();
            let text = String::from_utf8_lossy(&buffer[..n]).into_owned();
            assert!(text.ends_with("\r\n\r\n"), "{text}");
            text
        } else {
            read_response(&mut stream).await
        };
        assert!(
            text.starts_with(&format!("HTTP/1.1 {status} ")),
            "{request}: {text}"
        );
        assert!(
            text.to_ascii_lowercase().contains("\r\nx-request-id: "),
            "{text}"
        );
    }
}

#[actix_web::test]
async fn an_incomplete_head_on_a_reused_connection_gets_408() {
    let node = node();
    let mut stream = connect(&node.gateway).await;
    actix_web::rt::spawn(node.gateway.server);
    let request = "GET /v1/auth/whoami HTTP/1.1\r\nHost: x\r\n\r\n";
    stream.write_all(request.as_bytes()).await.unwrap();
    read_response(&mut stream).await;
    stream.write_all(&request.as_bytes()[..20]).await.unwrap();
    // This timeout is shorter than the keep-alive timeout.
    let mut text = String::new();
    let end = tokio::time::timeout(Duration::from_secs(60), stream.read_to_string(&mut text));
    end.await.unwrap().unwrap();
    assert!(text.starts_with("HTTP/1.1 408 "), "{text}");
}

#[actix_web::test]
async fn an_upgrade_header_does_not_change_where_a_body_ends() {
    let node = node();
    let mut stream = connect(&node.gateway).await;
    actix_web::rt::spawn(node.gateway.server);
    // The body looks like a request. Parsing it as one would allow request smuggling past a proxy.
    let body = "GET /v1/functions HTTP/1.1\r\nHost: x\r\n\r\n";
    let request = format!(
        "POST /v1/functions/f/invoke HTTP/1.1\r\nHost: x\r\nUpgrade: websocket\r\nContent-Length: {}\r\n\r\n{body}",
        body.len()
    );
    for _ in 0..2 {
        stream.write_all(request.as_bytes()).await.unwrap();
        let text = read_response(&mut stream).await;
        assert!(text.starts_with("HTTP/1.1 200 "), "{text}");
    }
}

#[actix_web::test]
async fn rejected_websocket_upgrade_gets_a_response() {
    let node = node();
    let mut stream = connect(&node.gateway).await;
    actix_web::rt::spawn(node.gateway.server);
    let head = "GET /v1/functions HTTP/1.1\r\nHost: x\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n";
    stream.write_all(head.as_bytes()).await.unwrap();
    let text = read_response(&mut stream).await;
    assert!(text.starts_with("HTTP/1.1 401 "), "{text}");
}

#[actix_web::test]
async fn oversized_upload_receives_413() {
    let node = node();
    let mut stream = connect(&node.gateway).await;
    actix_web::rt::spawn(node.gateway.server);
    let head = "--b\r\nContent-Disposition: form-data; name=\"wasm\"; filename=\"f\"\r\n\r\n";
    let size = WASM_MAX_BYTES + 8 * 1024 * 1024;
    let length = head.len() + size + "\r\n--b--\r\n".len();
    let request = format!(
        "POST /v1/functions HTTP/1.1\r\nHost: x\r\nAuthorization: Bearer key-shop\r\nContent-Type: multipart/form-data; boundary=b\r\nContent-Length: {length}\r\n\r\n{head}"
    );
    stream.write_all(request.as_bytes()).await.unwrap();
    let chunk = vec![b'w'; 1024 * 1024];
    for _ in 0..size / chunk.len() {
        stream.write_all(&chunk).await.unwrap();
    }
    stream.write_all(b"\r\n--b--\r\n").await.unwrap();
    let text = read_response(&mut stream).await;
    assert!(text.starts_with("HTTP/1.1 413 "), "{text}");
    assert!(
        text.contains("PAYLOAD_TOO_LARGE") && text.contains("32 MiB"),
        "{text}"
    );
}

#[actix_web::test]
async fn shutdown_closes_idle_connections_and_waits_for_requests() {
    let node = node();
    let mut idle = connect(&node.gateway).await;
    let mut busy = connect(&node.gateway).await;
    let addr = node.gateway.addr;
    let handle = node.gateway.handle.clone();
    let server = actix_web::rt::spawn(node.gateway.server);
    idle.write_all(b"GET /v1/auth/whoami HTTP/1.1\r\nHost: x\r\n\r\n")
        .await
        .unwrap();
    read_response(&mut idle).await;
    busy.write_all(b"GET /v1/auth/whoami?wait HTTP/1.1\r\nHost: x\r\n\r\n")
        .await
        .unwrap();
    let in_flight = || {
        let families = node.registry.gather();
        let found = families
            .iter()
            .find(|f| f.name() == "orama_http_requests_in_flight");
        found.map_or(0.0, |f| f.get_metric()[0].get_gauge().get_value())
    };
    while in_flight() < 1.0 {
        tokio::task::yield_now().await;
    }

    let started_at = Instant::now();
    node.health.set_draining();
    let stop = actix_web::rt::spawn(handle.stop(true));
    let mut rest = Vec::new();
    idle.read_to_end(&mut rest).await.unwrap();
    assert!(rest.is_empty());
    while TcpStream::connect(addr).await.is_ok() {
        tokio::task::yield_now().await;
    }
    node.fake.gate.notify_one();
    let text = read_response(&mut busy).await;
    assert!(text.contains("waited"), "{text}");
    assert!(
        text.to_ascii_lowercase().contains("connection: close"),
        "{text}"
    );
    stop.await.unwrap();
    server.await.unwrap().unwrap();
    assert!(
        started_at.elapsed() < Duration::from_secs(10),
        "{:?}",
        started_at.elapsed()
    );
}

#[actix_web::test]
async fn bind_error_names_the_address() {
    let first = node();
    let options = GatewayOptions {
        public_addr: None,
        keep_alive: Duration::from_secs(75),
        addr: first.gateway.addr,
        console: None,
        tls: None,
        sign_in: Arc::default(),
        workers: 1,
        max_connections: 1,
        rebalance_connections: true,
        base_domain: None,
        public_url: None,
        isolate_cookies: false,
        trusted_proxies: Default::default(),
        body_max_bytes: MIB,
        streamed_body_max_bytes: MIB,
        drain_timeout: Duration::ZERO,
        reload: None,
        dev_namespace: None,
        site_port: None,
        facts: NodeFacts {
            node_id: Namespace::parse("aa").unwrap().into(),
            node_name: String::new(),
        },
    };
    let metrics = Metrics::register(&Registry::new()).unwrap();
    let pipeline_options = PipelineOptions {
        resync: Default::default(),
        base_domain: None,
        isolate_cookies: false,
        trusted_proxies: Default::default(),
        rebalance_connections: true,
    };
    let pipeline = Pipeline::new(
        pipeline_options,
        Shared(first.fake.clone()),
        first.health,
        metrics,
    );
    let sockets = first.gateway.sockets;
    let problem = listen(&options, pipeline, sockets)
        .map(|_| ())
        .unwrap_err()
        .to_string();
    assert!(
        problem.starts_with(&format!("cannot listen on {}", first.gateway.addr)),
        "{problem}"
    );
}

#[actix_web::test]
async fn an_ipv4_client_of_an_ipv6_listener_has_an_ipv4_address() {
    let addr = SocketAddr::from((Ipv4Addr::LOCALHOST.to_ipv6_mapped(), 0));
    if TcpListener::bind(addr).is_err() {
        orama_proto::report_skipped!("this machine has no IPv6");
        return;
    }
    let node = node_at(addr);
    let ipv4 = (Ipv4Addr::LOCALHOST, node.gateway.addr.port());
    let mut stream = TcpStream::connect(ipv4).await.unwrap();
    actix_web::rt::spawn(node.gateway.server);
    let request = b"GET /v1/auth/whoami?peer HTTP/1.1\r\nHost: x\r\n\r\n";
    stream.write_all(request).await.unwrap();
    let text = read_response(&mut stream).await;
    assert!(text.ends_with("\"127.0.0.1\""), "{text}");
}
