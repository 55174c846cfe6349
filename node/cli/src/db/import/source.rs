//! Reads the file to import: detects its format, splits it into statements, and rejects unsupported statements. All of
//! this happens before anything is sent.

use std::io::Read;
use std::path::Path;

use encoding_rs::Encoding;
use orama_proto::limits::{KIB, SQL_OPS_MAX};
use orama_proto::sql::{SqlOp, SqlValue, quote_identifier};
use orama_sql::{Dump, DumpError, KeyPragma, SqlSpan, builds_index, sql_statements};
use tokio::sync::mpsc;

use super::batch::{Batch, ForeignKeys, StatementPosition, size};
use super::control::{self, Control};
use super::inserts::{InsertStart, Merged, Merger};
use super::key_checks::{KeyChecks, Survey};
use super::operation::{bounded_op, encode_checked, import_op};
use super::shell_dump::{
    is_dump_with_virtual_tables, reset_dumped_counters, resets_counters, starts_with_words,
};
use crate::args::Times;
use crate::db::sql_tokens::leading_words;
use crate::db::{go_times, line_ends, markers};
use crate::error::{CliError, Result};
use crate::prompt::file_bytes;
use crate::text::{into_text, with_encoding_hint};

/// The size limit of an SQL file, which is read into memory.
pub(in crate::db) const SQL_FILE_MAX_BYTES: usize = 1 << 30;
/// The beginning of every SQLite file, unless it is encrypted.
const MAGIC: &[u8; 16] = b"SQLite format 3\0";
/// The beginning of dumps by the sqlite3 shell.
const DUMP_PREFIX: &str = "PRAGMA foreign_keys=OFF;";
/// A statement of this size is within every limit, however it is encoded.
const SMALL_MAX_BYTES: usize = 32 * KIB;
/// Keeps a transaction of merged inserts short, because other writes wait for it.
const BATCH_ROWS_MAX: usize = 5000;
const DOWN_PART: &str =
    "it is a migration with a down part, which an import would run too: use `orama db migrate`";

/// The format of a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::db) enum Kind {
    /// SQL statements.
    Sql,
    /// An SQLite file.
    Database,
}

impl Kind {
    /// Chooses the format by the file's extension.
    ///
    /// # Errors
    /// For another extension.
    pub(in crate::db) fn from_extension(file: &Path) -> Result<Self> {
        let extension = file.extension().and_then(|e| e.to_str()).unwrap_or("");
        match extension.to_ascii_lowercase().as_str() {
            "sql" => Ok(Self::Sql),
            "db" | "sqlite" | "sqlite3" => Ok(Self::Database),
            _ => Err(CliError::Usage(format!(
                "{}: the name must end in .sql, .db, .sqlite or .sqlite3",
                file.display()
            ))),
        }
    }
}

/// Why reading ended.
#[derive(Debug, thiserror::Error)]
pub(in crate::db) enum ReadError {
    #[error("{0}")]
    Dump(#[from] DumpError),
    /// A statement cannot be imported.
    #[error("{0}: {1}")]
    Rejected(StatementPosition, String),
    /// The channel's receiver was dropped. The receiving side reports the actual error.
    #[error("the import has ended")]
    Closed,
}

/// The result of checking a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct FileSummary {
    pub(super) statements: usize,
    /// Statements that are left out, such as BEGIN and COMMIT.
    pub(super) skipped: usize,
    pub(super) key_checks: KeyChecks,
    pub(super) is_dump: bool,
}

/// What a file is read for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Reading {
    Import,
    /// An import with `--times convert`.
    ConvertingImport,
    Migration {
        /// Whether the file's tool has foreign keys off by default.
        assumes_keys_off: bool,
    },
    /// The digest of a migration, which checks nothing, and leaves out what the first release left out.
    Digest,
}

