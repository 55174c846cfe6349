//! Parses the JSON bodies of the API, with errors that name the field.

use orama_proto::ApiError;
use orama_proto::manifest::did_you_mean;
use schemars::{JsonSchema, schema_for};
use serde::Deserialize;
use serde::de::DeserializeOwned;

/// Parses JSON strictly. Errors name the field.
pub(crate) fn parse_json<'de, T: Deserialize<'de>>(
    body_name: &str,
    body: &'de [u8],
) -> Result<T, ApiError> {
    parse_with_names(body_name, body, &[])
}

/// Like [`parse_json`], for a struct with a flattened field, whose errors do not list the known fields.
pub(crate) fn parse_flattened_json<T: DeserializeOwned + JsonSchema>(
    body_name: &str,
    body: &[u8],
) -> Result<T, ApiError> {
    parse_json(body_name, body).or_else(|_| {
        let schema = schema_for!(T).to_value();
        let fields = schema["properties"].as_object().into_iter().flatten();
        let names = Vec::from_iter(fields.map(|(name, _)| name.as_str()));
        parse_with_names(body_name, body, &names)
    })
}

fn parse_with_names<'de, T: Deserialize<'de>>(
    body_name: &str,
    body: &'de [u8],
    field_names: &[&str],
) -> Result<T, ApiError> {
    let invalid =
        |problem: String| ApiError::validation(format!("Invalid {body_name} JSON: {problem}"));
    if body.iter().all(u8::is_ascii_whitespace) {
        return Err(invalid("the body is empty".into()));
    }
    // Rejects arrays, because serde would assign their elements to the fields in declaration order.
    if body.iter().find(|b| !b.is_ascii_whitespace()) == Some(&b'[') {
        return Err(invalid("an object is expected, not a list".into()));
    }
    let mut reader = serde_json::Deserializer::from_slice(body);
    let value = serde_path_to_error::deserialize(&mut reader).map_err(|error| {
        let path = error.path().to_string();
        let cause = error.into_inner().to_string();
        let problem = String::from_iter(cause.chars().take(300)) + &suggestion(&cause, field_names);
        if path == "." {
            invalid(problem)
        } else {
            invalid(format!("{path}: {problem}"))
        }
    })?;
    reader.end().map_err(|error| invalid(error.to_string()))?;
    Ok(value)
}

/// Suggests a correction for an unknown field or variant. serde has it, and then the known names, only in its message.
fn suggestion(message: &str, field_names: &[&str]) -> String {
    let names = Vec::from_iter(message.split('`').skip(1).step_by(2));
    match names.split_first() {
        Some((unknown, known)) if message.starts_with("unknown ") => {
            did_you_mean(unknown, &[known, field_names].concat())
        }
        _ => String::new(),
    }
}

#[cfg(test)]
mod tests {
    use orama_proto::api::{CreateTokenRequest, DeployMetadata};

    use super::*;

    #[test]
    fn json_errors_name_the_field() {
        let problem = |body: &str| {
            parse_json::<DeployMetadata>("metadata", body.as_bytes())
                .map(|_| ())
                .unwrap_err()
                .message
        };
        assert!(problem(r#"{"memory_limit_mb":"64MB"}"#).contains("memory_limit_mb: invalid type"));
        assert!(problem(r#"{"env_vars":{"A":1}}"#).contains("env_vars.A"));
        assert!(problem(r#"{"nme":"x"}"#).contains(r#"(did you mean "name"?)"#));
        assert!(problem("{} x").contains("trailing"));
        assert!(problem(" ").contains("empty"));
        let token = parse_json::<CreateTokenRequest>("token", b"{}").unwrap_err();
        assert!(token.message.contains("subject"));
    }
}
