//! Host functions that tell a function about its caller, the request and its environment variables.

use std::time::Instant;

use wasmtime::Caller;

use super::bytes::{name, return_bytes};
use crate::runtime::EventGuard;
use crate::runtime::guest::Guest;
use crate::runtime::import::{HostResult, Import, import};
use crate::runtime::memory::Slice;

pub(crate) const FAMILY: &[Import<()>] = &[
    // The token's subject, or the namespace for an API key. Otherwise empty.
    import!([no_effect, last_error: go rust js] bytes get_caller_wallet() = caller_wallet),
    // The JWT's `sub` claim. Empty without a token.
    import!([no_effect, last_error: go rust js] bytes get_caller_jwt_subject() = caller_jwt_subject),
    // A claim from the token's `custom` map.
    import!([no_effect, last_error: go rust js] bytes get_caller_claim(name: Slice) = caller_claim),
    // The request ID, which is also sent as `X-Request-ID`.
    import!([no_effect, last_error: go rust js] bytes get_request_id() = request_id),
    // The [HTTP request](../guides/web-apps.md#reading-the-request):
    // `{"method","host","path","query","headers":{"Accept":["…"]},"client"}`, and `"prefix"` under `/v1/invoke/`.
    import!([no_effect, last_error: go rust js] bytes get_http_request() = http_request),
    // A value from `env` in `function.yaml`.
    import!([no_effect, last_error: go rust js] bytes get_env(name: Slice) = env),
    // The microseconds until the timeout, or until the longest time that a long request may last.
    import!([no_effect, never: go] get_time_left() -> i64 = time_left),
];

fn time_left(caller: &mut Caller<'_, Guest>) -> i64 {
    let left = caller
        .data()
        .deadline
        .at
        .saturating_duration_since(Instant::now());
    i64::try_from(left.as_micros()).unwrap_or(i64::MAX)
}

async fn caller_wallet(mut caller: Caller<'_, Guest>) -> HostResult {
    caller.data_mut().event_guard = EventGuard::Open;
    if !caller.data().in_call {
        return Ok(0);
    }
    // The clone of the `Arc` allows the text to be copied directly into the guest.
    let principal = caller.data().principal.clone();
    return_bytes(&mut caller, principal.wallet().as_bytes()).await
}

async fn caller_jwt_subject(mut caller: Caller<'_, Guest>) -> HostResult {
    caller.data_mut().event_guard = EventGuard::Open;
    if !caller.data().in_call {
        return Ok(0);
    }
    let principal = caller.data().principal.clone();
    return_bytes(&mut caller, principal.jwt_subject().as_bytes()).await
}

async fn caller_claim(mut caller: Caller<'_, Guest>, key: Slice) -> HostResult {
    caller.data_mut().event_guard = EventGuard::Open;
    let Some(claim) = name(&mut caller, "get_caller_claim", key) else {
        return Ok(0);
    };
    if !caller.data().in_call {
        return Ok(0);
    }
    let principal = caller.data().principal.clone();
    return_bytes(&mut caller, principal.claim(&claim).as_bytes()).await
}

async fn request_id(mut caller: Caller<'_, Guest>) -> HostResult {
    if !caller.data().in_call {
        return Ok(0);
    }
    let request_id = caller.data().request_id.clone();
    return_bytes(&mut caller, request_id.as_str().as_bytes()).await
}

/// The HTTP request that started the function, as JSON; nothing for a message, a schedule or another function.
async fn http_request(mut caller: Caller<'_, Guest>) -> HostResult {
    let guest = caller.data_mut();
    guest.reach_request()?;
    guest.event_guard.asked_for_request(guest.kind);
    let http = caller.data().http_request.as_ref();
    match http.and_then(|http| http.request.clone()) {
        Some(request) if caller.data().in_call => {
            return_bytes(&mut caller, request.as_bytes()).await
        }
        _ => Ok(0),
    }
}

async fn env(mut caller: Caller<'_, Guest>, key: Slice) -> HostResult {
    let Some(key) = name(&mut caller, "get_env", key) else {
        return Ok(0);
    };
    let function = caller.data().function.clone();
    match function.spec.env_vars.get(&key) {
        Some(value) => return_bytes(&mut caller, value.as_bytes()).await,
        None => Ok(0),
    }
}
