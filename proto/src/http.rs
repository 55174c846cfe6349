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
