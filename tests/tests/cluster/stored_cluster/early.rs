//! The archives in `stored/early/` need only what release 0.1.0 had: rows, a function and a secret. Each adds the modules,
//! backups or records in which its release differs.

use orama_tests::cluster::Cluster;
use orama_tests::{Acknowledged, Node, RecordedRequest, Tenant, Upstream, eventually};
use reqwest::Method;
use serde::Deserialize;
use serde_json::{Value, json};

use super::{Archive, MEMBERS, get, post, read_description, rows, served};

/// The further fields of `cluster.json`. Those that an archive does not need are empty.
#[derive(Deserialize)]
struct Stored {
    /// The random numbers of all rows, joined by commas.
    luck: String,
    /// The id of a stored file.
    file: String,
    /// The path of a signed URL for that file.
    url: String,
    /// The token of an end user.
    user: String,
}

/// A running cluster whose common data has been checked.
struct Opened {
    cluster: Cluster,
    shop: Tenant,
    stored: Stored,
    archive: Archive,
}

async fn open(release: &str) -> Opened {
    let archive = Archive::unpack(&format!("early/{release}"));
    // Users' tokens were valid for only a short time.
    archive.set_clock(60);
    let stored: Stored = read_description(&archive.dir);
    let cluster = archive.start_cluster().await;
    let client = |i| cluster.node(i).client("shop", &archive.stored.api_key);
    for shop in (0..MEMBERS).map(client) {
        check_notes_and_secret(&shop, &stored, 50).await;
    }
    cluster.replicas_equal(0, "shop", MEMBERS, false).await;
    let mut new = Acknowledged::create(cluster.node(2), "new").await;
    new.deploy("hello").await;
    new.connect(cluster.node(1));
    new.verify().await;
    Opened {
        shop: client(0),
        cluster,
        stored,
        archive,
    }
}

async fn check_notes_and_secret(shop: &Tenant, stored: &Stored, count: usize) {
    let notes = stored.luck.split(',').take(count);
    let notes = Value::from_iter(notes.map(|luck| json!({ "luck": luck })));
    let sql = "SELECT CAST(luck AS TEXT) AS luck FROM notes ORDER BY id";
    assert_eq!(rows(shop, sql).await, notes);
    let output = post(shop, "/v1/functions/record/invoke", json!("invoked")).await;
    assert_eq!(output, "stored secret");
}

impl Opened {
    /// Invokes the project template that the release has built with its SDK, on every member.
    async fn check_template(&self, language: &str) {
        let path = format!("/v1/functions/hello-{language}/invoke");
        for i in 0..MEMBERS {
            let shop = self.cluster.node(i).client_for(&self.shop);
            let output = post(&shop, &path, json!({"name": "Ada"})).await;
            assert!(output.to_string().contains("Hello, Ada"), "{output}");
        }
    }

    /// Checks the stored file in the cluster, and then the backup on a new node.
    async fn restore_backup(&self) -> Node {
        let (node, _) = self.archive.restore().await;
        let restored = node.client_for(&self.shop);
        check_notes_and_secret(&restored, &self.stored, 45).await;
        for shop in [&self.shop, &restored] {
            let file = get(shop, &format!("/v1/storage/get/{}", self.stored.file)).await;
            assert_eq!(file.text(), "stored file");
        }
        node
    }

    /// The statuses that the stored token and URL get.
    async fn statuses(&self, node: &Node) -> [u16; 2] {
        let user = node.client("shop", &self.stored.user);
        let file = node.anonymous(Method::GET, &self.stored.url, "").await;
        [user.get("/v1/auth/whoami").await.status, file.status]
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_go_module_of_0_1_0_runs() {
    open("0.1.0").await.check_template("go").await;
}

/// Release 0.2.3 left the former owner's device in the table.
#[tokio::test(flavor = "multi_thread")]
async fn a_rust_module_of_0_2_3_runs_and_a_phone_of_two_users_keeps_one() {
    let opened = open("0.2.3").await;
    opened.check_template("rust").await;
    let shop = &opened.shop;
    let ntfy = Upstream::start(|_: &RecordedRequest| (200, "{}".into())).await;
    let config = json!({ "ntfy_base_url": ntfy.url });
    served(async || shop.json(Method::PUT, "/v1/push/config", &config).await).await;
    let notify = async |user: &str| {
        post(
            shop,
            "/v1/push/send",
            json!({"user_id": user, "title": "t"}),
        )
        .await;
        Vec::from_iter(ntfy.take().into_iter().map(|request| request.line))
    };
    assert!(notify("ada").await.is_empty());
    assert_eq!(notify("bob").await, ["POST /phone"]);

    // The first registration after the upgrade creates the index, and removes the stale rows.
    let bob = opened.cluster.node(0).user(shop, "bob", json!({})).await;
    let watch = json!({"device_id": "watch", "provider": "ntfy", "token": "watch"});
    post(&bob, "/v1/push/devices", watch).await;
    let devices = get(&bob, "/v1/push/devices").await.json();
    let phone = &devices["devices"][0];
    assert_eq!(phone["device_id"], "handed-down", "{devices}");
    let path = format!("/v1/push/devices/{}", phone["id"].as_str().unwrap());
    served(async || bob.call(Method::DELETE, &path, "").await).await;
    assert!(notify("ada").await.is_empty());
}

/// Release 0.2.9 stored each script with a copy of its engine.
#[tokio::test(flavor = "multi_thread")]
async fn a_script_of_0_2_9_runs_and_its_backup_restores() {
    let opened = open("0.2.9").await;
    opened.check_template("js").await;
    opened.restore_backup().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_sleeping_run_of_0_2_14_continues() {
    let opened = open("0.2.14").await;
    let shop = &opened.shop;
    let signal = async || {
        shop.call(Method::POST, "/v1/runs/stored/signals/go", "true")
            .await
    };
    eventually(async || match signal().await {
        reply if reply.status < 300 => Ok(()),
        reply => Err(format!("{reply:?}")),
    })
    .await;
    eventually(async || match get(shop, "/v1/runs/stored").await.json() {
        details if details["output"] == 60 => Ok(()),
        details => Err(details["run"].to_string()),
    })
    .await;
    let repeated = "SELECT count(*) AS count FROM effects WHERE step LIKE 'before%'";
    assert_eq!(rows(shop, repeated).await, json!([{"count": 20}]));
}

/// Tokens and URLs of release 0.2.14 name no key, and its backups contain the token key.
#[tokio::test(flavor = "multi_thread")]
async fn credentials_of_0_2_14_retire_with_their_keys() {
    let opened = open("0.2.14").await;
    let restored = opened.restore_backup().await;
    assert_eq!(opened.statuses(&restored).await, [401, 200]);

    let operator = opened.cluster.operator(0);
    for (arguments, expected) in [(&[][..], [200, 200]), (&["--retire-now"], [401, 403])] {
        let command = [&["key", "rotate-signing"], arguments].concat();
        operator.ok(&command).await;
        for i in 0..MEMBERS {
            assert_eq!(opened.statuses(opened.cluster.node(i)).await, expected);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn go_and_rust_modules_of_0_3_15_run() {
    let opened = open("0.3.15").await;
    opened.check_template("go").await;
    opened.check_template("rust").await;
}
