//! Invokes functions. This is the hot path of every HTTP invocation, so input and output are not copied, and the
//! futures of rare cases are boxed to keep the common future small.

use std::sync::Arc;

use actix_web::http::header::{HeaderMap, HeaderName};
use actix_web::http::{Method, StatusCode};
use orama_actors::admission::rate_limit::ClientRequest;
use orama_actors::invoke::{Invoke, UNCOUNTED_BYTES};
use orama_actors::runtime::HttpExchange;
use orama_proto::api::events::InvokeOptions;
use orama_proto::function::{Compatibility, FunctionVersion};
use orama_proto::http::HttpSummary;
use orama_proto::invocation::{Lineage, Principal, Trigger};
use orama_proto::invocation_kind::InvocationKind;
use orama_proto::{ApiError, Namespace, Timestamp};

use super::function_response::completed;
use super::invoke_input::Versions;
use super::outcome::Tracker;
use super::parameters::invoke::{ASYNC, NAMESPACE};
use super::{Api, HttpResult, static_assets};
use crate::gateway::batching::yield_to_ready_tasks;
use crate::gateway::credential::{forbidden, strip_from_query};
use crate::gateway::headers::{
    IDEMPOTENCY_KEY, ORAMA_AT, ORAMA_DELAY, ORAMA_INVOCATION_ID, ORAMA_KEY,
};
use crate::gateway::path::FunctionRef;
use crate::gateway::pipeline::Call;
use crate::gateway::request_head::Purpose;
use crate::gateway::routes::RouteKind;
use crate::gateway::upload::Held;
use crate::gateway::{body, request_head, respond};

/// Whether the client gave an idempotency key. The platform does not cache responses by it, but it may run the
/// request a second time when the node that ran it is lost.
fn is_repeatable(headers: &HeaderMap) -> bool {
    headers
        .get(IDEMPOTENCY_KEY)
        .is_some_and(|key| !key.is_empty())
}

/// The options of an asynchronous invocation; `None` for a synchronous one.
fn async_options(call: &Call) -> Result<Option<Box<InvokeOptions>>, ApiError> {
    // Site requests and upgrades are never asynchronous, because their query and headers belong to the function.
    if call.route.kind == RouteKind::Site || call.upgrade.is_some() {
        return Ok(None);
    }
    let headers = call.request.headers();
    if !call.get(&ASYNC)? {
        let mut names = headers.keys();
        let is_option = |name: &&HeaderName| {
            **name == ORAMA_DELAY
                || **name == ORAMA_AT
                || **name == ORAMA_INVOCATION_ID
                || **name == ORAMA_KEY
        };
        return match names.find(is_option) {
            Some(name) => Err(ApiError::validation(format!(
                "the header {name} needs ?async=1"
            ))),
            None => Ok(None),
        };
    }
    let path = request_head::own_path(call.request.uri().path(), call.route.kind);
    if call.request.method() != Method::POST || path != "/" {
        return Err(ApiError::validation(
            "?async=1 needs a POST request without a path after the function's name",
        ));
    }
    let text = |name: HeaderName| {
        let value = headers.get(&name).map(|value| value.as_bytes().to_vec());
        let text = value.map(String::from_utf8).transpose();
        text.map_err(|_| ApiError::validation(format!("the header {name} is not UTF-8")))
    };
    let not_a_time =
        || ApiError::validation("Orama-At must be a time such as 2026-01-31T09:00:00Z");
    let at = text(ORAMA_AT)?.map(|at| Timestamp::parse(&at).ok_or_else(not_a_time));
    Ok(Some(Box::new(InvokeOptions {
        delay: text(ORAMA_DELAY)?,
        at: at.transpose()?,
        id: text(ORAMA_INVOCATION_ID)?,
        key: text(ORAMA_KEY)?,
    })))
}

