//! The open, frame and close handlers of a connection, with or without an instance of its own.

use std::sync::Arc;

use bytes::Bytes;
use orama_actors::invoke::{Handled, Invoker, SocketClient, SocketEvents, SocketSession};
use orama_proto::ApiError;
use orama_proto::function::FunctionVersion;
use orama_proto::invocation::Principal;

pub(super) enum Handlers {
    Persistent(Box<SocketSession>),
    Stateless(SocketEvents),
}

impl Handlers {
    /// Returns `None` if the function rejects the client.
    pub(super) async fn open(
        invoker: &Arc<Invoker>,
        function: Arc<FunctionVersion>,
        principal: &Arc<Principal>,
        client: SocketClient,
    ) -> Result<Handled<Option<Self>>, ApiError> {
        if function.spec.options.ws_persistent {
            let opened = SocketSession::open(invoker, function, principal, client).await?;
            Ok(opened.map(|session| session.map(Box::new).map(Self::Persistent)))
        } else {
            let opened = SocketEvents::open(invoker, function, principal, client).await?;
            Ok(opened.map(|events| events.map(Self::Stateless)))
        }
    }

    /// Makes this version handle the later events of a stateless connection.
    pub(super) fn follow(&mut self, current: impl FnOnce() -> Option<Arc<FunctionVersion>>) {
        if let Self::Stateless(events) = self
            && let Some(current) = current().filter(|it| it.spec.options.ws_events)
        {
            events.function = current;
        }
    }

    /// Waits between two events. Resolves only if the node needs the memory of the connection's instance.
    pub(super) async fn rest(&self) {
        match self {
            Self::Persistent(session) => {
                session.rest().await;
            }
            Self::Stateless(_) => std::future::pending().await,
        }
    }

    /// Returns whether the connection stays open.
    pub(super) async fn frame(
        &self,
        principal: &Arc<Principal>,
        frame: Bytes,
    ) -> Result<Handled<bool>, ApiError> {
        match self {
            Self::Persistent(session) => session.frame(principal, frame).await,
            Self::Stateless(events) => events.frame(principal, frame).await,
        }
    }

    /// Returns whether the handler has failed.
    pub(super) async fn close(self, principal: &Arc<Principal>, reason: &'static str) -> bool {
        match self {
            Self::Persistent(session) => Box::pin(session.close(principal, reason)).await,
            Self::Stateless(events) => events.close(principal, reason).await,
        }
    }
}
