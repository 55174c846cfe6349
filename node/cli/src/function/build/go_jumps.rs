//! Makes the forward jumps of a Go module direct.
//!
//! Go wraps a function in a loop that begins with a `br_table` on local 0, and compiles each jump to "set local 0, and
//! repeat the loop". So every taken branch pays an epoch check and an indirect jump. If the table's target is a block
//! that is still open, branching to it has the same effect. Backward jumps keep the loop, and with it the timeout.

use wasm_encoder::{CodeSection, InstructionSink, Module, RawSection};
use wasmparser::{BlockType, FunctionBody, Operator, OperatorsReader, Parser, Payload};

const BLOCK_OPCODE: u8 = 0x02;

/// Returns `None` for a module that cannot be read.
pub(super) fn rewrite(wasm: &[u8]) -> Option<Vec<u8>> {
    let mut module = Module::new();
    let mut code = CodeSection::new();
    let mut functions = 0;
    for payload in Parser::new(0).parse_all(wasm) {
        match payload.ok()? {
            Payload::CodeSectionStart { count, .. } => functions = count,
            Payload::CodeSectionEntry(body) => {
                code.raw(
                    rewrite_function(wasm, &body)
                        .as_deref()
                        .unwrap_or(body.as_bytes()),
                );
                if code.len() == functions {
                    module.section(&code);
                }
            }
            other => {
                if let Some((id, range)) = other.as_section() {
                    let data = &wasm[range];
                    module.section(&RawSection { id, data });
                }
            }
        }
    }
    Some(module.finish())
}

/// The start of a function: `loop? block+ local.get 0 br_table`.
struct Dispatch {
    /// The offsets of the loop, and of `local.get 0`.
    loop_at: Option<usize>,
    table_at: usize,
    /// The number of blocks, not counting those around the loop.
    blocks: u32,
    /// The labels of the table, with its default last.
    targets: Vec<u32>,
}

impl Dispatch {
    fn read(operators: &mut OperatorsReader<'_>) -> Option<Self> {
        let mut loop_at = None;
        let mut blocks = 0;
        let table_at = loop {
            match operators.read_with_offset().ok()? {
                // Go first copies its stack pointer.
                (Operator::GlobalGet { .. } | Operator::LocalSet { .. }, _)
                    if blocks == 0 && loop_at.is_none() => {}
                (
                    Operator::Block {
                        blockty: BlockType::Empty,
                    },
                    _,
                ) => blocks += 1,
                (
                    Operator::Loop {
                        blockty: BlockType::Empty,
                    },
                    at,
                ) if loop_at.is_none() => {
                    loop_at = Some(at);
                    blocks = 0;
                }
                (Operator::LocalGet { local_index: 0 }, at) => break at,
                _ => return None,
            }
        };
        let Operator::BrTable { targets: table } = operators.read().ok()? else {
            return None;
        };
        let mut targets: Vec<u32> = table.targets().collect::<Result<_, _>>().ok()?;
        targets.push(table.default());
        targets.iter().all(|label| *label < blocks).then_some(Self {
            loop_at,
            table_at,
            blocks,
            targets,
        })
    }

    fn label(&self, value: i32) -> u32 {
        self.targets[(value.cast_unsigned() as usize).min(self.targets.len() - 1)]
    }
}

/// How much of `i32.const K; local.set 0` the last instructions were.
#[derive(Clone, Copy)]
enum Jump {
    None,
    Pushed(i32),
    Stored(i32),
}

