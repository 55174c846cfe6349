//! Resumes functions in the middle, where a guest was calling an import.
//!
//! WebAssembly cannot construct stack frames. So each function on the call stack gets a copy, which restores its locals
//! and skips the instructions that already ran:
//!
//! ```text
//! original                        copy
//! ────────                        ────
//! A                               if resuming { the operands that A had left } else { A }
//! loop                            loop
//!   B                               if resuming { the operands that B had left } else { B }
//!   call f      ← was executing     if resuming { resuming = false; call f's copy } else { call f }
//!   C                               C
//! end                             end
//! ```
//!
//! After resuming, a copy behaves like its original, at the same speed. No other function is changed.

use serde::{Deserialize, Serialize};
use wasm_encoder::{Function, Ieee32, Ieee64, Instruction, ValType};
use wasmparser::{
    FuncToValidate, FuncValidator, FunctionBody, Operator, Parser, ValidPayload, Validator,
    WasmFeatures, WasmModuleResources,
};

use super::dry_run::Value;
use super::image::{Additions, Functions};

/// A function that was running.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Frame {
    /// Its index among the functions that the module defines.
    pub(super) function: u32,
    /// The offset of its current instruction in the module.
    pub(super) offset: u32,
    pub(super) locals: Vec<Value>,
    /// Its operands from the bottom of the stack. Those that the current call has taken are missing, except in
    /// the innermost frame.
    pub(super) operands: Vec<Value>,
}

/// The copies of functions that continue these frames, the innermost first.
pub(super) fn copies(wasm: &[u8], frames: &[Frame]) -> Result<Additions, String> {
    let functions = Functions::read(wasm)?;
    let mut additions = Additions::new("_start");
    let mut bodies: Vec<Option<(u32, Function)>> = frames.iter().map(|_| None).collect();
    let mut validator = Validator::new_with_features(WasmFeatures::all());
    for payload in Parser::new(0).parse_all(wasm) {
        let payload = payload.map_err(describe)?;
        let ValidPayload::Func(function, body) = validator.payload(&payload).map_err(describe)?
        else {
            continue;
        };
        let index = function.index - functions.imports();
        for (depth, frame) in frames.iter().enumerate() {
            if frame.function != index {
                continue;
            }
            let site = CallSite::find(&function, &body, frame)?;
            if depth == 0 && frame.operands.len() != site.operands.len() {
                return Err("the arguments of the import are not known".into());
            }
            // Each copy calls the copy for the next inner frame.
            let inner = depth
                .checked_sub(1)
                .map(|inner| functions.next_index() + inner as u32);
            let copy = site.copy(frame, inner, &functions, &mut additions)?;
            let results = functions.signature(function.ty)?.results().to_vec();
            let ty = additions.function_type(&functions, &[], &value_types(&results)?);
            bodies[depth] = Some((ty, copy));
        }
    }
    let bodies: Option<Vec<_>> = bodies.into_iter().collect();
    additions.functions = bodies.ok_or("a frame has no function")?;
    Ok(additions)
}

/// A block, loop or condition around the call, or the function itself.
struct Level {
    /// The instruction that opens it; the function has none.
    opener: Option<usize>,
    /// Its first instruction, or the first after `else` when the call is there.
    first: usize,
    /// How many operands are below it.
    height: usize,
}

/// The call that was running, within its function.
struct CallSite<'a> {
    operators: Vec<Operator<'a>>,
    call: usize,
    levels: Vec<Level>,
    locals: Vec<ValType>,
    /// The types of all operands just before the call.
    operands: Vec<ValType>,
}

