//! The parameters that a route declares. A declaration parses its value, and describes it in the OpenAPI document.

use std::fmt::Debug;

use orama_proto::ApiError;
use orama_proto::manifest::did_you_mean;
use serde_json::{Value, json};

use super::Route;
use super::value_types::{Label, ValueType};
use crate::gateway::path;
use crate::gateway::pipeline::Call;

/// Clients add these to any request. Credentials in the query count only for WebSockets.
const COMMON: [&str; 5] = ["namespace", "level", "api_key", "token", "jwt"];
const SHOWN_NAME_CHARS: usize = 40;

/// The parameters of a route, besides those in its path.
pub(crate) type Parameters = &'static [&'static dyn Parameter];

/// A [`Query`] of any type, or a [`Header`].
pub(crate) trait Parameter: Debug + Sync {
    /// Its name in the query, unless it is a header.
    fn query_name(&self) -> Option<&'static str>;
    fn check(&self, query: &str) -> Result<(), ApiError>;
    fn openapi(&self) -> Value;
}

/// A query parameter.
#[derive(Debug)]
pub(crate) struct Query<T> {
    label: Label,
    value_type: T,
}

pub(crate) const fn query<T>(
    name: &'static str,
    value_type: T,
    description: &'static str,
) -> Query<T> {
    Query {
        label: Label { name, description },
        value_type,
    }
}

impl<T: ValueType> Query<T> {
    /// Parses the parameter's first occurrence in a query string.
    ///
    /// # Errors
    /// 400 that names the parameter.
    pub(crate) fn read(&self, query: &str) -> Result<T::Value, ApiError> {
        let text = path::query(query, self.label.name)?;
        self.value_type.parse(&self.label, text.as_deref())
    }

    /// Like [`Self::read`], but tells an absent parameter from one that has its default value.
    pub(crate) fn read_if_given(&self, query: &str) -> Result<Option<T::Value>, ApiError> {
        let text = path::query(query, self.label.name)?;
        text.map(|text| self.value_type.parse(&self.label, Some(&text)))
            .transpose()
    }
}

impl<T: ValueType + Debug + Sync> Parameter for Query<T> {
    fn query_name(&self) -> Option<&'static str> {
        Some(self.label.name)
    }

    fn check(&self, query: &str) -> Result<(), ApiError> {
        self.read(query).map(drop)
    }

    fn openapi(&self) -> Value {
        let mut parameter = json!({
            "in": "query",
            "name": self.label.name,
            "description": self.value_type.describe(self.label.description),
            "schema": self.value_type.schema(),
        });
        if T::IS_REQUIRED {
            parameter["required"] = true.into();
        }
        parameter
    }
}

/// A request header, which is declared only for the reference.
#[derive(Debug)]
pub(crate) struct Header(Label);

pub(crate) const fn header(name: &'static str, description: &'static str) -> Header {
    Header(Label { name, description })
}

impl Parameter for Header {
    fn query_name(&self) -> Option<&'static str> {
        None
    }

    fn check(&self, _: &str) -> Result<(), ApiError> {
        Ok(())
    }

    fn openapi(&self) -> Value {
        json!({
            "in": "header",
            "name": self.0.name,
            "description": self.0.description,
            "schema": {"type": "string"},
        })
    }
}

impl Call {
    /// The value of a query parameter.
    ///
    /// # Errors
    /// 400 that names the parameter.
    pub(crate) fn get<T: ValueType>(&self, parameter: &Query<T>) -> Result<T::Value, ApiError> {
        parameter.read(self.request.query_string())
    }
}

impl Route {
    /// Whether it declares a query parameter.
    pub(crate) fn declares(&self, name: &str) -> bool {
        let mut parameters = self.parameters.iter();
        parameters.any(|it| it.query_name() == Some(name))
    }

