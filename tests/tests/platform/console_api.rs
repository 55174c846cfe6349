//! The routes that give the web console its overviews: stats, queues, keys, files by name, and warnings.

use std::time::{Duration, Instant};

use orama_proto::api::stats::{ClusterStats, Stats};
use orama_proto::api::warnings::WarningList;
use orama_proto::{ErrorCode, Timestamp};
use orama_tests::{Deploy, Node, Tenant, eventually, guests};
use reqwest::Method;
use serde_json::{Value, json};

#[tokio::test(flavor = "multi_thread")]
async fn tenants_see_their_own_overviews_and_the_operator_sees_all() {
    let node = Node::start().await;
    let shop = node.tenant("shop").await;
    let other = node.tenant("other").await;
    let failing = r#"(module (memory (export "memory") 1) (func (export "_start") unreachable))"#;
    shop.deploy(Deploy::new("fails", &guests::wat(failing)))
        .await;
    shop.deploy(Deploy::new("echo", &guests::echo())).await;
    stats(&node, &shop, &other).await;
    queues(&shop, &other).await;
    files_by_name(&shop).await;
    warnings(&node).await;

    // The tenant lists first, because its request is a use of its key.
    let own_keys = shop.get("/v1/auth/keys").await.expect(200).json();
    let keys = node
        .admin(Method::GET, "/v1/admin/namespaces/shop/keys", None)
        .await
        .expect(200)
        .json();
    assert_eq!(own_keys, keys);

    node.admin(Method::DELETE, "/v1/admin/namespaces/shop", None)
        .await
        .expect(200);
    let successor = node.tenant("shop").await;
    eventually(async || {
        let stats: Stats = successor.get("/v1/stats").await.expect(200).parse();
        (stats.total.invocations == 0)
            .then_some(())
            .ok_or(format!("{:?}", stats.total))
    })
    .await;
}

async fn stats(node: &Node, shop: &Tenant, other: &Tenant) {
    for name in ["echo", "echo", "fails"] {
        shop.invoke(name, "{}").await;
    }
    let get = async |tenant: &Tenant, query: &str| -> Stats {
        let reply = tenant.get(&format!("/v1/stats{query}")).await;
        reply.expect(200).parse()
    };
    let namespace_stats = get(shop, "").await;
    assert_eq!(
        (
            namespace_stats.total.invocations,
            namespace_stats.total.failed
        ),
        (3, 1)
    );
    assert!(namespace_stats.total.requests >= 3 && namespace_stats.total.p95_ms.is_some());
    assert_eq!(
        (
            namespace_stats.points.len(),
            namespace_stats.functions.len()
        ),
        (60, 2)
    );
    let invocations = namespace_stats
        .points
        .iter()
        .map(|point| point.traffic.invocations);
    assert_eq!(invocations.sum::<u64>(), 3);
    let echo = get(shop, "?function=echo&minutes=10").await;
    assert_eq!((echo.total.invocations, echo.total.failed), (2, 0));
    assert_eq!((echo.points.len(), echo.functions.len()), (10, 1));
    let other_stats = get(other, "").await;
    assert_eq!(
        (other_stats.total.invocations, other_stats.functions.len()),
        (0, 0)
    );
    for (wrong, word) in [("minutes=61", "minutes"), ("namespace=shop", "namespace")] {
        let reply = other.get(&format!("/v1/stats?{wrong}")).await;
        reply.expect_error(ErrorCode::ValidationFailed, &[word]);
    }

    let cluster: ClusterStats = node
        .admin(Method::GET, "/v1/admin/stats", None)
        .await
        .expect(200)
        .parse();
    let shop_stats = cluster.namespaces.iter().find(|it| it.namespace == "shop");
    assert_eq!(shop_stats.unwrap().traffic.invocations, 3);
    assert!(cluster.stats.silent.is_empty());
    assert!(cluster.nodes[0].points[0].memory_bytes > 1 << 20);
}

