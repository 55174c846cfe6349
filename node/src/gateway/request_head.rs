//! Serializes the head of an HTTP request for the function that it invokes.

use std::sync::Arc;

use actix_web::HttpRequest;
use actix_web::http::header::{self, HeaderMap, HeaderName, HeaderValue, X_FORWARDED_PROTO};
use orama_proto::http::{RequestHead, is_same_origin};
use serde::ser::{Serialize, SerializeMap, Serializer};

use super::client_address::ClientAddress;
use super::headers::{AUTHORIZATION, X_API_KEY};
use super::pipeline::host;
use super::routes::RouteKind;

/// The number of slashes in `/v1/invoke/{namespace}/{function}`. The function's own path starts at the next slash.
const PREFIX_SLASHES: usize = 4;
/// The initial buffer size, which fits the JSON of most request heads.
const INITIAL_BYTES: usize = 1024;
const CLIENT_IP: &str = "Cf-Connecting-Ip";
/// The schemes of `Authorization` that a browser sends by itself, as it does with cookies.
const BROWSER_SCHEMES: [&str; 4] = ["Basic", "Digest", "Negotiate", "NTLM"];

/// What a function gets a request's head for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Purpose {
    /// It responds to the request.
    Request,
    /// It accepts or rejects a WebSocket, as it does any other request.
    Handshake,
    /// It handles the opening, the frames and the closing of a WebSocket.
    SocketHandlers,
    /// It handles a plain frame of the WebSocket that the request has opened.
    Frame,
    /// It runs later. The request gets 202.
    Queued,
}

/// The head as JSON. `Authorization` and `X-API-Key` are left out unless `is_shown` accepts their values, so that a
/// function cannot read the API key of a caller from another namespace.
pub(super) fn to_json(
    request: &HttpRequest,
    kind: RouteKind,
    purpose: Purpose,
    query: &str,
    client: ClientAddress,
    client_ip_header: bool,
    is_shown: &dyn Fn(&str) -> bool,
) -> Option<Arc<str>> {
    let head = RequestHead {
        method: request.method().as_str(),
        host: host(request),
        path: own_path(request.uri().path(), kind),
        prefix: prefix(request.uri().path(), kind),
        query,
        headers: Headers {
            all: request.headers(),
            // Without the header, libraries for Workers such as Auth.js assume HTTPS.
            scheme: client_ip_header
                .then(|| client.scheme())
                .or_else(|| client.corrected_scheme(request)),
            client_ip: client_ip_header.then_some(client),
            is_shown,
            is_response_unsent: matches!(purpose, Purpose::Frame | Purpose::Queued),
            is_cross_origin_socket: matches!(purpose, Purpose::Frame | Purpose::SocketHandlers)
                && is_cross_origin(request, client),
        },
        client: client.ip.map_or_else(String::new, |ip| ip.to_string()),
    };
    // Serializing strings cannot fail.
    let mut json = Vec::with_capacity(INITIAL_BYTES);
    serde_json::to_writer(&mut json, &head).ok()?;
    std::str::from_utf8(&json).ok().map(Arc::from)
}

fn is_cross_origin(request: &HttpRequest, client: ClientAddress) -> bool {
    let is_same = |origin| is_same_origin(origin, host(request), client.https);
    let mut origins = request.headers().get_all(header::ORIGIN);
    !origins.all(|origin| origin.to_str().is_ok_and(is_same))
}

/// Serializes headers without copying them, because this runs for every invocation that reads its request.
struct Headers<'a> {
    all: &'a HeaderMap,
    /// Replaces `X-Forwarded-Proto`.
    scheme: Option<&'static str>,
    /// Replaces `CF-Connecting-IP`.
    client_ip: Option<ClientAddress>,
    is_shown: &'a dyn Fn(&str) -> bool,
    /// Whether only the body of the function's response is used, without its status and headers.
    is_response_unsent: bool,
    /// CORS does not apply to WebSockets, and a handler of frames does not expect to check `Origin`.
    is_cross_origin_socket: bool,
}

impl Headers<'_> {
    fn is_withheld(&self, name: &HeaderName) -> bool {
        let is_shown =
            |value: &HeaderValue| (self.is_shown)(&String::from_utf8_lossy(value.as_bytes()));
        (name == AUTHORIZATION || name == X_API_KEY) && !self.all.get_all(name).all(is_shown)
            || self.client_ip.is_some() && name == CLIENT_IP
            || self.scheme.is_some() && name == X_FORWARDED_PROTO
            || self.is_response_unsent && self.asks_for_altered_body(name)
            || self.is_cross_origin_socket && self.is_browser_credential(name)
    }

    /// Whether the header permits an encoded, partial or absent body, which only a status or header would explain.
    fn asks_for_altered_body(&self, name: &HeaderName) -> bool {
        match name.as_str() {
            "accept-charset" | "accept-encoding" | "if-modified-since" | "if-range" | "range"
            | "te" => true,
            // `*` asks the function to overwrite nothing.
            "if-none-match" => self.all.get_all(name).all(|tags| tags != "*"),
            _ => false,
        }
    }

    /// Whether a browser adds this credential to the requests of any page.
    fn is_browser_credential(&self, name: &HeaderName) -> bool {
        let has_browser_scheme = |value: &HeaderValue| {
            let scheme = value.as_bytes().split(|byte| *byte == b' ').next();
            BROWSER_SCHEMES
                .iter()
                .any(|known| scheme.is_some_and(|it| it.eq_ignore_ascii_case(known.as_bytes())))
        };
        name == header::COOKIE
            || name == AUTHORIZATION && self.all.get_all(name).any(has_browser_scheme)
    }
}

