//! After the erasure deadline, no file of any node has a deleted tenant's data.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use orama_proto::ContentId;
use orama_proto::api::ClusterStatus;
use orama_tests::cluster::{Cluster, Options};
use orama_tests::{Deploy, Tenant, guests};
use reqwest::Method;
use serde_json::json;

const DELETED: &str = "marker_of_the_deleted_tenant";
const NEIGHBOUR: &str = "marker_of_the_neighbour";
/// Only ends a test that fails. The deadline is much shorter.
const LIMIT: Duration = Duration::from_secs(60);

/// Puts `MARKER` everywhere. The function creates the table, because DDL through the API leaves its name in the audit
/// log, which stays.
const FUNCTION: &str = r#"
import { cache, db, env, invokeAsync, publish, secret, storage } from "orama";

export default async (input) => {
  if (input.file) {
    const { text } = await db.first("SELECT text FROM table_MARKER");
    const file = new TextDecoder().decode(await storage.get(input.file));
    return [text, file, env("PLACE"), secret("TOKEN")];
  }
  console.log("log MARKER");
  await db.exec("CREATE TABLE IF NOT EXISTS table_MARKER(text TEXT)");
  await db.exec("INSERT INTO table_MARKER VALUES(?)", "row MARKER");
  await cache.set("key MARKER", "value MARKER");
  await publish("news", "message MARKER");
  await invokeAsync("spread", { event: "MARKER" });
  return { file: await storage.put("name MARKER", "file MARKER") };
};
"#;

/// A tenant with a marker in all of its data. Returns it with the content id of its file.
async fn tenant_with(cluster: &Cluster, name: &str, marker: &str) -> (Tenant, String) {
    let node = cluster.node(0);
    let tenant = node.tenant(name).await;
    tenant.set_secret("TOKEN", marker).await;
    let module = guests::script(&FUNCTION.replace("MARKER", marker));
    let function = Deploy::new("spread", &module).env("PLACE", marker);
    tenant.deploy(function).await;
    let topic = json!({ "topic": "news" });
    let trigger = tenant.json(Method::POST, "/v1/functions/spread/triggers", &topic);
    trigger.await.expect(201);
    // Its events stay queued.
    let pause = format!("/v1/admin/namespaces/{name}/pause");
    node.admin(Method::POST, &pause, None).await.expect(200);
    let mut file = String::new();
    for i in cluster.running() {
        let through = cluster.node(i).tenant_of(&tenant);
        let output = through.invoke("spread", "{}").await.output();
        let output: serde_json::Value = serde_json::from_slice(&output).unwrap();
        output["file"].as_str().unwrap().clone_into(&mut file);
    }
    (tenant, file)
}

/// The files at or below `path` that have the deleted tenant's marker, one per line.
fn search(path: &Path) -> String {
    let mut grep = Command::new("grep");
    // Its exit code is ignored, because the node may delete files meanwhile.
    let found = grep.args(["-rlaF", DELETED]).arg(path).output().unwrap();
    String::from_utf8(found.stdout).unwrap()
}

/// Waits until `missing` returns nothing.
async fn until(missing: impl Fn() -> Option<String>) {
    let began = Instant::now();
    while let Some(missing) = missing() {
        assert!(began.elapsed() < LIMIT, "{missing}");
        tokio::time::sleep(Duration::from_millis(500)).await;
    }
}

/// The files of running nodes that have the deleted tenant's marker.
fn remains(cluster: &Cluster) -> Option<String> {
    let nodes = cluster.running().into_iter();
    let found: String = nodes.map(|i| search(cluster.node(i).data_dir())).collect();
    (!found.is_empty()).then(|| format!("the marker is still in:\n{found}"))
}

async fn assert_intact(cluster: &Cluster, neighbour: &Tenant, file: &str) {
    let (row, content) = (format!("row {NEIGHBOUR}"), format!("file {NEIGHBOUR}"));
    let expected = json!([row, content, NEIGHBOUR, NEIGHBOUR]).to_string();
    for i in cluster.running() {
        let through = cluster.node(i).tenant_of(neighbour);
        let input = json!({ "file": file }).to_string();
        let output = through.invoke("spread", input).await.output();
        assert_eq!(String::from_utf8_lossy(&output), expected);
    }
    let through = cluster.node(0).tenant_of(neighbour);
    let records = through.logs("spread").await.invocations;
    let with_logs = records.iter().filter(|one| !one.wasm_logs.is_empty());
    assert_eq!(with_logs.count(), 4);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deleted_tenant_is_in_no_file_of_any_node() {
    let options = Options {
        env: vec![("ORAMA_ERASURE_DEADLINE".into(), "4s".into())],
        ..Options::default()
    };
    let mut cluster = Cluster::start(3, options).await;
    let worker = cluster.add_worker().await;
    let (neighbour, file) = tenant_with(&cluster, "blog", NEIGHBOUR).await;
    tenant_with(&cluster, "shop", DELETED).await;
    for i in cluster.running() {
        let stores: &[&str] = match i == worker {
            true => &["raft", "blobs", "compiled"],
            false => &[
                "raft",
                "blobs",
                "compiled",
                "databases",
                "files",
                "journal.redb",
            ],
        };
        for store in stores {
            let path = cluster.node(i).data_dir().join(store);
            let is_missing = || search(&path).is_empty();
            until(|| is_missing().then(|| format!("no marker in {}", path.display()))).await;
        }
    }
    // The query has all nodes write their records.
    neighbour.logs("spread").await;
    let corrupt = cluster.node(0).data_dir().join("blobs/corrupt");
    let blob = ContentId::of(b"a module of the tenant");
    fs::write(corrupt.join(format!("{blob}.1")), DELETED).unwrap();

    cluster.make_leader(0, 0, 0).await;
    cluster.kill(2);
    let delete = "/v1/admin/namespaces/shop";
    let deleted = cluster.node(0).admin(Method::DELETE, delete, None).await;
    deleted.expect(200);
    until(|| remains(&cluster)).await;
    cluster.start_node(2).await;
    until(|| remains(&cluster)).await;
    for i in cluster.running() {
        let erased = cluster.node(i).data_dir().join("erased");
        until(|| (!erased.exists()).then(|| format!("{} is missing", erased.display()))).await;
    }
    let none_is_overdue = |status: &ClusterStatus| {
        let mut nodes = status.nodes.iter().chain(&status.workers);
        let late = nodes.find(|node| !node.erasure_overdue.is_empty());
        late.map(|node| format!("{} is overdue", node.name))
    };
    cluster.wait_until(0, LIMIT, none_is_overdue).await;
    assert_intact(&cluster, &neighbour, &file).await;

    cluster.kill_all();
    (0..=worker).for_each(|i| cluster.begin(i));
    for i in 0..=worker {
        cluster.await_ready(i).await;
    }
    assert_intact(&cluster, &neighbour, &file).await;
    assert_eq!(remains(&cluster), None);
}
