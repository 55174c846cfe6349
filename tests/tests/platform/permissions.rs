//! Permissions of end users and scoped API keys on a real node. The gateway's tests try each route with each kind of
//! caller. These tests cover the rules that depend on a topic, a function or the time.

use std::time::Duration;

use orama_proto::error::ErrorCode::{Forbidden, NotFound, Unauthorized, ValidationFailed};
use orama_tests::{Deploy, Node, Orama, Reply, Socket, Tenant, guests};
use reqwest::Method;
use serde_json::json;

const BACKUP_KEY: &str = "BwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwc=";

async fn listen(client: &Tenant, query: &str) -> Result<Socket, u16> {
    let path = format!("/v1/pubsub/ws?token={}&topic={query}", client.credential);
    Socket::at(&client.url(), &path).await
}

async fn publish(client: &Tenant, topic: &str) -> Reply {
    let message = json!({"topic": topic, "data_base64": "aGk="});
    client
        .json(Method::POST, "/v1/pubsub/publish", &message)
        .await
}

fn operator(node: &Node) -> Orama {
    Orama::new()
        .env("ORAMA_API_URL", node.url())
        .env("ORAMA_ADMIN_TOKEN", node.admin_token())
        .env("ORAMA_BACKUP_KEY", BACKUP_KEY)
}

async fn scoped_key(node: &Node, shop: &Tenant, limits: &[&str]) -> Tenant {
    let words = [&["key", "create", "-n", "shop"], limits].concat();
    let created = operator(node).json(&words).await;
    shop.with_credential(created["api_key"].as_str().unwrap())
}

async fn token_of(key: &Tenant) -> Tenant {
    let created = key.call(Method::POST, "/v1/auth/token", "").await;
    key.with_credential(created.expect(200).json()["access_token"].as_str().unwrap())
}

