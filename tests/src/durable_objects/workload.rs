//! Concurrent clients of counters and ledgers, which record every call.
//!
//! The history of a counter is checked like that of a version number, and a ledger is a list of transfers. Both checks
//! find lost writes, stale reads, calls that ran twice, and calls that ran although their error denied it.
//! A booking is a transfer that also commits a row and a message, which must exist exactly if the transfer does.

mod client;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::task::JoinSet;

use super::{CallError, Object};
use crate::history::Recorder;
use crate::history::lists::{self, ListEvent};
use crate::history::versions::{self, VersionEvent};
use crate::{Rng, Tenant, eventually};
use client::Client;

/// Enough objects that every member probably owns one.
const COUNTERS: u64 = 8;

/// Settings of a [`Workload`].
#[derive(Debug, Clone, Copy)]
pub struct WorkloadOptions {
    /// The number of clients of each node. They wait only for their own node.
    pub clients_per_node: usize,
    /// The average pause between two calls of a client.
    pub pause: Duration,
    /// How long a client waits for a response.
    pub timeout: Duration,
    /// Whether clients also abort objects, which fails the calls of other clients.
    pub aborts: bool,
    /// Whether most transfers are bookings. With `aborts`, some have a statement that fails.
    pub bookings: bool,
}

/// A call of a client.
#[derive(Debug, Clone)]
pub struct Call {
    /// The index of the client's node among those of the workload.
    pub node: usize,
    /// When it was sent.
    pub began: Instant,
    /// Why it returned no value.
    pub error: Option<CallError>,
}

#[derive(Default)]
struct History {
    calls: Vec<Call>,
    counters: BTreeMap<String, Vec<VersionEvent>>,
    ledgers: Vec<ListEvent>,
    large_transfers: usize,
}

struct Shared {
    options: WorkloadOptions,
    clock: Recorder,
    history: Mutex<History>,
    transfers: AtomicU64,
    is_stopped: AtomicBool,
}

/// Running clients. The project must be deployed.
pub struct Workload {
    shared: Arc<Shared>,
    tenants: Vec<Tenant>,
    clients: JoinSet<()>,
}

impl Workload {
    /// Starts clients for each of `tenants`, which reach one namespace through different nodes.
    pub fn start(tenants: Vec<Tenant>, options: WorkloadOptions, rng: &mut Rng) -> Self {
        let shared = Shared {
            options,
            clock: Recorder::default(),
            history: Mutex::default(),
            transfers: AtomicU64::new(0),
            is_stopped: AtomicBool::new(false),
        };
        let mut workload = Self {
            shared: Arc::new(shared),
            tenants,
            clients: JoinSet::new(),
        };
        for node in 0..workload.tenants.len() {
            for number in 0..options.clients_per_node {
                let client = workload.client(node, &format!("c{number}"));
                workload.clients.spawn(client.run(rng.fork()));
            }
        }
        workload
    }

    fn client(&self, node: usize, name: &str) -> Client {
        Client {
            shared: Arc::clone(&self.shared),
            name: format!("{name} at n{}", node + 1),
            node,
            tenant: self.tenants[node].with_own_connections(),
        }
    }

    /// The calls that have ended.
    pub fn calls(&self) -> Vec<Call> {
        self.shared.history.lock().calls.clone()
    }

    /// Waits until `count` calls that begin from now on have succeeded.
    pub async fn await_progress(&self, count: usize) {
        let since = Instant::now();
        eventually(async || {
            let calls = self.calls();
            let recent = calls.iter().filter(|call| call.began >= since);
            let done = recent.filter(|call| call.error.is_none()).count();
            let complaint = format!("{done} calls succeeded; the last is {:?}", calls.last());
            (done >= count).then_some(()).ok_or(complaint)
        })
        .await;
    }

    /// Waits until every counter responds through this node, so that its shard has a working owner.
    pub async fn await_counters(&self, node: usize) {
        let client = self.client(node, "probe");
        let reads = (0..COUNTERS).map(async |number| {
            let name = format!("counter-{number}");
            eventually(async || client.read(&name).await.map_err(complaint)).await;
        });
        futures::future::join_all(reads).await;
    }

    /// Stops the clients, reads every object once more from storage, and checks the history. The cluster must be
    /// healthy.
    pub async fn finish(&mut self) {
        eventually(async || {
            let has_large = self.shared.history.lock().large_transfers > 0;
            let complaint = "no large transfer succeeded".to_owned();
            has_large.then_some(()).ok_or(complaint)
        })
        .await;
        self.shared.is_stopped.store(true, Ordering::Relaxed);
        std::mem::take(&mut self.clients).join_all().await;
        let calls = self.calls();
        println!("Durable Objects: {}", summary(&calls));
        // An inconsistent ledger throws.
        for call in calls {
            assert!(
                !matches!(call.error, Some(CallError::Thrown(_))),
                "{call:?}"
            );
        }

        self.read_all_objects().await;
        let history = self.shared.history.lock();
        let mut violations = lists::check(&history.ledgers);
        for (name, events) in &history.counters {
            let found = versions::check(events).into_iter();
            violations.extend(found.map(|violation| format!("{name}: {violation}")));
        }
        assert!(violations.is_empty(), "{}", violations.join("\n"));
    }

    async fn read_all_objects(&self) {
        let client = self.client(0, "final");
        for number in 0..COUNTERS {
            let name = format!("counter-{number}");
            let counter = Object::counter(&client.tenant, &name);
            client.check_integrity(counter).await;
            eventually(async || client.read(&name).await.map_err(complaint)).await;
        }
        let ledgers: BTreeSet<String> = {
            let history = self.shared.history.lock();
            history.ledgers.iter().map(|it| it.key.clone()).collect()
        };
        for name in ledgers {
            let ledger = Object::ledger(&client.tenant, &name);
            client.check_integrity(ledger.clone()).await;
            if self.shared.options.bookings {
                check_bookings(&ledger).await;
            }
            eventually(async || client.audit(&name).await.map_err(complaint)).await;
        }
    }
}

/// Waits until the database has one row for each booking of the ledger, in order, and each message is delivered.
async fn check_bookings(ledger: &Object) {
    eventually(async || {
        let lists = serde_json::from_value(ledger.retry("bookings").await);
        let [mut booked, rows, messages]: [Vec<String>; 3] = lists.expect("three lists of ids");
        let name = &ledger.name;
        if rows != booked {
            return Err(format!("{name} has {booked:?}, but the rows {rows:?}"));
        }
        booked.sort();
        let complaint = format!("{name} has {booked:?}, but the messages {messages:?}");
        (messages == booked).then_some(()).ok_or(complaint)
    })
    .await;
}

/// Describes an error that another attempt may not have. An exception fails the test.
fn complaint(error: CallError) -> String {
    assert!(!matches!(error, CallError::Thrown(_)), "{error:?}");
    format!("{error:?}")
}

fn summary(calls: &[Call]) -> String {
    let errors = Vec::from_iter(calls.iter().filter_map(|call| call.error.as_ref()));
    let is_not_run = |error: &&&CallError| matches!(error, CallError::NotRun(_));
    let not_run = errors.iter().filter(is_not_run).count();
    let unknown = errors.len() - not_run;
    format!(
        "{} calls, {not_run} not run, {unknown} unknown",
        calls.len()
    )
}
