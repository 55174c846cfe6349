//! Guests: validation, compilation, instances, limits. See OVERVIEW.md.

mod bursts;
mod cache;
mod call;
pub(crate) mod call_deadline;
mod compiled_functions;
mod compiler;
mod compiler_cpus;
mod compiler_process;
mod engine;
mod error;
mod event_guard;
mod exchange;
mod extensible;
mod failure;
pub(crate) mod frames;
pub(crate) mod gate;
mod go_stack;
pub(crate) mod guest;
mod headroom;
pub(crate) mod import;
mod limiter;
pub(crate) mod memory;
mod metrics;
mod modules;
pub(crate) mod operations;
mod output;
mod prepared;
mod recent_slices;
mod request_body;
mod resident;
mod reuse;
mod run;
mod script;
mod session;
pub(crate) mod slices;
mod snapshot;
mod snapshot_requests;
mod socket_pair;
mod start_check;
mod starts;
#[cfg(test)]
pub(crate) mod tests;
mod ticker;
mod time_limit;
pub(crate) mod transaction;
mod validate;
mod waiting;
pub(crate) mod waits;
mod warm_memory;
pub(crate) mod wasi;

use std::collections::HashSet;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use orama_cluster::{Cluster, MetaStore};
use orama_proto::ContentId;
use orama_proto::invocation_kind::Timeout;
use orama_proto::limits::MIB;
use orama_proto::topology::Release;
use parking_lot::Mutex;
use tokio::sync::mpsc;

pub use call::{BoxFuture, Call, GuestError, Outcome, PartialOutcome};
pub(crate) use exchange::AcceptedSocket;
pub use exchange::{HttpExchange, ResponsePart, StreamEnd};
pub(crate) use limiter::GUEST_BYTES;

pub use compiler::Compiler;
pub use compiler_process::{COMPILE_ARGUMENT, compile_stdin};
pub use engine::Tuning;
pub use error::{ModuleError, RuntimeError};
pub use event_guard::EventGuard;
pub(crate) use failure::Stop;
pub use import::ImportTable;
pub use modules::ModuleLimits;
pub(crate) use modules::{Compile, REJECTED, compilers_for};
pub use prepared::PreparedModule;
pub use request_body::{BodyError, RequestBody};
pub(crate) use resident::Resident;
pub(crate) use reuse::next_invocation;
pub(crate) use script::STACK_FAMILY;
pub use session::{ClientEvent, Session};
pub use slices::{Activity, SlowLane};
pub use socket_pair::{
    CloseFrame, SendError, SocketEnd, SocketMessage, SocketReceiver, SocketSender, socket_pair,
};
pub use time_limit::{LongRequestLimit, LongRequests};
pub(crate) use waiting::PACKED_MIN_BYTES;
pub use waiting::{ConnectionLimit, Connections};

use crate::budget::MemoryBudget;
use cache::Cache;
use metrics::Metrics;
use modules::{CountGuard, Modules};
use reuse::IdlePool;
pub use starts::{SnapshotRequest, Start, wants_snapshot};
use ticker::Ticker;
use warm_memory::WarmMemory;
pub(crate) use warm_memory::keep_heaps_trimmed;

#[derive(Clone)]
pub struct RuntimeOptions {
    /// The directory for compiled modules.
    pub compiled_dir: PathBuf,
    pub compiler: Compiler,
    /// The cluster whose members supply compiled code. Without it, the runtime runs only what it has compiled itself.
    pub shares_code_with: Option<Cluster>,
    pub max_instances: u32,
    /// The memory that finished instances may keep resident for the next ones, in bytes.
    pub warm_memory: usize,
    pub module_limits: ModuleLimits,
    /// The node's memory budget, which compilers also draw from.
    pub memory: Arc<MemoryBudget>,
}

/// The engine with its compiled modules. Cheap to clone.
#[derive(Clone)]
pub struct Runtime {
    inner: Arc<Inner>,
}

struct Inner {
    ticker: Ticker,
    modules: Arc<Modules>,
    metrics: Arc<Metrics>,
    warm_memory: WarmMemory,
    max_instances: usize,
    idle: Arc<IdlePool>,
    snapshot_sender: mpsc::Sender<SnapshotRequest>,
    /// The receiver of snapshot requests, until the task that serves them takes it.
    snapshot_receiver: Mutex<Option<mpsc::Receiver<SnapshotRequest>>>,
}

/// Memory to reserve for a call whose module is not loaded yet. It is enough for most.
pub(crate) const UNKNOWN_PEAK: usize = 4 * MIB;

/// The maximum number of queued snapshot requests.
const SNAPSHOT_REQUESTS_MAX: usize = 64;

