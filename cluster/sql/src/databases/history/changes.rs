//! The bounded list of statements that someone may want to undo.

use orama_proto::Timestamp;
use orama_proto::sql::{OpKind, RowFormat, SessionState, SqlOutcome, SqlTransaction};
use orama_proto::sql_history::{ChangeKind, HistoryChange};
use serde::{Deserialize, Serialize};

use crate::dump::{first_word, without_quoted_strings};
use crate::restore::Restore;
use crate::statements::{TEXT_MAX_BYTES, without_values};
use crate::tokens::Tokens;

/// Changes that are listed per database.
const CHANGES_MAX: usize = 200;
/// The limit of changes with the same text, so that routine statements do not evict all others.
const REPEATS_MAX: usize = 10;
/// An INSERT is listed only if it adds at least this many rows.
const INSERTED_ROWS_MIN: u64 = 100;
/// Eviction removes the change with the fewest rows. A schema or whole-table change counts as at least this many.
const SWEEPING_ROWS: u64 = 1000;

/// A statement that begins with this is listed however few rows it changes. The console marks its edits.
const MARK: &str = "/* history */";

/// Oldest first.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Changes(Vec<ListedChange>);

#[derive(Serialize, Deserialize)]
struct ListedChange {
    /// The entry, and the statement's position in it.
    origin: (u64, usize),
    /// Whether it changed the schema or a whole table. Such a change is listed regardless of its row count.
    sweeping: bool,
    change: HistoryChange,
}

impl Changes {
    /// Lists the notable statements of an entry, and returns whether there were any. A replayed entry has no outcome.
    pub(super) fn record_entry(
        &mut self,
        index: u64,
        at: Timestamp,
        transaction: &SqlTransaction,
        outcome: Option<&SqlOutcome>,
    ) -> bool {
        let op_results = match outcome {
            Some(SqlOutcome::RolledBack { .. }) => return false,
            Some(SqlOutcome::Committed(op_results)) => Some(op_results),
            None => None,
        };
        let listed = |position, kind, sweeping, rows_affected, statement| ListedChange {
            origin: (index, position),
            sweeping,
            change: HistoryChange {
                at,
                kind,
                rows_affected,
                statement,
            },
        };
        if crate::restores(transaction) {
            let text = restore_text(transaction);
            return self.add(listed(0, ChangeKind::Restore, true, 0, text));
        }
        let mut position = 0;
        let mut any_listed = false;
        // A statement that is repeated with other arguments counts as one.
        for ops in transaction.ops.chunk_by(|a, b| a.sql == b.sql) {
            let rows = op_results.map(|op_results| {
                let results = op_results.iter().skip(position).take(ops.len());
                results.map(|op| op.rows_affected).sum::<u64>()
            });
            let sql = SessionState::of(RowFormat::of(&ops[0].sql).1).1;
            if ops[0].kind == OpKind::Exec
                && let Some((kind, sweeping)) = classify(sql, rows)
            {
                let rows = rows.unwrap_or(0);
                let text = without_quoted_strings(&without_values(sql));
                any_listed |= self.add(listed(position, kind, sweeping, rows, text));
            }
            position += ops.len();
        }
        any_listed
    }

    fn add(&mut self, new: ListedChange) -> bool {
        // Skip changes that are already listed: after a crash, the list may be ahead of the segments.
        if self.0.last().is_some_and(|last| last.origin >= new.origin) {
            return false;
        }
        let has_same_text = |old: &ListedChange| old.change.statement == new.change.statement;
        let is_at_repeat_limit =
            self.0.iter().filter(|old| has_same_text(old)).count() >= REPEATS_MAX;
        if is_at_repeat_limit || self.0.len() >= CHANGES_MAX {
            let candidates = self.0.iter().enumerate();
            // A tie evicts the oldest change.
            let smallest = candidates
                .filter(|(_, old)| !is_at_repeat_limit || has_same_text(old))
                .min_by_key(|(_, old)| {
                    if old.sweeping {
                        old.change.rows_affected.max(SWEEPING_ROWS)
                    } else {
                        old.change.rows_affected
                    }
                });
            if let Some((position, _)) = smallest {
                self.0.remove(position);
            }
        }
        self.0.push(new);
        true
    }

    /// Removes the changes before a time, and returns whether there were any.
    pub(super) fn expire(&mut self, since: Timestamp) -> bool {
        // A change from a wrong clock goes with the changes after it.
        let last_expired = self.0.iter().rposition(|listed| listed.change.at < since);
        self.0
            .drain(..last_expired.map_or(0, |position| position + 1));
        last_expired.is_some()
    }

    /// The changes that can still be undone, newest first.
    pub(super) fn since(&self, since: Timestamp) -> Vec<HistoryChange> {
        let changes = self.0.iter().rev().map(|listed| &listed.change);
        changes.filter(|c| c.at >= since).cloned().collect()
    }
}

/// The text of a listed restore. It includes the tables, because undoing the restore needs the same list.
fn restore_text(transaction: &SqlTransaction) -> String {
    let restore = transaction.ops.first().and_then(Restore::from_op);
    let tables = restore.map(|restore| restore.tables.join(", "));
    let mut text = format!("RESTORE {}", tables.unwrap_or_default());
    text.truncate(text.trim_end().floor_char_boundary(TEXT_MAX_BYTES));
    text
}

/// The kind of a statement that is to be listed, and whether it is sweeping.
fn classify(sql: &str, rows: Option<u64>) -> Option<(ChangeKind, bool)> {
    // SQLite skips empty statements at the start.
    let word = first_word(sql.trim_start_matches([';', ' ', '\n']));
    let is_one_of = |words: &[&str]| words.iter().any(|w| w.eq_ignore_ascii_case(word));
    if is_one_of(&["create", "alter", "drop"]) {
        return Some((ChangeKind::Schema, true));
    }
    if rows == Some(0) {
        return None;
    }
    let sweeping =
        is_one_of(&["update", "delete"]) && !Tokens(sql.as_bytes()).any(|token| token.is(b"where"));
    let min_rows = if is_one_of(&["insert"]) {
        INSERTED_ROWS_MIN
    } else {
        2
    };
    (sweeping || rows >= Some(min_rows) || sql.starts_with(MARK))
        .then_some((ChangeKind::Rows, sweeping))
}
