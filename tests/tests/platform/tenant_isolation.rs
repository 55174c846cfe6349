//! Isolation between tenants, their users and anonymous clients.

use futures::{SinkExt, StreamExt};
use orama_proto::error::ErrorCode;
use orama_tests::cluster::{Cluster, Options};
use orama_tests::{Deploy, Node, PATIENCE, RecordedRequest, Tenant, Upstream, guests};
use reqwest::Method;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_tungstenite::client_async;
use tokio_tungstenite::tungstenite::Message;

const MIB: usize = 1 << 20;

/// A client's WebSocket frame header, with an all-zero mask.
fn header(first_byte: u8, length: u64) -> Vec<u8> {
    [&[first_byte, 0xff], &length.to_be_bytes()[..], &[0; 4]].concat()
}

/// Opens a socket, sends `frames` and up to `extra_mib` MiB of data, and returns the node's close code.
async fn close_code_after(node: &Node, path: &str, frames: &[u8], extra_mib: usize) -> Option<u16> {
    let stream = TcpStream::connect(node.addr()).await.unwrap();
    let url = format!("ws://{}{path}", node.addr());
    let (client, _) = client_async(url, stream).await.unwrap();
    let (mut reader, mut writer) = client.into_inner().into_split();
    writer.write_all(frames).await.unwrap();
    let data = vec![b'x'; MIB];
    let sending = async {
        for _ in 0..extra_mib {
            // The node may have hung up.
            if writer.write_all(&data).await.is_err() {
                break;
            }
        }
    };
    // Read the node's close frame: 0x88, the length, and the close code.
    let closed = async {
        let mut frame = [0; 4];
        reader.read_exact(&mut frame).await.ok()?;
        (frame[0] == 0x88).then(|| u16::from_be_bytes([frame[2], frame[3]]))
    };
    let send_and_await_close = async { tokio::join!(closed, sending).0 };
    let code = tokio::time::timeout(PATIENCE, send_and_await_close).await;
    code.expect("the node closes the socket")
}

