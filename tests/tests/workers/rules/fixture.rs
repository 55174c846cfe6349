//! A node with the functions of `guests/workers/rules/`, and the client's side of each way to run them.

use std::collections::{HashMap, HashSet};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use orama_proto::invocation::InvocationRecord;
use orama_proto::invocation_kind::InvocationKind::{self, *};
use orama_tests::{Node, Orama, Socket, Tenant, Upstream, eventually};
use parking_lot::Mutex;
use reqwest::Method;
use serde_json::{Value, json};
use tokio::sync::Barrier;
use tokio::task::JoinHandle;

use super::Rule;
use crate::projects::write;

/// More than a node buffers.
const UPLOAD_BYTES: usize = 1_200_000;

#[derive(Default)]
struct Reports {
    /// By `JOB/WHAT`.
    counts: HashMap<String, usize>,
    released: HashSet<String>,
}

pub(super) struct Fixture {
    pub(super) node: Node,
    pub(super) owner: Tenant,
    pub(super) ann: Tenant,
    pub(super) bob: Tenant,
    /// Where all cells of a row meet.
    pub(super) barrier: Barrier,
    server: Upstream,
    reports: Arc<Mutex<Reports>>,
    jobs: AtomicU32,
}

/// A job with its client, which disconnects when this is dropped.
pub(super) struct Job {
    pub(super) id: String,
    /// Ends with the status of the response, or the code with which the socket was closed.
    pub(super) client: JoinHandle<Option<u16>>,
}

impl Drop for Job {
    fn drop(&mut self) {
        self.client.abort();
    }
}

pub(super) fn function_of(kind: InvocationKind) -> &'static str {
    match kind {
        Request => "plain",
        PersistentSocket => "persistent",
        SocketOpen | SocketMessage | SocketClose => "events",
        _ => "app",
    }
}

/// Whether its client has an open socket while it runs.
pub(super) fn is_socket(kind: InvocationKind) -> bool {
    matches!(
        kind,
        SocketFrame | PersistentSocket | SocketOpen | SocketMessage | SocketPair | ObjectMessage
    )
}

impl Fixture {
    pub(super) async fn start(rule: Rule, cells: usize) -> Self {
        let reports = Arc::<Mutex<Reports>>::default();
        let shared = Arc::clone(&reports);
        let server = Upstream::start(move |request| {
            let path = request.line.trim_start_matches("GET /");
            let mut reports = shared.lock();
            *reports.counts.entry(path.to_owned()).or_default() += 1;
            let is_released = reports.released.contains(path.split('/').next().unwrap());
            (200, if is_released { "go" } else { "" }.to_owned())
        })
        .await;
        let slots = if rule == Rule::Overload {
            super::cells::SLOTS
        } else {
            64
        };
        let node = Node::builder()
            .env("ORAMA_EGRESS_ALLOW", "127.0.0.1")
            .env("ORAMA_MAX_RUNNING_PER_NAMESPACE", slots.to_string())
            .env("ORAMA_MAX_QUEUE_WAIT", "60s")
            .start()
            .await;
        let owner = node.tenant("shop").await;
        let timeout = if rule == Rule::TimeLimit { 10 } else { 200 };
        deploy(&owner, timeout, &[]).await;
        if rule == Rule::Canary {
            deploy(&owner, timeout + 1, &["--canary", "100"]).await;
        }
        if rule == Rule::Quota {
            let operator = Orama::new()
                .env("ORAMA_API_URL", node.url())
                .env("ORAMA_ADMIN_TOKEN", node.admin_token());
            operator
                .ok(&["namespace", "limits", "shop", "--concurrency", "1"])
                .await;
        }
        Self {
            ann: node.user(&owner, "ann", json!({})).await,
            bob: node.user(&owner, "bob", json!({})).await,
            barrier: Barrier::new(cells),
            jobs: AtomicU32::new(0),
            node,
            owner,
            server,
            reports,
        }
    }

    /// Sends a job as Ann, and waits until it runs.
    pub(super) async fn begin(&self, kind: InvocationKind, action: &str) -> Job {
        let job = self.send(&self.ann, kind, json!({"action": action}));
        self.await_report(&job.id, "started").await;
        job
    }

    pub(super) fn send(&self, caller: &Tenant, kind: InvocationKind, mut job: Value) -> Job {
        let id = format!("{kind:?}-{}", self.jobs.fetch_add(1, Ordering::Relaxed));
        job["id"] = json!(id);
        job["kind"] = json!(format!("{kind:?}"));
        job["server"] = json!(self.server.url);
        let client = tokio::spawn(act_as_client(caller.clone(), kind, job.to_string()));
        Job { id, client }
    }

