//! Functions in JavaScript: one compiled engine runs all scripts, each from the state after its top level. See
//! OVERVIEW.md.

mod bundle;
mod cpu_limit;
mod dispatcher;
mod env_reads;
pub(super) mod missing_imports;
mod stacks;
mod state;
mod top_level;

use std::collections::HashMap;
use std::sync::{Arc, Weak};

use orama_proto::ContentId;
use parking_lot::Mutex;
use wasmtime::{Extern, Instance, Memory, Module, ModuleExport, Store};

use super::guest::{Allocator, Guest};
pub(super) use bundle::Bundle;
use dispatcher::DISPATCHER;
pub(super) use dispatcher::Dispatcher;
pub(crate) use env_reads::EnvReads;
pub(crate) use stacks::{FAMILY as STACK_FAMILY, Stacks};
pub(super) use stacks::{LIMIT as STACK_LIMIT, release as release_spare_stack};
pub(crate) use state::Description;
pub(super) use top_level::state_after_top_level;

/// The compiled code of an engine. It has no data, and imports the memory and the dispatcher of a state.
pub(crate) struct ScriptEngine {
    pub(crate) module: Module,
}

/// The script-specific part of a prepared module.
pub(crate) struct Script {
    pub(crate) engine: Arc<ScriptEngine>,
    pub(crate) description: Description,
    dispatcher: ModuleExport,
}

impl Script {
    /// `None` when the state has no dispatcher.
    pub(super) fn new(
        engine: Arc<ScriptEngine>,
        state: &Module,
        description: Description,
    ) -> Option<Self> {
        Some(Self {
            engine,
            description,
            dispatcher: state.get_export_index(DISPATCHER)?,
        })
    }

    /// Instantiates the engine with the memory and the dispatcher of the script's `state` instance.
    pub(super) async fn instantiate(
        &self,
        store: &mut Store<Guest>,
        state: Instance,
        memory: Memory,
    ) -> wasmtime::Result<Instance> {
        let dispatcher = state
            .get_module_export(&mut *store, &self.dispatcher)
            .ok_or_else(|| wasmtime::Error::msg("no switchboard"))?;
        let imports = [memory.into(), dispatcher];
        let instance = Instance::new_async(&mut *store, &self.engine.module, &imports).await?;
        store.data_mut().stacks.engine = Some(instance);
        // Resolve the allocator now. Host functions would search the calling instance, which is the state and not the
        // engine.
        if let Allocator::Export(export) = store.data().allocator {
            let found = instance.get_module_export(&mut *store, &export);
            if let Some(function) = found.and_then(Extern::into_func) {
                store.data_mut().allocator = Allocator::Ready(function.typed(&*store)?);
            }
        }
        Ok(instance)
    }
}

/// The engines of the scripts in memory, by the content ids of their code.
#[derive(Default)]
pub(super) struct Engines(Mutex<HashMap<ContentId, Weak<ScriptEngine>>>);

impl Engines {
    pub(super) fn get(&self, id: &ContentId) -> Option<Arc<ScriptEngine>> {
        self.0.lock().get(id).and_then(Weak::upgrade)
    }

    pub(super) fn insert(&self, id: ContentId, engine: ScriptEngine) -> Arc<ScriptEngine> {
        let engine = Arc::new(engine);
        self.0.lock().insert(id, Arc::downgrade(&engine));
        engine
    }

    pub(super) fn in_use(&self) -> Vec<ContentId> {
        let mut engines = self.0.lock();
        engines.retain(|_, engine| engine.strong_count() > 0);
        engines.keys().copied().collect()
    }
}
