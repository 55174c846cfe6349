//! Live reload and build error display in the browser, for `orama dev --watch`.
//!
//! Each HTML page gets a script that polls the state of the last build twice a second. The two paths for this are
//! not part of the API: they exist only in watch mode, and other origins cannot read them.

use actix_web::body::{BodySize, BoxBody, MessageBody, to_bytes};
use actix_web::http::header::{
    ACCEPT, ACCEPT_ENCODING, CACHE_CONTROL, CONTENT_ENCODING, CONTENT_LENGTH, CONTENT_TYPE, ETAG,
    HeaderMap, HeaderName, HeaderValue, IF_MODIFIED_SINCE, IF_NONE_MATCH,
};
use actix_web::http::{Method, StatusCode};
use actix_web::{HttpRequest, HttpResponse};
use orama_proto::Timestamp;
use parking_lot::Mutex;
use serde::Serialize;

use super::respond;

const SCRIPT_PATH: &str = "/_orama/reload.js";
const BUILD_PATH: &str = "/_orama/build";

/// The result of the last build.
#[derive(Debug, Default)]
pub struct Reload(Mutex<Build>);

#[derive(Debug, Default, Serialize)]
struct Build {
    /// When the last deploy succeeded, in microseconds. A page that was served with a different value reloads.
    deployed: u64,
    /// The output of the last deploy, if it failed.
    error: Option<String>,
}

impl Reload {
    /// Records the result of a deploy.
    pub fn report(&self, error: Option<String>) {
        let mut build = self.0.lock();
        if error.is_none() {
            build.deployed = Timestamp::now().0;
        }
        build.error = error;
    }

    /// Disables compression and conditional responses for an HTML request, so that the script can be added.
    pub(super) fn prepare(headers: &mut HeaderMap) {
        if has_html(headers, ACCEPT) {
            for name in [ACCEPT_ENCODING, IF_NONE_MATCH, IF_MODIFIED_SINCE] {
                headers.remove(name);
            }
        }
    }

    /// Handles the script's requests, and adds the script to the pages that `inner` returns.
    pub(super) async fn handle(
        &self,
        request: &HttpRequest,
        inner: impl Future<Output = HttpResponse>,
    ) -> HttpResponse {
        if request.method() != Method::GET {
            return inner.await;
        }
        let mut response = match request.path() {
            SCRIPT_PATH => respond::bytes("text/javascript", include_str!("reload.js").into()),
            BUILD_PATH => {
                let build = serde_json::to_vec(&*self.0.lock()).unwrap_or_default();
                respond::json_bytes(StatusCode::OK, build.into())
            }
            _ => {
                // Reads the deploy time before calling the handler, so that a page rendered during a deploy reloads
                // afterwards.
                let deployed = self.0.lock().deployed;
                let response = inner.await;
                let is_page = has_html(request.headers(), ACCEPT)
                    && has_html(response.headers(), CONTENT_TYPE)
                    && !response.headers().contains_key(CONTENT_ENCODING)
                    && response.status() != StatusCode::PARTIAL_CONTENT
                    && matches!(response.body().size(), BodySize::Sized(_));
                if !is_page {
                    return response;
                }
                with_script(response, deployed).await
            }
        };
        let no_store = HeaderValue::from_static("no-store");
        response.headers_mut().insert(CACHE_CONTROL, no_store);
        response
    }
}

fn has_html(headers: &HeaderMap, name: HeaderName) -> bool {
    let value = headers.get(name).and_then(|value| value.to_str().ok());
    value.is_some_and(|value| value.contains("text/html"))
}

async fn with_script(page: HttpResponse, deployed: u64) -> HttpResponse {
    let (mut head, body) = page.into_parts();
    let Ok(html) = to_bytes(body).await else {
        return HttpResponse::new(StatusCode::INTERNAL_SERVER_ERROR);
    };
    for name in [CONTENT_LENGTH, ETAG] {
        head.headers_mut().remove(name);
    }
    // The script can go after `</html>`, because browsers move trailing content into the body.
    let script = format!("<script src=\"{SCRIPT_PATH}\" data-deployed=\"{deployed}\"></script>\n");
    head.set_body(BoxBody::new([&html[..], script.as_bytes()].concat()))
}
