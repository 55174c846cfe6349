//! Arguments of `orama db …`.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use encoding_rs::{Encoding, UTF_8};
use orama_proto::Timestamp;
use orama_proto::quantities::parse_duration;

/// `orama db …`
#[derive(Debug, Subcommand)]
pub enum DbCommand {
    /// Run a read-only statement and print its rows
    #[command(after_long_help = QUERY_HELP)]
    Query {
        /// The statement and its arguments
        #[command(flatten)]
        statement: StatementArgs,
        /// The read consistency
        #[command(flatten)]
        read: ReadArgs,
        /// Print the rows as CSV (RFC 4180) with a header; NULL is an empty field, an empty string is ""
        #[arg(long, conflicts_with = "json")]
        csv: bool,
        /// Do not put ' before text that a spreadsheet would run as a formula; for files that programs read
        #[arg(long, requires = "csv")]
        verbatim: bool,
        /// Read the database as of this time: 2026-01-31T18:00:00Z, or 10m for ten minutes ago
        #[arg(long, value_name = "TIME", value_parser = past_time, conflicts_with_all = ["level", "freshness"])]
        at: Option<Timestamp>,
    },
    /// Run a write statement and print the number of affected rows
    #[command(after_long_help = EXEC_HELP)]
    Exec {
        /// The statement and its arguments
        #[command(flatten)]
        statement: StatementArgs,
    },
    /// Start an SQL shell; `.help` lists its commands
    ///
    /// A statement ends with a semicolon, may span several lines, and runs in its own transaction. An interactive shell
    /// continues after an error. A script stops at the first error and reports its line.
    #[command(after_long_help = SHELL_HELP)]
    Shell {
        /// The read consistency
        #[command(flatten)]
        read: ReadArgs,
        /// The encoding of a script
        #[command(flatten)]
        encoding: EncodingArgs,
    },
    /// Import an SQL script (FILE.sql), an SQLite database (FILE.db) or a CSV file (FILE.csv)
    ///
    /// The whole file is checked for unsupported statements before anything is sent. It is then sent in short transactions.
    /// If one fails, for a syntax error too, or the command is interrupted, earlier transactions stay committed, and the
    /// error gives the line and the statement number to resume from.
    #[command(after_long_help = IMPORT_HELP)]
    Import(ImportArgs),
    /// Apply pending migrations from a directory
    ///
    /// Migrations are the files NAME.sql, NAME/migration.sql or NAME/up.sql, in the order of their numbers or of the tool
    /// that they are for. Down parts and undo files never run. Each is applied atomically and exactly once, even when
    /// several pipelines run this command concurrently. Applied migrations are recorded in the table orama_migrations.
    Migrate(MigrateArgs),
    /// Show the statements with the highest total time since the nodes started, including those run by functions
    Slow {
        /// The number of statements to show
        #[arg(long, value_name = "N", default_value = "20")]
        limit: usize,
    },
    /// Copy a database from one environment to another, for example from production to staging
    ///
    /// Copies tables and rows only. Queued events, schedules, devices, secrets and files are not copied.
    #[command(after_long_help = COPY_HELP)]
    Copy(CopyArgs),
    /// Export the database as an SQLite file (FILE.db) or an SQL dump (FILE.sql)
    ///
    /// The export is a consistent snapshot. The file is written atomically, and only its owner can read it.
    #[command(after_long_help = EXPORT_HELP)]
    Export {
        /// FILE.db, FILE.sqlite, FILE.sqlite3 or FILE.sql
        file: PathBuf,
        /// Overwrite the file if it exists
        #[arg(long, short)]
        force: bool,
        /// Export the database as of this time: 2026-01-31T18:00:00Z, or 10m for ten minutes ago
        #[arg(long, value_name = "TIME", value_parser = past_time)]
        at: Option<Timestamp>,
    },
    /// List large changes, schema changes and restores, and show how far back the database can be restored
    ///
    /// Pass the time of a change to --at of `restore`, `query` or `export` to get the database just before that change.
    History {
        /// The number of changes to show, newest first
        #[arg(long, value_name = "N", default_value = "50")]
        limit: std::num::NonZeroUsize,
    },
    /// Restore the database, or some tables, to an earlier time (point-in-time recovery)
    ///
    /// The restore is atomic, and prints the command that undoes it. Files, queued events and the platform's sessions
    /// stay current. Passwords and sessions in your own tables go back.
    #[command(after_long_help = RESTORE_HELP)]
    Restore(DbRestoreArgs),
    /// Erase deleted rows from all files of the cluster, and give up the database's history
    ///
    /// The database is rewritten at once, and its writes wait meanwhile. The nodes erase their logs and snapshots within
    /// their --erasure-deadline. Backups are not changed.
    Scrub {
        /// Skip the confirmation prompt
        #[arg(long, short)]
        yes: bool,
    },
}

