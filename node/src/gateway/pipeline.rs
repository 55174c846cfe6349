//! The request pipeline that all routes share: request id, routing, authorization, error format, common headers,
//! metrics and access log.
//!
//! It is generic over the backend, so that it can be tested without a node.

mod backend;
mod caller;
mod cli_version;

use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Instant;

use actix_web::dev::Payload;
use actix_web::http::header::HOST;
use actix_web::http::{ConnectionType, Method, StatusCode};
use actix_web::{HttpMessage, HttpRequest, HttpResponse};
use bytes::Bytes;
use futures::FutureExt;
use orama_actors::invoke::{Bodies, Share};
use orama_cluster::Resync;
use orama_proto::invocation::Principal;
use orama_proto::traceparent::TraceParent;
use orama_proto::{ApiError, ErrorCode, Namespace, RequestId};

use super::client_address::{ClientAddress, TrustedProxies};
use super::credential::{self, forbidden};
use super::headers::{ALLOW, TRACEPARENT, X_REQUEST_ID};
use super::health::Health;
use super::metrics::Metrics;
use super::respond::HttpResult;
use super::routes::{ROUTES, Route, RouteMatch, Table, UNMATCHED};
use super::{body, cookies, download, respond, sockets, traffic};
pub(crate) use backend::Backend;

/// How much of a client's own request id is logged.
const CLIENT_ID_MAX_CHARS: usize = 64;

/// Marks a request whose host name selects neither a namespace nor a site.
pub(crate) struct NoSites;

/// Marks a request on the site's own port under `orama dev`, which selects a namespace under any host name.
pub(crate) struct SitePort(pub(crate) Namespace);

/// Marks a request on `--public-addr`.
pub(crate) struct PublicPort;

/// An authorized request with its route and caller.
pub(crate) struct Call {
    pub(crate) route: &'static Route,
    /// The decoded captures of the route, in order.
    pub(crate) captures: Vec<String>,
    /// The request. Only the credential in its headers has been checked.
    pub(crate) request: HttpRequest,
    /// The unread body, or the messages of a WebSocket client.
    pub(crate) body: Payload,
    pub(crate) request_id: RequestId,
    pub(crate) client: ClientAddress,
    /// The caller.
    pub(crate) principal: Arc<Principal>,
    /// The caller's name, if it is a named operator. `principal` is never [`Principal::Operator`].
    pub(crate) operator: Option<String>,
    /// The namespace that the host name selects. It agrees with the principal's.
    pub(crate) host_namespace: Option<Namespace>,
    /// Set if the request asks a function for a WebSocket.
    pub(crate) upgrade: Option<Box<Upgrade>>,
}

/// What a WebSocket needs of its request. It omits `Debug` to keep the credential out of logs.
pub(crate) struct Upgrade {
    pub(crate) frames: Payload,
    /// The credential that has identified the caller.
    pub(crate) credential: Option<String>,
}

impl Call {
    /// A capture of the route.
    pub(crate) fn capture(&self, index: usize) -> &str {
        self.captures.get(index).map_or("", String::as_str)
    }

    /// The namespace that the caller manages.
    ///
    /// # Errors
    /// 403 for a principal without a namespace, which the route's policy normally rejects first.
    pub(crate) fn namespace(&self) -> Result<Namespace, ApiError> {
        let namespace = self.principal.namespace().cloned();
        namespace.ok_or_else(|| forbidden("this credential belongs to no namespace"))
    }

    /// Reads the whole body.
    pub(crate) async fn read(&mut self, limit: usize, body_name: &str) -> Result<Bytes, ApiError> {
        body::read(self.request.headers(), &mut self.body, limit, body_name).await
    }

    /// Reads a body that may be large. Keep the returned memory reservation until the bytes are dropped.
    pub(crate) async fn read_counted(
        &mut self,
        limit: usize,
        bodies: Bodies<'_>,
    ) -> Result<(Bytes, Option<Share>), ApiError> {
        let headers = self.request.headers();
        body::read_counted(headers, &mut self.body, limit, "the request body", bodies).await
    }
}

