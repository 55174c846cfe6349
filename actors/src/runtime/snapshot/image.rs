//! Writes a module whose initial memory and globals are the captured state of a guest.

use orama_proto::limits::MIB;
use wasm_encoder::{
    BlockType, ConstExpr, DataCountSection, DataSection, Encode, ExportKind, ExportSection,
    FuncType, Function, FunctionSection, GlobalSection, GlobalType, Ieee32, Ieee64, Instruction,
    MemorySection, MemoryType, Module, RawSection, SectionId, TypeSection, ValType,
};
use wasmparser::{BinaryReaderError, Operator, Parser, Payload, TypeRef};

use super::dry_run::{State, Value};
use super::origin::is_standard_go;
use crate::runtime::headroom::PAGE;

/// Memory is scanned in chunks of this size, and all-zero chunks are omitted.
const CHUNK_BYTES: usize = 4096;
/// The size limit of an image. A larger image would be copied at every start instead of mapped (see `engine.rs`).
const IMAGE_MAX_BYTES: usize = 16 * MIB;

/// Types and functions that are added to a module.
pub(super) struct Additions {
    /// The export by which the module is entered. It is the last of the new functions.
    entry: &'static str,
    /// The added types, as parameters and results.
    types: Vec<(Vec<ValType>, Vec<ValType>)>,
    /// The added functions, each with its type index.
    pub(super) functions: Vec<(u32, Function)>,
}

impl Additions {
    pub(super) fn new(entry: &'static str) -> Self {
        Self {
            entry,
            types: Vec::new(),
            functions: Vec::new(),
        }
    }

