//! Host functions that set the status, headers and body of the HTTP response, and stream it.

use std::collections::BTreeMap;
use std::{fmt, iter};

use bytes::Bytes;
use orama_proto::host_error::HostError;
use orama_proto::http::{HEADERS_MAX, HttpHead};
use orama_proto::invocation_kind::InvocationKind;
use orama_proto::limits::{KIB, OUTPUT_MAX_BYTES};
use serde::Deserialize;
use serde::de::value::SeqAccessDeserializer;
use serde::de::{Deserializer, SeqAccess, Visitor};
use wasmtime::Caller;

use super::worker::KEEP_OPEN;
use crate::hostfn::bytes::text;
use crate::hostfn::last_error::{fail, or_fail};
use crate::outbound::check_headers;
use crate::runtime::guest::{Guest, GuestResponse};
use crate::runtime::import::{HostResult, Import, import};
use crate::runtime::memory::{Slice, split};
use crate::runtime::transaction::without_lock;
use crate::runtime::waits::WaitKind;
use crate::runtime::{HttpExchange, ResponsePart, Stop, slices};

/// The longest JSON of headers.
const HEADERS_MAX_BYTES: usize = 64 * KIB;
/// A streaming body is copied from the guest's memory in chunks of this size.
const CHUNK_BYTES: u32 = 32 * KIB as u32;
/// The header of a response whose `Content-Length` its function has checked. No node sends it on.
const KEEP_LENGTH: &str = "proxy-keep-length";
const NOT_IN_MEMORY: &str = "the body is not within the function's memory";
const CALLER_LEFT: &str = "the caller has disconnected";

pub(crate) const FAMILY: &[Import] = &[
    // Sets the [HTTP response](#http-responses).
    import!([no_effect, last_error: go rust js] set_http_response(status: u32, headers: Slice, body: Slice) -> u32 = set),
    // Appends to the response body, for [streaming](../guides/web-apps.md#streaming-responses). 1 on success.
    import!([waits, last_error: go rust js_blocking] async stream_http_response(data: Slice) -> u32 = stream),
];

/// The `Content-Length` that the function set.
pub fn declared_length(head: &HttpHead) -> Option<u64> {
    let mut headers = head.headers.iter();
    let length = headers.find(|(name, _)| name.eq_ignore_ascii_case("content-length"));
    length?.1.trim().parse().ok()
}

/// The length that a streaming response must have, if its function `keeps_length` or its head says so. A length of 0 is
/// not kept, because actix never polls such a body, which the function would see as a disconnect.
pub fn stream_length(head: &HttpHead, keeps_length: bool) -> Option<u64> {
    let mut names = head.headers.iter().map(|(name, _)| name);
    let is_kept = keeps_length || names.any(|name| name.eq_ignore_ascii_case(KEEP_LENGTH));
    declared_length(head).filter(|length| is_kept && *length > 0)
}

/// One value, or several for a header that comes more than once. So the headers that `http_fetch` returns can
/// be passed on.
struct Values(Vec<String>);

/// Written by hand, because an untagged enum formats an error for each variant that it tries.
impl<'de> Deserialize<'de> for Values {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(Self(Vec::new()))
    }
}

impl<'de> Visitor<'de> for Values {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a string or a list of strings")
    }

    fn visit_str<E>(self, value: &str) -> Result<Self, E> {
        Ok(Self(vec![value.to_owned()]))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, values: A) -> Result<Self, A::Error> {
        Vec::deserialize(SeqAccessDeserializer::new(values)).map(Self)
    }
}

/// Returns 1 if the response was accepted.
fn set(caller: &mut Caller<'_, Guest>, status: u32, headers: Slice, body: Slice) -> u32 {
    let guest = caller.data();
    // A function that reads the HTTP request may also set the response. A persistent socket has no use for one.
    let allowed = guest.kind.is_socket_event()
        || guest.function.spec.options.raw_http_response
        || (guest.http_request.is_some() && guest.kind != InvocationKind::PersistentSocket);
    match read_response(caller, allowed, status, headers, body) {
        Ok(response) => {
            caller.data().check_body_fits();
            keep_prints_private(caller.data_mut(), &response);
            caller.data_mut().is_starting_server = false;
            caller.data_mut().http = Some(response);
            1
        }
        Err(problem) => {
            fail(caller, "set_http_response", problem);
            0
        }
    }
}

