//! The history of a database, from which it can be read or restored as of an earlier time.
//!
//! These types are also sent between nodes with bincode, so no field may be skipped.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::Timestamp;

/// How far back a database can be restored, and the changes that someone may want to undo.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct DatabaseHistory {
    /// The earliest time that can be read or restored. Null if there is no history.
    pub since: Option<Timestamp>,
    /// The disk space of the history on one replica.
    pub bytes: u64,
    /// Large changes, schema changes and restores, newest first.
    pub changes: Vec<HistoryChange>,
}

/// A statement in a database's history.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct HistoryChange {
    /// The time of its transaction. The database as of this time does not have the transaction yet.
    pub at: Timestamp,
    /// Why it is listed.
    pub kind: ChangeKind,
    /// Rows that the statement itself inserted, updated or deleted.
    pub rows_affected: u64,
    /// Its text, with a `?` for every value.
    pub statement: String,
}

/// Why a change is listed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum ChangeKind {
    /// It changed several rows, or all rows of a table.
    Rows,
    /// It created, altered or dropped something.
    Schema,
    /// The database was restored to an earlier time.
    Restore,
}
