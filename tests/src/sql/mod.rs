//! A typed HTTP client for the database of a namespace.
//!
//! - [`Database`]: a namespace's database, reached through one node.
//! - [`replicas`]: the status and dump of each replica.
//! - [`workload`]: random statements that could make replicas diverge.
//! - [`many`]: creates many databases.
//! - [`rows`], [`lists`], [`bank`]: workloads whose operations are recorded and checked.
//! - [`interactive`]: checked workloads of interactive transactions, which run in a function.

pub mod bank;
#[cfg(test)]
mod fake;
pub mod interactive;
pub mod lists;
pub mod many;
pub mod replicas;
pub mod rows;
pub mod workload;

use std::time::Duration;

use reqwest::Method;
use serde_json::{Value, json};

use crate::Tenant;
use crate::client::{Reply, try_send};

/// The default request timeout. It is longer than a healthy node takes to respond.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(15);

/// The outcome of a statement, as far as the response proves it.
#[derive(Debug, Clone, PartialEq)]
pub enum SqlOutcome<T> {
    /// The statement succeeded.
    Done(T),
    /// The statement itself failed, and had no effect. Holds the HTTP status and body.
    Failed(u16, Value),
    /// The request had no effect, and a retry may succeed.
    Rejected(String),
    /// The statement may have taken effect, or may do so later.
    Unknown(String),
}

impl<T> SqlOutcome<T> {
    /// Asserts success and returns the result.
    #[track_caller]
    pub fn done(self) -> T {
        match self {
            Self::Done(done) => done,
            Self::Failed(status, body) => panic!("the statement failed: {status} {body}"),
            Self::Rejected(reason) => panic!("rejected: {reason}"),
            Self::Unknown(reason) => panic!("unknown: {reason}"),
        }
    }
    /// The result, if the statement succeeded.
    pub fn ok(self) -> Option<T> {
        match self {
            Self::Done(done) => Some(done),
            _ => None,
        }
    }
    /// Whether the statement succeeded.
    pub fn is_done(&self) -> bool {
        matches!(self, Self::Done(_))
    }
    /// Asserts that the statement failed, and returns the status and body.
    #[track_caller]
    pub fn failed(self) -> (u16, Value) {
        match self {
            Self::Failed(status, body) => (status, body),
            _ => panic!("the statement should have failed"),
        }
    }
}

/// The result of a write.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Executed {
    /// Rows it changed.
    pub rows_affected: u64,
    /// Rowid of the last insert; 0 without one.
    pub last_insert_id: i64,
}

/// One statement of a transaction.
#[derive(Debug, Clone, PartialEq)]
pub struct Op {
    /// `exec` or `query`.
    pub kind: &'static str,
    /// The text.
    pub sql: String,
    /// Its arguments.
    pub args: Vec<Value>,
}

impl Op {
    /// A statement that writes.
    pub fn exec(sql: impl Into<String>, args: Vec<Value>) -> Self {
        Self {
            kind: "exec",
            sql: sql.into(),
            args,
        }
    }
    /// A statement that reads.
    pub fn query(sql: impl Into<String>, args: Vec<Value>) -> Self {
        Self {
            kind: "query",
            sql: sql.into(),
            args,
        }
    }
}

/// The database of a namespace through one node. Cheap to clone.
#[derive(Clone)]
pub struct Database {
    tenant: Tenant,
    timeout: Duration,
}

