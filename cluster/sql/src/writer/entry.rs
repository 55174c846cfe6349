//! Runs the statements of one entry atomically, inside a batch's transaction.

use std::time::Instant;

use orama_proto::limits::{SQL_ROWS_MAX, SQL_TRANSACTION_RESULT_MAX_BYTES};
use orama_proto::sql::{
    OpDone, OpKind, RowFormat, Rows, SessionState, SqlCode, SqlError, SqlOp, SqlOutcome, SqlRules,
};
use rusqlite::Statement;

use super::{Item, fault};
use crate::EngineFault;
use crate::connection::{Connection, Failure};
use crate::dump::{KeyPragma, inserts_document};
use crate::raw::{self, TokenLists};
use crate::rows::{self, Caps};

/// The result of an entry inside the transaction.
pub(super) enum EntryResult {
    /// The entry was applied or rolled back as a whole, and the transaction continues.
    Completed {
        outcome: SqlOutcome,
        effects: u128,
        /// Whether it failed for want of scratch memory. Pages that entries before it changed are written to the
        /// same journal when they must leave the cache, so alone it may succeed.
        scratch_exhausted: bool,
    },
    /// The whole transaction was rolled back, with all entries before this one.
    Aborted(SqlOutcome),
}

/// Runs an entry. The transaction is open.
pub(super) fn run(conn: &Connection, item: &Item<'_>) -> Result<EntryResult, EngineFault> {
    // Record timings only on the replica where the caller waits.
    conn.record_timings(item.needs_reply);
    // The platform's transactions have older rules in any cluster, and must not cause a reload each time.
    if has_tenant_ops(&item.transaction.ops) {
        conn.offer_vectors(item.stamp.rules >= SqlRules::Search)?;
    }
    let ran = conn
        .begin_entry(&item.stamp, &item.transaction.limits)
        .and_then(|()| record(conn, item.index))
        .and_then(|()| ops(conn, &item.transaction.ops, item.stamp.rules))
        .and_then(|ran| conn.settle_foreign_keys().map(|()| ran));
    conn.end_entry();
    ran
}

fn has_tenant_ops(ops: &[SqlOp]) -> bool {
    ops.iter().any(|op| op.kind != OpKind::Own)
}

/// The rules whose platform tables an entry creates, which should be few because the database may be nearly full. The
/// leader lowers an entry's rules for that, but since [`SqlRules::Search`] not those of a tenant's statements.
fn rules_of_own_tables(ops: &[SqlOp], rules: SqlRules) -> SqlRules {
    if rules < SqlRules::Search || !has_tenant_ops(ops) {
        return rules;
    }
    let own = ops.iter().filter(|op| op.kind == OpKind::Own);
    let needed = own.map(|op| crate::rules_for(&op.sql).1);
    needed.max().unwrap_or(rules)
}

/// Records the entry as applied, regardless of its outcome. It runs first, so that loading the schema costs no steps
/// and `changes()` starts from a fixed value.
pub(super) fn record(conn: &Connection, index: u64) -> Result<(), EngineFault> {
    internal(
        conn,
        "UPDATE _orama_state SET applied = ?1 WHERE id = 1",
        &[&index.cast_signed()],
    )
}

/// Runs an internal statement that returns no rows.
pub(super) fn internal(
    conn: &Connection,
    sql: &'static str,
    params: &[&dyn rusqlite::ToSql],
) -> Result<(), EngineFault> {
    conn.internal(sql, params).map(drop).map_err(fault)
}

/// An op's row format, session and statement. Under older rules a prefix stays, and the statement is rejected.
fn statement_of(op: &SqlOp, rules: SqlRules) -> (RowFormat, Option<SessionState>, &str) {
    let (format, sql) = match rules >= SqlRules::ArrayRows {
        true => RowFormat::of(&op.sql),
        false => (RowFormat::Objects, &op.sql[..]),
    };
    let (session, sql) = match rules >= SqlRules::Sessions {
        true => SessionState::of(sql),
        false => (None, sql),
    };
    (format, session, sql)
}

