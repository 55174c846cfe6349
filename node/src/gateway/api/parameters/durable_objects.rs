//! Parameters of the routes about Durable Objects.

use orama_proto::durable_objects::ObjectId;

use super::NEXT_PAGE;
use crate::gateway::routes::value_types::{PageSize, Parsed, Text};
use crate::gateway::routes::{Query, query};

const OBJECT_ID: Parsed<ObjectId> = Parsed(|label, text| {
    text.parse()
        .map_err(|_| label.must_be("64 hexadecimal digits"))
});

pub(crate) const ID: Query<Parsed<ObjectId>> = query(
    "id",
    OBJECT_ID,
    "The object's id. Give either `id` or `name`.",
);
pub(crate) const NAME: Query<Text> = query(
    "name",
    Text,
    "The name from which the object's id is derived.",
);
pub(crate) const CONFIRM: Query<Text> = query(
    "confirm",
    Text,
    "The class's name again. Without it, the error is `CONFIRMATION_REQUIRED`.",
);
pub(crate) const LIMIT: Query<PageSize> = query(
    "limit",
    PageSize {
        default: 100,
        max: 1_000,
    },
    "The size of a page.",
);
pub(crate) const AFTER_OBJECT: Query<Parsed<ObjectId>> = query("after", OBJECT_ID, NEXT_PAGE);
pub(crate) const PREFIX: Query<Text> =
    query("prefix", Text, "Only keys that start with this text.");
pub(crate) const AFTER_KEY: Query<Text> = query("after", Text, NEXT_PAGE);
