//! Keeps a link to every member, exchanges addresses with them, and keeps this node's own record up
//! to date.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use orama_proto::command::{MetaCommand, MetaRejection};
use orama_proto::topology::Topology;
use orama_proto::{NodeId, limits};
use tokio::task::spawn_blocking;

use super::core::Core;
use super::seed_search::SeedSearch;
use super::wire::{MemberStatus, Request, Response};
use crate::meta::{MetaStore, ProposeError};
use orama_mesh::Mesh;

/// How often links and addresses are checked when no change is announced.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// How often addresses are exchanged with the linked members.
const PROBE_INTERVAL: Duration = Duration::from_secs(2);
/// The probe interval until this node's data directory is confirmed to be current.
const UNCONFIRMED_PROBE_INTERVAL: Duration = Duration::from_millis(50);
/// How long one probe may take.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a removed node's links may stay open for running invocations: as long as the longest
/// invocation.
const CLOSE_LINKS_TIMEOUT: Duration = Duration::from_secs(300);
/// A peer that rejects this process as a duplicate does so again with each dial, within this time.
const REJECTION_TTL: Duration = Duration::from_secs(10);
/// The delay before a failed update of this node's record is retried.
const RECORD_RETRY_DELAY: Duration = Duration::from_secs(3);

const STALE_DATA_DIR: &str = "its data directory is an older copy and lacks changes that this node had acknowledged, or \
    another node is running on a copy of it: move the directory aside and start the node with an \
    empty one; it copies its data from the others. If most nodes report this, stop all nodes and \
    first compare their directories with `orama node recover`";

pub(super) const ALREADY_RUNNING: &str = "another process with this node's identity is running, so one of the two was \
    started from a copy of the other's data directory. Stop the copy, and do not let it restart. To make another \
    cluster with the same data, restore a backup into it";

