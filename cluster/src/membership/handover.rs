//! Hands over a leaving member's data, says what it waits for, and finds what depends on a member.
//!
//! A leaving member runs the handover of its [`NodeData`], because only it knows which files it lacks. The leader of
//! `meta` runs it too, because the member may have a full disk and stale metadata. Replicas are handed over by
//! their groups' leaders (`replicas.rs`).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use futures::future::join_all;
use orama_proto::api::ReplicaDefect;
use orama_proto::sql::DatabaseId;
use orama_proto::topology::{Member, NodeState, Topology};
use orama_proto::{GroupId, NodeId};
use orama_raft::GroupView;
use tokio::sync::watch;

use super::changes::Changes;
use super::core::Core;
use super::stored::{Copies, Inspection, NodeData, NodeStore, ReplicaData};
use super::survey::Survey;
use super::wire::{Request, Response};
use super::{Cluster, reports, status};

/// The pause between two rounds of a handover.
const ROUND_INTERVAL: Duration = Duration::from_millis(500);
/// How long the last check before a member's removal may take.
const FINAL_CHECK_TIMEOUT: Duration = Duration::from_secs(30);
/// For how long other members' copies are verified before a member is given up or stopped.
pub(super) const VERIFY_TIME: Duration = Duration::from_secs(5);
/// How long it may take to find what depends on a member, besides that.
const INSPECTION_TIMEOUT: Duration = Duration::from_secs(10);

/// What each leaving member waited for in the last round.
pub(super) type Waiting = BTreeMap<NodeId, Vec<String>>;

/// The stores of this node, and the handovers that it runs.
pub(super) struct Handovers {
    stores: BTreeMap<NodeData, OnceLock<Arc<dyn NodeStore>>>,
    waiting: watch::Receiver<Waiting>,
}

impl Handovers {
    pub(super) fn new(waiting: watch::Receiver<Waiting>) -> Self {
        let stores = NodeData::ALL.map(|kind| (kind, OnceLock::new())).into();
        Self { stores, waiting }
    }

    pub(super) fn register(&self, kind: NodeData, store: Arc<dyn NodeStore>) {
        self.stores[&kind].get_or_init(|| store);
    }

    pub(super) fn waiting(&self) -> Vec<(NodeId, Vec<String>)> {
        self.waiting.borrow().clone().into_iter().collect()
    }

    /// See [`NodeStore::lost`].
    pub(super) fn lost(&self) -> Vec<String> {
        NodeData::ALL
            .into_iter()
            .filter_map(|kind| self.store(kind))
            .flat_map(|store| store.lost())
            .collect()
    }

    fn store(&self, kind: NodeData) -> Option<Arc<dyn NodeStore>> {
        self.stores[&kind].get().cloned()
    }

    /// Runs one round, and returns what the member still waits for.
    async fn round(&self, node: NodeId) -> Vec<String> {
        let kinds = NodeData::ALL.map(|kind| async move {
            match self.store(kind) {
                Some(store) => store.hand_over(node).await,
                None => vec![format!("a check of its {}", kind.describe())],
            }
        });
        join_all(kinds).await.concat()
    }

    /// Whether a member's handover is complete. The last round may have missed a deploy or an upload, so a complete
    /// handover is checked once more.
    pub(super) async fn is_complete(&self, node: NodeId) -> bool {
        let was_complete = self.waiting.borrow().get(&node).is_some_and(Vec::is_empty);
        was_complete && self.round(node).await.is_empty()
    }
}

/// Runs as long as the node.
pub(super) async fn run(core: Arc<Core>, publisher: watch::Sender<Waiting>) {
    let mut changes = Changes::subscribe(&core);
    loop {
        let topology = core.meta.topology();
        let leads = core.meta_group.leader() == Some(core.node);
        let leaving = topology.nodes.values().filter(|member| {
            let is_ours = member.id == core.node || leads;
            is_ours
                && member.state == NodeState::Leaving
                && !core.is_abandoned(&topology, member.id)
        });
        let rounds =
            leaving.map(|member| async { (member.id, core.handovers.round(member.id).await) });
        let waiting = Waiting::from_iter(join_all(rounds).await);
        let is_idle = waiting.is_empty();
        publisher.send_replace(waiting);
        if is_idle {
            changes.next().await;
        } else {
            tokio::time::sleep(ROUND_INTERVAL).await;
        }
    }
}

