//! Resumes a standard Go program at the call of an import.
//!
//! A goroutine may be suspended at any call, so Go keeps every value that outlives a call on its own stack in linear
//! memory. The WebAssembly frames can be dropped, and a loop (`wasm_pc_f_loop`) resumes the function that this stack
//! names. Each import is called by a small wrapper without branches, which also reads its arguments from that stack. So
//! restoring the memory and globals, calling the wrapper again, and then entering the loop resumes the guest.

use wasm_encoder::Instruction;
use wasmparser::{FunctionBody, Operator, Parser, Payload};

use super::dry_run::End;
use super::image::{Additions, Functions};

/// The maximum size of an import's wrapper, in bytes.
const CALLER_BYTES: usize = 400;
/// The maximum number of instructions in `_start`.
const START_LENGTH: usize = 12;

/// Builds a `_start` that resumes at the call with which a run ended.
///
/// # Errors
/// The program's code has an unexpected shape.
pub(super) fn resumption(wasm: &[u8], end: &End) -> Result<Additions, String> {
    let mut start = None;
    let mut bodies = Vec::new();
    for payload in Parser::new(0).parse_all(wasm) {
        match payload.map_err(|e| e.to_string())? {
            Payload::ExportSection(section) => {
                for export in section {
                    let export = export.map_err(|e| e.to_string())?;
                    if export.name == "_start" {
                        start = Some(export.index);
                    }
                }
            }
            Payload::CodeSectionEntry(body) => bodies.push(body),
            _ => {}
        }
    }
    let functions = Functions::read(wasm)?;
    let run_loop = start
        .and_then(|index| bodies.get(index.checked_sub(functions.imports())? as usize))
        .and_then(run_loop)
        .ok_or("this Go release starts programs in an unsupported way")?;
    let wrapper = |import| {
        let mut callers = (functions.imports()..)
            .zip(&bodies)
            .filter(|(_, body)| calls_only(body, import))
            .map(|(index, _)| index);
        callers.next().filter(|_| callers.next().is_none())
    };
    let caller = match *end {
        End::Function(function) => function,
        End::Import(import) => {
            wrapper(import).ok_or("this Go release calls imports in an unsupported way")?
        }
        End::Done(_) | End::Trap(_) => {
            return Err(format!("the end of its start-up was not found ({end:?})"));
        }
    };
    let instructions = [
        // The argument is the wrapper's resume point. Its result is not needed.
        Instruction::I32Const(0),
        Instruction::Call(caller),
        Instruction::Drop,
        Instruction::Call(run_loop),
    ];
    Ok(Additions::entry("_start", &functions, &instructions))
}

/// `_start` sets the stack, calls the runtime's first function, then the loop.
fn run_loop(start: &FunctionBody<'_>) -> Option<u32> {
    let operators: Vec<_> = start.get_operators_reader().ok()?.into_iter().collect();
    let callees: Vec<u32> = operators
        .iter()
        .filter_map(|operator| match operator {
            Ok(Operator::Call { function_index }) => Some(*function_index),
            _ => None,
        })
        .collect();
    match callees[..] {
        [_, run_loop] if operators.len() <= START_LENGTH => Some(run_loop),
        _ => None,
    }
}

/// Whether a function calls this import and no other function, has no branches, and leaves Go's stack pointer (the
/// first global) alone until then: it can be called again.
fn calls_only(body: &FunctionBody<'_>, import: u32) -> bool {
    if body.range().len() > CALLER_BYTES {
        return false;
    }
    let mut has_called = false;
    for operator in body.get_operators_reader().into_iter().flatten() {
        match operator {
            Ok(Operator::Call { function_index }) if function_index == import && !has_called => {
                has_called = true;
            }
            Ok(Operator::GlobalSet { global_index: 0 }) if !has_called => return false,
            Err(_)
            | Ok(
                Operator::Call { .. }
                | Operator::CallIndirect { .. }
                | Operator::Loop { .. }
                | Operator::Block { .. }
                | Operator::If { .. },
            ) => return false,
            Ok(_) => {}
        }
    }
    has_called
}
