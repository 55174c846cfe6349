//! The shape of a transaction: its statement texts without the arguments. Transactions of the same shape take about
//! the same time, which lets the `scheduler` estimate their cost.

use orama_proto::RequestId;
use orama_proto::sql::{CommitCheck, DatabaseId, OpKind, SqlLimits, SqlTransaction};
use serde::Deserialize;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::command::{self, KIND_TRANSACTION, STAMP, VERSION};
use super::wire::TransactionId;

/// Hash of the statements' texts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Shape(pub(super) u64);

fn add(hash: u64, sql: &str) -> u64 {
    xxh3_64_with_seed(sql.as_bytes(), hash)
}

/// The shape of a transaction.
pub(super) fn from_transaction(transaction: &SqlTransaction) -> Shape {
    let texts = transaction.ops.iter().map(|op| op.sql.as_str());
    Shape(texts.fold(0, add))
}

/// How a write relates to the database's lock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Access {
    /// It changes only the platform's tables, which no interactive transaction reads.
    Platform,
    Tenant,
    /// It commits this interactive transaction.
    Commit(TransactionId),
}

/// What the scheduler knows of a write.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Write {
    pub(super) shape: Shape,
    pub(super) access: Access,
    pub(super) bytes: usize,
}

/// A borrowed [`orama_proto::sql::SqlValue`].
#[derive(Deserialize)]
#[expect(dead_code, reason = "arguments have no part in the shape")]
enum Value<'a> {
    Null,
    Integer(i64),
    Real(f64),
    #[serde(borrow)]
    Text(&'a str),
    #[serde(borrow)]
    Blob(&'a [u8]),
}

#[derive(Deserialize)]
struct Op<'a> {
    kind: OpKind,
    sql: &'a str,
    #[serde(borrow)]
    args: Vec<Value<'a>>,
}

/// [`SqlTransaction`], borrowed.
#[derive(Deserialize)]
#[expect(dead_code, reason = "an entry is read up to its statements")]
struct Transaction<'a> {
    database: DatabaseId,
    request_id: RequestId,
    limits: SqlLimits,
    #[serde(borrow)]
    ops: Vec<Op<'a>>,
}

fn access(ops: &[Op<'_>]) -> Access {
    if let Some(last) = ops.last().filter(|op| op.sql == CommitCheck::TEXT)
        && let Some(Value::Blob(seed)) = last.args.first()
        && let Ok(seed) = (*seed).try_into()
    {
        return Access::Commit(TransactionId(seed));
    }
    let is_platforms = |op: &Op<'_>| op.kind == OpKind::Own && !orama_sql::is_rewrite(op.sql);
    if ops.iter().all(is_platforms) {
        Access::Platform
    } else {
        Access::Tenant
    }
}

/// Describes an entry without copying it; `None` if it is not a transaction.
pub(super) fn from_entry(entry: &[u8]) -> Option<(DatabaseId, Write)> {
    let (head, body) = entry.split_at_checked(STAMP.end)?;
    if head[0] != VERSION || head[1] != KIND_TRANSACTION {
        return None;
    }
    let read = bincode::serde::borrow_decode_from_slice(body, command::config());
    let (transaction, _): (Transaction<'_>, usize) = read.ok()?;
    let shape = transaction.ops.iter().map(|op| op.sql).fold(0, add);
    let write = Write {
        shape: Shape(shape),
        access: access(&transaction.ops),
        bytes: entry.len(),
    };
    Some((transaction.database, write))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::data::command::Command;
    use orama_proto::sql::{SqlOp, SqlValue};
    use orama_proto::{Namespace, Timestamp};

    fn transaction(texts: &[&str], args: Vec<SqlValue>) -> SqlTransaction {
        let ops = texts.iter().map(|sql| SqlOp {
            kind: OpKind::Exec,
            sql: (*sql).into(),
            args: args.clone(),
        });
        SqlTransaction {
            database: DatabaseId {
                namespace: Namespace::parse("acme").unwrap(),
                created_at: Timestamp(7),
            },
            request_id: RequestId::from("r"),
            limits: SqlLimits { pages: 1, steps: 1 },
            ops: ops.collect(),
        }
    }

    #[test]
    fn only_entries_that_leave_the_tenants_tables_alone_pass_the_lock() {
        let access_of = |ops: &[(OpKind, &str)], check: Option<CommitCheck>| {
            let texts = Vec::from_iter(ops.iter().map(|(_, sql)| *sql));
            let mut entry = transaction(&texts, Vec::new());
            for (op, (kind, _)) in entry.ops.iter_mut().zip(ops) {
                op.kind = *kind;
            }
            entry.ops.extend(check.map(|check| check.op()));
            let bytes = Command::encode_transaction(&entry).unwrap();
            from_entry(&bytes).unwrap().1.access
        };
        let own = (OpKind::Own, "DELETE FROM _orama_events");
        let tenants = (OpKind::Exec, "DELETE FROM t");
        assert_eq!(access_of(&[own], None), Access::Platform);
        assert_eq!(access_of(&[own, tenants], None), Access::Tenant);
        let compaction = (OpKind::Own, orama_sql::COMPACT);
        assert_eq!(access_of(&[compaction], None), Access::Tenant);
        let check = CommitCheck {
            clock: Timestamp(1),
            seed: [3; 16],
            digest: [4; 32],
        };
        let commit = Access::Commit(TransactionId([3; 16]));
        assert_eq!(access_of(&[tenants, own], Some(check)), commit);
    }

    #[test]
    fn shape_depends_on_statements_but_not_on_arguments() {
        let args = vec![
            SqlValue::Null,
            SqlValue::Integer(-1 << 40),
            SqlValue::Real(0.5),
            SqlValue::Text("text".into()),
            SqlValue::Blob(vec![0, 255, 3]),
        ];
        let texts: &[&[&str]] = &[&[], &["a"], &["a", "b"], &["b", "a"], &["ab"]];
        let mut shapes = std::collections::BTreeSet::new();
        for texts in texts {
            let plain = transaction(texts, Vec::new());
            let bound = transaction(texts, args.clone());
            assert_eq!(from_transaction(&plain), from_transaction(&bound));
            for transaction in [plain, bound] {
                let entry = Command::encode_transaction(&transaction).unwrap();
                let (id, Write { shape, .. }) = from_entry(&entry).unwrap();
                assert_eq!(
                    (id, shape),
                    (transaction.database.clone(), from_transaction(&transaction))
                );
                for cut in 0..entry.len() {
                    assert!(from_entry(&entry[..cut]).is_none(), "{cut}");
                }
                shapes.insert(shape);
            }
        }
        assert_eq!(shapes.len(), texts.len(), "all shapes differ");
        let id = transaction(&[], Vec::new()).database;
        let drop = Command::Drop(id).encode().unwrap();
        assert!(from_entry(&drop).is_none());
    }
}
