//! Metrics of the ownership of shards.

use orama_proto::metrics::Counters;
use prometheus::{GaugeVec, IntCounter, IntGauge};

use super::holdings::{Ended, HandoverReason};
use super::policy::ClaimReason;

orama_proto::metrics! {
    pub(super) struct Metrics {
        /// Shards of Durable Objects that this node owns.
        pub(super) owned: IntGauge("orama_durable_object_shards_owned"),
        /// Namespaces whose table of Durable Object shards this node has cached.
        pub(super) cached: IntGauge("orama_durable_object_shard_tables_cached"),
        /// How much of their room in the database a namespace's Durable Objects use, while this node owns any. Writes fail at 1.
        pub(super) storage: GaugeVec("orama_durable_object_storage_ratio", &["namespace"]),
        /// Shards of Durable Objects that this node claimed, by the reason why they had no owner.
        claims: Counters("orama_durable_object_shard_claims_total", &[("reason", &["free", "abandoned", "moved", "failover"])]),
        /// Shards of Durable Objects that this node handed over, by reason.
        handovers: Counters("orama_durable_object_shard_handovers_total", &[("reason", &["drain", "moved", "rebalance", "idle"])]),
        /// Shards of Durable Objects that this node lost without a handover. Their objects were reset.
        lost: IntCounter("orama_durable_object_shards_lost_total"),
        /// Linearizable reads that confirm the owners of a namespace's Durable Objects, by result.
        confirmations: Counters("orama_durable_object_shard_confirmations_total", &[("result", &["done", "failed"])]),
    }
}

impl Metrics {
    pub(super) fn count_claim(&self, reason: ClaimReason) {
        let reason = match reason {
            ClaimReason::Free => "free",
            ClaimReason::Abandoned => "abandoned",
            ClaimReason::Moved => "moved",
            ClaimReason::Failover => "failover",
        };
        self.claims.with_label_values(&[reason]).inc();
    }

    pub(super) fn count_ended(&self, ended: &Ended) {
        self.lost.inc_by(ended.lost);
        for reason in &ended.handed_over {
            let reason = match reason {
                HandoverReason::Drain => "drain",
                HandoverReason::Moved => "moved",
                HandoverReason::Rebalance => "rebalance",
                HandoverReason::Idle => "idle",
            };
            self.handovers.with_label_values(&[reason]).inc();
        }
    }

    pub(super) fn count_confirmation(&self, was_read: bool) {
        let result = if was_read { "done" } else { "failed" };
        self.confirmations.with_label_values(&[result]).inc();
    }
}
