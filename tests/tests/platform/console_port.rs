//! The console's port: its static files, its origin checks, and how it sandboxes tenants' responses.

use std::net::SocketAddr;
use std::time::Duration;

use orama_proto::ErrorCode;
use orama_tests::{Deploy, Node, Reply, Socket, Tenant, guests, raw};
use reqwest::Method;
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

/// A node with the console on, and the namespace `shop`.
struct Port {
    node: Node,
    shop: Tenant,
    addr: SocketAddr,
}

impl Port {
    async fn start() -> Self {
        let node = Node::builder()
            .env("ORAMA_CONSOLE_ADDR", "127.0.0.1:0")
            .env("ORAMA_CONSOLE_HOSTS", "console.example,ns-shop.example")
            .env("ORAMA_BASE_DOMAIN", "example")
            .start()
            .await;
        let stdout = node.stdout();
        let (_, rest) = stdout.split_once("console on http://").unwrap();
        Self {
            addr: rest.lines().next().unwrap().parse().unwrap(),
            shop: node.tenant("shop").await,
            node,
        }
    }

    /// `line` has the method and the path, and each of `headers` ends with a line break.
    async fn send(&self, host: &str, line: &str, headers: &str) -> Reply {
        let key = &self.shop.credential;
        let request = format!(
            "{line} HTTP/1.1\r\nHost: {host}\r\nX-API-Key: {key}\r\nConnection: close\r\n{headers}\r\n"
        );
        raw::exchange(self.addr, request.as_bytes()).await.unwrap()
    }

