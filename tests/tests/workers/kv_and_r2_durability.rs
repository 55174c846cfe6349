//! The guarantees of the object store behind KV and R2: listing, quotas, expiry and isolation.

mod batches;
mod failures;
mod uploads;

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use futures::future::join_all;
use orama_proto::api::kv_and_r2::ObjectPage;
use orama_proto::{ErrorCode, Timestamp};
use orama_tests::clock::Clock;
use orama_tests::sql::Database;
use orama_tests::{Node, Orama, PATIENCE, Reply, Rng, Tenant, raw, seed, size};
use reqwest::Method;
use serde_json::{Value, json};

/// The size of a value that is stored in a file, and the bytes that each file adds.
const LARGE: usize = 70_000;
const SALT: usize = 16;

fn escape(text: &str) -> String {
    text.bytes().map(|byte| format!("%{byte:02x}")).collect()
}

fn path(key: &str) -> String {
    format!("/v1/objects/value?store=r2:data&key={}", escape(key))
}

async fn put(tenant: &Tenant, key: &str, value: &[u8]) -> Reply {
    tenant.call(Method::PUT, &path(key), value).await
}

async fn get(tenant: &Tenant, key: &str) -> Option<Vec<u8>> {
    let reply = tenant.get(&path(key)).await;
    (reply.status != 404).then(|| reply.expect(200).body)
}

async fn delete(tenant: &Tenant, key: &str) {
    tenant
        .call(Method::DELETE, &path(key), "")
        .await
        .expect(200);
}

/// The bytes that count against the file quota.
async fn used(tenant: &Tenant) -> usize {
    let files = tenant.get("/v1/storage/files?prefix=").await.expect(200);
    files.json()["total_bytes"].as_u64().unwrap() as usize
}

async fn set_limits(node: &Node, limits: Value) {
    let path = "/v1/admin/namespaces/shop/limits";
    let body = json!({"limits": limits});
    node.admin(Method::PATCH, path, Some(body))
        .await
        .expect(200);
}

