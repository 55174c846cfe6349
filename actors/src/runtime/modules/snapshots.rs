//! Creates the startup snapshots of modules, or loads them from disk or from a member.

use std::cell::Cell;
use std::sync::Arc;

use bytes::Bytes;
use orama_proto::FunctionName;
use orama_proto::gather::Program;
use tokio::runtime::Handle;

use super::{Code, Modules, blocking, lost, to_compile, unavailable};
use crate::runtime::cache::CodeName;
use crate::runtime::error::ModuleError;
use crate::runtime::prepared::PreparedModule;
use crate::runtime::snapshot::{self, StartUp};
use crate::runtime::starts::Start;

impl Modules {
    pub(crate) fn has_snapshot(&self, program: &Program) -> bool {
        let name = CodeName::snapshot(&program.module, &program.function);
        self.cache.contains(&name)
    }

    pub(crate) async fn fetch_snapshot(self: &Arc<Self>, program: &Program) -> bool {
        self.has_snapshot(program) || self.fetch(&Code::Snapshot(program.clone())).await.is_ok()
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
            Ok(start) => (start, "ready"),
            Err(ModuleError::Invalid(reason)) => (Start::Unsupported(reason.into()), "refused"),
            // A transient error, such as a disk failure or an unreachable peer, so retry later.
            Err(error) => {
                tracing::warn!(function = %program.function, %error, "a snapshot cannot be created yet");
                (Start::failed(), "failed")
            }
        };
        self.metrics.snapshots.with_label_values(&[result]).inc();
        module.starts.set(&program.function, start.clone());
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
        let function = program.function.clone();
        let name = CodeName::snapshot(&program.module, &function);
        let load_from_disk = {
            let modules = self.clone();
            let name = name.clone();
            let module = module.clone();
            let function = function.clone();
            move || match modules.read_code(&name)? {
                Some(snapshot) => {
                    let start = modules.verify_snapshot(&module, &function, snapshot);
                    start.map(Some).map_err(ModuleError::Invalid)
                }
                None => Ok(None),
            }
        };
        if let Some(start) = blocking(load_from_disk.clone()).await? {
            return Ok(start);
        }
        let shared = Code::Snapshot(program.clone());
        if self.fetch(&shared).await.is_ok()
            && let Some(start) = blocking(load_from_disk.clone()).await?
        {
            return Ok(start);
        }
        let wasm = wasm.await.map_err(ModuleError::Unavailable)?;
        let _permit = self.compiler_queue.acquire(None).await?;
        if self.fetch_before_compiling(&shared).await
            && let Some(start) = blocking(load_from_disk.clone()).await?
        {
            return Ok(start);
        }
        let modules = self.clone();
        let functions = CodeName::functions(&program.module);
        let taken = blocking(move || {
            let functions = modules.cache.take(&functions).map_err(unavailable)?;
            let (wasm, _) = to_compile(wasm);
            // A memory shortage is transient, and not the function's fault.
            let short_of_memory = Cell::new(false);
            let suspend = |start_up, seed| {
                let frames = modules.compiler.suspend(
                    wasm.clone(),
                    &function,
                    start_up,
                    seed,
                    &modules.memory,
                );
                let frames = Handle::current().block_on(frames);
                frames.map_err(|error| {
                    short_of_memory.set(matches!(error, ModuleError::NoMemory));
                    error.to_string()
                })
            };
            let linker = &modules.linker;
            let name = &function;
            let taken = snapshot::take(&module, &wasm, linker, name, suspend);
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
        let code = self
            .compiler
            .compile_again(&self.engine, wasm, &functions, &self.memory)
            .await;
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
        function: &FunctionName,
        snapshot: PreparedModule,
    ) -> Result<Start, String> {
        snapshot::compare(module, &snapshot, &self.linker, function)?;
        let start_time = snapshot::start_time(&snapshot, &self.linker, function, StartUp::PLAIN)?;
        Ok(Start::Snapshot(Arc::new(snapshot), start_time))
    }
}
