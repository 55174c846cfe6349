//! Stores rows, functions, static assets and files in a namespace, remembers what was acknowledged, and verifies it.
//!
//! Requests are repeated until they are acknowledged, so that an unknown outcome leaves no doubt about the model.

use std::collections::{BTreeMap, BTreeSet};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use orama_proto::api::DeployResponse;
use orama_proto::function::FunctionInfo;
use orama_proto::{Timestamp, asset_archive};
use reqwest::Method;
use serde_json::{Value, json};

use crate::client::try_send;
use crate::{Deploy, Node, Reply, Tenant, eventually, guests};

/// A namespace, and everything that it must still have.
pub struct Acknowledged {
    /// The client for all requests.
    pub client: Tenant,
    /// Makes every row, module, asset and file different.
    serial: u64,
    rows: BTreeSet<u64>,
    /// The states that a restore may return to, oldest first.
    past: Vec<(Timestamp, BTreeSet<u64>)>,
    /// What each version returns and has as its asset, by `NAME@VERSION`.
    versions: BTreeMap<String, String>,
    /// The content of each file, by its id.
    files: BTreeMap<String, String>,
}

impl Acknowledged {
    /// Creates a namespace with one row.
    pub async fn create(node: &Node, namespace: &str) -> Self {
        let mut created = Self {
            client: node.tenant(namespace).await,
            serial: 0,
            rows: BTreeSet::new(),
            past: Vec::new(),
            versions: BTreeMap::new(),
            files: BTreeMap::new(),
        };
        let table = "CREATE TABLE IF NOT EXISTS notes(id INTEGER PRIMARY KEY)";
        created.exec(table).await;
        created.write().await;
        created
    }

    /// Sends all further requests to this node.
    pub fn connect(&mut self, node: &Node) {
        self.client = node.client_for(&self.client);
    }

    /// Inserts a row.
    pub async fn write(&mut self) {
        self.serial += 1;
        let insert = format!("INSERT OR IGNORE INTO notes VALUES ({})", self.serial);
        self.exec(&insert).await;
        self.rows.insert(self.serial);
        self.remember_state();
    }

    /// Deploys a new version with a module and a static asset of its own.
    pub async fn deploy(&mut self, name: &str) -> FunctionInfo {
        let text = self.unique_text();
        let assets = BTreeMap::from([("asset.txt".to_owned(), text.clone().into_bytes())]);
        let assets = asset_archive::pack(&assets).expect("an archive");
        let assets = String::from_utf8(assets).expect("an archive of text");
        let module = guests::constant(&json!(text).to_string());
        let deploy = Deploy::new(name, &module).field("pages", assets);
        let attempt = async || self.client.deploy_if_alive(deploy.clone()).await;
        let reply = served("a deploy", attempt).await.expect(201);
        let function = reply.parse::<DeployResponse>().function;
        let version = format!("{name}@{}", function.version);
        self.versions.insert(version, text);
        function
    }

    /// Uploads a file, and returns its id.
    pub async fn upload(&mut self) -> String {
        let text = self.unique_text();
        let body = json!({ "data": STANDARD.encode(&text) });
        let stored = self
            .post("/v1/storage/upload", &body)
            .await
            .expect(200)
            .json();
        let cid = stored["cid"].as_str().expect("the file's id").to_owned();
        self.files.insert(cid.clone(), text);
        cid
    }

    /// Inserts a row, and undoes that with a point-in-time restore.
    pub async fn restore(&mut self) {
        self.write().await;
        let (at, rows) = self.past[self.past.len() - 2].clone();
        let body = json!({ "at": at, "tables": ["notes"] });
        let restored = self.post("/v1/rqlite/history/restore", &body).await;
        restored.expect(200);
        self.rows = rows;
        self.remember_state();
    }

    /// Tries once to restore the state of `changes` changes ago, or else the oldest known state. Returns the response,
    /// which may be an error: a replica that was rebuilt has no history.
    pub async fn try_restore(&mut self, changes: usize) -> Reply {
        let (at, rows) = self.past[self.past.len().saturating_sub(changes + 1)].clone();
        let body = json!({ "at": at, "tables": ["notes"] });
        let path = "/v1/rqlite/history/restore";
        let reply = self.client.json(Method::POST, path, &body).await;
        let is_restored = match reply.status {
            200 => true,
            400..500 => false,
            _ => {
                // Once a later write has committed, the restore has either committed or never will.
                self.exec("DELETE FROM notes WHERE id < 0").await;
                self.read_rows().await == rows
            }
        };
        if is_restored {
            self.rows = rows;
        }
        self.verify_rows().await;
        self.remember_state();
        reply
    }

    /// Scrubs the database, which erases its history.
    pub async fn scrub(&mut self) {
        let attempt = async || {
            let request = self.client.request(Method::POST, "/v1/rqlite/scrub");
            try_send(request).await.ok()
        };
        served("a scrub", attempt).await.expect(200);
        self.past.clear();
        self.remember_state();
    }

    /// Asserts that a write succeeds, and that every row, function version, static asset and file is there.
    pub async fn verify(&mut self) {
        self.write().await;
        self.verify_rows().await;
        let namespace = &self.client.namespace;
        for (version, text) in &self.versions {
            let path = format!("/v1/functions/{version}/invoke");
            let output = self.post(&path, &json!({})).await.expect(200);
            assert_eq!(output.json(), *text, "the output of {version}");
            let path = format!("/v1/invoke/{namespace}/{version}/asset.txt");
            assert_eq!(self.get(&path).await.expect(200).text(), text, "{path}");
        }
        for (cid, text) in &self.files {
            let path = format!("/v1/storage/get/{cid}");
            assert_eq!(self.get(&path).await.expect(200).text(), text, "{path}");
        }
    }

    async fn verify_rows(&self) {
        let namespace = &self.client.namespace;
        assert_eq!(self.read_rows().await, self.rows, "the rows of {namespace}");
    }

    async fn read_rows(&self) -> BTreeSet<u64> {
        let query = json!({ "sql": "SELECT id FROM notes", "level": "linearizable" });
        let reply = self.post("/v1/rqlite/query", &query).await;
        let body = reply.expect(200).json();
        let rows = body["items"].as_array().expect("rows").iter();
        rows.map(|row| row["id"].as_u64().expect("an id")).collect()
    }

    /// This works because the test and its nodes share a clock.
    fn remember_state(&mut self) {
        self.past.push((Timestamp::now(), self.rows.clone()));
    }

    fn unique_text(&mut self) -> String {
        self.serial += 1;
        format!("{} {}", self.client.namespace, self.serial)
    }

    async fn exec(&self, sql: &str) {
        let body = json!({ "sql": sql });
        self.post("/v1/rqlite/exec", &body).await.expect(200);
    }

    async fn post(&self, path: &str, body: &Value) -> Reply {
        let attempt = async || {
            let request = self.client.request(Method::POST, path);
            try_send(request.json(body)).await.ok()
        };
        served(path, attempt).await
    }

    async fn get(&self, path: &str) -> Reply {
        let attempt = async || try_send(self.client.request(Method::GET, path)).await.ok();
        served(path, attempt).await
    }
}

/// Repeats a request while it gets no response, 503 or 504, as during a failover.
async fn served(what: &str, attempt: impl AsyncFn() -> Option<Reply>) -> Reply {
    eventually(async || match attempt().await {
        Some(reply) if !matches!(reply.status, 503 | 504) => Ok(reply),
        failed => Err(format!("{what} is not served: {failed:?}")),
    })
    .await
}
