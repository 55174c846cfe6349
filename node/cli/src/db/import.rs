//! `orama db import`: sends a file of SQL, or the contents of an SQLite file, in transactions.
//!
//! The whole file is checked for unsupported statements before anything is sent. A failed transaction is rolled back and ends the import.
//! Earlier transactions stay committed, and the error says where to resume. Nothing is committed twice.

mod batch;
mod control;
mod inserts;
mod key_checks;
mod operation;
mod rate_limits;
mod replace;
mod script;
mod search_indexes;
mod shell_dump;
mod source;

use std::path::Path;

use encoding_rs::Encoding;
use orama_proto::sql::Counters;
use orama_sql::SqlErrorKind;
use serde::de::IgnoredAny;
use tokio::sync::mpsc;

pub(super) use self::batch::{Batch, ForeignKeys, StatementPosition};
use self::key_checks::KeyChecks;
pub(super) use self::key_checks::check as check_foreign_keys;
use self::rate_limits::within_rate_limits;
pub(super) use self::script::{Script, TOO_LARGE, digested_form};
use self::source::{FileSummary, OneTable, ReadError, Reading, Source};
pub(super) use self::source::{Kind, SQL_FILE_MAX_BYTES};
use super::csv_import;
use super::csv_import::NOT_IMPORTED;
use super::progress::{self, Progress};
use super::{Statement, exec};
use crate::App;
use crate::args::{ImportArgs, Times};
use crate::client::Client;
use crate::error::{CliError, Result};
use crate::interrupt::Interrupt;

/// The endpoint for a tenant's transactions.
pub(super) const TRANSACTION: [&str; 2] = ["rqlite", "transaction"];
/// Transactions that are read in advance.
const READ_AHEAD: usize = 2;

const FOREIGN_KEYS_ADVICE: &str = "if rows refer to later rows or tables, begin the file with `PRAGMA foreign_keys=OFF;`, as \
    sqlite3's .dump does";
const EXISTS_ADVICE: &str = "to import one table of an SQLite file, add --table NAME; with --replace, it replaces the \
    existing table and deletes its rows. To add rows instead, import a CSV file";

pub(super) async fn run(
    app: &mut App,
    client: &Client,
    args: ImportArgs,
    interrupt: &mut Interrupt,
) -> Result<()> {
    match (&args.table, Kind::from_extension(&args.file)) {
        (Some(_), Err(_)) if args.replace => {
            return Err(CliError::Usage("--replace is only for SQLite files".into()));
        }
        (Some(table), Err(_)) => {
            return csv_import::run(app, client, &args, table, interrupt).await;
        }
        (Some(_), Ok(Kind::Sql)) => {
            return Err(CliError::Usage(format!(
                "--table is only for CSV files and SQLite files; {} defines its own tables",
                args.file.display()
            )));
        }
        (Some(_), Ok(Kind::Database))
            if args.separator.is_some()
                || (args.chunked && !args.replace)
                || args.null.is_some()
                || args.skip_lines.is_some()
                || args.decimal_mark.is_some()
                || args.date_order.is_some()
                || args.verbatim
                || !args.types.is_empty() =>
        {
            return Err(CliError::Usage(
                "--separator, --skip-lines, --null, --types, --decimal-mark, --date-order, --verbatim and --chunked without \
                 --replace are only for CSV files".into(),
            ));
        }
        (None, Err(error)) => {
            return Err(CliError::Usage(format!(
                "{error}; a CSV file needs --table NAME"
            )));
        }
        (_, Ok(_)) => {}
    }
    progress::reading(app, &args.file);
    let path = args.file.clone();
    let encoding = args.encoding.get();
    let replace = args.replace;
    let table = args.table.clone().map(|name| OneTable { name, replace });
    let times = args.times;
    let opened = blocking(move || open_and_check(&path, encoding, table, times));
    let (source, summary) = interrupt.run_with_note(opened, NOT_IMPORTED).await??;
    let mut rebuilds = Vec::new();
    if let Some(table) = args.table.as_ref().filter(|_| args.replace) {
        rebuilds = search_indexes::rebuilds(client, table).await?;
    }
    if summary.skipped > 0 {
        app.out.warn(format_args!(
            "{} statement(s) such as BEGIN and COMMIT are skipped: an import has its own transactions",
            summary.skipped
        ));
    }
    if args.from > summary.statements.max(1) {
        return Err(CliError::Usage(format!(
            "--from {}: {} has {} statement(s)",
            args.from,
            args.file.display(),
            summary.statements
        )));
    }
    if args.dry_run {
        return report(app, summary, 0, 0, true);
    }
    // Replace atomically, unless the import is chunked or resumes a chunked import with `--from`.
    if args.replace && !args.chunked && args.from <= 1 {
        let source = (source, reading(&args));
        let transactions = replace::run(
            app,
            client,
            source,
            summary.statements,
            &rebuilds,
            interrupt,
        )
        .await?;
        key_checks::check(app, client, None).await?;
        return report(app, summary, summary.statements, transactions, false);
    }
    // A file that only defers its checks must add no violation. One that turns them off may.
    let tolerated = match summary.key_checks {
        // A resumed import cannot tell its own rows from others.
        KeyChecks::AtEnd if args.from > 1 => Some(0),
        KeyChecks::AtEnd => key_checks::violations(app, client).await,
        KeyChecks::AsWritten(_) => None,
    };
    let mut import = Import::new(client, summary, &args);
    import.merges = import.merges && !has_triggers(client).await?;
    let mut progress = Progress::begin(app, "statements", summary.statements);
    let mut unsent = Some(source);
    while let Some(source) = unsent {
        let sent = import.send_all(app, &args.file, source, &mut progress, interrupt);
        unsent = sent.await?;
    }
    for rebuild in &rebuilds {
        let failed = |error: CliError| {
            error.and(format_args!(
                "the rows are imported, so run: {}",
                rebuild.sql
            ))
        };
        let statement = Statement::plain(&rebuild.sql);
        within_rate_limits(|| exec(client, &statement))
            .await
            .map_err(failed)?;
    }
    if import.skipped_foreign_keys {
        key_checks::check(app, client, tolerated).await?;
    }
    report(app, summary, import.statements, import.transactions, false)
}

