//! Makes this node's reports on its replicas, and collects those of other members into a [`Survey`].

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use futures::future::join_all;
use orama_proto::api::ReplicaDefect;
use orama_proto::topology::Topology;
use orama_proto::{GroupId, NodeId};
use orama_raft::{Group, GroupView, QueueKey};

use super::core::Core;
use super::replicas;
use super::survey::{Progress, ReplicaReport, Survey};
use super::wire::{Request, Response};

/// How long a survey may take when the members or the leader of a group are about to change.
pub(super) const SURVEY_TIMEOUT: Duration = Duration::from_secs(2);

/// Reports on the local replicas of `groups`. A replica waits up to `patience` for entries that it lacks.
pub(super) async fn own(
    core: &Core,
    groups: &[GroupId],
    patience: Duration,
) -> Vec<(GroupId, ReplicaReport)> {
    let reports = groups.iter().map(|id| async move {
        let report = match replicas::running(core, *id) {
            Some(group) => report(core, *id, &group, patience).await,
            None => not_running(core, *id),
        };
        (*id, report)
    });
    join_all(reports).await
}

async fn report(core: &Core, id: GroupId, group: &Group, patience: Duration) -> ReplicaReport {
    if core.groups.is_suspended() {
        // Anything more could wait for the disk.
        return ReplicaReport::new(Progress::Behind);
    }
    let progress = if core.is_impaired(core.node) && !group.is_stopped() {
        Progress::Behind
    } else {
        progress(id, group, patience).await
    };
    let mut report = ReplicaReport::new(progress);
    let view = group.view();
    report.is_leader = view.leader == Some(core.node) && !view.stopped;
    report.is_disk_full = group.lacks_disk_space();
    report.applied = group.applied_index();
    report.snapshot = group.snapshot_index();
    if id == GroupId::META {
        return report;
    }
    // Listed after the progress, because applying an entry can fence a database.
    match core.data.inventory(id).await {
        Some(inventory) => report.inventory = inventory,
        None if report.progress == Progress::Stopped => {}
        None => report.progress = Progress::Behind,
    }
    if report.is_leader {
        let members = view.voters.into_iter().chain(view.learners);
        report.without_cache = members
            .filter(|node| !core.live.can_rely_on(id, *node))
            .collect();
    }
    report
}

async fn progress(id: GroupId, group: &Group, patience: Duration) -> Progress {
    let deadline = || Instant::now() + patience / 2;
    if group.is_stopped() {
        Progress::Stopped
    } else if group.confirm(deadline()).await.is_ok() {
        Progress::Applied
    } else if id != GroupId::META && group.confirm_in(QueueKey::GROUP, deadline()).await.is_ok() {
        Progress::Received
    } else {
        Progress::Behind
    }
}

/// The defect of a local replica that needs repair, as far as this node can tell without asking or waiting.
pub(super) fn own_fault(core: &Core, id: GroupId) -> Option<ReplicaDefect> {
    let report = match replicas::running(core, id) {
        Some(group) => {
            let progress = if group.is_stopped() {
                Progress::Stopped
            } else {
                Progress::Applied
            };
            let mut report = ReplicaReport::new(progress);
            report.is_disk_full = group.lacks_disk_space();
            report.inventory.fenced = core.data.fenced(id);
            report
        }
        None => not_running(core, id),
    };
    let survey = Survey::new(&BTreeSet::new(), BTreeMap::from([(core.node, report)]));
    survey.defect(core.node).filter(|defect| defect.is_fault())
}

fn not_running(core: &Core, id: GroupId) -> ReplicaReport {
    if core.has_failed(id) {
        ReplicaReport::new(Progress::Stopped)
    } else {
        ReplicaReport::new(Progress::Behind)
    }
}

/// The members of a group that may have its data: all but workers and abandoned members.
pub(super) fn members(core: &Core, topology: &Topology, view: &GroupView) -> BTreeSet<NodeId> {
    let members = view.voters.union(&view.learners).copied();
    members
        .filter(|node| !core.is_abandoned(topology, *node))
        .collect()
}

/// The members that are to hold a data group.
pub(super) fn holders(core: &Core, topology: &Topology, group: GroupId) -> BTreeSet<NodeId> {
    let placement = topology.groups.get(&group).into_iter();
    let replicas = placement.flat_map(|placement| &placement.replicas).copied();
    replicas
        .filter(|node| !core.is_abandoned(topology, *node))
        .collect()
}

/// Surveys one group.
pub(super) async fn survey(core: &Core, id: GroupId, view: &GroupView, within: Duration) -> Survey {
    let views = BTreeMap::from([(id, view.clone())]);
    let mut surveys = survey_all(core, &views, within).await;
    surveys.remove(&id).unwrap_or_default()
}

/// Surveys several groups, with one request to each member.
pub(super) async fn survey_all(
    core: &Core,
    views: &BTreeMap<GroupId, GroupView>,
    within: Duration,
) -> BTreeMap<GroupId, Survey> {
    let topology = core.meta.topology();
    let mut groups_of = BTreeMap::<NodeId, Vec<GroupId>>::new();
    for (id, view) in views {
        for node in members(core, &topology, view).intersection(&core.linked(&topology)) {
            groups_of.entry(*node).or_default().push(*id);
        }
    }
    // Half of the time is left for the call itself.
    let patience = within / 2;
    let requests = groups_of.into_iter().map(|(node, groups)| async move {
        if node == core.node {
            return (node, own(core, &groups, patience).await);
        }
        let request = Request::Replicas { groups, patience };
        match core.call(node, &request, within).await {
            Ok(Response::Replicas(reports)) => (node, reports),
            _ => (node, Vec::new()),
        }
    });
    let mut reports = BTreeMap::<GroupId, BTreeMap<NodeId, ReplicaReport>>::new();
    for (node, of_node) in join_all(requests).await {
        for (id, report) in of_node {
            reports.entry(id).or_default().insert(node, report);
        }
    }
    let surveys = views.iter().map(|(id, view)| {
        let reports = reports.remove(id).unwrap_or_default();
        (*id, Survey::new(&members(core, &topology, view), reports))
    });
    surveys.collect()
}
