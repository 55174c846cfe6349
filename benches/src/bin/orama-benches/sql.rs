//! The replicated SQL databases, compared with etcd, plain SQLite and PostgreSQL.
//!
//! `SQL_SECONDS` (2) is the time for each measurement, and `SQL_NAMESPACES` (2000) the size of `sql/databases`.

pub(crate) mod databases;
pub(crate) mod migration;
pub(crate) mod older;
pub(crate) mod reads;
pub(crate) mod search;
pub(crate) mod transfers;
pub(crate) mod writes;

use std::time::Duration;

use anyhow::ensure;
use orama_benches::load::Request;
use orama_tests::cluster::Cluster;
use orama_tests::{Tenant, setting};
use serde_json::{Value, json};

/// The size of each inserted value.
pub(crate) const VALUE_BYTES: usize = 100;

/// How long each figure is measured.
pub(crate) fn duration() -> Duration {
    Duration::from_secs(setting("SQL_SECONDS", 2).max(1))
}

/// A statement for `/v1/rqlite/exec`.
pub(crate) fn exec(tenant: &Tenant, sql: &str, args: Value) -> Request {
    let body = json!({ "sql": sql, "args": args }).to_string();
    Request::post("/v1/rqlite/exec", &tenant.credential, body.as_bytes())
}

/// A linearizable read for `/v1/rqlite/query`.
pub(crate) fn query(tenant: &Tenant, sql: &str, args: Value) -> Request {
    let body = json!({ "sql": sql, "args": args, "level": "linearizable" }).to_string();
    Request::post("/v1/rqlite/query", &tenant.credential, body.as_bytes())
}

/// Creates a namespace with a table `t(id, v)`.
pub(crate) async fn tenant_with_table(
    cluster: &Cluster,
    namespace: &str,
) -> anyhow::Result<Tenant> {
    let tenant = cluster.node(0).tenant(namespace).await;
    run(&tenant, "CREATE TABLE t(id INTEGER PRIMARY KEY, v TEXT)").await?;
    Ok(tenant)
}

/// Runs a statement that must succeed, with retries in case the group is electing a leader.
pub(crate) async fn run(tenant: &Tenant, sql: &str) -> anyhow::Result<()> {
    let mut tries = 0;
    loop {
        let body = json!({ "sql": sql }).to_string();
        let reply = tenant
            .call(reqwest::Method::POST, "/v1/rqlite/exec", body)
            .await;
        if reply.status == 200 {
            return Ok(());
        }
        tries += 1;
        ensure!(tries < 20, "{reply:?}");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}
