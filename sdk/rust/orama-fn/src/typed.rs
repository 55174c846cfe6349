//! Variants of the SDK's functions for serde types. They require the `serde` feature:
//!
//! ```toml
//! [dependencies]
//! my-function-fn = { path = "fn", features = ["serde"] }
//! serde = { version = "1", features = ["derive"] }
//! ```
//!
//! A string is passed as is, other types as JSON.

use std::fmt::Display;
use std::time::Duration;

use serde::de::value::{MapDeserializer, SeqDeserializer, StrDeserializer};
use serde::de::{DeserializeOwned, Deserializer, Error as _, IntoDeserializer, Visitor};
use serde::{forward_to_deserialize_any, Deserialize, Serialize};

use crate::db::{self, Arg, Row};
use crate::objects::FromJson;
use crate::{base64, Error, Json, Result};

type Problem = serde_json::Error;
type Decoded<T> = std::result::Result<T, Problem>;

fn encoded<T: Serialize + ?Sized>(call: &str, value: &T) -> Result<Vec<u8>> {
    let json = serde_json::to_vec(value).map_err(|problem| Error {
        code: "INVALID_ARGUMENT".into(),
        ..Error::new(call, problem.to_string())
    })?;
    Ok(match serde_json::from_slice::<String>(&json) {
        Ok(text) => text.into_bytes(),
        Err(_) => json,
    })
}

fn decoded<T: DeserializeOwned>(data: &[u8]) -> Decoded<T> {
    serde_json::from_slice(data).or_else(|problem| {
        let Ok(text) = std::str::from_utf8(data) else {
            return Err(problem);
        };
        // Retry as a plain string: the data is not JSON, or is a number where a string is expected.
        let text: StrDeserializer<'_, Problem> = text.into_deserializer();
        T::deserialize(text).map_err(|_| problem)
    })
}

/// Like [`crate::handle`], for any input and output type. Empty input gives the handler `None`, or a type whose
/// fields all have defaults.
///
/// ```no_run
/// #[derive(serde::Deserialize)]
/// struct Order { id: i64 }
///
/// fn main() {
///     orama_fn::typed::handle(|order: Order| Ok::<_, orama_fn::Error>(order.id + 1))
/// }
/// ```
pub fn handle<In, Out, E>(handler: impl FnOnce(In) -> std::result::Result<Out, E>)
where
    In: DeserializeOwned,
    Out: Serialize,
    E: Display,
{
    crate::run(|input| with_types(&input, handler));
}

/// Like [`crate::serve`], with the input and output of [`handle`].
pub fn serve<In, Out, E>(mut handler: impl FnMut(In) -> std::result::Result<Out, E>)
where
    In: DeserializeOwned,
    Out: Serialize,
    E: Display,
{
    crate::serve(|input| with_types(&input, &mut handler));
}

fn with_types<In: DeserializeOwned, Out: Serialize, E: Display>(
    input: &[u8],
    handler: impl FnOnce(In) -> std::result::Result<Out, E>,
) -> std::result::Result<Vec<u8>, String> {
    let read = if input.is_empty() {
        serde_json::from_str("null").or_else(|_| serde_json::from_str("{}"))
    } else {
        decoded(input)
    };
    let input = read.map_err(|e| {
        crate::fail(
            400,
            format!("the input does not match the expected JSON: {e}"),
        )
    })?;
    crate::log_stdout_on_panic();
    let result = handler(input)
        .map_err(crate::error::describe)
        .and_then(|output| encoded("output", &output).map_err(String::from));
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

impl Row {
    /// Deserializes the row as [`query`] does.
    pub fn to<T: DeserializeOwned>(&self) -> Result<T> {
        T::deserialize(Columns(self.json().fields())).map_err(|problem| {
            let target_type = std::any::type_name::<T>();
            Error::new(
                "query",
                format!("a row does not fit into {target_type}: {problem}"),
            )
        })
    }
}

/// [`crate::cache_get`] for a value of any type.
pub fn cache_get<T: DeserializeOwned>(key: &str) -> Result<Option<T>> {
    let found = crate::cache_get(key)
        .map(|value| decoded(&value))
        .transpose();
    found.map_err(|problem| Error::new("cache get", problem.to_string()))
}

/// [`crate::cache_set`] for a value of any type.
pub fn cache_set<T: Serialize + ?Sized>(key: &str, value: &T, ttl: Option<Duration>) -> Result<()> {
    crate::cache_set(key, encoded("cache set", value)?, ttl)
}

/// [`crate::publish`] for a message of any type.
pub fn publish<T: Serialize + ?Sized>(topic: &str, message: &T) -> Result<()> {
    crate::publish(topic, encoded("publish", message)?)
}

/// [`crate::invoke`] for an input and an output of any type.
pub fn invoke<T: DeserializeOwned>(name: &str, input: &(impl Serialize + ?Sized)) -> Result<T> {
    let output = crate::invoke(name, encoded("invoke", input)?)?;
    let output = decoded(&output);
    output.map_err(|problem| Error::new("invoke", format!("the output of {name}: {problem}")))
}

/// [`crate::invoke_async`] for an input of any type.
pub fn invoke_async<T: Serialize + ?Sized>(name: &str, input: &T) -> Result<()> {
    crate::invoke_async(name, encoded("invoke", input)?)
}

/// [`crate::send`] for a frame of any type.
pub fn send<T: Serialize + ?Sized>(client: &str, frame: &T) -> Result<()> {
    crate::send(client, encoded("send", frame)?)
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

/// Converts a serde type to [`Json`].
pub fn to_json<T: Serialize + ?Sized>(value: &T) -> Result<Json> {
    let text = serde_json::to_vec(value).map_err(|problem| problem.to_string());
    let json = text.and_then(|text| Json::parse(&text));
    json.map_err(|problem| Error::new("to json", problem))
}

/// Deserializes a base64 string.
pub(crate) fn bytes<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> std::result::Result<Vec<u8>, D::Error> {
    let text = String::deserialize(deserializer)?;
    base64::decode(&text).ok_or_else(|| D::Error::custom("no base64"))
}

/// The columns of a row.
struct Columns<'a>(&'a [(String, Json)]);

impl<'a> Columns<'a> {
    fn only(&self) -> Decoded<Column<'a>> {
        match self.0 {
            [(_, value)] => Ok(Column(value)),
            several => Err(Problem::custom(format!("it has {} columns", several.len()))),
        }
    }
}

