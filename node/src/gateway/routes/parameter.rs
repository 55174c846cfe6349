//! The parameters that a route declares, and the check of a query against them.

use orama_proto::ApiError;
use serde_json::{Value, json};

use super::Route;
use crate::gateway::path;

/// Clients add these to any request. Credentials in the query count only for WebSockets.
const COMMON: [&str; 5] = ["namespace", "level", "api_key", "token", "jwt"];
const SHOWN_NAME_CHARS: usize = 40;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Type {
    Text,
    Flag,
    Integer,
}

/// A parameter of the query, or a header.
#[derive(Debug)]
pub(crate) struct Parameter {
    is_header: bool,
    name: &'static str,
    description: &'static str,
    value_type: Type,
    is_required: bool,
}

/// A query parameter with a text.
pub(crate) const fn query(name: &'static str, description: &'static str) -> Parameter {
    Parameter {
        is_header: false,
        name,
        description,
        value_type: Type::Text,
        is_required: false,
    }
}

/// A query parameter that [`path::flag`] reads.
pub(crate) const fn flag(name: &'static str, description: &'static str) -> Parameter {
    Parameter {
        value_type: Type::Flag,
        ..query(name, description)
    }
}

/// A query parameter with a whole number.
pub(crate) const fn integer(name: &'static str, description: &'static str) -> Parameter {
    Parameter {
        value_type: Type::Integer,
        ..query(name, description)
    }
}

pub(crate) const fn header(name: &'static str, description: &'static str) -> Parameter {
    Parameter {
        is_header: true,
        ..query(name, description)
    }
}

impl Parameter {
    pub(crate) const fn required(self) -> Self {
        Self {
            is_required: true,
            ..self
        }
    }

    pub(super) fn openapi(&self) -> Value {
        let value_type = match self.value_type {
            Type::Text => "string",
            Type::Flag => "boolean",
            Type::Integer => "integer",
        };
        let mut parameter = json!({
            "in": if self.is_header { "header" } else { "query" },
            "name": self.name,
            "description": self.description,
            "schema": {"type": value_type},
        });
        if self.is_required {
            parameter["required"] = true.into();
        }
        parameter
    }

    fn check(&self, query: &str) -> Result<(), ApiError> {
        let Self {
            name, description, ..
        } = self;
        match (path::query(query, name)?, self.value_type) {
            (None, _) if self.is_required => Err(ApiError::validation(format!(
                "the parameter {name} is missing. {description}"
            ))),
            (None, _) | (_, Type::Text) => Ok(()),
            (_, Type::Flag) => path::flag(query, name).map(drop),
            (_, Type::Integer) => path::number(query, name).map(drop),
        }
    }
}

impl Route {
    /// Checks the query of a strict or destructive route. Other routes ignore what their handlers do not read.
    pub(crate) fn check_query(&self, query: &str) -> Result<(), ApiError> {
        if !self.is_strict && !self.is_destructive {
            return Ok(());
        }
        let declared = || self.parameters.iter().filter(|it| !it.is_header);
        let mut seen = Vec::new();
        for pair in query.split('&').filter(|pair| !pair.is_empty()) {
            let name = path::decode(pair.split('=').next().unwrap_or_default(), true)?;
            let is_common = !self.is_strict && COMMON.contains(&&*name);
            if !is_common && declared().all(|it| it.name != name) {
                // Without this hint, the caller may drop the parameter, and delete every version.
                if name == "version" && self.pattern.ends_with("/{function}") {
                    return Err(ApiError::validation(
                        "there is no parameter \"version\"; write NAME@VERSION in the path",
                    ));
                }
                return Err(unknown(
                    &name,
                    &Vec::from_iter(declared().map(|it| it.name)),
                ));
            }
            if self.is_destructive && seen.contains(&name) {
                return Err(ApiError::validation(format!(
                    "the parameter {name} is given more than once"
                )));
            }
            seen.push(name);
        }
        declared().try_for_each(|parameter| parameter.check(query))
    }
}

fn unknown(name: &str, known: &[&str]) -> ApiError {
    let name: String = name.chars().take(SHOWN_NAME_CHARS).collect();
    ApiError::validation(match known {
        [] => format!("there is no parameter {name:?}; this endpoint has none"),
        known => format!(
            "there is no parameter {name:?}; there are {}",
            known.join(", ")
        ),
    })
}

#[cfg(test)]
mod tests {
    use super::super::ROUTES;

    fn check(operation: &str, query: &str) -> Result<(), String> {
        let route = ROUTES.iter().find(|it| it.operation == operation).unwrap();
        route.check_query(query).map_err(|error| error.message)
    }

    #[test]
    fn a_query_is_checked_against_its_route() {
        for (operation, query) in [
            ("DeleteFunction", "namespace=shop&level=weak&api_key=k"),
            ("SearchLogs", "since=1h&&text=a%26b"),
            ("Logs", "sinse=1h"),
            ("Disable", "discard"),
        ] {
            assert_eq!(check(operation, query), Ok(()));
        }
        for (operation, query, problem) in [
            ("DeleteFunction", "%76ersion=1", "no parameter \"version\""),
            ("SearchLogs", "sinse=1h", "since, "),
            ("SearchLogs", "limit=few", "whole number"),
            ("DeleteLogs", "all=1&level=debug", "no parameter \"level\""),
            ("DeleteLogs", "function=f&all=yes", "1 or 0"),
            ("DeleteObject", "store=kv:a", "key is missing"),
            ("DeleteObject", "store=kv:a&key=1&key=2", "more than once"),
        ] {
            let message = check(operation, query).unwrap_err();
            assert!(message.contains(problem), "{message}");
        }
    }

    #[test]
    fn routes_that_are_named_for_destroying_something_are_marked() {
        let verbs = [
            "Cancel", "Clear", "Delete", "Discard", "Drop", "Remove", "Retry", "Revoke", "Scrub",
        ];
        for route in ROUTES
            .iter()
            .filter(|it| verbs.iter().any(|verb| it.operation.contains(verb)))
        {
            assert!(route.is_destructive, "{}", route.operation);
        }
    }

    proptest::proptest! {
        #[test]
        fn no_destructive_route_ignores_a_parameter(before in "[a-z%=&+0-9]{0,12}", value in "\\PC{0,8}") {
            for route in ROUTES.iter().filter(|it| it.is_destructive) {
                assert!(route.check_query(&format!("{before}&undeclared={value}")).is_err());
            }
        }
    }
}