/// Whether a leaving member that holds no replica may be removed. It must respond, unless it was abandoned: a
/// member that does not respond may have the last copy of something.
pub(super) async fn may_remove(core: &Core, topology: &Topology, node: NodeId) -> bool {
    if core.is_abandoned(topology, node) {
        return true;
    }
    let check = async {
        if node == core.node {
            return core.handovers.is_complete(node).await;
        }
        match core.call(node, &Request::Needed, FINAL_CHECK_TIMEOUT).await {
            Ok(Response::Done) => true,
            Ok(Response::RetryLater(_)) => core.handovers.is_complete(node).await,
            _ => false,
        }
    };
    let checked = tokio::time::timeout(FINAL_CHECK_TIMEOUT, check).await;
    checked.unwrap_or(false)
}

/// What each leaving member waits for outside its groups, from the nodes that run the handovers.
pub(super) async fn gather(
    core: &Core,
    topology: &Topology,
    within: Duration,
) -> BTreeMap<NodeId, Vec<String>> {
    if topology
        .nodes
        .values()
        .all(|member| member.state != NodeState::Leaving)
    {
        return BTreeMap::new();
    }
    let others = core.linked_others(topology);
    let responses = core.call_all(&others, &Request::Handovers, within).await;
    let mut reports = vec![(core.node, core.handovers.waiting())];
    for (from, response) in responses {
        if let Response::Handovers(handovers) = response {
            reports.push((from, handovers));
        }
    }
    let mut waiting = BTreeMap::<NodeId, Vec<String>>::new();
    for (from, handovers) in reports {
        for (node, reasons) in handovers {
            // Either report suffices if it is empty. Otherwise the leader's is better, because its metadata is current.
            let known = waiting.entry(node).or_insert_with(|| reasons.clone());
            if reasons.is_empty() || (from != node && !known.is_empty()) {
                *known = reasons;
            }
        }
    }
    waiting
}

/// The members that must become usable before they can take over a leaving member's vote in `meta`.
pub(super) fn waiting_in_meta(topology: &Topology, survey: &Survey) -> Vec<String> {
    let staying = topology
        .nodes
        .values()
        .filter(|member| member.state != NodeState::Leaving);
    let waiting = staying.filter_map(|Member { id, name, .. }| {
        Some(match survey.defect(*id)? {
            ReplicaDefect::Unreachable => format!("{name} to respond"),
            ReplicaDefect::DiskFull => format!("{name} to have free disk space"),
            _ => format!("{name} to catch up with meta"),
        })
    });
    waiting.collect()
}

/// Asks for a snapshot on each holder that got a restored database without the restore's copy. Until then it could not
/// rebuild the database by itself.
pub(super) async fn request_snapshots(
    core: &Core,
    group: GroupId,
    holders: &BTreeSet<NodeId>,
    survey: &Survey,
) {
    let requests = holders.iter().filter_map(|holder| {
        let through = survey.snapshot_needed(*holder, holders)?;
        Some(async move {
            if *holder == core.node {
                return start_snapshot(core, group, through);
            }
            // The next round asks again.
            let _ = core
                .call(
                    *holder,
                    &Request::Snapshot { group, through },
                    reports::SURVEY_TIMEOUT,
                )
                .await;
        })
    });
    join_all(requests).await;
}

/// Starts a snapshot that includes the entry `through`, unless one exists or is being taken.
pub(super) fn start_snapshot(core: &Core, group: GroupId, through: u64) {
    let data = core.data.clone();
    tokio::spawn(async move {
        // The snapshot continues after the deadline, which only ends this task.
        let deadline = Instant::now() + ROUND_INTERVAL;
        if let Err(error) = data.snapshot_through(group, through, deadline).await {
            tracing::debug!(%group, %error, "the snapshot for a handover is not finished");
        }
    });
}

