//! Reads the fields of a JSON object by name. Each may occur only once and must have the right type. Errors name a
//! field by its path. The caller chooses whether unknown fields are rejected.

use std::borrow::Cow;
use std::fmt::{self, Display};

use orama_proto::manifest::did_you_mean;
use orama_proto::sql::{SqlError, SqlValue};
use serde::de::{Deserializer, Error, MapAccess, Visitor};
use serde_json::value::RawValue;

use super::value::{
    Text, args, elements, expect_kind, not_json, present, quote_for_error, string, text, type_error,
};

/// How unknown fields are handled.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum UnknownFields {
    /// Ignore them, so that a function built for a later release still works.
    Ignored,
    /// Reject them, so that a misspelt field is noticed.
    Rejected,
}

/// An object whose fields are not parsed yet.
#[derive(Debug)]
pub struct Fields<'a> {
    /// The path of the object; empty for the request itself.
    path: String,
    entries: Vec<(&'static str, &'a RawValue)>,
}

impl<'a> Fields<'a> {
    /// Reads the top-level object of a request. `known` are groups of names of fields.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT`: not JSON, not an object, a field twice or not known.
    pub fn from_request(
        json: &'a [u8],
        known: &[&[&'static str]],
        unknown: UnknownFields,
    ) -> Result<Self, SqlError> {
        let text = text(json, "the request")?;
        if text.trim_ascii().is_empty() {
            return Err(SqlError::invalid("the request: empty, not valid JSON"));
        }
        let raw = serde_json::from_str(text).map_err(|e| not_json("the request", &e))?;
        Self::from_object(raw, String::new(), known, unknown)
    }

    /// Reads an object within a request.
    pub fn from_object(
        raw: &'a RawValue,
        path: String,
        known: &[&[&'static str]],
        unknown: UnknownFields,
    ) -> Result<Self, SqlError> {
        let mut entries: Vec<(&'static str, &'a RawValue)> = Vec::new();
        let location = if path.is_empty() {
            "the request"
        } else {
            &path
        };
        members(raw, location, |key, value| {
            // Names are case-insensitive, because Go clients send the names of their struct fields.
            let matches_key = |name: &&&'static str| name.eq_ignore_ascii_case(&key);
            let Some(name) = known.iter().copied().flatten().find(matches_key) else {
                return match unknown {
                    UnknownFields::Ignored => Ok(()),
                    UnknownFields::Rejected => Err(SqlError::invalid(format!(
                        "{location}: unknown field {}{}; known are {}",
                        quote_for_error(&key),
                        did_you_mean(&key, &known.concat()),
                        known.concat().join(", ")
                    ))),
                };
            };
            if entries.iter().any(|(other, _)| other == name) {
                return Err(SqlError::invalid(format!("{location}: {name} comes twice")));
            }
            entries.push((name, value));
            Ok(())
        })?;
        Ok(Self { path, entries })
    }

    /// The path of a field, as errors name it. It is formatted only for an error.
    pub fn path(&self, name: &str) -> impl Display {
        fmt::from_fn(move |f| match self.path.as_str() {
            "" => f.write_str(name),
            path => write!(f, "{path}.{name}"),
        })
    }

    /// A field as JSON. `null` counts as missing.
    pub fn raw(&self, name: &str) -> Option<&'a RawValue> {
        let entry = self.entries.iter().find(|(known, _)| *known == name);
        present(entry.map(|(_, raw)| *raw))
    }

    /// # Errors
    /// `INVALID_ARGUMENT`, which names the field.
    pub fn text(&self, name: &str) -> Result<Option<Cow<'a, str>>, SqlError> {
        self.raw(name)
            .map(|raw| string(raw, self.path(name)))
            .transpose()
    }

    /// # Errors
    /// As [`Self::text`].
    pub fn flag(&self, name: &str) -> Result<Option<bool>, SqlError> {
        let flag = |raw: &RawValue| match raw.get() {
            "true" => Ok(true),
            "false" => Ok(false),
            _ => Err(type_error(raw, "true or false", self.path(name))),
        };
        self.raw(name).map(flag).transpose()
    }

    /// An integer of 64 bits.
    pub fn integer(&self, name: &str) -> Result<Option<i64>, SqlError> {
        let parse_integer = |raw: &RawValue| {
            let number = raw.get().parse();
            number.map_err(|_| type_error(raw, "a whole number of 64 bits", self.path(name)))
        };
        self.raw(name).map(parse_integer).transpose()
    }

    /// The arguments of a statement.
    pub fn args(&self, name: &str) -> Result<Vec<SqlValue>, SqlError> {
        args(self.raw(name), self.path(name))
    }

    /// An array of at most `max` elements, which `read` parses, given their paths.
    ///
    /// # Errors
    /// As [`Self::text`], and errors of `read`.
    pub fn list<T>(
        &self,
        name: &str,
        max: usize,
        read: impl Fn(&'a RawValue, String) -> Result<T, SqlError>,
    ) -> Result<Option<Vec<T>>, SqlError> {
        let Some(raw) = self.raw(name) else {
            return Ok(None);
        };
        let path = self.path(name);
        let (elements, count) = elements(raw, max, &path)?;
        if count > max {
            return Err(SqlError::invalid(format!(
                "{path}: {count} elements, the limit is {max}"
            )));
        }
        let elements = elements.into_iter().enumerate();
        let entries = elements.map(|(index, raw)| read(raw, format!("{path}[{index}]")));
        entries.collect::<Result<_, _>>().map(Some)
    }

    /// An array of at most `max` texts.
    pub fn texts(&self, name: &str, max: usize) -> Result<Option<Vec<Cow<'a, str>>>, SqlError> {
        self.list(name, max, string)
    }

    /// An object with at most `max` fields of any name, in order.
    ///
    /// # Errors
    /// As [`Self::text`]; a field that occurs twice.
    pub fn pairs(
        &self,
        name: &str,
        max: usize,
    ) -> Result<Vec<(Cow<'a, str>, &'a RawValue)>, SqlError> {
        let mut entries: Vec<(Cow<'a, str>, &'a RawValue)> = Vec::new();
        let Some(raw) = self.raw(name) else {
            return Ok(entries);
        };
        let path = self.path(name);
        members(raw, &path, |key, value| {
            if entries.iter().any(|(known, _)| *known == key) {
                let key = quote_for_error(&key);
                return Err(SqlError::invalid(format!("{path}: {key} comes twice")));
            }
            if entries.len() == max {
                return Err(SqlError::invalid(format!(
                    "{path}: more fields than {max}, the limit"
                )));
            }
            entries.push((key, value));
            Ok(())
        })?;
        Ok(entries)
    }
}

/// Passes each member of an object to `on_member`, and stops at its first error.
fn members<'a>(
    raw: &'a RawValue,
    location: impl Display,
    on_member: impl FnMut(Cow<'a, str>, &'a RawValue) -> Result<(), SqlError>,
) -> Result<(), SqlError> {
    // serde would also accept an array here.
    expect_kind(raw, "an object", &location)?;
    let mut first_error = None;
    let read = serde_json::Deserializer::from_str(raw.get()).deserialize_map(Members {
        on_member,
        first_error: &mut first_error,
    });
    match (first_error, read) {
        (Some(error), _) => Err(error),
        (None, Ok(())) => Ok(()),
        // The JSON syntax was already validated, so only decoding a field name can fail here.
        (None, Err(_)) => Err(SqlError::invalid(format!(
            "{location}: a field name has an invalid Unicode escape"
        ))),
    }
}

struct Members<'r, F> {
    on_member: F,
    first_error: &'r mut Option<SqlError>,
}

impl<'a, F> Visitor<'a> for Members<'_, F>
where
    F: FnMut(Cow<'a, str>, &'a RawValue) -> Result<(), SqlError>,
{
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'a>>(mut self, mut map: A) -> Result<(), A::Error> {
        while let Some((Text(key), value)) = map.next_entry::<Text<'a>, &'a RawValue>()? {
            if let Err(error) = (self.on_member)(key, value) {
                *self.first_error = Some(error);
                return Err(A::Error::custom("refused"));
            }
        }
        Ok(())
    }
}
