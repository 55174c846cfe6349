//! The recent cost per invocation of each function version on this node.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread::ThreadId;
use std::time::Duration;

use hashlink::DefaultHashBuilder;
use orama_proto::function::FunctionVersion;
use parking_lot::{Mutex, RwLock};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::meter::ACTIVE_MAX;
use crate::admission::queue::{Patience, Queue};
use crate::instrumentation::metering::{FunctionAccount, Metering};

/// The CPU time of one round trip to a peer, on both nodes together. A function that needs less is never
/// forwarded, queued or shed, and only some of its invocations are measured.
pub(crate) const CHEAP: Duration = Duration::from_micros(250);
/// A new sample has a weight of `1 / SAMPLES` in the moving averages.
const SAMPLES: u32 = 8;
/// The maximum number of function versions in the table. It exceeds the modules that a node usually has room for.
const FUNCTIONS_MAX: usize = 16_384;

/// The cost of one invocation, or the moving average of many.
#[derive(Debug, Clone, Copy, PartialEq, Default)]
pub(crate) struct Cost {
    pub(crate) cpu: Duration,
    /// Time spent waiting for host functions and timers.
    pub(crate) waiting: Duration,
    pub(crate) sql_calls: f64,
    pub(crate) output_bytes: f64,
}

impl Cost {
    /// The load of one unfinished invocation: its CPU time, weighted by the fraction of its duration in which it is
    /// runnable.
    pub(crate) fn load(&self) -> Duration {
        let runnable_fraction = self.cpu.div_duration_f64(self.cpu + self.waiting);
        Duration::try_from_secs_f64(self.cpu.as_secs_f64() * runnable_fraction).unwrap_or_default()
    }
}

#[derive(Default)]
struct Averages {
    samples: u32,
    mean: Cost,
    /// The mean logarithm of the CPU time in seconds, which rare long invocations hardly move.
    log_cpu: f64,
}

/// The recent cost of one function version, and its start queues.
#[derive(Default)]
pub(crate) struct FunctionCost {
    /// Kept here, so that an invocation needs no second lookup.
    pub(crate) account: FunctionAccount,
    averages: Mutex<Averages>,
    /// Derived from the averages, and stored separately so that a cheap invocation takes no lock.
    is_cheap: AtomicBool,
    /// Set when an invocation that was not measured took long.
    wants_sample: AtomicBool,
    /// Measured invocations that wait for a host function or timer now.
    pub(super) waiting: AtomicUsize,
    pub(crate) patience: Arc<Patience>,
    queues: Mutex<HashMap<ThreadId, Arc<Queue>>>,
}

impl FunctionCost {
    /// `None` until an invocation has ended on this node.
    pub(crate) fn mean(&self) -> Option<Cost> {
        let averages = self.averages.lock();
        (averages.samples > 0).then_some(averages.mean)
    }

    /// Whether the function is known to cost less than [`CHEAP`].
    pub(crate) fn is_cheap(&self) -> bool {
        self.is_cheap.load(Ordering::Relaxed)
    }

    /// Forces the next invocation to be measured, even if the function is cheap.
    pub(crate) fn measure_next(&self) {
        self.wants_sample.store(true, Ordering::Relaxed);
    }

    /// Whether the next invocation must be measured.
    pub(crate) fn wants_sample(&self) -> bool {
        !self.is_cheap() || self.wants_sample.load(Ordering::Relaxed)
    }

    /// How many invocations wait for a host function or timer on this node.
    pub(crate) fn waiting_now(&self) -> usize {
        self.waiting.load(Ordering::Relaxed)
    }

    /// The geometric mean of the CPU time.
    pub(super) fn typical_cpu(&self) -> Option<Duration> {
        let averages = self.averages.lock();
        let seconds = (averages.samples > 0).then(|| averages.log_cpu.exp())?;
        Duration::try_from_secs_f64(seconds).ok()
    }

    pub(crate) fn record(&self, sample: Cost) {
        let mut averages = self.averages.lock();
        averages.samples = (averages.samples + 1).min(SAMPLES);
        let weight = 1.0 / f64::from(averages.samples);
        let mix = |old: f64, new: f64| old + (new - old) * weight;
        let mix_time =
            |old: Duration, new: Duration| old.mul_f64(1.0 - weight) + new.mul_f64(weight);
        let old = averages.mean;
        averages.mean = Cost {
            cpu: mix_time(old.cpu, sample.cpu),
            waiting: mix_time(old.waiting, sample.waiting),
            sql_calls: mix(old.sql_calls, sample.sql_calls),
            output_bytes: mix(old.output_bytes, sample.output_bytes),
        };
        averages.log_cpu = mix(averages.log_cpu, sample.cpu.as_secs_f64().max(1e-6).ln());
        self.is_cheap
            .store(averages.mean.cpu < CHEAP, Ordering::Relaxed);
        self.wants_sample.store(false, Ordering::Relaxed);
    }

