//! The host functions that take a list of statements, in their blocking and their asynchronous form.
//!
//! `db_start` runs a request as a background operation, and `db_finish` returns its result. An invocation has
//! one such request in flight. The guest queues further requests, which keeps its statements in order.

use std::sync::Arc;
use std::task::Poll;
use std::time::Instant;

use futures::future::{FutureExt, OptionFuture, poll_fn};
use orama_cluster::{QueryResponse, Written};
use orama_proto::sql::{OpKind, RowFormat, SqlCode, SqlError, SqlOutcome};
use tokio::sync::oneshot;
use wasmtime::Caller;

use super::{
    SqlStore, Store, begin_wait, consistency, database_use, json, log_error, log_read_errors,
    log_write_error, omit_all_rows, return_envelope, return_write_result, sql_summary, wait,
};
use crate::database::statements::only_read;
use crate::database::{
    BatchRequest, InteractiveRequest, InteractiveResponse, Ran, ReadOrWrite, TransactionRequest,
    TransactionSlot, array_read_envelope, array_write_envelope, batch_envelope,
    interactive_envelope, transaction_envelope,
};
use crate::hostfn::CallerContext;
use crate::hostfn::bytes::{return_bytes, try_return_bytes};
use crate::runtime::guest::Guest;
use crate::runtime::import::HostResult;
use crate::runtime::memory::Slice;
use crate::runtime::waits::WaitKind;
use crate::runtime::{Stop, gate, operations, slices};

/// The result of `db_start` for a request that has already ended. No operation has this descriptor.
const ALREADY_ENDED: u32 = 1;
/// Every Nth request runs asynchronously even if it could complete immediately, so that a script that queries in a loop
/// still yields to its timers and other operations.
const OPERATION_EVERY: u32 = 32;

const LOST_LOCK: &str = "an SQL transaction has lost the database's lock, because it was slow while another write \
    waited. Its commit fails if that write changes its results. Do slow work before the transaction";

/// The first four are the values of `db_start`'s first argument.
#[derive(Clone, Copy)]
enum Kind {
    Queries = 0,
    Transaction = 1,
    Statements = 2,
    Interactive = 3,
    TypedStatements,
}

enum Request {
    Queries(BatchRequest),
    Transaction(TransactionRequest),
    Statements(BatchRequest),
    Interactive(InteractiveRequest, Arc<TransactionSlot>),
}

enum Response {
    Queries(Result<QueryResponse, SqlError>),
    /// The result, and the kind of each op.
    Transaction(Result<Written, SqlError>, Vec<OpKind>),
    Statements(ReadOrWrite),
    Interactive(InteractiveResponse),
}

/// The request that was started and not finished. Its task sends the response and when it arrived.
#[derive(Default)]
struct PendingRequest(Option<(Kind, oneshot::Receiver<(Response, Instant)>)>);

/// How many requests `db_start` has accepted.
#[derive(Default)]
struct StartCount(u32);

impl Kind {
    fn failed(self, error: SqlError) -> Response {
        match self {
            Self::Queries => Response::Queries(Err(error)),
            Self::Transaction => Response::Transaction(Err(error), Vec::new()),
            Self::Statements | Self::TypedStatements | Self::Interactive => {
                Response::Statements(ReadOrWrite::Read(Err(error)))
            }
        }
    }
}

impl Request {
    fn read(
        caller: &mut Caller<'_, Guest>,
        kind: Kind,
        ops: Slice,
    ) -> Result<(Self, CallerContext), SqlError> {
        let statements = |bytes: &[u8], format| {
            BatchRequest::parse(bytes)
                .map(|batch| Self::Statements(BatchRequest { format, ..batch }))
        };
        let slot = matches!(kind, Kind::Interactive).then(|| transaction_slot(caller.data_mut()));
        let parse = |bytes: &[u8]| match kind {
            Kind::Queries => BatchRequest::parse(bytes).map(Self::Queries),
            Kind::Transaction => TransactionRequest::parse(bytes).map(Self::Transaction),
            Kind::Statements => statements(bytes, RowFormat::Arrays),
            Kind::TypedStatements => statements(bytes, RowFormat::TypedArrays),
            Kind::Interactive => InteractiveRequest::parse(bytes)
                .map(|request| Self::Interactive(request, slot.unwrap_or_default())),
        };
        let mut request = json(caller, ops, "the request", parse)?;
        let context = CallerContext::for_sql(caller.data_mut())
            .ok_or_else(|| SqlError::invalid("the function has no caller yet"))?;
        if let Self::Queries(batch) | Self::Statements(batch) = &mut request {
            batch.read = consistency::begin_read(caller.data_mut(), batch.read, batch.has_level);
        }
        if let Self::Interactive(request, _) = &mut request {
            request.read = consistency::begin_read(caller.data_mut(), request.read, false);
        }
        Ok((request, context))
    }

