//! Handles requests of other nodes: their load reports, and the invocations that they forward.
//!
//! A forwarded invocation is accepted or rejected immediately. It never waits for a slot or its module, only for the
//! CPU. Without a prompt rejection, the sender must assume that the function has started.

use std::collections::HashSet;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Instant;

use bytes::Bytes;
use orama_cluster::mesh::BoxFuture;
use orama_cluster::{Declined, Handler, Incoming};
use orama_proto::forward::{FORWARD_HOPS_MAX, ForwardResponse, ForwardedInvoke, NotStarted};
use orama_proto::invocation::Trigger;
use orama_proto::invocation_kind::InvocationKind;
use orama_proto::load::LoadMessage;
use orama_proto::{ContentId, NodeId, RequestId};
use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::messages::{ForwardedReply, LoadModule, RunForwarded};
use super::metrics::ReceivedResult;
use super::relay::{Delivery, Token};
use super::{NOT_RUNNING, Shared};
use crate::admission::cpu::Meter;
use crate::invoke::worker::{BodyMemoryFull, Invoker, Request};
use crate::runtime::HttpExchange;

/// The maximum number of modules that load concurrently for forwarded invocations.
const LOADS_MAX: usize = 4;

/// Receives load reports.
pub(super) struct Loads(pub(super) Weak<Shared>);

impl Handler for Loads {
    fn call(&self, incoming: Incoming) -> BoxFuture<'static, Result<Bytes, Declined>> {
        let result = LoadMessage::decode(&incoming.body)
            .map_err(|error| Declined(format!("a load report: {error}")))
            .map(|message| {
                if let Some(shared) = self.0.upgrade() {
                    shared
                        .peer_loads
                        .report(incoming.from, message, Instant::now());
                }
                Bytes::new()
            });
        Box::pin(std::future::ready(result))
    }
}

/// Receives invocations.
///
/// The principal and its permission are not checked again. A peer on the mesh has proven the cluster's secret,
/// the link is encrypted, and its other end is known by its key. A member could also change the metadata that
/// permissions are based on, so a second check would prove nothing more.
pub(super) struct Invocations(pub(super) Weak<Shared>);

/// Whether a forwarded invocation was sent to a worker.
enum StartResult {
    Sent(oneshot::Receiver<ForwardedReply>, RequestId),
    NotStarted(NotStarted),
}

impl Handler for Invocations {
    fn call(&self, incoming: Incoming) -> BoxFuture<'static, Result<Bytes, Declined>> {
        let Some(shared) = self.0.upgrade() else {
            return Box::pin(std::future::ready(Err(shutting_down())));
        };
        if let Some(received) = shared.receive_part(incoming.from, &incoming.body) {
            return received;
        }
        let received = shared.try_start(incoming.from, &incoming.body);
        Box::pin(async move {
            let (reply, output, _request) = match received? {
                StartResult::NotStarted(reason) => {
                    (ForwardResponse::NotStarted(reason), Bytes::new(), None)
                }
                // Dropping this future closes the channel, which stops the guest.
                StartResult::Sent(receiver, id) => match receiver.await {
                    Ok(ForwardedReply::NotStarted(reason)) => {
                        (ForwardResponse::NotStarted(reason), Bytes::new(), None)
                    }
                    Ok(ForwardedReply::Ended(Ok(completed), request)) => {
                        shared.metrics.received(ReceivedResult::Done);
                        let duration_ms = completed.duration_ms;
                        let done = match completed.http {
                            None => ForwardResponse::Done { duration_ms },
                            Some(head) => ForwardResponse::DoneHttp { duration_ms, head },
                        };
                        (done, completed.output, Some(request))
                    }
                    Ok(ForwardedReply::Ended(Err(error), request)) => {
                        shared.metrics.received(ReceivedResult::Failed);
                        let failed = ForwardResponse::Failed(error.into());
                        (failed, Bytes::new(), Some(request))
                    }
                    // The node shut down while the function ran. Neither "not started" nor "failed" would be true. The
                    // caller treats an empty response like a broken link.
                    Err(_) => {
                        shared.metrics.received(ReceivedResult::Failed);
                        tracing::warn!(request_id = %id, "a forwarded invocation was aborted because this node is shutting down");
                        return Ok(Bytes::new());
                    }
                },
            };
            match reply.encode(shared.advertised_load(), &output) {
                Ok(body) => Ok(Bytes::from(body)),
                Err(error) => {
                    // This must not be declined, because the function may have run.
                    tracing::error!(%error, "failed to encode the response to a forwarded invocation");
                    Ok(Bytes::new())
                }
            }
        })
    }
}

