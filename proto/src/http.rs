//! The head of the HTTP request that started a function, and of the response that it chose.

use std::sync::Arc;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The maximum number of headers that a function may set.
pub const HEADERS_MAX: usize = 64;
/// A method or path is truncated to this length in an invocation's record.
const LOGGED_MAX_BYTES: usize = 128;

/// The part of a method or path that an invocation's record keeps.
pub fn logged_prefix(text: &str) -> &str {
    &text[..text.floor_char_boundary(LOGGED_MAX_BYTES)]
}

/// Whether a request's `Origin` names its `Host`. The port must match too, because another site may use another port.
/// `is_https` may be false behind a proxy that does not report the scheme.
pub fn is_same_origin(origin: &str, host: &str, is_https: bool) -> bool {
    let (authority, default_port) = match origin.split_once("://") {
        Some(("https", authority)) => (authority, ":443"),
        Some(("http", authority)) if !is_https => (authority, ":80"),
        _ => return false,
    };
    let authority = authority.strip_suffix(default_port).unwrap_or(authority);
    authority.eq_ignore_ascii_case(host.strip_suffix(default_port).unwrap_or(host))
}

/// The HTTP request and response of an invocation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct HttpSummary {
    /// The request's method.
    pub method: Arc<str>,
    /// The first 128 bytes of the path that the function sees, without the query; null with `log_paths: false`.
    pub path: Option<Arc<str>>,
    /// The response's status; null if the attempt was retried, or the client disconnected first.
    pub status: Option<u16>,
}

impl HttpSummary {
    /// The summary of a request that has no response yet.
    pub fn new(method: &str, path: &str) -> Self {
        Self {
            method: logged_prefix(method).into(),
            path: Some(logged_prefix(path).into()),
            status: None,
        }
    }
}

/// Status and headers. The body is sent separately.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HttpHead {
    /// 200 to 599.
    pub status: u16,
    /// Valid names and values. A name may come more than once.
    pub headers: Vec<(String, String)>,
}

/// The head of the request that started a function. The function reads it as JSON.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct RequestHead<'a, Headers> {
    pub method: &'a str,
    /// The `Host` header, or the host in the URL.
    pub host: &'a str,
    /// The path after the function's name, still percent-encoded; `/` if there is none.
    pub path: &'a str,
    /// The part of the URL's path before `path`, such as `/v1/invoke/shop/page`. It is left out on a site's own host.
    #[serde(skip_serializing_if = "str::is_empty")]
    pub prefix: &'a str,
    pub query: &'a str,
    /// Lists of values by names such as `Content-Type`, without the credential that the platform has checked.
    pub headers: Headers,
    /// The client's address.
    pub client: String,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_origin_is_the_same_only_with_its_host_port_and_scheme() {
        for (origin, host, is_https, is_same) in [
            ("https://shop.example", "Shop.example", true, true),
            ("https://shop.example", "shop.example", false, true),
            ("https://shop.example", "shop.example:443", true, true),
            ("http://[::1]:6001", "[::1]:6001", false, true),
            ("http://shop.example", "shop.example", true, false),
            ("http://shop.example", "shop.example:443", false, false),
            ("https://shop.example:8443", "shop.example", true, false),
            ("https://blog.shop.example", "shop.example", true, false),
            ("https://shop.example.org", "shop.example", true, false),
            ("capacitor://localhost", "localhost", false, false),
            ("null", "null", false, false),
        ] {
            let found = is_same_origin(origin, host, is_https);
            assert_eq!(found, is_same, "{origin} at {host}");
        }
    }
}
