//! The callee's invocation. It is a job of a background thread, so it outlives its caller and the caller's connection.

use std::future::poll_fn;
use std::sync::Arc;
use std::task::Poll;

use bytes::Bytes;
use orama_proto::ApiError;
use orama_proto::invocation::Principal;
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::error::ServiceError;
use crate::invoke::InvokeOutput;
use crate::invoke::nested::{CalleeSlot, Demand, FREE_SLOT_INTERVAL, SpareSlots};
use crate::invoke::worker::{
    Assignment, InFlight, Invoker, NamespaceMemory, Request, Undelivered, WorkerMessage,
};
use crate::runtime::HttpExchange;

/// Where the caller finds the response.
pub(super) enum Response {
    /// The callee has begun to send it in parts.
    InExchange,
    /// The callee has ended without sending a part.
    Output(InvokeOutput),
}

type Reply = oneshot::Sender<Result<Response, ServiceError>>;

pub(super) struct RunCallee {
    pub(super) invoker: Arc<Invoker>,
    pub(super) spare_slots: Arc<SpareSlots>,
    pub(super) request: Request,
    /// The exchange of `request`.
    pub(super) http: Arc<HttpExchange>,
    pub(super) input: Bytes,
    pub(super) slot: CalleeSlot,
    /// Makes a drain wait for the callee.
    pub(super) in_flight: InFlight,
    /// Keeps the callee's memory in its namespace's share after the caller has ended.
    pub(super) namespace: NamespaceMemory,
    pub(super) reply: Reply,
}

impl WorkerMessage for RunCallee {
    async fn run(mut self, _assignment: Assignment) {
        let _guards = (self.in_flight, self.namespace);
        let _end = AbortOnDrop(&self.http);
        let invoker = &*self.invoker;
        let request = &self.request;
        let http = &*self.http;
        let own_slot = self.slot.take_own();
        let cost = invoker.cpu.costs.for_function(&request.function);
        let _shedding_guard = invoker.count_for_shedding(request, &cost);
        let mut supervisor = Supervisor {
            invoker,
            spare_slots: &self.spare_slots,
            request,
            slot: self.slot,
            reply: Some(self.reply),
        };
        let invocation = invoker.run_here(request, &cost, self.input, own_slot, None);
        let result = tokio::select! {
            biased;
            // Checked first, so that the function does not start after its caller has left.
            () = http.abandoned() => return,
            result = Box::pin(invocation) => result.map_err(ServiceError::from),
            error = supervisor.release_response(http) => Err(error),
            error = suspension(invoker, request) => Err(error.into()),
        };
        http.end(result.is_ok());
        // Released before the reply, so that the caller's next call can have it.
        drop(supervisor.slot);
        let response = match result {
            Ok(_) | Err(ServiceError::Invocation(_)) if http.has_begun() => {
                Ok(Response::InExchange)
            }
            result => result.map(Response::Output),
        };
        if let Some(reply) = supervisor.reply {
            // The caller may have left.
            let _ = reply.send(response);
        }
    }

    fn reject(self, reason: Undelivered) {
        drop(self.slot);
        let namespace = &self.request.function.namespace;
        let error = self.invoker.undelivered(reason, namespace);
        let _ = self.reply.send(Err(error.into()));
    }
}

/// Breaks an unfinished response if the job panics, or its thread stops.
struct AbortOnDrop<'a>(&'a HttpExchange);

impl Drop for AbortOnDrop<'_> {
    fn drop(&mut self) {
        self.0.end(false);
    }
}

/// Holds the callee's slot, and tells the caller when it may read the response.
struct Supervisor<'a> {
    invoker: &'a Invoker,
    spare_slots: &'a Arc<SpareSlots>,
    request: &'a Request,
    slot: CalleeSlot,
    /// `None` once the caller has been told.
    reply: Option<Reply>,
}

impl Supervisor<'_> {
    /// For a callee that continues after its response has begun, or after its caller has left. The response is withheld
    /// until the callee has returned its caller's slot. Resolves only if the callee must be stopped.
    async fn release_response(&mut self, http: &HttpExchange) -> ServiceError {
        if let Some(reply) = &mut self.reply {
            tokio::select! {
                () = http.begun() => {}
                () = reply.closed() => {}
            }
        }
        let deadline = Instant::now() + self.invoker.admission.limits().wait;
        while self.slot.is_borrowed() {
            let caller_has_left = self.reply.as_ref().is_none_or(Reply::is_closed);
            // The invocation has its memory already.
            let demand = Demand {
                memory: 0,
                ..Demand::of(self.request)
            };
            match CalleeSlot::try_acquire(self.invoker, demand, Some(self.spare_slots)) {
                Some(slot) => self.slot = slot,
                None if caller_has_left || Instant::now() >= deadline => {
                    return ServiceError::NoSlotToContinue;
                }
                None => tokio::time::sleep(FREE_SLOT_INTERVAL).await,
            }
        }
        if let Some(reply) = self.reply.take() {
            let _ = reply.send(Ok(Response::InExchange));
        }
        // This needs no waker, because the same task polls the guest first.
        poll_fn(|_| {
            if http.is_connection() {
                self.slot.release();
            }
            Poll::Pending
        })
        .await
    }
}

/// Resolves when the namespace is suspended, which does not stop an operator's invocations.
async fn suspension(invoker: &Invoker, request: &Request) -> ApiError {
    if *request.principal == Principal::Admin {
        return std::future::pending().await;
    }
    let namespace = request.function.namespace.as_str();
    invoker.quotas.until_suspended(namespace).await
}