/// An HTTP handler may print anything, because a response replaces its output. That must not become a frame's reply.
fn keep_prints_private(guest: &mut Guest, response: &GuestResponse) {
    let is_only_status = response.body.is_empty() && matches!(response.head.status, 200..=202);
    if guest.prefers_output() && (!is_only_status || guest.function.spec.options.site) {
        guest.log_output();
    }
}

fn read_response(
    caller: &mut Caller<'_, Guest>,
    allowed: bool,
    status: u32,
    headers: Slice,
    body: Slice,
) -> Result<GuestResponse, HostError> {
    if !allowed {
        return Err(HostError::invalid(
            "the function is deployed without `raw_http_response: true`, and is not handling an HTTP request",
        ));
    }
    let http = caller.data().http_request.as_ref();
    if caller.data().has_responded || http.is_some_and(|http| http.has_begun()) {
        return Err(HostError::invalid("the response has already started"));
    }
    let is_socket_event = caller.data().kind.is_socket_event();
    let status = u16::try_from(status)
        .ok()
        .filter(|status| (200..600).contains(status) || (is_socket_event && *status == KEEP_OPEN))
        .ok_or_else(|| HostError::invalid("the status must be 200 to 599"))?;
    let headers = read_headers(caller, headers)?;
    if body.len as usize > OUTPUT_MAX_BYTES {
        return Err(HostError::too_large(format!(
            "the body has {} bytes, the limit is {OUTPUT_MAX_BYTES}",
            body.len
        )));
    }
    let reserved = caller.data().account.keep(body.len as usize);
    reserved.map_err(|stop| HostError::too_large(stop.to_string()))?;
    let body = split(caller).0.get(body).map(<[u8]>::to_vec);
    Ok(GuestResponse {
        head: HttpHead { status, headers },
        body: body.map_err(|_| HostError::invalid(NOT_IN_MEMORY))?,
        sent: 0,
    })
}

/// Reads and checks the JSON of a response's headers.
pub(crate) fn read_headers(
    caller: &mut Caller<'_, Guest>,
    headers: Slice,
) -> Result<Vec<(String, String)>, HostError> {
    let headers = text(caller, "the JSON of headers", headers, HEADERS_MAX_BYTES)?;
    let headers = match &*headers {
        "" => None,
        json => {
            serde_json::from_str::<Option<BTreeMap<String, Values>>>(json).map_err(|error| {
                HostError::invalid(format!(
                    "the headers must be a JSON object such as {{\"Location\":\"/\"}}: {error}"
                ))
            })?
        }
    };
    let mut pairs = Vec::new();
    for (name, Values(values)) in headers.unwrap_or_default() {
        pairs.extend(iter::repeat_n(name, values.len()).zip(values));
    }
    if pairs.len() > HEADERS_MAX {
        return Err(HostError::too_large(format!(
            "{} headers, the limit is {HEADERS_MAX}",
            pairs.len()
        )));
    }
    check_headers(&pairs).map_err(|failure| HostError::invalid(failure.to_string()))?;
    Ok(pairs)
}

/// Appends to the body of the response. Returns 1 on success.
async fn stream(mut caller: Caller<'_, Guest>, data: Slice) -> HostResult<u32> {
    let http = caller.data().http_request.clone();
    if begins_subscription(caller.data()) {
        caller
            .data()
            .become_connection()
            .map_err(Stop::Connection)?;
    }
    let mut response = caller.data_mut().http.take();
    let appended = match (http.filter(|http| http.streams()), &mut response) {
        (_, None) => Err(HostError::invalid(
            "call set_http_response first, to set the status and headers",
        )),
        _ if caller.data().has_responded => Err(HostError::invalid("the response is finished")),
        (Some(http), Some(response)) => send(&mut caller, &http, response, data).await,
        (None, Some(response)) => keep(&mut caller, response, data),
    };
    caller.data_mut().http = response;
    Ok(or_fail(&mut caller, "stream_http_response", appended).map_or(0, |()| 1))
}

