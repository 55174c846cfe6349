//! Names the functions in which a standard Go program ran out of time.
//!
//! A module has no names in WebAssembly's own section, but Go keeps a table of its functions in memory. The guest controls
//! that memory, so every read is checked.

use memchr::memmem;
use wasmtime::{AsContext, Store, WasmBacktrace};

use super::guest::Guest;

/// How Go's table of functions begins since Go 1.20, with a pointer size of 8.
const TABLE_MARK: [u8; 8] = [0xf1, 0xff, 0xff, 0xff, 0, 0, 1, 8];
/// The CLI's addition to Go's runtime has this before a pointer to the saved registers of the handler's goroutine.
const HANDLER_MARK: &[u8] = b"\xffhandler's stack";
/// The upper part of a Go address is this plus the index of a function, without imports.
const FIRST_FUNCTION: u64 = 0x1000;
const FRAMES_MAX: usize = 64;
const NAMES_MAX: usize = 8;
const NAME_MAX_BYTES: usize = 200;
/// The most entries of a function's table of frame sizes that are read.
const SIZES_MAX: usize = 64;

/// The functions that are running, by their indexes without imports, the innermost first.
pub(super) fn running(store: impl AsContext) -> Vec<u32> {
    let backtrace = WasmBacktrace::force_capture(store);
    let index = |frame: &wasmtime::FrameInfo| {
        let imports = u32::try_from(frame.module().imports().len()).ok()?;
        frame.func_index().checked_sub(imports)
    };
    backtrace.frames().iter().filter_map(index).collect()
}

/// Logs where a guest was when its time was up. Does nothing for other languages.
pub(super) fn log_position(store: &mut Store<Guest>) {
    let Some(memory) = store.data().memory else {
        return;
    };
    let (memory, guest) = memory.data_and_store_mut(store);
    let names = position(memory, &guest.running_functions);
    if !names.is_empty() {
        let line = format!("it timed out in {}", names.join(", called by "));
        guest.log.warn(&line);
    }
}

fn position(memory: &[u8], running: &[u32]) -> Vec<String> {
    let Some(table) = Table::find(memory) else {
        return Vec::new();
    };
    // The frames outside the scheduler's are those of whichever goroutine ran last.
    let is_switch = |function| table.name(function).is_some_and(|it| it == "runtime.mcall");
    let running = running.iter().map(|index| u64::from(*index));
    let names = table.names(running.take_while(|function| !is_switch(*function)));
    // If only the scheduler runs, the handler is waiting.
    if names.is_empty() {
        table.names(table.waiting_handler().unwrap_or_default().into_iter())
    } else {
        names
    }
}

fn bytes_at<const N: usize>(memory: &[u8], address: u64) -> Option<[u8; N]> {
    let rest = memory.get(usize::try_from(address).ok()?..)?;
    rest.first_chunk().copied()
}

fn u64_at(memory: &[u8], address: u64) -> Option<u64> {
    bytes_at(memory, address).map(u64::from_le_bytes)
}

fn u32_at(memory: &[u8], address: u64) -> Option<u64> {
    bytes_at(memory, address).map(|bytes| u32::from_le_bytes(bytes).into())
}

/// Go's `pclntab`, by the addresses of its parts.
struct Table<'a> {
    memory: &'a [u8],
    count: u64,
    names: u64,
    values: u64,
    functions: u64,
}

impl<'a> Table<'a> {
    fn find(memory: &'a [u8]) -> Option<Self> {
        let start = memmem::find(memory, &TABLE_MARK)? as u64;
        let field = |index: u64| u32_at(memory, start + 8 * index);
        Some(Self {
            memory,
            count: field(1)?,
            names: start + field(4)?,
            values: start + field(7)?,
            functions: start + field(8)?,
        })
    }

    /// A field of a function's record: 1 is its name, and 4 its frame sizes. The table is in the module's order.
    fn field(&self, function: u64, index: u64) -> Option<u64> {
        let entry = (function < self.count).then(|| self.functions + 8 * function)?;
        let record = self.functions + u32_at(self.memory, entry + 4)?;
        u32_at(self.memory, record + 4 * index)
    }

