//! The current binary opens three data directories that an older release wrote.
//!
//! They hold snapshots and later log entries. `n1` and `n2` were killed, and `n3` had shut down before the last writes.

mod early;
mod release_0_3_12;
mod release_0_3_15;
mod release_0_3_23;
mod release_0_3_3;

use std::fs;
use std::process::Command;
use std::time::{SystemTime, UNIX_EPOCH};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use orama_tests::clock::Clock;
use orama_tests::cluster::{Cluster, Convergence, Options};
use orama_tests::{Acknowledged, Node, Orama, Reply, Tenant, eventually};
use reqwest::Method;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use tempfile::TempDir;

const STORED: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/stored");
const MEMBERS: usize = 3;

/// The archive's `cluster.json`.
#[derive(Deserialize)]
struct Stored {
    /// In seconds since 1970.
    written_at: i64,
    master_key: String,
    /// The key of the namespace `shop`.
    api_key: String,
}

/// The further fields of every archive that `scripts/write-stored-cluster` made.
#[derive(Deserialize)]
struct StoredShop {
    /// The id of a stored file.
    file: String,
    /// The id of an invocation that is delayed by an hour.
    due_soon: String,
    /// The id of an invocation that is delayed by 30 days.
    due_later: String,
}

/// An unpacked copy of an archive.
struct Archive {
    dir: TempDir,
    stored: Stored,
    /// Starts two hours after the archive was written.
    clock: Clock,
}

impl Archive {
    fn unpack(release: &str) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let mut tar = Command::new("tar");
        tar.args(["-xzf", &format!("{STORED}/{release}.tar.gz")]);
        let output = tar.current_dir(&dir).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        let stored: Stored = read_description(&dir);
        let clock = Clock::default();
        let archive = Self { dir, stored, clock };
        archive.set_clock(2 * 3600);
        archive
    }

    /// Sets the clock to so many seconds after the archive was written, so that nothing expires as the archive ages.
    fn set_clock(&self, seconds: i64) {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap();
        let now = i64::try_from(now.as_secs()).unwrap();
        self.clock.set_ahead(self.stored.written_at + seconds - now);
    }

    async fn start_cluster(&self) -> Cluster {
        // The stored addresses of the members resolve to nothing, so they find each other through `--join`.
        let mut cluster = Cluster::prepared(MEMBERS, Options::default());
        for i in 0..MEMBERS {
            let data_dir = self.dir.path().join(cluster.name(i));
            fs::rename(data_dir, cluster.node(i).data_dir()).unwrap();
            cluster.node_mut(i).reconfigure(|builder| {
                let builder = builder
                    .env("ORAMA_MASTER_KEY", &self.stored.master_key)
                    .env("ORAMA_EGRESS_ALLOW", "127.0.0.1");
                self.clock.install(builder.several_data_groups())
            });
        }
        cluster.start_all().await;
        let upgraded = cluster.wait_until(0, |status| {
            let mut nodes = status.nodes.iter();
            let older = nodes.find(|node| node.version != env!("CARGO_PKG_VERSION"))?;
            Some(format!("{} is recorded as {}", older.name, older.version))
        });
        upgraded.await;
        let all = Convergence {
            members: MEMBERS,
            voters: MEMBERS,
        };
        cluster.converged(all).await;
        cluster
    }

    /// Verifies the archive's backup, and restores it to a new node. Also returns that node's operator.
    async fn restore(&self) -> (Node, Orama) {
        let description: Value = read_description(&self.dir);
        let backup_key = description["backup_key"].as_str().unwrap();
        let node = self.clock.install(Node::builder()).start().await;
        let mut operator = Orama::new()
            .env("ORAMA_API_URL", node.url())
            .env("ORAMA_ADMIN_TOKEN", node.admin_token())
            .env("ORAMA_BACKUP_KEY", backup_key);
        for (name, value) in self.clock.env() {
            operator = operator.env(&name, value);
        }
        let backup = self.dir.path().join("backup").display().to_string();
        operator.ok(&["backup", "verify", &backup]).await;
        operator.ok(&["restore", &backup]).await;
        (node, operator)
    }
}

