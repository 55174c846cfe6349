//! JSON without a dependency.

mod parser;

use std::cell::Cell;
use std::collections::{BTreeMap, HashMap};
use std::fmt::{self, Write};
use std::ops::Index;

use crate::Error;

thread_local! {
    /// The smallest and the largest magnitude of the integers that were rounded to a [`Json::Real`] in this
    /// invocation. `From` cannot report that, and another variant would break the `match` of existing programs.
    pub(crate) static ROUNDED: Cell<Option<(f64, f64)>> = const { Cell::new(None) };
}

/// A JSON value. Indexing never fails: `input["user"]["name"]` is [`Json::Null`] when there is none.
#[derive(Debug, Clone, PartialEq, Default)]
pub enum Json {
    /// `null`
    #[default]
    Null,
    /// `true` or `false`
    Bool(bool),
    /// An integer
    Integer(i64),
    /// Any other number
    Real(f64),
    /// A string
    Text(String),
    /// An array
    Array(Vec<Json>),
    /// An object, with its members in order
    Object(Vec<(String, Json)>),
}

/// Builds an object: `object! { "name": name, "age": 36 }`. Values may have any type that converts to [`Json`].
#[macro_export]
macro_rules! object {
    ($($name:literal: $value:expr),* $(,)?) => {
        $crate::Json::Object(vec![$(($name.to_string(), $crate::Json::from($value))),*])
    };
}

impl Json {
    /// Parses JSON. The error describes the problem and its position.
    pub fn parse(text: &[u8]) -> Result<Self, String> {
        let text = std::str::from_utf8(text).map_err(|e| e.to_string())?;
        parser::parse(text)
    }

    /// Returns compact JSON, or fails if the value would change: it has NaN, an infinity, or an integer that does not
    /// fit into an `i64`. `to_string` writes `null` or a rounded number for these.
    pub fn encode(&self) -> crate::Result<String> {
        self.encode_for("encode")
    }

    /// Every call that takes a `Json` encodes it here.
    pub(crate) fn encode_for(&self, call: &str) -> crate::Result<String> {
        self.check_exact(call).map(|()| self.to_string())
    }

    pub(crate) fn check_exact(&self, call: &str) -> crate::Result<()> {
        match self {
            Self::Real(number) if !number.is_finite() => Err(Error::invalid(call, not_finite(*number))),
            Self::Real(number) if was_rounded(*number) => Err(Error::invalid(
                call,
                "Json would round an integer above i64::MAX or below i64::MIN; convert it to a string",
            )),
            Self::Array(items) => items.iter().try_for_each(|item| item.check_exact(call)),
            Self::Object(fields) => fields.iter().try_for_each(|(_, value)| value.check_exact(call)),
            _ => Ok(()),
        }
    }

    fn from_unsigned(number: u64) -> Self {
        i64::try_from(number).map_or_else(|_| Self::rounded(number as f64), Self::Integer)
    }

    fn rounded(integer: f64) -> Self {
        let magnitude = integer.abs();
        let (least, most) = ROUNDED.get().unwrap_or((magnitude, magnitude));
        ROUNDED.set(Some((least.min(magnitude), most.max(magnitude))));
        Self::Real(integer)
    }

    /// The value, if it is a string.
    pub fn as_str(&self) -> Option<&str> {
        match self {
            Self::Text(text) => Some(text),
            _ => None,
        }
    }

    /// The value, if it is an integer.
    pub fn as_i64(&self) -> Option<i64> {
        match self {
            Self::Integer(number) => Some(*number),
            _ => None,
        }
    }

    /// The value, if it is a number.
    pub fn as_f64(&self) -> Option<f64> {
        match self {
            Self::Integer(number) => Some(*number as f64),
            Self::Real(number) => Some(*number),
            _ => None,
        }
    }

    /// The value, if it is a boolean.
    pub fn as_bool(&self) -> Option<bool> {
        match self {
            Self::Bool(value) => Some(*value),
            _ => None,
        }
    }

    /// The items of an array. Empty for any other value.
    pub fn items(&self) -> &[Json] {
        match self {
            Self::Array(items) => items,
            _ => &[],
        }
    }

    /// The members of an object. Empty for any other value.
    pub fn fields(&self) -> &[(String, Json)] {
        match self {
            Self::Object(fields) => fields,
            _ => &[],
        }
    }

    /// Removes the items of a field that is an array.
    pub(crate) fn take_items(&mut self, name: &str) -> Vec<Json> {
        let Self::Object(fields) = self else {
            return Vec::new();
        };
        match fields.iter_mut().find(|(key, _)| key == name) {
            Some((_, Self::Array(items))) => std::mem::take(items),
            _ => Vec::new(),
        }
    }
}

