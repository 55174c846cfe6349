//! Forwards invocations to peers, and interprets their responses, or the lack of one.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use orama_cluster::{CallError, Lane, Service};
use orama_proto::forward::{FORWARD_INPUT_MAX, ForwardResponse, ForwardedInvoke, NotStarted};
use orama_proto::{ApiError, NodeId, Timestamp};

use super::by_load::Job;
use super::choose::{random_below, two_choices};
use super::metrics::{LocalReason, SentResult};
use super::peer_load::PeerLoad;
use super::relay::{Delivery, Token};
use super::{Router, Shared};
use crate::errors;
use crate::instrumentation::telemetry::Span;
use crate::invoke::worker::Request;
use crate::invoke::{BodyMemory, InvokeOutput, Share};

/// The number of peers to try before the invocation is queued locally.
const PEERS_TRIED_MAX: usize = 2;
/// The hop count of a forwarded invocation; one from outside has 0.
const NEXT_HOP: u8 = 1;

/// Why an invocation is offered to peers.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Reason {
    /// This node's CPU is busy. Only peers that would finish clearly sooner are tried.
    Cpu(Job),
    /// This node has no free slot. If two peers have none either, the whole cluster is assumed to be busy.
    Slots,
    /// This node lacks the module. All peers with a free slot are tried, because any of them may have it.
    Module,
    /// This member needs its CPU for the data that workers wait for. Only workers with room are tried.
    Yield,
}

/// An invocation that a peer may run.
pub(crate) struct Offer<'a> {
    pub(crate) request: &'a Request,
    pub(crate) input: &'a Bytes,
    /// Provides the memory for the copy of the input that is sent.
    pub(crate) bodies: &'a BodyMemory,
    /// Whether the caller says that it may safely run twice.
    pub(crate) repeatable: bool,
    /// Whether its module may continue after the response.
    pub(crate) responds_early: bool,
    /// The longest time that the invocation can take.
    pub(crate) time_limit: Duration,
    pub(crate) reason: Reason,
}

/// The result of offering an invocation.
#[derive(Debug)]
pub(crate) enum OfferResult {
    /// No peer accepted it, or it is safe to repeat, so it runs on this node.
    Here,
    /// It succeeded on a peer.
    Ran(InvokeOutput),
    /// It failed with this error for the client.
    Failed(ApiError),
}

impl OfferResult {
    /// The result of the invocation; `None` when it is still to be run here.
    pub(crate) fn ended(self) -> Option<Result<InvokeOutput, ApiError>> {
        match self {
            Self::Here => None,
            Self::Ran(completed) => Some(Ok(completed)),
            Self::Failed(error) => Some(Err(error)),
        }
    }
}

/// Records an attempt whose peer stopped responding. Takes the start time, the elapsed time and the client's error.
pub(crate) type OnLost<'a> = &'a (dyn Fn(Timestamp, Duration, &ApiError) + Send + Sync);

/// The outcome of an offer to one peer.
enum PeerResponse {
    Ran(InvokeOutput),
    Failed(ApiError),
    /// It did not start the function, so another peer may be tried.
    NotStarted,
    /// The function may have run.
    Lost(String),
}

