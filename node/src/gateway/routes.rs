//! Defines what a route is, and finds the route of a request. The rows themselves are in `api/table/`. An unknown path
//! is a 404, and an unknown method a 405.
//!
//! Each route also describes its parameters and bodies. The HTTP reference is generated from that: the document at
//! `/v1/openapi.json` and the page `docs/reference/http-api.md`.

pub(super) mod contents;
mod find;
#[cfg(test)]
mod find_tests;
pub(super) mod openapi;
#[cfg(test)]
mod page;
mod parameter;
pub(super) mod value_types;

use actix_web::http::Method;
use futures::future::LocalBoxFuture;

use super::api::Api;
pub(crate) use super::api::ROUTES;
use super::audit::Audit;
use super::pipeline::Call;
pub(crate) use super::policy::Policy;
use super::respond::HttpResult;
use contents::Content;
pub(crate) use find::{RouteMatch, Table};
pub(crate) use parameter::{Header, Parameters, Query, header, query};

/// Responds to an authorized request.
pub(crate) type Handler = fn(&Api, Call) -> LocalBoxFuture<'_, HttpResult>;

/// A row of the route table.
#[derive(Debug, Clone)]
pub(crate) struct Route {
    /// GET also serves HEAD.
    pub(crate) method: &'static Method,
    /// The path; segments in braces are captured. It is also the label in metrics and logs.
    pub(crate) pattern: &'static str,
    pub(crate) policy: Policy,
    pub(crate) audit: Audit,
    pub(crate) limit_class: LimitClass,
    pub(crate) kind: RouteKind,
    /// See [`RouteBuilder::strict`].
    is_strict: bool,
    /// See [`RouteBuilder::link`].
    is_link: bool,
    /// The base of the OpenAPI operation id. Aliases share it.
    pub(crate) operation: &'static str,
    pub(crate) handler: Handler,
    /// A sentence for the reference.
    summary: &'static str,
    /// Parameters besides those in the path.
    parameters: Parameters,
    body: Option<Content>,
    /// The successful responses by status. All others have the error envelope.
    responses: &'static [(u16, Content)],
}

impl Route {
    pub(crate) fn takes_body(&self) -> bool {
        self.body.is_some()
    }

    /// Whether its query and body belong to a function, or to whoever shares the link.
    pub(crate) fn takes_any_input(&self) -> bool {
        self.is_link || !matches!(self.kind, RouteKind::Ordinary | RouteKind::Subscribe)
    }
}

/// Which limits of a namespace apply to a route.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum LimitClass {
    /// No limits apply. For routes about the node itself, even when requested on a namespace's host.
    Exempt,
    /// Like `Management`, but also open to a suspended namespace. For routes that show limits, usage or logs.
    Report,
    /// Like `Standard`, but API keys get extra requests above the limit, so that a tenant can find and fix the cause of
    /// a flood.
    Management,
    /// Like `Standard`, plus the limit on SQL time. For routes that use the tenant's database, unless they cancel
    /// or delete work, which must stay available.
    Sql,
    /// Rejected if the namespace is suspended or over its request limit.
    Standard,
}

/// Marks the few routes that the pipeline treats specially.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RouteKind {
    Ordinary,
    /// Invokes a function in the namespace of the credential, the host or the query.
    Invoke,
    /// Invokes a function in the namespace that the path names.
    InvokeIn,
    /// Invokes the site of the host's namespace.
    Site,
    /// Opens a WebSocket to a function.
    FunctionSocket,
    /// Opens a WebSocket to a topic.
    Subscribe,
    /// Serves a file of the namespace that the path names.
    PublicFile,
}

impl RouteKind {
    /// Whether its function may accept a WebSocket.
    pub(crate) fn takes_upgrades(self) -> bool {
        matches!(self, Self::Site | Self::InvokeIn)
    }

    /// Whether it opens a WebSocket.
    pub(crate) fn is_socket(self) -> bool {
        matches!(self, Self::Subscribe | Self::FunctionSocket)
    }
}

/// The label of requests without a route.
pub(crate) const UNMATCHED: &str = "unmatched";

pub(crate) const GET: &Method = &Method::GET;
pub(crate) const POST: &Method = &Method::POST;
pub(crate) const PUT: &Method = &Method::PUT;
pub(crate) const PATCH: &Method = &Method::PATCH;
pub(crate) const DELETE: &Method = &Method::DELETE;

/// Starts a row of the table. It only becomes a [`Route`] through `calls` and `returns`, so nothing can be left out.
pub(crate) const fn on(
    method: &'static Method,
    pattern: &'static str,
    policy: Policy,
    audit: Audit,
    limit_class: LimitClass,
) -> RouteRules {
    RouteRules {
        method,
        pattern,
        policy,
        audit,
        limit_class,
    }
}

/// A row that has no handler yet.
pub(crate) struct RouteRules {
    method: &'static Method,
    pattern: &'static str,
    policy: Policy,
    audit: Audit,
    limit_class: LimitClass,
}

impl RouteRules {
    pub(crate) const fn calls(self, operation: &'static str, handler: Handler) -> RouteBuilder {
        RouteBuilder(Route {
            method: self.method,
            pattern: self.pattern,
            policy: self.policy,
            audit: self.audit,
            limit_class: self.limit_class,
            kind: RouteKind::Ordinary,
            is_strict: false,
            is_link: false,
            operation,
            handler,
            summary: "",
            parameters: &[],
            body: None,
            responses: &[],
        })
    }
}

/// A row whose responses are not described yet.
pub(crate) struct RouteBuilder(Route);

impl RouteBuilder {
    pub(crate) const fn kind(self, kind: RouteKind) -> Self {
        Self(Route { kind, ..self.0 })
    }
    /// Ignores the query, because caches and monitors add parameters to such a URL.
    pub(crate) const fn link(mut self) -> Self {
        self.0.is_link = true;
        self
    }
    /// Also rejects the parameters that clients add to any request, such as `namespace`, which would look like filters.
    pub(crate) const fn strict(mut self) -> Self {
        self.0.is_strict = true;
        self
    }
    pub(crate) const fn with(mut self, parameters: Parameters) -> Self {
        self.0.parameters = parameters;
        self
    }
    pub(crate) const fn takes(mut self, body: Content) -> Self {
        self.0.body = Some(body);
        self
    }
    pub(crate) const fn returns(
        self,
        summary: &'static str,
        responses: &'static [(u16, Content)],
    ) -> Route {
        Route {
            summary,
            responses,
            ..self.0
        }
    }
}
