//! The modules in memory, and loading them: from disk, from a member, or by compiling.
//!
//! Requests for the same module at the same time wait for one task, which finishes even when all of them are
//! cancelled.

mod compiler_queue;
mod development;
mod limits;
mod loaded;
mod member_compiler;
mod scripts;
mod sharing;
mod snapshots;

use std::collections::HashSet;
use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock};
use std::time::Instant;

use bytes::Bytes;
use orama_proto::ContentId;
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use wasmtime::{Engine, Linker};

use super::cache::{self, Cache, Cached, CodeMetadata, CodeName};
use super::compiler::{Compiler, MachineCode};
use super::compiler_cpus::CpuShares;
use super::error::{ModuleError, RuntimeError};
use super::guest::Guest;
use super::headroom;
use super::import::{ImportTable, Imports};
use super::metrics::Metrics;
use super::prepared::PreparedModule;
use super::script::{Bundle, Engines};
use super::snapshot;
use super::validate;
use crate::budget::MemoryBudget;
use crate::keyed_semaphore::KeyedSemaphore;
use compiler_queue::CompilerQueue;
pub(crate) use compiler_queue::CountGuard;
pub use limits::ModuleLimits;
use loaded::LoadedModules;
pub(crate) use member_compiler::{REJECTED, in_order as compilers_for};
use sharing::{Code, Sharing};

/// Modules that are read from disk at once.
const LOAD_AT_ONCE: usize = 4;
/// A sweep keeps this many scripts, however long they have been idle. The state of each takes a megabyte of disk or
/// more, and every version of a function has its own.
const IDLE_SCRIPTS_KEPT: usize = 512;

/// The result of inspecting a module before it is prepared.
enum Inspection {
    Compiled(Arc<PreparedModule>),
    Script(Bundle),
    Uncompiled,
}

/// Whether a load may start a compiler.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Compile {
    IfNeeded,
    Never,
}

impl Compile {
    fn check(self) -> Result<(), ModuleError> {
        match self {
            Self::IfNeeded => Ok(()),
            Self::Never => Err(ModuleError::Unavailable("it is not compiled".into())),
        }
    }
}

pub(crate) struct Modules {
    engine: Engine,
    compiler: Compiler,
    pub(super) imports: Imports,
    linker: Linker<Guest>,
    /// The linker of a development node's second engine.
    winch: Option<Linker<Guest>>,
    engines: Engines,
    last_sweep: Mutex<Option<u64>>,
    pub(super) cache: Cache,
    sharing: OnceLock<Sharing>,
    metrics: Arc<Metrics>,
    /// The budget for the compiler's processes.
    pub(super) memory: Arc<MemoryBudget>,
    pub(super) loaded: LoadedModules,
    /// Modules that are being loaded. The task that loads one holds its lock.
    load_locks: KeyedSemaphore<ContentId>,
    pub(super) compiler_queue: CompilerQueue,
    /// Limits the modules whose bytes are in memory without a compiler, which includes running a script's top level.
    inspecting: Arc<Semaphore>,
    loading: Arc<Semaphore>,
}

impl Modules {
    pub(crate) fn new(
        (engine, winch): (Engine, Option<Engine>),
        compiler: Compiler,
        cache: Cache,
        host_functions: ImportTable,
        limits: ModuleLimits,
        memory: Arc<MemoryBudget>,
        metrics: Arc<Metrics>,
    ) -> Result<Self, RuntimeError> {
        let imports = Imports::new(host_functions);
        let link = |engine: &Engine| {
            let mut linker = Linker::new(engine);
            let linked = imports.link(&mut linker);
            linked
                .map(|()| linker)
                .map_err(|e| RuntimeError(format!("{e:#}")))
        };
        let linker = link(&engine)?;
        let winch = winch.as_ref().map(link).transpose()?;
        let compilers = CpuShares::for_this_machine().at_once;
        Ok(Self {
            engine,
            compiler,
            imports,
            linker,
            winch,
            engines: Engines::default(),
            last_sweep: Mutex::default(),
            cache,
            sharing: OnceLock::new(),
            loaded: LoadedModules::new(limits, metrics.clone()),
            metrics,
            memory,
            load_locks: KeyedSemaphore::new(1),
            compiler_queue: CompilerQueue::new(compilers),
            inspecting: Arc::new(Semaphore::new(compilers + 1)),
            loading: Arc::new(Semaphore::new(LOAD_AT_ONCE)),
        })
    }

