//! How a development node shortens the time from a save to the response: it compiles standard Go with Winch, and drops
//! compilations that nobody waits for.

use bytes::Bytes;
use orama_proto::ContentId;
use wasmtime::{Engine, Linker, Module};

use super::Modules;
use crate::runtime::compiler::{Compiler, MachineCode};
use crate::runtime::engine::Tuning;
use crate::runtime::error::ModuleError;
use crate::runtime::guest::Guest;
use crate::runtime::snapshot::is_standard_go;

impl Modules {
    pub(crate) fn is_for_development(&self) -> bool {
        self.compiler.tuning() != Tuning::FastCode
    }

    pub(super) async fn machine_code(&self, wasm: Bytes) -> Result<MachineCode, ModuleError> {
        if let Some(winch) = &self.winch
            && is_standard_go(&wasm)
        {
            let compiler = self.compiler.tuned_for(Tuning::Winch);
            match compiler
                .compile(winch.engine(), wasm.clone(), &self.memory)
                .await
            {
                Err(ModuleError::Invalid(reason)) => {
                    tracing::info!(reason, "Winch rejects a module, so Cranelift compiles it");
                }
                result => return result,
            }
        }
        self.compiler
            .compile(&self.engine, wasm, &self.memory)
            .await
    }

    /// Returns `None` if a development node has given up the compilation for a newer one.
    pub(super) async fn unless_superseded<T>(
        &self,
        module: Option<ContentId>,
        compiling: impl Future<Output = T>,
    ) -> Option<T> {
        tokio::select! {
            biased;
            () = self.compiler_queue.superseded(module), if self.is_for_development() => None,
            result = compiling => Some(result),
        }
    }

    fn winch_for(&self, module: &Module) -> Option<&Linker<Guest>> {
        let winch = self.winch.as_ref();
        winch.filter(|linker| Engine::same(linker.engine(), module.engine()))
    }

    pub(in crate::runtime) fn linker_for(&self, module: &Module) -> &Linker<Guest> {
        self.winch_for(module).unwrap_or(&self.linker)
    }

    /// The compiler whose code runs on the module's engine.
    pub(super) fn compiler_for(&self, module: &Module) -> Compiler {
        match self.winch_for(module) {
            Some(_) => self.compiler.tuned_for(Tuning::Winch),
            None => self.compiler.clone(),
        }
    }
}
