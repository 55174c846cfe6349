//! Host functions for the SQL database of a namespace.
//!
//! `db_query` and `db_execute` are kept for compatibility, and return 0 for every failure. The others always return
//! an envelope with the error. Every failure is also written to the invocation's log.

mod consistency;
mod native_transactions;
mod request;
mod store;

use std::sync::Arc;
use std::time::Instant;

use orama_cluster::{QueryResponse, SqlQuery, Written};
use orama_proto::limits::{SQL_BODY_MAX_BYTES, SQL_STATEMENT_MAX_BYTES};
use orama_proto::sql::{ReadOptions, RowFormat, Rows, SqlCode, SqlError, SqlOutcome};
use orama_proto::topology::Release;
use wasmtime::Caller;

use super::statements::exec_op;
use super::{
    SqlCaller, TransactionSlot, execute_envelope, guest_message, parse_args, query_envelope,
};
use crate::database;
use crate::hostfn::CallerContext;
use crate::hostfn::bytes::{return_bytes, try_return_bytes, warn};
use crate::hostfn::native::{self, NativeCall, NativeResult};
use crate::hostfn::sql_session::SqlSession;
use crate::runtime::guest::Guest;
use crate::runtime::import::{HostResult, Import, import};
use crate::runtime::memory::{Slice, split};
use crate::runtime::slices;
use crate::runtime::waits::WaitKind;

pub(crate) use native_transactions::NativeTransactions;
use native_transactions::array_envelope;
use request::{finish, interactive, query_batch, start, statements, transaction, typed_statements};
pub use store::SqlStore;

/// The maximum number of database errors logged per invocation, so that a retry loop cannot fill the function's log.
const LOGGED_ERRORS_MAX: u32 = 100;

/// How much of the pending statement is logged when a function times out.
const LOGGED_SQL_MAX_BYTES: usize = 500;

/// The database state of one invocation.
#[derive(Default)]
pub(crate) struct DatabaseUse {
    /// The log index of the invocation's last write, for read-your-writes consistency.
    pub(crate) written: u64,
    /// A log index that covers everything that the session's reads have seen. `None` until a read starts a session.
    bookmark: Option<u64>,
    /// How many failures were logged.
    pub(crate) logged_errors: u32,
    pub(crate) session: Arc<SqlSession>,
    transaction: Option<Arc<TransactionSlot>>,
}

fn database_use(guest: &mut Guest) -> &mut DatabaseUse {
    guest.host_state.get_or_default()
}

impl CallerContext {
    /// Like [`Self::from_guest`], for a call that runs the function's SQL.
    pub(crate) fn for_sql(guest: &mut Guest) -> Option<Self> {
        let sql_session = Some(Arc::clone(&database_use(guest).session));
        Self::from_guest(guest).map(|context| Self {
            sql_session,
            ..context
        })
    }

    /// The caller of the function's SQL.
    pub(crate) fn sql_caller(&self) -> SqlCaller<'_> {
        SqlCaller {
            fence: self.lineage.fence,
            session: self.sql_session.as_deref(),
            ..SqlCaller::new(self.namespace(), &self.request_id)
        }
    }
}

type Store = Arc<dyn SqlStore>;

pub(crate) const FAMILY: &[Import<Store>] = &[
    // Runs one [SQL statement](../guides/database.md).
    import!([waits, last_error] bytes db_query(sql: Slice, args: Slice) = query(store)),
    // Runs one SQL statement.
    import!([waits, last_error] async db_execute(sql: Slice, args: Slice) -> u32 = execute(store)),
    // Runs one [SQL statement](../guides/database.md).
    import!([waits, in_result] bytes db_query_v2(sql: Slice, args: Slice) = query_v2(store)),
    // Runs one [SQL statement](../guides/database.md).
    import!([waits, in_result] bytes db_execute_v2(sql: Slice, args: Slice) = execute_v2(store)),
    // Runs [several SQL statements](../guides/database.md).
    import!([waits, in_result: go rust js_blocking] bytes db_transaction(ops: Slice) = transaction(store)),
    // Runs [several SQL statements](../guides/database.md).
    import!([waits, in_result: go rust js_blocking] bytes db_query_batch(ops: Slice) = query_batch(store)),
    // Runs [statements of any kind](database-api.md#db_statements), and returns rows as arrays.
    import!([waits, in_result: js_blocking] bytes db_statements(ops: Slice) = statements(store)),
    // Like `db_statements`, with [the columns' declared types](database-api.md#db_typed_statements).
    import!([waits, in_result: go] bytes db_typed_statements(ops: Slice) = typed_statements(store)),
    // Runs statements that [begin, continue or end a transaction](database-api.md#db_interactive).
    import!([waits, in_result: go rust js_blocking] bytes db_interactive(ops: Slice) = interactive(store))
        .since(Release::V0_4),
    // Starts [SQL as an operation](database-api.md#db_start-and-db_finish).
    import!([ticket, in_result: js] async db_start(kind: u32, ops: Slice) -> u32 = start(store)),
    // The result of the operation of `db_start`.
    import!([ticket, in_result: js] bytes db_finish() = finish),
];

