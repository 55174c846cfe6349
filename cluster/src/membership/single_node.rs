//! Starts a single node: a cluster of one, without a mesh.

use std::sync::Arc;

use orama_proto::GroupId;
use orama_proto::command::MetaCommand;
use orama_proto::topology::Placement;

use super::core::Core;
use super::start::{StartingNode, open_error, random_cluster_id, storage};
use super::{Cluster, ClusterError, replicas};
use orama_raft::StartMode;

/// Runs the metadata and every data group here.
pub(super) async fn start(starting: StartingNode) -> Result<Cluster, ClusterError> {
    let groups = starting.groups.clone();
    let (core, owners) = Core::start(starting, StartMode::Bootstrap).await?;
    let result = initialize(&core).await;
    if let Err(error) = result {
        core.tasks.stop().await;
        groups.shutdown().await;
        return Err(error);
    }
    core.metrics
        .topology(core.node, &core.meta.topology(), &core.options);
    core.metrics.voters.set(1);
    core.tasks
        .spawn(replicas::run(Arc::clone(&core), owners.failed_replicas));
    core.tasks.spawn(core.live.clone().run());
    Ok(Cluster::new(core, None))
}

/// Creates the cluster, the member and the data groups of a single node. All missing parts are proposed together, so
/// that they share the log's commits.
async fn initialize(core: &Core) -> Result<(), ClusterError> {
    let topology = core.meta.topology();
    let voters = core.meta_group.view().voters;
    let has_other_members = topology.nodes.keys().any(|n| *n != core.node);
    if has_other_members || voters.iter().any(|n| *n != core.node) {
        return Err(ClusterError::Settings(format!(
            "this node belongs to a cluster of {}: it needs the cluster secret and a mesh",
            topology.nodes.len().max(voters.len())
        )));
    }
    let count = match topology.cluster {
        Some(_) => topology.data_groups,
        None => core.options.data_groups,
    };
    let ids: Vec<GroupId> = (1..=count).map(GroupId).collect();
    let starts = ids
        .iter()
        .map(|g| core.data.start(*g, StartMode::Bootstrap));
    for started in futures::future::join_all(starts).await {
        started.map_err(open_error)?;
    }
    let mut commands = Vec::new();
    let mut epoch = topology.epoch;
    if topology.cluster.is_none() {
        commands.push(MetaCommand::InitCluster {
            cluster: random_cluster_id()?,
            data_groups: count,
            first_voters: 1,
        });
        epoch += 1;
    }
    let mut member = core.member();
    if let Some(recorded) = topology.nodes.get(&core.node) {
        member.state = recorded.state;
        member.joined_at = recorded.joined_at;
    }
    if topology.nodes.get(&core.node) != Some(&member) {
        commands.push(MetaCommand::PutMember {
            member,
            replaces: None,
        });
        epoch += 1;
    }
    for group in ids {
        let placement = Placement {
            replicas: vec![core.node],
            founder: topology.groups.get(&group).map_or(core.node, |p| p.founder),
            formed: true,
        };
        if topology.groups.get(&group) != Some(&placement) {
            commands.push(MetaCommand::PlaceGroup {
                group,
                placement,
                epoch,
            });
            epoch += 1;
        }
    }
    // The commands reach the log in this order, and each depends on the previous command.
    let proposals = commands.into_iter().map(|command| core.propose(command));
    for result in futures::future::join_all(proposals).await {
        result.map_err(storage)?;
    }
    Ok(())
}
