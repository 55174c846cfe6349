//! Starts a node with a mesh. The node resumes in its cluster, joins a cluster, or founds one.

use std::sync::Arc;
use std::time::{Duration, Instant};

use orama_proto::GroupId;
use orama_proto::command::MetaCommand;
use orama_proto::topology::ClusterId;

use super::bootstrap::{self, BootstrapChoice};
use super::changes::Changes;
use super::core::{Core, Owners, REMOVED};
use super::seed_search::SeedSearch;
use super::server::{self, MembershipServer, State};
use super::start::{StartingNode, random_cluster_id, storage};
use super::{
    Cluster, ClusterError, LinkOptions, controller, diverged, handover, health, join,
    link_maintenance, network_health, older_members, peers, replicas, staleness, workers,
};
use crate::meta::ConfirmError;
use orama_mesh::Mesh;
use orama_raft::StartMode;

/// How long one attempt to confirm that the metadata is up to date may take.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(2);
/// How long the only member of a cluster checks whether its seeds belong to another cluster.
const SEEDS_TIMEOUT: Duration = Duration::from_secs(4);
/// An admitted node repeats its join request if it receives no metadata for this long.
const REJOIN_DELAY: Duration = Duration::from_secs(20);
/// How often the node logs why it is waiting.
const LOG_INTERVAL: Duration = Duration::from_secs(5);
/// The pause after a failed attempt to confirm the metadata.
const CONFIRM_RETRY_DELAY: Duration = Duration::from_millis(50);
/// How often a waiting node checks its deadlines and its seeds.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Resumes, joins or founds a cluster. Returns when the node is a usable member.
pub(super) async fn start(
    starting: StartingNode,
    mesh: Mesh,
    links: LinkOptions,
) -> Result<Cluster, ClusterError> {
    let server = MembershipServer::new(&mesh);
    server::serve(&mesh, &server);
    let tasks = starting.tasks.clone();
    let seed_search = SeedSearch::start(&tasks, mesh.clone(), links.join.clone());
    match start_core(starting, &mesh, &server, &seed_search, &links).await {
        Ok(core) => Ok(Cluster::new(core, Some(server))),
        Err(error) => {
            tasks.stop().await;
            server.close();
            Err(error)
        }
    }
}

async fn start_core(
    starting: StartingNode,
    mesh: &Mesh,
    server: &Arc<MembershipServer>,
    seed_search: &SeedSearch,
    links: &LinkOptions,
) -> Result<Arc<Core>, ClusterError> {
    let groups = &starting.groups;
    let pristine = groups.is_pristine(GroupId::META).map_err(storage)?;
    // A worker never founds a cluster. It retries until a cluster admits it.
    let choice = if pristine && !starting.options.worker {
        let decision = bootstrap::decide(mesh, server, seed_search, links);
        Some(older_members::unless_outdated(mesh, seed_search, decision).await?)
    } else {
        None
    };
    let mode = match choice {
        Some(BootstrapChoice::Found) => StartMode::Bootstrap,
        _ => StartMode::Wait,
    };
    // A node with state must not vote until its peers confirm that its data directory is current.
    starting.groups.set_votes(pristine);
    let (core, owners) = Core::start(starting, mode).await?;
    become_member(&core, owners, mesh, server, seed_search, choice, pristine).await?;
    Ok(core)
}

async fn become_member(
    core: &Arc<Core>,
    owners: Owners,
    mesh: &Mesh,
    server: &Arc<MembershipServer>,
    seed_search: &SeedSearch,
    choice: Option<BootstrapChoice>,
    pristine: bool,
) -> Result<(), ClusterError> {
    let topology = core.meta.topology();
    let voters = core.meta_group.view().voters;
    let is_only_voter = voters.len() == 1 && voters.contains(&core.node);
    let cluster_id = match topology.cluster {
        Some(cluster) => {
            // A single-node cluster could resume without any peer, so first check whether the seeds belong to another
            // cluster.
            let mut seed_search = seed_search.clone();
            if topology.nodes.len() <= 1 && seed_search.seeds > 0 {
                seed_search.first_round(SEEDS_TIMEOUT).await;
            }
            reject_foreign_seeds(&seed_search, cluster)?;
            older_members::check_before_resuming(core, mesh).await?;
            cluster
        }
        None if choice == Some(BootstrapChoice::Found) || is_only_voter => {
            found_cluster(core).await?
        }
        None => {
            server.set(if core.options.worker {
                State::OnlyJoins
            } else {
                State::Joining
            });
            older_members::check_before_joining(mesh, seed_search).await?;
            join::request(core, mesh, pristine).await?
        }
    };
    mesh.set_cluster_id(cluster_id);
    server.set(State::Member(Arc::downgrade(core)));
    let tasks = &core.tasks;
    tasks.spawn(peers::run(
        Arc::clone(core),
        owners.peers,
        mesh.clone(),
        seed_search.clone(),
        topology.knows(core.node),
    ));
    tasks.spawn(link_maintenance::run(Arc::clone(core), mesh.clone()));
    tasks.spawn(diverged::run(Arc::clone(core), owners.diverged));
    tasks.spawn(controller::run(Arc::clone(core)));
    tasks.spawn(handover::run(Arc::clone(core), owners.handovers));
    tasks.spawn(health::run(Arc::clone(core)));
    tasks.spawn(network_health::run(Arc::clone(core), mesh.clone()));
    tasks.spawn(staleness::run(Arc::clone(core), owners.confirmed_at));
    core.meta.resync().watch_for_pauses(true).map_err(storage)?;
    let progress = Arc::clone(&core.progress);
    let is_behind = move || progress.is_metadata_behind();
    tasks.spawn(
        core.meta
            .clone()
            .resync_on_request(core.metrics.resyncs.clone(), is_behind),
    );
    if core.options.worker {
        tasks.spawn(workers::rejoin_when_removed(Arc::clone(core), mesh.clone()));
    }
    tasks.spawn(replicas::run(Arc::clone(core), owners.failed_replicas));
    tasks.spawn(core.pubsub.clone().run());
    tasks.spawn(core.live.clone().run());
    let is_joining = topology.cluster.is_none() && !is_only_voter;
    wait_until_member(core, mesh, seed_search, cluster_id, is_joining).await?;
    if core.options.worker {
        older_members::check_after_joining(&core.meta.topology(), mesh)?;
    }
    Ok(())
}

