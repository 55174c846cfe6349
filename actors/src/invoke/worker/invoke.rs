//! The steps of an invocation after the gateway: resolve the version, authorize the caller, run it locally or on a
//! peer, and return the result.

use std::ops::ControlFlow;
use std::pin::pin;
use std::sync::{Arc, OnceLock};
use std::time::Instant;

use bytes::Bytes;
use orama_proto::function::FunctionVersion;
use orama_proto::invocation::{InvocationRecord, Principal};
use orama_proto::invocation_kind::{InvocationKind, Retries};
use orama_proto::load::LoadReport;
use orama_proto::{ApiError, ErrorCode, FunctionName, Namespace};

use super::actor::Undelivered;
use super::admission::{Admission, Slot};
use super::attempt::{Attempts, Failure};
use super::bodies::BodyMemory;
use super::confirm::{CONFIRM_TIMEOUT, Confirmations};
use super::cross_origin;
use super::failures;
use super::forged_events;
use super::measure::{SUSPICIOUS_DURATION, Turn};
use super::metrics::Metrics;
use super::modules::Modules;
use super::rejection::Rejection;
use super::request::Request;
use super::resolve::{self, Catalog};
use super::socket_events;
use super::thread::Workers;
use crate::admission::cpu::{Cpu, FunctionCost, billed};
use crate::admission::quotas::Quotas;
use crate::budget::MemoryBudget;
use crate::errors;
use crate::instrumentation::journal::Journal;
use crate::instrumentation::telemetry::Telemetry;
use crate::invoke::router::{OfferResult, Place, Reason, Router};
use crate::invoke::{Invoke, InvokeOutput};
use crate::runtime::{Call, Connections, LongRequests, PartialOutcome, Runtime};
use crate::tenant_limit::TenantLimit;

/// Everything that invocations use. All threads share it, and nothing in it is locked while a guest runs.
pub struct Invoker {
    pub(crate) catalog: Arc<dyn Catalog>,
    pub(crate) confirmations: Confirmations,
    pub(crate) runtime: Runtime,
    pub(crate) modules: Arc<Modules>,
    pub(crate) admission: Arc<Admission>,
    pub(crate) cpu: Arc<Cpu>,
    pub(crate) bodies: Arc<BodyMemory>,
    pub(crate) quotas: Quotas,
    pub(crate) long_requests: Arc<LongRequests>,
    pub(crate) connections: Arc<Connections>,
    pub(crate) socket_closes: Arc<TenantLimit>,
    pub(crate) workers: Workers,
    pub(crate) journal: Journal,
    pub(crate) telemetry: Telemetry,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) router: Router,
}

impl Invoker {
    /// Whether the connection of the current response is to be closed, because this node stays much busier than
    /// a peer. It is true for a bounded number of calls a second.
    pub fn sheds_connection(&self) -> bool {
        self.router.sheds_connection()
    }

    /// Whether invocations wait for a concurrency slot.
    pub fn has_queue(&self) -> bool {
        self.admission.load().1 > 0
    }

    /// The name of this node.
    pub fn node_name(&self) -> Arc<str> {
        Arc::clone(self.router.name())
    }

    /// The memory that functions, compilers and bodies share.
    pub fn memory(&self) -> &MemoryBudget {
        self.admission.memory()
    }

    /// Whether a function may read its HTTP request. Most do not, so the gateway can skip serializing it.
    pub fn reads_request(&self, function: &FunctionVersion) -> bool {
        let module = self.runtime.loaded(&function.wasm_cid);
        module.is_none_or(|module| module.reads_request)
    }

    /// The version that an invocation runs, if the principal may invoke it. An unknown one is looked up again
    /// once the node has confirmed that its metadata is up to date.
    ///
    /// # Errors
    /// `NOT_FOUND`, `UNAUTHORIZED`, `FORBIDDEN`, `FUNCTION_NOT_DIRECTLY_INVOCABLE`; `SERVICE_UNAVAILABLE` when it
    /// is unknown and that could not be confirmed.
    pub async fn target(
        &self,
        principal: &Principal,
        namespace: &Namespace,
        name: &FunctionName,
        version: Option<u64>,
    ) -> Result<Arc<FunctionVersion>, ApiError> {
        let function = self.find_version(namespace, name, version).await?;
        let stable = version.and_then(|_| self.catalog.resolve(namespace, name, None));
        // A canary has the access rules of the stable version until it is promoted.
        let rules = stable
            .as_ref()
            .filter(|_| function.is_canary())
            .unwrap_or(&function);
        resolve::check_invocable_by(rules, principal, None)?;
        // Check the stable version too, so that a client cannot bypass `invocable_by` by requesting an older version.
        if let Some(stable) = &stable {
            resolve::check_invocable_by(stable, principal, None)?;
            resolve::check_replaced(&function, stable, principal)?;
        }
        resolve::authorize(principal, namespace, name, &rules.spec)?;
        Ok(function)
    }

