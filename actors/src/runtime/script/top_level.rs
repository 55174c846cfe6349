//! Runs the top level of a script, in the sandbox and outside of any call.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use orama_proto::FunctionName;
use orama_proto::limits::{KIB, MEMORY_MAX_MB, MIB};
use wasmtime::{Engine, Instance, Linker, Memory, Module, Store};

use super::super::call::GuestError;
use super::super::error::ModuleError;
use super::super::failure::Failure;
use super::super::guest::{Allocator, Guest, Stdout};
use super::super::headroom::Headroom;
use super::super::import::Imports;
use super::super::output::Output;
use super::super::run::{call, finish, len32, new_store};
use super::super::slices::Activity;
use super::super::snapshot;
use super::cpu_limit::CpuLimit;
use super::state::{self, Description};
use super::{Bundle, DISPATCHER, Dispatcher, EnvReads};
use crate::budget::Holder;

const PARSING: CpuLimit = CpuLimit::Parsing(Duration::from_secs(60));
const TOP_LEVEL: CpuLimit = CpuLimit::TopLevel(Duration::from_secs(20));
/// The time that the start-up may spend asleep. It uses no CPU then, but keeps other modules from compiling.
const WAITING_MAX: Duration = Duration::from_secs(20);
/// The wall time of the whole start-up, after which the node counts as too busy.
const TIMEOUT_SECONDS: u32 = 240;
/// The memory limit of the top level before release 0.3.2.
const EARLIER_MEMORY_MAX: usize = 128 * MIB;
/// The unused memory that an engine adds after the top level, if the limit allows it.
const SPARE_MEMORY: usize = 512 * KIB;
/// The memory that is reserved at first. It is enough for most scripts, and grows for the others.
const USUAL_MEMORY: usize = 8 * MIB;
const MEMORY_TIMEOUT: Duration = Duration::from_secs(20);
/// The size limit of an engine's [`EnvReads`], which become a part of an export's name.
const ENV_READS_MAX_BYTES: usize = 32 * KIB;
/// How often the time is checked.
const TICK: Duration = Duration::from_millis(50);

/// The flags that `orama_load` returns.
const READS_REQUEST: u32 = 1;
const SERVES_SOCKETS: u32 = 2;
const SERVES_ENTRYPOINTS: u32 = 4;
const LACKS_MESSAGE_HANDLER: u32 = 256;
const LACKS_SCHEDULE_HANDLER: u32 = 512;
const LACKS_QUEUE_HANDLER: u32 = 1024;
/// The flags of the handlers that are never called.
const UNCALLED_HANDLERS: [(u32, &str); 5] = [
    (1 << 16, "email"),
    (1 << 17, "tail"),
    (1 << 18, "tailStream"),
    (1 << 19, "trace"),
    (1 << 20, "connect"),
];

