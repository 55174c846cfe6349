//! Headers of requests and responses.

use reqwest::header::{HeaderMap, HeaderName, HeaderValue};

use super::Failure;

/// Hop-by-hop and framing headers. The HTTP client sets them itself, because a tenant's values would allow request
/// smuggling.
const HOP_BY_HOP: &[&str] = &[
    "connection",
    "content-length",
    "expect",
    "keep-alive",
    "te",
    "trailer",
    "transfer-encoding",
    "upgrade",
];

/// Whether a lower-case header name is a hop-by-hop or framing header.
pub fn is_hop_by_hop(name: &str) -> bool {
    HOP_BY_HOP.contains(&name) || name.starts_with("proxy-")
}

/// Checks that all headers are valid.
pub fn check(headers: &[(String, String)]) -> Result<(), Failure> {
    parse(headers).map(drop)
}

/// Converts the headers of a request. `Host` is left out, because it follows from the URL.
pub(super) fn parse(headers: &[(String, String)]) -> Result<HeaderMap, Failure> {
    let mut parsed = HeaderMap::with_capacity(headers.len());
    for (name, value) in headers {
        let Ok(key) = HeaderName::from_bytes(name.as_bytes()) else {
            return Err(Failure::request(format!(
                "{name:?} is not a valid header name"
            )));
        };
        // The value may be a credential, so the error omits it.
        let Ok(value) = HeaderValue::from_bytes(value.as_bytes()) else {
            return Err(Failure::request(format!(
                "the value of header {name:?} has a line end or another control character"
            )));
        };
        if key != "host" && !is_hop_by_hop(key.as_str()) {
            parsed.append(key, value);
        }
    }
    Ok(parsed)
}
