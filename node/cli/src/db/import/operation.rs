//! Turns one statement of a file into an operation, or says why it cannot be imported.

use orama_proto::limits::{SQL_PARAMETERS_MAX, SQL_REQUEST_MAX_BYTES, SQL_STATEMENT_MAX_BYTES};
use orama_proto::sql::{OpKind, SqlOp, is_optimize_pragma};
use orama_sql::{SqlSpan, is_search_table, pragma_rejection, sql_statements, with_arguments};

use super::batch::{BATCH_MAX_JSON_BYTES, StatementPosition, encoded};
use super::shell_dump::{starts_with_words, writes_schema};
use super::source::ReadError;

/// Statements that cannot be in a transaction, by their first word.
const UNSUPPORTED: [&str; 6] = [
    "attach",
    "detach",
    "vacuum",
    "savepoint",
    "release",
    "rollback",
];

const SCHEMA_WRITE: &str = "only a complete dump of the sqlite3 shell, up to its COMMIT, may write the schema table: \
    import the database file instead";

/// A statement as JSON with its size, if it fits into one transaction.
pub(super) fn encode_checked(
    position: StatementPosition,
    op: &SqlOp,
) -> Result<(String, usize), ReadError> {
    let (json, bytes) = encoded(op);
    let reason = if op.sql.len() > SQL_STATEMENT_MAX_BYTES {
        too_long(op.sql.len(), SQL_STATEMENT_MAX_BYTES)
    } else if bytes > SQL_REQUEST_MAX_BYTES {
        too_long(bytes, SQL_REQUEST_MAX_BYTES)
    } else if json.len() > BATCH_MAX_JSON_BYTES {
        let reason = too_long(json.len(), BATCH_MAX_JSON_BYTES);
        format!("control characters, and as JSON {reason}")
    } else if op.args.len() > SQL_PARAMETERS_MAX {
        let args = op.args.len();
        format!("{args} values, the limit is {SQL_PARAMETERS_MAX}")
    } else {
        return Ok((json, bytes));
    };
    let subject = match table_of(&op.sql) {
        Some(table) => format!("the row of table {table}"),
        None => "the statement".to_owned(),
    };
    let message = format!("{subject} has {reason}");
    Err(ReadError::Rejected(position, message))
}

fn too_long(bytes: usize, limit: usize) -> String {
    format!("{bytes} bytes, the limit is {limit}")
}

/// Converts a statement of an SQL file, or says why it cannot be imported.
pub(super) fn import_op(parsed: &SqlSpan<'_>) -> Result<SqlOp, String> {
    if parsed.sql.starts_with('.') {
        return Err("commands of the sqlite3 shell are not SQL".into());
    }
    let first = parsed.words(1).next().unwrap_or_default();
    if UNSUPPORTED
        .iter()
        .any(|word| word.eq_ignore_ascii_case(first))
    {
        return Err(format!(
            "{} cannot be imported: an import has its own transactions, in one database",
            first.to_ascii_uppercase()
        ));
    }
    if starts_with_words(parsed, &["create", "virtual", "table"], 3) && !is_search_table(parsed.sql)
    {
        return Err("virtual tables other than fts5 and fts5vocab are not supported".into());
    }
    if writes_schema(parsed) {
        return Err(SCHEMA_WRITE.into());
    }
    match pragma_rejection(parsed.sql) {
        Some(reason) if !is_optimize_pragma(parsed.sql) => Err(reason),
        _ => bounded_op(parsed.sql),
    }
}

/// Builds an operation. If the statement is too long, its long values become arguments.
pub(super) fn bounded_op(sql: &str) -> Result<SqlOp, String> {
    let (sql, args) = if sql.len() <= SQL_STATEMENT_MAX_BYTES {
        (sql.to_owned(), Vec::new())
    } else {
        with_arguments(sql, SQL_STATEMENT_MAX_BYTES, SQL_PARAMETERS_MAX).ok_or_else(|| {
            let reason = too_long(sql.len(), SQL_STATEMENT_MAX_BYTES);
            match table_of(sql) {
                Some(table) => format!(
                    "the INSERT into table {table} has {reason}, even without its long values; split it into several \
                     statements"
                ),
                None => format!("the statement has {reason}"),
            }
        })?
    };
    Ok(SqlOp {
        kind: OpKind::Exec,
        sql,
        args,
    })
}

/// The table of an INSERT, as it is written.
fn table_of(sql: &str) -> Option<&str> {
    /// Longest name of a table in messages.
    const NAME_MAX: usize = 200;
    let parsed = sql_statements(sql).next()?;
    let mut words = parsed.words(4);
    let first = words.next()?;
    if !first.eq_ignore_ascii_case("insert") && !first.eq_ignore_ascii_case("replace") {
        return None;
    }
    // INSERT [OR conflict-action] INTO
    let into = words.find(|word| word.eq_ignore_ascii_case("into"))?;
    let at = (into.as_ptr() as usize).checked_sub(parsed.sql.as_ptr() as usize)? + into.len();
    let rest = parsed.sql.get(at..)?.trim_start();
    let quote = rest.chars().next()?;
    let end = match quote {
        '"' | '`' | '\'' => rest.get(1..)?.find(quote)? + 2,
        '[' => rest.find(']')? + 1,
        _ => rest.find(|c: char| c.is_whitespace() || c == '(')?,
    };
    rest.get(..end.min(NAME_MAX))
}
