//! After the erasure deadline, no file of any node has a deleted tenant's data.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use orama_proto::api::ClusterStatus;
use orama_proto::{ContentId, asset_archive};
use orama_tests::cluster::{Cluster, Options};
use orama_tests::sql::Database;
use orama_tests::{Deploy, Node, PATIENCE, Tenant, guests};
use reqwest::Method;
use serde_json::json;
use tokio::net::TcpListener;

const DELETED: &str = "marker_of_the_deleted_tenant";
const NEIGHBOUR: &str = "marker_of_the_neighbour";

/// The kinds of data in each store of a member. The test first checks that it can find each kind, because compression
/// or encoding would hide leftover data from the search.
const ON_MEMBERS: [(&str, &[&str]); 8] = [
    ("raft", &["env", "table", "row", "name", "event"]),
    ("state", &["env"]),
    ("databases/live", &["table", "row", "name", "event"]),
    ("databases/history", &["table", "row", "name", "event"]),
    ("files", &["file"]),
    ("blobs", &["code", "asset"]),
    ("compiled", &["code"]),
    ("journal.redb", &["log"]),
];
const ON_WORKERS: [(&str, &[&str]); 3] = [
    ("raft", &["env"]),
    ("blobs", &["code"]),
    ("compiled", &["code"]),
];

/// Writes `MARKER` to every store. The function creates the table itself, because DDL through the API would leave the
/// table's name in the audit log, which is not erased.
const FUNCTION: &str = r#"
import { cache, db, env, invokeAsync, publish, secret, storage } from "orama";

export default async (input) => {
  const token = secret("SECRET_NAME");
  if (input.file) {
    const { text } = await db.first("SELECT text FROM table_MARKER");
    const file = new TextDecoder().decode(await storage.get(input.file));
    return [text, file, env("PLACE"), token];
  }
  console.log("log_MARKER");
  if (input.url) return fetch(input.url).then(() => null, () => "code_MARKER");
  await db.exec("CREATE TABLE IF NOT EXISTS table_MARKER(text TEXT)");
  await db.exec("INSERT INTO table_MARKER VALUES(?)", "row_MARKER");
  await cache.set("key_MARKER", "value_MARKER");
  await publish("news", "message_MARKER");
  await invokeAsync("spread", { event: "event_MARKER" });
  return { file: await storage.put("name_MARKER", "file_MARKER") };
};
"#;

/// The secret's name has no marker, because the audit log keeps that name.
fn secret_name(namespace: &str) -> String {
    format!("SECRET_OF_{}", namespace.to_uppercase())
}

/// A tenant with a marker in all of its data. Returns it with the content id of its file.
async fn tenant_with(cluster: &Cluster, name: &str, marker: &str) -> (Tenant, String) {
    let node = cluster.node(0);
    let tenant = node.tenant(name).await;
    tenant.set_secret(&secret_name(name), marker).await;
    let source = FUNCTION.replace("SECRET_NAME", &secret_name(name));
    let module = guests::script(&source.replace("MARKER", marker));
    // Large enough to be stored in pieces.
    let asset = (
        format!("{marker}.txt"),
        format!("asset_{marker}{}", " ".repeat(40_000)).into(),
    );
    let assets = asset_archive::pack(&BTreeMap::from([asset])).unwrap();
    let function = Deploy::new("spread", &module)
        .env("PLACE", &format!("env_{marker}"))
        .field("pages", String::from_utf8(assets).unwrap())
        .timeout(300);
    tenant.deploy(function).await;
    let topic = json!({ "topic": "news" });
    let trigger = tenant.json(Method::POST, "/v1/functions/spread/triggers", &topic);
    trigger.await.expect(201);
    // Pause the namespace, so that its events stay queued.
    let pause = format!("/v1/admin/namespaces/{name}/pause");
    node.admin(Method::POST, &pause, None).await.expect(200);
    let mut file = String::new();
    for i in cluster.running() {
        let via = cluster.node(i).client_for(&tenant);
        let output = via.invoke("spread", "{}").await.output();
        let output: serde_json::Value = serde_json::from_slice(&output).unwrap();
        output["file"].as_str().unwrap().clone_into(&mut file);
    }
    (tenant, file)
}

