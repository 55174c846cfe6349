//! Host functions for the SQL database of a namespace.
//!
//! `db_query` and `db_execute` are kept for compatibility, and return 0 for every failure. The others always return
//! an envelope with the error. Every failure is also written to the invocation's log.

mod request;
mod store;

use std::sync::Arc;

use orama_cluster::{QueryResponse, SqlQuery, Written};
use orama_proto::limits::{SQL_BODY_MAX_BYTES, SQL_STATEMENT_MAX_BYTES};
use orama_proto::sql::{OpKind, ReadOptions, Rows, SqlCode, SqlError, SqlOp, SqlOutcome};
use orama_proto::topology::Release;
use wasmtime::Caller;

use super::{SqlCaller, execute_envelope, parse_args, query_envelope, told_to_guests};
use crate::database;
use crate::hostfn::CallerContext;
use crate::hostfn::bytes::{give, give_sized, warn};
use crate::hostfn::sql_session::SqlSession;
use crate::runtime::guest::Guest;
use crate::runtime::import::{Import, import};
use crate::runtime::memory::split;
use crate::runtime::slices;

use request::{finish, query_batch, start, statements, transaction};
pub use store::SqlStore;

pub(crate) type HostResult = Result<u64, wasmtime::Error>;

/// Database failures that are logged per invocation, so that a function that retries keeps room for its own
/// lines.
const TOLD_MAX: u32 = 100;

/// Bytes of a statement in the log of a function whose time ended meanwhile.
const SQL_SHOWN_BYTES: usize = 500;

/// What is remembered of an invocation's use of its database.
#[derive(Default)]
pub(crate) struct DatabaseUse {
    /// The log index of its last write. Its reads see at least that.
    pub(crate) written: u64,
    /// How many failures were logged.
    pub(crate) told: u32,
    pub(crate) session: Arc<SqlSession>,
}

impl CallerContext {
    /// Like [`Self::of`], for a call that runs the function's SQL.
    pub(crate) fn for_sql(guest: &mut Guest) -> Option<Self> {
        let sql_session = Some(Arc::clone(&guest.notes.of::<DatabaseUse>().session));
        Self::of(guest).map(|context| Self {
            sql_session,
            ..context
        })
    }

    /// The caller of the function's SQL.
    pub(crate) fn sql_caller(&self) -> SqlCaller<'_> {
        SqlCaller {
            namespace: self.namespace(),
            request_id: &self.request_id,
            fence: self.lineage.fence,
            session: self.sql_session.as_deref(),
        }
    }
}

type Store = Arc<dyn SqlStore>;

pub(crate) const FAMILY: &[Import<Store>] = &[
    import!(bytes db_query(sql: u32, sql_len: u32, args: u32, args_len: u32) = query(store)),
    import!(async db_execute(sql: u32, sql_len: u32, args: u32, args_len: u32) -> u32 = execute(store)),
    import!(bytes db_query_v2(sql: u32, sql_len: u32, args: u32, args_len: u32) = query_v2(store)),
    import!(bytes db_execute_v2(sql: u32, sql_len: u32, args: u32, args_len: u32) = execute_v2(store)),
    import!(bytes db_transaction(ops: u32, ops_len: u32) = transaction(store)),
    import!(bytes db_query_batch(ops: u32, ops_len: u32) = query_batch(store)),
    import!(bytes db_statements(ops: u32, ops_len: u32) = statements(store))
        .since(Release::ASYNC_IO),
    import!(async db_start(kind: u32, ops: u32, ops_len: u32) -> u32 = start(store))
        .since(Release::ASYNC_IO),
    import!(bytes db_finish() = finish).since(Release::ASYNC_IO),
];

/// Where a string lies in the guest's memory.
#[derive(Clone, Copy)]
pub(crate) struct Text {
    pub(crate) ptr: u32,
    pub(crate) len: u32,
}

