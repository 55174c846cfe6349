//! What this node knows about the other nodes: since when they are linked or unreachable, their addresses and their
//! locations. The task that owns this also keeps a link to each node, and notices this node's own removal. It never waits
//! for the network, so it dates a lost link at once.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use orama_mesh::Mesh;
use orama_proto::topology::{Location, Member, Topology};
use orama_proto::{NodeId, limits};

use super::changes::Changes;
use super::core::{Core, KNOWN_MAX};
use super::seed_search::SeedSearch;
use super::tasks;
use super::wire::NodeAddresses;
use crate::meta::MetaStore;

/// How long a link must last before its node no longer counts as unreachable for `replace_after`.
const STEADY_LINK: Duration = Duration::from_secs(10);
/// How long a removed node's links may stay open for running invocations: as long as the longest invocation.
const CLOSE_LINKS_TIMEOUT: Duration = Duration::from_secs(300);

/// Locations, with the time of each report.
pub(super) type DatedLocations = BTreeMap<NodeId, (Instant, Location)>;

/// When a node was in contact with this one. Both times begin when this node first learns of it.
struct Contact {
    is_linked: bool,
    /// When `is_linked` last changed.
    since: Instant,
    /// When the last link ended that had lasted a while. A node that fails at every start connects too.
    last_steady: Instant,
}

#[derive(Default)]
pub(super) struct Known {
    contacts: BTreeMap<NodeId, Contact>,
    /// The addresses that peers reported.
    addresses: BTreeMap<NodeId, Vec<String>>,
    locations: DatedLocations,
}

pub(super) enum Report {
    Addresses(Vec<NodeAddresses>),
    Locations(DatedLocations),
}

pub(super) type Peers = tasks::Handle<Report, Known>;
pub(super) type Owner = tasks::Owner<Report, Known>;

impl Peers {
    /// For how long a member or worker could not be reached.
    pub(super) fn unreachable_for(&self, node: NodeId) -> Duration {
        let known = self.state.borrow();
        let contact = known.contacts.get(&node).filter(|it| !it.is_linked);
        contact.map_or(Duration::ZERO, |it| it.since.elapsed())
    }

    /// For how long a member or worker has been reachable without a break.
    pub(super) fn linked_for(&self, node: NodeId) -> Duration {
        let known = self.state.borrow();
        let contact = known.contacts.get(&node).filter(|it| it.is_linked);
        contact.map_or(Duration::ZERO, |it| it.since.elapsed())
    }

    /// The unreachable nodes that have had no steady link for this long.
    pub(super) fn without_steady_link_for(&self, time: Duration) -> BTreeSet<NodeId> {
        let known = self.state.borrow();
        known
            .contacts
            .iter()
            .filter(|(_, it)| !it.is_linked && it.last_steady.elapsed() >= time)
            .map(|(node, _)| *node)
            .collect()
    }

    /// The possible addresses of a member: reported by itself, reported by others, and recorded in the topology.
    pub(super) fn addresses_of(&self, member: &Member) -> Vec<String> {
        let reported = self.state.borrow().addresses.get(&member.id).cloned();
        let mut addresses = reported.unwrap_or_default();
        for address in &member.addresses {
            if !addresses.contains(address) {
                addresses.push(address.clone());
            }
        }
        addresses.truncate(2 * limits::ADDRESSES_PER_MEMBER);
        addresses
    }

    pub(super) fn locations(&self) -> DatedLocations {
        self.state.borrow().locations.clone()
    }

    pub(super) async fn learn_locations(&self, locations: DatedLocations) {
        if !locations.is_empty() {
            self.send(Report::Locations(locations)).await;
        }
    }

    async fn send(&self, report: Report) {
        // The mailbox is closed only while the node stops.
        let _ = self.mailbox.send(report).await;
    }
}

/// Remembers the addresses that a peer reported. Most reports have nothing new, and do not wake the task.
pub(super) async fn learn_addresses(core: &Core, mut reported: Vec<NodeAddresses>) {
    let topology = core.meta.topology();
    reported.truncate(KNOWN_MAX);
    reported.retain(|it| {
        (topology.knows(it.node) || topology.nodes.is_empty())
            && it.node != core.node
            && it.is_within_limits()
            && !it.addresses.is_empty()
            && core.peers.state.borrow().addresses.get(&it.node) != Some(&it.addresses)
    });
    if !reported.is_empty() {
        core.peers.send(Report::Addresses(reported)).await;
    }
}

impl Known {
    fn add(&mut self, report: Report) {
        match report {
            Report::Addresses(nodes) => {
                let addresses = nodes.into_iter().map(|it| (it.node, it.addresses));
                self.addresses.extend(addresses);
            }
            Report::Locations(locations) => self.locations.extend(locations),
        }
    }

