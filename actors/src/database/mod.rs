//! SQL for functions and the gateway: it looks up the database of a namespace, checks limits, and explains
//! errors.
//!
//! Requests are validated here before anything is sent. `orama_cluster::data` runs them on the replicas.

mod attached;
mod check;
mod databases;
mod errors;
mod failure;
mod fence;
pub(crate) mod host;
mod interactive;
mod json;
#[cfg(test)]
pub(crate) mod local_engine;
mod metrics;
mod optimize;
mod session;
mod statements;
pub(crate) mod tables;
#[cfg(test)]
mod tests;

use std::future::Future;
use std::sync::Arc;
use std::time::{Duration, Instant};

use orama_cluster::{DataGroups, Export, MetaStore, QueryResponse, SqlQuery, Written};
use orama_cluster::{SessionUse, explain_limit_failure, rewrite_limit};
use orama_proto::invocation::Fence;
use orama_proto::limits::{SQL_INDEX_STEPS_MAX, SQL_READ_MAX_SECS, SQL_STEPS_MAX};
use orama_proto::sql::{
    DatabaseId, OpKind, ReadOptions, RowFormat, SchemaChecks, SqlCode, SqlError, SqlLimits, SqlOp,
    SqlOutcome, SqlTransaction,
};
use orama_proto::{Namespace, RequestId};
use prometheus::Registry;

pub(crate) use attached::attached_statements;
pub(crate) use check::{check_query, sql_too_large};
pub use errors::api_error;
pub(crate) use errors::is_too_expensive;
pub(crate) use failure::guest_message;
pub(crate) use fence::check_epoch;
pub use host::SqlStore;
pub use interactive::{InteractiveResponse, Ran, TransactionSlot};
pub use json::{
    BatchRequest, Fields, InteractiveRequest, TransactionRequest, UnknownFields, abbreviate,
    argument, batch_envelope, execute_envelope, parse_args, query_envelope, quote_for_error,
    read_options, transaction_envelope,
};
pub(crate) use json::{
    array_read_envelope, array_write_envelope, cut, interactive_envelope, published_envelope,
    single_result,
};
pub use statements::ReadOrWrite;

use crate::hostfn::sql_session::SqlSession;
use crate::instrumentation::telemetry::Span;
use databases::{Databases, Node};
pub(crate) use failure::{read_failed, write_failed};
use failure::{read_timeout, write_timeout};
use metrics::{Kind, Metrics};

/// The size of a page of a database.
pub(crate) const PAGE_BYTES: u64 = 4096;
/// The timeout of copying a database of 1 GiB.
pub(crate) const EXPORT_TIMEOUT: Duration = Duration::from_secs(300);
/// Extra time after the deadline to wait for the database's own error, which says whether a write may have happened.
const DEADLINE_GRACE: Duration = Duration::from_millis(500);
/// How long the leader of the metadata may take to say whether a namespace exists.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(2);

/// The namespace and the request that use a database.
#[derive(Debug, Clone, Copy)]
pub struct SqlCaller<'a> {
    pub namespace: &'a Namespace,
    /// The request's id, for logs and the log entry.
    pub request_id: &'a RequestId,
    /// With a token, writes are rejected once their attempt is superseded.
    pub fence: Option<Fence>,
    /// The SQL session state from the invocation's earlier calls.
    pub session: Option<&'a SqlSession>,
    /// The format of the rows that the tenant's statements return.
    pub format: RowFormat,
    /// Set if the caller's transaction is a migration, or part of an import.
    pub checks: SchemaChecks,
}

impl<'a> SqlCaller<'a> {
    /// Creates a caller without a fencing token or a session.
    pub fn new(namespace: &'a Namespace, request_id: &'a RequestId) -> Self {
        Self {
            namespace,
            request_id,
            fence: None,
            session: None,
            format: RowFormat::Objects,
            checks: SchemaChecks::default(),
        }
    }

    pub(crate) fn with_format(self, format: RowFormat) -> Self {
        Self { format, ..self }
    }
}

/// The SQL databases. Cheap to clone.
#[derive(Clone)]
pub struct Sql(Arc<Inner>);

struct Inner {
    databases: Box<dyn Databases>,
    limits: SqlLimits,
    metrics: Metrics,
}

impl Sql {
    /// Uses the node's data groups; `max_bytes` is the limit of each database.
    pub(crate) fn new(
        data: DataGroups,
        meta: MetaStore,
        max_bytes: u64,
        registry: &Registry,
    ) -> Result<Self, prometheus::Error> {
        Self::with_backend(Box::new(Node { data, meta }), max_bytes, registry)
    }

    fn with_backend(
        databases: Box<dyn Databases>,
        max_bytes: u64,
        registry: &Registry,
    ) -> Result<Self, prometheus::Error> {
        let pages = u32::try_from(max_bytes / PAGE_BYTES).unwrap_or(u32::MAX);
        Ok(Self(Arc::new(Inner {
            databases,
            limits: SqlLimits {
                pages: pages.max(1),
                steps: SQL_STEPS_MAX,
            },
            metrics: Metrics::register(registry)?,
        })))
    }

