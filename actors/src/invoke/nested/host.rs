//! Host functions that call other functions of the namespace.

use bytes::Bytes;
use orama_proto::host_error::{HostError, HostErrorCode};
use orama_proto::limits::INVOKE_BODY_MAX_BYTES;
use orama_proto::{ApiError, ErrorCode, FunctionName};
use serde_json::json;
use wasmtime::Caller;

use super::{callers_slot, check_depth, run};
use crate::hostfn::CallerContext;
use crate::hostfn::bytes::{bytes, return_bytes, text};
use crate::hostfn::last_error::fail;
use crate::invoke::router::Router;
use crate::runtime::call_deadline::CallDeadline;
use crate::runtime::guest::Guest;
use crate::runtime::import::{HostResult, Import, import};
use crate::runtime::memory::Slice;
use crate::runtime::{operations, slices};

/// The longest function name that is read, and the longest message that `function_invoke_last_error` returns.
const TEXT_MAX_BYTES: usize = 1024;
/// The kinds of the only frame of `function_invoke_start`.
const OUTPUT: u8 = 1;
const ERROR: u8 = 2;

pub(crate) const FAMILY: &[Import<Router>] = &[
    // Invokes another function and returns its output.
    import!([waits, last_error: go rust] bytes function_invoke(name: Slice, input: Slice) = invoke(router)),
    // [Why the latest `function_invoke` or `function_invoke_async` failed](#invocation-errors). Empty if it succeeded.
    // `last_error` says the same.
    import!([no_effect, never: retired] bytes function_invoke_last_error() = last_error),
    // Invokes another function as an operation. Its only frame is the output (kind 1) or an [error](#invocation-errors)
    // (kind 2).
    import!([ticket, in_result: js_deferred] async function_invoke_start(name: Slice, input: Slice) -> u32 = start(router)),
];

/// The JSON that describes why the invocation's latest call failed; empty if it succeeded.
#[derive(Default)]
struct LastError(String);

async fn invoke(
    mut caller: Caller<'_, Guest>,
    router: Router,
    callee: Slice,
    input: Slice,
) -> HostResult {
    let output = match parse_call(&mut caller, callee, input) {
        Ok((context, callee, input)) => {
            let slot = callers_slot(caller.data_mut());
            let call = Box::pin(run::call(&router, &context, callee, input, slot));
            let call = within(CallDeadline::of(caller.data_mut()), call);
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
    router: Router,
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
    let deadline = CallDeadline::of(guest);
    Ok(operations::start(guest, |frames| async move {
        let output = match call {
            Ok((context, callee, input)) => {
                let _running = frames.slot().await;
                let call = Box::pin(run::call(&router, &context, callee, input, slot));
                within(deadline, call).await
            }
            Err(error) => Err(error),
        };
        drop(input_memory);
        match output {
            Ok(output) => frames.send(OUTPUT, output).await,
            Err(error) => {
                let mut json = error_json(&error);
                json["outcome_unknown"] = host_error(&error).outcome_unknown.into();
                frames.send(ERROR, json.to_string()).await
            }
        }
    }))
}

async fn within<T>(
    deadline: CallDeadline,
    call: impl Future<Output = Result<T, ApiError>>,
) -> Result<T, ApiError> {
    let result = deadline.limit(call).await;
    result.map_err(|error| ApiError::new(ErrorCode::Timeout, error.to_string()))?
}

async fn last_error(mut caller: Caller<'_, Guest>) -> HostResult {
    let guest = caller.data_mut();
    let json = guest.host_state.get_or_default::<LastError>().0.clone();
    return_bytes(&mut caller, json.as_bytes()).await
}

/// Records a call's result for `last_error` and `function_invoke_last_error`. After an error, the guest gets 0.
pub(crate) fn record<T: Default>(
    caller: &mut Caller<'_, Guest>,
    function: &str,
    result: Result<T, ApiError>,
) -> T {
    let error = result.as_ref().err();
    caller.data_mut().host_state.get_or_default::<LastError>().0 = error
        .map(|error| error_json(error).to_string())
        .unwrap_or_default();
    result.unwrap_or_else(|error| {
        fail(caller, function, host_error(&error));
        T::default()
    })
}

fn error_json(error: &ApiError) -> serde_json::Value {
    let error = host_error(error);
    let message = &error.message[..error.message.floor_char_boundary(TEXT_MAX_BYTES)];
    json!({"error": message, "code": error.code})
}

/// Limits an error to the codes that Orama Network has for invocations.
fn host_error(error: &ApiError) -> HostError {
    let code = match error.code {
        ErrorCode::FunctionNotDirectlyInvocable => HostErrorCode::AuthForbidden,
        ErrorCode::NotFound => HostErrorCode::NotFound,
        ErrorCode::RateLimited => HostErrorCode::RateLimited,
        ErrorCode::Timeout => HostErrorCode::DeadlineExceeded,
        ErrorCode::ValidationFailed | ErrorCode::PayloadTooLarge => HostErrorCode::InvalidArgument,
        // This code promises that the function did not run.
        ErrorCode::ServiceUnavailable | ErrorCode::FunctionUnavailable if error.retryable => {
            HostErrorCode::Unavailable
        }
        _ => HostErrorCode::Internal,
    };
    HostError {
        code,
        message: error.message.clone(),
        // With these codes, the function may have run in part.
        outcome_unknown: matches!(
            code,
            HostErrorCode::DeadlineExceeded | HostErrorCode::Internal
        ),
    }
}

/// Reads the callee's name and its input.
pub(crate) fn parse_call(
    caller: &mut Caller<'_, Guest>,
    callee: Slice,
    input: Slice,
) -> Result<(CallerContext, FunctionName, Bytes), ApiError> {
    let context = CallerContext::from_guest(caller.data()).ok_or_else(|| {
        ApiError::validation("no function can be invoked while the module initializes")
    })?;
    let callee = text(caller, "the name", callee, TEXT_MAX_BYTES).map_err(ApiError::validation)?;
    let callee = FunctionName::parse(&callee)?;
    check_depth(&context)
        .map_err(|error| ApiError::validation(format!("{callee} is not called: {error}")))?;
    let input = bytes(caller, input, INVOKE_BODY_MAX_BYTES);
    Ok((context, callee, input.map_err(ApiError::validation)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_call_that_did_not_run_is_reported_as_safe_to_retry() {
        let mut error = ApiError::new(ErrorCode::ServiceUnavailable, "");
        assert_eq!(host_error(&error), HostError::unavailable(""));
        error.retryable = false;
        assert_eq!(
            host_error(&error),
            HostError::new(HostErrorCode::Internal, "").with_unknown_outcome()
        );
        let limited = ApiError::new(ErrorCode::RateLimited, "");
        assert_eq!(host_error(&limited).code, HostErrorCode::RateLimited);
    }
}
