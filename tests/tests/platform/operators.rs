//! Named operators on a real node. The gateway's tests try every route with every scope.

use orama_proto::api::operators::{CreateOperatorResponse, OperatorList};
use orama_proto::audit::AuditPage;
use orama_proto::error::ErrorCode::{Conflict, Forbidden, Unauthorized, ValidationFailed};
use orama_proto::limits::OPERATORS_MAX;
use orama_tests::{Deploy, Node, Orama, Reply, Socket, Tenant, eventually, guests};
use reqwest::Method;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

const BACKUP_KEY: &str = "BwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwc=";
const OPERATORS: &str = "/v1/admin/operators";

fn cli(node: &Node, token: &str) -> Orama {
    Orama::new()
        .env("ORAMA_API_URL", node.url())
        .env("ORAMA_ADMIN_TOKEN", token)
        .env("ORAMA_BACKUP_KEY", BACKUP_KEY)
}

async fn try_create(node: &Node, body: Value) -> Reply {
    node.admin(Method::POST, OPERATORS, Some(body)).await
}

/// Creates an operator, and returns a client with its token.
async fn create(node: &Node, name: &str, scope: &str) -> Tenant {
    let reply = try_create(node, json!({"name": name, "scopes": [scope]})).await;
    let created: CreateOperatorResponse = reply.expect(201).parse();
    node.client("", &created.token)
}

async fn revoke(node: &Node, name: &str) {
    let path = format!("{OPERATORS}/{name}");
    node.admin(Method::DELETE, &path, None).await.expect(200);
}

async fn names(node: &Node, query: &str) -> Vec<String> {
    let path = format!("{OPERATORS}?{query}");
    let reply = node.admin(Method::GET, &path, None).await;
    let list: OperatorList = reply.expect(200).parse();
    list.operators.into_iter().map(|it| it.name).collect()
}

/// The actor and resource of each matching audit record, newest first.
async fn audited(node: &Node, query: &str) -> Vec<String> {
    let path = format!("/v1/audit?{query}");
    let reply = node.admin(Method::GET, &path, None).await;
    let page: AuditPage = reply.expect(200).parse();
    let events = page.events.iter();
    events
        .map(|event| format!("{} {}", event.actor, event.resource))
        .collect()
}

async fn open_socket(node: &Node, token: &str) -> Result<Socket, u16> {
    let path = format!("/v1/functions/echo/ws?namespace=shop&token={token}");
    Socket::at(&node.url(), &path).await
}

#[tokio::test(flavor = "multi_thread")]
async fn an_operator_acts_under_its_name_until_it_is_revoked() {
    let node = Node::start().await;
    let root = cli(&node, node.admin_token());
    let created = root
        .json(&["operator", "create", "ada", "--scope", "admin"])
        .await;
    let token = created["token"].as_str().unwrap();

    let ada = Orama::new().env("ORAMA_API_URL", node.url());
    let login = ada.ok(&["auth", "login", "--admin-token", token]).await;
    assert!(login.contains("as operator \"ada\""), "{login}");
    let identity = ada.json(&["auth", "whoami"]).await;
    assert_eq!(identity["operator"], "ada");
    assert_eq!(identity["operator_scopes"], json!(["admin"]));
    ada.ok(&["operator", "create", "bob", "--scope", "read,backup"])
        .await;

    let table = root.ok(&["operator", "list"]).await;
    let masked = format!("op_…{}", &token[token.len() - 4..]);
    assert!(table.contains(&masked) && !table.contains(token), "{table}");
    assert_eq!(names(&node, "since=1h").await, ["ada", "bob"]);
    assert_eq!(names(&node, "created_by=operator").await, ["ada"]);
    assert_eq!(names(&node, "created_by=operator:ada").await, ["bob"]);
    assert_eq!(names(&node, "created_by=ada").await, ["bob"]);
    assert!(names(&node, "since=2200-01-01").await.is_empty());
    assert_eq!(
        audited(&node, "action=operator.create&principal=operator").await,
        ["operator:ada bob", "operator ada"]
    );
    assert_eq!(
        audited(&node, "principal=operator:ada").await,
        ["operator:ada bob"]
    );

    let by_token = root.run(&["operator", "revoke", token, "--force"]).await;
    assert!(!by_token.expect_code(2).all().contains(token));
    root.ok(&["operator", "revoke", "ada", "--force"]).await;
    ada.run(&["namespace", "list"]).await.expect_code(3);
    let again = root.run(&["operator", "revoke", "ada", "--force"]).await;
    again.expect_code(4);
    assert_eq!(names(&node, "").await, ["bob"]);

    // A new operator of the same name does not revive the old token.
    create(&node, "ada", "admin").await;
    ada.run(&["namespace", "list"]).await.expect_code(3);
}

