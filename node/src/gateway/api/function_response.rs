//! Turns a function's output into an HTTP response.

use actix_web::HttpResponse;
use actix_web::body::{BoxBody, SizedStream};
use actix_web::http::StatusCode;
use actix_web::http::header::{HeaderName, HeaderValue};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use futures::stream;
use orama_actors::invoke::{InvokeOutput, declared_length};
use orama_actors::outbound::is_hop_by_hop;
use orama_proto::api::InvokeText;
use orama_proto::http::HttpHead;
use orama_proto::{ApiError, RequestId};
use serde::de::IgnoredAny;

use super::HttpResult;
use crate::gateway::headers::{X_DURATION_MS, X_ORAMA_NODE};
use crate::gateway::respond;

/// Response headers that the platform sets and functions cannot override.
const PLATFORM_HEADERS: &[&str] = &["x-request-id", "x-duration-ms", "x-orama-node"];

/// The response of an invocation that has ended.
pub(super) fn completed(
    completed: InvokeOutput,
    request_id: &RequestId,
    is_head: bool,
) -> HttpResult {
    let mut response = match completed.http {
        Some(head) => custom_response(head, completed.output, is_head),
        None => output_response(completed.output, completed.duration_ms, request_id)?,
    };
    response
        .headers_mut()
        .insert(X_DURATION_MS, HeaderValue::from(completed.duration_ms));
    set_node_header(&mut response, &completed.node);
    Ok(response)
}

/// Adds the header that names the node that ran the function.
pub(super) fn set_node_header(response: &mut HttpResponse, node: &str) {
    // A name that is not a valid header value is omitted, so that the response can still be sent.
    if let Ok(node) = HeaderValue::from_bytes(node.as_bytes()) {
        response.headers_mut().insert(X_ORAMA_NODE, node);
    }
}

/// Builds a response from the status and headers that the function set, except the platform's own headers.
pub(super) fn custom_response(head: HttpHead, body: Bytes, is_head: bool) -> HttpResponse {
    let status = StatusCode::from_u16(head.status).unwrap_or(StatusCode::OK);
    // These statuses allow no body. A client would read one as the start of the next response.
    let has_body = !matches!(status, StatusCode::NO_CONTENT | StatusCode::NOT_MODIFIED);
    let body = if !has_body {
        BoxBody::new(Bytes::new())
    } else if is_head && body.is_empty() {
        omitted_body(&head)
    } else {
        BoxBody::new(body)
    };
    let mut response = HttpResponse::with_body(status, body);
    for (name, value) in head.headers {
        let name = name.to_ascii_lowercase();
        if is_hop_by_hop(&name) || PLATFORM_HEADERS.contains(&&*name) {
            continue;
        }
        // Names and values were validated when the function set them.
        if let Ok(name) = HeaderName::try_from(name)
            && let Ok(value) = HeaderValue::from_bytes(value.as_bytes())
        {
            response.headers_mut().append(name, value);
        }
    }
    response
}

/// A placeholder for the body of a response to HEAD. Only the function knows its length.
fn omitted_body(head: &HttpHead) -> BoxBody {
    match declared_length(head) {
        Some(length) => BoxBody::new(SizedStream::new(
            length,
            stream::empty::<Result<Bytes, ApiError>>(),
        )),
        None => BoxBody::new(actix_web::body::None::new()),
    }
}

/// Returns JSON unchanged, and anything else in an envelope.
fn output_response(output: Bytes, duration_ms: u64, request_id: &RequestId) -> HttpResult {
    let text = std::str::from_utf8(&output);
    if let Ok(text) = text
        && serde_json::from_str::<IgnoredAny>(text).is_ok()
    {
        return Ok(respond::bytes("application/json", output));
    }
    respond::ok(&InvokeText {
        request_id: request_id.to_string(),
        output_base64: text.is_err().then(|| STANDARD.encode(&output)),
        output: String::from_utf8_lossy(&output).into_owned(),
        status: "success".into(),
        duration_ms,
    })
}

#[cfg(test)]
#[path = "function_response_tests.rs"]
mod tests;
