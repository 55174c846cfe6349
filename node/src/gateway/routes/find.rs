//! Finds the route for a path and a method.

use actix_web::http::Method;
use orama_proto::ApiError;

use super::{GET, ROUTES, Route};
use crate::gateway::path;

/// The number of segments in the longest pattern.
pub(super) const SEGMENTS_MAX: usize = 8;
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
        let mut path_segments = [""; SEGMENTS_MAX + 1];
        let mut count = 0;
        let segments = path.strip_prefix('/').unwrap_or(path).split('/');
        // The one extra segment reveals a path that is longer than every pattern.
        for (slot, segment) in path_segments.iter_mut().zip(segments) {
            *slot = segment;
            count += 1;
        }
        let path_segments = &path_segments[..count];
        match self
            .segments
            .iter()
            .position(|s| matches_pattern(s, path_segments))
        {
            Some(first) => self.with_method(method, first, path_segments),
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
    fn with_method(&self, method: &Method, first: usize, path_segments: &[&str]) -> RouteMatch {
        let pattern = ROUTES[first].pattern;
        let wanted = if method == Method::HEAD { GET } else { method };
        let same_pattern = || {
            ROUTES
                .iter()
                .enumerate()
                .filter(|(_, r)| r.pattern == pattern)
        };
        match same_pattern().find(|(_, route)| route.method == wanted) {
            Some((index, _)) => {
                RouteMatch::Route(index, captures(&self.segments[index], path_segments))
            }
            None => {
                let mut allow: Vec<&str> = same_pattern().map(|(_, r)| r.method.as_str()).collect();
                if allow.contains(&"GET") {
                    allow.push("HEAD");
                }
                allow.push("OPTIONS");
                RouteMatch::Method(pattern, allow.join(", "))
            }
        }
    }
}

fn matches_pattern(pattern: &[&str], path_segments: &[&str]) -> bool {
    let (pattern, path_segments) = match pattern.split_last() {
        // The site route is selected by host name, never by path.
        Some((&REST, [])) => return false,
        Some((&REST, prefix)) if path_segments.len() > prefix.len() => {
            (prefix, &path_segments[..prefix.len()])
        }
        _ => (pattern, path_segments),
    };
    pattern.len() == path_segments.len()
        && pattern.iter().zip(path_segments).all(|(expected, actual)| {
            if expected.starts_with('{') {
                !actual.is_empty()
            } else {
                expected == actual
            }
        })
}

fn captures(pattern: &[&'static str], path_segments: &[&str]) -> Result<Vec<String>, ApiError> {
    pattern
        .iter()
        .zip(path_segments)
        .filter(|(expected, _)| expected.starts_with('{') && **expected != REST)
        .map(|(_, actual)| path::decode(actual, false).map(std::borrow::Cow::into_owned))
        .collect()
}
