//! Describes the route table as an OpenAPI 3.1 document.

use std::collections::BTreeSet;
use std::sync::LazyLock;

use bytes::Bytes;
use orama_proto::error::ErrorEnvelope;
use schemars::generate::SchemaSettings;
use serde_json::{Map, Value, json};

use super::{Policy, ROUTES, Route};

const ABOUT: &str = "Every response has an `X-Request-ID` header, and the body of every error is an \
    `ErrorEnvelope`. In paths, `{function}` is a name, or `name@2` for a version on endpoints that \
    accept a version. An endpoint that deletes, discards, revokes or retries returns 400 for a query \
    parameter or a body that it does not take, and 403 if `namespace` is not that of the credential.";

/// Descriptions of the parameters in paths.
const CAPTURES: &[(&str, &str)] = &[
    ("operator", "The name of an operator."),
    ("cid", "A file's content id."),
    ("class", "The name of a Durable Object class."),
    ("domain", "A host name."),
    ("event", "The event's id, as passed to the function."),
    (
        "function",
        "A function's name, or `name@2` on endpoints that accept a version.",
    ),
    ("group", "A Raft group's number, `meta`, or `data-N`."),
    ("id", "The key's public identifier."),
    (
        "invocation",
        "The id that the asynchronous invocation returned.",
    ),
    ("issuer", "The OIDC provider's name in the namespace."),
    ("key", "The register's name."),
    ("month", "A calendar month in UTC, such as `2026-12`."),
    ("namespace", "A namespace's name."),
    ("node", "A node's name or id."),
    ("path", "Any path. It may contain slashes."),
    ("run", "A workflow run's id."),
    ("secret", "A secret's name."),
    ("signal", "The signal's name."),
    ("trigger", "The trigger's id."),
];

/// The document, which is generated only once.
pub(in crate::gateway) fn document() -> Bytes {
    static DOCUMENT: LazyLock<Bytes> = LazyLock::new(|| generate().to_string().into());
    DOCUMENT.clone()
}

pub(super) fn generate() -> Value {
    let settings = SchemaSettings::draft2020_12()
        .with(|settings| settings.definitions_path = "/components/schemas".into());
    let mut schemas = settings.into_generator();
    let mut content = |content: super::Content| content(&mut schemas);
    let failure = json!({"description": "The error envelope.", "content": content(super::contents::json::<ErrorEnvelope>)});
    let mut paths = Map::new();
    let mut names = BTreeSet::new();
    for route in ROUTES.iter() {
        let described = route.responses.iter().map(|(status, response)| {
            let name = if *status < 300 {
                "Success."
            } else {
                "Rejected."
            };
            let response = json!({"description": name, "content": content(*response)});
            (status.to_string(), response)
        });
        let mut responses: Map<String, Value> = described.collect();
        responses.insert(
            "default".into(),
            json!({"$ref": "#/components/responses/Failure"}),
        );
        let mut operation = json!({
            "summary": route.summary,
            "tags": [route.tag()],
            "parameters": parameters(route),
            "security": security(route.policy),
            "responses": responses,
        });
        // Generated clients name their functions by operation id. Routes outside /v1 are aliases, and get none.
        if route.pattern.starts_with("/v1/") {
            operation["operationId"] = operation_id(route, &mut names).into();
        }
        if let Some(body) = route.body {
            operation["requestBody"] = json!({"content": content(body)});
        }
        let path = paths.entry(route.pattern).or_insert_with(|| json!({}));
        path[route.method.as_str().to_ascii_lowercase()] = operation;
    }
    json!({
        "openapi": "3.1.0",
        "info": {
            "title": "Orama",
            "version": env!("CARGO_PKG_VERSION"),
            "description": ABOUT,
            "license": {"name": "Apache-2.0", "identifier": "Apache-2.0"},
        },
        "servers": [{"url": "/"}],
        "paths": paths,
        "components": {
            "schemas": schemas.take_definitions(true),
            "responses": {"Failure": failure},
            "securitySchemes": {
                "key": {
                    "type": "http",
                    "scheme": "bearer",
                    "description": "An API key of the namespace, or a JWT issued for an API key.",
                },
                "keyHeader": {"type": "apiKey", "in": "header", "name": "X-API-Key"},
                "user": {
                    "type": "http",
                    "scheme": "bearer",
                    "description": "The JWT of an end user of the namespace.",
                },
                "admin": {
                    "type": "http",
                    "scheme": "bearer",
                    "description": "The admin token, which is set on the nodes as `ORAMA_ADMIN_TOKEN`, or the token of a named operator.",
                },
            },
        },
    })
}

