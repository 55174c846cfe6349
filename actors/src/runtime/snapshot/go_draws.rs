//! Finds the functions through which a standard Go program draws from `math/rand`.
//!
//! Every instance of a snapshot would have the numbers that were drawn before it. These draws make no host call, but
//! they are calls of an interface, and so go through the module's table, where a dry run can intercept them.

use memchr::memmem;
use wasmparser::{ElementItems, Parser, Payload};

/// The source of the package-level functions of `math/rand` and `math/rand/v2`.
const SOURCE: &str = "runtimeSource";
/// How Go's table of function names begins (`runtime.pcHeader`): its version, and the sizes of instructions and pointers.
const HEADER: [u8; 8] = [0xf1, 0xff, 0xff, 0xff, 0, 0, 1, 8];
/// The slot of the first function in the module's table (`funcValueOffset` in Go's linker).
const FIRST_SLOT: u32 = 0x1000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Draw {
    pub(super) slot: u32,
    pub(super) function: u32,
}

/// # Errors
/// The module has such functions, but they cannot be located.
pub(super) fn find(wasm: &[u8], memory: &[u8]) -> Result<Vec<Draw>, String> {
    if memmem::find(memory, SOURCE.as_bytes()).is_none() {
        return Ok(Vec::new());
    }
    let unsupported = "this Go release lists its functions in an unsupported way";
    let functions = table(wasm).ok_or(unsupported)?;
    let names =
        memmem::find_iter(memory, &HEADER).find_map(|at| names(&memory[at..], functions.len()));
    let slots = (FIRST_SLOT..).zip(functions).zip(names.ok_or(unsupported)?);
    let draws = slots.filter(|(_, name)| name.starts_with("math/rand") && name.contains(SOURCE));
    Ok(draws
        .map(|((slot, function), _)| Draw { slot, function })
        .collect())
}

/// The indices of the functions in the module's table.
fn table(wasm: &[u8]) -> Option<Vec<u32>> {
    let section = Parser::new(0)
        .parse_all(wasm)
        .find_map(|payload| match payload {
            Ok(Payload::ElementSection(section)) => Some(section),
            _ => None,
        })?;
    match section.into_iter().next()?.ok()?.items {
        ElementItems::Functions(indices) => indices.into_iter().map(Result::ok).collect(),
        ElementItems::Expressions(..) => None,
    }
}

/// The names in the same order, if `data` begins with a table of `count` functions.
fn names(data: &[u8], count: usize) -> Option<Vec<&str>> {
    let word = |at: usize| Some(u32::from_le_bytes(*data.get(at..)?.first_chunk()?) as usize);
    let field = |index: usize| word(HEADER.len() + 8 * index);
    let texts = field(3)?;
    let entries = field(7)?;
    if field(0)? != count {
        return None;
    }
    let name = |index: usize| {
        let record = entries + word(entries + 8 * index + 4)?;
        let text = data.get(texts + word(record + 4)?..)?;
        // Only the beginning of a name matters, and a long one must not be read once for each function.
        let text = &text[..text.len().min(64)];
        let text = text.split(|byte| *byte == 0).next()?;
        Some(text.utf8_chunks().next().map_or("", |chunk| chunk.valid()))
    };
    (0..count).map(name).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    proptest::proptest! {
        #[test]
        fn a_damaged_table_is_no_panic(words in proptest::collection::vec(0_u32..80, 0..40)) {
            let data = Vec::from_iter(HEADER.into_iter().chain(words.iter().flat_map(|it| it.to_le_bytes())));
            let count = words.first().map_or(0, |it| *it as usize);
            proptest::prop_assert!(names(&data, count).is_none_or(|names| names.len() == count));
        }
    }
}