pub(crate) struct PipelineOptions {
    /// Hosts `ns-NAME.DOMAIN` select a namespace.
    pub(crate) base_domain: Option<String>,
    /// Whether responses are kept from setting or clearing the cookies of other namespaces.
    pub(crate) isolate_cookies: bool,
    pub(crate) trusted_proxies: TrustedProxies,
    /// Whether keep-alive connections are closed when the backend sheds them.
    pub(crate) rebalance_connections: bool,
    pub(crate) resync: Arc<Resync>,
}

/// All workers share one pipeline.
pub(crate) struct Pipeline<B> {
    options: PipelineOptions,
    table: Table,
    backend: B,
    health: Health,
    pub(super) metrics: Metrics,
    anonymous: Arc<Principal>,
}

/// The request's route, for its metric and its log line.
struct MatchedRoute {
    route: Option<usize>,
    pattern: &'static str,
}

impl<B: Backend> Pipeline<B> {
    pub(crate) fn new(
        options: PipelineOptions,
        backend: B,
        health: Health,
        metrics: Metrics,
    ) -> Self {
        Self {
            options,
            table: Table::new(),
            backend,
            health,
            metrics,
            anonymous: Arc::new(Principal::Anonymous),
        }
    }

    pub(crate) async fn handle(&self, request: HttpRequest, body: Payload) -> HttpResponse {
        let start = Instant::now();
        let in_flight = InFlight::enter(&self.metrics);
        let mut request_id = request_id(&request);
        let span = self.backend.trace(&mut request_id, request.method());
        let client = ClientAddress::resolve(&request, &self.options.trusted_proxies);
        // The head is still needed after the request has moved to its handler.
        let head = request.clone();
        let mut matched = MatchedRoute {
            route: None,
            pattern: UNMATCHED,
        };
        let mut response = if request.method() == Method::OPTIONS && !self.has_own_cors(&request) {
            respond::preflight(request.headers())
        } else if self.health.has_failed() {
            // Its metadata may still list revoked keys.
            let error = ApiError::new(ErrorCode::ServiceUnavailable, self.health.description());
            respond::error(error.after(1.0), &request_id)
        } else if let Err(error) = self.options.resync.wait().await {
            respond::error(error.into(), &request_id)
        } else {
            let routed = self.route(request, body, client, &request_id, &mut matched);
            // A panic becomes an error response to this request, and does not affect others.
            match AssertUnwindSafe(routed).catch_unwind().await {
                Ok(Ok(response)) => response,
                Ok(Err(error)) => respond::error(error, &request_id),
                Err(_) => respond::error(panicked(&request_id), &request_id),
            }
        };
        respond::finish(&mut response, &request_id, head.path());
        if self.options.isolate_cookies {
            cookies::isolate(response.headers_mut(), |domain| {
                self.is_own_domain(&head, domain)
            });
        }
        let is_socket = response.status() == StatusCode::SWITCHING_PROTOCOLS;
        // A connection is not reused after an upgrade request, so the response must announce that it closes.
        let is_upgrade = head.head().connection_type() == ConnectionType::Upgrade;
        let should_rebalance = || {
            self.options.rebalance_connections
                && head.head().connection_type() == ConnectionType::KeepAlive
                && self.backend.sheds_connection()
        };
        if !is_socket && (self.health.releases_clients() || is_upgrade || should_rebalance()) {
            response
                .head_mut()
                .set_connection_type(ConnectionType::Close);
        }
        let elapsed = start.elapsed();
        let status = response.status();
        let MatchedRoute { route, pattern } = matched;
        self.metrics
            .completed(route, pattern, head.method(), status, elapsed);
        if status.is_server_error()
            && response.extensions().contains::<respond::PlatformFailure>()
            && !matches!(head.path(), "/health" | "/v1/health")
        {
            self.metrics.platform_failures.inc();
        }
        if tracing::enabled!(tracing::Level::DEBUG) {
            let status = status.as_u16();
            log(&head, client, &request_id, pattern, status, elapsed);
        }
        span.end_request(pattern, status.as_u16());
        in_flight.completed();
        response
    }

