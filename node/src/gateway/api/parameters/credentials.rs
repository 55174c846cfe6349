//! Parameters of the lists of API keys and operators.

use orama_proto::{Namespace, Timestamp};

use super::{LEVEL, NAMESPACE_NAME};
use crate::gateway::routes::value_types::{Parsed, Text, time};
use crate::gateway::routes::{Parameters, Query, query};

pub(crate) const KEY_NAMESPACE: Query<Parsed<Namespace>> =
    query("namespace", NAMESPACE_NAME, "Only keys of this namespace.");
pub(crate) const KEY_CREATOR: Query<Text> = query(
    "created_by",
    Text,
    "Only keys of this creator: an operator's name, `operator` for the admin token, or a key's id. Their descendants, and keys whose creator is unknown, are included.",
);
pub(crate) const KEYS_SINCE: Query<Parsed<Timestamp>> = query(
    "since",
    Parsed(time),
    "Only keys created since this time: an age such as `12h`, a date, or an RFC 3339 time.",
);
pub(crate) const KEY_FILTERS: Parameters = &[&KEY_NAMESPACE, &LEVEL, &KEY_CREATOR, &KEYS_SINCE];

pub(crate) const OPERATOR_CREATOR: Query<Text> = query(
    "created_by",
    Text,
    "Only operators that this actor created: `operator:NAME`, or `operator` for the admin token.",
);
pub(crate) const OPERATORS_SINCE: Query<Parsed<Timestamp>> = query(
    "since",
    Parsed(time),
    "Only operators created since this time, day or age, such as `2026-01-31` or `12h`.",
);
pub(crate) const OPERATOR_FILTERS: Parameters = &[&OPERATOR_CREATOR, &OPERATORS_SINCE, &LEVEL];
