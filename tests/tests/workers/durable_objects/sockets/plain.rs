//! A function that accepts sockets itself, and the credentials of an upgrade.

use orama_proto::invocation::InvocationStatus;
use orama_tests::{Node, Orama, Socket, Tenant, await_record};
use reqwest::Method;
use reqwest::header::HeaderMap;
use serde_json::{Value, json};
use tokio_tungstenite::tungstenite::Message;

use super::{REVOKED, new_key, revoke};
use crate::projects::write;

const SOURCE: &str = include_str!("../../../../guests/scripts/socket-echo.js");
const PUBLIC: &str = "public: true\nown_auth: true\nsite: true\nreuse: true";
const SERVING: &str = "orama_invocations_with_websocket";
/// A namespace gets three quarters of the 24 connections that come with 16 slots.
const SERVING_MAX: usize = 18;

struct App {
    node: Node,
    shop: Tenant,
}

struct Connection {
    socket: Socket,
    /// The headers of the handshake's response.
    headers: HeaderMap,
    /// The request, as the function has seen it.
    request: Value,
}

impl App {
    async fn deploy(&self, name: &str, settings: &str) {
        let orama = Orama::for_tenant(&self.shop);
        let manifest = format!("name: {name}\ncompatibility: workers\n{settings}");
        let files = [("function.yaml", &*manifest), ("function.js", SOURCE)];
        write(orama.home(), &files);
        orama.ok(&["function", "deploy"]).await;
    }

