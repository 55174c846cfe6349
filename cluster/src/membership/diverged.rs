//! Stops a node whose committed entries a group has lost, and remembers the other members that have stopped for that
//! reason. Such a member only looks unreachable, and the usual remedy would destroy the only copy of its changes.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use orama_mesh::Mesh;
use orama_proto::topology::Topology;
use orama_proto::{NodeId, limits};
use orama_raft::LogDivergence;
use serde::{Deserialize, Serialize};
use tokio::task::spawn_blocking;

use super::changes::Changes;
use super::core::Core;
use super::starts::Change;
use super::tasks;
use super::wire::{Request, Response};
use crate::data_dir::{divergence_marker, write_atomically};

/// It has a line for each diverged node: its id, whether it was a member, and its name.
const FILE: &str = "diverged-members";
const REPORT_TIMEOUT: Duration = Duration::from_secs(5);
/// A diverged member exits within this time, so one that stays linked for longer has been repaired.
const REPAIRED_AFTER: Duration = Duration::from_secs(60);
const REPAIR_CHECK_INTERVAL: Duration = Duration::from_secs(1);

const WORKER_DIVERGED: &str = "the members lack changes that this worker has seen, because they were restored from \
    older copies of their data directories: restart it";

/// A node that has reported its divergence.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct DivergedNode {
    pub(super) name: String,
    /// False if it joined after the copies from which this cluster was restored.
    pub(super) was_member: bool,
}

impl DivergedNode {
    /// Whether an operator has removed, replaced or repaired it.
    fn is_resolved(&self, id: NodeId, core: &Core, topology: &Topology) -> bool {
        if self.was_member {
            !topology.nodes.contains_key(&id) || core.peers.linked_for(id) >= REPAIRED_AFTER
        } else {
            topology.nodes.values().any(|it| it.name == self.name)
        }
    }
}

/// Takes the reports of diverged nodes, and publishes their names.
pub(super) type DivergedMembers = tasks::Handle<(NodeId, DivergedNode), Vec<String>>;
pub(super) type Owner = tasks::Owner<(NodeId, DivergedNode), Vec<String>>;

impl DivergedMembers {
    pub(super) fn names(&self) -> Vec<String> {
        self.state.borrow().clone()
    }
}

/// Runs until this node stops or diverges.
pub(super) async fn run(core: Arc<Core>, mut owner: Owner) {
    let mut changes = Changes::subscribe(&core);
    let dir = core.dir.clone();
    let mut nodes = spawn_blocking(move || read(&dir)).await.unwrap_or_default();
    let mut saved = nodes.clone();
    loop {
        let topology = core.meta.topology();
        nodes.retain(|id, node| !node.is_resolved(*id, &core, &topology));
        let names = nodes.values().map(|node| node.name.clone()).collect();
        owner.state.send_replace(names);
        let count = i64::try_from(nodes.len()).unwrap_or(i64::MAX);
        core.metrics.diverged_members.set(count);
        if nodes != saved {
            save(core.dir.clone(), &nodes).await;
            saved.clone_from(&nodes);
        }
        tokio::select! {
            divergences = core.groups.diverged() => return stop(&core, divergences).await,
            Some((id, node)) = owner.mailbox.recv() => {
                if nodes.len() < limits::MEMBERS_MAX {
                    nodes.insert(id, node);
                }
            }
            () = changes.next_within(REPAIR_CHECK_INTERVAL), if !nodes.is_empty() => {}
        }
    }
}

/// Marks the data directory, tells the members and stops the node.
async fn stop(core: &Core, divergences: Vec<LogDivergence>) {
    if core.options.worker {
        return core.expel(WORKER_DIVERGED);
    }
    core.groups.set_votes(false);
    core.starts.change(Change::ForgetOthers).await;
    let dir = core.dir.clone();
    let marked = spawn_blocking(move || divergence_marker::write(&dir, &divergences)).await;
    if let Err(error) = marked.unwrap_or_else(|panic| Err(panic.into())) {
        tracing::error!(%error, "cannot mark the data directory as diverged; the next start compares it again");
    }
    let members = core.linked_others(&core.meta.topology());
    core.call_all(&members, &Request::Diverged, REPORT_TIMEOUT)
        .await;
    core.expel(divergence_marker::ADVICE);
}

/// Serves [`Request::Diverged`].
pub(super) async fn record(core: &Core, id: NodeId) {
    let topology = core.meta.topology();
    let member = topology.nodes.get(&id);
    let peers = core.mesh.as_ref().map(Mesh::peers).unwrap_or_default();
    let peer = peers.into_iter().find(|peer| peer.id == id);
    let name = member
        .map(|member| member.name.clone())
        .or(peer.map(|peer| peer.name))
        .unwrap_or_else(|| id.to_string());
    tracing::error!(
        name,
        "a member has stopped, because it has acknowledged changes that this cluster lacks; do not empty its data \
         directory"
    );
    let was_member = member.is_some();
    let node = DivergedNode { name, was_member };
    remember(core, id, node.clone()).await;
    // A node can notice its divergence through its first link, and exit before it has the others.
    let mut members = core.linked_others(&topology);
    members.retain(|member| *member != id);
    let request = Request::PeerDiverged { id, node };
    core.call_all(&members, &request, REPORT_TIMEOUT).await;
}

/// Serves [`Request::PeerDiverged`].
pub(super) async fn remember(core: &Core, id: NodeId, node: DivergedNode) {
    // The mailbox is closed only while this node stops too.
    let _ = core.diverged.mailbox.send((id, node)).await;
}

/// The names that any reachable member knows. Workers, and members that were down or joined later, were not told.
pub(super) async fn gather(core: &Core, within: Duration) -> Divergence {
    let topology = core.meta.topology();
    let members = core.linked_others(&topology);
    let mut names = BTreeSet::from_iter(core.diverged.names());
    let mut responding = BTreeSet::from([core.node]);
    let request = Request::DivergedMembers;
    for (node, response) in core.call_all(&members, &request, within).await {
        if let Response::DivergedMembers(reported) = response {
            names.extend(reported);
            responding.insert(node);
        }
    }
    let silent = topology
        .nodes
        .values()
        .filter(|it| !responding.contains(&it.id));
    Divergence {
        diverged: names.into_iter().collect(),
        unreachable: silent.map(|member| member.name.clone()).collect(),
    }
}

/// The names of the members that have diverged, and of those that may have.
pub struct Divergence {
    pub diverged: Vec<String>,
    pub unreachable: Vec<String>,
}

fn read(dir: &Path) -> BTreeMap<NodeId, DivergedNode> {
    let text = std::fs::read_to_string(dir.join(FILE)).unwrap_or_default();
    let parse = |line: &str| {
        let mut words = line.splitn(3, ' ');
        let id = NodeId(u64::from_str_radix(words.next()?, 16).ok()?);
        let was_member = words.next()?.parse().ok()?;
        let name = words.next()?.to_owned();
        Some((id, DivergedNode { name, was_member }))
    };
    text.lines().filter_map(parse).collect()
}

async fn save(dir: PathBuf, nodes: &BTreeMap<NodeId, DivergedNode>) {
    let lines = nodes
        .iter()
        .map(|(id, node)| format!("{id} {} {}\n", node.was_member, node.name));
    let text = Vec::from_iter(lines).concat();
    let saved = spawn_blocking(move || write_atomically(&dir, FILE, &text)).await;
    if let Ok(Err(error)) = saved {
        tracing::warn!(%error, "cannot store the list of diverged members; it is kept in memory only");
    }
}
