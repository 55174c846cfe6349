//! The encoder and decoder of all serde values.

use std::fmt::Display;

use serde::de::{DeserializeOwned, Deserializer, IntoDeserializer, Visitor};
use serde::ser::{self, Error as _, Serialize, Serializer};

use crate::json::not_finite;
use crate::Error;

pub(super) type Problem = serde_json::Error;
pub(super) type Decoded<T> = Result<T, Problem>;

/// How a string is passed. All other values are JSON.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Format {
    /// As JSON.
    Json,
    /// As is, so quotes around it are a part of it.
    Text,
    /// Written as is, and read as JSON if it is valid JSON.
    JsonOrText,
}

impl Format {
    pub(super) fn encode<T: Serialize + ?Sized>(
        self,
        call: &str,
        value: &T,
    ) -> crate::Result<Vec<u8>> {
        let json = serde_json::to_vec(&Finite(value));
        let json = json.map_err(|problem| Error::invalid(call, problem.to_string()))?;
        if self == Self::Json || !json.starts_with(b"\"") {
            return Ok(json);
        }
        Ok(serde_json::from_slice(&json).map_or(json, String::into_bytes))
    }

    pub(super) fn decode<T: DeserializeOwned>(self, data: &[u8]) -> Decoded<T> {
        let as_json = || serde_json::from_slice(data);
        let as_text = || T::deserialize(Text(std::str::from_utf8(data).ok()?)).ok();
        let is_quoted = || data.iter().find(|byte| !byte.is_ascii_whitespace()) == Some(&b'"');
        match self {
            Self::Json if data.is_empty() => serde_json::from_str("null"),
            Self::Json => as_json(),
            Self::Text if is_quoted() => as_text().map_or_else(as_json, Ok),
            // The data may not be JSON, or be a number where a string is expected.
            Self::Text | Self::JsonOrText => as_json().or_else(|problem| as_text().ok_or(problem)),
        }
    }
}

/// Unlike serde's `StrDeserializer`, it also fills an `Option` or a newtype.
struct Text<'a>(&'a str);

impl<'de> Deserializer<'de> for Text<'_> {
    type Error = Problem;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Decoded<V::Value> {
        visitor.visit_str(self.0)
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Decoded<V::Value> {
        // An empty output is no value.
        if self.0.is_empty() {
            return visitor.visit_none();
        }
        visitor.visit_some(self)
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
        _: &'static str,
        _: &'static [&'static str],
        visitor: V,
    ) -> Decoded<V::Value> {
        visitor.visit_enum(self.0.into_deserializer())
    }

    serde::forward_to_deserialize_any! {
        bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char str string bytes byte_buf unit unit_struct seq tuple
        tuple_struct map struct identifier ignored_any
    }
}

/// Wraps a value or a serializer, and rejects NaN and infinities at any depth. serde_json would write `null`.
struct Finite<T>(T);

impl<T: Serialize + ?Sized> Serialize for Finite<&T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.0.serialize(Finite(serializer))
    }
}

/// Methods for values that contain no float.
macro_rules! plain {
    ($($method:ident($($argument:ident: $type:ty),*))*) => {
        $(fn $method(self, $($argument: $type),*) -> Result<S::Ok, S::Error> {
            self.0.$method($($argument),*)
        })*
    };
}

/// Methods for floats.
macro_rules! floats {
    ($($method:ident($type:ty))*) => {
        $(fn $method(self, value: $type) -> Result<S::Ok, S::Error> {
            if !value.is_finite() {
                return Err(S::Error::custom(not_finite(value.into())));
            }
            self.0.$method(value)
        })*
    };
}

/// Methods for values that contain one other value.
macro_rules! wrappers {
    ($($method:ident($($argument:ident: $type:ty),*))*) => {
        $(fn $method<T: Serialize + ?Sized>(self, $($argument: $type,)* value: &T) -> Result<S::Ok, S::Error> {
            self.0.$method($($argument,)* &Finite(value))
        })*
    };
}

/// Methods that start a collection.
macro_rules! collections {
    ($($method:ident($($argument:ident: $type:ty),*) -> $collection:ident)*) => {$(
        type $collection = Finite<S::$collection>;

        fn $method(self, $($argument: $type),*) -> Result<Self::$collection, S::Error> {
            self.0.$method($($argument),*).map(Finite)
        }
    )*};
}

type Name = &'static str;

impl<S: Serializer> Serializer for Finite<S> {
    type Ok = S::Ok;
    type Error = S::Error;

    plain! {
        serialize_bool(value: bool)
        serialize_i8(value: i8)
        serialize_i16(value: i16)
        serialize_i32(value: i32)
        serialize_i64(value: i64)
        serialize_i128(value: i128)
        serialize_u8(value: u8)
        serialize_u16(value: u16)
        serialize_u32(value: u32)
        serialize_u64(value: u64)
        serialize_u128(value: u128)
        serialize_char(value: char)
        serialize_str(value: &str)
        serialize_bytes(value: &[u8])
        serialize_none()
        serialize_unit()
        serialize_unit_struct(name: Name)
        serialize_unit_variant(name: Name, index: u32, variant: Name)
    }

    floats! {
        serialize_f32(f32)
        serialize_f64(f64)
    }

    wrappers! {
        serialize_some()
        serialize_newtype_struct(name: Name)
        serialize_newtype_variant(name: Name, index: u32, variant: Name)
    }

    collections! {
        serialize_seq(length: Option<usize>) -> SerializeSeq
        serialize_tuple(length: usize) -> SerializeTuple
        serialize_tuple_struct(name: Name, length: usize) -> SerializeTupleStruct
        serialize_tuple_variant(name: Name, index: u32, variant: Name, length: usize) -> SerializeTupleVariant
        serialize_map(length: Option<usize>) -> SerializeMap
        serialize_struct(name: Name, length: usize) -> SerializeStruct
        serialize_struct_variant(name: Name, index: u32, variant: Name, length: usize) -> SerializeStructVariant
    }

    fn collect_str<T: Display + ?Sized>(self, value: &T) -> Result<S::Ok, S::Error> {
        self.0.collect_str(value)
    }
}

/// Checks each member of a collection.
macro_rules! members {
    ($($collection:ident: $($method:ident($($name:ident)?))*;)*) => {
        $(impl<S: ser::$collection> ser::$collection for Finite<S> {
            type Ok = S::Ok;
            type Error = S::Error;

            $(fn $method<T: Serialize + ?Sized>(&mut self, $($name: Name,)? value: &T) -> Result<(), S::Error> {
                self.0.$method($($name,)? &Finite(value))
            })*

            fn end(self) -> Result<S::Ok, S::Error> {
                self.0.end()
            }
        })*
    };
}

members! {
    SerializeSeq: serialize_element();
    SerializeTuple: serialize_element();
    SerializeTupleStruct: serialize_field();
    SerializeTupleVariant: serialize_field();
    SerializeMap: serialize_key() serialize_value();
    SerializeStruct: serialize_field(name);
    SerializeStructVariant: serialize_field(name);
}
