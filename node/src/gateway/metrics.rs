//! Metrics of the gateway. Routes are labelled by their pattern, so that the number of series is limited by the
//! table and the error codes.
#![expect(
    clippy::disallowed_types,
    reason = "most combinations of route, method and status never occur"
)]

use std::time::Duration;

use actix_web::http::{Method, StatusCode};
use prometheus::{
    Histogram, HistogramOpts, HistogramVec, IntCounter, IntCounterVec, IntGauge, Opts, Registry,
};

use super::routes::{ROUTES, UNMATCHED};

pub(crate) struct Metrics {
    requests: IntCounterVec,
    /// By route: the series for status 200, which is looked up only once.
    successes: Vec<IntCounter>,
    /// By route; the last one is for requests without a route.
    seconds: Vec<Histogram>,
    /// Requests in flight.
    pub(crate) in_flight: IntGauge,
    /// Requests whose client left before the response.
    pub(crate) abandoned: IntCounter,
}

impl Metrics {
    pub(crate) fn register(registry: &Registry) -> Result<Self, prometheus::Error> {
        let requests = IntCounterVec::new(
            Opts::new("orama_http_requests_total", "Completed HTTP requests"),
            &["route", "method", "status"],
        )?;
        let durations = HistogramVec::new(
            HistogramOpts::new(
                "orama_http_request_seconds",
                "HTTP request latency, from the request headers to the response headers",
            )
            .buckets(vec![
                0.0001, 0.00025, 0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5,
                1.0, 2.5, 5.0, 10.0, 30.0, 60.0, 300.0,
            ]),
            &["route", "method"],
        )?;
        let in_flight = IntGauge::new("orama_http_requests_in_flight", "HTTP requests in flight")?;
        let abandoned = IntCounter::new(
            "orama_http_requests_abandoned_total",
            "HTTP requests whose client disconnected before the response",
        )?;
        registry.register(Box::new(abandoned.clone()))?;
        registry.register(Box::new(requests.clone()))?;
        registry.register(Box::new(durations.clone()))?;
        registry.register(Box::new(in_flight.clone()))?;
        let success = |r: &super::routes::Route| {
            requests.with_label_values(&[r.pattern, r.method.as_str(), "200"])
        };
        let mut seconds: Vec<Histogram> = ROUTES
            .iter()
            .map(|r| durations.with_label_values(&[r.pattern, r.method.as_str()]))
            .collect();
        seconds.push(durations.with_label_values(&[UNMATCHED, "any"]));
        Ok(Self {
            successes: ROUTES.iter().map(success).collect(),
            requests,
            seconds,
            in_flight,
            abandoned,
        })
    }

    /// Counts a response.
    pub(crate) fn completed(
        &self,
        route: Option<usize>,
        pattern: &'static str,
        method: &Method,
        status: StatusCode,
        took: Duration,
    ) {
        let seconds = route.unwrap_or(ROUTES.len());
        if let Some(histogram) = self.seconds.get(seconds) {
            histogram.observe(took.as_secs_f64());
        }
        match route.and_then(|index| self.successes.get(index)) {
            // HEAD is counted with the GET whose route it takes.
            Some(counter) if status == StatusCode::OK => counter.inc(),
            _ => self
                .requests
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
