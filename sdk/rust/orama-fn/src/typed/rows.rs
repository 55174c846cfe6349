//! Deserializes the rows of a query.

use serde::de::value::{MapDeserializer, SeqDeserializer, StrDeserializer};
use serde::de::{DeserializeOwned, Deserializer, Error as _, IntoDeserializer, Visitor};
use serde::forward_to_deserialize_any;

use super::encoding::{Decoded, Problem};
use crate::db::{self, Row};
use crate::{Error, Json, Result};

impl Row {
    /// Deserializes the row as [`query`](super::query) does.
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
        db::bytes(self.0).ok_or_else(|| Problem::custom(format!("{} is not a BLOB", self.0)))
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
            Json::Real(number) => match db::integer(self.0) {
                Some(whole) => visitor.visit_i64(whole),
                None => visitor.visit_f64(*number),
            },
            Json::Text(text) => visitor.visit_str(text),
            _ => self.deserialize_seq(visitor),
        }
    }

    fn deserialize_str<V: Visitor<'de>>(self, visitor: V) -> Decoded<V::Value> {
        match self.0 {
            Json::Object(_) => self.deserialize_bytes(visitor),
            _ => self.deserialize_any(visitor),
        }
    }

    fn deserialize_string<V: Visitor<'de>>(self, visitor: V) -> Decoded<V::Value> {
        self.deserialize_str(visitor)
    }

    fn deserialize_ignored_any<V: Visitor<'de>>(self, visitor: V) -> Decoded<V::Value> {
        visitor.visit_unit()
    }

    fn deserialize_bool<V: Visitor<'de>>(self, visitor: V) -> Decoded<V::Value> {
        match db::integer(self.0) {
            Some(number @ 0..=1) => visitor.visit_bool(number == 1),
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
        match self.0 {
            Json::Text(text) => serde_json::Deserializer::from_str(text).deserialize_seq(visitor),
            _ => visitor.visit_seq(SeqDeserializer::new(self.blob()?.into_iter())),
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
        i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char unit unit_struct identifier
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde::Deserialize;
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
        let row = r#"{"id":7,"active":1,"rank":"member","nick":null,"tags":"[\"a\"]","photo":{"blob":"AP8="},"home":"{\"x\":1}","height":2,"more":"x"}"#;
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
        assert!(parse_row(r#"{"a":"deadbeef"}"#).to::<Vec<u8>>().is_err());
        let text = parse_row(r#"{"a":{"blob":"YWRh"}}"#).to();
        assert_eq!(text, Ok("ada".to_owned()));
        assert_eq!(parse_row(r#"{"max(n)":null}"#).to(), Ok(None::<i64>));
        assert_eq!(
            parse_row(r#"{"a":"x","b":0}"#).to(),
            Ok(("x".to_owned(), false))
        );
        let mismatch = parse_row(r#"{"a":1,"b":2}"#).to::<i64>().unwrap_err();
        assert!(mismatch.message.contains("2 columns"), "{mismatch}");
    }
}