/// What a data group lacks before it can do without `node`. Only its leader can confirm that it does not count on it.
pub(super) fn waiting_in_group(
    core: &Core,
    topology: &Topology,
    node: NodeId,
    group: GroupId,
    view: &GroupView,
    survey: &Survey,
) -> Vec<String> {
    if view
        .leader
        .is_none_or(|leader| survey.defect(leader) == Some(ReplicaDefect::Unreachable))
    {
        return vec![format!("{group} to have a leader")];
    }
    if !view.voters.contains(&node) && !view.learners.contains(&node) {
        return Vec::new();
    }
    let holders = reports::holders(core, topology, group);
    let members = reports::members(core, topology, view);
    let waiting = holders.iter().filter_map(|holder| {
        let name = &topology.nodes.get(holder)?.name;
        Some(match (survey.missing(*holder, &holders)?, survey.defect(*holder)) {
            _ if !members.contains(holder) => format!("{name} to join {group}"),
            (_, Some(ReplicaDefect::Unreachable)) => format!("{name} to respond"),
            (_, Some(ReplicaDefect::Stopped)) => format!("{name} to run its stopped replica of {group} again"),
            (_, Some(ReplicaDefect::DiskFull)) => format!("{name} to have free disk space"),
            (_, Some(ReplicaDefect::Fenced)) => {
                let databases = describe_fenced(survey, *holder);
                format!("{name} to rebuild {}", databases.join(" and "))
            }
            (ReplicaData::Databases, _) => format!("{name} to catch up with {group}"),
            (ReplicaData::RestoreCopies, _) => {
                format!("{name} to take a snapshot of {group} after a restore, or the restore's copy to expire")
            }
            (ReplicaData::Cache, _) => format!("{name} to receive the cache of {group}"),
        })
    });
    waiting.collect()
}

/// Names a database for operators.
pub(super) fn describe(database: &DatabaseId) -> String {
    if database.is_platform() {
        "the platform's database".to_owned()
    } else {
        format!("the database of {}", database.namespace)
    }
}

/// Names the databases that are fenced on a node.
pub(super) fn describe_fenced(survey: &Survey, node: NodeId) -> Vec<String> {
    let described = survey.fenced_on(node).map(|database| {
        if survey.awaits_space(node, database) {
            format!("{} (it needs more disk space)", describe(database))
        } else {
            describe(database)
        }
    });
    described.collect()
}

/// Finds what only a member has, and what it lacks, of every kind of stored data.
/// Other members' copies are verified for up to `verify_for`.
pub(super) async fn copies(core: &Core, node: NodeId, verify_for: Duration) -> Copies {
    let limits = Inspection {
        verify_until: Instant::now() + verify_for,
        deadline: Instant::now() + verify_for + INSPECTION_TIMEOUT,
    };
    let stores = NodeData::ALL.map(|kind| async move {
        match core.handovers.store(kind) {
            Some(store) => store.copies(node, limits).await,
            None => Copies {
                only_there: vec![format!("{} that cannot be checked yet", kind.describe())],
                lacking: Vec::new(),
            },
        }
    });
    let (mut all, of_stores) = tokio::join!(copies_in_groups(core, node), join_all(stores));
    for copies in of_stores {
        all.only_there.extend(copies.only_there);
        all.lacking.extend(copies.lacking);
    }
    all
}

impl Cluster {
    /// Whether no replica has this database or can rebuild it.
    pub async fn is_lost(&self, database: &DatabaseId) -> bool {
        let core = &*self.core;
        let Ok(group) = core.data.group_of(database) else {
            return false;
        };
        let Some(view) = status::leaders(core, reports::SURVEY_TIMEOUT)
            .await
            .remove(&group)
        else {
            return false;
        };
        let survey = reports::survey(core, group, &view, reports::SURVEY_TIMEOUT).await;
        survey.lost().contains(database)
    }
}

async fn copies_in_groups(core: &Core, node: NodeId) -> Copies {
    let mut views = status::leaders(core, reports::SURVEY_TIMEOUT).await;
    views.retain(|_, view| view.voters.contains(&node) || view.learners.contains(&node));
    let mut only_there = BTreeSet::new();
    let mut lacking = BTreeSet::new();
    for survey in reports::survey_all(core, &views, reports::SURVEY_TIMEOUT)
        .await
        .values()
    {
        only_there.extend(survey.only_on(node));
        lacking.extend(survey.fenced_on(node).chain(survey.lost()).cloned());
    }
    Copies {
        only_there: only_there.iter().map(describe).collect(),
        lacking: lacking.iter().map(describe).collect(),
    }
}