    fn name(&self, function: u64) -> Option<String> {
        let start = usize::try_from(self.names + self.field(function, 1)?).ok()?;
        let name = self.memory.get(start..)?.iter().take(NAME_MAX_BYTES);
        let name = Vec::from_iter(name.copied().take_while(|byte| *byte != 0));
        Some(String::from_utf8_lossy(&name).into_owned())
    }

    /// Leaves out Go's runtime and the SDK's callers of the handler. A long list keeps its outer end, where the
    /// program's own functions are.
    fn names(&self, functions: impl Iterator<Item = u64>) -> Vec<String> {
        let is_internal = |name: &str| {
            let prefixes = ["runtime.", "internal/", "net/http.HandlerFunc."];
            !name.contains('.') || prefixes.iter().any(|prefix| name.starts_with(prefix))
        };
        let mut names = Vec::from_iter(functions.filter_map(|function| self.name(function)));
        names.retain(|name| !is_internal(name));
        names.dedup();
        let is_sdk = |name: &String| name.starts_with("orama/fn");
        let own = names.iter().take_while(|name| is_sdk(name)).count();
        let callers = names.iter().skip(own).position(is_sdk);
        names.truncate(callers.map_or(names.len(), |position| own + position));
        if names.len() > NAMES_MAX {
            names.splice(1..=names.len() - NAMES_MAX + 1, ["…".to_owned()]);
        }
        names
    }

    /// The size of a function's frame at its calls, which is the largest. Each entry of the table is a change of the
    /// size and a distance, and a change of 0 ends it.
    fn frame_bytes(&self, function: u64) -> Option<u64> {
        let start = usize::try_from(self.values + self.field(function, 4)?).ok()?;
        let mut rest = self.memory.get(start..)?;
        let mut size = -1_i64;
        let mut largest = 0;
        for _ in 0..SIZES_MAX {
            let change = i64::from(prost::encoding::decode_varint(&mut rest).ok()? as u32);
            if change == 0 {
                break;
            }
            size += (change >> 1) ^ -(change & 1);
            largest = largest.max(size);
            prost::encoding::decode_varint(&mut rest).ok()?;
        }
        u64::try_from(largest).ok()
    }

    /// The functions on the stack of the handler's goroutine. Go clears its saved stack pointer while it runs.
    fn waiting_handler(&self) -> Option<Vec<u64>> {
        let mark = memmem::find(self.memory, HANDLER_MARK)? + HANDLER_MARK.len();
        let registers = u32_at(self.memory, mark as u64)?;
        let mut pointer = u32_at(self.memory, registers).filter(|it| *it != 0)?;
        let mut address = u64_at(self.memory, registers + 8);
        let mut functions = Vec::new();
        while functions.len() < FRAMES_MAX
            && let Some(function) = address.and_then(|it| (it >> 16).checked_sub(FIRST_FUNCTION))
            && let Some(frame_bytes) = self.frame_bytes(function)
            && self.name(function)? != "runtime.goexit"
        {
            functions.push(function);
            address = u64_at(self.memory, pointer + frame_bytes);
            pointer += frame_bytes + 8;
        }
        Some(functions)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn any_memory_gives_a_bounded_list(
            words in prop::collection::vec(prop_oneof![0..400_u64, 0x1000_0000..0x1004_0000_u64, any::<u64>()], 0..60),
            running in prop::collection::vec(0..4_u32, 0..20),
        ) {
            let words = Vec::from_iter(words.iter().flat_map(|word| word.to_le_bytes()));
            let memory = [&TABLE_MARK, &words[..], HANDLER_MARK, &words[..]].concat();
            let names = position(&memory, &running);
            prop_assert!(names.len() <= NAMES_MAX);
            prop_assert!(names.iter().all(|name| name.chars().count() <= NAME_MAX_BYTES));
        }
    }
}