/// A trigger could tell merged inserts from single ones.
async fn has_triggers(client: &Client) -> Result<bool> {
    let sql = "SELECT name FROM sqlite_schema WHERE type = 'trigger' LIMIT 1";
    let query = || csv_import::query_rows::<IgnoredAny>(client, sql, &[]);
    Ok(!within_rate_limits(query).await?.is_empty())
}

fn reading(args: &ImportArgs) -> Reading {
    match args.times {
        Some(Times::Convert) => Reading::ConvertingImport,
        Some(Times::Keep) | None => Reading::Import,
    }
}

/// Opens and checks the file.
fn open_and_check(
    file: &Path,
    encoding: &'static Encoding,
    table: Option<OneTable>,
    times: Option<Times>,
) -> Result<(Source, FileSummary)> {
    let source = Source::open(file, encoding, table).map_err(|error| match error {
        CliError::Failed(_) => error.and(NOT_IMPORTED),
        other => other,
    })?;
    let summary = source
        .check(times)
        .map_err(|error| CliError::in_file(file, error).and(NOT_IMPORTED))?;
    Ok((source, summary))
}

/// Runs slow work on another thread, so that an interrupt is noticed meanwhile.
pub(super) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T> {
    tokio::task::spawn_blocking(work)
        .await
        .map_err(|e| CliError::Failed(format!("reading the file failed: {e}")))
}

fn report(
    app: &mut App,
    summary: FileSummary,
    statements: usize,
    transactions: usize,
    dry_run: bool,
) -> Result<()> {
    let mut json = serde_json::json!({"statements": statements, "transactions": transactions});
    let text = if dry_run {
        let total = summary.statements;
        json["statements"] = total.into();
        json["dry_run"] = true.into();
        format!("{total} statement(s) could be sent; nothing was imported.")
    } else {
        format!("Imported {statements} statement(s) in {transactions} transaction(s).")
    };
    app.out.value_or_line(&json, text)
}

/// An import in progress.
struct Import<'a> {
    client: &'a Client,
    reading: Reading,
    /// Whether the file is a dump, whose rows all have their IDs.
    is_dump: bool,
    /// The first statement to send, counted from 1.
    from: usize,
    /// Whether consecutive inserts are sent as one statement.
    merges: bool,
    /// The number of statements in the file.
    total: usize,
    key_checks: KeyChecks,
    statements: usize,
    transactions: usize,
    /// The position of the last statement that was committed.
    last: Option<StatementPosition>,
    /// Whether foreign keys were off in any transaction.
    skipped_foreign_keys: bool,
    /// Whether to stop after the current transaction.
    is_interrupted: bool,
    /// Whether the user has the file, and can resume with `--from`.
    can_resume: bool,
}

impl<'a> Import<'a> {
    fn new(client: &'a Client, summary: FileSummary, args: &ImportArgs) -> Self {
        Self {
            client,
            reading: reading(args),
            is_dump: summary.is_dump,
            from: args.from,
            merges: summary.is_dump || summary.key_checks == KeyChecks::AtEnd,
            total: summary.statements,
            key_checks: summary.key_checks,
            statements: 0,
            transactions: 0,
            last: None,
            skipped_foreign_keys: false,
            is_interrupted: false,
            can_resume: !args.is_temporary,
        }
    }

