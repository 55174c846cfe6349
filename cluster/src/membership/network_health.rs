//! Evaluates the mesh's probes: which links are bad, and which members should not lead because of their links or
//! clocks.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use orama_mesh::{LinkState, LinkStates, Mesh};
use orama_proto::NodeId;
use orama_proto::api::NetworkProblems;
use orama_proto::limits::CLOCK_SKEW_MAX_MS;
use orama_proto::topology::{NodeState, Topology};

use super::core::Core;
use super::wire::{Request, Response};

const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// The links as each node sees them, for the nodes that have reported.
struct Links(BTreeMap<NodeId, Arc<LinkStates>>);

impl Links {
    fn last_probed(mesh: &Mesh) -> Self {
        let mut views = mesh.link_states_of_peers();
        views.insert(mesh.node_id(), Arc::new(mesh.link_states()));
        Self(views)
    }

    /// The state of the link between `a` and `b`, as seen by each of the two that has reported. `None` means that the
    /// link is still connecting.
    fn ends(&self, a: NodeId, b: NodeId) -> impl Iterator<Item = Option<LinkState>> {
        let end = |(from, to)| Some(self.0.get(&from)?.get(&to).copied());
        [(a, b), (b, a)].map(end).into_iter().flatten()
    }

    fn is_degraded(&self, a: NodeId, b: NodeId) -> bool {
        self.ends(a, b).flatten().any(|end| end.is_degraded)
    }

    fn is_down(&self, a: NodeId, b: NodeId) -> bool {
        let is_down = |end: Option<LinkState>| end.is_some_and(|end| !end.is_up);
        self.ends(a, b).next().is_some() && self.ends(a, b).all(is_down)
    }

    /// Whether more of a node's links to members are degraded than healthy. Links to dead members are neither.
    fn is_unstable(&self, node: NodeId, topology: &Topology) -> bool {
        let mut degraded = 0;
        let mut healthy = 0;
        for member in topology.nodes.keys() {
            if self.is_degraded(node, *member) {
                degraded += 1;
            } else if self.ends(node, *member).flatten().any(|end| end.is_up) {
                healthy += 1;
            }
        }
        degraded > healthy
    }
}

/// The nodes whose clocks agree with fewer than half of the members.
fn outliers(
    ahead_ms: &BTreeMap<NodeId, i64>,
    is_member: impl Fn(&NodeId) -> bool,
) -> BTreeSet<NodeId> {
    let members = || ahead_ms.iter().filter(|(node, _)| is_member(node));
    let is_outlier = |clock: &i64| {
        let agreeing = members().filter(|(_, other)| clock.abs_diff(**other) <= CLOCK_SKEW_MAX_MS);
        2 * agreeing.count() < members().count()
    };
    // If every member is an outlier, the correct time is unknown, so no node is flagged.
    if members().all(|(_, ahead)| is_outlier(ahead)) {
        return BTreeSet::new();
    }
    let outliers = ahead_ms.iter().filter(|(_, ahead)| is_outlier(ahead));
    outliers.map(|(node, _)| *node).collect()
}

/// See [`super::Cluster::wrong_clocks`].
pub(super) fn wrong_clocks(core: &Core) -> BTreeSet<NodeId> {
    let topology = core.meta.topology();
    let mut clocks = core
        .mesh
        .as_ref()
        .map(Mesh::clocks_ahead_ms)
        .unwrap_or_default();
    clocks.insert(core.node, 0);
    clocks.retain(|node, _| topology.knows(*node));
    outliers(&clocks, |node| topology.nodes.contains_key(node))
}

/// The members that may keep or take over a leadership.
pub(super) fn may_lead(core: &Core, topology: &Topology) -> BTreeSet<NodeId> {
    let links = core.mesh.as_ref().map(Links::last_probed);
    let wrong_clocks = wrong_clocks(core);
    let is_unstable = |node| matches!(&links, Some(links) if links.is_unstable(node, topology));
    let members = topology.nodes.values();
    let active = members.filter(|m| m.state == NodeState::Active);
    let ids = active.map(|member| member.id);
    ids.filter(|node| {
        !wrong_clocks.contains(node) && !is_unstable(*node) && !core.is_impaired(*node)
    })
    .collect()
}

/// The members that leader balancing must skip. This is stricter than [`may_lead`]: one recent outage excludes a
/// member.
pub(super) fn unfit_for_balancing(core: &Core, topology: &Topology) -> BTreeSet<NodeId> {
    let may_lead = may_lead(core, topology);
    let is_stable = |node: &NodeId| core.mesh.as_ref().is_none_or(|it| it.is_stable(*node));
    let members = topology.nodes.keys().copied();
    members
        .filter(|node| !may_lead.contains(node) || !is_stable(node))
        .collect()
}

/// The response to [`Request::Network`].
pub(super) fn own(core: &Core, mesh: &Mesh) -> Response {
    Response::Network {
        links: mesh.link_states(),
        raft_heartbeat_ms: core.options.raft_heartbeat.as_millis() as u64,
    }
}

