//! Metrics of membership.

use orama_proto::metrics::Counters;
use orama_proto::topology::{NodeState, Topology};
use prometheus::{Gauge, IntGauge, IntGaugeVec, Opts, Registry};

use super::placement::Action;
use super::quorum::Step;

#[derive(Debug, Clone)]
pub(super) struct Metrics {
    members: IntGaugeVec,
    pub(super) workers: IntGauge,
    pub(super) voters: IntGauge,
    epoch: IntGauge,
    pub(super) leaderless: IntGauge,
    pub(super) unstable: IntGauge,
    pub(super) link_states: IntGaugeVec,
    pub(super) metadata_differ: IntGauge,
    pub(super) clocks_apart: Gauge,
    pub(super) actions: Counters,
    pub(super) joins: Counters,
}

impl Metrics {
    pub(super) fn register(registry: &Registry) -> Result<Self, prometheus::Error> {
        let gauge = |name: &str, help: &str| {
            let gauge = IntGauge::with_opts(Opts::new(name, help))?;
            registry.register(Box::new(gauge.clone()))?;
            Ok::<_, prometheus::Error>(gauge)
        };
        let members = IntGaugeVec::new(
            Opts::new("orama_cluster_members", "Cluster members, by state."),
            &["cluster_id", "state"],
        )?;
        registry.register(Box::new(members.clone()))?;
        let link_states = IntGaugeVec::new(
            Opts::new(
                "orama_cluster_link_state",
                "The link to each other node: 0 healthy, 1 degraded, 2 down.",
            ),
            &["peer"],
        )?;
        registry.register(Box::new(link_states.clone()))?;
        let clocks_apart = Gauge::new(
            "orama_cluster_clocks_apart_seconds",
            "Clock skew between members, as measured by the metadata leader.",
        )?;
        registry.register(Box::new(clocks_apart.clone()))?;
        Ok(Self {
            members,
            workers: gauge("orama_cluster_workers", "Worker nodes in the cluster.")?,
            voters: gauge("orama_cluster_voters", "Voters in the metadata group.")?,
            epoch: gauge(
                "orama_cluster_epoch",
                "Topology epoch, which increases with every change of members or placement.",
            )?,
            leaderless: gauge(
                "orama_cluster_groups_without_leader",
                "Raft groups with a replica on this node, whose leader is unknown, silent or without a quorum.",
            )?,
            unstable: gauge(
                "orama_cluster_node_unstable",
                "1 while most of this node's links to members flap or lose packets.",
            )?,
            link_states,
            metadata_differ: gauge(
                "orama_cluster_metadata_differ",
                "Members whose metadata has diverged from this node's. Reported by the metadata leader.",
            )?,
            clocks_apart,
            actions: Counters::register(
                registry,
                "orama_cluster_controller_actions_total",
                "Membership, placement and leadership changes that this node made as leader, by kind.",
                &[("kind", &[&Action::LABELS[..], &Step::LABELS].concat())],
            )?,
            joins: Counters::register(
                registry,
                "orama_cluster_joins_total",
                "Join requests received by this node, by result.",
                &[("result", &["joined", "elsewhere", "refused", "later"])],
            )?,
        })
    }

    /// Updates the topology gauges. Workers do not report the member count, because alerts compare it with the number
    /// of nodes that report it.
    pub(super) fn topology(&self, topology: &Topology, is_worker: bool) {
        self.workers
            .set(i64::try_from(topology.workers.len()).unwrap_or(i64::MAX));
        self.epoch
            .set(i64::try_from(topology.epoch).unwrap_or(i64::MAX));
        let Some(cluster) = topology.cluster.filter(|_| !is_worker) else {
            return;
        };
        let cluster = cluster.to_string();
        for state in [NodeState::Active, NodeState::Draining, NodeState::Leaving] {
            let count = topology.nodes.values().filter(|m| m.state == state).count();
            self.members
                .with_label_values(&[cluster.as_str(), state.as_str()])
                .set(i64::try_from(count).unwrap_or(i64::MAX));
        }
    }
}
