//! Starts guests from the point where the start-up of their language runtime has ended. See OVERVIEW.md.

mod dry_imports;
mod dry_run;
mod go;
mod go_draws;
mod image;
mod origin;
mod random;
mod resume;

use std::time::Duration;

use orama_proto::gather::{Lookup, Program};
use serde::{Deserialize, Serialize};
use wasmtime::{Linker, Module};

use super::cache::{CodeMetadata, Compiled};
use super::engine;
use super::guest::{Guest, MONOTONIC_START_NANOS};
use super::headroom::Headroom;
use super::import::{ImportTable, Imports};
use super::prepared::{Mode, PreparedModule};
use super::ticker::Ticker;
pub(crate) use dry_run::anonymous_call;
use dry_run::{End, Run, Script, Subject, Until, run_dry, shortest_run};
pub(crate) use image::expose_globals;
use image::{Additions, Functions};
use origin::Origin;
pub(crate) use origin::{StartUp, is_standard_go};
use random::RandomState;
pub(crate) use resume::Frame;

const SURELY_WORTHWHILE_START_UP: Duration = Duration::from_millis(20);

/// The minimum start-up time that justifies a snapshot, which has more memory to reset.
fn worthwhile_start_up(origin: Origin) -> Duration {
    // In a debug build, even an empty guest takes about 100 µs. Go's runtime needs no more on a fast CPU.
    if cfg!(debug_assertions) && !matches!(origin, Origin::StandardGo) {
        Duration::from_micros(100)
    } else {
        Duration::from_micros(20)
    }
}

/// The initial clock and random state of a dry run.
fn script(seed: u64) -> Script {
    Script {
        clock: MONOTONIC_START_NANOS,
        seed,
        calls: StartUp::PLAIN,
    }
}

/// The data that instances of a snapshot need besides their module.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ResumeState {
    /// The guest's clock and random numbers up to the snapshot.
    script: Script,
    /// The random numbers that must differ between instances.
    pub(crate) random: RandomState,
    /// The secrets that the start-up looked up, in order. The snapshot is valid only while none of them is set.
    pub(crate) missed: Vec<Lookup>,
}

impl ResumeState {
    /// The value of the guest's monotonic clock in nanoseconds, from which it continues.
    pub(crate) fn clock(&self) -> u64 {
        self.script.clock
    }
}

/// A snapshot that is not compiled yet.
pub(crate) struct Snapshot {
    pub(crate) wasm: Vec<u8>,
    pub(crate) metadata: CodeMetadata,
}

/// Takes a snapshot of a guest at the end of its start-up. `original` was compiled from `wasm`. This blocks, and the
/// epoch ticker must be running. `suspend` calls [`suspend`], possibly in another process.
pub(crate) fn take(
    original: &PreparedModule,
    wasm: &[u8],
    linker: &Linker<Guest>,
    program: &Program,
    suspend: impl Fn(StartUp, u64) -> Result<Vec<Frame>, String>,
) -> Result<Snapshot, String> {
    let origin = Origin::detect(wasm);
    // Random numbers of the start-up stay in the snapshot, so each snapshot gets a random seed. Test nodes
    // that share machine code need equal snapshots.
    let seed = match super::compiler::test_wrapper() {
        Some(_) => 1,
        None => getrandom::u64().map_err(|e| e.to_string())?,
    };
    let mut subject = Subject::new(original, linker, program);
    let mut draws = Vec::new();
    if origin == Origin::StandardGo {
        let before_any_draw = run_dry(subject, Until::StartedUp(StartUp::PLAIN), script(seed))?;
        draws = go_draws::find(wasm, &before_any_draw.state.memory)?;
    }
    subject.draws = &draws;
    let mut reason = String::new();
    for start_up in origin.start_ups() {
        let until = Until::StartedUp(*start_up);
        let start = |seed| run_dry(subject, until, script(seed));
        let first = start(seed)?;
        let other = start(!seed)?;
        let mut took = first.took.min(other.took);
        if took < SURELY_WORTHWHILE_START_UP {
            // Measure again, because page faults and load may have slowed the first two runs.
            took = shortest_run(subject, until, script(1))?;
        }
        if took < worthwhile_start_up(origin) {
            if reason.is_empty() {
                reason = format!("its start-up takes {} µs only", took.as_micros());
            }
            break;
        }
        let random = match first.script.calls.draws {
            0 => Ok(RandomState::default()),
            _ => RandomState::find(origin, wasm, &first, &other),
        };
        let additions = match (&original.mode, &first.end) {
            (Mode::Command { .. }, end) if origin == Origin::StandardGo => {
                go::resumption(wasm, end)
            }
            (Mode::Command { .. }, End::Import(_)) => {
                suspend(*start_up, seed).and_then(|frames| resume::copies(wasm, &frames))
            }
            (Mode::Reactor { .. }, End::Function(_)) => {
                Err("it draws random numbers while it initialises".into())
            }
            (Mode::Reactor { .. }, End::Done(0)) => Ok(Additions::entry(
                "_initialize",
                &Functions::read(wasm)?,
                &[],
            )),
            (Mode::Reactor { .. }, End::Import(_)) => {
                Err("it calls a host function while it initialises".into())
            }
            (_, end) => Err(format!("the end of its start-up was not found ({end:?})")),
        };
        match random.and_then(|random| Ok((random, additions?))) {
            Ok((random, additions)) => return snapshot(original, wasm, &first, random, &additions),
            Err(why) => reason = why,
        }
    }
    Err(reason)
}

