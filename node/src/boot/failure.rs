//! Ends the process when the node's Raft log or metadata has failed.
//!
//! Such a node no longer learns of changes, so it would accept revoked keys. There is no drain and no flush: whatever
//! was acknowledged is already durable, and the disk may hang.

use std::time::{Duration, Instant};

use orama_cluster::Cluster;
use tokio::sync::oneshot;
use tokio::task::AbortHandle;

use super::signals::stop_now;
use super::stop::Parts;
use crate::gateway::health::Health;

/// How long clients have to receive their WebSocket close frames and the responses in progress.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);
/// The process ends this long after the failure, whatever its threads are waiting for.
const EXIT_TIMEOUT: Duration = Duration::from_secs(3);

const MEMBER_ADVICE: &str = "check the disk and start the node again. If it fails again, replace its data directory \
    in a cluster, or restore a backup on a single node";
pub(super) const WORKER_ADVICE: &str = "if the members run a newer release than this worker, start it with their \
    release. Otherwise check its disk and start it again";

/// Watches for a failure until it is dropped.
pub(super) struct FailureWatch {
    failed: oneshot::Receiver<()>,
    task: AbortHandle,
}

impl FailureWatch {
    pub(super) fn start(cluster: Cluster, health: Health) -> Self {
        let (report, failed) = oneshot::channel();
        // A task on the worker threads, because the main thread may be blocked on the disk.
        let task = tokio::spawn(async move {
            let cause = cluster.failure().await;
            health.set_failed();
            // This comes before the log line, because stderr may be a file on the same disk.
            exit_after(EXIT_TIMEOUT);
            let advice = if cluster.is_worker() {
                WORKER_ADVICE
            } else {
                MEMBER_ADVICE
            };
            tracing::error!(
                cause,
                "the Raft log or the metadata has failed, so this node exits: {advice}"
            );
            // A node that is still starting has no clients to disconnect.
            let _ = report.send(());
        });
        Self {
            failed,
            task: task.abort_handle(),
        }
    }

    /// Waits until the node has failed. By then the failure is logged, and requests and probes get 503.
    pub(super) async fn failed(mut self) {
        if (&mut self.failed).await.is_err() {
            std::future::pending::<()>().await;
        }
    }
}

impl Drop for FailureWatch {
    fn drop(&mut self) {
        self.task.abort();
    }
}

fn exit_after(timeout: Duration) {
    let deadline = Instant::now() + timeout;
    let thread = std::thread::Builder::new().name("orama-exit".into());
    let spawned = thread.spawn(move || {
        while let Some(remaining) = deadline.checked_duration_since(Instant::now()) {
            std::thread::park_timeout(remaining);
        }
        stop_now()
    });
    if let Err(error) = spawned {
        tracing::warn!(%error, "the exit has no time limit, because a thread cannot be started");
    }
}

/// Closes the listeners and all connections of a failed node.
pub(super) async fn disconnect_clients(parts: &Parts) {
    parts.sockets.close();
    // Leaderships are offered to other nodes only for as long as the connections take to close.
    let step_down = async {
        parts.platform.step_down().await;
        std::future::pending::<()>().await;
    };
    tokio::select! {
        () = parts.gateway.stop(true) => {}
        () = step_down => {}
        () = tokio::time::sleep(CLOSE_TIMEOUT) => {}
    }
}
