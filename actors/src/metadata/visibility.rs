//! Makes a change visible on all nodes before it is acknowledged: a client may send its next request to any
//! other node. So the proposer waits a little until the linked members have applied the change.

use std::collections::HashMap;
use std::future::Future;
use std::sync::Arc;
use std::time::{Duration, Instant};

use orama_cluster::{CallError, Callers, Cluster, Declined, Incoming, Rpc, Service};
use orama_proto::NodeId;
use orama_proto::gather::{GATHER_VERSION, VisibleRequest, VisibleResponse};
use parking_lot::Mutex;
use prometheus::{Histogram, IntCounter, Registry};

const VISIBLE: Rpc<VisibleRequest, VisibleResponse> = Rpc::new(Service::Visible, GATHER_VERSION);
/// The longest time that this may delay a change.
const VISIBLE_TIMEOUT: Duration = Duration::from_millis(300);
/// A member that timed out is skipped for this long, so that a stalled member does not delay every change.
const LATE_MEMBER_SKIP_TIME: Duration = Duration::from_secs(5);

/// The members that timed out, and until when they are skipped.
#[derive(Default)]
struct LateMembers {
    late: Mutex<HashMap<NodeId, Instant>>,
}

/// A member's response.
enum MemberState {
    /// It has applied the change, or the call failed immediately.
    Responded,
    /// It timed out.
    Late,
}

impl LateMembers {
    /// Calls all members concurrently, and waits until each has responded or timed out. Returns the number of timeouts.
    async fn settle<F, Fut>(&self, mut members: Vec<NodeId>, call: F) -> usize
    where
        F: Fn(NodeId) -> Fut,
        Fut: Future<Output = MemberState>,
    {
        let now = Instant::now();
        {
            let mut late = self.late.lock();
            late.retain(|_, until| *until > now);
            members.retain(|node| !late.contains_key(node));
        }
        let calls = members.into_iter().map(|node| {
            let response = call(node);
            async move {
                let state = tokio::time::timeout(VISIBLE_TIMEOUT, response).await;
                matches!(state, Err(_) | Ok(MemberState::Late)).then_some(node)
            }
        });
        let results = futures::future::join_all(calls).await;
        let late: Vec<_> = results.into_iter().flatten().collect();
        let until = Instant::now() + LATE_MEMBER_SKIP_TIME;
        self.late
            .lock()
            .extend(late.iter().map(|node| (*node, until)));
        late.len()
    }
}

orama_proto::metrics! {
    struct Metrics {
        /// Time for a metadata change applied on this node to be applied on all connected members.
        seconds: Histogram("orama_change_visible_seconds", &[0.0005, 0.001, 0.002, 0.005, 0.01, 0.05, 0.3]),
        /// Members that did not apply a change in time and were not waited for.
        late: IntCounter("orama_change_visible_late_total"),
    }
}

pub(super) struct Visibility {
    cluster: Cluster,
    late: LateMembers,
    metrics: Metrics,
}

impl Visibility {
    /// Creates the service, and starts serving other nodes' requests for this node's applied index.
    pub(super) fn serve(
        cluster: &Cluster,
        registry: &Registry,
    ) -> Result<Arc<Self>, prometheus::Error> {
        let visibility = Arc::new(Self {
            cluster: cluster.clone(),
            late: LateMembers::default(),
            metrics: Metrics::register(registry)?,
        });
        if let Some(mesh) = cluster.mesh() {
            // Accept any peer: this node may not have applied the change that added the caller to the cluster.
            VISIBLE.serve(mesh, &visibility, Callers::AnyPeer, respond);
        }
        Ok(visibility)
    }

    /// Waits until the linked members have applied the metadata as far as this node.
    pub(super) async fn settle(&self) {
        let Some(mesh) = self.cluster.mesh() else {
            return;
        };
        let members: Vec<_> = self.cluster.linked_nodes().iter().map(|m| m.id).collect();
        if members.is_empty() {
            return;
        }
        let started = Instant::now();
        let index = self.cluster.meta().applied_index();
        let request = &VisibleRequest { index };
        let call = |node| async move {
            let response = VISIBLE.call(mesh, node, request, started + VISIBLE_TIMEOUT);
            member_state(response.await, index)
        };
        let late = self.late.settle(members, call).await;
        let elapsed = started.elapsed().as_secs_f64();
        self.metrics.seconds.observe(elapsed);
        if late > 0 {
            self.metrics.late.inc_by(late as u64);
            tracing::debug!(index, late, "a change is not yet visible everywhere");
        }
    }

    /// Whether a member applies the metadata up to `index` before the deadline.
    pub(super) async fn applied_on(&self, member: NodeId, index: u64, deadline: Instant) -> bool {
        if member == self.cluster.node_id() {
            return self.cluster.meta().applied_index() >= index;
        }
        let Some(mesh) = self.cluster.mesh() else {
            return false;
        };
        let request = &VisibleRequest { index };
        // Poll, because the member responds after a short wait even if it has not applied the change.
        while Instant::now() < deadline {
            match VISIBLE.call(mesh, member, request, deadline).await {
                Ok(response) if response.applied < index => {}
                response => return response.is_ok(),
            }
        }
        false
    }
}

fn member_state(response: Result<VisibleResponse, CallError>, index: u64) -> MemberState {
    match response {
        Ok(response) if response.applied < index => MemberState::Late,
        Err(CallError::Deadline(_)) => MemberState::Late,
        _ => MemberState::Responded,
    }
}

async fn respond(
    visibility: Arc<Visibility>,
    call: Incoming<VisibleRequest>,
) -> Result<VisibleResponse, Declined> {
    let mut changes = visibility.cluster.meta().changes();
    let until = call.deadline.min(Instant::now() + VISIBLE_TIMEOUT);
    let applied = changes.wait_for(|applied| *applied >= call.body.index);
    // After a timeout, the response still has this node's applied index.
    let _ = tokio::time::timeout_at(until.into(), applied).await;
    let applied = *changes.borrow();
    Ok(VisibleResponse { applied })
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::atomic::{AtomicUsize, Ordering};

    #[tokio::test]
    async fn stalled_member_delays_only_the_first_change() {
        let late_members = LateMembers::default();
        let members = || vec![NodeId(1), NodeId(2)];
        let calls = AtomicUsize::new(0);
        let call = |node: NodeId| {
            calls.fetch_add(1, Ordering::Relaxed);
            async move {
                if node == NodeId(2) {
                    std::future::pending::<()>().await;
                }
                MemberState::Responded
            }
        };
        let started = Instant::now();
        assert_eq!(late_members.settle(members(), call).await, 1);
        assert!(started.elapsed() >= VISIBLE_TIMEOUT);
        let started = Instant::now();
        for _ in 0..10 {
            assert_eq!(late_members.settle(members(), call).await, 0);
        }
        assert!(started.elapsed() < VISIBLE_TIMEOUT);
        assert_eq!(calls.load(Ordering::Relaxed), 12);
        assert_eq!(late_members.settle(Vec::new(), call).await, 0);
    }

    #[test]
    fn only_timeouts_and_lagging_members_count_as_late() {
        let node = NodeId(1);
        let applied = |applied| Ok(VisibleResponse { applied });
        let late = |response| matches!(member_state(response, 7), MemberState::Late);
        assert!(late(applied(6)) && late(Err(CallError::Deadline(node))));
        assert!(!late(applied(7)) && !late(applied(8)));
        assert!(!late(Err(CallError::NotSent(node))) && !late(Err(CallError::Busy(node))));
        assert!(!late(Err(CallError::Undecodable(node))));
    }
}