/// The PRAGMA about foreign keys that an op consists of, if it is one.
fn key_pragma(op: &SqlOp, rules: SqlRules) -> Option<KeyPragma> {
    match op.kind == OpKind::Exec && op.args.is_empty() {
        true => KeyPragma::parse(statement_of(op, rules).2),
        false => None,
    }
}

/// The position of `PRAGMA foreign_keys=OFF` under the rules before [`SqlRules::Sessions`]. They accept it only if just
/// other foreign key PRAGMAs precede it, and another op follows.
fn keys_off_position(ops: &[SqlOp], rules: SqlRules) -> Option<usize> {
    let off = |op| key_pragma(op, rules) == Some(KeyPragma::Enforce(false));
    let at = ops
        .iter()
        .take_while(|op| !off(op) && key_pragma(op, rules).is_some());
    let at = at.count();
    (at + 1 < ops.len() && off(&ops[at])).then_some(at)
}

/// Handles a foreign key PRAGMA without running it. Returns `None` for any other op. `is_off` tracks whether foreign
/// keys are off.
fn handle_key_pragma(
    conn: &Connection,
    (ops, at): (&[SqlOp], usize),
    is_off: &mut bool,
    rules: SqlRules,
) -> Result<Option<OpDone>, Failure> {
    let op = &ops[at];
    match key_pragma(op, rules) {
        Some(KeyPragma::Enforce(false)) if rules >= SqlRules::Sessions => {
            // Code that sends it alone expects it to last, and would cascade a table's rebuild into child rows.
            if !has_tenant_ops(&ops[at + 1..]) {
                return Err(Failure::Statement(SqlError::invalid(
                    "PRAGMA foreign_keys = OFF ends with its transaction: send it in one batch with the statements that need it",
                )));
            }
            conn.enforce_foreign_keys(false)?;
            *is_off = true;
        }
        // It took effect before the first op.
        Some(KeyPragma::Enforce(false)) if keys_off_position(ops, rules) == Some(at) => {
            *is_off = true
        }
        // Foreign keys are on by default, so this only undoes an earlier OFF.
        Some(KeyPragma::Enforce(true)) => {
            if std::mem::take(is_off) {
                conn.enforce_foreign_keys(true)?;
            }
        }
        // Checks stay deferred until the transaction ends, because SQLite would discard pending violations.
        Some(KeyPragma::Defer(false)) => {}
        _ => return Ok(None),
    }
    Ok(Some(OpDone {
        kind: op.kind,
        rows_affected: 0,
        last_insert_id: conn.sql().last_insert_rowid(),
        rows: None,
    }))
}