    /// Like [`Self::target`], without checking the caller.
    pub(crate) async fn find_version(
        &self,
        namespace: &Namespace,
        name: &FunctionName,
        version: Option<u64>,
    ) -> Result<Arc<FunctionVersion>, ApiError> {
        let not_found = match resolve::resolve(&*self.catalog, namespace, name, version) {
            Ok(function) => return Ok(function),
            Err(error) => error,
        };
        let deadline = Instant::now() + CONFIRM_TIMEOUT;
        let confirm = || self.catalog.confirm(deadline);
        // Boxed, so that the future of every other invocation stays small.
        if !Box::pin(self.confirmations.after_now(deadline, confirm)).await {
            return Err(errors::unconfirmed(&not_found));
        }
        resolve::resolve(&*self.catalog, namespace, name, version)
    }

    /// Runs a function with its retries. In order of preference: on a peer that would finish clearly sooner, in a free
    /// local slot, in a peer's free slot, or locally after queueing.
    pub async fn invoke(&self, invoke: Invoke) -> Result<InvokeOutput, ApiError> {
        let _request = self.admission.begin();
        let principal = &invoke.principal;
        let namespace = &invoke.namespace;
        let name = &invoke.name;
        let version = invoke.version;
        let function = match invoke.kind.retries() {
            Retries::Node | Retries::Never => {
                self.target(principal, namespace, name, version).await?
            }
            // Permission was checked before it was queued.
            Retries::Queue => self.find_version(namespace, name, version).await?,
        };
        let function = invoke.canary.unwrap_or(function);
        // The socket was opened before this version, whose open handler has not accepted it.
        if invoke.kind == InvocationKind::SocketFrame && function.spec.options.has_socket_handlers()
        {
            return Err(ApiError::new(
                ErrorCode::ServiceUnavailable,
                "the function has a new version; reconnect",
            ));
        }
        let request = Request {
            principal: resolve::seen_by_guest(&invoke.principal, &function.namespace),
            id: invoke.request_id,
            memory: self.runtime.memory_needed(&function.wasm_cid),
            function,
            kind: invoke.kind,
            trigger: invoke.trigger,
            lineage: invoke.lineage,
            http_request: invoke.http_request,
            http_summary: invoke.http_summary,
            input_size: invoke.input.len() as u64,
            in_callers_slot: false,
            queued_since: OnceLock::new(),
        };
        let input = &invoke.input;
        let repeatable = invoke.repeatable;
        let cost = self.cpu.costs.for_function(&request.function);
        // This comes before the quota and the slot, so that the wait uses up neither.
        let place = if self.router.is_yielding() {
            Box::pin(self.router.wait_for_place(&request, &cost, input.len())).await
        } else {
            Place::Here
        };
        // This node counts the invocation against the concurrency quota, even if a peer runs it.
        let _running = match **principal {
            Principal::Admin => None,
            _ => self.quotas.start_invocation(namespace.as_str()).await?,
        };
        if place == Place::Worker {
            let offer = self.offer(&request, input, repeatable, Reason::Yield);
            if let Some(result) = Box::pin(offer).await.ended() {
                return result.map_err(|error| failures::for_caller(error, &request));
            }
        }
        let mut _shedding_guard = None;
        if !cost.is_cheap() {
            self.shed(&request, &cost, input.len())?;
            _shedding_guard = self.count_for_shedding(&request, &cost);
            let offer = self.offer_by_load(&request, &cost, input, repeatable);
            if let Some(result) = Box::pin(offer).await.ended() {
                return result.map_err(|error| failures::for_caller(error, &request));
            }
        }
        let slot = self
            .admission
            .try_acquire_slot(&request.function.namespace, request.memory);
        let offer_result = match slot {
            _ if request.streams() => OfferResult::Here,
            _ if !self.router.has_peers() || self.admission.is_closed() => OfferResult::Here,
            None => Box::pin(self.offer(&request, input, repeatable, Reason::Slots)).await,
            Some(_) if self.has_module(&request) => OfferResult::Here,
            // The invocation keeps its slot, which limits how many wait for modules.
            Some(_) => Box::pin(self.offer_while_loading(&request, input, repeatable)).await,
        };
        let for_caller = |error| failures::for_caller(error, &request);
        if let Some(result) = offer_result.ended() {
            return result.map_err(for_caller);
        }
        let mut turn = None;
        if !cost.is_cheap()
            && slot.is_some()
            && self.router.has_peers()
            && self.has_module(&request)
        {
            match Box::pin(self.wait_or_forward(&request, &cost, input, repeatable)).await {
                ControlFlow::Continue(next) => turn = Some(next),
                ControlFlow::Break(result) => return result.map_err(for_caller),
            }
        }
        let run = self.run_here(&request, &cost, invoke.input, slot, turn);
        run.await.map_err(for_caller)
    }

