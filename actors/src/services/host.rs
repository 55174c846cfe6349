//! The host functions with which a function calls a service, and replies to such a call.

use std::sync::Arc;

use bytes::Bytes;
use orama_proto::host_error::HostError;
use orama_proto::invocation::Lineage;
use orama_proto::invocation_kind::Recipient;
use orama_proto::limits::{DURABLE_MESSAGE_MAX_BYTES, KIB};
use orama_proto::{ApiError, FunctionName};
use serde::Deserialize;
use wasmtime::Caller;

use super::ServiceCalls;
use super::call::ServiceCall;
use super::error::ServiceError;
use super::message::{self, Entrypoint};
use super::reply;
use crate::hostfn::CallerContext;
use crate::hostfn::bytes::{bytes, text};
use crate::hostfn::last_error::or_fail;
use crate::invoke::nested::{self, CalleeId, callee_lineage, callers_slot, chain_of, check_depth};
use crate::runtime::guest::Guest;
use crate::runtime::import::{HostResult, Import, import};
use crate::runtime::memory::Slice;
use crate::runtime::operations::{self, Failed};
use crate::socket_pairs::SocketOffer;

/// The longest JSON argument, which holds the props.
const JSON_MAX_BYTES: usize = 256 * KIB;
/// A call keeps its parsed head and props, and the callee's head has the headers in two forms.
const HEAD_COPIES: usize = 3;
/// The outcome of `service_reply` for a result. Any other is an exception.
const SUCCEEDED: u32 = 0;

pub(crate) const FAMILY: &[Import<Arc<ServiceCalls>>] = &[
    // Starts a call through a service binding, and returns its descriptor.
    import!([ticket, in_result: js_extended] async service_call_start(request: Slice, message: Slice) -> u32 = service_call_start(calls)),
    // Replies to a call through a service binding with a result (`outcome` 0) or an exception (1). 1 on success.
    import!([no_effect, last_error: js_extended] service_reply(outcome: u32, message: Slice) -> u32 = service_reply),
];

#[derive(Deserialize)]
struct RequestJson {
    /// `None` for the caller itself.
    function: Option<String>,
    entrypoint: Option<String>,
    props: Option<String>,
    label: String,
    #[serde(default)]
    loopback: bool,
    #[serde(default)]
    body: bool,
    #[serde(default)]
    upgrade: bool,
    /// In a Durable Object, the event from which the call descends, if that has a chain.
    event: Option<u32>,
}

/// A call that has been read from the guest's memory.
struct Prepared {
    call: ServiceCall,
    input: Bytes,
    has_upload: bool,
}

async fn service_call_start(
    mut caller: Caller<'_, Guest>,
    calls: Arc<ServiceCalls>,
    request: Slice,
    message: Slice,
) -> HostResult<u32> {
    calls.metrics.calls.inc();
    let prepared = read_call(&mut caller, &calls, request, message);
    let guest = caller.data_mut();
    Ok(match prepared {
        Ok(prepared) => start(guest, prepared),
        Err(error) => {
            calls.metrics.count_failure(&error);
            let failure = error.for_caller(None);
            nested::reply::reject(guest, failure)
        }
    })
}

fn start(guest: &mut Guest, prepared: Prepared) -> u32 {
    let Prepared {
        call,
        input,
        has_upload,
    } = prepared;
    let socket = call.socket.clone();
    let descriptor = if has_upload {
        let length = call.fetch.as_ref().and_then(|fetch| fetch.length);
        operations::start_with_input(guest, Bytes::new(), length, |frames, upload| {
            call.run(frames, Bytes::new(), Some(upload))
        })
    } else {
        operations::start(guest, |frames| call.run(frames, input, None))
    };
    if let Some(offer) = socket {
        offer.register(guest, descriptor);
    }
    descriptor
}

fn read_call(
    caller: &mut Caller<'_, Guest>,
    calls: &Arc<ServiceCalls>,
    json: Slice,
    message: Slice,
) -> Result<Prepared, ServiceError> {
    let context = CallerContext::from_guest(caller.data()).ok_or(ServiceError::NoCaller)?;
    let size = message.len as usize;
    if size > DURABLE_MESSAGE_MAX_BYTES {
        return Err(ServiceError::MessageTooLarge(size));
    }
    let json =
        text(caller, "the JSON with its props", json, JSON_MAX_BYTES).map_err(Failed::from)?;
    let request: RequestJson = serde_json::from_str(&json)?;
    let function = match &request.function {
        Some(name) => FunctionName::parse(name).map_err(ApiError::from)?,
        None => context.function.name.clone(),
    };
    check_depth(&context)?;
    let memory = operations::hold(caller.data_mut(), size)?;
    let message = memory.attach(bytes(caller, message, size).map_err(Failed::from)?);
    let guest = caller.data_mut();
    let head_size = json.len() + message::head_size(&message)?;
    let head_memory = operations::hold(guest, HEAD_COPIES * head_size)?;
    let (fetch, input) = message::read(message)?;
    let is_object = guest.kind.is_in_object();
    let is_fetch = fetch.is_some();
    let call = ServiceCall {
        calls: Arc::clone(calls),
        callers_slot: (!is_object).then(|| callers_slot(guest)),
        function,
        entrypoint: Entrypoint {
            name: request.entrypoint.filter(|name| name != "default"),
            props: request.props,
        },
        is_loopback: request.loopback,
        label: request.label,
        request_id: CalleeId::Own.derive(&context.request_id, &context.function.name),
        lineage: Lineage {
            chain: chain_of(guest, request.event),
            ..callee_lineage(&context)
        },
        principal: context.principal,
        caller: context.function,
        callers_http: guest.http_request.clone(),
        fetch,
        socket: (request.upgrade && is_fetch).then(SocketOffer::new),
        _head_memory: head_memory,
    };
    Ok(Prepared {
        call,
        input,
        has_upload: request.body && is_fetch,
    })
}

/// Has no effect once the response has begun. After an exception, the guest fails as usual, so that its record shows it.
fn service_reply(caller: &mut Caller<'_, Guest>, outcome: u32, message: Slice) -> u32 {
    let guest = caller.data();
    let is_callee = guest.kind.recipient() == Recipient::ServiceCaller;
    let http = guest.http_request.clone();
    let Some(http) = http.filter(|http| is_callee && !http.has_begun()) else {
        let message = "no caller waits for a reply";
        caller
            .data_mut()
            .set_last_error(HostError::invalid(message));
        return 0;
    };
    let message = copy_reply(caller, message);
    let Some(message) = or_fail(caller, "service_reply", message) else {
        return 0;
    };
    caller.data().check_body_fits();
    let has_succeeded = outcome == SUCCEEDED;
    caller.data_mut().has_responded = has_succeeded;
    let status = if has_succeeded { 200 } else { 500 };
    http.push(reply::message_part(status, message));
    1
}

fn copy_reply(caller: &mut Caller<'_, Guest>, message: Slice) -> Result<Bytes, HostError> {
    let size = (message.len as usize).min(DURABLE_MESSAGE_MAX_BYTES);
    let reserved = caller.data().account.keep(size);
    reserved.map_err(|stop| HostError::too_large(stop.to_string()))?;
    let message = bytes(caller, message, DURABLE_MESSAGE_MAX_BYTES)?;
    Ok(caller.data().account.hand_over(message.into()))
}
