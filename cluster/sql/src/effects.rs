//! The rolling hash of the effects of entries, which is equal on replicas that agree.
//!
//! It covers each changed row (table, kind of change, rowids, values), and each entry's index and outcome (codes,
//! counts, ids, rows, statement texts).

use orama_proto::sql::{OpDone, OpKind, SqlOutcome, SqlTransaction};
use xxhash_rust::xxh3::{xxh3_64, xxh3_128};

/// The hash after the entry `index`.
pub(super) fn chain(
    hash: u128,
    index: u64,
    effects: u128,
    transaction: &SqlTransaction,
    outcome: &SqlOutcome,
) -> u128 {
    let mut buffer = Vec::with_capacity(96);
    buffer.extend_from_slice(&hash.to_le_bytes());
    buffer.extend_from_slice(&index.to_le_bytes());
    buffer.extend_from_slice(&effects.to_le_bytes());
    let done = match outcome {
        SqlOutcome::Committed(done) => {
            buffer.push(b'c');
            done
        }
        SqlOutcome::RolledBack {
            failed,
            error,
            before,
        } => {
            // The message is not hashed, because its wording may change between versions.
            buffer.push(b'r');
            buffer.extend_from_slice(&failed.to_le_bytes());
            buffer.extend_from_slice(error.code.as_str().as_bytes());
            before
        }
    };
    for (op, done) in transaction.ops.iter().zip(done) {
        buffer.extend_from_slice(&xxh3_64(op.sql.as_bytes()).to_le_bytes());
        op_done(&mut buffer, done);
    }
    xxh3_128(&buffer)
}

fn op_done(buffer: &mut Vec<u8>, done: &OpDone) {
    buffer.push(match done.kind {
        OpKind::Exec => b'e',
        OpKind::Query => b'q',
        OpKind::Own => b'o',
    });
    buffer.extend_from_slice(&done.rows_affected.to_le_bytes());
    buffer.extend_from_slice(&done.last_insert_id.to_le_bytes());
    match &done.rows {
        None => buffer.push(b'-'),
        Some(rows) => {
            buffer.push(b'+');
            buffer.extend_from_slice(&rows.count.to_le_bytes());
            for column in &rows.columns {
                buffer.extend_from_slice(&xxh3_64(column.as_bytes()).to_le_bytes());
            }
            buffer.extend_from_slice(&xxh3_128(&rows.json).to_le_bytes());
        }
    }
}

#[cfg(test)]
mod tests {
    use orama_proto::sql::{DatabaseId, Rows, SqlCode, SqlError, SqlLimits, SqlOp};
    use orama_proto::{Namespace, RequestId, Timestamp};

    use super::*;

    fn transaction(sql: &str) -> SqlTransaction {
        SqlTransaction {
            database: DatabaseId {
                namespace: Namespace::parse("ns").unwrap(),
                created_at: Timestamp(1),
            },
            request_id: RequestId::random(),
            limits: SqlLimits { pages: 1, steps: 1 },
            ops: vec![SqlOp {
                kind: OpKind::Exec,
                sql: sql.to_owned(),
                args: vec![],
            }],
        }
    }

    fn done(json: &str, rows_affected: u64, last_insert_id: i64) -> OpDone {
        OpDone {
            kind: OpKind::Exec,
            rows_affected,
            last_insert_id,
            rows: Some(Rows {
                json: json.as_bytes().to_vec(),
                count: 1,
                ..Rows::default()
            }),
        }
    }

    #[test]
    fn hash_covers_every_effect_but_not_messages() {
        let rolled_back = |failed, code, message: &str| SqlOutcome::RolledBack {
            failed,
            error: SqlError::new(code, message),
            before: vec![],
        };
        let a = transaction("a");
        let ok = SqlOutcome::Committed(vec![done("[1]", 1, 2)]);
        let mut seen = std::collections::HashSet::new();
        for hash in [
            chain(0, 1, 0, &a, &ok),
            chain(1, 1, 0, &a, &ok),
            chain(0, 2, 0, &a, &ok),
            chain(0, 1, 3, &a, &ok),
            chain(0, 1, 0, &transaction("b"), &ok),
            chain(0, 1, 0, &a, &SqlOutcome::Committed(vec![done("[2]", 1, 2)])),
            chain(0, 1, 0, &a, &SqlOutcome::Committed(vec![done("[1]", 2, 2)])),
            chain(0, 1, 0, &a, &SqlOutcome::Committed(vec![done("[1]", 1, 3)])),
            chain(0, 1, 0, &a, &rolled_back(0, SqlCode::Internal, "x")),
            chain(0, 1, 0, &a, &rolled_back(1, SqlCode::Internal, "x")),
            chain(0, 1, 0, &a, &rolled_back(0, SqlCode::InvalidArgument, "x")),
        ] {
            assert!(seen.insert(hash));
        }
        // Error messages and request ids are not hashed.
        assert_eq!(
            chain(0, 1, 0, &a, &rolled_back(0, SqlCode::Internal, "x")),
            chain(
                0,
                1,
                0,
                &transaction("a"),
                &rolled_back(0, SqlCode::Internal, "y")
            )
        );
    }
}
