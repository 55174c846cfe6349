//! Clients that use every feature through every node. They record acknowledged calls and latencies.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use orama_tests::{Subscriber, SubscriberEvent};
use parking_lot::Mutex;
use reqwest::multipart::{Form, Part};
use serde_json::Value;
use tokio::task::JoinSet;

use super::*;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    Write,
    Read,
    Cache,
    Publish,
    Run,
    Upload,
    Download,
    Deploy,
}

/// Each kind of call, with a client's pause between two calls in milliseconds.
const KINDS: [(Kind, u64); 8] = [
    (Kind::Write, 200),
    (Kind::Read, 200),
    (Kind::Cache, 200),
    (Kind::Publish, 700),
    (Kind::Run, 2_000),
    (Kind::Upload, 1_000),
    (Kind::Download, 500),
    (Kind::Deploy, 3_000),
];

#[derive(Debug, Clone)]
pub(super) struct Call {
    pub(super) kind: Kind,
    pub(super) node: usize,
    began: Instant,
    pub(super) took: Duration,
    /// The status and body of a failure.
    pub(super) error: Option<String>,
}

#[derive(Default)]
struct Records {
    calls: Vec<Call>,
    acknowledged: BTreeMap<Kind, Vec<String>>,
    /// The content id and the text of each file.
    files: Vec<(String, String)>,
    /// The largest acknowledged value of the counter in the cache.
    counter: u64,
    /// Per node: the messages that its subscriber received, and the number reported as dropped.
    received: BTreeMap<usize, (Vec<String>, u64)>,
}

#[derive(Clone)]
struct Client {
    node: usize,
    tenant: Tenant,
    records: Arc<Mutex<Records>>,
}

impl Client {
    async fn send(request: reqwest::RequestBuilder) -> Result<String, String> {
        let response = request.send().await.map_err(|error| error.to_string())?;
        let status = response.status();
        let body = response.text().await.map_err(|error| error.to_string())?;
        if status.is_success() {
            Ok(body)
        } else {
            Err(format!("{} {body}", status.as_u16()))
        }
    }

    async fn post(&self, path: &str, body: Value) -> Result<Value, String> {
        let body = Self::send(self.tenant.request(Method::POST, path).json(&body)).await?;
        Ok(serde_json::from_str(&body).unwrap())
    }

    async fn download(&self, (cid, text): &(String, String)) -> Result<(), String> {
        let request = self
            .tenant
            .request(Method::GET, &format!("/v1/storage/get/{cid}"));
        assert_eq!(Self::send(request).await?, *text);
        Ok(())
    }

    /// Panics if a response is stale.
    async fn call(&self, kind: Kind, id: &str, turn: usize) -> Result<(), String> {
        match kind {
            Kind::Write => {
                let insert = json!({"sql": "INSERT INTO seen VALUES ('write', ?)", "args": [id]});
                self.post("/v1/rqlite/exec", insert).await?;
            }
            Kind::Read => {
                let min_rows = self
                    .records
                    .lock()
                    .acknowledged
                    .get(&Kind::Write)
                    .map_or(0, Vec::len);
                let sql = "SELECT count(*) AS n FROM seen WHERE kind = 'write'";
                let query = json!({"sql": sql, "level": "linearizable"});
                let rows = self.post("/v1/rqlite/query", query).await?;
                assert!(
                    rows["items"][0]["n"].as_u64() >= Some(min_rows as u64),
                    "stale: {rows}"
                );
            }
            Kind::Cache => {
                let before = self.records.lock().counter;
                let counted = self.post("/v1/cache/incr", json!({"dmap": "counts", "key": "n"}));
                let value = counted.await?["value"].as_u64().unwrap();
                assert!(
                    value > before,
                    "the counter went back from {before} to {value}"
                );
                let counter = &mut self.records.lock().counter;
                *counter = value.max(*counter);
            }
            Kind::Publish => {
                let message = json!({"topic": "orders", "data_base64": STANDARD.encode(id)});
                self.post("/v1/pubsub/publish", message).await?;
            }
            Kind::Run => {
                self.post("/v1/functions/app/runs", json!({"id": id, "delay": "1s"}))
                    .await?;
            }
            Kind::Upload => {
                let text = id.repeat(500);
                let form = Form::new().part("file", Part::text(text.clone()).file_name("f"));
                let request = self.tenant.request(Method::POST, "/v1/storage/upload");
                let stored = Self::send(request.multipart(form)).await?;
                let stored: Value = serde_json::from_str(&stored).unwrap();
                let cid = stored["cid"].as_str().unwrap().to_owned();
                self.records.lock().files.push((cid, text));
            }
            Kind::Download => {
                let files = self.records.lock().files.clone();
                if let Some(at) = (turn * 7 + self.node).checked_rem(files.len()) {
                    self.download(&files[at]).await?;
                }
            }
            Kind::Deploy => {
                let module = guests::constant(&(turn % 2).to_string());
                let deploy = Deploy::new(&format!("f{}", self.node), &module);
                let reply = self
                    .tenant
                    .deploy_if_alive(deploy)
                    .await
                    .ok_or("no response")?;
                if reply.status != 201 {
                    return Err(format!("{reply:?}"));
                }
            }
        }
        Ok(())
    }