async fn query(mut caller: Caller<'_, Guest>, store: Store, sql: Slice, args: Slice) -> HostResult {
    let result = read_one(&mut caller, &*store, sql, args).await;
    let rows = database::single_result(&result).and_then(|rows| {
        if rows.truncated {
            // Fail, because the guest could not tell a truncated result from a complete one.
            Err(database::cut(rows))
        } else {
            Ok(rows)
        }
    });
    match rows {
        Ok(rows) if rows.json.is_empty() => return_bytes(&mut caller, b"[]").await,
        Ok(rows) => return_bytes(&mut caller, &rows.json).await,
        Err(error) => {
            log_error(&mut caller, "db_query", None, &error);
            Ok(0)
        }
    }
}

async fn execute(
    mut caller: Caller<'_, Guest>,
    store: Store,
    sql: Slice,
    args: Slice,
) -> HostResult<u32> {
    let result = write_one(&mut caller, &*store, sql, args).await;
    log_write_error(&mut caller, "db_execute", &result);
    let done = match result.as_ref().map(|written| &written.outcome) {
        Ok(SqlOutcome::Committed(done)) => done.first(),
        Ok(SqlOutcome::RolledBack { .. }) | Err(_) => None,
    };
    // The result is an i32.
    let affected = done.map_or(0, |done| done.rows_affected.min(i32::MAX as u64));
    Ok(u32::try_from(affected).unwrap_or_default())
}

async fn query_v2(
    mut caller: Caller<'_, Guest>,
    store: Store,
    sql: Slice,
    args: Slice,
) -> HostResult {
    let result = read_one(&mut caller, &*store, sql, args).await;
    log_read_errors(&mut caller, "db_query_v2", &result);
    return_envelope(&mut caller, result, query_envelope).await
}

async fn execute_v2(
    mut caller: Caller<'_, Guest>,
    store: Store,
    sql: Slice,
    args: Slice,
) -> HostResult {
    let result = write_one(&mut caller, &*store, sql, args).await;
    log_write_error(&mut caller, "db_execute_v2", &result);
    return_write_result(&mut caller, result, execute_envelope).await
}

/// Runs a query. It sees this invocation's writes at every consistency level.
async fn read_one(
    caller: &mut Caller<'_, Guest>,
    store: &dyn SqlStore,
    sql: Slice,
    args: Slice,
) -> Result<QueryResponse, SqlError> {
    let queries = vec![statement(caller, sql, args)?];
    let guest = caller.data_mut();
    let function = guest.function.clone();
    let request_id = guest.request_id.clone();
    let deadline = guest.deadline.at;
    let options = consistency::begin_read(guest, ReadOptions::default(), false);
    let session = Arc::clone(&database_use(guest).session);
    let sql_caller = SqlCaller {
        session: Some(&session),
        ..SqlCaller::new(&function.namespace, &request_id)
    };
    let sql = sql_summary(queries.iter().map(|query| &query.sql));
    let response = store.query(sql_caller, queries, options, deadline);
    let result = wait(caller, sql, response).await;
    consistency::end_read(caller.data_mut(), &result);
    result
}

/// Waits for the database. `sql` has no arguments, and is logged if the guest times out meanwhile.
pub(crate) async fn wait<F: Future>(
    caller: &mut Caller<'_, Guest>,
    sql: String,
    response: F,
) -> F::Output {
    begin_wait(caller.data_mut(), sql);
    let response = slices::wait_in_session_as(caller, WaitKind::Sql, response).await;
    let guest = caller.data_mut();
    let now = Instant::now();
    guest.sql_wait.stop_at(now);
    guest.waits.end(now);
    guest.pending_sql = None;
    response
}

fn begin_wait(guest: &mut Guest, sql: String) {
    if let Some(activity) = &guest.activity {
        activity.count_sql_call();
    }
    guest.pending_sql = Some(sql);
    let now = Instant::now();
    guest.sql_wait.start_at(now);
    guest.waits.count_call(WaitKind::Sql);
    // The wait begins here, because a cheap read runs on the guest's thread and is never pending.
    guest.waits.begin(WaitKind::Sql, || now);
}