    /// Adds the function that is called when the module is entered. It has no parameters and no results.
    pub(super) fn entry(
        entry: &'static str,
        functions: &Functions,
        instructions: &[Instruction<'_>],
    ) -> Self {
        let mut additions = Self::new(entry);
        let mut body = Function::new([]);
        for instruction in instructions.iter().chain([&Instruction::End]) {
            body.instruction(instruction);
        }
        let ty = additions.function_type(functions, &[], &[]);
        additions.functions.push((ty, body));
        additions
    }

    /// The index of a type, which is added if it is missing.
    pub(super) fn function_type(
        &mut self,
        functions: &Functions,
        params: &[ValType],
        results: &[ValType],
    ) -> u32 {
        let known = self
            .types
            .iter()
            .position(|(p, r)| p == params && r == results);
        let at = known.unwrap_or_else(|| {
            self.types.push((params.to_vec(), results.to_vec()));
            self.types.len() - 1
        });
        (functions.types.len() + at) as u32
    }

    pub(super) fn block_type(
        &mut self,
        functions: &Functions,
        params: &[ValType],
        results: &[ValType],
    ) -> BlockType {
        match (params, results) {
            ([], []) => BlockType::Empty,
            ([], [result]) => BlockType::Result(*result),
            _ => BlockType::FunctionType(self.function_type(functions, params, results)),
        }
    }
}

/// The prefix of the names under which the host reads globals that the module itself does not export.
const GLOBAL: &str = "orama:global:";

/// The name under which the host gets the table of a Go program.
pub(super) const TABLE: &str = "orama:table";

/// The index of the global that was exported under this name for the host.
pub(super) fn exposed_global(name: &str) -> Option<u32> {
    name.strip_prefix(GLOBAL)?.parse().ok()
}

/// Exports all mutable globals of a module, and the table of a Go program. `None` when the module cannot be read; the
/// compiler reports why.
pub(crate) fn expose_globals(wasm: &[u8]) -> Option<Vec<u8>> {
    let mut module = Module::new();
    let mut exposed = Vec::new();
    let mut exposes_table = false;
    for payload in Parser::new(0).parse_all(wasm) {
        let payload = payload.ok()?;
        match &payload {
            Payload::TableSection(section) => {
                exposes_table = section.count() > 0 && is_standard_go(wasm)
            }
            Payload::GlobalSection(section) => {
                for (index, global) in (0..).zip(section.clone()) {
                    if global.ok()?.ty.mutable {
                        exposed.push(index);
                    }
                }
            }
            Payload::ExportSection(section) => {
                let mut exports = ExportSection::new();
                for export in section.clone() {
                    let export = export.ok()?;
                    exports.export(export.name, export.kind.into(), export.index);
                }
                for index in &exposed {
                    let name = format!("{GLOBAL}{index}");
                    exports.export(&name, ExportKind::Global, *index);
                }
                if exposes_table {
                    exports.export(TABLE, ExportKind::Table, 0);
                }
                module.section(&exports);
                continue;
            }
            _ => {}
        }
        copy(&mut module, &payload, wasm);
    }
    Some(module.finish())
}

/// Writes the module whose instances begin in this state.
pub(super) fn freeze(wasm: &[u8], state: &State, additions: &Additions) -> Result<Vec<u8>, String> {
    let data = data(&state.memory)?;
    let functions = Functions::read(wasm)?;
    let mut module = Module::new();
    for payload in Parser::new(0).parse_all(wasm) {
        let payload = payload.map_err(unreadable)?;
        match &payload {
            Payload::TypeSection(_) => {
                let mut types = TypeSection::new();
                for ty in &functions.types {
                    let ty = FuncType::try_from(ty.clone()).map_err(|_| unknown("type"))?;
                    types.ty().func_type(&ty);
                }
                for (params, results) in &additions.types {
                    types.ty().function(params.clone(), results.clone());
                }
                module.section(&types);
            }
            Payload::FunctionSection(_) => {
                let mut section = FunctionSection::new();
                let new = additions.functions.iter().map(|(ty, _)| ty);
                for ty in functions.defined.iter().chain(new) {
                    section.function(*ty);
                }
                module.section(&section);
            }
            Payload::MemorySection(section) => {
                let mut memories = MemorySection::new();
                for memory in section.clone() {
                    memories.memory(MemoryType {
                        minimum: (state.memory.len() / PAGE) as u64,
                        ..memory.map_err(unreadable)?.into()
                    });
                }
                module.section(&memories);
            }
            Payload::GlobalSection(section) => {
                let mut globals = GlobalSection::new();
                for (index, global) in (0..).zip(section.clone()) {
                    let global = global.map_err(unreadable)?;
                    let ty = GlobalType::try_from(global.ty).map_err(|_| unknown("global"))?;
                    let initial_value = match state.globals.get(&index) {
                        Some(Value::I32(value)) => ConstExpr::i32_const(*value),
                        Some(Value::I64(value)) => ConstExpr::i64_const(*value),
                        Some(Value::F32(bits)) => ConstExpr::f32_const(Ieee32::new(*bits)),
                        Some(Value::F64(bits)) => ConstExpr::f64_const(Ieee64::new(*bits)),
                        None => {
                            ConstExpr::try_from(global.init_expr).map_err(|_| unknown("global"))?
                        }
                    };
                    globals.global(ty, &initial_value);
                }
                module.section(&globals);
            }
            Payload::ExportSection(section) => {
                let mut exports = ExportSection::new();
                for export in section.clone() {
                    let export = export.map_err(unreadable)?;
                    let index = if export.name == additions.entry {
                        functions.next_index() + additions.functions.len() as u32 - 1
                    } else {
                        export.index
                    };
                    exports.export(export.name, export.kind.into(), index);
                }
                module.section(&exports);
            }
            Payload::DataCountSection { .. } => {
                let count = data.len();
                module.section(&DataCountSection { count });
            }
            Payload::CodeSectionStart { count, range, .. } => {
                let mut code = Vec::with_capacity(range.len() + 64);
                (count + additions.functions.len() as u32).encode(&mut code);
                code.extend_from_slice(after_number(&wasm[range.clone()]));
                for (_, body) in &additions.functions {
                    body.encode(&mut code);
                }
                module.section(&RawSection {
                    id: SectionId::Code.into(),
                    data: &code,
                });
            }
            Payload::CodeSectionEntry(body) => {
                let operators = body.get_operators_reader().map_err(unreadable)?;
                for operator in operators {
                    check(&operator.map_err(unreadable)?)?;
                }
            }
            // The image already contains the effects of these sections.
            Payload::StartSection { .. } | Payload::DataSection(_) => {}
            // Stack traces need the names.
            Payload::CustomSection(section) if section.name() != "name" => {}
            _ => copy(&mut module, &payload, wasm),
        }
    }
    module.section(&data);
    Ok(module.finish())
}

/// The functions and types of a module.
pub(super) struct Functions {
    pub(super) types: Vec<wasmparser::FuncType>,
    /// The types of the imported functions, which come first.
    imported: Vec<u32>,
    /// The types of the functions that the module defines.
    defined: Vec<u32>,
}

impl Functions {
    pub(super) fn read(wasm: &[u8]) -> Result<Self, String> {
        let mut types = Vec::new();
        let mut imported = Vec::new();
        let mut defined = Vec::new();
        for payload in Parser::new(0).parse_all(wasm) {
            match payload.map_err(unreadable)? {
                Payload::TypeSection(section) => {
                    let read: Result<_, _> = section.into_iter_err_on_gc_types().collect();
                    types = read.map_err(unreadable)?;
                }
                Payload::ImportSection(section) => {
                    for import in section.into_imports() {
                        if let TypeRef::Func(ty) = import.map_err(unreadable)?.ty {
                            imported.push(ty);
                        }
                    }
                }
                Payload::FunctionSection(section) => {
                    let read: Result<_, _> = section.into_iter().collect();
                    defined = read.map_err(unreadable)?;
                }
                _ => {}
            }
        }
        Ok(Self {
            types,
            imported,
            defined,
        })
    }