fn ops(conn: &Connection, ops: &[SqlOp], rules: SqlRules) -> Result<EntryResult, EngineFault> {
    if rules < SqlRules::Sessions && keys_off_position(ops, rules).is_some() {
        conn.enforce_foreign_keys(false)?;
    }
    internal(conn, "SAVEPOINT entry", &[])?;
    let mut done = Vec::with_capacity(ops.len());
    let mut bytes_left = SQL_TRANSACTION_RESULT_MAX_BYTES;
    let (mut error, mut is_off) = (None, false);
    if ops.iter().any(|op| op.kind == OpKind::Own) {
        match conn.create_platform_tables(rules_of_own_tables(ops, rules)) {
            Ok(()) => {}
            Err(Failure::Statement(e)) => error = Some(e),
            Err(Failure::Fault(fault)) => return Err(fault),
        }
    }
    for (at, op) in ops.iter().enumerate() {
        if error.is_some() {
            break;
        }
        let ran = match handle_key_pragma(conn, (ops, at), &mut is_off, rules).transpose() {
            Some(result) => result,
            None => run_op(conn, op, rules, is_off, &mut bytes_left),
        };
        match ran {
            Ok(result) => done.push(result),
            Err(Failure::Statement(e)) => {
                error = Some(e);
                break;
            }
            Err(Failure::Fault(fault)) => return Err(fault),
        }
    }
    let mut failed = done.len() as u32;
    if error.is_none() {
        // Check now, because a failing COMMIT would fail every entry of the batch.
        match conn.verify_entry() {
            Ok(()) => {}
            Err(Failure::Statement(e)) => {
                failed = failed.saturating_sub(1);
                done.truncate(failed as usize);
                error = Some(e);
            }
            Err(Failure::Fault(fault)) => return Err(fault),
        }
    }
    let gone = conn.is_autocommit();
    let Some(error) = error else {
        if gone {
            return Err(EngineFault::Io(
                "the transaction ended without an error".to_owned(),
            ));
        }
        internal(conn, "RELEASE entry", &[])?;
        return Ok(EntryResult::Completed {
            outcome: SqlOutcome::Committed(done),
            effects: conn.take_effects(),
            scratch_exhausted: false,
        });
    };
    let scratch_exhausted = conn.scratch_exhausted();
    let outcome = SqlOutcome::RolledBack {
        failed,
        error,
        before: done,
    };
    if gone || conn.used_search() {
        // Only the end of the transaction makes every full-text table drop its buffered terms.
        if !gone {
            internal(conn, "ROLLBACK", &[])?;
        }
        conn.take_effects();
        return Ok(EntryResult::Aborted(outcome));
    }
    internal(conn, "ROLLBACK TO entry", &[])?;
    internal(conn, "RELEASE entry", &[])?;
    conn.take_effects();
    Ok(EntryResult::Completed {
        outcome,
        effects: 0,
        scratch_exhausted,
    })
}

/// Runs one statement. `bytes_left` is the remaining size limit of the transaction's rows.
fn run_op(
    conn: &Connection,
    op: &SqlOp,
    rules: SqlRules,
    has_keys_off: bool,
    bytes_left: &mut usize,
) -> Result<OpDone, Failure> {
    let (format, session, sql) = statement_of(op, rules);
    // An import turns foreign keys off. If a function does, its statements carry a session.
    let lists = if rules < SqlRules::Sessions {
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
        // Its output depends on this process's memory.
        return Err(Failure::Statement(Connection::no_explain()));
    }
    if op.kind == OpKind::Query && !statement.readonly() {
        return Err(Failure::Statement(SqlError::invalid(
            "a query changes data: use kind exec",
        )));
    }
    if statement.column_names().any(is_generated_name) {
        return Err(Failure::Statement(SqlError::invalid(
            "SQLite makes up a name for one of several equal columns: give each a name of its own (AS)",
        )));
    }
    rows::bind(conn, &mut statement, &op.args)?;
    raw::begin_statement(conn.sql(), session.unwrap_or_default(), lists);
    let changes = conn.sql().total_changes();
    let begun = Instant::now();
    let note = |statement: &Statement<'_>| {
        if platform.is_none() {
            conn.note(sql, statement, begun);
        }
    };
    let rows = if statement.column_count() == 0 && op.kind != OpKind::Query {
        let ran = conn.run_tenant(|| statement.raw_execute());
        note(&statement);
        ran.map_err(|e| conn.failure(e))?;
        None
    } else {
        let caps = Caps {
            rows: SQL_ROWS_MAX,
            bytes: *bytes_left,
        };
        let rows = conn.run_tenant(|| rows::collect(&mut statement, format, caps));
        note(&statement);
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
    // SQLite keeps the count of the last INSERT, UPDATE or DELETE through other statements.
    let changed = conn.sql().total_changes() != changes;
    Ok(OpDone {
        kind: op.kind,
        rows_affected: if changed { conn.sql().changes() } else { 0 },
        last_insert_id: conn.sql().last_insert_rowid(),
        rows,
    })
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