async fn query(
    mut caller: Caller<'_, Guest>,
    store: Store,
    sql: u32,
    sql_len: u32,
    args: u32,
    args_len: u32,
) -> HostResult {
    let (sql, args) = texts(sql, sql_len, args, args_len);
    let result = read_one(&mut caller, &*store, sql, args).await;
    let rows = database::only(&result).and_then(|rows| match rows.cut {
        // The guest would take half of the rows for all of them.
        true => Err(database::cut(rows)),
        false => Ok(rows),
    });
    match rows {
        Ok(rows) if rows.json.is_empty() => give(&mut caller, b"[]").await,
        Ok(rows) => give(&mut caller, &rows.json).await,
        Err(error) => {
            log_error(&mut caller, "db_query", None, &error);
            Ok(0)
        }
    }
}

async fn execute(
    mut caller: Caller<'_, Guest>,
    store: Store,
    sql: u32,
    sql_len: u32,
    args: u32,
    args_len: u32,
) -> Result<u32, wasmtime::Error> {
    let (sql, args) = texts(sql, sql_len, args, args_len);
    let result = write_one(&mut caller, &*store, sql, args).await;
    tell_write(&mut caller, "db_execute", &result);
    let done = match &result {
        Ok(written) => match &written.outcome {
            SqlOutcome::Committed(done) => done.first(),
            SqlOutcome::RolledBack { .. } => None,
        },
        Err(_) => None,
    };
    // The result is an i32.
    let affected = done.map_or(0, |done| done.rows_affected.min(i32::MAX as u64));
    Ok(u32::try_from(affected).unwrap_or_default())
}

async fn query_v2(
    mut caller: Caller<'_, Guest>,
    store: Store,
    sql: u32,
    sql_len: u32,
    args: u32,
    args_len: u32,
) -> HostResult {
    let (sql, args) = texts(sql, sql_len, args, args_len);
    let result = read_one(&mut caller, &*store, sql, args).await;
    tell_read(&mut caller, "db_query_v2", &result);
    return_envelope(&mut caller, result, query_envelope).await
}

async fn execute_v2(
    mut caller: Caller<'_, Guest>,
    store: Store,
    sql: u32,
    sql_len: u32,
    args: u32,
    args_len: u32,
) -> HostResult {
    let (sql, args) = texts(sql, sql_len, args, args_len);
    let result = write_one(&mut caller, &*store, sql, args).await;
    tell_write(&mut caller, "db_execute_v2", &result);
    give_written(&mut caller, result, execute_envelope).await
}

fn texts(sql: u32, sql_len: u32, args: u32, args_len: u32) -> (Text, Text) {
    let sql = Text {
        ptr: sql,
        len: sql_len,
    };
    let args = Text {
        ptr: args,
        len: args_len,
    };
    (sql, args)
}

async fn read_one(
    caller: &mut Caller<'_, Guest>,
    store: &dyn SqlStore,
    sql: Text,
    args: Text,
) -> Result<QueryResponse, SqlError> {
    let SqlOp { sql, args, .. } = statement(caller, OpKind::Query, sql, args)?;
    let queries = vec![SqlQuery { sql, args }];
    read(caller, store, queries).await
}

async fn write_one(
    caller: &mut Caller<'_, Guest>,
    store: &dyn SqlStore,
    sql: Text,
    args: Text,
) -> Result<Written, SqlError> {
    let op = statement(caller, OpKind::Exec, sql, args)?;
    write(caller, store, vec![op]).await
}

/// Runs queries. They see what this invocation has written, at every level of consistency.
async fn read(
    caller: &mut Caller<'_, Guest>,
    store: &dyn SqlStore,
    queries: Vec<SqlQuery>,
) -> Result<QueryResponse, SqlError> {
    let guest = caller.data_mut();
    let (function, request_id) = (guest.function.clone(), guest.request_id.clone());
    let deadline = guest.deadline.at;
    let options = ReadOptions {
        at_least: guest.notes.of::<DatabaseUse>().written,
        ..ReadOptions::default()
    };
    let session = Arc::clone(&guest.notes.of::<DatabaseUse>().session);
    let who = SqlCaller {
        session: Some(&session),
        ..SqlCaller::new(&function.namespace, &request_id)
    };
    let sql = shown(queries.iter().map(|query| &query.sql));
    let answer = store.query(who, queries, options, deadline);
    wait(caller, sql, answer).await
}

