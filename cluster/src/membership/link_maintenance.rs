//! Keeps a link to every member, exchanges addresses with them, and keeps this node's own record up
//! to date.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use orama_proto::NodeId;
use orama_proto::command::{MetaCommand, MetaRefusal};
use orama_proto::topology::{Release, Topology};
use tokio::sync::watch;

use super::core::Core;
use super::wire::{MemberStatus, Request, Response};
use crate::meta::{MetaStore, ProposeError};
use orama_mesh::Mesh;

/// How often links and addresses are checked when no change is announced.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// How often linked members are asked for the addresses that they know.
const PROBE_INTERVAL: Duration = Duration::from_secs(2);
/// The same while nobody has said yet that this node's data directory is current.
const ASK_AGAIN_DELAY: Duration = Duration::from_millis(50);
/// How long one such request may take.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a removed node's links may stay open for running invocations: as long as the longest
/// invocation.
const CLOSE_LINKS_TIMEOUT: Duration = Duration::from_secs(300);
/// Pause before updating this node's record is tried again after a failure.
const RECORD_RETRY_DELAY: Duration = Duration::from_secs(3);

const WENT_BACK: &str = "its data directory is an older copy and lacks changes that this node had acknowledged, or \
    another node is running on a copy of it: move the directory aside and start the node with an \
    empty one; it copies its data from the others. If most nodes report this, stop all nodes and \
    first compare their directories with `orama node recover`";

const PARTED: &str = "its metadata has changes that the leader lacks: see the previous error";

const STOPPED: &str = "its metadata replica has stopped, perhaps because the members run a newer release than this \
    worker: restart it with their release";

