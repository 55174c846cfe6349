//! A module that is compiled, linked and checked, ready to be instantiated.

use std::collections::BTreeMap;
use std::sync::Arc;

use orama_proto::function::{
    Compatibility, FunctionSpec, FunctionVersion, WANTS_ENV_EXPORT, WANTS_SECRETS_EXPORT,
};
use orama_proto::gather::Program;
use orama_proto::limits::{MEMORY_MAX_MB, MIB};
use wasmtime::{Extern, ExternType, Instance, InstancePre, Linker, ModuleExport, Store, ValType};

use super::bursts::Bursts;
use super::cache::Compiled;
use super::call::Call;
use super::error::ModuleError;
use super::event_guard::EventGuard;
use super::guest::{Allocator, Guest, Stdout};
use super::headroom::{Headroom, PAGE};
use super::limiter::GUEST_BYTES;
use super::script::Script;
use super::snapshot::ResumeState;
use super::starts::Starts;
use super::warm_memory::LastCall;
use super::wasi;
use crate::budget::RecentPeak;

/// How a guest is run.
pub(crate) enum Mode {
    /// Calls `_start`. Input and output are stdin and stdout.
    Command { start: ModuleExport },
    /// Calls `_initialize`, then `handle`, which gets the input and returns the output.
    Reactor {
        initialize: ModuleExport,
        handle: ModuleExport,
        input: Option<ModuleExport>,
        free: Option<ModuleExport>,
    },
    /// Is not called at all, because the module only serves WebSockets.
    Sockets,
}

/// The exports by which a guest serves one client while that is connected.
#[derive(Clone, Copy)]
pub(crate) struct SocketExports {
    /// Called once, before anything else: `_initialize`, or else `_start`.
    pub(crate) begin: Option<ModuleExport>,
    pub(crate) open: ModuleExport,
    pub(crate) frame: ModuleExport,
    pub(crate) close: ModuleExport,
    /// The allocator for messages to the guest. The host never frees them.
    pub(crate) input: ModuleExport,
}

pub struct PreparedModule {
    pub(crate) pre: InstancePre<Guest>,
    /// Set for a script. `pre` and `memory` then refer to the state module, and all other exports to the engine.
    pub(crate) script: Option<Script>,
    pub(crate) mode: Mode,
    pub(crate) sockets: Option<SocketExports>,
    pub(crate) memory: ModuleExport,
    pub(crate) allocator: Option<ModuleExport>,
    pub(crate) headroom: Headroom,
    /// Set for a snapshot, which resumes a guest after its start-up.
    pub(crate) resumed: Option<Box<ResumeState>>,
    /// How the functions that run this module start.
    pub(crate) starts: Starts,
    pub(crate) last_call: LastCall,
    pub(super) bursts: Bursts,
    /// The memory that its recent calls took.
    pub(crate) recent: Arc<RecentPeak>,
    /// Whether the module can read the HTTP request that starts it.
    pub(crate) reads_request: bool,
    /// Whether it is a compiled program that can run as a Durable Object.
    serves_objects: bool,
    /// Whether it is a command that can ask for another invocation.
    pub(crate) is_reusable: bool,
    /// Whether it may be a standard Go program.
    may_be_go: bool,
    /// Whether it is a Go command with `web.Serve`.
    pub(crate) is_web_server: bool,
    /// Whether it may continue after its response.
    pub(crate) responds_early: bool,
    /// Whether it gets its function's variables through WASI.
    pub(crate) wants_env: bool,
    /// Whether it also gets the secrets through WASI.
    pub(crate) wants_secrets: bool,
    /// The memory that the module declares.
    min_memory_bytes: usize,
}

impl std::fmt::Debug for PreparedModule {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("PreparedModule")
            .field("min_memory_bytes", &self.min_memory_bytes)
            .finish_non_exhaustive()
    }
}