fn was_rounded(number: f64) -> bool {
    let range = ROUNDED.get();
    range.is_some_and(|(least, most)| (least..=most).contains(&number.abs()))
}

pub(crate) fn not_finite(number: f64) -> String {
    format!("{number} is not a finite number")
}

/// Rounds to an `f32`, unless that overflows.
pub(crate) fn to_f32(value: &Json) -> Option<f32> {
    Some(value.as_f64()? as f32).filter(|number| number.is_finite())
}

impl Index<&str> for Json {
    type Output = Json;
    fn index(&self, name: &str) -> &Json {
        let mut fields = self.fields().iter();
        fields
            .find(|(key, _)| key == name)
            .map_or(&Json::Null, |(_, value)| value)
    }
}

impl Index<usize> for Json {
    type Output = Json;
    fn index(&self, at: usize) -> &Json {
        self.items().get(at).unwrap_or(&Json::Null)
    }
}

macro_rules! from {
    ($($type:ty => $make:expr;)*) => {
        $(impl From<$type> for Json {
            fn from(value: $type) -> Self {
                $make(value)
            }
        })*
    };
}

from! {
    () => |()| Json::Null;
    bool => Json::Bool;
    i8 => |n| Json::Integer(i64::from(n));
    i16 => |n| Json::Integer(i64::from(n));
    i32 => |n| Json::Integer(i64::from(n));
    i64 => Json::Integer;
    u8 => |n| Json::Integer(i64::from(n));
    u16 => |n| Json::Integer(i64::from(n));
    u32 => |n| Json::Integer(i64::from(n));
    u64 => Json::from_unsigned;
    usize => |n| Json::from_unsigned(n as u64);
    // Converted through its decimal form, so that 0.1 stays 0.1.
    f32 => |n: f32| Json::Real(n.to_string().parse().unwrap_or(f64::from(n)));
    f64 => Json::Real;
    &str => |text: &str| Json::Text(text.to_owned());
    String => Json::Text;
    Vec<(String, Json)> => Json::Object;
}

impl<T: Clone + Into<Json>> From<&T> for Json {
    fn from(value: &T) -> Self {
        value.clone().into()
    }
}

impl<T: Into<Json>> From<Vec<T>> for Json {
    fn from(items: Vec<T>) -> Self {
        Self::Array(items.into_iter().map(Into::into).collect())
    }
}

impl<T: Into<Json>, const N: usize> From<[T; N]> for Json {
    fn from(items: [T; N]) -> Self {
        Self::Array(items.into_iter().map(Into::into).collect())
    }
}

impl<T: Into<Json>> From<BTreeMap<String, T>> for Json {
    fn from(fields: BTreeMap<String, T>) -> Self {
        let fields = fields.into_iter().map(|(name, value)| (name, value.into()));
        Self::Object(fields.collect())
    }
}

/// Sorted by key, since the map has no order.
impl<T: Into<Json>> From<HashMap<String, T>> for Json {
    fn from(fields: HashMap<String, T>) -> Self {
        fields.into_iter().collect::<BTreeMap<_, _>>().into()
    }
}

impl<T: Into<Json>> From<Option<T>> for Json {
    fn from(value: Option<T>) -> Self {
        value.map_or(Self::Null, Into::into)
    }
}

/// Formats compact JSON. To send or store it, use [`Json::encode`].
impl fmt::Display for Json {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Null => f.write_str("null"),
            Self::Bool(value) => write!(f, "{value}"),
            Self::Integer(number) => write!(f, "{number}"),
            // `Debug` prints a point or an exponent, so that the number is not read back as an integer.
            Self::Real(number) if number.is_finite() => write!(f, "{number:?}"),
            Self::Real(_) => f.write_str("null"),
            Self::Text(text) => write_text(f, text),
            Self::Array(items) => {
                f.write_char('[')?;
                for (index, item) in items.iter().enumerate() {
                    write!(f, "{}{item}", if index > 0 { "," } else { "" })?;
                }
                f.write_char(']')
            }
            Self::Object(fields) => {
                f.write_char('{')?;
                for (index, (name, value)) in fields.iter().enumerate() {
                    f.write_str(if index > 0 { "," } else { "" })?;
                    write_text(f, name)?;
                    write!(f, ":{value}")?;
                }
                f.write_char('}')
            }
        }
    }
}

fn write_text(f: &mut fmt::Formatter<'_>, mut text: &str) -> fmt::Result {
    f.write_char('"')?;
    loop {
        let (plain, rest) = split_plain(text);
        f.write_str(plain)?;
        match rest.bytes().next() {
            None => return f.write_char('"'),
            Some(b'"') => f.write_str("\\\"")?,
            Some(b'\\') => f.write_str("\\\\")?,
            Some(b'\n') => f.write_str("\\n")?,
            Some(byte) => write!(f, "\\u{byte:04x}")?,
        }
        text = &rest[1..];
    }
}