    /// Rejects undeclared, repeated and invalid parameters.
    pub(crate) fn check_query(&self, query: &str) -> Result<(), ApiError> {
        let declared = || self.parameters.iter().filter_map(|it| it.query_name());
        let mut seen = Vec::new();
        for pair in query.split('&').filter(|pair| !pair.is_empty()) {
            let name = path::decode(pair.split('=').next().unwrap_or_default(), true)?;
            let is_common = !self.is_strict && COMMON.contains(&&*name);
            if !is_common && !self.declares(&name) {
                // Without this hint, the caller may drop the parameter, and delete every version.
                if name == "version" && self.pattern.ends_with("/{function}") {
                    return Err(ApiError::validation(
                        "there is no parameter \"version\"; write NAME@VERSION in the path",
                    ));
                }
                return Err(unknown(&name, &Vec::from_iter(declared())));
            }
            if seen.contains(&name) {
                return Err(ApiError::validation(format!(
                    "the parameter {name} is given more than once"
                )));
            }
            seen.push(name);
        }
        self.parameters.iter().try_for_each(|it| it.check(query))
    }
}

fn unknown(name: &str, known: &[&str]) -> ApiError {
    let name: String = name.chars().take(SHOWN_NAME_CHARS).collect();
    ApiError::validation(match known {
        [] => format!("there is no parameter {name:?}; this endpoint has none"),
        known => format!(
            "there is no parameter {name:?}{}; there are {}",
            did_you_mean(&name, known),
            known.join(", ")
        ),
    })
}

#[cfg(test)]
mod tests {
    use schemars::SchemaGenerator;
    use serde_json::Value;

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
            ("Disable", "discard"),
        ] {
            assert_eq!(check(operation, query), Ok(()));
        }
        for (operation, query, problem) in [
            ("DeleteFunction", "%76ersion=1", "no parameter \"version\""),
            ("SearchLogs", "sinse=1h", "since, "),
            ("Logs", "sinse=1h", r#"did you mean "since""#),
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
    fn every_list_has_the_same_rule_for_its_limit() {
        let limits = ROUTES
            .iter()
            .flat_map(|route| route.parameters)
            .filter(|it| it.query_name() == Some("limit"));
        let mut count = 0;
        for limit in limits {
            assert_eq!(limit.check("limit=0"), Ok(()), "{limit:?}");
            assert_eq!(limit.check("limit=1000000"), Ok(()), "{limit:?}");
            assert!(limit.check("limit=-1").is_err(), "{limit:?}");
            assert_eq!(limit.openapi()["schema"]["minimum"], 1, "{limit:?}");
            count += 1;
        }
        assert!(count >= 7, "{count}");
    }

    /// The objects in a schema that have fields of their own, and accept others too.
    fn open_objects(schema: &Value) -> Vec<&Value> {
        let is_open = schema["properties"].is_object() && schema["additionalProperties"] != false;
        let children: Vec<&Value> = match schema {
            Value::Object(fields) => fields.values().collect(),
            Value::Array(items) => items.iter().collect(),
            _ => Vec::new(),
        };
        let nested = children.into_iter().flat_map(open_objects);
        is_open
            .then_some(schema)
            .into_iter()
            .chain(nested)
            .collect()
    }

    #[test]
    fn no_json_body_of_the_api_accepts_an_unknown_field() {
        let mut count = 0;
        for route in ROUTES.iter().filter(|it| !it.takes_any_input()) {
            let mut schemas = SchemaGenerator::default();
            let content = route.body.map(|describe| describe(&mut schemas));
            if content.is_some_and(|it| it["application/json"].is_object()) {
                let definitions = Value::Object(schemas.take_definitions(false));
                let open = open_objects(&definitions);
                assert!(open.is_empty(), "{}: {open:?}", route.pattern);
                count += 1;
            }
        }
        assert!(count > 50, "{count}");
    }

    proptest::proptest! {
        #[test]
        fn no_route_of_the_api_ignores_a_parameter(before in "[a-z%=&+0-9]{0,12}", value in "\\PC{0,8}") {
            for route in ROUTES.iter().filter(|it| !it.takes_any_input()) {
                assert!(route.check_query(&format!("{before}&undeclared={value}")).is_err());
            }
        }
    }
}