/// Collects the cluster's network problems. It queries all nodes instead of using the last probes, which would still
/// show a newly established link as down.
pub(super) async fn problems(
    core: &Core,
    topology: &Topology,
    within: Duration,
) -> NetworkProblems {
    let mut problems = NetworkProblems::default();
    let Some(mesh) = &core.mesh else {
        return problems;
    };
    let linked = core.linked_nodes(topology);
    let mut nodes = Vec::from_iter(topology.all_nodes());
    nodes.sort_by_key(|node| &node.name);
    let others = Vec::from_iter(nodes.iter().map(|it| it.id).filter(|id| *id != core.node));
    let mut responses =
        BTreeMap::from_iter(core.call_all(&others, &Request::Network, within).await);
    responses.insert(core.node, own(core, mesh));
    let mut views = Links(BTreeMap::new());
    for node in &nodes {
        if let Some(Response::Network {
            links,
            raft_heartbeat_ms,
        }) = responses.remove(&node.id)
        {
            views.0.insert(node.id, Arc::new(links));
            if topology.nodes.contains_key(&node.id) {
                problems
                    .raft_heartbeats_ms
                    .insert(node.name.clone(), raft_heartbeat_ms);
            }
        }
    }
    if BTreeSet::from_iter(problems.raft_heartbeats_ms.values()).len() < 2 {
        problems.raft_heartbeats_ms.clear();
    }
    let unstable = nodes
        .iter()
        .filter(|node| views.is_unstable(node.id, topology));
    problems.unstable = unstable.map(|node| node.name.clone()).collect();
    nodes.retain(|node| linked.contains(&node.id));
    for (at, a) in nodes.iter().enumerate() {
        for b in &nodes[at + 1..] {
            let pair = || [a.name.clone(), b.name.clone()];
            if views.is_degraded(a.id, b.id) {
                problems.links_degraded.push(pair());
            } else if views.is_down(a.id, b.id) {
                problems.links_down.push(pair());
            }
        }
    }
    problems
}

/// Keeps the metrics current, and logs when this node becomes unfit to lead.
pub(super) async fn run(core: Arc<Core>, mesh: Mesh) {
    let mut was_unstable = false;
    let mut had_wrong_clock = false;
    let mut exported_peers = BTreeSet::new();
    loop {
        let topology = core.meta.topology();
        let links = Links::last_probed(&mesh);
        let gauges = &core.metrics.link_states;
        let peers = || topology.all_nodes().filter(|node| node.id != core.node);
        for peer in peers() {
            let state = if links.is_degraded(core.node, peer.id) {
                1
            } else {
                2 * i64::from(links.is_down(core.node, peer.id))
            };
            gauges.with_label_values(&[&peer.name]).set(state);
        }
        let names = BTreeSet::from_iter(peers().map(|peer| peer.name.clone()));
        for name in std::mem::replace(&mut exported_peers, names).difference(&exported_peers) {
            let _ = gauges.remove_label_values(&[name]);
        }
        let is_unstable = links.is_unstable(core.node, &topology);
        core.metrics.unstable.set(is_unstable.into());
        match (was_unstable, is_unstable) {
            (false, true) => tracing::warn!(
                "most of this node's links flap or lose packets; it gives up its leaderships"
            ),
            (true, false) => tracing::info!("this node's links are stable again"),
            _ => {}
        }
        let is_wrong = wrong_clocks(&core).contains(&core.node);
        match (had_wrong_clock, is_wrong) {
            (false, true) => tracing::warn!(
                "this node's clock disagrees with most members; it gives up its leaderships"
            ),
            (true, false) => {
                tracing::info!("this node's clock agrees with the other members again");
            }
            _ => {}
        }
        was_unstable = is_unstable;
        had_wrong_clock = is_wrong;
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}

#[cfg(test)]
mod tests {
    use orama_proto::Timestamp;
    use orama_proto::topology::Member;

    use super::*;

    /// The unstable members among 1 to `count`, if the first node of each pair reports its link as degraded.
    fn unstable(count: u64, dead: &[u64], degraded: &[[u64; 2]]) -> Vec<u64> {
        let mut topology = Topology::default();
        let mut links = Links(BTreeMap::new());
        for n in 1..=count {
            let member = Member {
                id: NodeId(n),
                name: n.to_string(),
                addresses: Vec::new(),
                version: String::new(),
                state: NodeState::Active,
                joined_at: Timestamp(0),
            };
            topology.nodes.insert(member.id, member);
            let state = |to| LinkState {
                is_up: !dead.contains(&to),
                is_degraded: degraded.contains(&[n, to]),
                accepts_relays: true,
            };
            let view = (1..=count)
                .filter(|to| *to != n)
                .map(|to| (NodeId(to), state(to)));
            if !dead.contains(&n) {
                links.0.insert(NodeId(n), Arc::new(view.collect()));
            }
        }
        (1..=count)
            .filter(|n| links.is_unstable(NodeId(*n), &topology))
            .collect()
    }

    #[test]
    fn only_the_node_with_mostly_bad_links_is_unstable() {
        assert_eq!(unstable(3, &[], &[[1, 2], [3, 1]]), [1]);
        assert_eq!(unstable(3, &[], &[[1, 2], [2, 1]]), [0; 0]);
        assert_eq!(unstable(5, &[4, 5], &[]), [0; 0]);
        assert_eq!(unstable(5, &[4, 5], &[[2, 1], [3, 1]]), [1]);
    }

    #[test]
    fn a_clock_is_wrong_only_if_most_members_disagree() {
        let wrong = |ahead: &[i64]| {
            let clocks = (0..).map(NodeId).zip(ahead.iter().copied()).collect();
            Vec::from_iter(
                outliers(&clocks, |node| node.0 < 5)
                    .iter()
                    .map(|node| node.0),
            )
        };
        assert_eq!(wrong(&[0, -600_000, -600_100]), [0]);
        assert_eq!(wrong(&[0, 40, 600_000, 600_000, -3]), [2, 3]);
        // The last six nodes are workers.
        assert_eq!(
            wrong(&[0, 0, 0, 0, 0, 9_000, 9_000, 9_000, 9_000, 9_000, 9_000]).len(),
            6
        );
        for ahead in [
            &[0, 600_000][..],
            &[0, 4_000, 4_900],
            &[0, 60_000, 120_000],
            &[0],
        ] {
            assert_eq!(wrong(ahead), [0; 0]);
        }
    }
}