/// The files at or below `path` that contain one of these texts, in upper or lower case.
fn search(path: &Path, texts: &[String]) -> BTreeSet<String> {
    let mut grep = Command::new("grep");
    grep.env("LC_ALL", "C").arg("-rlaiF").arg(texts.join("\n"));
    // Ignore grep's exit code, because the node may delete files during the search.
    let found = String::from_utf8(grep.arg(path).output().unwrap().stdout).unwrap();
    found.lines().map(str::to_owned).collect()
}

/// The deleted tenant's marker as text, in hex, and in base64 at each alignment.
fn marker_encodings() -> Vec<String> {
    let hex = DELETED.bytes().map(|byte| format!("{byte:02x}"));
    let base64 = (0..3).map(|at| STANDARD.encode(&DELETED[at..at + 24]));
    let mut all = vec![DELETED.to_owned(), hex.collect::<Vec<_>>().concat()];
    all.extend(base64);
    all
}

/// Waits until `unmet_condition` returns `None`.
async fn until(unmet_condition: impl Fn() -> Option<String>) {
    let began = Instant::now();
    while let Some(problem) = unmet_condition() {
        assert!(began.elapsed() < PATIENCE, "{problem}");
        tokio::time::sleep(Duration::from_millis(500)).await;
    }
}

/// Lists the files of running nodes that contain the deleted tenant's marker or its secret's name. Files with audit
/// records may keep the secret's name.
fn leftover_files(cluster: &Cluster) -> Option<String> {
    let mut found = BTreeSet::new();
    for i in cluster.running() {
        let dir = cluster.node(i).data_dir();
        found.extend(search(dir, &marker_encodings()));
        let named = search(dir, &[secret_name("shop")]).into_iter();
        found.extend(
            named.filter(|file| search(Path::new(file), &["secret.set".into()]).is_empty()),
        );
    }
    (!found.is_empty()).then(|| format!("the tenant is still in {found:#?}"))
}

async fn assert_stored(dir: &Path, stores: &[(&str, &[&str])]) {
    for (store, kinds) in stores {
        let (store, part) = store.split_once('/').unwrap_or((store, ""));
        for kind in *kinds {
            until(|| {
                let found = search(&dir.join(store), &[format!("{kind}_{DELETED}")]);
                let is_missing = !found.iter().any(|file| file.contains(&format!("/{part}")));
                is_missing.then(|| format!("no {kind} in {store}/{part} of {}", dir.display()))
            })
            .await;
        }
    }
}

async fn assert_intact(cluster: &Cluster, neighbour: &Tenant, file: &str) {
    let row = format!("row_{NEIGHBOUR}");
    let content = format!("file_{NEIGHBOUR}");
    let expected = json!([row, content, format!("env_{NEIGHBOUR}"), NEIGHBOUR]).to_string();
    for i in cluster.running() {
        let via = cluster.node(i).client_for(neighbour);
        let input = json!({ "file": file }).to_string();
        let output = via.invoke("spread", input).await.output();
        assert_eq!(String::from_utf8_lossy(&output), expected);
    }
    let via = cluster.node(0).client_for(neighbour);
    let records = via.logs("spread").await.invocations;
    let with_logs = records.iter().filter(|item| !item.wasm_logs.is_empty());
    assert_eq!(with_logs.count(), 4);
    let path = "/v1/audit?namespace=shop&action=secret.set";
    let audit = cluster
        .node(0)
        .admin(Method::GET, path, None)
        .await
        .expect(200)
        .json();
    assert_eq!(audit["events"][0]["resource"], secret_name("shop"));
}