    /// Runs a nested call from a guest in the same namespace, with the same principal. Without `slot`, it borrows the
    /// calling guest's slot, because waiting for a second slot could deadlock.
    pub(crate) async fn invoke_for_guest(
        &self,
        parent: &FunctionName,
        invoke: Invoke,
        slot: Option<Slot>,
    ) -> Result<InvokeOutput, ApiError> {
        let namespace = &invoke.namespace;
        let name = &invoke.name;
        let version = invoke.version;
        let function = self.find_version(namespace, name, version).await?;
        resolve::check_invocable_by(&function, &invoke.principal, Some(parent))?;
        let request = Request {
            id: invoke.request_id,
            memory: self.runtime.memory_needed(&function.wasm_cid),
            function,
            principal: invoke.principal,
            kind: invoke.kind,
            trigger: invoke.trigger,
            lineage: invoke.lineage,
            http_request: None,
            http_summary: None,
            input_size: invoke.input.len() as u64,
            in_callers_slot: slot.is_none(),
            queued_since: OnceLock::new(),
        };
        let input = &invoke.input;
        let repeatable = invoke.repeatable;
        let cost = self.cpu.costs.for_function(&request.function);
        let _shedding_guard = self.count_for_shedding(&request, &cost);
        let offer_result = if self.router.has_peers() && !self.has_module(&request) {
            Box::pin(self.offer_while_loading(&request, input, repeatable)).await
        } else if cost.is_cheap() {
            OfferResult::Here
        } else {
            Box::pin(self.offer_by_load(&request, &cost, input, repeatable)).await
        };
        match offer_result.ended() {
            Some(result) => result,
            None => {
                self.run_here(&request, &cost, invoke.input, slot, None)
                    .await
            }
        }
    }