    /// Looks up a loaded module, and sets its last use to `now`.
    pub(crate) fn loaded(&self, cid: &ContentId, now: u64) -> Option<Arc<PreparedModule>> {
        self.loaded.get(cid, now)
    }

    /// The memory that recent calls of a module took, if it is in memory.
    pub(crate) fn recent_peak(&self, cid: &ContentId) -> Option<usize> {
        self.loaded.recent_peak(cid)
    }

    pub(crate) fn is_compiled(&self, cid: &ContentId) -> bool {
        self.loaded.contains(cid) || self.cache.contains(&CodeName::module(cid))
    }

    /// Loads a module from disk, or from a member.
    pub(crate) async fn load(
        self: &Arc<Self>,
        cid: ContentId,
        now: u64,
    ) -> Result<Option<Arc<PreparedModule>>, ModuleError> {
        let load_lock = permit(&self.load_locks.for_key(&cid)).await?;
        if let Some(module) = self.loaded(&cid, now) {
            return Ok(Some(module));
        }
        let modules = self.clone();
        let work = async move {
            match modules.load_from_disk(cid, now).await? {
                None if modules.fetch(&Code::Module(cid)).await.is_ok() => {
                    modules.load_from_disk(cid, now).await
                }
                found => Ok(found),
            }
        };
        run_to_end(work, load_lock).await
    }

    async fn load_from_disk(
        self: &Arc<Self>,
        cid: ContentId,
        now: u64,
    ) -> Result<Option<Arc<PreparedModule>>, ModuleError> {
        let _permit = permit(&self.loading).await?;
        let modules = self.clone();
        blocking(move || modules.read(&cid, now)).await
    }

    /// Loads a module from disk, or validates and compiles it. `wasm` returns its bytes, which are not kept while it
    /// waits for a compiler.
    pub(crate) async fn prepare<F, E>(
        self: &Arc<Self>,
        cid: ContentId,
        wasm: impl Fn() -> F,
        compile: Compile,
        now: u64,
    ) -> Result<Arc<PreparedModule>, E>
    where
        F: Future<Output = Result<Bytes, E>>,
        E: From<ModuleError>,
    {
        let load_lock = permit(&self.load_locks.for_key(&cid)).await?;
        if let Some(module) = self.loaded(&cid, now) {
            return Ok(module);
        }
        let inspecting = permit(&self.inspecting).await?;
        let bytes = wasm().await?;
        let modules = self.clone();
        let inspect = move || Ok((modules.inspect(&cid, &bytes, now)?, load_lock));
        let (inspection, load_lock) = blocking(inspect).await?;
        let module = match inspection {
            Inspection::Compiled(module) => module,
            Inspection::Script(bundle) => {
                let work = self.clone().prepare_script(cid, bundle, compile, now);
                run_to_end(work, (inspecting, load_lock)).await?
            }
            Inspection::Uncompiled => {
                drop(inspecting);
                compile.check()?;
                let compiler = self.compiler_queue.acquire(Some(cid)).await?;
                let bytes = wasm().await?;
                run_to_end(self.clone().compile(cid, bytes, now), (compiler, load_lock)).await?
            }
        };
        Ok(module)
    }

    /// Checks a module as far as that needs no compiler.
    pub(crate) async fn validate(self: &Arc<Self>, wasm: Bytes) -> Result<(), ModuleError> {
        let _permit = permit(&self.inspecting).await?;
        let modules = self.clone();
        let check = move || match Bundle::parse(&wasm)? {
            Some(_) => Ok(()),
            None => validate::check(&wasm, &modules.imports).map(drop),
        };
        blocking(move || check().map_err(ModuleError::Invalid)).await
    }

    fn inspect(&self, cid: &ContentId, wasm: &Bytes, now: u64) -> Result<Inspection, ModuleError> {
        if let Some(module) = self.read(cid, now)? {
            return Ok(Inspection::Compiled(module));
        }
        let bundle = Bundle::parse(wasm).map_err(ModuleError::Invalid)?;
        Ok(bundle.map_or(Inspection::Uncompiled, Inspection::Script))
    }

