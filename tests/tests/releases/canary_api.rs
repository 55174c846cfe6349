//! Canary releases through the HTTP API: who gets which version, and what other operations do meanwhile.

use orama_proto::ErrorCode::Conflict;
use orama_proto::api::canary::CanaryStatus;
use orama_proto::audit::AuditPage;
use orama_proto::invocation::Trigger;
use orama_tests::cluster::{Cluster, Options};
use orama_tests::{Node, Orama, PATIENCE, Reply, Socket, Tenant, guests};
use reqwest::Method;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

const BACKUP_KEY: &str = "BwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwc=";
const SCRIPT: &str = r#"
import { invoke } from "orama";
export default {
  fetch: async (request) => new Response(await request.text() === "nested" ? await invoke("f", {}, "text") : "VERSION"),
  frame: () => "VERSION",
};"#;

fn script(version: &str) -> Vec<u8> {
    guests::script(&SCRIPT.replace("VERSION", version))
}

/// Deploys a module as the function `f`.
async fn deploy(shop: &Tenant, module: &[u8], canary: Option<u8>, mut metadata: Value) -> Reply {
    let stored = shop.call(Method::POST, "/v1/modules", module).await;
    let mut function = stored.expect(201).json();
    metadata["name"] = json!("f");
    function["metadata"] = metadata;
    if let Some(percent) = canary {
        function["canary"] = json!(percent);
    }
    shop.json(
        Method::POST,
        "/v1/deployments",
        &json!({"functions": [function]}),
    )
    .await
}

/// Deploys a module that returns `output`.
async fn release(shop: &Tenant, output: &str, canary: Option<u8>) -> Reply {
    deploy(shop, &guests::constant(output), canary, json!({})).await
}

async fn post(shop: &Tenant, path: &str) -> Reply {
    shop.call(Method::POST, &format!("/v1/functions/{path}"), "")
        .await
}

async fn set_percent(shop: &Tenant, percent: u8) -> Reply {
    shop.json(
        Method::PUT,
        "/v1/functions/f/canary",
        &json!({"percent": percent}),
    )
    .await
}

async fn served(caller: &Tenant) -> String {
    caller.invoke("f", "").await.expect(200).text().to_owned()
}

async fn gets_canary(caller: &Tenant, header: &str, value: &str) -> bool {
    let request = caller.request(Method::POST, "/v1/functions/f/invoke");
    let response = request.header(header, value).send().await.unwrap();
    response.error_for_status().unwrap().text().await.unwrap() == "2"
}