impl Shared {
    /// Sends the invocation to a worker, or returns the reason why it cannot start.
    fn try_start(self: &Arc<Self>, from: NodeId, body: &Bytes) -> Result<StartResult, Declined> {
        let declined = |outcome, reason: String| {
            self.metrics.received(outcome);
            Err(Declined(reason))
        };
        let (token, body) = Token::split_invocation(body);
        let (head, input) = match ForwardedInvoke::decode(&body) {
            Ok((head, input_offset)) => (head, body.slice(input_offset..)),
            Err(error) => {
                return declined(
                    ReceivedResult::Malformed,
                    format!("a forwarded invocation: {error}"),
                );
            }
        };
        if head.hops > FORWARD_HOPS_MAX {
            let reason = format!(
                "the invocation has been forwarded {} times, the limit is {FORWARD_HOPS_MAX}",
                head.hops
            );
            return declined(ReceivedResult::Hops, reason);
        }
        let Some(invoker) = self.invoker() else {
            return Err(shutting_down());
        };
        let not_started = |reason: NotStarted| {
            self.metrics.received(reason.into());
            Ok(StartResult::NotStarted(reason))
        };
        if invoker.admission.is_closed() || !self.accepts_forwarding() {
            return not_started(NotStarted::Draining);
        }
        let version = Some(head.version);
        let function = invoker
            .catalog
            .resolve(&head.namespace, &head.function, version)
            .filter(|f| f.function_id == head.function_id && f.wasm_cid == head.wasm_cid);
        let Some(function) = function else {
            // One of the two nodes has stale metadata, so leave the invocation to the origin node.
            return not_started(NotStarted::NotReady);
        };
        if invoker.runtime.loaded(&function.wasm_cid).is_none() {
            self.begin_loading(&invoker, function.wasm_cid);
            return not_started(NotStarted::NotReady);
        }
        let bodies = invoker.bodies.for_namespace(&function.namespace);
        let share = match bodies.try_take(input.len()) {
            Ok(share) => share,
            Err(BodyMemoryFull::Namespace) => return not_started(NotStarted::NamespaceBusy),
            Err(BodyMemoryFull::Node) => return not_started(NotStarted::Busy),
        };
        // Counted before it gets a slot, so that a drain that begins now waits for it.
        let in_flight = invoker.admission.begin();
        let memory = invoker.runtime.memory_needed(&function.wasm_cid);
        let admission = &invoker.admission;
        let Some(slot) = admission.try_acquire_slot(&function.namespace, memory) else {
            let (running, _) = admission.load();
            return not_started(match () {
                () if admission.is_closed() => NotStarted::Draining,
                () if (running as usize) < admission.limits().running => NotStarted::NamespaceBusy,
                () => NotStarted::Busy,
            });
        };
        let streams = matches!(token, Some((_, Delivery::Stream)));
        let request = Request {
            id: invoker.telemetry.resume(head.request_id),
            function,
            principal: Arc::new(head.principal),
            kind: InvocationKind::of_forwarded(head.trigger, head.lineage.attempt, streams),
            trigger: head.trigger,
            lineage: head.lineage.restored(),
            http_request: match token {
                Some(_) => Some(HttpExchange::with(head.http_request, None, streams)),
                None if head.trigger == Trigger::Http && head.lineage.attempt == 0 => {
                    Some(HttpExchange::awaiting_end(head.http_request))
                }
                None => head.http_request.map(HttpExchange::new),
            },
            http_summary: head.http_summary,
            input_size: input.len() as u64,
            in_callers_slot: false,
            memory,
            queued_since: OnceLock::new(),
        };
        let id = request.id.clone();
        let cost = self.cpu.costs.for_function(&request.function);
        let (reply, receiver) = oneshot::channel();
        self.send(RunForwarded {
            shared: Arc::clone(self),
            pending_load: self.cpu.node.runnable(Meter::expected(&cost)),
            shedding_guard: invoker.count_for_shedding(&request, &cost),
            invoker,
            request,
            input,
            input_memory: share,
            cost,
            slot,
            in_flight,
            origin: token.map(|(token, _)| (from, token)),
            reply,
        });
        Ok(StartResult::Sent(receiver, id))
    }

    /// Loads a module in the background, so that the next invocation finds it.
    fn begin_loading(self: &Arc<Self>, invoker: &Arc<Invoker>, cid: ContentId) {
        {
            let mut loading = self.loading.lock();
            if loading.len() >= LOADS_MAX || !loading.insert(cid) {
                return;
            }
        }
        self.send(LoadModule {
            modules: Arc::clone(&invoker.modules),
            loading: Loading {
                shared: Arc::clone(self),
                cid,
            },
        });
    }
}

/// Marks a module as being loaded until dropped.
pub(super) struct Loading {
    shared: Arc<Shared>,
    pub(super) cid: ContentId,
}

impl Drop for Loading {
    fn drop(&mut self) {
        self.shared.loading.lock().remove(&self.cid);
    }
}

pub(super) type LoadingSet = Mutex<HashSet<ContentId>>;

fn shutting_down() -> Declined {
    Declined(NOT_RUNNING.to_owned())
}
