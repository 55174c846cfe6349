//! Checks statements before they are sent, because the size of a log entry is limited, and a request that can
//! only fail should not cost a round of consensus.

use orama_cluster::{SqlQuery, builds_index, first_word};
use orama_proto::limits::{
    SQL_INDEX_STEPS_MAX, SQL_PARAMETERS_MAX, SQL_REQUEST_MAX_BYTES, SQL_STATEMENT_MAX_BYTES,
    SQL_STEPS_MAX, SQL_TRANSACTION_OPS_MAX,
};
use orama_proto::sql::{RowFormat, SchemaChecks, SessionState, SqlCode, SqlError, SqlOp, SqlValue};

/// A statement with its arguments.
type Statement<'a> = (&'a str, &'a [SqlValue]);

/// Checks the number of statements and their sizes.
pub(super) fn statements<'a>(
    statements: impl ExactSizeIterator<Item = Statement<'a>>,
) -> Result<(), SqlError> {
    let count = statements.len();
    if count == 0 {
        return Err(SqlError::invalid(format!(
            "no statements: 1 to {SQL_TRANSACTION_OPS_MAX} are expected"
        )));
    }
    if count > SQL_TRANSACTION_OPS_MAX {
        return Err(SqlError::new(
            SqlCode::TooManyStatements,
            format!("{count} statements, the limit is {SQL_TRANSACTION_OPS_MAX}"),
        ));
    }
    let mut bytes = 0usize;
    for (index, (sql, args)) in statements.enumerate() {
        // Errors omit the `ops[i]` prefix if there is only one statement.
        let path = |field: &str| match count {
            1 => field.to_owned(),
            _ => format!("ops[{index}].{field}"),
        };
        let invalid_sql = |problem: &str| Err(SqlError::invalid(path("sql") + problem));
        if sql.trim().is_empty() {
            return invalid_sql(" is empty");
        }
        // Reject the internal row format prefix, which only the platform may add.
        if sql.starts_with(RowFormat::ARRAYS_PREFIX) {
            return invalid_sql(": it holds a NUL character");
        }
        if sql.starts_with([SessionState::MARK, SchemaChecks::MARK]) {
            return invalid_sql(": it begins with a control character");
        }
        if sql.len() > SQL_STATEMENT_MAX_BYTES {
            return Err(sql_too_large(&path("sql"), sql.len()));
        }
        if args.len() > SQL_PARAMETERS_MAX {
            return Err(SqlError::invalid(format!(
                "{}: {} arguments, the limit is {SQL_PARAMETERS_MAX}",
                path("args"),
                args.len()
            )));
        }
        bytes += sql.len();
        for (number, value) in args.iter().enumerate() {
            if matches!(value, SqlValue::Real(real) if !real.is_finite()) {
                return Err(SqlError::invalid(format!(
                    "{}[{number}] is not a finite number",
                    path("args")
                )));
            }
            bytes += value.log_bytes();
        }
    }
    if bytes > SQL_REQUEST_MAX_BYTES {
        return Err(SqlError::new(
            SqlCode::PayloadTooLarge,
            format!(
                "statements and arguments have {bytes} bytes, the limit is {SQL_REQUEST_MAX_BYTES}"
            ),
        ));
    }
    Ok(())
}

/// Checks the size of a single query.
pub(crate) fn check_query(query: &SqlQuery) -> Result<(), SqlError> {
    statements(std::iter::once((&*query.sql, &*query.args)))
}

/// The step limit of a transaction. It is higher for building a single index, which cannot be split. PRAGMAs may
/// precede that statement, as they do in an import.
pub(super) fn steps(ops: &[SqlOp]) -> u64 {
    let mut non_pragmas = ops
        .iter()
        .filter(|op| !first_word(&op.sql).eq_ignore_ascii_case("pragma"));
    let only_builds_index =
        non_pragmas.next().is_some_and(|op| builds_index(&op.sql)) && non_pragmas.next().is_none();
    if only_builds_index {
        SQL_INDEX_STEPS_MAX
    } else {
        SQL_STEPS_MAX
    }
}

/// The error for a statement that is too long.
pub(crate) fn sql_too_large(path: &str, bytes: usize) -> SqlError {
    SqlError::new(
        SqlCode::PayloadTooLarge,
        format!("{path} has {bytes} bytes, the limit is {SQL_STATEMENT_MAX_BYTES}"),
    )
}
