//! Metrics of membership.

use orama_proto::NodeId;
use orama_proto::metrics::Counters;
use orama_proto::topology::{NodeState, Topology};
use prometheus::{Gauge, IntCounter, IntGauge, IntGaugeVec};

use super::ClusterOptions;
use super::placement::Action;
use super::quorum::Step;

orama_proto::metrics! {
    #[derive(Debug, Clone)]
    pub(super) struct Metrics {
        /// Always 1. The labels give this node's cluster, its id, its name and its role: member or worker.
        info: IntGaugeVec("orama_node_info", &["cluster_id", "name", "node_id", "role"]),
        /// Cluster members, by state.
        members: IntGaugeVec("orama_cluster_members", &["cluster_id", "state"]),
        /// Worker nodes in the cluster.
        pub(super) workers: IntGauge("orama_cluster_workers"),
        /// Voters in the metadata group.
        pub(super) voters: IntGauge("orama_cluster_voters"),
        /// Topology epoch, which increases with every change of members or placement.
        epoch: IntGauge("orama_cluster_epoch"),
        /// Raft groups with a replica on this node, whose leader is unknown, silent or without a quorum.
        pub(super) leaderless: IntGauge("orama_cluster_groups_without_leader"),
        /// Replicas on this node that are not usable, by defect: stopped, fenced or disk_full.
        pub(super) unusable: IntGaugeVec("orama_cluster_replicas_unusable", &["defect"]),
        /// Free disk space that this node needs to catch up from snapshots, while it has less. Otherwise 0.
        pub(super) space_needed: IntGauge("orama_cluster_space_needed_bytes"),
        /// 1 while most of this node's links to members flap or lose packets.
        pub(super) unstable: IntGauge("orama_cluster_node_unstable"),
        /// 1 while this node has made no progress for 3 s or is impaired, by cause.
        pub(super) faults: IntGaugeVec("orama_cluster_node_fault", &["cause"]),
        /// 1 while this node fails readiness and its peers avoid it, because most members do not share its fault.
        pub(super) impaired: IntGauge("orama_cluster_node_impaired"),
        /// Times that this node held its requests to catch up, because it had been paused or removed.
        pub(super) resyncs: IntCounter("orama_node_resyncs_total"),
        /// The link to each other node: 0 healthy, 1 degraded, 2 down.
        pub(super) link_states: IntGaugeVec("orama_cluster_link_state", &["peer"]),
        /// Members whose metadata has diverged from this node's. Reported by the metadata leader.
        pub(super) metadata_differ: IntGauge("orama_cluster_metadata_differ"),
        /// Members that have stopped, because they have acknowledged changes that the rest of the cluster has lost.
        pub(super) diverged_members: IntGauge("orama_cluster_members_diverged"),
        /// Clock skew between members, as measured by the metadata leader.
        pub(super) clocks_apart: Gauge("orama_cluster_clocks_apart_seconds"),
        /// Point-in-time histories whose longest replica this node, as leader, moved for a leave or to another zone or machine.
        pub(super) histories_shortened: IntCounter("orama_cluster_histories_shortened_total"),
        /// Named operators, including expired ones.
        pub(super) operators: IntGauge("orama_cluster_operators"),
        /// API keys that are listed as leaked, in the namespace that has the most.
        pub(super) leaked_keys: IntGauge("orama_cluster_leaked_keys_max"),
        /// Membership, placement and leadership changes that this node made as leader, by kind.
        pub(super) actions: Counters(
            "orama_cluster_controller_actions_total",
            &[("kind", &[&Action::LABELS[..], &Step::LABELS].concat())],
        ),
        /// Join requests received by this node, by result.
        pub(super) joins: Counters(
            "orama_cluster_joins_total",
            &[("result", &["joined", "elsewhere", "refused", "later"])],
        ),
    }
}

impl Metrics {
    /// Updates the topology gauges. Workers do not report the member count, because alerts compare it with the number
    /// of nodes that report it.
    pub(super) fn topology(&self, node: NodeId, topology: &Topology, options: &ClusterOptions) {
        self.workers
            .set(i64::try_from(topology.workers.len()).unwrap_or(i64::MAX));
        self.epoch
            .set(i64::try_from(topology.epoch).unwrap_or(i64::MAX));
        let Some(cluster) = topology.cluster else {
            return;
        };
        let cluster = cluster.to_string();
        let role = if options.worker { "worker" } else { "member" };
        self.info
            .with_label_values(&[cluster.as_str(), &options.name, &node.to_string(), role])
            .set(1);
        if options.worker {
            return;
        }
        for state in [NodeState::Active, NodeState::Draining, NodeState::Leaving] {
            let count = topology.nodes.values().filter(|m| m.state == state).count();
            self.members
                .with_label_values(&[cluster.as_str(), state.as_str()])
                .set(i64::try_from(count).unwrap_or(i64::MAX));
        }
    }
}
