//! Runs the functions that a guest calls in parallel.
//!
//! One call at a time borrows the guest's own slot, so its calls always make progress, even in a full namespace. Every
//! further call needs a free slot, so the namespace's limits bound a recursive fan-out.

use orama_proto::{ApiError, FunctionName};
use tokio::sync::{Semaphore, oneshot};

use super::Router;
use super::messages::RunNested;
use crate::admission::quotas::Running;
use crate::errors;
use crate::invoke::worker::{FREE_SLOT_INTERVAL, Invoker, Slot};
use crate::invoke::{Invoke, InvokeOutput};

fn free_slot(invoker: &Invoker, invoke: &Invoke) -> Option<(Slot, Option<Running>)> {
    let namespace = &invoke.namespace;
    let function = invoker.catalog.resolve(namespace, &invoke.name, None)?;
    let memory = invoker.runtime.memory_needed(&function.wasm_cid);
    invoker.free_slot(namespace, &invoke.principal, memory)
}

impl Router {
    /// Runs a function in the caller's slot or in a free one, whichever is available first. `callers_slot` has one
    /// permit. The function is stopped when the future is dropped.
    pub(crate) async fn run_in_parallel(
        &self,
        parent: FunctionName,
        invoke: Invoke,
        callers_slot: &Semaphore,
    ) -> Result<InvokeOutput, ApiError> {
        let shared = &self.0.shared;
        let Some(invoker) = shared.invoker() else {
            return Err(errors::unexpected("a guest runs without a node"));
        };
        let wait_for_free_slot = async {
            loop {
                match free_slot(&invoker, &invoke) {
                    Some(free) => return free,
                    None => tokio::time::sleep(FREE_SLOT_INTERVAL).await,
                }
            }
        };
        let (_borrowed, free) = tokio::select! {
            biased;
            borrowed = callers_slot.acquire() => (borrowed.ok(), None),
            free = wait_for_free_slot => (None, Some(free)),
        };
        let Some((slot, quota)) = free else {
            return self.run_for_guest(parent, invoke).await;
        };
        // Run on another thread, so that CPU-bound calls use all cores.
        let (reply, receiver) = oneshot::channel();
        shared.send(RunNested {
            invoker,
            parent,
            invoke,
            slot,
            quota,
            reply,
        });
        let aborted = |_| Err(errors::unexpected("a nested function call was aborted"));
        receiver.await.unwrap_or_else(aborted)
    }
}