    async fn route(
        &self,
        request: HttpRequest,
        mut body: Payload,
        client: ClientAddress,
        request_id: &RequestId,
        matched: &mut MatchedRoute,
    ) -> HttpResult {
        let is_endless = body::is_endless(&request);
        let mut frames = Payload::None;
        if is_endless {
            std::mem::swap(&mut frames, &mut body);
        }
        if self.backend.is_test_url(&request) {
            body::drain(&mut body).await;
            let namespace = self.host_namespace(&request)?;
            // Boxed, so that the future of every other request stays small.
            return Box::pin(self.backend.serve_test_url(&request, namespace, request_id)).await;
        }
        let (index, captures) = match self.find(&request) {
            RouteMatch::Route(index, captures) => (index, captures),
            RouteMatch::Method(pattern, allow) => {
                matched.pattern = pattern;
                let error = ApiError::new(
                    ErrorCode::MethodNotAllowed,
                    format!("Method not allowed: use {allow}"),
                );
                body::drain(&mut body).await;
                let mut response = respond::error(error, request_id);
                download::set(&mut response, ALLOW, &allow);
                return Ok(response);
            }
            RouteMatch::Nothing => {
                body::drain(&mut body).await;
                if let Some(text) = self.backend.welcome().filter(|_| request.path() == "/") {
                    return Ok(respond::bytes("text/plain; charset=utf-8", text.into()));
                }
                return Err(ApiError::not_found(if request.path().starts_with("/v1/") {
                    "no such endpoint"
                } else {
                    "no such endpoint, and this host does not point at a site: the operator can add it with `orama domain add`"
                }));
            }
        };
        let route = &ROUTES[index];
        *matched = MatchedRoute {
            route: Some(index),
            pattern: route.pattern,
        };
        if let Err(error) = cli_version::check(&request, route) {
            body::drain(&mut body).await;
            return Err(error);
        }
        // The route decides, so that no spelling of the path matters.
        if route.pattern.starts_with("/v1/admin/") && request.extensions().contains::<PublicPort>()
        {
            body::drain(&mut body).await;
            return Err(forbidden("the admin API is not served at this address"));
        }
        let is_upgrade =
            is_endless && route.kind.takes_upgrades() && request.method() == Method::GET;
        let admitted = self
            .admit(&request, route, is_upgrade)
            .await
            .and_then(|admitted| {
                // Other routes, such as the audit log, show an operator the whole cluster.
                if *admitted.principal == Principal::Admin
                    && request.extensions().contains::<PublicPort>()
                {
                    return Err(forbidden(
                        "operators' tokens are not accepted at this address",
                    ));
                }
                captures.map(|captures| (admitted, captures))
            });
        if admitted.is_err()
            && let Some(metering) = self.backend.metering()
            && let Some(namespace) = self.named_namespace(&request, route)
        {
            traffic::count(metering, &request, namespace.as_str());
        }
        if let Err(error) = &admitted {
            self.backend
                .rejected(&request, route, client, request_id, error.code);
        }
        let (caller, captures) = match admitted {
            Ok(found) => found,
            Err(error) if (is_upgrade || route.kind.is_socket()) && error.credential_expired => {
                return sockets::reject_expired(&request, frames).await.ok_or(error);
            }
            Err(error) => {
                body::drain(&mut body).await;
                return Err(error);
            }
        };
        if is_endless && request.method() != Method::GET {
            let text = "there is no WebSocket here: send the request without Upgrade";
            return Err(ApiError::validation(text));
        }
        let mut upgrade = None;
        if route.kind.is_socket() {
            body = frames;
        } else if is_upgrade {
            let credential = caller.upgrade_credential;
            upgrade = Some(Box::new(Upgrade { frames, credential }));
        }
        let call = Call {
            route,
            captures,
            request,
            body,
            request_id: request_id.clone(),
            client,
            principal: caller.principal,
            operator: caller.operator,
            host_namespace: caller.host_namespace,
            upgrade,
        };
        if let Some(metering) = self.backend.metering() {
            traffic::count_call(metering, &call);
        }
        self.backend.call(call).await
    }

    /// The namespace that the host name selects.
    fn host_namespace(&self, request: &HttpRequest) -> Result<Option<Namespace>, ApiError> {
        if request.extensions().contains::<NoSites>() {
            return Ok(None);
        }
        if let Some(SitePort(namespace)) = request.extensions().get() {
            return Ok(Some(namespace.clone()));
        }
        let host = host(request);
        let from_subdomain = credential::host_namespace(host, self.options.base_domain.as_deref())?;
        let name = host.split_once(':').map_or(host, |(name, _)| name);
        Ok(from_subdomain.or_else(|| self.backend.domain(name.trim_end_matches('.'))))
    }