/// Runs as long as the node. It pauses the seed search while all members are linked.
pub(super) async fn run(core: Arc<Core>, mesh: Mesh, seed_search: SeedSearch) {
    let mut changes = core.meta.changes();
    let mut peers = mesh.changes();
    let mut link_addresses: BTreeMap<NodeId, Vec<String>> = BTreeMap::new();
    let mut last_probe: Option<(Instant, usize)> = None;
    let mut retry_record_at: Option<Instant> = None;
    loop {
        let topology = core.meta.topology();
        core.watch_membership(&topology);
        core.record_contact(&topology);
        // Copies of other nodes reject this one too, but then its own peers still have links to it.
        let rejected_at = mesh.rejected_as_duplicate_at();
        if rejected_at.is_some_and(|at| at.elapsed() < REJECTION_TTL)
            && core.linked_others(&topology).is_empty()
        {
            core.expel(ALREADY_RUNNING);
        }
        core.metrics.topology(core.node, &topology, &core.options);
        keep(&core, &mesh, &topology, &mut link_addresses);
        let linked = core.linked(&topology);
        let all_linked =
            !topology.nodes.is_empty() && topology.nodes.keys().all(|n| linked.contains(n));
        let linked = linked.len();
        seed_search.set_paused(all_linked);
        let (check_interval, probe_interval) = if core.awaits_start_confirmation(&topology) {
            (UNCONFIRMED_PROBE_INTERVAL, UNCONFIRMED_PROBE_INTERVAL)
        } else {
            (CHECK_INTERVAL, PROBE_INTERVAL)
        };
        let due =
            last_probe.is_none_or(|(at, count)| at.elapsed() >= probe_interval || count < linked);
        if due {
            last_probe = Some((Instant::now(), linked));
            tokio::join!(
                probe(&core, &mesh, &topology),
                announce_start(&core, &topology)
            );
        }
        if core.expelled.get().is_some() || !core.groups.divergences().is_empty() {
            core.groups.set_votes(false);
        } else if core.may_vote(&topology) {
            core.groups.set_votes(true);
        }
        if retry_record_at.is_none_or(|at| Instant::now() >= at) {
            retry_record_at = match update_own_record(&core, &topology).await {
                Ok(()) => None,
                Err(why) => {
                    tracing::info!(why, "this node's record is not up to date");
                    Some(Instant::now() + RECORD_RETRY_DELAY)
                }
            };
        }
        tokio::select! {
            _ = changes.changed() => {
                // Metadata changes often and the topology seldom.
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
            _ = peers.changed() => {}
            () = tokio::time::sleep(check_interval) => {}
        }
    }
}

fn keep(
    core: &Core,
    mesh: &Mesh,
    topology: &Topology,
    link_addresses: &mut BTreeMap<NodeId, Vec<String>>,
) {
    for member in topology.all_nodes().filter(|m| m.id != core.node) {
        let addresses = core.addresses_of(member);
        if link_addresses.get(&member.id) != Some(&addresses) {
            mesh.keep_connected(member.id, &addresses);
            link_addresses.insert(member.id, addresses);
        }
    }
    // Until the topology lists this node, its links come from the seed search and from joining.
    if topology.knows(core.node) {
        for (node, _) in link_addresses.extract_if(.., |node, _| !topology.knows(*node)) {
            tokio::spawn(close_links_when_idle(mesh.clone(), core.meta.clone(), node));
        }
    }
}

/// Closes the links of a removed node once no calls are in flight on them: the two nodes may be
/// running invocations for each other.
async fn close_links_when_idle(mesh: Mesh, meta: MetaStore, node: NodeId) {
    let until = Instant::now() + CLOSE_LINKS_TIMEOUT;
    while mesh.is_busy(node) && Instant::now() < until {
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    // Keep the links if the node has rejoined meanwhile, as a worker can.
    if !meta.topology().knows(node) {
        mesh.forget(node);
    }
}

/// Exchanges known addresses with the linked members.
async fn probe(core: &Arc<Core>, mesh: &Mesh, topology: &Topology) {
    let request = Request::Probe {
        known: core.known_addresses(),
    };
    // A removed node may still be listed in its own stale topology. It learns of its removal by probing all peers.
    let peers = mesh.peers();
    let peers = peers
        .iter()
        .filter(|p| p.cluster.is_some() && p.cluster == topology.cluster);
    let responses = peers.map(|peer| core.call(peer.id, &request, PROBE_TIMEOUT));
    for response in futures::future::join_all(responses).await {
        if let Ok(Response::Probe { status, known, .. }) = response {
            core.learn_addresses(known);
            // This node's record was committed before it received any metadata. So if the leader confirms that the
            // record is missing, the node was removed.
            match status {
                MemberStatus::NotMember => {
                    if has_diverged(core, topology).await {
                        return;
                    }
                    // A removed member stops, and must finish its requests.
                    if core.options.worker {
                        core.meta.resync().request();
                    }
                    core.mark_removed();
                }
                MemberStatus::StaleDataDir => reject_start(core).await,
                MemberStatus::Member | MemberStatus::Unknown => {}
            }
        }
    }
}

/// Whether the members do not know this node because they were restored from before it joined. No leader sends it
/// entries then, so it has to ask.
async fn has_diverged(core: &Core, topology: &Topology) -> bool {
    if core.options.worker {
        return false;
    }
    let members = core.linked_others(topology).into_iter();
    futures::future::join_all(members.map(|node| core.meta_group.agrees_with(node))).await;
    core.meta_group.divergence().is_some()
}

/// Announces this node's current start to the linked members.
async fn announce_start(core: &Arc<Core>, topology: &Topology) {
    let Some(start) = core.starts.own() else {
        return;
    };
    let others = core.linked_others(topology);
    let request = Request::Started(start);
    let responses = core.call_all(&others, &request, PROBE_TIMEOUT).await;
    let mut received = responses.iter().flatten();
    let is_rejected = received.any(|response| matches!(response, Response::Rejected(_)));
    // All members must confirm. A member that is still starting may know of a later start, so it is retried.
    let is_confirmed = !responses.is_empty()
        && responses.iter().all(|it| matches!(it, Ok(Response::Done)))
        && core.expelled.get().is_none();
    if is_rejected {
        reject_start(core).await;
    } else if is_confirmed && !core.starts.is_counted() {
        let core = Arc::clone(core);
        let _ = spawn_blocking(move || core.starts.confirm()).await;
    }
}

/// Stops a node whose data directory is an older copy.
async fn reject_start(core: &Arc<Core>) {
    let stale = Arc::clone(core);
    let _ = spawn_blocking(move || stale.starts.withdraw()).await;
    core.expel(STALE_DATA_DIR);
}

/// Proposes this node's record if it differs from the topology.
async fn update_own_record(core: &Core, topology: &Topology) -> Result<(), String> {
    let Some(recorded) = topology.nodes.get(&core.node) else {
        return Ok(());
    };
    let mut member = core.member();
    member.state = recorded.state;
    member.joined_at = recorded.joined_at;
    member.addresses.truncate(limits::ADDRESSES_PER_MEMBER);
    if member == *recorded || core.meta_group.view().leader.is_none() {
        return Ok(());
    }
    let command = |member| MetaCommand::PutMember {
        member,
        replaces: Some(core.node),
    };
    match core.propose(command(member.clone())).await {
        Ok(_) => Ok(()),
        Err(ProposeError::Rejected(MetaRejection::Exists { name, .. })) => {
            let name_conflict =
                format!("another member is called {name:?}; this node keeps its old name");
            member.name.clone_from(&recorded.name);
            if member != *recorded {
                // The other fields still need updating.
                core.propose(command(member))
                    .await
                    .map_err(|e| format!("{name_conflict}; {e}"))?;
            }
            Err(name_conflict)
        }
        Err(error) => Err(error.to_string()),
    }
}
