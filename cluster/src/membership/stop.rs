//! Stops a node: hands over leadership, stops the groups, closes the links.

use std::collections::BTreeMap;
use std::time::Duration;

use orama_proto::GroupId;
use orama_proto::topology::NodeState;

use super::core::Core;
use super::server::MembershipServer;
use super::wire::Request;
use super::{network_health, quorum, replicas, reports};

pub(super) async fn shutdown(core: &Core, server: Option<&MembershipServer>) {
    core.tasks.stop().await;
    hand_over_all(core).await;
    core.groups.shutdown().await;
    announce_shutdown(core).await;
    if let Some(server) = server {
        server.close();
    }
    if let Some(mesh) = &core.mesh {
        mesh.shutdown().await;
    }
}

/// Announces the shutdown. A peer that misses the announcement logs a broken link.
async fn announce_shutdown(core: &Core) {
    const ANNOUNCE_TIMEOUT: Duration = Duration::from_millis(500);
    let others = core.linked_peers(&core.meta.topology());
    core.call_all(&others, &Request::Stopping, ANNOUNCE_TIMEOUT)
        .await;
}

/// Transfers leaderships to voters that have caught up, so that no request waits for an election.
pub(super) async fn hand_over_all(core: &Core) {
    const HAND_OVER_TIMEOUT: Duration = Duration::from_secs(3);
    const SURVEY_TIMEOUT: Duration = Duration::from_millis(400);
    let topology = core.meta.topology();
    let linked = core.linked(&topology);
    if linked.len() < 2 {
        return;
    }
    let may_lead = network_health::may_lead(core, &topology);
    let ids = (0..=topology.data_groups).map(GroupId);
    let running = ids.filter_map(|id| Some((id, replicas::running(core, id)?.view())));
    let led = BTreeMap::from_iter(running.filter(|(_, view)| view.leader == Some(core.node)));
    let surveys = reports::survey_all(core, &led, SURVEY_TIMEOUT).await;
    let transfers = surveys.iter().filter_map(|(id, survey)| {
        let id = *id;
        let group = replicas::running(core, id)?;
        let view = group.view();
        let successors = view.voters.iter().filter(|n| {
            **n != core.node && linked.contains(n) && view.caught_up(**n, quorum::MAX_LAG)
        });
        // Any successor is better than an election, but a usable one is best.
        let successor = *successors.min_by_key(|n| {
            let state = topology.nodes.get(n).map(|m| m.state);
            let defect = survey.defect(**n);
            let fault = defect.filter(|defect| defect.is_fault());
            (
                fault,
                state != Some(NodeState::Active),
                defect,
                !may_lead.contains(n),
                **n,
            )
        })?;
        (view.leader == Some(core.node)).then_some(async move {
            let transfer = replicas::transfer(core, id, &group, successor, HAND_OVER_TIMEOUT);
            if let Err(error) = transfer.await {
                tracing::info!(group = %id, %error, "the leadership transfer failed");
            }
        })
    });
    let transfers = futures::future::join_all(transfers);
    let _ = tokio::time::timeout(HAND_OVER_TIMEOUT, transfers).await;
}
