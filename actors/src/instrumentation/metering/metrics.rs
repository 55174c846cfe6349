//! The Prometheus series of namespaces and functions, built at each scrape.

use std::collections::HashMap;
use std::sync::{Arc, Weak};

use prometheus::Registry;
use prometheus::core::{Collector, Desc};
use prometheus::proto::{
    Bucket, Counter, Gauge, Histogram, LabelPair, Metric, MetricFamily, MetricType,
};

use super::tally::{BUCKETS, Durations, STATUS_CLASSES, Sample};
use super::{Inner, Metering, Quantity};

/// The label for all namespaces without their own series. The underscore keeps it from colliding with a real namespace.
const OTHER_NAMESPACES: &str = "_other";
/// The same for functions, whose labels are `NAMESPACE/NAME`.
const OTHER_FUNCTIONS: &str = "other";

/// The value of a family's series.
#[derive(Clone, Copy)]
enum Value {
    /// A quantity, divided by this.
    Total(Quantity, f64),
    Durations,
    Responses,
    Errors,
}

const NAMESPACES: [(&str, &str, Value); 9] = [
    (
        "orama_namespace_requests_total",
        "HTTP requests that arrived at this node, including rejected ones, for the 100 busiest namespaces.",
        Value::Total(Quantity::Requests, 1.0),
    ),
    (
        "orama_namespace_invocation_seconds",
        "Duration of attempts, for the 100 busiest namespaces.",
        Value::Durations,
    ),
    (
        "orama_namespace_errors_total",
        "Attempts that failed or returned a 5xx status, for the 100 busiest namespaces.",
        Value::Errors,
    ),
    (
        "orama_namespace_cpu_seconds_total",
        "CPU time of functions, for the 100 busiest namespaces.",
        Value::Total(Quantity::CpuMicros, 1e6),
    ),
    (
        "orama_namespace_memory_mib_seconds_total",
        "Peak memory of each attempt times its duration, for the 100 busiest namespaces.",
        Value::Total(Quantity::MemoryMibMillis, 1e3),
    ),
    (
        "orama_namespace_sql_seconds_total",
        "Time in SQLite, for the 100 busiest namespaces. A write counts only on the leader.",
        Value::Total(Quantity::SqlMicros, 1e6),
    ),
    (
        "orama_namespace_messages_total",
        "Published messages, for the 100 busiest namespaces.",
        Value::Total(Quantity::Messages, 1.0),
    ),
    (
        "orama_namespace_received_bytes_total",
        "Bytes read from clients, for the 100 busiest namespaces.",
        Value::Total(Quantity::BytesIn, 1.0),
    ),
    (
        "orama_namespace_sent_bytes_total",
        "Bytes written to clients, for the 100 busiest namespaces.",
        Value::Total(Quantity::BytesOut, 1.0),
    ),
];

const FUNCTIONS: [(&str, &str, Value); 5] = [
    (
        "orama_function_seconds",
        "Duration of attempts, for the 100 busiest functions.",
        Value::Durations,
    ),
    (
        "orama_function_responses_total",
        "Responses of HTTP invocations by status class, for the 100 busiest functions.",
        Value::Responses,
    ),
    (
        "orama_function_errors_total",
        "Attempts that failed or returned a 5xx status, for the 100 busiest functions.",
        Value::Errors,
    ),
    (
        "orama_function_cpu_seconds_total",
        "CPU time, for the 100 busiest functions.",
        Value::Total(Quantity::CpuMicros, 1e6),
    ),
    (
        "orama_function_sql_wait_seconds_total",
        "Time spent waiting for SQL calls, for the 100 busiest functions.",
        Value::Total(Quantity::SqlMicros, 1e6),
    ),
];

const ENTRIES: (&str, &str) = (
    "orama_metering_entries",
    "Namespaces, functions and canaries for which this node holds counters, and their samples of the last hour.",
);

struct Metrics {
    /// Weak, so that the registry does not keep the metadata open.
    metering: Weak<Inner>,
    descriptions: Vec<Desc>,
}

pub(super) fn register(metering: &Metering, registry: &Registry) -> Result<(), prometheus::Error> {
    let families = NAMESPACES
        .iter()
        .chain(&FUNCTIONS)
        .map(|(name, help, _)| (*name, *help));
    // The registry uses descriptions only to detect duplicate names.
    let descriptions = families
        .chain([ENTRIES])
        .map(|(name, help)| Desc::new(name.into(), help.into(), Vec::new(), HashMap::new()));
    registry.register(Box::new(Metrics {
        metering: Arc::downgrade(&metering.0),
        descriptions: descriptions.collect::<Result<_, _>>()?,
    }))
}

