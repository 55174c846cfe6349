//! Finds the replicas that point-in-time recovery depends on. A history stays behind when its replica moves.

use std::collections::BTreeMap;
use std::time::Instant;

use futures::future::join_all;
use orama_proto::sql::DatabaseId;
use orama_proto::topology::{NodeState, Topology};
use orama_proto::{GroupId, NodeId, Timestamp};

use super::core::Core;
use super::reports::SURVEY_TIMEOUT;
use super::wire::{Request, Response};

/// The earliest time to which a replica can restore each database. Zero stands for the whole retention.
pub(super) type HistoryStarts = BTreeMap<DatabaseId, Timestamp>;

/// The histories of a group, on the replicas that have responded.
#[derive(Debug, Clone, Default)]
pub(super) struct GroupHistories(pub(super) BTreeMap<NodeId, HistoryStarts>);

impl GroupHistories {
    /// The databases whose history reaches further back on `node` than on any other replica.
    pub(super) fn longest_on(&self, node: NodeId) -> impl Iterator<Item = &DatabaseId> {
        self.0
            .get(&node)
            .into_iter()
            .flatten()
            .filter(move |(id, start)| {
                !self
                    .0
                    .iter()
                    .any(|(other, starts)| *other != node && reaches(starts, id, **start))
            })
            .map(|(id, _)| id)
    }

    /// Whether the group is known to keep every history without `node`.
    pub(super) fn can_spare(&self, node: NodeId) -> bool {
        self.0.contains_key(&node) && self.longest_on(node).next().is_none()
    }

    /// The number of replicas that have the longest history of every database.
    pub(super) fn complete_replicas(&self) -> usize {
        self.0
            .values()
            .filter(|starts| {
                self.0
                    .values()
                    .flatten()
                    .all(|(id, start)| reaches(starts, id, *start))
            })
            .count()
    }
}

fn reaches(starts: &HistoryStarts, id: &DatabaseId, time: Timestamp) -> bool {
    starts.get(id).is_some_and(|start| *start <= time)
}

/// The histories of this node's replicas. A replica that is behind is left out, because a snapshot may erase them.
pub(super) async fn own(core: &Core) -> BTreeMap<GroupId, HistoryStarts> {
    let deadline = Instant::now() + SURVEY_TIMEOUT / 2;
    let topology = core.meta.topology();
    let groups = topology.groups.keys().map(|group| async move {
        let starts = core.data.history_starts(*group, deadline);
        Some((
            *group,
            tokio::time::timeout_at(deadline.into(), starts)
                .await
                .ok()??,
        ))
    });
    join_all(groups).await.into_iter().flatten().collect()
}

/// Asks all members. Each group has an entry, with the replicas of its placement.
pub(super) async fn gather(core: &Core, topology: &Topology) -> BTreeMap<GroupId, GroupHistories> {
    let others = core.linked_others(topology);
    let (own, responses) = tokio::join!(
        own(core),
        core.call_all(&others, &Request::Histories, SURVEY_TIMEOUT)
    );
    let mut reports = BTreeMap::from([(core.node, own)]);
    for (node, response) in responses {
        if let Response::Histories(groups) = response {
            reports.insert(node, groups);
        }
    }
    topology
        .groups
        .iter()
        .map(|(group, placement)| {
            let replicas = placement
                .replicas
                .iter()
                .filter_map(|node| Some((*node, reports.get_mut(node)?.remove(group)?)));
            (*group, GroupHistories(replicas.collect()))
        })
        .collect()
}

/// The namespaces whose history may become shorter when a member leaves, together with those that are leaving already.
pub(super) async fn shortened_without(
    core: &Core,
    topology: &Topology,
    node: NodeId,
) -> Vec<String> {
    let stays = |other: &NodeId| {
        topology
            .nodes
            .get(other)
            .is_some_and(|it| it.state != NodeState::Leaving)
    };
    let mut namespaces = Vec::new();
    for mut histories in gather(core, topology).await.into_values() {
        histories
            .0
            .retain(|other, _| *other == node || stays(other));
        namespaces.extend(
            histories
                .longest_on(node)
                .map(|id| id.namespace.to_string()),
        );
    }
    namespaces.sort_unstable();
    namespaces
}
