//! `orama db import`: sends a file of SQL, or the contents of an SQLite file, in transactions.
//!
//! The whole file is validated before anything is sent. A failed transaction is rolled back and ends the import.
//! Earlier transactions stay committed, and the error says where to resume. Nothing is sent twice.

mod batch;
mod replace;
mod source;

use std::path::Path;

use encoding_rs::Encoding;
use tokio::sync::mpsc;

pub(super) use self::batch::{Batch, Keys, StatementPosition, encoded};
pub(super) use self::source::Kind;
use self::source::{FileSummary, OneTable, ReadError, Source};
use super::progress::{self, Progress};
use super::{STATEMENT_TIMEOUT, Statement, csv_import, query};
use crate::App;
use crate::args::{ImportArgs, ReadArgs};
use crate::client::Client;
use crate::error::CliError;
use crate::interrupt::Interrupt;

/// The endpoint for a tenant's transactions.
const TRANSACTION: [&str; 2] = ["rqlite", "transaction"];
/// Transactions that are read in advance.
const AHEAD: usize = 2;

/// SQLite's error for a row that refers to a missing one.
pub(super) const KEY_FAILED: &str = "FOREIGN KEY";
const KEYS_ADVICE: &str = "if rows refer to later rows, begin the file with `PRAGMA foreign_keys=OFF;`, as \
    sqlite3's .dump does";
const EXISTS_ADVICE: &str = "to import one table of an SQLite file, add --table NAME; with --replace, it replaces the \
    existing table";

