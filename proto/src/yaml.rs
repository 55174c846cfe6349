//! Parses YAML files, keeping each scalar as the text in the file.
//!
//! YAML infers the type of unquoted scalars: `01234` is a number, `NO` is false and `1.10` is 1.1. Converting such a
//! value back to text would change it. So scalars stay text here, and each setting decides which values it accepts.

use std::collections::BTreeMap;
use std::fmt;

use serde::de::{
    Deserialize, DeserializeSeed, Deserializer, IgnoredAny, MapAccess, SeqAccess, Visitor,
};
use serde_json::Value;
use serde_saphyr::{NonFiniteFloatPolicy, from_str_with_options, with_deserializer_from_str};

/// A value of a YAML file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Yaml {
    /// Nothing, `~` or `null`, without quotes.
    Nothing,
    /// A scalar as it is written, without its quotes.
    Text(String),
    List(Vec<Yaml>),
    Mapping(Mapping),
}

pub type Mapping = BTreeMap<String, Yaml>;

impl Yaml {
    /// The text of a scalar.
    pub fn text(&self) -> Option<&str> {
        match self {
            Self::Text(text) => Some(text),
            _ => None,
        }
    }
}

/// Formats a value for error messages: a scalar as it is written, other values by their kind.
impl fmt::Display for Yaml {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Nothing => f.write_str("nothing"),
            Self::Text(text) => write!(f, "{text:?}"),
            Self::List(_) => f.write_str("a list"),
            Self::Mapping(_) => f.write_str("a mapping"),
        }
    }
}

/// Parses a file that contains a mapping. An empty file is an empty mapping.
///
/// # Errors
/// A message with the line number, if the text is not YAML or not a mapping.
pub fn read_mapping(text: &str) -> Result<Mapping, String> {
    // The file is read twice: first to learn which values are scalars, then to read those as strings. A single pass
    // would convert them to their inferred types.
    let options = serde_saphyr::options! {
        // Keeps values such as the commit hash 12e4567 as strings. YAML would read them as floats that overflow.
        non_finite_float_policy: NonFiniteFloatPolicy::AsString,
    };
    let kinds: Value = from_str_with_options(text, options).map_err(|e| user_message(&e))?;
    let parsed = with_deserializer_from_str(text, |deserializer| {
        AsWritten(&kinds).deserialize(deserializer)
    });
    match parsed.map_err(|e| user_message(&e))? {
        Yaml::Nothing => Ok(Mapping::new()),
        Yaml::Mapping(mapping) => Ok(mapping),
        other => Err(format!(
            "expected a mapping of keys to values, found {other}"
        )),
    }
}

/// The error message without the library's advice for programmers.
fn user_message(error: &impl std::fmt::Display) -> String {
    let text = error.to_string();
    let text = text.strip_prefix("error: ").unwrap_or(&text);
    text.replace(", set DuplicateKeyPolicy in Options if acceptable", "")
}

/// Reads the text of a value whose type is already known.
struct AsWritten<'a>(&'a Value);

impl<'de> DeserializeSeed<'de> for AsWritten<'_> {
    type Value = Yaml;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Yaml, D::Error> {
        match self.0 {
            Value::Null => IgnoredAny::deserialize(deserializer).map(|_| Yaml::Nothing),
            Value::Array(_) => deserializer.deserialize_seq(self),
            Value::Object(_) => deserializer.deserialize_map(self),
            Value::Bool(_) | Value::Number(_) | Value::String(_) => {
                String::deserialize(deserializer).map(Yaml::Text)
            }
        }
    }
}

