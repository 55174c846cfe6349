//! Keeps the traffic of the last hour, minute by minute.

use std::collections::BTreeMap;
use std::ops::AddAssign;

use orama_proto::api::stats::Traffic;
use orama_proto::{FunctionName, Namespace, Timestamp};
use serde::{Deserialize, Serialize};

use super::tally::{BUCKETS, Sample, bucket_of};
use super::{FunctionKey, Quantity};

/// The minutes that are kept, including the current one.
pub const HISTORY_MINUTES: u64 = 60;
/// A past minute keeps this many namespaces and functions, ranked by CPU time.
const ENTRIES_PER_MINUTE_MAX: usize = 500;
/// The length of a ranking.
const RANKED_MAX: usize = 100;

/// The number of a time's minute since 1970.
pub(crate) fn minute_of(time: Timestamp) -> u64 {
    time.secs() / 60
}

pub(crate) fn start_of(minute: u64) -> Timestamp {
    Timestamp(minute.saturating_mul(60_000_000))
}

/// Traffic in a form that can be added up.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
pub(crate) struct Counts {
    requests: u64,
    failed: u64,
    returned_5xx: u64,
    cpu_micros: u64,
    sql_micros: u64,
    duration_micros: u64,
    buckets: [u64; BUCKETS.len() + 1],
}

impl From<&Sample> for Counts {
    fn from(sample: &Sample) -> Self {
        let [succeeded, failed] = &sample.durations;
        Self {
            requests: sample.totals[Quantity::Requests],
            failed: failed.buckets.iter().sum(),
            returned_5xx: sample.returned_5xx,
            cpu_micros: sample.totals[Quantity::CpuMicros],
            sql_micros: sample.totals[Quantity::SqlMicros],
            duration_micros: succeeded.micros + failed.micros,
            buckets: std::array::from_fn(|at| succeeded.buckets[at] + failed.buckets[at]),
        }
    }
}

impl AddAssign for Counts {
    fn add_assign(&mut self, other: Self) {
        self.requests += other.requests;
        self.failed += other.failed;
        self.returned_5xx += other.returned_5xx;
        self.cpu_micros += other.cpu_micros;
        self.sql_micros += other.sql_micros;
        self.duration_micros += other.duration_micros;
        for (sum, other) in self.buckets.iter_mut().zip(other.buckets) {
            *sum += other;
        }
    }
}

impl From<Counts> for Traffic {
    fn from(counts: Counts) -> Self {
        let invocations: u64 = counts.buckets.iter().sum();
        let ms = |micros: f64| micros.round() / 1e3;
        let mean = (invocations > 0).then(|| counts.duration_micros as f64 / invocations as f64);
        Self {
            requests: counts.requests,
            invocations,
            failed: counts.failed,
            errors: counts.failed + counts.returned_5xx,
            cpu_ms: ms(counts.cpu_micros as f64),
            sql_ms: ms(counts.sql_micros as f64),
            mean_ms: mean.map(ms),
            p95_ms: counts.quantile(0.95).map(ms),
        }
    }
}

impl Counts {
    pub(super) fn observe(&mut self, has_failed: bool, micros: u64) {
        self.failed += u64::from(has_failed);
        self.duration_micros += micros;
        self.buckets[bucket_of(micros)] += 1;
    }

    /// Interpolates within a bucket, as Prometheus does. In microseconds.
    fn quantile(&self, share: f64) -> Option<f64> {
        let mut rank = share * self.buckets.iter().sum::<u64>() as f64;
        let mut lower = 0.0;
        for (at, count) in self.buckets.iter().map(|count| *count as f64).enumerate() {
            let upper = BUCKETS.get(at).map_or(lower, |bound| *bound as f64);
            if count > 0.0 && rank <= count {
                // Cap the estimate: no invocation can have taken longer than the sum of all durations.
                return Some(
                    (lower + (upper - lower) * rank / count).min(self.duration_micros as f64),
                );
            }
            rank -= count;
            lower = upper;
        }
        None
    }
}

/// The part of the history that a reader wants.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Selection {
    /// `None` selects all namespaces.
    pub(crate) namespace: Option<Namespace>,
    /// Only this function of the namespace.
    pub(crate) function: Option<FunctionName>,
    pub(crate) first_minute: u64,
}

/// The selected traffic of one node, or of several. The rankings have the most CPU time first.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Excerpt {
    pub(crate) minutes: BTreeMap<u64, Counts>,
    pub(crate) namespaces: Vec<(Namespace, Counts)>,
    pub(crate) functions: Vec<(FunctionKey, Counts)>,
}

impl Excerpt {
    pub(crate) fn merge(&mut self, other: Self) {
        for (minute, counts) in other.minutes {
            *self.minutes.entry(minute).or_default() += counts;
        }
        self.namespaces = busiest(
            self.namespaces.drain(..).chain(other.namespaces),
            RANKED_MAX,
        );
        self.functions = busiest(self.functions.drain(..).chain(other.functions), RANKED_MAX);
    }
}

