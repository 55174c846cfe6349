//! Runs a guest once, in a fresh instance and in the calling thread.

use std::pin::pin;
use std::time::{Duration, Instant};

use orama_proto::invocation::{InvocationStatus, LogLevel};
use orama_proto::invocation_kind::{Recipient, Timeout};
use orama_proto::limits::OUTPUT_MAX_BYTES;
use tokio::time::timeout;
use wasmtime::{
    Engine, Extern, Instance, ModuleExport, PoolConcurrencyLimitError, Store, TypedFunc,
    WasmParams, WasmResults,
};

use super::call::{Call, GuestError, Outcome, PartialOutcome};
use super::failure::{Failure, Stop, blame_body, classify};
use super::guest::{Deadline, Guest, Stdout};
use super::output::{LineStream, Output};
use super::prepared::{Mode, PreparedModule};
use super::time_limit::TimeLimit;
use super::warm_memory::{self, WarmMemory};
use super::{extensible, go_stack, slices};

/// How long `_initialize` of a reactor may take.
pub(crate) const INITIALIZE_TIMEOUT: Duration = Duration::from_secs(5);

/// Runs a guest to its end. If the future is dropped before, the guest is stopped and its outcome so far goes
/// into `partial`. Without `warm_memory`, its memory is not kept for the next call.
pub(super) async fn run(
    module: &PreparedModule,
    call: Call,
    partial: &PartialOutcome,
    warm_memory: Option<&WarmMemory>,
) -> Outcome {
    let _surviving = call.survive();
    let limit = TimeLimit::of(&call);
    let mut running = Running {
        store: store(module, call),
        partial: Some(partial),
        warm_memory,
    };
    if running.store.data().kind.timeout() == Timeout::Step {
        return Box::pin(run_extensible(module, &mut running)).await;
    }
    let run_result = {
        let guest = pin!(drive(module, &mut running.store));
        limit.enforce(guest).await.unwrap_or_else(Err)
    };
    running.partial = None;
    finish_in(&mut running.store, run_result)
}

async fn run_extensible(module: &PreparedModule, running: &mut Running<'_>) -> Outcome {
    let deadline = running.store.data_mut().extend();
    let run_result = extensible::until(&deadline, drive(module, &mut running.store)).await;
    running.partial = None;
    running.store.data().lane.release();
    let run_result = run_result.unwrap_or(Err(Failure::Timeout));
    let mut outcome = finish_in(&mut running.store, run_result);
    let guest = running.store.data_mut();
    if let Some(epilogue) = guest.extension.take().and_then(|it| it.epilogue) {
        epilogue(&mut guest.host_state, &mut outcome).await;
    }
    outcome
}

/// Creates the store for an instance, which starts the clock of its first call.
pub(super) fn store(module: &PreparedModule, call: Call) -> Store<Guest> {
    let stdout = match module.mode {
        Mode::Command { .. } => Stdout::Result(Output::default()),
        Mode::Reactor { .. } | Mode::Sockets => Stdout::Log(LineStream::new(LogLevel::Info)),
    };
    let mut guest = module.guest(call, stdout);
    if let Some(resumed) = &module.resumed {
        guest.monotonic_start = resumed.clock();
    }
    new_store(module.pre.module().engine(), guest)
}

/// Creates a store that enforces the guest's memory limit and time slices.
pub(super) fn new_store(engine: &Engine, guest: Guest) -> Store<Guest> {
    let mut store = Store::new(engine, guest);
    store.limiter(|guest| &mut guest.account);
    store.epoch_deadline_callback(slices::at_tick);
    store.set_epoch_deadline(1);
    store
}

/// A guest that has not ended.
struct Running<'a> {
    store: Store<Guest>,
    partial: Option<&'a PartialOutcome>,
    warm_memory: Option<&'a WarmMemory>,
}

impl Drop for Running<'_> {
    fn drop(&mut self) {
        if let Some(partial) = self.partial {
            give_up(self.store.data_mut());
            *partial.lock() = Some(finish(self.store.data_mut(), Ok(None)));
        }
        match self.warm_memory {
            Some(warm) => warm.keep(&mut self.store),
            None => warm_memory::release_pages(&mut self.store),
        }
    }
}