impl Api {
    pub(super) async fn invoke(&self, mut call: Call) -> HttpResult {
        let (namespace, function) = match self.resolve_target(&call) {
            Ok(target) => target,
            Err(error) => {
                body::drain(&mut call.body).await;
                return Err(error);
            }
        };
        let name = &function.name;
        let version = function.version;
        let meta = self.platform.meta();
        match meta.resolve_with_canary(&namespace, name, version) {
            // Asynchronous invocations are events, which stay with the stable version.
            (stable, Some(canary)) if matches!(async_options(&call), Ok(None)) => {
                Box::pin(self.serve_split(&mut call, function, stable, canary)).await
            }
            (resolved, _) => {
                let namespace = resolved
                    .as_ref()
                    .map_or(namespace, |it| it.namespace.clone());
                self.serve(&mut call, namespace, function, resolved, &mut None)
                    .await
            }
        }
    }

    /// Responds with a static asset of the `resolved` version, or runs that version.
    pub(super) async fn serve(
        &self,
        call: &mut Call,
        namespace: Namespace,
        function: FunctionRef,
        mut resolved: Option<Arc<FunctionVersion>>,
        tracker: &mut Option<Box<Tracker>>,
    ) -> HttpResult {
        let name = &function.name;
        let version = function.version;
        static_assets::check_public(call, resolved.as_deref())?;
        let mut site = None;
        if static_assets::come_first(call, resolved.as_deref()) {
            let invoker = self.platform.invoker();
            // Static assets have the same access rules as their function.
            let found = invoker.target(&call.principal, &namespace, name, version);
            let found = Box::pin(found).await?;
            let found = resolved.filter(|it| it.is_canary()).unwrap_or(found);
            // This may be a newer version, whose function guards the path.
            if static_assets::come_first(call, Some(&found)) {
                site = Some(Box::pin(self.load_site(call, &found)).await?);
            }
            resolved = Some(found);
        }
        if let Some(site) = &site
            && let Some(asset) = Box::pin(site.serve(call)).await
        {
            body::drain(&mut call.body).await;
            return Ok(asset);
        }
        let mut response = self
            .run(call, namespace, function, resolved.as_deref(), tracker)
            .await?;
        if let Some(resolved) = &resolved
            && static_assets::is_worker_site(call, resolved)
        {
            response.extensions_mut().insert(respond::WorkerSite);
        }
        if resolved.is_some_and(|resolved| resolved.spec.options.own_cors) {
            response.extensions_mut().insert(respond::OwnCors);
        }
        Ok(match site {
            Some(site) => Box::pin(site.or_fallback(call, response)).await,
            None => response,
        })
    }