const QUERY_HELP: &str = "\
Examples:
  orama db query 'SELECT * FROM users WHERE name = ? AND age > ?' Ada 30
  orama db query 'SELECT * FROM users WHERE phone = ?' +4912345
  orama db query 'SELECT ?' \"'7'\"                 # the text 7
  orama db query 'SELECT ?, ?' --args '[1.50, null]'
  orama db query - --level none --freshness 2s < report.sql
  orama db query 'SELECT * FROM users' --csv > users.csv

In the table, NULL is the null value and 'NULL' is the string. Non-printing
characters are escaped. Long values are truncated to the terminal width, or to
1000 characters without a terminal. --json and --csv never truncate, and escape
control characters only on a terminal. BLOBs are shown in base64.";

const EXEC_HELP: &str = "\
Examples:
  orama db exec 'CREATE TABLE users(id INTEGER PRIMARY KEY, name TEXT, photo BLOB)'
  orama db exec 'INSERT INTO users(name, photo) VALUES(?, ?)' Ada \"x'00ff'\"
  orama db exec 'DELETE FROM users WHERE id = ? RETURNING *' 7";

const SHELL_HELP: &str = "\
Examples:
  orama db shell
  orama db shell < migration.sql
  rlwrap orama db shell                          # with line history";

const IMPORT_HELP: &str = "\
Examples:
  orama db import backup.sql --dry-run
  orama db import backup.sql
  orama db import backup.sql --from 101          # after a failure in statement 101
  sqlite3 app.db .dump > app.sql && orama db import app.sql
  orama db import old.db --table notes --replace # one table of an SQLite file
  orama db import people.csv --table people      # creates the table if needed
  orama db import r.csv --table r --null NA --types zip=TEXT

BEGIN, COMMIT and ANALYZE statistics, which `sqlite3 FILE .dump` writes, are
skipped: an import manages its own transactions. Foreign keys are enforced
unless FILE.sql begins with PRAGMA foreign_keys=OFF, as a dump does. They are
not enforced for an SQLite file. Rows that violate a foreign key are counted at
the end. A statement is limited to 256 KiB, an INSERT with long values to
960 KiB.

The first line of a CSV file names the columns. A CSV import is atomic, except
that more than 500,000 rows for an existing table are committed in chunks. In a
new table, a column is numeric if every cell is a number (7, 1.50, 123.0,
1e+05); a cell such as 007 makes it text. The inferred types are printed at the
end. Override them with --types zip=TEXT,price=REAL.";

const COPY_HELP: &str = "\
Examples:
  orama db copy --from production --to staging
  orama db copy --from production/shop --to production/shop-test --force

--from and --to each name an environment from `orama env list`. Append
/NAMESPACE if it has credentials for several namespaces. The command uses the
credentials that `orama auth login` stored.";

const EXPORT_HELP: &str = "\
Examples:
  orama db export backup.db
  orama db export backup.sql --force";

const RESTORE_HELP: &str = "\
Examples:
  orama db history
  orama db query --at 10m 'SELECT count(*) FROM orders'
  orama db restore --at 2026-01-31T18:00:00.123456Z --table orders
  orama db restore --at 10m --yes";

/// `orama db restore`
#[derive(Debug, Clone, Args)]
pub struct DbRestoreArgs {
    /// The time to return to: one from `orama db history`, 2026-01-31T18:00:00Z, or 10m for ten minutes ago
    #[arg(long, value_name = "TIME", value_parser = past_time)]
    pub at: Timestamp,
    /// Restore only this table, and keep the others as they are; can be repeated
    #[arg(long = "table", value_name = "NAME")]
    pub tables: Vec<String>,
    /// Restore the named tables even if a delete has cascaded to others, whose rows then stay deleted
    #[arg(long, requires = "tables")]
    pub ignore_cascades: bool,
    /// Skip the confirmation prompt
    #[arg(long, short)]
    pub yes: bool,
}

/// Parses a timestamp or an age. The time zone or unit is required, because a wrong guess would restore the database to
/// the wrong time.
fn past_time(text: &str) -> Result<Timestamp, String> {
    if let Some(at) = Timestamp::parse(text) {
        return Ok(at);
    }
    if let Some(age) = parse_duration(text).filter(|_| text.ends_with(char::is_alphabetic)) {
        let micros = u64::try_from(age.as_micros()).unwrap_or(u64::MAX);
        return Ok(Timestamp(Timestamp::now().0.saturating_sub(micros)));
    }
    let completed = |end: &str| Timestamp::parse(&(text.replace(' ', "T") + end));
    Err(
        match ["Z", ":00Z", "T00:00:00Z"].into_iter().find_map(completed) {
            Some(utc) => format!(
                "it has no time zone; write {utc} for UTC, or an offset such as +01:00 in place of Z"
            ),
            None => "expected a time such as 2026-01-31T18:00:00Z, or an age such as 10m".into(),
        },
    )
}

