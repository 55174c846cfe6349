//! The state of a script: a module that has a memory with its data, and the dispatcher.
//!
//! It is compiled, cached and mapped copy-on-write like any other. It also exports its memory under a second name,
//! which is its [`Description`] as JSON, so that the compiled file says all that is needed to run it.

use orama_proto::ContentId;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use wasm_encoder::{ConstExpr, DataSection, ExportKind, MemorySection, MemoryType, Module};

use super::super::headroom::PAGE;
use super::EnvReads;
use super::dispatcher::{DISPATCHER, Dispatcher};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Description {
    /// The content id of the engine's code.
    pub(crate) engine: ContentId,
    /// The version of the release that the engine is from.
    pub(crate) release: String,
    /// Whether the script has a handler for HTTP requests.
    pub(crate) reads_request: bool,
    /// Whether the script has a handler for WebSocket frames.
    pub(crate) serves_sockets: bool,
    /// Whether the script's engine serves RPC and named entrypoints.
    #[serde(default)]
    pub(crate) serves_entrypoints: bool,
    /// Whether the script is known to lack a message handler. Engines before release 0.2.13 do not report this.
    #[serde(default)]
    pub(crate) lacks_message_handler: bool,
    /// Whether the script is known to lack a schedule handler.
    #[serde(default)]
    pub(crate) lacks_schedule_handler: bool,
    /// Whether the script is known to lack a queue handler. Engines before release 0.2.19 do not report this.
    #[serde(default)]
    pub(crate) lacks_queue_handler: bool,
    /// The script's handlers for events that only Cloudflare has, such as `email`.
    #[serde(default)]
    pub(crate) uncalled_handlers: Vec<String>,
    #[serde(default)]
    pub(crate) env_reads: EnvReads,
    #[serde(default)]
    pub(crate) bindings: BTreeMap<String, String>,
}

impl Description {
    /// Returns `None` unless the module is a script's state. An uploaded module cannot pose as a state, because it must
    /// export a function other than the dispatcher.
    pub(crate) fn from_module(module: &wasmtime::Module) -> Option<Self> {
        let mut functions = module
            .exports()
            .filter(|export| export.ty().func().is_some());
        if functions.any(|function| function.name() != DISPATCHER) {
            return None;
        }
        let mut names = module.exports().map(|export| export.name());
        names.find_map(|name| serde_json::from_str(name).ok())
    }
}

/// Encodes a state module with this initial memory.
pub(super) fn module(
    memory: &[u8],
    dispatcher: &Dispatcher,
    description: &Description,
) -> serde_json::Result<Vec<u8>> {
    let mut memories = MemorySection::new();
    memories.memory(MemoryType {
        minimum: (memory.len() / PAGE) as u64,
        maximum: None,
        memory64: false,
        shared: false,
        page_size_log2: None,
    });
    let mut sections = dispatcher.sections();
    let exports = &mut sections.exports;
    exports.export("memory", ExportKind::Memory, 0);
    exports.export(&serde_json::to_string(description)?, ExportKind::Memory, 0);
    // One segment, since wasmtime copies scattered data into each instance instead of mapping it.
    let first = memory.iter().position(|byte| *byte != 0).unwrap_or(0);
    let end = memory.iter().rposition(|byte| *byte != 0);
    let used = &memory[first..end.map_or(first, |last| last + 1)];
    let offset = ConstExpr::i32_const(i32::try_from(first).unwrap_or(i32::MAX));
    let mut data = DataSection::new();
    data.active(0, &offset, used.iter().copied());
    let mut module = Module::new();
    module.section(&sections.types).section(&sections.imports);
    module.section(&sections.functions).section(&memories);
    module
        .section(&sections.exports)
        .section(&sections.code)
        .section(&data);
    Ok(module.finish())
}
