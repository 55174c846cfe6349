//! Copies byte results into a guest's memory, and reads string arguments from it.

use bytes::Bytes;
use orama_proto::host_error::{HostError, HostErrorCode};
use wasmtime::Caller;

use super::last_error::fail;
use crate::runtime::Stop;
use crate::runtime::guest::{Allocator, Guest};
use crate::runtime::import::HostResult;
use crate::runtime::memory::{Slice, split};

/// The longest name or key that a guest may pass. No valid name is longer.
const NAME_MAX_BYTES: u32 = 64 * 1024;
/// If allocating a result up to this size fails, no error message is returned instead: it would not fit either.
const SMALL_BYTES: usize = 64 * 1024;

/// Copies `bytes` into memory that the guest's allocator provides. Returns pointer and length packed, the
/// pointer in the high half; 0 when there are no bytes or no memory.
pub(crate) fn return_bytes(
    caller: &mut Caller<'_, Guest>,
    bytes: &[u8],
) -> impl Future<Output = HostResult> {
    return_joined(caller, [bytes, &[]])
}

/// Like [`return_bytes`], for a result in two parts.
async fn return_joined(caller: &mut Caller<'_, Guest>, [first, second]: [&[u8]; 2]) -> HostResult {
    if first.is_empty() && second.is_empty() {
        return Ok(0);
    }
    let Ok(len) = u32::try_from(first.len() + second.len()) else {
        return Ok(lose_result(
            caller,
            "a host function's result exceeds 4 GiB",
        ));
    };
    // Mark the allocator as busy while it runs. Otherwise it could recurse without limit by calling a host function
    // that allocates.
    let allocator = match std::mem::replace(&mut caller.data_mut().allocator, Allocator::Busy) {
        Allocator::Ready(function) => function,
        Allocator::Export(export) => {
            let typed_export = caller
                .get_module_export(&export)
                .and_then(wasmtime::Extern::into_func)
                .and_then(|function| function.typed::<u32, u32>(&mut *caller).ok());
            match typed_export {
                Some(function) => function,
                // Its type was checked when the module was linked.
                None => return Ok(lose_result(caller, "the allocator has the wrong type")),
            }
        }
        state @ Allocator::None => {
            caller.data_mut().allocator = state;
            return Ok(lose_result(
                caller,
                "the module exports no allocator (orama_alloc or malloc), so a host function returned nothing",
            ));
        }
        Allocator::Busy => {
            return Ok(lose_result(
                caller,
                "the allocator called a host function that needs the allocator; it returned nothing",
            ));
        }
    };
    let allocated = allocator.call_async(&mut *caller, len).await;
    caller.data_mut().allocator = Allocator::Ready(allocator);
    match allocated {
        // An exit or a timeout stops the guest, even inside the allocator.
        Err(e) if e.is::<Stop>() => Err(e),
        Err(e) => {
            let text = format!(
                "the allocator trapped, so a host function returned nothing: {}",
                e.root_cause()
            );
            Ok(lose_result(caller, &text))
        }
        Ok(ptr) => {
            let (mut memory, _) = split(caller);
            let Some(room) = memory.slice_mut(ptr, len).ok().filter(|_| ptr != 0) else {
                let text = format!(
                    "the allocator failed to allocate {len} bytes, so a host function returned nothing"
                );
                return Ok(lose_result(caller, &text));
            };
            let (start, end) = room.split_at_mut(first.len());
            start.copy_from_slice(first);
            end.copy_from_slice(second);
            Ok(u64::from(ptr) << 32 | u64::from(len))
        }
    }
}

/// Reports a result that the guest does not get, although the call may have had its effect.
fn lose_result(caller: &mut Caller<'_, Guest>, message: &str) -> u64 {
    warn(caller, message);
    let error = HostError::new(HostErrorCode::Internal, message).with_unknown_outcome();
    caller.data_mut().set_last_error(error);
    0
}

/// Like [`return_bytes`], for a result that may be large. Returns `None` if the guest had no memory for it, but may still have
/// enough for an error message.
pub(crate) fn try_return_bytes(
    caller: &mut Caller<'_, Guest>,
    bytes: &[u8],
) -> impl Future<Output = HostResult<Option<u64>>> {
    try_return_joined(caller, [bytes, &[]])
}

/// Like [`try_return_bytes`], for a result in two parts.
pub(crate) async fn try_return_joined(
    caller: &mut Caller<'_, Guest>,
    parts: [&[u8]; 2],
) -> HostResult<Option<u64>> {
    let packed = return_joined(caller, parts).await?;
    let is_small = parts[0].len() + parts[1].len() <= SMALL_BYTES;
    Ok((packed != 0 || is_small).then_some(packed))
}

/// Reads a name that the guest passes. The function fails if the name is outside of the guest's memory, not UTF-8 or
/// too long.
pub(crate) fn name(caller: &mut Caller<'_, Guest>, function: &str, slice: Slice) -> Option<String> {
    let (memory, _) = split(caller);
    let problem = if slice.len > NAME_MAX_BYTES {
        "is too long"
    } else {
        match memory.get(slice).map(std::str::from_utf8) {
            Ok(Ok(text)) => return Some(text.to_owned()),
            Ok(Err(_)) => "is not UTF-8",
            Err(_) => "is not within the guest's memory",
        }
    };
    let error = HostError::invalid(format!("the name argument {problem}"));
    fail(caller, function, error);
    None
}

/// Reads a string argument. The error describes why it is invalid.
pub(crate) fn text(
    caller: &mut Caller<'_, Guest>,
    label: &str,
    slice: Slice,
    limit: usize,
) -> Result<String, HostError> {
    if slice.len as usize > limit {
        return Err(HostError::too_large(format!(
            "{label} has {} bytes, the limit is {limit}",
            slice.len
        )));
    }
    match split(caller).0.get(slice).map(std::str::from_utf8) {
        Ok(Ok(text)) => Ok(text.to_owned()),
        Ok(Err(_)) => Err(HostError::invalid(format!("{label} is not UTF-8"))),
        Err(_) => Err(HostError::invalid(format!(
            "{label} is not within the function's memory"
        ))),
    }
}

pub(crate) fn warn(caller: &mut Caller<'_, Guest>, text: &str) {
    caller.data_mut().log.warn(text);
}

/// Copies bytes from the guest's memory.
pub(crate) fn bytes(
    caller: &mut Caller<'_, Guest>,
    slice: Slice,
    limit: usize,
) -> Result<Bytes, HostError> {
    if slice.len as usize > limit {
        return Err(HostError::too_large(format!(
            "{} bytes were given, the limit is {limit}",
            slice.len
        )));
    }
    let (memory, _) = split(caller);
    match memory.get(slice) {
        Ok(bytes) => Ok(Bytes::copy_from_slice(bytes)),
        Err(_) => Err(HostError::invalid(
            "an argument is not within the guest's memory",
        )),
    }
}
