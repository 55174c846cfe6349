//! The fake mesh: the network of the mesh's own tests, and the list of members.

// The included file gets the mesh's types from the imports below.
#[path = "../../../../../cluster/mesh/src/fake_network.rs"]
mod fake_network;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

use self::fake_network::FakeNetwork;
use bytes::Bytes;
use orama_cluster::{CallError, Declined, Handler, Incoming, Lane, Service};
use orama_proto::NodeId;
use parking_lot::Mutex;

use super::Node;
use crate::invoke::router::peers::{ConnectedPeer, Peers};
use crate::runtime::BoxFuture;

pub(super) use self::fake_network::CallOutcome;

/// All nodes and the links between them.
#[derive(Clone, Default)]
pub(super) struct Net {
    pub(super) links: Arc<FakeNetwork>,
    pub(super) members: Arc<Mutex<BTreeMap<NodeId, ConnectedPeer>>>,
}

impl Net {
    /// Injects this outcome into all later invocations sent to these nodes. Load reports still arrive, so the nodes
    /// stay eligible.
    pub(super) fn fail(&self, to: &[&Node], outcome: CallOutcome) {
        let to: Vec<NodeId> = to.iter().map(|node| node.id).collect();
        self.links.rule(move |packet| match packet.service {
            Service::Invoke if to.contains(&packet.to) => outcome,
            _ => CallOutcome::Arrives,
        });
    }
}

pub(super) struct FakePeers {
    pub(super) net: Net,
    pub(super) node_id: NodeId,
}

impl Peers for FakePeers {
    fn is_worker(&self) -> bool {
        false
    }

    fn calls_waiting_for(&self, _: NodeId) -> u32 {
        0
    }

    fn linked(&self) -> Vec<ConnectedPeer> {
        let members = self.net.members.lock();
        let others = members.values().filter(|member| member.id != self.node_id);
        others.cloned().collect()
    }
    fn active(&self) -> bool {
        self.net.members.lock()[&self.node_id].active
    }
    fn call(
        &self,
        to: NodeId,
        lane: Lane,
        service: Service,
        body: Bytes,
        deadline: Instant,
    ) -> BoxFuture<'_, Result<Bytes, CallError>> {
        let links = Arc::clone(&self.net.links);
        Box::pin(links.call((self.node_id, to), lane, service, body, deadline))
    }
    fn serve(&self, service: Service, handler: Arc<dyn Handler>) {
        self.net.links.serve(self.node_id, service, handler);
    }
}
