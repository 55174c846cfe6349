//! Metrics of the rate limits of functions.

use orama_proto::metrics::Counters;
use prometheus::{IntCounter, IntGauge};

orama_proto::metrics! {
    #[derive(Clone)]
    pub(super) struct Metrics {
        /// Requests and WebSocket frames rejected by the rate limit of a function, by rule.
        pub(super) limited: Counters("orama_rate_limited_total", &[("by", &["caller", "ip"])]),
        /// Rate limit counters of callers and client addresses on this node.
        pub(super) counters: IntGauge("orama_rate_limit_counters"),
        /// Rate limit counters dropped because the table was full.
        pub(super) evictions: IntCounter("orama_rate_limit_evictions_total"),
        /// Rate limit checks made on this node alone, because the owner of the counter did not respond.
        pub(super) fallbacks: IntCounter("orama_rate_limit_fallbacks_total"),
    }
}
