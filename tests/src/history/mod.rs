//! Records the operations of clients, and checks that the history is linearizable.
//!
//! - [`clients`] operate on registers, [`Recorder`] collects their [`Event`]s, and [`check`] checks each key.
//! - [`versions`] checks a counter, such as the version number of a function.
//! - [`lists`] checks append-only lists.
//! - [`transactions`] checks that transactions over several lists are strictly serializable.

pub mod clients;
pub mod lists;
mod register;
#[cfg(test)]
mod register_tests;
mod search;
pub mod transactions;
pub mod versions;

pub use register::{Violation, check};

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

use parking_lot::Mutex;

/// An operation on a register.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Action {
    /// Reads the value.
    Read,
    /// Sets the value unconditionally.
    Write(String),
    /// Compare-and-swap.
    Swap {
        /// The required current value, or `None` if the register must be empty.
        expected: Option<String>,
        /// The value to write.
        new: String,
    },
}

/// The result of an operation, as the client saw it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Outcome {
    /// A read returned this value.
    Value(Option<String>),
    /// The change happened.
    Done,
    /// The swap did not find the expected value.
    Mismatch,
    /// The operation certainly had no effect.
    Failed,
    /// The operation may take effect at any time after its start, or never.
    Unknown,
}

/// One operation of one client. Times are nanoseconds of one clock.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Event {
    /// The register.
    pub key: String,
    /// The client's name, for failure messages.
    pub client: String,
    /// The requested operation.
    pub action: Action,
    /// Its result.
    pub outcome: Outcome,
    /// When it was sent.
    pub start: u64,
    /// When the response arrived, or the client gave up.
    pub end: u64,
}

/// Collects events of many tasks. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Recorder {
    began: Instant,
    events: Arc<Mutex<Vec<Event>>>,
    values: Arc<AtomicU64>,
}

impl Default for Recorder {
    fn default() -> Self {
        Self {
            began: Instant::now(),
            events: Arc::default(),
            values: Arc::default(),
        }
    }
}

impl Recorder {
    /// The current time on the history's clock.
    pub fn now(&self) -> u64 {
        u64::try_from(self.began.elapsed().as_nanos()).unwrap_or(u64::MAX)
    }
    /// Returns a unique value. The checker requires that no value is written twice.
    pub fn fresh_value(&self, client: &str) -> String {
        format!("{client}-{}", self.values.fetch_add(1, Ordering::Relaxed))
    }
    /// Records an operation.
    pub fn record(&self, event: Event) {
        self.events.lock().push(event);
    }
    /// The number of events.
    pub fn len(&self) -> usize {
        self.events.lock().len()
    }
    /// Whether there are no events.
    pub fn is_empty(&self) -> bool {
        self.events.lock().is_empty()
    }
    /// All events, in order of completion.
    pub fn events(&self) -> Vec<Event> {
        self.events.lock().clone()
    }
}
