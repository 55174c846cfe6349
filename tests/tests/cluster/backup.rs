//! Backups and disaster recovery, including the restore of a backup that was taken under load.

mod bucket;
mod copy;
mod credentials;
mod damaged;
mod damaged_pages;
mod directory;
mod forget;
mod generated;
mod large_metadata;
mod mock_s3;
mod real_buckets;
mod releases;
mod retention;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::time::Duration;

use orama_tests::cluster::{Cluster, Options};
use orama_tests::s3::{BUCKET, S3};
use orama_tests::sql::Database;
use orama_tests::{Deploy, Node, Orama, Tenant, guests};
use parking_lot::Mutex;
use reqwest::Method;
use reqwest::multipart::{Form, Part};
use serde_json::{Value, json};

const KEY: &str = "BwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwc=";
/// The exit code of a partial success.
const PARTIAL: i32 = 9;
const NUMBERS: &str = "SELECT n FROM notes ORDER BY n";

fn operator(node: &Node) -> Orama {
    Orama::new()
        .env("ORAMA_API_URL", node.url())
        .env("ORAMA_ADMIN_TOKEN", node.admin_token())
        .env("ORAMA_BACKUP_KEY", KEY)
}

/// Clients that insert numbers through every node.
struct Load {
    acknowledged: Arc<Mutex<BTreeSet<i64>>>,
    stop: Arc<AtomicBool>,
    clients: Vec<tokio::task::JoinHandle<()>>,
}

impl Load {
    fn start(databases: Vec<Database>) -> Self {
        let next = Arc::new(AtomicI64::new(0));
        let stop = Arc::new(AtomicBool::new(false));
        let acknowledged = Arc::<Mutex<BTreeSet<i64>>>::default();
        let clients = databases.into_iter().map(|database| {
            let next = next.clone();
            let stop = stop.clone();
            let acknowledged = acknowledged.clone();
            tokio::spawn(async move {
                while !stop.load(Ordering::Relaxed) {
                    let n = next.fetch_add(1, Ordering::Relaxed);
                    let text = "x".repeat(200);
                    let insert = "INSERT INTO notes(n, text) VALUES(?, ?)";
                    if database
                        .exec(insert, vec![json!(n), json!(text)])
                        .await
                        .is_done()
                    {
                        acknowledged.lock().insert(n);
                    }
                    tokio::time::sleep(Duration::from_millis(orama_tests::size(30, 0))).await;
                }
            })
        });
        Self {
            clients: clients.collect(),
            acknowledged,
            stop,
        }
    }

    fn acknowledged(&self) -> BTreeSet<i64> {
        self.acknowledged.lock().clone()
    }

    async fn finish(self) -> BTreeSet<i64> {
        self.stop.store(true, Ordering::Relaxed);
        for client in self.clients {
            client.await.unwrap();
        }
        Arc::try_unwrap(self.acknowledged).unwrap().into_inner()
    }
}

async fn upload(tenant: &Tenant, name: &str, bytes: Vec<u8>) -> String {
    let part = Part::bytes(bytes).file_name(name.to_owned());
    let request = tenant.request(Method::POST, "/v1/storage/upload");
    let response = request
        .multipart(Form::new().part("file", part))
        .send()
        .await
        .unwrap();
    let stored: Value = response.json().await.unwrap();
    stored["cid"].as_str().unwrap().to_owned()
}

async fn numbers(tenant: &Tenant) -> BTreeSet<i64> {
    let rows = Database::for_tenant(tenant)
        .query(NUMBERS, Vec::new())
        .await
        .done();
    rows.iter().map(|row| row["n"].as_i64().unwrap()).collect()
}

async fn state(node: &Node, namespace: &str) -> Value {
    let list = node
        .admin(Method::GET, "/v1/admin/namespaces", None)
        .await
        .expect(200)
        .json();
    let mut namespaces = list["namespaces"].as_array().unwrap().iter();
    namespaces.find(|item| item["name"] == namespace).unwrap()["state"].clone()
}

fn chunk_files(backup: &Path) -> Vec<PathBuf> {
    let groups = std::fs::read_dir(backup.join("pieces")).unwrap();
    let files = groups.flat_map(|group| std::fs::read_dir(group.unwrap().path()).unwrap());
    files.map(|file| file.unwrap().path()).collect()
}

/// A function's output, without the request id.
async fn output_of(tenant: &Tenant, function: &str, input: &str) -> Vec<u8> {
    let response = tenant.invoke(function, input).await.expect(200).json();
    response["output"].to_string().into_bytes()
}