/// Returns `None` for a function of another shape, such as the wrapper of an import.
fn rewrite_function(wasm: &[u8], body: &FunctionBody<'_>) -> Option<Vec<u8>> {
    let range = body.range();
    let mut operators = body.get_operators_reader().ok()?;
    let dispatch = Dispatch::read(&mut operators)?;
    let mut copied = dispatch.table_at;
    let mut out = wasm[range.start..copied].to_vec();
    // An ordinary call passes 0, and need not use the table.
    InstructionSink::new(&mut out)
        .local_get(0)
        .i32_eqz()
        .br_if(dispatch.label(0));
    if let Some(loop_at) = dispatch.loop_at {
        // The loop's label, and how many of the table's blocks are still open.
        let mut depth = dispatch.blocks;
        let mut open_blocks = dispatch.blocks;
        let mut repeats = false;
        let mut jump = Jump::None;
        loop {
            let at = operators.original_position();
            let before = jump;
            jump = Jump::None;
            match (operators.read().ok()?, before) {
                (Operator::I32Const { value }, _) => jump = Jump::Pushed(value),
                (Operator::LocalSet { local_index: 0 }, Jump::Pushed(value)) => {
                    jump = Jump::Stored(value)
                }
                (Operator::Block { .. } | Operator::Loop { .. } | Operator::If { .. }, _) => {
                    depth += 1
                }
                (Operator::End, _) if depth == 0 => break,
                (Operator::End, _) => {
                    depth -= 1;
                    open_blocks = open_blocks.min(depth);
                }
                (Operator::Br { relative_depth }, Jump::Stored(value))
                    if relative_depth == depth =>
                {
                    let level = dispatch.blocks - dispatch.label(value);
                    if level <= open_blocks {
                        out.extend_from_slice(&wasm[copied..at]);
                        InstructionSink::new(&mut out).br(depth - level);
                        copied = operators.original_position();
                    } else {
                        repeats = true;
                    }
                }
                (Operator::Br { relative_depth } | Operator::BrIf { relative_depth }, _) => {
                    repeats |= relative_depth == depth
                }
                _ if has_no_label(wasm[at]) => {}
                _ => return None,
            }
        }
        // A loop that nothing repeats would still pay an epoch check.
        if !repeats {
            out[loop_at - range.start] = BLOCK_OPCODE;
        }
    }
    out.extend_from_slice(&wasm[copied..range.end]);
    Some(out)
}

/// Whether an opcode is known neither to open a block nor to branch.
fn has_no_label(opcode: u8) -> bool {
    matches!(opcode, 0x00 | 0x01 | 0x05 | 0x0f..=0x11 | 0x1a..=0x1c | 0x20..=0xc4 | 0xfc | 0xfd)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const QUICK_ENTRY: &str = "local.get 0 i32.eqz br_if 0";

    /// A function as Go compiles it, with three places to jump to. `code` is at the second.
    fn module(kind: &str, entry: &str, code: &str) -> Vec<u8> {
        let dispatch = format!("{kind} block block block {entry} local.get 0 br_table 0 1 2");
        wat::parse_str(format!(
            "(module (func (param i32) block {dispatch} end end {code} end end end))"
        ))
        .unwrap()
    }

    #[test]
    fn only_forward_jumps_become_direct() {
        for (code, kind, label) in [
            ("i32.const 2 local.set 0 br", "block", 1),
            ("i32.const -1 local.set 0 br", "block", 1),
            ("i32.const 1 local.set 0 br", "loop", 2),
            ("local.get 0 local.set 0 br", "loop", 2),
            ("local.get 0 i32.const 2 local.set 0 br_if", "loop", 2),
        ] {
            let jump = |label: u32| format!("local.get 0 if {code} {label} end");
            let expected = module(kind, QUICK_ENTRY, &jump(label));
            assert_eq!(
                rewrite(&module("loop", "", &jump(2))),
                Some(expected),
                "{code}"
            );
        }
    }

    #[test]
    fn unknown_shapes_stay_as_they_are() {
        for wasm in [
            module("loop", "nop", ""),
            module("loop", "", "local.get 0 br_table 0 1"),
        ] {
            assert_eq!(rewrite(&wasm), Some(wasm));
        }
    }

    proptest! {
        #[test]
        fn a_valid_module_stays_valid(at: prop::sample::Index, byte in 0..0x50_u8) {
            let mut wasm = module("loop", "", "local.get 0 if i32.const 2 local.set 0 br 2 end");
            *at.get_mut(&mut wasm) = byte;
            let rewritten = rewrite(&wasm);
            if wasmparser::validate(&wasm).is_ok() {
                prop_assert!(wasmparser::validate(&rewritten.unwrap()).is_ok());
            }
        }
    }
}
