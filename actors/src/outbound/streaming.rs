//! `fetch_start`: a request as an operation, whose response arrives as a head and then chunks. Its body may be
//! the operation's input.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::TryStreamExt;
use hyper::ext::ReasonPhrase;
use orama_proto::Namespace;
use orama_proto::limits::FETCH_BODY_MAX_BYTES;
use reqwest::header::LOCATION;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};
use wasmtime::Caller;

use super::gzip::Gunzip;
use super::host::{NOT_IN_CALL, TEXT_MAX_BYTES, json, lists, trace};
use super::metrics::Running;
use super::slots::BodyReader;
use super::{Failure, Mode, OpenResponse, Outbound, Request, within};
use crate::hostfn::bytes::{bytes, text};
use crate::instrumentation::telemetry::Span;
use crate::runtime::call_deadline::CallDeadline;
use crate::runtime::frames::{CHUNK, HEAD, TRAILERS};
use crate::runtime::guest::Guest;
use crate::runtime::import::HostResult;
use crate::runtime::memory::Slice;
use crate::runtime::operations::{self, BufferReservation, Failed, Frames, Input};
use crate::runtime::waits::WaitKind;

/// The header of a guest that decompresses gzip itself. No node sends it on.
const KEEP_GZIP: &str = "proxy-keep-gzip";

/// An object's invocation never ends. So a body that it has not read for this long gives way to new requests.
const UNREAD_GRACE: Duration = Duration::from_secs(5);
const UNREAD_CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// The JSON of a request.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct RequestHead {
    #[serde(default)]
    method: String,
    url: String,
    #[serde(default)]
    headers: Vec<(String, String)>,
    #[serde(default)]
    redirect: Redirect,
    /// Whether the body continues in the operation's input.
    #[serde(default)]
    stream: bool,
    /// The length of the whole streamed body.
    length: Option<u64>,
    /// Whether the gzip response to an exact request is decompressed.
    #[serde(default)]
    decompress: bool,
}

#[derive(Deserialize, Default, Clone, Copy, PartialEq, Eq)]
#[serde(rename_all = "lowercase")]
enum Redirect {
    #[default]
    Follow,
    Manual,
    Error,
}

/// The JSON of the first frame.
#[derive(Serialize)]
struct ResponseHead<'a> {
    status: u16,
    status_text: &'a str,
    url: &'a str,
    redirected: bool,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    decompressed: bool,
    headers: BTreeMap<String, Vec<Cow<'a, str>>>,
}

/// A guest's request that has not been sent.
pub(super) struct Pending {
    pub(super) request: Request,
    redirect: Redirect,
    is_exact: bool,
    decompresses: bool,
    is_streamed: bool,
    length: Option<u64>,
    pub(super) namespace: Namespace,
    is_from_object: bool,
    call_deadline: CallDeadline,
    span: Span,
    _memory: BufferReservation,
}

impl From<Failure> for Failed {
    fn from(failure: Failure) -> Self {
        Self(failure.to_string())
    }
}

impl Pending {
    /// Reads a request from the guest's memory.
    pub(super) fn read(
        caller: &mut Caller<'_, Guest>,
        head: Slice,
        body: Slice,
    ) -> Result<Self, Failed> {
        if !caller.data().in_call {
            return Err(Failed(NOT_IN_CALL.into()));
        }
        let head = text(caller, "the JSON of the request", head, 2 * TEXT_MAX_BYTES)?;
        let size = head.len();
        // Report only the column, because the parser's message may quote a credential.
        let head: RequestHead = serde_json::from_str(&head).map_err(|error| {
            let column = error.column();
            format!("the request must be JSON such as {{\"url\":\"…\",\"headers\":[[\"a\",\"b\"]]}}: see column {column}")
        })?;
        // This also limits the first part of a streamed body. The client takes that at once, so its progress is not
        // visible, and after an early response a slow server can keep it in memory beyond the invocation.
        if body.len as usize > FETCH_BODY_MAX_BYTES {
            return Err(Failed(format!(
                "the body has {} bytes, the limit is {FETCH_BODY_MAX_BYTES}",
                body.len
            )));
        }
        if !head.stream && head.length.is_some() {
            return Err(Failed("`length` needs `stream`".into()));
        }
        let size = size + head.headers.capacity() * size_of::<(String, String)>();
        let _memory = operations::hold(caller.data_mut(), size)?;
        let body = if body.len == 0 {
            Bytes::new()
        } else {
            let held = operations::hold(caller.data_mut(), body.len as usize)?;
            held.attach(bytes(caller, body, FETCH_BODY_MAX_BYTES)?)
        };
        let mut request = Request {
            method: head.method,
            url: head.url,
            headers: head.headers,
            body,
        };
        Ok(Self {
            span: trace(caller.data(), &mut request),
            namespace: caller.data().function.namespace.clone(),
            is_from_object: caller.data().kind.is_in_object(),
            call_deadline: CallDeadline::of(caller.data_mut()),
            redirect: head.redirect,
            is_exact: false,
            decompresses: head.decompress,
            is_streamed: head.stream,
            length: head.length,
            request,
            _memory,
        })
    }

    /// Sends the request and waits for the response headers. The invocation's slot is then released, so that unread
    /// bodies do not block other requests. A request with an `input` takes none, because it waits for the guest.
    pub(super) async fn send<'a>(
        self,
        outbound: &'a Outbound,
        frames: &Frames,
        input: Option<Input>,
        mode: Mode,
    ) -> Result<(OpenResponse, Running<'a>), Failure> {
        let _slot = match input {
            Some(_) => None,
            None => frames.slot().await,
        };
        let mut running = outbound.metrics.begin();
        let deadline = Instant::now() + outbound.timeout;
        let begun = outbound.begin(
            &outbound.slots.requests,
            &self.namespace,
            self.request,
            input,
            mode,
            deadline,
        );
        let open_response = within(&self.call_deadline, begun).await;
        running.record(&open_response);
        let status = open_response
            .as_ref()
            .map(|open_response| open_response.response.status().as_u16());
        self.span
            .end_fetch(status.map_err(|failure| failure.problem.error_type()));
        Ok((open_response?, running))
    }
}

