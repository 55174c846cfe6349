//! Measures a guest's CPU usage, queues it for the CPU, and sheds load.

use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use orama_proto::ApiError;
use orama_proto::backoff::Backoff;
use orama_proto::invocation_kind::Recipient;
use orama_proto::log_limiter::LogLimiter;

use super::invoke::Invoker;
use super::rejection::Rejection;
use super::request::Request;
use super::retry;
use crate::admission::cpu::{FunctionCost, Meter, Shedder, Work};
use crate::admission::queue::Waiter;
use crate::instrumentation::telemetry::Span;
use crate::invoke::InvokeOutput;
use crate::runtime::{Call, Outcome, PartialOutcome, PreparedModule};

/// After an invocation that was not measured and took longer than this, the next one is measured.
pub(super) const SUSPICIOUS_DURATION: Duration = Duration::from_millis(2);
/// The backoff between searches for a faster peer while an invocation waits for the CPU. It is exponential, because a
/// thousand invocations may be waiting under overload.
const FIRST_OFFER_PAUSE: Duration = Duration::from_millis(250);
const LONGEST_OFFER_PAUSE: Duration = Duration::from_secs(4);
const BUSY_DELAY: Duration = Duration::from_millis(10);

/// A first attempt that has passed the start queue.
pub(crate) struct Turn<'a> {
    pub(super) meter: Box<Meter<'a>>,
    pub(super) waiter: Waiter<'a>,
}

impl Invoker {
    /// Whether a new invocation will probably wait for a slot or the CPU.
    pub fn is_busy(&self) -> bool {
        self.metrics.queued.get() > 0 || self.cpu.node.now().delay() > BUSY_DELAY
    }

    /// The invocation as the queues see it.
    pub(super) fn waiter<'a>(&'a self, request: &Request, cost: &'a FunctionCost) -> Waiter<'a> {
        if has_http_client(request) {
            Waiter::with_client(&cost.patience, &self.cpu.queue_metrics)
        } else {
            Waiter::without_client()
        }
    }

