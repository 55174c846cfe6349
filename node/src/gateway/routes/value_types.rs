//! The types of query parameters. Each parses a value, and has the schema that describes what it accepts.

use std::ops::RangeInclusive;

use orama_proto::quantities::parse_duration;
use orama_proto::{ApiError, Timestamp};
use serde_json::{Value, json};

/// What errors and the reference say about a parameter.
#[derive(Debug)]
pub(crate) struct Label {
    pub(crate) name: &'static str,
    pub(crate) description: &'static str,
}

impl Label {
    /// The error for a value that is not `expected`.
    pub(crate) fn must_be(&self, expected: &str) -> ApiError {
        ApiError::validation(format!("{} must be {expected}", self.name))
    }
}

pub(crate) trait ValueType {
    type Value;
    const IS_REQUIRED: bool = false;

    /// `text` is decoded, and `None` if the query lacks the parameter.
    fn parse(&self, label: &Label, text: Option<&str>) -> Result<Self::Value, ApiError>;

    fn schema(&self) -> Value {
        json!({"type": "string"})
    }

    /// Adds the range and the default to a description.
    fn describe(&self, description: &str) -> String {
        description.into()
    }
}

/// Any text.
#[derive(Debug)]
pub(crate) struct Text;

impl ValueType for Text {
    type Value = Option<String>;

    fn parse(&self, _: &Label, text: Option<&str>) -> Result<Self::Value, ApiError> {
        Ok(text.map(String::from))
    }
}

/// 1 or 0. Without a value it is 1.
#[derive(Debug)]
pub(crate) struct Flag;

impl ValueType for Flag {
    type Value = bool;

    fn parse(&self, label: &Label, text: Option<&str>) -> Result<bool, ApiError> {
        match text {
            None | Some("0" | "false") => Ok(false),
            Some("1" | "true" | "") => Ok(true),
            Some(_) => Err(label.must_be("1 or 0")),
        }
    }

    fn schema(&self) -> Value {
        json!({"type": "boolean"})
    }
}

/// A whole number from 0.
#[derive(Debug)]
pub(crate) struct Integer;

impl ValueType for Integer {
    type Value = Option<u64>;

    fn parse(&self, label: &Label, text: Option<&str>) -> Result<Self::Value, ApiError> {
        text.map(|text| text.parse().map_err(|_| label.must_be("a whole number")))
            .transpose()
    }

    fn schema(&self) -> Value {
        json!({"type": "integer", "minimum": 0})
    }
}

/// A whole number that is rejected outside its range.
#[derive(Debug)]
pub(crate) struct InRange {
    pub(crate) range: RangeInclusive<u64>,
    pub(crate) default: u64,
}

impl ValueType for InRange {
    type Value = u64;

    fn parse(&self, label: &Label, text: Option<&str>) -> Result<u64, ApiError> {
        let number = Integer.parse(label, text)?.unwrap_or(self.default);
        if self.range.contains(&number) {
            Ok(number)
        } else {
            Err(label.must_be(&format!(
                "from {} to {}",
                self.range.start(),
                self.range.end()
            )))
        }
    }

    fn schema(&self) -> Value {
        json!({"type": "integer", "minimum": self.range.start(), "maximum": self.range.end(), "default": self.default})
    }

    fn describe(&self, description: &str) -> String {
        let Self { range, default } = self;
        format!(
            "{description} From {} to {}. Default: {default}.",
            range.start(),
            range.end()
        )
    }
}

/// The `limit` of a list. A value outside the range counts as the nearest one in it, because clients of the Orama
/// Network rely on that. The response's cursor leads to the rest.
#[derive(Debug)]
pub(crate) struct PageSize {
    pub(crate) default: usize,
    pub(crate) max: usize,
}

impl ValueType for PageSize {
    type Value = usize;

    fn parse(&self, label: &Label, text: Option<&str>) -> Result<usize, ApiError> {
        let size = Integer.parse(label, text)?;
        Ok(size.map_or(self.default, |size| size.clamp(1, self.max as u64) as usize))
    }

    fn schema(&self) -> Value {
        json!({"type": "integer", "minimum": 1, "maximum": self.max, "default": self.default})
    }

    fn describe(&self, description: &str) -> String {
        let Self { default, max } = self;
        format!("{description} It is clamped to the range from 1 to {max}. Default: {default}.")
    }
}

