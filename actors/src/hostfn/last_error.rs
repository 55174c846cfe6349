//! How a host function records its failure, and `last_error`, with which the guest reads it.

use orama_proto::host_error::HostError;
use wasmtime::Caller;

use super::CallerContext;
use super::bytes::return_bytes;
use crate::runtime::guest::Guest;
use crate::runtime::import::{HostResult, Import, import};

pub(crate) const FAMILY: &[Import] = &[
    // [Why the latest call failed](#errors): `{"code","message","outcome_unknown"}`. Empty if it succeeded.
    import!([no_effect, never: go rust js] bytes last_error() = last_error),
];

async fn last_error(mut caller: Caller<'_, Guest>) -> HostResult {
    // Taken out, so that neither the allocator's own calls nor its failure replace the error.
    let Some(error) = caller.data_mut().last_error.take() else {
        return Ok(0);
    };
    let packed = return_bytes(&mut caller, &serde_json::to_vec(&error)?).await?;
    if packed == 0 {
        // 0 would say that the call has succeeded.
        return Err(wasmtime::Error::msg(format!(
            "the function has no memory for the error of its last call: {}",
            error.message
        )));
    }
    caller.data_mut().last_error = Some(error);
    Ok(packed)
}

/// Keeps the failure of a host function for `last_error`, and logs it for modules that never ask.
pub(crate) fn fail(caller: &mut Caller<'_, Guest>, function: &str, error: HostError) {
    let guest = caller.data_mut();
    guest.log.warn(&format!("{function}: {error}"));
    guest.set_last_error(error);
}

/// Returns the value, or `None` after [`fail`].
pub(crate) fn or_fail<T>(
    caller: &mut Caller<'_, Guest>,
    function: &str,
    result: Result<T, impl Into<HostError>>,
) -> Option<T> {
    result
        .map_err(|error| fail(caller, function, error.into()))
        .ok()
}

/// Whether the guest has a caller. While it initialises, it has none, and the running host function fails.
pub(crate) fn require_call(caller: &mut Caller<'_, Guest>) -> bool {
    let guest = caller.data_mut();
    if !guest.in_call {
        let message = "not available while the module initialises";
        guest.set_last_error(HostError::invalid(message));
    }
    guest.in_call
}

/// Like [`require_call`], and returns the caller.
pub(crate) fn require_context(caller: &mut Caller<'_, Guest>) -> Option<CallerContext> {
    require_call(caller);
    CallerContext::from_guest(caller.data())
}
