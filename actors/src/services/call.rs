//! The task of a guest's call: finds the callee, starts it, and passes the bodies in both directions.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt;
use orama_proto::function::FunctionVersion;
use orama_proto::http::{HttpHead, HttpSummary};
use orama_proto::invocation::{Lineage, Principal, Trigger};
use orama_proto::invocation_kind::InvocationKind;
use orama_proto::limits::INVOKE_BODY_MAX_BYTES;
use orama_proto::{ApiError, ErrorCode, FunctionName, RequestId};
use tokio::sync::{Semaphore, oneshot};

use super::ServiceCalls;
use super::callee::{Response, RunCallee};
use super::error::ServiceError;
use super::message::{self, Entrypoint, Fetch};
use super::reply::{self, Body};
use crate::assets::ServiceRequest;
use crate::errors;
use crate::invoke::nested::reply::send_failure;
use crate::invoke::nested::{CalleeSlot, Demand, Fallback};
use crate::invoke::stream_length;
use crate::invoke::worker::{Invoker, Request, check_invocable_by};
use crate::runtime::operations::{BufferReservation, Failed, Frames, Input};
use crate::runtime::{BodyError, HttpExchange, RequestBody, ResponsePart};
use crate::socket_pairs::SocketOffer;

pub(super) struct ServiceCall {
    pub(super) calls: Arc<ServiceCalls>,
    pub(super) caller: Arc<FunctionVersion>,
    /// The caller's own request.
    pub(super) callers_http: Option<Arc<HttpExchange>>,
    /// `None` in a Durable Object, which has no slot to lend.
    pub(super) callers_slot: Option<Arc<Semaphore>>,
    pub(super) function: FunctionName,
    pub(super) entrypoint: Entrypoint,
    /// Whether the call comes from `ctx.exports`, which bypasses static assets.
    pub(super) is_loopback: bool,
    /// The RPC method, for the record.
    pub(super) label: String,
    pub(super) request_id: RequestId,
    pub(super) principal: Arc<Principal>,
    pub(super) lineage: Lineage,
    /// `None` for an RPC.
    pub(super) fetch: Option<Fetch>,
    /// Set if the request asks for a WebSocket.
    pub(super) socket: Option<SocketOffer>,
    /// Counts the head and the props against the caller's memory.
    pub(super) _head_memory: BufferReservation,
}

/// The caller's side of an exchange. Dropping it is a disconnect, unless the response has ended.
struct Client<'a>(Arc<HttpExchange>, &'a Frames);

impl Drop for Client<'_> {
    fn drop(&mut self) {
        if !self.1.is_given_up() {
            self.0.set_unawaited();
        }
        self.0.leave();
        if let Some(body) = self.0.body() {
            body.close();
        }
    }
}

impl ServiceCall {
    /// `input` is the RPC's message or the inline body, and `upload` is a streamed body.
    pub(super) async fn run(
        self,
        frames: Frames,
        input: Bytes,
        upload: Option<Input>,
    ) -> Result<(), Failed> {
        let Err(error) = self.call(&frames, input, upload).await else {
            return Ok(());
        };
        if matches!(error, ServiceError::BodyTooLarge) {
            self.blame_callers_body(
                ApiError::new(ErrorCode::PayloadTooLarge, error.to_string()).into(),
            );
        }
        self.calls.metrics.count_failure(&error);
        send_failure(frames, error.for_caller(Some(&self.function))).await
    }

    async fn call(
        &self,
        frames: &Frames,
        mut input: Bytes,
        mut upload: Option<Input>,
    ) -> Result<(), ServiceError> {
        let invoker = self.calls.router.invoker().ok_or(ServiceError::Stopped)?;
        let function = self.resolve(&invoker).await?;
        if let Some((head, body)) = self.find_asset(&function).await? {
            return self.send_whole(frames, Some(head), body).await;
        }
        let streams_body = function.spec.options.stream_request && self.socket.is_none();
        if let Some(upload) = upload.take_if(|_| !streams_body) {
            input = buffer(upload, frames).await?;
        }
        let client = Client(self.exchange(&input, upload.is_some())?, frames);
        let keeps_length = function.spec.options.keeps_stream_length();
        let request = self.request(&invoker, function, &client.0, input.len())?;
        let exchange = async {
            let response = self.start(invoker, request, &client.0, input, frames).await;
            if let Some(error) = client.0.body().and_then(|body| body.guest_error()) {
                self.blame_callers_body(error);
            }
            self.send_response(frames, response?, &client.0, keeps_length)
                .await
        };
        let upload = async {
            if let Some((upload, body)) = upload.zip(client.0.body()) {
                pump(upload, body).await;
            }
            std::future::pending().await
        };
        tokio::select! {
            biased;
            result = exchange => result,
            result = upload => result,
        }
    }