    /// Runs or enqueues the invocation. `resolved` is the version that will run, according to local metadata.
    async fn run(
        &self,
        call: &mut Call,
        mut namespace: Namespace,
        function: FunctionRef,
        resolved: Option<&FunctionVersion>,
        tracker: &mut Option<Box<Tracker>>,
    ) -> HttpResult {
        if let Some(upgrade) = call.upgrade.take() {
            let run = self.run_upgrade(call, *upgrade, namespace, function, resolved, tracker);
            return Box::pin(run).await;
        }
        let mut versions = Versions::new(resolved);
        if self.must_admit_early(call, &function, &versions) {
            let admission = Box::pin(self.admit(call, &namespace, &function)).await;
            if admission.is_err() {
                body::drain(&mut call.body).await;
            }
            namespace.clone_from(&versions.admitted.insert(admission?).namespace);
        }
        let queue_options = match self.check_request(call, &namespace) {
            Ok(options) => options,
            Err(error) => {
                super::quotas::drain_small_body(call).await;
                return Err(error);
            }
        };
        let may_stream = queue_options.is_none();
        let (input, held) = self
            .read_input(call, &namespace, &mut versions, may_stream)
            .await?;
        let resolved = versions.running();
        let is_streaming = resolved.is_some_and(|resolved| resolved.spec.options.stream);
        let request = if is_streaming
            || resolved.is_none_or(|resolved| self.platform.invoker().reads_request(resolved))
        {
            let purpose = if queue_options.is_some() {
                Purpose::Queued
            } else {
                Purpose::Request
            };
            self.request_head(call, resolved, purpose)
        } else {
            None
        };
        let compatibility = resolved.map(|resolved| resolved.spec.options.compatibility);
        let responds_early = is_streaming || compatibility == Some(Compatibility::Workers);
        let kind = match held {
            Held::Upload(_) => InvocationKind::StreamedUpload,
            Held::Memory(_) if queue_options.is_some() => InvocationKind::Event,
            Held::Memory(_) if responds_early => InvocationKind::StreamedResponse,
            Held::Memory(_) => InvocationKind::Request,
        };
        let mut invoke = Invoke {
            request_id: call.request_id.clone(),
            namespace,
            name: function.name,
            version: function.version,
            canary: versions.pinned.clone(),
            principal: Arc::clone(&call.principal),
            kind,
            trigger: Trigger::Http,
            lineage: Lineage::ROOT,
            http_request: None,
            http_summary: None,
            input,
            repeatable: is_repeatable(call.request.headers()),
        };
        if let Some(options) = queue_options {
            invoke.http_request = request.map(HttpExchange::new);
            let events = self.platform.events();
            let invoker = self.platform.invoker();
            let accepted = Box::pin(events.invocations().invoke(invoker, invoke, &options)).await?;
            return respond::json(StatusCode::ACCEPTED, &accepted);
        }
        let path = request_head::own_path(call.request.uri().path(), call.route.kind);
        invoke.http_summary = Some(HttpSummary::new(call.request.method().as_str(), path));
        let is_head = call.request.method() == Method::HEAD;
        if let Some(tracker) = tracker {
            tracker.invoked();
            if let Held::Upload(upload) = &held {
                tracker.body = Some(Arc::clone(&upload.body));
            }
        }
        if responds_early {
            let keeps_length =
                resolved.is_some_and(|resolved| resolved.spec.options.keeps_stream_length());
            return self
                .invoke_streaming(invoke, request, held, is_head, keeps_length, tracker)
                .await;
        }
        let output = self.invoke_whole(invoke, request, held).await?;
        // Yields to batch responses, but only after an invocation of under 1 ms. Otherwise batching gains little, and
        // the response would wait behind other long invocations.
        if output.duration_ms == 0 {
            yield_to_ready_tasks().await;
        }
        completed(output, &call.request_id, is_head)
    }

    /// Whether access is checked before the body is read, so that unauthorized callers use up neither the rate limit nor
    /// body memory.
    fn must_admit_early(
        &self,
        call: &Call,
        function: &FunctionRef,
        versions: &Versions<'_>,
    ) -> bool {
        let may_be_limited = function.version.is_some()
            || versions
                .running()
                .is_none_or(|it| it.is_canary() || it.spec.options.rate_limit.is_set());
        may_be_limited
            || body::expected(call.request.headers(), self.body_max_bytes) > UNCOUNTED_BYTES
    }

    /// Returns the options of an asynchronous invocation, or checks the quotas of a synchronous one. An asynchronous
    /// invocation waits in its queue instead of being rejected.
    fn check_request(
        &self,
        call: &Call,
        namespace: &Namespace,
    ) -> Result<Option<Box<InvokeOptions>>, ApiError> {
        let options = async_options(call)?;
        if options.is_none() && *call.principal != Principal::Admin {
            self.platform
                .quotas()
                .check_invocation(namespace.as_str())?;
        }
        Ok(options)
    }

    /// Checks that the caller may invoke a function, and counts the request against its rate limit.
    pub(super) async fn admit(
        &self,
        call: &Call,
        namespace: &Namespace,
        FunctionRef { name, version }: &FunctionRef,
    ) -> Result<Arc<FunctionVersion>, ApiError> {
        let principal = &*call.principal;
        let version = *version;
        let invoker = self.platform.invoker();
        let function = invoker.target(principal, namespace, name, version).await?;
        let request = ClientRequest {
            namespace,
            name,
            version,
            principal,
            ip: call.client.ip,
            is_from_unlisted_proxy: call.client.is_unlisted_proxy,
        };
        let charged = self.platform.rate_limiter().charge(request).await;
        if charged.is_err() && *principal != Principal::Admin {
            self.platform.quotas().refund_request(namespace.as_str());
        }
        charged.map(|()| function)
    }