fn snapshot(
    original: &PreparedModule,
    wasm: &[u8],
    run: &Run,
    random: RandomState,
    additions: &Additions,
) -> Result<Snapshot, String> {
    let has_grown = run.state.memory.len() > original.initial_memory_bytes();
    Ok(Snapshot {
        wasm: image::freeze(wasm, &run.state, additions)?,
        metadata: CodeMetadata {
            resumed: Some(Box::new(ResumeState {
                script: run.script,
                random,
                missed: run.missed.clone(),
            })),
            // If the memory has grown, the guest has used the headroom, so it counts against the limit.
            headroom: if has_grown && !original.headroom.unused {
                Headroom::default()
            } else {
                original.headroom
            },
        },
    })
}

/// Runs a program to the end of its start-up and returns its call stack, innermost frame first. This recompiles the
/// module with an engine that tracks frames, so it runs in a child process.
pub(crate) fn suspend(
    wasm: &[u8],
    program: &Program,
    start_up: StartUp,
    seed: u64,
) -> Result<Vec<Frame>, String> {
    let describe = |e: wasmtime::Error| format!("{e:#}");
    let engine = engine::observing().map_err(describe)?;
    let module = Module::new(&engine, wasm).map_err(describe)?;
    let mut linker = Linker::new(&engine);
    let imports = Imports::new(ImportTable::default());
    imports.link(&mut linker).map_err(describe)?;
    // Stub the host functions, which a dry run never calls.
    linker
        .define_unknown_imports_as_traps(&module)
        .map_err(describe)?;
    let metadata = CodeMetadata::default();
    let module = PreparedModule::link(&linker, &Compiled { module, metadata })?;
    let ticker = Ticker::start(&[engine]).map_err(|e| e.to_string())?;
    let _running = ticker.enter();
    let until = Until::StartedUp(start_up);
    Ok(run_dry(Subject::new(&module, &linker, program), until, script(seed))?.frames)
}

/// Measures how long it takes until a guest's own work begins.
pub(crate) fn start_time(
    module: &PreparedModule,
    linker: &Linker<Guest>,
    program: &Program,
) -> Result<Duration, String> {
    let until = Until::StartedUp(StartUp::PLAIN);
    shortest_run(Subject::new(module, linker, program), until, script(1))
}

/// Runs the guest from its beginning and from its snapshot, and compares the two results completely.
pub(crate) fn compare(
    original: &PreparedModule,
    snapshot: &PreparedModule,
    linker: &Linker<Guest>,
    program: &Program,
) -> Result<(), String> {
    let Some(resumed) = &snapshot.resumed else {
        return Err("it is not a snapshot".into());
    };
    let run = |module, script| {
        run_dry(
            Subject::new(module, linker, program),
            Until::LeavesWasi,
            script,
        )
    };
    let from_start: Run = run(original, script(resumed.script.seed))?;
    let from_snapshot: Run = run(snapshot, resumed.script)?;
    let checks = [
        ("end", from_start.end == from_snapshot.end),
        ("output", from_start.output == from_snapshot.output),
        ("clock", from_start.script == from_snapshot.script),
        ("memory", from_start.state == from_snapshot.state),
    ];
    match checks.iter().find(|(_, is_equal)| !is_equal) {
        None => Ok(()),
        Some((aspect, _)) => Err(format!(
            "it behaves differently when resumed from the snapshot: its {aspect} differs"
        )),
    }
}
