//! Parameters of the list of dead letters.

use orama_proto::Timestamp;

use super::NEXT_PAGE;
use crate::gateway::routes::value_types::{Flag, Integer, PageSize, Parsed, Text, time};
use crate::gateway::routes::{Parameters, Query, query};

pub(crate) const SINCE: Query<Parsed<Timestamp>> = query(
    "since",
    Parsed(time),
    "Only dead letters that failed since this time: a timestamp (`2026-01-31T18:00:00Z`) or an age (`12h`).",
);
pub(crate) const UNTIL: Query<Parsed<Timestamp>> = query(
    "until",
    Parsed(time),
    "Only dead letters that failed before this time.",
);
pub(crate) const ERROR: Query<Text> = query(
    "error",
    Text,
    "Only dead letters whose error contains this text.",
);
pub(crate) const INPUT: Query<Flag> = query("input", Flag, "`1` includes the function's input.");
pub(crate) const COUNT: Query<Flag> = query(
    "count",
    Flag,
    "`1` also counts the matching dead letters of all pages.",
);
pub(crate) const LIMIT: Query<PageSize> = query(
    "limit",
    PageSize {
        default: 100,
        max: 1_000,
    },
    "The maximum number of dead letters.",
);
pub(crate) const AFTER: Query<Integer> = query("after", Integer, NEXT_PAGE);
pub(crate) const DEAD_LETTERS: Parameters =
    &[&SINCE, &UNTIL, &ERROR, &INPUT, &COUNT, &LIMIT, &AFTER];