impl Runtime {
    /// Creates the engine and starts its clock. Guests may import `host_functions` besides WASI.
    ///
    /// # Errors
    /// [`RuntimeError`] when the pool's address space cannot be reserved, the
    /// cache directory cannot be used or the metrics exist already.
    pub fn new(
        options: RuntimeOptions,
        host_functions: ImportTable,
        registry: &prometheus::Registry,
    ) -> Result<Self, RuntimeError> {
        let to_error = |e: wasmtime::Error| RuntimeError(format!("{e:#}"));
        let engine = engine::engine(
            options.max_instances.max(1),
            options.warm_memory,
            options.compiler.tuning(),
        )
        .map_err(to_error)?;
        let metrics = Metrics::register_all(registry, &engine, options.warm_memory);
        let metrics = Arc::new(metrics.map_err(|e| RuntimeError(e.to_string()))?);
        // Winch does not support every CPU. Cranelift then compiles all modules.
        let is_for_development = options.compiler.tuning() == Tuning::FastCompilation;
        let winch = is_for_development.then(engine::winch).and_then(|created| {
            created
                .inspect_err(|error| tracing::info!(%error, "Winch is not available"))
                .ok()
        });
        let engines = Vec::from_iter([engine.clone()].into_iter().chain(winch.clone()));
        let ticker = Ticker::start(&engines).map_err(|e| RuntimeError(e.to_string()))?;
        let dir = &options.compiled_dir;
        let cache = Cache::open(
            dir,
            engines,
            options.compiler.tuning(),
            options.shares_code_with.is_some(),
        )
        .map_err(|e| RuntimeError(format!("{}: {e}", dir.display())))?;
        let warm_memory = WarmMemory::new(&engine, options.max_instances, options.warm_memory);
        let idle = IdlePool::new(&engine, options.max_instances, &options.memory, registry)
            .map_err(|e| RuntimeError(e.to_string()))?;
        let modules = Modules::new(
            (engine, winch),
            options.compiler,
            cache,
            host_functions,
            options.module_limits,
            Arc::clone(&options.memory),
            metrics.clone(),
        )?;
        let modules = Arc::new(modules);
        if let Some(cluster) = &options.shares_code_with {
            modules.share_with(cluster);
        }
        let (snapshot_sender, snapshot_receiver) = mpsc::channel(SNAPSHOT_REQUESTS_MAX);
        Ok(Self {
            inner: Arc::new(Inner {
                ticker,
                modules,
                metrics,
                warm_memory,
                max_instances: options.max_instances as usize,
                idle,
                snapshot_sender,
                snapshot_receiver: Mutex::new(Some(snapshot_receiver)),
            }),
        })
    }

    /// Returns the task that discards idle instances when they expire, or when their version or a secret changes.
    pub(crate) fn sweep_idle(&self, meta: MetaStore) -> impl Future<Output = ()> + use<> {
        Arc::clone(&self.inner.idle).follow(meta)
    }

    /// Validates and compiles an uploaded module, and stores the result on disk, unless the same bytes were
    /// compiled before. `cid` must be the content id of `wasm`.
    pub async fn prepare(
        &self,
        cid: ContentId,
        wasm: Bytes,
    ) -> Result<Arc<PreparedModule>, ModuleError> {
        if let Some(module) = self.loaded(&cid) {
            return Ok(module);
        }
        let _priority = self.prioritize(cid);
        let wasm = || std::future::ready(Ok(wasm.clone()));
        self.prepare_from(cid, wasm, Compile::IfNeeded).await
    }

    /// Checks an uploaded module without compiling it.
    pub(crate) async fn validate(&self, wasm: Bytes) -> Result<(), ModuleError> {
        self.inner.modules.validate(wasm).await
    }

    /// Like [`Self::prepare`], for a module whose bytes `wasm` reads when they are needed.
    pub(crate) async fn prepare_from<F, E>(
        &self,
        cid: ContentId,
        wasm: impl Fn() -> F,
        compile: Compile,
    ) -> Result<Arc<PreparedModule>, E>
    where
        F: Future<Output = Result<Bytes, E>>,
        E: From<ModuleError>,
    {
        let now = self.inner.ticker.now();
        self.inner.modules.prepare(cid, wasm, compile, now).await
    }

