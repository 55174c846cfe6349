//! Converts JSON to SQL arguments: exact, limited in size, and with errors that name the value by its path.

use std::borrow::Cow;
use std::fmt::{self, Display};

use base64::Engine;
use base64::alphabet::STANDARD;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use orama_proto::limits::{SQL_PARAMETERS_MAX, SQL_REQUEST_MAX_BYTES};
use orama_proto::sql::{SqlCode, SqlError, SqlValue};
use serde::Deserialize;
use serde::de::{Deserializer, IgnoredAny, SeqAccess, Visitor};
use serde_json::value::RawValue;

/// Accepts base64 with and without padding, since programs write both.
const BASE64: GeneralPurpose = GeneralPurpose::new(
    &STANDARD,
    GeneralPurposeConfig::new().with_decode_padding_mode(DecodePaddingMode::Indifferent),
);

/// Error messages truncate user-supplied names to this length.
const SHOWN_MAX_CHARS: usize = 100;

/// Reads a JSON array of arguments; empty text and `null` mean none. Integers stay exact to 64 bits, booleans
/// become 1 and 0, and `{"blob":"<base64>"}` a BLOB.
///
/// # Errors
/// `INVALID_ARGUMENT` that names the argument; `PAYLOAD_TOO_LARGE`.
pub fn parse_args(json: &[u8]) -> Result<Vec<SqlValue>, SqlError> {
    let text = text(json, "the arguments")?;
    if text.trim().is_empty() {
        return Ok(Vec::new());
    }
    let raw: &RawValue = serde_json::from_str(text).map_err(|e| not_json("the arguments", &e))?;
    args(Some(raw), "args")
}

pub(super) fn text<'a>(json: &'a [u8], label: &str) -> Result<&'a str, SqlError> {
    std::str::from_utf8(json).map_err(|e| {
        let at = e.valid_up_to();
        SqlError::invalid(format!("{label}: not UTF-8 at byte {at}"))
    })
}

/// The error for invalid JSON. It shows only the position, because the parser's own message for a wrong type
/// contains the value.
pub(super) fn not_json(label: impl Display, error: &serde_json::Error) -> SqlError {
    let reason = if error.is_syntax() || error.is_eof() {
        error.to_string()
    } else {
        format!(
            "not what is expected at line {} column {}",
            error.line(),
            error.column()
        )
    };
    SqlError::invalid(format!("{label}: not valid JSON: {reason}"))
}

/// The kind of a JSON value in words.
pub(super) fn kind(raw: &RawValue) -> &'static str {
    match raw.get().as_bytes().first() {
        Some(b'n') => "null",
        Some(b't' | b'f') => "a boolean",
        Some(b'"') => "a string",
        Some(b'[') => "an array",
        Some(b'{') => "an object",
        _ => "a number",
    }
}

pub(super) fn expect_kind(
    raw: &RawValue,
    expected: &str,
    path: impl Display,
) -> Result<(), SqlError> {
    if kind(raw) == expected {
        Ok(())
    } else {
        Err(type_error(raw, expected, path))
    }
}

pub(super) fn type_error(raw: &RawValue, expected: &str, path: impl Display) -> SqlError {
    let kind = kind(raw);
    SqlError::invalid(format!("{path}: {kind} where {expected} is expected"))
}

/// Returns `None` for `null` too, which counts as a missing field.
pub(super) fn present(raw: Option<&RawValue>) -> Option<&RawValue> {
    raw.filter(|raw| raw.get() != "null")
}

/// A name from the request for an error: quoted, escaped, shortened.
pub fn quote_for_error(text: &str) -> String {
    format!("{:?}", abbreviate(text))
}

/// Shortens a name from the request for use in a path, without quotes.
pub fn abbreviate(text: &str) -> Cow<'_, str> {
    match text.char_indices().nth(SHOWN_MAX_CHARS) {
        Some((at, _)) => Cow::Owned(format!("{}…", &text[..at])),
        None => Cow::Borrowed(text),
    }
}

/// A text that is borrowed when it has no escapes.
#[derive(Deserialize)]
pub(super) struct Text<'a>(#[serde(borrow)] pub(super) Cow<'a, str>);

pub(super) fn string(raw: &RawValue, path: impl Display) -> Result<Cow<'_, str>, SqlError> {
    expect_kind(raw, "a string", &path)?;
    if !raw.get().contains('\\') {
        return Ok(Cow::Borrowed(raw.get().trim_matches('"')));
    }
    match serde_json::from_str::<Text<'_>>(raw.get()) {
        Ok(Text(text)) => Ok(text),
        // An escape is not a valid character, such as half a surrogate pair.
        Err(_) => Err(SqlError::invalid(format!(
            "{path}: the string has an invalid Unicode escape"
        ))),
    }
}

