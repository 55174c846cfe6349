//! Metrics of the rate limits of functions.

use orama_proto::metrics::Counters;
use prometheus::{IntCounter, IntGauge, Registry};

#[derive(Clone)]
pub(super) struct Metrics {
    pub(super) limited: Counters,
    pub(super) counters: IntGauge,
    pub(super) evictions: IntCounter,
    pub(super) fallbacks: IntCounter,
}

impl Metrics {
    pub(super) fn register(registry: &Registry) -> Result<Self, prometheus::Error> {
        let metrics = Self {
            limited: Counters::register(
                registry,
                "orama_rate_limited_total",
                "Requests and WebSocket frames rejected by the rate limit of a function, by rule.",
                &[("by", &["caller", "ip"])],
            )?,
            counters: IntGauge::new(
                "orama_rate_limit_counters",
                "Rate limit counters of callers and client addresses on this node.",
            )?,
            evictions: IntCounter::new(
                "orama_rate_limit_evictions_total",
                "Rate limit counters dropped because the table was full.",
            )?,
            fallbacks: IntCounter::new(
                "orama_rate_limit_fallbacks_total",
                "Rate limit checks made on this node alone, because the owner of the counter did not respond.",
            )?,
        };
        registry.register(Box::new(metrics.counters.clone()))?;
        registry.register(Box::new(metrics.evictions.clone()))?;
        registry.register(Box::new(metrics.fallbacks.clone()))?;
        Ok(metrics)
    }
}