fn read_description<T: DeserializeOwned>(dir: &TempDir) -> T {
    let text = fs::read(dir.path().join("cluster.json")).unwrap();
    serde_json::from_slice(&text).unwrap()
}

/// Repeats a request while it gets 503 or 504, because leaders move after a start. It must then succeed.
async fn served(request: impl AsyncFn() -> Reply) -> Reply {
    let reply = eventually(async || match request().await {
        reply if matches!(reply.status, 503 | 504) => Err(format!("{reply:?}")),
        reply => Ok(reply),
    });
    reply.await.expect(200)
}

async fn get(shop: &Tenant, path: &str) -> Reply {
    served(async || shop.get(path).await).await
}

async fn post(shop: &Tenant, path: &str, body: Value) -> Value {
    let reply = served(async || shop.json(Method::POST, path, &body).await);
    reply.await.json()
}

async fn rows(shop: &Tenant, sql: &str) -> Value {
    post(shop, "/v1/rqlite/query", json!({ "sql": sql })).await["items"].take()
}

/// Waits until the function `record` has received exactly these inputs and messages, in any order.
async fn await_inputs(shop: &Tenant, expected: &[&str]) {
    let sql = "SELECT DISTINCT coalesce(input ->> '$.data', input ->> '$') AS input FROM inputs ORDER BY 1";
    let mut expected = expected.to_vec();
    expected.sort_unstable();
    let expected = Value::from_iter(expected.iter().map(|input| json!({ "input": input })));
    eventually(async || match rows(shop, sql).await {
        inputs if inputs == expected => Ok(()),
        inputs => Err(format!("{inputs} is not {expected}")),
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_stored_by_0_2_18_keeps_its_data_and_accepts_writes() {
    let archive = Archive::unpack("0.2.18");
    let cluster = archive.start_cluster().await;
    check_shop(&cluster, &archive).await;
}

/// Checks the data that every archive has, and adds more.
async fn check_shop(cluster: &Cluster, archive: &Archive) {
    let stored: StoredShop = read_description(&archive.dir);
    let notes = (1..=50).map(|id| json!({"id": id, "text": format!("note {id}")}));
    let notes = Value::from_iter(notes);
    let client = |i| cluster.node(i).client("shop", &archive.stored.api_key);
    for shop in (0..MEMBERS).map(client) {
        assert_eq!(rows(&shop, "SELECT * FROM notes ORDER BY id").await, notes);
        let file = get(&shop, &format!("/v1/storage/get/{}", stored.file)).await;
        assert_eq!(file.text(), "stored file");
    }
    let shop = client(0);
    let logs = get(&shop, "/v1/functions/record/logs").await.json();
    assert_eq!(logs["count"], 1, "{logs}");
    assert_eq!(logs["invocations"][0]["status"], "success", "{logs}");

    // The function is disabled. A message waits for it, and so does the invocation that has become due.
    let mut inputs = vec!["before the upgrade"];
    await_inputs(&shop, &inputs).await;
    post(&shop, "/v1/functions/record/enable", json!({})).await;
    inputs.extend(["queued", "delayed by 1h"]);
    await_inputs(&shop, &inputs).await;
    for (id, status) in [
        (&stored.due_soon, "success"),
        (&stored.due_later, "scheduled"),
    ] {
        eventually(async || {
            let state = get(&shop, &format!("/v1/invocations/{id}")).await.json();
            let has_status = state["status"] == status;
            has_status.then_some(()).ok_or_else(|| state.to_string())
        })
        .await;
    }

    // The stored function, secret and trigger serve new requests.
    for shop in (0..MEMBERS).map(client) {
        let output = post(&shop, "/v1/functions/record/invoke", json!("invoked")).await;
        assert_eq!(output, "stored secret");
    }
    let message = json!({"topic": "orders", "data_base64": STANDARD.encode("published")});
    post(&shop, "/v1/pubsub/publish", message).await;
    inputs.extend(["invoked", "published"]);
    await_inputs(&shop, &inputs).await;
    cluster.replicas_equal(0, "shop", MEMBERS, false).await;

    let mut new = Acknowledged::create(cluster.node(2), "new").await;
    new.deploy("hello").await;
    new.upload().await;
    new.connect(cluster.node(1));
    new.verify().await;
}