    async fn compile(
        self: Arc<Self>,
        cid: ContentId,
        wasm: Bytes,
        now: u64,
    ) -> Result<Arc<PreparedModule>, ModuleError> {
        let modules = self.clone();
        let validated = blocking(move || {
            validate::check(&wasm, &modules.imports).map_err(ModuleError::Invalid)?;
            Ok(to_compile(wasm))
        });
        let (to_compile, metadata) = validated.await?;
        let fetched = self.fetch_before_compiling(&Code::Module(cid), cid).await;
        if fetched.is_ok()
            && let Some(module) = self.load_from_disk(cid, now).await?
        {
            return Ok(module);
        }
        let rejection = fetched.err().and_then(|it| it.rejection);
        let compiled = self.compile_here(cid, to_compile, metadata, now).await;
        // The members have to load every module, so their reason is the one to act on.
        compiled.map_err(|error| rejection.map_or(error, ModuleError::Invalid))
    }

    async fn compile_here(
        self: Arc<Self>,
        cid: ContentId,
        wasm: Bytes,
        metadata: CodeMetadata,
        now: u64,
    ) -> Result<Arc<PreparedModule>, ModuleError> {
        let wasm_bytes = wasm.len();
        let started = Instant::now();
        let compiling = self.unless_superseded(Some(cid), self.machine_code(wasm));
        let superseded = || ModuleError::Unavailable("a newer deploy took the compiler".into());
        let code = compiling.await.ok_or_else(superseded)??;
        let elapsed = started.elapsed();
        self.metrics.compilations.inc();
        self.metrics.compile_seconds.observe(elapsed.as_secs_f64());
        let code_bytes = code.code.len();
        tracing::info!(%cid, wasm_bytes, code_bytes, ?elapsed, "compiled a module");
        blocking(move || self.keep(&cid, &code, metadata, now)).await
    }

    /// Deletes compiled files that are not in `keep`, and those of scripts that are idle or not in memory.
    pub(crate) async fn sweep(self: &Arc<Self>, keep: HashSet<ContentId>, now: u64) -> u64 {
        let last_sweep = self.last_sweep.lock().replace(now);
        let modules = self.clone();
        let swept = blocking(move || {
            // The first sweep keeps idle scripts, because no script is loaded yet at startup.
            let in_memory = last_sweep.map(|since| {
                modules.loaded.unload_idle_scripts(since, IDLE_SCRIPTS_KEPT);
                let mut in_memory = modules.loaded.ids();
                in_memory.extend(modules.engines.in_use());
                in_memory
            });
            modules.retain(&keep, in_memory.as_ref())
        })
        .await;
        swept.unwrap_or_else(|error| {
            tracing::warn!(%error, "failed to clean up the compiled cache; the next sweep retries");
            0
        })
    }

    /// Deletes compiled files that are not in `keep`, and no others.
    pub(crate) async fn erase(
        self: &Arc<Self>,
        keep: HashSet<ContentId>,
    ) -> Result<u64, ModuleError> {
        if let Some(sharing) = self.sharing.get() {
            sharing.erasures.fetch_add(1, Ordering::SeqCst);
        }
        let modules = self.clone();
        blocking(move || modules.retain(&keep, None)).await
    }

    /// Deletes compiled files that are not in `keep`, and those of scripts that are not `in_memory`, if that is given.
    fn retain(
        &self,
        keep: &HashSet<ContentId>,
        in_memory: Option<&HashSet<ContentId>>,
    ) -> Result<u64, ModuleError> {
        let removed = self.cache.sweep(keep, in_memory).map_err(unavailable)?;
        self.loaded.retain(keep);
        Ok(removed)
    }

    fn read(&self, cid: &ContentId, now: u64) -> Result<Option<Arc<PreparedModule>>, ModuleError> {
        let found = self.read_code(&CodeName::module(cid))?;
        Ok(found.map(|prepared| self.insert(*cid, prepared, now)))
    }