    /// Returns the source if a merged statement has failed. The next call then sends the rest without merging, so that
    /// an error names its line.
    async fn send_all(
        &mut self,
        app: &mut App,
        file: &Path,
        source: Source,
        progress: &mut Progress,
        interrupt: &mut Interrupt,
    ) -> Result<Option<Source>> {
        let (sender, mut batches) = mpsc::channel(READ_AHEAD);
        let reading = self.reading;
        let from = self.from;
        let merges = self.merges;
        let key_checks = self.key_checks;
        let reader_task = tokio::task::spawn_blocking(move || {
            let read = source.read(reading, from, merges, key_checks, &sender);
            (read, source)
        });
        while self.merges == merges {
            let batch = tokio::select! {
                batch = batches.recv(), if !self.is_interrupted => batch,
                () = interrupt.next(), if !self.is_interrupted => {
                    self.is_interrupted = true;
                    continue;
                }
                else => {
                    return Err(CliError::Interrupted(format!("interrupted{}", self.resume_advice())));
                }
            };
            let Some(batch) = batch else { break };
            self.send(app, batch, interrupt).await?;
            let reached = self.last.map_or(0, |last| last.number);
            progress.reached(app, reached);
        }
        drop(batches);
        match reader_task.await {
            Ok((_, source)) if self.merges != merges => Ok(Some(source)),
            Ok((Ok(()) | Err(ReadError::Closed), _)) => Ok(None),
            Ok((Err(error), _)) => Err(CliError::in_file(
                file,
                format!("{error}{}", self.resume_advice()),
            )),
            Err(e) => Err(CliError::Failed(format!("reading the file failed: {e}"))),
        }
    }

    async fn send(&mut self, app: &mut App, batch: Batch, interrupt: &mut Interrupt) -> Result<()> {
        let positions = batch.positions.clone();
        let Some(first) = positions.first() else {
            return Ok(());
        };
        let last = batch.last;
        let has_merged = batch.has_merged;
        let leading_pragmas = batch.leading_pragmas();
        let keys = batch.keys;
        let statements = batch.statements;
        // A script may count on the IDs that SQLite gives its rows, wherever its transactions end.
        let counters = if self.is_dump || last.number == self.total {
            Counters::Keep
        } else {
            Counters::Defer
        };
        let request = batch.send_with_counters(self.client, counters);
        tokio::pin!(request);
        let result = loop {
            tokio::select! {
                result = &mut request => break result,
                () = interrupt.next() => {
                    if self.is_interrupted {
                        break Err(CliError::Interrupted("interrupted twice".into()));
                    }
                    self.is_interrupted = true;
                    app.out.progress("Waiting for the current transaction; interrupt again to stop waiting.");
                }
            }
        };
        match result {
            Ok(()) => {}
            Err(CliError::Api(failure))
                if has_merged && failure.changed_nothing() && failure.failed_index.is_some() =>
            {
                self.merges = false;
                self.from = first.number;
                return Ok(());
            }
            Err(error) => {
                return Err(self.explain_failure(error, leading_pragmas, keys, &positions, last));
            }
        }
        self.statements += statements;
        self.transactions += 1;
        self.last = Some(last);
        self.skipped_foreign_keys |= keys.off;
        // An interrupt during the last transaction has no effect.
        self.is_interrupted &= last.number < self.total;
        Ok(())
    }

    /// Adds to an error which statement failed and which statements are committed.
    fn explain_failure(
        &self,
        error: CliError,
        leading_pragmas: usize,
        keys: ForeignKeys,
        positions: &[StatementPosition],
        last: StatementPosition,
    ) -> CliError {
        let Some(first) = positions.first() else {
            return error;
        };
        if !self.can_resume {
            return error;
        }
        let is_rolled_back = matches!(&error, CliError::Api(failure) if failure.changed_nothing());
        let resume_advice = self.resume_advice();
        let outcome = if is_rolled_back {
            format!("nothing from {first} to {last} was committed{resume_advice}")
        } else {
            format!(
                "it is unknown whether {first} to {last} were committed: check, then resume with --from {} or \
                 --from {}{}",
                first.number,
                last.number + 1,
                self.committed_summary()
            )
        };
        let CliError::Api(mut failure) = error else {
            return error.and(outcome);
        };
        let position = failure
            .failed_index
            .and_then(|index| positions.get(index.checked_sub(leading_pragmas)?));
        let position = match position {
            Some(position) => position.to_string(),
            None => format!("{first} to {last}"),
        };
        failure.advice = match failure.sql_kind() {
            _ if !keys.off && failure.is_from_foreign_key() => Some(FOREIGN_KEYS_ADVICE.to_owned()),
            Some(SqlErrorKind::TableExists) => Some(EXISTS_ADVICE.to_owned()),
            _ => None,
        };
        CliError::Api(failure).at(position).and(outcome)
    }

    fn committed_summary(&self) -> String {
        match self.last {
            None => "; this run committed no earlier statements".into(),
            Some(last) => format!(
                "; the {} statement(s) before, up to {last}, are committed",
                self.statements
            ),
        }
    }

    fn resume_advice(&self) -> String {
        if !self.can_resume {
            return String::new();
        }
        let summary = self.committed_summary();
        match self.last {
            None => summary,
            Some(last) => format!("{summary}: resume with --from {}", last.number + 1),
        }
    }
}

#[cfg(test)]
#[path = "import_tests.rs"]
mod tests;
