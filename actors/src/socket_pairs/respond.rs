//! The host function that gives an end to the client of an upgrade.

use orama_proto::host_error::HostError;
use wasmtime::Caller;

use super::held::take;
use crate::hostfn::last_error::or_fail;
use crate::invoke::response::read_headers;
use crate::runtime::guest::Guest;
use crate::runtime::import::{Import, import};
use crate::runtime::memory::Slice;

pub(crate) const FAMILY: &[Import] = &[
    // Responds to a WebSocket upgrade with status 101, and gives the client an end that is not accepted. `headers` is as
    // in `set_http_response`. 1 on success.
    import!([no_effect, last_error: go rust js_extended] websocket_respond(handle: u32, headers: Slice) -> u32 = respond),
];

fn respond(caller: &mut Caller<'_, Guest>, handle: u32, headers: Slice) -> u32 {
    let switched = switch_protocols(caller, handle, headers);
    or_fail(caller, "websocket_respond", switched).map_or(0, |()| 1)
}

fn switch_protocols(
    caller: &mut Caller<'_, Guest>,
    handle: u32,
    headers: Slice,
) -> Result<(), HostError> {
    let http = caller
        .data()
        .http_request
        .clone()
        .filter(|http| http.is_upgrade())
        .ok_or_else(|| {
            HostError::invalid("the request is not a GET with the header `Upgrade: websocket`")
        })?;
    if caller.data().has_responded || http.has_begun() {
        return Err(HostError::invalid("the response has already started"));
    }
    let headers = read_headers(caller, headers)?;
    let guest = caller.data_mut();
    let end = take(guest, handle).ok_or_else(|| {
        HostError::invalid("the WebSocket has already been accepted or passed on")
    })?;
    guest.http = None;
    http.switch_protocols(headers, end);
    Ok(())
}
