//! Metrics of the gateway. Routes are labelled by their pattern, so that the number of series is limited by the
//! table and the error codes.
#![expect(
    clippy::disallowed_types,
    reason = "most combinations of route, method and status never occur"
)]

use std::sync::OnceLock;
use std::time::Duration;

use actix_web::http::{Method, StatusCode};
use orama_proto::metrics::Metric;
use prometheus::{Histogram, HistogramVec, IntCounter, IntCounterVec, IntGauge, Opts, Registry};

use super::routes::{ROUTES, UNMATCHED};

const LATENCY_BUCKETS: &[f64] = &[
    0.0001, 0.00025, 0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5,
    5.0, 10.0, 30.0, 60.0, 300.0,
];

type LazyHistogram = OnceLock<Histogram>;

orama_proto::metrics! {
    pub(crate) struct Metrics {
        /// Completed HTTP requests
        requests: SparseCounters("orama_http_requests_total", &["route", "method", "status"]),
        /// By route: the series for status 200, which is looked up only once.
        successes: Vec<IntCounter> = route_labels()
            .map(|[route, method]| requests.0.with_label_values(&[route, method, "200"]))
            .collect(),
        /// HTTP request latency, from the request headers to the response headers
        latency: HistogramVec("orama_http_request_seconds", LATENCY_BUCKETS, &["route", "method"]),
        /// By route. Most routes are never used, so each histogram is created by its first request.
        seconds: Vec<LazyHistogram> = ROUTES.iter().map(|_| OnceLock::new()).collect(),
        unmatched_seconds: Histogram = latency.with_label_values(&[UNMATCHED, "any"]),
        /// HTTP requests that the platform failed with 500 or 503. Health checks, and the errors of functions, do not count
        pub(crate) platform_failures: IntCounter("orama_http_platform_failures_total"),
        /// Open client connections, including idle ones and WebSockets
        pub(crate) connections: IntGauge("orama_http_connections"),
        /// HTTP requests in flight
        pub(crate) in_flight: IntGauge("orama_http_requests_in_flight"),
        /// HTTP requests whose client disconnected before the response
        pub(crate) abandoned: IntCounter("orama_http_requests_abandoned_total"),
    }
}

fn route_labels() -> impl Iterator<Item = [&'static str; 2]> {
    ROUTES.iter().map(|r| [r.pattern, r.method.as_str()])
}

/// Counters whose series appear on first use.
struct SparseCounters(IntCounterVec);

impl Metric for SparseCounters {
    type Options<'a> = &'a [&'a str];

    fn register(
        registry: &Registry,
        name: &str,
        help: &str,
        labels: &[&str],
    ) -> prometheus::Result<Self> {
        let counters = IntCounterVec::new(Opts::new(name, help), labels)?;
        registry.register(Box::new(counters.clone()))?;
        Ok(Self(counters))
    }
}

impl Metrics {
    /// Counts a response.
    pub(crate) fn completed(
        &self,
        route: Option<usize>,
        pattern: &'static str,
        method: &Method,
        status: StatusCode,
        elapsed: Duration,
    ) {
        let histogram = route.map_or(&self.unmatched_seconds, |index| {
            let labels = [pattern, ROUTES[index].method.as_str()];
            self.seconds[index].get_or_init(|| self.latency.with_label_values(&labels))
        });
        histogram.observe(elapsed.as_secs_f64());
        match route.and_then(|index| self.successes.get(index)) {
            // HEAD is counted with the GET whose route it takes.
            Some(counter) if status == StatusCode::OK => counter.inc(),
            _ => self
                .requests
                .0
                .with_label_values(&[pattern, label(method), status.as_str()])
                .inc(),
        }
    }
}

/// The label of a method. Unknown methods share one label, because clients can invent any number of them.
fn label(method: &Method) -> &'static str {
    match *method {
        Method::GET | Method::HEAD => "GET",
        Method::POST => "POST",
        Method::PUT => "PUT",
        Method::DELETE => "DELETE",
        Method::OPTIONS => "OPTIONS",
        Method::PATCH => "PATCH",
        _ => "other",
    }
}