fn reject_foreign_seeds(
    seed_search: &SeedSearch,
    cluster_id: ClusterId,
) -> Result<(), ClusterError> {
    match seed_search.foreign(cluster_id) {
        None => Ok(()),
        Some((name, other)) => Err(ClusterError::Rejected(format!(
            "this data directory belongs to cluster {cluster_id}, but the seed {name} belongs to \
             {other}; use the seeds of its own cluster, or an empty directory"
        ))),
    }
}

/// Founds a cluster, or resumes an interrupted attempt.
async fn found_cluster(core: &Core) -> Result<ClusterId, ClusterError> {
    let init = MetaCommand::InitCluster {
        cluster: random_cluster_id()?,
        data_groups: core.options.data_groups,
        first_voters: core.expected_voters(),
    };
    let put = MetaCommand::PutMember {
        member: core.member(),
        replaces: None,
    };
    for result in futures::future::join_all([core.propose(init), core.propose(put)]).await {
        result.map_err(storage)?;
    }
    let cluster = core
        .meta
        .topology()
        .cluster
        .ok_or_else(|| storage("the cluster has no name"))?;
    tracing::info!(%cluster, "bootstrapped a new cluster");
    Ok(cluster)
}

/// Waits until this node is a member of a usable cluster and its metadata is up to date.
async fn wait_until_member(
    core: &Arc<Core>,
    mesh: &Mesh,
    seed_search: &SeedSearch,
    cluster_id: ClusterId,
    is_joining: bool,
) -> Result<(), ClusterError> {
    let mut changes = Changes::subscribe(core);
    let start = Instant::now();
    let mut logged_at = start;
    let mut requested_at = Instant::now();
    loop {
        let deadline = Instant::now() + CONFIRM_TIMEOUT;
        let confirmed = core.meta.confirm(deadline).await;
        let topology = core.meta.topology();
        let is_member = topology.knows(core.node);
        match core.expelled() {
            Some(REMOVED) => return Err(ClusterError::Removed),
            Some(why) => return Err(ClusterError::Rejected(why.to_owned())),
            None => {}
        }
        if mesh.rejected_as_duplicate_at().is_some() {
            let why = link_maintenance::ALREADY_RUNNING;
            return Err(ClusterError::Rejected(why.to_owned()));
        }
        let why = match &confirmed {
            Ok(()) if !is_member => "admission to the cluster".to_owned(),
            Ok(()) if core.is_complete() && core.awaits_start_confirmation(&topology) => {
                "another member to confirm that this node's data directory is current".to_owned()
            }
            Ok(()) if core.is_complete() => {
                let millis = start.elapsed().as_millis() as u64;
                tracing::info!(cluster = %cluster_id, members = topology.nodes.len(), millis, "this node is a member");
                return Ok(());
            }
            Ok(()) => {
                let voters = core.meta_group.view().voters.len();
                format!("{} voters, there are {voters}", core.initial_voters())
            }
            Err(ConfirmError::Stopped(why)) => return Err(storage(why)),
            Err(error) => error.to_string(),
        };
        if confirmed.is_err() || !core.is_complete() {
            reject_foreign_seeds(seed_search, cluster_id)?;
        }
        if is_joining && !is_member && requested_at.elapsed() >= REJOIN_DELAY {
            requested_at = Instant::now();
            join::request(core, mesh, false).await?;
        }
        if logged_at.elapsed() >= LOG_INTERVAL {
            logged_at = Instant::now();
            let linked = core.linked(&topology);
            let missing: Vec<&str> = topology
                .nodes
                .values()
                .filter(|m| !linked.contains(&m.id))
                .map(|m| m.name.as_str())
                .collect();
            tracing::info!(awaits = why, unreachable = ?missing, "waiting for the cluster");
        }
        if confirmed.is_ok() {
            changes.next_within(CHECK_INTERVAL).await;
        } else {
            tokio::time::sleep(CONFIRM_RETRY_DELAY).await;
        }
    }
}
