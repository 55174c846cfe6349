//! The response headers of the console's port.
//!
//! A script that a tenant serves from this port would satisfy `script-src 'self'`, and a page would share the origin of
//! the console. So API responses are stripped to an allowlist of headers, and are served as downloads unless they are
//! marked as [`PlatformJson`].

use actix_web::HttpResponse;
use actix_web::http::StatusCode;
use actix_web::http::header::{self, HeaderMap, HeaderName};

use crate::gateway::download::set;
use crate::gateway::headers::{X_DURATION_MS, X_ORAMA_NODE, X_REQUEST_ID};
use crate::gateway::respond::PlatformJson;

pub(super) const CONSOLE_POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; \
    img-src 'self' blob: data:; connect-src 'self'; form-action 'none'; base-uri 'none'; frame-ancestors 'none'; \
    require-trusted-types-for 'script'; trusted-types 'none'";
/// The CSP of API responses. It has `allow-downloads`, so that browsers can save linked attachments.
const API_POLICY: &str = "sandbox allow-downloads; default-src 'none'; frame-ancestors 'none'";

/// The original media type of a response that was turned into a download.
const X_ORAMA_CONTENT_TYPE: HeaderName = HeaderName::from_static("x-orama-content-type");
const MEDIA_TYPE_MAX_BYTES: usize = 100;

const PRESERVED: [HeaderName; 5] = [
    X_REQUEST_ID,
    X_DURATION_MS,
    X_ORAMA_NODE,
    header::RETRY_AFTER,
    header::CONTENT_RANGE,
];
const PRESERVED_IN_HANDSHAKE: [HeaderName; 3] = [
    header::UPGRADE,
    header::SEC_WEBSOCKET_ACCEPT,
    header::SEC_WEBSOCKET_PROTOCOL,
];

/// Sets the headers that every response of the port has.
pub(super) fn protect(response: &mut HttpResponse, policy: &str) {
    for (name, value) in [
        (header::CONTENT_SECURITY_POLICY, policy),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (header::X_FRAME_OPTIONS, "DENY"),
        (header::CROSS_ORIGIN_OPENER_POLICY, "same-origin"),
        (header::CROSS_ORIGIN_RESOURCE_POLICY, "same-origin"),
        (header::REFERRER_POLICY, "same-origin"),
    ] {
        set(response, name, value);
    }
}

/// Replaces the headers of the API's response to a request for `path`.
pub(super) fn restrict(response: &mut HttpResponse, path: &str) {
    let original = std::mem::replace(response.headers_mut(), HeaderMap::new());
    let text = |name: &HeaderName| original.get(name)?.to_str().ok();
    let keep = |response: &mut HttpResponse, names: &[HeaderName]| {
        for name in names {
            if let Some(value) = text(name) {
                set(response, name.clone(), value);
            }
        }
    };
    keep(response, &PRESERVED);
    let is_platform_json = response.extensions().contains::<PlatformJson>();
    if is_platform_json {
        keep(response, &[header::ALLOW, header::WWW_AUTHENTICATE]);
        set(response, header::CONTENT_TYPE, "application/json");
    } else if response.status() == StatusCode::SWITCHING_PROTOCOLS {
        keep(response, &PRESERVED_IN_HANDSHAKE);
    } else {
        set(response, header::CONTENT_TYPE, "application/octet-stream");
        if let Some(media_type) = text(&header::CONTENT_TYPE).and_then(media_type) {
            set(response, X_ORAMA_CONTENT_TYPE, media_type);
        }
        // Keeps the file name only for signed URLs, where the platform wrote the header and escaped the name.
        let disposition =
            text(&header::CONTENT_DISPOSITION).filter(|_| path.starts_with("/v1/files/"));
        let name = disposition.and_then(|it| it.find(';').map(|at| &it[at..]));
        let attachment = format!("attachment{}", name.unwrap_or_default());
        set(response, header::CONTENT_DISPOSITION, &attachment);
    }
    set(response, header::CACHE_CONTROL, "no-store");
    protect(response, API_POLICY);
}

/// The `TYPE/SUBTYPE` of a content type, if it is short and has no special characters.
fn media_type(content_type: &str) -> Option<&str> {
    let essence = content_type.split(';').next()?.trim();
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"/+-.".contains(&byte);
    (essence.len() <= MEDIA_TYPE_MAX_BYTES && essence.bytes().all(is_plain)).then_some(essence)
}
