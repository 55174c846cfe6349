//! Point-in-time recovery: a database's history, reading its past, and restoring it.

mod commands;
mod disk_space;
mod faults;
mod model;
mod side_effects;

use std::time::{Duration, Instant};

use orama_proto::Timestamp;
use orama_proto::api::database::DatabaseRestored;
use orama_proto::sql_history::DatabaseHistory;
use orama_tests::cluster::Convergence;
use orama_tests::sql::{Database, Op, first_column};
use orama_tests::{PATIENCE, Reply, Tenant};
use reqwest::Method;
use serde_json::{Value, json};

const HISTORY: &str = "/v1/rqlite/history";
const QUERY: &str = "/v1/rqlite/history/query";
const RESTORE: &str = "/v1/rqlite/history/restore";
const THREE_NODES: Convergence = Convergence {
    members: 3,
    voters: 3,
};
/// A replica logs this when it has missed a restore, and copies the database from another replica.
const MISSED_RESTORE: &str = "the past copy for entry";

/// Commits statements as one transaction, and returns a timestamp between this commit and the next. This works because
/// the test and its nodes share a clock.
async fn write(tenant: &Tenant, statements: &[&str]) -> Timestamp {
    let ops: Vec<Op> = statements
        .iter()
        .map(|sql| Op::exec(*sql, Vec::new()))
        .collect();
    let database = Database::for_tenant(tenant).timeout(PATIENCE);
    database.transaction(&ops).await.done();
    Timestamp::now()
}

/// Repeats a request while it returns a retryable 503, as during an election.
async fn post(tenant: &Tenant, path: &str, body: &Value) -> Reply {
    let began = Instant::now();
    loop {
        let reply = tenant.json(Method::POST, path, body).await;
        let is_retryable = reply.status == 503
            && reply.json()["error"]["retryable"] == true
            && !reply.json().to_string().contains("older release");
        if !is_retryable || began.elapsed() > PATIENCE {
            return reply;
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

fn single_value(reply: Reply) -> Value {
    first_column(reply.expect(200).json()["items"].as_array().unwrap())
}

async fn value(tenant: &Tenant, sql: &str) -> Value {
    single_value(post(tenant, "/v1/rqlite/query", &json!({"sql": sql})).await)
}

async fn value_at(tenant: &Tenant, at: Timestamp, sql: &str) -> Value {
    single_value(post(tenant, QUERY, &json!({"at": at, "sql": sql})).await)
}

async fn try_restore(tenant: &Tenant, at: Timestamp, tables: &[&str]) -> Reply {
    let body = match tables {
        [] => json!({"at": at}),
        _ => json!({"at": at, "tables": tables}),
    };
    post(tenant, RESTORE, &body).await
}

/// Restores to `at`, and returns `undo_at`. Restoring to that timestamp undoes this restore.
async fn restore(tenant: &Tenant, at: Timestamp, tables: &[&str]) -> Timestamp {
    let reply = try_restore(tenant, at, tables).await.expect(200);
    reply.parse::<DatabaseRestored>().undo_at
}

async fn history(tenant: &Tenant) -> DatabaseHistory {
    tenant.get(HISTORY).await.expect(200).parse()
}

async fn until(description: &str, mut condition: impl AsyncFnMut() -> bool) {
    let began = Instant::now();
    while !condition().await {
        assert!(
            began.elapsed() < PATIENCE,
            "timed out waiting until {description}"
        );
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}
