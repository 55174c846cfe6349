//! Serves a function's static assets, which take precedence over the function.
//!
//! Paths are looked up in the index of an archive, never in a file system. A path with `..` or an empty segment
//! therefore matches no asset and goes to the function like any other path.

use std::sync::Arc;

use actix_web::HttpResponse;
use actix_web::body::SizedStream;
use actix_web::http::StatusCode;
use actix_web::http::header::{
    ACCEPT, ACCEPT_ENCODING, CACHE_CONTROL, CONTENT_TYPE, HeaderMap, HeaderName, HeaderValue,
    LOCATION, VARY, X_FRAME_OPTIONS,
};
use bytes::Bytes;
use futures::{Stream, stream};
use orama_actors::assets::{Asset, Assets};
use orama_actors::media_type;
use orama_proto::ApiError;
use orama_proto::asset_rules::{self, Action, AssetRules};
use orama_proto::function::FunctionVersion;
use orama_proto::limits::KIB;

use super::Api;
use crate::gateway::download::{Download, set};
use crate::gateway::headers::{CONTENT_ENCODING, RANGE};
use crate::gateway::pipeline::Call;
use crate::gateway::respond::OwnHeaders;
use crate::gateway::{path, request_head};

const INDEX: &str = "index.html";
const NOT_FOUND: &str = "404.html";
/// The server copies each chunk into the connection's buffer, so large files are split.
const CHUNK_BYTES: usize = 64 * KIB;

/// The static assets of the version that a request is for.
pub(super) struct Site {
    assets: Arc<Assets>,
    is_public: bool,
    is_spa: bool,
    /// Whether `_headers` and `_redirects` are applied.
    has_rules: bool,
}

impl Api {
    /// The static assets of a version that the caller may invoke, if it has any.
    pub(super) async fn load_site(
        &self,
        function: &FunctionVersion,
    ) -> Result<Option<Site>, ApiError> {
        let Some(archive) = function.spec.options.pages else {
            return Ok(None);
        };
        Ok(Some(Site {
            assets: self.platform.assets().get(archive).await?,
            is_public: function.spec.is_public
                && !function.spec.is_internal
                && function.spec.options.invocable_by.is_empty(),
            is_spa: function.spec.options.spa,
            has_rules: function.spec.options.asset_rules,
        }))
    }
}

impl Site {
    /// The response to a GET, unless the function must handle it.
    pub(super) async fn serve(&self, call: &Call) -> Option<HttpResponse> {
        let (full_path, query) = (call.request.uri().path(), call.request.query_string());
        let site_path =
            path::decode(request_head::own_path(full_path, call.route.kind), false).ok()?;
        let (asset, folder) = (self.file(&site_path), self.file(&format!("{site_path}/")));
        let has_file = asset.or(folder).is_some();
        match self
            .rules()
            .and_then(|rules| rules.action(&site_path, query, has_file))
        {
            Some(Action::Redirect { status, location }) => {
                let prefix = match location.starts_with('/') {
                    true => request_head::prefix(full_path, call.route.kind),
                    false => "",
                };
                let status = StatusCode::from_u16(status).ok()?;
                return Some(redirect(status, &format!("{prefix}{location}")));
            }
            Some(Action::Rewrite { status, path }) => {
                let asset = self
                    .file(&path)
                    .or_else(|| self.file(&format!("{path}/")))?;
                return Some(match status {
                    404 => self.not_found(call, asset),
                    _ => self.asset(call, asset).await,
                });
            }
            None => {}
        }
        // Relative links in a folder's index page only work if its URL ends with a slash.
        if let Some(asset) = asset.filter(|_| site_path.ends_with('/') == full_path.ends_with('/'))
        {
            return Some(self.asset(call, asset).await);
        }
        let last_segment = full_path.rsplit('/').next().unwrap_or_default();
        let location = match query {
            "" => format!("./{last_segment}/"),
            query => format!("./{last_segment}/?{query}"),
        };
        // The redirect is temporary, because the next version may have a file with this name.
        has_file.then(|| redirect(StatusCode::TEMPORARY_REDIRECT, &location))
    }

    fn rules(&self) -> Option<&AssetRules> {
        self.has_rules.then_some(&self.assets.rules)
    }

    /// The file at a decoded path.
    fn file(&self, path: &str) -> Option<&Asset> {
        let (files, name) = (&self.assets.files, path.strip_prefix('/')?);
        if self.has_rules && asset_rules::FILES.contains(&name) {
            return None;
        }
        match path.ends_with('/') {
            true => files.get(&format!("{name}{INDEX}")),
            false => files
                .get(name)
                .or_else(|| files.get(&format!("{name}.html"))),
        }
    }