macro_rules! only_column {
    ($($method:ident)*) => {
        $(fn $method<V: Visitor<'de>>(self, visitor: V) -> Decoded<V::Value> {
            self.only()?.$method(visitor)
        })*
    };
}

impl<'de> Deserializer<'de> for Columns<'de> {
    type Error = Problem;

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Decoded<V::Value> {
        let fields = self
            .0
            .iter()
            .map(|(name, value)| (name.as_str(), Column(value)));
        visitor.visit_map(MapDeserializer::new(fields))
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        _: &'static [&'static str],
        visitor: V,
    ) -> Decoded<V::Value> {
        self.deserialize_map(visitor)
    }

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Decoded<V::Value> {
        self.deserialize_map(visitor)
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> Decoded<V::Value> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        name: &'static str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Decoded<V::Value> {
        self.only()?.deserialize_enum(name, variants, visitor)
    }

    /// All columns in their order.
    fn deserialize_tuple<V: Visitor<'de>>(self, _: usize, visitor: V) -> Decoded<V::Value> {
        visitor.visit_seq(SeqDeserializer::new(
            self.0.iter().map(|(_, value)| Column(value)),
        ))
    }

    fn deserialize_tuple_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        length: usize,
        visitor: V,
    ) -> Decoded<V::Value> {
        self.deserialize_tuple(length, visitor)
    }

    only_column! {
        deserialize_bool deserialize_i8 deserialize_i16 deserialize_i32 deserialize_i64 deserialize_i128
        deserialize_u8 deserialize_u16 deserialize_u32 deserialize_u64 deserialize_u128 deserialize_f32
        deserialize_f64 deserialize_char deserialize_str deserialize_string deserialize_bytes
        deserialize_byte_buf deserialize_option deserialize_unit deserialize_seq deserialize_identifier
    }

    forward_to_deserialize_any! { unit_struct ignored_any }
}

/// A value of the database, which has fewer types than Rust.
#[derive(Clone, Copy)]
struct Column<'a>(&'a Json);

impl<'a> Column<'a> {
    /// A text, which may be JSON.
    fn text(self) -> Decoded<&'a str> {
        let text = self.0.as_str();
        text.ok_or_else(|| Problem::custom(format!("{} is not text", self.0)))
    }

    fn blob(self) -> Decoded<Vec<u8>> {
        let bytes = base64::decode(self.text()?);
        bytes.ok_or_else(|| Problem::custom("the text is neither a BLOB nor JSON"))
    }
}

impl<'de> IntoDeserializer<'de, Problem> for Column<'de> {
    type Deserializer = Self;
    fn into_deserializer(self) -> Self {
        self
    }
}