/// `orama db import`
#[derive(Debug, Clone, Default, Args)]
pub struct ImportArgs {
    /// FILE.sql, FILE.db, FILE.sqlite or FILE.sqlite3; with --table, a CSV file
    pub file: PathBuf,
    /// The table to import a CSV file into, created if it does not exist; or the only table to import from an SQLite
    /// file
    #[arg(long, value_name = "NAME")]
    pub table: Option<String>,
    /// Atomically replace the existing table with that of an SQLite file; other tables keep all their rows
    #[arg(long, requires = "table")]
    pub replace: bool,
    /// Resume an import at statement N, or with --table at line N
    #[arg(long, value_name = "N", default_value = "1", hide_default_value = true, value_parser = positive_number)]
    pub from: usize,
    /// Validate the file without importing it
    #[arg(long)]
    pub dry_run: bool,
    /// The encoding of the file
    #[command(flatten)]
    pub encoding: EncodingArgs,
    /// The CSV delimiter, such as ';' or tab [default: detected]
    #[arg(long, value_name = "CHARACTER", value_parser = separator, requires = "table")]
    pub separator: Option<char>,
    /// Ignore the first N lines of a CSV file, such as a title above the header
    #[arg(long, value_name = "N", requires = "table")]
    pub skip_lines: Option<usize>,
    /// Commit rows to an existing table in short transactions, so that other writers wait less; the import is then not
    /// atomic. Always on for more than 500,000 CSV rows. With --replace, the table is dropped first
    #[arg(long, requires = "table")]
    pub chunked: bool,
    /// The unquoted CSV value that means NULL, such as NA
    #[arg(long, value_name = "TEXT", requires = "table")]
    pub null: Option<String>,
    /// Column types for a new table, such as zip=TEXT: TEXT, INTEGER, REAL, BOOLEAN, BLOB, DATE or DATETIME
    #[arg(long, value_name = "COLUMN=TYPE", value_delimiter = ',', value_parser = column_type, requires = "table")]
    pub types: Vec<ColumnType>,
    /// The decimal mark of a CSV file, for numbers such as 1.200 [default: what the column shows]
    #[arg(long, value_name = "MARK", requires = "table")]
    pub decimal_mark: Option<DecimalMark>,
    /// The order of day and month in a CSV file, for dates such as 03/04/2026 [default: what the column shows]
    #[arg(long, value_name = "ORDER", requires = "table")]
    pub date_order: Option<DateOrder>,
    /// Keep the ' with which an export of CSV stops text from running as a formula
    #[arg(long, requires = "table")]
    pub verbatim: bool,
    /// What to do with the times that Go's SQLite drivers write, such as 2026-01-02 15:04:05+01:00
    #[arg(long, value_name = "ACTION")]
    pub times: Option<Times>,
    /// Whether another command made the file, so that the user cannot resume its import.
    #[arg(skip)]
    pub is_temporary: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum DecimalMark {
    Point,
    Comma,
}

impl DecimalMark {
    pub fn character(self) -> char {
        match self {
            Self::Point => '.',
            Self::Comma => ',',
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum DateOrder {
    Dmy,
    Mdy,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Times {
    Convert,
    Keep,
}

/// A column type from `--types`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ColumnType {
    pub name: String,
    /// The SQL type name.
    pub declared: String,
}

/// `orama db copy`
#[derive(Debug, Clone, Args)]
pub struct CopyArgs {
    /// The source environment
    #[arg(long, value_name = "ENV[/NAMESPACE]")]
    pub from: String,
    /// The destination environment; its existing tables are dropped
    #[arg(long, value_name = "ENV[/NAMESPACE]")]
    pub to: String,
    /// Skip the confirmation prompt
    #[arg(long, short)]
    pub force: bool,
}

/// `orama db migrate`
#[derive(Debug, Clone, Args)]
pub struct MigrateArgs {
    /// The migrations directory [default: `migrations`, or the `migrations_dir` of a Wrangler project]
    pub dir: Option<PathBuf>,
    /// List the pending migrations without applying them
    #[arg(long)]
    pub dry_run: bool,
    /// Let migrations cascade to other tables, and run on the rows of a database that has no record of them
    #[arg(long)]
    pub allow_data_loss: bool,
    /// Let a migration rebuild a table or view without its triggers
    #[arg(long)]
    pub allow_trigger_loss: bool,
    /// Record these files as applied, or all pending files if none is named, and run nothing
    #[arg(long, value_name = "FILE", num_args = 0.., conflicts_with_all = ["allow_data_loss", "allow_trigger_loss"])]
    pub mark_applied: Option<Vec<PathBuf>>,
    /// Set by the Vitest plugin, whose settings do not depend on the last build
    #[arg(long, hide = true)]
    pub for_tests: bool,
}

fn separator(text: &str) -> Result<char, String> {
    let mut chars = text.chars();
    match (text, chars.next(), chars.next()) {
        ("tab" | "\\t", _, _) => Ok('\t'),
        (_, Some(character), None)
            if character.is_ascii() && !matches!(character, '"' | '\r' | '\n') =>
        {
            Ok(character)
        }
        _ => Err("expected one character, such as ';', or tab".into()),
    }
}

fn column_type(text: &str) -> Result<ColumnType, String> {
    let expected = || "expected COLUMN=TYPE with TEXT, INTEGER, REAL, BOOLEAN, BLOB, DATE or DATETIME, such as zip=TEXT";
    let (name, declared) = text.rsplit_once('=').ok_or_else(expected)?;
    let name = name.trim().to_owned();
    let declared = declared.to_ascii_uppercase();
    match declared.as_str() {
        "TEXT" | "INTEGER" | "REAL" | "BOOLEAN" | "BLOB" | "DATE" | "DATETIME"
            if !name.is_empty() =>
        {
            Ok(ColumnType { name, declared })
        }
        _ => Err(expected().into()),
    }
}

/// The encoding of a data file.
#[derive(Debug, Clone, Copy, Default, Args)]
pub struct EncodingArgs {
    /// The character encoding of input without a byte-order mark, such as windows-1252 [default: utf-8]
    #[arg(long, value_name = "NAME", value_parser = encoding)]
    encoding: Option<&'static Encoding>,
}

impl EncodingArgs {
    pub fn get(self) -> &'static Encoding {
        self.encoding.unwrap_or(UTF_8)
    }
}

fn encoding(name: &str) -> Result<&'static Encoding, String> {
    Encoding::for_label(name.as_bytes())
        .ok_or_else(|| "expected an encoding such as windows-1252, iso-8859-2 or shift_jis".into())
}

fn positive_number(text: &str) -> Result<usize, String> {
    match text.parse() {
        Ok(0) | Err(_) => Err("expected a number of 1 or more".into()),
        Ok(number) => Ok(number),
    }
}

/// A statement on the command line.
#[derive(Debug, Clone, Default, Args)]
pub struct StatementArgs {
    /// The statement; - reads it from stdin
    #[arg(allow_hyphen_values = true)]
    pub sql: String,
    /// Values for the `?` placeholders: numbers, null, x'00ff' for a BLOB; anything else is text
    ///
    /// Only numbers in canonical form, such as 7, -7 and 1.5, are bound as numbers. These are bound as text: 007, +49,
    /// 1.50, 1e3, 0x10, true, and integers of more than 64 bits. '7', including the quotes, is the text 7.
    #[arg(value_name = "ARG", allow_negative_numbers = true)]
    pub values: Vec<String>,
    /// Pass all values as a JSON array instead, such as '[1.50, \"7\", null]'
    #[arg(long, value_name = "JSON", conflicts_with = "values")]
    pub args: Option<String>,
    /// The encoding of stdin
    #[command(flatten)]
    pub encoding: EncodingArgs,
}

/// The consistency of a read.
#[derive(Debug, Clone, Default, Args)]
pub struct ReadArgs {
    /// Read consistency: none (the node's replica), weak (the leader's state) or linearizable (all acknowledged writes;
    /// alias: strong) [default: linearizable]
    #[arg(long, value_name = "LEVEL", value_parser = level)]
    pub level: Option<String>,
    /// With --level none: reject the read if the replica has not heard from its leader for this long, such as 2s
    #[arg(long, value_name = "TIME")]
    pub freshness: Option<String>,
    /// With --freshness: also reject the read while the replica lags behind
    #[arg(long, requires = "freshness")]
    pub freshness_strict: bool,
}

fn level(text: &str) -> Result<String, String> {
    let level = text.to_ascii_lowercase();
    match level.as_str() {
        "none" | "weak" | "strong" | "linearizable" => Ok(level),
        _ => Err("expected none, weak or linearizable (alias: strong)".into()),
    }
}
