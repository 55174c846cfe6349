//! Limits and suspension of namespaces on one node. Rates are per hour here, so that no test depends on its speed.

use std::time::{Duration, Instant};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use orama_proto::error::ErrorCode::{
    Conflict, Forbidden, NotFound, RateLimited, StorageQuotaExceeded, ValidationFailed,
};
use orama_tests::{
    Deploy, Node, Orama, PATIENCE, Reply, Socket, Subscriber, SubscriberEvent, Tenant, gate,
    guests, raw,
};
use reqwest::Method;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

const BACKUP_KEY: &str = "BwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwc=";

fn operator(node: &Node) -> Orama {
    Orama::new()
        .env("ORAMA_API_URL", node.url())
        .env("ORAMA_ADMIN_TOKEN", node.admin_token())
        .env("ORAMA_BACKUP_KEY", BACKUP_KEY)
}

/// Runs `orama namespace …`.
async fn namespace(node: &Node, words: &str) -> String {
    let words: Vec<_> = ["namespace"].into_iter().chain(words.split(' ')).collect();
    operator(node).ok(&words).await
}

async fn set_limits(node: &Node, limits: Value) -> Reply {
    let body = Some(json!({"limits": limits}));
    node.admin(Method::PATCH, "/v1/admin/namespaces/shop/limits", body)
        .await
}

/// The cells of a limit's row in the CLI's table.
fn row<'a>(table: &'a str, limit: &str) -> Vec<&'a str> {
    let line = table.lines().find(|line| line.starts_with(limit));
    line.unwrap().split_whitespace().skip(1).collect()
}

