//! The messages that the router sends to invocation workers. Each owns the resources of its job, so they are released
//! however the job ends.

use std::sync::Arc;

use bytes::Bytes;
use orama_proto::forward::NotStarted;
use orama_proto::invocation_kind::InvocationKind;
use orama_proto::{ApiError, NodeId};
use tokio::sync::oneshot;

use super::Shared;
use super::incoming::Loading;
use super::metrics::ReceivedResult;
use super::relay::Token;
use crate::admission::cpu::{FunctionCost, Work};
use crate::invoke::worker::{
    Assignment, InFlight, Invoker, Modules, Request, Slot, Undelivered, WorkerMessage,
};
use crate::invoke::{Invoke, InvokeOutput, Share};
use crate::runtime::Compile;

/// Runs an invocation that a peer has forwarded, with its retries and records.
pub(super) struct RunForwarded {
    pub(super) shared: Arc<Shared>,
    pub(super) invoker: Arc<Invoker>,
    pub(super) request: Request,
    pub(super) input: Bytes,
    pub(super) input_memory: Option<Share>,
    pub(super) cost: Arc<FunctionCost>,
    /// Counts as the node's CPU load while the message waits.
    pub(super) pending_load: Work,
    pub(super) shedding_guard: Option<Work>,
    pub(super) slot: Slot,
    pub(super) in_flight: InFlight,
    /// Where a response is relayed to while the guest runs.
    pub(super) origin: Option<(NodeId, Token)>,
    /// Dropping the receiver stops the guest.
    pub(super) reply: oneshot::Sender<ForwardedReply>,
}

/// How a forwarded invocation ended. If the channel closes without a reply, the guest may have run.
pub(super) enum ForwardedReply {
    /// The guard counts the request as in flight until its response is written.
    Ended(Result<InvokeOutput, ApiError>, InFlight),
    NotStarted(NotStarted),
}

impl WorkerMessage for RunForwarded {
    async fn run(mut self, _assignment: Assignment) {
        drop(self.pending_load);
        let _guards = (self.input_memory, self.shedding_guard);
        let request = &self.request;
        let slot = Some(self.slot);
        let invoker = &self.invoker;
        let run = invoker.run_here(request, &self.cost, self.input, slot, None);
        let result = match self.origin.zip(request.http_request.as_ref()) {
            Some((origin, http)) => {
                let cancelled = self.reply.closed();
                let shared = &self.shared;
                let relayed = shared.run_relayed(origin, (request, &**http), cancelled, run);
                Some(Box::pin(relayed).await)
            }
            None => tokio::select! {
                // Checked first, so that the function does not start after its caller has disconnected.
                biased;
                // Dropping the future stops the function, which leaves a record.
                () = abandoned(&mut self.reply, request) => None,
                result = run => Some(result),
            },
        };
        let reply = result.map(|result| ForwardedReply::Ended(result, self.in_flight));
        if reply.is_none_or(|reply| self.reply.send(reply).is_err()) {
            self.shared.metrics.received(ReceivedResult::Cancelled);
        }
    }

    fn reject(self, reason: Undelivered) {
        drop(self.slot);
        let reason = match reason {
            Undelivered::MailboxFull => NotStarted::Busy,
            Undelivered::Stopped => NotStarted::Draining,
        };
        self.shared.metrics.received(reason.into());
        // The origin may have disconnected.
        let _ = self.reply.send(ForwardedReply::NotStarted(reason));
    }
}

/// Resolves when the origin no longer waits, unless the guest survives the disconnect of its client.
async fn abandoned(reply: &mut oneshot::Sender<ForwardedReply>, request: &Request) {
    reply.closed().await;
    // An event is delivered again if its origin is lost.
    if request.kind == InvocationKind::Request
        && let Some(client) = &request.http_request
    {
        client.leave();
        client.abandoned().await;
    }
}

/// Delivers an event to its function. It passes admission like a request, so it may queue or be forwarded.
pub(super) struct RunEvent<F> {
    pub(super) invoker: Arc<Invoker>,
    pub(super) invoke: Invoke,
    pub(super) on_result: F,
}

impl<F> WorkerMessage for RunEvent<F>
where
    F: FnOnce(Result<InvokeOutput, ApiError>) + Send + 'static,
{
    async fn run(self, _assignment: Assignment) {
        let result = self.invoker.invoke(self.invoke).await;
        (self.on_result)(result);
    }

    fn reject(self, reason: Undelivered) {
        let error = self.invoker.undelivered(reason, &self.invoke.namespace);
        (self.on_result)(Err(error));
    }
}

/// Loads a module, so that the next forwarded invocation finds it.
pub(super) struct LoadModule {
    pub(super) modules: Arc<Modules>,
    pub(super) loading: Loading,
}

impl WorkerMessage for LoadModule {
    async fn run(self, _assignment: Assignment) {
        let cid = self.loading.cid;
        if let Err(error) = self.modules.prefetch(cid, Compile::IfNeeded).await {
            // An invocation will log this as an error with the function's name.
            tracing::warn!(%cid, %error, "failed to load a module for a forwarded invocation");
        }
    }

    /// Nobody waits. The invocation that needed the module was counted as not ready, and the next one asks again.
    fn reject(self, _: Undelivered) {}
}
