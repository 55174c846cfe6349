//! Applies CORS to an HTTP response whose body would be the reply to a WebSocket frame. Browsers do not.

use std::collections::HashMap;

use orama_proto::function::KnownOptions;
use orama_proto::http::{HttpHead, is_same_origin};
use orama_proto::invocation_kind::InvocationKind;
use serde::Deserialize;

use super::request::Request;
use crate::runtime::{GuestError, Outcome, PreparedModule};

const FORBIDDEN: i32 = 403;
const NOT_ALLOWED: &str =
    "a page of another origin may not read this HTTP response through a frame";

/// The parts of a request head that decide whether it comes from another origin.
#[derive(Deserialize)]
struct Handshake {
    host: String,
    headers: HashMap<String, Vec<String>>,
}

impl Handshake {
    fn values(&self, name: &str) -> impl Iterator<Item = &str> {
        self.headers
            .get(name)
            .into_iter()
            .flatten()
            .map(String::as_str)
    }

    fn may_read(&self, response: Option<&HttpHead>, options: &KnownOptions) -> bool {
        let is_https = self.values("X-Forwarded-Proto").next() == Some("https");
        let allowed = response
            .iter()
            .flat_map(|response| &response.headers)
            .find(|(name, _)| name.eq_ignore_ascii_case("access-control-allow-origin"));
        let is_allowed = |origin| match allowed {
            Some((_, allowed)) => allowed == "*" || allowed == origin,
            // A site may be behind a proxy that checks a cookie, which the platform's `*` would not admit.
            None => !options.own_cors && !options.site,
        };
        self.values("Origin")
            .all(|origin| is_same_origin(origin, &self.host, is_https) || is_allowed(origin))
    }
}

/// Fails a frame whose reply would show a page of another origin what it may not read over HTTP.
pub(super) fn withhold_body(outcome: &mut Outcome, request: &Request, module: &PreparedModule) {
    if request.kind != InvocationKind::SocketFrame {
        return;
    }
    let options = &request.function.spec.options;
    let is_page = match module.script.as_ref().map(|script| &script.description) {
        // Without a `frame` handler, `fetch` gets the frame. Only its body reaches the node.
        Some(script) => options.site && script.reads_request && !script.serves_sockets,
        None => outcome.http.is_some() && (options.site || module.reads_request),
    };
    if is_page
        && outcome.result.as_ref().is_ok_and(|body| !body.is_empty())
        && let Some(head) = request
            .http_request
            .as_ref()
            .and_then(|http| http.request.as_ref())
        && !serde_json::from_str::<Handshake>(head)
            .is_ok_and(|handshake| handshake.may_read(outcome.http.as_ref(), options))
    {
        outcome.http = None;
        outcome.result = Err(GuestError::Exit {
            code: FORBIDDEN,
            detail: NOT_ALLOWED.into(),
        });
    }
}
