//! One client of the workload, which chooses its calls at random.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Instant;

use serde_json::{Value, json};

use super::{COUNTERS, Call, Shared};
use crate::durable_objects::{CallError, Object};
use crate::history::lists::{ListAction, ListEvent};
use crate::history::versions::{Change, VersionEvent};
use crate::{Rng, Tenant};

const LEDGERS_IN_USE: u64 = 3;
/// After this many transfers, a new ledger replaces the oldest one in use. That keeps the lists short.
const TRANSFERS_PER_LEDGER: u64 = 60;
/// One of this many transfers is larger than a log entry.
const LARGE_TRANSFER_INTERVAL: u64 = 20;
/// With bookings, one of this many transfers is still a plain commit.
const PLAIN_TRANSFER_INTERVAL: u64 = 3;
/// With aborts, about one of this many bookings has a statement that fails.
const DOOMED_BOOKING_INTERVAL: u64 = 15;
const ACCOUNTS: u64 = 5;

pub(super) struct Client {
    pub(super) shared: Arc<Shared>,
    pub(super) name: String,
    pub(super) node: usize,
    pub(super) tenant: Tenant,
}

impl Client {
    pub(super) async fn run(self, mut rng: Rng) {
        let options = self.shared.options;
        while !self.shared.is_stopped.load(Ordering::Relaxed) {
            let counter = format!("counter-{}", rng.below(COUNTERS));
            let ledger = self.pick_ledger(&mut rng);
            match rng.below(40) {
                0 if options.aborts => self.abort(Object::counter(&self.tenant, &counter)).await,
                1 if options.aborts => self.abort(Object::ledger(&self.tenant, &ledger)).await,
                0..12 => self.increment(&counter).await,
                12..20 => _ = self.read(&counter).await,
                20..34 => self.transfer(&ledger, &mut rng).await,
                _ => _ = self.audit(&ledger).await,
            }
            tokio::time::sleep(options.pause.mul_f64(0.5 + rng.below(100) as f64 / 100.0)).await;
        }
    }

    /// Sometimes returns a ledger that is no longer in use, and so has been evicted.
    fn pick_ledger(&self, rng: &mut Rng) -> String {
        let oldest = self.shared.transfers.load(Ordering::Relaxed) / TRANSFERS_PER_LEDGER;
        let number = if rng.below(20) == 0 {
            rng.below(oldest + 1)
        } else {
            oldest + rng.below(LEDGERS_IN_USE)
        };
        format!("ledger-{number}")
    }

    async fn call(&self, object: Object, method: &str, args: Value) -> Result<Value, CallError> {
        let began = Instant::now();
        let object = object.with_timeout(self.shared.options.timeout);
        let result = object.call(method, args).await;
        self.shared.history.lock().calls.push(Call {
            node: self.node,
            began,
            error: result.as_ref().err().cloned(),
        });
        result
    }

    async fn abort(&self, object: Object) {
        let object = object.with_timeout(self.shared.options.timeout);
        let result = object.call("abort", json!([])).await;
        assert!(result.is_err(), "abort() has returned");
    }

    async fn increment(&self, name: &str) {
        let start = self.shared.clock.now();
        let counter = Object::counter(&self.tenant, name);
        let change = match self.call(counter, "increment", json!([])).await {
            Ok(count) => Change::Incremented(count.as_u64().expect("a count")),
            Err(CallError::NotRun(_)) => return,
            Err(_) => Change::Unknown,
        };
        self.record_counter(name, change, start);
    }

    pub(super) async fn read(&self, name: &str) -> Result<(), CallError> {
        let start = self.shared.clock.now();
        let counter = Object::counter(&self.tenant, name);
        let count = self.call(counter, "read", json!([])).await?;
        self.record_counter(name, Change::Read(count.as_u64().expect("a count")), start);
        Ok(())
    }

    async fn transfer(&self, name: &str, rng: &mut Rng) {
        let number = self.shared.transfers.fetch_add(1, Ordering::Relaxed);
        let id = format!("t{number}");
        let is_large = number.is_multiple_of(LARGE_TRANSFER_INTERVAL);
        let options = self.shared.options;
        let is_booking = options.bookings && number % PLAIN_TRANSFER_INTERVAL != 1;
        let is_doomed = is_booking && options.aborts && rng.below(DOOMED_BOOKING_INTERVAL) == 0;
        let args = json!([{
            "id": id,
            "from": format!("a{}", rng.below(ACCOUNTS)),
            "to": format!("a{}", rng.below(ACCOUNTS)),
            "amount": 1 + rng.below(100),
            "large": is_large,
            "booking": is_booking,
            "doomed": is_doomed,
        }]);
        let start = self.shared.clock.now();
        let ledger = Object::ledger(&self.tenant, name);
        let action = match self.call(ledger, "transfer", args).await {
            Ok(_) => {
                assert!(!is_doomed, "{id} has succeeded without its statement");
                self.shared.history.lock().large_transfers += usize::from(is_large);
                ListAction::Appended(id)
            }
            Err(CallError::NotRun(_)) => ListAction::Rejected(id),
            Err(_) if is_doomed => ListAction::Rejected(id),
            Err(_) => ListAction::Tried(id),
        };
        self.record_ledger(name, action, start);
    }

    pub(super) async fn audit(&self, name: &str) -> Result<(), CallError> {
        let start = self.shared.clock.now();
        let ledger = Object::ledger(&self.tenant, name);
        let ids = self.call(ledger, "audit", json!([])).await?;
        let ids = serde_json::from_value(ids).expect("a list of ids");
        self.record_ledger(name, ListAction::Read(ids), start);
        Ok(())
    }

    fn record_counter(&self, name: &str, change: Change, start: u64) {
        let event = VersionEvent {
            client: self.name.clone(),
            change,
            start,
            end: self.shared.clock.now(),
        };
        let counters = &mut self.shared.history.lock().counters;
        counters.entry(name.to_owned()).or_default().push(event);
    }

    fn record_ledger(&self, name: &str, action: ListAction, start: u64) {
        let event = ListEvent {
            key: name.to_owned(),
            client: self.name.clone(),
            action,
            start,
            end: self.shared.clock.now(),
        };
        self.shared.history.lock().ledgers.push(event);
    }

    /// Checks the stored pages of an object, and not those that its live instance has cached.
    pub(super) async fn check_integrity(&self, object: Object) {
        self.abort(object.clone()).await;
        let report = object.retry("integrity").await;
        assert_eq!(report, json!(["ok"]), "{}", object.name);
    }
}
