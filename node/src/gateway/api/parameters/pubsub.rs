//! Parameters of subscriptions, presence and open topics.

use orama_proto::{ApiError, Topic};

use super::{API_KEY, TOKEN};
use crate::gateway::routes::value_types::{Label, Required, Text, ValueType};
use crate::gateway::routes::{Parameters, Query, query};

pub(crate) const TOPIC: Query<TopicName> = query("topic", TopicName, "The topic.");
pub(crate) const PRESENCE: Query<Text> = query(
    "presence",
    Text,
    "`true` enables presence: other subscribers see this member.",
);
pub(crate) const MEMBER_ID: Query<Text> =
    query("member_id", Text, "With `presence`: the member's id.");
pub(crate) const MEMBER_META: Query<Text> = query(
    "member_meta",
    Text,
    "With `presence`: JSON metadata that other subscribers see.",
);
pub(crate) const SUBSCRIPTION: Parameters = &[
    &TOPIC,
    &PRESENCE,
    &MEMBER_ID,
    &MEMBER_META,
    &API_KEY,
    &TOKEN,
];
pub(crate) const PATTERN: Query<Required<Text>> = query(
    "pattern",
    Required(Text),
    "The pattern, exactly as it was allowed.",
);

/// A required topic, with the error message that clients of the Orama Network know.
#[derive(Debug)]
pub(crate) struct TopicName;

impl ValueType for TopicName {
    type Value = Topic;
    const IS_REQUIRED: bool = true;

    fn parse(&self, _: &Label, text: Option<&str>) -> Result<Topic, ApiError> {
        match text {
            None | Some("") => Err(ApiError::validation("missing 'topic'")),
            Some(text) => Ok(Topic::parse(text)?),
        }
    }
}