    /// Runs a function on the calling thread, with its retries. The first attempt uses `slot` and `turn`, or waits for
    /// them.
    pub(crate) async fn run_here<'a>(
        &'a self,
        request: &Request,
        cost: &'a FunctionCost,
        input: Bytes,
        slot: Option<Slot>,
        turn: Option<Box<Turn<'a>>>,
    ) -> Result<InvokeOutput, ApiError> {
        let mut meter = None;
        let waiter = match turn {
            Some(turn) => {
                meter = Some(turn.meter);
                turn.waiter
            }
            None => self.waiter(request, cost),
        };
        let worker = self.workers.here();
        let partial = PartialOutcome::default();
        let attempts = Attempts {
            request,
            admission: &self.admission,
            waiter: &waiter,
            metrics: &self.metrics,
            account: &cost.account,
            partial: &partial,
            record: &|record| self.record(record),
        };
        let attempt = async |request_id, memory, turn| {
            let _busy = worker.busy();
            let function = &request.function;
            let module = self.modules.get(function.wasm_cid).await.map_err(|error| {
                self.metrics.unavailable.inc();
                errors::module_at_invoke(&error, &request.id, function)
            })?;
            let call = Call {
                request_id,
                function: Arc::clone(function),
                principal: Arc::clone(&request.principal),
                kind: request.kind,
                trigger: request.trigger,
                lineage: request.lineage,
                http_request: request.exchange_for(&module),
                client: request.http_request.clone(),
                input: input.clone(),
                event_guard: forged_events::guard(&*self.catalog, request, &module, &input),
                memory,
                slow_lane: Arc::clone(&worker.slow_lane),
                activity: None,
                long_requests: self.long_requests_for(request).cloned(),
                connections: request
                    .may_wait_long()
                    .then(|| Arc::clone(&self.connections)),
            };
            let mut outcome = if !cost.wants_sample() && !worker.takes_sample() {
                let guest = pin!(self.runtime.run_cancellable(&module, call, &partial));
                let outcome = billed(&cost.account, guest).await;
                if outcome.duration > SUSPICIOUS_DURATION {
                    cost.measure_next();
                }
                outcome
            } else {
                // Boxed, so that the future of a cheap invocation stays small.
                Box::pin(self.run_measured(request, (cost, turn), &waiter, &module, call, &partial))
                    .await?
            };
            failures::respond_to_expected(&mut outcome, request);
            cross_origin::withhold_body(&mut outcome, request, &module);
            failures::fail_by_status(&mut outcome, request, &module);
            socket_events::require_status(&mut outcome, request);
            worker.took(outcome.duration);
            Ok(outcome)
        };
        let is_queued = matches!(
            request.kind,
            InvocationKind::Event | InvocationKind::QueueBatch | InvocationKind::WorkflowStep
        );
        let queued_work_began = is_queued.then(std::time::Instant::now);
        let result = attempts
            .run(slot, |id, memory| attempt(id, memory, meter.take()))
            .await;
        match request
            .http_request
            .as_ref()
            .and_then(|http| http.gave_up_at())
        {
            Some(left_at) => waiter.finish_without_client(left_at),
            None => waiter.finish(),
        }
        match result {
            Ok(response) => Ok(InvokeOutput {
                output: response.output,
                http: response.http,
                has_logged_failure: response.has_logged_failure,
                duration_ms: u64::try_from(response.took.as_millis()).unwrap_or(u64::MAX),
                node: Arc::clone(self.router.name()),
            }),
            // Its time and that of its calls may have run out meanwhile. With this error, its queue counts no attempt.
            Err(Failure::Guest(_))
                if queued_work_began.is_some_and(|at| self.catalog.was_paused_since(at)) =>
            {
                let message = "the node was paused while the function ran";
                Err(ApiError::new(orama_proto::ErrorCode::ServiceUnavailable, message).after(1.0))
            }
            Err(failure) => Err(self.client_error(failure, request)),
        }
    }

    /// Hands the record of an attempt to the log export and the journal.
    pub(super) fn record(&self, record: InvocationRecord) {
        self.telemetry.log(&record);
        self.journal.record(record);
    }

    /// The error that the client gets for a failure.
    pub(super) fn client_error(&self, failure: Failure, request: &Request) -> ApiError {
        let function = &request.function;
        match failure {
            Failure::Guest(error) => match failures::expected(&error, request) {
                Some((_, expected)) => expected,
                None => failures::unexpected(&error, request),
            },
            Failure::Rejected(rejection) => {
                rejection.error(&function.namespace, self.admission.limits())
            }
            Failure::NotStarted(error) => error,
        }
    }

    /// Counts an invocation that no worker accepted, and returns its caller's error.
    pub(crate) fn undelivered(&self, reason: Undelivered, namespace: &Namespace) -> ApiError {
        let rejection = match reason {
            Undelivered::MailboxFull => Rejection::NodeQueueFull,
            Undelivered::Stopped => Rejection::Draining,
        };
        self.metrics.rejected(rejection);
        rejection.error(namespace, self.admission.limits())
    }

    /// The load of this node. Here `closed` only reflects shutdown; the router adds other causes.
    pub(crate) fn load(&self) -> LoadReport {
        let (running, _) = self.admission.load();
        LoadReport {
            running,
            queued: self.admission.waiting_for_node(),
            capacity: u32::try_from(self.admission.limits().running).unwrap_or(u32::MAX),
            latency_us: self.workers.median_us(),
            closed: self.admission.is_closed(),
        }
    }
}