async fn queues(shop: &Tenant, other: &Tenant) {
    let list = async |tenant: &Tenant| tenant.get("/v1/queues").await.expect(200).json();
    let post = async |path: &str| {
        shop.call(Method::POST, &format!("/v1/functions/{path}"), "")
            .await
    };
    post("fails/invoke?async=1").await.expect(202);
    let began = Instant::now();
    while list(shop).await["queues"][0]["dead_letters"] != 1 {
        assert!(began.elapsed() < Duration::from_secs(30), "no dead letter");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    let trigger = json!({"topic": "orders"});
    let added = shop.json(Method::POST, "/v1/functions/echo/triggers", &trigger);
    added.await.expect(201);
    post("echo/disable").await.expect(200);
    let message = json!({"topic": "orders", "data_base64": ""});
    let published = shop.json(Method::POST, "/v1/pubsub/publish", &message);
    published.await.expect(200);
    let echo_queue = list(shop).await["queues"][1].take();
    assert_eq!(
        (&echo_queue["function"], &echo_queue["waiting"]),
        (&json!("echo"), &json!(1))
    );
    assert!(echo_queue["oldest_at"].is_string(), "{echo_queue}");
    assert_eq!(list(other).await, json!({"queues": [], "truncated": false}));
}

async fn files_by_name(shop: &Tenant) {
    for (name, data) in [
        ("a/2", "AA=="),
        ("b", "AQ=="),
        ("a/1", "Ag=="),
        ("a/1", "Aw=="),
    ] {
        let file = json!({"name": name, "data": data});
        let upload = shop.json(Method::POST, "/v1/storage/upload", &file);
        upload.await.expect(200);
    }
    let mut names = Vec::<Value>::new();
    let mut after = Some(String::new());
    while let Some(cursor) = after {
        let path = format!("/v1/storage/files?prefix=a/&limit=1&after={cursor}");
        let page = shop.get(&path).await.expect(200).json();
        assert_eq!(
            (&page["count"], &page["total_bytes"]),
            (&json!(1), &json!(4))
        );
        names.push(page["files"][0]["name"].clone());
        after = page["next"].as_str().map(str::to_owned);
    }
    assert_eq!(names, ["a/1", "a/1", "a/2"]);
    for (prefix, count) in [("", 4), ("%25", 0)] {
        let page = shop
            .get(&format!("/v1/storage/files?prefix={prefix}"))
            .await;
        assert_eq!(page.expect(200).json()["count"], count);
    }
    for (limit, count) in [(0, 1), (1_001, 4)] {
        let page = shop
            .get(&format!("/v1/storage/files?prefix=&limit={limit}"))
            .await;
        assert_eq!(page.expect(200).json()["count"], count);
    }
    let invalid = shop.get("/v1/storage/files?prefix=&limit=few").await;
    invalid.expect_error(ErrorCode::ValidationFailed, &["limit"]);
}

async fn warnings(node: &Node) {
    let list = async || -> WarningList {
        let reply = node.admin(Method::GET, "/v1/admin/warnings", None).await;
        reply.expect(200).parse()
    };
    let warning = list().await.warnings.pop().unwrap();
    assert_eq!(warning.message, "There is no complete backup yet.");
    // `orama backup` writes this register when it finishes.
    let path = "/v1/admin/cluster/groups/data-1/registers/last-backup";
    let now = Timestamp::now();
    let register_write = node.admin(Method::PUT, path, Some(json!({"value": now.0.to_string()})));
    register_write.await.expect(200);
    assert_eq!(list().await.last_backup_at, Some(now));
    // A clock that is ahead must not hide the age of this backup.
    let next_month = now.0 + 30 * 86_400 * 1_000_000;
    let register_write = node.admin(
        Method::PUT,
        path,
        Some(json!({"value": next_month.to_string()})),
    );
    register_write.await.expect(200);
    let recorded = list().await.last_backup_at.unwrap();
    assert!((now..=Timestamp::now()).contains(&recorded), "{recorded}");
}