impl PreparedModule {
    /// Links a validated module. This can still fail if a different release validated it.
    pub(crate) fn link(linker: &Linker<Guest>, compiled: &Compiled) -> Result<Self, String> {
        Self::link_with(linker, compiled, None)
    }

    /// Like [`Self::link`], for a module that may be the state of a script.
    pub(crate) fn link_with(
        linker: &Linker<Guest>,
        compiled: &Compiled,
        script: Option<Script>,
    ) -> Result<Self, String> {
        let module = &compiled.module;
        let code = script
            .as_ref()
            .map_or(module, |script| &script.engine.module);
        let description = script.as_ref().map(|script| &script.description);
        // Build the memory image now, so that the first call does not pay for it.
        module
            .initialize_copy_on_write_image()
            .map_err(|e| format!("{e:#}"))?;
        let function =
            |name: &str, params: &[ValType], results: &[ValType]| match code.get_export(name) {
                Some(ExternType::Func(ty))
                    if types_match(ty.params(), params) && types_match(ty.results(), results) =>
                {
                    code.get_export_index(name)
                }
                _ => None,
            };
        let missing = |name: &str| format!("the compiled module has no matching export {name}");
        let i32 = &[ValType::I32][..];
        let malloc = function("malloc", i32, i32);
        let allocator = function("orama_alloc", i32, i32).or(malloc);
        let start = function("_start", &[], &[]);
        let initialize = function("_initialize", &[], &[]);
        let pair = &[ValType::I32, ValType::I32][..];
        let sockets = || {
            Some(SocketExports {
                begin: initialize.or(start),
                open: function("ws_open", pair, i32)?,
                frame: function("ws_frame", pair, i32)?,
                close: function("ws_close", pair, &[])?,
                input: allocator?,
            })
        };
        let sockets = sockets().filter(|_| description.is_none_or(|script| script.serves_sockets));
        let reads_request = match description {
            Some(script) => script.reads_request,
            None => code.imports().any(|i| i.name() == "get_http_request"),
        };
        let mode = match start {
            Some(start) => Mode::Command { start },
            None if sockets.is_some() && code.get_export("handle").is_none() => Mode::Sockets,
            None => Mode::Reactor {
                initialize: initialize.ok_or_else(|| missing("_initialize"))?,
                handle: function("handle", pair, &[ValType::I64])
                    .ok_or_else(|| missing("handle"))?,
                // `free` is used only together with `malloc`.
                free: malloc.as_ref().and_then(|_| function("free", i32, &[])),
                input: malloc.or(allocator),
            },
        };
        let imports = |name: &str| module.imports().any(|import| import.name() == name);
        let is_reusable = start.is_some() && imports("next_invocation");
        // Go's runtime always imports this, and other languages rarely do.
        let may_be_go = script.is_none() && imports("sched_yield");
        let wants_env = module.get_export(WANTS_ENV_EXPORT).is_some();
        let wants_secrets = module.get_export(WANTS_SECRETS_EXPORT).is_some();
        let pages = module.resources_required().max_initial_memory_size;
        let pages = usize::try_from(pages.unwrap_or(0)).unwrap_or(usize::MAX);
        let initial = pages.saturating_mul(PAGE);
        let headroom = compiled.metadata.headroom;
        Ok(Self {
            pre: linker
                .instantiate_pre(module)
                .map_err(|e| format!("{e:#}"))?,
            mode,
            sockets,
            memory: match module.get_export("memory") {
                Some(ExternType::Memory(_)) => module.get_export_index("memory"),
                _ => None,
            }
            .ok_or_else(|| missing("memory"))?,
            allocator,
            headroom,
            resumed: compiled.metadata.resumed.clone(),
            starts: Starts::default(),
            last_call: LastCall::default(),
            bursts: Bursts::default(),
            reads_request,
            serves_objects: imports("durable_self"),
            is_reusable,
            may_be_go,
            // Only the SDK's package `web` imports this.
            is_web_server: may_be_go && start.is_some() && imports("log_stdout"),
            responds_early: imports("send_response"),
            wants_env,
            wants_secrets,
            recent: Arc::new(RecentPeak::new(initial.saturating_add(GUEST_BYTES))),
            min_memory_bytes: initial.saturating_sub(headroom.bytes as usize),
            script,
        })
    }