/// Runs the top level, and returns the compiled state module. This is CPU-bound, so call it on a blocking thread.
pub(crate) async fn state_after_top_level(
    code: &Module,
    bundle: &Bundle,
    imports: &Imports,
    budget: &Arc<Holder>,
) -> Result<Vec<u8>, ModuleError> {
    let dispatcher = Dispatcher::for_engine(&bundle.code).map_err(ModuleError::Invalid)?;
    let reserved = tokio::time::timeout(MEMORY_TIMEOUT, budget.wait_for(USUAL_MEMORY)).await;
    let name = FunctionName::parse("script").map_err(unavailable)?;
    let mut anonymous_call = snapshot::anonymous_call(&name).map_err(unavailable)?;
    anonymous_call.memory = Some(Arc::new(reserved.map_err(|_| ModuleError::NoMemory)?));
    let activity = Arc::new(Activity::default());
    anonymous_call.activity = Some(activity.clone());
    let spec = &mut Arc::make_mut(&mut anonymous_call.function).spec;
    spec.timeout_seconds = TIMEOUT_SECONDS;
    // Functions with different limits share the state, so each deploy compares its size with the function's limit.
    spec.memory_limit_mb = MEMORY_MAX_MB;
    let stdout = Stdout::Result(Output::default());
    let guest = Guest::new(anonymous_call, Allocator::None, stdout, Headroom::default());
    let limit = guest.deadline.after;
    let mut store = new_store(code.engine(), guest);

    let ticks = tokio::spawn(tick(code.engine().clone()));
    let loading = load(code, bundle, &dispatcher, imports, &mut store);
    let loaded = tokio::select! {
        loaded = tokio::time::timeout(limit, loading) => Ok(loaded),
        error = limit_waiting(WAITING_MAX, || activity.is_waiting()) => Err(error),
    };
    ticks.abort();
    let (memory, handler_flags) = loaded?
        .unwrap_or(Err(Failure::Timeout))
        .map_err(|failure| module_error(failure, store.data_mut()))?;
    let description = Description {
        engine: bundle.engine,
        release: bundle.release.clone(),
        bindings: bundle.bindings.clone(),
        reads_request: handler_flags & READS_REQUEST != 0,
        serves_sockets: handler_flags & SERVES_SOCKETS != 0,
        serves_entrypoints: handler_flags & SERVES_ENTRYPOINTS != 0,
        lacks_message_handler: handler_flags & LACKS_MESSAGE_HANDLER != 0,
        lacks_schedule_handler: handler_flags & LACKS_SCHEDULE_HANDLER != 0,
        lacks_queue_handler: handler_flags & LACKS_QUEUE_HANDLER != 0,
        uncalled_handlers: UNCALLED_HANDLERS
            .iter()
            .filter(|(flag, _)| handler_flags & flag != 0)
            .map(|(_, name)| (*name).to_owned())
            .collect(),
        env_reads: env_reads(store.data()),
    };
    let memory = within_earlier_limit(memory.data(&store));
    // Reserve two more copies of the memory: for the state module and for its compiled form.
    let copies = store.data().account.keep(2 * memory.len());
    copies.map_err(|_| ModuleError::NoMemory)?;
    let state = state::module(memory, &dispatcher, &description).map_err(unavailable)?;
    // Compile in this process without limits, because the module's only code is our small dispatcher.
    code.engine().precompile_module(&state).map_err(unavailable)
}

/// Drops spare memory that alone exceeds the earlier limit. A version that was deployed under that limit got none, and
/// must still fit into its `memory` when its state is created again.
fn within_earlier_limit(memory: &[u8]) -> &[u8] {
    let Some(excess) = memory.get(EARLIER_MEMORY_MAX..) else {
        return memory;
    };
    if excess.len() <= SPARE_MEMORY && excess.iter().all(|byte| *byte == 0) {
        &memory[..EARLIER_MEMORY_MAX]
    } else {
        memory
    }
}

/// Advances the epoch, because the ticker sleeps while no invocation runs.
async fn tick(engine: Engine) {
    loop {
        tokio::time::sleep(TICK).await;
        engine.increment_epoch();
    }
}

/// Samples the guest at each tick, and returns once it has waited for `limit` in total.
async fn limit_waiting(limit: Duration, is_waiting: impl Fn() -> bool) -> ModuleError {
    let mut waited = Duration::ZERO;
    while waited < limit {
        tokio::time::sleep(TICK).await;
        if is_waiting() {
            waited += TICK;
        }
    }
    let seconds = limit.as_secs();
    ModuleError::Invalid(format!(
        "the script's top level has not ended after {seconds} seconds of waiting"
    ))
}

