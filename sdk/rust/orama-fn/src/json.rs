//! JSON without a dependency.

use std::cell::Cell;
use std::collections::{BTreeMap, HashMap};
use std::fmt::{self, Write};
use std::ops::Index;

/// Deeper nesting is rejected, because the parser would overflow the stack.
const DEPTH_MAX: usize = 128;

thread_local! {
    /// Whether a `u64` has become a [`Json::Real`] in this invocation. `From` cannot report that.
    pub(crate) static HAS_ROUNDED: Cell<bool> = const { Cell::new(false) };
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
        let mut parser = Parser { text, at: 0 };
        let value = parser.value(0)?;
        match parser.peek() {
            None => Ok(value),
            Some(_) => Err(parser.unexpected("the end")),
        }
    }

    fn from_unsigned(number: u64) -> Self {
        i64::try_from(number)
            .map(Self::Integer)
            .unwrap_or_else(|_| {
                HAS_ROUNDED.set(true);
                Self::Real(number as f64)
            })
    }

    /// Rejects a result that contains a rounded `u64`.
    pub(crate) fn exact(self) -> Result<Self, String> {
        if HAS_ROUNDED.get() && self.has_large_real() {
            return Err("Json would round a u64 above i64::MAX; convert it to a string".into());
        }
        Ok(self)
    }

    fn has_large_real(&self) -> bool {
        match self {
            Self::Real(number) => (i64::MAX as f64..=u64::MAX as f64).contains(number),
            Self::Array(items) => items.iter().any(Self::has_large_real),
            Self::Object(fields) => fields.iter().any(|(_, value)| value.has_large_real()),
            _ => false,
        }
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

/// Formats compact JSON.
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

fn write_text(f: &mut fmt::Formatter<'_>, text: &str) -> fmt::Result {
    f.write_char('"')?;
    for c in text.chars() {
        match c {
            '"' | '\\' => write!(f, "\\{c}")?,
            '\n' => f.write_str("\\n")?,
            c if c < ' ' => write!(f, "\\u{:04x}", c as u32)?,
            c => f.write_char(c)?,
        }
    }
    f.write_char('"')
}

struct Parser<'a> {
    text: &'a str,
    at: usize,
}

impl<'a> Parser<'a> {
    /// Skips whitespace and returns the next byte.
    fn peek(&mut self) -> Option<u8> {
        let rest = &self.text.as_bytes()[self.at..];
        let spaces = rest.iter().take_while(|b| b" \t\r\n".contains(b));
        self.at += spaces.count();
        self.text.as_bytes().get(self.at).copied()
    }

    fn unexpected(&mut self, expected: &str) -> String {
        match self.peek() {
            Some(_) => {
                let found = self.text[self.at..].chars().next().unwrap_or_default();
                format!("{found:?} at byte {}, expected {expected}", self.at)
            }
            None => format!("it ends where {expected} is expected"),
        }
    }

    /// Consumes the next byte if it equals `byte`.
    fn consume(&mut self, byte: u8) -> bool {
        let found = self.peek() == Some(byte);
        self.at += usize::from(found);
        found
    }

    fn value(&mut self, depth: usize) -> Result<Json, String> {
        if depth > DEPTH_MAX {
            return Err(format!("more than {DEPTH_MAX} levels"));
        }
        match self.peek() {
            Some(b'"') => self.string().map(Json::Text),
            Some(b'[') => {
                let mut items = Vec::new();
                self.list(b']', |parser| {
                    items.push(parser.value(depth + 1)?);
                    Ok(())
                })?;
                Ok(Json::Array(items))
            }
            Some(b'{') => {
                let mut fields = Vec::new();
                self.list(b'}', |parser| {
                    if parser.peek() != Some(b'"') {
                        return Err(parser.unexpected("a name"));
                    }
                    let name = parser.string()?;
                    if !parser.consume(b':') {
                        return Err(parser.unexpected("':'"));
                    }
                    fields.push((name, parser.value(depth + 1)?));
                    Ok(())
                })?;
                Ok(Json::Object(fields))
            }
            _ => self.word(),
        }
    }

