//! Variants of the SDK's functions for serde types. They require the `serde` feature:
//!
//! ```toml
//! [dependencies]
//! my-function-fn = { path = "fn", features = ["serde"] }
//! serde = { version = "1", features = ["derive"] }
//! ```
//!
//! The functions that end with `_json` always use JSON, so every language reads the same value. The others pass a
//! string as is, and other types as JSON. NaN and infinities are errors.

mod encoding;
mod rows;
#[cfg(test)]
mod tests;

use std::fmt::Display;
use std::time::Duration;

use serde::de::DeserializeOwned;
use serde::Serialize;

use self::encoding::Format;
use crate::db::{self, Arg, Row};
use crate::messages::IS_DECODING_INPUT;
use crate::objects::FromJson;
use crate::{Error, Json, Result};

/// Like [`crate::handle`], for any input and output type. Empty input gives the handler `None`, or a type whose
/// fields all have defaults.
///
/// ```no_run
/// #[derive(serde::Deserialize)]
/// struct Order { id: i64 }
///
/// fn main() {
///     orama_fn::typed::handle_json(|order: Order| Ok::<_, orama_fn::Error>(order.id + 1))
/// }
/// ```
pub fn handle_json<In, Out, E>(handler: impl FnOnce(In) -> std::result::Result<Out, E>)
where
    In: DeserializeOwned,
    Out: Serialize,
    E: Display,
{
    crate::run(|input| with_types(Format::Json, &input, handler));
}

/// Like [`crate::serve`], with the input and output of [`handle_json`].
pub fn serve_json<In, Out, E>(mut handler: impl FnMut(In) -> std::result::Result<Out, E>)
where
    In: DeserializeOwned,
    Out: Serialize,
    E: Display,
{
    crate::serve(|input| with_types(Format::Json, &input, &mut handler));
}

/// Like [`handle_json`], but a string input may be plain text, and a string output is. A caller that expects JSON
/// therefore reads the string `10042` as a number.
pub fn handle<In, Out, E>(handler: impl FnOnce(In) -> std::result::Result<Out, E>)
where
    In: DeserializeOwned,
    Out: Serialize,
    E: Display,
{
    crate::run(|input| with_types(Format::JsonOrText, &input, handler));
}

/// Like [`crate::serve`], with the input and output of [`handle`].
pub fn serve<In, Out, E>(mut handler: impl FnMut(In) -> std::result::Result<Out, E>)
where
    In: DeserializeOwned,
    Out: Serialize,
    E: Display,
{
    crate::serve(|input| with_types(Format::JsonOrText, &input, &mut handler));
}

fn with_types<In: DeserializeOwned, Out: Serialize, E: Display>(
    format: Format,
    input: &[u8],
    handler: impl FnOnce(In) -> std::result::Result<Out, E>,
) -> std::result::Result<Vec<u8>, String> {
    IS_DECODING_INPUT.set(true);
    let read = if input.is_empty() {
        serde_json::from_str("null").or_else(|_| serde_json::from_str("{}"))
    } else {
        format.decode(input)
    };
    IS_DECODING_INPUT.set(false);
    let input = read.map_err(|e| {
        crate::fail(
            400,
            format!("the input does not match the expected JSON: {e}"),
        )
    })?;
    crate::log_stdout_on_panic();
    let result = handler(input)
        .map_err(crate::error::describe)
        .and_then(|output| format.encode("output", &output).map_err(String::from));
    // A handler that returns nothing may have printed its response.
    if !result.as_ref().is_ok_and(Vec::is_empty) {
        crate::log_stdout();
    }
    result
}

/// Like [`db::query`], but deserializes each row into a struct with the columns' names, or into the type of the
/// only column. 0 and 1 convert to `bool`, a BLOB to `Vec<u8>`, and JSON text to a struct, list or map.
///
/// ```no_run
/// # use orama_fn::{args, typed};
/// #[derive(serde::Deserialize)]
/// struct User { id: i64, name: String, active: bool }
///
/// let users: Vec<User> = typed::query("SELECT * FROM users WHERE age > ?", args![18])?;
/// let count: Vec<i64> = typed::query("SELECT count(*) FROM users", args![])?;
/// # Ok::<(), orama_fn::Error>(())
/// ```
pub fn query<T: DeserializeOwned>(sql: &str, args: &[Arg]) -> Result<Vec<T>> {
    db::query(sql, args)?.iter().map(Row::to).collect()
}

/// [`crate::try_cache_get`] for a value of any type. An empty string reads as a missing key.
pub fn cache_get<T: DeserializeOwned>(key: &str) -> Result<Option<T>> {
    let found = crate::try_cache_get(key)?
        .map(|value| Format::Text.decode(&value))
        .transpose();
    found.map_err(|problem| Error::new("cache get", problem.to_string()))
}

/// [`crate::cache_set`] for a value of any type.
pub fn cache_set<T: Serialize + ?Sized>(key: &str, value: &T, ttl: Option<Duration>) -> Result<()> {
    crate::cache_set(key, Format::Text.encode("cache set", value)?, ttl)
}

/// [`crate::publish`] for a message of any type.
pub fn publish<T: Serialize + ?Sized>(topic: &str, message: &T) -> Result<()> {
    crate::publish(topic, Format::Text.encode("publish", message)?)
}

/// [`crate::invoke`] for an input and an output of any type, both as JSON. An empty output reads as `null`.
pub fn invoke_json<T: DeserializeOwned>(
    name: &str,
    input: &(impl Serialize + ?Sized),
) -> Result<T> {
    let output = crate::invoke(name, Format::Json.encode("invoke", input)?)?;
    Format::Json
        .decode(&output)
        .map_err(|problem| Error::new("invoke", format!("the output of {name}: {problem}")))
}

/// [`crate::invoke_async`] for an input of any type, as JSON.
pub fn invoke_async_json<T: Serialize + ?Sized>(name: &str, input: &T) -> Result<()> {
    crate::invoke_async(name, Format::Json.encode("invoke", input)?)
}

/// [`crate::send`] for a frame of any type.
pub fn send<T: Serialize + ?Sized>(client: &str, frame: &T) -> Result<()> {
    crate::send(client, Format::Text.encode("send", frame)?)
}

/// A serde type as an argument, a result or a stored value of a Durable Object: `fn book(&mut self, Typed(order):
/// Typed<Order>)`. [`to_json`] converts the other way.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Typed<T>(pub T);

impl<T: DeserializeOwned> FromJson for Typed<T> {
    fn from_json(value: Json) -> std::result::Result<Self, String> {
        let value = serde_json::from_str(&value.to_string());
        value.map(Self).map_err(|problem| problem.to_string())
    }
}

/// Converts a serde type to [`Json`]. It fails like [`Json::encode`].
pub fn to_json<T: Serialize + ?Sized>(value: &T) -> Result<Json> {
    let text = Format::Json.encode("to json", value)?;
    let json = Json::parse(&text).map_err(|problem| Error::invalid("to json", problem))?;
    json.check_exact("to json").map(|()| json)
}
