//! Handles that record usage for one namespace or function without a table lookup.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use orama_proto::Namespace;
use orama_proto::limits::MIB;

use super::Quantity;
use super::tally::Tally;

/// Records the usage of one namespace.
pub struct Account {
    pub(super) namespace: Namespace,
    pub(super) tally: Arc<Tally>,
}

impl Account {
    pub fn add(&self, quantity: Quantity, amount: u64) {
        self.tally.add(quantity, amount);
    }

    /// Whether this is the account of `namespace`, and the namespace is not known to be deleted.
    pub fn belongs_to(&self, namespace: &str) -> bool {
        self.namespace.as_str() == namespace && !self.tally.is_deleted.load(Ordering::Relaxed)
    }

    /// Adds to [`Quantity::CpuMicros`] or [`Quantity::SqlMicros`] without rounding.
    pub(crate) fn add_time(&self, quantity: Quantity, time: Duration) {
        self.tally.add_parts(quantity, nanos(time));
    }
}

/// Records the usage of one function and its namespace. A default account is a dummy that is never read.
#[derive(Clone, Default)]
pub(crate) struct FunctionAccount {
    pub(super) namespace: Arc<Tally>,
    pub(super) function: Arc<Tally>,
}

impl FunctionAccount {
    /// Counts the start of a guest.
    pub(crate) fn started(&self) {
        self.namespace.add(Quantity::Invocations, 1);
    }

    pub(crate) fn used_cpu(&self, time: Duration) {
        let nanos = nanos(time);
        self.namespace.add_parts(Quantity::CpuMicros, nanos);
        self.function.add_parts(Quantity::CpuMicros, nanos);
    }

    /// A guest has ended. `sql_wait` counts only for the function, because the namespace's SQL time is measured
    /// where SQLite runs.
    pub(crate) fn ended(
        &self,
        has_failed: bool,
        duration: Duration,
        memory_peak: usize,
        sql_wait: Duration,
    ) {
        let micros = micros(duration);
        self.observe(has_failed, micros);
        let memory = micros.saturating_mul(memory_peak.div_ceil(MIB) as u64);
        self.namespace.add_parts(Quantity::MemoryMibMillis, memory);
        if has_failed {
            self.namespace.add(Quantity::FailedInvocations, 1);
        }
        if !sql_wait.is_zero() {
            self.function
                .add_parts(Quantity::SqlMicros, nanos(sql_wait));
        }
    }

    /// Counts an attempt that failed without a guest outcome. It affects the error rate, but is not billed.
    pub(crate) fn failed_without_guest(&self, duration: Duration) {
        self.observe(true, micros(duration));
    }

    /// Counts the HTTP response of an attempt that has ended.
    pub(crate) fn responded(&self, status: u16, has_failed: bool) {
        self.namespace.count_response(status, has_failed);
        self.function.count_response(status, has_failed);
    }

    fn observe(&self, has_failed: bool, micros: u64) {
        self.namespace.observe(has_failed, micros);
        self.function.observe(has_failed, micros);
    }
}

fn nanos(time: Duration) -> u64 {
    u64::try_from(time.as_nanos()).unwrap_or(0)
}

fn micros(time: Duration) -> u64 {
    u64::try_from(time.as_micros()).unwrap_or(0)
}