/// Waits for the database. Meanwhile the guest has the text of what runs, without its arguments.
pub(crate) async fn wait<F: Future>(
    caller: &mut Caller<'_, Guest>,
    sql: String,
    answer: F,
) -> F::Output {
    begin_wait(caller.data_mut(), sql);
    let answer = slices::wait(caller, answer).await;
    caller.data_mut().sql_wait.stop();
    caller.data_mut().waits_for = None;
    answer
}

fn begin_wait(guest: &mut Guest, sql: String) {
    if let Some(activity) = &guest.activity {
        activity.count_sql_call();
    }
    guest.waits_for = Some(sql);
    guest.sql_wait.start();
}

/// The first statement, shortened, and how many follow.
pub(crate) fn shown<'a>(mut statements: impl ExactSizeIterator<Item = &'a String>) -> String {
    let first = statements.next().map_or("", String::as_str);
    let end = first.floor_char_boundary(SQL_SHOWN_BYTES);
    let mut text = first.get(..end).unwrap_or_default().to_owned();
    if end < first.len() {
        text.push('…');
    }
    match statements.len() {
        0 => text,
        further => format!("{text} (and {further} more)"),
    }
}

async fn write(
    caller: &mut Caller<'_, Guest>,
    store: &dyn SqlStore,
    ops: Vec<SqlOp>,
) -> Result<Written, SqlError> {
    let guest = caller.data_mut();
    let session = Arc::clone(&guest.notes.of::<DatabaseUse>().session);
    let (function, request_id) = (guest.function.clone(), guest.request_id.clone());
    let (deadline, fence) = (guest.deadline.at, guest.lineage.fence);
    let who = SqlCaller {
        namespace: &function.namespace,
        request_id: &request_id,
        fence,
        session: Some(&session),
    };
    let sql = shown(ops.iter().map(|op| &op.sql));
    let written = store.execute(who, ops, deadline);
    let written = wait(caller, sql, written).await?;
    let database = caller.data_mut().notes.of::<DatabaseUse>();
    database.written = database.written.max(written.index);
    Ok(written)
}

/// Reads one statement with its arguments from the guest's memory.
fn statement(
    caller: &mut Caller<'_, Guest>,
    kind: OpKind,
    sql: Text,
    args: Text,
) -> Result<SqlOp, SqlError> {
    if sql.len as usize > SQL_STATEMENT_MAX_BYTES {
        return Err(database::sql_too_large("sql", sql.len as usize));
    }
    let text = json(caller, sql, "sql", |bytes| {
        std::str::from_utf8(bytes)
            .map(str::to_owned)
            .map_err(|e| SqlError::invalid(format!("sql: not UTF-8 at byte {}", e.valid_up_to())))
    })?;
    let args = match args.len {
        0 => Vec::new(),
        _ => json(caller, args, "the arguments", parse_args)?,
    };
    Ok(SqlOp {
        kind,
        sql: text,
        args,
    })
}

/// Parses a string in the guest's memory without copying it.
pub(crate) fn json<T>(
    caller: &mut Caller<'_, Guest>,
    at: Text,
    what: &str,
    parse: impl FnOnce(&[u8]) -> Result<T, SqlError>,
) -> Result<T, SqlError> {
    if !caller.data().in_call {
        return Err(SqlError::invalid(
            "the database cannot be used while the module initialises",
        ));
    }
    if at.len as usize > SQL_BODY_MAX_BYTES {
        let len = at.len;
        return Err(SqlError::new(
            SqlCode::PayloadTooLarge,
            format!("{what}: {len} bytes, the limit is {SQL_BODY_MAX_BYTES}"),
        ));
    }
    let (memory, _) = split(caller);
    match memory.read(at.ptr, at.len) {
        Ok(bytes) => parse(bytes),
        Err(_) => Err(SqlError::invalid(format!(
            "{what}: not within the function's memory"
        ))),
    }
}