    async fn run(self, kind: Kind, pause: u64, stop: Arc<AtomicBool>) {
        for turn in (0..).take_while(|_| !stop.load(Ordering::Relaxed)) {
            let id = format!("n{}-{turn}", self.node);
            let began = Instant::now();
            let error = self.call(kind, &id, turn).await.err();
            {
                let mut records = self.records.lock();
                if error.is_none() {
                    records.acknowledged.entry(kind).or_default().push(id);
                }
                let node = self.node;
                let took = began.elapsed();
                records.calls.push(Call {
                    kind,
                    node,
                    began,
                    took,
                    error,
                });
            }
            tokio::time::sleep(Duration::from_millis(pause)).await;
        }
    }

    async fn listen(self, mut subscriber: Subscriber) {
        loop {
            let next = subscriber.next().await;
            let mut records = self.records.lock();
            let (messages, dropped) = records.received.entry(self.node).or_default();
            match next {
                SubscriberEvent::Message(bytes) => messages.push(String::from_utf8(bytes).unwrap()),
                SubscriberEvent::Dropped(count) => *dropped += count,
                other => panic!("the subscriber on node {} got {other:?}", self.node),
            }
        }
    }
}

pub(super) struct Workload {
    clients: Vec<Client>,
    records: Arc<Mutex<Records>>,
    stop: Arc<AtomicBool>,
    callers: JoinSet<()>,
    _listeners: JoinSet<()>,
}

impl Workload {
    pub(super) async fn start(cluster: &Cluster, shop: &Tenant) -> Self {
        let records = Arc::<Mutex<Records>>::default();
        let stop = Arc::<AtomicBool>::default();
        let client = |node| Client {
            node,
            tenant: cluster.node(node).client_for(shop),
            records: Arc::clone(&records),
        };
        let clients = Vec::from_iter((0..cluster.len()).map(client));
        let mut callers = JoinSet::new();
        let mut listeners = JoinSet::new();
        for client in &clients {
            let subscriber = Subscriber::open(&client.tenant, "orders").await;
            listeners.spawn(client.clone().listen(subscriber));
        }
        for client in &clients {
            for (kind, pause) in KINDS {
                callers.spawn(client.clone().run(kind, pause, Arc::clone(&stop)));
            }
        }
        Self {
            clients,
            records,
            stop,
            callers,
            _listeners: listeners,
        }
    }

    /// Waits for the calls in flight.
    pub(super) async fn stop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        std::mem::take(&mut self.callers).join_all().await;
    }

    /// The calls through these nodes that began in a period.
    pub(super) fn calls(&self, nodes: &[usize], period: &Range<Instant>) -> Vec<Call> {
        let records = self.records.lock();
        let is_selected = |call: &&Call| nodes.contains(&call.node) && period.contains(&call.began);
        records.calls.iter().filter(is_selected).cloned().collect()
    }

    /// Asserts that no acknowledged operation was lost or applied twice.
    pub(super) async fn verify(&self) {
        let (files, acknowledged) = {
            let records = self.records.lock();
            (records.files.clone(), records.acknowledged.clone())
        };
        let database = Database::for_tenant(&self.clients[0].tenant);
        for (kind, name) in [
            (Kind::Write, "write"),
            (Kind::Run, "run"),
            (Kind::Publish, "event"),
        ] {
            let has_all = async || {
                let rows = database
                    .query("SELECT id FROM seen WHERE kind = ?", vec![json!(name)])
                    .await
                    .ok()
                    .unwrap_or_default();
                let ids = BTreeSet::from_iter(rows.iter().map(|row| row["id"].as_str().unwrap()));
                // Events are delivered at least once.
                assert!(
                    kind == Kind::Publish || ids.len() == rows.len(),
                    "a {name} was repeated"
                );
                acknowledged[&kind]
                    .iter()
                    .all(|id| ids.contains(id.as_str()))
            };
            until(&format!("every acknowledged {name}"), has_all).await;
        }
        for (file, client) in files.iter().zip(self.clients.iter().cycle()) {
            until("the file can be downloaded", async || {
                client.download(file).await.is_ok()
            })
            .await;
        }
        for Client { node, .. } in &self.clients {
            let received_all = async || {
                let (messages, dropped) = self.records.lock().received[node].clone();
                let distinct = BTreeSet::from_iter(&messages);
                assert_eq!(distinct.len(), messages.len(), "a message was repeated");
                let missing = acknowledged[&Kind::Publish]
                    .iter()
                    .filter(|id| !distinct.contains(id));
                missing.count() as u64 <= dropped
            };
            until("every message, or a notice of its loss", received_all).await;
        }
    }
}