async fn canary_clients(caller: &Tenant, address: impl Fn(u8) -> String) -> Vec<u8> {
    let mut clients = Vec::new();
    for client in 0..100 {
        if gets_canary(caller, "x-forwarded-for", &address(client)).await {
            clients.push(client);
        }
    }
    clients
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_keeps_its_version_on_every_node() {
    let env = vec![("ORAMA_TRUSTED_PROXIES".into(), "127.0.0.0/8".into())];
    let mut cluster = Cluster::start(
        1,
        Options {
            env,
            ..Options::default()
        },
    )
    .await;
    let shop = cluster.node(0).tenant("shop").await;
    release(&shop, "1", None).await.expect(200);
    release(&shop, "2", Some(20)).await.expect(200);
    let worker = cluster.add_worker().await;
    let worker = cluster.node(worker).client_for(&shop);
    worker.get("/v1/functions/f/canary").await.expect(200);
    let address = |client: u8| format!("192.0.2.{client}");
    let few = canary_clients(&shop, address).await;
    assert!((10..=30).contains(&few.len()), "{few:?}");
    assert_eq!(canary_clients(&worker, address).await, few);

    // Testers, explicit versions and rejected requests are not counted.
    assert!(gets_canary(&shop, "orama-canary", "1").await);
    assert!(!gets_canary(&shop, "orama-canary", "0").await);
    assert_eq!(shop.invoke("f@1", "").await.text(), "1");
    assert_eq!(shop.invoke("f@2", "").await.text(), "2");
    cluster
        .node(0)
        .anonymous(Method::POST, "/v1/invoke/shop/f", "")
        .await
        .expect(401);
    let complete = async {
        loop {
            let status: CanaryStatus = shop.get("/v1/functions/f/canary").await.parse();
            if status.silent.is_empty() {
                return status;
            }
        }
    };
    let status = tokio::time::timeout(PATIENCE, complete).await.unwrap();
    assert_eq!(status.stable.requests + status.canary.requests, 200);
    assert_eq!(status.canary.clients, few.len() as u64);

    set_percent(&shop, 101).await.expect(400);
    set_percent(&shop, 50).await.expect(200);
    let more = canary_clients(&shop, address).await;
    assert!(more.len() > few.len() && few.iter().all(|client| more.contains(client)));
    let one_network = canary_clients(&shop, |host| format!("2001:db8::{host}")).await;
    assert!(matches!(one_network.len(), 0 | 100));
    let user = cluster.node(0).user(&shop, "ann", json!({})).await;
    assert!(matches!(
        canary_clients(&user, address).await.len(),
        0 | 100
    ));
    set_percent(&shop, 0).await.expect(200);
    assert!(canary_clients(&shop, address).await.is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_canary_blocks_other_releases_survives_a_restore_and_is_audited() {
    let node = Node::start().await;
    let shop = node.tenant("shop").await;
    release(&shop, "1", Some(5))
        .await
        .expect_error(Conflict, &["stable version"]);
    release(&shop, "1", None).await.expect(200);
    post(&shop, "f/promote").await.expect(404);
    release(&shop, "2", Some(100)).await.expect(200);
    let stable = &shop.functions().await[0];
    assert_eq!((stable.version, stable.canary_version), (1, Some(2)));
    for reply in [
        release(&shop, "1", None).await,
        release(&shop, "3", Some(5)).await,
        post(&shop, "f@1/rollback").await,
        shop.call(Method::DELETE, "/v1/functions/f@1", "").await,
    ] {
        reply.expect_error(Conflict, &["promote or abort"]);
    }

    // A request that is still uploading when its canary is aborted gets the stable version.
    let mut upload = tokio::net::TcpStream::connect(node.addr()).await.unwrap();
    let head = format!(
        "POST /v1/functions/f/invoke HTTP/1.1\r\nHost: localhost\r\nX-API-Key: {}\r\n\
         Connection: close\r\nContent-Length: 1\r\n\r\n",
        shop.credential
    );
    upload.write_all(head.as_bytes()).await.unwrap();
    assert_eq!(served(&shop).await, "2");
    assert_eq!(
        post(&shop, "f/abort").await.json()["canary"]["state"],
        "aborted"
    );
    upload.write_all(b"0").await.unwrap();
    let mut response = String::new();
    upload.read_to_string(&mut response).await.unwrap();
    assert!(response.ends_with("\r\n1"), "{response}");

    assert_eq!(
        release(&shop, "3", Some(5)).await.json()["published"][0]["replaces"],
        1
    );
    set_percent(&shop, 100).await.expect(200);
    post(&shop, "f@2/abort").await.expect(200);
    post(&shop, "f@2/promote").await.expect(409);
    let backup = node.scratch().join("backup");
    let restored = Node::start().await;
    for (node, command) in [(&node, "backup"), (&restored, "restore")] {
        let cli = Orama::new()
            .env("ORAMA_API_URL", node.url())
            .env("ORAMA_ADMIN_TOKEN", node.admin_token())
            .env("ORAMA_BACKUP_KEY", BACKUP_KEY);
        cli.ok(&[command, backup.to_str().unwrap()]).await;
    }
    for shop in [&shop, &restored.client_for(&shop)] {
        post(shop, "f/disable").await.expect(200);
        shop.invoke("f", "").await.expect(404);
        post(shop, "f/enable").await.expect(200);
        assert_eq!(served(shop).await, "3");
        shop.invoke("f@2", "").await.expect(404);
        post(shop, "f/promote").await.expect(200);
        assert_eq!(shop.functions().await[0].version, 3);
        post(shop, "f@2/rollback")
            .await
            .expect_error(Conflict, &["aborted"]);
    }

    let log: AuditPage = shop.get("/v1/audit?action=function").await.parse();
    let records = log
        .events
        .iter()
        .rev()
        .filter(|it| it.error.is_empty() && it.metadata.contains("canary"));
    let actions = Vec::from_iter(records.map(|it| it.action.trim_start_matches("function.")));
    assert_eq!(actions, ["deploy", "abort", "deploy", "canary", "promote"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn rules_events_and_nested_calls_stay_with_the_stable_version() {
    let node = Node::start().await;
    let shop = node.tenant("shop").await;
    let user = node.user(&shop, "ann", json!({})).await;
    let open = json!({"is_public": true, "pubsub_topics": ["old-topic"]});
    deploy(&shop, &script("1"), None, open.clone())
        .await
        .expect(200);
    for key in ["is_public", "own_auth", "own_cors", "site"] {
        let mut changed = open.clone();
        changed[key] = json!(key != "is_public");
        deploy(&shop, &script("1"), Some(5), changed)
            .await
            .expect_error(Conflict, &["cannot change"]);
    }
    let strict = json!({
        "is_public": true, "is_internal": true, "invocable_by": ["other"], "pubsub_topics": ["new-topic"],
        "rate_limit": {"per_ip": {"requests": 1, "window_seconds": 86_400}},
    });
    deploy(&shop, &script("2"), Some(100), strict)
        .await
        .expect(200);
    assert_eq!([served(&user).await, served(&user).await], ["2", "2"]);
    assert_eq!(user.invoke("f", "nested").await.text(), "1");
    let has_topics = async || {
        let triggers = shop.get("/v1/functions/f/triggers").await;
        ["old-topic", "new-topic"].map(|topic| triggers.text().contains(topic))
    };
    assert_eq!(has_topics().await, [true, false]);
    post(&shop, "f/invoke?async=1").await.expect(202);
    let recorded = async {
        loop {
            let records = shop.logs("f").await.invocations;
            if records.len() == 5 {
                return records.iter().filter(|it| it.version == 1).count();
            }
            tokio::time::sleep(std::time::Duration::from_millis(100)).await;
        }
    };
    assert_eq!(tokio::time::timeout(PATIENCE, recorded).await.unwrap(), 2);

    post(&shop, "f/promote").await.expect(200);
    assert_eq!(has_topics().await, [false, true]);
    deploy(&shop, &script("3"), Some(100), open)
        .await
        .expect(200);
    user.invoke("f", "").await.expect(403);
    user.invoke("f@3", "").await.expect(403);
    assert_eq!(served(&shop).await, "3");
    shop.invoke("f", "").await.expect(429);
}

#[tokio::test(flavor = "multi_thread")]
async fn cron_and_workflows_stay_with_the_stable_version() {
    let node = Node::start().await;
    let shop = node.tenant("shop").await;
    for (name, canary) in [("stable", None), ("canary", Some(100))] {
        let source =
            format!("export default {{ scheduled() {{}}, workflow: async () => 'ran {name}' }};");
        deploy(&shop, &guests::script(&source), canary, json!({}))
            .await
            .expect(200);
    }
    let cli = Orama::for_tenant(&shop);
    let output = cli.ok(&["workflow", "start", "f", "--wait"]).await;
    assert!(output.contains("ran stable"), "{output}");

    let cron = json!({"cron_expression": "* * * * * *"});
    shop.json(Method::POST, "/v1/functions/f/triggers", &cron)
        .await
        .expect(201);
    let version = async {
        loop {
            let records = shop.logs("f").await.invocations;
            if let Some(record) = records.iter().find(|it| it.trigger_type == Trigger::Cron) {
                return record.version;
            }
            tokio::time::sleep(std::time::Duration::from_millis(100)).await;
        }
    };
    assert_eq!(tokio::time::timeout(PATIENCE, version).await.unwrap(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn websockets_keep_their_version_until_the_canary_ends() {
    let node = Node::start().await;
    let shop = node.tenant("shop").await;
    release(&shop, "\"stable\"", None).await.expect(200);
    let mut earlier = Socket::open(&shop, "f").await;
    release(&shop, "\"canary\"", Some(100)).await.expect(200);
    let mut socket = Socket::open(&shop, "f").await;
    assert!(earlier.exchange("{}").await.contains("stable"));
    assert!(socket.exchange("{}").await.contains("canary"));
    // A frame counts as a request, if its socket was opened during the canary.
    let status: CanaryStatus = shop.get("/v1/functions/f/canary").await.parse();
    assert_eq!((status.stable.requests, status.canary.requests), (0, 1));
    post(&shop, "f/abort").await.expect(200);
    assert!(socket.exchange("{}").await.contains("stable"));

    deploy(
        &shop,
        &script("3"),
        Some(100),
        json!({"ws_persistent": true}),
    )
    .await
    .expect(200);
    let mut socket = Socket::open(&shop, "f").await;
    assert_eq!(socket.exchange("{}").await, "3");
    post(&shop, "f/abort").await.expect(200);
    assert_eq!(socket.next().await, Err(Some(1012)));
}