    async fn asset(&self, call: &Call, asset: &Asset) -> HttpResponse {
        let headers = call.request.headers();
        let gzip = match accepts(headers, ACCEPT_ENCODING, "gzip") && !headers.contains_key(RANGE) {
            true => asset.gzip().await,
            false => None,
        };
        let (content, suffix) = match &gzip {
            Some(compressed) => (compressed, "-gzip"),
            None => (&asset.content, ""),
        };
        let download = Download {
            tag: &format!("\"{:032x}{suffix}\"", asset.hash),
            bytes: content.len() as u64,
            content_type: &media_type::header(asset.media_type),
            cache_control: self.cache_control(),
        };
        let part = |from, until| chunks(content.slice(from as usize..until as usize));
        let mut response = download.to_response(call, part);
        set(&mut response, VARY, "Accept-Encoding");
        if gzip.is_some() && response.status().is_success() {
            set(&mut response, CONTENT_ENCODING, "gzip");
        }
        // Skips `_headers` for a failed precondition or range, so that the error does not get the file's cache headers.
        if !response.status().is_client_error() {
            self.add_headers(call, &mut response);
        }
        response
    }

    /// Clients cache assets and revalidate them each time, so a deploy shows at once.
    fn cache_control(&self) -> &'static str {
        match self.is_public {
            true => "no-cache",
            false => "private, no-cache",
        }
    }

    /// Gives a browser the single-page app or the site's 404 page, where the function has returned 404 without HTML.
    pub(super) async fn or_fallback(&self, call: &Call, response: HttpResponse) -> HttpResponse {
        let content_type = response.headers().get(CONTENT_TYPE);
        let needs_fallback = response.status() == StatusCode::NOT_FOUND
            && accepts(call.request.headers(), ACCEPT, "text/html")
            && !content_type
                .is_some_and(|content_type| content_type.as_bytes().starts_with(b"text/html"));
        if !needs_fallback {
            return response;
        }
        let mut response = match (self.file("/"), self.assets.files.get(NOT_FOUND)) {
            (Some(app), _) if self.is_spa => self.asset(call, app).await,
            (_, Some(asset)) => self.not_found(call, asset),
            _ => return response,
        };
        let headers = response.headers_mut();
        headers.append(VARY, HeaderValue::from_static("Accept"));
        response
    }

    fn not_found(&self, call: &Call, asset: &Asset) -> HttpResponse {
        let body = SizedStream::new(asset.content.len() as u64, chunks(asset.content.clone()));
        let mut response =
            HttpResponse::with_body(StatusCode::NOT_FOUND, body).map_into_boxed_body();
        set(
            &mut response,
            CONTENT_TYPE,
            &media_type::header(asset.media_type),
        );
        set(&mut response, CACHE_CONTROL, self.cache_control());
        self.add_headers(call, &mut response);
        response
    }

    /// Allows same-origin framing, and applies `_headers`. The first rule for a header replaces its default value.
    fn add_headers(&self, call: &Call, response: &mut HttpResponse) {
        set(response, X_FRAME_OPTIONS, "SAMEORIGIN");
        let Some(rules) = self.rules() else { return };
        let site_path = request_head::own_path(call.request.uri().path(), call.route.kind);
        let site_path = path::decode(site_path, false).unwrap_or(site_path.into());
        // Caches need the platform's `Vary`, so a rule only adds to it.
        let mut replaced = vec![VARY];
        for (name, value) in rules.headers(&site_path) {
            // Names and values were checked by the deploy.
            let Ok(name) = HeaderName::try_from(name.as_str()) else {
                continue;
            };
            if value.is_none() || !replaced.contains(&name) {
                response.headers_mut().remove(&name);
                replaced.push(name.clone());
            }
            if let Some(Ok(value)) = value.as_deref().map(HeaderValue::from_str) {
                response.headers_mut().append(name, value);
            }
        }
        response.extensions_mut().insert(OwnHeaders(replaced));
    }
}

fn redirect(status: StatusCode, location: &str) -> HttpResponse {
    let mut response = HttpResponse::new(status);
    set(&mut response, LOCATION, location);
    response
}

fn chunks(mut content: Bytes) -> impl Stream<Item = Result<Bytes, ApiError>> + use<> {
    stream::iter(std::iter::from_fn(move || {
        let chunk = content.split_to(content.len().min(CHUNK_BYTES));
        (!chunk.is_empty()).then_some(Ok(chunk))
    }))
}

/// Whether a header with a list such as `gzip, br;q=0` includes `wanted` with a weight above 0.
fn accepts(headers: &HeaderMap, header: HeaderName, wanted: &str) -> bool {
    let lists = headers
        .get_all(header)
        .filter_map(|list| list.to_str().ok());
    lists.flat_map(|list| list.split(',')).any(|entry| {
        let mut parts = entry.split(';').map(str::trim);
        let is_named = parts
            .next()
            .is_some_and(|name| name.eq_ignore_ascii_case(wanted));
        let weight = parts.find_map(|part| part.strip_prefix("q=")?.parse::<f32>().ok());
        is_named && weight.is_none_or(|weight| weight > 0.0)
    })
}
