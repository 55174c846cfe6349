//! Exchanges addresses and starts with the members, acts on their verdicts about this node, and keeps this node's own
//! record up to date.

use std::sync::Arc;
use std::time::{Duration, Instant};

use orama_proto::command::{MetaCommand, MetaRejection};
use orama_proto::limits;
use orama_proto::topology::Topology;

use super::changes::Changes;
use super::core::Core;
use super::peers;
use super::starts::Change;
use super::wire::{MemberStatus, Request, Response};
use crate::meta::ProposeError;
use orama_mesh::Mesh;

/// How often addresses are exchanged with the linked members.
const PROBE_INTERVAL: Duration = Duration::from_secs(2);
/// The probe interval until this node's data directory is confirmed to be current.
const UNCONFIRMED_PROBE_INTERVAL: Duration = Duration::from_millis(50);
/// How long one probe may take.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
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

/// Runs as long as the node.
pub(super) async fn run(core: Arc<Core>, mesh: Mesh) {
    let mut changes = Changes::subscribe(&core);
    let mut probed_at = Instant::now();
    let mut probed_members = 0;
    let mut retry_record_at: Option<Instant> = None;
    loop {
        let topology = core.meta.topology();
        // Copies of other nodes reject this one too, but then its own peers still have links to it.
        let rejected_at = mesh.rejected_as_duplicate_at();
        if rejected_at.is_some_and(|at| at.elapsed() < REJECTION_TTL)
            && core.linked_others(&topology).is_empty()
        {
            core.expel(ALREADY_RUNNING);
        }
        // This node counts too, so the first probe is due at once.
        let linked = core.linked(&topology).len();
        let interval = if core.awaits_start_confirmation(&topology) {
            UNCONFIRMED_PROBE_INTERVAL
        } else {
            PROBE_INTERVAL
        };
        if probed_at.elapsed() >= interval || probed_members < linked {
            probed_at = Instant::now();
            probed_members = linked;
            tokio::join!(
                probe(&core, &mesh, &topology),
                announce_start(&core, &topology)
            );
        }
        if core.expelled().is_some() || !core.groups.divergences().is_empty() {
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
        let until_probe = interval.saturating_sub(probed_at.elapsed());
        changes.next_within(until_probe).await;
    }
}

/// Exchanges known addresses with the linked members.
async fn probe(core: &Core, mesh: &Mesh, topology: &Topology) {
    let request = Request::Probe {
        known: core.known_addresses(),
    };
    // A removed node may still be listed in its own stale topology. It learns of its removal by probing all peers.
    let responses = mesh
        .peers()
        .into_iter()
        .filter(|peer| peer.cluster.is_some() && peer.cluster == topology.cluster)
        .map(|peer| core.call(peer.id, &request, PROBE_TIMEOUT));
    for response in futures::future::join_all(responses).await {
        if let Ok(Response::Probe { status, known, .. }) = response {
            peers::learn_addresses(core, known).await;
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
async fn announce_start(core: &Core, topology: &Topology) {
    let Some(start) = core.starts.own() else {
        return;
    };
    let others = core.linked_others(topology);
    let request = Request::Started(start);
    let responses = core.call_all(&others, &request, PROBE_TIMEOUT).await;
    let received = || responses.iter().map(|(_, response)| response);
    let is_rejected = received().any(|it| matches!(it, Response::Rejected(_)));
    // All members must confirm. A member that is still starting may know of a later start, so it is retried.
    let is_confirmed = !others.is_empty()
        && received().filter(|it| **it == Response::Done).count() == others.len()
        && core.expelled().is_none();
    if is_rejected {
        reject_start(core).await;
    } else if is_confirmed && !core.starts.is_counted() {
        core.starts.change(Change::Confirm).await;
    }
}

/// Stops a node whose data directory is an older copy.
async fn reject_start(core: &Core) {
    core.starts.change(Change::Withdraw).await;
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