    pub(super) fn imports(&self) -> u32 {
        self.imported.len() as u32
    }

    /// The index of the first added function.
    pub(super) fn next_index(&self) -> u32 {
        self.imports() + self.defined.len() as u32
    }

    pub(super) fn signature(&self, ty: u32) -> Result<&wasmparser::FuncType, String> {
        self.types.get(ty as usize).ok_or_else(|| unknown("type"))
    }

    pub(super) fn type_of(&self, function: u32) -> Result<u32, String> {
        let mut types = self.imported.iter().chain(&self.defined);
        types
            .nth(function as usize)
            .copied()
            .ok_or_else(|| unknown("function"))
    }
}

/// The parts of a memory that are not empty.
fn data(memory: &[u8]) -> Result<DataSection, String> {
    let mut parts: Vec<std::ops::Range<usize>> = Vec::new();
    for (start, chunk) in (0..).step_by(CHUNK_BYTES).zip(memory.chunks(CHUNK_BYTES)) {
        if chunk.iter().all(|byte| *byte == 0) {
            continue;
        }
        let end = start + chunk.len();
        match parts.last_mut() {
            Some(last) if last.end == start => last.end = end,
            _ => parts.push(start..end),
        }
    }
    let span = parts.last().map_or(0, |part| part.end) - parts.first().map_or(0, |part| part.start);
    if span > IMAGE_MAX_BYTES {
        return Err(format!(
            "it has {} MiB of memory in use once it has started; the limit is {}",
            span.div_ceil(MIB),
            IMAGE_MAX_BYTES / MIB
        ));
    }
    let mut section = DataSection::new();
    for part in parts {
        let at = u32::try_from(part.start).map_err(|e| e.to_string())?;
        let data = memory[part].iter().copied();
        section.active(0, &ConstExpr::i32_const(at.cast_signed()), data);
    }
    Ok(section)
}

/// Rejects instructions that would behave differently in the new module: its tables begin as declared, and it
/// has no passive data.
fn check(operator: &Operator<'_>) -> Result<(), String> {
    match operator {
        Operator::TableSet { .. }
        | Operator::TableGrow { .. }
        | Operator::TableFill { .. }
        | Operator::TableCopy { .. }
        | Operator::TableInit { .. }
        | Operator::ElemDrop { .. } => Err("it changes its table".into()),
        Operator::MemoryInit { .. } | Operator::DataDrop { .. } => {
            Err("it fills its memory from passive data segments".into())
        }
        _ => Ok(()),
    }
}

fn copy(module: &mut Module, payload: &Payload<'_>, wasm: &[u8]) {
    if let Some((id, range)) = payload.as_section() {
        let data = &wasm[range];
        module.section(&RawSection { id, data });
    }
}

/// Skips a leading LEB128 number.
fn after_number(bytes: &[u8]) -> &[u8] {
    let last = bytes.iter().position(|byte| byte & 0x80 == 0);
    bytes.get(last.map_or(0, |at| at + 1)..).unwrap_or_default()
}

fn unreadable(e: BinaryReaderError) -> String {
    e.to_string()
}

fn unknown(item: &str) -> String {
    format!("its {item} is of an unsupported kind")
}
