//! Runs a guest within the node's CPU accounts, and sheds load.

use std::sync::Arc;
use std::time::{Duration, Instant};

use orama_proto::ApiError;
use orama_proto::invocation::Trigger;

use super::attempt::Request;
use super::invoke::Invoker;
use super::refusal::Refusal;
use super::retry;
use crate::cpu::{FunctionCost, Meter, Work};
use crate::runtime::{Call, Outcome, PartialOutcome, PreparedModule};

/// After an invocation that was not measured and took longer than this, the next one is measured.
pub(super) const SUSPICIOUS_DURATION: Duration = Duration::from_millis(2);

impl Invoker {
    /// Runs one attempt when it is its turn, and measures it.
    ///
    /// # Errors
    /// 503 when the turn does not come in time.
    pub(super) async fn run_measured(
        &self,
        request: &Request,
        cost: &FunctionCost,
        module: &Arc<PreparedModule>,
        mut call: Call,
        left: &PartialOutcome,
    ) -> Result<Outcome, ApiError> {
        let mut meter = Meter::new(&self.cpu.node, cost);
        // The caller of a nested invocation has had its turn, and its timeout is running.
        if !request.in_callers_place && !cost.is_cheap() {
            let limit = retry::cpu_wait(&request.function.spec, self.admission.limits().wait);
            let turn = tokio::time::timeout(limit, meter.wait_for_turn()).await;
            turn.map_err(|_| self.reject(Refusal::CpuBusy, request))?;
        }
        call.activity = Some(meter.activity());
        let guest = self.runtime.run_leaving(module, call, left);
        Ok(meter.measure(guest).await)
    }

    /// Rejects an HTTP invocation when shedding is on and no node could start it soon. Events have a queue of their
    /// own, and a nested invocation belongs to work that is already half done.
    ///
    /// # Errors
    /// 503 with `Retry-After`.
    pub(super) fn shed(
        &self,
        request: &Request,
        cost: &FunctionCost,
        input_bytes: usize,
    ) -> Result<(), ApiError> {
        let is_http = request.trigger == Trigger::Http && request.lineage.attempt == 0;
        let Some(shedder) = self.cpu.shedder.as_ref().filter(|_| is_http) else {
            return Ok(());
        };
        let mut delay = self.cpu.node.now().delay();
        let forwardable = || self.router.job(request, cost, input_bytes).is_ok();
        if delay > shedder.limit && forwardable() {
            delay = delay.min(self.router.shortest_delay(request).unwrap_or(delay));
        }
        match shedder.rejects(&request.function.namespace, delay, Instant::now()) {
            true => Err(self.reject(Refusal::Overloaded, request)),
            false => Ok(()),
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

    fn reject(&self, refusal: Refusal, request: &Request) -> ApiError {
        self.metrics.refused(refusal);
        refusal.error(&request.function.namespace, self.admission.limits())
    }
}