    fn forget_removed(&mut self, topology: &Topology, this_node: NodeId) {
        self.contacts.retain(|node, _| topology.knows(*node));
        self.locations.retain(|node, _| topology.knows(*node));
        // A joining node learns of the members before its topology lists them.
        if self.addresses.len() > KNOWN_MAX || topology.knows(this_node) {
            self.addresses.retain(|node, _| topology.knows(*node));
        }
    }

    fn record_contact(&mut self, node: NodeId, is_linked: bool, steady: Duration, now: Instant) {
        let contact = self.contacts.entry(node).or_insert(Contact {
            is_linked,
            since: now,
            last_steady: now,
        });
        if contact.is_linked == is_linked {
            return;
        }
        if contact.is_linked && now - contact.since >= steady {
            contact.last_steady = now;
        }
        contact.is_linked = is_linked;
        contact.since = now;
    }
}

/// Runs as long as the node. `was_listed` is whether the stored topology listed this node.
pub(super) async fn run(
    core: Arc<Core>,
    mut owner: Owner,
    mesh: Mesh,
    seed_search: SeedSearch,
    mut was_listed: bool,
) {
    let mut changes = Changes::subscribe(&core);
    let mut dialled = BTreeMap::new();
    let steady = STEADY_LINK.min(core.options.replace_after / 2);
    loop {
        let topology = core.meta.topology();
        if topology.knows(core.node) {
            was_listed = true;
        } else if was_listed && topology.cluster.is_some() {
            core.mark_removed();
        }
        let linked = core.linked_nodes(&topology);
        let now = Instant::now();
        owner.state.send_modify(|known| {
            known.forget_removed(&topology, core.node);
            for node in topology.all_nodes() {
                known.record_contact(node.id, linked.contains(&node.id), steady, now);
            }
        });
        core.metrics.topology(core.node, &topology, &core.options);
        keep_links(&core, &mesh, &topology, &mut dialled);
        let all_linked = topology.nodes.keys().all(|node| linked.contains(node));
        seed_search.set_paused(all_linked && !topology.nodes.is_empty());
        tokio::select! {
            Some(report) = owner.mailbox.recv() => owner.state.send_modify(|known| known.add(report)),
            () = changes.next() => {}
        }
    }
}

/// `dialled` has the addresses that the mesh was last given for each node.
fn keep_links(
    core: &Core,
    mesh: &Mesh,
    topology: &Topology,
    dialled: &mut BTreeMap<NodeId, Vec<String>>,
) {
    for member in topology.all_nodes().filter(|m| m.id != core.node) {
        let addresses = core.peers.addresses_of(member);
        if dialled.get(&member.id) != Some(&addresses) {
            mesh.keep_connected(member.id, &addresses);
            dialled.insert(member.id, addresses);
        }
    }
    // Until the topology lists this node, its links come from the seed search and from joining.
    if topology.knows(core.node) {
        for (node, _) in dialled.extract_if(.., |node, _| !topology.knows(*node)) {
            tokio::spawn(close_links_when_idle(mesh.clone(), core.meta.clone(), node));
        }
    }
}

/// Closes the links of a removed node once no calls are in flight on them: the two nodes may be
/// running invocations for each other.
async fn close_links_when_idle(mesh: Mesh, meta: MetaStore, node: NodeId) {
    let until = Instant::now() + CLOSE_LINKS_TIMEOUT;
    // Polled, because a notification would add work to every call.
    while mesh.is_busy(node) && Instant::now() < until {
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    // Keep the links if the node has rejoined meanwhile, as a worker can.
    if !meta.topology().knows(node) {
        mesh.forget(node);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_steady_link_postpones_a_replacement() {
        const NODE: NodeId = NodeId(1);
        let (peers, owner): (Peers, Owner) = tasks::channels();
        let record = |is_linked, secs_ago| {
            let at = Instant::now()
                .checked_sub(Duration::from_secs(secs_ago))
                .unwrap();
            let known = &owner.state;
            known.send_modify(|known| known.record_contact(NODE, is_linked, STEADY_LINK, at));
        };
        let is_gone = || {
            !peers
                .without_steady_link_for(Duration::from_secs(300))
                .is_empty()
        };
        record(true, 900);
        assert!(!is_gone(), "its link is not known to have ended");
        assert_eq!(peers.unreachable_for(NODE), Duration::ZERO);
        record(false, 800);
        record(true, 200);
        record(false, 199);
        record(false, 150);
        assert!(is_gone(), "its last link was short");
        assert!(peers.unreachable_for(NODE) >= Duration::from_secs(199));
        assert_eq!(peers.linked_for(NODE), Duration::ZERO);
        record(true, 100);
        record(false, 50);
        assert!(!is_gone());
    }
}