/// Whether the guest is about to answer a GET with an event stream. At a limit, its client can still get a status.
fn begins_subscription(guest: &Guest) -> bool {
    #[derive(Deserialize)]
    struct Request<'a> {
        method: &'a str,
    }
    let (Some(http), Some(response)) = (&guest.http_request, &guest.http) else {
        return false;
    };
    let is_event_stream = |(name, value): &(String, String)| {
        name.eq_ignore_ascii_case("content-type") && value.starts_with("text/event-stream")
    };
    let is_get = |json| serde_json::from_str(json).is_ok_and(|it: Request<'_>| it.method == "GET");
    http.streams()
        && !http.has_begun()
        && response.head.headers.iter().any(is_event_stream)
        && http.request.as_deref().is_some_and(is_get)
}

/// Sends the unsent head and body, and then `data`. The guest blocks while the client does not read.
async fn send(
    caller: &mut Caller<'_, Guest>,
    http: &HttpExchange,
    response: &mut GuestResponse,
    data: Slice,
) -> Result<(), HostError> {
    if matches!(response.head.status, 204 | 304) {
        return Err(HostError::invalid(
            "a response with this status cannot have a body",
        ));
    }
    split(caller)
        .0
        .get(data)
        .map_err(|_| HostError::invalid(NOT_IN_MEMORY))?;
    let buffered = std::mem::take(&mut response.body);
    response.sent += buffered.len() as u64 + u64::from(data.len);
    let head = (!http.has_begun()).then(|| ResponsePart::Head(response.head.clone()));
    let buffered = buffered.chunks(CHUNK_BYTES as usize);
    let mut unsent_parts = head
        .into_iter()
        .chain(buffered.map(|chunk| ResponsePart::Body(Bytes::copy_from_slice(chunk))));
    let mut offsets = (0..data.len).step_by(CHUNK_BYTES as usize);
    loop {
        let part = match unsent_parts.next() {
            Some(part) => part,
            None => {
                let Some(offset) = offsets.next() else {
                    return Ok(());
                };
                let (memory, _) = split(caller);
                let chunk = memory.read(data.ptr + offset, CHUNK_BYTES.min(data.len - offset));
                ResponsePart::Body(Bytes::copy_from_slice(
                    chunk.map_err(|_| HostError::invalid(NOT_IN_MEMORY))?,
                ))
            }
        };
        let writable = without_lock(caller.data().transaction.clone(), http.writable());
        if !slices::wait_as(caller, WaitKind::Other, writable).await {
            if !caller.data().is_workers() {
                http.abandon();
                // The cancellation takes effect when the guest waits.
                slices::wait_as(caller, WaitKind::Other, tokio::task::yield_now()).await;
            }
            return Err(HostError::unavailable(CALLER_LEFT));
        }
        http.push(part);
    }
}

/// Whether the warning about a buffered response has been logged.
#[derive(Default)]
struct BufferingWarned(bool);

/// Buffers the data for a caller that gets the whole response at the end.
fn keep(
    caller: &mut Caller<'_, Guest>,
    response: &mut GuestResponse,
    data: Slice,
) -> Result<(), HostError> {
    let (memory, guest) = split(caller);
    let BufferingWarned(warned) = guest.host_state.get_or_default();
    if !std::mem::replace(warned, true) && !guest.function.spec.options.stream {
        guest.log.warn("without `stream: true` in function.yaml the response is buffered until the function returns");
    }
    let total_bytes = response.body.len() + data.len as usize;
    if total_bytes > OUTPUT_MAX_BYTES {
        return Err(HostError::too_large(format!(
            "the body would have {total_bytes} bytes, the limit is {OUTPUT_MAX_BYTES}"
        )));
    }
    guest
        .account
        .keep(total_bytes)
        .map_err(|stop| HostError::too_large(stop.to_string()))?;
    let data = memory
        .get(data)
        .map_err(|_| HostError::invalid(NOT_IN_MEMORY))?;
    response.body.extend_from_slice(data);
    keep_prints_private(guest, response);
    Ok(())
}
