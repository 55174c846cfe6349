//! Runs a guest outside of any call, to find the end of its start-up and to compare a snapshot with the
//! original.
//!
//! The guest's clock and random bytes follow a script, so that every run is the same. The run has no effects:
//! it ends at the first host function that does not belong to the start-up or to WASI, instead of calling it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use orama_proto::function::{FunctionSpec, FunctionStatus, FunctionVersion, KnownOptions};
use orama_proto::gather::{Lookup, Program};
use orama_proto::invocation::{Lineage, LogLevel, Principal, Trigger};
use orama_proto::invocation_kind::InvocationKind;
use orama_proto::limits::MEMORY_MAX_MB;
use orama_proto::{ContentId, FunctionName, Namespace, RequestId, Timestamp};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use wasm_encoder::ValType;
use wasmtime::{Extern, Instance, Linker, PoolConcurrencyLimitError, Store, Trap, Val};
use xxhash_rust::xxh3::{xxh3_64_with_seed, xxh3_128};

use super::dry_imports::{DryRunState, Reached, imports, intercept_draws};
use super::go_draws::Draw;
use super::image::exposed_global;
use super::origin::StartUp;
use super::resume::Frame;
use crate::runtime::call::Call;
use crate::runtime::failure::Stop;
use crate::runtime::guest::{Guest, Stdout};
use crate::runtime::output::{LineStream, Output};
use crate::runtime::prepared::{Mode, PreparedModule};
use crate::runtime::warm_memory;

/// The maximum number of ticks of the engine's clock during a run.
const TICKS_MAX: u64 = 1000;
/// The attempts to get an instance, and the delay between them. Invocations may have exhausted the pool.
const INSTANCE_ATTEMPTS: usize = 500;
const INSTANCE_RETRY_DELAY: Duration = Duration::from_millis(20);
/// The number of runs in a measurement, which reports the fastest.
const TIMED_RUNS: usize = 5;
/// The input of the guest.
const INPUT: &[u8] = b"{}";

/// What a dry run executes.
#[derive(Clone, Copy)]
pub(super) struct Subject<'a> {
    pub(super) module: &'a PreparedModule,
    pub(super) linker: &'a Linker<Guest>,
    pub(super) program: &'a Program,
    /// The functions before which the run ends.
    pub(super) draws: &'a [Draw],
}

impl<'a> Subject<'a> {
    pub(super) fn new(
        module: &'a PreparedModule,
        linker: &'a Linker<Guest>,
        program: &'a Program,
    ) -> Self {
        Self {
            module,
            linker,
            program,
            draws: &[],
        }
    }
}

/// Where a run ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Until {
    /// At the end of the start-up: the next call could have an effect, or its result differs from call to call.
    StartedUp(StartUp),
    /// At the first host function outside of WASI, or the first that waits.
    LeavesWasi,
}

/// The guest's clock and random numbers during a run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Script {
    /// The next value of the clock in nanoseconds.
    pub(super) clock: u64,
    /// Determines the random bytes.
    pub(super) seed: u64,
    /// The guest's clock reads and random draws so far.
    pub(super) calls: StartUp,
}

impl Script {
    /// The random bytes for the guest's request with this number, counted from 1.
    pub(super) fn random(&self, draw: u32, bytes: &mut [u8]) {
        for (i, part) in (0_u64..).zip(bytes.chunks_mut(8)) {
            let position = [u64::from(draw), i].map(u64::to_le_bytes);
            let drawn = xxh3_64_with_seed(&position.concat(), self.seed);
            part.copy_from_slice(&drawn.to_le_bytes()[..part.len()]);
        }
    }
}

/// The value of a global.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Value {
    I32(i32),
    I64(i64),
    F32(u32),
    F64(u64),
}

impl Value {
    pub(super) fn zero(ty: ValType) -> Option<Self> {
        match ty {
            ValType::I32 => Some(Self::I32(0)),
            ValType::I64 => Some(Self::I64(0)),
            ValType::F32 => Some(Self::F32(0)),
            ValType::F64 => Some(Self::F64(0)),
            _ => None,
        }
    }

