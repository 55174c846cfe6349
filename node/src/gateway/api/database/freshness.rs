//! Parses the consistency level of a read from body fields, or from rqlite's query parameters. The body takes
//! precedence.

use std::borrow::Cow;

use orama_actors::database::{Fields, read_options};
use orama_proto::ApiError;
use orama_proto::sql::ReadOptions;

use super::to_api_error;
use crate::gateway::api::parameters::database::{
    CONSISTENCY, FRESHNESS, FRESHNESS_STRICT, READ_LEVEL,
};

/// The body fields that set the consistency level.
pub(super) const FIELDS: &[&str] = &["level", "consistency", "freshness", "freshness_strict"];

/// The requested freshness.
#[derive(Debug, Default)]
pub(super) struct RequestedFreshness {
    /// The field's name and value. The field is `level` or its alias `consistency`, which functions use.
    level: Option<(&'static str, String)>,
    freshness: Option<String>,
    /// `freshness_strict`.
    strict: Option<bool>,
}

impl RequestedFreshness {
    /// Reads the fields of a body.
    ///
    /// # Errors
    /// 400 that names the field.
    pub(super) fn read(fields: &Fields<'_>) -> Result<Self, ApiError> {
        let text = |name| {
            let text = fields.text(name).map_err(to_api_error)?;
            Ok::<_, ApiError>(text.map(Cow::into_owned))
        };
        let level = match (text("level")?, text("consistency")?) {
            (Some(level), Some(other)) if !level.eq_ignore_ascii_case(&other) => {
                return Err(ApiError::validation(
                    "consistency: is an alias of level and conflicts with it",
                ));
            }
            (Some(level), _) => Some(("level", level)),
            (None, other) => other.map(|level| ("consistency", level)),
        };
        Ok(Self {
            level,
            freshness: text("freshness")?,
            strict: fields.flag("freshness_strict").map_err(to_api_error)?,
        })
    }

    /// Builds the read options, using query parameters for fields that the body omits.
    ///
    /// # Errors
    /// 400 that names the field.
    pub(super) fn options(self, query: &str) -> Result<ReadOptions, ApiError> {
        let mut level = self.level;
        for (name, parameter) in [("level", READ_LEVEL), ("consistency", CONSISTENCY)] {
            if level.is_none() {
                level = parameter.read(query)?.map(|level| (name, level));
            }
        }
        let freshness = match self.freshness {
            Some(freshness) => Some(freshness),
            None => FRESHNESS.read(query)?,
        };
        let strict = match self.strict {
            Some(strict) => strict,
            None => FRESHNESS_STRICT.read(query)?,
        };
        let level = level.as_ref().map(|(name, level)| (*name, level.as_str()));
        read_options(level, freshness.as_deref(), strict).map_err(to_api_error)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use orama_actors::database::UnknownFields;
    use orama_proto::sql::ReadLevel;

    use super::*;

    fn level(level: &str) -> RequestedFreshness {
        RequestedFreshness {
            level: Some(("level", level.into())),
            ..RequestedFreshness::default()
        }
    }

    #[test]
    fn body_takes_precedence_over_query() {
        let read = |requested: RequestedFreshness, query| requested.options(query).unwrap();
        let unset = RequestedFreshness::default;
        assert_eq!(read(unset(), ""), ReadOptions::default());
        assert_eq!(read(unset(), "level=NONE").level, ReadLevel::None);
        assert_eq!(read(unset(), "consistency=weak").level, ReadLevel::Weak);
        assert_eq!(
            read(level("strong"), "level=none").level,
            ReadLevel::Linearizable
        );
        let options = read(unset(), "level=none&freshness=1m30s&freshness_strict");
        assert_eq!(options.freshness, Some(Duration::from_secs(90)));
        assert!(options.strict);
    }

    #[test]
    fn invalid_options_name_the_field() {
        let parse_error =
            |requested: RequestedFreshness, query| requested.options(query).unwrap_err();
        let error = parse_error(level("fresh"), "");
        assert_eq!(error.code.status(), 400);
        assert!(error.message.starts_with("level"), "{error}");
        let body = |json: &str| {
            let fields = Fields::from_request(json.as_bytes(), &[FIELDS], UnknownFields::Rejected);
            RequestedFreshness::read(&fields.unwrap())
        };
        let both = body(r#"{"level":"weak","consistency":"none"}"#).unwrap_err();
        assert!(both.message.starts_with("consistency"), "{both}");
        let same = body(r#"{"level":"Weak","consistency":"WEAK"}"#).unwrap();
        assert_eq!(same.options("").unwrap().level, ReadLevel::Weak);
        let error = parse_error(body(r#"{"consistency":"fresh"}"#).unwrap(), "");
        assert!(
            error.message.starts_with("consistency is \"fresh\""),
            "{error}"
        );
        let long = parse_error(level(&"x".repeat(1000)), "");
        assert!(long.message.len() < 250, "{long}");
        for (query, field) in [
            ("freshness=soon", "freshness"),
            ("freshness_strict=yes", "freshness_strict"),
            ("level=", ""),
        ] {
            let read = RequestedFreshness::default().options(query);
            match field {
                "" => assert_eq!(read.unwrap().level, ReadLevel::Linearizable),
                field => assert!(read.unwrap_err().message.starts_with(field)),
            }
        }
    }
}
