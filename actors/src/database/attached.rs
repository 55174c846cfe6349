//! Prepares a tenant's statements for a transaction that the platform commits later, together with those of other calls.

use orama_cluster::{KeyPragma, SessionUse, first_word, rewrite_limit};
use orama_proto::sql::{SqlError, SqlOp};

use super::statements::{exec_op, split};
use super::{check, json};

/// Parses and checks `[{"sql","args"}]`. The statements have the tenant's rights, and do not depend on what precedes them
/// in the transaction.
pub(crate) fn attached_statements(json: &[u8]) -> Result<Vec<SqlOp>, SqlError> {
    let (statements, _) = split(json::parse_statements(json)?)?;
    check::statements(statements.iter().map(|it| (&*it.sql, &*it.args)))?;
    let mut ops: Vec<SqlOp> = statements.into_iter().map(exec_op).collect();
    check_independent(&ops)?;
    for op in &mut ops {
        rewrite_limit(&mut op.sql)?;
    }
    Ok(ops)
}

fn check_independent(ops: &[SqlOp]) -> Result<(), SqlError> {
    let mut has_inserted = false;
    let mut has_changed = false;
    for SqlOp { sql, .. } in ops {
        // A PRAGMA about foreign keys would also apply to the statements of later calls.
        if first_word(sql).eq_ignore_ascii_case("pragma") || KeyPragma::parse(sql).is_some() {
            return Err(SqlError::invalid("PRAGMA is not allowed"));
        }
        let usage = SessionUse::from_sql(sql);
        if usage.reads_total_changes {
            return Err(SqlError::invalid("total_changes() is not available"));
        }
        if (usage.reads_rowid && !has_inserted) || (usage.reads_changes && !has_changed) {
            return Err(SqlError::invalid(
                "last_insert_rowid() and changes() need an earlier write in the same call: pass an array of statements",
            ));
        }
        has_inserted |= usage.sets_rowid;
        has_changed |= usage.sets_changes;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use orama_proto::sql::{OpKind, SqlValue};
    use serde_json::json;

    use super::*;

    #[test]
    fn text_is_split_into_statements_with_the_rights_of_a_tenant() {
        let sql = "INSERT INTO a VALUES (1); INSERT INTO b VALUES (last_insert_rowid(), ?)";
        let request = json!([{"kind": "own", "sql": sql, "args": [7]}]);
        let ops = attached_statements(request.to_string().as_bytes()).unwrap();
        assert_eq!(ops.len(), 2);
        assert!(ops.iter().all(|op| op.kind == OpKind::Exec));
        assert_eq!(ops[1].args, [SqlValue::Integer(7)]);
    }

    #[test]
    fn statements_that_reach_beyond_their_call_are_rejected() {
        for sql in [
            "PRAGMA foreign_keys = OFF",
            "DELETE FROM a; /* */ pragma defer_foreign_keys = ON",
            "INSERT INTO a VALUES (last_insert_rowid())",
            "INSERT INTO a VALUES (changes())",
            "DELETE FROM a; INSERT INTO a VALUES (total_changes())",
            "\u{1}5,\u{1}PRAGMA foreign_keys = OFF",
            "\0PRAGMA foreign_keys = OFF",
            "",
        ] {
            let request = json!([{"sql": sql}]).to_string();
            assert!(attached_statements(request.as_bytes()).is_err(), "{sql}");
        }
        for request in ["", "[]", "{}", "[1]"] {
            assert!(attached_statements(request.as_bytes()).is_err());
        }
    }
}