impl Reading {
    fn classify(self, parsed: &SqlSpan<'_>) -> Result<Option<Control>, String> {
        if self != Self::Digest {
            return control::classify(parsed.sql);
        }
        Ok(KeyPragma::parse(parsed.sql)
            .map(Control::ForeignKeys)
            .or_else(|| parsed.is_dump_frame().then_some(Control::Frame)))
    }
}

/// The next part of a file.
pub(super) enum FilePart {
    Statement(StatementPosition, SqlOp),
    ForeignKeys(KeyPragma),
    /// The line of a migration's statement that only tunes SQLite.
    Tuning(usize),
}

/// The only table to import from an SQLite file.
pub(super) struct OneTable {
    pub(super) name: String,
    /// Whether an existing table of that name is dropped first.
    pub(super) replace: bool,
}

/// An open file.
pub(super) enum Source {
    Sql(String),
    /// A snapshot of the database, taken when it was opened.
    Database(Box<Dump>, Option<OneTable>),
}

impl Source {
    /// Opens a file. This blocks until all of it is read.
    ///
    /// # Errors
    /// When the file cannot be read, or its format does not match its extension.
    pub(super) fn open(
        file: &Path,
        encoding: &'static Encoding,
        table: Option<OneTable>,
    ) -> Result<Self> {
        let kind = Kind::from_extension(file)?;
        let meta = std::fs::metadata(file).map_err(CliError::file("cannot read", file))?;
        let rejected = |reason: String| Err(CliError::in_file(file, reason));
        if meta.is_dir() {
            return rejected("it is a directory".into());
        }
        let mut head = Vec::new();
        // Read the header of regular files only, because reading from a pipe would consume it.
        if meta.is_file() {
            std::fs::File::open(file)
                .and_then(|file| file.take(MAGIC.len() as u64).read_to_end(&mut head))
                .map_err(CliError::file("cannot read", file))?;
        }
        match kind {
            Kind::Sql if head == MAGIC => {
                rejected("it is an SQLite database; give it a name that ends in .db".into())
            }
            Kind::Sql => {
                let bytes = file_bytes(file, SQL_FILE_MAX_BYTES)?;
                match into_text(bytes, encoding).map(line_ends::script) {
                    Ok(Ok(text)) if markers::has_down_part(&text) => rejected(DOWN_PART.into()),
                    Ok(Ok(text)) => Self::from_text(text).or_else(|error| rejected(error.to_string())),
                    Ok(Err(error)) => rejected(error.to_string()),
                    Err(error) => rejected(with_encoding_hint(&error)),
                }
            }
            Kind::Database if head.is_empty() => {
                rejected("it is empty; an SQLite database has a header".into())
            }
            Kind::Database if head != MAGIC => rejected(
                "it is not an SQLite database, or it is encrypted; SQL text needs a name that ends in .sql"
                    .into(),
            ),
            Kind::Database => match Dump::open_selected(file, table.as_ref().map(|table| table.name.as_str())) {
                Ok(dump) => Ok(Self::Database(Box::new(dump), table)),
                Err(error) => rejected(error.to_string()),
            },
        }
    }

    /// Takes SQL text whose line ends are converted.
    pub(super) fn from_text(text: String) -> Result<Self, DumpError> {
        if is_dump_with_virtual_tables(&text) {
            Dump::from_shell_dump(&text).map(|dump| Self::Database(Box::new(dump), None))
        } else {
            Ok(Self::Sql(text))
        }
    }

    /// Whether this is a whole database, whose indexes come after its rows.
    fn is_dump(&self) -> bool {
        match self {
            Self::Sql(text) => {
                let rest = text.trim_start().strip_prefix(DUMP_PREFIX);
                rest.is_some_and(|rest| rest.trim_start().starts_with("BEGIN"))
            }
            Self::Database(..) => true,
        }
    }