/// The values of one header.
struct Values<'a>(&'a HeaderMap, &'a HeaderName);

impl Serialize for Headers<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut map = serializer.serialize_map(None)?;
        let mut canonical_name = String::with_capacity(64);
        for name in self.all.keys().filter(|name| !self.is_withheld(name)) {
            canonical_name.clear();
            canonical_name.extend(canonical(name.as_str()));
            map.serialize_entry(&canonical_name, &Values(self.all, name))?;
        }
        if let Some(scheme) = self.scheme {
            map.serialize_entry("X-Forwarded-Proto", &[scheme])?;
        }
        if let Some(ip) = self.client_ip.and_then(|client| client.ip) {
            map.serialize_entry(CLIENT_IP, &[ip.to_canonical()])?;
        }
        map.end()
    }
}

impl Serialize for Values<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let values = self.0.get_all(self.1);
        serializer.collect_seq(values.map(|value| String::from_utf8_lossy(value.as_bytes())))
    }
}

/// The part of a path that belongs to the function.
pub(super) fn own_path(path: &str, kind: RouteKind) -> &str {
    match kind {
        RouteKind::Site => path,
        RouteKind::InvokeIn => {
            let mut slashes = path.match_indices('/').map(|(at, _)| at);
            let start = slashes.nth(PREFIX_SLASHES);
            start.and_then(|at| path.get(at..)).unwrap_or("/")
        }
        _ => "/",
    }
}

/// The `/v1/invoke/{namespace}/{function}` part of a path. Empty for other kinds of route.
pub(super) fn prefix(path: &str, kind: RouteKind) -> &str {
    match kind {
        RouteKind::InvokeIn => path.strip_suffix(own_path(path, kind)).unwrap_or(path),
        _ => "",
    }
}

/// Capitalizes a header name: `content-type` becomes `Content-Type`.
fn canonical(name: &str) -> impl Iterator<Item = char> {
    let mut is_first = true;
    name.chars().map(move |letter| {
        let cased = if is_first {
            letter.to_ascii_uppercase()
        } else {
            letter
        };
        is_first = letter == '-';
        cased
    })
}

#[cfg(test)]
mod tests {
    use actix_web::test::TestRequest;
    use serde_json::{Value, json};

    use super::*;

    #[test]
    fn request_head_has_the_function_path_and_no_credentials() {
        let request = TestRequest::patch()
            .uri("/v1/invoke/shop/page/items/7%2F8?a=1&b=%20")
            .insert_header(("host", "shop.example"))
            .insert_header(("authorization", "Bearer secret"))
            .insert_header(("x-api-key", "secret"))
            .append_header(("accept", "a"))
            .append_header(("accept", "b"))
            .append_header(("x-hub-signature-256", "sha256=00"))
            .peer_addr("203.0.113.7:1234".parse().unwrap())
            .to_http_request();
        let client = ClientAddress::resolve(&request, &Default::default());
        let query = request.query_string();
        let kind = RouteKind::InvokeIn;
        let head = to_json(
            &request,
            kind,
            Purpose::Request,
            query,
            client,
            false,
            &|_| false,
        )
        .unwrap();
        let head: Value = serde_json::from_str(&head).unwrap();
        let expected = json!({
            "method": "PATCH",
            "host": "shop.example",
            "path": "/items/7%2F8",
            "prefix": "/v1/invoke/shop/page",
            "query": "a=1&b=%20",
            "headers": {"Host": ["shop.example"], "Accept": ["a", "b"], "X-Hub-Signature-256": ["sha256=00"]},
            "client": "203.0.113.7",
        });
        assert_eq!(head, expected);
        for (path, expected) in [
            ("/v1/invoke/shop/page", "/"),
            ("/v1/invoke/shop/page/", "/"),
            ("/v1/invoke/shop/page//a", "//a"),
        ] {
            assert_eq!(own_path(path, RouteKind::InvokeIn), expected);
            assert_eq!(prefix(path, RouteKind::InvokeIn), "/v1/invoke/shop/page");
        }
        assert_eq!(own_path("/v1/x", RouteKind::Site), "/v1/x");
        assert_eq!(own_path("/v1/functions/a/invoke", RouteKind::Invoke), "/");
    }
}