impl<'de> Deserializer<'de> for Column<'de> {
    type Error = Problem;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Decoded<V::Value> {
        match self.0 {
            Json::Null => visitor.visit_unit(),
            Json::Bool(value) => visitor.visit_bool(*value),
            Json::Integer(number) => visitor.visit_i64(*number),
            Json::Real(number) => visitor.visit_f64(*number),
            Json::Text(text) => visitor.visit_str(text),
            other => Err(Problem::custom(format!(
                "{other} is not a valid column value"
            ))),
        }
    }

    fn deserialize_bool<V: Visitor<'de>>(self, visitor: V) -> Decoded<V::Value> {
        match self.0 {
            Json::Integer(number @ 0..=1) => visitor.visit_bool(*number == 1),
            _ => self.deserialize_any(visitor),
        }
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Decoded<V::Value> {
        match self.0 {
            Json::Null => visitor.visit_none(),
            _ => visitor.visit_some(self),
        }
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> Decoded<V::Value> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_bytes<V: Visitor<'de>>(self, visitor: V) -> Decoded<V::Value> {
        visitor.visit_byte_buf(self.blob()?)
    }

    fn deserialize_byte_buf<V: Visitor<'de>>(self, visitor: V) -> Decoded<V::Value> {
        self.deserialize_bytes(visitor)
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Decoded<V::Value> {
        let text = self.text()?;
        if text.trim_start().starts_with('[') {
            serde_json::Deserializer::from_str(text).deserialize_seq(visitor)
        } else {
            visitor.visit_seq(SeqDeserializer::new(self.blob()?.into_iter()))
        }
    }

    fn deserialize_tuple<V: Visitor<'de>>(self, _: usize, visitor: V) -> Decoded<V::Value> {
        self.deserialize_seq(visitor)
    }

    fn deserialize_tuple_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        _: usize,
        visitor: V,
    ) -> Decoded<V::Value> {
        self.deserialize_seq(visitor)
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Decoded<V::Value> {
        serde_json::Deserializer::from_str(self.text()?).deserialize_map(visitor)
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        _: &'static [&'static str],
        visitor: V,
    ) -> Decoded<V::Value> {
        self.deserialize_map(visitor)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        name: &'static str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Decoded<V::Value> {
        let text: StrDeserializer<'_, Problem> = self.text()?.into_deserializer();
        text.deserialize_enum(name, variants, visitor)
    }

    forward_to_deserialize_any! {
        i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char str string unit unit_struct identifier ignored_any
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeMap;

    #[derive(Debug, PartialEq, Deserialize)]
    #[serde(rename_all = "lowercase")]
    enum Rank {
        Guest,
        Member,
    }

    #[derive(Debug, PartialEq, Deserialize)]
    struct User {
        id: i64,
        active: bool,
        rank: Rank,
        nick: Option<String>,
        tags: Vec<String>,
        photo: Vec<u8>,
        home: BTreeMap<String, i64>,
        height: f64,
    }

    #[test]
    fn columns_become_the_types_of_fields() {
        let row = r#"{"id":7,"active":1,"rank":"member","nick":null,"tags":"[\"a\"]","photo":"AP8=","home":"{\"x\":1}","height":2,"more":"x"}"#;
        let row = Row::new(Json::parse(row.as_bytes()).unwrap());
        let user: User = row.to().unwrap();
        let expected = User {
            id: 7,
            active: true,
            rank: Rank::Member,
            nick: None,
            tags: vec!["a".into()],
            photo: vec![0, 255],
            home: BTreeMap::from([("x".into(), 1)]),
            height: 2.0,
        };
        assert_eq!(user, expected);
        let parse_row = |json: &str| Row::new(Json::parse(json.as_bytes()).unwrap());
        assert_eq!(parse_row(r#"{"count(*)":3}"#).to(), Ok(3u8));
        assert_eq!(parse_row(r#"{"max(n)":null}"#).to(), Ok(None::<i64>));
        assert_eq!(
            parse_row(r#"{"a":"x","b":0}"#).to(),
            Ok(("x".to_owned(), false))
        );
        let mismatch = parse_row(r#"{"a":1,"b":2}"#).to::<i64>().unwrap_err();
        assert!(mismatch.message.contains("2 columns"), "{mismatch}");
    }

    #[test]
    fn serde_types_convert_to_json_and_back() {
        let seats = BTreeMap::from([("ada".to_owned(), (3, Some(0.5)))]);
        assert_eq!(Typed::from_json(to_json(&seats).unwrap()), Ok(Typed(seats)));
        assert!(Typed::<Rank>::from_json("king".into()).is_err());
    }

    #[test]
    fn strings_are_passed_raw_and_other_types_as_json() {
        assert_eq!(encoded("a", "x \"y\"").unwrap(), b"x \"y\"");
        assert_eq!(encoded("a", &[1, 2]).unwrap(), b"[1,2]");
        assert_eq!(decoded::<String>(b"x \"y\"").unwrap(), "x \"y\"");
        assert_eq!(decoded::<String>(b"42").unwrap(), "42");
        assert_eq!(decoded::<Vec<i64>>(b"[1,2]").unwrap(), [1, 2]);
        assert!(decoded::<i64>(b"x").is_err());
    }
}