    pub(super) fn read(value: &Val) -> Result<Self, String> {
        match value {
            Val::I32(value) => Ok(Self::I32(*value)),
            Val::I64(value) => Ok(Self::I64(*value)),
            Val::F32(bits) => Ok(Self::F32(*bits)),
            Val::F64(bits) => Ok(Self::F64(*bits)),
            _ => Err("it has a non-numeric global".into()),
        }
    }
}

/// The complete state of a guest.
#[derive(PartialEq, Eq)]
pub(super) struct State {
    /// All bytes at the end of a start-up, otherwise their hash.
    pub(super) memory: Vec<u8>,
    /// The mutable globals.
    pub(super) globals: BTreeMap<u32, Value>,
}

/// How a run ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum End {
    /// Before a call of the import with this index.
    Import(u32),
    /// Before a call of the module's own function with this index.
    Function(u32),
    /// The guest returned or exited.
    Done(i32),
    Trap(String),
}

/// The result of a run.
pub(super) struct Run {
    pub(super) end: End,
    pub(super) state: State,
    pub(super) output: Vec<u8>,
    pub(super) script: Script,
    /// Its lookups of secrets in order, all of which found nothing.
    pub(super) missed: Vec<Lookup>,
    /// The call stack, innermost frame first, if the engine tracks it.
    pub(super) frames: Vec<Frame>,
    /// The duration since the instance was created.
    pub(super) took: Duration,
}

/// Runs a guest. This blocks, and the epoch ticker must be running.
pub(super) fn run_dry(subject: Subject<'_>, until: Until, script: Script) -> Result<Run, String> {
    let mut store = store(subject)?;
    let run = run(&mut store, subject, until, script);
    warm_memory::release_pages(&mut store);
    run
}

/// The shortest time of several runs. The first ones are slower, because nothing is cached yet.
pub(super) fn shortest_run(
    subject: Subject<'_>,
    until: Until,
    script: Script,
) -> Result<Duration, String> {
    let mut shortest = Duration::MAX;
    // These runs keep their memory resident for the next run, like frequent invocations.
    for _ in 1..TIMED_RUNS {
        let run = run(&mut store(subject)?, subject, until, script)?;
        shortest = shortest.min(run.took);
    }
    Ok(shortest.min(run_dry(subject, until, script)?.took))
}

fn store(subject: Subject<'_>) -> Result<Store<Guest>, String> {
    let Subject {
        module, program, ..
    } = subject;
    let stdout = match module.mode {
        Mode::Command { .. } => Stdout::Result(Output::default()),
        _ => Stdout::Log(LineStream::new(LogLevel::Info)),
    };
    let mut call = anonymous_call(&program.function)?;
    let spec = &mut Arc::make_mut(&mut call.function).spec;
    spec.env_vars = program.env.clone();
    let options = KnownOptions {
        args: program.args.clone(),
        ..KnownOptions::default()
    };
    spec.options = options.into();
    let mut guest = module.guest(call, stdout);
    guest.becomes_snapshot = true;
    let mut store = Store::new(module.pre.module().engine(), guest);
    store.limiter(|guest| &mut guest.account);
    Ok(store)
}

fn run(
    store: &mut Store<Guest>,
    subject: Subject<'_>,
    until: Until,
    script: Script,
) -> Result<Run, String> {
    let shared = Arc::new(Mutex::new(DryRunState {
        script,
        missed: Vec::new(),
        frames: Ok(Vec::new()),
    }));
    let module = subject.module;
    let imports = imports(subject, store, until, &shared)?;

    let describe = |e: wasmtime::Error| format!("{e:#}");
    let (instance, started) = instance(store, module, &imports).map_err(describe)?;
    let memory = match instance.get_module_export(&mut *store, &module.memory) {
        Some(Extern::Memory(memory)) => memory,
        _ => return Err("it has no memory".into()),
    };
    store.data_mut().memory = Some(memory);
    intercept_draws(subject, &instance, store).map_err(describe)?;
    let result = enter(module, &instance, store, until);
    let took = started.elapsed();
    let end = match result {
        Ok(()) => End::Done(0),
        Err(error) => match (error.downcast_ref(), error.downcast_ref()) {
            (Some(Reached(end)), _) => end.clone(),
            (_, Some(Stop::Exit(code))) => End::Done(*code),
            _ if matches!(error.downcast_ref(), Some(Trap::Interrupt)) => {
                return Err("it computes for more than a second before it calls the host".into());
            }
            _ => End::Trap(describe(error)),
        },
    };
    let mut globals = BTreeMap::new();
    for export in module.pre.module().exports() {
        let Some(index) = exposed_global(export.name()) else {
            continue;
        };
        if let Some(global) = instance.get_global(&mut *store, export.name()) {
            globals.insert(index, Value::read(&global.get(&mut *store))?);
        }
    }
    let output = match &mut store.data_mut().stdout {
        Stdout::Result(output) => std::mem::take(&mut output.bytes),
        Stdout::Log(_) => Vec::new(),
    };
    let shared = &mut *shared.lock();
    let memory = memory.data(&*store);
    Ok(Run {
        frames: std::mem::replace(&mut shared.frames, Ok(Vec::new()))?,
        script: shared.script,
        missed: std::mem::take(&mut shared.missed),
        end,
        state: State {
            memory: match until {
                Until::StartedUp(_) => memory.to_vec(),
                // A hash is enough for comparing, and avoids copying up to hundreds of megabytes.
                Until::LeavesWasi => xxh3_128(memory).to_le_bytes().to_vec(),
            },
            globals,
        },
        output,
        took,
    })
}

