//! The host functions of a dry run, which follow its script or end it.

use std::sync::Arc;

use orama_proto::function::FIND_VARIABLE;
use orama_proto::gather::Lookup;
use parking_lot::Mutex;
use wasmtime::{Caller, Extern, ExternType, Func, Instance, Ref, Store};

use super::dry_run::{End, Script, Subject, Until, Value};
use super::image::TABLE;
use super::resume::Frame;
use crate::runtime::guest::Guest;
use crate::runtime::import::WASI;
use crate::runtime::memory::{Slice, split};
use crate::runtime::wasi::{self, Variable};

/// The script's clock advances by this much each time it is read.
const CLOCK_STEP_NANOS: u64 = 1000;
const REALTIME: u32 = 0;
/// The most names that a start-up may look up in vain. Every invocation checks that they are still not set.
const MISSED_MAX: usize = 256;
/// The WASI functions that every program calls during its start-up, always with the same result. The clock and
/// random numbers are not listed, because only some of those calls belong to the start-up.
const START_UP: [&str; 8] = [
    "args_get",
    "args_sizes_get",
    "environ_get",
    "fd_fdstat_get",
    "fd_fdstat_set_flags",
    "fd_prestat_get",
    "fd_prestat_dir_name",
    "sched_yield",
];

#[derive(Debug, thiserror::Error)]
#[error("reached the end of the run")]
pub(super) struct Reached(pub(super) End);

/// The state that the host functions of a run share.
pub(super) struct DryRunState {
    pub(super) script: Script,
    pub(super) missed: Vec<Lookup>,
    pub(super) frames: Result<Vec<Frame>, String>,
}

impl DryRunState {
    /// Records a lookup that finds nothing. Returns false if the run ends at it instead.
    fn misses(&mut self, lookup: Lookup, ends_at: &Option<Lookup>) -> bool {
        if self.missed.contains(&lookup) {
            return true;
        }
        let continues = ends_at.as_ref() != Some(&lookup) && self.missed.len() < MISSED_MAX;
        self.missed.extend(continues.then_some(lookup));
        continues
    }
}

/// Ends a run at the call of an import.
fn reached(
    caller: &mut Caller<'_, Guest>,
    shared: &Mutex<DryRunState>,
    import: u32,
) -> wasmtime::Error {
    shared.lock().frames = frames(caller);
    Reached(End::Import(import)).into()
}

fn frames(caller: &mut Caller<'_, Guest>) -> Result<Vec<Frame>, String> {
    let describe = |e: wasmtime::Error| format!("{e:#}");
    let mut stack = Vec::new();
    let mut next = caller.debug_exit_frames().next();
    while let Some(frame) = next {
        let position = frame
            .wasm_function_index_and_pc(&mut *caller)
            .map_err(describe)?;
        let (function, offset) = position.ok_or("a function is not the module's")?;
        let mut locals = Vec::new();
        let mut operands = Vec::new();
        for index in 0..frame.num_locals(&mut *caller).map_err(describe)? {
            let local = frame.local(&mut *caller, index).map_err(describe)?;
            locals.push(Value::read(&local)?);
        }
        for index in 0..frame.num_stacks(&mut *caller).map_err(describe)? {
            let operand = frame.stack(&mut *caller, index).map_err(describe)?;
            operands.push(Value::read(&operand)?);
        }
        stack.push(Frame {
            function: function.as_u32(),
            offset: offset.raw(),
            locals,
            operands,
        });
        next = frame.parent(&mut *caller).map_err(describe)?;
    }
    Ok(stack)
}

