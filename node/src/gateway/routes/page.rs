//! Writes the route table as Markdown, to `docs/reference/http-api.md`. The test below does that.

use std::fmt::Write;
use std::path::Path;

use orama_proto::Scope;
use orama_proto::credentials::OperatorScope;
use serde_json::Value;

use super::{Policy, ROUTES, Route, openapi};

const HEAD: &str = "\
# HTTP API

<!-- Generated from the route table by `cargo test -p orama-node the_page_is`: do not edit. -->

Every node serves all of these endpoints. `GET /v1/openapi.json` returns the same reference as an OpenAPI 3.1
document, which you can import into an HTTP client or use to generate a client.

To authenticate, send a credential in `Authorization: Bearer …` or `X-API-Key: …`. An invalid credential returns 401
on every endpoint that reads credentials, even where the credential is optional. Each endpoint lists who has access:

| Caller | Credential |
|---|---|
| key | An API key of the namespace, or a JWT issued for an API key |
| user | The JWT of an end user, which can also invoke functions |
| operator | The admin token, or a [named operator](../operations/operators.md) with the scope `admin` or a scope that is listed |

The [scope](../guides/authentication.md#api-keys) `admin` of an API key includes all other scopes but `keys`.

Request and response bodies are JSON unless stated otherwise. Every response has an `X-Request-ID` header. Errors
return an [ErrorEnvelope](#errorenvelope), and [errors.md](errors.md) explains the error codes.
An unknown field and an unknown or repeated query parameter return 400, and a `namespace` other than the credential's 403.
Only invocations, function sockets, file URLs, the health checks and JWKS take any query. A read of functions, secrets,
keys or settings sees all acknowledged changes. With `?level=none`, it does not wait for the leader and may be stale.
";

fn access_text(policy: Policy) -> String {
    match policy {
        Policy::Public => "anyone".into(),
        Policy::AnyCredential => "anyone; a key or token is validated if present".into(),
        Policy::Optional => "depends on the function's settings; a key needs `invoke`".into(),
        Policy::Owner => "key with `admin`".into(),
        Policy::Key(scopes) if scopes == Scope::ALL => "any key".into(),
        Policy::Key(scopes) => {
            let names: Vec<_> = scopes.iter().map(|scope| format!("`{scope}`")).collect();
            format!("key with {}", names.join(" or "))
        }
        Policy::Topic(scope) => format!("key with `{scope}`; user, if the topic allows end users"),
        Policy::OwnerOrAdmin => "key with `admin`; operator".into(),
        Policy::User => "user".into(),
        Policy::Admin => "operator".into(),
        Policy::Operator(scopes) => {
            format!(
                "operator, also with `{}`",
                OperatorScope::join(scopes, "` or `")
            )
        }
    }
}

/// A schema as text, where a type's name links to its table.
fn type_text(schema: &Value) -> String {
    if let Some(name) = schema["$ref"].as_str() {
        let name = name.rsplit('/').next().unwrap_or_default();
        return format!("[{name}](#{})", name.to_lowercase());
    }
    if let Some(variants) = schema["anyOf"].as_array().or(schema["oneOf"].as_array()) {
        let type_texts: Vec<String> = variants
            .iter()
            .filter(|variant| variant["type"] != "null")
            .map(type_text)
            .collect();
        return type_texts.join(" or ");
    }
    let names: Vec<&str> = match &schema["type"] {
        Value::Array(names) => names.iter().filter_map(Value::as_str).collect(),
        name => name.as_str().into_iter().collect(),
    };
    match names.into_iter().find(|name| *name != "null") {
        Some("array") => format!("array of {}", type_text(&schema["items"])),
        Some("object") if schema["additionalProperties"].is_object() => {
            format!("object of {}", type_text(&schema["additionalProperties"]))
        }
        Some(name) => name.to_owned(),
        None => "any JSON".to_owned(),
    }
}

/// The body of a request or a response.
fn body(content: &Value) -> String {
    let Some((media, content)) = content.as_object().and_then(|all| all.iter().next()) else {
        return "no body".to_owned();
    };
    match media.as_str() {
        "application/json" => type_text(&content["schema"]),
        "multipart/form-data" => format!("a form, {}", type_text(&content["schema"])),
        media => format!("`{media}`"),
    }
}

fn sentence(value: &Value) -> String {
    value.as_str().unwrap_or_default().replace('\n', " ")
}

fn write_route(page: &mut String, route: &Route, operation: &Value) {
    let method = &route.method;
    let _ = write!(
        page,
        "\n### {method} {}\n\n{}\n\n",
        route.pattern, route.summary
    );
    let _ = writeln!(page, "- Access: {}", access_text(route.policy));
    if let Some(audit) = route.audit.description() {
        let _ = writeln!(page, "- Audit log: {audit}");
    }
    for parameter in operation["parameters"].as_array().into_iter().flatten() {
        if parameter["in"] != "path" {
            let location = &parameter["in"];
            let location = location.as_str().unwrap_or_default();
            let name = sentence(&parameter["name"]);
            let required = if parameter["required"] == true {
                ", required"
            } else {
                ""
            };
            let _ = writeln!(
                page,
                "- `{name}` ({location}{required}): {}",
                sentence(&parameter["description"])
            );
        }
    }
    if let Some(content) = operation.get("requestBody") {
        let _ = writeln!(page, "- Request body: {}", body(&content["content"]));
    }
    for (status, response) in operation["responses"].as_object().into_iter().flatten() {
        if status != "default" {
            let _ = writeln!(page, "- {status}: {}", body(&response["content"]));
        }
    }
}

fn write_type(page: &mut String, name: &str, schema: &Value) {
    let _ = write!(
        page,
        "\n### {name}\n\n{}\n",
        sentence(&schema["description"])
    );
    let required = schema["required"].as_array();
    let fields = schema["properties"].as_object();
    if fields.is_some() {
        page.push_str("\n| Field | Type | Description |\n|---|---|---|\n");
    }
    for (field, schema) in fields.into_iter().flatten() {
        let is_required = required.is_some_and(|all| all.iter().any(|one| one == field.as_str()));
        let optional = if is_required { "" } else { ", optional" };
        let description = sentence(&schema["description"]).replace('|', "\\|");
        let _ = writeln!(
            page,
            "| `{field}` | {}{optional} | {description} |",
            type_text(schema)
        );
    }
    // An enum whose variants are described is a choice of constants.
    for one in schema["oneOf"].as_array().into_iter().flatten() {
        let _ = write!(
            page,
            "\n- {}: {}",
            one["const"],
            sentence(&one["description"])
        );
    }
    if schema["oneOf"].is_array() {
        page.push('\n');
    }
}

fn page() -> String {
    let document = openapi::generate();
    let mut page = HEAD.to_owned();
    let mut tags: Vec<&str> = Vec::new();
    for route in ROUTES.iter() {
        if !tags.contains(&route.tag()) {
            tags.push(route.tag());
        }
    }
    for tag in tags {
        let _ = write!(page, "\n## {tag}\n");
        for route in ROUTES.iter().filter(|route| route.tag() == tag) {
            let method = route.method.as_str().to_lowercase();
            write_route(&mut page, route, &document["paths"][route.pattern][method]);
        }
    }
    page.push_str("\n## Schemas\n");
    let schemas = document["components"]["schemas"].as_object();
    for (name, schema) in schemas.into_iter().flatten() {
        write_type(&mut page, name, schema);
    }
    page
}

#[test]
fn the_page_is_current_with_the_route_table() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/reference/http-api.md");
    let page = page();
    let on_disk = std::fs::read_to_string(&path).unwrap_or_default();
    if on_disk != page {
        std::fs::write(&path, page).unwrap();
        panic!(
            "docs/reference/http-api.md was out of date. It has been regenerated: review and commit it."
        );
    }
}