    async fn try_open(
        &self,
        target: &str,
        headers: &[(&'static str, &str)],
    ) -> Result<Connection, u16> {
        let path = format!("/v1/invoke/shop/{target}");
        let (mut socket, headers) = Socket::with_headers(&self.node.url(), &path, headers).await?;
        let request = socket.json().await;
        Ok(Connection {
            socket,
            headers,
            request,
        })
    }

    async fn open(&self, target: &str) -> Connection {
        self.try_open(target, &[]).await.unwrap()
    }

    /// Asserts that the invocation of a socket ends as a success, with this log line.
    async fn expect_record(&self, function: &str, handshake: &HeaderMap, line: &str) {
        self.node.await_metric(SERVING, 0.0).await;
        let id = handshake["x-request-id"].to_str().unwrap();
        let record = await_record(&self.shop, function, id).await;
        assert_eq!(record.status, InvocationStatus::Success, "{record:?}");
        assert_eq!(record.response_status(), Some(101), "{record:?}");
        let has_line = record.wasm_logs.iter().any(|it| it.message.contains(line));
        assert!(has_line, "{line}: {record:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_function_serves_sockets_without_an_object() {
    let builder = Node::builder()
        .env("ORAMA_BASE_DOMAIN", "example.com")
        .env("ORAMA_MAX_RUNNING", "16");
    let node = builder.start().await;
    let shop = node.tenant("shop").await;
    let app = App { node, shop };
    app.deploy("echo", PUBLIC).await;
    app.deploy("private", "timeout: 3").await;

    messages_keep_their_type_and_order(&app).await;
    the_function_writes_the_handshake(&app).await;
    close_codes_pass_in_both_directions(&app).await;
    only_the_applications_credentials_reach_it(&app).await;
    a_private_function_needs_a_credential(&app).await;
    revocation_closes_the_sockets_of_a_key(&app).await;
    sockets_have_a_limit_of_their_own(&app).await;
    a_socket_outlasts_the_timeout_but_not_a_deploy(&app).await;
}

async fn messages_keep_their_type_and_order(app: &App) {
    let mut socket = app.open("echo").await.socket;
    for text in ["", "grüße 🌍"] {
        assert_eq!(socket.exchange(text).await, text);
    }
    let large = Vec::from_iter((0..300_000).map(|at| (at % 251) as u8));
    for bytes in [Vec::new(), b"valid UTF-8".to_vec(), large] {
        let echo = socket.exchange_binary(&bytes).await;
        assert!(echo == Message::binary(bytes), "{} bytes", echo.len());
    }
    for number in 0..100 {
        socket.send(number.to_string()).await;
    }
    for number in 0..100 {
        assert_eq!(socket.next().await, Ok(number.to_string()));
    }
    socket.close().await;
}

async fn the_function_writes_the_handshake(app: &App) {
    let offer = [("sec-websocket-protocol", "chat.v1, chat.v2")];
    let Connection { headers, .. } = app.try_open("echo", &offer).await.unwrap();
    assert_eq!(headers["sec-websocket-protocol"], "chat.v2");
    let mut cookies = Vec::from_iter(headers.get_all("set-cookie"));
    cookies.sort();
    assert_eq!(cookies, ["a=1", "b=2"]);

    let site = [("host", "ns-shop.example.com")];
    let opened = Socket::with_headers(&app.node.url(), "/chat?room=1", &site).await;
    let (mut socket, _) = opened.unwrap();
    assert_eq!(socket.json().await["search"], "?room=1");
    assert_eq!(socket.exchange("site").await, "site");

    assert_eq!(app.try_open("echo?token=wrong", &[]).await.err(), Some(403));
    let plain = app.node.anonymous(Method::GET, "/v1/invoke/shop/echo", "");
    plain.await.expect(426);
}

async fn close_codes_pass_in_both_directions(app: &App) {
    let Connection {
        socket, headers, ..
    } = app.open("echo").await;
    assert_eq!(socket.close_with(4001, "bye").await, Some(4001));
    app.expect_record("echo", &headers, "closed with 4001: bye")
        .await;

    let mut socket = app.open("echo").await.socket;
    socket.send("last").await;
    socket.send("leave").await;
    assert_eq!(socket.next().await.unwrap(), "last");
    let Message::Close(Some(frame)) = socket.next_message().await else {
        panic!("no close code");
    };
    assert_eq!(u16::from(frame.code), 4002);
    assert_eq!(frame.reason.as_str(), "as requested");
    drop(socket);

    let Connection {
        socket, headers, ..
    } = app.open("echo").await;
    drop(socket);
    app.expect_record("echo", &headers, "closed with 1006")
        .await;
}

async fn only_the_applications_credentials_reach_it(app: &App) {
    let own = [("authorization", "Bearer mine")];
    let opened = app.try_open("echo?token=mine&room=1", &own).await;
    let request = opened.unwrap().request;
    assert_eq!(request["search"], "?token=mine&room=1");
    assert_eq!(request["headers"]["authorization"], "Bearer mine");

    let user = app.node.user(&app.shop, "ann", json!({})).await;
    for credential in [app.shop.credential.as_str(), &user.credential] {
        let bearer = format!("Bearer {credential}");
        let headers = [("authorization", &*bearer), ("x-api-key", credential)];
        let query = format!("api_key={credential}&room=1&token={credential}&jwt={credential}");
        for function in ["echo", "private"] {
            app.node.await_metric(SERVING, 0.0).await;
            let opened = app.try_open(&format!("{function}?{query}"), &headers).await;
            let request = opened.unwrap().request;
            assert_eq!(request["search"], "?room=1");
            assert!(!request.to_string().contains(credential), "{request}");
        }
    }
}

async fn a_private_function_needs_a_credential(app: &App) {
    for target in ["private", "private?token=mine"] {
        assert_eq!(app.try_open(target, &[]).await.err(), Some(401), "{target}");
    }
    let stranger = app.node.tenant("other").await;
    let foreign = [("x-api-key", stranger.credential.as_str())];
    assert_eq!(app.try_open("private", &foreign).await.err(), Some(403));
}

async fn revocation_closes_the_sockets_of_a_key(app: &App) {
    app.node.await_metric(SERVING, 0.0).await;
    let key = new_key(&app.node).await;
    let in_header = [("x-api-key", key.api_key.as_str())];
    let revoked = [
        app.open(&format!("echo?token={}", key.api_key)).await,
        app.open(&format!("private?api_key={}", key.api_key)).await,
        app.try_open("private", &in_header).await.unwrap(),
    ];
    let mut kept = app.open("echo?token=mine").await.socket;
    revoke(&app.node, &key).await;
    for mut connection in revoked {
        assert_eq!(connection.socket.next().await, Err(Some(REVOKED)));
    }
    assert_eq!(kept.exchange("kept").await, "kept");
}

async fn sockets_have_a_limit_of_their_own(app: &App) {
    app.node.await_metric(SERVING, 0.0).await;
    let mut sockets = Vec::new();
    for _ in 0..SERVING_MAX {
        sockets.push(app.open("echo").await.socket);
    }
    let url = app.node.url();
    let mut rejected = Socket::at(&url, "/v1/invoke/shop/echo").await.unwrap();
    assert_eq!(rejected.until_closed().await, Some(1013));
    let plain = app.node.anonymous(Method::GET, "/v1/invoke/shop/echo", "");
    plain.await.expect(426);
    for socket in &mut sockets {
        assert_eq!(socket.exchange("kept").await, "kept");
    }
}

async fn a_socket_outlasts_the_timeout_but_not_a_deploy(app: &App) {
    app.node.await_metric(SERVING, 0.0).await;
    let target = format!("private?api_key={}", app.shop.credential);
    let mut socket = app.open(&target).await.socket;
    let past_timeout = "orama_invocations_long_running";
    app.node.await_metric(past_timeout, 1.0).await;
    assert_eq!(socket.exchange("late").await, "late");

    app.deploy("private", "timeout: 30").await;
    assert_eq!(socket.next().await, Err(Some(1012)));
}