#[tokio::test(flavor = "multi_thread")]
async fn oversized_websocket_frames_are_rejected_without_buffering() {
    let node = Node::start().await;
    let shop = node.tenant("shop").await;
    let echo = guests::echo();
    shop.deploy(Deploy::new("echo", &echo).public()).await;
    let function = "/v1/functions/echo/ws?namespace=shop";
    let topic = format!("/v1/pubsub/ws?topic=t&api_key={}", shop.credential);
    let before = node.resident_bytes();
    // Try one oversized frame, and an oversized message made of many fragments.
    let endless = {
        let fragment = |first_byte| [header(first_byte, 1_000), vec![b'x'; 1_000]].concat();
        [fragment(0x02), fragment(0x00).repeat(2_000)].concat()
    };
    for path in [function, &topic] {
        for frames in [header(0x82, 1 << 40), endless.clone()] {
            let code = close_code_after(&node, path, &frames, 100).await;
            assert_eq!(code, Some(1009), "{path}");
        }
    }
    let grown = node.resident_bytes().saturating_sub(before) / MIB as u64;
    assert!(grown < 60, "{grown} MiB more");
    // A client within the limit is still served.
    let stream = TcpStream::connect(node.addr()).await.unwrap();
    let url = format!("ws://{}{function}", node.addr());
    let (mut client, _) = client_async(url, stream).await.unwrap();
    client.send(Message::text("5")).await.unwrap();
    let response = client.next().await.unwrap().unwrap().into_text().unwrap();
    assert!(response.contains(r#""output":5"#), "{response}");
}

/// The arguments that let functions and push notifications reach the test's servers.
fn allow_loopback() -> Vec<String> {
    vec!["--egress-allow".into(), "127.0.0.1".into()]
}

async fn mock_ntfy(shop: &Tenant) -> Upstream {
    let ntfy = Upstream::start(|_: &RecordedRequest| (200, "{}".into())).await;
    let config = json!({ "ntfy_base_url": ntfy.url });
    let config = shop.json(Method::PUT, "/v1/push/config", &config).await;
    config.expect(200);
    ntfy
}

async fn register(user: &Tenant, device: &str, token: &str) {
    let body = json!({"device_id": device, "provider": "ntfy", "token": token});
    let registered = user.json(Method::POST, "/v1/push/devices", &body).await;
    registered.expect(200);
}

/// Notifies a user, and returns the requests that ntfy received.
async fn notify(ntfy: &Upstream, shop: &Tenant, user: &str) -> Vec<String> {
    let body = json!({"user_id": user, "title": "t"});
    let sent = shop.json(Method::POST, "/v1/push/send", &body).await;
    sent.expect(200);
    let mut lines: Vec<_> = ntfy
        .take()
        .into_iter()
        .map(|request| request.line)
        .collect();
    lines.sort();
    lines
}

#[tokio::test(flavor = "multi_thread")]
async fn push_token_belongs_only_to_its_latest_user() {
    let node = Node::builder().args(allow_loopback()).start().await;
    let shop = node.tenant("shop").await;
    let ntfy = mock_ntfy(&shop).await;
    let notify = async |user: &str| notify(&ntfy, &shop, user).await;
    let ada = node.user(&shop, "ada", json!({})).await;
    let bob = node.user(&shop, "bob", json!({})).await;
    register(&ada, "phone", "phone").await;
    register(&ada, "watch", "watch").await;
    assert_eq!(notify("ada").await, ["POST /phone", "POST /watch"]);
    register(&bob, "handed-down", "phone").await;
    assert_eq!(notify("ada").await, ["POST /watch"]);
    assert_eq!(notify("bob").await, ["POST /phone"]);
    // A reinstalled app registers the same token under a new device id.
    register(&bob, "installed-anew", "phone").await;
    assert_eq!(notify("bob").await, ["POST /phone"]);
    register(&ada, "phone", "phone").await;
    assert_eq!(notify("ada").await, ["POST /phone", "POST /watch"]);
    assert!(notify("bob").await.is_empty());
    // A registration in another namespace has no effect.
    let other = node.tenant("other").await;
    let eve = node.user(&other, "eve", json!({})).await;
    register(&eve, "phone", "phone").await;
    assert_eq!(notify("ada").await, ["POST /phone", "POST /watch"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn user_token_cannot_impersonate_its_namespace() {
    let node = Node::start().await;
    let shop = node.tenant("shop").await;
    let token = json!({ "subject": "shop" });
    let path = "/v1/admin/namespaces/shop/tokens";
    let rejected = node.admin(Method::POST, path, Some(token)).await;
    rejected.expect_error(ErrorCode::ValidationFailed, &["name of the namespace"]);
    let ada = node.user(&shop, "ada", json!({})).await;
    let path = "/v1/auth/token";
    let rejected = ada.call(Method::POST, path, "").await;
    rejected.expect_error(ErrorCode::Forbidden, &[]);
    // A token that was exchanged for an API key has the key's permissions.
    let issued = shop.call(Method::POST, path, "").await.expect(200).json();
    let key_token = shop.with_credential(issued["access_token"].as_str().unwrap());
    assert!(key_token.functions().await.is_empty());
    assert_eq!(key_token.whoami().await.subject.as_deref(), Some("shop"));
}

#[tokio::test(flavor = "multi_thread")]
async fn functions_can_reach_the_gateway_but_not_internal_ports() {
    let options = Options {
        args: allow_loopback(),
        ..Options::default()
    };
    let cluster = Cluster::start(2, options).await;
    let shop = cluster.node(0).tenant("shop").await;
    let proxy = Deploy::new("proxy", &guests::go("proxy"));
    shop.deploy(proxy).await;
    let fetch = async |url: &str| shop.invoke("proxy", url).await.expect(200).json();
    let status = cluster
        .node(0)
        .admin(Method::GET, "/v1/admin/cluster", None)
        .await
        .expect(200)
        .json();
    let mesh = |node: &Value| {
        let address = node["addresses"][0].as_str().unwrap().to_owned();
        let port = address.strip_prefix("/ip4/127.0.0.1/tcp/").unwrap();
        format!("http://localhost:{port}/")
    };
    let mesh: Vec<_> = status["nodes"]
        .as_array()
        .unwrap()
        .iter()
        .map(mesh)
        .collect();
    assert_eq!(mesh.len(), 2, "{status}");
    for url in mesh {
        let by_address = url.replace("localhost", "127.0.0.1");
        for url in [url, by_address] {
            let response = fetch(&url).await;
            let error = response["error"].as_str().unwrap_or_default();
            assert!(error.contains("closed to functions"), "{url}: {response}");
        }
    }
    for node in 0..2 {
        let node = cluster.node(node);
        let site = fetch(&format!("{}/v1/health", node.url())).await;
        assert_eq!(site["status"], 200, "{site}");
        for path in ["/metrics", "/readyz"] {
            let internal = fetch(&format!("{}{path}", node.metrics_url())).await;
            assert_eq!(internal["status"], 403, "{internal}");
            assert!(!internal.to_string().contains("orama_"), "{internal}");
        }
    }
}