#[allow(
    clippy::disallowed_methods,
    reason = "snapshots are made on threads that may block"
)]
fn instance(
    store: &mut Store<Guest>,
    module: &PreparedModule,
    imports: &[Extern],
) -> Result<(Instance, Instant), wasmtime::Error> {
    let mut tries = 0;
    loop {
        store.set_epoch_deadline(TICKS_MAX);
        let started = Instant::now();
        match Instance::new(&mut *store, module.pre.module(), imports) {
            Err(error) if error.is::<PoolConcurrencyLimitError>() && tries < INSTANCE_ATTEMPTS => {
                tries += 1;
                std::thread::sleep(INSTANCE_RETRY_DELAY);
            }
            result => return result.map(|instance| (instance, started)),
        }
    }
}

/// Calls the guest like an invocation does.
fn enter(
    module: &PreparedModule,
    instance: &Instance,
    store: &mut Store<Guest>,
    until: Until,
) -> Result<(), wasmtime::Error> {
    let function = |store: &mut Store<Guest>, export| {
        let found = instance
            .get_module_export(store, export)
            .and_then(Extern::into_func);
        found.ok_or_else(|| wasmtime::Error::msg("an export has vanished"))
    };
    match &module.mode {
        Mode::Command { start } => {
            let start = function(store, start)?.typed::<(), ()>(&*store)?;
            start.call(store, ())
        }
        Mode::Reactor {
            initialize, handle, ..
        } => {
            let initialize = function(store, initialize)?.typed::<(), ()>(&*store)?;
            initialize.call(&mut *store, ())?;
            if until == Until::LeavesWasi {
                let handle = function(store, handle)?.typed::<(u32, u32), u64>(&*store)?;
                handle.call(store, (0, 0))?;
            }
            Ok(())
        }
        Mode::Sockets => Err(wasmtime::Error::msg("it only serves WebSockets")),
    }
}

/// A call without a caller. The run ends before anything needs one.
pub(crate) fn anonymous_call(name: &FunctionName) -> Result<Call, String> {
    let spec = FunctionSpec {
        memory_limit_mb: MEMORY_MAX_MB,
        ..FunctionSpec::default()
    };
    Ok(Call {
        request_id: RequestId::from(""),
        function: Arc::new(FunctionVersion {
            function_id: String::new(),
            namespace: Namespace::parse("nobody").map_err(|e| e.to_string())?,
            name: name.clone(),
            version: 0,
            wasm_cid: ContentId::of(&[]),
            wasm_bytes: 0,
            spec,
            status: FunctionStatus::Active,
            created_at: Timestamp(0),
            updated_at: Timestamp(0),
            created_by: String::new(),
            rolled_back_from: None,
        }),
        principal: Arc::new(Principal::Anonymous),
        kind: InvocationKind::Request,
        trigger: Trigger::Http,
        lineage: Lineage::ROOT,
        http_request: None,
        client: None,
        input: INPUT.into(),
        memory: None,
        slow_lane: Arc::default(),
        event_guard: Default::default(),
        activity: None,
        long_requests: None,
        connections: None,
    })
}
