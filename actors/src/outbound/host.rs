//! The host functions for outbound requests, and among them `http_fetch`, which blocks and buffers.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use orama_proto::host_error::{HostError, HostErrorCode};
use orama_proto::limits::{FETCH_BODY_MAX_BYTES, KIB};
use orama_proto::topology::Release;
use orama_proto::traceparent::TraceParent;
use reqwest::header::HeaderMap;
use serde::Serialize;
use tokio::time::Instant;
use wasmtime::Caller;

use super::streaming::{fetch_exact_start, fetch_start};
use super::websocket::{websocket_send, websocket_start};
use super::{Outbound, Request, Response};
use crate::hostfn::bytes::{return_bytes, text, try_return_joined};
use crate::hostfn::last_error;
use crate::instrumentation::telemetry::Span;
use crate::runtime::call_deadline::CallDeadline;
use crate::runtime::guest::Guest;
use crate::runtime::import::{HostResult, Import, import};
use crate::runtime::memory::{Slice, split};
use crate::runtime::slices;
use crate::runtime::waits::WaitKind;

/// The longest method, URL or JSON of headers.
pub(super) const TEXT_MAX_BYTES: usize = 64 * KIB;
pub(super) const NOT_IN_CALL: &str = "requests cannot be sent while the module initialises";

pub(crate) const FAMILY: &[Import<Arc<Outbound>>] = &[
    // Sends an [outbound HTTP request](#outbound-http-requests).
    import!([waits, in_result] bytes http_fetch(method: Slice, url: Slice, headers: Slice, body: Slice) = fetch_json(outbound)),
    // Like `http_fetch`, but [returns the body as it is](#outbound-http-requests).
    import!([waits, in_result: go rust] bytes http_fetch_bytes(method: Slice, url: Slice, headers: Slice, body: Slice) = fetch_bytes(outbound))
        .since(Release::V0_4),
    // Starts a [streaming request](#streaming-requests-and-websockets), and returns its descriptor.
    import!([ticket, in_result: rust js] async fetch_start(request: Slice, body: Slice) -> u32 = fetch_start(outbound)),
    // Like `fetch_start`, but [sends the request as it is written](#streaming-requests-and-websockets).
    import!([ticket, in_result] async fetch_exact_start(request: Slice, body: Slice) -> u32 = fetch_exact_start(outbound))
        .since(Release::V0_4),
    // Opens a [WebSocket to a server](#streaming-requests-and-websockets), and returns its descriptor.
    import!([ticket, in_result: js] async websocket_start(request: Slice) -> u32 = websocket_start(outbound)),
    // Queues a message of up to 1 MiB on a WebSocket of `websocket_start`. 1 on success.
    import!([ticket, last_error: js] websocket_send(descriptor: u32, kind: u32, data: Slice) -> u32 = websocket_send),
    // Always returns an error. Exists for compatibility with Orama Network.
    import!([no_effect, in_result] bytes anon_fetch(method: Slice, url: Slice, headers: Slice, body: Slice) = fetch_anonymously),
    // Always returns an error. Exists for compatibility with Orama Network.
    import!([no_effect, in_result] bytes anyone_fetch(method: Slice, url: Slice, headers: Slice, body: Slice) = fetch_anonymously),
];

/// The JSON for the guest when there was a response.
#[derive(Serialize)]
struct FetchResponse<'a> {
    status: u16,
    headers: BTreeMap<String, Vec<Cow<'a, str>>>,
    /// The body as text. Bytes that are not UTF-8 are replaced.
    #[serde(skip_serializing_if = "Option::is_none")]
    body: Option<Cow<'a, str>>,
    /// The exact bytes, if the body is not valid UTF-8.
    #[serde(skip_serializing_if = "Option::is_none")]
    body_base64: Option<String>,
}

#[derive(Serialize)]
struct FetchError<'a> {
    error: &'a str,
    status: u16,
}

async fn fetch_json(
    caller: Caller<'_, Guest>,
    outbound: Arc<Outbound>,
    method: Slice,
    url: Slice,
    headers: Slice,
    body: Slice,
) -> HostResult {
    fetch(caller, outbound, [method, url, headers], body, as_json).await
}

async fn fetch_bytes(
    caller: Caller<'_, Guest>,
    outbound: Arc<Outbound>,
    method: Slice,
    url: Slice,
    headers: Slice,
    body: Slice,
) -> HostResult {
    fetch(caller, outbound, [method, url, headers], body, as_bytes).await
}

/// `encode` returns the result in two parts.
async fn fetch(
    mut caller: Caller<'_, Guest>,
    outbound: Arc<Outbound>,
    texts: [Slice; 3],
    body: Slice,
    encode: fn(Response) -> [Vec<u8>; 2],
) -> HostResult {
    let mut request = match request(&mut caller, texts, body) {
        Ok(request) => request,
        Err(problem) => return fail(&mut caller, problem, 0).await,
    };
    let span = trace(caller.data(), &mut request);
    let function = caller.data().function.clone();
    let timed_from = if function.spec.options.long_requests {
        // Only the invocation's own limit applies, because a language model may take minutes to respond.
        Instant::from(caller.data().deadline.at)
    } else {
        Instant::now()
    };
    let deadline = timed_from + outbound.timeout;
    let call_deadline = CallDeadline::of(caller.data_mut());
    let exchange = async {
        let result = outbound
            .send_until(
                &outbound.slots.requests,
                &function.namespace,
                request,
                deadline,
                call_deadline,
            )
            .await;
        let status = result.as_ref().map(|response| response.status);
        span.end_fetch(status.map_err(|failure| failure.problem.error_type()));
        result
    };
    caller.data_mut().waits.count_call(WaitKind::Fetch);
    match slices::wait_as(&mut caller, WaitKind::Fetch, exchange).await {
        Ok(response) => {
            let status = response.status;
            let [first, second] = encode(response);
            match try_return_joined(&mut caller, [&first, &second]).await? {
                Some(packed) => Ok(packed),
                None => {
                    let bytes = first.len() + second.len();
                    let problem = format!("no memory for a response of {bytes} bytes");
                    fail(
                        &mut caller,
                        HostError::too_large(problem).with_unknown_outcome(),
                        status,
                    )
                    .await
                }
            }
        }
        Err(failure) => fail(&mut caller, HostError::from(&failure), failure.status).await,
    }
}

