//! Decides when an import's foreign keys are checked, and checks them at its end.
//!
//! A dump may have rows before the table that they refer to, which SQLite rejects even if checks are deferred. Nor can
//! checks be deferred beyond one of the import's transactions.

use orama_proto::limits::SQL_OPS_MAX;
use orama_sql::KeyPragma;

use super::batch::{BATCH_MAX_BYTES, ForeignKeys};
use super::rate_limits::within_rate_limits;
use crate::App;
use crate::client::Client;
use crate::db::sql_tokens::leading_words;
use crate::db::{Statement, select};
use crate::error::{CliError, Result};

/// How the dumps of Python's `iterdump` begin. They rely on a connection without foreign keys.
const ITERDUMP_START: [&str; 2] = [
    "BEGIN TRANSACTION;\nCREATE TABLE ",
    "BEGIN TRANSACTION;\r\nCREATE TABLE ",
];
const LISTED_BY: &str = "`orama db query 'PRAGMA foreign_key_check'` lists them";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum KeyChecks {
    /// The file's PRAGMAs decide, starting from this state.
    AsWritten(ForeignKeys),
    /// The file defers its checks, so it is loaded without foreign keys.
    AtEnd,
}

/// Collects what [`KeyChecks`] depends on, in one pass over a file.
#[derive(Default)]
pub(super) struct Survey {
    is_iterdump: bool,
    defers: bool,
    disables: bool,
    enables: bool,
    /// Whether a statement needs `ON DELETE` or `ON UPDATE` actions.
    needs_actions: bool,
    has_rows: bool,
    has_table_after_rows: bool,
    ops: usize,
    json_bytes: usize,
}

impl Survey {
    pub(super) fn of_text(text: &str) -> Self {
        Self {
            is_iterdump: ITERDUMP_START.iter().any(|start| text.starts_with(start)),
            ..Self::default()
        }
    }

    pub(super) fn pragma(&mut self, pragma: KeyPragma) {
        self.ops += 1;
        self.is_iterdump = false;
        self.enables |= pragma == KeyPragma::Enforce(true);
        self.defers |= pragma == KeyPragma::Defer(true);
        self.disables |= pragma == KeyPragma::Enforce(false);
    }

    pub(super) fn statement(&mut self, sql: &str, json_bytes: usize) {
        self.ops += 1;
        self.json_bytes += json_bytes;
        if sql.starts_with("INSERT INTO ") {
            self.has_rows = true;
            self.is_iterdump &= sql.starts_with("INSERT INTO \"");
            return;
        }
        let owned = leading_words(sql, 3);
        match Vec::from_iter(owned.iter().map(String::as_str))[..] {
            ["insert", "or", "replace"] => self.needs_actions = true,
            ["insert", ..] => {
                self.has_rows = true;
                self.is_iterdump = false;
            }
            ["drop", "table", _] => self.needs_actions |= self.enables,
            ["create", "table", _] => self.has_table_after_rows |= self.has_rows,
            ["create" | "drop" | "analyze" | "pragma", ..]
            | ["delete", "from", "sqlite_sequence"] => {}
            _ => self.needs_actions = true,
        }
    }

    pub(super) fn checks(&self) -> KeyChecks {
        let mut keys = ForeignKeys::default();
        if !(self.defers || self.is_iterdump) || self.disables || self.needs_actions {
            return KeyChecks::AsWritten(keys);
        }
        if self.has_table_after_rows
            || self.ops >= SQL_OPS_MAX
            || self.json_bytes >= BATCH_MAX_BYTES
        {
            return KeyChecks::AtEnd;
        }
        // In one transaction, a violation rolls everything back.
        keys.apply_pragma(KeyPragma::Defer(!self.defers));
        KeyChecks::AsWritten(keys)
    }
}

/// The number of rows in the database that violate a foreign key. If that cannot be told, this warns.
pub(super) async fn violations(app: &mut App, client: &Client) -> Option<u64> {
    #[derive(serde::Deserialize)]
    struct Count {
        n: u64,
    }
    let statement = Statement::plain("SELECT count(*) AS n FROM pragma_foreign_key_check");
    match within_rate_limits(|| select::<[Count; 1]>(client, &statement)).await {
        Ok([Count { n }]) => Some(n),
        Err(error) => {
            app.out
                .warn(format_args!("cannot check the foreign keys: {error}"));
            None
        }
    }
}

/// Reports violations after an import. They are an error if their number exceeds `tolerated`.
pub(in crate::db) async fn check(
    app: &mut App,
    client: &Client,
    tolerated: Option<u64>,
) -> Result<()> {
    match violations(app, client).await {
        None | Some(0) => {}
        Some(count) if tolerated.is_some_and(|tolerated| count > tolerated) => {
            return Err(CliError::Failed(format!(
                "all statements were imported, but {count} row(s) violate a foreign key; {LISTED_BY}"
            )));
        }
        Some(count) => app.out.warn(format_args!(
            "{count} row(s) violate a foreign key; {LISTED_BY}"
        )),
    }
    Ok(())
}
