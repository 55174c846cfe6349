//! The channel: ordered two-way streams of messages between nodes, batched into few calls.
//!
//! This crate's `OVERVIEW.md` explains the design.

mod flow;
mod limits;
mod session;
mod stream;
mod table;
pub(crate) mod wire;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use orama_proto::NodeId;
use orama_proto::topology::Topology;
use parking_lot::Mutex;
use prometheus::Registry;

use crate::{Callers, Declined, Incoming, Mesh};
use limits::Limits;
use session::{Metrics, Session};
use wire::{CHANNEL, Request, Response};

pub use limits::{MESSAGE_MAX_BYTES, STREAMS_MAX};
pub use stream::{Stream, StreamError, StreamReceiver, StreamSender};

const FLUSH_CHECK_INTERVAL: Duration = Duration::from_millis(5);

/// Opens streams to other nodes, and accepts theirs. A mesh has one. Dropping it breaks its streams.
pub struct Channel(Arc<Endpoint>);

struct Endpoint {
    mesh: Mesh,
    topology: Box<dyn Fn() -> Arc<Topology> + Send + Sync>,
    accept: Box<dyn Fn(Stream) + Send + Sync>,
    /// The session in which this node opens its streams to a peer.
    outbound: Mutex<HashMap<NodeId, Arc<Session>>>,
    /// The established sessions of both directions, by peer and id.
    sessions: Mutex<HashMap<(NodeId, u64), Arc<Session>>>,
    limits: Arc<Limits>,
    metrics: Arc<Metrics>,
}

impl Channel {
    /// Serves the members and workers in `topology`. `accept` gets each stream that a peer opens. It runs on the mesh's
    /// runtime, and must not block.
    pub fn start(
        mesh: &Mesh,
        topology: impl Fn() -> Arc<Topology> + Send + Sync + 'static,
        accept: impl Fn(Stream) + Send + Sync + 'static,
        registry: &Registry,
    ) -> Result<Self, prometheus::Error> {
        let endpoint = Arc::new(Endpoint {
            mesh: mesh.clone(),
            topology: Box::new(topology),
            accept: Box::new(accept),
            outbound: Mutex::default(),
            sessions: Mutex::default(),
            limits: Arc::new(Limits::register(registry)?),
            metrics: Arc::new(Metrics::register(registry)?),
        });
        let callers = Callers::Members(|endpoint: &Endpoint| (endpoint.topology)());
        CHANNEL.serve(mesh, &endpoint, callers, |endpoint, call| async move {
            endpoint.handle(call)
        });
        Ok(Self(endpoint))
    }

    /// Opens a stream that begins with these messages, without waiting for the peer. After an error, nothing was sent.
    pub fn open(&self, peer: NodeId, messages: Vec<Bytes>) -> Result<Stream, StreamError> {
        let endpoint = &self.0;
        // A message to a peer that may be paused would have an unknown outcome.
        if !endpoint.mesh.is_responsive(peer) {
            return Err(StreamError::Broken { maybe_delivered: 0 });
        }
        let session = {
            let mut outbound = endpoint.outbound.lock();
            let session = outbound.entry(peer);
            Arc::clone(session.or_insert_with(|| Session::connect(endpoint, peer)))
        };
        let id = session.change(|table| table.open(messages))?;
        Ok(Stream::new(session, id))
    }

    /// Waits until the peers have all messages and closes of the established sessions, or those have broken. A stream
    /// that is not read delays this for ever.
    pub async fn flush(&self) {
        while !self.0.is_flushed() {
            tokio::time::sleep(FLUSH_CHECK_INTERVAL).await;
        }
    }
}

impl Endpoint {
    fn is_flushed(&self) -> bool {
        let sessions = Vec::from_iter(self.sessions.lock().values().cloned());
        sessions
            .iter()
            .all(|session| session.change(|table| table.is_flushed()))
    }

    fn handle(self: &Arc<Self>, call: Incoming<Request>) -> Result<Response, Declined> {
        let batch = match call.body {
            Request::Connect => {
                // This side chooses the id, so no repeated request can bring back a session that has ended.
                let id = getrandom::u64().map_err(|error| Declined(error.to_string()))?;
                Session::accept(self, call.from, id);
                return Ok(Response::Connected { session: id });
            }
            Request::Batch(batch) => batch,
        };
        let key = (call.from, batch.session);
        let Some(session) = self.sessions.lock().get(&key).cloned() else {
            return Ok(Response::UnknownSession);
        };
        let received = session.change(|table| table.receive(batch.sequence, batch.items));
        let Ok(opened) = received else {
            return Ok(Response::Invalid);
        };
        for id in opened {
            (self.accept)(Stream::new(Arc::clone(&session), id));
        }
        Ok(Response::Accepted)
    }
}
