//! Makes a change visible on all nodes before it is acknowledged: a client may send its next request to any
//! other node. So the proposer waits a little until the linked members have applied the change.

use std::collections::HashMap;
use std::future::Future;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use bytes::Bytes;
use orama_cluster::mesh::BoxFuture;
use orama_cluster::{CallError, Cluster, Declined, Handler, Incoming, Lane, Service};
use orama_proto::gather::{GATHER_VERSION, VisibleRequest, VisibleResponse};
use orama_proto::{NodeId, record};
use parking_lot::Mutex;
use prometheus::{Histogram, HistogramOpts, IntCounter, Registry};

/// The longest time that this may delay a change.
const VISIBLE_TIMEOUT: Duration = Duration::from_millis(300);
/// A member that was late is not waited for during this time, because a paused one must not delay every change.
const LATE_MEMBER_SKIP_TIME: Duration = Duration::from_secs(5);

/// The members that were late, and until when they are not waited for.
#[derive(Default)]
struct LateMembers {
    late: Mutex<HashMap<NodeId, Instant>>,
}

/// A member's response.
enum MemberState {
    /// It has applied the change, or said at once that it cannot.
    Answered,
    /// It timed out.
    Late,
}

impl LateMembers {
    /// Asks all members at once, and waits until each has responded or the time is up. Returns how many were
    /// late.
    async fn settle<F, Fut>(&self, members: Vec<NodeId>, ask: F) -> usize
    where
        F: Fn(NodeId) -> Fut,
        Fut: Future<Output = MemberState>,
    {
        let now = Instant::now();
        let worth_asking: Vec<_> = {
            let mut late = self.late.lock();
            late.retain(|_, until| *until > now);
            members
                .into_iter()
                .filter(|node| !late.contains_key(node))
                .collect()
        };
        let asked = worth_asking.into_iter().map(|node| {
            let asked = ask(node);
            async move {
                let seen = tokio::time::timeout(VISIBLE_TIMEOUT, asked).await;
                matches!(seen, Err(_) | Ok(MemberState::Late)).then_some(node)
            }
        });
        let late: Vec<_> = futures::future::join_all(asked)
            .await
            .into_iter()
            .flatten()
            .collect();
        let until = Instant::now() + LATE_MEMBER_SKIP_TIME;
        self.late
            .lock()
            .extend(late.iter().map(|node| (*node, until)));
        late.len()
    }
}

pub(super) struct Visibility {
    cluster: Cluster,
    late: LateMembers,
    seconds: Histogram,
    late_total: IntCounter,
}

impl Visibility {
    /// Also responds to the other nodes' questions about how far this node is.
    pub(super) fn serve(
        cluster: &Cluster,
        registry: &Registry,
    ) -> Result<Arc<Self>, prometheus::Error> {
        let seconds = HistogramOpts::new(
            "orama_change_visible_seconds",
            "Time for a metadata change applied on this node to be applied on all connected members.",
        );
        let visibility = Arc::new(Self {
            cluster: cluster.clone(),
            late: LateMembers::default(),
            seconds: Histogram::with_opts(
                seconds.buckets(vec![0.0005, 0.001, 0.002, 0.005, 0.01, 0.05, 0.3]),
            )?,
            late_total: IntCounter::new(
                "orama_change_visible_late_total",
                "Members that did not apply a change in time and were not waited for.",
            )?,
        });
        registry.register(Box::new(visibility.seconds.clone()))?;
        registry.register(Box::new(visibility.late_total.clone()))?;
        if let Some(mesh) = cluster.mesh() {
            let handler = RequestHandler(Arc::downgrade(&visibility));
            mesh.serve(Service::Visible, Arc::new(handler));
        }
        Ok(visibility)
    }

