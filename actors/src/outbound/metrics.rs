//! Metrics of outbound HTTP requests.

use orama_proto::metrics::Counters;
use prometheus::{Histogram, HistogramTimer, IntGauge};

use super::{Failure, Problem};

const BUCKETS: &[f64] = &[0.001, 0.005, 0.02, 0.1, 0.5, 2.0, 10.0, 30.0];

orama_proto::metrics! {
    pub(super) struct Metrics {
        /// Outbound HTTP requests, by result: got a response of any status, rejected before sending, blocked address,
        /// timed out, failed.
        requests: Counters(
            "orama_egress_requests_total",
            &[("result", &["answered", "refused", "closed", "late", "failed"])],
        ),
        /// Duration of outbound HTTP requests, until the complete response or a failure.
        seconds: Histogram("orama_egress_seconds", BUCKETS),
        /// Outbound HTTP requests and TCP sockets that are open or waiting for a concurrency slot.
        running: IntGauge("orama_egress_running"),
        /// Pools of outbound connections, one for each namespace and origin. At most 256 are kept.
        pub(super) pools: IntGauge("orama_egress_pools"),
    }
}

impl Metrics {
    /// Counts a request as running until the returned guard is dropped.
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
    /// Sets the result that is counted on drop. A later call replaces it, since a stream may fail after its headers.
    pub(super) fn record<T>(&mut self, result: &Result<T, Failure>) {
        let result = match result.as_ref().map_err(|failure| &failure.problem) {
            Ok(_) => "answered",
            Err(Problem::Blocked(_) | Problem::Mesh(_) | Problem::Proxy(_) | Problem::Port(..)) => {
                "closed"
            }
            Err(Problem::Request(_)) => "refused",
            Err(Problem::Timeout | Problem::TimeIsShort(_) | Problem::Busy | Problem::Stalled) => {
                "late"
            }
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