    /// Commits a transaction of 1 to 2,000 statements. A rollback is `Ok` too; see its outcome.
    ///
    /// # Errors
    /// `UNAVAILABLE` (the message says whether it may have happened), `INVALID_ARGUMENT`,
    /// `TOO_MANY_STATEMENTS`, `PAYLOAD_TOO_LARGE` before anything was tried.
    pub async fn execute(
        &self,
        caller: SqlCaller<'_>,
        ops: Vec<SqlOp>,
        deadline: Instant,
    ) -> Result<Written, SqlError> {
        let started_at = Instant::now();
        let limits = SqlLimits {
            steps: caller
                .checks
                .migration
                .map_or_else(|| check::steps(&ops), |_| SQL_INDEX_STEPS_MAX),
            ..self.limits_of(caller.namespace)
        };
        let deadline = deadline.min(started_at + limits.time());
        let statements = ops.len();
        let result = self.write(caller, ops, limits, deadline).await;
        let outcome = match &result {
            Ok(written) => match &written.outcome {
                SqlOutcome::Committed(_) => "committed",
                SqlOutcome::RolledBack { .. } => "rolled_back",
            },
            Err(error) => failure_label(error),
        };
        let duration = self.0.metrics.ended(Kind::Write, outcome, started_at);
        tracing::debug!(
            request_id = %caller.request_id, namespace = %caller.namespace, statements, outcome,
            index = result.as_ref().map_or(0, |written| written.index),
            error = error_message(&result), micros = duration.as_micros(), "an SQL transaction"
        );
        result
    }

    async fn write(
        &self,
        caller: SqlCaller<'_>,
        mut ops: Vec<SqlOp>,
        limits: SqlLimits,
        deadline: Instant,
    ) -> Result<Written, SqlError> {
        check::statements(ops.iter().map(|op| (&*op.sql, &*op.args)))?;
        let database = self.database(caller.namespace, deadline).await?;
        let statements = ops.iter().map(|op| &op.sql);
        let span = Span::sql(caller.request_id, caller.namespace, statements);
        let rewritten = Rewritten::new(caller, &mut ops)?;
        // The write would otherwise wait for the invocation's own transaction.
        if let Some(transaction) = caller.session.and_then(|it| it.transaction.get())
            && ops.iter().any(|op| op.kind != OpKind::Own)
        {
            transaction.release_lock();
        }
        let count = ops.len();
        ops.extend(caller.fence.map(fence::check_attempt));
        ops.extend(caller.checks.ops());
        let transaction = SqlTransaction {
            database,
            request_id: caller.request_id.clone(),
            limits,
            ops,
        };
        let mut result = self.commit(transaction, deadline).await;
        if caller.fence.is_some() {
            result = result.and_then(|written| fence::without_check(written, count));
        }
        if let Ok(written) = &mut result {
            rewritten.finish(caller, &mut written.outcome);
        }
        span.end_write(&result);
        result
    }

    async fn commit(
        &self,
        transaction: SqlTransaction,
        deadline: Instant,
    ) -> Result<Written, SqlError> {
        let write = self.0.databases.execute(transaction, deadline);
        let written = until_deadline(deadline + DEADLINE_GRACE, write).await;
        written.ok_or_else(write_timeout)?.map_err(write_failed)
    }

    /// Runs 1 to 100 queries on one snapshot of the database.
    ///
    /// # Errors
    /// Errors of the whole read. The error of a single query is in its result.
    pub async fn query(
        &self,
        caller: SqlCaller<'_>,
        queries: Vec<SqlQuery>,
        read: ReadOptions,
        deadline: Instant,
    ) -> Result<QueryResponse, SqlError> {
        let started_at = Instant::now();
        let deadline = deadline.min(started_at + Duration::from_secs(SQL_READ_MAX_SECS));
        let statements = queries.len();
        let texts = queries.iter().map(|query| &query.sql);
        let span = Span::sql(caller.request_id, caller.namespace, texts);
        let result = self.read(caller, queries, read, deadline).await;
        span.end_read(&result);
        let outcome = match &result {
            Ok(response) if response.results.iter().all(Result::is_ok) => "answered",
            Ok(_) => "refused",
            Err(error) => failure_label(error),
        };
        let duration = self.0.metrics.ended(Kind::Read, outcome, started_at);
        tracing::debug!(
            request_id = %caller.request_id, namespace = %caller.namespace, statements, outcome,
            level = ?read.level, error = error_message(&result), micros = duration.as_micros(), "an SQL read"
        );
        result
    }

    async fn read(
        &self,
        caller: SqlCaller<'_>,
        mut queries: Vec<SqlQuery>,
        read: ReadOptions,
        deadline: Instant,
    ) -> Result<QueryResponse, SqlError> {
        check::statements(queries.iter().map(|query| (&*query.sql, &*query.args)))?;
        for query in &mut queries {
            optimize::rewrite(&mut query.sql);
            // A write that begins with WITH is first tried as a read, and must not fail with a syntax error.
            rewrite_limit(&mut query.sql)?;
        }
        session::prepare_reads(caller, &mut queries)?;
        set_row_format(
            caller.format,
            queries.iter_mut().map(|query| &mut query.sql),
        );
        let database = self.database(caller.namespace, deadline).await?;
        let read = self.0.databases.query(&database, queries, read, deadline);
        let response = until_deadline(deadline + DEADLINE_GRACE, read).await;
        response.ok_or_else(read_timeout)?.map_err(read_failed)
    }

