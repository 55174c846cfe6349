//! Tells apart the errors that SQLite reports with the same result code.
//!
//! SQLite has only a message for them, and so have the nodes and gateways that pass them on. This is the one place that
//! reads those messages. Its tests get them from SQLite, so a version that rewords one fails here.

use crate::{authorizer, reader};

/// The start of a migration's error, before the name of the table.
pub(crate) const CASCADING_DROP: &str = "DROP TABLE would delete or change rows of another table";
/// The same for any other statement.
pub(crate) const CASCADE: &str = "a foreign key would delete or change rows of another table";
/// The start of a migration's error, before the names of the triggers.
pub(crate) const LOST_TRIGGERS: &str = "the migration would lose triggers";
/// The error of an interactive transaction whose results were different when it was applied.
pub(crate) const CONFLICT: &str = "the transaction conflicts with another write: data that it used has changed since, \
    so nothing was changed. Run it again";

/// An error of a statement that a caller reacts to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SqlErrorKind<'a> {
    /// The table of this name does not exist.
    NoSuchTable(&'a str),
    /// A table already has the name.
    TableExists,
    /// A view, index or trigger already has the name.
    NameInUse,
    /// A schema change would break a view or trigger.
    BrokenDependent,
    /// A foreign key is violated.
    ForeignKey,
    /// `_rowid_` is missing or ambiguous.
    UnusableRowid,
    /// A query would change the database.
    WriteInQuery,
    /// A migration's `DROP TABLE` reaches another table through a foreign key.
    CascadingDrop,
    /// A migration that rejects cascades has caused one.
    Cascade,
    /// A migration rebuilds a table without its triggers. From its second line on, the message has their statements.
    LostTriggers,
    /// An interactive transaction has lost to another write.
    Conflict,
}

impl<'a> SqlErrorKind<'a> {
    /// The kind of a statement's error message, or `None` for any other error.
    pub fn of(message: &'a str) -> Option<Self> {
        let (head, detail) = message.split_once(": ").unwrap_or((message, ""));
        let is_duplicate = message.ends_with(" already exists");
        match (head, detail) {
            ("no such table", table) => Some(Self::NoSuchTable(table)),
            ("no such column" | "ambiguous column name", "_rowid_") => Some(Self::UnusableRowid),
            ("FOREIGN KEY constraint failed", _) => Some(Self::ForeignKey),
            // A hint may follow, which names the call to use instead.
            (authorizer::CHANGES | reader::CHANGES, _) => Some(Self::WriteInQuery),
            (CASCADING_DROP, _) => Some(Self::CascadingDrop),
            (CASCADE, _) => Some(Self::Cascade),
            (LOST_TRIGGERS, _) => Some(Self::LostTriggers),
            _ if message == CONFLICT => Some(Self::Conflict),
            _ if head.starts_with("error in ") => Some(Self::BrokenDependent),
            _ if is_duplicate && head.starts_with("table ") => Some(Self::TableExists),
            _ if is_duplicate => Some(Self::NameInUse),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use rusqlite::{Connection, Error};

    use super::SqlErrorKind::{self, *};

    const SCHEMA: &str = "PRAGMA foreign_keys = ON;
        CREATE TABLE t (id INTEGER PRIMARY KEY, parent REFERENCES t);
        CREATE TABLE keyed (id PRIMARY KEY) WITHOUT ROWID;
        CREATE TABLE hiding (_rowid_);
        CREATE TABLE \"error in: x\" (id);
        CREATE INDEX table_index ON t (parent);
        CREATE VIEW v AS SELECT * FROM missing";

    fn message_of(sql: &str) -> String {
        let conn = Connection::open_in_memory().unwrap();
        conn.execute_batch(SCHEMA).unwrap();
        match conn.execute_batch(sql).unwrap_err() {
            Error::SqliteFailure(_, Some(message)) => message,
            Error::SqlInputError { msg, .. } => msg,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn messages_of_sqlite_have_their_kinds() {
        for (sql, expected) in [
            ("SELECT * FROM notes", Some(NoSuchTable("notes"))),
            ("DROP TABLE \"a: b\"", Some(NoSuchTable("a: b"))),
            ("CREATE TABLE t (id)", Some(TableExists)),
            ("CREATE TABLE \"error in: x\" (id)", Some(TableExists)),
            ("CREATE TABLE v (id)", Some(NameInUse)),
            ("CREATE INDEX table_index ON t (id)", Some(NameInUse)),
            ("ALTER TABLE keyed RENAME TO other", Some(BrokenDependent)),
            ("INSERT INTO t VALUES (1, 2)", Some(ForeignKey)),
            ("SELECT _rowid_ FROM keyed", Some(UnusableRowid)),
            (
                "SELECT _rowid_ FROM hiding, (SELECT 0 AS _rowid_)",
                Some(UnusableRowid),
            ),
            ("SELECT other FROM t", None),
            ("INSERT INTO keyed VALUES (NULL)", None),
        ] {
            let message = message_of(sql);
            assert_eq!(SqlErrorKind::of(&message), expected, "{sql}: {message}");
        }
    }

    // The text is spelled out, because the CLI also gets it from gateways of other releases.
    #[test]
    fn write_in_a_query_is_recognised_with_or_without_a_hint() {
        for message in [
            "this changes the database",
            "this changes the database: use POST /v1/rqlite/exec (orama db exec)",
            // `DROP TABLE IF EXISTS` of a missing table does not reach the authorizer.
            "this statement changes data: use POST /v1/rqlite/exec (orama db exec)",
        ] {
            assert_eq!(SqlErrorKind::of(message), Some(WriteInQuery));
        }
    }
}