impl Router {
    /// Offers an invocation to peers that appear to have a free slot.
    pub(crate) async fn offer(&self, offer: &Offer<'_>, on_lost: OnLost<'_>) -> OfferResult {
        let shared = &self.0.shared;
        // Only this node knows a chain, and a call back into it must be recognised.
        if offer.input.len() > FORWARD_INPUT_MAX || offer.request.lineage.chain.is_some() {
            return OfferResult::Here;
        }
        let bodies = offer
            .bodies
            .for_namespace(&offer.request.function.namespace);
        let mut tried: Vec<NodeId> = Vec::new();
        let mut body: Option<(Bytes, Option<Share>)> = None;
        let client = offer.request.http_request.as_ref();
        let client =
            client.filter(|it| it.streams() || offer.responds_early && it.takes_early_response());
        let token = client.map(|_| Token::random());
        let max_peers = match offer.reason {
            Reason::Cpu(_) | Reason::Slots | Reason::Yield => PEERS_TRIED_MAX,
            Reason::Module => usize::MAX,
        };
        while tried.len() < max_peers {
            let Some(peer) = shared.choose(offer, &tried) else {
                return OfferResult::Here;
            };
            let Request { id, function, .. } = offer.request;
            let span = Span::forward(id, &function.name, &peer.name);
            if span.context().is_some() {
                // Encode the body again for each peer, because it contains this attempt's span ID.
                body = None;
            }
            let body = match &body {
                Some((body, _)) => Bytes::clone(body),
                None => {
                    let Ok(share) = bodies.try_take(offer.input.len()) else {
                        return OfferResult::Here;
                    };
                    match encode(offer, &span, token) {
                        Ok(encoded) => Bytes::clone(&body.insert((encoded, share)).0),
                        Err(error) => return OfferResult::Failed(error),
                    }
                }
            };
            if !tried.is_empty() {
                shared.metrics.retries.inc();
            }
            tried.push(peer.id);
            let started_at = Timestamp::now();
            let clock = Instant::now();
            let relay = token
                .zip(client)
                .map(|(token, http)| shared.relays.open(peer.id, token, http));
            let response = shared.forward_to(&peer, offer, body).await;
            drop(relay);
            match &response {
                PeerResponse::Ran(_) => span.end(None),
                PeerResponse::Failed(error) => span.end(Some(error.code.as_str())),
                PeerResponse::NotStarted => span.end_declined(),
                PeerResponse::Lost(_) => span.end(Some("lost")),
            }
            match response {
                PeerResponse::Ran(output) => return OfferResult::Ran(output),
                PeerResponse::Failed(error) => return OfferResult::Failed(error),
                PeerResponse::NotStarted => {}
                PeerResponse::Lost(why) => {
                    let error = errors::node_lost(&peer.name, id, &function.name);
                    let again = offer.repeatable && !offer.request.response_started();
                    tracing::warn!(
                        request_id = %id, node = %peer.name, namespace = %function.namespace,
                        function = %function.name, again, why,
                        "a node stopped responding while it ran a forwarded invocation"
                    );
                    on_lost(started_at, clock.elapsed(), &error);
                    if !again {
                        return OfferResult::Failed(error);
                    }
                    shared.metrics.repeats.inc();
                }
            }
        }
        OfferResult::Here
    }
}

impl Shared {
    /// Chooses a peer that has not been `tried`.
    fn choose(&self, offer: &Offer<'_>, tried: &[NodeId]) -> Option<Arc<PeerLoad>> {
        let job = match offer.reason {
            Reason::Cpu(job) => job,
            Reason::Slots | Reason::Module => return self.peer_with_slot(offer, tried),
            Reason::Yield => return self.worker_with_room(offer.request, tried),
        };
        let faster = self.faster_peer(&job, offer.request, tried);
        if faster.is_none() {
            self.metrics.ran_locally(LocalReason::NoFasterPeer);
        }
        faster
    }

    fn peer_with_slot(&self, offer: &Offer<'_>, tried: &[NodeId]) -> Option<Arc<PeerLoad>> {
        let now = Instant::now();
        let function = &offer.request.function;
        let target = Some((&function.wasm_cid, &function.namespace));
        let members = self.peer_loads.members();
        let peers = members.iter().filter(|peer| !tried.contains(&peer.id));
        let mut eligible =
            Vec::from_iter(peers.filter_map(|peer| Some((peer.eligible(target, now)?, peer))));
        // Members have every module, while each worker that declines would begin to load it too.
        if matches!(offer.reason, Reason::Module)
            && eligible.iter().any(|(_, peer)| !peer.is_worker)
        {
            eligible.retain(|(_, peer)| !peer.is_worker);
        }
        two_choices(eligible, random_below).map(Arc::clone)
    }

    pub(super) fn faster_peer(
        &self,
        job: &Job,
        request: &Request,
        tried: &[NodeId],
    ) -> Option<Arc<PeerLoad>> {
        let now = Instant::now();
        let function = &request.function;
        let target = Some((&function.wasm_cid, &function.namespace));
        let members = self.peer_loads.members();
        // Starts at a random peer, so that nodes do not all choose the same idle peer.
        let (before, after) = members.split_at(random_below(members.len()));
        let peers = after
            .iter()
            .chain(before)
            .filter(|peer| !tried.contains(&peer.id));
        let candidates = peers.filter_map(|peer| Some((peer.candidate(target, now)?, peer)));
        job.sooner(self.cpu.node.now(), candidates).map(Arc::clone)
    }

