//! Transfers that read two balances and write new ones, and audits that read each account with its own statement.

use std::collections::{BTreeMap, HashSet};
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use serde::Deserialize;
use serde_json::{Value, json};

use super::function::{Access, Function};
use crate::Rng;
use crate::history::transactions::Fate;

const ACCOUNTS: usize = 4;
const BALANCE: i64 = 100;
pub(super) const SCHEMA: &[&str] = &[
    "CREATE TABLE tx_accounts(id INTEGER PRIMARY KEY, balance INTEGER)",
    "INSERT INTO tx_accounts VALUES (0, 100), (1, 100), (2, 100), (3, 100)",
    // With new rowids, transfers would conflict even if the digest ignored the balances.
    "CREATE TABLE tx_transfers(id INTEGER PRIMARY KEY, source, target, amount, times) WITHOUT ROWID",
];
/// One statement reads both tables, because a transfer with an unknown outcome may still commit.
const STATE: &str = "SELECT \
    (SELECT json_group_array(balance ORDER BY id) FROM tx_accounts) AS balances, \
    (SELECT json_group_array(json_array(id, source, target, amount, times)) FROM tx_transfers) AS transfers";

#[derive(Deserialize)]
struct Transfer {
    id: u64,
    source: usize,
    target: usize,
    amount: i64,
    /// How often it was applied.
    times: u64,
}

#[derive(Default)]
pub(super) struct Bank {
    next_id: AtomicU64,
    fates: Mutex<BTreeMap<u64, Fate>>,
    wrong_audits: Mutex<Vec<String>>,
}

impl Bank {
    pub(super) async fn run_one(&self, function: &Function, rng: &mut Rng) {
        if rng.below(4) == 0 {
            self.audit(function, rng).await;
        } else {
            self.transfer(function, rng).await;
        }
    }

    async fn transfer(&self, function: &Function, rng: &mut Rng) {
        let id = self.next_id.fetch_add(1, Ordering::Relaxed);
        let accounts = ACCOUNTS as u64;
        let source = rng.below(accounts);
        let work = json!({
            "name": "transfer",
            "id": id,
            "source": source,
            "target": (source + rng.between(1, accounts - 1)) % accounts,
            "amount": rng.between(1, 40),
        });
        let report = function.run(work, Access::Write, rng).await;
        self.fates.lock().insert(id, report.fate);
    }

    async fn audit(&self, function: &Function, rng: &mut Rng) {
        let work = json!({ "name": "audit", "accounts": Vec::from_iter(0..ACCOUNTS) });
        let report = function.run(work, Access::Read, rng).await;
        let total: i64 = report.seen.iter().filter_map(Value::as_i64).sum();
        if report.seen.len() == ACCOUNTS && total != ACCOUNTS as i64 * BALANCE {
            let violation = format!("an audit saw a total of {total}: {}", report.name);
            self.wrong_audits.lock().push(violation);
        }
    }

    pub(super) async fn violations(&self, function: &Function) -> Vec<String> {
        let state = function.query(STATE).await;
        let column = |name: &str| state[0][name].as_str().expect("JSON as text");
        let balances: Vec<i64> = serde_json::from_str(column("balances")).expect("balances");
        let transfers: Vec<Transfer> =
            serde_json::from_str(column("transfers")).expect("transfers");

        let mut violations = Vec::new();
        let mut expected = [BALANCE; ACCOUNTS];
        for transfer in &transfers {
            expected[transfer.source] -= transfer.amount;
            expected[transfer.target] += transfer.amount;
            if transfer.times != 1 {
                violations.push(format!("transfer {} was repeated", transfer.id));
            }
        }
        if balances != expected {
            violations.push(format!(
                "the balances are {balances:?}, but the transfers give {expected:?}"
            ));
        }
        let stored: HashSet<u64> = transfers.iter().map(|transfer| transfer.id).collect();
        for (id, fate) in self.fates.lock().iter() {
            match (fate, stored.contains(id)) {
                (Fate::Committed, false) => violations.push(format!("transfer {id} was lost")),
                (Fate::Aborted, true) => {
                    violations.push(format!("transfer {id} was aborted, but is stored"));
                }
                _ => {}
            }
        }
        violations.extend_from_slice(&self.wrong_audits.lock());
        violations
    }
}
