//! Transactions that read and append to several lists, mixed with single writes and default reads.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use serde::Serialize;
use serde_json::{Value, json};

use super::function::{Access, Function};
use crate::Rng;
use crate::history::Recorder;
use crate::history::transactions::{self, Fate, Step, Transaction};

pub(super) const SCHEMA: &[&str] = &["CREATE TABLE tx_lists(k INTEGER PRIMARY KEY, v TEXT)"];
const LISTS_IN_USE: u64 = 3;
/// The oldest list is replaced after this many transactions, because every read returns all its elements.
const TRANSACTIONS_PER_LIST: u64 = 50;

/// An append, or a read if it has no element.
#[derive(Serialize)]
struct Planned {
    key: u64,
    element: Option<String>,
}

#[derive(Default)]
pub(super) struct Lists {
    recorder: Recorder,
    started: AtomicU64,
    history: Mutex<Vec<Transaction>>,
}

impl Lists {
    pub(super) async fn run_one(&self, function: &Function, rng: &mut Rng) {
        let oldest = self.started.fetch_add(1, Ordering::Relaxed) / TRANSACTIONS_PER_LIST;
        let length = rng.between(1, 4);
        let plan: Vec<Planned> = (0..length)
            .map(|_| Planned {
                key: oldest + rng.below(LISTS_IN_USE),
                element: (rng.below(2) == 0).then(|| self.recorder.fresh_value("e")),
            })
            .collect();
        let access = if length == 1 {
            Access::Single
        } else if plan.iter().any(|step| step.element.is_some()) {
            Access::Write
        } else {
            Access::Read
        };
        let work = json!({ "name": "lists", "steps": plan });
        let start = self.recorder.now();
        let report = function.run(work, access, rng).await;
        let mut seen = report.seen.iter();
        let steps = plan.into_iter().filter_map(|Planned { key, element }| {
            let result = seen.next();
            match element {
                Some(element) => Some(Step::Append(key, element)),
                None => result.map(|text| Step::Read(key, elements(text))),
            }
        });
        self.record(report.name, steps.collect(), report.fate, start);
    }

    fn record(&self, name: String, steps: Vec<Step>, fate: Fate, start: u64) {
        let transaction = Transaction {
            name,
            steps,
            fate,
            start,
            end: self.recorder.now(),
        };
        self.history.lock().push(transaction);
    }

    pub(super) async fn violations(&self, function: &Function) -> Vec<String> {
        let start = self.recorder.now();
        let rows = function.query("SELECT k, v FROM tx_lists").await;
        let mut stored: HashMap<u64, Vec<String>> = rows
            .iter()
            .map(|row| (row["k"].as_u64().expect("a key"), elements(&row["v"])))
            .collect();
        // A list without a row was read as empty.
        let oldest = self.started.load(Ordering::Relaxed) / TRANSACTIONS_PER_LIST;
        let reads = (0..oldest + LISTS_IN_USE)
            .map(|key| Step::Read(key, stored.remove(&key).unwrap_or_default()));
        self.record("final".into(), reads.collect(), Fate::Committed, start);
        transactions::check(&self.history.lock())
    }
}

fn elements(text: &Value) -> Vec<String> {
    let text = text.as_str().expect("a list as text");
    text.split_whitespace().map(str::to_owned).collect()
}