    fn only_reads(&self) -> bool {
        match self {
            Self::Queries(_) => true,
            Self::Statements(request) => only_read(&request.queries),
            Self::Interactive(request, _) => only_read(&request.queries),
            Self::Transaction(_) => false,
        }
    }

    fn sql_summary(&self) -> String {
        match self {
            Self::Queries(request) | Self::Statements(request) => {
                sql_summary(request.queries.iter().map(|query| &query.sql))
            }
            Self::Interactive(request, _) => {
                sql_summary(request.queries.iter().map(|query| &query.sql))
            }
            Self::Transaction(request) => sql_summary(request.ops.iter().map(|op| &op.sql)),
        }
    }

    async fn run(self, store: &dyn SqlStore, context: &CallerContext) -> Response {
        let sql_caller = context.sql_caller();
        let deadline = context.deadline;
        match self {
            Self::Queries(BatchRequest {
                queries,
                read,
                format,
                ..
            }) => {
                let sql_caller = sql_caller.with_format(format);
                Response::Queries(store.query(sql_caller, queries, read, deadline).await)
            }
            Self::Transaction(TransactionRequest { ops, format, .. }) => {
                let sql_caller = sql_caller.with_format(format);
                let kinds = ops.iter().map(|op| op.kind).collect();
                Response::Transaction(store.execute(sql_caller, ops, deadline).await, kinds)
            }
            Self::Statements(BatchRequest {
                queries,
                read,
                format,
                ..
            }) => {
                let sql_caller = sql_caller.with_format(format);
                Response::Statements(
                    store
                        .run_statements(sql_caller, queries, read, deadline)
                        .await,
                )
            }
            Self::Interactive(request, slot) => {
                let sql_caller = sql_caller.with_format(request.format);
                let ran = store.run_interactive(sql_caller, &slot, request, deadline);
                match ran.await {
                    Ran::Alone(result) => Response::Statements(result),
                    Ran::Interactive(response) => Response::Interactive(response),
                }
            }
        }
    }
}

impl Response {
    /// Remembers a write or a bookmark, logs failures, and returns the envelope to the guest.
    async fn return_bytes(self, caller: &mut Caller<'_, Guest>) -> HostResult {
        if let Self::Transaction(Ok(written), _)
        | Self::Statements(ReadOrWrite::Write(Ok(written))) = &self
        {
            let database = database_use(caller.data_mut());
            database.written = database.written.max(written.index);
        }
        match self {
            Self::Queries(result) => {
                consistency::end_read(caller.data_mut(), &result);
                log_read_errors(caller, "db_query_batch", &result);
                return_envelope(caller, result, batch_envelope).await
            }
            Self::Transaction(result, kinds) => {
                log_write_error(caller, "db_transaction", &result);
                let envelope = |result: &_| transaction_envelope(result, &kinds);
                return_write_result(caller, result, envelope).await
            }
            Self::Statements(ReadOrWrite::Read(result)) => {
                consistency::end_read(caller.data_mut(), &result);
                log_read_errors(caller, "db_statements", &result);
                return_envelope(caller, result, array_read_envelope).await
            }
            Self::Statements(ReadOrWrite::Write(result)) => {
                log_write_error(caller, "db_statements", &result);
                return_write_result(caller, result, array_write_envelope).await
            }
            Self::Interactive(response) => return_interactive(caller, response).await,
        }
    }
}

/// The slot of the invocation, which its guest and its other writes know of from now on.
fn transaction_slot(guest: &mut Guest) -> Arc<TransactionSlot> {
    let database = database_use(guest);
    if let Some(slot) = &database.transaction {
        return Arc::clone(slot);
    }
    let slot = Arc::clone(database.transaction.insert(Arc::default()));
    database.session.transaction.get_or_init(|| slot.clone());
    guest.transaction = Some(slot.clone());
    slot
}

async fn return_interactive(
    caller: &mut Caller<'_, Guest>,
    mut response: InteractiveResponse,
) -> HostResult {
    let guest = caller.data_mut();
    guest.restarts_read_session = true;
    if response.lost_lock {
        guest.log.warn(LOST_LOCK);
    }
    let database = database_use(guest);
    database.written = database.written.max(response.written);
    if let SqlOutcome::RolledBack { error, .. } = &response.outcome
        && !response.is_busy
    {
        log_error(caller, "db_interactive", None, error);
    }
    if let Some(packed) = try_return_bytes(caller, &interactive_envelope(&response)).await? {
        return Ok(packed);
    }
    omit_all_rows(&mut response.outcome);
    return_bytes(caller, &interactive_envelope(&response)).await
}

async fn run_blocking(
    mut caller: Caller<'_, Guest>,
    store: Store,
    kind: Kind,
    ops: Slice,
) -> HostResult {
    let response = match Request::read(&mut caller, kind, ops) {
        Ok((request, _)) if caller.data().is_start_check && !request.only_reads() => {
            return Err(Stop::Started.into());
        }
        Ok((request, context)) => {
            let sql = request.sql_summary();
            wait(&mut caller, sql, request.run(&*store, &context)).await
        }
        Err(error) => kind.failed(error),
    };
    response.return_bytes(&mut caller).await
}