pub(super) async fn until(what: &str, condition: impl AsyncFn() -> bool) {
    let deadline = Instant::now() + PATIENCE;
    while !condition().await {
        assert!(Instant::now() < deadline, "timed out: {what}");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

async fn deploy_worker(tenant: &Tenant) {
    let orama = Orama::for_tenant(tenant);
    for file in ["function.yaml", "wrangler.json", "worker.js"] {
        let source = format!(
            "{}/guests/workers/objects/{file}",
            env!("CARGO_MANIFEST_DIR")
        );
        std::fs::copy(source, orama.home().join(file)).unwrap();
    }
    orama.ok(&["function", "deploy"]).await;
}

async fn run_case(tenant: &Tenant, case: &str) -> Value {
    tenant.invoke("objects", case).await.expect(200).json()
}

#[tokio::test(flavor = "multi_thread")]
async fn generated_listings_match_a_model() {
    let node = Node::start().await;
    let shop = node.tenant("shop").await;
    let mut rng = Rng::new(seed());
    let mut word = |max: u64| -> String {
        let letters = ['a', '/', '/', '\0', 'é', '\u{10ffff}'];
        (0..rng.between(0, max))
            .map(|_| letters[rng.below(6) as usize])
            .collect()
    };
    let keys: BTreeSet<String> = (0..120).map(|_| word(5)).collect();
    for key in &keys {
        put(&shop, key, b"").await.expect(200);
    }
    for hidden in [
        "r2:data&key=a/x&expires=1",
        "r2:data2&key=a",
        "kv:data&key=a",
        "uploads:data&key=a",
    ] {
        let path = format!("/v1/objects/value?store={hidden}");
        shop.call(Method::PUT, &path, "").await.expect(200);
    }
    let stores = shop.get("/v1/objects/stores").await.json();
    assert_eq!(stores["stores"], json!(["kv:data", "r2:data", "r2:data2"]));
    for round in 0..size(60usize, 600) {
        let prefix = word(2);
        let delimiter = word(2);
        let limit = 1 + round % 17;
        let entries = keys.iter().filter_map(|key| {
            let at = key
                .strip_prefix(&prefix)?
                .find(&delimiter)
                .filter(|_| !delimiter.is_empty());
            let end = at.map_or(key.len(), |at| prefix.len() + at + delimiter.len());
            Some((key[..end].to_owned(), at.is_some()))
        });
        let expected = Vec::from_iter(BTreeSet::from_iter(entries));
        let query = format!(
            "prefix={}&delimiter={}&limit={limit}",
            escape(&prefix),
            escape(&delimiter)
        );
        let mut pages = expected.chunks(limit);
        let mut cursor = Some(String::new());
        while let Some(from) = cursor {
            let path = format!("/v1/objects/keys?store=r2:data&{query}&cursor={from}");
            let page: ObjectPage = shop.get(&path).await.expect(200).parse();
            let mut found = Vec::from_iter(page.objects.into_iter().map(|it| (it.key, false)));
            assert!(found.is_sorted() && page.prefixes.is_sorted());
            found.extend(page.prefixes.into_iter().map(|prefix| (prefix, true)));
            found.sort();
            assert_eq!(found, pages.next().unwrap_or_default(), "{path}");
            assert_eq!(page.cursor.is_none(), pages.len() == 0, "{path}");
            cursor = page.cursor;
        }
    }
    for invalid in [
        "",
        "store=data",
        "store=kv:a&limit=-1",
        "store=kv:a&cursor=*",
    ] {
        shop.get(&format!("/v1/objects/keys?{invalid}"))
            .await
            .expect(400);
    }
    put(&shop, &"k".repeat(1025), b"").await.expect(400);
}

#[tokio::test(flavor = "multi_thread")]
async fn keys_are_independent_of_uploads_tenants_and_the_databases_history() {
    let node = Node::start().await;
    let shop = node.tenant("shop").await;
    let value = vec![7u8; LARGE];
    let database = Database::for_tenant(&shop);
    database.exec("CREATE TABLE t(a)", Vec::new()).await.done();
    let before = json!(Timestamp::now());
    let upload = json!({"name": "same", "data": STANDARD.encode(&value)});
    let upload = shop
        .json(Method::POST, "/v1/storage/upload", &upload)
        .await
        .json();
    for key in ["a", "b"] {
        put(&shop, key, &value).await.expect(200);
    }
    delete(&shop, "a").await;
    let download = format!("/v1/storage/get/{}", upload["cid"].as_str().unwrap());
    assert!(shop.get(&download).await.body == value);
    for list in ["/v1/storage/files", "/v1/storage/files?prefix="] {
        assert_eq!(shop.get(list).await.json()["count"], 1);
    }
    let all = node
        .admin(Method::GET, "/v1/admin/backup/namespaces/shop/files", None)
        .await
        .json();
    assert_eq!(all["count"], 3);
    for file in all["files"].as_array().unwrap() {
        let unpin = format!("/v1/storage/unpin/{}", file["cid"].as_str().unwrap());
        let status = if file["name"] == "same" { 200 } else { 404 };
        shop.call(Method::DELETE, &unpin, "").await.expect(status);
    }
    for framing in [
        "Content-Length: 9\r\n\r\nabc",
        "Transfer-Encoding: chunked\r\n\r\n3\r\nabc\r\n",
    ] {
        let request = shop.request(Method::PUT, "/").build().unwrap();
        let headers = request
            .headers()
            .iter()
            .map(|(name, value)| format!("{name}: {}\r\n", value.to_str().unwrap()));
        let truncated = format!(
            "PUT {} HTTP/1.1\r\nHost: localhost\r\n{}{framing}",
            path("b"),
            String::from_iter(headers)
        );
        raw::send_and_hang_up(node.addr(), truncated.as_bytes()).await;
    }

    let orama = Orama::for_tenant(&shop);
    for sql in ["ALTER TABLE t RENAME TO u", "ANALYZE"] {
        database.exec(sql, Vec::new()).await.done();
    }
    orama
        .ok(&["db", "restore", "--at", before.as_str().unwrap(), "--yes"])
        .await;
    orama.ok(&["db", "export", "all.sql"]).await;
    let dump = std::fs::read_to_string(orama.home().join("all.sql")).unwrap();
    assert!(dump.contains("t(a)") && !dump.contains("r2:data"), "{dump}");
    database.exec("DROP TABLE t", Vec::new()).await.done();
    orama.ok(&["db", "import", "all.sql"]).await;
    orama.ok(&["db", "scrub", "--yes"]).await;
    assert!(get(&shop, "a").await.is_none() && get(&shop, "b").await == Some(value));
    assert!(get(&node.tenant("other").await, "b").await.is_none());
    assert_eq!(used(&shop).await, LARGE + SALT);
    delete(&shop, "b").await;
    assert_eq!(used(&shop).await, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn routes_need_a_key_of_the_namespace_with_the_right_scope() {
    let node = Node::start().await;
    let shop = node.tenant("shop").await;
    let value = vec![7u8; LARGE];
    put(&shop, "a", &value).await.expect(200);
    let key = async |scopes: &[&str]| {
        let body = Some(json!({"scopes": scopes}));
        let created = node.admin(Method::POST, "/v1/admin/namespaces/shop/keys", body);
        shop.with_credential(created.await.json()["api_key"].as_str().unwrap())
    };
    let stores = "/v1/objects/stores";
    let keys = "/v1/objects/keys?store=r2:data";
    let object = path("a");
    let routes = [
        (Method::GET, stores),
        (Method::GET, keys),
        (Method::GET, object.as_str()),
        (Method::PUT, object.as_str()),
        (Method::DELETE, object.as_str()),
    ];
    let reader = key(&["read"]).await;
    let deployer = key(&["deploy", "invoke", "publish"]).await;
    let user = node.user(&shop, "ann", json!({})).await;
    for (method, route) in routes {
        let for_reader = if method == Method::GET { 200 } else { 403 };
        for (caller, status) in [(&reader, for_reader), (&deployer, 403), (&user, 403)] {
            caller.call(method.clone(), route, "").await.expect(status);
        }
        node.anonymous(method, route, "").await.expect(401);
    }

    let other = node.tenant("other").await;
    assert_eq!(other.get(stores).await.json()["stores"], json!([]));
    assert_eq!(other.get(keys).await.json()["objects"], json!([]));
    assert!(get(&other, "a").await.is_none());
    assert!(other.get(&format!("{object}&namespace=shop")).await.status >= 400);
    put(&other, "a", &value).await.expect(200);
    delete(&other, "a").await;
    assert!(get(&shop, "a").await == Some(value));
}

#[tokio::test(flavor = "multi_thread")]
async fn quotas_hold_and_expiry_frees_space() {
    let clock = Clock::default();
    let builder = Node::builder().env("ORAMA_STORAGE_MAX_BYTES", "1MiB");
    let mut node = clock.install_trusted(builder).start().await;
    let shop = node.tenant("shop").await;
    let value = vec![1u8; 400_000];
    set_limits(&node, json!({"database_bytes": "1MiB"})).await;
    let keys = ["a", "b", "c", "d", "e"];
    let replies = join_all(keys.map(|key| put(&shop, key, &value))).await;
    let count = |status: u16| replies.iter().filter(|it| it.status == status).count();
    assert_eq!((count(200), count(507)), (2, 3), "{replies:?}");

    // Replaced content leaves the quota at once, but has a limit of its own.
    let key = keys[replies.iter().position(|it| it.status == 200).unwrap()];
    let expires = (Timestamp::now().secs() + 3000) * 1000;
    let expiring = |key: &str| format!("{}&expires={expires}", path(key));
    for _ in 0..3 {
        shop.call(Method::PUT, &expiring(key), value.clone())
            .await
            .expect(200);
    }
    put(&shop, key, &value)
        .await
        .expect_error(ErrorCode::StorageQuotaExceeded, &["last hour"]);
    assert_eq!(used(&shop).await, 2 * (value.len() + SALT));

    let mut status = 0;
    for n in 0..20 {
        status = shop
            .call(Method::PUT, &expiring(&n.to_string()), &value[..60_000])
            .await
            .status;
    }
    assert_eq!(status, 507, "small values fill the database");
    delete(&shop, "0").await;

    // A node checks for expired keys when it starts, and then only every minute.
    clock.skip_ahead(&node, 7200).await;
    assert!(get(&shop, key).await.is_none());
    node.crash_and_restart().await;
    until("the space is free", async || {
        put(&shop, "new", &value).await.status == 200
    })
    .await;
    assert_eq!(used(&shop).await, 2 * (value.len() + SALT));
    for key in ["v", "w", "x", "y", "z"] {
        put(&shop, key, &value[..60_000]).await.expect(200);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn worker_writes_are_atomic_and_abandoned_uploads_expire() {
    let clock = Clock::default();
    let mut node = clock.install_trusted(Node::builder()).start().await;
    let shop = node.tenant("shop").await;
    deploy_worker(&shop).await;
    for (case, expected) in [
        ("race", json!([1, 1, 1, 1])),
        ("overwrite", json!(2 << 20)),
        ("broken", json!(["broken", null])),
        ("multipart", json!([1, [1, 2, 2]])),
        ("abandon", json!(1)),
        ("late", json!(["(10024)", "(10024)"])),
        ("reused", json!([["TypeError"], "value", "value"])),
        ("many", json!([true, 300, 0])),
    ] {
        assert_eq!(run_case(&shop, case).await, expected, "{case}");
    }
    let joined = [vec![1u8; 5 << 20], vec![2; 2]].concat();
    assert_eq!(used(&shop).await, joined.len() + 1000 + 3 * SALT);
    clock.skip_ahead(&node, 8 * 86_400).await;
    node.crash_and_restart().await;
    until("the upload expires", async || {
        used(&shop).await == joined.len() + 2 * SALT
    })
    .await;
    assert!(get(&shop, "joined").await == Some(joined));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "moves 160 MiB; `./check --full` runs it"]
async fn worker_streams_more_than_its_memory_and_many_objects_at_once() {
    let node = Node::start().await;
    let shop = node.tenant("shop").await;
    deploy_worker(&shop).await;
    assert_eq!(run_case(&shop, "large").await, json!(160 << 20));
    assert_eq!(run_case(&shop, "streams").await, json!([600_000]));
}