/// The first statement, shortened, and how many follow.
pub(crate) fn sql_summary<'a>(mut statements: impl ExactSizeIterator<Item = &'a String>) -> String {
    let first = statements.next().map_or("", String::as_str);
    let end = first.floor_char_boundary(LOGGED_SQL_MAX_BYTES);
    let mut text = first.get(..end).unwrap_or_default().to_owned();
    if end < first.len() {
        text.push('…');
    }
    match statements.len() {
        0 => text,
        remaining => format!("{text} (and {remaining} more)"),
    }
}

async fn write_one(
    caller: &mut Caller<'_, Guest>,
    store: &dyn SqlStore,
    sql: Slice,
    args: Slice,
) -> Result<Written, SqlError> {
    let ops = vec![exec_op(statement(caller, sql, args)?)];
    let guest = caller.data_mut();
    let session = Arc::clone(&database_use(guest).session);
    let function = guest.function.clone();
    let request_id = guest.request_id.clone();
    let deadline = guest.deadline.at;
    let fence = guest.lineage.fence;
    let sql_caller = SqlCaller {
        fence,
        session: Some(&session),
        ..SqlCaller::new(&function.namespace, &request_id)
    };
    let sql = sql_summary(ops.iter().map(|op| &op.sql));
    let written = store.execute(sql_caller, ops, deadline);
    let written = wait(caller, sql, written).await?;
    let database = database_use(caller.data_mut());
    database.written = database.written.max(written.index);
    Ok(written)
}

/// Reads one statement with its arguments from the guest's memory.
fn statement(
    caller: &mut Caller<'_, Guest>,
    sql: Slice,
    args: Slice,
) -> Result<SqlQuery, SqlError> {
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
    Ok(SqlQuery { sql: text, args })
}

/// Parses a string in the guest's memory without copying it.
pub(crate) fn json<T>(
    caller: &mut Caller<'_, Guest>,
    at: Slice,
    label: &str,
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
            format!("{label}: {len} bytes, the limit is {SQL_BODY_MAX_BYTES}"),
        ));
    }
    let (memory, _) = split(caller);
    match memory.get(at) {
        Ok(bytes) => parse(bytes),
        Err(_) => Err(SqlError::invalid(format!(
            "{label}: not within the function's memory"
        ))),
    }
}

async fn return_envelope(
    caller: &mut Caller<'_, Guest>,
    result: Result<QueryResponse, SqlError>,
    envelope: impl Fn(&Result<QueryResponse, SqlError>) -> Vec<u8>,
) -> HostResult {
    return_or_omit_rows(caller, result, envelope, |response| {
        response.results.iter_mut().flatten().for_each(omit_rows);
    })
    .await
}

pub(crate) async fn return_write_result(
    caller: &mut Caller<'_, Guest>,
    result: Result<Written, SqlError>,
    envelope: impl Fn(&Result<Written, SqlError>) -> Vec<u8>,
) -> HostResult {
    let strip_rows = |written: &mut Written| omit_all_rows(&mut written.outcome);
    return_or_omit_rows(caller, result, envelope, strip_rows).await
}

fn omit_all_rows(outcome: &mut SqlOutcome) {
    let (SqlOutcome::Committed(done) | SqlOutcome::RolledBack { before: done, .. }) = outcome;
    let rows = done.iter_mut().filter_map(|done| done.rows.as_mut());
    rows.for_each(omit_rows);
}

/// Returns an envelope to the guest, without its rows if they do not fit.
async fn return_or_omit_rows<T>(
    caller: &mut Caller<'_, Guest>,
    mut result: Result<T, SqlError>,
    envelope: impl Fn(&Result<T, SqlError>) -> Vec<u8>,
    strip_rows: impl Fn(&mut T),
) -> HostResult {
    let packed = try_return_bytes(caller, &envelope(&result)).await?;
    let (None, Ok(response)) = (packed, &mut result) else {
        return Ok(packed.unwrap_or_default());
    };
    strip_rows(response);
    return_bytes(caller, &envelope(&result)).await
}

fn omit_rows(rows: &mut Rows) {
    if rows.count > 0 {
        rows.json = b"[]".to_vec();
        rows.count = 0;
        rows.truncated = true;
    }
}

