//! The archive of 0.3.3 also has Durable Objects, alarms, KV, R2, static assets, operators, rotated keys and a backup.

use std::fs;
use std::path::Path;

use orama_tests::cluster::Cluster;
use orama_tests::{Node, Orama, Tenant, eventually};
use reqwest::Method;
use serde::Deserialize;
use serde_json::{Value, json};

use super::{
    Archive, MEMBERS, STORED, await_inputs, check_shop, get, post, read_description, rows, served,
};

/// The further fields of this archive's `cluster.json`.
#[derive(Deserialize)]
struct Stored {
    /// The token of an operator with the scope `read`.
    operator: String,
    revoked_operator: String,
    revoked_api_key: String,
    /// Signed with keys that were then retired.
    retired: Signed,
    /// Signed with keys that were then rotated, and still verify.
    rotated: Signed,
    current: Signed,
    /// The alarm of the object `later`, in milliseconds since 1970. That of the object `soon` has become due.
    later_alarm: u64,
}

#[derive(Deserialize)]
struct Signed {
    /// The token of an end user.
    token: String,
    /// The path of a signed URL for the stored file.
    url: String,
}

/// The archive holds no JavaScript engine, so its Worker was deleted. That kept the objects and their alarms.
async fn deploy_worker(shop: &Tenant) {
    let orama = Orama::for_tenant(shop);
    let project = tempfile::tempdir().unwrap();
    for file in ["wrangler.toml", "index.js"] {
        let source = Path::new(STORED).join("worker").join(file);
        fs::copy(source, project.path().join(file)).unwrap();
    }
    orama.ok_in(project.path(), &["function", "deploy"]).await;
}

pub(super) async fn check_objects_and_assets(shop: &Tenant, archive: &Archive) {
    let stored: Stored = read_description(&archive.dir);
    for (name, alarm) in [("later", Some(stored.later_alarm)), ("soon", None)] {
        let expected = json!({
            "messages": {"count": 100, "length": 10_000},
            "found": 77,
            "value": [
                "Grüße 🌍", [-1, 0.5], "1180591620717411303425", "1970-01-02T00:00:00.000Z", [1, 2], [0, 255], true,
            ],
            "alarm": alarm,
            "hasRung": alarm.is_none(),
            "kv": ["stored value", {"name": name}],
            "r2": ["stored upload", {"name": name}],
        });
        let path = format!("/v1/invoke/shop/rooms/?name={name}");
        eventually(async || match shop.get(&path).await {
            reply if reply.status == 200 && reply.json() == expected => Ok(()),
            reply => Err(format!("{reply:?} is not {expected}")),
        })
        .await;
    }
    let page = get(shop, "/v1/invoke/shop/site/help/").await;
    assert_eq!(page.text(), "<h1>Stored page</h1>");
}

/// Checks the credentials that a backup keeps too.
async fn check_urls_and_api_keys(node: &Node, stored: &Stored) {
    for signed in [&stored.rotated, &stored.current] {
        let file = served(async || node.anonymous(Method::GET, &signed.url, "").await);
        assert_eq!(file.await.text(), "stored file");
    }
    let retired = node.anonymous(Method::GET, &stored.retired.url, "");
    retired.await.expect(403);
    let revoked = node.client("shop", &stored.revoked_api_key);
    revoked.get("/v1/auth/whoami").await.expect(401);
}

async fn check_tokens_and_operators(node: &Node, stored: &Stored) {
    for (credential, path, status) in [
        (&stored.retired.token, "/v1/auth/whoami", 401),
        (&stored.rotated.token, "/v1/auth/whoami", 200),
        (&stored.current.token, "/v1/auth/whoami", 200),
        (&stored.operator, "/v1/admin/namespaces", 200),
        (&stored.revoked_operator, "/v1/admin/namespaces", 401),
    ] {
        let client = node.client("shop", credential);
        client.get(path).await.expect(status);
    }
    let reader = node.client("shop", &stored.operator);
    let body = json!({"name": "forbidden"});
    let created = reader.json(Method::POST, "/v1/admin/namespaces", &body);
    created.await.expect(403);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_cluster_keeps_its_data_and_credentials_and_accepts_writes() {
    let archive = Archive::unpack("0.3.3");
    let cluster = archive.start_cluster().await;
    check_shop(&cluster, &archive).await;
    deploy_worker(&cluster.node(0).client("shop", &archive.stored.api_key)).await;
    check_members(&cluster, &archive).await;
}

pub(super) async fn check_members(cluster: &Cluster, archive: &Archive) {
    for i in 0..MEMBERS {
        let shop = cluster.node(i).client("shop", &archive.stored.api_key);
        check_objects_and_assets(&shop, archive).await;
        check_credentials(cluster.node(i), archive).await;
    }
}

pub(super) async fn check_credentials(node: &Node, archive: &Archive) {
    let stored: Stored = read_description(&archive.dir);
    check_urls_and_api_keys(node, &stored).await;
    check_tokens_and_operators(node, &stored).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_backup_verifies_and_restores() {
    let archive = Archive::unpack("0.3.3");
    let node = restore(&archive).await;
    let shop = node.client("shop", &archive.stored.api_key);
    deploy_worker(&shop).await;
    check_objects_and_assets(&shop, &archive).await;
}

/// Restores the archive's backup to a new node, and checks the data that needs no Worker.
pub(super) async fn restore(archive: &Archive) -> Node {
    let stored: Stored = read_description(&archive.dir);
    let (node, operator) = archive.restore().await;
    operator.ok(&["namespace", "resume", "shop"]).await;

    let shop = node.client("shop", &archive.stored.api_key);
    let notes = (1..=45).map(|id| json!({"id": id, "text": format!("note {id}")}));
    let restored = rows(&shop, "SELECT * FROM notes ORDER BY id").await;
    assert_eq!(restored, Value::from_iter(notes));
    post(&shop, "/v1/functions/record/enable", json!({})).await;
    let output = post(&shop, "/v1/functions/record/invoke", json!("invoked")).await;
    assert_eq!(output, "stored secret");
    let inputs = ["before the upgrade", "queued", "delayed by 1h", "invoked"];
    await_inputs(&shop, &inputs).await;
    check_urls_and_api_keys(&node, &stored).await;
    node
}