impl<'a> CallSite<'a> {
    fn find<R: WasmModuleResources + Clone>(
        function: &FuncToValidate<R>,
        body: &FunctionBody<'a>,
        frame: &Frame,
    ) -> Result<Self, String> {
        let reader = body.get_operators_reader().map_err(describe)?;
        let read: Result<(Vec<Operator<'a>>, Vec<usize>), _> =
            reader.into_iter_with_offsets().collect();
        let (operators, offsets) = read.map_err(describe)?;
        // A calling frame's offset points at the instruction after the call.
        let after = offsets
            .iter()
            .position(|offset| *offset == frame.offset as usize);
        let is_call = |at: &usize| {
            let call = operators.get(*at);
            matches!(
                call,
                Some(Operator::Call { .. } | Operator::CallIndirect { .. })
            )
        };
        let call = after
            .and_then(|after| after.checked_sub(1))
            .filter(is_call)
            .or(after.filter(is_call))
            .ok_or("a frame is not within a call")?;

        let function = FuncToValidate {
            resources: function.resources.clone(),
            ..*function
        };
        let mut validator = function.into_validator(Default::default());
        let mut reader = body.get_binary_reader();
        validator.read_locals(&mut reader).map_err(describe)?;
        let mut levels = vec![Level {
            opener: None,
            first: 0,
            height: 0,
        }];
        for (at, operator) in operators[..call].iter().enumerate() {
            validator.op(offsets[at], operator).map_err(describe)?;
            match operator {
                Operator::Block { .. } | Operator::Loop { .. } | Operator::If { .. } => {
                    levels.push(Level {
                        opener: Some(at),
                        first: at + 1,
                        height: validator
                            .get_control_frame(0)
                            .map_or(0, |frame| frame.height),
                    });
                }
                Operator::Else => {
                    if let Some(level) = levels.last_mut() {
                        level.first = at + 1;
                    }
                }
                Operator::End => drop(levels.pop()),
                _ => {}
            }
        }
        let locals: Vec<_> = (0..validator.len_locals())
            .filter_map(|index| validator.get_local_type(index))
            .collect();
        Ok(Self {
            call,
            levels,
            locals: value_types(&locals)?,
            operands: operand_types(&validator)?,
            operators,
        })
    }

    /// Copies a function. `inner` is the copy of the function that it calls; the innermost frame calls the
    /// import again.
    fn copy(
        &self,
        frame: &Frame,
        inner: Option<u32>,
        functions: &Functions,
        additions: &mut Additions,
    ) -> Result<Function, String> {
        let resuming = self.locals.len() as u32;
        let locals = self.locals.iter().chain([&ValType::I32]).map(|ty| (1, *ty));
        let mut copy = Function::new(locals.collect::<Vec<_>>());
        for (index, value) in (0..).zip(&frame.locals) {
            copy.instruction(&constant(value));
            copy.instruction(&Instruction::LocalSet(index));
        }
        copy.instructions().i32_const(1).local_set(resuming);

        for (depth, level) in self.levels.iter().enumerate() {
            if let Some(opener) = level.opener {
                self.open(opener, level.first, functions, &mut copy)?;
            }
            let next = self.levels.get(depth + 1);
            let (end, height) = match next.and_then(|next| Some((next.opener?, next.height))) {
                Some(next) => next,
                None => (self.call, self.operands.len()),
            };
            // The condition of an `if` must select the arm that contains the call.
            let condition = matches!(self.operators[end], Operator::If { .. })
                .then(|| next.is_some_and(|next| next.first == end + 1));
            let mut result_types = self.operands[level.height..height].to_vec();
            result_types.extend(condition.map(|_| ValType::I32));
            if end == level.first && result_types.is_empty() {
                continue;
            }
            let block = additions.block_type(functions, &[], &result_types);
            copy.instructions().local_get(resuming).if_(block);
            for at in level.height..height {
                // The call has consumed its arguments. Zeros replace them, and are dropped later.
                let value = frame
                    .operands
                    .get(at)
                    .copied()
                    .or_else(|| Value::zero(self.operands[at]));
                copy.instruction(&constant(&value.ok_or("an operand is not a number")?));
            }
            if let Some(taken) = condition {
                copy.instruction(&Instruction::I32Const(taken.into()));
            }
            copy.instruction(&Instruction::Else);
            self.nested(level.first..end, &mut copy)?;
            copy.instruction(&Instruction::End);
        }
        self.enter(inner, resuming, functions, additions, &mut copy)?;
        self.repeat(self.call + 1..self.operators.len(), &mut copy)?;
        Ok(copy)
    }

    /// Opens a level like the original. If the call is in the second arm of a condition, the first arm is
    /// copied before it.
    fn open(
        &self,
        opener: usize,
        first: usize,
        functions: &Functions,
        copy: &mut Function,
    ) -> Result<(), String> {
        if let Operator::Block { blockty } | Operator::Loop { blockty } | Operator::If { blockty } =
            &self.operators[opener]
            && let wasmparser::BlockType::FuncType(ty) = blockty
            && !functions.signature(*ty)?.params().is_empty()
        {
            return Err("a block takes operands".into());
        }
        self.repeat(opener..first, copy)
    }

    /// Adds the call itself.
    fn enter(
        &self,
        inner: Option<u32>,
        resuming: u32,
        functions: &Functions,
        additions: &mut Additions,
        copy: &mut Function,
    ) -> Result<(), String> {
        let Some(inner) = inner else {
            copy.instructions().i32_const(0).local_set(resuming);
            return self.repeat(self.call..self.call + 1, copy);
        };
        let (ty, indirect) = match &self.operators[self.call] {
            Operator::CallIndirect { type_index, .. } => (*type_index, true),
            Operator::Call { function_index } => (functions.type_of(*function_index)?, false),
            _ => return Err("a frame is not within a call".into()),
        };
        let signature = functions.signature(ty)?;
        let mut params = value_types(signature.params())?;
        params.extend(indirect.then_some(ValType::I32));
        let results = value_types(signature.results())?;
        let block = additions.block_type(functions, &params, &results);
        copy.instructions().local_get(resuming).if_(block);
        for _ in &params {
            copy.instruction(&Instruction::Drop);
        }
        copy.instructions().i32_const(0).local_set(resuming);
        copy.instructions().call(inner).else_();
        self.repeat(self.call..self.call + 1, copy)?;
        copy.instruction(&Instruction::End);
        Ok(())
    }

    /// Copies instructions unchanged.
    fn repeat(&self, range: std::ops::Range<usize>, copy: &mut Function) -> Result<(), String> {
        for operator in &self.operators[range] {
            copy.instruction(&instruction(operator)?);
        }
        Ok(())
    }

    /// Copies instructions into an extra block, and increments the depth of branches that leave it.
    fn nested(&self, range: std::ops::Range<usize>, copy: &mut Function) -> Result<(), String> {
        let mut open_blocks = 0;
        for operator in &self.operators[range] {
            let adjust_depth = |depth: u32| depth + u32::from(depth >= open_blocks);
            let rewritten = match instruction(operator)? {
                Instruction::Br(depth) => Instruction::Br(adjust_depth(depth)),
                Instruction::BrIf(depth) => Instruction::BrIf(adjust_depth(depth)),
                Instruction::BrTable(depths, other) => {
                    let depths: Vec<u32> =
                        depths.iter().map(|depth| adjust_depth(*depth)).collect();
                    Instruction::BrTable(depths.into(), adjust_depth(other))
                }
                other => other,
            };
            copy.instruction(&rewritten);
            match operator {
                Operator::Block { .. } | Operator::Loop { .. } | Operator::If { .. } => {
                    open_blocks += 1;
                }
                Operator::End => open_blocks -= 1,
                _ => {}
            }
        }
        Ok(())
    }
}

fn operand_types<R: WasmModuleResources>(
    validator: &FuncValidator<R>,
) -> Result<Vec<ValType>, String> {
    let height = validator.operand_stack_height() as usize;
    let types: Option<Vec<_>> = (0..height)
        .rev()
        .map(|depth| validator.get_operand_type(depth).flatten())
        .collect();
    value_types(&types.ok_or("an operand has no type")?)
}

fn value_types(types: &[wasmparser::ValType]) -> Result<Vec<ValType>, String> {
    let types: Result<Vec<_>, _> = types.iter().map(|ty| ValType::try_from(*ty)).collect();
    types.map_err(|_| "a type is not supported".into())
}

fn instruction<'a>(operator: &Operator<'a>) -> Result<Instruction<'a>, String> {
    Instruction::try_from(operator.clone()).map_err(|_| "an instruction is not supported".into())
}

fn constant(value: &Value) -> Instruction<'static> {
    match value {
        Value::I32(value) => Instruction::I32Const(*value),
        Value::I64(value) => Instruction::I64Const(*value),
        Value::F32(bits) => Instruction::F32Const(Ieee32::new(*bits)),
        Value::F64(bits) => Instruction::F64Const(Ieee64::new(*bits)),
    }
}

fn describe(e: wasmparser::BinaryReaderError) -> String {
    e.to_string()
}
