//! Parameters of the routes that deploy, list and delete functions and secrets.

use crate::gateway::routes::value_types::{Flag, Integer};
use crate::gateway::routes::{Query, query};

pub(crate) const URLS: Query<Flag> = query("urls", Flag, "`1` adds the URLs of each function.");
pub(crate) const CALLS: Query<Flag> = query(
    "calls",
    Flag,
    "`1` adds each function's invocation count, failure count and duration over the last day.",
);
pub(crate) const ALL_VERSIONS: Query<Flag> = query(
    "all",
    Flag,
    "`1` lists every retained version, and not only the newest of each function.",
);
pub(crate) const SETTINGS: Query<Flag> = query(
    "settings",
    Flag,
    "`1` returns all settings, including environment variable values and the deployed triggers.",
);
pub(crate) const SIZES: Query<Flag> = query(
    "sizes",
    Flag,
    "`1` includes the disk space of each version's static assets.",
);
pub(crate) const IF_VERSION: Query<Integer> = query(
    "if_version",
    Integer,
    "Returns 409, and changes nothing, unless this is the current version (`0`: unless the function does not exist).",
);
pub(crate) const PURGE: Query<Flag> = query(
    "purge",
    Flag,
    "Accepted for clients of the Orama Network. Every deletion is a purge.",
);
pub(crate) const DISCARD: Query<Flag> = query(
    "discard",
    Flag,
    "`1` discards the function's events while it is disabled, instead of queueing them.",
);
pub(crate) const REVISIONS: Query<Flag> = query(
    "revisions",
    Flag,
    "`1` includes the revision of each secret, under `orama dev`.",
);
