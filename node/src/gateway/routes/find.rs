//! Finds the route for a path and a method.

use actix_web::http::Method;
use orama_proto::ApiError;

use super::{GET, ROUTES, Route};
use crate::gateway::path;

/// The number of segments in the longest pattern.
pub(super) const SEGMENTS_MAX: usize = 7;
/// A wildcard at the end of a pattern. It matches the rest of the path, which is passed to the function.
const REST: &str = "{path}";

/// The result of a lookup.
#[derive(Debug)]
pub(crate) enum RouteMatch {
    /// The index of the route, and the decoded captures in order.
    Route(usize, Result<Vec<String>, ApiError>),
    /// The path does not support the method. Has the pattern and the value of `Allow`.
    Method(&'static str, String),
    /// No such path.
    Nothing,
}

/// The patterns of all routes, divided into segments.
#[derive(Debug)]
pub(crate) struct Table {
    segments: Vec<Vec<&'static str>>,
}

impl Table {
    pub(crate) fn new() -> Self {
        let split = |route: &Route| route.pattern.split('/').skip(1).collect();
        Self {
            segments: ROUTES.iter().map(split).collect(),
        }
    }

    /// Finds the route for `path`, which is still percent-encoded.
    pub(crate) fn find(&self, method: &Method, path: &str) -> RouteMatch {
        let mut given = [""; SEGMENTS_MAX + 1];
        let mut count = 0;
        let segments = path.strip_prefix('/').unwrap_or(path).split('/');
        // The one extra segment reveals a path that is longer than every pattern.
        for (slot, segment) in given.iter_mut().zip(segments) {
            *slot = segment;
            count += 1;
        }
        let given = &given[..count];
        match self.segments.iter().position(|s| matches_pattern(s, given)) {
            Some(first) => self.with_method(method, first, given),
            None => RouteMatch::Nothing,
        }
    }

    /// Finds the site route, for a path on a namespace's own host that is not an API endpoint.
    pub(crate) fn site(&self, method: &Method) -> RouteMatch {
        match self.segments.iter().position(|s| **s == [REST]) {
            Some(first) => self.with_method(method, first, &[]),
            None => RouteMatch::Nothing,
        }
    }

    /// Finds the route with this method and the same pattern as route `first`.
    fn with_method(&self, method: &Method, first: usize, given: &[&str]) -> RouteMatch {
        let pattern = ROUTES[first].pattern;
        let wanted = if method == Method::HEAD { GET } else { method };
        let same = || {
            ROUTES
                .iter()
                .enumerate()
                .filter(|(_, r)| r.pattern == pattern)
        };
        match same().find(|(_, route)| route.method == wanted) {
            Some((index, _)) => RouteMatch::Route(index, captures(&self.segments[index], given)),
            None => {
                let mut allow: Vec<&str> = same().map(|(_, r)| r.method.as_str()).collect();
                if allow.contains(&"GET") {
                    allow.push("HEAD");
                }
                allow.push("OPTIONS");
                RouteMatch::Method(pattern, allow.join(", "))
            }
        }
    }
}

fn matches_pattern(pattern: &[&str], given: &[&str]) -> bool {
    let (pattern, given) = match pattern.split_last() {
        // The site route is selected by host name, never by path.
        Some((&REST, [])) => return false,
        Some((&REST, above)) if given.len() > above.len() => (above, &given[..above.len()]),
        _ => (pattern, given),
    };
    pattern.len() == given.len()
        && pattern.iter().zip(given).all(|(want, have)| {
            if want.starts_with('{') {
                !have.is_empty()
            } else {
                want == have
            }
        })
}

fn captures(pattern: &[&'static str], given: &[&str]) -> Result<Vec<String>, ApiError> {
    pattern
        .iter()
        .zip(given)
        .filter(|(want, _)| want.starts_with('{') && **want != REST)
        .map(|(_, have)| path::decode(have, false).map(std::borrow::Cow::into_owned))
        .collect()
}
