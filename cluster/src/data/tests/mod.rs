//! Databases on several nodes in one process, over the real mesh and groups.

mod erasure;
mod faults;
mod moves;
mod queues;
mod reads;
mod recovered;
mod restore;
mod rules;
mod scheduler;
mod sql_time;
mod state_machine;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use orama_proto::command::MetaCommand;
use orama_proto::sealed::WrappedKey;
use orama_proto::sql::{
    DatabaseId, OpDone, OpKind, ReadLevel, ReadOptions, SqlLimits, SqlOp, SqlOutcome, SqlRules,
    SqlTransaction, SqlValue,
};
use orama_proto::{GroupId, Namespace, RequestId, limits};

use super::{DataError, SqlQuery, Written};
use crate::membership::Cluster;
use crate::membership::tests::{
    TestNode, kill, rid, settled, soon, start_three_nodes, stop, until,
};
use crate::meta::ProposeError;

fn op(sql: &str, args: Vec<SqlValue>) -> SqlOp {
    SqlOp {
        kind: OpKind::Exec,
        sql: sql.into(),
        args,
    }
}

fn transaction(database: &DatabaseId, ops: Vec<SqlOp>) -> SqlTransaction {
    SqlTransaction {
        database: database.clone(),
        request_id: RequestId::from("test"),
        limits: SqlLimits {
            pages: 1 << 18,
            steps: limits::SQL_STEPS_MAX,
        },
        ops,
    }
}

fn query(sql: &str) -> Vec<SqlQuery> {
    vec![SqlQuery {
        sql: sql.into(),
        args: Vec::new(),
    }]
}

fn at(level: ReadLevel) -> ReadOptions {
    ReadOptions {
        level,
        ..ReadOptions::default()
    }
}

/// Changes the metadata; tries again while nothing was proposed, because a leader is being elected.
async fn change(node: &Cluster, command: MetaCommand) {
    let deadline = soon(30);
    while let Err(error) = node.meta().propose(&rid(), command.clone()).await {
        let may_retry = matches!(error, ProposeError::NoLeader) && Instant::now() < deadline;
        assert!(may_retry, "{error}");
    }
}

/// Makes a namespace, known to all nodes when this returns.
async fn namespace(nodes: &[&Cluster], name: &str) -> DatabaseId {
    let namespace = Namespace::parse(name).unwrap();
    let command = MetaCommand::CreateNamespace {
        namespace: namespace.clone(),
        data_key: WrappedKey {
            master_key_id: "k".into(),
            nonce: vec![0; 24],
            ciphertext: vec![0; 48],
        },
    };
    change(nodes[0], command).await;
    for node in nodes {
        node.meta().confirm(soon(30)).await.unwrap();
    }
    let entry = nodes[0].meta().namespace(&namespace).unwrap();
    DatabaseId {
        namespace,
        created_at: entry.created_at,
    }
}

async fn try_write(node: &Cluster, id: &DatabaseId, sql: &str) -> Result<Written, DataError> {
    let ops = vec![op(sql, Vec::new())];
    node.data().execute(transaction(id, ops), soon(10)).await
}

/// Writes, and retries errors that guarantee the write was not applied.
async fn write(node: &Cluster, id: &DatabaseId, sql: &str) -> Written {
    let deadline = soon(30);
    loop {
        match try_write(node, id, sql).await {
            Ok(written) => {
                done(&written);
                return written;
            }
            Err(DataError::Unavailable(_) | DataError::Fenced(_)) if Instant::now() < deadline => {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
            Err(error) => panic!("{sql}: {error}"),
        }
    }
}

fn done(written: &Written) -> &[OpDone] {
    match &written.outcome {
        SqlOutcome::Committed(done) => done,
        SqlOutcome::RolledBack { error, .. } => panic!("{error}"),
    }
}

async fn try_read(
    node: &Cluster,
    id: &DatabaseId,
    sql: &str,
    read: ReadOptions,
) -> Result<String, DataError> {
    let response = node.data().query(id, query(sql), read, soon(10)).await?;
    let rows = response
        .results
        .into_iter()
        .next()
        .unwrap()
        .unwrap_or_else(|error| panic!("{sql}: {error}"));
    Ok(String::from_utf8(rows.json).unwrap())
}

/// Reads, and retries while no leader responds.
async fn read(node: &Cluster, id: &DatabaseId, sql: &str, read: ReadOptions) -> String {
    let deadline = soon(30);
    loop {
        match try_read(node, id, sql, read).await {
            Ok(rows) => return rows,
            Err(DataError::Unavailable(_)) if Instant::now() < deadline => {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
            Err(error) => panic!("{} {sql}: {error}", node.name()),
        }
    }
}

fn group_of(node: &Cluster, id: &DatabaseId) -> GroupId {
    node.data().group_of(id).unwrap()
}

/// The database's files of one node, the write-ahead log not among them.
fn files_of(site: &TestNode, group: GroupId) -> Vec<PathBuf> {
    let dir = site.dir.path().join("databases");
    let live = dir.join(format!("{:08x}", group.0)).join("live");
    let entries = std::fs::read_dir(live).unwrap();
    let paths = entries.map(|e| e.unwrap().path());
    paths
        .filter(|p| p.extension().is_some_and(|e| e == "db"))
        .collect()
}

/// Every replica has the same databases with the same hashes, and none is fenced.
async fn replicas_agree(node: &Cluster, group: GroupId, replicas: usize) {
    let deadline = soon(40);
    loop {
        let all = node
            .data()
            .databases(group, Duration::from_secs(2))
            .await
            .unwrap();
        let mut by_id = std::collections::BTreeMap::<_, Vec<_>>::new();
        for status in &all {
            by_id
                .entry(status.database.clone())
                .or_default()
                .push(status);
        }
        let all_agree = by_id.values().all(|statuses| {
            statuses.len() == replicas
                && statuses
                    .iter()
                    .all(|s| s.fenced.is_none() && s.hash == statuses[0].hash)
        });
        if all_agree && !by_id.is_empty() {
            return;
        }
        assert!(Instant::now() < deadline, "{all:#?}");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

/// Changes a row directly in a database's file, bypassing replication.
fn tamper(path: &Path, sql: &str) {
    let conn = rusqlite::Connection::open(path).unwrap();
    conn.busy_timeout(Duration::from_secs(5)).unwrap();
    assert_eq!(conn.execute(sql, []).unwrap(), 1);
}
