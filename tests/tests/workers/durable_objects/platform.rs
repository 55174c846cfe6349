//! Objects as a part of the platform, on one node: faults, limits, restarts, backups and erasure.

mod alarms;
mod archives;
mod background;
mod backups;
mod commit_with;
mod crashes;
mod engine;
mod faults;
mod lifecycle;
mod limits;
mod storage_size;
mod turns;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use orama_tests::sql::Database;
use orama_tests::{Node, Orama, Tenant, eventually, orama_binary};
use reqwest::Method;
use serde_json::{Value, json};

use crate::projects::write;

const GUEST: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/guests/workers/durable-objects-platform"
);
const CLASS: &str = "/v1/durable-objects/classes/app/Probe";
const STOPS: &str = "orama_durable_object_stops_total";

/// A client of the guest's Worker.
#[derive(Clone)]
struct App {
    tenant: Tenant,
    function: &'static str,
}

/// The result of a call or a task, as the Worker reports it.
#[derive(Debug)]
struct Outcome(Value);

impl Outcome {
    fn is_ok(&self) -> bool {
        self.0.get("error").is_none()
    }

    #[track_caller]
    fn value(mut self) -> Value {
        assert!(self.is_ok(), "{self:?}");
        self.0["value"].take()
    }

    /// Asserts an error with all `words`, and returns it with its flags.
    #[track_caller]
    fn error(self, words: &[&str]) -> Value {
        let message = self.0["error"].as_str().unwrap_or_default();
        let has_words = words.iter().all(|word| message.contains(word));
        assert!(!self.is_ok() && has_words, "{words:?}: {self:?}");
        self.0
    }
}

impl App {
    fn new(tenant: Tenant) -> Self {
        Self {
            tenant,
            function: "app",
        }
    }

    /// Creates a namespace with the guest.
    async fn create(node: &Node, namespace: &str) -> Self {
        Self::create_with(orama_binary(), node, namespace).await
    }

    /// Like [`Self::create`], with this CLI.
    async fn create_with(binary: PathBuf, node: &Node, namespace: &str) -> Self {
        let app = Self::new(node.tenant(namespace).await);
        app.exec("CREATE TABLE marks(text)").await;
        Self::deploy_with(app.cli().binary(binary), 240, |_| {}).await;
        app
    }

    /// Deploys the guest with this timeout in seconds, after a change to its Wrangler configuration.
    async fn deploy(&self, timeout: u32, change: impl FnOnce(&mut Value)) {
        Self::deploy_with(self.cli(), timeout, change).await;
    }

    async fn deploy_with(orama: Orama, timeout: u32, change: impl FnOnce(&mut Value)) {
        let read = |file: &str| fs::read_to_string(Path::new(GUEST).join(file)).unwrap();
        let mut config: Value = serde_json::from_str(&read("wrangler.json")).unwrap();
        change(&mut config);
        let overrides = format!("wrangler: true\nsite: false\ntimeout: {timeout}");
        let files = [
            ("wrangler.json", config.to_string()),
            ("function.yaml", overrides),
            ("worker.js", read("worker.js")),
            ("probe.js", read("probe.js")),
            ("life-cycle.js", read("life-cycle.js")),
        ];
        for (name, text) in files {
            write(orama.home(), &[(name, text.as_str())]);
        }
        orama.ok(&["function", "deploy"]).await;
    }

    fn cli(&self) -> Orama {
        Orama::for_tenant(&self.tenant)
    }

    async fn post(&self, request: Value) -> Outcome {
        let reply = self.tenant.invoke(self.function, request.to_string()).await;
        Outcome(reply.expect(200).json())
    }

    async fn try_call(&self, name: &str, method: &str, args: Value) -> Outcome {
        self.post(json!({"name": name, "method": method, "args": args}))
            .await
    }

    /// Calls a method of the object with this name, and asserts success.
    async fn call(&self, name: &str, method: &str, args: Value) -> Value {
        self.try_call(name, method, args).await.value()
    }

