//! Pub/sub metrics.

use orama_proto::metrics::Counters;
use prometheus::{IntCounter, IntGauge};

use super::budget::QueueBudget;

orama_proto::metrics! {
    #[derive(Clone)]
    pub(super) struct Metrics {
        /// Messages published on this node.
        pub(super) published: IntCounter("orama_pubsub_published_total"),
        /// Messages delivered to subscribers on this node.
        pub(super) delivered: IntCounter("orama_pubsub_delivered_total"),
        /// Messages dropped for subscribers on this node, because a subscriber was slow or they were lost between
        /// nodes.
        _dropped: Counters("orama_pubsub_dropped_total", &[("reason", &["slow", "lost"])]),
        pub(super) slow: IntCounter = _dropped.with_label_values(&["slow"]),
        pub(super) lost: IntCounter = _dropped.with_label_values(&["lost"]),
        /// Messages that gossip lost and that were fetched from the publishing node.
        pub(super) refilled: IntCounter("orama_pubsub_refilled_total"),
        /// Active subscriptions on this node.
        pub(super) subscribers: IntGauge("orama_pubsub_subscribers"),
        /// Messages queued for subscribers on this node.
        _queued_bytes: IntGauge("orama_pubsub_waiting_bytes"),
        pub(super) budget: QueueBudget = QueueBudget::new(_queued_bytes.clone()),
        /// Memory used by the retransmission buffer of recently published messages.
        ring_bytes: IntGauge("orama_pubsub_ring_bytes"),
    }
}

impl Metrics {
    pub(super) fn set_ring_bytes(&self, bytes: usize) {
        self.ring_bytes
            .set(i64::try_from(bytes).unwrap_or(i64::MAX));
    }
}
