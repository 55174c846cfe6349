//! A module that is quick to run and slow to compile.

use wasm_encoder::{
    CodeSection, ConstExpr, DataSection, EntityType, ExportKind, ExportSection, Function,
    FunctionSection, ImportSection, MemorySection, MemoryType, Module, TypeSection, ValType,
};

/// Functions that are compiled and never called; so many take about a second of a processor in a debug build.
const FUNCTIONS: i32 = 600;

/// A module that answers these bytes at once and takes seconds to compile. It is encoded here, since as text it would
/// take longer to parse than to compile.
pub fn slow_to_compile(text: &str) -> Vec<u8> {
    let int = ValType::I32;
    let mut types = TypeSection::new();
    types.ty().function([int; 4], [int]);
    types.ty().function([], []);
    types.ty().function([int; 2], [int]);
    let mut imports = ImportSection::new();
    imports.import(
        "wasi_snapshot_preview1",
        "fd_write",
        EntityType::Function(0),
    );
    let mut functions = FunctionSection::new();
    let mut code = CodeSection::new();

    // The start: a list of one piece at 0, the answer at 64, the number of written bytes at 8.
    functions.function(1);
    let mut start = Function::new([]);
    let at = wasm_encoder::MemArg {
        offset: 0,
        align: 2,
        memory_index: 0,
    };
    let length = i32::try_from(text.len()).expect("a short text");
    let mut body = start.instructions();
    body.i32_const(0).i32_const(64).i32_store(at);
    body.i32_const(4).i32_const(length).i32_store(at);
    body.i32_const(1).i32_const(0).i32_const(1).i32_const(8);
    body.call(0).drop().end();
    code.function(&start);

    for number in 0..FUNCTIONS {
        functions.function(2);
        let mut costly = Function::new([]);
        let mut body = costly.instructions();
        for _ in 0..100 {
            body.local_get(0).local_get(1).i32_mul();
            body.local_get(1).local_get(0).i32_rotl();
            body.i32_xor().local_set(0);
        }
        // Functions that are alike would be compiled once.
        body.local_get(0).i32_const(number).i32_xor().end();
        code.function(&costly);
    }

    let mut memories = MemorySection::new();
    memories.memory(MemoryType {
        minimum: 1,
        maximum: None,
        memory64: false,
        shared: false,
        page_size_log2: None,
    });
    let mut exports = ExportSection::new();
    exports.export("memory", ExportKind::Memory, 0);
    exports.export("_start", ExportKind::Func, 1);
    let mut data = DataSection::new();
    data.active(0, &ConstExpr::i32_const(64), text.bytes());

    let mut module = Module::new();
    module.section(&types).section(&imports).section(&functions);
    module.section(&memories).section(&exports);
    module.section(&code).section(&data);
    module.finish()
}