#[tokio::test(flavor = "multi_thread")]
async fn end_users_can_use_only_allowed_topics() {
    let node = Node::start().await;
    let shop = node.tenant("shop").await;
    let other = node.tenant("other").await;
    let ada = node.user(&shop, "ada", json!({})).await;
    let bob = node.user(&shop, "bob", json!({})).await;
    let foreign_user = node.user(&other, "ada", json!({})).await;
    assert_eq!(listen(&ada, "list:1").await.err(), Some(403));

    let owner = Orama::for_tenant(&shop);
    owner.ok(&["pubsub", "allow", "list:*"]).await;
    owner.ok(&["pubsub", "allow", "inbox:{user}"]).await;
    let allowed_topics = owner.ok(&["pubsub", "allow", "chat", "--publish"]).await;
    assert!(
        allowed_topics.contains("list:*") && allowed_topics.contains("listen, publish"),
        "{allowed_topics}"
    );
    for (client, topic, rejection) in [
        (&ada, "inbox:ada", None),
        (&bob, "inbox:ada", Some(403)),
        (&ada, "list:1:secret", Some(403)),
        (&foreign_user, "list:1", Some(403)),
        (&ada, "chat&presence=true&member_id=ada", None),
        (&bob, "chat&presence=true&member_id=ada", Some(403)),
    ] {
        assert_eq!(listen(client, topic).await.err(), rejection, "{topic}");
    }
    ada.get("/v1/pubsub/presence?topic=chat").await.expect(200);
    let closed = ada.get("/v1/pubsub/presence?topic=orders").await;
    closed.expect_error(Forbidden, &["orama pubsub allow"]);

    let mut list = listen(&ada, "list:1").await.unwrap();
    publish(&bob, "list:1")
        .await
        .expect_error(Forbidden, &["--publish"]);
    list.send("mine").await;
    assert_eq!(list.json().await["_orama"], "pubsub.refused");
    publish(&shop, "list:1").await.expect(200);
    assert_eq!(list.json().await["data"], "aGk=");
    let mut chat = listen(&ada, "chat").await.unwrap();
    publish(&bob, "chat").await.expect(200);
    while chat.json().await["data"] != "aGk=" {}

    owner.ok(&["pubsub", "deny", "list:*"]).await;
    assert_eq!(list.next().await, Err(Some(4403)));
    let mistyped = shop.call(Method::DELETE, "/v1/pubsub/allowed?pattern=chats", "");
    mistyped.await.expect_error(NotFound, &["chats"]);
    let invalid_pattern = json!({"pattern": "list:["});
    let invalid_pattern = shop.json(Method::PUT, "/v1/pubsub/allowed", &invalid_pattern);
    invalid_pattern.await.expect_error(ValidationFailed, &["]"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn key_scopes_apply_to_its_tokens_and_survive_a_restore() {
    let node = Node::start().await;
    let shop = node.tenant("shop").await;
    let module = guests::constant("1");
    let deployer = scoped_key(&node, &shop, &["--scope", "deploy"]).await;
    deployer.deploy(Deploy::new("open", &module)).await;
    let internal = Deploy::new("inner", &module).metadata("is_internal", json!(true));
    deployer.deploy(internal).await;
    let caller = scoped_key(
        &node,
        &shop,
        &["--scope", "invoke,read", "--expires-in", "1d"],
    )
    .await;
    Orama::for_tenant(&shop)
        .ok(&["pubsub", "allow", "news"])
        .await;

    let assert_limits = async |node: &Node| {
        let deployer = node.client_for(&deployer);
        let caller = node.client_for(&caller);
        for client in [token_of(&deployer).await, deployer] {
            client
                .invoke("open", "")
                .await
                .expect_error(Forbidden, &["invoke", "has deploy"]);
        }
        for client in [token_of(&caller).await, caller] {
            client.invoke("open", "").await.expect(200);
            client
                .invoke("inner", "")
                .await
                .expect_error(Forbidden, &["internal"]);
            client
                .try_deploy(Deploy::new("open", &module))
                .await
                .expect(403);
            let user = json!({"subject": "ada"});
            client
                .json(Method::POST, "/v1/auth/tokens", &user)
                .await
                .expect(403);
            let mut socket = listen(&client, "t").await.unwrap();
            socket.send("no").await;
            assert_eq!(socket.json().await["_orama"], "pubsub.refused");
            let client = client.whoami().await;
            assert!(
                client.scopes.len() == 2 && client.expires_at.is_some(),
                "{client:?}"
            );
        }
        let ada = node.user(&node.client_for(&shop), "ada", json!({})).await;
        assert!(listen(&ada, "news").await.is_ok());
    };
    assert_limits(&node).await;

    let backup = tempfile::tempdir().unwrap();
    let backup = backup.path().to_str().unwrap();
    operator(&node).ok(&["backup", backup]).await;
    let restored = Node::start().await;
    operator(&restored).ok(&["restore", backup]).await;
    assert_limits(&restored).await;

    for wrong in [
        json!({"scopes": []}),
        json!({"scopes": ["all"]}),
        json!({"expires_in": 0}),
    ] {
        let created = node.admin(Method::POST, "/v1/admin/namespaces/shop/keys", Some(wrong));
        created.await.expect(400);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn key_expiry_also_expires_its_tokens_and_sockets() {
    let node = Node::start().await;
    let shop = node.tenant("shop").await;
    // On a slow machine the key may expire during this setup, so retry with a longer TTL.
    let mut seconds = 1;
    let (key, token, mut socket) = loop {
        seconds *= 2;
        let key = scoped_key(&node, &shop, &["--expires-in", &seconds.to_string()]).await;
        let socket = listen(&key, "t").await.unwrap();
        let created = key.call(Method::POST, "/v1/auth/token", "").await.json();
        if let Some(token) = created["access_token"].as_str() {
            assert!(created["expires_in"].as_u64().unwrap() <= seconds + 1);
            break (key, shop.with_credential(token), socket);
        }
    };
    let closed = tokio::time::timeout(Duration::from_secs(seconds + 30), socket.next());
    assert_eq!(closed.await.unwrap(), Err(Some(4401)));
    for client in [key, token] {
        client
            .get("/v1/functions")
            .await
            .expect_error(Unauthorized, &["expired"]);
        let mut socket = listen(&client, "t").await.unwrap();
        assert_eq!(socket.next().await, Err(Some(4401)));
        // A browser that offers subprotocols reads the close code only if the server selects one.
        let path = format!("/v1/functions/any/ws?token={}", client.credential);
        let opened = Socket::with_protocols(&client.url(), &path, Some("chat, other")).await;
        let (mut socket, protocol) = opened.unwrap();
        assert_eq!(protocol.as_deref(), Some("chat"));
        assert_eq!(socket.next().await, Err(Some(4401)));
    }
    let wrong = shop.with_credential("a.b.c");
    assert_eq!(listen(&wrong, "t").await.err(), Some(401));
}
