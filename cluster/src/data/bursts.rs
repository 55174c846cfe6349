//! Sends a busy worker's SQL and cache calls in bursts. A member spends its time on messages, not on queries, and the
//! reads of one burst share a write, a wake-up and a read index.
//!
//! A held read only reaches its replica later, so it is as fresh as any other.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use orama_mesh::{Cork, Mesh};
use orama_proto::{GroupId, NodeId};
use parking_lot::Mutex;
use prometheus::Histogram;

use super::DataGroups;

const CALLS_MAX: usize = 24;
/// The mesh enforces this on its own threads, so it also holds while a guest computes.
const HOLD_MAX: Duration = Duration::from_millis(2);
/// A thread that returns from a yield within this time has nothing else to run.
const IDLE_YIELD: Duration = Duration::from_micros(30);

pub(super) struct Bursts {
    mesh: Mesh,
    sizes: Histogram,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    open: Option<Burst>,
    /// The calls that have no response yet, held or sent.
    waiting: BTreeMap<GroupId, u32>,
}

struct Burst {
    /// Also identifies the burst.
    until: Instant,
    calls: usize,
    corks: Vec<Cork>,
    /// The replica that gets the burst's reads of a group.
    replicas: Vec<(GroupId, NodeId)>,
}

impl Burst {
    fn has_room(&self, now: Instant) -> bool {
        self.calls < CALLS_MAX && now < self.until
    }
}

/// Counts a call as waiting until it is dropped.
pub(crate) struct WaitingCall<'a> {
    bursts: &'a Bursts,
    group: GroupId,
}

impl Drop for WaitingCall<'_> {
    fn drop(&mut self) {
        if let Some(calls) = self.bursts.state.lock().waiting.get_mut(&self.group) {
            *calls -= 1;
        }
    }
}

/// Which replicas could serve a call.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Recipient {
    Leader,
    AnyReplica,
}

impl Bursts {
    pub(super) fn new(mesh: Mesh, sizes: Histogram) -> Arc<Self> {
        let state = Mutex::default();
        Arc::new(Self { mesh, sizes, state })
    }

    /// The replica that the open burst reads a group from.
    pub(super) fn replica_of(&self, group: GroupId) -> Option<NodeId> {
        let state = self.state.lock();
        let burst = state.open.as_ref()?;
        let (_, node) = burst.replicas.iter().find(|(of, _)| *of == group)?;
        burst.has_room(Instant::now()).then_some(*node)
    }

    fn join(
        self: &Arc<Self>,
        group: GroupId,
        node: NodeId,
        recipient: Recipient,
    ) -> WaitingCall<'_> {
        let mut state = self.state.lock();
        // Nothing suggests that more calls will follow a lone one.
        let is_alone = state.waiting.values().all(|calls| *calls == 0);
        *state.waiting.entry(group).or_default() += 1;
        let now = Instant::now();
        self.send(state.open.take_if(|burst| !burst.has_room(now)));
        let mut opened = None;
        if !is_alone {
            let burst = state.open.get_or_insert_with(|| Burst {
                until: *opened.insert(now + HOLD_MAX),
                calls: 0,
                corks: Vec::new(),
                replicas: Vec::new(),
            });
            burst.calls += 1;
            if !burst.corks.iter().any(|cork| cork.node() == node) {
                burst.corks.extend(self.mesh.cork(node, burst.until));
            }
            if recipient == Recipient::AnyReplica {
                burst.replicas.retain(|(of, _)| *of != group);
                burst.replicas.push((group, node));
            }
        }
        drop(state);
        if let Some(until) = opened {
            tokio::spawn(Arc::clone(self).send_when_idle(until));
        }
        WaitingCall {
            bursts: self,
            group,
        }
    }

    /// Runs on the thread that opened the burst. A yield returns after the thread's other tasks have run, and after it
    /// has polled its sockets.
    async fn send_when_idle(self: Arc<Self>, until: Instant) {
        loop {
            let yielded_at = Instant::now();
            tokio::task::yield_now().await;
            let now = Instant::now();
            let mut state = self.state.lock();
            let Some(burst) = state.open.as_ref().filter(|burst| burst.until == until) else {
                return;
            };
            if now - yielded_at < IDLE_YIELD || !burst.has_room(now) {
                return self.send(state.open.take());
            }
        }
    }

    /// Sends the held calls now, so that the next call is not held behind them.
    pub(super) fn flush(&self) {
        self.send(self.state.lock().open.take());
    }

    /// Dropping the burst releases its calls.
    fn send(&self, burst: Option<Burst>) {
        if let Some(burst) = burst {
            self.sizes.observe(burst.calls as f64);
        }
    }
}

impl DataGroups {
    /// On a worker, makes the call that is sent to `node` next part of a burst.
    pub(crate) fn join_burst(
        &self,
        group: GroupId,
        node: NodeId,
        recipient: Recipient,
    ) -> Option<WaitingCall<'_>> {
        Some(self.0.bursts.as_ref()?.join(group, node, recipient))
    }

    /// How many calls of this worker wait for the groups that `member` has a replica of. Every replica counts, because
    /// a read needs the leader too, and a write a quorum.
    pub fn calls_waiting_for(&self, member: NodeId) -> u32 {
        let Some(bursts) = &self.0.bursts else {
            return 0;
        };
        let topology = self.0.meta.topology();
        let has_replica = |group: &GroupId| {
            let placement = topology.groups.get(group);
            placement.is_some_and(|it| it.replicas.contains(&member))
        };
        let state = bursts.state.lock();
        let waiting = state.waiting.iter().filter(|(group, _)| has_replica(group));
        waiting.map(|(_, calls)| calls).sum()
    }
}
