//! Serves the files of `node/console/`, which `build.rs` embeds.

use actix_web::http::StatusCode;
use actix_web::http::header::{CACHE_CONTROL, ETAG, LOCATION};
use actix_web::{HttpRequest, HttpResponse};
use bytes::Bytes;

use super::headers::{CONSOLE_POLICY, protect};
use crate::gateway::download::{is_cached, set};
use crate::gateway::respond;

pub(super) const PREFIX: &str = "/console/";

struct Asset {
    /// Relative to [`PREFIX`].
    path: &'static str,
    content_type: &'static str,
    etag: &'static str,
    content: &'static [u8],
}

static ASSETS: &[Asset] = &include!(concat!(env!("OUT_DIR"), "/console_assets.rs"));

/// Finds an embedded file. Paths without a file extension get `index.html`, whose client-side router handles them.
fn find(path: &str) -> Option<&'static Asset> {
    let is_file = path.rsplit('/').next()?.contains('.');
    let path = if is_file { path } else { "index.html" };
    ASSETS.iter().find(|asset| asset.path == path)
}

/// Serves a console file. Paths outside of [`PREFIX`] are redirected to the console's root.
pub(super) fn serve(request: &HttpRequest) -> Option<HttpResponse> {
    let mut response = match request.path().strip_prefix(PREFIX) {
        Some(path) => file(request, find(path)?),
        None => HttpResponse::Found()
            .insert_header((LOCATION, PREFIX))
            .finish(),
    };
    // Browsers revalidate each file, so they never mix two releases from their cache.
    set(&mut response, CACHE_CONTROL, "no-cache");
    protect(&mut response, CONSOLE_POLICY);
    Some(response)
}

fn file(request: &HttpRequest, asset: &Asset) -> HttpResponse {
    let mut response = if is_cached(request, asset.etag) {
        HttpResponse::new(StatusCode::NOT_MODIFIED)
    } else {
        respond::bytes(asset.content_type, Bytes::from_static(asset.content))
    };
    set(&mut response, ETAG, asset.etag);
    response
}
