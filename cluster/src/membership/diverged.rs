//! Stops a node whose committed entries a group has lost, and remembers the other members that have stopped for that
//! reason. Such a member only looks unreachable, and the usual remedy would destroy the only copy of its changes.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use orama_proto::topology::Topology;
use orama_proto::{NodeId, limits};
use tokio::task::spawn_blocking;

use super::core::Core;
use super::wire::{Request, Response};
use crate::data_dir::{divergence_marker, write_atomically};

/// It has a line for each diverged node: its id, whether it was a member, and its name.
const FILE: &str = "diverged-members";
const CHECK_INTERVAL: Duration = Duration::from_millis(100);
const REPORT_TIMEOUT: Duration = Duration::from_secs(1);
/// A diverged member exits within this time, so one that stays linked for longer has been repaired.
const REPAIRED_AFTER: Duration = Duration::from_secs(60);

const WORKER_DIVERGED: &str = "the members lack changes that this worker has seen, because they were restored from \
    older copies of their data directories: restart it";

/// A node that has reported its divergence.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct DivergedNode {
    pub(super) name: String,
    /// False if it joined after the copies from which this cluster was restored.
    was_member: bool,
}

impl DivergedNode {
    /// Whether an operator has removed, replaced or repaired it.
    fn is_resolved(&self, id: NodeId, core: &Core, topology: &Topology) -> bool {
        if self.was_member {
            !topology.nodes.contains_key(&id) || core.linked_for(id) >= REPAIRED_AFTER
        } else {
            topology.nodes.values().any(|it| it.name == self.name)
        }
    }
}

/// Runs as long as the node.
pub(super) async fn run(core: Arc<Core>) {
    let dir = core.dir.clone();
    let mut saved = spawn_blocking(move || read(&dir)).await.unwrap_or_default();
    core.diverged_members.lock().extend(saved.clone());
    loop {
        if stop_if_diverged(&core).await {
            return;
        }
        let topology = core.meta.topology();
        let mut current = core.diverged_members.lock().clone();
        for (id, _) in current.extract_if(.., |id, node| node.is_resolved(*id, &core, &topology)) {
            core.diverged_members.lock().remove(&id);
        }
        let count = i64::try_from(current.len()).unwrap_or(i64::MAX);
        core.metrics.diverged_members.set(count);
        if current != saved {
            save(core.dir.clone(), &current).await;
            saved = current;
        }
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}

/// Marks the data directory, tells the members and stops the node, if one of its replicas has diverged.
async fn stop_if_diverged(core: &Arc<Core>) -> bool {
    let divergences = core.groups.divergences();
    if divergences.is_empty() {
        return false;
    }
    if core.options.worker {
        core.expel(WORKER_DIVERGED);
        return true;
    }
    core.groups.set_votes(false);
    let diverged = Arc::clone(core);
    let mark = move || {
        diverged.starts.forget_others();
        divergence_marker::write(&diverged.dir, &divergences)
    };
    let marked = spawn_blocking(mark).await;
    if let Err(error) = marked.unwrap_or_else(|panic| Err(panic.into())) {
        tracing::error!(%error, "cannot mark the data directory as diverged; the next start compares it again");
    }
    let members = core.linked_others(&core.meta.topology());
    core.call_all(&members, &Request::Diverged, REPORT_TIMEOUT)
        .await;
    core.expel(divergence_marker::ADVICE);
    true
}

/// Serves [`Request::Diverged`].
pub(super) fn record(core: &Core, id: NodeId) {
    let topology = core.meta.topology();
    let member = topology.nodes.get(&id);
    let mut peers = core.mesh.iter().flat_map(|mesh| mesh.peers());
    let peer_name = peers.find(|peer| peer.id == id).map(|peer| peer.name);
    let name = member.map(|it| it.name.clone()).or(peer_name);
    let name = name.unwrap_or_else(|| id.to_string());
    tracing::error!(
        name,
        "a member has stopped, because it has acknowledged changes that this cluster lacks; do not empty its data \
         directory"
    );
    let was_member = member.is_some();
    let mut known = core.diverged_members.lock();
    if known.len() < limits::MEMBERS_MAX {
        known.insert(id, DivergedNode { name, was_member });
    }
}

/// The names of the nodes that have reported their divergence to this one.
pub(super) fn known(core: &Core) -> Vec<String> {
    let known = core.diverged_members.lock();
    known.values().map(|node| node.name.clone()).collect()
}

/// The names that any reachable member knows. Workers, and members that were down or joined later, were not told.
pub(super) async fn gather(core: &Core, within: Duration) -> Vec<String> {
    let members = core.linked_others(&core.meta.topology());
    let mut names = BTreeSet::from_iter(known(core));
    for response in core
        .call_all(&members, &Request::DivergedMembers, within)
        .await
    {
        if let Ok(Response::DivergedMembers(reported)) = response {
            names.extend(reported);
        }
    }
    names.into_iter().collect()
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