impl Collector for Metrics {
    fn desc(&self) -> Vec<&Desc> {
        self.descriptions.iter().collect()
    }

    fn collect(&self) -> Vec<MetricFamily> {
        let Some(metering) = self.metering.upgrade() else {
            return Vec::new();
        };
        let (namespaces, functions, history) = {
            let mut readers = metering.prune();
            (
                readers.namespaces.scrape(),
                readers.functions.scrape(),
                readers.history.len(),
            )
        };
        let namespaces = namespaces.into_iter().map(|(key, sample)| {
            let name = key.map_or(OTHER_NAMESPACES.to_owned(), String::from);
            (label("namespace", &name), sample)
        });
        let functions = functions.into_iter().map(|(key, sample)| {
            let name = key.map(|(namespace, name)| format!("{namespace}/{name}"));
            let name = name.as_deref().unwrap_or(OTHER_FUNCTIONS);
            (label("function", name), sample)
        });
        let namespaces: Vec<_> = namespaces.collect();
        let functions: Vec<_> = functions.collect();
        let entries = vec![
            gauge(label("of", "namespaces"), metering.namespaces.len()),
            gauge(label("of", "functions"), metering.functions.len()),
            gauge(label("of", "history"), history),
            gauge(label("of", "canaries"), metering.canaries.len()),
        ];
        let mut families = vec![family(ENTRIES, MetricType::GAUGE, entries)];
        families.extend(NAMESPACES.map(|definition| family_of(definition, &namespaces)));
        families.extend(FUNCTIONS.map(|definition| family_of(definition, &functions)));
        families
    }
}

fn family_of(
    (name, help, value): (&str, &str, Value),
    series: &[(LabelPair, Sample)],
) -> MetricFamily {
    let metrics = series.iter().flat_map(|(key, sample)| {
        let [succeeded, failed] = &sample.durations;
        let errors = failed.buckets.iter().sum::<u64>() + sample.returned_5xx;
        match value {
            Value::Total(of, divisor) => vec![counter(&[key], sample.totals[of] as f64 / divisor)],
            Value::Errors => vec![counter(&[key], errors as f64)],
            Value::Responses => std::iter::zip(STATUS_CLASSES, sample.responses)
                .map(|(class, count)| counter(&[key, &label("class", class)], count as f64))
                .collect(),
            Value::Durations => vec![
                histogram(key, "success", succeeded),
                histogram(key, "failed", failed),
            ],
        }
    });
    match value {
        Value::Durations => family((name, help), MetricType::HISTOGRAM, metrics.collect()),
        _ => family((name, help), MetricType::COUNTER, metrics.collect()),
    }
}

fn family((name, help): (&str, &str), kind: MetricType, metrics: Vec<Metric>) -> MetricFamily {
    let mut family = MetricFamily::default();
    family.set_name(name.to_owned());
    family.set_help(help.to_owned());
    family.set_field_type(kind);
    family.set_metric(metrics);
    family
}

fn label(name: &str, value: &str) -> LabelPair {
    let mut label = LabelPair::default();
    label.set_name(name.to_owned());
    label.set_value(value.to_owned());
    label
}

fn gauge(key: LabelPair, value: usize) -> Metric {
    let mut gauge = Gauge::default();
    gauge.set_value(value as f64);
    let mut metric = Metric::from_label(vec![key]);
    metric.set_gauge(gauge);
    metric
}

fn counter(labels: &[&LabelPair], value: f64) -> Metric {
    let mut counter = Counter::default();
    counter.set_value(value);
    let mut metric = Metric::from_label(labels.iter().copied().cloned().collect());
    metric.set_counter(counter);
    metric
}

fn histogram(key: &LabelPair, status: &str, durations: &Durations) -> Metric {
    let mut cumulative = 0;
    let buckets = BUCKETS.iter().zip(durations.buckets).map(|(bound, count)| {
        cumulative += count;
        let mut bucket = Bucket::default();
        bucket.set_upper_bound(*bound as f64 / 1e6);
        bucket.set_cumulative_count(cumulative);
        bucket
    });
    let mut histogram = Histogram::default();
    histogram.set_bucket(buckets.collect());
    histogram.set_sample_count(durations.buckets.iter().sum());
    histogram.set_sample_sum(durations.micros as f64 / 1e6);
    let mut metric = Metric::from_label(vec![key.clone(), label("status", status)]);
    metric.set_histogram(histogram);
    metric
}
