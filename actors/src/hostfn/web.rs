//! Runs the algorithms of `orama-web` for the JavaScript engine.
//!
//! The guest copies the result itself, with a second call, which is cheaper than entering its allocator.

use orama_proto::limits::MIB;
use orama_proto::topology::Release;
use orama_web::{Error, Request, Session};
use wasmtime::Caller;

use crate::runtime::guest::Guest;
use crate::runtime::import::{Import, import};
use crate::runtime::memory::{GuestMemory, split};

/// The size limit of an argument. The guest's thread does nothing else while it is processed.
const ARGUMENT_MAX_BYTES: usize = 16 * MIB;

pub(crate) const FAMILY: &[Import] = &[
    import!(web_call(operation: u32, operation_len: u32, options: u32, options_len: u32, first: u32, first_len: u32, second: u32, second_len: u32) -> i64 = call).since(Release::ASYNC_IO),
    import!(web_result(buffer: u32, buffer_len: u32) = copy_result).since(Release::ASYNC_IO),
];

#[derive(Default)]
struct State {
    session: Session,
    /// The result or the error message of the last call, until the guest copies it.
    result: Vec<u8>,
}

/// Returns the length of the result, or the negated length of an error of the form `Name: message`.
#[allow(clippy::too_many_arguments, reason = "four byte ranges of the guest")]
fn call(
    caller: &mut Caller<'_, Guest>,
    operation: u32,
    operation_len: u32,
    options: u32,
    options_len: u32,
    first: u32,
    first_len: u32,
    second: u32,
    second_len: u32,
) -> i64 {
    let (memory, guest) = split(caller);
    let mut run = || {
        let operation = String::from_utf8_lossy(argument(&memory, operation, operation_len)?);
        let request = Request {
            options: argument(&memory, options, options_len)?,
            first: argument(&memory, first, first_len)?,
            second: argument(&memory, second, second_len)?,
        };
        let result = guest
            .notes
            .of::<State>()
            .session
            .call(&operation, &request)?;
        let kept = guest.account.keep(result.len());
        kept.map_err(|stop| Error::range_error(stop.to_string()))?;
        Ok::<_, Error>(result)
    };
    let (sign, result) = match run() {
        Ok(result) => (1, result),
        Err(error) => (-1, error.to_string().into_bytes()),
    };
    let length = i64::try_from(result.len()).unwrap_or(i64::MAX);
    guest.notes.of::<State>().result = result;
    sign * length
}

fn argument<'a>(memory: &'a GuestMemory<'_>, ptr: u32, len: u32) -> Result<&'a [u8], Error> {
    if len as usize > ARGUMENT_MAX_BYTES {
        let message = format!("the input has {len} bytes, the limit is {ARGUMENT_MAX_BYTES}");
        return Err(Error::range_error(message));
    }
    let outside = |_| Error::type_error("an argument is not within the function's memory");
    memory.read(ptr, len).map_err(outside)
}

fn copy_result(caller: &mut Caller<'_, Guest>, buffer: u32, buffer_len: u32) {
    let (mut memory, guest) = split(caller);
    let result = std::mem::take(&mut guest.notes.of::<State>().result);
    if result.len() != buffer_len as usize || memory.write(buffer, &result).is_err() {
        guest
            .log
            .warn("web_result: the buffer does not match the result");
    }
}
