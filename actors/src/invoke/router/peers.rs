//! The other nodes, as the router needs them. This is a trait so that tests need no network.

use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use orama_cluster::{CallError, Cluster, Handler, Lane, Mesh, Service};
use orama_proto::NodeId;
use orama_proto::topology::NodeState;

use crate::runtime::BoxFuture;

/// A member with a link to this node.
#[derive(Debug, Clone)]
pub(super) struct ConnectedPeer {
    pub(super) id: NodeId,
    pub(super) name: String,
    /// Whether it may take forwarded invocations, as the topology says.
    pub(super) active: bool,
    /// Whether it is a worker, which holds no data.
    pub(super) is_worker: bool,
}

/// The other members, and the connections to them.
pub(super) trait Peers: Send + Sync + 'static {
    /// Members with a link now.
    fn linked(&self) -> Vec<ConnectedPeer>;
    /// Whether this node itself may take forwarded invocations, as the topology says.
    fn active(&self) -> bool;
    /// Whether this node is a worker, which holds no data.
    fn is_worker(&self) -> bool;
    /// How many calls of this worker wait for the data groups of a member. 0 if the peer is a worker.
    fn calls_waiting_for(&self, member: NodeId) -> u32;
    /// See [`Mesh::call`].
    fn call(
        &self,
        to: NodeId,
        lane: Lane,
        service: Service,
        body: Bytes,
        deadline: Instant,
    ) -> BoxFuture<'_, Result<Bytes, CallError>>;
    /// See [`Mesh::serve`].
    fn serve(&self, service: Service, handler: Arc<dyn Handler>);
}

/// The cluster's members over the mesh.
pub(super) struct Members {
    cluster: Cluster,
    mesh: Mesh,
}

impl Members {
    /// `None` for a node without a mesh.
    pub(super) fn new(cluster: &Cluster) -> Option<Self> {
        let mesh = cluster.mesh()?.clone();
        let cluster = cluster.clone();
        Some(Self { cluster, mesh })
    }
}

impl Peers for Members {
    fn linked(&self) -> Vec<ConnectedPeer> {
        let topology = self.cluster.topology();
        let members = self.cluster.linked_nodes().into_iter();
        members
            .map(|member| ConnectedPeer {
                id: member.id,
                is_worker: topology.workers.contains_key(&member.id),
                active: member.state == NodeState::Active && self.mesh.is_healthy(member.id),
                name: member.name,
            })
            .collect()
    }

    fn active(&self) -> bool {
        let topology = self.cluster.topology();
        let mut nodes = topology.all_nodes();
        let this_node = nodes.find(|node| node.id == self.cluster.node_id());
        this_node
            .is_some_and(|node| node.state == NodeState::Active && !self.mesh.is_impaired(node.id))
    }

    fn is_worker(&self) -> bool {
        self.cluster.is_worker()
    }

    fn calls_waiting_for(&self, member: NodeId) -> u32 {
        if self.cluster.topology().nodes.contains_key(&member) {
            self.cluster.data().calls_waiting_for(member)
        } else {
            0
        }
    }

    fn call(
        &self,
        to: NodeId,
        lane: Lane,
        service: Service,
        body: Bytes,
        deadline: Instant,
    ) -> BoxFuture<'_, Result<Bytes, CallError>> {
        Box::pin(self.mesh.call(to, lane, service, body, deadline))
    }

    fn serve(&self, service: Service, handler: Arc<dyn Handler>) {
        self.mesh.serve(service, handler);
    }
}