/// One of a few names.
#[derive(Debug)]
pub(crate) struct OneOf<T: 'static>(pub(crate) &'static [(&'static str, T)]);

impl<T> OneOf<T> {
    fn names(&self) -> Vec<&'static str> {
        self.0.iter().map(|(name, _)| *name).collect()
    }
}

impl<T: Copy> ValueType for OneOf<T> {
    type Value = Option<T>;

    fn parse(&self, label: &Label, text: Option<&str>) -> Result<Self::Value, ApiError> {
        let Some(text) = text else {
            return Ok(None);
        };
        match self.0.iter().find(|(name, _)| *name == text) {
            Some((_, value)) => Ok(Some(*value)),
            None => {
                let mut names = self.names();
                let last = names.pop().unwrap_or_default();
                Err(label.must_be(&format!("{} or {last}", names.join(", "))))
            }
        }
    }

    fn schema(&self) -> Value {
        json!({"type": "string", "enum": self.names()})
    }
}

/// A text with its own parser.
#[derive(Debug)]
pub(crate) struct Parsed<T>(pub(crate) fn(&Label, &str) -> Result<T, ApiError>);

impl<T> ValueType for Parsed<T> {
    type Value = Option<T>;

    fn parse(&self, label: &Label, text: Option<&str>) -> Result<Self::Value, ApiError> {
        text.map(|text| self.0(label, text)).transpose()
    }
}

/// Parses a time, a day or an age.
pub(crate) fn time(label: &Label, text: &str) -> Result<Timestamp, ApiError> {
    // An age needs a unit, because a bare number might be meant as a Unix timestamp.
    let age = parse_duration(text).filter(|_| text.ends_with(|c: char| c.is_alphabetic()));
    let day = || Timestamp::parse(&format!("{text}T00:00:00Z"));
    Timestamp::parse(text)
        .or_else(day)
        .or_else(|| age.map(Timestamp::ago))
        .ok_or_else(|| {
            label.must_be("a time such as 2026-01-31T18:00:00Z, a day such as 2026-01-31, or an age such as 12h")
        })
}

/// A parameter that must be in the query.
#[derive(Debug)]
pub(crate) struct Required<T>(pub(crate) T);

impl<V, T: ValueType<Value = Option<V>>> ValueType for Required<T> {
    type Value = V;
    const IS_REQUIRED: bool = true;

    fn parse(&self, label: &Label, text: Option<&str>) -> Result<V, ApiError> {
        let Label { name, description } = label;
        self.0.parse(label, text)?.ok_or_else(|| {
            ApiError::validation(format!("the parameter {name} is missing. {description}"))
        })
    }

    fn schema(&self) -> Value {
        self.0.schema()
    }
}

/// A parameter whose empty value counts as absent.
#[derive(Debug)]
pub(crate) struct UnlessEmpty<T>(pub(crate) T);

impl<T: ValueType> ValueType for UnlessEmpty<T> {
    type Value = T::Value;

    fn parse(&self, label: &Label, text: Option<&str>) -> Result<T::Value, ApiError> {
        self.0.parse(label, text.filter(|text| !text.is_empty()))
    }

    fn schema(&self) -> Value {
        self.0.schema()
    }
}

#[cfg(test)]
mod tests {
    use super::super::query;
    use super::*;

    fn read<T: ValueType>(value_type: T, text: &str) -> Result<T::Value, String> {
        query("x", value_type, "An example.")
            .read(text)
            .map_err(|error| error.message)
    }

    #[test]
    fn a_flag_without_a_value_is_set() {
        assert_eq!(read(Flag, "x"), Ok(true));
        assert_eq!(read(Flag, "y=1&x=false"), Ok(false));
        assert_eq!(read(Flag, "x=yes"), Err("x must be 1 or 0".into()));
        let flag = query("x", Flag, "An example.");
        assert_eq!(flag.read_if_given("y=1"), Ok(None));
        assert_eq!(flag.read_if_given("x=0"), Ok(Some(false)));
    }

    #[test]
    fn errors_name_the_parameter_and_what_it_accepts() {
        let choices = || OneOf(&[("a", 1), ("b", 2), ("c", 3)]);
        assert_eq!(read(choices(), "x=b"), Ok(Some(2)));
        assert_eq!(read(choices(), "x="), Err("x must be a, b or c".into()));
        assert_eq!(read(UnlessEmpty(choices()), "x="), Ok(None));
        assert_eq!(read(Required(Text), "x="), Ok(String::new()));
        assert_eq!(
            read(Required(Text), "y=1"),
            Err("the parameter x is missing. An example.".into())
        );
        for text in ["x=", "x=-1", "x=1.5", "x=%201", "x=18446744073709551616"] {
            assert_eq!(read(Integer, text), Err("x must be a whole number".into()));
        }
    }

    proptest::proptest! {
        #[test]
        fn a_number_is_never_read_outside_its_schema(number in proptest::prop_oneof![0..70u64, proptest::num::u64::ANY]) {
            let text = format!("x={number}");
            let is_inside = (1..=60).contains(&number);
            let bounded = read(InRange { range: 1..=60, default: 5 }, &text);
            assert_eq!(bounded.ok(), is_inside.then_some(number));
            let size = read(PageSize { default: 5, max: 60 }, &text).unwrap() as u64;
            assert!((1..=60).contains(&size));
            assert_eq!(size == number, is_inside);
        }
    }
}
