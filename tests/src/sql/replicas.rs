//! Compares the replicas of a database by their reported status and by their dumps.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::time::{Duration, Instant};

use reqwest::Method;
use serde_json::{Value, json};

use super::Database;
use crate::Tenant;
use crate::client::try_send;
use crate::cluster::Cluster;

/// A database on one replica.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Replica {
    /// The namespace that owns the database.
    pub namespace: String,
    /// Distinguishes namespaces that have had the same name.
    pub generation: String,
    /// The replica's node.
    pub node: String,
    /// Index of the last entry applied to it.
    pub applied: u64,
    /// The hash of all applied changes.
    pub hash: String,
    /// Bytes of its files.
    pub bytes: u64,
    /// Why it is fenced, if it is.
    pub fenced: Option<String>,
}

fn text(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        other => other.to_string(),
    }
}

fn replica(value: &Value) -> Replica {
    let fenced = match &value["fenced"] {
        Value::Null | Value::Bool(false) => None,
        reason => Some(text(reason)),
    };
    Replica {
        namespace: text(&value["namespace"]),
        generation: text(&value["born"]),
        node: text(&value["node"]),
        applied: value["applied"]
            .as_u64()
            .unwrap_or_else(|| panic!("applied is a number: {value}")),
        hash: text(&value["hash"]),
        bytes: value["bytes"].as_u64().unwrap_or_default(),
        fenced,
    }
}

