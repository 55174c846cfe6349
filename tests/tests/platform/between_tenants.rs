//! What keeps tenants, their users and strangers apart, with the real binary.

use futures::{SinkExt, StreamExt};
use orama_proto::error::ErrorCode;
use orama_tests::cluster::{Cluster, Options};
use orama_tests::{Asked, Deploy, Node, PATIENCE, Tenant, Upstream, guests, orama_binary};
use reqwest::Method;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_tungstenite::client_async;
use tokio_tungstenite::tungstenite::Message;

const MIB: usize = 1 << 20;

/// The header of a frame of a client, with a mask that changes nothing.
fn header(first: u8, length: u64) -> Vec<u8> {
    [&[first, 0xff], &length.to_be_bytes()[..], &[0; 4]].concat()
}

/// Opens a socket and sends these bytes, then `more` MiB while the node takes them. Answers the code
/// with which it closes.
async fn closed_after(node: &Node, path: &str, frames: &[u8], more: usize) -> Option<u16> {
    let stream = TcpStream::connect(node.addr()).await.unwrap();
    let url = format!("ws://{}{path}", node.addr());
    let (client, _) = client_async(url, stream).await.unwrap();
    let (mut reader, mut writer) = client.into_inner().into_split();
    writer.write_all(frames).await.unwrap();
    let data = vec![b'x'; MIB];
    let sending = async {
        for _ in 0..more {
            // The node may have hung up.
            if writer.write_all(&data).await.is_err() {
                break;
            }
        }
    };
    // The last frame of the node: 0x88, its length, the code.
    let closed = async {
        let mut frame = [0; 4];
        reader.read_exact(&mut frame).await.ok()?;
        (frame[0] == 0x88).then(|| u16::from_be_bytes([frame[2], frame[3]]))
    };
    let both = async { tokio::join!(closed, sending).0 };
    let code = tokio::time::timeout(PATIENCE, both).await;
    code.expect("the node closes the socket")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_frame_that_is_too_long_takes_no_memory() {
    let node = Node::start().await;
    let shop = node.tenant("shop").await;
    let echo = guests::echo();
    shop.deploy(Deploy::new("echo", &echo).public()).await;
    let function = "/v1/functions/echo/ws?namespace=shop";
    let topic = format!("/v1/pubsub/ws?topic=t&api_key={}", shop.credential);
    let before = node.resident_bytes();
    // A whole message in one frame, and one that goes on for ever.
    let endless = {
        let piece = |first| [header(first, 1_000), vec![b'x'; 1_000]].concat();
        [piece(0x02), piece(0x00).repeat(2_000)].concat()
    };
    for path in [function, &topic] {
        for frames in [header(0x82, 1 << 40), endless.clone()] {
            let code = closed_after(&node, path, &frames, 100).await;
            assert_eq!(code, Some(1009), "{path}");
        }
    }
    let grown = node.resident_bytes().saturating_sub(before) / MIB as u64;
    assert!(grown < 60, "{grown} MiB more");
    // A client that keeps to the limit is served as ever.
    let stream = TcpStream::connect(node.addr()).await.unwrap();
    let url = format!("ws://{}{function}", node.addr());
    let (mut client, _) = client_async(url, stream).await.unwrap();
    client.send(Message::text("5")).await.unwrap();
    let answer = client.next().await.unwrap().unwrap().into_text().unwrap();
    assert!(answer.contains(r#""output":5"#), "{answer}");
}

/// What lets functions and push notifications reach the servers of a test.
fn open() -> Vec<String> {
    vec!["--egress-allow".into(), "127.0.0.1".into()]
}

async fn ntfy_of(shop: &Tenant) -> Upstream {
    let ntfy = Upstream::start(|_: &Asked| (200, "{}".into())).await;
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

/// The phones that get a notification for a user.
async fn told(ntfy: &Upstream, shop: &Tenant, user: &str) -> Vec<String> {
    let body = json!({"user_id": user, "title": "t"});
    let sent = shop.json(Method::POST, "/v1/push/send", &body).await;
    sent.expect(200);
    let mut lines: Vec<_> = ntfy.take().into_iter().map(|asked| asked.line).collect();
    lines.sort();
    lines
}

#[tokio::test(flavor = "multi_thread")]
async fn a_phone_that_changes_hands_hears_its_owner_only() {
    let node = Node::builder().args(open()).start().await;
    let shop = node.tenant("shop").await;
    let ntfy = ntfy_of(&shop).await;
    let told = async |user: &str| told(&ntfy, &shop, user).await;
    let ada = node.user(&shop, "ada", json!({})).await;
    let bob = node.user(&shop, "bob", json!({})).await;
    register(&ada, "phone", "phone").await;
    register(&ada, "watch", "watch").await;
    assert_eq!(told("ada").await, ["POST /phone", "POST /watch"]);
    register(&bob, "handed-down", "phone").await;
    assert_eq!(told("ada").await, ["POST /watch"]);
    assert_eq!(told("bob").await, ["POST /phone"]);
    // An app that was installed anew has another name for the same phone.
    register(&bob, "installed-anew", "phone").await;
    assert_eq!(told("bob").await, ["POST /phone"]);
    register(&ada, "phone", "phone").await;
    assert_eq!(told("ada").await, ["POST /phone", "POST /watch"]);
    assert!(told("bob").await.is_empty());
    // Namespaces know nothing of each other.
    let other = node.tenant("other").await;
    let eve = node.user(&other, "eve", json!({})).await;
    register(&eve, "phone", "phone").await;
    assert_eq!(told("ada").await, ["POST /phone", "POST /watch"]);
}

/// Nodes of release 0.2.3 leave the former owner's device in the table.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs release 0.2.3; `./check --full` runs it"]
async fn a_phone_that_an_older_node_registered_has_one_owner_too() {
    let older = orama_tests::older_release("0.2.3");
    let options = Options {
        args: open(),
        program: Some(older),
        ..Options::default()
    };
    let mut cluster = Cluster::start(3, options).await;
    let shop = cluster.node(2).tenant("shop").await;
    let ntfy = ntfy_of(&shop).await;
    let ada = cluster.node(2).user(&shop, "ada", json!({})).await;
    let bob = cluster.node(2).user(&shop, "bob", json!({})).await;
    let upgrade = async |cluster: &mut Cluster, node: usize| {
        cluster.stop(node).await;
        let upgraded = cluster.node_mut(node);
        upgraded.reconfigure(|builder| builder.binary(orama_binary()));
        cluster.start_node(node).await;
    };
    for node in 0..2 {
        upgrade(&mut cluster, node).await;
    }
    register(&ada, "phone", "phone").await;
    register(&bob, "handed-down", "phone").await;
    let through = |cluster: &Cluster, user: &Tenant| cluster.node(0).tenant_of(user);
    let new = through(&cluster, &shop);
    assert!(told(&ntfy, &new, "ada").await.is_empty());
    assert_eq!(told(&ntfy, &new, "bob").await, ["POST /phone"]);
    // Through a new node while an older one is a member: all replicas do the same.
    register(&through(&cluster, &ada), "phone", "phone").await;
    assert_eq!(told(&ntfy, &shop, "ada").await, ["POST /phone"]);
    assert!(told(&ntfy, &shop, "bob").await.is_empty());
    register(&bob, "handed-down", "phone").await;
    upgrade(&mut cluster, 2).await;
    // The last upgrade brings the index, with the next registration, and ends what older nodes left.
    register(&through(&cluster, &bob), "watch", "watch").await;
    let gone = through(&cluster, &bob).get("/v1/push/devices").await.json();
    let phone = &gone["devices"][0];
    assert_eq!(phone["device_id"], "handed-down", "{gone}");
    let path = format!("/v1/push/devices/{}", phone["id"].as_str().unwrap());
    let deleted = through(&cluster, &bob)
        .call(Method::DELETE, &path, "")
        .await;
    deleted.expect(200);
    assert!(told(&ntfy, &new, "ada").await.is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn the_namespaces_name_gives_a_user_no_rights() {
    let node = Node::start().await;
    let shop = node.tenant("shop").await;
    let token = json!({ "subject": "shop" });
    let path = "/v1/admin/namespaces/shop/tokens";
    let refused = node.admin(Method::POST, path, Some(token)).await;
    refused.expect_error(ErrorCode::ValidationFailed, &["name of the namespace"]);
    let ada = node.user(&shop, "ada", json!({})).await;
    let path = "/v1/auth/token";
    let refused = ada.call(Method::POST, path, "").await;
    refused.expect_error(ErrorCode::Forbidden, &[]);
    // A token that stands for an API key has its rights.
    let issued = shop.call(Method::POST, path, "").await.expect(200).json();
    let of_key = shop.with_credential(issued["access_token"].as_str().unwrap());
    assert!(of_key.functions().await.is_empty());
    assert_eq!(of_key.whoami().await.subject.as_deref(), Some("shop"));
}

#[tokio::test(flavor = "multi_thread")]
async fn functions_reach_a_members_site_and_not_its_inner_ports() {
    let options = Options {
        args: open(),
        ..Options::default()
    };
    let cluster = Cluster::start(2, options).await;
    let shop = cluster.node(0).tenant("shop").await;
    let proxy = Deploy::new("proxy", &guests::go("proxy"));
    shop.deploy(proxy).await;
    let fetch = async |url: &str| shop.invoke("proxy", url).await.expect(200).json();
    let status = cluster
        .node(0)
        .admin(Method::GET, "/v1/admin/cluster", None);
    let status = status.await.expect(200).json();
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
            let answer = fetch(&url).await;
            let error = answer["error"].as_str().unwrap_or_default();
            assert!(error.contains("closed to functions"), "{url}: {answer}");
        }
    }
    for node in 0..2 {
        let node = cluster.node(node);
        let site = fetch(&format!("{}/v1/health", node.url())).await;
        assert_eq!(site["status"], 200, "{site}");
        for path in ["/metrics", "/readyz"] {
            let inner = fetch(&format!("{}{path}", node.metrics_url())).await;
            assert_eq!(inner["status"], 403, "{inner}");
            assert!(!inner.to_string().contains("orama_"), "{inner}");
        }
    }
}
