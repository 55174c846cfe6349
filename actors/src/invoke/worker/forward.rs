//! Runs invocations on another node when this one is short of CPU or slots, or has not loaded their module yet.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use orama_proto::backoff::Backoff;
use orama_proto::invocation_kind::Timeout;
use orama_proto::{ApiError, Timestamp};

use super::invoke::Invoker;
use super::request::Request;
use super::retry;
use crate::admission::cpu::FunctionCost;
use crate::errors;
use crate::invoke::router::{Offer, OfferResult, Reason};

/// The first and the longest backoff before busy peers are retried, while this node loads a module.
const FIRST_OFFER_INTERVAL: Duration = Duration::from_millis(50);
const LONGEST_OFFER_INTERVAL: Duration = Duration::from_secs(1);

impl Invoker {
    /// Whether the module is already compiled on this node, so that it can start within milliseconds.
    pub(super) fn has_module(&self, request: &Request) -> bool {
        self.runtime.is_compiled(&request.function.wasm_cid)
    }

    /// Offers an invocation to a peer that would finish it clearly sooner, if there is one.
    pub(super) async fn offer_by_load(
        &self,
        request: &Request,
        cost: &FunctionCost,
        input: &Bytes,
        repeatable: bool,
    ) -> OfferResult {
        // The count of requests in flight includes this one.
        let is_idle = || self.admission.in_flight() <= 1 || self.cpu.node.now().work_us == 0;
        if !self.router.has_peers() || self.admission.is_closed() || is_idle() {
            return OfferResult::Here;
        }
        match self.router.job(request, cost, input.len()) {
            Ok(job) => {
                self.offer(request, input, repeatable, Reason::Cpu(job))
                    .await
            }
            Err(reason) => {
                self.router.count_local(reason);
                OfferResult::Here
            }
        }
    }

    /// Loads an invocation's module, which takes seconds if it must be compiled. Meanwhile it offers the invocation to
    /// all peers, since a peer that has the module can run it at once.
    pub(super) async fn offer_while_loading(
        &self,
        request: &Request,
        input: &Bytes,
        repeatable: bool,
    ) -> OfferResult {
        let started_at = Timestamp::now();
        let clock = Instant::now();
        let modules = Arc::clone(&self.modules);
        let module = request.function.wasm_cid;
        // Runs in a task of its own, because an accepted offer must not be dropped when the module is loaded.
        let mut loading = tokio::spawn(async move { modules.get(module).await });
        let mut backoff = Backoff::new(FIRST_OFFER_INTERVAL, LONGEST_OFFER_INTERVAL);
        loop {
            match self.offer(request, input, repeatable, Reason::Module).await {
                OfferResult::Here => {}
                result => return result,
            }
            let Ok(loaded) = tokio::time::timeout(backoff.next_delay(), &mut loading).await else {
                continue;
            };
            let Ok(Err(error)) = loaded else {
                return OfferResult::Here;
            };
            self.metrics.unavailable.inc();
            let error = errors::module_at_invoke(&error, &request.id, &request.function);
            let status = Some(error.code.status());
            self.record_failure(request, started_at, clock.elapsed(), &error, status);
            return OfferResult::Failed(error);
        }
    }

    pub(super) async fn offer(
        &self,
        request: &Request,
        input: &Bytes,
        repeatable: bool,
        reason: Reason,
    ) -> OfferResult {
        request.queued_since.get_or_init(Instant::now);
        let run_time = self.max_run_time(request);
        let wait = self.admission.limits().wait;
        let max_duration = retry::max_duration(&request.function.spec, run_time, wait);
        let offer = Offer {
            request,
            input,
            bodies: &self.bodies,
            repeatable,
            responds_early: self
                .runtime
                .loaded(&request.function.wasm_cid)
                .is_some_and(|module| module.responds_early),
            time_limit: match request.kind.timeout() {
                // Allow twice the time, because a step that starts late still gets the function's full timeout.
                Timeout::Step => 2 * max_duration,
                Timeout::Run | Timeout::Request | Timeout::Event | Timeout::Turn => max_duration,
            },
            reason,
        };
        let on_lost = |started_at, took, error: &ApiError| {
            let own_status = (!repeatable).then(|| error.code.status());
            let status = request.sent_status().or(own_status);
            self.record_failure(request, started_at, took, error, status);
        };
        self.router.offer(&offer, &on_lost).await
    }

    /// Logs and counts a failure that no attempt on this node records.
    fn record_failure(
        &self,
        request: &Request,
        started_at: Timestamp,
        took: Duration,
        error: &ApiError,
        response_status: Option<u16>,
    ) {
        let record = request.record(started_at, took, error.message.clone(), response_status);
        let cost = self.cpu.costs.for_function(&request.function);
        cost.account.failed_without_guest(took);
        if let Some(status) = record.response_status() {
            cost.account.responded(status, true);
        }
        self.metrics.ended(record.status, request.trigger, took);
        self.record(record);
    }
}
