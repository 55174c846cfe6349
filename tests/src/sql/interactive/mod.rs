//! Workloads of interactive transactions, which run in a function. Their checkers return violations, so that a test
//! can also expect some.

mod bank;
mod function;
mod lists;
mod skew;

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;

use super::{Database, Op};
use crate::{Rng, Tenant};
use bank::Bank;
use function::Function;
pub use function::deploy;
use lists::Lists;
use skew::Skew;

/// A workload and its checker.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// Reads and appends on several lists, whose dependencies must have no cycle.
    Lists,
    /// Transfers whose balances the guest computes.
    Bank,
    /// Write skew between two rows that are read by their keys.
    SkewByKey,
    /// Write skew between inserts into a range that was read as empty.
    SkewByPredicate,
}

impl Kind {
    /// Every workload. They can share a database.
    pub const ALL: [Self; 4] = [
        Self::Lists,
        Self::Bank,
        Self::SkewByKey,
        Self::SkewByPredicate,
    ];
}

/// What protects a workload's transactions from each other.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Isolation {
    /// Half of them keep the database's lock, and the others release it after their first statement.
    HalfLocked,
    /// All release the lock, so only the digest protects them.
    Unlocked,
    /// Nothing: each statement commits alone.
    NoTransaction,
}

/// How a workload's invocations have ended.
#[derive(Debug, Clone, Copy, Default)]
pub struct Counts {
    /// Transactions that wrote and committed.
    pub commits: u64,
    /// Other invocations that succeeded.
    pub reads_and_single_writes: u64,
    /// Transactions that the guest rolled back.
    pub rollbacks: u64,
    /// Commits that the digest rejected.
    pub conflicts: u64,
    /// Other failures without an effect.
    pub rejected: u64,
    /// Failures that may have had an effect.
    pub unknown: u64,
}

enum Checker {
    Lists(Lists),
    Bank(Bank),
    Skew(Skew),
}

/// One workload in one database, through several nodes. Cheap to clone.
#[derive(Clone)]
pub struct Workload {
    /// Which workload it is.
    pub kind: Kind,
    function: Arc<Function>,
    checker: Arc<Checker>,
}

impl Workload {
    /// Creates the workload's tables. All `nodes` must refer to one namespace, which has had [`deploy`].
    pub async fn open(kind: Kind, nodes: &[Tenant], isolation: Isolation) -> Self {
        let (schema, checker) = match kind {
            Kind::Lists => (lists::SCHEMA, Checker::Lists(Lists::default())),
            Kind::Bank => (bank::SCHEMA, Checker::Bank(Bank::default())),
            Kind::SkewByKey => (skew::DOCTORS, Checker::Skew(Skew::by_key())),
            Kind::SkewByPredicate => (skew::BOOKINGS, Checker::Skew(Skew::by_predicate())),
        };
        let ops: Vec<Op> = schema.iter().map(|sql| Op::exec(*sql, vec![])).collect();
        let database = Database::for_tenant(&nodes[0]);
        database.transaction(&ops).await.done();
        Self {
            kind,
            function: Arc::new(Function::on(nodes, isolation).await),
            checker: Arc::new(checker),
        }
    }

    /// Runs and records one random transaction.
    pub async fn run_one(&self, rng: &mut Rng) {
        match &*self.checker {
            Checker::Lists(lists) => lists.run_one(&self.function, rng).await,
            Checker::Bank(bank) => bank.run_one(&self.function, rng).await,
            Checker::Skew(skew) => skew.run_one(&self.function, rng).await,
        }
    }

    /// Runs one client until `stop` is true.
    pub async fn client(self, mut rng: Rng, pause: Duration, stop: watch::Receiver<bool>) {
        while !*stop.borrow() {
            self.run_one(&mut rng).await;
            tokio::time::sleep(pause.mul_f64(0.5 + rng.below(100) as f64 / 100.0)).await;
        }
    }

    /// The results so far.
    pub fn counts(&self) -> Counts {
        self.function.counts()
    }

    /// Reads the final state, and returns the first few violations. No client may be running.
    pub async fn violations(&self) -> Vec<String> {
        let mut violations = match &*self.checker {
            Checker::Lists(lists) => lists.violations(&self.function).await,
            Checker::Bank(bank) => bank.violations(&self.function).await,
            Checker::Skew(skew) => skew.violations(&self.function).await,
        };
        violations.truncate(3);
        violations
    }
}
