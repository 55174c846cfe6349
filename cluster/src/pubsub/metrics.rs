//! Pub/sub metrics.

use std::sync::Arc;

use orama_proto::metrics::Counters;
use prometheus::{IntCounter, IntGauge, Registry};

use super::budget::QueueBudget;

#[derive(Clone)]
pub(super) struct Metrics(Arc<Handles>);

pub(super) struct Handles {
    pub(super) published: IntCounter,
    pub(super) delivered: IntCounter,
    pub(super) slow: IntCounter,
    pub(super) lost: IntCounter,
    pub(super) refilled: IntCounter,
    pub(super) subscribers: IntGauge,
    pub(super) budget: QueueBudget,
    ring_bytes: IntGauge,
}

impl std::ops::Deref for Metrics {
    type Target = Handles;
    fn deref(&self) -> &Handles {
        &self.0
    }
}

impl Metrics {
    pub(super) fn register(registry: &Registry) -> Result<Self, prometheus::Error> {
        let counter = |name: &str, help: &str| {
            let counter = IntCounter::new(name, help)?;
            registry.register(Box::new(counter.clone()))?;
            Ok::<_, prometheus::Error>(counter)
        };
        let gauge = |name: &str, help: &str| {
            let gauge = IntGauge::new(name, help)?;
            registry.register(Box::new(gauge.clone()))?;
            Ok::<_, prometheus::Error>(gauge)
        };
        let dropped = Counters::register(
            registry,
            "orama_pubsub_dropped_total",
            "Messages dropped for subscribers on this node, because a subscriber was slow or they \
             were lost between nodes.",
            &[("reason", &["slow", "lost"])],
        )?;
        Ok(Self(Arc::new(Handles {
            published: counter(
                "orama_pubsub_published_total",
                "Messages published on this node.",
            )?,
            delivered: counter(
                "orama_pubsub_delivered_total",
                "Messages delivered to subscribers on this node.",
            )?,
            slow: dropped.with_label_values(&["slow"]),
            lost: dropped.with_label_values(&["lost"]),
            refilled: counter(
                "orama_pubsub_refilled_total",
                "Messages that gossip lost and that were fetched from the publishing node.",
            )?,
            subscribers: gauge(
                "orama_pubsub_subscribers",
                "Active subscriptions on this node.",
            )?,
            budget: QueueBudget::new(gauge(
                "orama_pubsub_waiting_bytes",
                "Messages queued for subscribers on this node.",
            )?),
            ring_bytes: gauge(
                "orama_pubsub_ring_bytes",
                "Memory used by the retransmission buffer of recently published messages.",
            )?,
        })))
    }

    pub(super) fn set_ring_bytes(&self, bytes: usize) {
        self.ring_bytes
            .set(i64::try_from(bytes).unwrap_or(i64::MAX));
    }
}
