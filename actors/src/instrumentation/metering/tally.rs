//! The atomic counters of one namespace or function, and the table that holds them.

use std::borrow::Borrow;
use std::collections::HashMap;
use std::hash::Hash;
use std::ops::AddAssign;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};

use hashlink::DefaultHashBuilder;
use orama_proto::Timestamp;
use parking_lot::RwLock;

use super::{Quantity, Totals};

/// The upper bounds of the duration histograms, in microseconds.
pub(super) const BUCKETS: [u64; 8] = [
    1_000, 10_000, 30_000, 100_000, 300_000, 1_000_000, 3_000_000, 10_000_000,
];

/// The classes of the statuses that a function can return.
pub(super) const STATUS_CLASSES: [&str; 4] = ["2xx", "3xx", "4xx", "5xx"];

pub(super) fn bucket_of(micros: u64) -> usize {
    BUCKETS.iter().take_while(|bound| micros > **bound).count()
}

/// Times are counted in thousandths of their unit, so that short invocations are not rounded to 0.
fn parts_per_unit(quantity: Quantity) -> u64 {
    match quantity {
        Quantity::CpuMicros | Quantity::MemoryMibMillis | Quantity::SqlMicros => 1_000,
        _ => 1,
    }
}

/// A histogram. The buckets are not cumulative, and the last one has no upper bound.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub(super) struct Durations<T = u64> {
    pub(super) buckets: [T; BUCKETS.len() + 1],
    pub(super) micros: T,
}

/// The values that were taken from a [`Tally`], or a sum of such values.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub(super) struct Sample {
    pub(super) totals: Totals,
    /// The durations of successful attempts, then of failed attempts.
    pub(super) durations: [Durations; 2],
    pub(super) responses: [u64; STATUS_CLASSES.len()],
    /// Successful attempts that returned a 5xx status.
    pub(super) returned_5xx: u64,
}

impl AddAssign<&Self> for Sample {
    fn add_assign(&mut self, other: &Self) {
        self.totals += other.totals;
        self.returned_5xx += other.returned_5xx;
        for (sum, other) in self.responses.iter_mut().zip(other.responses) {
            *sum += other;
        }
        for (sum, other) in self.durations.iter_mut().zip(&other.durations) {
            sum.micros += other.micros;
            for (sum, other) in sum.buckets.iter_mut().zip(other.buckets) {
                *sum += other;
            }
        }
    }
}

/// The usage since the last [`Table::drain`].
#[derive(Default)]
pub(super) struct Tally {
    parts: [AtomicU64; Quantity::ALL.len()],
    durations: [Durations<AtomicU64>; 2],
    responses: [AtomicU64; STATUS_CLASSES.len()],
    returned_5xx: AtomicU64,
    pub(super) is_deleted: AtomicBool,
    /// The creation time of the namespace whose usage counts here.
    owner: Timestamp,
}

impl Tally {
    pub(super) fn add(&self, quantity: Quantity, amount: u64) {
        self.add_parts(quantity, amount.saturating_mul(parts_per_unit(quantity)));
    }

    /// Adds nanoseconds of a time, or MiB × microseconds of memory.
    pub(super) fn add_parts(&self, quantity: Quantity, parts: u64) {
        self.parts[quantity as usize].fetch_add(parts, Relaxed);
    }

    pub(super) fn observe(&self, has_failed: bool, micros: u64) {
        let durations = &self.durations[usize::from(has_failed)];
        durations.buckets[bucket_of(micros)].fetch_add(1, Relaxed);
        durations.micros.fetch_add(micros, Relaxed);
    }

    pub(super) fn count_response(&self, status: u16, has_failed: bool) {
        self.responses[usize::from(status / 100).clamp(2, 5) - 2].fetch_add(1, Relaxed);
        if status >= 500 && !has_failed {
            self.returned_5xx.fetch_add(1, Relaxed);
        }
    }

