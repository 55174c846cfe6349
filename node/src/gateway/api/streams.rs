//! Invocations that can outlast their request: those with a stream or background work, and those whose client leaves.
//!
//! An invocation starts in its request's task. It moves to its own task only if it is still running when the response
//! begins or the client leaves.

use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Instant;

use actix_web::body::{BodyStream, BoxBody, SizedStream};
use actix_web::http::StatusCode;
use actix_web::http::header::HeaderName;
use bytes::Bytes;
use futures::future::LocalBoxFuture;
use futures::{FutureExt, stream};
use orama_actors::Platform;
use orama_actors::invoke::{Invoke, InvokeOutput, stream_length};
use orama_actors::runtime::{HttpExchange, ResponsePart, StreamEnd};
use orama_proto::invocation::Principal;
use orama_proto::{ApiError, ErrorCode, Namespace};

use super::function_response::{completed, custom_response, set_node_header};
use super::outcome::Tracker;
use super::{Api, HttpResult};
use crate::gateway::background;
use crate::gateway::batching::yield_to_ready_tasks;
use crate::gateway::download::set;
use crate::gateway::upload::{Held, Upload};

/// Tells nginx to forward each chunk without buffering.
const X_ACCEL_BUFFERING: HeaderName = HeaderName::from_static("x-accel-buffering");

type Invocation = LocalBoxFuture<'static, Result<InvokeOutput, ApiError>>;

/// The client's side of an invocation. It is dropped when the response has been sent, or the client has left.
struct Client {
    http: Arc<HttpExchange>,
    /// `None` once the invocation has ended or has moved to its own task.
    invocation: Option<Invocation>,
    /// The namespace whose suspension stops the invocation.
    tenant: Option<(Platform, Namespace)>,
    /// Counts a streaming response during a canary.
    tracker: Option<Box<Tracker>>,
    /// A streamed request body, which the function can read until the response has ended.
    upload: Option<Upload>,
}

impl Drop for Client {
    fn drop(&mut self) {
        self.http.leave();
        if let Some(mut tracker) = self.tracker.take()
            && let Some(end) = self.http.stream_end()
        {
            tracker.stream_ended(end);
        }
        if self.invocation.is_some() && self.http.survives() {
            // The function can still read a body that has arrived whole.
            let upload = self.upload.take_if(|upload| upload.body.is_complete());
            self.detach(upload);
        }
    }
}

impl Client {
    /// An upgrade brings its own exchange in `invoke`.
    fn new(
        platform: Platform,
        mut invoke: Invoke,
        request: Option<Arc<str>>,
        held: Held,
        streams: bool,
    ) -> Self {
        let (share, upload) = match held {
            Held::Memory(share) => (share, None),
            Held::Upload(upload) => (None, Some(upload)),
        };
        let body = upload.as_ref().map(|upload| Arc::clone(&upload.body));
        let exchange = || HttpExchange::with(request, body, streams);
        let stops_at_suspension = streams && *invoke.principal != Principal::Admin;
        Self {
            http: Arc::clone(invoke.http_request.get_or_insert_with(exchange)),
            tracker: None,
            upload,
            tenant: stops_at_suspension.then(|| (platform.clone(), invoke.namespace.clone())),
            invocation: Some(Box::pin(async move {
                let _share = share;
                platform.invoker().invoke(invoke).await
            })),
        }
    }

    /// Runs the invocation until it starts a response. Returns its result if it ends before that.
    async fn run(&mut self) -> Option<Result<InvokeOutput, ApiError>> {
        let http = &self.http;
        let invocation = self.invocation.as_mut()?;
        let result = tokio::select! {
            biased;
            result = invocation => Some(result),
            () = http.begun() => None,
            error = suspension(self.tenant.as_ref()) => Some(Err(error)),
        };
        let Some(result) = result else {
            self.detach(None);
            return None;
        };
        self.invocation = None;
        self.http.end(result.is_ok());
        (!self.http.has_begun()).then_some(result)
    }

    /// Moves the invocation to its own task. A response is not polled while its client does not read, but the guest
    /// must still be able to time out.
    fn detach(&mut self, upload: Option<Upload>) {
        let Some(invocation) = self.invocation.take() else {
            return;
        };
        let http = Arc::clone(&self.http);
        let tenant = self.tenant.take();
        background::spawn(async move {
            let is_complete = tokio::select! {
                biased;
                () = http.abandoned() => false,
                // The panic hook logs the cause.
                result = AssertUnwindSafe(invocation).catch_unwind() => matches!(result, Ok(Ok(_))),
                _ = suspension(tenant.as_ref()) => false,
            };
            http.end(is_complete);
            drop(upload);
        });
    }

    async fn next_part(&mut self) -> ResponsePart {
        let Some(tracker) = &mut self.tracker else {
            return self.http.next().await;
        };
        tracker.waits.begin(Instant::now());
        let part = self.http.next().await;
        tracker.waits.end(Instant::now());
        part
    }

    /// The next chunk of the body.
    async fn next(mut self) -> Result<Option<(Bytes, Self)>, ApiError> {
        let part = self.next_part().await;
        match part {
            ResponsePart::Body(chunk) => Ok(Some((chunk, self))),
            ResponsePart::End { is_complete: true } => Ok(None),
            _ => Err(self.abort().await),
        }
    }

