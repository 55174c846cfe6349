//! An in-process network for testing users of the mesh. It calls real handlers, and can inject every failure of a real
//! call.
//!
//! Other crates include this file with `#[path]`, so it imports the mesh's types from its parent module.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use orama_proto::NodeId;
use parking_lot::Mutex;

use super::{CallError, Declined, Handler, Incoming, Lane, Service};

/// A call that is about to be made.
#[allow(dead_code, reason = "each crate's tests look at some of it")]
pub struct Packet {
    pub from: NodeId,
    pub to: NodeId,
    pub service: Service,
    pub lane: Lane,
    pub body: Bytes,
}

/// The injected outcome of a call.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[allow(dead_code, reason = "each crate's tests meet some of them")]
pub enum CallOutcome {
    /// The call succeeds.
    Arrives,
    /// There is no link.
    NotSent,
    /// The peer has too many calls in flight.
    Busy,
    /// The request exceeds the lane's size limit.
    TooLarge,
    /// The peer does not know this request.
    Declined,
    /// The link breaks before the request arrives, and the call fails at once.
    Lost,
    /// The request is handled, then the link breaks.
    ResponseLost,
    /// The request is handled, but its response misses the deadline.
    Late,
    /// The request is dropped, and the call times out.
    Silent,
    /// A byte near the end of the request changes.
    Damaged,
}

/// The handlers of one node.
type NodeHandlers = BTreeMap<Service, Arc<dyn Handler>>;
type Rule = Box<dyn FnMut(&Packet) -> CallOutcome + Send>;

/// All nodes and the links between them.
#[derive(Default)]
pub struct FakeNetwork {
    handlers: Mutex<BTreeMap<NodeId, NodeHandlers>>,
    stopped: Mutex<BTreeSet<NodeId>>,
    cut: Mutex<BTreeSet<(NodeId, NodeId)>>,
    rule: Mutex<Option<Rule>>,
}

#[allow(dead_code, reason = "each crate's tests need some of it")]
impl FakeNetwork {
    /// Registers a node's handler for a service, and marks the node as running.
    pub fn serve(&self, node: NodeId, service: Service, handler: Arc<dyn Handler>) {
        self.stopped.lock().remove(&node);
        let mut handlers = self.handlers.lock();
        handlers.entry(node).or_default().insert(service, handler);
    }
    /// Stops a node, which then neither handles nor makes calls.
    pub fn stop(&self, node: NodeId) {
        self.stopped.lock().insert(node);
        self.handlers.lock().remove(&node);
    }
    /// All running nodes except `node`.
    pub fn others(&self, node: NodeId) -> Vec<NodeId> {
        let handlers = self.handlers.lock();
        handlers.keys().copied().filter(|n| *n != node).collect()
    }
    /// Silently drops all traffic from `from` to `to`.
    pub fn cut(&self, from: NodeId, to: NodeId) {
        self.cut.lock().insert((from, to));
    }
    /// Cuts a node off from all the others.
    pub fn isolate(&self, node: NodeId) {
        for other in self.others(node) {
            self.cut(node, other);
            self.cut(other, node);
        }
    }
    /// Removes all partitions.
    pub fn heal(&self) {
        self.cut.lock().clear();
    }
    /// Installs a rule that decides the outcome of every call.
    pub fn rule(&self, rule: impl FnMut(&Packet) -> CallOutcome + Send + 'static) {
        *self.rule.lock() = Some(Box::new(rule));
    }
    /// Removes the rule.
    pub fn clear_rule(&self) {
        *self.rule.lock() = None;
    }

    fn is_cut(&self, from: NodeId, to: NodeId) -> bool {
        self.cut.lock().contains(&(from, to))
    }

    /// Like `Mesh::call`, with an explicit caller.
    pub async fn call(
        self: Arc<Self>,
        (from, to): (NodeId, NodeId),
        lane: Lane,
        service: Service,
        body: Bytes,
        deadline: Instant,
    ) -> Result<Bytes, CallError> {
        assert!(body.len() <= lane.frame_max(), "{} bytes", body.len());
        let mut packet = Packet {
            from,
            to,
            service,
            lane,
            body,
        };
        let outcome = match &mut *self.rule.lock() {
            Some(rule) => rule(&packet),
            None => CallOutcome::Arrives,
        };
        match outcome {
            CallOutcome::NotSent => return Err(CallError::NotSent(to)),
            CallOutcome::Busy => return Err(CallError::Busy(to)),
            CallOutcome::TooLarge => return Err(CallError::TooLarge { bytes: 2, limit: 1 }),
            CallOutcome::Declined => {
                let why = "it cannot be read".to_owned();
                return Err(CallError::Declined { node: to, why });
            }
            CallOutcome::Lost => return Err(CallError::Lost(to)),
            CallOutcome::Silent => return time_out(to, deadline).await,
            CallOutcome::Damaged => {
                let mut bytes = packet.body.to_vec();
                let end = bytes.len() - 5;
                bytes[end] ^= 0x20;
                packet.body = bytes.into();
            }
            CallOutcome::Arrives | CallOutcome::ResponseLost | CallOutcome::Late => {}
        }
        if self.stopped.lock().contains(&from) {
            return Err(CallError::NotSent(to));
        }
        if self.is_cut(from, to) {
            return time_out(to, deadline).await;
        }
        let handler = match self.handlers.lock().get(&to) {
            Some(node_handlers) => node_handlers.get(&service).cloned(),
            None => return Err(CallError::NotSent(to)),
        };
        let incoming = Incoming {
            from,
            deadline,
            body: packet.body,
        };
        // As in the real mesh, the handler is cancelled together with its caller.
        let response = handler.ok_or(CallError::Busy(to))?.call(incoming);
        let response = tokio::time::timeout_at(deadline.into(), response)
            .await
            .map_err(|_| CallError::Deadline(to))?;
        match outcome {
            CallOutcome::ResponseLost => return Err(CallError::Lost(to)),
            CallOutcome::Late => return Err(CallError::Deadline(to)),
            _ => {}
        }
        // A node that was stopped meanwhile sends no response.
        if self.is_cut(to, from) || self.stopped.lock().contains(&to) {
            return time_out(to, deadline.min(Instant::now() + Duration::from_secs(2))).await;
        }
        let response = response.map_err(|Declined(why)| CallError::Declined { node: to, why })?;
        assert!(
            response.len() <= lane.frame_max(),
            "{} bytes",
            response.len()
        );
        Ok(response)
    }
}

async fn time_out(to: NodeId, deadline: Instant) -> Result<Bytes, CallError> {
    tokio::time::sleep_until(deadline.into()).await;
    Err(CallError::Deadline(to))
}
