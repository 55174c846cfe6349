//! Metrics of live state.

use prometheus::{IntCounter, IntGauge};

orama_proto::metrics! {
    #[derive(Clone)]
    pub(super) struct Metrics {
        /// Live state entries (cache, counters, WebSocket state) in this node's memory, including replicas.
        pub(super) entries: IntGauge("orama_live_entries"),
        /// Memory used by live state entries on this node, in bytes.
        pub(super) bytes: IntGauge("orama_live_bytes"),
        /// The part of `orama_live_bytes` that holds cached HTTP responses.
        pub(super) response_bytes: IntGauge("orama_live_response_bytes"),
        /// Live state entries that belong to WebSocket clients: ephemeral state and presence.
        pub(super) owned: IntGauge("orama_live_client_entries"),
        /// Missing live state replicas of the groups that this node leads.
        pub(super) missing: IntGauge("orama_live_copies_missing"),
        /// Entries evicted to free memory, without cached HTTP responses.
        pub(super) evicted: IntCounter("orama_live_evicted_total"),
        /// Entries removed because their TTL expired.
        pub(super) expired: IntCounter("orama_live_ended_total"),
        /// WebSocket client events that were dropped because the notification queue was full.
        pub(super) dropped_notices: IntCounter("orama_live_events_dropped_total"),
        /// Times a group's cache restarted empty because no replica was left.
        pub(super) lost: IntCounter("orama_live_lost_total"),
    }
}
