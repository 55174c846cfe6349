//! Writes responses: JSON, the error envelope, and the common headers.

use std::convert::Infallible;

use actix_web::HttpResponse;
use actix_web::body::SizedStream;
use actix_web::http::StatusCode;
use actix_web::http::header::{
    self, CACHE_CONTROL, CONTENT_TYPE, HeaderMap, HeaderName, HeaderValue, WWW_AUTHENTICATE,
};
use bytes::Bytes;
use futures::stream;
use orama_proto::error::ErrorEnvelope;
use orama_proto::limits::KIB;
use orama_proto::{ApiError, ErrorCode, RequestId};
use serde::Serialize;

use super::headers::{EXPOSE_ALL, EXPOSE_PLATFORM, RETRY_AFTER, X_REQUEST_ID};

/// A response up to this size is joined into one buffer.
const JOINED_MAX_BYTES: usize = 64 * KIB;

const JSON: HeaderValue = HeaderValue::from_static("application/json");

/// What a request handler returns.
pub(crate) type HttpResult = Result<HttpResponse, ApiError>;

/// # Errors
/// 500 when the value cannot be serialized, which is a bug.
pub(crate) fn json(status: StatusCode, value: &impl Serialize) -> HttpResult {
    let body = serde_json::to_vec(value).map_err(|error| {
        tracing::error!(%error, "a response cannot be serialized as JSON");
        ApiError::new(ErrorCode::Internal, "the response cannot be serialized")
    })?;
    Ok(json_bytes(status, body.into()))
}

/// # Errors
/// As [`json`].
pub(crate) fn ok(value: &impl Serialize) -> HttpResult {
    json(StatusCode::OK, value)
}

/// Returns `value` as JSON with status 201.
pub(crate) fn created(value: &impl Serialize) -> HttpResult {
    json(StatusCode::CREATED, value)
}

/// Marks a JSON response from the platform itself. On the console's port, only these responses keep their content type.
pub(crate) struct PlatformJson;

fn marked(mut response: HttpResponse) -> HttpResponse {
    response.headers_mut().insert(CONTENT_TYPE, JSON);
    response.extensions_mut().insert(PlatformJson);
    response
}

/// A response with JSON that the platform has already serialized. The bytes are not copied.
pub(crate) fn json_bytes(status: StatusCode, body: Bytes) -> HttpResponse {
    marked(HttpResponse::with_body(status, body).map_into_boxed_body())
}

/// A response of bytes of this type.
pub(crate) fn bytes(content_type: &'static str, body: Bytes) -> HttpResponse {
    let mut response = HttpResponse::with_body(StatusCode::OK, body).map_into_boxed_body();
    let content_type = HeaderValue::from_static(content_type);
    response.headers_mut().insert(CONTENT_TYPE, content_type);
    response
}

/// A response whose JSON has several parts. Large responses are sent without joining the parts.
pub(crate) fn json_parts(status: StatusCode, parts: Vec<Bytes>) -> HttpResponse {
    let length: usize = parts.iter().map(Bytes::len).sum();
    if length <= JOINED_MAX_BYTES {
        return json_bytes(status, parts.concat().into());
    }
    let parts = stream::iter(parts.into_iter().map(Ok::<_, Infallible>));
    let body = SizedStream::new(length as u64, parts);
    marked(HttpResponse::with_body(status, body).map_into_boxed_body())
}

/// Marks the response of an [`ApiError::is_platform_failure`].
pub(crate) struct PlatformFailure;

/// The error envelope as the response to a request.
pub(crate) fn error(mut error: ApiError, request_id: &RequestId) -> HttpResponse {
    let status =
        StatusCode::from_u16(error.code.status()).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    error.request_id = Some(request_id.to_string());
    let code = error.code;
    let is_platform_failure = error.is_platform_failure();
    let retry_after = error.retry_after;
    let body = serde_json::to_vec(&ErrorEnvelope::from(error)).unwrap_or_default();
    let mut response = json_bytes(status, body.into());
    if is_platform_failure {
        response.extensions_mut().insert(PlatformFailure);
    }
    let headers = response.headers_mut();
    if let Some(seconds) = retry_after {
        // The header takes whole seconds only.
        headers.insert(
            RETRY_AFTER,
            HeaderValue::from(seconds.ceil().clamp(0.0, 86_400.0) as u64),
        );
    }
    if code == ErrorCode::Unauthorized {
        headers.insert(
            WWW_AUTHENTICATE,
            HeaderValue::from_static("Bearer realm=\"gateway\", charset=\"UTF-8\""),
        );
    }
    response
}

/// The response to a CORS preflight request. Allowing every header is safe, because cookies are never allowed.
pub(crate) fn preflight(request: &HeaderMap) -> HttpResponse {
    let mut response = HttpResponse::new(StatusCode::NO_CONTENT);
    let headers = response.headers_mut();
    let text = HeaderValue::from_static;
    let methods = text("GET, PUT, POST, PATCH, DELETE, OPTIONS");
    headers.insert(header::ACCESS_CONTROL_ALLOW_METHODS, methods);
    for names in request.get_all(header::ACCESS_CONTROL_REQUEST_HEADERS) {
        headers.append(header::ACCESS_CONTROL_ALLOW_HEADERS, names.clone());
    }
    headers.insert(header::VARY, text("Access-Control-Request-Headers"));
    headers.insert(header::ACCESS_CONTROL_MAX_AGE, text("600"));
    response
}

/// Marks the response of a function that sets its own CORS headers.
pub(crate) struct OwnCors;

/// The headers of a response that get no default value, because a site's rules have set or removed them.
pub(crate) struct OwnHeaders(pub(crate) Vec<HeaderName>);

/// Marks a response of a Wrangler project's site. Applications that were written for Cloudflare expect no restrictions
/// on framing, sniffing or caching unless they set them.
pub(crate) struct WorkerSite;

/// Adds the common headers, without overwriting headers that a function or a handler has set.
pub(crate) fn finish(response: &mut HttpResponse, request_id: &RequestId, path: &str) {
    let own_cors = response.extensions().contains::<OwnCors>();
    let is_worker_site = response.extensions().contains::<WorkerSite>();
    let site_headers = response
        .extensions_mut()
        .remove::<OwnHeaders>()
        .map_or_else(Vec::new, |OwnHeaders(names)| names);
    let headers = response.headers_mut();
    if let Ok(value) = HeaderValue::from_str(request_id.as_str()) {
        headers.insert(X_REQUEST_ID, value);
    }
    let mut set_default = |name: HeaderName, value: HeaderValue| {
        if !headers.contains_key(&name) && !site_headers.contains(&name) {
            headers.insert(name, value);
        }
    };
    let text = HeaderValue::from_static;
    if !own_cors {
        set_default(header::ACCESS_CONTROL_ALLOW_ORIGIN, text("*"));
    }
    let exposed = if own_cors {
        EXPOSE_PLATFORM
    } else {
        EXPOSE_ALL
    };
    set_default(header::ACCESS_CONTROL_EXPOSE_HEADERS, exposed);
    if is_worker_site {
        return;
    }
    set_default(header::X_CONTENT_TYPE_OPTIONS, text("nosniff"));
    set_default(header::X_FRAME_OPTIONS, text("DENY"));
    if path.starts_with("/v1/") {
        set_default(CACHE_CONTROL, text("no-store"));
    }
}