pub(super) async fn run(
    app: &mut App,
    client: &Client,
    args: ImportArgs,
    interrupt: &mut Interrupt,
) -> Result<(), CliError> {
    match (&args.table, Kind::of(&args.file)) {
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
                || !args.types.is_empty() =>
        {
            return Err(CliError::Usage(
                "--separator, --null, --types and --chunked without --replace are only for CSV files".into(),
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
    let (path, encoding) = (args.file.clone(), args.encoding);
    let replace = args.replace;
    let table = args.table.clone().map(|name| OneTable { name, replace });
    let looked = blocking(move || open_and_check(&path, encoding, table));
    let (source, found) = tokio::select! {
        looked = looked => looked??,
        () = interrupt.next() => {
            return Err(CliError::Interrupted("interrupted; nothing was imported".into()));
        }
    };
    if found.framed > 0 {
        app.out.warn(format_args!(
            "{} statement(s) such as BEGIN and COMMIT are skipped: an import has its own transactions",
            found.framed
        ));
    }
    if args.from > found.statements.max(1) {
        return Err(CliError::Usage(format!(
            "--from {}: {} has {} statement(s)",
            args.from,
            args.file.display(),
            found.statements
        )));
    }
    if args.dry_run {
        return report(app, found, 0, 0, true);
    }
    // Only a chunked import leaves something to resume.
    if args.replace && !args.chunked && args.from <= 1 {
        let transactions = replace::run(app, client, source, found.statements, interrupt).await?;
        look_at_keys(app, client).await;
        return report(app, found, found.statements, transactions, false);
    }
    let mut import = Import::new(client, &TRANSACTION, found);
    import.from = args.from;
    import.all(app, &args.file, source, interrupt).await?;
    if import.unchecked {
        look_at_keys(app, client).await;
    }
    report(app, found, import.statements, import.transactions, false)
}

/// Imports a whole file through another endpoint than a tenant's.
pub(crate) async fn import_through(
    app: &mut App,
    client: &Client,
    file: &Path,
    endpoint: &[&str],
) -> Result<(), CliError> {
    let path = file.to_owned();
    let (source, found) = blocking(move || open_and_check(&path, None, None)).await??;
    let mut import = Import::new(client, endpoint, found);
    import
        .all(app, file, source, &mut Interrupt::Elsewhere)
        .await
}

/// Reads a file of SQL as one transaction. Blocks.
pub(super) fn whole(file: &Path) -> Result<Batch, CliError> {
    let source = Source::open(file, None, None)?;
    let refused = |stop| CliError::Failed(format!("{}: {stop}", file.display()));
    source.read_whole().map_err(refused)
}

/// The same for a text, without converting its line ends.
pub(super) fn whole_verbatim(text: String) -> Option<Batch> {
    Source::Sql(text).read_whole().ok()
}

/// Opens and checks the file.
fn open_and_check(
    file: &Path,
    encoding: Option<&'static Encoding>,
    table: Option<OneTable>,
) -> Result<(Source, FileSummary), CliError> {
    let nothing =
        |why: &dyn std::fmt::Display| CliError::Failed(format!("{why}; nothing was imported"));
    let source = Source::open(file, encoding, table).map_err(|error| match error {
        CliError::Failed(why) => nothing(&why),
        other => other,
    })?;
    let found = source
        .check()
        .map_err(|stop| nothing(&format_args!("{}: {stop}", file.display())))?;
    Ok((source, found))
}

/// Runs slow work on another thread, so that an interrupt is noticed meanwhile.
pub(super) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, CliError> {
    tokio::task::spawn_blocking(work)
        .await
        .map_err(|e| CliError::Failed(format!("reading the file failed: {e}")))
}

/// Reports rows that refer to missing ones after everything has been sent.
async fn look_at_keys(app: &mut App, client: &Client) {
    #[derive(serde::Deserialize)]
    struct Counted {
        items: [Count; 1],
    }
    #[derive(serde::Deserialize)]
    struct Count {
        n: u64,
    }
    let statement = Statement::plain("SELECT count(*) AS n FROM pragma_foreign_key_check");
    let counted = query(client, &statement, &ReadArgs::default())
        .await
        .and_then(|answer| answer.parse::<Counted>());
    match counted {
        Ok(Counted { items: [Count { n: 0 }] }) => {}
        Ok(Counted { items: [Count { n }] }) => app.out.warn(format_args!(
            "{n} row(s) violate a foreign key; `orama db query 'PRAGMA foreign_key_check'` lists them"
        )),
        Err(error) => app.out.warn(format_args!(
            "cannot check the foreign keys: {error}"
        )),
    }
}

fn report(
    app: &mut App,
    found: FileSummary,
    statements: usize,
    transactions: usize,
    dry_run: bool,
) -> Result<(), CliError> {
    if app.out.json() {
        let mut answer = serde_json::json!({
            "statements": if dry_run { found.statements } else { statements },
            "transactions": transactions,
        });
        if dry_run && let Some(answer) = answer.as_object_mut() {
            answer.insert("dry_run".into(), true.into());
        }
        return app.out.value(&answer);
    }
    if dry_run {
        return app.out.line(format!(
            "{} statement(s) could be sent; nothing was imported.",
            found.statements
        ));
    }
    app.out.line(format!(
        "Imported {statements} statement(s) in {transactions} transaction(s)."
    ))
}

/// An import in progress.
struct Import<'a> {
    client: &'a Client,
    /// The endpoint for the transactions.
    endpoint: &'a [&'a str],
    /// The first statement to send, counted from 1.
    from: usize,
    /// The number of statements in the file.
    total: usize,
    statements: usize,
    transactions: usize,
    /// The position of the last statement that was committed.
    last: Option<StatementPosition>,
    /// Whether foreign keys were off in any transaction.
    unchecked: bool,
    /// Whether to begin no further transaction.
    stop: bool,
}

impl<'a> Import<'a> {
    fn new(client: &'a Client, endpoint: &'a [&'a str], found: FileSummary) -> Self {
        Self {
            client,
            endpoint,
            from: 1,
            total: found.statements,
            statements: 0,
            transactions: 0,
            last: None,
            unchecked: false,
            stop: false,
        }
    }

    async fn all(
        &mut self,
        app: &mut App,
        file: &Path,
        source: Source,
        interrupt: &mut Interrupt,
    ) -> Result<(), CliError> {
        let (to, mut batches) = mpsc::channel(AHEAD);
        let from = self.from;
        let mut progress = Progress::begin(app, "statements", self.total);
        let reading = tokio::task::spawn_blocking(move || source.read(from, &to));
        loop {
            let batch = tokio::select! {
                batch = batches.recv(), if !self.stop => batch,
                () = interrupt.next(), if !self.stop => {
                    self.stop = true;
                    continue;
                }
                else => {
                    return Err(CliError::Interrupted(format!("interrupted{}", self.so_far())));
                }
            };
            let Some(batch) = batch else { break };
            self.send(app, batch, interrupt).await?;
            let reached = self.last.map_or(0, |last| last.number);
            progress.reached(app, reached);
        }
        match reading.await {
            Ok(Ok(()) | Err(ReadError::Closed)) => Ok(()),
            Ok(Err(error)) => Err(CliError::Failed(format!(
                "{}: {error}{}",
                file.display(),
                self.so_far()
            ))),
            Err(e) => Err(CliError::Failed(format!("reading the file failed: {e}"))),
        }
    }

    async fn send(
        &mut self,
        app: &mut App,
        batch: Batch,
        interrupt: &mut Interrupt,
    ) -> Result<(), CliError> {
        let places = batch.places.clone();
        let Some(last) = places.last() else {
            return Ok(());
        };
        let (own_ops, keys, statements) = (batch.own_ops(), batch.keys, batch.statements);
        let body = batch.into_body();
        let request = self
            .client
            .bytes(self.endpoint, &[], body, STATEMENT_TIMEOUT);
        tokio::pin!(request);
        let sent = loop {
            tokio::select! {
                sent = &mut request => break sent,
                () = interrupt.next() => {
                    if self.stop {
                        break Err(CliError::Interrupted("interrupted twice".into()));
                    }
                    self.stop = true;
                    app.out.progress("Waiting for the current transaction; interrupt again to stop waiting.");
                }
            }
        };
        if let Err(error) = sent {
            return Err(self.ended(error, own_ops, keys, &places));
        }
        self.statements += statements;
        self.transactions += 1;
        self.last = Some(*last);
        self.unchecked |= keys.off;
        // An interrupt during the last transaction has no effect.
        self.stop &= last.number < self.total;
        Ok(())
    }

    /// The error with what has been committed, and what is wrong in the last transaction.
    fn ended(
        &self,
        error: CliError,
        own_ops: usize,
        keys: Keys,
        places: &[StatementPosition],
    ) -> CliError {
        let (Some(first), Some(last)) = (places.first(), places.last()) else {
            return error;
        };
        let known = matches!(&error, CliError::Api(failure) if failure.changed_nothing());
        let so_far = self.so_far();
        let of_it = if known {
            format!("nothing from {first} to {last} was committed{so_far}")
        } else {
            format!(
                "it is unknown whether {first} to {last} were committed: check, then resume with --from {} or \
                 --from {}{}",
                first.number,
                last.number + 1,
                self.before()
            )
        };
        match error {
            CliError::Api(mut failure) => {
                let place = failure
                    .failed_index
                    .and_then(|index| places.get(index.checked_sub(own_ops)?));
                let place = match place {
                    Some(place) => place.to_string(),
                    None => format!("{first} to {last}"),
                };
                failure.advice = match &failure.message {
                    text if !keys.off && text.contains(KEY_FAILED) => Some(KEYS_ADVICE.to_owned()),
                    text if text.contains("table") && text.contains("already exists") => {
                        Some(EXISTS_ADVICE.to_owned())
                    }
                    _ => None,
                };
                CliError::Api(failure).at(place).and(of_it)
            }
            other => other.and(of_it),
        }
    }

    fn before(&self) -> String {
        match self.last {
            None => "; nothing was imported before".into(),
            Some(last) => format!(
                "; the {} statement(s) before, up to {last}, are committed",
                self.statements
            ),
        }
    }

    fn so_far(&self) -> String {
        match self.last {
            None => self.before(),
            Some(last) => format!("{}: resume with --from {}", self.before(), last.number + 1),
        }
    }
}

#[cfg(test)]
#[path = "import_tests.rs"]
mod tests;