    /// Waits until the linked members have applied the metadata as far as this node.
    pub(super) async fn settle(&self) {
        let Some(mesh) = self.cluster.mesh() else {
            return;
        };
        let members: Vec<_> = self
            .cluster
            .everyone_linked()
            .iter()
            .map(|m| m.id)
            .collect();
        if members.is_empty() {
            return;
        }
        let since = Instant::now();
        let index = self.cluster.meta().applied_index();
        let Ok(body) = record::encode(GATHER_VERSION, &VisibleRequest { index }) else {
            return;
        };
        let body = Bytes::from(body);
        let late = self
            .late
            .settle(members, |node| {
                let (mesh, body) = (mesh.clone(), body.clone());
                async move {
                    let (lane, service) = (Lane::Calls, Service::Visible);
                    let answer = mesh
                        .call(node, lane, service, body, since + VISIBLE_TIMEOUT)
                        .await;
                    member_state(answer, index)
                }
            })
            .await;
        let took = since.elapsed().as_secs_f64();
        self.seconds.observe(took);
        if late > 0 {
            self.late_total.inc_by(late as u64);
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
        let Ok(body) = record::encode(GATHER_VERSION, &VisibleRequest { index }) else {
            return false;
        };
        let body = Bytes::from(body);
        // The member responds after a short wait, whether it has applied the change or not.
        while Instant::now() < deadline {
            let (lane, service) = (Lane::Calls, Service::Visible);
            let answer = mesh
                .call(member, lane, service, body.clone(), deadline)
                .await;
            let reply =
                answer.map(|bytes| record::decode::<VisibleResponse>(GATHER_VERSION, &bytes));
            match reply {
                Ok(Ok(reply)) if reply.applied < index => {}
                Ok(Ok(_)) => return true,
                Ok(Err(_)) | Err(_) => return false,
            }
        }
        false
    }
}

fn member_state(answer: Result<Bytes, CallError>, index: u64) -> MemberState {
    match answer {
        Ok(bytes) => match record::decode::<VisibleResponse>(GATHER_VERSION, &bytes) {
            Ok(reply) if reply.applied < index => MemberState::Late,
            _ => MemberState::Answered,
        },
        Err(CallError::Deadline(_)) => MemberState::Late,
        Err(_) => MemberState::Answered,
    }
}

struct RequestHandler(Weak<Visibility>);

impl Handler for RequestHandler {
    fn call(&self, incoming: Incoming) -> BoxFuture<'static, Result<Bytes, Declined>> {
        let changes = self.0.upgrade().map(|node| node.cluster.meta().changes());
        Box::pin(async move {
            let mut changes = changes.ok_or_else(|| Declined("the node is stopping".to_owned()))?;
            let request: VisibleRequest = record::decode(GATHER_VERSION, &incoming.body)
                .map_err(|error| Declined(error.to_string()))?;
            let until = incoming.deadline.min(Instant::now() + VISIBLE_TIMEOUT);
            let applied = changes.wait_for(|applied| *applied >= request.index);
            // After a timeout the response still says how far this node is.
            let _ = tokio::time::timeout_at(until.into(), applied).await;
            let applied = *changes.borrow();
            record::encode(GATHER_VERSION, &VisibleResponse { applied })
                .map(Bytes::from)
                .map_err(|error| Declined(error.to_string()))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::atomic::{AtomicUsize, Ordering};

    #[tokio::test]
    async fn a_paused_member_costs_the_wait_once() {
        let visible = LateMembers::default();
        let members = || vec![NodeId(1), NodeId(2)];
        let asked = AtomicUsize::new(0);
        let ask = |node: NodeId| {
            asked.fetch_add(1, Ordering::Relaxed);
            async move {
                if node == NodeId(2) {
                    std::future::pending::<()>().await;
                }
                MemberState::Answered
            }
        };
        let since = Instant::now();
        assert_eq!(visible.settle(members(), ask).await, 1);
        assert!(since.elapsed() >= VISIBLE_TIMEOUT);
        let since = Instant::now();
        for _ in 0..10 {
            assert_eq!(visible.settle(members(), ask).await, 0);
        }
        assert!(since.elapsed() < VISIBLE_TIMEOUT);
        assert_eq!(asked.load(Ordering::Relaxed), 12);
        assert_eq!(visible.settle(Vec::new(), ask).await, 0);
    }

    #[test]
    fn only_who_took_the_time_is_late() {
        let node = NodeId(1);
        let applied = |applied| {
            let bytes = record::encode(GATHER_VERSION, &VisibleResponse { applied }).unwrap();
            Ok(Bytes::from(bytes))
        };
        let late = |answer| matches!(member_state(answer, 7), MemberState::Late);
        assert!(late(applied(6)) && late(Err(CallError::Deadline(node))));
        assert!(!late(applied(7)) && !late(applied(8)));
        assert!(!late(Err(CallError::NotSent(node))) && !late(Err(CallError::Busy(node))));
        assert!(!late(Ok(Bytes::from_static(b"?"))));
    }
}
