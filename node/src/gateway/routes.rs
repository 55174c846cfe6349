//! The table of all routes with their policies. A path that is not in it is a 404, a method that is not in it a
//! 405, and no endpoint can be reached without a policy.
//!
//! Each line also describes parameters and bodies. The HTTP reference is generated from that: the document at
//! `/v1/openapi.json` and the page `docs/reference/http-api.md`.

mod contents;
mod find;
#[cfg(test)]
mod find_tests;
pub(super) mod openapi;
#[cfg(test)]
mod page;
mod parameters;
mod table;

use actix_web::http::Method;

pub(crate) use super::api::Endpoint;
pub(crate) use super::policy::Policy;
use contents::Content;
pub(crate) use find::{RouteMatch, Table};
pub(crate) use table::ROUTES;

/// A line of the table.
#[derive(Debug)]
pub(crate) struct Route {
    /// GET also serves HEAD.
    pub(crate) method: &'static Method,
    /// The path; segments in braces are captured. It is also the label in metrics and logs.
    pub(crate) pattern: &'static str,
    pub(crate) policy: Policy,
    pub(crate) endpoint: Endpoint,
    /// A sentence for the reference.
    summary: &'static str,
    /// Parameters besides those in the path.
    parameters: &'static [Parameter],
    body: Option<Content>,
    /// The successful responses by status. All others have the error envelope.
    responses: &'static [(u16, Content)],
}

impl Endpoint {
    /// Whether it opens a WebSocket.
    pub(crate) fn is_socket(self) -> bool {
        matches!(self, Self::Subscribe | Self::FunctionSocket)
    }
}

/// A parameter of the query, or a header.
#[derive(Debug)]
struct Parameter {
    /// `query` or `header`.
    location: &'static str,
    name: &'static str,
    description: &'static str,
}

/// The label of requests without a route.
pub(crate) const UNMATCHED: &str = "unmatched";

const GET: &Method = &Method::GET;
const POST: &Method = &Method::POST;
const PUT: &Method = &Method::PUT;
const PATCH: &Method = &Method::PATCH;
const DELETE: &Method = &Method::DELETE;

/// Begins a line of the table, which [`Undescribed::returns`] ends.
const fn on(
    method: &'static Method,
    pattern: &'static str,
    policy: Policy,
    endpoint: Endpoint,
) -> Undescribed {
    Undescribed {
        method,
        pattern,
        policy,
        endpoint,
        parameters: &[],
        body: None,
    }
}

/// A line of the table whose responses are not described yet.
struct Undescribed {
    method: &'static Method,
    pattern: &'static str,
    policy: Policy,
    endpoint: Endpoint,
    parameters: &'static [Parameter],
    body: Option<Content>,
}

impl Undescribed {
    const fn with(mut self, parameters: &'static [Parameter]) -> Self {
        self.parameters = parameters;
        self
    }
    const fn takes(mut self, body: Content) -> Self {
        self.body = Some(body);
        self
    }
    const fn returns(self, summary: &'static str, responses: &'static [(u16, Content)]) -> Route {
        Route {
            method: self.method,
            pattern: self.pattern,
            policy: self.policy,
            endpoint: self.endpoint,
            summary,
            parameters: self.parameters,
            body: self.body,
            responses,
        }
    }
}

const fn query(name: &'static str, description: &'static str) -> Parameter {
    Parameter {
        location: "query",
        name,
        description,
    }
}

const fn header(name: &'static str, description: &'static str) -> Parameter {
    Parameter {
        location: "header",
        name,
        description,
    }
}
