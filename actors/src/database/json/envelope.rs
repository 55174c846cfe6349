//! Writes results as JSON directly into bytes. Rows are JSON already and are copied.
//!
//! We add fields to Orama Network's format: `rows` for an exec with `RETURNING`, `rows_cut` if these rows are truncated,
//! the size of long rows, and `outcome_unknown` for an unacknowledged write that may have happened.

use std::io::Write;

use orama_cluster::{QueryResponse, Written};
use orama_proto::limits::{SQL_ROWS_ALONE_MAX, SQL_ROWS_MAX};
use orama_proto::sql::{OpDone, OpKind, RowFormat, Rows, SqlCode, SqlError, SqlOutcome};

use crate::database::{InteractiveResponse, guest_message};

/// Roughly the bytes of an envelope without its rows.
const OVERHEAD_BYTES: usize = 256;
/// Longer rows follow their size, so that a guest finds the fields after them without a pass over the rows.
const SIZED_ROWS_MIN_BYTES: usize = 4096;

/// The result of `db_query_v2`.
pub fn query_envelope(result: &Result<QueryResponse, SqlError>) -> Vec<u8> {
    match single_result(result) {
        Ok(rows) => {
            let mut out = Object::with_capacity(rows.json.len());
            out.rows(rows);
            out.end()
        }
        Err(error) => {
            let mut out = Object::with_capacity(error.message.len());
            out.raw("rows", b"[]");
            out.error(&error);
            out.end()
        }
    }
}

/// The result of `db_execute_v2`.
pub fn execute_envelope(result: &Result<Written, SqlError>) -> Vec<u8> {
    let failed = |error: &SqlError| {
        let mut out = Object::with_capacity(error.message.len());
        out.number("rows_affected", 0);
        out.error(error);
        out.end()
    };
    match result.as_ref().map(|written| &written.outcome) {
        Ok(SqlOutcome::Committed(done)) => match done.as_slice() {
            [done] => {
                let mut out = Object::with_capacity(rows_bytes(done));
                out.exec_result(done);
                out.end()
            }
            _ => failed(&unexpected_results()),
        },
        Ok(SqlOutcome::RolledBack { error, .. }) => failed(error),
        Err(error) => failed(error),
    }
}