#[tokio::test(flavor = "multi_thread")]
async fn read_and_backup_tokens_do_their_jobs_and_nothing_else() {
    let node = Node::start().await;
    let shop = node.tenant("shop").await;
    let open = Deploy::new("echo", &guests::echo()).public();
    shop.deploy(open.metadata("own_auth", json!(true))).await;
    shop.set_secret("PASSWORD", "swordfish").await;
    let viewer = create(&node, "viewer", "read").await;
    let nightly = create(&node, "nightly", "backup").await;

    let viewer_cli = cli(&node, &viewer.credential);
    let namespaces = viewer_cli.ok(&["namespace", "list"]).await;
    assert!(namespaces.contains("shop"), "{namespaces}");
    assert_eq!(viewer.whoami().await.operator.as_deref(), Some("viewer"));

    let directory = tempfile::tempdir().unwrap();
    let destination = directory.path().join("backups");
    let backup = ["backup", destination.to_str().unwrap()];
    viewer_cli.run(&backup).await.expect_code(3);
    let report = cli(&node, &nightly.credential).json(&backup).await;
    assert_eq!(report["namespaces"], 1);
    let warnings = viewer.get("/v1/admin/warnings").await.expect(200).json();
    assert!(!warnings["last_backup_at"].is_null(), "{warnings}");
    assert_eq!(
        audited(&node, "action=backup.keys").await,
        ["operator:nightly "]
    );

    for operator in [&viewer, &nightly] {
        let invocation = operator.call(Method::POST, "/v1/invoke/shop/echo", "hi");
        invocation.await.expect_error(Forbidden, &["scope admin"]);
        let socket = open_socket(&node, &operator.credential).await;
        assert_eq!(socket.err(), Some(403));
    }
    eventually(async || {
        let rejections = audited(&node, "action=auth.reject&principal=operator:viewer").await;
        let expected = "operator:viewer GET /v1/admin/backup/keys".to_owned();
        if rejections.contains(&expected) {
            Ok(())
        } else {
            Err(format!("{rejections:?}"))
        }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn revocation_and_expiry_close_an_operators_sockets() {
    let node = Node::start().await;
    let shop = node.tenant("shop").await;
    shop.deploy(Deploy::new("echo", &guests::echo())).await;
    let ada = create(&node, "ada", "admin").await;
    let mut socket = open_socket(&node, &ada.credential).await.unwrap();
    let response = socket.exchange("hi").await;
    assert!(response.contains(r#""output":"hi""#), "{response}");
    revoke(&node, "ada").await;
    assert_eq!(socket.next().await, Err(Some(4403)));

    let request = json!({"name": "bob", "scopes": ["admin"], "expires_in": 3});
    let bob: CreateOperatorResponse = try_create(&node, request).await.expect(201).parse();
    // If the token has already expired, the socket is closed with the same code right after the handshake.
    let mut socket = open_socket(&node, &bob.token).await.unwrap();
    assert_eq!(socket.next().await, Err(Some(4401)));
    let reply = node.client("", &bob.token).get(OPERATORS).await;
    reply.expect_error(Unauthorized, &["expired"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_request_whose_body_arrives_after_the_revocation_creates_nobody() {
    let node = Node::start().await;
    let ada = create(&node, "ada", "admin").await;
    let body = json!({"name": "late", "scopes": ["admin"]}).to_string();
    let head = format!(
        "POST {OPERATORS} HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer {}\r\n\
         Content-Type: application/json\r\nContent-Length: {}\r\n\r\n",
        ada.credential,
        body.len()
    );
    let address = node.url().replace("http://", "");
    let mut stream = TcpStream::connect(address).await.unwrap();
    stream.write_all(head.as_bytes()).await.unwrap();
    revoke(&node, "ada").await;
    stream.write_all(body.as_bytes()).await.unwrap();
    let mut status_line = [0; 12];
    stream.read_exact(&mut status_line).await.unwrap();
    assert_eq!(&status_line, b"HTTP/1.1 401");
    assert!(names(&node, "").await.is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_duplicate_and_too_many_operators_are_rejected() {
    let node = Node::start().await;
    for body in [
        json!({"name": "Ada", "scopes": ["read"]}),
        json!({"name": "ada", "scopes": []}),
        json!({"name": "ada", "scopes": ["deploy"]}),
        json!({"name": "ada", "scopes": ["read"], "expires_in": 0}),
        json!({"name": "ada", "scopes": ["read"], "expires": 60}),
    ] {
        let reply = try_create(&node, body).await;
        reply.expect_error(ValidationFailed, &[]);
    }
    create(&node, "ada", "read").await;
    let duplicate = try_create(&node, json!({"name": "ada", "scopes": ["admin"]})).await;
    duplicate.expect_error(Conflict, &["ada"]);

    let others: Vec<_> = (1..OPERATORS_MAX).map(|n| format!("job-{n}")).collect();
    for batch in others.chunks(20) {
        futures::future::join_all(batch.iter().map(|name| create(&node, name, "read"))).await;
    }
    let excess = try_create(&node, json!({"name": "bob", "scopes": ["read"]})).await;
    excess.expect_error(Conflict, &["limit reached"]);
    revoke(&node, "ada").await;
    create(&node, "bob", "read").await;
}