    /// Like [`Self::next`], for a body with `remaining` bytes to go. actix does not check the length, and after a short
    /// body the client would read the next response as its remainder.
    async fn next_sized(
        (mut client, remaining): (Self, u64),
    ) -> Result<Option<(Bytes, (Self, u64))>, ApiError> {
        if remaining == 0 {
            return Ok(None);
        }
        let part = client.next_part().await;
        if let ResponsePart::Body(chunk) = part
            && let Some(remaining) = remaining.checked_sub(chunk.len() as u64)
            // The last chunk waits for the end of the stream, so that a longer or failed body never looks complete.
            && (remaining > 0 || matches!(client.next_part().await, ResponsePart::End { is_complete: true }))
        {
            return Ok(Some((chunk, (client, remaining))));
        }
        Err(client.abort().await)
    }

    /// The error that aborts the connection, so that the client sees that the body is incomplete.
    async fn abort(mut self) -> ApiError {
        if let Some(mut tracker) = self.tracker.take() {
            tracker.stream_ended(StreamEnd::Broken);
        }
        // Lets actix write the earlier chunks, which it would otherwise discard with the connection.
        yield_to_ready_tasks().await;
        stream_error()
    }
}

/// Resolves when the tenant's namespace is suspended.
async fn suspension(tenant: Option<&(Platform, Namespace)>) -> ApiError {
    match tenant {
        Some((platform, name)) => platform.quotas().until_suspended(name.as_str()).await,
        None => std::future::pending().await,
    }
}

fn stream_error() -> ApiError {
    let text = "the function failed during its response; its log has the reason";
    ApiError::new(ErrorCode::FunctionExecutionFailed, text)
}

impl Api {
    /// The name of the node that runs an invocation whose response has begun.
    fn node_of(&self, client: &Client) -> Arc<str> {
        let peer = client.http.peer();
        peer.unwrap_or_else(|| self.platform.invoker().node_name())
    }

    /// The output of a function that continues after its response.
    fn early_output(&self, client: &Client, part: ResponsePart) -> Result<InvokeOutput, ApiError> {
        let ResponsePart::Whole {
            head,
            body,
            duration_ms,
        } = part
        else {
            return Err(stream_error());
        };
        let status = head.as_ref().map(|head| head.status);
        if let Some(error) = status.and_then(|it| client.http.error_in_place_of(it)) {
            return Err(error);
        }
        Ok(InvokeOutput {
            output: body,
            has_logged_failure: false,
            http: head,
            duration_ms,
            node: self.node_of(client),
        })
    }

    /// Invokes a function whose response is sent as a whole.
    pub(super) async fn invoke_whole(
        &self,
        invoke: Invoke,
        request: Option<Arc<str>>,
        held: Held,
    ) -> Result<InvokeOutput, ApiError> {
        let mut client = Client::new(self.platform.clone(), invoke, request, held, false);
        match client.run().await {
            Some(result) => result,
            None => self.early_output(&client, client.http.next().await),
        }
    }

    /// Invokes a function with `stream: true` or `compatibility: workers`. If it ends before it starts a response, its
    /// result or error is returned as for a non-streaming function. With `keeps_length`, a stream keeps its
    /// `Content-Length`.
    pub(super) async fn invoke_streaming(
        &self,
        invoke: Invoke,
        request: Option<Arc<str>>,
        held: Held,
        is_head: bool,
        keeps_length: bool,
        tracker: &mut Option<Box<Tracker>>,
    ) -> HttpResult {
        let request_id = invoke.request_id.clone();
        let mut client = Client::new(self.platform.clone(), invoke, request, held, true);
        if let Some(result) = client.run().await {
            let result = result?;
            // See `Api::run`.
            if result.duration_ms == 0 {
                yield_to_ready_tasks().await;
            }
            return completed(result, &request_id, is_head);
        }
        if let Some(upload) = &mut client.upload {
            Box::pin(upload.hold_response(&client.http)).await;
        }
        match client.http.next().await {
            ResponsePart::Head(head) => {
                if let Some(error) = client.http.error_in_place_of(head.status) {
                    return Err(error);
                }
                let node = self.node_of(&client);
                client.tracker = tracker.take();
                if let Some(tracker) = &mut client.tracker {
                    tracker.stream_began(&head);
                }
                let length = stream_length(&head, keeps_length);
                let mut response = custom_response(head, Bytes::new(), is_head);
                set(&mut response, X_ACCEL_BUFFERING, "no");
                set_node_header(&mut response, &node);
                if is_head || response.status() == StatusCode::SWITCHING_PROTOCOLS {
                    return Ok(response);
                }
                Ok(response.set_body(match length {
                    Some(length) => {
                        let chunks = stream::try_unfold((client, length), Client::next_sized);
                        BoxBody::new(SizedStream::new(length, chunks))
                    }
                    None => BoxBody::new(BodyStream::new(stream::try_unfold(client, Client::next))),
                }))
            }
            part => completed(self.early_output(&client, part)?, &request_id, is_head),
        }
    }
}