async fn until(description: &str, mut condition: impl AsyncFnMut() -> bool) {
    let began = Instant::now();
    while !condition().await {
        assert!(began.elapsed() < PATIENCE, "{description}");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

async fn sql(tenant: &Tenant, route: &str, sql: &str) -> Reply {
    let path = format!("/v1/rqlite/{route}");
    tenant.json(Method::POST, &path, &json!({"sql": sql})).await
}

/// Queues an invocation of `echo`, and returns the path of its state.
async fn enqueue(tenant: &Tenant) -> String {
    let accepted = tenant
        .call(Method::POST, "/v1/functions/echo/invoke?async=1", "1")
        .await
        .expect(202)
        .json();
    format!(
        "/v1/invocations/{}",
        accepted["invocation_id"].as_str().unwrap()
    )
}

async fn status(tenant: &Tenant, path: &str) -> Value {
    tenant.get(path).await.expect(200).json()["status"].clone()
}

#[tokio::test(flavor = "multi_thread")]
async fn rates_have_defaults_and_overrides_and_never_lock_the_owner_out() {
    let node = Node::start().await;
    let shop = node.tenant("shop").await;
    let blog = node.tenant("blog").await;
    let echo = || Deploy::new("echo", &guests::echo()).public();
    shop.deploy(echo()).await;
    blog.deploy(echo()).await;
    let mut socket = Socket::open(&shop, "echo").await;
    let mut subscriber = Subscriber::open(&shop, "news").await;
    let anonymous = async || {
        node.anonymous(Method::POST, "/v1/invoke/shop/echo", "1")
            .await
    };

    let table = namespace(&node, "limits -n shop --requests 3/h").await;
    assert!(
        table.starts_with("Limits of namespace \"shop\":"),
        "{table}"
    );
    anonymous().await.expect(200);
    shop.invoke("echo", "1").await.expect(200);
    assert!(socket.exchange("1").await.contains("success"));
    let rejected = anonymous().await;
    rejected.expect_error(RateLimited, &["shop", "requests limit of 3/h"]);
    assert!((1000..=1201).contains(&rejected.header("retry-after").parse().unwrap()));
    shop.invoke("echo", "1").await.expect(429);
    assert!(socket.exchange("1").await.contains("RATE_LIMITED"));
    subscriber.send("hi").await;
    assert_eq!(
        subscriber.next().await,
        SubscriberEvent::Rejected("RATE_LIMITED".into())
    );
    assert_eq!(node.metric("orama_namespace_limited_total").await, 4.0);
    assert_eq!(
        node.metric("orama_namespace_limit_used").await,
        3.0 / 3600.0
    );

    // The rejection does not wait for a large body.
    let mut stream = TcpStream::connect(node.addr()).await.unwrap();
    let head = raw::head(
        "POST",
        "/v1/invoke/shop/echo",
        &shop.credential,
        "text/plain",
        1 << 20,
    );
    stream.write_all(&head).await.unwrap();
    let (mut reader, mut writer) = stream.split();
    let mut line = [0; 12];
    tokio::select! {
        read = reader.read_exact(&mut line) => drop(read.unwrap()),
        () = async {
            // Keep sending, or the node would time out on the body.
            for _ in 0..30 {
                tokio::time::sleep(Duration::from_secs(1)).await;
                let _ = writer.write_all(b"x").await;
            }
        } => {}
    }
    assert_eq!(&line, b"HTTP/1.1 429");

    // Other tenants, the operator and the owner's deploys are not affected.
    blog.invoke("echo", "1").await.expect(200);
    let by_operator = node.admin(Method::POST, "/v1/invoke/shop/echo", Some(json!(1)));
    by_operator.await.expect(200);
    shop.deploy(echo()).await;
    let tenant_table = Orama::for_tenant(&shop).ok(&["namespace", "limits"]).await;
    assert_eq!(row(&tenant_table, "requests"), ["3/h", "override", "3/h"]);
    for name in ["shop", "--namespace=shop"] {
        let named = Orama::for_tenant(&shop)
            .ok(&["namespace", "limits", name])
            .await;
        assert_eq!(row(&named, "requests")[0], "3/h");
    }
    let foreign = Orama::for_tenant(&shop)
        .run(&["namespace", "limits", "blog"])
        .await;
    foreign.expect_code(3);
    let expected = json!({
        "namespace": "shop", "requests_per_minute": 1, "burst": 3, "source": "override", "scope": "cluster",
    });
    assert_eq!(shop.get("/v1/namespace/rate-limit").await.json(), expected);
    let raise = json!({"limits": {"requests": "unlimited"}});
    let raise = shop.json(Method::PATCH, "/v1/admin/namespaces/shop/limits", &raise);
    raise.await.expect(403);

    // The default limit applies to each namespace separately, including namespaces that are created later.
    namespace(&node, "limits --defaults --requests 1/h").await;
    namespace(&node, "limits shop --requests unlimited --messages 3/h").await;
    for tenant in [&blog, &node.tenant("late").await] {
        tenant.get("/v1/pubsub/topics").await.expect(200);
        tenant.get("/v1/pubsub/topics").await.expect(429);
    }
    let message = json!({"topic": "other", "data_base64": "aGk="});
    let batch = json!({"messages": [message, message]});
    let batch = async || {
        shop.json(Method::POST, "/v1/pubsub/publish-batch", &batch)
            .await
    };
    batch().await.expect(200);
    batch().await.expect_error(RateLimited, &["messages limit"]);
    subscriber.send("hi").await;
    assert_eq!(
        subscriber.next().await,
        SubscriberEvent::Message("hi".into())
    );
    shop.json(Method::POST, "/v1/pubsub/publish", &message)
        .await
        .expect(429);
    let publisher = "import { publish } from 'orama'; export default () => publish('t', 'x')";
    shop.deploy(Deploy::new("publisher", &guests::script(publisher)))
        .await;
    shop.invoke("publisher", "").await.expect(500);

    // Requests that a function's rate limit rejects do not count against the namespace's limit.
    let once_an_hour = json!({"per_ip": {"requests": 1, "window_seconds": 3600}});
    shop.deploy(echo().metadata("rate_limit", once_an_hour))
        .await;
    namespace(&node, "limits shop --requests 2/h").await;
    for status in [200, 429, 429] {
        anonymous().await.expect(status);
    }
    shop.get("/v1/pubsub/topics").await.expect(200);

    let table = namespace(&node, "limits shop --requests default --messages default").await;
    assert_eq!(row(&table, "requests")[..2], ["1/h", "default"]);
    namespace(&node, "limits --defaults --requests default").await;
    blog.invoke("echo", "1").await.expect(200);
    shop.invoke("publisher", "").await.expect(200);

    // Frames of a persistent socket are delayed rather than rejected at the limit. Its broadcasts count as messages.
    let source = "import { broadcast } from 'orama';
        export default { frame: (_, data) => broadcast('all', data).then(() => data, () => 'rejected') }";
    let room = Deploy::new("room", &guests::script(source)).metadata("ws_persistent", json!(true));
    shop.deploy(room).await;
    let mut socket = Socket::open(&shop, "room").await;
    let began = Instant::now();
    set_limits(&node, json!({"requests": "2/s", "messages": "3/h"}))
        .await
        .expect(200);
    for frame in ["a", "b", "c"] {
        assert_eq!(socket.exchange(frame).await, frame);
    }
    assert!(began.elapsed() >= Duration::from_millis(500));
    assert_eq!(socket.exchange("d").await, "rejected");

    // Bad input changes nothing. The CLI never takes the target namespace from the API key, so naming a different
    // namespace is not a conflict.
    let with_key = operator(&node).env("ORAMA_TOKEN", &shop.credential);
    for (words, code, expected) in [
        ("limits shop -n blog --cpu 1ms/s", 2, "two namespaces"),
        ("limits --defaults -n shop --cpu 1ms/s", 2, "either"),
        ("limits --cpu 1ms/s", 2, "name the namespace"),
        ("suspend shop -n blog", 2, "two namespaces"),
        ("suspend", 2, "name the namespace"),
        ("limits blog -n blog --cpu 1ms/s", 0, "namespace \"blog\""),
        ("suspend -n blog", 0, "\"blog\" suspended"),
        ("limits blog", 0, "\"blog\", which is suspended"),
        ("unsuspend -n blog", 0, "\"blog\" is no longer suspended"),
    ] {
        let words: Vec<_> = ["namespace"].into_iter().chain(words.split(' ')).collect();
        let output = with_key.run(&words).await.expect_code(code).all();
        assert!(output.contains(expected), "{words:?}: {output}");
    }
    let fortnight = ["namespace", "limits", "shop", "--requests", "100/fortnight"];
    let output = operator(&node).run(&fortnight).await.expect_code(2).all();
    assert!(
        output.contains("100/fortnight") && output.contains("100/s"),
        "{output}"
    );
    for (limits, word) in [
        (
            json!({"cpu": "1ms/s", "requests": "100/fortnight"}),
            "100/fortnight",
        ),
        (
            json!({"cpu": "1ms/s", "request": "1/s"}),
            "there is no limit",
        ),
        (
            json!({"cpu": "1ms/s", "file_bytes": "1TiB"}),
            "--storage-max-bytes",
        ),
    ] {
        set_limits(&node, limits)
            .await
            .expect_error(ValidationFailed, &[word]);
    }
    assert_eq!(
        row(&namespace(&node, "limits shop").await, "cpu")[0],
        "unlimited"
    );
    let unknown = node.admin(Method::GET, "/v1/admin/namespaces/nobody/limits", None);
    unknown.await.expect_error(NotFound, &["nobody"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn exceeded_limits_reject_requests_and_queue_events() {
    let node = Node::start().await;
    let shop = node.tenant("shop").await;
    shop.deploy(Deploy::new("echo", &guests::echo())).await;
    shop.deploy(Deploy::new("busy", &guests::computes(20_000_000, 0)))
        .await;
    shop.deploy(gate::function("waits", "")).await;
    let is_limited = async || shop.invoke("echo", "1").await.status == 429;
    let assert_events_stay_queued = async |limit: &str| {
        let queued = enqueue(&shop).await;
        let rejected = shop.invoke("echo", "1").await;
        rejected.expect_error(RateLimited, &[&format!("{limit} limit")]);
        assert_eq!(status(&shop, &queued).await, "pending");
        set_limits(&node, json!({limit: "default"}))
            .await
            .expect(200);
        until(limit, async || status(&shop, &queued).await == "success").await;
    };

    set_limits(&node, json!({"concurrency": "1"}))
        .await
        .expect(200);
    let (held, ()) = tokio::join!(shop.invoke("waits", ""), async {
        gate::await_guests(&shop, 1).await;
        assert_events_stay_queued("concurrency").await;
        gate::release(&shop).await;
    });
    held.expect(200);

    set_limits(&node, json!({"cpu": "1ms/h"})).await.expect(200);
    until("CPU time is charged", async || {
        shop.invoke("busy", "").await;
        is_limited().await
    })
    .await;
    sql(&shop, "query", "SELECT 1").await.expect(200);
    assert_events_stay_queued("cpu").await;

    set_limits(&node, json!({"sql": "1ms/h"})).await.expect(200);
    let count = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 100000) SELECT max(i) FROM n";
    until("SQL time is charged", async || {
        sql(&shop, "query", count).await.status == 429
    })
    .await;
    assert_events_stay_queued("sql").await;

    // Point-in-time queries, exports and run listings count against the SQL limit too.
    let past = json!({"at": orama_proto::Timestamp::now(), "sql": count}).to_string();
    for (method, path, body) in [
        (Method::POST, "/v1/rqlite/history/query", past.as_str()),
        (Method::GET, "/v1/rqlite/export", ""),
        (Method::GET, "/v1/runs", ""),
    ] {
        set_limits(&node, json!({"sql": "1ms/h"})).await.expect(200);
        let is_limited = async || shop.call(method.clone(), path, body).await.status == 429;
        until(path, is_limited).await;
        set_limits(&node, json!({"sql": "default"}))
            .await
            .expect(200);
    }

    // A backlog drains with a concurrency limit of 1, and no event needs a second attempt.
    set_limits(&node, json!({"concurrency": "1"}))
        .await
        .expect(200);
    for queued in futures::future::join_all((0..10).map(|_| enqueue(&shop))).await {
        until("the backlog drains", async || {
            status(&shop, &queued).await == "success"
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn suspended_over_quota_namespace_survives_backup_and_restore() {
    let node = Node::start().await;
    let shop = node.tenant("shop").await;
    shop.deploy(Deploy::new("echo", &guests::echo()).public())
        .await;
    let upload = async |shop: &Tenant, byte: u8| {
        let file = json!({"data": STANDARD.encode([byte; 2048])});
        shop.json(Method::POST, "/v1/storage/upload", &file).await
    };
    let file = json!({"cid": upload(&shop, 1).await.expect(200).json()["cid"]});
    let url = shop
        .json(Method::POST, "/v1/storage/url", &file)
        .await
        .json();
    let url = url["path"].as_str().unwrap();
    let grow = "INSERT INTO t VALUES (zeroblob(500000))";
    sql(&shop, "exec", "CREATE TABLE t (b)").await.expect(200);
    sql(&shop, "exec", grow).await.expect(200);
    namespace(&node, "pause shop").await;
    let queued = enqueue(&shop).await;

    for limit in [
        json!({"database_bytes": "256KiB"}),
        json!({"file_bytes": "1KiB"}),
    ] {
        set_limits(&node, limit)
            .await
            .expect_error(Conflict, &["below", "shop", "--force"]);
    }
    let default = json!({"limits": {"file_bytes": "1KiB"}});
    let default = node.admin(Method::PATCH, "/v1/admin/limits", Some(default));
    default.await.expect_error(Conflict, &["2KiB", "shop"]);
    namespace(&node, "limits shop --database-bytes 256KiB --force").await;
    namespace(&node, "limits --defaults --file-bytes 1KiB --force").await;

    let mut socket = Socket::open(&shop, "echo").await;
    let mut subscriber = Subscriber::open(&shop, "news").await;
    shop.deploy(gate::function("streams", "").metadata("stream", json!(true)))
        .await;
    let (stream, _) = tokio::join!(shop.invoke("streams", ""), async {
        gate::await_guests(&shop, 1).await;
        namespace(&node, "suspend shop").await
    });
    assert!(
        namespace(&node, "resume shop")
            .await
            .contains("stays suspended")
    );
    let wallet = json!({"namespace": "shop", "wallet": "0x0"}).to_string();
    for reply in [
        stream,
        shop.invoke("echo", "1").await,
        sql(&shop, "query", "SELECT 1").await,
        node.anonymous(Method::GET, "/v1/invoke/shop/echo", "")
            .await,
        node.anonymous(Method::POST, "/v1/functions/echo/invoke?namespace=shop", "")
            .await,
        node.anonymous(Method::GET, url, "").await,
        node.anonymous(Method::POST, "/v1/auth/challenge", wallet)
            .await,
    ] {
        reply.expect_error(Forbidden, &["shop is suspended"]);
    }
    let lift = shop.call(Method::POST, "/v1/admin/namespaces/shop/unsuspend", "");
    lift.await.expect(403);
    assert_eq!(socket.next().await, Err(Some(4403)));
    assert_eq!(subscriber.next().await, SubscriberEvent::Closed(Some(4403)));
    assert_eq!(
        shop.get("/v1/namespace/limits").await.json()["suspended"],
        true
    );
    assert_eq!(node.metric("orama_namespace_suspended").await, 1.0);
    let new_key = ["key", "create", "-n", "shop", "--scope", "read"];
    let key = operator(&node).json(&new_key).await;
    let reader = Orama::for_tenant(&shop.with_credential(key["api_key"].as_str().unwrap()));
    reader.ok(&["logs"]).await;
    reader.ok(&["function", "logs", "streams"]).await;
    reader.ok(&["namespace", "usage", "--csv"]).await;
    let deletion = shop.call(Method::DELETE, "/v1/logs?function=streams", "");
    deletion.await.expect_error(Forbidden, &["is suspended"]);

    let backup = tempfile::tempdir().unwrap();
    let backup = backup.path().to_str().unwrap();
    operator(&node).ok(&["backup", backup]).await;
    drop(node);
    let node = Node::start().await;
    operator(&node).ok(&["restore", backup]).await;
    let shop = node.client_for(&shop);
    assert!(namespace(&node, "list").await.contains("suspended"));
    namespace(&node, "unsuspend shop").await;
    assert_eq!(status(&shop, &queued).await, "pending");
    namespace(&node, "resume shop").await;
    until("the queued event runs", async || {
        status(&shop, &queued).await == "success"
    })
    .await;
    let table = namespace(&node, "limits shop").await;
    assert_eq!(row(&table, "file_bytes"), ["1KiB", "default", "2KiB"]);
    assert_eq!(
        node.anonymous(Method::GET, url, "")
            .await
            .expect(200)
            .body
            .len(),
        2048
    );
    upload(&shop, 2)
        .await
        .expect_error(StorageQuotaExceeded, &["1024"]);
    sql(&shop, "exec", grow)
        .await
        .expect_error(StorageQuotaExceeded, &["262144"]);
    let deleted = sql(&shop, "exec", "DELETE FROM t WHERE length(b) = 500000").await;
    assert_eq!(deleted.expect(200).json()["rows_affected"], 1);
}