/// One of the `results` of a transaction.
enum OpResult<'a> {
    Done(&'a OpDone),
    Failed(OpKind, &'a SqlError),
}

/// The result of `db_transaction`; `kinds` are those of its ops. The failed op is the last of `results`, with
/// its error, as on other Orama servers.
pub fn transaction_envelope(result: &Result<Written, SqlError>, kinds: &[OpKind]) -> Vec<u8> {
    let (done, failed) = match result.as_ref().map(|written| &written.outcome) {
        Ok(SqlOutcome::Committed(done)) => (done.as_slice(), None),
        Ok(SqlOutcome::RolledBack {
            failed,
            error,
            before,
        }) => (before.as_slice(), Some((Some(*failed), error))),
        Err(error) => (&[][..], Some((None, error))),
    };
    let bytes = done.iter().map(rows_bytes).sum();
    let mut out = Object::with_capacity(bytes);
    let mut results: Vec<OpResult<'_>> = done.iter().map(OpResult::Done).collect();
    if let Some((Some(index), error)) = failed
        && let Some(kind) = kinds.get(index as usize)
    {
        results.push(OpResult::Failed(*kind, error));
    }
    out.array("results", &results, |out, op_result| match op_result {
        OpResult::Failed(kind, error) => {
            out.kind(*kind);
            out.error(error);
        }
        OpResult::Done(done) => {
            out.kind(done.kind);
            if let Some(rows) = &done.rows {
                out.describe_arrays(rows);
            }
            match (done.kind, &done.rows) {
                (OpKind::Exec, _) => out.exec_result(done),
                (OpKind::Query | OpKind::Own, Some(rows)) => out.rows(rows),
                (OpKind::Query | OpKind::Own, None) => out.raw("rows", b"[]"),
            }
        }
    });
    out.flag("committed", failed.is_none());
    if let Some((index, error)) = failed {
        if let Some(index) = index {
            out.number("failed_index", index);
        }
        out.error(error);
    }
    out.end()
}

/// The result of `exec_and_publish`: a transaction envelope plus the message's sequence number and delivery error, if
/// any.
pub(crate) fn published_envelope(
    result: &Result<Written, SqlError>,
    kinds: &[OpKind],
    published: Option<(u64, Option<&str>)>,
) -> Vec<u8> {
    let mut out = Object {
        out: transaction_envelope(result, kinds),
    };
    // Reopen the transaction envelope by removing its closing brace.
    out.out.pop();
    if let Some((sequence, _)) = published {
        out.number("seq", sequence);
    }
    let error = published.and_then(|(_, error)| error);
    out.flag("published", published.is_some() && error.is_none());
    if let Some(error) = error {
        out.text("publish_error", error);
    }
    out.end()
}

/// The result of `db_query_batch`.
pub fn batch_envelope(result: &Result<QueryResponse, SqlError>) -> Vec<u8> {
    match result {
        Ok(response) => {
            let mut out = Object::with_capacity(response_bytes(response));
            out.array("results", &response.results, |out, result| {
                out.raw("kind", b"\"query\"");
                match result {
                    Ok(rows) => {
                        out.describe_arrays(rows);
                        out.rows(rows);
                    }
                    Err(error) => {
                        out.raw("rows", b"[]");
                        out.error(error);
                    }
                }
            });
            out.end()
        }
        Err(error) => {
            let mut out = Object::with_capacity(error.message.len());
            out.raw("results", b"[]");
            if error.code == SqlCode::Stale {
                out.flag("stale_rejected", true);
                out.text("stale_detail", &error.message);
            }
            out.error(error);
            out.end()
        }
    }
}

/// The result of `db_statements` when no statement writes.
pub(crate) fn array_read_envelope(result: &Result<QueryResponse, SqlError>) -> Vec<u8> {
    let Ok(response) = result else {
        return batch_envelope(result);
    };
    let mut out = Object::with_capacity(response_bytes(response));
    out.array("results", &response.results, |out, result| match result {
        Ok(rows) => {
            out.describe(rows);
            out.rows(rows);
        }
        Err(error) => out.error(error),
    });
    out.end()
}

/// The result of `db_statements` when they ran as a transaction.
pub(crate) fn array_write_envelope(result: &Result<Written, SqlError>) -> Vec<u8> {
    let Ok(SqlOutcome::Committed(done)) = result.as_ref().map(|written| &written.outcome) else {
        return transaction_envelope(result, &[]);
    };
    let mut out = Object::with_capacity(done.iter().map(rows_bytes).sum());
    out.array("results", done, |out, done| {
        if let Some(rows) = &done.rows {
            out.describe(rows);
        }
        out.exec_result(done);
    });
    out.flag("committed", true);
    out.end()
}

/// The result of `db_interactive` for statements that concern a transaction.
pub(crate) fn interactive_envelope(response: &InteractiveResponse) -> Vec<u8> {
    let done = match &response.outcome {
        SqlOutcome::Committed(done) => done.as_slice(),
        SqlOutcome::RolledBack { .. } => &[],
    };
    let mut out = Object::with_capacity(done.iter().map(rows_bytes).sum());
    out.array("results", done, |out, done| {
        if let Some(rows) = &done.rows {
            out.describe(rows);
        }
        out.exec_result(done);
    });
    out.number("transaction", response.transaction.unwrap_or(0));
    if response.is_busy {
        out.flag("busy", true);
    }
    if let SqlOutcome::RolledBack { failed, error, .. } = &response.outcome {
        out.number("failed_index", failed);
        out.error(error);
    }
    out.end()
}

/// The rows of a read with one query.
pub(crate) fn single_result(result: &Result<QueryResponse, SqlError>) -> Result<&Rows, SqlError> {
    match result.as_ref().map_err(SqlError::clone)?.results.as_slice() {
        [Ok(rows)] => Ok(rows),
        [Err(error)] => Err(error.clone()),
        _ => Err(unexpected_results()),
    }
}

/// The error for a truncated result.
pub(crate) fn cut(rows: &Rows) -> SqlError {
    let count = rows.count;
    let message = match usize::try_from(count) {
        Ok(SQL_ROWS_MAX | SQL_ROWS_ALONE_MAX) => {
            format!("there are more than {count} rows; the rest is not shown")
        }
        _ => format!("the rows are too large; only the first {count} are shown"),
    };
    SqlError::new(SqlCode::PayloadTooLarge, message)
}

/// The error for an unexpected number of results.
fn unexpected_results() -> SqlError {
    SqlError::new(
        SqlCode::Internal,
        "the database did not return exactly one result for the statement",
    )
}

fn response_bytes(response: &QueryResponse) -> usize {
    let results = response.results.iter().flatten();
    results.map(|rows| rows.json.len()).sum()
}

fn rows_bytes(done: &OpDone) -> usize {
    done.rows.as_ref().map_or(0, |rows| rows.json.len()) + OVERHEAD_BYTES
}

/// Writes a JSON object.
struct Object {
    out: Vec<u8>,
}

impl Object {
    fn with_capacity(rows: usize) -> Self {
        let mut out = Vec::with_capacity(rows + OVERHEAD_BYTES);
        out.push(b'{');
        Self { out }
    }

    fn key(&mut self, key: &str) {
        if self.out.last() != Some(&b'{') {
            self.out.push(b',');
        }
        self.out.push(b'"');
        self.out.extend_from_slice(key.as_bytes());
        self.out.extend_from_slice(b"\":");
    }

    /// Adds a value that is JSON already.
    fn raw(&mut self, key: &str, json: &[u8]) {
        self.key(key);
        self.out.extend_from_slice(json);
    }

    fn flag(&mut self, key: &str, value: bool) {
        self.raw(key, if value { b"true" } else { b"false" });
    }

    fn number(&mut self, key: &str, value: impl std::fmt::Display) {
        self.key(key);
        // Writing to a Vec cannot fail.
        let _ = write!(self.out, "{value}");
    }

    fn text(&mut self, key: &str, value: &str) {
        self.key(key);
        let _ = serde_json::to_writer(&mut self.out, value);
    }

    fn array<T>(&mut self, key: &str, items: &[T], write_item: impl Fn(&mut Self, &T)) {
        self.key(key);
        self.out.push(b'[');
        for (index, item) in items.iter().enumerate() {
            if index > 0 {
                self.out.push(b',');
            }
            self.out.push(b'{');
            write_item(self, item);
            self.out.push(b'}');
        }
        self.out.push(b']');
    }

    fn kind(&mut self, kind: OpKind) {
        self.text(
            "kind",
            match kind {
                OpKind::Exec => "exec",
                OpKind::Query | OpKind::Own => "query",
            },
        );
    }

    fn error(&mut self, error: &SqlError) {
        self.text("error", &guest_message(error));
        self.text("code", error.code.as_str());
        if error.code == SqlCode::OutcomeUnknown {
            self.flag("outcome_unknown", true);
        }
    }

    fn texts(&mut self, key: &str, texts: &[impl serde::Serialize]) {
        self.key(key);
        let _ = serde_json::to_writer(&mut self.out, texts);
    }

    /// Writes the columns of array rows, and a `blobs` flag if any value is a BLOB.
    fn describe(&mut self, rows: &Rows) {
        let columns = rows.columns.iter();
        let (names, types): (Vec<_>, Vec<_>) = columns
            .map_while(|column| column.split_once(RowFormat::TYPE_SEPARATOR))
            .unzip();
        if types.is_empty() {
            self.texts("columns", &rows.columns);
        } else {
            self.texts("columns", &names);
            self.texts("types", &types);
        }
        // This cannot match inside a string value, where the quotes would be escaped.
        const BLOB: &[u8] = b"{\"blob\":";
        if memchr::memmem::find(&rows.json, BLOB).is_some() {
            self.flag("blobs", true);
        }
    }

    /// Rows that are objects name their columns themselves.
    fn describe_arrays(&mut self, rows: &Rows) {
        if rows.json.starts_with(b"[[") {
            self.describe(rows);
        }
    }

    fn rows(&mut self, rows: &Rows) {
        self.raw_rows(rows);
        if rows.truncated {
            self.error(&cut(rows));
        }
    }

    fn raw_rows(&mut self, rows: &Rows) {
        if rows.json.len() >= SIZED_ROWS_MIN_BYTES {
            self.number("rows_count", rows.count);
            self.number("rows_bytes", rows.json.len());
        }
        // An empty result is always written as `[]`, even if another node sent no bytes.
        if rows.json.is_empty() {
            self.raw("rows", b"[]");
        } else {
            self.raw("rows", &rows.json);
        }
    }

    fn exec_result(&mut self, done: &OpDone) {
        self.number("rows_affected", done.rows_affected);
        if done.last_insert_id != 0 {
            self.number("last_insert_id", done.last_insert_id);
        }
        if let Some(rows) = &done.rows {
            self.raw_rows(rows);
            // Report truncation as a flag: an `error` would suggest that the write failed.
            if rows.truncated {
                self.flag("rows_cut", true);
            }
        }
    }

    fn end(mut self) -> Vec<u8> {
        self.out.push(b'}');
        self.out
    }
}
