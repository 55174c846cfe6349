//! Runs the algorithms of `orama-web` for the JavaScript engine.
//!
//! The guest copies the result itself, with a second call, which is cheaper than entering its allocator.

use orama_proto::limits::MIB;
use orama_web::{Error, Request, Session};
use wasmtime::Caller;

use crate::runtime::guest::Guest;
use crate::runtime::import::{Import, import};
use crate::runtime::memory::{GuestMemory, Slice, split};
use crate::runtime::operations::{self, BufferReservation};

/// The size limit of an argument, which bounds how long a call blocks the guest's thread.
const ARGUMENT_MAX_BYTES: usize = 16 * MIB;

pub(crate) const FAMILY: &[Import] = &[
    // For the JavaScript engine: runs an algorithm of a [Web API](web-apis.md), such as `url.parse`. Returns the length
    // of the result, or the negated length of an error `Name: message`.
    import!([no_effect, in_result: js] web_call(operation: Slice, options: Slice, first: Slice, second: Slice) -> i64 = call),
    // Copies the result of `web_call` into a buffer of that length.
    import!([no_effect, never: js] web_result(buffer: Slice) = copy_result),
];

#[derive(Default)]
struct State {
    session: Session,
    /// The memory of the open HTML documents, which counts in the function's limit.
    html_memory: Option<BufferReservation>,
    /// The result or the error message of the last call, until the guest copies it.
    result: Vec<u8>,
}

/// Returns the length of the result, or the negated length of an error of the form `Name: message`.
fn call(
    caller: &mut Caller<'_, Guest>,
    operation: Slice,
    options: Slice,
    first: Slice,
    second: Slice,
) -> i64 {
    let (memory, guest) = split(caller);
    let mut run = || {
        let operation = String::from_utf8_lossy(argument(&memory, operation)?);
        let request = Request {
            options: argument(&memory, options)?,
            first: argument(&memory, first)?,
            second: argument(&memory, second)?,
        };
        let state: &mut State = guest.host_state.get_or_default();
        let result = state.session.call(&operation, &request);
        if operation.starts_with("html.") {
            charge_html(guest)?;
        }
        let result = result?;
        let reservation = guest.account.keep(result.len());
        reservation.map_err(|stop| Error::range_error(stop.to_string()))?;
        Ok::<_, Error>(result)
    };
    let (sign, result) = match run() {
        Ok(result) => (1, result),
        Err(error) => (-1, error.to_string().into_bytes()),
    };
    let length = i64::try_from(result.len()).unwrap_or(i64::MAX);
    guest.host_state.get_or_default::<State>().result = result;
    sign * length
}

/// Closes the document that has just grown, if the function has no memory for it.
fn charge_html(guest: &mut Guest) -> Result<(), Error> {
    let charge = |guest: &mut Guest| {
        let state: &mut State = guest.host_state.get_or_default();
        state.html_memory = None;
        let bytes = state.session.html_bytes();
        let memory = (bytes > 0)
            .then(|| operations::hold(guest, bytes))
            .transpose()?;
        guest.host_state.get_or_default::<State>().html_memory = memory;
        Ok::<_, operations::Failed>(())
    };
    charge(guest).map_err(|error| {
        guest
            .host_state
            .get_or_default::<State>()
            .session
            .close_last_html();
        // If the others do not fit either, their next operation fails.
        let _ = charge(guest);
        Error::range_error(format!("HTMLRewriter: {error}"))
    })
}

fn argument<'a>(memory: &'a GuestMemory<'_>, slice: Slice) -> Result<&'a [u8], Error> {
    if slice.len as usize > ARGUMENT_MAX_BYTES {
        let message = format!(
            "the input has {} bytes, the limit is {ARGUMENT_MAX_BYTES}",
            slice.len
        );
        return Err(Error::range_error(message));
    }
    let out_of_bounds = |_| Error::type_error("an argument is not within the function's memory");
    memory.get(slice).map_err(out_of_bounds)
}

fn copy_result(caller: &mut Caller<'_, Guest>, buffer: Slice) {
    let (mut memory, guest) = split(caller);
    let result = std::mem::take(&mut guest.host_state.get_or_default::<State>().result);
    if result.len() != buffer.len as usize || memory.write(buffer.ptr, &result).is_err() {
        guest
            .log
            .warn("web_result: the buffer does not match the result");
    }
}
