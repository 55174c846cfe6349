//! Host functions that tell a function about its caller, the request and its environment variables.

use wasmtime::Caller;

use super::bytes::{give, name};
use crate::runtime::guest::Guest;
use crate::runtime::import::{Import, import};

type HostResult = Result<u64, wasmtime::Error>;

pub(crate) const FAMILY: &[Import<()>] = &[
    import!(bytes get_caller_wallet() = caller_wallet),
    import!(bytes get_caller_jwt_subject() = caller_jwt_subject),
    import!(bytes get_caller_claim(name: u32, name_len: u32) = caller_claim),
    import!(bytes get_request_id() = request_id),
    import!(bytes get_http_request() = http_request),
    import!(bytes get_env(name: u32, name_len: u32) = env),
];

async fn caller_wallet(mut caller: Caller<'_, Guest>) -> HostResult {
    if !caller.data().in_call {
        return Ok(0);
    }
    // The clone of the `Arc` allows the text to be copied directly into the guest.
    let principal = caller.data().principal.clone();
    give(&mut caller, principal.wallet().as_bytes()).await
}

async fn caller_jwt_subject(mut caller: Caller<'_, Guest>) -> HostResult {
    if !caller.data().in_call {
        return Ok(0);
    }
    let principal = caller.data().principal.clone();
    give(&mut caller, principal.jwt_subject().as_bytes()).await
}

async fn caller_claim(mut caller: Caller<'_, Guest>, ptr: u32, len: u32) -> HostResult {
    let Some(claim) = name(&mut caller, "get_caller_claim", ptr, len) else {
        return Ok(0);
    };
    if !caller.data().in_call {
        return Ok(0);
    }
    let principal = caller.data().principal.clone();
    give(&mut caller, principal.claim(&claim).as_bytes()).await
}

async fn request_id(mut caller: Caller<'_, Guest>) -> HostResult {
    if !caller.data().in_call {
        return Ok(0);
    }
    let request_id = caller.data().request_id.clone();
    give(&mut caller, request_id.as_str().as_bytes()).await
}

/// The HTTP request that started the function, as JSON; nothing for a message, a schedule or another function.
async fn http_request(mut caller: Caller<'_, Guest>) -> HostResult {
    let http = caller.data().http_request.as_ref();
    match http.and_then(|http| http.request.clone()) {
        Some(request) if caller.data().in_call => give(&mut caller, request.as_bytes()).await,
        _ => Ok(0),
    }
}

async fn env(mut caller: Caller<'_, Guest>, ptr: u32, len: u32) -> HostResult {
    let Some(key) = name(&mut caller, "get_env", ptr, len) else {
        return Ok(0);
    };
    let function = caller.data().function.clone();
    match function.spec.env_vars.get(&key) {
        Some(value) => give(&mut caller, value.as_bytes()).await,
        None => Ok(0),
    }
}
