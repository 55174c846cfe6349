//! Host functions that call other functions of the namespace.

use std::sync::Arc;

use bytes::Bytes;
use orama_proto::api::events::InvokeOptions;
use orama_proto::limits::{CALL_DEPTH_MAX, INVOKE_BODY_MAX_BYTES};
use orama_proto::{ApiError, ErrorCode, FunctionName};
use serde_json::json;
use tokio::sync::Semaphore;
use wasmtime::Caller;

use crate::events::Events;
use crate::hostfn::CallerContext;
use crate::hostfn::bytes::{bytes, return_bytes, text, warn};
use crate::runtime::guest::Guest;
use crate::runtime::import::{HostResult, Import, import};
use crate::runtime::memory::Slice;
use crate::runtime::{operations, slices};

/// The longest function name that is read, and the longest message that `function_invoke_last_error` returns.
const TEXT_MAX_BYTES: usize = 1024;
/// The kinds of the only frame of `function_invoke_start`.
const OUTPUT: u8 = 1;
const ERROR: u8 = 2;

type Callees = Arc<Events>;

pub(crate) const FAMILY: &[Import<Callees>] = &[
    // Invokes another function and returns its output.
    import!(bytes function_invoke(name: Slice, input: Slice) = invoke(callees)),
    // Invokes another function asynchronously. 1 if the invocation was accepted.
    import!(async function_invoke_async(name: Slice, input: Slice) -> u32 = enqueue(callees)),
    // [Why the latest `function_invoke` or `function_invoke_async` failed](#invocation-errors). Empty if it succeeded.
    import!(bytes function_invoke_last_error() = last_error),
    // Invokes another function as an operation. Its only frame is the output (kind 1) or an [error](#invocation-errors)
    // (kind 2).
    import!(async function_invoke_start(name: Slice, input: Slice) -> u32 = start(callees)),
];

/// The JSON that describes why the invocation's latest call failed; empty if it succeeded.
#[derive(Default)]
struct LastError(String);

/// The caller's concurrency slot, which its nested calls can borrow one at a time.
struct CallersSlot(Arc<Semaphore>);

impl Default for CallersSlot {
    fn default() -> Self {
        Self(Arc::new(Semaphore::new(1)))
    }
}

/// Has one permit, which a nested call holds while it runs in the guest's slot.
pub(crate) fn callers_slot(guest: &mut Guest) -> Arc<Semaphore> {
    Arc::clone(&guest.host_state.get_or_default::<CallersSlot>().0)
}

async fn invoke(
    mut caller: Caller<'_, Guest>,
    callees: Callees,
    callee: Slice,
    input: Slice,
) -> HostResult {
    let output = match parse_call(&mut caller, callee, input) {
        Ok((context, callee, input)) => {
            let slot = callers_slot(caller.data_mut());
            let call = async {
                let _borrowed = slot.acquire().await;
                Box::pin(callees.invoke_for_guest(&context, callee, input)).await
            };
            slices::wait(&mut caller, call).await
        }
        Err(error) => Err(error),
    };
    let packed = match output {
        // 0 means that the function failed, so an empty output is a valid pointer with the length 0.
        Ok(output) if output.is_empty() => Ok(return_bytes(&mut caller, &[0]).await? >> 32 << 32),
        Ok(output) => Ok(return_bytes(&mut caller, &output).await?),
        Err(error) => Err(error),
    };
    let packed = packed.and_then(|packed| match packed {
        0 => Err(ApiError::new(
            ErrorCode::Internal,
            "the function ran, but there is no memory for its output",
        )),
        _ => Ok(packed),
    });
    Ok(record(&mut caller, "function_invoke", packed))
}

async fn start(
    mut caller: Caller<'_, Guest>,
    callees: Callees,
    callee: Slice,
    input: Slice,
) -> HostResult<u32> {
    let call = parse_call(&mut caller, callee, input);
    let guest = caller.data_mut();
    let bytes = call.as_ref().map_or(0, |(.., input)| input.len());
    let input_memory = match operations::hold(guest, bytes) {
        Ok(input_memory) => input_memory,
        Err(failure) => return Ok(operations::fail(guest, failure)),
    };
    let slot = callers_slot(guest);
    Ok(operations::start(guest, |frames| async move {
        let output = match call {
            Ok((context, callee, input)) => {
                let _running = frames.slot().await;
                Box::pin(callees.invoke_in_parallel(&context, callee, input, &slot)).await
            }
            Err(error) => Err(error),
        };
        drop(input_memory);
        match output {
            Ok(output) => frames.send(OUTPUT, output).await,
            Err(error) => frames.send(ERROR, error_json(&error)).await,
        }
    }))
}

