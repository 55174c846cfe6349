//! Parses the arguments of a statement on the command line.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use orama_proto::sql::SqlValue;
use serde_json::Value;
use serde_json::value::RawValue;

use crate::error::{CliError, Result};

/// Checks the JSON array of `--args`, which is sent unchanged.
pub(super) fn array(text: &str) -> Result<Box<RawValue>> {
    let raw: Box<RawValue> = serde_json::from_str(text)
        .map_err(|e| CliError::Usage(format!("--args is not JSON: {e}")))?;
    if !raw.get().starts_with('[') {
        return Err(CliError::Usage(
            "--args must be a JSON array, such as '[1, \"text\", null]'".into(),
        ));
    }
    Ok(raw)
}

/// Converts the words after the statement to a JSON array.
pub(super) fn from_words(words: &[String]) -> Result<Box<RawValue>> {
    let mut values = Vec::with_capacity(words.len());
    for (index, word) in words.iter().enumerate() {
        values.push(value(word).map_err(|problem| {
            CliError::Usage(format!("argument {} is {problem}: {word:?}", index + 1))
        })?);
    }
    RawValue::from_string(format!("[{}]", values.join(",")))
        .map_err(|e| CliError::Usage(format!("the arguments cannot be sent: {e}")))
}

/// The values of a JSON array, as the gateway understands them.
pub(super) fn parsed(array: &RawValue) -> Result<Vec<SqlValue>> {
    let values: Vec<Value> = serde_json::from_str(array.get())
        .map_err(|e| CliError::Usage(format!("--args is not JSON: {e}")))?;
    let parsed = |value: &Value| match value {
        Value::Null => Some(SqlValue::Null),
        Value::Bool(flag) => Some(SqlValue::Integer(i64::from(*flag))),
        Value::Number(number) => match number.as_i64() {
            Some(integer) => Some(SqlValue::Integer(integer)),
            None => number.as_f64().map(SqlValue::Real),
        },
        Value::String(text) => Some(SqlValue::Text(text.clone())),
        Value::Object(_) => {
            let blob = value.get("blob")?.as_str()?;
            STANDARD.decode(blob).ok().map(SqlValue::Blob)
        }
        Value::Array(_) => None,
    };
    let invalid = |value: &Value| CliError::Usage(format!("--args: {value} is not an SQL value"));
    let checked = |value: &Value| parsed(value).ok_or_else(|| invalid(value));
    values.iter().map(checked).collect()
}

/// Converts an argument to a JSON value. Only numbers in canonical form become numbers: `007`, `+49` and integers
/// beyond 64 bits stay text.
fn value(word: &str) -> Result<String, &'static str> {
    if matches!(word, "null" | "NULL") {
        return Ok("null".into());
    }
    if let Some(text) = word.strip_prefix('\'').and_then(|w| w.strip_suffix('\'')) {
        return Ok(json(&text.replace("''", "'")));
    }
    let digits = word
        .strip_prefix(['x', 'X'])
        .and_then(|w| w.strip_prefix('\''))
        .and_then(|w| w.strip_suffix('\''));
    if let Some(digits) = digits {
        let bytes = data_encoding::HEXLOWER_PERMISSIVE
            .decode(digits.as_bytes())
            .map_err(|_| "not a valid BLOB (two hexadecimal digits per byte)")?;
        return Ok(format!("{{\"blob\":\"{}\"}}", STANDARD.encode(bytes)));
    }
    if word.parse::<i64>().is_ok_and(|n| n.to_string() == word) {
        return Ok(word.to_owned());
    }
    // `inf` and `NaN` also round-trip, but are not valid JSON.
    let is_real = word
        .parse::<f64>()
        .is_ok_and(|n| n.is_finite() && format!("{n:?}") == word);
    Ok(if is_real { word.to_owned() } else { json(word) })
}

fn json(text: &str) -> String {
    serde_json::Value::from(text).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn arguments_are_typed_by_their_syntax() {
        for (word, json) in [
            ("7", "7"),
            ("-7", "-7"),
            ("0", "0"),
            ("9223372036854775807", "9223372036854775807"),
            ("-9223372036854775808", "-9223372036854775808"),
            ("1.5", "1.5"),
            ("-0.25", "-0.25"),
            ("1.0", "1.0"),
            ("1e300", "1e300"),
            ("null", "null"),
            ("NULL", "null"),
            ("'7'", "\"7\""),
            ("'null'", "\"null\""),
            ("'it''s'", "\"it's\""),
            ("x'00fF'", "{\"blob\":\"AP8=\"}"),
            ("X''", "{\"blob\":\"\"}"),
        ] {
            assert_eq!(value(word).unwrap(), json, "{word}");
        }
    }

    #[test]
    fn non_canonical_numbers_are_text() {
        for word in [
            "01234",
            "+4912345",
            "1e5x",
            "0x10",
            "-0",
            "1.50",
            "1.",
            ".5",
            "1e3",
            "1E300",
            "1_000",
            // More than 64 bits, and more digits than a real number has.
            "9223372036854775808",
            "-9223372036854775809",
            "123456789012345678901234567890",
            "3.14159265358979323846",
            "1e999",
            "true",
            "Null",
            "inf",
            "-inf",
            "NaN",
            "",
            " 7",
            "-",
            "1-2",
            "'",
            "x'00",
            "２",
            "a\"b\n",
        ] {
            assert_eq!(value(word).unwrap(), json(word), "{word}");
        }
    }

    #[test]
    fn invalid_blob_error_names_the_argument() {
        let all = from_words(&["1".into(), "a".into()]).unwrap();
        assert_eq!(all.get(), "[1,\"a\"]");
        for wrong in ["x'0'", "X'0g'", "x'é'"] {
            let error = from_words(&["1".into(), wrong.into()]).unwrap_err();
            assert!(matches!(error, CliError::Usage(_)));
            assert!(
                error
                    .to_string()
                    .starts_with("argument 2 is not a valid BLOB"),
                "{error}"
            );
        }
    }

    #[test]
    fn json_arguments_are_sent_unchanged() {
        let exact = "[18446744073709551616, 1.0]";
        assert_eq!(array(exact).unwrap().get(), exact);
        for wrong in ["", "{}", "7", "[NaN]", "[1] 2"] {
            assert!(array(wrong).is_err(), "{wrong}");
        }
    }
}
