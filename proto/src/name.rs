//! User-chosen names, validated on construction.
//!
//! An invalid name yields a [`NameError`] with the field, the rule and the given text. The text is truncated and
//! escaped so that it is safe to log and return.

use std::borrow::Borrow;
use std::fmt;
use std::sync::Arc;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::limits;

/// A name is not valid.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{field} {given} is not valid: {rule}")]
pub struct NameError {
    /// The field as users know it, such as `function name`.
    pub field: &'static str,
    /// The given text, quoted, escaped and shortened.
    pub given: String,
    /// An error that names the broken rule.
    pub rule: String,
}

impl NameError {
    pub(crate) fn new(field: &'static str, text: &str, rule: String) -> Self {
        let given = quoted(text);
        Self { field, given, rule }
    }
}

fn quoted(text: &str) -> String {
    const CHARS_MAX: usize = 80;
    let mut shown: String = text.chars().take(CHARS_MAX).collect();
    if shown.len() < text.len() {
        shown.push('…');
    }
    format!("{shown:?}")
}

/// Implements the conversions from and to text, for a type with `parse` and `as_str`.
macro_rules! text_traits {
    ($type:ident) => {
        impl fmt::Display for $type {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(self.as_str())
            }
        }
        impl fmt::Debug for $type {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                fmt::Debug::fmt(self.as_str(), f)
            }
        }
        impl std::str::FromStr for $type {
            type Err = NameError;
            fn from_str(text: &str) -> Result<Self, NameError> {
                Self::parse(text)
            }
        }
        impl TryFrom<String> for $type {
            type Error = NameError;
            fn try_from(text: String) -> Result<Self, NameError> {
                Self::parse(&text)
            }
        }
        impl From<$type> for String {
            fn from(name: $type) -> String {
                name.as_str().to_owned()
            }
        }
        impl AsRef<str> for $type {
            fn as_ref(&self) -> &str {
                self.as_str()
            }
        }
        impl Borrow<str> for $type {
            fn borrow(&self) -> &str {
                self.as_str()
            }
        }
    };
}
pub(crate) use text_traits;

macro_rules! name {
    ($(#[$doc:meta])* $type:ident, $field:literal, $check:path) => {
        $(#[$doc])*
        #[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema)]
        #[serde(try_from = "String", into = "String")]
        #[schemars(inline)]
        pub struct $type(Arc<str>);

        impl $type {
            pub fn as_str(&self) -> &str {
                &self.0
            }
            /// Validates a string as this kind of name.
            pub fn parse(text: &str) -> Result<Self, NameError> {
                match $check(text) {
                    Ok(()) => Ok(Self(Arc::from(text))),
                    Err(rule) => Err(NameError::new($field, text, rule)),
                }
            }
        }
        text_traits!($type);
    };
}

name!(
    /// A function of a namespace: letters, digits, `-` and `_`, not starting with
    /// `-`, at most 64 characters.
    FunctionName, "function name", check_function
);
name!(
    /// A secret of a namespace: `[A-Za-z_][A-Za-z0-9_.-]{0,127}`.
    SecretName, "secret name", check_secret
);

name!(
    /// A topic of a namespace: any text of 1 to 1,024 bytes.
    Topic, "topic", check_topic
);

fn check_function(text: &str) -> Result<(), String> {
    if text.is_empty() {
        return Err("it must not be empty".into());
    }
    let count = text.chars().count();
    if count > limits::NAME_MAX_CHARS {
        return Err(format!(
            "it has {count} characters, the limit is {}",
            limits::NAME_MAX_CHARS
        ));
    }
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || c == '-' || c == '_';
    if text.starts_with('-') || !text.chars().all(is_allowed) {
        return Err(
            "it must have only letters, digits, hyphens and underscores, and not start with a hyphen"
                .into(),
        );
    }
    // This name would collide with the route `/v1/functions/secrets`.
    if text == "secrets" {
        return Err("it is reserved".into());
    }
    Ok(())
}

fn check_secret(text: &str) -> Result<(), String> {
    let count = text.chars().count();
    if count == 0 || count > limits::SECRET_NAME_MAX_CHARS {
        return Err(format!(
            "it must have 1 to {} characters",
            limits::SECRET_NAME_MAX_CHARS
        ));
    }
    let has_valid_start = text.starts_with(|c: char| c.is_ascii_alphabetic() || c == '_');
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || matches!(c, '_' | '.' | '-');
    if !has_valid_start || !text.chars().all(is_allowed) {
        return Err("it must start with a letter or underscore and contain only letters, digits, '_', '.' or '-'".into());
    }
    Ok(())
}

fn check_topic(text: &str) -> Result<(), String> {
    match text.len() {
        0 => Err("it must not be empty".into()),
        1..=limits::TOPIC_MAX_BYTES => Ok(()),
        bytes => Err(format!(
            "it has {bytes} bytes, the limit is {}",
            limits::TOPIC_MAX_BYTES
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Namespace;

    #[test]
    fn function_names_are_validated() {
        for good in ["a", "my-function", "A_1", &"x".repeat(64), "1a", "_a", "2"] {
            assert_eq!(FunctionName::parse(good).unwrap().as_str(), good);
        }
        for bad in [
            "",
            "a/b",
            "naïve",
            "🚀",
            "secrets",
            "a b",
            "-a",
            &"x".repeat(65),
        ] {
            assert!(FunctionName::parse(bad).is_err(), "{bad}");
        }
        let long = FunctionName::parse(&"x".repeat(65)).unwrap_err();
        assert!(long.to_string().contains("65") && long.to_string().contains("64"));
    }

    #[test]
    fn namespace_names_are_validated() {
        for good in ["ab", "a-b", "default", "0x", &"a".repeat(40)] {
            assert!(Namespace::parse(good).is_ok(), "{good}");
        }
        for bad in ["", "a", "-ab", "ab-", "Ab", "a_b", "a.b", &"a".repeat(41)] {
            assert!(Namespace::parse(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn a_rejected_name_is_shown_short_and_escaped() {
        let e = SecretName::parse(&format!("\n{}", "y".repeat(500))).unwrap_err();
        assert!(e.given.len() < 120 && !e.given.contains('\n'));
    }
}
