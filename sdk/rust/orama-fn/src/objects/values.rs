//! Stored values, arguments and results. Each is the byte 0 and JSON, as in JavaScript's `values.js`.

use std::collections::{BTreeMap, HashMap};

use crate::Json;

/// A type that an argument, a result or a stored value converts to. For serde types, see `typed::Typed`.
pub trait FromJson: Sized {
    /// The error says what was expected.
    fn from_json(value: Json) -> Result<Self, String>;
}

macro_rules! from_json {
    ($($($type:ty),* => $take:expr;)*) => {
        $($(impl FromJson for $type {
            fn from_json(value: Json) -> Result<Self, String> {
                $take(&value).ok_or_else(|| concat!("expected ", stringify!($type)).to_owned())
            }
        })*)*
    };
}

from_json! {
    i8, i16, i32, isize, u8, u16, u32, u64, usize => |value: &Json| value.as_i64()?.try_into().ok();
    i64 => Json::as_i64;
    f32 => crate::json::to_f32;
    f64 => Json::as_f64;
    bool => Json::as_bool;
    String => |value: &Json| value.as_str().map(str::to_owned);
}

impl FromJson for Json {
    fn from_json(value: Json) -> Result<Self, String> {
        Ok(value)
    }
}

/// Discards any value.
impl FromJson for () {
    fn from_json(_: Json) -> Result<Self, String> {
        Ok(())
    }
}

impl<T: FromJson> FromJson for Option<T> {
    fn from_json(value: Json) -> Result<Self, String> {
        match value {
            Json::Null => Ok(None),
            value => T::from_json(value).map(Some),
        }
    }
}

impl<T: FromJson> FromJson for Vec<T> {
    fn from_json(value: Json) -> Result<Self, String> {
        match value {
            Json::Array(items) => items.into_iter().map(T::from_json).collect(),
            _ => Err("expected an array".into()),
        }
    }
}

impl<T: FromJson> FromJson for BTreeMap<String, T> {
    fn from_json(value: Json) -> Result<Self, String> {
        let Json::Object(fields) = value else {
            return Err("expected an object".into());
        };
        let convert = |(name, value)| Ok((name, T::from_json(value)?));
        fields.into_iter().map(convert).collect()
    }
}

impl<T: FromJson> FromJson for HashMap<String, T> {
    fn from_json(value: Json) -> Result<Self, String> {
        BTreeMap::from_json(value).map(Self::from_iter)
    }
}

/// The arguments of a call: a tuple such as `()`, `(1,)` or `("ada", 3)`, or a `Vec<Json>`.
pub trait Arguments {
    /// Converts each argument.
    fn into_list(self) -> Vec<Json>;
}

impl Arguments for Vec<Json> {
    fn into_list(self) -> Vec<Json> {
        self
    }
}

macro_rules! arguments {
    ($(($($type:ident $index:tt),*))*) => {
        $(impl<$($type: Into<Json>),*> Arguments for ($($type,)*) {
            fn into_list(self) -> Vec<Json> {
                vec![$(self.$index.into()),*]
            }
        })*
    };
}
arguments!(()(A 0)(A 0, B 1)(A 0, B 1, C 2)(A 0, B 1, C 2, D 3));

pub(super) fn pack(call: &str, value: &Json) -> crate::Result<Vec<u8>> {
    value.check_exact(call)?;
    Ok(format!("\0{value}").into_bytes())
}

/// `what` names the value in an error. Only JavaScript writes values that are not JSON.
pub(super) fn unpack<T: FromJson>(what: &str, packed: &[u8]) -> Result<T, String> {
    let [0, json @ ..] = packed else {
        return Err(format!(
            "{what} is not JSON: Rust cannot read undefined, a Date, a Map, a BigInt or binary data"
        ));
    };
    let value = Json::parse(json).map_err(|problem| format!("{what} is not JSON: {problem}"))?;
    T::from_json(value).map_err(|problem| format!("{what} has the wrong type: {problem}"))
}
