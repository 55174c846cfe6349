//! `orama db import --table NAME --replace`: loads the rows into a staging table, and then replaces the live table in
//! one transaction.
//!
//! That transaction copies the rows. Renaming the staging table would be faster, but SQLite rejects that while a view
//! or trigger uses the dropped table, and it cannot rename indexes.

use orama_proto::sql::{Counters, OpKind, SqlOp};
use orama_sql::KeyPragma;
use tokio::sync::mpsc;

use super::source::{FilePart, ReadError, Reading, Source};
use super::{Batch, ForeignKeys, READ_AHEAD, StatementPosition};
use crate::App;
use crate::client::Client;
use crate::db::progress::Progress;
use crate::db::staging::{self, AbortOutcome, Stage};
use crate::db::{Statement, exec};
use crate::error::{CliError, Result};
use crate::interrupt::Interrupt;

/// The table through which a dump passes long values. Its name may have a suffix.
const CHUNK_TABLE: &str = "orama_import_pieces";
const TOO_LARGE_ADVICE: &str =
    "--chunked replaces a table of any size, but drops the existing table first";

/// Replaces the table, or leaves it as it was. Returns the number of transactions.
pub(super) async fn run(
    app: &mut App,
    client: &Client,
    source: (Source, Reading),
    statements: usize,
    rebuilds: &[SqlOp],
    interrupt: &mut Interrupt,
) -> Result<usize> {
    let random = getrandom::u32()
        .map_err(|e| CliError::Failed(format!("the system has no random numbers: {e}")))?;
    let table = format!("orama_import_{random:08x}");
    let stage = Stage::new(client, table.clone());
    let loaded = load(app, client, source, &table, statements, interrupt).await;
    let transactions = loaded.as_ref().map_or(0, |(_, sent)| sent + 1);
    let result = match loaded {
        Ok((mut swap, _)) => {
            rebuilds.iter().for_each(|op| swap.push_op(op));
            stage
                .commit(swap.send_with_counters(client, Counters::Keep))
                .await
        }
        Err(error) => Err(error),
    };
    let Err(mut error) = result else {
        return Ok(transactions);
    };
    // The table may be too large for one transaction, or for a second copy.
    if let CliError::Api(failure) = &mut error
        && (staging::is_too_large(failure) || failure.code == "STORAGE_QUOTA_EXCEEDED")
    {
        failure.advice = Some(TOO_LARGE_ADVICE.to_owned());
    }
    let is_unknown = match stage.abort().await {
        AbortOutcome::Committed => return Ok(transactions),
        AbortOutcome::Aborted => false,
        AbortOutcome::Unknown(_) => true,
    };
    let drop_chunks = Statement::plain(&format!("DROP TABLE IF EXISTS {table}_pieces"));
    if is_unknown || exec(client, &drop_chunks).await.is_err() {
        app.out.warn(format_args!(
            "staging tables may be left: drop the tables whose names begin with {table}"
        ));
    }
    Err(error.and(if stage.may_have_committed() && is_unknown {
        "the table is either unchanged or completely replaced"
    } else {
        "the existing table is unchanged"
    }))
}

/// Fills the staging table. Returns the unsent transaction that replaces the live table, and the number of transactions
/// sent so far.
async fn load(
    app: &mut App,
    client: &Client,
    (source, reading): (Source, Reading),
    stage: &str,
    statements: usize,
    interrupt: &mut Interrupt,
) -> Result<(Batch, usize)> {
    let (sender, mut batches) = mpsc::channel(READ_AHEAD);
    let stage = stage.to_owned();
    let reader_task = tokio::task::spawn_blocking(move || split(&source, reading, &stage, &sender));
    let mut progress = Progress::begin(app, "statements", statements);
    let mut transactions = 0;
    loop {
        let batch = tokio::select! {
            biased;
            () = interrupt.next() => return Err(CliError::Interrupted("interrupted".into())),
            batch = batches.recv() => batch,
        };
        let Some(batch) = batch else { break };
        let reached = batch.positions.last().map_or(0, |last| last.number);
        batch.send(client).await?;
        transactions += 1;
        progress.reached(app, reached);
    }
    let failed =
        |e: &dyn std::fmt::Display| CliError::Failed(format!("reading the file failed: {e}"));
    let swap = reader_task.await.map_err(|e| failed(&e))?;
    Ok((swap.map_err(|e| failed(&e))?, transactions))
}

