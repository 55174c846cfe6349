//! Instances that serve one invocation after another, for functions with `reuse: true`. See ../OVERVIEW.md.

mod instance;
mod metrics;
mod pool;

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;

use super::call::{Call, Outcome, PartialOutcome};
use super::prepared::PreparedModule;
use super::time_limit::TimeLimit;
use instance::Reusable;
pub(crate) use instance::{Mailbox, next_invocation};
use metrics::Discard;
pub(super) use pool::IdlePool;

/// Runs an invocation in an idle instance, or else instantiates `start` (`module` or its snapshot). If the future is
/// dropped, the guest is stopped and its outcome so far goes into `partial`.
pub(super) async fn run(
    pool: &IdlePool,
    module: &Arc<PreparedModule>,
    start: &Arc<PreparedModule>,
    call: Call,
    partial: &PartialOutcome,
) -> Outcome {
    let limit = TimeLimit::of(&call);
    let memory = call.memory.clone();
    let secrets_version = pool.secrets_version(&call.function.namespace);
    let _surviving = call.survive();
    let mut instance = match pool.take(&call, secrets_version) {
        Some(instance) => instance.with_call(call),
        None => {
            pool.make_room();
            Reusable::new(module, Arc::clone(start), call, secrets_version)
        }
    };
    let mut serving = Serving {
        instance: &mut instance,
        pool,
        partial: Some(partial),
    };
    let served = {
        let guest = pin!(poll_fn(|cx| serving.instance.poll(cx)));
        limit.enforce(guest).await
    };
    serving.partial = None;
    drop(serving);
    let (outcome, idle_bytes) = served.unwrap_or_else(|failure| instance.time_out(failure));
    match idle_bytes {
        Ok(bytes) => pool.put(instance, bytes, memory.as_deref()),
        Err(reason) => pool.count(reason),
    }
    outcome
}

/// An instance during an invocation.
struct Serving<'a> {
    instance: &'a mut Reusable,
    pool: &'a IdlePool,
    partial: Option<&'a PartialOutcome>,
}

impl Drop for Serving<'_> {
    fn drop(&mut self) {
        if let Some(partial) = self.partial {
            let (outcome, _) = self.instance.stop(Discard::Cancelled);
            *partial.lock() = Some(outcome);
            self.pool.count(Discard::Cancelled);
        }
    }
}
