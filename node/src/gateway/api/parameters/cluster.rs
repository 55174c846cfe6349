//! Parameters of the routes about nodes.

use crate::gateway::routes::value_types::{Flag, Text};
use crate::gateway::routes::{Query, query};

pub(crate) const WITHOUT: Query<Text> = query(
    "without",
    Text,
    "A member's name or id. Its `only_copy_of` then lists the data that no other member has.",
);
pub(crate) const UNDO: Query<Flag> = query(
    "undo",
    Flag,
    "`1` cancels the drain and makes the node active again.",
);
