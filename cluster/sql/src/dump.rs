//! Dumps an untrusted database file as SQL text, for export and import.
//!
//! The file is opened read-only and checked first. Nothing in it is executed (no view, trigger or generated
//! column), and a schema definition is passed on only if it is a single statement.

mod chunks;
mod lines;
mod literals;
mod row;
mod schema;
mod search;
mod split;

use std::path::Path;

use orama_proto::sql::{OpKind, SqlOp, SqlValue};
use rusqlite::config::DbConfig;
use rusqlite::limits::Limit;
use rusqlite::{Connection, OpenFlags};

use self::chunks::ChunkTable;
pub use self::lines::{SqlLines, SqlStatement, SqlTooLong};
pub use self::literals::with_arguments;
use self::schema::{Schema, Table};
pub(super) use self::search::inserts_document;
pub use self::search::{external_content, is_search_table};
pub use self::split::{
    KeyPragma, SqlSpan, builds_index, first_word, split_sql, sql_statements, turns_foreign_keys_off,
};
pub(super) use self::split::{
    end_of_comment, has_word, pragma_of, without_literals, without_quoted_strings,
};
use super::raw;

/// A file that cannot be dumped.
#[derive(Debug, thiserror::Error)]
pub enum DumpError {
    /// SQLite cannot read the file.
    #[error("{0}")]
    File(String),
    /// The file contains something that SQL text or our databases cannot represent.
    #[error("{0}")]
    Unsupported(String),
}

impl From<rusqlite::Error> for DumpError {
    fn from(error: rusqlite::Error) -> Self {
        Self::File(error.to_string())
    }
}

/// One statement of a dump.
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

    /// The statement with its values inlined, ready for a semicolon to be appended. Only a schema definition can exceed
    /// the statement size limit.
    pub fn to_sql(&self) -> String {
        let mut text = row::inline_arguments(&self.sql, &self.args);
        text.push_str(split::end_of_comment(&self.sql));
        text
    }
}

/// The statements that recreate a database.
pub struct Dump {
    conn: Connection,
    schema: Schema,
}

impl Dump {
    /// Opens an SQLite file and checks its integrity. Blocks while it reads the whole file.
    ///
    /// Damaged files, and virtual tables other than full-text tables, are rejected. The platform's and SQLite's tables
    /// are omitted.
    pub fn open(path: &Path) -> Result<Self, DumpError> {
        Self::open_selected(path, None)
    }

    /// Like [`Self::open`]. With the name of a table, the dump has only that table with its indexes and triggers.
    pub fn open_selected(path: &Path, only: Option<&str>) -> Result<Self, DumpError> {
        // This must precede the process's first use of SQLite.
        raw::register().map_err(|fault| DumpError::File(fault.to_string()))?;
        let conn = Connection::open_with_flags(
            path,
            OpenFlags::SQLITE_OPEN_READ_ONLY | OpenFlags::SQLITE_OPEN_NO_MUTEX,
        )?;
        Self::checked(conn, only)
    }

    /// Runs the output of sqlite3's `.dump` in a temporary database, and dumps that. The shell writes a virtual table
    /// as a row of the schema and the rows of its shadow tables, which no tenant may write.
    pub fn from_shell_dump(text: &str) -> Result<Self, DumpError> {
        raw::register().map_err(|fault| DumpError::File(fault.to_string()))?;
        let conn = Connection::open("")?;
        // Disable ATTACH, so that the script cannot access other files.
        conn.set_limit(Limit::SQLITE_LIMIT_ATTACHED, 0)?;
        crate::functions::vector::install(&conn)?;
        for statement in sql_statements(text) {
            conn.execute_batch(statement.sql).map_err(|error| {
                let why = match error {
                    rusqlite::Error::SqlInputError { msg, .. } => msg,
                    other => other.to_string(),
                };
                DumpError::File(format!("line {}: {why}", statement.line))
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
        // The whole dump reads one snapshot.
        conn.execute_batch("BEGIN")?;
        let check_result =
            conn.query_row("PRAGMA quick_check(1)", [], |row| row.get::<_, String>(0));
        match check_result {
            Ok(check_result) if check_result == "ok" => {}
            Ok(damage) => return Err(DumpError::File(format!("the file is damaged: {damage}"))),
            // A generated column failed for some row. SQLite checks pages before rows, so the pages are intact.
            Err(rusqlite::Error::SqliteFailure(error, _))
                if error.extended_code == rusqlite::ffi::SQLITE_ERROR => {}
            Err(error) => return Err(error.into()),
        }
        let schema = Schema::read(&conn, only)?;
        Ok(Self { conn, schema })
    }

    /// Passes the statements to `emit` in execution order: tables (parents first), indexes, rows, full-text tables,
    /// AUTOINCREMENT counters, views, triggers and header fields. Indexes precede rows, because sorting a large table's
    /// keys at once would exceed a transaction's limits.
    ///
    /// No order satisfies circular or forward references between rows, so the importer must turn foreign keys off (see
    /// [`turns_foreign_keys_off`]).
    ///
    /// A row that is too long for a statement is inserted in chunks through a helper table.
    ///
    /// # Errors
    /// Stops at the first error from the file or from `emit`.
    pub fn each<E: From<DumpError>>(
        &self,
        mut emit: impl FnMut(DumpStatement) -> Result<(), E>,
    ) -> Result<(), E> {
        let schema = &self.schema;
        for table in &schema.tables {
            emit(plain(table.sql.clone()))?;
        }
        for sql in &schema.indexes {
            emit(plain(sql.clone()))?;
        }
        let mut chunks = ChunkTable::new(&schema.names);
        for table in &schema.tables {
            self.rows(table, "", &mut chunks, &mut emit)?;
        }
        for table in &schema.search_tables {
            self.search_table(table, &mut chunks, &mut emit)?;
        }
        for sql in &schema.shadow_indexes {
            emit(plain(sql.clone()))?;
        }
        chunks.end(&mut emit)?;
        for table in schema.tables.iter().filter(|table| table.autoincrement) {
            // Clear the counter first, because inserting the rows has set it to the largest rowid.
            emit(DumpStatement {
                sql: "DELETE FROM sqlite_sequence WHERE name = ?".to_owned(),
                args: vec![SqlValue::Text(table.name.clone())],
            })?;
            if let Some(counter) = &table.counter {
                emit(DumpStatement {
                    sql: "INSERT INTO sqlite_sequence(name, seq) VALUES(?, ?)".to_owned(),
                    args: vec![SqlValue::Text(table.name.clone()), counter.clone()],
                })?;
            }
        }
        for sql in schema.views.iter().chain(&schema.triggers) {
            emit(plain(sql.clone()))?;
        }
        for (pragma, number) in &schema.numbers {
            if *number != 0 {
                emit(plain(format!("PRAGMA {pragma}={number}")))?;
            }
        }
        Ok(())
    }

    fn rows<E: From<DumpError>>(
        &self,
        table: &Table,
        filter: &str,
        chunks: &mut ChunkTable,
        emit: &mut impl FnMut(DumpStatement) -> Result<(), E>,
    ) -> Result<(), E> {
        let dump_error = |e: rusqlite::Error| DumpError::from(e);
        let (select, insert) = row::statements(table);
        let select = format!("{select} {filter}");
        let mut statement = self.conn.prepare(&select).map_err(dump_error)?;
        let columns = statement.column_count();
        let mut rows = statement.raw_query();
        while let Some(row) = rows.next().map_err(dump_error)? {
            chunks.insert(&table.name, &insert, row::cells(row, columns)?, emit)?;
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