/// Runs the guest. Returns the result of a reactor; a command writes its result to stdout.
async fn drive(
    module: &PreparedModule,
    store: &mut Store<Guest>,
) -> Result<Option<Vec<u8>>, Failure> {
    let instance = instantiate(module, store).await?;
    match &module.mode {
        Mode::Command { start } => {
            let start = function::<(), ()>(&instance, store, start)?;
            call(&start, store, ()).await?;
            Ok(None)
        }
        Mode::Reactor {
            initialize,
            handle,
            input,
            free,
        } => {
            self::initialize(&instance, store, initialize).await?;
            let ptr = hand_over_input(&instance, store, input.as_ref()).await?;
            let len = match ptr {
                0 => 0,
                _ => len32(store.data().stdin.len()),
            };
            let handle = function::<(u32, u32), u64>(&instance, store, handle)?;
            let packed = call(&handle, store, (ptr, len)).await?;
            let output = take_result(store, packed)?;
            if let (Some(free), true) = (free, ptr != 0) {
                let free = function::<u32, ()>(&instance, store, free)?;
                // The result has been copied, so an error does not matter.
                let _ = call(&free, store, ptr).await;
            }
            Ok(Some(output))
        }
        Mode::Sockets => Err(Failure::Run(Stop::OnlySockets.into())),
    }
}

async fn instantiate(
    module: &PreparedModule,
    store: &mut Store<Guest>,
) -> Result<Instance, Failure> {
    let instance = module.instantiate(store).await.map_err(Failure::Instance)?;
    if let (Some(resumed), Some(memory)) = (&module.resumed, store.data().memory) {
        resumed.random.reseed(memory.data_mut(&mut *store));
    }
    Ok(instance)
}

/// Instantiates a command, and returns its `_start`.
pub(super) async fn entry_point(
    module: &PreparedModule,
    store: &mut Store<Guest>,
) -> Result<TypedFunc<(), ()>, Failure> {
    let Mode::Command { start } = &module.mode else {
        return Err(Failure::Run(wasmtime::Error::msg("it is not a command")));
    };
    let instance = instantiate(module, store).await?;
    function(&instance, store, start)
}

/// Calls `_initialize`, which has a shorter timeout and no caller.
async fn initialize(
    instance: &Instance,
    store: &mut Store<Guest>,
    export: &ModuleExport,
) -> Result<(), Failure> {
    let call_deadline = store.data().deadline;
    let init_deadline = Deadline {
        at: call_deadline
            .at
            .min(store.data().started + INITIALIZE_TIMEOUT),
        after: call_deadline.after.min(INITIALIZE_TIMEOUT),
    };
    store.data_mut().in_call = false;
    store.data_mut().deadline = init_deadline;
    let initialize = function::<(), ()>(instance, store, export)?;
    timeout(init_deadline.after, call(&initialize, store, ()))
        .await
        .unwrap_or(Err(Failure::Timeout))?;
    store.data_mut().in_call = true;
    store.data_mut().deadline = call_deadline;
    Ok(())
}

/// Copies the input into memory that the guest allocates. Returns 0 when there is no input or no memory for it.
async fn hand_over_input(
    instance: &Instance,
    store: &mut Store<Guest>,
    malloc: Option<&ModuleExport>,
) -> Result<u32, Failure> {
    let input = store.data().stdin.clone();
    let (false, Some(malloc)) = (input.is_empty(), malloc) else {
        return Ok(0);
    };
    let malloc = function::<u32, u32>(instance, store, malloc)?;
    let ptr = call(&malloc, store, len32(input.len())).await?;
    let Some(memory) = store.data().memory.filter(|_| ptr != 0) else {
        return Ok(0);
    };
    memory
        .write(&mut *store, ptr as usize, &input)
        .map_err(|_| Failure::Run(Stop::BadPointer.into()))?;
    Ok(ptr)
}

/// Reads a reactor's output: length in the high half, pointer in the low one.
fn take_result(store: &mut Store<Guest>, packed: u64) -> Result<Vec<u8>, Failure> {
    let len = (packed >> 32) as usize;
    let ptr = (packed & u64::from(u32::MAX)) as usize;
    store.data_mut().returned = len as u64;
    if len > OUTPUT_MAX_BYTES {
        return Err(Failure::Run(Stop::OutputTooLarge.into()));
    }
    let reserved = store.data().account.keep(len);
    reserved.map_err(|stop| Failure::Run(stop.into()))?;
    let bytes = match store.data().memory {
        Some(memory) => memory.data(&*store).get(ptr..ptr + len).map(<[u8]>::to_vec),
        None => None,
    };
    bytes.ok_or_else(|| Failure::Run(Stop::BadResult.into()))
}

pub(super) fn function<P: WasmParams, R: WasmResults>(
    instance: &Instance,
    store: &mut Store<Guest>,
    export: &ModuleExport,
) -> Result<TypedFunc<P, R>, Failure> {
    let function = instance
        .get_module_export(&mut *store, export)
        .and_then(Extern::into_func)
        .ok_or_else(|| Failure::Run(wasmtime::Error::msg("an export has vanished")))?;
    function.typed(&*store).map_err(Failure::Run)
}