/// Runs as long as the node. `idle` tells the search for seeds whether everybody is linked.
pub(super) async fn run(core: Arc<Core>, mesh: Mesh, idle: Arc<watch::Sender<bool>>) {
    let mut changes = core.meta.changes();
    let mut peers = mesh.changes();
    let mut kept: BTreeMap<NodeId, Vec<String>> = BTreeMap::new();
    let mut probed: Option<(Instant, usize)> = None;
    let mut record_after: Option<Instant> = None;
    loop {
        let topology = core.meta.topology();
        core.watch_membership(&topology);
        core.note_contact(&topology);
        if core.meta_group.divergence().is_some() {
            core.turn_out(PARTED);
        }
        if core.options.worker && core.meta_group.is_stopped() {
            core.turn_out(STOPPED);
        }
        core.metrics.topology(&topology, core.options.worker);
        keep(&core, &mesh, &topology, &mut kept);
        let linked = core.linked(&topology);
        let all = !topology.nodes.is_empty() && topology.nodes.keys().all(|n| linked.contains(n));
        let linked = linked.len();
        idle.send_if_modified(|idle| std::mem::replace(idle, all) != all);
        let (check, ask) = match core.awaits_word(&topology) {
            true => (ASK_AGAIN_DELAY, ASK_AGAIN_DELAY),
            false => (CHECK_INTERVAL, PROBE_INTERVAL),
        };
        let due = probed.is_none_or(|(at, count)| at.elapsed() >= ask || count < linked);
        if due {
            probed = Some((Instant::now(), linked));
            tokio::join!(probe(&core, &mesh, &topology), tell_start(&core, &topology));
        }
        if core.turned_out.get().is_some() {
            core.groups.set_votes(false);
        } else if core.may_vote(&topology) {
            core.groups.set_votes(true);
        }
        if record_after.is_none_or(|at| Instant::now() >= at) {
            record_after = match record(&core, &topology).await {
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
            () = tokio::time::sleep(check) => {}
        }
    }
}

fn keep(core: &Core, mesh: &Mesh, topology: &Topology, kept: &mut BTreeMap<NodeId, Vec<String>>) {
    for member in topology.everyone().filter(|m| m.id != core.node) {
        let addresses = core.addresses_of(member);
        if kept.get(&member.id) != Some(&addresses) {
            mesh.keep(member.id, &addresses);
            kept.insert(member.id, addresses);
        }
    }
    // Before the topology is there, links come from the search and from joining.
    if topology.knows(core.node) {
        let gone: Vec<NodeId> = kept
            .keys()
            .filter(|n| !topology.knows(**n))
            .copied()
            .collect();
        for node in gone {
            kept.remove(&node);
            tokio::spawn(let_go(mesh.clone(), core.meta.clone(), node));
        }
    }
}

/// Closes the links of a removed node once no calls are in flight on them: the two nodes may be
/// running invocations for each other.
async fn let_go(mesh: Mesh, meta: MetaStore, node: NodeId) {
    let until = Instant::now() + CLOSE_LINKS_TIMEOUT;
    while mesh.is_busy(node) && Instant::now() < until {
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    // A worker may have joined again.
    if !meta.topology().knows(node) {
        mesh.forget(node);
    }
}

/// Exchanges known addresses with the linked members.
async fn probe(core: &Core, mesh: &Mesh, topology: &Topology) {
    let request = Request::Probe {
        known: core.known(),
    };
    // Whoever was removed is in nobody's topology but perhaps its own: asking
    // all peers, it is told.
    let peers = mesh.peers();
    let peers = peers
        .iter()
        .filter(|p| p.cluster.is_some() && p.cluster == topology.cluster);
    let answers = peers.map(|peer| core.ask(peer.id, &request, PROBE_TIMEOUT));
    for answer in futures::future::join_all(answers).await {
        if let Ok(Response::Probe { status, known, .. }) = answer {
            core.learn(known);
            // Confirmed by them, and this node's record was committed before it
            // heard the first word of the cluster: it is there no more.
            match status {
                MemberStatus::Stranger => core.mark_removed(),
                MemberStatus::WentBack => core.turn_out(WENT_BACK),
                MemberStatus::Member | MemberStatus::Unknown => {}
            }
        }
    }
}

/// Tells the linked members which start of this node this is.
async fn tell_start(core: &Core, topology: &Topology) {
    let Some(start) = core.starts.own() else {
        return;
    };
    let others = core.linked_with(topology, Release::PROVEN_COPIES);
    let request = Request::Started(start);
    let answers = others
        .iter()
        .map(|node| core.ask(*node, &request, PROBE_TIMEOUT));
    let answers = futures::future::join_all(answers).await;
    // One that begins itself may know more than the others, and is asked again.
    if !answers.is_empty() && answers.iter().all(|a| matches!(a, Ok(Response::Done))) {
        core.starts.vouched();
    }
    if answers
        .iter()
        .any(|a| matches!(a, Ok(Response::Refused(_))))
    {
        core.turn_out(WENT_BACK);
    }
}

/// Proposes this node's record when it is not what the topology says.
async fn record(core: &Core, topology: &Topology) -> Result<(), String> {
    let Some(recorded) = topology.nodes.get(&core.node) else {
        return Ok(());
    };
    let mut member = core.member();
    member.state = recorded.state;
    member.joined_at = recorded.joined_at;
    member
        .addresses
        .truncate(orama_proto::limits::ADDRESSES_PER_MEMBER);
    if member == *recorded || core.meta_group.view().leader.is_none() {
        return Ok(());
    }
    let command = |member| MetaCommand::PutMember {
        member,
        replaces: Some(core.node),
    };
    match core.propose(command(member.clone())).await {
        Ok(_) => Ok(()),
        Err(ProposeError::Refused(MetaRefusal::Exists { name, .. })) => {
            let used = format!("another member is called {name:?}; this node keeps its old name");
            member.name.clone_from(&recorded.name);
            if member != *recorded {
                // The rest of the record still counts.
                core.propose(command(member))
                    .await
                    .map_err(|e| format!("{used}; {e}"))?;
            }
            Err(used)
        }
        Err(error) => Err(error.to_string()),
    }
}