    /// A copy of the whole database as an SQLite file.
    pub async fn export(&self, caller: SqlCaller<'_>) -> Result<Export, SqlError> {
        self.copy(caller, false).await
    }

    /// Like [`Self::export`], including the platform's internal tables.
    pub(crate) async fn export_whole(&self, caller: SqlCaller<'_>) -> Result<Export, SqlError> {
        self.copy(caller, true).await
    }

    /// The deadline of work on a whole database, which may take `per_gib` for each GiB of the largest allowed size.
    pub(crate) fn deadline_by_size(&self, per_gib: Duration) -> Instant {
        let gib = u32::try_from(self.max_bytes().div_ceil(1 << 30)).unwrap_or(u32::MAX);
        Instant::now() + per_gib * gib
    }

    async fn copy(
        &self,
        caller: SqlCaller<'_>,
        with_platform_tables: bool,
    ) -> Result<Export, SqlError> {
        let deadline = self.deadline_by_size(EXPORT_TIMEOUT);
        let database = self.database(caller.namespace, deadline).await?;
        let export = self
            .0
            .databases
            .export(&database, with_platform_tables, deadline)
            .await;
        tracing::debug!(
            request_id = %caller.request_id, namespace = %caller.namespace, ok = export.is_ok(),
            "an SQL export"
        );
        export.map_err(read_failed)
    }

    /// The database of a namespace. If another node created it a moment ago it may be unknown here, so the
    /// leader is asked once.
    pub(crate) async fn database(
        &self,
        namespace: &Namespace,
        deadline: Instant,
    ) -> Result<DatabaseId, SqlError> {
        let databases = &self.0.databases;
        let created_at = match databases.created_at(namespace) {
            Some(created_at) => created_at,
            None => {
                let confirm_deadline = deadline.min(Instant::now() + CONFIRM_TIMEOUT);
                databases.confirm(confirm_deadline).await.map_err(|why| {
                    tracing::debug!(%namespace, why, "a namespace cannot be looked up");
                    failure::unconfirmed(namespace)
                })?;
                let confirmed = databases.created_at(namespace);
                confirmed.ok_or_else(|| failure::no_namespace(namespace))?
            }
        };
        Ok(DatabaseId::new(namespace.clone(), created_at))
    }
}

/// What the outcome of a tenant's writes needs to know of how their texts were changed.
struct Rewritten {
    has_limit: bool,
    session_uses: Vec<SessionUse>,
}

impl Rewritten {
    /// Gives the tenant's statements the texts that replicas run.
    fn new(caller: SqlCaller<'_>, ops: &mut [SqlOp]) -> Result<Self, SqlError> {
        let mut has_limit = false;
        for op in ops.iter_mut().filter(|op| op.kind != OpKind::Own) {
            optimize::rewrite(&mut op.sql);
            has_limit |= rewrite_limit(&mut op.sql)?;
        }
        let session_uses = session::prepare_writes(caller, ops)?;
        let tenant_ops = ops.iter_mut().filter(|op| op.kind != OpKind::Own);
        set_row_format(caller.format, tenant_ops.map(|op| &mut op.sql));
        Ok(Self {
            has_limit,
            session_uses,
        })
    }

    fn finish(&self, caller: SqlCaller<'_>, outcome: &mut SqlOutcome) {
        if self.has_limit {
            explain_limit_failure(outcome);
        }
        if let Some(session) = caller.session {
            session.record(&self.session_uses, outcome);
        }
    }
}

/// Marks statements with the format of their rows.
fn set_row_format<'a>(format: RowFormat, statements: impl Iterator<Item = &'a mut String>) {
    if format != RowFormat::Objects {
        statements.for_each(|sql| sql.insert_str(0, format.prefix()));
    }
}

/// The future's result, or `None` at the deadline.
async fn until_deadline<T>(deadline: Instant, future: impl Future<Output = T>) -> Option<T> {
    tokio::time::timeout_at(deadline.into(), future).await.ok()
}

/// The `result` label of a failed call, for metrics and logs.
fn failure_label(error: &SqlError) -> &'static str {
    match error.code {
        SqlCode::TooManyStatements
        | SqlCode::PayloadTooLarge
        | SqlCode::InvalidArgument
        | SqlCode::ConstraintViolation
        | SqlCode::DeadlineExceeded
        | SqlCode::StorageQuotaExceeded => "refused",
        SqlCode::Unavailable | SqlCode::OutcomeUnknown | SqlCode::Stale => "unavailable",
        SqlCode::Internal => "failed",
    }
}

fn error_message<T>(result: &Result<T, SqlError>) -> Option<&str> {
    result.as_ref().err().map(|error| error.message.as_str())
}