    /// Checks the whole file.
    ///
    /// # Errors
    /// When something in the file cannot be imported.
    pub(super) fn check(&self, times: Option<Times>) -> Result<FileSummary, ReadError> {
        let mut statements = 0;
        let mut survey = match self {
            Self::Sql(text) => Survey::of_text(text),
            Self::Database(..) => Survey::default(),
        };
        let skipped = self.each(Reading::Import, |part| {
            match part {
                FilePart::Statement(position, op) => {
                    statements = position.number;
                    if times.is_none()
                        && let Some(time) = go_times::first_in(&op)
                    {
                        return Err(ReadError::Rejected(position, go_times::objection(time)));
                    }
                    // The survey needs the sizes only of a file that may fit into one transaction.
                    let json_bytes = if statements > SQL_OPS_MAX && size(&op) <= SMALL_MAX_BYTES {
                        0
                    } else {
                        encode_checked(position, &op)?.0.len()
                    };
                    survey.statement(&op.sql, json_bytes);
                }
                FilePart::ForeignKeys(pragma) => survey.pragma(pragma),
                FilePart::Tuning(_) => {}
            }
            Ok(())
        })?;
        Ok(FileSummary {
            statements,
            skipped,
            key_checks: survey.checks(),
            is_dump: self.is_dump(),
        })
    }

    /// Sends the statements in transactions, starting at number `from`, and perhaps `merges` inserts. Foreign keys are
    /// off for an SQLite file, because its rows are not in dependency order. An SQL file sets them itself.
    ///
    /// # Errors
    /// When the file cannot be read, or the receiver has ended.
    pub(super) fn read(
        &self,
        reading: Reading,
        from: usize,
        mut merges: bool,
        key_checks: KeyChecks,
        sender: &mpsc::Sender<Batch>,
    ) -> Result<(), ReadError> {
        let mut keys = match key_checks {
            KeyChecks::AsWritten(keys) => keys,
            KeyChecks::AtEnd => ForeignKeys::OFF,
        };
        let mut batch = Batch::new(keys);
        let flush = |batch: &mut Batch, keys| {
            sender
                .blocking_send(std::mem::replace(batch, Batch::new(keys)))
                .map_err(|_| ReadError::Closed)
        };
        let add = |batch: &mut Batch, keys, merged: Merged| {
            let (json, bytes) = encode_checked(merged.first, &merged.op)?;
            // In a dump, each index build gets its own transaction, where the step limit is higher. Hand-written
            // scripts are not split this way.
            let needs_own_transaction = self.is_dump() && builds_index(&merged.op.sql);
            if !batch.has_room_for(&json, bytes)
                || batch.statements >= BATCH_ROWS_MAX
                || (needs_own_transaction && !batch.positions.is_empty())
            {
                flush(batch, keys)?;
            }
            batch.push_merged(&json, bytes, &merged);
            if needs_own_transaction {
                flush(batch, keys)
            } else {
                Ok(())
            }
        };
        let add_all = |batch: &mut Batch, keys, complete: [Option<Merged>; 2]| {
            let mut complete = complete.into_iter().flatten();
            complete.try_for_each(|merged| add(batch, keys, merged))
        };
        let mut merger = Merger::default();
        self.each(reading, |part| match part {
            FilePart::Statement(position, op) => {
                // A trigger could tell the difference. Dumps create theirs after the rows.
                merges &= op.sql.starts_with("INSERT")
                    || leading_words(&op.sql, 2) != ["create", "trigger"];
                if position.number < from {
                    return Ok(());
                }
                // A merged statement would check its references only after its last row.
                let complete = merger.push(position, op, merges && keys.off);
                add_all(&mut batch, keys, complete)
            }
            FilePart::Tuning(_) => Ok(()),
            FilePart::ForeignKeys(_) if key_checks == KeyChecks::AtEnd => Ok(()),
            FilePart::ForeignKeys(pragma) => {
                add_all(&mut batch, keys, merger.take())?;
                keys.apply_pragma(pragma);
                if batch.apply_pragma(pragma) {
                    Ok(())
                } else {
                    flush(&mut batch, keys)
                }
            }
        })?;
        add_all(&mut batch, keys, merger.take())?;
        sender.blocking_send(batch).map_err(|_| ReadError::Closed)
    }