/// The imports of a module in order.
pub(super) fn imports(
    subject: Subject<'_>,
    store: &mut Store<Guest>,
    until: Until,
    shared: &Arc<Mutex<DryRunState>>,
) -> Result<Vec<Extern>, String> {
    let mut imports = Vec::new();
    for (index, import) in (0..).zip(subject.module.pre.module().imports()) {
        let ExternType::Func(ty) = import.ty() else {
            return Err("it has an import that is not a function".into());
        };
        let shared = shared.clone();
        let ends_at = subject.program.ends_at.clone();
        let function = match (import.module() == WASI, import.name()) {
            (true, "clock_time_get") => Func::wrap(
                &mut *store,
                move |mut caller: Caller<'_, Guest>, id: u32, _precision: u64, out_ptr: u32| {
                    let calls = shared.lock().script.calls.clock_reads;
                    let ends_start_up = matches!(until, Until::StartedUp(start_up) if calls >= start_up.clock_reads);
                    if id == REALTIME && ends_start_up {
                        return Err(reached(&mut caller, &shared, index));
                    }
                    let script = &mut shared.lock().script;
                    script.calls.clock_reads += u32::from(id == REALTIME);
                    script.clock += CLOCK_STEP_NANOS;
                    let (mut memory, _) = split(&mut caller);
                    let written = memory.put_u64(out_ptr, script.clock);
                    written.map(|()| 0).map_err(|_| out_of_bounds())
                },
            ),
            (true, "random_get") => Func::wrap(
                &mut *store,
                move |mut caller: Caller<'_, Guest>, out_ptr: u32, len: u32| {
                    let calls = shared.lock().script.calls.draws;
                    if matches!(until, Until::StartedUp(start_up) if calls >= start_up.draws) {
                        return Err(reached(&mut caller, &shared, index));
                    }
                    let script = &mut shared.lock().script;
                    script.calls.draws += 1;
                    let (mut memory, _) = split(&mut caller);
                    let bytes = memory
                        .slice_mut(out_ptr, len)
                        .map_err(|_| out_of_bounds())?;
                    script.random(script.calls.draws, bytes);
                    Ok(0_u32)
                },
            ),
            (true, "environ_sizes_get") => Func::wrap(
                &mut *store,
                move |mut caller: Caller<'_, Guest>, count: u32, size: u32| {
                    if caller.data().wants_secrets
                        && !shared.lock().misses(Lookup::AllSecrets, &ends_at)
                    {
                        return Err(reached(&mut caller, &shared, index));
                    }
                    wasi::environ_sizes(&mut caller, count, size)
                },
            ),
            (false, FIND_VARIABLE) => Func::wrap(
                &mut *store,
                move |mut caller: Caller<'_, Guest>,
                      ptr: u32,
                      len: u32,
                      out_ptr: u32,
                      out_len: u32| {
                    let buffer = Slice {
                        ptr: out_ptr,
                        len: out_len,
                    };
                    match wasi::variable(&mut caller, Slice { ptr, len })? {
                        Variable::Value(value) => {
                            wasi::put_value(&mut caller, buffer, value.as_bytes())
                        }
                        Variable::Secret(lookup) => {
                            let is_missed = shared.lock().misses(lookup, &ends_at);
                            is_missed
                                .then_some(0)
                                .ok_or_else(|| reached(&mut caller, &shared, index))
                        }
                        Variable::Unset => Ok(0),
                    }
                },
            ),
            // The linker's version can wait for a streamed body, which a synchronous run does not allow.
            (true, name @ "fd_read") if until.may_call(name) => {
                Func::wrap(&mut *store, wasi::read_without_waiting)
            }
            (true, name) if START_UP.contains(&name) || until.may_call(name) => {
                match subject.linker.get(&mut *store, WASI, name) {
                    Ok(Extern::Func(function)) => function,
                    _ => return Err(format!("there is no {name}")),
                }
            }
            _ => Func::new(&mut *store, ty, move |mut caller, _, _| {
                Err(reached(&mut caller, &shared, index))
            }),
        };
        imports.push(function.into());
    }
    Ok(imports)
}

impl Until {
    /// Whether the run may call a WASI function. Functions that wait are rejected, since they would block the
    /// thread.
    fn may_call(self, name: &str) -> bool {
        self == Self::LeavesWasi && name != "poll_oneoff"
    }
}

fn out_of_bounds() -> wasmtime::Error {
    wasmtime::Error::msg("a pointer outside of the memory")
}

/// Makes the run end before a Go program's first number from `math/rand`.
pub(super) fn intercept_draws(
    subject: Subject<'_>,
    instance: &Instance,
    store: &mut Store<Guest>,
) -> wasmtime::Result<()> {
    for draw in subject.draws {
        let table = instance.get_table(&mut *store, TABLE);
        let table = table.ok_or_else(|| wasmtime::Error::msg("it has no table"))?;
        let function = draw.function;
        let stop = Func::wrap(&mut *store, move |_: u32| -> wasmtime::Result<u32> {
            Err(Reached(End::Function(function)).into())
        });
        table.set(&mut *store, draw.slot.into(), Ref::Func(Some(stop)))?;
    }
    Ok(())
}
