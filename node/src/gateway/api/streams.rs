//! Streaming responses, which start before the function has finished.

use std::sync::Arc;

use actix_web::HttpResponse;
use actix_web::body::BodyStream;
use actix_web::http::header::HeaderName;
use actix_web::rt::task::JoinHandle;
use bytes::Bytes;
use futures::stream;
use orama_actors::invoke::{Completed, Invoke, Share};
use orama_actors::runtime::{HttpExchange, ResponsePart};
use orama_proto::invocation::Principal;
use orama_proto::{ApiError, ErrorCode};
use tokio::sync::mpsc;

use super::Api;
use super::invoke::{chosen, completed};
use crate::gateway::download::set;

/// Tells nginx to pass each piece on at once.
const X_ACCEL_BUFFERING: HeaderName = HeaderName::from_static("x-accel-buffering");

/// An invocation in a task of its own, because nobody polls a response while its client does not read, and the guest
/// must run out of its time also then. It ends when this is dropped, as the client has left.
struct Running {
    task: JoinHandle<Result<Completed, ApiError>>,
    parts: mpsc::Receiver<ResponsePart>,
}

impl Drop for Running {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Running {
    async fn ended(mut self) -> Result<Completed, ApiError> {
        // The panic hook has logged why a task has no result.
        let lost = |_| {
            ApiError::new(
                ErrorCode::Internal,
                "an internal error; the node's log has the cause",
            )
        };
        (&mut self.task).await.map_err(lost)?
    }

    /// The next piece of the body. An error breaks the connection, so that no client takes a part for the whole.
    async fn next(mut self) -> Result<Option<(Bytes, Self)>, ApiError> {
        match self.parts.recv().await {
            Some(ResponsePart::Body(piece)) => Ok(Some((piece, self))),
            Some(ResponsePart::Head(_)) | None => self.ended().await.map(|_| None),
        }
    }
}

impl Api {
    /// Invokes a function with `stream: true`. Until it sends something, it may respond or fail like any other.
    pub(super) async fn invoke_streaming(
        &self,
        mut invoke: Invoke,
        request: Arc<str>,
        share: Option<Share>,
        is_head: bool,
    ) -> Result<HttpResponse, ApiError> {
        let (exchange, parts) = HttpExchange::streaming(request);
        invoke.http_request = Some(exchange);
        let (platform, request_id) = (self.platform.clone(), invoke.request_id.clone());
        let task = actix_web::rt::spawn(async move {
            let _share = share;
            let namespace = invoke.namespace.clone();
            let is_tenants = *invoke.principal != Principal::Admin;
            tokio::select! {
                ended = platform.invoker().invoke(invoke) => ended,
                error = platform.quotas().until_suspended(namespace.as_str()), if is_tenants => Err(error),
            }
        });
        let mut running = Running { task, parts };
        let Some(ResponsePart::Head(head)) = running.parts.recv().await else {
            return completed(running.ended().await?, &request_id, is_head);
        };
        let mut response = chosen(head, Bytes::new(), is_head);
        set(&mut response, X_ACCEL_BUFFERING, "no");
        if is_head {
            return Ok(response);
        }
        let body = BodyStream::new(stream::try_unfold(running, Running::next));
        Ok(response.set_body(body).map_into_boxed_body())
    }
}