    /// Reads every counter in whole units. `read` gets the counter and its parts per unit.
    fn sample(&self, read: impl Fn(&AtomicU64, u64) -> u64) -> Option<Sample> {
        let mut totals = Totals::default();
        for quantity in Quantity::ALL {
            totals[quantity] = read(&self.parts[quantity as usize], parts_per_unit(quantity));
        }
        let durations = self.durations.each_ref().map(|durations| Durations {
            buckets: durations.buckets.each_ref().map(|count| read(count, 1)),
            micros: read(&durations.micros, 1),
        });
        let sample = Sample {
            totals,
            durations,
            responses: self.responses.each_ref().map(|count| read(count, 1)),
            returned_5xx: read(&self.returned_5xx, 1),
        };
        Some(sample).filter(|sample| *sample != Sample::default())
    }

    fn is_empty(&self) -> bool {
        self.sample(|counter, unit| counter.load(Relaxed) / unit)
            .is_none()
    }

    /// Removes the whole units, and leaves the fractions. Only one thread may take at a time.
    fn take(&self) -> Option<Sample> {
        self.sample(|counter, unit| {
            let units = counter.load(Relaxed) / unit;
            if units > 0 {
                counter.fetch_sub(units * unit, Relaxed);
            }
            units
        })
    }
}

/// The tallies that are referenced or not empty.
pub(super) struct Table<K>(RwLock<HashMap<K, Arc<Tally>, DefaultHashBuilder>>);

impl<K: Hash + Eq + Clone> Table<K> {
    pub(super) fn new() -> Self {
        Self(RwLock::default())
    }

    pub(super) fn get<Q: Hash + Eq + ?Sized>(&self, key: &Q) -> Option<(K, Arc<Tally>)>
    where
        K: Borrow<Q>,
    {
        let table = self.0.read();
        let (key, tally) = table.get_key_value(key)?;
        Some((key.clone(), Arc::clone(tally)))
    }

    /// The tally of a key that is known to exist. It replaces that of an earlier namespace with the same name.
    pub(super) fn entry(&self, key: K, owner: Timestamp) -> Arc<Tally> {
        let new_tally = || {
            Arc::new(Tally {
                owner,
                ..Tally::default()
            })
        };
        let mut table = self.0.write();
        let tally = table.entry(key).or_insert_with(new_tally);
        if tally.owner != owner {
            tally.is_deleted.store(true, Relaxed);
            *tally = new_tally();
        }
        tally.is_deleted.store(false, Relaxed);
        Arc::clone(tally)
    }

    /// Each key with the creation time of its namespace.
    pub(super) fn owners(&self) -> Vec<(K, Timestamp)> {
        let table = self.0.read();
        table
            .iter()
            .map(|(key, tally)| (key.clone(), tally.owner))
            .collect()
    }

    /// Stops reading the tallies of a deleted namespace, whose functions may still run.
    pub(super) fn detach(&self, has_name: impl Fn(&K) -> bool, owner: Timestamp) {
        let mut table = self.0.write();
        for (_, tally) in table.extract_if(|key, it| has_name(key) && it.owner == owner) {
            tally.is_deleted.store(true, Relaxed);
        }
    }

    /// Takes the counts since the last call. Calls must not overlap.
    pub(super) fn drain(&self, mut on_sample: impl FnMut(&K, Timestamp, &Sample)) {
        for (key, tally) in self.0.read().iter() {
            if let Some(sample) = tally.take() {
                on_sample(key, tally.owner, &sample);
            }
        }
    }

    /// Removes empty, unreferenced tallies, and marks the tallies of deleted keys.
    pub(super) fn prune(&self, exists: impl Fn(&K) -> bool) {
        self.0
            .write()
            .retain(|_, tally| Arc::get_mut(tally).is_none_or(|tally| !tally.is_empty()));
        for (key, tally) in self.0.read().iter() {
            tally.is_deleted.store(!exists(key), Relaxed);
        }
    }

    pub(super) fn len(&self) -> usize {
        self.0.read().len()
    }
}
