//! Takes a pod out of its cluster when its StatefulSet is scaled down.
//!
//! The pod may be killed at any point, and start again on the same volume after a scale-up. So it marks its data
//! directory as `leaving` before it asks to leave. The mark changes nothing until the cluster has decided:
//!
//! | The cluster says that the node | Then |
//! |---|---|
//! | is a member and not leaving | the mark is removed, so that a later removal by an operator is final |
//! | is leaving | the node continues its handover |
//! | was removed | the directory is marked as `left`, and the next start sets it aside and joins as a new member |

use std::cell::Cell;
use std::convert::Infallible;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use orama_cluster::{Cluster, DataDir, DataDirError};
use orama_proto::RequestId;
use orama_proto::topology::NodeState;

use super::statefulset;

/// The pause between two attempts to leave, and between two checks of the handover.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// How long other members may take to respond.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(3);

/// A member that runs in a StatefulSet.
pub(super) struct Pod {
    statefulset: String,
    name: String,
    data_dir: PathBuf,
    /// Whether this process has seen a scale-down. It stands in for a mark that could not be written.
    is_departing: Cell<bool>,
}

impl Pod {
    pub(super) fn new(statefulset: &str, name: &str, data_dir: &Path) -> Self {
        Self {
            statefulset: statefulset.to_owned(),
            name: name.to_owned(),
            data_dir: data_dir.to_owned(),
            is_departing: Cell::new(false),
        }
    }

    /// Handles SIGTERM. Returns whether its cause is a scale-down, which is then recorded in the data directory.
    pub(super) async fn begin_departure(&self) -> bool {
        // When in doubt, the node keeps its data.
        if statefulset::is_scaled_down(&self.statefulset, &self.name).await != Some(true) {
            return false;
        }
        self.is_departing.set(true);
        if let Err(error) = DataDir::mark_leaving(&self.data_dir) {
            // A full disk must not prevent the handover.
            tracing::warn!(%error, "the scale-down cannot be recorded in the data directory");
        }
        tracing::info!(
            "the StatefulSet has fewer replicas: this node hands its data over and leaves the cluster"
        );
        true
    }

    /// Continues a departure that an earlier process began, or forgets it if the cluster never accepted it. The
    /// metadata must have been confirmed since this process started.
    pub(super) async fn resume_departure(&self, cluster: &Cluster) -> Infallible {
        if DataDir::is_leaving(&self.data_dir) {
            if is_staying(cluster) {
                self.cancel_departure();
            } else {
                tracing::info!(
                    "this node finishes the handover of an earlier scale-down, and then restarts as a new member"
                );
                return log_progress(cluster).await;
            }
        }
        std::future::pending().await
    }

    /// Asks to leave until the cluster accepts, and logs the progress. Returns only if the scale-down is reverted
    /// before that. The caller watches for the removal.
    pub(super) async fn leave(&self, cluster: &Cluster) {
        let node = cluster.node_id().to_string();
        let requests = async {
            loop {
                if is_staying(cluster) {
                    if statefulset::is_scaled_down(&self.statefulset, &self.name).await
                        == Some(false)
                    {
                        return;
                    }
                    // The deadline only limits the wait for the removal.
                    let request_id = RequestId::random();
                    let accepted = cluster.leave(&request_id, &node, false, Instant::now());
                    if let Err(error) = accepted.await {
                        tracing::info!(%error, "this node will leave the cluster later");
                    }
                }
                tokio::time::sleep(CHECK_INTERVAL).await;
            }
        };
        tokio::select! {
            () = requests => {}
            never = log_progress(cluster) => match never {},
        }
        tracing::info!("the scale-down was reverted: this node stops and keeps its data");
        // An attempt that timed out may have been committed. Without a quorum, the next start decides.
        let confirmed = cluster.meta().confirm(Instant::now() + RESPONSE_TIMEOUT);
        if confirmed.await.is_ok() && is_staying(cluster) {
            self.cancel_departure();
        }
    }

    /// Handles a removal that the cluster has confirmed. Returns whether the next start joins as a new member, which a
    /// node that only an operator removed must not do.
    pub(super) fn finish_departure(&self) -> Result<bool, DataDirError> {
        if !self.is_departing.get() && !DataDir::is_leaving(&self.data_dir) {
            return Ok(false);
        }
        DataDir::mark_left(&self.data_dir)?;
        Ok(true)
    }

    fn cancel_departure(&self) {
        self.is_departing.set(false);
        if let Err(error) = DataDir::unmark_leaving(&self.data_dir) {
            tracing::warn!(%error, "the mark of a reverted scale-down cannot be removed");
        }
    }
}

/// Whether this node is a member that is not leaving.
fn is_staying(cluster: &Cluster) -> bool {
    let topology = cluster.topology();
    let member = topology.nodes.get(&cluster.node_id());
    member.is_some_and(|member| member.state != NodeState::Leaving)
}

/// Logs what the handover waits for, whenever that changes.
async fn log_progress(cluster: &Cluster) -> Infallible {
    let id = cluster.node_id().to_string();
    let mut logged = Vec::new();
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        if is_staying(cluster) {
            continue;
        }
        let status = cluster.status(Instant::now() + RESPONSE_TIMEOUT).await;
        let node = status.nodes.into_iter().find(|node| node.id == id);
        let waiting_for = node.map(|node| node.waiting_for).unwrap_or_default();
        if waiting_for != logged && !waiting_for.is_empty() {
            tracing::info!(
                waiting_for = waiting_for.join("; "),
                "the handover is waiting"
            );
        }
        logged = waiting_for;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_removal_after_a_scale_down_leads_to_a_new_identity() {
        let home = tempfile::tempdir().unwrap();
        let pod = Pod::new("orama", "orama-3", &home.path().join("data"));
        let start = || {
            DataDir::set_aside_if_left(&pod.data_dir).unwrap();
            DataDir::open(&pod.data_dir).unwrap().node_id()
        };
        let id = start();
        assert!(!pod.finish_departure().unwrap());
        assert_eq!(start(), id, "an operator removed it");

        DataDir::mark_leaving(&pod.data_dir).unwrap();
        pod.cancel_departure();
        assert!(!pod.finish_departure().unwrap());
        assert_eq!(start(), id, "the scale-down was reverted");

        DataDir::mark_leaving(&pod.data_dir).unwrap();
        assert_eq!(start(), id, "the removal is not confirmed");
        assert!(pod.finish_departure().unwrap());
        assert_ne!(start(), id);
        assert!(!DataDir::is_leaving(&pod.data_dir));
    }
}
