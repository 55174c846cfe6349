//! Describes bodies for OpenAPI: schemas by media type.

use orama_proto::api::InvokeText;
use schemars::{JsonSchema, SchemaGenerator};
use serde_json::{Value, json};

/// Describes a body, and registers the schemas of the types that it refers to with the generator.
pub(crate) type Content = fn(&mut SchemaGenerator) -> Value;

/// A JSON body of this type.
pub(crate) fn json<T: JsonSchema>(schemas: &mut SchemaGenerator) -> Value {
    json!({"application/json": {"schema": schemas.subschema_for::<T>()}})
}

/// A form with the fields of this type. An empty field is left out, because forms have no null.
pub(crate) fn form<T: JsonSchema>(schemas: &mut SchemaGenerator) -> Value {
    let schema = schemas.subschema_for::<T>();
    let definition = schemas.definitions_mut().get_mut(&*T::schema_name());
    let fields =
        definition.and_then(|definition| definition.get_mut("properties")?.as_object_mut());
    for field in fields.into_iter().flat_map(|fields| fields.values_mut()) {
        if let Some(Value::Array(kinds)) = field.get_mut("type") {
            kinds.retain(|kind| kind != "null");
            if field.get("default") == Some(&Value::Null)
                && let Some(field) = field.as_object_mut()
            {
                field.remove("default");
            }
        }
    }
    json!({"multipart/form-data": {"schema": schema}})
}

/// The input of a function, which can be anything.
pub(crate) fn input(_: &mut SchemaGenerator) -> Value {
    json!({"application/json": {}, "application/octet-stream": {}})
}

/// The output of a function: JSON unchanged, anything else in an envelope.
pub(crate) fn output(schemas: &mut SchemaGenerator) -> Value {
    let text = schemas.subschema_for::<InvokeText>();
    let alternatives = json!([{"description": "The output, when it is JSON."}, text]);
    json!({"application/json": {"schema": {"anyOf": alternatives}}})
}

/// An SQLite file.
pub(crate) fn database(_: &mut SchemaGenerator) -> Value {
    json!({"application/vnd.sqlite3": {}})
}

/// The frames of a WebSocket, which OpenAPI cannot describe.
pub(crate) fn socket(_: &mut SchemaGenerator) -> Value {
    json!({})
}

/// A file as it was stored.
pub(crate) fn content(_: &mut SchemaGenerator) -> Value {
    json!({"application/octet-stream": {}})
}

/// A WebAssembly module.
pub(crate) fn module(_: &mut SchemaGenerator) -> Value {
    json!({"application/wasm": {}})
}

/// An archive of static assets, or of a Durable Object.
pub(crate) fn archive(_: &mut SchemaGenerator) -> Value {
    json!({"application/x-tar": {}})
}