async fn enqueue(
    mut caller: Caller<'_, Guest>,
    callees: Callees,
    callee: Slice,
    input: Slice,
) -> HostResult<u32> {
    let queued = match parse_call(&mut caller, callee, input) {
        Ok((context, callee, input)) => {
            let options = InvokeOptions::default();
            let enqueue = Box::pin(callees.enqueue_for_guest(&context, &callee, input, &options));
            slices::wait(&mut caller, enqueue).await
        }
        Err(error) => Err(error),
    };
    let queued = queued.map(|_| 1);
    Ok(record(&mut caller, "function_invoke_async", queued))
}

async fn last_error(mut caller: Caller<'_, Guest>) -> HostResult {
    let guest = caller.data_mut();
    let json = guest.host_state.get_or_default::<LastError>().0.clone();
    return_bytes(&mut caller, json.as_bytes()).await
}

/// Records a call's result for `function_invoke_last_error`. An error is logged, and the guest gets 0.
fn record<T: Default>(
    caller: &mut Caller<'_, Guest>,
    function: &str,
    result: Result<T, ApiError>,
) -> T {
    let json = result.as_ref().err().map(|error| {
        warn(caller, &format!("{function}: {error}"));
        error_json(error)
    });
    caller.data_mut().host_state.get_or_default::<LastError>().0 = json.unwrap_or_default();
    result.unwrap_or_default()
}

fn error_json(error: &ApiError) -> String {
    let message = &error.message[..error.message.floor_char_boundary(TEXT_MAX_BYTES)];
    json!({"error": message, "code": code(error)}).to_string()
}

/// Maps an error to the code that Orama Network uses for it.
fn code(error: &ApiError) -> &'static str {
    match error.code {
        ErrorCode::FunctionNotDirectlyInvocable => "AUTH_FORBIDDEN",
        ErrorCode::NotFound => "NOT_FOUND",
        ErrorCode::RateLimited => "RATE_LIMITED",
        ErrorCode::Timeout => "DEADLINE_EXCEEDED",
        ErrorCode::ValidationFailed | ErrorCode::PayloadTooLarge => "INVALID_ARGUMENT",
        // This code promises that the function did not run.
        ErrorCode::ServiceUnavailable | ErrorCode::FunctionUnavailable if error.retryable => {
            "UNAVAILABLE"
        }
        _ => "INTERNAL",
    }
}

/// Reads the callee's name and its input.
fn parse_call(
    caller: &mut Caller<'_, Guest>,
    callee: Slice,
    input: Slice,
) -> Result<(CallerContext, FunctionName, Bytes), ApiError> {
    let context = CallerContext::from_guest(caller.data()).ok_or_else(|| {
        ApiError::validation("no function can be invoked while the module initializes")
    })?;
    let callee = text(caller, "the name", callee, TEXT_MAX_BYTES).map_err(ApiError::validation)?;
    let callee = FunctionName::parse(&callee)?;
    if context.lineage.call_depth >= CALL_DEPTH_MAX {
        return Err(ApiError::validation(format!(
            "{callee} is not called: functions may call each other {CALL_DEPTH_MAX} deep"
        )));
    }
    let input = bytes(caller, input, INVOKE_BODY_MAX_BYTES);
    Ok((context, callee, input.map_err(ApiError::validation)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_call_that_did_not_run_is_reported_as_safe_to_retry() {
        let mut error = ApiError::new(ErrorCode::ServiceUnavailable, "");
        assert_eq!(code(&error), "UNAVAILABLE");
        error.retryable = false;
        assert_eq!(code(&error), "INTERNAL");
        let limited = ApiError::new(ErrorCode::RateLimited, "");
        assert_eq!(code(&limited), "RATE_LIMITED");
    }
}