/// A unique operation id. If several routes share an operation, the first gets its name, and the others append their
/// method or last path segment.
fn operation_id(route: &Route, names: &mut BTreeSet<String>) -> String {
    let name = route.operation.to_owned();
    let capitalised = |word: &str| {
        let (first, rest) = word.split_at(word.len().min(1));
        first.to_uppercase() + &rest.to_lowercase()
    };
    let last_segment = route.pattern.rsplit('/').next().unwrap_or_default();
    let by_path = name.clone() + &capitalised(last_segment.trim_matches(['{', '}']));
    let by_method = name.clone() + &capitalised(route.method.as_str());
    let by_both = by_path.clone() + &capitalised(route.method.as_str());
    let candidates = [name, by_method, by_path, by_both];
    let unused = candidates.iter().find(|name| !names.contains(*name));
    let chosen = unused.unwrap_or(&candidates[0]).clone();
    names.insert(chosen.clone());
    chosen
}

impl Route {
    /// The section of the reference for this route.
    pub(super) fn tag(&self) -> &'static str {
        const TAGS: &[(&str, &str)] = &[
            ("/v1/functions/secrets", "Secrets"),
            ("/v1/functions/{function}/runs", "Workflows"),
            ("/v1/runs", "Workflows"),
            ("/v1/invocations", "Functions"),
            ("/v1/functions", "Functions"),
            ("/v1/invoke", "Functions"),
            ("/v1/host-calls", "Functions"),
            ("/v1/modules", "Functions"),
            ("/v1/deployments", "Functions"),
            ("/v1/rqlite", "Database"),
            ("/v1/durable-objects", "Durable Objects"),
            ("/v1/pubsub", "Messages"),
            ("/v1/admin/cluster", "Cluster"),
            ("/v1/admin", "Administration"),
            ("/v1/usage", "Administration"),
            ("/v1/audit", "Administration"),
            ("/v1/auth", "Credentials"),
            ("/.well-known", "Credentials"),
            ("/{path}", "Functions"),
        ];
        let tag = TAGS.iter().find(|(path, _)| self.pattern.starts_with(path));
        tag.map_or("Node", |(_, tag)| tag)
    }

    /// The names of the parameters in the path.
    fn captures(&self) -> impl Iterator<Item = &'static str> {
        self.pattern
            .split('/')
            .filter_map(|segment| segment.strip_prefix('{')?.strip_suffix('}'))
    }
}

fn parameters(route: &Route) -> Vec<Value> {
    let text = json!({"type": "string"});
    let path_parameters = route.captures().map(|name| {
        let description = CAPTURES.iter().find(|(known, _)| *known == name).map_or("", |(_, description)| description);
        json!({"in": "path", "name": name, "description": description, "required": true, "schema": text})
    });
    let others = route.parameters.iter().map(|it| it.openapi());
    path_parameters.chain(others).collect()
}

fn security(policy: Policy) -> Value {
    match policy {
        Policy::Public => json!([]),
        Policy::AnyCredential | Policy::Optional => json!([{}, {"key": []}, {"keyHeader": []}]),
        Policy::Topic(_) => json!([{"key": []}, {"keyHeader": []}, {"user": []}]),
        Policy::Owner | Policy::Key(_) => json!([{"key": []}, {"keyHeader": []}]),
        Policy::OwnerOrAdmin => json!([{"key": []}, {"keyHeader": []}, {"admin": []}]),
        Policy::User => json!([{"user": []}]),
        Policy::Admin | Policy::Operator(_) => json!([{"admin": []}]),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The compiler cannot check these descriptions.
    #[test]
    fn every_route_documents_its_summary_responses_and_captures() {
        for route in ROUTES.iter() {
            let name = format!("{} {}", route.method, route.pattern);
            assert!(
                route.summary.ends_with('.') && !route.responses.is_empty(),
                "{name}"
            );
            for capture in route.captures() {
                assert!(
                    CAPTURES.iter().any(|(known, _)| *known == capture),
                    "{name}: {capture}"
                );
            }
        }
    }

    #[test]
    fn generated_clients_get_a_function_for_each_operation() {
        let document = generate();
        let paths = document["paths"].as_object().unwrap().values();
        let operations = paths.flat_map(|path| path.as_object().unwrap().values());
        let names: Vec<&str> = operations
            .filter_map(|operation| operation["operationId"].as_str())
            .collect();
        let unique_names: BTreeSet<&str> = names.iter().copied().collect();
        assert_eq!(unique_names.len(), names.len());
        assert!(names.len() > 100 && unique_names.contains("InvokeIn"));
        let pin = &document["components"]["schemas"]["UploadForm"]["properties"]["pin"];
        assert_eq!(pin["type"], json!(["string"]));
        assert_eq!(
            pin.get("default"),
            None,
            "a form field cannot default to null"
        );
    }

    #[test]
    fn every_referenced_schema_is_defined() {
        let document = generate().to_string();
        let schemas = &generate()["components"]["schemas"];
        let names: Vec<&str> = document
            .split("#/components/schemas/")
            .skip(1)
            .filter_map(|rest| rest.split('"').next())
            .collect();
        assert!(names.len() > 50);
        for name in names {
            assert!(schemas[name].is_object(), "{name}");
        }
        assert!(
            !document.contains("[`"),
            "a comment links to Rust's documentation"
        );
    }
}
