//! The cache's HTTP API, and its consistency while nodes fail, join and restart.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use orama_proto::ErrorCode;
use orama_tests::cluster::{Cluster, Convergence, Options};
use orama_tests::{Node, Orama, Rng, Tenant, seed, setting, size};
use reqwest::Method;
use serde_json::{Value, json};

const CLIENTS: u64 = 64;

async fn cache_call(tenant: &Tenant, operation: &str, body: Value) -> orama_tests::Reply {
    let path = format!("/v1/cache/{operation}");
    tenant.json(Method::POST, &path, &body).await
}

/// Increments the counter. Returns whether it was applied, or `None` if that is unknown.
async fn increment(tenant: &Tenant) -> Option<bool> {
    let request = tenant
        .request(Method::POST, "/v1/cache/incr")
        .json(&json!({"dmap": "m", "key": "n"}));
    let reply = request.timeout(Duration::from_secs(10)).send().await;
    match reply {
        Ok(reply) if reply.status() == 200 => Some(true),
        Ok(reply) => {
            let body: Value = reply.json().await.ok()?;
            (body["error"]["retryable"] == true).then_some(false)
        }
        Err(error) => error.is_connect().then_some(false),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_counter_is_exact_while_one_node_dies_and_another_joins() {
    let total = setting("ORAMA_CACHE", size(2_000, 5_000));
    let mut cluster = Cluster::start(3, Options::default().several_data_groups()).await;
    let three = Convergence {
        members: 3,
        voters: 3,
    };
    cluster.converged(three).await;
    let tenant = cluster.node(0).tenant("counting").await;
    let via: Arc<Vec<Tenant>> = Arc::new(
        (0..3)
            .map(|i| cluster.node(i).client_for(&tenant))
            .collect(),
    );
    let acknowledged = Arc::new(AtomicU64::new(0));
    let unknown = Arc::new(AtomicU64::new(0));
    let seed = seed();
    let clients: Vec<_> = (0..CLIENTS)
        .map(|client| {
            let via = Arc::clone(&via);
            let acknowledged = Arc::clone(&acknowledged);
            let unknown = Arc::clone(&unknown);
            tokio::spawn(async move {
                let mut rng = Rng::new(seed + client);
                while acknowledged.load(Ordering::Relaxed) + unknown.load(Ordering::Relaxed) < total
                {
                    match increment(&via[rng.below(3) as usize]).await {
                        Some(true) => acknowledged.fetch_add(1, Ordering::Relaxed),
                        Some(false) => 0,
                        None => unknown.fetch_add(1, Ordering::Relaxed),
                    };
                }
            })
        })
        .collect();
    let await_quarter = async |part: u64| {
        while acknowledged.load(Ordering::Relaxed) < total * part / 4 {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    await_quarter(1).await;
    cluster.kill(1);
    await_quarter(2).await;
    cluster.add().await;
    await_quarter(3).await;
    cluster.start_node(1).await;
    for client in clients {
        client.await.unwrap();
    }
    let acknowledged = acknowledged.load(Ordering::Relaxed);
    let unknown = unknown.load(Ordering::Relaxed);
    println!("{acknowledged} increments were acknowledged, {unknown} had no response");
    for i in 0..4 {
        let tenant = cluster.node(i).client_for(&tenant);
        let found = cache_call(&tenant, "get", json!({"dmap": "m", "key": "n"})).await;
        let value = found.expect(200).json()["value"].as_u64().unwrap();
        assert!(
            (acknowledged..=acknowledged + unknown).contains(&value),
            "{value} after {acknowledged} certain and {unknown} uncertain increments"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn cache_survives_a_rolling_restart() {
    let mut cluster = Cluster::start(3, Options::default()).await;
    let tenant = cluster.node(0).tenant("rolling").await;
    for n in 0..50 {
        let body = json!({"dmap": "m", "key": format!("k{n}"), "value": {"n": n}});
        cache_call(&tenant, "put", body).await.expect(200);
    }
    // Two rounds, so that a leader stops right after both of its followers have restarted.
    for i in (0..3).cycle().take(6) {
        cluster.stop(i).await;
        // Once this node is ready, the next can stop without losing data.
        cluster.start_node(i).await;
    }
    let tenant = cluster.node(1).client_for(&tenant);
    let keys: Vec<String> = (0..50).map(|n| format!("k{n}")).collect();
    let found = cache_call(&tenant, "mget", json!({"dmap": "m", "keys": keys})).await;
    let results = found.expect(200).json()["results"].clone();
    assert_eq!(results.as_array().unwrap().len(), 50, "{results}");
    assert_eq!(results[49], json!({"key": "k49", "value": {"n": 49}}));
}

#[tokio::test]
async fn http_api_stores_expires_and_validates_entries() {
    let node = Node::start().await;
    let tenant = node.tenant("shop").await;
    let health = tenant.get("/v1/cache/health").await.expect(200).json();
    assert_eq!(health, json!({"status": "ok", "service": "olric"}));
    for value in [
        json!({"a": [1, null]}),
        json!("42"),
        json!(42),
        json!(true),
        json!(1.5),
    ] {
        let put = json!({"dmap": "m", "key": "user-1", "value": value, "ttl": "1h"});
        let response = cache_call(&tenant, "put", put).await.expect(200).json();
        assert_eq!(
            response,
            json!({"status": "ok", "key": "user-1", "dmap": "m"})
        );
        let found = cache_call(&tenant, "get", json!({"dmap": "m", "key": "user-1"})).await;
        let expected = json!({"key": "user-1", "value": value, "dmap": "m"});
        assert_eq!(found.expect(200).json(), expected);
    }
    cache_call(
        &tenant,
        "put",
        json!({"dmap": "m", "key": "b", "value": "x", "ttl": "200ms"}),
    )
    .await
    .expect(200);
    let scan = cache_call(&tenant, "scan", json!({"dmap": "m", "match": "^user-"})).await;
    let expected = json!({"keys": ["user-1"], "count": 1, "dmap": "m"});
    assert_eq!(scan.expect(200).json(), expected);
    let has_expired = async || {
        let found = cache_call(&tenant, "get", json!({"dmap": "m", "key": "b"})).await;
        found.status == 404
    };
    while !has_expired().await {
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    // An increment of an expired key starts from zero.
    let sum = cache_call(&tenant, "incr", json!({"dmap": "m", "key": "b", "by": 5})).await;
    assert_eq!(sum.expect(200).json()["value"], 5);
    let delete = json!({"dmap": "m", "key": "b"});
    cache_call(&tenant, "delete", delete.clone())
        .await
        .expect(200);
    cache_call(&tenant, "delete", delete).await.expect(404);
    // The first increment sets the TTL, and later increments do not extend it.
    let count = async |ttl: &str| {
        let body = json!({"dmap": "m", "key": "window", "ttl": ttl});
        let sum = cache_call(&tenant, "incr", body).await.expect(200).json();
        sum["value"].as_i64().unwrap()
    };
    assert_eq!(count("2s").await, 1);
    assert_eq!(count("1h").await, 2);
    while count("1h").await != 1 {
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    let put_if_absent = json!({"dmap": "m", "key": "new", "value": 1, "if_absent": true});
    cache_call(&tenant, "put", put_if_absent.clone())
        .await
        .expect(200);
    let exists = cache_call(&tenant, "put", put_if_absent).await;
    exists.expect_error(ErrorCode::Conflict, &["exists already"]);

    for key in ["tmp:1", "tmp:2", "tmp.3", "atmp:4"] {
        let put = json!({"dmap": "default", "key": key, "value": 1});
        cache_call(&tenant, "put", put).await.expect(200);
    }
    let orama = Orama::for_tenant(&tenant);
    let deleted = orama.ok(&["cache", "delete", "tmp:*"]).await;
    assert_eq!(deleted, "2 deleted\n");
    let remaining = cache_call(&tenant, "scan", json!({"dmap": "default"})).await;
    assert_eq!(
        remaining.expect(200).json()["keys"],
        json!(["atmp:4", "tmp.3"])
    );
    let cleared = cache_call(&tenant, "clear", json!({"dmap": "default"})).await;
    assert_eq!(cleared.expect(200).json()["deleted"], 2);

    let other = node.tenant("other").await;
    let found = cache_call(&other, "get", json!({"dmap": "m", "key": "user-1"})).await;
    found.expect_error(ErrorCode::NotFound, &["user-1"]);

    let long = "x".repeat(1_100_000);
    let edge = json!({"dmap": "m", "key": "edge", "value": i64::MAX});
    cache_call(&tenant, "put", edge).await.expect(200);
    cache_call(
        &tenant,
        "put",
        json!({"dmap": "m", "key": "text", "value": "abc"}),
    )
    .await
    .expect(200);
    for (operation, body, code, words) in [
        (
            "put",
            json!({"dmap": "m", "key": "k", "value": null}),
            400,
            "null",
        ),
        (
            "put",
            json!({"dmap": "m", "key": "", "value": 1}),
            400,
            "key is empty",
        ),
        (
            "put",
            json!({"dmap": "", "key": "k", "value": 1}),
            400,
            "map has no name",
        ),
        ("put", json!({"dmap": "m", "key": "k"}), 400, "value"),
        (
            "put",
            json!({"dmap": "m", "key": "k", "value": 1, "ttl": "-5s"}),
            400,
            "ttl",
        ),
        (
            "put",
            json!({"dmap": "m", "key": "k", "value": 1, "ttl": "100000h"}),
            400,
            "ten years",
        ),
        (
            "put",
            json!({"dmap": "m", "key": "k", "value": long}),
            413,
            "limit is 1048576",
        ),
        (
            "incr",
            json!({"dmap": "m", "key": "text"}),
            409,
            "not a whole number",
        ),
        ("incr", json!({"dmap": "m", "key": "edge"}), 409, "64 bits"),
        (
            "scan",
            json!({"dmap": "m", "match": "((a{100}){100}){100}"}),
            400,
            "expression",
        ),
    ] {
        let reply = cache_call(&tenant, operation, body).await;
        assert_eq!(reply.status, code, "{operation}: {}", reply.text());
        assert!(
            reply.text().contains(words),
            "{operation}: {}",
            reply.text()
        );
    }
}