    /// Creates the instance that has the guest's exports, and stores its memory in the `Guest`.
    pub(crate) async fn instantiate(&self, store: &mut Store<Guest>) -> wasmtime::Result<Instance> {
        let instance = self.pre.instantiate_async(&mut *store).await?;
        let memory = instance
            .get_module_export(&mut *store, &self.memory)
            .and_then(Extern::into_memory);
        store.data_mut().memory = memory;
        match (&self.script, memory) {
            (Some(script), Some(memory)) => script.instantiate(store, instance, memory).await,
            _ => Ok(instance),
        }
    }

    /// The variables that the module gets through WASI.
    pub(crate) fn env<'a>(&self, spec: &'a FunctionSpec) -> &'a BTreeMap<String, String> {
        static NONE: BTreeMap<String, String> = BTreeMap::new();
        if self.wants_env {
            &spec.env_vars
        } else {
            &NONE
        }
    }

    /// The program of a version that runs this module.
    pub fn program(&self, function: &FunctionVersion) -> Program {
        let mut program = Program::of(function.wasm_cid, &function.name, &function.spec);
        if !self.wants_env {
            program.env.clear();
        }
        program
    }

    /// Describes the bindings of a Worker that has any.
    pub(crate) fn bindings(&self) -> Option<&BTreeMap<String, String>> {
        Some(&self.script.as_ref()?.description.bindings).filter(|it| !it.is_empty())
    }

    /// The release whose engine runs the module, if it is a script.
    pub(crate) fn engine_release(&self) -> Option<&str> {
        Some(&self.script.as_ref()?.description.release)
    }

    /// Checks the module against a version's settings: its declared memory must be within the limit, and it must
    /// support `ws_persistent`, `stream_request`, `durable_objects` and `reuse` if they are set.
    pub fn check(&self, spec: &FunctionSpec) -> Result<(), ModuleError> {
        let persistent = spec.options.ws_persistent;
        if persistent && self.sockets.is_none() && self.script.is_some() {
            return Err(ModuleError::Invalid(
                "`ws_persistent: true` needs a script with a handler `frame`".into(),
            ));
        }
        if spec.options.ws_events && self.sockets.is_none() && self.script.is_some() {
            return Err(ModuleError::Invalid(
                "`ws_events: true` needs a script with a handler `frame`".into(),
            ));
        }
        if persistent && self.sockets.is_none() {
            return Err(ModuleError::Invalid(
                "`ws_persistent: true` needs a module that exports `ws_open` and `ws_frame` with type (i32, i32) -> (i32), `ws_close` with type (i32, i32) -> (), and `orama_alloc` or `malloc`"
                    .into(),
            ));
        }
        if !persistent && matches!(self.mode, Mode::Sockets) {
            return Err(ModuleError::Invalid(
                "the module exports `ws_frame` but neither `_start` nor `handle`: it needs `ws_persistent: true` in function.yaml"
                    .into(),
            ));
        }
        if spec.options.stream_request && !matches!(self.mode, Mode::Command { .. }) {
            return Err(ModuleError::Invalid(
                "`stream_request: true` needs a module that exports `_start` and reads its input from stdin".into(),
            ));
        }
        if !spec.options.durable_objects.is_empty()
            && let Some(need) = self.missing_for_objects(spec)
        {
            return Err(ModuleError::Invalid(format!(
                "`durable_objects` needs {need}"
            )));
        }
        if spec.options.reuse && !self.is_reusable {
            let remedy = match self.script {
                Some(_) => "build the script with `orama` 0.2.13 or later",
                None => {
                    "use SDK 0.2.13 or later, and in Rust `serve_json` or `serve` instead of `handle` or `run`; other languages call `next_invocation`"
                }
            };
            return Err(ModuleError::Invalid(format!(
                "`reuse: true` needs a module that can serve more than one invocation: {remedy}"
            )));
        }
        if !spec.options.args.is_empty() && self.script.is_some() {
            return Err(ModuleError::Invalid(
                "a script has no arguments: remove `args`, and use `env`".into(),
            ));
        }
        for (name, value) in self.env(spec) {
            if let Some(problem) = wasi::variable_problem(name, value) {
                return Err(ModuleError::Invalid(format!(
                    "{name:?} in `env` cannot be an environment variable: {problem}"
                )));
            }
        }
        if self.fits(spec) {
            return Ok(());
        }
        if self.script.is_some() {
            return Err(ModuleError::Invalid(format!(
                "the script's code and top level take {} MB of memory, but its limit is {} MB: raise `memory` in function.yaml, up to {MEMORY_MAX_MB}",
                self.min_memory_bytes.div_ceil(MIB),
                spec.memory_limit_mb
            )));
        }
        Err(ModuleError::Invalid(format!(
            "the module declares at least {} MB of memory ({} pages), its memory limit is {} MB",
            self.min_memory_bytes.div_ceil(MIB),
            self.min_memory_bytes / PAGE,
            spec.memory_limit_mb
        )))
    }

    /// What the module or its settings lack for serving Durable Objects, if anything.
    fn missing_for_objects(&self, spec: &FunctionSpec) -> Option<&'static str> {
        let mut imports = self.pre.module().imports();
        let takes_events = imports.any(|import| import.name() == "durable_next_event");
        if self.script.is_some() {
            if !takes_events {
                return Some(
                    "a script that was built with this setting, by `orama` 0.3.3 or later: build it again",
                );
            }
            // An object's event loop cannot wait for blocking I/O.
            let is_serial = spec.options.compatibility != Compatibility::Workers;
            return is_serial
                .then_some("`compatibility: workers` in the function.yaml of a script");
        }
        if !takes_events {
            return Some(
                "a module that serves objects: register the classes with the Go or Rust SDK 0.3.3 or later; other languages call `durable_next_event`",
            );
        }
        let is_command = matches!(self.mode, Mode::Command { .. });
        (!is_command).then_some("a module that exports `_start`, which runs each object")
    }

    /// The size of the memory before the guest grows it.
    pub(crate) fn initial_memory_bytes(&self) -> usize {
        self.min_memory_bytes + self.headroom.bytes as usize
    }

    /// Whether the module can run with a function's settings.
    pub(crate) fn fits(&self, spec: &FunctionSpec) -> bool {
        self.min_memory_bytes <= spec.memory_limit_bytes()
    }

    /// The state for a call of a new instance.
    pub(crate) fn guest(&self, call: Call, stdout: Stdout) -> Guest {
        let mut guest = Guest::new(call, self.allocator(), stdout, self.headroom);
        guest.wants_env = self.wants_env;
        guest.wants_secrets = self.wants_secrets;
        guest.may_be_go = self.may_be_go;
        guest.is_starting_server =
            self.is_web_server && guest.kind.has_client_input(guest.trigger, guest.lineage);
        if self.serves_objects && guest.event_guard == EventGuard::Program {
            guest.event_guard = EventGuard::Objects;
        }
        guest
    }

    pub(crate) fn allocator(&self) -> Allocator {
        self.allocator.map_or(Allocator::None, Allocator::Export)
    }
}

fn types_match(found: impl ExactSizeIterator<Item = ValType>, wanted: &[ValType]) -> bool {
    found.len() == wanted.len() && found.zip(wanted).all(|(a, b)| ValType::eq(&a, b))
}
