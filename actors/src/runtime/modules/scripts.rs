//! Prepares scripts: their engine is compiled once, and each script only has its top level run.

use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use orama_proto::ContentId;

use super::super::cache::{Cached, CodeMetadata, CodeName, Compiled};
use super::super::engine::Tuning;
use super::super::error::ModuleError;
use super::super::prepared::PreparedModule;
use super::super::script::{self, Bundle, Description, Dispatcher, Script, ScriptEngine};
use super::super::validate;
use super::{Code, Compile, Modules, blocking, permit, unavailable};
use crate::block_on::block_on;

impl Modules {
    pub(super) async fn prepare_script(
        self: Arc<Self>,
        cid: ContentId,
        bundle: Bundle,
        compile: Compile,
        now: u64,
    ) -> Result<Arc<PreparedModule>, ModuleError> {
        let engine = self.engine_of(cid, &bundle, compile).await?;
        blocking(move || {
            let state = script::state_after_top_level(
                &engine.module,
                &bundle,
                &self.imports,
                &self.memory.compilers,
            );
            let state = block_on(state)??;
            self.keep(&cid, &state.into(), CodeMetadata::default(), now)
        })
        .await
    }

    /// Finds the engine in memory, on disk or on a member, or validates and compiles it.
    async fn engine_of(
        self: &Arc<Self>,
        script: ContentId,
        bundle: &Bundle,
        compile: Compile,
    ) -> Result<Arc<ScriptEngine>, ModuleError> {
        let modules = self.clone();
        let id = bundle.engine;
        let code = bundle.code.clone();
        let read = || {
            let modules = self.clone();
            blocking(move || modules.read_engine(&id))
        };
        let _load_lock = permit(&self.load_locks.for_key(&id)).await?;
        if let Some(engine) = read().await? {
            return Ok(engine);
        }
        if self.fetch(&Code::Engine(id)).await.is_ok()
            && let Some(engine) = read().await?
        {
            return Ok(engine);
        }
        compile.check()?;
        let _compiler = self.compiler_queue.acquire(Some(script)).await?;
        if self
            .fetch_before_compiling(&Code::Engine(id), script)
            .await
            .is_ok()
            && let Some(engine) = read().await?
        {
            return Ok(engine);
        }
        let started = Instant::now();
        let code = blocking(move || {
            let checked = validate::check_engine(&code, &modules.imports);
            let connected = checked.and_then(|()| Dispatcher::for_engine(&code)?.connect(&code));
            connected.map(Bytes::from).map_err(ModuleError::Invalid)
        })
        .await?;
        // No edit changes an engine, so it is compiled only once.
        let compiler = self.compiler.tuned_for(Tuning::FastCode);
        // An engine has no snapshot, so its functions are not kept.
        let compiling = compiler.compile_again(&self.engine, code, &[], &self.memory);
        let compiled = compiling.await?;
        let elapsed = started.elapsed();
        self.metrics.compilations.inc();
        self.metrics.compile_seconds.observe(elapsed.as_secs_f64());
        tracing::info!(%id, ?elapsed, "compiled an engine for scripts");
        let modules = self.clone();
        blocking(move || {
            let name = CodeName::engine(&id);
            // Move the whole struct into the closure, so that its memory reservation stays alive.
            let compiled = compiled;
            let stored = modules
                .cache
                .store(&name, &compiled.code, CodeMetadata::default());
            stored.map_err(unavailable)?;
            modules.read_engine(&id)?.ok_or_else(|| {
                ModuleError::Invalid("the engine exceeds the limits of an instance".into())
            })
        })
        .await
    }

    fn read_engine(&self, id: &ContentId) -> Result<Option<Arc<ScriptEngine>>, ModuleError> {
        if let Some(engine) = self.engines.get(id) {
            return Ok(Some(engine));
        }
        let name = CodeName::engine(id);
        match self.cache.load(&name).map_err(unavailable)? {
            Cached::Module(Compiled { module, .. }) => {
                Ok(Some(self.engines.insert(*id, ScriptEngine { module })))
            }
            Cached::Absent => Ok(None),
            Cached::Damaged(why) | Cached::Incompatible(why) => {
                self.metrics.cache_damaged.inc();
                tracing::warn!(%name, why, "removed a compiled engine that cannot be used");
                Ok(None)
            }
        }
    }

    /// Links compiled code. If it is a script's state, also loads the script's engine.
    pub(super) fn link(&self, compiled: &Compiled) -> Result<PreparedModule, String> {
        let Some(description) = Description::from_module(&compiled.module) else {
            return PreparedModule::link(self.linker_for(&compiled.module), compiled);
        };
        let engine = self
            .read_engine(&description.engine)
            .map_err(|error| error.to_string())?
            .ok_or("its engine is not compiled any more")?;
        let script = Script::new(engine, &compiled.module, description)
            .ok_or("its state has no host function dispatcher")?;
        let linker =
            script::missing_imports::linker_for(&self.linker, &self.imports, &compiled.module)
                .map_err(|error| format!("{error:#}"))?;
        PreparedModule::link_with(&linker, compiled, Some(script))
    }
}
