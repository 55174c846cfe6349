//! Splits a deployed bundle: the module of an engine, with a script's files in a custom section.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use orama_proto::ContentId;
use wasm_encoder::{Module, RawSection};
use wasmparser::{Data, DataKind, Operator, Parser, Payload};

/// The custom section with the script's files. Only the engine knows their format.
const FILES: &str = "orama.script";
/// The custom section with the version of the release that the engine is from.
const RELEASE: &str = "orama.engine";
const RELEASE_MAX_BYTES: usize = 32;
/// The custom section that describes a Worker's bindings. A larger one is ignored, since each version stores it.
const BINDINGS: &str = "orama.bindings";
const BINDINGS_MAX_BYTES: usize = 4096;

pub(crate) struct Bundle {
    /// The engine without data, start function and custom sections, which is the same for all scripts that it runs.
    pub(crate) code: Bytes,
    pub(crate) engine: ContentId,
    pub(super) release: String,
    pub(super) bindings: BTreeMap<String, String>,
    /// The engine's data segments, each with its address.
    pub(super) data: Vec<(usize, Bytes)>,
    pub(super) files: Bytes,
}

/// Whether a module carries a script.
fn is_script(wasm: &[u8]) -> bool {
    let mut payloads = Parser::new(0).parse_all(wasm).map_while(Result::ok);
    payloads.any(|part| matches!(part, Payload::CustomSection(custom) if custom.name() == FILES))
}

impl Bundle {
    /// `None` for a module without a script. This does not validate the code.
    pub(crate) fn parse(wasm: &Bytes) -> Result<Option<Self>, String> {
        if !is_script(wasm) {
            return Ok(None);
        }
        let invalid = |e: wasmparser::BinaryReaderError| format!("the module is not valid: {e}");
        let mut code = Module::new();
        let mut data = Vec::new();
        let mut files = Bytes::new();
        let mut release = String::new();
        let mut bindings = BTreeMap::new();
        for payload in Parser::new(0).parse_all(wasm) {
            match payload.map_err(invalid)? {
                Payload::CustomSection(custom) => match (custom.name(), custom.data()) {
                    (FILES, bytes) => files = wasm.slice_ref(bytes),
                    (RELEASE, bytes) => release = version(bytes),
                    (BINDINGS, json) if json.len() <= BINDINGS_MAX_BYTES => {
                        bindings = serde_json::from_slice(json).unwrap_or_default();
                    }
                    _ => {}
                },
                // Drop the linker's start function: it clears variables, which would erase the top level's state in
                // each call.
                Payload::DataCountSection { .. } | Payload::StartSection { .. } => {}
                Payload::DataSection(section) => {
                    for segment in section {
                        let segment = segment.map_err(invalid)?;
                        let offset = address(&segment)
                            .ok_or("the data of a script's engine must have fixed addresses")?;
                        data.push((offset, wasm.slice_ref(segment.data)));
                    }
                }
                other => copy(&mut code, other.as_section(), wasm)?,
            }
        }
        let code = Bytes::from(code.finish());
        Ok(Some(Self {
            engine: ContentId::of(&code),
            code,
            release,
            bindings,
            data,
            files,
        }))
    }
}

fn copy(to: &mut Module, section: Option<(u8, Range<usize>)>, wasm: &[u8]) -> Result<(), String> {
    if let Some((id, range)) = section {
        let data = wasm.get(range).ok_or("the module ends within a section")?;
        to.section(&RawSection { id, data });
    }
    Ok(())
}

fn address(segment: &Data<'_>) -> Option<usize> {
    let DataKind::Active { offset_expr, .. } = &segment.kind else {
        return None;
    };
    match offset_expr.get_operators_reader().read() {
        Ok(Operator::I32Const { value }) => usize::try_from(value).ok(),
        _ => None,
    }
}

/// Keeps only the characters that are valid in a version, because it is shown to users.
fn version(bytes: &[u8]) -> String {
    let is_allowed = |byte: &&u8| byte.is_ascii_alphanumeric() || b".-+".contains(byte);
    let allowed = bytes.iter().filter(is_allowed).take(RELEASE_MAX_BYTES);
    allowed.copied().map(char::from).collect()
}