    /// Parses comma-separated items up to the closing bracket.
    fn list(
        &mut self,
        end: u8,
        mut item: impl FnMut(&mut Self) -> Result<(), String>,
    ) -> Result<(), String> {
        self.at += 1;
        if self.consume(end) {
            return Ok(());
        }
        loop {
            item(self)?;
            if self.consume(end) {
                return Ok(());
            }
            if !self.consume(b',') {
                return Err(self.unexpected(&format!("',' or {:?}", char::from(end))));
            }
        }
    }

    /// `null`, `true`, `false` or a number.
    fn word(&mut self) -> Result<Json, String> {
        let rest = &self.text[self.at..];
        let end = rest.find(|c: char| !(c.is_ascii_alphanumeric() || "+-.".contains(c)));
        let word = &rest[..end.unwrap_or(rest.len())];
        let value = match word {
            "null" => Json::Null,
            "true" => Json::Bool(true),
            "false" => Json::Bool(false),
            _ if !is_number(word) => return Err(self.unexpected("a value")),
            _ => match (word.parse(), word.parse()) {
                (Ok(integer), _) => Json::Integer(integer),
                (_, Ok(real)) => word.parse().map_or(Json::Real(real), Json::from_unsigned),
                _ => return Err(self.unexpected("a value")),
            },
        };
        self.at += word.len();
        Ok(value)
    }

    fn string(&mut self) -> Result<String, String> {
        let text = self.text;
        let start = self.at;
        let mut characters = text[start + 1..].char_indices();
        let mut string = String::new();
        let unterminated = || format!("the text at byte {start} does not end");
        loop {
            let (at, c) = characters.next().ok_or_else(unterminated)?;
            let c = match c {
                '"' => {
                    self.at = start + 1 + at + 1;
                    return Ok(string);
                }
                '\\' => match characters.next().ok_or_else(unterminated)?.1 {
                    'n' => '\n',
                    't' => '\t',
                    'r' => '\r',
                    'b' => '\x08',
                    'f' => '\x0c',
                    c @ ('"' | '\\' | '/') => c,
                    'u' => escaped(&mut characters)
                        .ok_or_else(|| format!("a wrong \\u in the text at byte {start}"))?,
                    c => return Err(format!("\\{c} in the text at byte {start}")),
                },
                c if c < ' ' => return Err(format!("{c:?} in the text at byte {start}")),
                c => c,
            };
            string.push(c);
        }
    }
}

/// Whether JSON allows it as a number; Rust's parsers take more, such as `+1`, `01` and `inf`.
fn is_number(word: &str) -> bool {
    let digits = word.strip_prefix('-').unwrap_or(word).as_bytes();
    match digits {
        [b'0', b'0'..=b'9', ..] => false,
        [b'0'..=b'9', ..] => !word.ends_with('.') && !word.contains(".e") && !word.contains(".E"),
        _ => false,
    }
}

/// Decodes a `\u` escape, including a surrogate pair.
fn escaped(characters: &mut std::str::CharIndices<'_>) -> Option<char> {
    let first = four_digits(characters)?;
    if !(0xd800..0xdc00).contains(&first) {
        return char::from_u32(first);
    }
    if (characters.next()?.1, characters.next()?.1) != ('\\', 'u') {
        return None;
    }
    let second = four_digits(characters)?;
    char::from_u32(0x10000 + ((first - 0xd800) << 10) + second.checked_sub(0xdc00)?)
}

fn four_digits(characters: &mut std::str::CharIndices<'_>) -> Option<u32> {
    (0..4).try_fold(0, |number, _| {
        Some(number << 4 | characters.next()?.1.to_digit(16)?)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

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
        assert!(Json::from(1e19).exact().is_ok());
        assert!(Json::parse(b"[9223372036854775809]")
            .unwrap()
            .exact()
            .is_err());
        assert!(object! { "id": u64::MAX }.exact().is_err());
        assert!(Json::from(i64::MAX as u64).exact().is_ok());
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