    pub(super) fn reports(&self, id: &str, what: &str) -> usize {
        let reports = self.reports.lock();
        reports
            .counts
            .get(&format!("{id}/{what}"))
            .copied()
            .unwrap_or(0)
    }

    pub(super) async fn await_report(&self, id: &str, what: &str) {
        eventually(async || match self.reports(id, what) {
            0 => Err(format!("{id} has not reported {what}")),
            _ => Ok(()),
        })
        .await;
    }

    /// Ends the action `wait`.
    pub(super) async fn release(&self, id: &str) {
        self.let_continue(id);
        self.await_report(id, "done").await;
    }

    /// Like [`Self::release`], for a job that may have been stopped.
    pub(super) fn let_continue(&self, id: &str) {
        self.reports.lock().released.insert(id.to_owned());
    }

    /// The record that has the job's log line.
    pub(super) async fn record(&self, kind: InvocationKind, id: &str) -> InvocationRecord {
        let line = format!("job {id}.");
        eventually(async || {
            let logs = self.owner.logs(function_of(kind)).await;
            let has_line = |it: &InvocationRecord| it.wasm_logs.iter().any(|it| it.message == line);
            logs.invocations
                .into_iter()
                .find(has_line)
                .ok_or(format!("{id} has no record"))
        })
        .await
    }
}

async fn act_as_client(caller: Tenant, kind: InvocationKind, mut job: String) -> Option<u16> {
    let function = function_of(kind);
    let path = match kind {
        SocketFrame | PersistentSocket | SocketMessage => format!("/v1/functions/{function}/ws"),
        SocketOpen | SocketClose => format!(
            "/v1/functions/{function}/ws?job={}",
            BASE64_URL_SAFE_NO_PAD.encode(&job)
        ),
        Event => format!("/v1/functions/{function}/invoke?async=1"),
        Request | StreamedUpload | StreamedResponse | SocketPair | QueueBatch | WorkflowStep
        | NestedCall | ServiceCall | ObjectCall | ObjectMessage | Alarm => {
            format!("/v1/invoke/shop/{function}/{kind:?}")
        }
    };
    if is_socket(kind) || kind == SocketClose {
        let bearer = format!("Bearer {}", caller.credential);
        let mut socket =
            match Socket::with_headers(&caller.url(), &path, &[("authorization", &bearer)]).await {
                Ok((socket, _)) => socket,
                Err(status) => return Some(status),
            };
        if kind == SocketClose {
            socket.close().await;
            return Some(200);
        }
        if kind != SocketOpen {
            socket.send(job).await;
        }
        return socket.until_closed().await;
    }
    if kind == StreamedUpload {
        job += &" ".repeat(UPLOAD_BYTES);
    }
    let response = caller
        .request(Method::POST, &path)
        .body(job)
        .send()
        .await
        .ok()?;
    let status = response.status().as_u16();
    response.bytes().await.ok().map(|_| status)
}

async fn deploy(owner: &Tenant, timeout: u32, flags: &[&str]) {
    let guests = Path::new(env!("CARGO_MANIFEST_DIR")).join("guests/workers/rules");
    let read = |file| std::fs::read_to_string(guests.join(file)).unwrap();
    let worker =
        "wrangler: true\nsite: false\npublic: false\nown_auth: false\nlong_requests: false\n";
    let plain = |name| Some(json!({"name": name, "main": "function.js"}).to_string());
    let orama = Orama::for_tenant(owner);
    for (name, settings, config) in [
        ("app", worker.to_owned(), Some(read("wrangler.json"))),
        (
            "persistent",
            format!("{worker}ws_persistent: true\n"),
            plain("persistent"),
        ),
        (
            "events",
            format!("{worker}ws_events: true\nreuse: false\n"),
            plain("events"),
        ),
        ("plain", String::new(), None),
    ] {
        let dir = orama.home().join(name);
        let manifest = format!("name: {name}\ntimeout: {timeout}\n{settings}");
        write(
            &dir,
            &[
                ("function.yaml", &manifest),
                ("function.js", &read("plain.js")),
                ("work.js", &read("work.js")),
                ("worker.js", &read("worker.js")),
            ],
        );
        if let Some(config) = config {
            write(&dir, &[("wrangler.json", &config)]);
        }
        orama
            .ok_in(&dir, &[&["function", "deploy"], flags].concat())
            .await;
    }
}
