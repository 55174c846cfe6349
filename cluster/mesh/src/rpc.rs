//! Typed calls and handlers, and the check of who may call a service.

use std::marker::PhantomData;
use std::sync::{Arc, Weak};
use std::time::Instant;

use bytes::Bytes;
use orama_proto::NodeId;
use orama_proto::record::{self, RecordError};
use orama_proto::topology::Topology;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::{BoxFuture, CallError, Declined, Handler, Incoming, Lane, Mesh, Service};

/// Who may call a service whose state is `S`.
pub enum Callers<S> {
    /// Every peer that knows the cluster secret. This is for services that must work while the caller joins or leaves,
    /// or while this node's metadata lags.
    AnyPeer,
    /// The members and workers in the topology that the function returns.
    Members(fn(&S) -> Arc<Topology>),
}

impl From<RecordError> for Declined {
    fn from(error: RecordError) -> Self {
        Self(error.to_string())
    }
}

/// A handler for a service with its own encoding. It holds `state` weakly, and declines calls once that is dropped.
pub fn handler<S, F>(
    state: &Arc<S>,
    callers: Callers<S>,
    handle: impl Fn(Arc<S>, Incoming) -> F + Send + Sync + 'static,
) -> Arc<dyn Handler>
where
    S: Send + Sync + 'static,
    F: Future<Output = Result<Bytes, Declined>> + Send + 'static,
{
    let state = Arc::downgrade(state);
    Arc::new(CheckedHandler {
        state,
        callers,
        handle,
    })
}

struct CheckedHandler<S, H> {
    state: Weak<S>,
    callers: Callers<S>,
    handle: H,
}

impl<S, H, F> Handler for CheckedHandler<S, H>
where
    S: Send + Sync + 'static,
    H: Fn(Arc<S>, Incoming) -> F + Send + Sync + 'static,
    F: Future<Output = Result<Bytes, Declined>> + Send + 'static,
{
    fn call(&self, incoming: Incoming) -> BoxFuture<'static, Result<Bytes, Declined>> {
        let reason = match (self.state.upgrade(), &self.callers) {
            (None, _) => "the node is stopping",
            (Some(state), Callers::Members(topology)) if !topology(&state).knows(incoming.from) => {
                "the caller is not a member of this cluster"
            }
            (Some(state), _) => return Box::pin((self.handle)(state, incoming)),
        };
        Box::pin(std::future::ready(Err(Declined(reason.to_owned()))))
    }
}

/// A service whose requests `Q` and responses `R` are records of one version.
pub struct Rpc<Q, R> {
    service: Service,
    version: u8,
    types: PhantomData<fn(Q) -> R>,
}

impl<Q, R> Rpc<Q, R>
where
    Q: Serialize + DeserializeOwned + Send + 'static,
    R: Serialize + DeserializeOwned + 'static,
{
    pub const fn new(service: Service, version: u8) -> Self {
        Self {
            service,
            version,
            types: PhantomData,
        }
    }

    /// Like [`handler`], with decoded requests.
    pub fn handler<S, F>(
        self,
        state: &Arc<S>,
        callers: Callers<S>,
        handle: fn(Arc<S>, Incoming<Q>) -> F,
    ) -> Arc<dyn Handler>
    where
        S: Send + Sync + 'static,
        F: Future<Output = Result<R, Declined>> + Send + 'static,
    {
        let version = self.version;
        handler(state, callers, move |state, incoming| async move {
            let request = Incoming {
                from: incoming.from,
                deadline: incoming.deadline,
                body: record::decode(version, &incoming.body)?,
            };
            let response = handle(state, request).await?;
            Ok(record::encode(version, &response)?.into())
        })
    }

    /// Serves calls until `state` is dropped.
    pub fn serve<S, F>(
        self,
        mesh: &Mesh,
        state: &Arc<S>,
        callers: Callers<S>,
        handle: fn(Arc<S>, Incoming<Q>) -> F,
    ) where
        S: Send + Sync + 'static,
        F: Future<Output = Result<R, Declined>> + Send + 'static,
    {
        mesh.serve(self.service, self.handler(state, callers, handle));
    }

    /// Calls a peer on [`Lane::Calls`].
    pub async fn call(
        self,
        mesh: &Mesh,
        node: NodeId,
        request: &Q,
        deadline: Instant,
    ) -> Result<R, CallError> {
        self.call_on(Lane::Calls, mesh, node, request, deadline)
            .await
    }

    pub async fn call_on(
        self,
        lane: Lane,
        mesh: &Mesh,
        node: NodeId,
        request: &Q,
        deadline: Instant,
    ) -> Result<R, CallError> {
        let body = record::encode(self.version, request).map_err(|error| CallError::Declined {
            node,
            why: error.to_string(),
        })?;
        let response = mesh.call(node, lane, self.service, body.into(), deadline);
        record::decode(self.version, &response.await?).map_err(|_| CallError::Undecodable(node))
    }
}

/// Calls all members and workers concurrently. Returns their responses, and the sorted names of the nodes without one.
pub async fn gather<T, F>(topology: &Topology, call: impl Fn(NodeId) -> F) -> (Vec<T>, Vec<String>)
where
    F: Future<Output = Option<T>>,
{
    let calls: Vec<F> = topology.all_nodes().map(|node| call(node.id)).collect();
    let responses = futures::future::join_all(calls).await;
    let missing = topology
        .all_nodes()
        .zip(&responses)
        .filter(|(_, response)| response.is_none());
    let mut names: Vec<_> = missing.map(|(node, _)| node.name.clone()).collect();
    names.sort();
    (responses.into_iter().flatten().collect(), names)
}