    /// Waits until a first attempt may start here. Meanwhile it is offered to peers again and again: the function's cost
    /// may have become known, or a peer may have joined or loaded the module.
    pub(super) async fn wait_or_forward<'a>(
        &'a self,
        request: &Request,
        cost: &'a FunctionCost,
        input: &Bytes,
        repeatable: bool,
    ) -> ControlFlow<Result<InvokeOutput, ApiError>, Box<Turn<'a>>> {
        let (deadline, on_timeout) = self.cpu_deadline(request);
        let waiter = self.waiter(request, cost);
        request.queued_since.get_or_init(Instant::now);
        let mut backoff = Backoff::new(FIRST_OFFER_PAUSE, LONGEST_OFFER_PAUSE);
        let next = loop {
            let mut meter = Box::new(Meter::new(&self.cpu.node, cost));
            let wait_span = Span::wait(&request.id, "wait for CPU");
            let faster_peer = async {
                loop {
                    tokio::time::sleep(backoff.next_delay()).await;
                    // A peer would take a waiter at risk for a new one, and prefer it to those that can still succeed.
                    if !waiter.is_at_risk()
                        && self.router.has_faster_peer(request, cost, input.len())
                    {
                        return;
                    }
                }
            };
            tokio::select! {
                biased;
                () = meter.wait_for_turn(&waiter, deadline.into_std()) => break ControlFlow::Continue(meter),
                () = tokio::time::sleep_until(deadline) => {
                    break ControlFlow::Break(Err(self.reject(on_timeout, request)));
                }
                () = faster_peer => drop((meter, wait_span)),
            }
            let offer = self.offer_by_load(request, cost, input, repeatable);
            if let Some(result) = offer.await.ended() {
                break ControlFlow::Break(result);
            }
        };
        match next {
            ControlFlow::Continue(meter) => ControlFlow::Continue(Box::new(Turn { meter, waiter })),
            ControlFlow::Break(result) => {
                waiter.finish();
                ControlFlow::Break(result)
            }
        }
    }

    /// Runs one attempt and measures it. Without a `turn`, it waits for one.
    ///
    /// # Errors
    /// 503 when the turn does not come in time.
    pub(super) async fn run_measured<'a>(
        &'a self,
        request: &Request,
        (cost, turn): (&'a FunctionCost, Option<Box<Meter<'a>>>),
        waiter: &Waiter<'_>,
        module: &Arc<PreparedModule>,
        mut call: Call,
        partial: &PartialOutcome,
    ) -> Result<Outcome, ApiError> {
        // A nested call skips the CPU queue: its caller has already queued, and the caller's timeout is running.
        let must_wait = turn.is_none() && !request.in_callers_slot && !cost.is_cheap();
        let mut meter = turn.map_or_else(|| Meter::new(&self.cpu.node, cost), |meter| *meter);
        if must_wait {
            let _span = Span::wait(&call.request_id, "wait for CPU");
            let (deadline, on_timeout) = self.cpu_deadline(request);
            let turn = meter.wait_for_turn(waiter, deadline.into_std());
            let turn = tokio::time::timeout_at(deadline, turn);
            turn.await.map_err(|_| self.reject(on_timeout, request))?;
        }
        call.activity = Some(meter.activity());
        let guest = self.runtime.run_cancellable(module, call, partial);
        Ok(meter.measure(guest).await)
    }

    /// Until when an invocation may wait for the CPU, and why it is rejected then.
    fn cpu_deadline(&self, request: &Request) -> (tokio::time::Instant, Rejection) {
        let limit = retry::cpu_wait(&request.function.spec, self.admission.limits().wait);
        // Also shed invocations that wait too long, because the delay may have been underestimated on arrival.
        let (limit, on_timeout) = match self.shedder_for(request) {
            Some(shedder) => (limit.min(2 * shedder.limit), Rejection::Overloaded),
            None => (limit, Rejection::CpuBusy),
        };
        (tokio::time::Instant::now() + limit, on_timeout)
    }

    /// Only HTTP invocations are shed. Events have a queue of their own, and a nested invocation belongs to work that
    /// is already half done.
    fn shedder_for(&self, request: &Request) -> Option<&Shedder> {
        self.cpu
            .shedder
            .as_ref()
            .filter(|_| has_http_client(request))
    }

    /// Rejects an invocation when shedding is on and no node could start it soon.
    ///
    /// # Errors
    /// 503 with `Retry-After`.
    pub(super) fn shed(
        &self,
        request: &Request,
        cost: &FunctionCost,
        input_bytes: usize,
    ) -> Result<(), ApiError> {
        let Some(shedder) = self.shedder_for(request) else {
            return Ok(());
        };
        let mut delay = self.cpu.node.now().delay();
        let forwardable = || self.router.job(request, cost, input_bytes).is_ok();
        if delay > shedder.limit && forwardable() {
            delay = delay.min(self.router.shortest_delay(request).unwrap_or(delay));
        }
        if shedder.rejects(&request.function.namespace, delay, Instant::now()) {
            Err(self.reject(Rejection::Overloaded, request))
        } else {
            Ok(())
        }
    }

    /// Counts an invocation for its namespace until the guard is dropped, if shedding is on.
    pub(crate) fn count_for_shedding(
        &self,
        request: &Request,
        cost: &FunctionCost,
    ) -> Option<Work> {
        let shedder = self.cpu.shedder.as_ref()?;
        let load = cost
            .mean()
            .map_or(Meter::expected(cost), |cost| cost.load());
        Some(shedder.count(&request.function.namespace, load))
    }

    fn reject(&self, rejection: Rejection, request: &Request) -> ApiError {
        self.metrics.rejected(rejection);
        static LIMITER: LogLimiter = LogLimiter::new();
        if LIMITER.due() {
            tracing::warn!(
                namespace = %request.function.namespace, function = %request.function.name, reason = rejection.reason(),
                "invocations are rejected for lack of CPU"
            );
        }
        rejection.error(&request.function.namespace, self.admission.limits())
    }
}

/// Whether an HTTP client waits for the invocation, here or at the node that forwarded it.
fn has_http_client(request: &Request) -> bool {
    request.kind.recipient() == Recipient::HttpClient
}
