//! Dumps an untrusted database file as SQL text, for export and import.
//!
//! The file is opened read-only and checked first. Nothing in it is executed (no view, trigger or generated
//! column), and a schema definition is passed on only if it is a single statement.

mod lines;
mod literals;
mod pieces;
mod row;
mod schema;
mod search;
mod split;

use std::path::Path;

use orama_proto::sql::{OpKind, SqlOp, SqlValue};
use rusqlite::config::DbConfig;
use rusqlite::limits::Limit;
use rusqlite::{Connection, OpenFlags};

pub use self::lines::{SqlLines, SqlStatement, SqlTooLong};
pub use self::literals::with_arguments;
use self::pieces::Pieces;
use self::schema::{Schema, Table};
pub use self::search::is_search_table;
pub(super) use self::search::{external_content, inserts_document};
pub use self::split::{
    KeyPragma, SqlPiece, builds_index, first_word, split_sql, sql_pieces, turns_foreign_keys_off,
};
pub(super) use self::split::{pragma_of, without_literals, without_quoted_strings};
use super::raw;

/// A file that cannot be dumped.
#[derive(Debug, thiserror::Error)]
pub enum DumpError {
    /// SQLite says why.
    #[error("{0}")]
    File(String),
    /// Something in it that SQL text or our databases cannot have.
    #[error("{0}")]
    Unsupported(String),
}

impl From<rusqlite::Error> for DumpError {
    fn from(error: rusqlite::Error) -> Self {
        Self::File(error.to_string())
    }
}

/// One statement that makes a part of the database again.
#[derive(Debug, Clone, PartialEq)]
pub struct DumpStatement {
    /// The statement, with a `?` for every argument.
    sql: String,
    args: Vec<SqlValue>,
}

impl DumpStatement {
    /// The statement as an op of a transaction, with values as arguments.
    pub fn into_op(self) -> SqlOp {
        SqlOp {
            kind: OpKind::Exec,
            sql: self.sql,
            args: self.args,
        }
    }

    pub fn args(&self) -> &[SqlValue] {
        &self.args
    }

    /// As text, values written out; without a semicolon, which may follow directly. No longer than a
    /// statement may be, but for one of a schema that is.
    pub fn to_sql(&self) -> String {
        let mut text = row::written_out(&self.sql, &self.args);
        text.push_str(split::end_of_comment(&self.sql));
        text
    }
}

/// Statements that make a database again.
pub struct Dump {
    conn: Connection,
    schema: Schema,
}

impl Dump {
    /// Opens and checks any SQLite file. Blocks for as long as reading all of it takes.
    ///
    /// Refused are damaged files and ones with virtual tables other than full-text tables. Tables of
    /// ours and SQLite's own are left out.
    pub fn open(path: &Path) -> Result<Self, DumpError> {
        Self::open_selected(path, None)
    }

    /// Like [`Self::open`]. With the name of a table, the dump has only that table with its indexes and triggers.
    pub fn open_selected(path: &Path, only: Option<&str>) -> Result<Self, DumpError> {
        // Before the process opens its first file, wherever that is.
        raw::register().map_err(|fault| DumpError::File(fault.to_string()))?;
        let conn = Connection::open_with_flags(
            path,
            OpenFlags::SQLITE_OPEN_READ_ONLY | OpenFlags::SQLITE_OPEN_NO_MUTEX,
        )?;
        Self::checked(conn, only)
    }

    /// Runs the output of sqlite3's `.dump` in a temporary database, and dumps that. The shell writes a virtual table
    /// as a row of the schema and the rows of its shadow tables, which no tenant may write.
    pub fn of_shell_dump(text: &str) -> Result<Self, DumpError> {
        raw::register().map_err(|fault| DumpError::File(fault.to_string()))?;
        let conn = Connection::open("")?;
        // Without ATTACH, the text reaches no other file.
        conn.set_limit(Limit::SQLITE_LIMIT_ATTACHED, 0)?;
        crate::functions::vector::install(&conn)?;
        for piece in sql_pieces(text) {
            conn.execute_batch(piece.sql).map_err(|error| {
                let why = match error {
                    rusqlite::Error::SqlInputError { msg, .. } => msg,
                    other => other.to_string(),
                };
                DumpError::File(format!("line {}: {why}", piece.line))
            })?;
        }
        conn.execute_batch("PRAGMA writable_schema=RESET")?;
        Self::checked(conn, None)
    }

