//! Runs the callee of `function_invoke`. It is stopped when its caller's future is dropped.

use std::sync::Arc;

use bytes::Bytes;
use orama_proto::invocation::Trigger;
use orama_proto::invocation_kind::InvocationKind;
use orama_proto::{ApiError, FunctionName};
use tokio::sync::{Semaphore, oneshot};

use super::{CalleeId, CalleeSlot, Demand, Fallback, callee_lineage};
use crate::errors;
use crate::hostfn::CallerContext;
use crate::invoke::router::Router;
use crate::invoke::worker::{Assignment, Invoker, Undelivered, WorkerMessage};
use crate::invoke::{Invoke, InvokeOutput};

/// Runs a function in the caller's slot or in a free one, whichever is available first. So calls make progress in a full
/// namespace, and its limits bound a recursive fan-out.
pub(super) async fn call(
    router: &Router,
    context: &CallerContext,
    name: FunctionName,
    input: Bytes,
    callers_slot: Arc<Semaphore>,
) -> Result<Bytes, ApiError> {
    let invoker = router
        .invoker()
        .ok_or_else(|| errors::unexpected("a guest runs without a node"))?;
    let namespace = context.namespace();
    let function = invoker.catalog.resolve(namespace, &name, None);
    let demand = Demand {
        namespace,
        principal: &context.principal,
        memory: function.map_or(0, |it| invoker.runtime.memory_needed(&it.wasm_cid)),
    };
    let slot = CalleeSlot::acquire(&invoker, demand, Fallback::Caller(callers_slot)).await;
    let parent = context.function.name.clone();
    let invoke = Invoke {
        request_id: CalleeId::Callers.derive(&context.request_id, &parent),
        namespace: namespace.clone(),
        name,
        version: None,
        canary: None,
        principal: Arc::clone(&context.principal),
        kind: InvocationKind::NestedCall,
        trigger: Trigger::Function,
        lineage: callee_lineage(context),
        http_request: None,
        http_summary: None,
        input,
        repeatable: false,
    };
    let (reply, result) = oneshot::channel();
    let job = RunNested {
        invoker,
        parent,
        invoke,
        slot,
        reply,
    };
    if job.slot.is_borrowed() {
        // A separate task keeps the callee off the caller's stack.
        actix::spawn(job.run_here(None));
    } else {
        // On another thread, so that CPU-bound calls use all cores.
        router.send_to_worker(job);
    }
    let aborted = |_| errors::unexpected("a nested function call was aborted");
    Ok(result.await.map_err(aborted)??.output)
}

struct RunNested {
    invoker: Arc<Invoker>,
    parent: FunctionName,
    invoke: Invoke,
    slot: CalleeSlot,
    /// Dropping the receiver stops the guest.
    reply: oneshot::Sender<Result<InvokeOutput, ApiError>>,
}

impl RunNested {
    async fn run_here(mut self, assignment: Option<Assignment>) {
        let run = self
            .invoker
            .invoke_for_guest(&self.parent, self.invoke, self.slot.take_own());
        let result = tokio::select! {
            biased;
            () = self.reply.closed() => return,
            result = run => result,
        };
        // Released before the reply, so that the caller's next call can use this thread and this slot.
        drop(assignment);
        drop(self.slot);
        let _ = self.reply.send(result);
    }
}

impl WorkerMessage for RunNested {
    async fn run(self, assignment: Assignment) {
        self.run_here(Some(assignment)).await;
    }

    fn reject(self, reason: Undelivered) {
        drop(self.slot);
        let error = self.invoker.undelivered(reason, &self.invoke.namespace);
        let _ = self.reply.send(Err(error));
    }
}
