//! Chooses the namespaces or functions that get series of their own, and sums up the others.
//!
//! Each increment goes to exactly one series and never moves, so no counter jumps or falls when the choice changes.

use std::collections::HashMap;
use std::hash::Hash;

use super::Quantity;
use super::tally::Sample;

/// The maximum number of namespaces, or functions, with their own series.
pub(super) const NAMED_MAX: usize = 100;
/// The maximum number of series that one scrape replaces. That scrape reports both the old and the new series.
pub(super) const REPLACED_MAX: usize = 10;
/// The share of a score that is left after [`Busiest::decay`]: a half-life of about a minute.
const DECAY: f64 = 0.9;
/// Lower scores are dropped.
const SCORE_MIN: f64 = 0.1;
/// To replace a series, a key needs twice that series' score plus this margin. This prevents flapping.
const MARGIN: f64 = 10.0;

pub(super) struct Busiest<K> {
    /// The usage of each key since it got its series.
    named: HashMap<K, Sample>,
    other: Sample,
    scores: HashMap<K, f64>,
}

/// One point for each request, attempt and message, each millisecond of CPU or SQL time, and each 100 kB.
fn score(sample: &Sample) -> f64 {
    let total = |quantity| sample.totals[quantity] as f64;
    let attempts: u64 = sample
        .durations
        .iter()
        .flat_map(|histogram| histogram.buckets)
        .sum();
    attempts as f64
        + total(Quantity::Requests)
        + total(Quantity::Messages)
        + (total(Quantity::CpuMicros) + total(Quantity::SqlMicros)) / 1e3
        + (total(Quantity::BytesIn) + total(Quantity::BytesOut)) / 1e5
}

impl<K: Hash + Eq + Clone> Busiest<K> {
    pub(super) fn new() -> Self {
        Self {
            named: HashMap::new(),
            other: Sample::default(),
            scores: HashMap::new(),
        }
    }

    pub(super) fn add(&mut self, key: &K, sample: &Sample) {
        *self.scores.entry(key.clone()).or_default() += score(sample);
        if self.named.len() < NAMED_MAX || self.named.contains_key(key) {
            *self.named.entry(key.clone()).or_default() += sample;
        } else {
            self.other += sample;
        }
    }

    pub(super) fn decay(&mut self) {
        self.scores.retain(|_, score| {
            *score *= DECAY;
            *score >= SCORE_MIN
        });
    }

    pub(super) fn retain(&mut self, exists: impl Fn(&K) -> bool) {
        self.named.retain(|key, _| exists(key));
        self.scores.retain(|key, _| exists(key));
    }

    /// The values of all series. The entry without a key sums up the unnamed keys. Series are replaced only here, so
    /// that Prometheus sees the last value of an old series, and sees a new series start at 0.
    pub(super) fn scrape(&mut self) -> Vec<(Option<K>, Sample)> {
        let mut series = vec![(None, self.other)];
        let mut named = Vec::new();
        for (key, sample) in &self.named {
            series.push((Some(key.clone()), *sample));
            named.push((key.clone(), self.scores.get(key).copied().unwrap_or(0.0)));
        }
        let mut unnamed: Vec<_> = self
            .scores
            .iter()
            .filter(|(key, _)| !self.named.contains_key(key))
            .collect();
        named.sort_unstable_by(|a, b| a.1.total_cmp(&b.1));
        unnamed.sort_unstable_by(|a, b| b.1.total_cmp(a.1));
        for ((old, old_score), (new, new_score)) in
            named.into_iter().zip(unnamed).take(REPLACED_MAX)
        {
            if *new_score > 2.0 * old_score + MARGIN {
                self.named.remove(&old);
                self.named.insert(new.clone(), Sample::default());
                series.push((Some(new.clone()), Sample::default()));
            }
        }
        series
    }
}
