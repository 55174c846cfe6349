//! Creates the startup snapshots of modules, or loads them from disk or from a member.

use std::cell::Cell;
use std::collections::HashSet;
use std::sync::Arc;

use bytes::Bytes;
use orama_proto::gather::Program;
use wasmtime::Engine;

use super::{Code, Modules, blocking, lost, to_compile, unavailable};
use crate::block_on::block_on;
use crate::runtime::cache::CodeName;
use crate::runtime::error::ModuleError;
use crate::runtime::prepared::PreparedModule;
use crate::runtime::snapshot;
use crate::runtime::starts::Start;

impl Modules {
    pub(crate) fn has_snapshot(&self, program: &Program) -> bool {
        self.cache.contains(&CodeName::snapshot(program))
    }

    pub(crate) async fn fetch_snapshot(self: &Arc<Self>, program: &Program) -> bool {
        self.has_snapshot(program) || self.fetch(&Code::snapshot(program)).await.is_ok()
    }

    /// Deletes the snapshots with environment variables and the compiled functions, except those of these programs.
    pub(crate) async fn sweep_outdated(
        self: &Arc<Self>,
        keep: Vec<Program>,
    ) -> Result<(), ModuleError> {
        let modules = self.clone();
        blocking(move || {
            let names = |it: &Program| [CodeName::snapshot(it), CodeName::functions(&it.module)];
            let keep = HashSet::from_iter(keep.iter().flat_map(names));
            let is_unwanted = |program: &Program| {
                program.has_settings() && !keep.contains(&CodeName::whole_snapshot(program))
            };
            for (cid, module) in modules.loaded.all() {
                if !module.starts.remove(is_unwanted).is_empty() {
                    modules.loaded.measure_again(&cid);
                }
            }
            modules.cache.sweep_outdated(&keep).map_err(unavailable)
        })
        .await
    }

    /// Makes a snapshot, or finds it on disk, and records the result with the module. `wasm`
    /// returns the module's bytes.
    pub(crate) async fn take_snapshot(
        self: &Arc<Self>,
        module: &Arc<PreparedModule>,
        program: &Program,
        wasm: impl Future<Output = Result<Bytes, String>>,
    ) -> Start {
        let (start, result) = match self.snapshot(module, program, wasm).await {
            Ok(start @ Start::Plain(_)) => (start, None),
            Ok(start) => (start, Some("ready")),
            Err(ModuleError::Invalid(reason)) => {
                (Start::Unsupported(reason.into()), Some("refused"))
            }
            // A transient error, such as a disk failure or an unreachable peer, so retry later.
            Err(error) => {
                tracing::warn!(function = %program.function, %error, "a snapshot cannot be created yet");
                (Start::failed(), Some("failed"))
            }
        };
        if let Some(result) = result {
            self.metrics.snapshots.with_label_values(&[result]).inc();
        }
        module.starts.set(program, start.clone());
        if matches!(start, Start::Snapshot(..)) {
            let modules = self.clone();
            let cid = program.module;
            // Fails only while the node stops.
            let _ = tokio::task::spawn_blocking(move || modules.loaded.measure_again(&cid)).await;
        }
        start
    }

    async fn snapshot(
        self: &Arc<Self>,
        module: &Arc<PreparedModule>,
        program: &Program,
        wasm: impl Future<Output = Result<Bytes, String>>,
    ) -> Result<Start, ModuleError> {
        if module.script.is_some() {
            return Err(ModuleError::Invalid("a script needs no snapshot".into()));
        }
        let module = module.clone();
        let name = CodeName::snapshot(program);
        let load_from_disk = {
            let modules = self.clone();
            let name = name.clone();
            let module = module.clone();
            let program = program.clone();
            move || match modules.read_code(&name)? {
                Some(snapshot) => {
                    let start = modules.verify_snapshot(&module, &program, snapshot);
                    start.map(Some).map_err(ModuleError::Invalid)
                }
                None => Ok(None),
            }
        };
        if let Some(start) = blocking(load_from_disk.clone()).await? {
            return Ok(start);
        }
        let shared = Code::snapshot(program);
        if self.fetch(&shared).await.is_ok()
            && let Some(start) = blocking(load_from_disk.clone()).await?
        {
            return Ok(start);
        }
        let wasm = wasm.await.map_err(ModuleError::Unavailable)?;
        let _permit = self.compiler_queue.acquire(None).await?;
        if self
            .fetch_before_compiling(&shared, program.module)
            .await
            .is_ok()
            && let Some(start) = blocking(load_from_disk.clone()).await?
        {
            return Ok(start);
        }
        let modules = self.clone();
        let functions = CodeName::functions(&program.module);
        let compiler = self.compiler_for(module.pre.module());
        let program = program.clone();
        let taken = blocking(move || {
            let functions = modules.cache.read(&functions).map_err(unavailable)?;
            let (wasm, _) = to_compile(wasm);
            // A memory shortage is transient, and not the function's fault.
            let short_of_memory = Cell::new(false);
            let suspend = |start_up, seed| {
                let frames = modules.compiler.suspend(
                    wasm.clone(),
                    &program,
                    start_up,
                    seed,
                    &modules.memory,
                );
                let frames = block_on(frames).unwrap_or_else(|stopped| Err(stopped.into()));
                frames.map_err(|error| {
                    short_of_memory.set(matches!(error, ModuleError::NoMemory));
                    error.to_string()
                })
            };
            let linker = modules.linker_for(module.pre.module());
            let taken = snapshot::take(&module, &wasm, linker, &program, suspend);
            let snapshot = taken.map_err(|reason| {
                if short_of_memory.get() {
                    ModuleError::NoMemory
                } else {
                    ModuleError::Invalid(reason)
                }
            })?;
            Ok((snapshot, functions.unwrap_or_default()))
        });
        let (snapshot, functions) = taken.await?;
        let wasm = Bytes::from(snapshot.wasm);
        let compiling = compiler.compile_again(&self.engine, wasm, &functions, &self.memory);
        let Some(code) = self.unless_superseded(None, compiling).await else {
            return Ok(Start::postponed(1));
        };
        // Treat errors as transient: the original module compiled, so the node must lack time or memory.
        let compiled = code.map_err(|error| ModuleError::Unavailable(error.to_string()))?;
        let modules = self.clone();
        let stored = blocking(move || {
            // Move the whole struct into the closure, so that its memory reservation stays alive.
            let compiled = compiled;
            let stored = modules
                .cache
                .store(&name, &compiled.code, snapshot.metadata);
            stored.map_err(unavailable)
        });
        stored.await?;
        let start = blocking(load_from_disk).await?;
        start.ok_or_else(|| lost("it has vanished"))
    }

    /// Verifies that a snapshot behaves like its module, and measures its start time.
    fn verify_snapshot(
        &self,
        module: &PreparedModule,
        program: &Program,
        snapshot: PreparedModule,
    ) -> Result<Start, String> {
        let linker = self.linker_for(module.pre.module());
        if !Engine::same(linker.engine(), snapshot.pre.module().engine()) {
            return Err("another compiler has made its snapshot".into());
        }
        snapshot::compare(module, &snapshot, linker, program)?;
        let start_time = snapshot::start_time(&snapshot, linker, program)?;
        Ok(Start::Snapshot(Arc::new(snapshot), start_time))
    }
}