/// Sums the entries by key, and returns the `limit` keys with the most CPU time.
fn busiest<K: Ord>(
    entries: impl IntoIterator<Item = (K, Counts)>,
    limit: usize,
) -> Vec<(K, Counts)> {
    let mut sums = BTreeMap::<K, Counts>::new();
    for (key, counts) in entries {
        *sums.entry(key).or_default() += counts;
    }
    let mut sums: Vec<_> = sums.into_iter().collect();
    sums.sort_by_key(|(_, counts)| std::cmp::Reverse((counts.cpu_micros, counts.requests)));
    sums.truncate(limit);
    sums
}

fn ranking<'a, K: Ord + Clone + 'a>(
    entries: impl Iterator<Item = (&'a K, &'a Counts)>,
) -> Vec<(K, Counts)> {
    let entries = busiest(entries.map(|(key, counts)| (key, *counts)), RANKED_MAX).into_iter();
    entries.map(|(key, counts)| (key.clone(), counts)).collect()
}

fn trim<K: Ord>(entries: &mut BTreeMap<K, Counts>) {
    if entries.len() > ENTRIES_PER_MINUTE_MAX {
        *entries = BTreeMap::from_iter(busiest(std::mem::take(entries), ENTRIES_PER_MINUTE_MAX));
    }
}

#[derive(Default)]
pub(super) struct Minute {
    /// Includes the namespaces that were trimmed or deleted.
    total: Counts,
    namespaces: BTreeMap<Namespace, Counts>,
    functions: BTreeMap<FunctionKey, Counts>,
}

impl Minute {
    pub(super) fn add_to_total(&mut self, sample: &Sample) {
        self.total += sample.into();
    }

    pub(super) fn add_namespace(&mut self, namespace: &Namespace, sample: &Sample) {
        *self.namespaces.entry(namespace.clone()).or_default() += sample.into();
    }

    pub(super) fn add_function(&mut self, function: &FunctionKey, sample: &Sample) {
        *self.functions.entry(function.clone()).or_default() += sample.into();
    }
}

/// A [`Minute`] as one node sends it to another.
#[derive(Serialize, Deserialize)]
pub(crate) struct MinuteRecord {
    minute: u64,
    total: Counts,
    namespaces: Vec<(Namespace, Counts)>,
    functions: Vec<(FunctionKey, Counts)>,
}

#[derive(Default)]
pub(super) struct History {
    minutes: BTreeMap<u64, Minute>,
    /// For each name in the minutes, the creation time of the namespace whose traffic that is.
    owners: BTreeMap<Namespace, Timestamp>,
}

impl History {
    /// The current minute. Starting a new minute trims earlier minutes, and drops any that a wrong clock put in the
    /// future.
    pub(super) fn at(&mut self, now: Timestamp) -> &mut Minute {
        let now = minute_of(now);
        if !self.minutes.contains_key(&now) {
            self.minutes.retain(|at, minute| {
                trim(&mut minute.namespaces);
                trim(&mut minute.functions);
                *at < now && now - at < HISTORY_MINUTES
            });
        }
        self.minutes.entry(now).or_default()
    }

    /// Call this before adding traffic of a namespace. It removes that of an earlier namespace with the same name.
    pub(super) fn claim(&mut self, namespace: &Namespace, created_at: Timestamp) {
        if self.owners.get(namespace) != Some(&created_at)
            && self.owners.insert(namespace.clone(), created_at).is_some()
        {
            self.remove(namespace);
        }
    }

    pub(super) fn remove_deleted(&mut self, created_at: impl Fn(&Namespace) -> Option<Timestamp>) {
        let deleted = self
            .owners
            .extract_if(.., |namespace, owner| created_at(namespace) != Some(*owner));
        for (namespace, _) in Vec::from_iter(deleted) {
            self.remove(&namespace);
        }
    }

    fn remove(&mut self, namespace: &Namespace) {
        for minute in self.minutes.values_mut() {
            minute.namespaces.remove(namespace);
            minute.functions.retain(|(owner, _), _| owner != namespace);
        }
    }

    pub(super) fn take(&mut self) -> Vec<MinuteRecord> {
        let to_record = |(minute, counts): (u64, Minute)| MinuteRecord {
            minute,
            total: counts.total,
            namespaces: busiest(counts.namespaces, ENTRIES_PER_MINUTE_MAX),
            functions: busiest(counts.functions, ENTRIES_PER_MINUTE_MAX),
        };
        std::mem::take(&mut self.minutes)
            .into_iter()
            .map(to_record)
            .collect()
    }