impl Cluster {
    /// The databases of a group on every replica that responds, or `None` if node `via` does not respond.
    pub async fn databases(&self, via: usize, group: u32) -> Option<Vec<Replica>> {
        let path = format!("/v1/admin/cluster/groups/{group}/databases");
        let request = self.node(via).admin_request(Method::GET, &path);
        let reply = try_send(request.timeout(Duration::from_secs(10)))
            .await
            .ok()
            .filter(|reply| reply.status == 200)?;
        let body = reply.json();
        let list = body["databases"].as_array();
        Some(list?.iter().map(replica).collect())
    }
    /// The group of a namespace's database, which must have been written to.
    pub async fn group_of(&self, via: usize, namespace: &str) -> u32 {
        let began = Instant::now();
        loop {
            for group in self.data_groups(via).await {
                let databases = self.databases(via, group).await.unwrap_or_default();
                if databases.iter().any(|d| d.namespace == namespace) {
                    return group;
                }
            }
            assert!(
                began.elapsed() < crate::PATIENCE,
                "no group has a database of {namespace}"
            );
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }
    /// The replicas of a namespace's database, as node `via` reports them.
    pub async fn replicas_of(&self, via: usize, group: u32, namespace: &str) -> Vec<Replica> {
        let mut replicas = self.databases(via, group).await.unwrap_or_default();
        replicas.retain(|d| d.namespace == namespace);
        replicas
    }

    /// Waits until a database has `count` unfenced replicas with the same index and hash, and returns them.
    ///
    /// Different hashes at the same index fail the test at once, unless `expect_fencing` is set.
    pub async fn replicas_equal(
        &self,
        via: usize,
        namespace: &str,
        count: usize,
        expect_fencing: bool,
    ) -> Vec<Replica> {
        let began = Instant::now();
        let group = self.group_of(via, namespace).await;
        loop {
            let replicas = self.replicas_of(via, group, namespace).await;
            if !expect_fencing {
                let mut by_index: BTreeMap<u64, &Replica> = BTreeMap::new();
                for replica in &replicas {
                    let other = *by_index.entry(replica.applied).or_insert(replica);
                    assert_eq!(
                        other.hash, replica.hash,
                        "{namespace} differs at index {}: {other:?} {replica:?}",
                        replica.applied
                    );
                    assert_eq!(replica.fenced, None, "{replica:?}");
                }
            }
            let equal = replicas.len() == count
                && replicas.iter().all(|d| {
                    d.fenced.is_none()
                        && (d.applied, &d.hash) == (replicas[0].applied, &replicas[0].hash)
                });
            if equal {
                return replicas;
            }
            assert!(
                began.elapsed() < crate::PATIENCE,
                "the replicas of {namespace} are not equal in time: {replicas:#?}"
            );
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }

    /// Asserts that a query returns the same rows from each node's local replica. Use it for databases that are too
    /// large to dump.
    pub async fn query_results_equal(&self, nodes: &[usize], tenant: &Tenant, sql: &str) {
        let mut first: Option<Vec<Value>> = None;
        for node in nodes {
            let database = Database::for_tenant(&self.node(*node).client_for(tenant));
            caught_up(&database).await;
            let rows = database.query_at("none", sql, vec![]).await.done();
            match &first {
                None => first = Some(rows),
                Some(expected) => assert_eq!(*expected, rows, "{}", self.name(*node)),
            }
        }
    }

    /// Asserts that the dumps of the nodes' local replicas are identical, and returns the dump. There must be no
    /// concurrent writes.
    pub async fn dumps_equal(&self, nodes: &[usize], tenant: &Tenant) -> String {
        let mut first: Option<(usize, String)> = None;
        for node in nodes {
            let database = Database::for_tenant(&self.node(*node).client_for(tenant));
            let dump = dump(&database, "none").await;
            match &first {
                None => first = Some((*node, dump)),
                Some((other, expected)) => {
                    if *expected != dump {
                        let pair = expected.lines().zip(dump.lines());
                        let first_difference = pair.enumerate().find(|(_, (a, b))| a != b);
                        panic!(
                            "{} differs between {} and {}: {first_difference:?}; {} and {} bytes",
                            tenant.namespace,
                            self.name(*other),
                            self.name(*node),
                            expected.len(),
                            dump.len()
                        );
                    }
                }
            }
        }
        first.map(|(_, dump)| dump).unwrap_or_default()
    }
}

/// The number of rows that a dump reads per query.
const PAGE_ROWS: usize = 500;

/// Dumps everything that the tenant can see: the schema, then each table's rows in key order.
pub async fn dump(database: &Database, level: &str) -> String {
    let schema = database
        .query_at(
            level,
            "SELECT type, name, tbl_name, sql FROM sqlite_master \
             WHERE name NOT LIKE '\\_orama%' ESCAPE '\\' ORDER BY type, name",
            vec![],
        )
        .await
        .done();
    let mut out = String::new();
    for row in &schema {
        let _ = writeln!(out, "{row}");
    }
    let user_version = database
        .query_at(level, "PRAGMA user_version", vec![])
        .await
        .done();
    let _ = writeln!(out, "user_version {user_version:?}");
    let tables = schema.iter().filter(|row| row["type"] == "table");
    for table in tables {
        let name = text(&table["name"]);
        let sql = text(&table["sql"]);
        let has_rowid = !sql.to_uppercase().contains("WITHOUT ROWID");
        let (columns, order) = if has_rowid {
            // Rowids must match across replicas too.
            ("rowid AS rowid_, *", "rowid")
        } else {
            ("*", "1, 2")
        };
        let mut offset = 0;
        loop {
            let query = format!(
                "SELECT {columns} FROM \"{name}\" ORDER BY {order} LIMIT {PAGE_ROWS} OFFSET {offset}"
            );
            let rows = database.query_at(level, &query, vec![]).await.done();
            for row in &rows {
                let _ = writeln!(out, "{name} {row}");
            }
            offset += rows.len();
            if rows.len() < PAGE_ROWS {
                break;
            }
        }
    }
    out
}

/// Waits until the node has applied all committed writes, by making a linearizable read.
pub async fn caught_up(database: &Database) {
    let began = Instant::now();
    loop {
        let response = database.query("SELECT 1 AS one", vec![]).await;
        if let super::SqlOutcome::Done(rows) = &response {
            assert_eq!(rows, &[json!({ "one": 1 })]);
            return;
        }
        assert!(
            began.elapsed() < crate::PATIENCE,
            "no linearizable read of {}: {response:?}",
            database.namespace()
        );
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}
