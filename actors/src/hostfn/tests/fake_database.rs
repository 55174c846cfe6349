//! A database that records its calls.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Instant;

use async_trait::async_trait;
use orama_cluster::{QueryResponse, SqlQuery, Written};
use orama_proto::NodeId;
use orama_proto::sql::{OpDone, OpKind, ReadOptions, Rows, SqlCode, SqlError, SqlOp, SqlOutcome};
use parking_lot::Mutex;

use crate::database::{ReadOrWrite, SqlCaller, SqlStore};

/// The SQL text selects the result: `fail`, `never`, `cut`, `large`, or any other.
#[derive(Default)]
pub(crate) struct FakeDatabase {
    pub(super) writes: Mutex<Vec<Vec<SqlOp>>>,
    pub(super) reads: Mutex<Vec<(Vec<SqlQuery>, ReadOptions)>>,
    pub(super) dropped: AtomicUsize,
}

struct CountOnDrop<'a>(&'a AtomicUsize);

impl Drop for CountOnDrop<'_> {
    fn drop(&mut self) {
        self.0.fetch_add(1, Ordering::SeqCst);
    }
}

fn rows(sql: &str) -> Result<Rows, SqlError> {
    if sql == "fail" {
        return Err(SqlError::invalid("no such table: t"));
    }
    let json = match sql {
        "large" => format!(r#"[{{"a":"{}"}}]"#, "x".repeat(200_000)),
        _ => r#"[{"a":1}]"#.to_owned(),
    };
    Ok(Rows {
        columns: vec!["a".into()],
        json: json.into_bytes(),
        count: 1,
        truncated: sql == "cut",
    })
}

#[async_trait]
impl SqlStore for FakeDatabase {
    async fn run_interactive(
        &self,
        caller: SqlCaller<'_>,
        _: &crate::database::TransactionSlot,
        request: crate::database::InteractiveRequest,
        deadline: Instant,
    ) -> crate::database::Ran {
        let ran = self.run_statements(caller, request.queries, request.read, deadline);
        crate::database::Ran::Alone(ran.await)
    }

    async fn execute(
        &self,
        caller: SqlCaller<'_>,
        ops: Vec<SqlOp>,
        deadline: Instant,
    ) -> Result<Written, SqlError> {
        assert_eq!(caller.namespace.as_str(), "tenant");
        assert!(deadline > Instant::now());
        tokio::task::yield_now().await;
        let index = {
            let mut writes = self.writes.lock();
            writes.push(ops.clone());
            100 + writes.len() as u64
        };
        if ops.iter().any(|op| op.sql == "lost") {
            return Err(SqlError::new(SqlCode::OutcomeUnknown, "not known"));
        }
        let done = |op: &SqlOp| OpDone {
            kind: op.kind,
            rows_affected: 3,
            last_insert_id: 7,
            rows: rows(&op.sql)
                .ok()
                .filter(|_| op.kind == OpKind::Query || op.sql == "large"),
        };
        let outcome = match ops.iter().position(|op| op.sql == "fail") {
            Some(failed) => SqlOutcome::RolledBack {
                failed: failed as u32,
                error: SqlError::new(
                    SqlCode::ConstraintViolation,
                    "UNIQUE constraint failed: t.a",
                ),
                before: ops[..failed].iter().map(done).collect(),
            },
            None => SqlOutcome::Committed(ops.iter().map(done).collect()),
        };
        Ok(Written { index, outcome })
    }

    async fn run_statements(
        &self,
        caller: SqlCaller<'_>,
        queries: Vec<SqlQuery>,
        read: ReadOptions,
        deadline: Instant,
    ) -> ReadOrWrite {
        ReadOrWrite::Read(self.query(caller, queries, read, deadline).await)
    }

    async fn query(
        &self,
        _: SqlCaller<'_>,
        queries: Vec<SqlQuery>,
        read: ReadOptions,
        _: Instant,
    ) -> Result<QueryResponse, SqlError> {
        let _guard = CountOnDrop(&self.dropped);
        self.reads.lock().push((queries.clone(), read));
        if queries.iter().any(|query| query.sql == "never") {
            std::future::pending::<()>().await;
        }
        if queries.iter().any(|query| query.sql == "stale") {
            return Err(SqlError::new(SqlCode::Stale, "9 s behind"));
        }
        Ok(QueryResponse {
            results: queries.iter().map(|query| rows(&query.sql)).collect(),
            node: NodeId(1),
            bookmark: None,
        })
    }
}
