//! Additional stacks for a script that recurses deeply.
//!
//! wasmtime has one stack limit for all guests, and cannot report how much of it is used. So the limit stays small,
//! and an engine that nears it continues on another fiber. Only such an invocation pays for that memory.

use std::sync::{Arc, LazyLock};

use wasmtime::{AsContextMut, Caller, Func, Instance, StoreContextMut, TypedFunc};

use super::super::engine::{SPARE_STACKS, STACKS_PER_INSTANCE};
use super::super::guest::Guest;
use super::super::import::{Import, import};
use super::super::warm_memory;
use crate::tenant_limit::TenantLimit;

pub(crate) const FAMILY: &[Import] =
    &[import!([no_effect, in_result] async call_on_new_stack(argument: u32) -> u32 = call)];

/// The export that runs on the new stack.
const CONTINUE: &str = "orama_continue";

/// Without this limit, deep recursion could take the stacks that the pool needs to start instances.
pub(crate) static LIMIT: LazyLock<Arc<TenantLimit>> =
    LazyLock::new(|| TenantLimit::new(SPARE_STACKS as usize, SPARE_STACKS as usize / 2));

/// The additional stacks of one instance.
#[derive(Default)]
pub(crate) struct Stacks {
    /// `None` unless the guest is a script.
    pub(super) engine: Option<Instance>,
    in_use: u32,
    /// Whether the current stack has overflowed into an additional stack.
    was_full: bool,
    /// Created on first use and then kept, because a store never frees a function.
    release: Option<TypedFunc<(), ()>>,
}

impl Stacks {
    /// Whether the guest runs on an additional stack.
    pub(crate) fn is_nested(&self) -> bool {
        self.in_use > 0
    }
}

/// Calls the engine's `orama_continue(argument)` on a new stack. Returns 0 if no stack is available.
async fn call(mut caller: Caller<'_, Guest>, argument: u32) -> wasmtime::Result<u32> {
    let guest = caller.data_mut();
    let in_use = guest.stacks.in_use;
    let (Some(engine), true) = (guest.stacks.engine, in_use < STACKS_PER_INSTANCE) else {
        return Ok(0);
    };
    let Ok(_permit) = LIMIT.try_acquire(&guest.function.namespace) else {
        tracing::debug!(namespace = %guest.function.namespace, "no stack is free for a deep recursion");
        return Ok(0);
    };
    guest.account.count_stacks(in_use + 1)?;
    let function = engine.get_typed_func::<u32, ()>(&mut caller, CONTINUE)?;

    let stacks = &mut caller.data_mut().stacks;
    stacks.in_use = in_use + 1;
    stacks.was_full = false;
    let result = function.call_async(&mut caller, argument).await;
    let stacks = &mut caller.data_mut().stacks;
    stacks.in_use = in_use;
    // Release a stack only if it was full. The innermost stack stays resident, because a loop may re-enter it on every
    // iteration.
    if std::mem::replace(&mut stacks.was_full, true) {
        release(&mut caller.as_context_mut()).await?;
    }
    result.map(|()| 1)
}

/// Returns the pages of the stack that was just left to the kernel. A store reuses that stack for its next fiber.
pub(crate) async fn release(store: &mut StoreContextMut<'_, Guest>) -> wasmtime::Result<()> {
    let release = match store.data().stacks.release.clone() {
        Some(release) => release,
        None => Func::wrap(&mut *store, || {
            warm_memory::release_stack_below();
        })
        .typed(&*store)?,
    };
    store.data_mut().stacks.release = Some(release.clone());
    release.call_async(store, ()).await
}