/// Splits a text before its first quote, backslash or control character. It looks at eight bytes at once.
fn split_plain(text: &str) -> (&str, &str) {
    const ONES: u64 = u64::MAX / 255;
    // The high bit of the first byte that is less than `limit` is set.
    let below = |word: u64, limit: u64| word.wrapping_sub(ONES * limit) & !word & (ONES * 0x80);
    let is_plain = |chunk: &&[u8]| {
        let word = u64::from_le_bytes((*chunk).try_into().unwrap_or_default());
        let equal = |byte: u8| below(word ^ (ONES * u64::from(byte)), 1);
        below(word, 0x20) | equal(b'"') | equal(b'\\') == 0
    };
    let bytes = text.as_bytes();
    let start = 8 * bytes.chunks_exact(8).take_while(is_plain).count();
    let rest = bytes[start..].iter();
    let more = rest.take_while(|byte| !matches!(byte, 0..=0x1f | b'"' | b'\\'));
    text.split_at(start + more.count())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_special_character_is_found_at_every_position() {
        for special in ['"', '\\', '\n', '\0', '\x1f'] {
            for length in 0..20 {
                let plain = String::from_iter("a é\x7f!#[]😀".chars().cycle().take(length));
                let text = format!("{plain}{special}{plain}");
                assert_eq!(split_plain(&text).0, plain);
                let json = Json::from(&*text);
                assert_eq!(Json::parse(json.to_string().as_bytes()).unwrap(), json);
            }
        }
    }

    #[test]
    fn json_round_trips() {
        let text =
            r#"{"a":[1,-2.5,9223372036854775807,1e+300,null,true],"\"é\u0001\n":{},"b":"","c":[]}"#;
        let value = Json::parse(text.as_bytes()).unwrap();
        assert_eq!(value["a"][2].as_i64(), Some(i64::MAX));
        assert_eq!(value["a"][1].as_f64(), Some(-2.5));
        assert_eq!(value["a"][5].as_bool(), Some(true));
        assert_eq!(value["nothing"][3]["here"], Json::Null);
        assert_eq!(Json::parse(value.to_string().as_bytes()).unwrap(), value);
        let spaced = Json::parse(b" { \"x\" : [ 1 , \"\\ud83d\\ude00\\/\" ] } ").unwrap();
        assert_eq!(spaced.to_string(), "{\"x\":[1,\"\u{1f600}/\"]}");
        assert_eq!(
            object! {"n": 1.0, "none": None::<i64>, "list": vec!["a"]}.to_string(),
            r#"{"n":1.0,"none":null,"list":["a"]}"#
        );
        let name = String::from("tea");
        let prices = HashMap::from([("b".into(), 2u8), ("a".into(), 1)]);
        assert_eq!(
            object! {"name": &name, "prices": prices, "size": 0.1f32, "all": [1u64, 2]}.to_string(),
            r#"{"name":"tea","prices":{"a":1,"b":2},"size":0.1,"all":[1,2]}"#
        );
    }

    #[test]
    fn only_a_rounded_integer_is_not_exact() {
        let is_exact = |text: &str| Json::parse(text.as_bytes()).unwrap().encode().is_ok();
        // JavaScript writes the float 1e19 like this.
        assert!(is_exact("10000000000000000000"));
        assert!(!is_exact("[9223372036854775809]"));
        assert!(!is_exact("-9223372036854775809"));
        assert!(object! { "id": u64::MAX }.encode().is_err());
        assert!(is_exact("[9223372036854775807,1e300]"));
        assert!(!is_exact("123456789012345678901234567890"));
        assert!(!is_exact("1e999"));
    }

    #[test]
    fn invalid_json_is_rejected() {
        for (text, expected) in [
            ("", "ends where a value"),
            ("{\"a\" 1}", "'1' at byte 5, expected ':'"),
            ("[1 2]", "expected ',' or ']'"),
            ("[1,]", "expected a value"),
            ("{a:1}", "expected a name"),
            ("1 é", "'é' at byte 2, expected the end"),
            ("\"a", "does not end"),
            ("\"\\ud800\"", "wrong \\u"),
            ("\"\\ud800\\ue000\"", "wrong \\u"),
            ("\"\\uéé\"", "wrong \\u"),
            ("\"\\x\"", "\\x"),
            ("01", "a value"),
            ("+1", "a value"),
            ("inf", "a value"),
            ("1.", "a value"),
            ("-", "a value"),
            (&"[".repeat(1000), "levels"),
        ] {
            let problem = Json::parse(text.as_bytes()).unwrap_err();
            assert!(problem.contains(expected), "{text}: {problem}");
        }
    }
}
