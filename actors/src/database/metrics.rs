//! Metrics of SQL calls.

use std::time::{Duration, Instant};

use orama_proto::metrics::Counters;
use prometheus::{Histogram, HistogramVec};

#[derive(Debug, Clone, Copy)]
pub(super) enum Kind {
    Read,
    Write,
}

/// The values of the label `result`.
const RESULTS: [&str; 6] = [
    "answered",
    "committed",
    "rolled_back",
    "refused",
    "unavailable",
    "failed",
];

/// How an interactive transaction can end.
const ENDINGS: [&str; 8] = [
    "committed",
    "rolled_back",
    "abandoned",
    "conflict",
    "too_long",
    "too_large",
    "unavailable",
    "failed",
];

const BUCKETS: &[f64] = &[
    0.000_2, 0.000_5, 0.001, 0.002, 0.005, 0.01, 0.02, 0.05, 0.1, 0.5, 2.0, 10.0,
];

orama_proto::metrics! {
    pub(super) struct Metrics {
        /// Completed SQL calls from functions and clients, by kind and result.
        calls: Counters("orama_sql_calls_total", &[("kind", &["read", "write"]), ("result", &RESULTS)]),
        /// Interactive transactions of this node's functions, by how they ended. An abandoned one was left open.
        transactions: Counters("orama_sql_interactive_total", &[("result", &ENDINGS)]),
        /// SQL call latency, by kind.
        _seconds: HistogramVec("orama_sql_call_seconds", BUCKETS, &["kind"]),
        reads: Histogram = _seconds.with_label_values(&["read"]),
        writes: Histogram = _seconds.with_label_values(&["write"]),
    }
}

impl Metrics {
    pub(super) fn transaction_ended(&self, result: &str) {
        self.transactions.with_label_values(&[result]).inc();
    }

    /// Counts a finished call. Returns its duration.
    pub(super) fn ended(&self, kind: Kind, result: &str, started_at: Instant) -> Duration {
        let duration = started_at.elapsed();
        let (label, seconds) = match kind {
            Kind::Read => ("read", &self.reads),
            Kind::Write => ("write", &self.writes),
        };
        self.calls.with_label_values(&[label, result]).inc();
        seconds.observe(duration.as_secs_f64());
        duration
    }
}
