//! Parameters of SQL reads.

use crate::gateway::routes::value_types::{Flag, Required, Text};
use crate::gateway::routes::{Parameters, Query, query};

// The body has fields of the same names, which take precedence. Both are parsed together.
pub(crate) const READ_LEVEL: Query<Text> = query(
    "level",
    Text,
    "Read consistency: `linearizable` (or `strong`), `weak` or `none`.",
);
pub(crate) const CONSISTENCY: Query<Text> = query("consistency", Text, "An alias of `level`.");
pub(crate) const FRESHNESS: Query<Text> = query(
    "freshness",
    Text,
    "With level `none`: the maximum staleness of the result, such as `2s`.",
);
pub(crate) const FRESHNESS_STRICT: Query<Flag> = query(
    "freshness_strict",
    Flag,
    "`1`, with `freshness`: a replica does not serve the read until it has applied the writes that it knows of.",
);
pub(crate) const READ_OPTIONS: Parameters =
    &[&READ_LEVEL, &CONSISTENCY, &FRESHNESS, &FRESHNESS_STRICT];

pub(crate) const AT: Query<Required<Text>> = query(
    "at",
    Required(Text),
    "The time, with a time zone, such as `2026-01-31T18:00:00Z`.",
);
