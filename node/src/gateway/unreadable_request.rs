//! The response to a request that actix-http cannot parse. Its own has no body, and no handler sees the request.

use orama_proto::ApiError;
use orama_proto::error::ErrorEnvelope;

const STATUS_LINE: &str = "HTTP/1.1 400 Bad Request\r\n";
/// actix-http sends only `content-length`, `connection` and `date`.
const BARE_MAX_BYTES: usize = 110;
const REASON: &str = "the request is not valid HTTP/1.1. Percent-encode spaces and characters outside ASCII in its URL, \
    as `curl --url-query` does: München is M%C3%BCnchen";

/// Whether these bytes are the whole response of actix-http. Any other response has a request id, and is longer.
pub(super) fn is_bare_rejection(bytes: &[u8]) -> bool {
    bytes.len() <= BARE_MAX_BYTES
        && bytes.ends_with(b"\r\n\r\n")
        && bytes
            .strip_prefix(STATUS_LINE.as_bytes())
            .is_some_and(|it| it.starts_with(b"content-length: 0\r\n"))
}

pub(super) fn response() -> String {
    let body = serde_json::json!(ErrorEnvelope::from(ApiError::validation(REASON))).to_string();
    let length = body.len();
    format!(
        "{STATUS_LINE}content-type: application/json\r\ncontent-length: {length}\r\nconnection: close\r\n\r\n{body}"
    )
}
