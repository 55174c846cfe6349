//! A workload that appends to text rows with `v = v || ?`, and records a history for the list checker.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use serde_json::json;
use tokio::sync::watch;

use super::{Database, SqlOutcome};
use crate::Rng;
use crate::history::Recorder;
use crate::history::lists::{ListAction, ListEvent};

/// A list is replaced at about this length, because every read returns all its elements.
const ELEMENTS_PER_LIST: u64 = 300;
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// The table that holds the lists.
pub const TABLE: &str =
    "CREATE TABLE IF NOT EXISTS lists(k INTEGER PRIMARY KEY, v TEXT NOT NULL DEFAULT '')";

/// Lists of one database, through several nodes. Cheap to clone.
#[derive(Clone)]
pub struct Lists {
    recorder: Recorder,
    nodes: Arc<Vec<Database>>,
    history: Arc<Mutex<Vec<ListEvent>>>,
    operation_count: Arc<AtomicU64>,
}

impl Lists {
    /// All `nodes` must refer to the same database.
    pub fn new(nodes: &[Database], recorder: &Recorder) -> Self {
        let nodes = nodes.iter().map(|db| db.clone().timeout(REQUEST_TIMEOUT));
        Self {
            recorder: recorder.clone(),
            nodes: Arc::new(nodes.collect()),
            history: Arc::default(),
            operation_count: Arc::default(),
        }
    }
    /// The operations recorded so far.
    pub fn history(&self) -> Vec<ListEvent> {
        self.history.lock().clone()
    }

    /// Runs one client until `stop` is true.
    pub async fn client(
        self,
        name: String,
        mut rng: Rng,
        pause: Duration,
        stop: watch::Receiver<bool>,
    ) {
        while !*stop.borrow() {
            // Two lists at a time.
            let operation_count = self.operation_count.fetch_add(1, Ordering::Relaxed);
            let key = 2 * (operation_count / (4 * ELEMENTS_PER_LIST)) + rng.below(2);
            let node = rng.below(self.nodes.len() as u64) as usize;
            if rng.below(2) == 0 {
                self.read(&name, node, key).await;
            } else {
                self.append(&name, node, key).await;
            }
            tokio::time::sleep(pause.mul_f64(0.5 + rng.below(100) as f64 / 100.0)).await;
        }
    }

    async fn append(&self, client: &str, node: usize, key: u64) {
        let element = self.recorder.fresh_value(client);
        let start = self.recorder.now();
        let db = &self.nodes[node];
        let sql = "INSERT INTO lists(k, v) VALUES (?, ?) ON CONFLICT(k) DO UPDATE SET v = v || excluded.v";
        let args = vec![json!(key), json!(format!("{element} "))];
        let action = match db.exec(sql, args).await {
            SqlOutcome::Done(result) => {
                assert_eq!(result.rows_affected, 1, "{sql}");
                ListAction::Appended(element)
            }
            SqlOutcome::Failed(status, body) => panic!("{sql}: {status} {body}"),
            SqlOutcome::Rejected(_) => ListAction::Rejected(element),
            SqlOutcome::Unknown(_) => ListAction::Tried(element),
        };
        self.record(client, node, key, action, start);
    }

    /// Reads a list and records the result. Returns whether the query succeeded.
    async fn read(&self, client: &str, node: usize, key: u64) -> bool {
        let start = self.recorder.now();
        let sql = "SELECT v FROM lists WHERE k = ?";
        let SqlOutcome::Done(rows) = self.nodes[node].query(sql, vec![json!(key)]).await else {
            return false;
        };
        let text = rows.first().and_then(|row| row["v"].as_str());
        let list = text.unwrap_or_default().split_whitespace();
        let action = ListAction::Read(list.map(str::to_owned).collect());
        self.record(client, node, key, action, start);
        true
    }

    fn record(&self, client: &str, node: usize, key: u64, action: ListAction, start: u64) {
        let op = ListEvent {
            key: format!("{}/{key}", self.nodes[node].namespace()),
            client: format!("{client} at n{}", node + 1),
            action,
            start,
            end: self.recorder.now(),
        };
        self.history.lock().push(op);
    }

    /// Reads every list through every node, retrying until it succeeds.
    pub async fn final_reads(&self) {
        let last = 2 * (self.operation_count.load(Ordering::Relaxed) / (4 * ELEMENTS_PER_LIST)) + 1;
        for key in 0..=last {
            for node in 0..self.nodes.len() {
                let mut tries = 0;
                while !self.read("final", node, key).await {
                    tries += 1;
                    assert!(tries < 40, "n{} cannot read list {key}", node + 1);
                    tokio::time::sleep(Duration::from_millis(250)).await;
                }
            }
        }
    }
}