    /// The function's start queue on the calling thread.
    pub(super) fn queue_here(&self) -> Arc<Queue> {
        let thread = std::thread::current().id();
        let new = || Arc::new(Queue::new(ACTIVE_MAX));
        Arc::clone(self.queues.lock().entry(thread).or_insert_with(new))
    }
}

/// The costs of the function versions that this node has seen.
pub(crate) struct CostTable {
    costs: RwLock<HashMap<u64, Arc<FunctionCost>, DefaultHashBuilder>>,
    metering: Metering,
}

impl CostTable {
    pub(super) fn new(metering: Metering) -> Self {
        Self {
            costs: RwLock::default(),
            metering,
        }
    }

    pub(crate) fn for_function(&self, function: &FunctionVersion) -> Arc<FunctionCost> {
        // The platform chooses function ids at random, so no tenant can cause a collision. A restore keeps them,
        // also under another name.
        let namespace = &function.namespace;
        let created_at = namespace.binding().map_or(0, |at| at.0);
        let owner = xxh3_64_with_seed(namespace.as_str().as_bytes(), created_at);
        let key = xxh3_64_with_seed(function.function_id.as_bytes(), owner ^ function.version);
        self.entry(key, || self.metering.function(namespace, &function.name))
    }

    fn entry(&self, key: u64, account: impl FnOnce() -> FunctionAccount) -> Arc<FunctionCost> {
        if let Some(cost) = self.costs.read().get(&key) {
            return Arc::clone(cost);
        }
        let mut table = self.costs.write();
        if table.len() >= FUNCTIONS_MAX {
            // Evict idle functions. A single invocation is enough to measure their cost again.
            table.retain(|_, cost| Arc::strong_count(cost) > 1);
        }
        let new = || FunctionCost {
            account: account(),
            ..FunctionCost::default()
        };
        Arc::clone(table.entry(key).or_insert_with(|| Arc::new(new())))
    }

    pub(super) fn len(&self) -> usize {
        self.costs.read().len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn micros(cpu: u64) -> Cost {
        Cost {
            cpu: Duration::from_micros(cpu),
            ..Cost::default()
        }
    }

    #[test]
    fn cost_of_a_cold_start_decays() {
        let cost = FunctionCost::default();
        assert!(cost.mean().is_none() && !cost.is_cheap());
        cost.record(micros(5_000));
        assert_eq!(cost.mean(), Some(micros(5_000)));
        (0..20).for_each(|_| cost.record(micros(20)));
        assert!(cost.is_cheap());
        cost.measure_next();
        assert!(cost.is_cheap() && cost.wants_sample());
        cost.record(micros(20));
        assert!(!cost.wants_sample());
    }

    #[test]
    fn outlier_moves_the_mean_but_not_the_typical_cost() {
        let cost = FunctionCost::default();
        (0..20).for_each(|_| cost.record(micros(1_000)));
        cost.record(micros(2_000_000));
        assert!(cost.mean().unwrap().cpu > Duration::from_millis(200));
        assert!(cost.typical_cpu().unwrap() < Duration::from_millis(3));
    }

    #[test]
    fn mostly_waiting_invocation_adds_little_load() {
        let mostly_waiting = Cost {
            waiting: Duration::from_millis(999),
            ..micros(1_000)
        };
        assert_eq!(micros(1_000).load(), Duration::from_millis(1));
        assert_eq!(mostly_waiting.load(), Duration::from_micros(1));
        assert_eq!(micros(0).load(), Duration::ZERO);
    }

    #[test]
    fn a_full_table_keeps_only_running_functions() {
        let table = CostTable::new(Metering::default());
        let entry = |key| table.entry(key, FunctionAccount::default);
        let running = entry(0);
        for key in 1..3 * FUNCTIONS_MAX as u64 {
            entry(key);
            assert!(table.len() <= FUNCTIONS_MAX);
        }
        assert!(Arc::ptr_eq(&running, &entry(0)));
    }
}