    /// The version that serves the call. A function that calls itself reaches its own version, also as a canary.
    async fn resolve(&self, invoker: &Invoker) -> Result<Arc<FunctionVersion>, ServiceError> {
        let function = if self.function == self.caller.name {
            Arc::clone(&self.caller)
        } else {
            let namespace = &self.caller.namespace;
            invoker
                .find_version(namespace, &self.function, None)
                .await?
        };
        check_invocable_by(&function, &self.principal, Some(&self.caller.name))?;
        if self.fetch.is_some() && self.entrypoint.name.is_none() {
            return Ok(function);
        }
        // Any other function would take the call for a request to its default handler.
        let module = invoker
            .modules
            .get(function.wasm_cid)
            .await
            .map_err(|it| errors::module_at_invoke(&it, &self.request_id, &function))?;
        let script = module.script.as_ref();
        if script.is_some_and(|script| script.description.serves_entrypoints) {
            Ok(function)
        } else {
            Err(ServiceError::NoEntrypoints)
        }
    }

    /// As on Cloudflare, the static assets of a Worker come before its default entrypoint.
    async fn find_asset(
        &self,
        function: &FunctionVersion,
    ) -> Result<Option<(HttpHead, Bytes)>, ServiceError> {
        let has_assets = self.entrypoint.name.is_none() && !self.is_loopback;
        let Some(fetch) = self.fetch.as_ref().filter(|_| has_assets) else {
            return Ok(None);
        };
        let url = fetch.url()?;
        let request = ServiceRequest {
            method: &fetch.method,
            path: url.path,
            query: url.query,
            is_navigation: fetch.header("sec-fetch-mode") == Some("navigate"),
            if_none_match: fetch.header("if-none-match"),
        };
        Ok(self.calls.assets.for_service(function, request).await?)
    }

    fn exchange(
        &self,
        input: &[u8],
        is_uploading: bool,
    ) -> Result<Arc<HttpExchange>, ServiceError> {
        let Some(fetch) = &self.fetch else {
            let head = message::rpc_head(&self.entrypoint);
            return Ok(HttpExchange::streaming(Some(head)));
        };
        let length = if is_uploading {
            fetch.length
        } else {
            Some(input.len() as u64).filter(|length| *length > 0)
        };
        let head = Some(fetch.head(&self.entrypoint, length)?);
        if self.socket.is_some() {
            let http = HttpExchange::upgrade(head);
            if self.function != self.caller.name {
                http.follow_deploys();
            }
            if let Some(listener) = self
                .callers_http
                .as_ref()
                .and_then(|it| it.failure_listener())
            {
                http.on_failure(listener);
            }
            return Ok(http);
        }
        let body = is_uploading.then(|| RequestBody::new(Vec::new(), length));
        Ok(HttpExchange::with(head, body, true))
    }

    fn request(
        &self,
        invoker: &Invoker,
        function: Arc<FunctionVersion>,
        http: &Arc<HttpExchange>,
        input_size: usize,
    ) -> Result<Request, ServiceError> {
        let entrypoint = self.entrypoint.name.as_deref().unwrap_or("default");
        let summary = match &self.fetch {
            Some(fetch) => HttpSummary::new(&fetch.method, fetch.url()?.path),
            None => HttpSummary::new(&self.label, entrypoint),
        };
        Ok(Request {
            id: invoker.telemetry.resume(self.request_id.clone()),
            memory: invoker.runtime.memory_needed(&function.wasm_cid),
            function,
            principal: Arc::clone(&self.principal),
            kind: InvocationKind::ServiceCall,
            trigger: Trigger::Function,
            lineage: self.lineage,
            http_request: Some(Arc::clone(http)),
            http_summary: Some(summary),
            input_size: input_size as u64,
            in_callers_slot: true,
            queued_since: OnceLock::new(),
        })
    }

