//! The events for which membership's tasks wait.

use std::sync::Arc;
use std::time::Duration;

use orama_mesh::Mesh;
use orama_proto::topology::Topology;
use tokio::sync::watch;

use super::core::Core;
use super::starts::Verdicts;

/// Changes of the topology come in bursts, such as when a node catches up. One pass then covers them all.
const SETTLE_DELAY: Duration = Duration::from_millis(20);

/// Changes of the topology, of the leader and members of `meta`, of the reachable nodes, and of this node's standing.
/// None of them occurs in a settled cluster, however busy it is.
pub(super) struct Changes {
    topology: watch::Receiver<Arc<Topology>>,
    meta_view: watch::Receiver<u64>,
    /// Closed on a standalone node.
    links: watch::Receiver<u64>,
    starts: watch::Receiver<Verdicts>,
    removed: watch::Receiver<bool>,
}

impl Changes {
    /// Subscribe before reading the state, so that no change falls between the reading and the waiting.
    pub(super) fn subscribe(core: &Core) -> Self {
        let closed = || watch::channel(0).1;
        Self {
            topology: core.meta.topology_changes(),
            meta_view: core.meta_group.views(),
            links: core.mesh.as_ref().map_or_else(closed, Mesh::changes),
            starts: core.starts.changes(),
            removed: core.removed(),
        }
    }

    /// Waits for a change. Cancelling it may consume one, so read the state again afterwards in either case.
    pub(super) async fn next(&mut self) {
        tokio::select! {
            Ok(()) = self.topology.changed() => {
                tokio::time::sleep(SETTLE_DELAY).await;
                self.topology.mark_unchanged();
            }
            Ok(()) = self.meta_view.changed() => {}
            Ok(()) = self.links.changed() => {}
            Ok(()) = self.starts.changed() => {}
            Ok(()) = self.removed.changed() => {}
            else => std::future::pending().await,
        }
    }

    /// Waits for a change, but no longer than `within`.
    pub(super) async fn next_within(&mut self, within: Duration) {
        let _ = tokio::time::timeout(within, self.next()).await;
    }
}
