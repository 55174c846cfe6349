//! Metrics of outbound HTTP requests.

use orama_proto::metrics::Counters;
use prometheus::{Histogram, HistogramOpts, HistogramTimer, IntGauge, Registry};

use super::{Failure, Problem};

pub(super) struct Metrics {
    requests: Counters,
    seconds: Histogram,
    running: IntGauge,
}

impl Metrics {
    pub(super) fn register(registry: &Registry) -> Result<Self, prometheus::Error> {
        let metrics = Self {
            requests: Counters::register(
                registry,
                "orama_egress_requests_total",
                "Outbound HTTP requests, by result: got a response of any status, rejected before sending, \
                 blocked address, timed out, failed.",
                &[(
                    "result",
                    &["answered", "refused", "closed", "late", "failed"],
                )],
            )?,
            seconds: Histogram::with_opts(
                HistogramOpts::new(
                    "orama_egress_seconds",
                    "Duration of outbound HTTP requests, until the complete response or a failure.",
                )
                .buckets(vec![0.001, 0.005, 0.02, 0.1, 0.5, 2.0, 10.0, 30.0]),
            )?,
            running: IntGauge::new(
                "orama_egress_running",
                "Outbound HTTP requests in progress or waiting for a concurrency slot.",
            )?,
        };
        registry.register(Box::new(metrics.seconds.clone()))?;
        registry.register(Box::new(metrics.running.clone()))?;
        Ok(metrics)
    }

    /// Counts a request that begins. It ends when the result is dropped.
    pub(super) fn begin(&self) -> Running<'_> {
        self.running.inc();
        Running {
            metrics: self,
            result: None,
            _timer: self.seconds.start_timer(),
        }
    }
}

pub(super) struct Running<'a> {
    metrics: &'a Metrics,
    result: Option<&'static str>,
    _timer: HistogramTimer,
}

impl Running<'_> {
    /// The last result that was noted is counted: a stream may fail after its head, or be cancelled.
    pub(super) fn note<T>(&mut self, result: &Result<T, Failure>) {
        let result = match result.as_ref().map_err(|failure| &failure.problem) {
            Ok(_) => "answered",
            Err(Problem::Blocked(_) | Problem::Mesh(_)) => "closed",
            Err(Problem::Request(_)) => "refused",
            Err(Problem::Late | Problem::Busy) => "late",
            Err(_) => "failed",
        };
        self.result = Some(result);
    }
}

impl Drop for Running<'_> {
    fn drop(&mut self) {
        if let Some(result) = self.result {
            self.metrics.requests.with_label_values(&[result]).inc();
        }
        self.metrics.running.dec();
    }
}