    /// Waits for a slot, starts the callee, and waits for the beginning of its response.
    async fn start(
        &self,
        invoker: Arc<Invoker>,
        mut request: Request,
        http: &Arc<HttpExchange>,
        input: Bytes,
        frames: &Frames,
    ) -> Result<Response, ServiceError> {
        // A callee that waits for its caller's body must not hold up the caller's other operations.
        let is_uploading = http.body().is_some();
        let _running = if is_uploading {
            None
        } else {
            frames.slot().await
        };
        let callers_slot = self.callers_slot.clone().filter(|_| !is_uploading);
        let spare_slots = &self.calls.spare_slots;
        let fallback = callers_slot.map_or(Fallback::Spare(spare_slots), Fallback::Caller);
        let slot = CalleeSlot::acquire(&invoker, Demand::of(&request), fallback);
        let timeout = Duration::from_secs(u64::from(self.caller.spec.timeout_seconds));
        let slot = tokio::time::timeout(timeout, slot)
            .await
            .map_err(|_| ServiceError::NoSlot)?;
        request.in_callers_slot = !matches!(slot, CalleeSlot::Own { .. });
        let (reply, response) = oneshot::channel();
        self.calls.router.send_to_worker(RunCallee {
            in_flight: invoker.admission.begin(),
            namespace: invoker.admission.namespace_memory(&self.caller.namespace),
            invoker,
            spare_slots: Arc::clone(spare_slots),
            request,
            http: Arc::clone(http),
            input,
            slot,
            reply,
        });
        response.await.map_err(|_| ServiceError::Stopped)?
    }

    async fn send_response(
        &self,
        frames: &Frames,
        response: Response,
        http: &HttpExchange,
        keeps_length: bool,
    ) -> Result<(), ServiceError> {
        let part = match response {
            Response::InExchange => http.next().await,
            Response::Output(it) => return self.send_whole(frames, it.http, it.output).await,
        };
        let head = match part {
            ResponsePart::Whole { head, body, .. } => {
                return self.send_whole(frames, head, body).await;
            }
            ResponsePart::Head(head) if self.fetch.is_some() => head,
            _ => return Err(ServiceError::NoReply),
        };
        if let Some(offer) = &self.socket
            && let Some(end) = http.take_socket()
        {
            offer.put(end);
            reply::send_head(frames, head, Body::None).await?;
            // The guest takes the end by this operation's descriptor, and then closes that.
            return std::future::pending().await;
        }
        if self.is_head() {
            return reply::send_head(frames, head, Body::None).await;
        }
        let length = stream_length(&head, keeps_length);
        reply::send_stream(frames, head, length, http).await
    }

    async fn send_whole(
        &self,
        frames: &Frames,
        head: Option<HttpHead>,
        body: Bytes,
    ) -> Result<(), ServiceError> {
        if head.as_ref().is_some_and(reply::is_message) {
            return reply::send_message(frames, &body).await;
        }
        if self.fetch.is_none() {
            return Err(ServiceError::NoReply);
        }
        let head = head.unwrap_or_else(|| reply::default_head(&body));
        if self.is_head() {
            reply::send_head(frames, head, Body::None).await
        } else {
            reply::send_whole(frames, head, body).await
        }
    }

    fn blame_callers_body(&self, error: BodyError) {
        if let Some(body) = self.callers_http.as_ref().and_then(|http| http.body()) {
            body.failed_in_callee(error);
        }
    }

    fn is_head(&self) -> bool {
        self.fetch.as_ref().is_some_and(|it| it.method == "HEAD")
    }
}

/// Passes a streamed body to the callee, as fast as that reads it.
async fn pump(mut upload: Input, body: &RequestBody) {
    while let Some(chunk) = upload.next().await {
        match chunk {
            Ok(chunk) => body.write(&chunk).await,
            Err(error) => return body.end(Err(ApiError::validation(error.to_string()).into())),
        }
    }
    body.end(Ok(()));
}

/// Reads a whole body into the caller's memory, for a callee that cannot read a stream.
async fn buffer(mut upload: Input, frames: &Frames) -> Result<Bytes, ServiceError> {
    let mut body = Vec::new();
    let mut memory: Option<BufferReservation> = None;
    while let Some(chunk) = upload.next().await {
        let chunk = chunk.map_err(Failed::from)?;
        let length = body.len() + chunk.len();
        if length > INVOKE_BODY_MAX_BYTES {
            return Err(ServiceError::BodyTooLarge);
        }
        drop(memory.take());
        memory = Some(frames.hold(length)?);
        body.extend_from_slice(&chunk);
    }
    let body = Bytes::from(body);
    Ok(match memory {
        Some(memory) => memory.attach(body),
        None => body,
    })
}