/// The responses that must be the same before the backup and after the restore.
async fn observable_state(tenant: &Tenant, picture: &str) -> Vec<Vec<u8>> {
    let mut responses = Vec::new();
    for path in [
        "/v1/functions".to_owned(),
        "/v1/functions/greet/versions".to_owned(),
        "/v1/functions/greet/triggers".to_owned(),
        "/v1/functions/secrets".to_owned(),
        format!("/v1/storage/get/{picture}"),
    ] {
        responses.push(tenant.get(&path).await.expect(200).body);
    }
    for (function, input) in [("greet", ""), ("greet@1", ""), ("reader", "TOKEN")] {
        responses.push(output_of(tenant, function, input).await);
    }
    responses
}

#[tokio::test(flavor = "multi_thread")]
async fn backup_taken_under_load_restores_a_lost_cluster() {
    let home = tempfile::tempdir().unwrap();
    let backup = home.path().join("backup");
    let dir = backup.to_str().unwrap();
    let cluster = Cluster::start(3, Options::default().several_data_groups()).await;
    let node = cluster.node(0);

    let shop = node.tenant("shop").await;
    for text in ["one", "two", "three"] {
        shop.deploy(Deploy::new("greet", &guests::constant(text)).memory(32))
            .await;
    }
    let deleted = shop.call(Method::DELETE, "/v1/functions/greet@2", "").await;
    deleted.expect(200);
    let reader = guests::secret_reader(&["malloc"]);
    shop.deploy(Deploy::new("reader", &reader).env("COLOUR", "red"))
        .await;
    shop.set_secret("TOKEN", "the shop's secret").await;
    let schedule = json!({ "cron_expression": "0 0 1 1 *" });
    let path = "/v1/functions/greet/triggers";
    shop.json(Method::POST, path, &schedule).await.expect(201);
    let picture: Vec<u8> = (0u32..2_000_000).flat_map(u32::to_le_bytes).collect();
    let picture = upload(&shop, "picture.raw", picture).await;

    // These events are still queued when the cluster is lost.
    let post = node.tenant("post").await;
    post.deploy(Deploy::new("carry", &guests::constant("carried")))
        .await;
    let topic = json!({ "topic": "letters" });
    let path = "/v1/functions/carry/triggers";
    post.json(Method::POST, path, &topic).await.expect(201);
    let orama = operator(node);
    orama.ok(&["namespace", "pause", "post"]).await;
    for _ in 0..3 {
        let message = json!({ "topic": "letters", "data_base64": "aGVsbG8=" });
        post.json(Method::POST, "/v1/pubsub/publish", &message)
            .await
            .expect(200);
    }

    let create = "CREATE TABLE notes(n INTEGER PRIMARY KEY, text TEXT)";
    Database::for_tenant(&shop)
        .exec(create, Vec::new())
        .await
        .done();
    let databases = (0..3).map(|i| Database::for_tenant(&cluster.node(i).client_for(&shop)));
    let load = Load::start(databases.collect());
    while load.acknowledged().len() < orama_tests::size(100, 500) {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }

    let first = orama.json(&["backup", dir]).await;
    assert_eq!(first["namespaces"], 2, "{first}");
    let before = load.acknowledged();
    let second = orama.json(&["backup", dir]).await;
    let after = load.finish().await;
    // The second backup does not read the files and modules again.
    let bytes = |backup: &Value, field: &str| backup[field].as_u64().unwrap();
    assert!(bytes(&first, "bytes_written") > 8_000_000, "{first}");
    assert!(bytes(&second, "bytes_read") < 4_000_000, "{second}");
    orama.ok(&["backup", "verify", dir]).await;
    let expected = observable_state(&shop, &picture).await;
    drop(cluster);

    let node = Node::builder().several_data_groups().start().await;
    let orama = operator(&node);
    let restored = orama.json(&["restore", dir]).await;
    assert_eq!(restored["restored"], json!(["post", "shop"]));
    // The cluster was empty, so the old keys are valid.
    assert_eq!(restored["api_keys"], json!({}));
    let shop = node.client_for(&shop);
    let post = node.client_for(&post);
    for (found, expected) in observable_state(&shop, &picture)
        .await
        .iter()
        .zip(&expected)
    {
        let text =
            |bytes: &[u8]| String::from_utf8_lossy(&bytes[..bytes.len().min(2_000)]).into_owned();
        assert!(
            found == expected,
            "{}\nbefore: {}",
            text(found),
            text(expected)
        );
    }
    let found = numbers(&shop).await;
    assert!(
        found.is_superset(&before),
        "{} of {}",
        found.len(),
        before.len()
    );
    // The backup may include one unacknowledged write of each client.
    assert!(found.len() <= after.len() + 3);

    assert_eq!(state(&node, "post").await, "paused");
    assert!(post.logs("carry").await.invocations.is_empty());
    orama.ok(&["namespace", "resume", "post"]).await;
    while post.logs("carry").await.invocations.len() < 3 {
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    assert_eq!(state(&node, "post").await, "active");
    let next = shop
        .deploy(Deploy::new("greet", &guests::constant("four")))
        .await;
    assert_eq!(next.version, 4);

    // A restore never overwrites a namespace, but can create a copy under another name.
    let again = orama.json(&["restore", dir]).await;
    assert_eq!(again["restored"], json!([]));
    let restore_shop = ["restore", dir, "--namespace", "shop"];
    let rejected = orama.run(&restore_shop).await.expect_code(1);
    assert!(rejected.stderr.contains("--as"), "{rejected:?}");
    let copy = orama
        .json(&[&restore_shop[..], &["--as", "copy"]].concat())
        .await;
    let key = copy["api_keys"]["copy"].as_str().unwrap();
    let mut copy = shop.with_credential(key);
    copy.namespace = "copy".into();
    assert_eq!(numbers(&copy).await, found);
    let secret = output_of(&copy, "reader", "TOKEN").await;
    assert_eq!(secret, output_of(&shop, "reader", "TOKEN").await);
}

#[tokio::test(flavor = "multi_thread")]
async fn verify_names_a_chunk_with_a_flipped_bit() {
    let home = tempfile::tempdir().unwrap();
    let backup = home.path().join("backup");
    let dir = backup.to_str().unwrap();
    let node = Node::start().await;
    let orama = operator(&node);
    let tenant = node.tenant("shop").await;
    tenant
        .deploy(Deploy::new("greet", &guests::constant("hello")))
        .await;
    orama.ok(&["backup", dir]).await;
    let files = chunk_files(&backup);
    assert!(files.len() >= 3, "{files:?}");
    let mut platform_chunks = 0;
    for file in &files {
        let original = std::fs::read(file).unwrap();
        let mut corrupt = original.clone();
        let middle = corrupt.len() / 2;
        corrupt[middle] ^= 1;
        std::fs::write(file, corrupt).unwrap();
        let output = orama.run(&["backup", "verify", dir]).await.expect_code(1);
        let name = file.file_name().unwrap().to_str().unwrap();
        assert!(output.stderr.contains(name), "{output:?}");
        if !output.stderr.contains("shop") {
            assert!(
                output.stderr.contains("usage and the audit log"),
                "{output:?}"
            );
            platform_chunks += 1;
        }
        std::fs::write(file, original).unwrap();
    }
    assert_eq!(platform_chunks, 1);
    orama.ok(&["backup", "verify", dir]).await;

    // The next backup replaces missing chunks.
    files
        .iter()
        .for_each(|file| std::fs::remove_file(file).unwrap());
    orama.ok(&["backup", dir]).await;
    orama.ok(&["backup", "prune", dir, "--keep", "1"]).await;
    orama.ok(&["backup", "verify", dir]).await;
    assert_eq!(
        orama.json(&["backup", "list", dir]).await["backups"]
            .as_array()
            .unwrap()
            .len(),
        1
    );

    let with_other_key = operator(&node).env("ORAMA_BACKUP_KEY", KEY.replace("Bw", "Cw"));
    let rejected = with_other_key.run(&["backup", dir]).await.expect_code(1);
    assert!(rejected.stderr.contains("a different key"), "{rejected:?}");
    drop(node);

    // A backup can be restored to a cluster of a different size. Every node accepts the old API key.
    let cluster = Cluster::start(3, Options::default().several_data_groups()).await;
    let orama = operator(cluster.node(1));
    orama.ok(&["restore", dir]).await;
    for i in 0..cluster.len() {
        let tenant = cluster.node(i).client_for(&tenant);
        assert_eq!(output_of(&tenant, "greet", "").await, b"\"hello\"");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn backup_and_restore_work_with_an_s3_bucket() {
    let Some(s3) = S3::start().await else {
        return;
    };
    let location = format!("s3://{BUCKET}/orama/nightly");
    let node = Node::start().await;
    let tenant = node.tenant("shop").await;
    tenant
        .deploy(Deploy::new("greet", &guests::constant("hello")))
        .await;
    let picture: Vec<u8> = (0u32..1_500_000).flat_map(u32::to_le_bytes).collect();
    let picture = upload(&tenant, "picture.raw", picture).await;
    let path = format!("/v1/storage/get/{picture}");
    let expected = tenant.get(&path).await.expect(200).body;
    let orama = s3.for_cli(operator(&node));
    orama.ok(&["backup", &location]).await;
    let second = orama.json(&["backup", &location]).await;
    assert!(
        second["bytes_written"].as_u64().unwrap() < 100_000,
        "{second}"
    );
    orama
        .ok(&["backup", "prune", &location, "--keep", "1"])
        .await;
    let verified = orama.json(&["backup", "verify", &location]).await;
    assert_eq!(verified["backups"], 1, "{verified}");
    drop(node);

    let node = Node::start().await;
    let orama = s3.for_cli(operator(&node));
    orama.ok(&["restore", &location]).await;
    let tenant = node.client_for(&tenant);
    assert!(tenant.get(&path).await.expect(200).body == expected);
    assert_eq!(output_of(&tenant, "greet", "").await, b"\"hello\"");

    let wrong_credentials = orama.env("AWS_SECRET_ACCESS_KEY", "wrong");
    let rejected = wrong_credentials
        .run(&["backup", "list", &location])
        .await
        .expect_code(1);
    assert!(rejected.stderr.contains(&location), "{rejected:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn interrupted_backup_and_restore_can_be_rerun() {
    let home = tempfile::tempdir().unwrap();
    let backup = home.path().join("backup");
    let dir = backup.to_str().unwrap();
    let node = Node::start().await;
    let orama = operator(&node);
    let tenant = node.tenant("shop").await;
    let create = "CREATE TABLE notes(n INTEGER PRIMARY KEY)";
    Database::for_tenant(&tenant)
        .exec(create, Vec::new())
        .await
        .done();
    let picture: Vec<u8> = (0u32..5_000_000).flat_map(u32::to_le_bytes).collect();
    upload(&tenant, "picture.raw", picture).await;

    let mut command = orama
        .command(home.path(), &["backup", dir])
        .spawn()
        .unwrap();
    while !backup.join("pieces").exists() || chunk_files(&backup).is_empty() {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    command.kill().await.unwrap();
    let is_complete = |file: &PathBuf| file.extension().is_none();
    let complete_chunks: Vec<PathBuf> = chunk_files(&backup)
        .into_iter()
        .filter(is_complete)
        .collect();
    let modified_at = |file: &PathBuf| std::fs::metadata(file).unwrap().modified().unwrap();
    let times: Vec<_> = complete_chunks.iter().map(modified_at).collect();
    orama.ok(&["backup", dir]).await;
    assert_eq!(
        complete_chunks.iter().map(modified_at).collect::<Vec<_>>(),
        times
    );
    orama.ok(&["backup", "verify", dir]).await;

    // Without a temporary directory, the restore fails after it has created the namespace.
    let copy = ["restore", dir, "--namespace", "shop", "--as", "copy"];
    let without_tmpdir = operator(&node).env("TMPDIR", "/nowhere");
    let failed = without_tmpdir.run(&copy).await.expect_code(1);
    assert!(
        failed.stderr.contains("run the command again"),
        "{failed:?}"
    );
    assert_eq!(state(&node, "copy").await, "restoring");
    let rejected = orama.run(&["namespace", "resume", "copy"]).await;
    assert!(rejected.expect_code(1).stderr.contains("orama restore"));
    // An incomplete namespace must not count as backed up.
    let partial = orama.run(&["backup", dir]).await.expect_code(PARTIAL);
    assert!(partial.stderr.contains("being restored"), "{partial:?}");
    assert!(partial.stdout.contains("of 1 namespace"), "{partial:?}");
    orama.ok(&copy).await;
    assert_eq!(state(&node, "copy").await, "paused");
}

#[tokio::test(flavor = "multi_thread")]
async fn backup_age_metric_counts_only_full_backups() {
    const AGE: &str = "orama_backup_age_seconds";
    let node = Node::start().await;
    node.tenant("shop").await;
    let orama = operator(&node);
    let dir = tempfile::tempdir().unwrap();
    let location = dir.path().to_str().unwrap();
    orama.ok(&["backup", location, "--namespace", "shop"]).await;
    assert_eq!(node.metric(AGE).await, -1.0);
    let began = std::time::Instant::now();
    orama.ok(&["backup", location]).await;
    let age = node.metric(AGE).await;
    assert!(
        (0.0..=began.elapsed().as_secs_f64() + 1.0).contains(&age),
        "{age}"
    );
}
