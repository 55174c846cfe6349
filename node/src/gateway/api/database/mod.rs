//! `/v1/rqlite/*`: the SQL database of the caller's namespace.

mod bodies;
mod freshness;
mod history;
mod responses;
mod schema_audit;
mod select;

use std::time::{Duration, Instant};

use actix_web::HttpResponse;
use actix_web::body::SizedStream;
use actix_web::http::StatusCode;
use actix_web::http::header::{CONTENT_DISPOSITION, CONTENT_TYPE};
use futures::stream;
use orama_actors::database::{self, SqlCaller};
use orama_cluster::{Export, SqlQuery, number_parameters};
use orama_proto::api::database::{
    DatabaseInfo, DatabaseList, DatabaseScrubbed, StatementInfo, StatementList,
};
use orama_proto::limits::{SQL_BODY_MAX_BYTES, SQL_INDEX_MAX_SECS, SQL_READ_MAX_SECS};
use orama_proto::sql::{
    OpDone, ReadOptions, Rows, SchemaChecks, SqlCode, SqlError, SqlHint, SqlOp, SqlOutcome,
};
use orama_proto::{ApiError, ErrorCode, Namespace, Timestamp};

use super::cluster::parse_group;
use super::{Api, HttpResult};
use crate::gateway::pipeline::Call;
use crate::gateway::{download, respond};
use freshness::RequestedFreshness;

/// Lists the schema for users and tools, without the platform's own tables.
const SCHEMA: &str = "SELECT name, type, sql FROM sqlite_master \
    WHERE type IN ('table', 'view') AND name NOT LIKE 'sqlite\\_%' ESCAPE '\\' \
    AND name NOT LIKE '\\_orama\\_%' ESCAPE '\\' ORDER BY name";

/// Converts an SQL error for the gateway.
fn to_api_error(error: SqlError) -> ApiError {
    database::api_error(&with_client_hint(error))
}

/// Rewrites an error's hint so that it names the HTTP endpoint and CLI command.
fn with_client_hint(mut error: SqlError) -> SqlError {
    error.message = error.message_with_hint(|hint| match hint {
        SqlHint::Execute => "POST /v1/rqlite/exec (orama db exec)",
        SqlHint::Query => "POST /v1/rqlite/query (orama db query)",
        SqlHint::Transaction => "POST /v1/rqlite/transaction",
    });
    error.hint = None;
    error
}

/// Returns a database as a file.
pub(super) fn database_file(export: Export, namespace: &Namespace) -> HttpResponse {
    exported_file(
        export,
        "application/vnd.sqlite3",
        &format!("{namespace}.db"),
    )
}

/// `name` is not escaped, so it may have only letters, digits, hyphens and dots.
pub(super) fn exported_file(export: Export, content_type: &str, name: &str) -> HttpResponse {
    let bytes = export.bytes;
    let chunks = stream::unfold(export, |mut export| async move {
        let chunk = export.next().await.transpose()?;
        Some((chunk, export))
    });
    let body = SizedStream::new(bytes, chunks);
    let mut response = HttpResponse::with_body(StatusCode::OK, body).map_into_boxed_body();
    download::set(&mut response, CONTENT_TYPE, content_type);
    let file = format!("attachment; filename=\"{name}\"");
    download::set(&mut response, CONTENT_DISPOSITION, &file);
    response
}

fn deadline_in(seconds: u64) -> Instant {
    Instant::now() + Duration::from_secs(seconds)
}

impl Api {
    pub(super) async fn db_query(&self, mut call: Call) -> HttpResult {
        let (body, _share) = self.counted_body(&mut call, SQL_BODY_MAX_BYTES).await?;
        let (query, requested) = bodies::query(&body)?;
        responses::items(self.rows(&call, query, requested).await?, "items")
    }

    pub(super) async fn db_find(&self, mut call: Call, is_single_row: bool) -> HttpResult {
        let (body, _share) = self.counted_body(&mut call, SQL_BODY_MAX_BYTES).await?;
        let (query, requested) = bodies::find(&body, is_single_row)?;
        let rows = self.rows(&call, query, requested).await?;
        if is_single_row {
            responses::object(rows)
        } else {
            responses::items(rows, "items")
        }
    }

    pub(super) async fn db_select(&self, mut call: Call) -> HttpResult {
        let (body, _share) = self.counted_body(&mut call, SQL_BODY_MAX_BYTES).await?;
        let (query, requested, is_single_row) = bodies::select(&body)?;
        let rows = self.rows(&call, query, requested).await?;
        if is_single_row {
            responses::object_and_items(rows)
        } else {
            responses::items(rows, "items")
        }
    }

    pub(super) async fn db_schema(&self, call: &Call) -> HttpResult {
        let query = SqlQuery {
            sql: SCHEMA.to_owned(),
            args: Vec::new(),
        };
        let rows = self
            .rows(call, query, RequestedFreshness::default())
            .await?;
        responses::items(rows, "tables")
    }

    pub(super) async fn db_statements(&self, call: &Call) -> HttpResult {
        let statements: Vec<StatementInfo> = self
            .platform
            .admin()
            .statements(&call.namespace()?)
            .await?
            .into_iter()
            .map(Into::into)
            .collect();
        respond::ok(&StatementList {
            count: statements.len(),
            statements,
        })
    }

    pub(super) async fn db_exec(&self, mut call: Call) -> HttpResult {
        let (body, _share) = self.counted_body(&mut call, SQL_BODY_MAX_BYTES).await?;
        let op = bodies::exec(&body)?;
        responses::executed(self.execute_one(&call, op).await?)
    }