/// Returns the first `max` elements of an array, and its full length.
pub(super) fn elements(
    raw: &RawValue,
    max: usize,
    path: impl Display,
) -> Result<(Vec<&RawValue>, usize), SqlError> {
    expect_kind(raw, "an array", &path)?;
    let mut parser = serde_json::Deserializer::from_str(raw.get());
    parser
        .deserialize_seq(Bounded { max })
        .map_err(|e| not_json(path, &e))
}

struct Bounded {
    max: usize,
}

impl<'a> Visitor<'a> for Bounded {
    type Value = (Vec<&'a RawValue>, usize);

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an array")
    }

    fn visit_seq<A: SeqAccess<'a>>(self, mut seq: A) -> Result<Self::Value, A::Error> {
        let mut items = Vec::new();
        while items.len() < self.max {
            let Some(element) = seq.next_element::<&RawValue>()? else {
                let count = items.len();
                return Ok((items, count));
            };
            items.push(element);
        }
        let mut count = items.len();
        while seq.next_element::<IgnoredAny>()?.is_some() {
            count += 1;
        }
        Ok((items, count))
    }
}

pub(super) fn args(raw: Option<&RawValue>, path: impl Display) -> Result<Vec<SqlValue>, SqlError> {
    let Some(raw) = present(raw) else {
        return Ok(Vec::new());
    };
    let (elements, count) = elements(raw, SQL_PARAMETERS_MAX, &path)?;
    if count > SQL_PARAMETERS_MAX {
        return Err(SqlError::invalid(format!(
            "{path}: {count} arguments, the limit is {SQL_PARAMETERS_MAX}"
        )));
    }
    elements
        .into_iter()
        .enumerate()
        .map(|(index, element)| argument(element, || format!("{path}[{index}]")))
        .collect()
}

/// Reads one argument; `path` is called only for an error.
pub fn argument(raw: &RawValue, path: impl Fn() -> String) -> Result<SqlValue, SqlError> {
    let text = raw.get();
    match text.as_bytes().first() {
        Some(b'n') => Ok(SqlValue::Null),
        Some(b't') => Ok(SqlValue::Integer(1)),
        Some(b'f') => Ok(SqlValue::Integer(0)),
        // Checked before decoding: text is never shorter than a sixth of its JSON.
        Some(b'"') if text.len() / 6 > SQL_REQUEST_MAX_BYTES => Err(too_large(&path())),
        Some(b'"') => {
            let path = fmt::from_fn(|f| f.write_str(&path()));
            Ok(SqlValue::Text(string(raw, path)?.into_owned()))
        }
        Some(b'{') => blob(raw, &path()),
        Some(b'[') => Err(SqlError::invalid(format!(
            "{}: an array cannot be an argument",
            path()
        ))),
        _ => number(text, path),
    }
}

fn too_large(path: &str) -> SqlError {
    SqlError::new(
        SqlCode::PayloadTooLarge,
        format!("{path}: longer than {SQL_REQUEST_MAX_BYTES} bytes, the limit of a request"),
    )
}

fn number(text: &str, path: impl Fn() -> String) -> Result<SqlValue, SqlError> {
    if text.bytes().any(|b| matches!(b, b'.' | b'e' | b'E')) {
        return match text.parse::<f64>() {
            Ok(real) if real.is_finite() => Ok(SqlValue::Real(real)),
            _ => Err(SqlError::invalid(format!(
                "{}: the number is out of the range of a 64-bit float",
                path()
            ))),
        };
    }
    text.parse().map(SqlValue::Integer).map_err(|_| {
        SqlError::invalid(format!(
            "{}: the integer is out of range, which is {} to {}",
            path(),
            i64::MIN,
            i64::MAX
        ))
    })
}

fn blob(raw: &RawValue, path: &str) -> Result<SqlValue, SqlError> {
    #[derive(Deserialize)]
    #[serde(deny_unknown_fields)]
    struct Blob<'a> {
        #[serde(borrow)]
        blob: &'a RawValue,
    }
    let Ok(Blob { blob }) = serde_json::from_str(raw.get()) else {
        return Err(SqlError::invalid(format!(
            "{path}: an object cannot be an argument; a BLOB is {{\"blob\":\"<base64>\"}}"
        )));
    };
    let path = format!("{path}.blob");
    let text = string(blob, &path)?;
    BASE64
        .decode(text.as_bytes())
        .map(SqlValue::Blob)
        .map_err(|_| SqlError::invalid(format!("{path}: not base64")))
}
