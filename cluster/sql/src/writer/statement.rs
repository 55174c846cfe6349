//! Compiles and runs one statement of an entry.

use std::time::Instant;

use orama_proto::limits::{SQL_ROWS_MAX, SQL_TRANSACTION_RESULT_MAX_BYTES};
use orama_proto::sql::{
    OpDone, OpKind, RowFormat, Rows, SessionState, SqlCode, SqlError, SqlOp, SqlRules,
};
use rusqlite::{CachedStatement, Statement};

use crate::connection::{Connection, Failure};
use crate::dump::inserts_document;
use crate::raw::{self, TokenLists};
use crate::rows::{self, Caps};

/// The error for a query that would write.
pub(super) const QUERY_WRITES: &str = "a query changes data: use kind exec";

/// Splits an op into row format, session and statement. A prefix that the rules do not support stays in the statement,
/// which then fails.
pub(super) fn statement_of(op: &SqlOp, rules: SqlRules) -> (RowFormat, Option<SessionState>, &str) {
    let (format, sql) = RowFormat::under(rules, &op.sql);
    let (session, sql) = if rules >= SqlRules::Sessions {
        SessionState::of(sql)
    } else {
        (None, sql)
    };
    (format, session, sql)
}

/// Runs one statement. `bytes_left` is the remaining size limit of the transaction's rows.
pub(super) fn run_op(
    conn: &Connection,
    op: &SqlOp,
    rules: SqlRules,
    has_keys_off: bool,
    bytes_left: &mut usize,
) -> Result<OpDone, Failure> {
    Prepared::new(conn, op, rules, has_keys_off)?.run(bytes_left)
}

/// The result of an op that was handled without running a statement.
pub(super) fn no_change(conn: &Connection, op: &SqlOp) -> OpDone {
    OpDone {
        kind: op.kind,
        rows_affected: 0,
        last_insert_id: conn.sql().last_insert_rowid(),
        rows: None,
    }
}

/// A compiled statement with its arguments, which has changed nothing yet.
pub(super) struct Prepared<'a> {
    conn: &'a Connection,
    statement: CachedStatement<'a>,
    kind: OpKind,
    format: RowFormat,
    sql: &'a str,
}

impl<'a> Prepared<'a> {
    pub(super) fn new(
        conn: &'a Connection,
        op: &'a SqlOp,
        rules: SqlRules,
        has_keys_off: bool,
    ) -> Result<Self, Failure> {
        let (format, session, sql) = statement_of(op, rules);
        // Only imports may insert token lists. They turn foreign keys off and, unlike functions, send no session.
        let token_lists = if rules < SqlRules::Sessions {
            TokenLists::Anywhere
        } else if has_keys_off && session.is_none() && inserts_document(sql) {
            TokenLists::OutsideTriggers
        } else {
            TokenLists::Nowhere
        };
        let platform = (op.kind == OpKind::Own).then(|| conn.as_platform());
        let mut statement = match platform {
            Some(_) => conn.prepare_platform(sql)?,
            None => conn.prepare(sql)?,
        };
        if statement.is_explain() != 0 {
            // EXPLAIN is not deterministic: its output depends on this process's memory.
            return Err(Failure::Statement(Connection::no_explain()));
        }
        if op.kind == OpKind::Query && !statement.readonly() {
            return Err(SqlError::invalid(QUERY_WRITES).into());
        }
        if statement.column_names().any(is_generated_name) {
            return Err(Failure::Statement(SqlError::invalid(
                "SQLite makes up a name for one of several equal columns: give each a name of its own (AS)",
            )));
        }
        rows::bind(conn, &mut statement, &op.args)?;
        raw::begin_statement(conn.sql(), session.unwrap_or_default(), token_lists);
        Ok(Self {
            conn,
            statement,
            kind: op.kind,
            format,
            sql,
        })
    }

    pub(super) fn may_write(&self) -> bool {
        !self.statement.readonly()
    }

    pub(super) fn run(self, bytes_left: &mut usize) -> Result<OpDone, Failure> {
        let Self {
            conn,
            mut statement,
            kind,
            format,
            sql,
        } = self;
        let platform = (kind == OpKind::Own).then(|| conn.as_platform());
        let changes_before = conn.sql().total_changes();
        let started_at = Instant::now();
        let add_timing = |statement: &Statement<'_>| {
            if platform.is_none() {
                conn.add_timing(sql, statement, started_at);
            }
        };
        let rows = if statement.column_count() == 0 && kind != OpKind::Query {
            let result = conn.run_tenant(|| statement.raw_execute());
            add_timing(&statement);
            result.map_err(|e| conn.failure(e))?;
            None
        } else {
            let caps = Caps {
                rows: SQL_ROWS_MAX,
                bytes: *bytes_left,
            };
            let rows = conn.run_tenant(|| rows::collect(&mut statement, format, caps));
            add_timing(&statement);
            let rows = rows.map_err(|e| conn.failure(e))?;
            if rows.truncated {
                return Err(Failure::Statement(result_too_large(&rows)));
            }
            *bytes_left = bytes_left.saturating_sub(rows::bytes_of(&rows));
            Some(rows)
        };
        drop(statement);
        conn.verify_statement()?;
        drop(platform);
        conn.observe_filled_table()?;
        conn.flush_search()?;
        // Compare totals, because `changes()` keeps its old value after anything but INSERT, UPDATE or DELETE.
        let changed = conn.sql().total_changes() != changes_before;
        Ok(OpDone {
            kind,
            rows_affected: if changed { conn.sql().changes() } else { 0 },
            last_insert_id: conn.sql().last_insert_rowid(),
            rows,
        })
    }
}

/// Whether SQLite may have generated a column name at random, as it does from the sixth duplicate in a subquery.
fn is_generated_name(name: &str) -> bool {
    let number = name.rsplit_once(':').map_or("", |(_, number)| number);
    number.len() > 1 && number.bytes().all(|b| b.is_ascii_digit())
}

/// A transaction fails instead of truncating rows, so that it has no effects that the caller cannot see.
fn result_too_large(rows: &Rows) -> SqlError {
    let message = if rows.count as usize >= SQL_ROWS_MAX {
        format!("the statement returns more than {SQL_ROWS_MAX} rows")
    } else {
        format!(
            "the transaction returns more than {SQL_TRANSACTION_RESULT_MAX_BYTES} bytes of rows"
        )
    };
    SqlError::new(SqlCode::PayloadTooLarge, message)
}