    /// The head for the function, without the platform's credentials. Only an upgrade has them in its query.
    pub(super) fn request_head(
        &self,
        call: &Call,
        function: Option<&FunctionVersion>,
        purpose: Purpose,
    ) -> Option<Arc<str>> {
        let own_auth = function
            .is_some_and(|function| function.spec.options.own_auth && function.spec.is_public);
        let is_shown = |value: &str| own_auth && !self.platform.auth().is_in_header(value);
        let sets_ip = function.is_some_and(|function| function.spec.options.client_ip_header);
        let request = &call.request;
        let kind = call.route.kind;
        let is_upgrade = matches!(
            purpose,
            Purpose::Handshake | Purpose::SocketHandlers | Purpose::Frame
        );
        let stripped = is_upgrade.then(|| strip_from_query(request.query_string(), is_shown));
        let query = stripped.as_deref().unwrap_or(request.query_string());
        request_head::to_json(
            request,
            kind,
            purpose,
            query,
            call.client,
            sets_ip,
            &is_shown,
        )
    }

    fn resolve_target(&self, call: &Call) -> Result<(Namespace, FunctionRef), ApiError> {
        if call.route.kind != RouteKind::Site {
            return target(call);
        }
        let of_host = call
            .host_namespace
            .as_ref()
            .ok_or_else(|| ApiError::not_found("no such endpoint"))?;
        let namespace = call.principal.namespace().unwrap_or(of_host).clone();
        let missing = || {
            ApiError::not_found(format!(
                "namespace {namespace} has no site: deploy a function with `site: true` in function.yaml"
            ))
        };
        let name = self.platform.meta().site(&namespace).ok_or_else(missing)?;
        let version = None;
        Ok((namespace, FunctionRef { name, version }))
    }
}

/// Resolves the namespace and the function to invoke. The namespace comes from the path, the credential, the host name
/// or the query, in that order. Conflicting namespaces are rejected.
pub(super) fn target(call: &Call) -> Result<(Namespace, FunctionRef), ApiError> {
    if call.route.kind == RouteKind::InvokeIn {
        let namespace = Namespace::parse(call.capture(0))?;
        let function = FunctionRef::parse(call.capture(1))?;
        if let Some(host) = &call.host_namespace
            && *host != namespace
        {
            return Err(forbidden(
                "the host name and the path select different namespaces",
            ));
        }
        // The credential's name is bound to the namespace that issued it.
        let of_caller = call.principal.namespace().filter(|own| **own == namespace);
        return Ok((of_caller.cloned().unwrap_or(namespace), function));
    }
    let function = FunctionRef::parse(call.capture(0))?;
    let implied = call.principal.namespace().or(call.host_namespace.as_ref());
    let requested = call.get(&NAMESPACE)?;
    match (implied, requested) {
        (Some(implied), Some(requested)) if *implied != requested => Err(forbidden(
            "?namespace= names a different namespace than the credential or the host name",
        )),
        (Some(implied), _) => Ok((implied.clone(), function)),
        (None, Some(requested)) => Ok((requested, function)),
        (None, None) => Err(ApiError::validation(
            "Namespace required: send a credential, ?namespace=NAME, or use /v1/invoke/{namespace}/{name}",
        )),
    }
}

#[cfg(test)]
mod tests {
    use actix_web::http::header::HeaderValue;

    use super::*;

    #[test]
    fn an_idempotency_key_makes_a_request_repeatable() {
        let mut headers = HeaderMap::new();
        assert!(!is_repeatable(&headers));
        headers.insert(IDEMPOTENCY_KEY, HeaderValue::from_static(""));
        assert!(!is_repeatable(&headers));
        headers.insert(IDEMPOTENCY_KEY, HeaderValue::from_static("order-17"));
        assert!(is_repeatable(&headers));
    }
}