    fn checked(conn: Connection, only: Option<&str>) -> Result<Self, DumpError> {
        conn.set_db_config(DbConfig::SQLITE_DBCONFIG_DEFENSIVE, true)?;
        conn.set_db_config(DbConfig::SQLITE_DBCONFIG_TRUSTED_SCHEMA, false)?;
        conn.set_db_config(DbConfig::SQLITE_DBCONFIG_ENABLE_TRIGGER, false)?;
        conn.set_db_config(DbConfig::SQLITE_DBCONFIG_ENABLE_VIEW, false)?;
        conn.execute_batch(
            "PRAGMA query_only = ON; PRAGMA cell_size_check = ON; PRAGMA mmap_size = 0;
             PRAGMA ignore_check_constraints = ON",
        )?;
        crate::functions::vector::install(&conn)?;
        conn.set_limit(Limit::SQLITE_LIMIT_ATTACHED, 0)?;
        conn.set_limit(Limit::SQLITE_LIMIT_WORKER_THREADS, 0)?;
        conn.busy_timeout(std::time::Duration::from_secs(5))?;
        // One moment for everything that follows.
        conn.execute_batch("BEGIN")?;
        let found = conn.query_row("PRAGMA quick_check(1)", [], |row| row.get::<_, String>(0));
        match found {
            Ok(found) if found == "ok" => {}
            Ok(damage) => return Err(DumpError::File(format!("the file is damaged: {damage}"))),
            // A generated column has no value for some row. Rows are looked at after the pages.
            Err(rusqlite::Error::SqliteFailure(error, _))
                if error.extended_code == rusqlite::ffi::SQLITE_ERROR => {}
            Err(error) => return Err(error.into()),
        }
        let schema = Schema::read(&conn, only)?;
        Ok(Self { conn, schema })
    }

    /// Hands over the statements, in an order in which they can be run one after the other: tables (those
    /// that others refer to first) and indexes, rows, full-text tables, counters of AUTOINCREMENT, views, triggers, the
    /// numbers of the header. Indexes come before the rows: to sort all keys of a large table at once
    /// takes more than a transaction may.
    ///
    /// No order serves foreign keys between rows that refer to each other, or to later rows of their own table:
    /// whoever runs the statements does not enforce them (see [`turns_foreign_keys_off`]).
    ///
    /// A row too long for a statement goes in pieces through a table that is made and dropped for it.
    ///
    /// # Errors
    /// Stops at the first error from the file or from `take`.
    pub fn each<E: From<DumpError>>(
        &self,
        mut take: impl FnMut(DumpStatement) -> Result<(), E>,
    ) -> Result<(), E> {
        let schema = &self.schema;
        for table in &schema.tables {
            take(plain(table.sql.clone()))?;
        }
        for sql in &schema.indexes {
            take(plain(sql.clone()))?;
        }
        let mut pieces = Pieces::beside(&schema.names);
        for table in &schema.tables {
            self.rows(table, "", &mut pieces, &mut take)?;
        }
        for table in &schema.search_tables {
            self.search_table(table, &mut pieces, &mut take)?;
        }
        for sql in &schema.shadow_indexes {
            take(plain(sql.clone()))?;
        }
        pieces.end(&mut take)?;
        for table in schema.tables.iter().filter(|table| table.autoincrement) {
            // The rows have set it to the largest rowid that is there now.
            take(DumpStatement {
                sql: "DELETE FROM sqlite_sequence WHERE name = ?".to_owned(),
                args: vec![SqlValue::Text(table.name.clone())],
            })?;
            if let Some(counter) = &table.counter {
                take(DumpStatement {
                    sql: "INSERT INTO sqlite_sequence(name, seq) VALUES(?, ?)".to_owned(),
                    args: vec![SqlValue::Text(table.name.clone()), counter.clone()],
                })?;
            }
        }
        for sql in schema.views.iter().chain(&schema.triggers) {
            take(plain(sql.clone()))?;
        }
        for (pragma, number) in &schema.numbers {
            if *number != 0 {
                take(plain(format!("PRAGMA {pragma}={number}")))?;
            }
        }
        Ok(())
    }

    fn rows<E: From<DumpError>>(
        &self,
        table: &Table,
        filter: &str,
        pieces: &mut Pieces,
        take: &mut impl FnMut(DumpStatement) -> Result<(), E>,
    ) -> Result<(), E> {
        let file = |e: rusqlite::Error| DumpError::from(e);
        let (select, insert) = row::statements(table);
        let select = format!("{select} {filter}");
        let mut statement = self.conn.prepare(&select).map_err(file)?;
        let columns = statement.column_count();
        let mut rows = statement.raw_query();
        while let Some(row) = rows.next().map_err(file)? {
            pieces.insert(&table.name, &insert, row::cells(row, columns)?, take)?;
        }
        Ok(())
    }
}

fn plain(sql: String) -> DumpStatement {
    DumpStatement {
        sql,
        args: Vec::new(),
    }
}

#[cfg(test)]
mod tests;
