//! Serves a function's static assets, which take precedence over the function.
//!
//! Paths are looked up in the index of an archive, never in a file system. A path with `..` or an empty segment
//! therefore matches no asset and goes to the function like any other path.

use std::sync::Arc;

use actix_web::HttpResponse;
use actix_web::body::SizedStream;
use actix_web::http::header::{
    ACCEPT, ACCEPT_ENCODING, CACHE_CONTROL, CONTENT_TYPE, HeaderMap, HeaderName, HeaderValue,
    LOCATION, VARY, X_FRAME_OPTIONS,
};
use actix_web::http::{Method, StatusCode};
use bytes::Bytes;
use futures::{Stream, stream};
use orama_actors::assets::routing::{
    AssetRequest, AssetResponse, is_only_for_worker, runs_worker_first,
};
use orama_actors::assets::{Asset, AssetCache, Assets, cache_control};
use orama_actors::media_type;
use orama_proto::ApiError;
use orama_proto::asset_routing::AssetRouting;
use orama_proto::asset_rules::{self, Action, AssetRules, Dialect};
use orama_proto::function::FunctionVersion;
use orama_proto::limits::KIB;

use super::Api;
use crate::gateway::download::{Download, set};
use crate::gateway::headers::{CONTENT_ENCODING, RANGE};
use crate::gateway::pipeline::Call;
use crate::gateway::respond::{self, OwnHeaders, WorkerSite};
use crate::gateway::routes::RouteKind;
use crate::gateway::{path, request_head};

const INDEX: &str = "index.html";
const NOT_FOUND: &str = "404.html";
/// The server copies each chunk into the connection's buffer, so large files are split.
const CHUNK_BYTES: usize = 64 * KIB;

/// The static assets of the version that a request is for.
pub(super) struct Site<'a> {
    cache: &'a AssetCache,
    assets: Assets,
    function: Arc<FunctionVersion>,
}

/// Whether the static assets of a version get a request before its function does. An upgrade is always for the function.
pub(super) fn come_first(call: &Call, function: Option<&FunctionVersion>) -> bool {
    if call.upgrade.is_some() {
        return false;
    }
    let is_get_or_head = matches!(*call.request.method(), Method::GET | Method::HEAD);
    let Some(options) = function.map(|function| &function.spec.options) else {
        return is_get_or_head;
    };
    let routing = options.asset_routing.as_ref();
    options.pages.is_some()
        && routing.map_or(is_get_or_head, |routing| {
            // A POST under `/v1/` is an invocation, even if its path has a file.
            (is_get_or_head || call.route.kind == RouteKind::Site)
                && !runs_worker_first(routing, own_path(call))
        })
}

/// Whether a request is for a public Wrangler project on its own host. On the API's host, tenants share an origin.
pub(super) fn is_worker_site(call: &Call, function: &FunctionVersion) -> bool {
    call.route.kind == RouteKind::Site
        && function.spec.options.omits_security_headers()
        && function.spec.is_public
}

/// Rejects a request for assets that only their Worker may read. The Worker must not get it either, as it may pass it on.
pub(super) fn check_public(
    call: &Call,
    function: Option<&FunctionVersion>,
) -> Result<(), ApiError> {
    if function.is_none_or(|it| it.spec.options.asset_routing.is_some())
        && is_only_for_worker(own_path(call))
    {
        return Err(ApiError::not_found("this path is reserved for the Worker"));
    }
    Ok(())
}

fn own_path(call: &Call) -> &str {
    request_head::own_path(call.request.uri().path(), call.route.kind)
}

impl Api {
    /// The static assets of a version that the caller may invoke.
    pub(super) async fn load_site(
        &self,
        call: &Call,
        function: &Arc<FunctionVersion>,
    ) -> Result<Site<'_>, ApiError> {
        let path = path::decode(own_path(call), false).unwrap_or_default();
        let assets = self.platform.assets().for_path(function, &path).await?;
        let function = Arc::clone(function);
        Ok(Site {
            cache: self.platform.assets(),
            assets,
            function,
        })
    }
}