fn log_read_errors(
    caller: &mut Caller<'_, Guest>,
    function: &str,
    result: &Result<QueryResponse, SqlError>,
) {
    match result {
        Ok(response) => {
            let is_single = response.results.len() == 1;
            for (index, result) in response.results.iter().enumerate() {
                if let Err(error) = result {
                    log_error(caller, function, (!is_single).then_some(index), error);
                }
            }
        }
        Err(error) => log_error(caller, function, None, error),
    }
}

/// Logs a failed write. If its outcome may be unknown, the read session restarts, so that the guest can check the data.
pub(crate) fn log_write_error(
    caller: &mut Caller<'_, Guest>,
    function: &str,
    result: &Result<Written, SqlError>,
) {
    match result.as_ref().map(|written| &written.outcome) {
        Ok(SqlOutcome::RolledBack {
            failed,
            error,
            before,
        }) => {
            let index = (matches!(function, "db_transaction" | "exec_and_publish")
                || !before.is_empty())
            .then_some(*failed as usize);
            log_error(caller, function, index, error);
        }
        Ok(_) => {}
        Err(error) => {
            caller.data_mut().restarts_read_session = true;
            log_error(caller, function, None, error);
        }
    }
}

/// Sets the last error, and logs it for the function's author. The message never includes argument values.
fn log_error(caller: &mut Caller<'_, Guest>, function: &str, op: Option<usize>, error: &SqlError) {
    caller.data_mut().set_last_error(error.into());
    let logged_errors = &mut database_use(caller.data_mut()).logged_errors;
    *logged_errors = logged_errors.saturating_add(1);
    let logged_errors = *logged_errors;
    if logged_errors > LOGGED_ERRORS_MAX {
        return;
    }
    let code = error.code.as_str();
    let error = guest_message(error);
    let text = match op {
        Some(index) => format!("{function}: ops[{index}]: {code}: {error}"),
        None => format!("{function}: {code}: {error}"),
    };
    warn(caller, &text);
    if logged_errors == LOGGED_ERRORS_MAX {
        warn(caller, "further failures of the database are not shown");
    }
}

/// Serves the calls that the SDKs forward from native tests.
pub(crate) async fn call_natively(
    sql: &dyn SqlStore,
    transactions: &NativeTransactions,
    call: NativeCall<'_>,
) -> NativeResult {
    let deadline = call.context.deadline;
    let caller = SqlCaller::new(call.context.namespace(), &call.context.request_id);
    let parse = |sql: String, json: &[u8]| parse_args(json).map(|args| SqlQuery { sql, args });
    let envelope = match (call.function, call.bytes) {
        ("db_query_v2", [statement, json]) => {
            let query = parse(native::text(statement)?.to_owned(), json);
            let options = ReadOptions::default();
            let read = async { sql.query(caller, vec![query?], options, deadline).await };
            query_envelope(&read.await)
        }
        ("db_execute_v2", [statement, json]) => {
            let op = parse(native::text(statement)?.to_owned(), json).map(exec_op);
            let written = async { sql.execute(caller, vec![op?], deadline).await };
            execute_envelope(&written.await)
        }
        ("db_transaction", [request]) => {
            let request = database::TransactionRequest::parse(request);
            let ops = request.iter().flat_map(|request| &request.ops);
            let kinds: Vec<_> = ops.map(|op| op.kind).collect();
            let written = async {
                let request = request?;
                sql.execute(caller.with_format(request.format), request.ops, deadline)
                    .await
            };
            database::transaction_envelope(&written.await, &kinds)
        }
        ("db_query_batch", [request]) => {
            let read = async {
                let request = database::BatchRequest::parse(request)?;
                let caller = caller.with_format(request.format);
                sql.query(caller, request.queries, request.read, deadline)
                    .await
            };
            database::batch_envelope(&read.await)
        }
        (function @ ("db_statements" | "db_typed_statements"), [request]) => {
            let caller = caller.with_format(match function {
                "db_statements" => RowFormat::Arrays,
                _ => RowFormat::TypedArrays,
            });
            let result = match database::BatchRequest::parse(request) {
                Ok(request) => {
                    sql.run_statements(caller, request.queries, request.read, deadline)
                        .await
                }
                Err(error) => database::ReadOrWrite::Read(Err(error)),
            };
            array_envelope(&result)
        }
        ("db_interactive", [request]) => match database::InteractiveRequest::parse(request) {
            Ok(request) => transactions.run(sql, caller, request, deadline).await,
            Err(error) => database::array_read_envelope(&Err(error)),
        },
        _ => return Err(native::not_offered()),
    };
    Ok(native::bytes(envelope))
}
