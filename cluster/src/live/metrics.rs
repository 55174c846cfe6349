//! Metrics of live state.

use prometheus::{IntCounter, IntGauge, Registry};

#[derive(Clone)]
pub(super) struct Metrics {
    /// Counted over all copies on this node.
    pub(super) entries: IntGauge,
    pub(super) bytes: IntGauge,
    pub(super) owned: IntGauge,
    /// Counted over the groups that this node leads.
    pub(super) missing: IntGauge,
    pub(super) evicted: IntCounter,
    pub(super) expired: IntCounter,
    pub(super) lost: IntCounter,
    pub(super) dropped_notices: IntCounter,
}

impl Metrics {
    pub(super) fn register(registry: &Registry) -> Result<Self, prometheus::Error> {
        let gauge = |name: &str, help: &str| {
            let gauge = IntGauge::new(name, help)?;
            registry.register(Box::new(gauge.clone()))?;
            Ok::<_, prometheus::Error>(gauge)
        };
        let counter = |name: &str, help: &str| {
            let counter = IntCounter::new(name, help)?;
            registry.register(Box::new(counter.clone()))?;
            Ok::<_, prometheus::Error>(counter)
        };
        Ok(Self {
            entries: gauge(
                "orama_live_entries",
                "Live state entries (cache, counters, WebSocket state) in this node's memory, \
                 including replicas.",
            )?,
            bytes: gauge(
                "orama_live_bytes",
                "Memory used by live state entries on this node, in bytes.",
            )?,
            owned: gauge(
                "orama_live_client_entries",
                "Live state entries that belong to WebSocket clients: ephemeral state and presence.",
            )?,
            missing: gauge(
                "orama_live_copies_missing",
                "Missing live state replicas of the groups that this node leads.",
            )?,
            evicted: counter(
                "orama_live_evicted_total",
                "Entries evicted to free memory.",
            )?,
            expired: counter(
                "orama_live_ended_total",
                "Entries removed because their TTL expired.",
            )?,
            dropped_notices: counter(
                "orama_live_events_dropped_total",
                "WebSocket client events that were dropped because the notification queue was full.",
            )?,
            lost: counter(
                "orama_live_lost_total",
                "Times a group's cache restarted empty because no replica was left.",
            )?,
        })
    }
}