async fn return_envelope(
    caller: &mut Caller<'_, Guest>,
    result: Result<QueryResponse, SqlError>,
    envelope: impl Fn(&Result<QueryResponse, SqlError>) -> Vec<u8>,
) -> HostResult {
    give_envelope(caller, result, envelope, |answer| {
        answer.results.iter_mut().flatten().for_each(leave_out);
    })
    .await
}

pub(crate) async fn give_written(
    caller: &mut Caller<'_, Guest>,
    result: Result<Written, SqlError>,
    envelope: impl Fn(&Result<Written, SqlError>) -> Vec<u8>,
) -> HostResult {
    give_envelope(caller, result, envelope, |written| {
        let (SqlOutcome::Committed(done) | SqlOutcome::RolledBack { before: done, .. }) =
            &mut written.outcome;
        let rows = done.iter_mut().filter_map(|done| done.rows.as_mut());
        rows.for_each(leave_out);
    })
    .await
}

/// Returns an envelope to the guest, without its rows if they do not fit.
async fn give_envelope<T>(
    caller: &mut Caller<'_, Guest>,
    mut result: Result<T, SqlError>,
    envelope: impl Fn(&Result<T, SqlError>) -> Vec<u8>,
    leave_rows_out: impl Fn(&mut T),
) -> HostResult {
    let packed = give_sized(caller, &envelope(&result)).await?;
    let (None, Ok(answer)) = (packed, &mut result) else {
        return Ok(packed.unwrap_or_default());
    };
    leave_rows_out(answer);
    give(caller, &envelope(&result)).await
}

fn leave_out(rows: &mut Rows) {
    if rows.count > 0 {
        rows.json = b"[]".to_vec();
        rows.count = 0;
        rows.cut = true;
    }
}

fn tell_read(
    caller: &mut Caller<'_, Guest>,
    function: &str,
    result: &Result<QueryResponse, SqlError>,
) {
    match result {
        Ok(answer) => {
            let single = answer.results.len() == 1;
            for (index, result) in answer.results.iter().enumerate() {
                if let Err(error) = result {
                    log_error(caller, function, (!single).then_some(index), error);
                }
            }
        }
        Err(error) => log_error(caller, function, None, error),
    }
}

pub(crate) fn tell_write(
    caller: &mut Caller<'_, Guest>,
    function: &str,
    result: &Result<Written, SqlError>,
) {
    match result {
        Ok(Written {
            outcome:
                SqlOutcome::RolledBack {
                    failed,
                    error,
                    before,
                },
            ..
        }) => {
            let index = (matches!(function, "db_transaction" | "exec_and_publish")
                || !before.is_empty())
            .then_some(*failed as usize);
            log_error(caller, function, index, error);
        }
        Ok(_) => {}
        Err(error) => log_error(caller, function, None, error),
    }
}

/// Logs an error for the function's author. The text never holds a value.
fn log_error(caller: &mut Caller<'_, Guest>, function: &str, op: Option<usize>, error: &SqlError) {
    let told = &mut caller.data_mut().notes.of::<DatabaseUse>().told;
    *told = told.saturating_add(1);
    let told = *told;
    if told > TOLD_MAX {
        return;
    }
    let code = error.code.as_str();
    let error = told_to_guests(error);
    let text = match op {
        Some(index) => format!("{function}: ops[{index}]: {code}: {error}"),
        None => format!("{function}: {code}: {error}"),
    };
    warn(caller, &text);
    if told == TOLD_MAX {
        warn(caller, "further failures of the database are not shown");
    }
}