    pub(super) async fn db_create_table(&self, mut call: Call) -> HttpResult {
        let (body, _share) = self.counted_body(&mut call, SQL_BODY_MAX_BYTES).await?;
        let op = bodies::create_table(&body)?;
        self.execute_one(&call, op).await?;
        respond::created(&serde_json::json!({"status": "ok"}))
    }

    pub(super) async fn db_drop_table(&self, mut call: Call) -> HttpResult {
        let (body, _share) = self.counted_body(&mut call, SQL_BODY_MAX_BYTES).await?;
        let op = bodies::drop_table(&body)?;
        self.execute_one(&call, op).await?;
        respond::ok(&serde_json::json!({"status": "ok"}))
    }

    pub(super) async fn db_transaction(&self, mut call: Call) -> HttpResult {
        let (body, _share) = self.counted_body(&mut call, SQL_BODY_MAX_BYTES).await?;
        let transaction = bodies::transaction(&body)?;
        match self
            .execute(&call, transaction.ops, transaction.checks)
            .await?
        {
            SqlOutcome::Committed(op_results) => {
                responses::committed(op_results, transaction.return_results)
            }
            // Not reported as a rollback, because no statement is at fault: the namespace was just deleted.
            SqlOutcome::RolledBack { error, .. } if error.code == SqlCode::Unavailable => {
                Err(to_api_error(error))
            }
            SqlOutcome::RolledBack { failed, error, .. } => {
                responses::rolled_back(failed, &with_client_hint(error), &call.request_id)
            }
        }
    }

    pub(super) async fn db_export(&self, call: &Call) -> HttpResult {
        let namespace = call.namespace()?;
        let caller = SqlCaller::new(&namespace, &call.request_id);
        let sql = self.platform.sql();
        let export = sql.export(caller).await.map_err(to_api_error)?;
        Ok(database_file(export, &namespace))
    }

    pub(super) async fn db_scrub(&self, call: &Call) -> HttpResult {
        let admin = self.platform.admin();
        let namespace = call.namespace()?;
        let erasure_delay = admin.scrub_database(&call.request_id, &namespace).await?;
        let micros = u64::try_from(erasure_delay.as_micros()).unwrap_or(u64::MAX);
        respond::ok(&DatabaseScrubbed {
            erased_by: Timestamp(Timestamp::now().0.saturating_add(micros)),
        })
    }

    pub(super) async fn group_databases(&self, call: &Call) -> HttpResult {
        let group = parse_group(call.capture(0))?;
        let replicas = self.platform.admin().databases(group).await?;
        let databases = replicas.into_iter().map(|replica| DatabaseInfo {
            namespace: replica.database.namespace.into(),
            born: replica.database.created_at,
            node: replica.node.to_string(),
            applied: replica.applied,
            hash: replica.hash,
            bytes: replica.bytes,
            fenced: replica.fenced,
        });
        respond::ok(&DatabaseList {
            count: databases.len(),
            databases: databases.collect(),
        })
    }

    async fn rows(
        &self,
        call: &Call,
        mut query: SqlQuery,
        requested: RequestedFreshness,
    ) -> Result<Rows, ApiError> {
        let read: ReadOptions = requested.options(call.request.query_string())?;
        let namespace = call.namespace()?;
        let caller = SqlCaller::new(&namespace, &call.request_id);
        let deadline = deadline_in(SQL_READ_MAX_SECS);
        number_parameters(&mut query.sql);
        let sql = self.platform.sql();
        let response = sql.query(caller, vec![query], read, deadline);
        let mut results = response.await.map_err(to_api_error)?.results;
        match results.pop() {
            Some(result) => result.map_err(to_api_error),
            None => Err(ApiError::new(ErrorCode::Internal, "no result came back")),
        }
    }

    async fn execute(
        &self,
        call: &Call,
        mut ops: Vec<SqlOp>,
        checks: SchemaChecks,
    ) -> Result<SqlOutcome, ApiError> {
        let namespace = call.namespace()?;
        let caller = SqlCaller {
            checks,
            ..SqlCaller::new(&namespace, &call.request_id)
        };
        for op in ops.iter_mut().filter(|op| !op.args.is_empty()) {
            number_parameters(&mut op.sql);
        }
        schema_audit::describe(&ops);
        // Uses the longest time limit, which is for migrations and indexes. Most transactions get a shorter limit later.
        let deadline = deadline_in(SQL_INDEX_MAX_SECS);
        let written = self.platform.sql().execute(caller, ops, deadline).await;
        Ok(written.map_err(to_api_error)?.outcome)
    }

    /// Runs one statement. If it fails, so does the request.
    async fn execute_one(&self, call: &Call, op: SqlOp) -> Result<OpDone, ApiError> {
        match self
            .execute(call, vec![op], SchemaChecks::default())
            .await?
        {
            SqlOutcome::Committed(mut done) => done
                .pop()
                .ok_or_else(|| ApiError::new(ErrorCode::Internal, "no result came back")),
            SqlOutcome::RolledBack { error, .. } => Err(to_api_error(error)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn error_hints_name_the_http_endpoint() {
        let error = SqlError::invalid("this changes the database").with_hint(SqlHint::Execute);
        let error = to_api_error(error);
        assert_eq!(error.code.status(), 400);
        assert_eq!(
            error.message,
            "this changes the database: use POST /v1/rqlite/exec (orama db exec)"
        );
    }
}