pub(super) async fn fetch_start(
    mut caller: Caller<'_, Guest>,
    outbound: Arc<Outbound>,
    head: Slice,
    body: Slice,
) -> HostResult<u32> {
    let pending = Pending::read(&mut caller, head, body);
    Ok(start(caller.data_mut(), outbound, pending))
}

pub(super) async fn fetch_exact_start(
    mut caller: Caller<'_, Guest>,
    outbound: Arc<Outbound>,
    head: Slice,
    body: Slice,
) -> HostResult<u32> {
    let pending = Pending::read(&mut caller, head, body).map(|pending| Pending {
        redirect: Redirect::Manual,
        is_exact: true,
        ..pending
    });
    Ok(start(caller.data_mut(), outbound, pending))
}

fn start(guest: &mut Guest, outbound: Arc<Outbound>, pending: Result<Pending, Failed>) -> u32 {
    let kind = WaitKind::Fetch;
    if pending.is_ok() {
        guest.waits.count_call(kind);
    }
    match pending {
        Ok(mut pending) if pending.is_streamed => {
            let first = std::mem::take(&mut pending.request.body);
            operations::start_with_input_as(guest, kind, first, pending.length, |frames, input| {
                fetch(outbound, pending, Some(input), frames)
            })
        }
        Ok(pending) => {
            operations::start_as(guest, kind, |frames| fetch(outbound, pending, None, frames))
        }
        Err(failed) => operations::fail(guest, failed),
    }
}

async fn fetch(
    outbound: Arc<Outbound>,
    pending: Pending,
    mut input: Option<Input>,
    frames: Frames,
) -> Result<(), Failed> {
    // The head alone would complete a request of length 0, so it waits for the end of the input.
    if let Some(mut empty) = input.take_if(|input| input.length() == Some(0)) {
        empty.try_next().await?;
    }
    let is_streamed = input.is_some();
    let redirect = pending.redirect;
    let namespace = pending.namespace.clone();
    let is_from_object = pending.is_from_object;
    let call_deadline = pending.call_deadline.clone();
    let mut names = pending.request.headers.iter().map(|(name, _)| name);
    let keeps_gzip = pending.is_exact && !pending.decompresses || names.any(|it| it == KEEP_GZIP);
    let is_head_request = pending.request.method.eq_ignore_ascii_case("HEAD");
    let mode = if pending.is_exact {
        Mode::Exact
    } else {
        Mode::Stream {
            follows_redirects: redirect == Redirect::Follow,
        }
    };
    let (mut open_response, mut running) = pending.send(&outbound, &frames, input, mode).await?;
    let status = open_response.response.status().as_u16();
    if redirect == Redirect::Error && matches!(status, 301..=303 | 307 | 308) {
        return Err(Failed(format!(
            "the response is a redirect ({status}), and `redirect` is \"error\""
        )));
    }
    // The client follows only the redirects that drop the body, and returns the others.
    if is_streamed
        && redirect == Redirect::Follow
        && matches!(status, 301 | 302 | 307 | 308)
        && open_response.response.headers().contains_key(LOCATION)
    {
        return Err(Failed(format!(
            "the response is a redirect ({status}), but a streamed body cannot be sent again"
        )));
    }
    let has_body = !is_head_request && !matches!(status, 204 | 304);
    if !keeps_gzip && (has_body || mode != Mode::Exact) {
        open_response.gunzip = Gunzip::for_response(&mut open_response.response);
    }
    frames.send(HEAD, head(&open_response)).await?;
    // Do not read a body: these responses have none, even if they carry `Content-Encoding`.
    if !has_body {
        return Ok(());
    }
    if mode == Mode::Exact {
        open_response.keep_trailers();
    }
    let mut reader = BodyReader::new(&outbound.slots, &namespace);
    loop {
        let chunk = within(&call_deadline, reader.chunk(&mut open_response, &frames)).await;
        running.record(&chunk);
        match chunk? {
            Some(chunk) if chunk.is_empty() => {}
            Some(chunk) => tokio::select! {
                biased;
                sent = frames.send(CHUNK, chunk) => sent?,
                failed = until_slot_needed(&outbound, &namespace), if is_from_object => return Err(failed),
            },
            None => break,
        }
    }
    match &open_response.trailers {
        Some(trailers) => frames.send(TRAILERS, json(&lists(trailers))).await,
        None => Ok(()),
    }
}

async fn until_slot_needed(outbound: &Outbound, namespace: &Namespace) -> Failed {
    sleep(UNREAD_GRACE).await;
    while !outbound.slots.requests.is_reached(namespace) {
        sleep(UNREAD_CHECK_INTERVAL).await;
    }
    Failed("the response's body was cancelled, because it was left unread while other requests needed a connection".into())
}

pub(super) fn head(open_response: &OpenResponse) -> Vec<u8> {
    let status = open_response.response.status();
    let reason = open_response.response.extensions().get::<ReasonPhrase>();
    let reason = reason.and_then(|reason| str::from_utf8(reason.as_bytes()).ok());
    json(&ResponseHead {
        status: status.as_u16(),
        status_text: reason.or(status.canonical_reason()).unwrap_or_default(),
        decompressed: open_response.gunzip.is_some(),
        url: open_response.response.url().as_str(),
        redirected: open_response.redirected,
        headers: lists(open_response.response.headers()),
    })
}
