//! Write skew: each transaction counts some rows, and adds to them only if there are none. Two such transactions write
//! different rows, so snapshot isolation would commit both. No transaction may ever count two.

use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use serde_json::{Value, json};

use super::function::{Access, Function};
use crate::Rng;
use crate::sql::first_column;

pub(super) const DOCTORS: &[&str] = &[
    "CREATE TABLE tx_doctors(id INTEGER PRIMARY KEY, is_away INTEGER)",
    "INSERT INTO tx_doctors VALUES (0, 0), (1, 0)",
];
/// With new rowids, bookings would conflict even if the digest ignored the query.
pub(super) const BOOKINGS: &[&str] =
    &["CREATE TABLE tx_bookings(id INTEGER PRIMARY KEY, minute INTEGER) WITHOUT ROWID"];

pub(super) struct Skew {
    /// What is counted, and the query that counts it.
    subject: &'static str,
    count: &'static str,
    /// Makes the guest's input from a unique number.
    work: fn(u64, &mut Rng) -> Value,
    next_id: AtomicU64,
    violations: Mutex<Vec<String>>,
}

impl Skew {
    /// At most one of two doctors may be away.
    pub(super) fn by_key() -> Self {
        Self {
            subject: "absent doctors",
            count: "SELECT sum(is_away) FROM tx_doctors",
            work: |_, rng| json!({ "name": "shift", "doctor": rng.below(2) }),
            next_id: AtomicU64::default(),
            violations: Mutex::default(),
        }
    }

    /// Bookings last an hour and must not overlap. All begin within the same hour.
    pub(super) fn by_predicate() -> Self {
        Self {
            subject: "overlapping bookings",
            count: "SELECT count(*) FROM tx_bookings",
            work: |id, rng| json!({ "name": "book", "id": id, "minute": rng.below(60) }),
            next_id: AtomicU64::default(),
            violations: Mutex::default(),
        }
    }

    pub(super) async fn run_one(&self, function: &Function, rng: &mut Rng) {
        let work = (self.work)(self.next_id.fetch_add(1, Ordering::Relaxed), rng);
        let report = function.run(work, Access::Write, rng).await;
        if let Some(count) = report.seen.first() {
            self.check(count, &report.name);
        }
    }

    fn check(&self, count: &Value, reader: &str) {
        if count.as_u64().expect("a count") > 1 {
            let violation = format!("{count} {}: {reader}", self.subject);
            self.violations.lock().push(violation);
        }
    }

    pub(super) async fn violations(&self, function: &Function) -> Vec<String> {
        self.check(&first_column(&function.query(self.count).await), "final");
        self.violations.lock().clone()
    }
}