    async fn get(&self, path: &str, headers: &str) -> Reply {
        self.send("localhost", &format!("GET {path}"), headers)
            .await
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_port_serves_the_console_and_the_api_to_its_own_origin() {
    let port = Port::start().await;
    let redirect = port.get("/", "").await.expect(302);
    assert_eq!(redirect.header("location"), "/console/");
    let index = port.get("/console/", "").await.expect(200);
    assert_eq!(index.header("content-type"), "text/html; charset=utf-8");
    let policy = index.header("content-security-policy");
    for rule in [
        "script-src 'self';",
        "frame-ancestors 'none'",
        "require-trusted-types-for 'script'",
    ] {
        assert!(policy.contains(rule), "{policy}");
    }
    assert_eq!(port.get("/console/a/view?x=a.b", "").await.body, index.body);
    let cached = format!("If-None-Match: {}\r\n", index.header("etag"));
    port.get("/console/", &cached).await.expect(304);
    for missing in [
        "/console/no.js",
        "/console/OVERVIEW.md",
        "/console/../Cargo.toml",
    ] {
        let reply = port.get(missing, "").await;
        reply.expect_error(ErrorCode::NotFound, &["no such file"]);
    }
    port.shop.get("/console/").await.expect(404);
    let link = port
        .node
        .admin(Method::POST, "/v1/admin/console/link", None);
    link.await.expect_error(ErrorCode::NotFound, &["orama dev"]);

    let whoami = "GET /v1/auth/whoami";
    for host in ["localhost:1", "[::1]:1", "console.example"] {
        let origin = format!("Origin: https://{host}\r\n");
        let reply = port.send(host, whoami, &origin).await.expect(200);
        assert_eq!(reply.header("content-type"), "application/json");
        let mut names = reply.headers.keys().map(|name| name.as_str());
        assert!(!names.any(|name| name.starts_with("access-control")));
    }
    let socket = "GET /v1/pubsub/ws?topic=a";
    let upgrade = "Connection: upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\n\
        Sec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n";
    for (line, headers) in [
        ("GET /console/", ""),
        (whoami, ""),
        ("OPTIONS /v1/logs", ""),
        (socket, upgrade),
    ] {
        let reply = port.send("other.example", line, headers).await;
        reply.expect_error(ErrorCode::Forbidden, &["--console-hosts"]);
        for origin in ["http://localhost:2", "null"] {
            let headers = format!("{headers}Origin: {origin}\r\n");
            let reply = port.send("localhost:1", line, &headers).await;
            reply.expect_error(ErrorCode::Forbidden, &["other origins"]);
        }
    }
    let from_function = port.get("/v1/health", "Orama-Function: 1\r\n").await;
    from_function.expect_error(ErrorCode::Forbidden, &["functions"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn tenant_responses_become_downloads_without_their_headers() {
    let port = Port::start().await;
    let shop = &port.shop;
    let script = guests::script(
        "export default { fetch: () => new Response('alert(1)', { status: 302, headers: {
            'content-type': 'text/javascript; charset=utf-8', location: '/console/', 'set-cookie': 'a=1',
            'content-disposition': 'inline; filename=a.html', 'access-control-allow-origin': '*',
            'content-security-policy': 'default-src *', 'x-own': '1' } }) };",
    );
    let deploy = |name, setting| Deploy::new(name, &script).metadata(setting, json!(true));
    shop.deploy(deploy("site", "site")).await;
    shop.deploy(deploy("stream", "stream")).await;
    shop.deploy(Deploy::new("json", &guests::constant("1")))
        .await;
    let file = json!({"name": "a.svg", "data": "PHN2Zy8+"});
    let file = shop.json(Method::POST, "/v1/storage/upload", &file).await;
    let cid = file.expect(200).json()["cid"].as_str().unwrap().to_owned();
    let signed = json!({"cid": cid, "content_type": "image/png"});
    let signed = shop
        .json(Method::POST, "/v1/storage/url", &signed)
        .await
        .expect(200)
        .json();

    let signed = signed["path"].as_str().unwrap();
    let stored = format!("/v1/storage/get/{cid}");
    for (path, status, original) in [
        ("/v1/invoke/shop/site", 302, "text/javascript"),
        ("/v1/invoke/shop/stream", 302, "text/javascript"),
        ("/v1/invoke/shop/json", 200, "application/json"),
        ("/v1/functions/json/module", 200, "application/wasm"),
        (&stored, 200, "application/octet-stream"),
        (signed, 200, "image/png"),
    ] {
        let reply = port.get(path, "").await.expect(status);
        assert_eq!(reply.header("content-type"), "application/octet-stream");
        assert_eq!(reply.header("x-orama-content-type"), original, "{path}");
        assert_eq!(reply.header("x-content-type-options"), "nosniff");
        assert!(
            reply
                .header("content-security-policy")
                .starts_with("sandbox")
        );
        let disposition = if path == signed {
            "attachment; filename=\"a.svg\"; filename*=UTF-8''a.svg"
        } else {
            "attachment"
        };
        assert_eq!(reply.header("content-disposition"), disposition);
        for stripped in [
            "location",
            "set-cookie",
            "access-control-allow-origin",
            "x-own",
        ] {
            assert!(!reply.headers.contains_key(stripped), "{path}: {stripped}");
        }
        assert!(!reply.body.is_empty() && !reply.request_id().is_empty());
    }
    let part = port.get(&stored, "Range: bytes=1-3\r\n").await.expect(206);
    assert_eq!(
        (part.text(), part.header("content-range")),
        ("svg", "bytes 1-3/6")
    );

    // On the public port, the same host serves the tenant's site.
    let request = b"GET /a HTTP/1.1\r\nHost: ns-shop.example\r\nConnection: close\r\n\r\n";
    raw::exchange(port.node.addr(), request)
        .await
        .unwrap()
        .expect(401);
    let site = port.send("ns-shop.example", "GET /a", "").await;
    site.expect_error(ErrorCode::NotFound, &["no such endpoint"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn shutdown_closes_console_websockets_and_drains_requests() {
    let mut port = Port::start().await;
    let key = &port.shop.credential;
    port.shop.deploy(Deploy::new("echo", &guests::echo())).await;
    let url = format!("http://{}", port.addr);
    let path = format!("/v1/pubsub/ws?topic=a&api_key={key}");
    let mut socket = Socket::at(&url, &path).await.unwrap();
    let head = format!(
        "POST /v1/functions/echo/invoke HTTP/1.1\r\nHost: localhost\r\nX-API-Key: {key}\r\n\
         Content-Length: 2\r\nExpect: 100-continue\r\n\r\n"
    );
    let mut request = TcpStream::connect(port.addr).await.unwrap();
    request.write_all(head.as_bytes()).await.unwrap();
    // The interim response shows that the request is under way.
    request.read_u8().await.unwrap();

    port.node.terminate();
    assert_eq!(socket.next().await, Err(Some(1012)));
    request.write_all(b"42").await.unwrap();
    let mut response = String::new();
    request.read_to_string(&mut response).await.unwrap();
    assert!(
        response.contains(" 200 OK") && response.ends_with("42"),
        "{response}"
    );
    assert!(port.node.wait(Duration::from_secs(40)).await.success());
}