pub(super) async fn call<P: WasmParams + Sync, R: WasmResults + Sync>(
    function: &TypedFunc<P, R>,
    store: &mut Store<Guest>,
    params: P,
) -> Result<R, Failure> {
    function.call_async(&mut *store, params).await.map_err(|e| {
        if e.is::<PoolConcurrencyLimitError>() {
            Failure::Instance(e)
        } else {
            Failure::Run(e)
        }
    })
}

pub(super) fn len32(len: usize) -> u32 {
    // The gateway's input limit is far below 4 GiB. A longer input would fail in `malloc`.
    u32::try_from(len).unwrap_or(u32::MAX)
}

/// Ends the operations of a guest that is stopped early. After its response they are background work, whose effect is
/// still wanted. A nested call also stops when its caller merely finishes.
pub(super) fn give_up(guest: &mut Guest) {
    if !guest.has_responded && guest.kind.recipient() != Recipient::Function {
        guest.operations.give_up();
    }
}

/// Like [`finish`], but a timeout also logs where the guest was.
pub(super) fn finish_in(
    store: &mut Store<Guest>,
    run_result: Result<Option<Vec<u8>>, Failure>,
) -> Outcome {
    let is_late = match &run_result {
        Err(Failure::Timeout | Failure::Long(_)) => true,
        Err(Failure::Run(error)) => error.downcast_ref() == Some(&Stop::Timeout),
        Err(Failure::Instance(_)) | Ok(_) => false,
    };
    if is_late && store.data().may_be_go {
        go_stack::log_position(store);
    }
    finish(store.data_mut(), run_result)
}

pub(super) fn finish(guest: &mut Guest, run_result: Result<Option<Vec<u8>>, Failure>) -> Outcome {
    let ended = Instant::now();
    let duration = ended.saturating_duration_since(guest.started);
    if guest.operations.any_open() {
        let is_late = matches!(run_result, Err(Failure::Timeout | Failure::Long(_)));
        let http = guest.http_request.as_ref();
        if is_late || http.is_some_and(|http| http.gave_up_at().is_some()) {
            give_up(guest);
        }
    }
    guest.operations.close_all();
    guest.abandon_transaction();
    if let Some(http) = &guest.http_request {
        http.end_connection();
    }
    guest.stderr.flush(&mut guest.log);
    let (returned, result) = match run_result {
        Ok(returned) => (returned, Ok(())),
        Err(failure) => (None, classify(failure, guest)),
    };
    let result = result.and_then(|()| {
        let checked = guest.check_event_guard();
        checked.or_else(|stop| classify(Failure::Run(stop), guest))
    });
    let result = match result {
        Err(error) if guest.has_responded => {
            let line = format!("the background work failed after the response: {error}");
            guest.log.push_bytes(LogLevel::Error, line.as_bytes());
            if guest
                .http_request
                .as_ref()
                .is_some_and(|it| it.serves_socket())
            {
                guest.report_failure(error.to_string().as_bytes());
            }
            Ok(())
        }
        result => result,
    };
    let result = match guest.request_body() {
        Some(body) => blame_body(result, body, guest),
        None => result,
    };
    let (output, output_size) = match &mut guest.stdout {
        Stdout::Result(output) => (std::mem::take(&mut output.bytes), output.written),
        Stdout::Log(stream) => {
            stream.flush(&mut guest.log);
            match guest.final_output.take() {
                Some(output) => (output.bytes, output.written),
                None => (returned.unwrap_or_default(), guest.returned),
            }
        }
    };
    let response = guest.http.take().filter(|response| {
        // A typed handler has to return something after it has set its result.
        let has_result = !response.body.is_empty() || response.head.status >= 400;
        let is_blank = output.is_empty() || output == b"null" && has_result;
        is_blank || !guest.prefers_output()
    });
    let (output, output_size, http) = match response {
        Some(response) => {
            let size = response.sent + response.body.len() as u64;
            (response.body, size, Some(response.head))
        }
        None => (output, output_size, None),
    };
    let reported = guest.reported_failure.take().filter(|_| result.is_ok());
    let logged_failure = reported.map(|message| (InvocationStatus::Error, message));
    let queue_time = guest.lane.queue_time(ended);
    Outcome {
        http,
        logged_failure,
        result: result.map(|()| guest.account.hand_over(output)),
        started_at: guest.started_at,
        duration,
        output_size,
        memory_peak: guest.account.take_peak(),
        sql_wait: guest.sql_wait.stop(),
        timing: guest.waits.split(ended, duration, queue_time),
        logs: std::mem::take(&mut guest.log.lines),
        dropped_log_lines: guest.log.dropped,
    }
}

/// Whether the outcome is that of a guest that was never started.
pub(crate) fn lacked_instance(outcome: &Outcome) -> bool {
    matches!(outcome.result, Err(GuestError::Instance(_)))
}
