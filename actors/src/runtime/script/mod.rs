//! Functions in JavaScript: one compiled engine runs all scripts, each from the state after its top level. See
//! OVERVIEW.md.

mod bundle;
mod state;
mod top_level;

use std::collections::HashMap;
use std::sync::{Arc, Weak};

use orama_proto::ContentId;
use parking_lot::Mutex;
use wasmtime::{Extern, Instance, Linker, Memory, Module, Store};

use super::guest::Guest;
pub(super) use bundle::Bundle;
pub(crate) use bundle::is_script;
pub(crate) use state::Description;
pub(super) use top_level::state_after_top_level;

/// The compiled code of an engine. It has no data, and imports its memory.
pub(crate) struct ScriptEngine {
    pub(crate) module: Module,
    linker: Arc<Linker<Guest>>,
    /// The module and name of each import; `None` for the memory.
    imports: Vec<Option<(String, String)>>,
}

impl ScriptEngine {
    pub(super) fn new(module: Module, linker: Arc<Linker<Guest>>) -> Self {
        let imports = module.imports().map(|import| {
            let names = (import.module().to_owned(), import.name().to_owned());
            import.ty().func().map(|_| names)
        });
        Self {
            imports: imports.collect(),
            module,
            linker,
        }
    }

    /// Creates an instance that works on a script's memory.
    pub(super) async fn instantiate(
        &self,
        store: &mut Store<Guest>,
        memory: Memory,
    ) -> wasmtime::Result<Instance> {
        let mut imports = Vec::with_capacity(self.imports.len());
        for import in &self.imports {
            imports.push(match import {
                Some((module, name)) => self.linker.get(&mut *store, module, name)?,
                None => Extern::Memory(memory),
            });
        }
        Instance::new_async(store, &self.module, &imports).await
    }
}

/// What a prepared module has if it is a script.
pub(crate) struct Script {
    pub(crate) engine: Arc<ScriptEngine>,
    pub(crate) description: Description,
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
