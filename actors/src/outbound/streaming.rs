//! `fetch_start`: a request as an operation, whose response arrives as a head and then chunks.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

use orama_proto::Namespace;
use orama_proto::limits::FETCH_BODY_MAX_BYTES;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;
use wasmtime::Caller;

use super::host::{NOT_IN_CALL, TEXT_MAX_BYTES, json, lists, trace};
use super::metrics::Running;
use super::{Failure, Mode, OpenResponse, Outbound, Request};
use crate::hostfn::bytes::{bytes, text};
use crate::instrumentation::telemetry::Span;
use crate::runtime::guest::Guest;
use crate::runtime::import::HostResult;
use crate::runtime::memory::Slice;
use crate::runtime::operations::{self, BufferReservation, Failed, Frames};

/// The kinds of frames.
pub(super) const HEAD: u8 = 1;
const CHUNK: u8 = 2;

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
    headers: BTreeMap<String, Vec<Cow<'a, str>>>,
}

/// A guest's request that has not been sent.
pub(super) struct Pending {
    pub(super) request: Request,
    redirect: Redirect,
    namespace: Namespace,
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
        if body.len as usize > FETCH_BODY_MAX_BYTES {
            return Err(Failed(format!(
                "the body has {} bytes, the limit is {FETCH_BODY_MAX_BYTES}",
                body.len
            )));
        }
        let head = text(caller, "the JSON of the request", head, 2 * TEXT_MAX_BYTES)?;
        let size = head.len() + body.len as usize;
        // Report only the column, because the parser's message may quote a credential.
        let head: RequestHead = serde_json::from_str(&head).map_err(|error| {
            let column = error.column();
            format!("the request must be JSON such as {{\"url\":\"…\",\"headers\":[[\"a\",\"b\"]]}}: see column {column}")
        })?;
        let size = size + head.headers.capacity() * size_of::<(String, String)>();
        let _memory = operations::hold(caller.data_mut(), size)?;
        let mut request = Request {
            method: head.method,
            url: head.url,
            headers: head.headers,
            body: bytes(caller, body, FETCH_BODY_MAX_BYTES)?,
        };
        Ok(Self {
            span: trace(caller.data(), &mut request),
            namespace: caller.data().function.namespace.clone(),
            redirect: head.redirect,
            request,
            _memory,
        })
    }

    /// Sends the request and waits for the response headers. The invocation's slot is then released, so that unread
    /// bodies do not block other requests.
    pub(super) async fn send<'a>(
        self,
        outbound: &'a Outbound,
        frames: &Frames,
        mode: Mode,
    ) -> Result<(OpenResponse<'a>, Running<'a>), Failure> {
        let _slot = frames.slot().await;
        let mut running = outbound.metrics.begin();
        let deadline = Instant::now() + outbound.timeout;
        let open_response = outbound
            .begin(&self.namespace, self.request, mode, deadline)
            .await;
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
    let guest = caller.data_mut();
    Ok(match pending {
        Ok(pending) => operations::start(guest, |frames| fetch(outbound, pending, frames)),
        Err(failed) => operations::fail(guest, failed),
    })
}

async fn fetch(outbound: Arc<Outbound>, pending: Pending, frames: Frames) -> Result<(), Failed> {
    let redirect = pending.redirect;
    let is_head_request = pending.request.method.eq_ignore_ascii_case("HEAD");
    let mode = Mode::Stream {
        follows_redirects: redirect == Redirect::Follow,
    };
    let (mut open_response, mut running) = pending.send(&outbound, &frames, mode).await?;
    let status = open_response.response.status().as_u16();
    if redirect == Redirect::Error && matches!(status, 301..=303 | 307 | 308) {
        return Err(Failed(format!(
            "the response is a redirect ({status}), and `redirect` is \"error\""
        )));
    }
    frames.send(HEAD, head(&open_response)).await?;
    // Do not read a body: these responses have none, even if they carry `Content-Encoding`.
    if is_head_request || matches!(status, 204 | 304) {
        return Ok(());
    }
    loop {
        let chunk = open_response.response.chunk().await;
        let chunk =
            chunk.map_err(|error| Failure::from_reqwest(status, &open_response.host, &error));
        running.record(&chunk);
        match chunk? {
            Some(chunk) if chunk.is_empty() => {}
            Some(chunk) => frames.send(CHUNK, chunk).await?,
            None => return Ok(()),
        }
    }
}

pub(super) fn head(open_response: &OpenResponse<'_>) -> Vec<u8> {
    let status = open_response.response.status();
    json(&ResponseHead {
        status: status.as_u16(),
        status_text: status.canonical_reason().unwrap_or_default(),
        url: open_response.response.url().as_str(),
        redirected: open_response.redirected,
        headers: lists(open_response.response.headers()),
    })
}