#[tokio::test(flavor = "multi_thread")]
async fn deleted_tenant_is_erased_from_every_file_of_every_node() {
    let options = Options {
        env: vec![
            ("ORAMA_ERASURE_DEADLINE".into(), "4s".into()),
            ("ORAMA_EGRESS_ALLOW".into(), "127.0.0.1/32".into()),
        ],
        ..Options::default()
    };
    let mut cluster = Cluster::start(3, options.several_data_groups()).await;
    let worker = cluster.add_worker().await;
    let (neighbour, file) = tenant_with(&cluster, "blog", NEIGHBOUR).await;
    let (shop, _) = tenant_with(&cluster, "shop", DELETED).await;
    for i in cluster.running() {
        let stores = if i == worker {
            &ON_WORKERS[..]
        } else {
            &ON_MEMBERS[..]
        };
        assert_stored(cluster.node(i).data_dir(), stores).await;
    }
    // The query makes all nodes flush their records.
    neighbour.logs("spread").await;
    let corrupt = cluster.node(0).data_dir().join("blobs/corrupt");
    let blob = ContentId::of(b"a module of the tenant");
    fs::write(corrupt.join(format!("{blob}.1")), DELETED).unwrap();

    cluster.make_leader(0, 0, 0).await;
    cluster.kill(2);
    // This invocation waits for a response until the erasure is over, and then writes its log.
    let server = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let input = json!({ "url": format!("http://{}", server.local_addr().unwrap()) });
    let late = tokio::spawn(async move { shop.invoke("spread", input.to_string()).await });
    let request = tokio::time::timeout(PATIENCE, server.accept())
        .await
        .unwrap();
    let delete = "/v1/admin/namespaces/shop";
    let deleted = cluster.node(0).admin(Method::DELETE, delete, None).await;
    deleted.expect(200);
    until(|| leftover_files(&cluster)).await;
    drop((request, server));
    late.await.unwrap();
    cluster.start_node(2).await;
    until(|| leftover_files(&cluster)).await;
    for i in cluster.running() {
        let erased = cluster.node(i).data_dir().join("erased");
        until(|| (!erased.exists()).then(|| format!("{} is missing", erased.display()))).await;
    }
    let overdue_node = |status: &ClusterStatus| {
        let mut nodes = status.nodes.iter().chain(&status.workers);
        let late = nodes.find(|node| !node.erasure_overdue.is_empty());
        late.map(|node| format!("{} is overdue", node.name))
    };
    cluster.wait_until(0, overdue_node).await;
    assert_intact(&cluster, &neighbour, &file).await;

    cluster.kill_all();
    (0..=worker).for_each(|i| cluster.spawn(i));
    for i in 0..=worker {
        cluster.await_ready(i).await;
    }
    assert_intact(&cluster, &neighbour, &file).await;
    until(|| leftover_files(&cluster)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn retries_of_an_erasure_take_no_further_snapshots_of_a_busy_neighbour() {
    const RETRY: &str = "cannot erase deleted data yet";
    let builder = Node::builder()
        .env("ORAMA_DATA_GROUPS", "1")
        .env("ORAMA_ERASURE_DEADLINE", "2s");
    let node = builder.allow_error("eras").start().await;
    let neighbour = Database::for_tenant(&node.tenant("blog").await);
    let shop = Database::for_tenant(&node.tenant("shop").await);
    let create = format!("CREATE TABLE notes AS SELECT '{NEIGHBOUR}' AS text");
    neighbour.exec(&create, vec![]).await.done();
    shop.exec("CREATE TABLE notes(text)", vec![]).await.done();
    let insert = "INSERT INTO notes VALUES (?)";
    shop.exec(insert, vec![json!(DELETED)]).await.done();
    // The last step of each pass fails to delete this.
    let obstacle = node.data_dir().join("snapshots/00000001-obstacle.damaged");
    fs::create_dir(&obstacle).unwrap();
    let delete = "/v1/admin/namespaces/shop";
    node.admin(Method::DELETE, delete, None).await.expect(200);
    let began = Instant::now();
    while node.log_tail().matches(RETRY).count() < 4 {
        assert!(began.elapsed() < PATIENCE, "{}", node.log_tail());
        neighbour.exec(insert, vec![json!("more")]).await.done();
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    let built = r#"orama_raft_snapshots_total{group="data-1",result="built"}"#;
    assert!(node.metric(built).await <= 3.0);
    fs::remove_dir(obstacle).unwrap();
    until(|| search(node.data_dir(), &[DELETED.to_owned()]).pop_first()).await;
}