    /// Whether `domain` is a custom domain of the request's namespace. The base domain and its parents never count,
    /// because all namespaces share them.
    fn is_own_domain(&self, request: &HttpRequest, domain: &str) -> bool {
        let base = self.options.base_domain.as_deref();
        let prefix = base.and_then(|base| base.strip_suffix(domain));
        let is_shared = prefix.is_some_and(|prefix| prefix.is_empty() || prefix.ends_with('.'));
        let owner = self.backend.domain(domain);
        !is_shared && owner.is_some() && owner == self.host_namespace(request).unwrap_or_default()
    }

    /// Finds the route of a request. An `OPTIONS` only gets here if a function handles it, and uses the GET route.
    fn find(&self, request: &HttpRequest) -> RouteMatch {
        let method = match request.method() {
            &Method::OPTIONS => &Method::GET,
            method => method,
        };
        let path = request.uri().path();
        match self.table.find(method, path) {
            _ if matches!(path, "/health" | "/.well-known/jwks.json")
                && self.has_own_paths(request) =>
            {
                self.table.site(method)
            }
            // On a namespace's own host, every path that is not an API endpoint belongs to its site.
            RouteMatch::Nothing if matches!(self.host_namespace(request), Ok(Some(_))) => {
                match self.table.site(method) {
                    // Methods that the table lacks, such as WebDAV's.
                    RouteMatch::Method(..) if self.has_own_paths(request) => {
                        self.table.site(&Method::POST)
                    }
                    found => found,
                }
            }
            found => found,
        }
    }
}

/// The host that the request is addressed to.
pub(crate) fn host(request: &HttpRequest) -> &str {
    let header = request.headers().get(HOST);
    let from_header = header.and_then(|value| value.to_str().ok());
    from_header
        .or_else(|| request.uri().host())
        .unwrap_or_default()
}

/// Generates a request id, in the trace of the client's `traceparent` or else in a new trace.
fn request_id(request: &HttpRequest) -> RequestId {
    let mut headers = request.headers().get_all(TRACEPARENT);
    let single_header = headers.next().filter(|_| headers.next().is_none());
    let parent = single_header.and_then(|header| TraceParent::parse(header.to_str().ok()?));
    parent.map_or_else(RequestId::random, RequestId::in_trace)
}

fn panicked(request_id: &RequestId) -> ApiError {
    // The panic hook has logged the location and the reason.
    tracing::error!(%request_id, "a request handler panicked");
    ApiError::new(
        ErrorCode::Internal,
        "an internal error; the node's log has the cause",
    )
}

/// Counts a request while it is in flight. If this is dropped before [`Self::completed`], the client has left.
struct InFlight<'a> {
    metrics: &'a Metrics,
    responded: bool,
}

impl<'a> InFlight<'a> {
    fn enter(metrics: &'a Metrics) -> Self {
        metrics.in_flight.inc();
        Self {
            metrics,
            responded: false,
        }
    }

    fn completed(mut self) {
        self.responded = true;
    }
}

impl Drop for InFlight<'_> {
    fn drop(&mut self) {
        self.metrics.in_flight.dec();
        if !self.responded {
            self.metrics.abandoned.inc();
        }
    }
}

/// Writes the access log. It omits the query and all headers except the client's own request id, which is shortened and
/// escaped.
fn log(
    head: &HttpRequest,
    client: ClientAddress,
    request_id: &RequestId,
    pattern: &str,
    status: u16,
    elapsed: std::time::Duration,
) {
    let header = head.headers().get(X_REQUEST_ID);
    let text = header.and_then(|value| value.to_str().ok()).unwrap_or("");
    let client_id: String = text.chars().take(CLIENT_ID_MAX_CHARS).collect();
    tracing::debug!(
        method = %head.method(),
        route = pattern,
        status,
        request_id = %request_id,
        client = client.ip.map(tracing::field::display),
        https = client.https,
        client_request_id = ?client_id,
        micros = u64::try_from(elapsed.as_micros()).unwrap_or(u64::MAX),
        "request"
    );
}
