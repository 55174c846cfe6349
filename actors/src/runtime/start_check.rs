//! Runs the start of a web server before it is published, to see whether it gets as far as its request.
//!
//! The run reads variables, secrets and data as an invocation does. It ends before anything else.

use std::sync::Arc;
use std::time::Duration;

use orama_proto::function::FunctionVersion;
use wasmtime::{Extern, ExternType, Func, Instance, Store};

use super::call::GuestError;
use super::failure::{Failure, Stop};
use super::guest::Guest;
use super::import::WASI;
use super::prepared::{Mode, PreparedModule};
use super::snapshot::anonymous_call;
use super::{Runtime, run, warm_memory};

/// A program that takes longer has passed.
const TIME_MAX: Duration = Duration::from_secs(10);
/// The host functions that change nothing, and do not concern the request. Those for SQL stop at a write themselves.
const READS: [&str; 19] = [
    "ca_certificates",
    "cache_get",
    "db_interactive",
    "db_query",
    "db_query_batch",
    "db_query_v2",
    "db_typed_statements",
    "find_env",
    "find_variable",
    "get_env",
    "get_secret",
    "get_time_left",
    "get_trigger",
    "last_error",
    "log_error",
    "log_info",
    "log_warn",
    "storage_get",
    "storage_size",
];

impl Runtime {
    /// # Errors
    /// Why the program has ended, or [`GuestError::Instance`] or [`GuestError::NodeMemory`] if the node could not run it.
    pub(crate) async fn check_start(
        &self,
        module: &PreparedModule,
        function: FunctionVersion,
    ) -> Result<(), GuestError> {
        let _running = self.inner.ticker.enter();
        self.inner.idle.make_room();
        let mut call = anonymous_call(&function.name).map_err(GuestError::Instance)?;
        let needed = self.memory_needed(&function.wasm_cid);
        let holder = &self.inner.modules.memory.compilers;
        let memory = tokio::time::timeout(TIME_MAX, holder.wait_for(needed)).await;
        call.memory = Some(Arc::new(memory.map_err(|_| GuestError::NodeMemory)?));
        call.function = Arc::new(function);
        let limit = call.timeout().min(TIME_MAX);
        let mut store = run::store(module, call);
        store.data_mut().is_start_check = true;
        let result = tokio::time::timeout(limit, self.run_start(module, &mut store)).await;
        let result = match result {
            Err(_) => Ok(()),
            Ok(Err(Failure::Run(error)))
                if matches!(error.downcast_ref(), Some(Stop::Started | Stop::Timeout)) =>
            {
                Ok(())
            }
            Ok(ended) => run::finish(store.data_mut(), ended.map(|()| None))
                .result
                .map(drop),
        };
        warm_memory::release_pages(&mut store);
        result
    }

    async fn run_start(
        &self,
        module: &PreparedModule,
        store: &mut Store<Guest>,
    ) -> Result<(), Failure> {
        let code = module.pre.module();
        let linker = self.inner.modules.linker_for(code);
        let mut imports = Vec::new();
        for import in code.imports() {
            let name = import.name();
            imports.push(match import.ty() {
                ExternType::Func(ty) if import.module() != WASI && !READS.contains(&name) => {
                    Func::new(&mut *store, ty, |_, _, _| Err(Stop::Started.into())).into()
                }
                _ => linker
                    .get(&mut *store, import.module(), name)
                    .map_err(Failure::Instance)?,
            });
        }
        let instance = Instance::new_async(&mut *store, code, &imports).await;
        let instance = instance.map_err(Failure::Instance)?;
        let memory = instance.get_module_export(&mut *store, &module.memory);
        store.data_mut().memory = memory.and_then(Extern::into_memory);
        let Mode::Command { start } = &module.mode else {
            return Err(Failure::Run(Stop::Started.into()));
        };
        let start = run::function::<(), ()>(&instance, store, start)?;
        run::call(&start, store, ()).await
    }
}