    async fn forward_to(
        &self,
        peer: &Arc<PeerLoad>,
        offer: &Offer<'_>,
        body: Bytes,
    ) -> PeerResponse {
        let Some(peers) = &self.peers else {
            return PeerResponse::NotStarted;
        };
        let function = &offer.request.function;
        let cost = self
            .cpu
            .costs
            .for_function(function)
            .mean()
            .unwrap_or_default();
        let _load_guards = (peer.send(cost.cpu), self.cpu.node.forwarded(cost.load()));
        let start = Instant::now();
        let deadline = start + offer.time_limit;
        let call = peers.call(peer.id, Lane::Calls, Service::Invoke, body, deadline);
        let (outcome, response) = match call.await {
            Ok(reply) => read(&reply, peer),
            Err(error) => call_failed(&error),
        };
        self.metrics.forwarded(outcome);
        match outcome {
            SentResult::Done | SentResult::Failed => {
                self.metrics.ran_elsewhere(offer.reason);
                self.metrics.seconds.observe(start.elapsed().as_secs_f64());
            }
            SentResult::Busy | SentResult::Draining | SentResult::NotSent | SentResult::Lost => {
                peer.mark_busy();
            }
            SentResult::NamespaceBusy => peer.mark_namespace_busy(&function.namespace),
            // Treat a decline like a missing module, because a peer on another release may decline every retry too.
            SentResult::NotReady | SentResult::Declined => {
                peer.mark_module_missing(function.wasm_cid);
            }
        }
        response
    }
}

fn encode(offer: &Offer<'_>, span: &Span, token: Option<Token>) -> Result<Bytes, ApiError> {
    let request = offer.request;
    let id = &request.id;
    let function = &request.function;
    let http_request = &request.http_request;
    let parent = span.context().or_else(|| id.parent());
    let head = ForwardedInvoke {
        request_id: id.clone().with_parent(parent),
        namespace: function.namespace.clone(),
        function: function.name.clone(),
        function_id: function.function_id.clone(),
        version: function.version,
        wasm_cid: function.wasm_cid,
        principal: (*request.principal).clone(),
        trigger: request.trigger,
        hops: NEXT_HOP,
        lineage: request.lineage,
        http_request: http_request.as_ref().and_then(|http| http.request.clone()),
        http_summary: request.http_summary.clone(),
    };
    let delivery = match request.streaming_client() {
        Some(_) => Delivery::Stream,
        None => Delivery::Whole,
    };
    let encoded = match token {
        Some(token) => head
            .encode(&[])
            .map(|head| token.invocation(delivery, &head, offer.input)),
        None => head.encode(offer.input),
    };
    encoded
        .map(Bytes::from)
        .map_err(|error| errors::unexpected(&format!("failed to encode an invocation: {error}")))
}

fn read(reply: &Bytes, peer: &PeerLoad) -> (SentResult, PeerResponse) {
    let (response, load, output_offset) = match ForwardResponse::decode(reply) {
        Ok(decoded) => decoded,
        // There was a response, so the function may have run.
        Err(error) => return (SentResult::Lost, PeerResponse::Lost(error.to_string())),
    };
    peer.set_cpu_load(load);
    let success = |http, duration_ms| {
        let output = InvokeOutput {
            output: reply.slice(output_offset..),
            has_logged_failure: false,
            http,
            duration_ms,
            node: Arc::clone(&peer.name),
        };
        (SentResult::Done, PeerResponse::Ran(output))
    };
    match response {
        ForwardResponse::Done { duration_ms } => success(None, duration_ms),
        ForwardResponse::DoneHttp { duration_ms, head } => success(Some(head), duration_ms),
        ForwardResponse::Failed(error) => (SentResult::Failed, PeerResponse::Failed(error.into())),
        ForwardResponse::NotStarted(why) => {
            let outcome = match why {
                NotStarted::Busy => SentResult::Busy,
                NotStarted::NamespaceBusy => SentResult::NamespaceBusy,
                NotStarted::NotReady => SentResult::NotReady,
                NotStarted::Draining => SentResult::Draining,
            };
            (outcome, PeerResponse::NotStarted)
        }
    }
}

fn call_failed(error: &CallError) -> (SentResult, PeerResponse) {
    match error {
        CallError::Lost(_) | CallError::Undecodable(_) | CallError::Deadline(_) => {
            (SentResult::Lost, PeerResponse::Lost(error.to_string()))
        }
        CallError::NotSent(_) => (SentResult::NotSent, PeerResponse::NotStarted),
        CallError::Busy(_) => (SentResult::Busy, PeerResponse::NotStarted),
        CallError::Declined { .. } | CallError::TooLarge { .. } => {
            (SentResult::Declined, PeerResponse::NotStarted)
        }
    }
}