    fn read_code(&self, name: &CodeName) -> Result<Option<PreparedModule>, ModuleError> {
        let loaded = self.cache.load(name).map_err(unavailable)?;
        let why = match loaded {
            Cached::Module(module) => match self.link(&module) {
                Ok(prepared) => {
                    self.metrics.cache_hits.inc();
                    return Ok(Some(prepared));
                }
                Err(why) => {
                    self.cache.remove(name).map_err(unavailable)?;
                    why
                }
            },
            Cached::Absent => return Ok(None),
            Cached::Damaged(why) | Cached::Incompatible(why) => why,
        };
        self.metrics.cache_damaged.inc();
        tracing::warn!(%name, why, "removed a compiled module that cannot be used");
        Ok(None)
    }

    /// Stores machine code and links it.
    fn keep(
        &self,
        cid: &ContentId,
        compiled: &MachineCode,
        metadata: CodeMetadata,
        now: u64,
    ) -> Result<Arc<PreparedModule>, ModuleError> {
        let name = CodeName::module(cid);
        self.cache
            .store(&name, &compiled.code, metadata)
            .map_err(unavailable)?;
        // Run from the file like after a restart: its pages are shared and can be dropped by the kernel.
        let module = match self.cache.load(&name).map_err(unavailable)? {
            Cached::Module(module) => module,
            Cached::Absent => return Err(lost("it has vanished")),
            Cached::Damaged(why) => return Err(lost(&why)),
            // The module exceeds a pool limit that validation does not check, such as the number of globals.
            Cached::Incompatible(why) => {
                return Err(ModuleError::Invalid(format!(
                    "the module exceeds the limits of an instance: {why}"
                )));
            }
        };
        let prepared = self
            .link(&module)
            .map_err(|e| ModuleError::Invalid(format!("failed to instantiate module: {e}")))?;
        if !compiled.functions.is_empty() {
            let name = CodeName::functions(cid);
            if let Err(error) =
                self.cache
                    .store(&name, &compiled.functions, CodeMetadata::default())
            {
                tracing::debug!(%cid, %error, "the snapshot of a module will be compiled without cached functions");
            }
        }
        Ok(self.insert(*cid, prepared, now))
    }

    fn insert(&self, cid: ContentId, module: PreparedModule, now: u64) -> Arc<PreparedModule> {
        if module.script.is_some()
            && let Err(error) = self.cache.mark_as_script(&CodeName::module(&cid))
        {
            tracing::debug!(%cid, %error, "the state of a script will stay on disk while it is idle");
        }
        let module = Arc::new(module);
        self.loaded.insert(cid, module.clone(), now);
        module
    }
}

/// Changes a valid module before it is compiled: it gets more memory at its start, and its globals are exported
/// so that a snapshot can be taken.
fn to_compile(wasm: Bytes) -> (Bytes, CodeMetadata) {
    let (enlarged, headroom) = headroom::add(wasm);
    let exposed = snapshot::expose_globals(&enlarged).map(Bytes::from);
    let metadata = CodeMetadata {
        headroom,
        resumed: None,
    };
    (exposed.unwrap_or(enlarged), metadata)
}

async fn permit(semaphore: &Arc<Semaphore>) -> Result<OwnedSemaphorePermit, ModuleError> {
    // The semaphore is never closed.
    semaphore
        .clone()
        .acquire_owned()
        .await
        .map_err(|e| ModuleError::Unavailable(e.to_string()))
}

/// Runs `work` in a task that holds `permits` until it ends, even if the caller is cancelled.
async fn run_to_end<T: Send + 'static>(
    work: impl Future<Output = Result<T, ModuleError>> + Send + 'static,
    permits: impl Send + 'static,
) -> Result<T, ModuleError> {
    let task = tokio::spawn(async move {
        let result = work.await;
        drop(permits);
        result
    });
    task.await.unwrap_or_else(interrupted)
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, ModuleError> + Send + 'static,
) -> Result<T, ModuleError> {
    tokio::task::spawn_blocking(work)
        .await
        .unwrap_or_else(interrupted)
}

fn interrupted<T>(e: tokio::task::JoinError) -> Result<T, ModuleError> {
    Err(ModuleError::Unavailable(format!(
        "loading was interrupted: {e}"
    )))
}

fn unavailable(e: std::io::Error) -> ModuleError {
    if cache::is_full(&e) {
        ModuleError::Full
    } else {
        ModuleError::Unavailable(format!("the cache of compiled modules: {e}"))
    }
}

fn lost(why: &str) -> ModuleError {
    ModuleError::Unavailable(format!(
        "the compiled module cannot be read back from the disk: {why}"
    ))
}