    pub(super) fn add(
        &mut self,
        mut record: MinuteRecord,
        now: Timestamp,
        created_at: impl Fn(&Namespace) -> Option<Timestamp>,
    ) {
        let mut claim = |namespace: &Namespace| {
            created_at(namespace)
                .inspect(|owner| self.claim(namespace, *owner))
                .is_some()
        };
        record.namespaces.retain(|(namespace, _)| claim(namespace));
        record
            .functions
            .retain(|((namespace, _), _)| claim(namespace));
        // This drops the minutes that are too old.
        self.at(now);
        // The sender's clock may be ahead.
        let minute = self
            .minutes
            .entry(record.minute.min(minute_of(now)))
            .or_default();
        minute.total += record.total;
        for (namespace, counts) in record.namespaces {
            *minute.namespaces.entry(namespace).or_default() += counts;
        }
        for (function, counts) in record.functions {
            *minute.functions.entry(function).or_default() += counts;
        }
    }

    pub(super) fn select(&self, selection: &Selection) -> Excerpt {
        let namespace = selection.namespace.as_ref();
        let function = selection.function.as_ref();
        let minutes = || self.minutes.range(selection.first_minute..);
        let counts = |minute: &Minute| match (namespace, function) {
            (None, _) => Some(minute.total),
            (Some(namespace), None) => minute.namespaces.get(namespace).copied(),
            (Some(namespace), Some(name)) => {
                let key = (namespace.clone(), name.clone());
                minute.functions.get(&key).copied()
            }
        };
        let is_selected = |owner: &Namespace| namespace.is_none_or(|namespace| namespace == owner);
        let namespaces = minutes()
            .flat_map(|(_, minute)| &minute.namespaces)
            .filter(|(owner, _)| is_selected(owner));
        let functions =
            minutes()
                .flat_map(|(_, minute)| &minute.functions)
                .filter(|((owner, name), _)| {
                    is_selected(owner) && function.is_none_or(|value| value == name)
                });
        let series = minutes().filter_map(|(at, minute)| Some((*at, counts(minute)?)));
        Excerpt {
            minutes: series.collect(),
            namespaces: ranking(namespaces),
            functions: ranking(functions),
        }
    }

    /// The number of entries in all minutes.
    pub(super) fn len(&self) -> usize {
        let entries = |minute: &Minute| minute.namespaces.len() + minute.functions.len();
        self.minutes.values().map(entries).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ALL: Selection = Selection {
        namespace: None,
        function: None,
        first_minute: 0,
    };

    fn add(history: &mut History, minute: u64, name: &str, cpu_micros: u64) {
        let mut sample = Sample::default();
        sample.totals[Quantity::Requests] = 1;
        sample.totals[Quantity::CpuMicros] = cpu_micros;
        let namespace = Namespace::parse(name).unwrap();
        let minute = history.at(start_of(minute));
        minute.add_to_total(&sample);
        minute.add_namespace(&namespace, &sample);
        minute.add_function(&(namespace, FunctionName::parse("f").unwrap()), &sample);
    }

    #[test]
    fn past_minute_keeps_the_busiest_entries_and_the_total() {
        let mut history = History::default();
        for number in 0..600 {
            add(&mut history, 7, &format!("shop{number}"), number);
        }
        history.at(start_of(8));
        assert_eq!(history.len(), 2 * ENTRIES_PER_MINUTE_MAX);
        let excerpt = history.select(&ALL);
        assert_eq!(excerpt.minutes[&7].requests, 600);
        assert_eq!(excerpt.namespaces.len(), RANKED_MAX);
        assert_eq!(excerpt.namespaces[0].0.as_str(), "shop599");
    }

    #[test]
    fn only_the_last_hour_is_kept_even_if_the_clock_jumps() {
        let mut history = History::default();
        for minute in [9_000, 100, 101, 160] {
            add(&mut history, minute, "shop", 1);
        }
        let minutes = |selection| Vec::from_iter(history.select(selection).minutes.into_keys());
        assert_eq!(minutes(&ALL), [101, 160]);
        let recent = Selection {
            first_minute: 102,
            ..ALL
        };
        assert_eq!(minutes(&recent), [160]);
    }

    #[test]
    fn the_95th_percentile_is_interpolated() {
        let p95 = |buckets, duration_micros| {
            let counts = Counts {
                buckets,
                duration_micros,
                ..Counts::default()
            };
            Traffic::from(counts).p95_ms
        };
        assert_eq!(p95([0; 9], 0), None);
        assert_eq!(p95([90, 0, 10, 0, 0, 0, 0, 0, 0], 250_000), Some(20.0));
        assert_eq!(p95([0, 1, 0, 0, 0, 0, 0, 0, 0], 2_000), Some(2.0));
        assert_eq!(p95([0, 0, 0, 0, 0, 0, 0, 0, 2], 50_000_000), Some(10_000.0));
    }
}