impl Site<'_> {
    /// The response to a request, unless the function must handle it.
    pub(super) async fn serve(&self, call: &Call) -> Option<HttpResponse> {
        if let Some(routing) = self.routing() {
            return self.serve_routed(call, routing).await;
        }
        let full_path = call.request.uri().path();
        let query = call.request.query_string();
        let site_path = path::decode(own_path(call), false).ok()?;
        let asset = self.file(&site_path);
        let folder = self.file(&format!("{site_path}/"));
        let has_file = asset.or(folder).is_some();
        let rules = self.rules();
        match rules.and_then(|rules| rules.action(own_path(call), query, has_file)) {
            Some(Action::Redirect { status, location }) => {
                return redirect(call, status, &location);
            }
            Some(Action::Rewrite { status, path }) => {
                let asset = self
                    .file(&path)
                    .or_else(|| self.file(&format!("{path}/")))?;
                return Some(match status {
                    404 => self.not_found(call, asset).await,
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
        redirect(call, 307, &location).filter(|_| has_file)
    }

    async fn serve_routed(&self, call: &Call, routing: &AssetRouting) -> Option<HttpResponse> {
        let request = AssetRequest {
            assets: &self.assets,
            routing,
            method: call.request.method().as_str(),
            path: own_path(call),
            query: call.request.query_string(),
        };
        let mode = call.request.headers().get("sec-fetch-mode");
        let mut response = match request
            .before_function(mode.is_some_and(|mode| mode == "navigate"))?
        {
            AssetResponse::File(404, (_, asset)) => return Some(self.not_found(call, asset).await),
            AssetResponse::File(_, (_, asset)) => return Some(self.asset(call, asset).await),
            AssetResponse::Redirect(status, location) => redirect(call, status, &location)?,
            AssetResponse::Empty(status) => HttpResponse::new(StatusCode::from_u16(status).ok()?),
        };
        self.add_headers(call, &mut response);
        Some(response)
    }

    fn routing(&self) -> Option<&AssetRouting> {
        self.function.spec.options.asset_routing.as_ref()
    }

    fn rules(&self) -> Option<&AssetRules> {
        let has_rules = self.function.spec.options.asset_rules || self.routing().is_some();
        has_rules.then_some(&*self.assets.rules)
    }

    /// The file at a decoded path.
    fn file(&self, path: &str) -> Option<&Asset> {
        let name = path.strip_prefix('/')?;
        if self.rules().is_some() && asset_rules::FILES.contains(&name) {
            return None;
        }
        let file = |name: &str| self.assets.file(name).map(|(_, asset)| asset);
        if path.ends_with('/') {
            file(&format!("{name}{INDEX}"))
        } else {
            file(name).or_else(|| file(&format!("{name}.html")))
        }
    }

    async fn asset(&self, call: &Call, asset: &Asset) -> HttpResponse {
        let file = match self.cache.content(asset).await {
            Ok(file) => file,
            Err(error) => return respond::error(error, &call.request_id),
        };
        let headers = call.request.headers();
        let gzip = if accepts(headers, ACCEPT_ENCODING, "gzip") && !headers.contains_key(RANGE) {
            file.gzip().await
        } else {
            None
        };
        let (content, suffix) = match &gzip {
            Some(compressed) => (compressed, "-gzip"),
            None => (&file.bytes(), ""),
        };
        let download = Download {
            tag: &format!("\"{:032x}{suffix}\"", asset.hash),
            bytes: content.len() as u64,
            content_type: &media_type::header(asset.media_type),
            cache_control: cache_control(&self.function.spec),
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

    /// Gives a browser the single-page app or the site's 404 page, where the function has returned 404 without HTML.
    pub(super) async fn or_fallback(&self, call: &Call, response: HttpResponse) -> HttpResponse {
        let content_type = response.headers().get(CONTENT_TYPE);
        let needs_fallback = response.status() == StatusCode::NOT_FOUND
            && accepts(call.request.headers(), ACCEPT, "text/html")
            && !content_type
                .is_some_and(|content_type| content_type.as_bytes().starts_with(b"text/html"));
        if !needs_fallback || self.routing().is_some() {
            return response;
        }
        let mut response = match (self.file("/"), self.assets.file(NOT_FOUND)) {
            (Some(app), _) if self.function.spec.options.spa => self.asset(call, app).await,
            (_, Some((_, asset))) => self.not_found(call, asset).await,
            _ => return response,
        };
        let headers = response.headers_mut();
        headers.append(VARY, HeaderValue::from_static("Accept"));
        response
    }

    async fn not_found(&self, call: &Call, asset: &Asset) -> HttpResponse {
        let file = match self.cache.content(asset).await {
            Ok(file) => file,
            Err(error) => return respond::error(error, &call.request_id),
        };
        let body = SizedStream::new(asset.size as u64, chunks(file.bytes()));
        let mut response =
            HttpResponse::with_body(StatusCode::NOT_FOUND, body).map_into_boxed_body();
        let content_type = media_type::header(asset.media_type);
        set(&mut response, CONTENT_TYPE, &content_type);
        let cache_control = cache_control(&self.function.spec);
        set(&mut response, CACHE_CONTROL, cache_control);
        self.add_headers(call, &mut response);
        response
    }

    /// Allows framing, and applies `_headers`. The first rule for a header replaces its default value.
    fn add_headers(&self, call: &Call, response: &mut HttpResponse) {
        if is_worker_site(call, &self.function) {
            response.extensions_mut().insert(WorkerSite);
        } else {
            set(response, X_FRAME_OPTIONS, "SAMEORIGIN");
        }
        let Some(rules) = self.rules() else { return };
        let dialect = match self.routing() {
            Some(_) => Dialect::Wrangler,
            None => Dialect::Native,
        };
        // Caches need the platform's `Vary`, so a rule only adds to it.
        let mut replaced = vec![VARY];
        for (name, value) in rules.headers(own_path(call), dialect) {
            // Names and values were checked by the deploy.
            let Ok(name) = HeaderName::try_from(name) else {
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

fn redirect(call: &Call, status: u16, location: &str) -> Option<HttpResponse> {
    let prefix = if location.starts_with('/') {
        request_head::prefix(call.request.uri().path(), call.route.kind)
    } else {
        ""
    };
    let mut response = HttpResponse::new(StatusCode::from_u16(status).ok()?);
    set(&mut response, LOCATION, &format!("{prefix}{location}"));
    Some(response)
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
