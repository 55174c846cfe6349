//! Declares the query parameters and headers, with one file per feature. The route table lists them, and the handlers
//! read them with `call.get(&PARAMETER)`.

pub(super) mod audit;
pub(super) mod backup;
pub(super) mod cluster;
pub(super) mod credentials;
pub(super) mod database;
pub(super) mod durable_objects;
pub(super) mod events;
pub(super) mod functions;
pub(super) mod invoke;
pub(super) mod logs;
pub(super) mod pubsub;
pub(super) mod reports;
pub(super) mod storage;
pub(super) mod workflows;

use orama_proto::{FunctionName, Namespace};

use crate::gateway::path::FunctionRef;
use crate::gateway::routes::value_types::{Flag, OneOf, Parsed, Text};
use crate::gateway::routes::{Query, query};

const NEXT_PAGE: &str = "Pagination cursor: `next` from the previous response.";
const NAMESPACE_NAME: Parsed<Namespace> = Parsed(|_, text| Ok(Namespace::parse(text)?));

/// How fresh the metadata of a read must be.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Level {
    Linearizable,
    None,
}

pub(super) const LEVEL: Query<OneOf<Level>> = query(
    "level",
    OneOf(&[("linearizable", Level::Linearizable), ("none", Level::None)]),
    "Read consistency of the metadata: `linearizable` or `none`.",
);
pub(super) const FUNCTION: Query<Parsed<FunctionName>> = query(
    "function",
    Parsed(|_, text| FunctionRef::without_version(text)),
    "Only this function.",
);
pub(super) const USED: Query<Flag> =
    query("used", Flag, "`1` includes when each item was last used.");

/// For WebSockets, where browsers cannot send headers. The pipeline reads them.
const API_KEY: Query<Text> = query("api_key", Text, "An API key, instead of a header.");
const TOKEN: Query<Text> = query(
    "token",
    Text,
    "A token, instead of a header; `jwt` is an alias.",
);
