//! The responses of static assets that do not pass through the gateway: for `env.ASSETS`, and for service bindings.

use std::collections::BTreeMap;

use bytes::Bytes;
use orama_proto::ApiError;
use orama_proto::asset_rules::Dialect;
use orama_proto::function::{FunctionSpec, FunctionVersion};
use orama_proto::http::HttpHead;

use super::routing::{AssetRequest, AssetResponse, decode, runs_worker_first};
use super::{AssetCache, cache_control};
use crate::media_type;

/// A request that another function sends through a service binding.
pub(crate) struct ServiceRequest<'a> {
    pub(crate) method: &'a str,
    /// Still percent-encoded.
    pub(crate) path: &'a str,
    pub(crate) query: &'a str,
    pub(crate) is_navigation: bool,
    pub(crate) if_none_match: Option<&'a str>,
}

/// The headers of a response: those of `_headers`, and the defaults that it does not replace or remove.
pub(super) fn headers(
    request: &AssetRequest<'_>,
    response: &AssetResponse<'_>,
    spec: &FunctionSpec,
) -> BTreeMap<String, Vec<String>> {
    let mut headers = BTreeMap::<String, Vec<String>>::new();
    for (name, value) in request
        .assets
        .rules
        .headers(request.path, Dialect::Wrangler)
    {
        let values = headers.entry(name.to_owned()).or_default();
        match value {
            Some(value) => values.push(value.into_owned()),
            None => values.clear(),
        }
    }
    let mut set_default = |name: &str, value: String| {
        headers.entry(name.into()).or_insert(vec![value]);
    };
    match response {
        AssetResponse::Empty(_) => {}
        AssetResponse::Redirect(_, location) => set_default("location", location.clone()),
        AssetResponse::File(_, (_, asset)) => {
            set_default("content-type", media_type::header(asset.media_type));
            set_default("cache-control", cache_control(spec).into());
            set_default("etag", format!("\"{:032x}\"", asset.hash));
        }
    }
    headers.retain(|_, values| !values.is_empty());
    headers
}

impl AssetCache {
    /// The response of a Wrangler project's static assets. `None` leaves the request to the function.
    pub(crate) async fn for_service(
        &self,
        function: &FunctionVersion,
        request: ServiceRequest<'_>,
    ) -> Result<Option<(HttpHead, Bytes)>, ApiError> {
        let options = &function.spec.options;
        let Some(routing) = &options.asset_routing else {
            return Ok(None);
        };
        if options.pages.is_none() || runs_worker_first(routing, request.path) {
            return Ok(None);
        }
        let assets = self.for_path(function, &decode(request.path)).await?;
        let lookup = AssetRequest {
            assets: &assets,
            routing,
            method: request.method,
            path: request.path,
            query: request.query,
        };
        let Some(response) = lookup.before_function(request.is_navigation) else {
            return Ok(None);
        };
        let lists = headers(&lookup, &response, &function.spec);
        let etag = lists.get("etag").and_then(|values| values.first());
        let is_unchanged = etag
            .zip(request.if_none_match)
            .is_some_and(|(etag, known)| known.contains(etag.as_str()));
        let (status, body) = match response {
            AssetResponse::File(200, _) if is_unchanged => (304, Bytes::new()),
            AssetResponse::File(status, (_, asset)) => (status, self.content(asset).await?.bytes()),
            AssetResponse::Redirect(status, _) | AssetResponse::Empty(status) => {
                (status, Bytes::new())
            }
        };
        let mut headers = Vec::new();
        for (name, values) in lists {
            headers.extend(values.into_iter().map(|value| (name.clone(), value)));
        }
        Ok(Some((HttpHead { status, headers }, body)))
    }
}