pub(super) async fn query_batch(caller: Caller<'_, Guest>, store: Store, ops: Slice) -> HostResult {
    run_blocking(caller, store, Kind::Queries, ops).await
}

pub(super) async fn transaction(caller: Caller<'_, Guest>, store: Store, ops: Slice) -> HostResult {
    run_blocking(caller, store, Kind::Transaction, ops).await
}

pub(super) async fn statements(caller: Caller<'_, Guest>, store: Store, ops: Slice) -> HostResult {
    run_blocking(caller, store, Kind::Statements, ops).await
}

pub(super) async fn typed_statements(
    caller: Caller<'_, Guest>,
    store: Store,
    ops: Slice,
) -> HostResult {
    run_blocking(caller, store, Kind::TypedStatements, ops).await
}

pub(super) async fn interactive(caller: Caller<'_, Guest>, store: Store, ops: Slice) -> HostResult {
    run_blocking(caller, store, Kind::Interactive, ops).await
}

/// Returns 0 if nothing was started. The guest then calls the blocking function, which runs it or reports the error.
pub(super) async fn start(
    mut caller: Caller<'_, Guest>,
    store: Store,
    kind: u32,
    ops: Slice,
) -> HostResult<u32> {
    let kinds = [
        Kind::Queries,
        Kind::Transaction,
        Kind::Statements,
        Kind::Interactive,
    ];
    let kind = kinds
        .into_iter()
        .find(|candidate| *candidate as u32 == kind);
    let PendingRequest(pending) = caller.data_mut().host_state.get_or_default();
    let (Some(kind), None) = (kind, pending) else {
        return Ok(0);
    };
    let Ok((request, context)) = Request::read(&mut caller, kind, ops) else {
        return Ok(0);
    };
    let guest = caller.data_mut();
    let sql = request.sql_summary();
    let (sender, receiver) = oneshot::channel();
    let mut task = Box::pin(async move {
        let response = request.run(&*store, &context).await;
        let ended_at = Instant::now();
        // The invocation may have ended.
        let _ = sender.send((response, ended_at));
        ended_at
    });
    guest.host_state.get_or_default::<PendingRequest>().0 = Some((kind, receiver));
    begin_wait(guest, sql);
    let is_gated = guest.gate.is_some();
    let start_count = &mut guest.host_state.get_or_default::<StartCount>().0;
    *start_count = (*start_count + 1) % OPERATION_EVERY;
    // Poll once before spawning: a cheap local read completes immediately, and costs less than an operation.
    let may_poll = *start_count != 0 && !is_gated;
    if may_poll
        && let Poll::Ready(ended_at) = poll_fn(|cx| Poll::Ready(task.as_mut().poll(cx))).await
    {
        caller.data_mut().waits.end(ended_at);
        return Ok(ALREADY_ENDED);
    }
    // The guest continues while the operation runs.
    caller.data_mut().waits.end(Instant::now());
    let mut unspawned = Some(task);
    let descriptor = operations::start_as(caller.data_mut(), WaitKind::Sql, |_| {
        OptionFuture::from(unspawned.take()).map(|_| Ok(()))
    });
    let Some(task) = unspawned else {
        return Ok(descriptor);
    };
    // No descriptor is free. The request may already have started, so block until it completes.
    gate::pass(&mut caller, "db_start").await?;
    slices::wait_in_session_as(&mut caller, WaitKind::Sql, task).await;
    Ok(ALREADY_ENDED)
}

/// Waits for the request if its operation has not ended. Returns 0 if none was started.
pub(super) async fn finish(mut caller: Caller<'_, Guest>) -> HostResult {
    let PendingRequest(pending) = caller.data_mut().host_state.get_or_default();
    let Some((kind, receiver)) = pending.take() else {
        return Ok(0);
    };
    // An object's request may be waiting for the current turn to be sealed.
    if caller.data().gate.is_some() && receiver.is_empty() {
        gate::pass(&mut caller, "db_finish").await?;
    }
    let (response, ended_at) = slices::wait_in_session_as(&mut caller, WaitKind::Sql, receiver)
        .await
        .unwrap_or_else(|_| {
            let message = "the operation was cancelled; whether it wrote is not known";
            let cancelled = SqlError::new(SqlCode::OutcomeUnknown, message);
            (kind.failed(cancelled), Instant::now())
        });
    let guest = caller.data_mut();
    guest.sql_wait.stop_at(ended_at);
    // If a blocking call has overtaken this request, its bookmark may belong to a session that has ended.
    guest.restarts_read_session |= guest.pending_sql.take().is_none();
    response.return_bytes(&mut caller).await
}