impl<'de> Visitor<'de> for AsWritten<'_> {
    type Value = Yaml;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the same structure as in the first parsing pass")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Yaml, A::Error> {
        let mut list = Vec::new();
        for kind in self.0.as_array().into_iter().flatten() {
            list.extend(items.next_element_seed(AsWritten(kind))?);
        }
        Ok(Yaml::List(list))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<Yaml, A::Error> {
        let mut mapping = Mapping::new();
        while let Some(name) = entries.next_key::<String>()? {
            let kind = self.0.get(&name).unwrap_or(&Value::Null);
            let value = entries.next_value_seed(AsWritten(kind))?;
            mapping.insert(name, value);
        }
        Ok(Yaml::Mapping(mapping))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    /// Parses the text after `a:`.
    fn value(written: &str) -> Yaml {
        read_mapping(&format!("a: {written}\n"))
            .unwrap_or_else(|e| panic!("{written}: {e}"))
            .remove("a")
            .unwrap()
    }

    #[test]
    fn duplicate_key_error_names_the_key_and_line() {
        let error = read_mapping("name: f\npublic: true\npublic: true\n").unwrap_err();
        assert!(
            error.starts_with("line 3 column 1: duplicate mapping key: public\n"),
            "{error}"
        );
        assert!(!error.contains("Options"), "{error}");
    }

    #[test]
    fn scalars_are_not_converted_to_inferred_types() {
        for text in [
            "01234",
            "1.10",
            "+49123",
            "NO",
            "no",
            "Yes",
            "on",
            "off",
            "y",
            "true",
            "FALSE",
            "1_000",
            "0x1F",
            "0o17",
            "0b11",
            "1e3",
            "12e4567",
            "-12e4567",
            ".inf",
            "-.INF",
            ".nan",
            "1.0",
            "-0",
            "00",
            "12:30:45",
            "2024-01-02",
            "123456789012345678901234567890",
            "0.1000000000000000055511151231257827",
            "=",
            "nUll",
            "a b",
            "a#b",
            "http://a/b?c=d",
            "50%",
            "-x",
            "1,5",
        ] {
            assert_eq!(value(text), Yaml::Text(text.into()), "{text}");
            assert_eq!(value(&format!("\"{text}\"")), Yaml::Text(text.into()));
            assert_eq!(value(&format!("'{text}' # why")), Yaml::Text(text.into()));
        }
        for nothing in ["", "~", "null", "NULL", "# a comment"] {
            assert_eq!(value(nothing), Yaml::Nothing, "{nothing}");
        }
        assert_eq!(value("'null'"), Yaml::Text("null".into()));
        assert_eq!(value("''"), Yaml::Text(String::new()));
        assert_eq!(value("|\n  007\n  no\n"), Yaml::Text("007\nno\n".into()));
    }

    #[test]
    fn lists_mappings_anchors_and_aliases_are_parsed() {
        let parsed = read_mapping(
            "base: &base {NO: 01, 1.10: [1.10, ~, {no: off}]}\nsame: *base\nmore:\n  <<: *base\n  NO: 02\n",
        )
        .unwrap();
        let text = |text: &str| Yaml::Text(text.into());
        let inner = Yaml::Mapping([("no".to_owned(), text("off"))].into());
        let list = Yaml::List(vec![text("1.10"), Yaml::Nothing, inner]);
        let mapping = |first| {
            Yaml::Mapping(
                [
                    ("NO".to_owned(), text(first)),
                    ("1.10".to_owned(), list.clone()),
                ]
                .into(),
            )
        };
        assert_eq!(parsed["base"], mapping("01"));
        assert_eq!(parsed["same"], mapping("01"));
        assert_eq!(parsed["more"], mapping("02"));
    }

    #[test]
    fn empty_file_is_accepted_and_invalid_mappings_are_rejected() {
        for empty in ["", "\n\n", "# nothing\n", "---\n", "\u{feff}"] {
            assert_eq!(read_mapping(empty), Ok(Mapping::new()), "{empty:?}");
        }
        for wrong in [
            "- a",
            "a",
            "a: [",
            "a: 1\na: 2",
            "a: 1\n---\nb: 2",
            "a: b: c",
            "a: *b",
        ] {
            assert!(read_mapping(wrong).is_err(), "{wrong}");
        }
    }

    proptest! {
        /// An unquoted word is either null or kept verbatim.
        #[test]
        fn plain_words_are_never_changed(word in "[+.0-9a-zA-Z_][-+.0-9a-zA-Z_]{0,11}") {
            match value(&word) {
                Yaml::Text(text) => prop_assert_eq!(text, word),
                Yaml::Nothing => prop_assert!(["null", "Null", "NULL"].contains(&word.as_str())),
                other => prop_assert!(false, "{} became {}", word, other),
            }
        }

        /// Any file is accepted or rejected, without a panic.
        #[test]
        fn arbitrary_text_does_not_panic(text in "[-a:#\\[\\]{}&*!|>'\"%@`,?<~ \n\t0]{0,40}") {
            let _ = read_mapping(&text);
        }
    }
}
