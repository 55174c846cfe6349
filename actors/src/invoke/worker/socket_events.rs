//! The events of a connection with `ws_events`. Each is an invocation of its own, on the node that has the connection.
//!
//! The guest reads the event from `get_trigger`, and keeps the connection open by setting the status 101.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use orama_proto::function::FunctionVersion;
use orama_proto::invocation::{InvocationStatus, Principal};
use orama_proto::invocation_kind::InvocationKind;
use orama_proto::{ApiError, ErrorCode};
use prometheus::Registry;

use super::invoke::Invoker;
use super::request::Request;
use super::socket_session::{Handled, SocketClient};
use crate::runtime::Outcome;
use crate::tenant_limit::TenantLimit;

/// The status with which a guest keeps its connection open.
pub(crate) const KEEP_OPEN: u16 = 101;
/// Close events that run at once. The others wait, and keep their connections' places in the limit of sockets.
const CLOSES_MAX: usize = 64;
const CLOSES_PER_NAMESPACE: usize = 16;
/// How often a close event is offered to a node that lacks the memory or the code for it.
const CLOSE_ATTEMPTS: usize = 30;
const CLOSE_RETRY_DELAY: Duration = Duration::from_secs(1);

pub(crate) fn close_limit(registry: &Registry) -> prometheus::Result<Arc<TenantLimit>> {
    TenantLimit::register("socket_closes", CLOSES_MAX, CLOSES_PER_NAMESPACE, registry)
}

/// Fails an event that the guest has taken for an ordinary invocation.
pub(super) fn require_status(outcome: &mut Outcome, request: &Request) {
    if request.kind.is_socket_event() && outcome.result.is_ok() && outcome.http.is_none() {
        let error = "`ws_events` needs `fn.ServeSockets` in Go, `serve_sockets` in Rust, or a script that `orama` 0.3.15 \
                     or later has built";
        outcome.logged_failure = Some((InvocationStatus::Error, error.into()));
    }
}

/// A connection whose function keeps no instance for it.
pub struct SocketEvents {
    invoker: Arc<Invoker>,
    /// The version that handles the next event.
    pub function: Arc<FunctionVersion>,
    client: SocketClient,
}

impl SocketEvents {
    /// Runs the open event. Returns `None` if the function rejects the client.
    pub async fn open(
        invoker: &Arc<Invoker>,
        function: Arc<FunctionVersion>,
        principal: &Arc<Principal>,
        client: SocketClient,
    ) -> Result<Handled<Option<Self>>, ApiError> {
        let hello = client.hello(&function, principal);
        let events = Self {
            invoker: Arc::clone(invoker),
            function,
            client,
        };
        let handled = events
            .run(InvocationKind::SocketOpen, principal, hello)
            .await?;
        Ok(handled.map(|is_accepted| is_accepted.then_some(events)))
    }

    /// Returns whether the connection stays open.
    pub async fn frame(
        &self,
        principal: &Arc<Principal>,
        frame: Bytes,
    ) -> Result<Handled<bool>, ApiError> {
        self.run(InvocationKind::SocketMessage, principal, frame)
            .await
    }

    /// Runs the close event, also on a node that is full or draining. Returns whether it has failed.
    pub async fn close(self, principal: &Arc<Principal>, reason: &'static str) -> bool {
        let _request = self.invoker.admission.begin();
        let _turn = self
            .invoker
            .socket_closes
            .acquire(&self.function.namespace)
            .await;
        for _ in 0..CLOSE_ATTEMPTS {
            // Boxed, because thousands may wait for their turn.
            match Box::pin(self.run(InvocationKind::SocketClose, principal, reason.into())).await {
                Err(error) if has_not_started(&error) => {
                    tokio::time::sleep(CLOSE_RETRY_DELAY).await
                }
                result => return !result.is_ok_and(|it| !it.has_failed),
            }
        }
        true
    }

    async fn run(
        &self,
        kind: InvocationKind,
        principal: &Arc<Principal>,
        input: Bytes,
    ) -> Result<Handled<bool>, ApiError> {
        let invoker = &self.invoker;
        let request = Request {
            kind,
            in_callers_slot: kind == InvocationKind::SocketClose,
            memory: invoker.runtime.memory_needed(&self.function.wasm_cid),
            ..self
                .client
                .request(invoker, &self.function, principal, input.len())
        };
        let _running = if request.in_callers_slot || **principal == Principal::Admin {
            None
        } else {
            invoker
                .quotas
                .await_invocation(self.function.namespace.as_str())
                .await?
        };
        let _request = invoker.admission.begin();
        let cost = invoker.cpu.costs.for_function(&self.function);
        let output = invoker.run_here(&request, &cost, input, None, None).await?;
        Ok(Handled {
            value: output.http.is_some_and(|head| head.status == KEEP_OPEN),
            has_failed: output.has_logged_failure,
        })
    }
}

fn has_not_started(error: &ApiError) -> bool {
    error.retryable
        && matches!(
            error.code,
            ErrorCode::RateLimited | ErrorCode::ServiceUnavailable | ErrorCode::FunctionUnavailable
        )
}
