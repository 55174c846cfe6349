//! The transport that a group needs: RPCs, and which nodes respond. The mesh implements it in production. Tests use a
//! transport that drops, delays and partitions.

use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use orama_proto::NodeId;

use orama_mesh::{BoxFuture, CallError, Lane, Mesh, Service};

pub trait Link: Send + Sync + 'static {
    /// See [`Mesh::call`].
    fn call(
        &self,
        to: NodeId,
        lane: Lane,
        service: Service,
        body: Bytes,
        deadline: Instant,
    ) -> BoxFuture<'static, Result<Bytes, CallError>>;

    /// See [`Mesh::is_responsive`].
    fn is_responsive(&self, _node: NodeId) -> bool {
        true
    }
}

impl Link for Mesh {
    fn call(
        &self,
        to: NodeId,
        lane: Lane,
        service: Service,
        body: Bytes,
        deadline: Instant,
    ) -> BoxFuture<'static, Result<Bytes, CallError>> {
        let mesh = self.clone();
        // A replica gets its entries only from the leader, so it must not wait for the timeout of a stalled link.
        if service == Service::Raft && lane == Lane::Consensus {
            return Box::pin(async move {
                mesh.call_idempotent(to, lane, service, body, deadline)
                    .await
            });
        }
        Box::pin(async move { Self::call(&mesh, to, lane, service, body, deadline).await })
    }

    fn is_responsive(&self, node: NodeId) -> bool {
        Self::is_responsive(self, node)
    }
}

/// The transport to other nodes, if this node has one.
pub type Links = Option<Arc<dyn Link>>;