    /// Visits all statements in order. Returns how many were skipped.
    pub(super) fn each(
        &self,
        reading: Reading,
        mut visit: impl FnMut(FilePart) -> Result<(), ReadError>,
    ) -> Result<usize, ReadError> {
        let mut number = 0;
        let mut skipped = 0;
        let mut numbered = |line: Option<usize>, op: Result<SqlOp, String>| {
            number += 1;
            let position = StatementPosition { number, line };
            let mut op = op.map_err(|reason| ReadError::Rejected(position, reason))?;
            if reading == Reading::ConvertingImport {
                go_times::convert(&mut op);
            }
            Ok::<_, ReadError>(FilePart::Statement(position, op))
        };
        match self {
            Self::Sql(text) => {
                let is_dump = self.is_dump();
                let mut is_off = matches!(
                    reading,
                    Reading::Migration {
                        assumes_keys_off: true
                    }
                );
                let mut was_off = is_off;
                if is_off {
                    visit(FilePart::ForeignKeys(KeyPragma::Enforce(false)))?;
                }
                let mut inserts = InsertStart::default();
                for parsed in sql_statements(text) {
                    // None of the checks below concerns such a statement.
                    if inserts.length_in(parsed.sql).is_some() {
                        visit(numbered(Some(parsed.line), bounded_op(parsed.sql))?)?;
                        continue;
                    }
                    let op = match reading.classify(&parsed) {
                        Ok(Some(Control::ForeignKeys(pragma))) => {
                            if let KeyPragma::Enforce(is_on) = pragma {
                                is_off = !is_on;
                                was_off |= is_off;
                            }
                            visit(FilePart::ForeignKeys(pragma))?;
                            continue;
                        }
                        Ok(Some(Control::Frame)) => {
                            skipped += 1;
                            continue;
                        }
                        Ok(Some(Control::Tuning))
                            if matches!(reading, Reading::Migration { .. }) =>
                        {
                            visit(FilePart::Tuning(parsed.line))?;
                            continue;
                        }
                        Err(reason) => Err(reason),
                        _ if is_dump && resets_counters(&parsed) => {
                            bounded_op(&reset_dumped_counters(text))
                        }
                        _ if reading == Reading::Digest => bounded_op(parsed.sql),
                        _ => import_op(&parsed),
                    };
                    // Drizzle turns foreign keys on again after the first of several tables that it rebuilds.
                    let must_not_cascade = was_off
                        && !is_off
                        && reading != Reading::Digest
                        && starts_with_words(&parsed, &["drop", "table"], 2);
                    if must_not_cascade {
                        visit(FilePart::ForeignKeys(KeyPragma::Enforce(false)))?;
                    }
                    visit(numbered(Some(parsed.line), op)?)?;
                    if must_not_cascade {
                        visit(FilePart::ForeignKeys(KeyPragma::Enforce(true)))?;
                    }
                }
            }
            Self::Database(dump, table) => {
                visit(FilePart::ForeignKeys(KeyPragma::Enforce(false)))?;
                // With foreign keys off, the drop does not cascade to other tables.
                if let Some(table) = table.as_ref().filter(|table| table.replace) {
                    let sql = format!("DROP TABLE IF EXISTS {}", quote_identifier(&table.name));
                    visit(numbered(None, bounded_op(&sql))?)?;
                }
                dump.each::<ReadError>(|statement| {
                    // JSON cannot represent infinity, so it is sent as an SQL literal.
                    let op = if statement.args().iter().all(is_finite) {
                        Ok(statement.into_op())
                    } else {
                        bounded_op(&statement.to_sql())
                    };
                    visit(numbered(None, op)?)
                })?;
            }
        }
        Ok(skipped)
    }
}

fn is_finite(value: &SqlValue) -> bool {
    !matches!(value, SqlValue::Real(real) if !real.is_finite())
}