    /// Compiles this module before prefetched ones and snapshots, while the guard exists.
    pub(crate) fn prioritize(&self, cid: ContentId) -> CountGuard<'_> {
        self.inner.modules.compiler_queue.prioritize(cid)
    }

    pub(crate) fn callers_without_module(&self) -> usize {
        self.inner.modules.compiler_queue.callers()
    }

    /// A module that is already in memory. Every invocation tries this first.
    pub fn loaded(&self, cid: &ContentId) -> Option<Arc<PreparedModule>> {
        self.inner.modules.loaded(cid, self.inner.ticker.now())
    }

    /// How many of `cids` it takes until the loaded ones among them exceed half of a limit, if they do.
    pub(crate) fn modules_filling_half(
        &self,
        cids: impl Iterator<Item = ContentId>,
    ) -> Option<usize> {
        self.inner.modules.loaded.filling_half(cids)
    }

    /// The first release whose nodes can run a module. A script's state has the imports of its engine.
    pub(crate) fn release_needed(&self, module: &PreparedModule) -> Release {
        if module.wants_secrets {
            return Release::V0_4;
        }
        let imports = &self.inner.modules.imports;
        imports.release_needed(module.pre.module())
    }

    /// The memory to reserve for a call of this module: as much as recent calls took.
    pub fn memory_needed(&self, cid: &ContentId) -> usize {
        let recent = self.inner.modules.recent_peak(cid);
        recent.unwrap_or(UNKNOWN_PEAK)
    }

    /// Whether a module is in memory or compiled on disk, so that it can run within milliseconds.
    pub fn is_compiled(&self, cid: &ContentId) -> bool {
        self.inner.modules.is_compiled(cid)
    }

    /// Loads a compiled module from disk or from a member; `None` when there is none for this engine.
    pub async fn load(&self, cid: ContentId) -> Result<Option<Arc<PreparedModule>>, ModuleError> {
        if let Some(module) = self.loaded(&cid) {
            return Ok(Some(module));
        }
        let now = self.inner.ticker.now();
        self.inner.modules.load(cid, now).await
    }

    /// Runs a guest in the calling thread, in a fresh instance unless the function has `reuse: true`. Needs a tokio
    /// runtime with timers.
    pub async fn run(&self, module: &Arc<PreparedModule>, call: Call) -> Outcome {
        self.run_cancellable(module, call, &PartialOutcome::default())
            .await
    }

    /// Like [`Self::run`], for a future that may be dropped. The guest's outcome until then is in `partial`.
    pub async fn run_cancellable(
        &self,
        module: &Arc<PreparedModule>,
        call: Call,
        partial: &PartialOutcome,
    ) -> Outcome {
        let _running = self.inner.ticker.enter();
        let _gauge = GaugeGuard::new(&self.inner.metrics.running);
        let snapshot = self.snapshot_for(module, &call.function);
        if let Some(memory) = &call.memory {
            memory.record_peak_in(&module.recent);
        }
        let start = snapshot.as_ref().unwrap_or(module);
        // Workflows never reuse instances: a suspended run leaves pending promises, and global state would leak between
        // runs.
        let is_reusable = module.is_reusable && call.kind.timeout() != Timeout::Step;
        let outcome = if call.function.spec.options.reuse && is_reusable {
            reuse::run(&self.inner.idle, module, start, call, partial).await
        } else {
            self.inner.idle.make_room();
            let warm_memory = self.inner.warm_memory.for_call(&module.last_call);
            let _counted = warm_memory.map(|_| bursts::count(start, self.inner.max_instances));
            run::run(start, call, partial, warm_memory).await
        };
        if run::lacked_instance(&outcome) {
            self.inner.metrics.rejected.inc();
        }
        outcome
    }

    /// Creates an instance for one WebSocket client and calls `ws_open`. The session is `None` if the guest rejects the
    /// client or fails.
    pub async fn open_session(
        &self,
        module: &PreparedModule,
        call: Call,
    ) -> (Option<Session>, Outcome) {
        let _running = self.inner.ticker.enter();
        let _gauge = GaugeGuard::new(&self.inner.metrics.running);
        if let Some(memory) = &call.memory {
            memory.record_peak_in(&module.recent);
        }
        self.inner.idle.make_room();
        let (session, outcome) = Session::open(module, call).await;
        if run::lacked_instance(&outcome) {
            self.inner.metrics.rejected.inc();
        }
        (session, outcome)
    }

    /// Delivers a client event to a session. Returns the guest's return code and outcome.
    pub async fn send_to_session(
        &self,
        session: &mut Session,
        event: ClientEvent,
        call: Call,
    ) -> (i32, Outcome) {
        let _running = self.inner.ticker.enter();
        let _gauge = GaugeGuard::new(&self.inner.metrics.running);
        session.deliver(event, call).await
    }

    /// Deletes compiled files of modules not in `keep`, and of scripts that are idle or not in memory. Returns how many.
    pub async fn sweep(&self, keep: HashSet<ContentId>) -> u64 {
        let now = self.inner.ticker.now();
        self.inner.modules.sweep(keep, now).await
    }

    /// Deletes compiled files of modules not in `keep`, and no others. Returns how many.
    pub(crate) async fn erase(&self, keep: HashSet<ContentId>) -> Result<u64, ModuleError> {
        self.inner.modules.erase(keep).await
    }
}

/// Raises a gauge while it exists, also when its future is dropped.
struct GaugeGuard<'a>(&'a prometheus::IntGauge);

impl<'a> GaugeGuard<'a> {
    fn new(gauge: &'a prometheus::IntGauge) -> Self {
        gauge.inc();
        Self(gauge)
    }
}

impl Drop for GaugeGuard<'_> {
    fn drop(&mut self) {
        self.0.dec();
    }
}
