//! Stops a node from starting beside running nodes that are too old for it.
//!
//! The mesh links no such node. A node that carried on regardless could split the cluster, and would write data that
//! its previous release cannot read. These checks run before it starts a data group or records its version. Once a
//! cluster runs a release that makes them, it is the old node that stays out.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use orama_mesh::{Mesh, Peer};
use orama_proto::topology::{Member, Release, Topology};
use orama_proto::{NodeId, limits};

use super::ClusterError;
use super::core::{Core, call};
use super::seed_search::SeedSearch;
use super::wire::{Request, Response};

/// How long a node may take to respond before it counts as stopped.
const MEET_TIMEOUT: Duration = Duration::from_secs(5);
/// How often the peers are checked.
const CHECK_INTERVAL: Duration = Duration::from_millis(50);
/// How often the node logs why it is waiting.
const LOG_INTERVAL: Duration = Duration::from_secs(5);

/// For a node with state. If its topology lists a member or worker that is too old, it waits until the cluster can
/// continue without that release.
pub(super) async fn check_before_resuming(core: &Core, mesh: &Mesh) -> Result<(), ClusterError> {
    let started = Instant::now();
    let mut logged_at = started;
    loop {
        // The metadata may advance meanwhile, if the leader's release is recent enough.
        let topology = core.meta.topology();
        let others: Vec<&Member> = topology
            .all_nodes()
            .filter(|it| it.id != core.node)
            .collect();
        let lists_outdated = others.iter().any(|it| Release::is_too_old(&it.version));
        let peers = mesh.peers();
        let running = Vec::from_iter(peers.iter().filter(|it| it.cluster == topology.cluster));
        if !lists_outdated || was_checked(&topology, &peers) {
            return Ok(());
        }
        for member in &others {
            mesh.keep_connected(member.id, &member.addresses);
        }
        // Hear everybody first: one upgraded member outweighs an old one that has returned.
        let met = met_nodes(&peers, mesh);
        if others.iter().all(|it| met.contains(&it.id)) || started.elapsed() >= MEET_TIMEOUT {
            let mut outdated = mesh.outdated_peers().into_iter();
            if let Some(member) = outdated.find(|it| topology.knows(it.id)) {
                return Err(older_member(member));
            }
            // Running members still follow the rules of a stopped one's release, and would let it return.
            let mut stopped = others.iter().filter(|it| !met.contains(&it.id));
            if !running.is_empty()
                && let Some(member) = stopped.find(|it| Release::is_too_old(&it.version))
            {
                return Err(stopped_older_member(member));
            }
            let voters = core.meta_group.view().voters;
            let is_here = |node: &&NodeId| **node == core.node || met.contains(*node);
            let has_quorum = 2 * voters.iter().filter(is_here).count() > voters.len();
            if has_quorum || !running.is_empty() {
                return Ok(());
            }
        }
        if logged_at.elapsed() >= LOG_INTERVAL {
            logged_at = Instant::now();
            let missing: Vec<&str> = others
                .iter()
                .filter(|it| !met.contains(&it.id))
                .map(|it| it.name.as_str())
                .collect();
            tracing::info!(awaits = "a quorum of upgraded members", unreachable = ?missing, "waiting for the cluster");
        }
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}

/// For a fresh node or a worker. Waits until it has found a member, and then checks the nodes that this member knows.
pub(super) async fn check_before_joining(
    mesh: &Mesh,
    seed_search: &SeedSearch,
) -> Result<(), ClusterError> {
    let member = unless_outdated(mesh, seed_search, async { Ok(find_member(mesh).await) }).await?;
    if checks(&member.version) {
        return Ok(());
    }
    // This member's release links with older ones, which the seeds need not name.
    let probe = Request::Probe { known: Vec::new() };
    let mut known = match call(mesh, member.id, &probe, MEET_TIMEOUT).await {
        Ok(Response::Probe { known, .. }) => known,
        _ => Vec::new(),
    };
    known.retain(|it| it.node != mesh.node_id() && it.is_within_limits());
    known.truncate(limits::MEMBERS_MAX + limits::WORKERS_MAX);
    for peer in &known {
        mesh.keep_connected(peer.node, &peer.addresses);
    }
    let started = Instant::now();
    while started.elapsed() < MEET_TIMEOUT {
        let met = met_nodes(&mesh.peers(), mesh);
        if known.iter().all(|it| met.contains(&it.node)) {
            break;
        }
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
    check_peers(mesh)
}

/// For a worker that has joined, and now knows of the nodes that it could not reach.
pub(super) fn check_after_joining(topology: &Topology, mesh: &Mesh) -> Result<(), ClusterError> {
    match topology
        .all_nodes()
        .find(|it| Release::is_too_old(&it.version))
    {
        Some(node) if !was_checked(topology, &mesh.peers()) => Err(stopped_older_member(node)),
        _ => Ok(()),
    }
}

/// Whether a member has passed these checks, so that old nodes stay out. A worker proves nothing, because it joins before
/// it knows all nodes.
fn was_checked(topology: &Topology, peers: &[Peer]) -> bool {
    let is_member =
        |it: &&Peer| it.cluster == topology.cluster && topology.nodes.contains_key(&it.id);
    topology.nodes.values().any(|it| checks(&it.version))
        || peers.iter().filter(is_member).any(|it| checks(&it.version))
}

/// Runs a search for a cluster, and ends it if the seeds lead to a cluster that is too old.
pub(super) async fn unless_outdated<T>(
    mesh: &Mesh,
    seed_search: &SeedSearch,
    search: impl Future<Output = Result<T, ClusterError>>,
) -> Result<T, ClusterError> {
    let finds_outdated = async {
        seed_search.clone().first_round(MEET_TIMEOUT).await;
        loop {
            if let Err(error) = check_peers(mesh) {
                return error;
            }
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
    };
    tokio::select! {
        found = search => found,
        error = finds_outdated => Err(error),
    }
}

/// Waits for a peer that belongs to a cluster, and returns the one with the newest release.
async fn find_member(mesh: &Mesh) -> Peer {
    let mut logged_at: Option<Instant> = None;
    loop {
        let members = mesh.peers().into_iter().filter(|it| it.cluster.is_some());
        if let Some(member) = members.max_by_key(|it| Release::from_version(&it.version)) {
            return member;
        }
        if logged_at.is_none_or(|at| at.elapsed() >= LOG_INTERVAL) {
            logged_at = Some(Instant::now());
            let why = "no member can be reached";
            tracing::info!(why, "waiting to join the cluster");
        }
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}

/// Fails if an outdated peer belongs to a cluster, unless a linked node shows that the cluster was upgraded without it.
fn check_peers(mesh: &Mesh) -> Result<(), ClusterError> {
    let is_upgraded = |peer: &Peer| peer.cluster.is_some() && checks(&peer.version);
    let mut outdated = mesh.outdated_peers().into_iter();
    match outdated.find(|it| it.cluster.is_some()) {
        Some(member) if !mesh.peers().iter().any(is_upgraded) => Err(older_member(member)),
        _ => Ok(()),
    }
}

/// Whether a node of this version makes these checks. It names its cluster and records its version only after them.
/// [`Release::OLDEST`] does not: it links with releases that are too old for this one.
fn checks(version: &str) -> bool {
    Release::from_version(version) > Release::OLDEST
}

/// The nodes whose release is known from their hello.
fn met_nodes(peers: &[Peer], mesh: &Mesh) -> BTreeSet<NodeId> {
    let outdated = mesh.outdated_peers();
    peers.iter().chain(&outdated).map(|it| it.id).collect()
}

fn older_member(peer: Peer) -> ClusterError {
    ClusterError::OlderMember {
        name: peer.name,
        version: peer.version,
    }
}

fn stopped_older_member(node: &Member) -> ClusterError {
    ClusterError::StoppedOlderMember {
        name: node.name.clone(),
        version: node.version.clone(),
    }
}