/// Starts the span of a request, and adds its `traceparent`.
pub(super) fn trace(guest: &Guest, request: &mut Request) -> Span {
    let id = &guest.request_id;
    let span = Span::fetch(id, &request.method, &request.url);
    // Keep a `traceparent` header that the function set itself.
    let is_traceparent = |(name, _): &(String, _)| name.eq_ignore_ascii_case(TraceParent::HEADER);
    if let Some(parent) = span.context().or_else(|| id.parent())
        && !request.headers.iter().any(is_traceparent)
    {
        let header = (TraceParent::HEADER.into(), parent.to_string());
        request.headers.push(header);
    }
    span
}

/// Anonymous requests are not offered here. Functions that import them get an error when they call this,
/// instead of being rejected at deploy.
async fn fetch_anonymously(
    mut caller: Caller<'_, Guest>,
    _: Slice,
    _: Slice,
    _: Slice,
    _: Slice,
) -> HostResult {
    let problem = "anonymous requests are not offered here; http_fetch sends them directly";
    fail(
        &mut caller,
        HostError::new(HostErrorCode::Unsupported, problem),
        0,
    )
    .await
}

async fn fail(caller: &mut Caller<'_, Guest>, error: HostError, status: u16) -> HostResult {
    let envelope = json(&FetchError {
        error: &error.message,
        status,
    });
    last_error::fail(caller, "http_fetch", error);
    return_bytes(caller, &envelope).await
}

/// Reads a request from the guest's memory.
fn request(
    caller: &mut Caller<'_, Guest>,
    [method, url, headers]: [Slice; 3],
    body: Slice,
) -> Result<Request, HostError> {
    if !caller.data().in_call {
        return Err(HostError::invalid(NOT_IN_CALL));
    }
    let headers = text(caller, "the JSON of headers", headers, TEXT_MAX_BYTES)?;
    let headers = match &*headers {
        "" => None,
        json => serde_json::from_str::<Option<BTreeMap<String, String>>>(json).map_err(|error| {
            HostError::invalid(format!("the headers must be a JSON object of strings such as {{\"Accept\":\"text/html\"}}: {error}"))
        })?,
    };
    let method = text(caller, "the method", method, TEXT_MAX_BYTES)?;
    let url = text(caller, "the URL", url, TEXT_MAX_BYTES)?;
    if body.len as usize > FETCH_BODY_MAX_BYTES {
        let problem = format!(
            "the body has {} bytes, the limit is {FETCH_BODY_MAX_BYTES}",
            body.len
        );
        return Err(HostError::too_large(problem));
    }
    let (memory, _) = split(caller);
    let body = memory.get(body);
    Ok(Request {
        method,
        url,
        headers: headers.into_iter().flatten().collect(),
        body: Bytes::copy_from_slice(
            body.map_err(|_| HostError::invalid("the body is not within the function's memory"))?,
        ),
    })
}

/// The values of each header, by its canonical name.
pub(super) fn lists(header_map: &HeaderMap) -> BTreeMap<String, Vec<Cow<'_, str>>> {
    let mut headers: BTreeMap<String, Vec<Cow<'_, str>>> = BTreeMap::new();
    for (name, value) in header_map {
        let value = String::from_utf8_lossy(value.as_bytes());
        headers
            .entry(canonical(name.as_str()))
            .or_default()
            .push(value);
    }
    headers
}

fn as_json(response: Response) -> [Vec<u8>; 2] {
    let body = String::from_utf8_lossy(&response.body);
    let is_lossy = matches!(body, Cow::Owned(_));
    let whole = json(&FetchResponse {
        status: response.status,
        headers: lists(&response.headers),
        body: Some(body),
        body_base64: is_lossy.then(|| STANDARD.encode(&response.body)),
    });
    [whole, Vec::new()]
}

/// The body comes first, so that a guest can keep it where it is.
fn as_bytes(response: Response) -> [Vec<u8>; 2] {
    let mut head = json(&FetchResponse {
        status: response.status,
        headers: lists(&response.headers),
        body: None,
        body_base64: None,
    });
    head.insert(0, b'\n');
    [response.body, head]
}

/// For example `Content-Type` for `content-type`.
fn canonical(name: &str) -> String {
    let mut starts_word = true;
    let letter = |c: char| {
        let letter = if starts_word {
            c.to_ascii_uppercase()
        } else {
            c
        };
        starts_word = c == '-';
        letter
    };
    name.chars().map(letter).collect()
}

pub(super) fn json(value: &impl Serialize) -> Vec<u8> {
    // These types can always be serialized.
    serde_json::to_vec(value).unwrap_or_default()
}
