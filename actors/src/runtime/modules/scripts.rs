//! Prepares scripts: their engine is compiled once, and each script only has its top level run.

use std::sync::Arc;
use std::time::Instant;

use orama_proto::ContentId;
use tokio::runtime::Handle;

use super::super::cache::{Cached, CodeName, Compiled, Facts};
use super::super::error::ModuleError;
use super::super::prepared::PreparedModule;
use super::super::script::{self, Bundle, Description, Script, ScriptEngine};
use super::super::validate;
use super::{Modules, blocking, unavailable};

impl Modules {
    pub(super) async fn prepare_script(
        self: Arc<Self>,
        cid: ContentId,
        bundle: Bundle,
        now: u64,
    ) -> Result<Arc<PreparedModule>, ModuleError> {
        let engine = self.engine_of(&bundle).await?;
        blocking(move || {
            let state = script::state_after_top_level(&engine.module, &bundle, &self.memory);
            let state = Handle::current().block_on(state)?;
            self.keep(&cid, &state.into(), Facts::default(), now)
        })
        .await
    }

    /// Finds the engine in memory or on disk, or validates and compiles it.
    async fn engine_of(
        self: &Arc<Self>,
        bundle: &Bundle,
    ) -> Result<Arc<ScriptEngine>, ModuleError> {
        let (modules, id, code) = (self.clone(), bundle.engine, bundle.code.clone());
        let found = blocking(move || match modules.read_engine(&id)? {
            Some(engine) => Ok(Some(engine)),
            None => validate::check_engine(&code, &modules.imports)
                .map(|()| None)
                .map_err(ModuleError::Invalid),
        });
        if let Some(engine) = found.await? {
            return Ok(engine);
        }
        let (started, code) = (Instant::now(), bundle.code.clone());
        let compiling = self.compiler.compile(&self.engine, code, &self.memory);
        let compiled = compiling.await?;
        let elapsed = started.elapsed();
        self.metrics.compilations.inc();
        self.metrics.compile_seconds.observe(elapsed.as_secs_f64());
        tracing::info!(%id, ?elapsed, "compiled an engine for scripts");
        let modules = self.clone();
        blocking(move || {
            let name = CodeName::engine(&id);
            // Moved as a whole, so that its memory stays reserved.
            let compiled = compiled;
            let stored = modules.cache.store(&name, &compiled.code, Facts::default());
            stored.map_err(unavailable)?;
            modules.read_engine(&id)?.ok_or_else(|| {
                ModuleError::Invalid("the engine is more than an instance can hold".into())
            })
        })
        .await
    }

    fn read_engine(&self, id: &ContentId) -> Result<Option<Arc<ScriptEngine>>, ModuleError> {
        if let Some(engine) = self.engines.get(id) {
            return Ok(Some(engine));
        }
        let name = CodeName::engine(id);
        match self.cache.load(&self.engine, &name).map_err(unavailable)? {
            Cached::Module(Compiled { module, .. }) => {
                let engine = ScriptEngine::new(module, Arc::clone(&self.linker));
                Ok(Some(self.engines.insert(*id, engine)))
            }
            Cached::Absent => Ok(None),
            Cached::Damaged(why) | Cached::Unfit(why) => {
                self.metrics.cache_damaged.inc();
                tracing::warn!(%name, why, "removed a compiled engine that cannot be used");
                Ok(None)
            }
        }
    }

    /// Links compiled code; a script's state with its engine.
    pub(super) fn link(&self, compiled: &Compiled) -> Result<PreparedModule, String> {
        let Some(description) = Description::of(&compiled.module) else {
            return PreparedModule::link(&self.linker, compiled);
        };
        let engine = self.read_engine(&description.engine);
        let engine = engine.map_err(|error| error.to_string())?;
        let script = Script {
            engine: engine.ok_or("its engine is not compiled any more")?,
            description,
        };
        PreparedModule::link_with(&self.linker, compiled, Some(script))
    }
}