/// Sends the rows of a dump to the staging table. Returns the dump's other statements as one transaction, which copies
/// the staged rows where the dump inserted them.
fn split(
    source: &Source,
    reading: Reading,
    stage: &str,
    sender: &mpsc::Sender<Batch>,
) -> Result<Batch, ReadError> {
    let mut keys = ForeignKeys::default();
    // Turn foreign keys off, so that dropping the live table does not cascade to other tables.
    keys.apply_pragma(KeyPragma::Enforce(false));
    let mut swap = Batch::with_max_size(keys);
    let mut batch = Batch::new(ForeignKeys::default());
    let mut add_to_stage =
        |op: &SqlOp, position: StatementPosition| match batch.push_or_rotate(op, position) {
            Some(full) => sender.blocking_send(full).map_err(|_| ReadError::Closed),
            None => Ok(()),
        };
    let staged_chunks = format!("{stage}_pieces");
    let mut chunk_table_name = None::<String>;
    let mut has_rows = false;
    source.each(reading, |part| {
        let FilePart::Statement(position, mut op) = part else {
            return Ok(());
        };
        // Skip the first two statements, which drop and create the user's table: it may be named like the chunk table.
        if let Some(name) = chunk_table(&op.sql).filter(|_| position.number > 2) {
            let name = chunk_table_name.insert(name.to_owned());
            op.sql = op.sql.replacen(name.as_str(), &staged_chunks, 1);
            return add_to_stage(&op, position);
        }
        let Some((table, columns, values)) = row_parts(&op.sql) else {
            swap.push_op(&op);
            return Ok(());
        };
        if !has_rows {
            has_rows = true;
            // Columns without a type store every value unchanged.
            add_to_stage(&plain(format!("CREATE TABLE {stage}{columns}")), position)?;
            swap.push_op(&plain(format!(
                "INSERT INTO {table}{columns} SELECT * FROM {stage}"
            )));
        }
        // Text replacement is safe here: user values are bound as arguments and are not part of the SQL.
        let values = match &chunk_table_name {
            Some(name) => values.replace(name.as_str(), &staged_chunks),
            None => values.to_owned(),
        };
        op.sql = format!("INSERT INTO {stage}{values}");
        add_to_stage(&op, position)
    })?;
    if !has_rows {
        let create = plain(format!("CREATE TABLE {stage}(unused)"));
        add_to_stage(&create, StatementPosition::default())?;
    }
    swap.push_op(&plain(format!("DROP TABLE {stage}")));
    sender.blocking_send(batch).map_err(|_| ReadError::Closed)?;
    Ok(swap)
}

fn plain(sql: String) -> SqlOp {
    let kind = OpKind::Exec;
    let args = Vec::new();
    SqlOp { kind, sql, args }
}

/// The name of the chunk table, if this statement of a dump uses that table.
fn chunk_table(sql: &str) -> Option<&str> {
    let verbs = [
        "CREATE TABLE ",
        "INSERT INTO ",
        "DELETE FROM ",
        "DROP TABLE ",
    ];
    let rest = verbs.iter().find_map(|verb| sql.strip_prefix(verb))?;
    let name = rest.split('(').next()?;
    name.starts_with(CHUNK_TABLE).then_some(name)
}

/// Splits a row of a dump, `INSERT INTO "table"("columns") VALUES(…)`, before and after its column list.
fn row_parts(sql: &str) -> Option<(&str, &str, &str)> {
    let rest = sql.strip_prefix("INSERT INTO ")?;
    // User tables are always quoted. An unquoted name is one of the dump's helper tables.
    if !rest.starts_with('"') {
        return None;
    }
    let mut in_quotes = false;
    let mut parentheses = rest.char_indices().filter(|(_, character)| {
        in_quotes ^= *character == '"';
        !in_quotes && matches!(character, '(' | ')')
    });
    let open = parentheses.next()?.0;
    let close = parentheses.next()?.0;
    Some((
        rest.get(..open)?,
        rest.get(open..=close)?,
        rest.get(close + 1..)?,
    ))
}