    /// Like [`Self::call`], without arguments.
    async fn ask(&self, name: &str, method: &str) -> Value {
        self.call(name, method, json!([])).await
    }

    /// Starts a call during which the node may be killed. The task returns whether the call has succeeded.
    fn spawn_call(&self, name: &str, method: &str, args: Value) -> tokio::task::JoinHandle<bool> {
        let app = self.clone();
        let request = json!({"name": name, "method": method, "args": args}).to_string();
        tokio::spawn(async move {
            let reply = app.tenant.invoke_if_alive(app.function, request).await;
            reply.is_some_and(|reply| Outcome(reply.expect(200).json()).is_ok())
        })
    }

    async fn task(&self, method: &str, args: Value) -> Outcome {
        self.post(json!({"method": method, "args": args})).await
    }

    /// Resets an object, so that its next call reads what is stored.
    async fn abort(&self, name: &str) {
        let outcome = self.try_call(name, "fail", json!(["abort"])).await;
        outcome.error(&["planned abort"]);
    }

    async fn exec(&self, sql: &str) {
        let database = Database::for_tenant(&self.tenant);
        database.exec(sql, Vec::new()).await.done();
    }

    /// The rows that the guest's `mark` has written, the oldest first.
    async fn marks(&self) -> Vec<String> {
        let database = Database::for_tenant(&self.tenant);
        let query = database.query("SELECT text FROM marks ORDER BY rowid", Vec::new());
        let rows = query.await.done();
        rows.iter()
            .map(|row| row["text"].as_str().unwrap().to_owned())
            .collect()
    }

    async fn await_mark(&self, text: &str) {
        eventually(async || {
            let marks = self.marks().await;
            let is_there = marks.iter().any(|mark| mark == text);
            is_there.then_some(()).ok_or(format!("{text}: {marks:?}"))
        })
        .await;
    }

    /// The entry of an object in a list of its class, or null.
    async fn listed(&self, list: &str, name: &str) -> Value {
        let page = self
            .tenant
            .get(&format!("{CLASS}/{list}"))
            .await
            .expect(200)
            .json();
        let mut objects = page["objects"].as_array().unwrap().iter();
        objects
            .find(|it| it["name"] == name)
            .cloned()
            .unwrap_or_default()
    }

    async fn await_no_alarm(&self, name: &str) {
        eventually(async || {
            let is_gone = self.ask(name, "hasAlarm").await == false;
            is_gone.then_some(()).ok_or(format!("{name} has an alarm"))
        })
        .await;
    }
}

async fn limit_database(node: &Node, size: &str) {
    let limits = json!({"limits": {"database_bytes": size}, "force": true});
    let path = "/v1/admin/namespaces/shop/limits";
    node.admin(Method::PATCH, path, Some(limits))
        .await
        .expect(200);
}

fn operator(node: &Node) -> Orama {
    let backup_key = "BwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwc=";
    Orama::new()
        .env("ORAMA_API_URL", node.url())
        .env("ORAMA_ADMIN_TOKEN", node.admin_token())
        .env("ORAMA_BACKUP_KEY", backup_key)
}

async fn await_at_least(node: &Node, metric: &str, least: f64) {
    eventually(async || {
        let value = node.metric(metric).await;
        let complaint = format!("{metric} is {value}, and not yet {least}");
        (value >= least).then_some(()).ok_or(complaint)
    })
    .await;
}

/// The series of the instances that were stopped for this reason.
fn stops(reason: &str) -> String {
    format!("{STOPS}{{reason=\"{reason}\"}}")
}

/// Lists the node's files that contain the text. Ignores grep's exit code, because the node may delete files meanwhile.
fn files_with(node: &Node, text: &str) -> String {
    let mut grep = Command::new("grep");
    let found = grep.args(["-rlaF", text]).arg(node.data_dir()).output();
    String::from_utf8(found.unwrap().stdout).unwrap()
}

async fn await_erased(node: &Node, text: &str) {
    eventually(async || {
        let files = files_with(node, text);
        files.is_empty().then_some(()).ok_or(files)
    })
    .await;
}