async fn load(
    code: &Module,
    bundle: &Bundle,
    dispatcher: &Dispatcher,
    imports: &Imports,
    store: &mut Store<Guest>,
) -> Result<(Memory, u32), Failure> {
    PARSING.apply(store);
    let dispatcher = Module::new(code.engine(), dispatcher.module()).map_err(Failure::Instance)?;
    // Link only the imports that expose no function's data, because all functions with this bundle share the state.
    let mut linker = Linker::new(code.engine());
    let linked = imports.for_top_level().link(&mut linker);
    linked
        .and_then(|()| linker.define_unknown_imports_as_traps(&dispatcher))
        .map_err(Failure::Instance)?;
    let memory_type = code
        .imports()
        .find_map(|i| i.ty().memory().cloned())
        .ok_or_else(|| engine_failure("it imports no memory"))?;
    let memory = Memory::new(&mut *store, memory_type).map_err(Failure::Instance)?;
    store.data_mut().memory = Some(memory);
    for (address, data) in &bundle.data {
        let written = memory.write(&mut *store, *address, data);
        written.map_err(|_| engine_failure("its data is not within its memory"))?;
    }
    let dispatcher = linker
        .instantiate_async(&mut *store, &dispatcher)
        .await
        .map_err(Failure::Instance)?
        .get_export(&mut *store, DISPATCHER);
    let imports = [
        memory.into(),
        dispatcher.ok_or_else(|| engine_failure("it has no host function dispatcher"))?,
    ];
    let instance = Instance::new_async(&mut *store, code, &imports)
        .await
        .map_err(Failure::Instance)?;
    store.data_mut().stacks.engine = Some(instance);

    let length = len32(bundle.files.len());
    let allocate = instance.get_typed_func::<u32, u32>(&mut *store, "orama_alloc");
    let address = call(&allocate.map_err(Failure::Run)?, store, length).await?;
    if address == 0
        || memory
            .write(&mut *store, address as usize, &bundle.files)
            .is_err()
    {
        return Err(engine_failure("it has no memory for the files"));
    }
    // Engines before 0.2.13 do everything in `orama_load`.
    if let Ok(compile) = instance.get_typed_func::<(u32, u32), ()>(&mut *store, "orama_compile") {
        call(&compile, store, (address, length)).await?;
        // The engine compares its memory with this copy, to be able to undo the top level.
        let reserved = store.data().account.keep(memory.data_size(&*store));
        reserved.map_err(|stop| Failure::Run(stop.into()))?;
        store.data_mut().stdin = Bytes::copy_from_slice(memory.data(&*store));
    }
    TOP_LEVEL.apply(store);
    let load = instance.get_typed_func::<(u32, u32), u32>(&mut *store, "orama_load");
    let handler_flags = call(&load.map_err(Failure::Run)?, store, (address, length)).await?;
    store.data_mut().stdin = Bytes::new();
    Ok((memory, handler_flags))
}

/// Parses the engine's stdout, which is empty if the top level read no variable.
fn env_reads(guest: &Guest) -> EnvReads {
    match &guest.stdout {
        Stdout::Result(output) if output.bytes.len() <= ENV_READS_MAX_BYTES => {
            serde_json::from_slice(&output.bytes).unwrap_or_default()
        }
        _ => EnvReads::default(),
    }
}

fn engine_failure(reason: &str) -> Failure {
    Failure::Run(wasmtime::Error::msg(format!("the engine fails: {reason}")))
}

fn module_error(failure: Failure, guest: &mut Guest) -> ModuleError {
    if let Failure::Run(error) = &failure
        && let Some(limit) = error.downcast_ref::<CpuLimit>()
    {
        return ModuleError::Invalid(limit.to_string());
    }
    ModuleError::Invalid(match finish(guest, Err(failure)).result.err() {
        Some(GuestError::NodeMemory) => return ModuleError::NoMemory,
        Some(GuestError::Instance(reason)) => return ModuleError::Unavailable(reason),
        Some(GuestError::Exit { detail, .. }) => format!("the script does not start: {detail}"),
        Some(GuestError::Timeout { .. }) => return ModuleError::Busy(TIMEOUT_SECONDS.into()),
        Some(error @ GuestError::Memory { .. }) => format!(
            "the script's code and top level need more memory than any function can have on this node: {error}"
        ),
        Some(error) => format!("the script's top level fails: {error}"),
        None => "the script's engine exits at the top level".to_owned(),
    })
}

fn unavailable(reason: impl std::fmt::Display) -> ModuleError {
    ModuleError::Unavailable(format!("failed to create the state of a script: {reason}"))
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    #[tokio::test]
    async fn only_waiting_counts_towards_its_limit() {
        let samples = Cell::new(0_u32);
        let every_other = || {
            samples.set(samples.get() + 1);
            samples.get().is_multiple_of(2)
        };
        let error = limit_waiting(2 * TICK, every_other).await;
        assert!(matches!(error, ModuleError::Invalid(_)), "{error}");
        assert_eq!(samples.get(), 4);
    }

    #[test]
    fn only_spare_memory_above_the_earlier_limit_is_dropped() {
        let with_spare = EARLIER_MEMORY_MAX + SPARE_MEMORY;
        let mut memory = vec![0; with_spare + 64 * KIB];
        assert_eq!(within_earlier_limit(&memory[..MIB]).len(), MIB);
        assert_eq!(within_earlier_limit(&memory).len(), memory.len());
        memory.truncate(with_spare);
        assert_eq!(within_earlier_limit(&memory).len(), EARLIER_MEMORY_MAX);
        memory[EARLIER_MEMORY_MAX] = 1;
        assert_eq!(within_earlier_limit(&memory).len(), with_spare);
    }
}