impl Database {
    /// The tenant's database, reached through the tenant's node.
    pub fn for_tenant(tenant: &Tenant) -> Self {
        Self {
            tenant: tenant.clone(),
            timeout: REQUEST_TIMEOUT,
        }
    }
    /// Sets the request timeout. A request that times out has an unknown outcome.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = timeout;
        self
    }
    /// The namespace.
    pub fn namespace(&self) -> &str {
        &self.tenant.namespace
    }

    async fn post(&self, path: &str, body: Value) -> Result<Reply, reqwest::Error> {
        let request = self.tenant.request(Method::POST, path).json(&body);
        try_send(request.timeout(self.timeout)).await
    }
    /// Posts to `/v1/rqlite/NAME` without checking the response.
    pub async fn call(&self, name: &str, body: Value) -> Reply {
        let reply = self.post(&format!("/v1/rqlite/{name}"), body).await;
        reply.unwrap_or_else(|e| panic!("no response: {e:?}"))
    }

    /// Executes one write.
    pub async fn exec(&self, sql: &str, args: Vec<Value>) -> SqlOutcome<Executed> {
        let body = json!({ "sql": sql, "args": args });
        let outcome = classify(self.post("/v1/rqlite/exec", body).await);
        map(outcome, |body| executed(&body))
    }
    /// The rows of a query at a level: `none`, `weak` or `linearizable`.
    pub async fn query_at(
        &self,
        level: &str,
        sql: &str,
        args: Vec<Value>,
    ) -> SqlOutcome<Vec<Value>> {
        let body = json!({ "sql": sql, "args": args, "level": level });
        let outcome = classify(self.post("/v1/rqlite/query", body).await);
        map(outcome, |body| {
            let items = body["items"].as_array().unwrap_or_else(|| {
                panic!("items is an array, also without rows: {body}");
            });
            assert_eq!(body["count"], items.len(), "{body}");
            items.clone()
        })
    }
    /// The rows of a linearizable query.
    pub async fn query(&self, sql: &str, args: Vec<Value>) -> SqlOutcome<Vec<Value>> {
        self.query_at("linearizable", sql, args).await
    }
    /// Runs a query that must succeed, and returns the first column of the first row.
    pub async fn value_at(&self, level: &str, sql: &str, args: Vec<Value>) -> Value {
        let rows = self.query_at(level, sql, args).await.done();
        first_column(&rows)
    }
    /// Like [`Self::value_at`], at level `linearizable`.
    pub async fn value(&self, sql: &str, args: Vec<Value>) -> Value {
        self.value_at("linearizable", sql, args).await
    }
    /// Runs a transaction, and returns the result of each operation.
    pub async fn transaction(&self, ops: &[Op]) -> SqlOutcome<Vec<Value>> {
        let ops: Vec<Value> = ops
            .iter()
            .map(|op| json!({ "kind": op.kind, "sql": op.sql, "args": op.args }))
            .collect();
        let body = json!({ "ops": ops, "return_results": true });
        let outcome = classify(self.post("/v1/rqlite/transaction", body).await);
        map(outcome, |body| {
            assert_eq!(body["status"], "ok", "{body}");
            let results = body["results"].as_array();
            results
                .unwrap_or_else(|| panic!("no results: {body}"))
                .clone()
        })
    }
    /// The whole database as an SQLite file.
    pub async fn export(&self) -> Reply {
        let request = self.tenant.request(Method::GET, "/v1/rqlite/export");
        let reply = try_send(request).await;
        reply.unwrap_or_else(|e| panic!("no response: {e:?}"))
    }
}

/// The rows of a query in a transaction. The result is either an array, or an object with `rows`.
#[track_caller]
pub fn rows_of(result: &Value) -> &[Value] {
    let rows = result.as_array().or_else(|| result["rows"].as_array());
    rows.unwrap_or_else(|| panic!("no rows: {result}"))
}

/// The first column of the first row; null without rows.
pub fn first_column(rows: &[Value]) -> Value {
    let row = rows.first().and_then(Value::as_object);
    row.and_then(|row| row.values().next())
        .cloned()
        .unwrap_or_default()
}

fn executed(body: &Value) -> Executed {
    let count = body["rows_affected"].as_u64();
    Executed {
        rows_affected: count.unwrap_or_else(|| panic!("rows_affected is a number: {body}")),
        last_insert_id: body["last_insert_id"].as_i64().unwrap_or_default(),
    }
}

fn map<T, U>(outcome: SqlOutcome<T>, convert: impl FnOnce(T) -> U) -> SqlOutcome<U> {
    match outcome {
        SqlOutcome::Done(done) => SqlOutcome::Done(convert(done)),
        SqlOutcome::Failed(status, body) => SqlOutcome::Failed(status, body),
        SqlOutcome::Rejected(reason) => SqlOutcome::Rejected(reason),
        SqlOutcome::Unknown(reason) => SqlOutcome::Unknown(reason),
    }
}

fn classify(outcome: Result<Reply, reqwest::Error>) -> SqlOutcome<Value> {
    let reply = match outcome {
        Ok(reply) => reply,
        // Nothing was sent.
        Err(error) if error.is_connect() => return SqlOutcome::Rejected(format!("{error:?}")),
        Err(error) => return SqlOutcome::Unknown(format!("{error:?}")),
    };
    match reply.status {
        200 => SqlOutcome::Done(reply.json()),
        // These statuses concern the caller and its limits, not the statement.
        401 | 403 | 408 | 429 => SqlOutcome::Rejected(format!("{reply:?}")),
        // 507 means that the database is over its quota.
        400..500 | 507 => SqlOutcome::Failed(reply.status, reply.json()),
        _ => {
            let body: Value = serde_json::from_slice(&reply.body).unwrap_or_default();
            if body["error"]["retryable"] == true {
                SqlOutcome::Rejected(format!("{reply:?}"))
            } else {
                SqlOutcome::Unknown(format!("{reply:?}"))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reply(status: u16, body: &str) -> Result<Reply, reqwest::Error> {
        Ok(Reply {
            status,
            headers: Default::default(),
            body: body.into(),
        })
    }

    #[test]
    fn responses_are_classified_by_status_and_retryability() {
        assert!(classify(reply(200, "{}")).is_done());
        let failed = classify(reply(409, r#"{"status":"rollback"}"#));
        assert!(matches!(failed, SqlOutcome::Failed(409, _)));
        let rejected = classify(reply(503, r#"{"error":{"retryable":true}}"#));
        assert!(matches!(rejected, SqlOutcome::Rejected(_)));
        for body in ["", "{}", r#"{"error":{"retryable":false}}"#] {
            assert!(matches!(classify(reply(503, body)), SqlOutcome::Unknown(_)));
        }
        assert_eq!(first_column(&[json!({ "n": 7 })]), 7);
        assert_eq!(first_column(&[]), Value::Null);
    }
}
