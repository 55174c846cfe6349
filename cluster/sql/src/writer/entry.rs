//! Runs the statements of one entry atomically, inside a batch's transaction.

use orama_proto::limits::SQL_TRANSACTION_RESULT_MAX_BYTES;
use orama_proto::sql::{
    CommitCheck, OpDone, OpKind, SchemaChecks, SqlError, SqlOp, SqlOutcome, SqlRules, Stamp,
};

use super::counters::CounterGuard;
use super::drop_guard::DropGuard;
use super::statement::{no_change, run_op, statement_of};
use super::trigger_guard::TriggerGuard;
use super::{Item, interactive};
use crate::EngineFault;
use crate::connection::{Connection, Failure};
use crate::dump::KeyPragma;
use crate::raw;

/// The result of an entry inside the transaction.
pub(super) enum EntryResult {
    /// The entry was applied or rolled back as a whole, and the transaction continues.
    Completed {
        outcome: SqlOutcome,
        effects: u128,
        /// Whether the entry ran out of scratch memory. It may succeed if retried alone, because earlier entries of the
        /// batch can spill pages into the same journal.
        scratch_exhausted: bool,
    },
    /// The whole transaction was rolled back, with all entries before this one.
    Aborted(SqlOutcome),
}

/// Runs an entry. The transaction is open.
pub(super) fn run(conn: &Connection, item: &Item<'_>) -> Result<EntryResult, EngineFault> {
    let rules = item.stamp.rules;
    let interactive = CommitCheck::of(&item.transaction.ops, rules);
    // Record timings only on the replica where the caller waits. A private connection has recorded its own.
    conn.record_timings(item.needs_reply && interactive.is_none());
    // Skip platform-only transactions: their rules are usually older, so each would toggle the vector functions and
    // reload the schema.
    if has_tenant_ops(&item.transaction.ops) {
        conn.offer_vectors(rules >= SqlRules::Search)?;
    }
    let stamp = match &interactive {
        Some((check, _)) => Stamp {
            clock: check.clock,
            seed: check.seed,
            rules,
        },
        None => item.stamp,
    };
    let result = conn
        .begin_entry(&stamp, &item.transaction.limits)
        .and_then(|()| record(conn, item.index))
        .and_then(|()| match interactive {
            Some((check, ops)) => interactive_ops(conn, ops, &check, rules),
            None => ops(conn, &item.transaction.ops, rules),
        })
        .and_then(|result| conn.settle_foreign_keys().map(|()| result));
    conn.end_entry();
    result
}

fn has_tenant_ops(ops: &[SqlOp]) -> bool {
    ops.iter().any(|op| op.kind != OpKind::Own)
}

/// The rules that decide which platform tables an entry creates. They are as old as possible, because the database may
/// be nearly full. The leader normally lowers them, but since [`SqlRules::Search`] not for an entry that also has
/// tenant statements.
pub(super) fn rules_of_own_tables(ops: &[SqlOp], rules: SqlRules) -> SqlRules {
    if rules < SqlRules::Search || !has_tenant_ops(ops) {
        return rules;
    }
    let platform_ops = ops.iter().filter(|op| op.kind == OpKind::Own);
    let needed = platform_ops.map(|op| crate::rules_for(&op.sql));
    needed.max().unwrap_or(rules)
}

/// Records the entry as applied, regardless of its outcome. It runs first, so that loading the schema costs no steps
/// and `changes()` starts from a fixed value.
pub(crate) fn record(conn: &Connection, index: u64) -> Result<(), EngineFault> {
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
    conn.internal(sql, params).map_err(Failure::into_fault)?;
    Ok(())
}

/// The PRAGMA about foreign keys that an op consists of, if it is one.
pub(super) fn key_pragma(op: &SqlOp, rules: SqlRules) -> Option<KeyPragma> {
    if op.kind == OpKind::Exec && op.args.is_empty() {
        KeyPragma::parse(statement_of(op, rules).2)
    } else {
        None
    }
}

/// The position of `PRAGMA foreign_keys=OFF` under the rules before [`SqlRules::Sessions`]. It may be preceded only by
/// other foreign key PRAGMAs, and must not be the last op.
fn keys_off_position(ops: &[SqlOp], rules: SqlRules) -> Option<usize> {
    let turns_keys_off = |op| key_pragma(op, rules) == Some(KeyPragma::Enforce(false));
    let at = ops
        .iter()
        .take_while(|op| !turns_keys_off(op) && key_pragma(op, rules).is_some())
        .count();
    (at + 1 < ops.len() && turns_keys_off(&ops[at])).then_some(at)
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
            // Reject it if no statement follows. The caller would assume that foreign keys stay off, and a later table
            // rebuild would cascade deletes to child rows.
            if !has_tenant_ops(&ops[at + 1..]) {
                return Err(Failure::Statement(SqlError::invalid(
                    "PRAGMA foreign_keys = OFF ends with its transaction: send it in one batch with the statements that need it",
                )));
            }
            conn.enforce_foreign_keys(false)?;
            *is_off = true;
        }
        // Under older rules, `ops` has already turned foreign keys off.
        Some(KeyPragma::Enforce(false)) if keys_off_position(ops, rules) == Some(at) => {
            *is_off = true;
        }
        // Foreign keys are on by default, so this only undoes an earlier OFF.
        Some(KeyPragma::Enforce(true)) => {
            if std::mem::take(is_off) {
                conn.enforce_foreign_keys(true)?;
            }
        }
        // Ignore it and keep checks deferred, because SQLite would discard pending violations.
        Some(KeyPragma::Defer(false)) => {}
        _ => return Ok(None),
    }
    Ok(Some(no_change(conn, op)))
}

fn ops(conn: &Connection, ops: &[SqlOp], rules: SqlRules) -> Result<EntryResult, EngineFault> {
    let (checks, ops) = SchemaChecks::of(ops, rules);
    let mut drop_guard = checks
        .migration
        .filter(|checks| !checks.allows_data_loss)
        .map(|checks| DropGuard::new(checks.rejects_cascades));
    if rules < SqlRules::Sessions && keys_off_position(ops, rules).is_some() {
        conn.enforce_foreign_keys(false)?;
    }
    internal(conn, "SAVEPOINT entry", &[])?;
    let mut results = Vec::with_capacity(ops.len());
    let mut bytes_left = SQL_TRANSACTION_RESULT_MAX_BYTES;
    let mut error = None;
    let mut is_off = false;
    if ops.iter().any(|op| op.kind == OpKind::Own) {
        match conn.create_platform_tables(rules_of_own_tables(ops, rules)) {
            Ok(()) => {}
            Err(Failure::Statement(e)) => error = Some(e),
            Err(Failure::Fault(fault)) => return Err(fault),
        }
    }
    let mut final_checks = match FinalChecks::begin(conn, checks) {
        Ok(final_checks) => final_checks,
        Err(Failure::Statement(e)) => {
            error = Some(e);
            FinalChecks::default()
        }
        Err(Failure::Fault(fault)) => return Err(fault),
    };
    for (at, op) in ops.iter().enumerate() {
        if error.is_some() {
            break;
        }
        let op_result = match handle_key_pragma(conn, (ops, at), &mut is_off, rules).transpose() {
            Some(result) => result,
            None => {
                let mut run = || run_op(conn, op, rules, is_off, &mut bytes_left);
                let prepared = final_checks.before(conn, op, rules);
                prepared.and_then(|()| match &mut drop_guard {
                    Some(guard) => guard.watch(conn, at, statement_of(op, rules).2, run),
                    None => run(),
                })
            }
        };
        let verified = |done| verify_before_platform(conn, &ops[at..], rules).map(|()| done);
        match op_result.and_then(verified) {
            Ok(result) => results.push(result),
            Err(Failure::Statement(e)) => error = Some(e),
            Err(Failure::Fault(fault)) => return Err(fault),
        }
    }
    if error.is_none()
        && let Some((at, violation)) = drop_guard.and_then(|guard| guard.violation())
    {
        results.truncate(at);
        error = Some(violation);
    }
    let mut failed = results.len() as u32;
    if error.is_none() {
        let checked = final_checks.run(conn, rules);
        // Check now, because a failing COMMIT would fail every entry of the batch.
        match checked.and_then(|()| conn.verify_entry()) {
            Ok(()) => {}
            Err(Failure::Statement(e)) => {
                failed = failed.saturating_sub(1);
                results.truncate(failed as usize);
                error = Some(e);
            }
            Err(Failure::Fault(fault)) => return Err(fault),
        }
    }
    conclude(conn, results, error.map(|error| (failed, error)))
}

/// Runs an interactive transaction again.
fn interactive_ops(
    conn: &Connection,
    ops: &[SqlOp],
    check: &CommitCheck,
    rules: SqlRules,
) -> Result<EntryResult, EngineFault> {
    internal(conn, "SAVEPOINT entry", &[])?;
    let mut results = Vec::with_capacity(ops.len());
    let failure = match interactive::replay(conn, ops, check, rules, &mut results) {
        Ok(()) => None,
        Err(Failure::Statement(error)) => Some((results.len() as u32, error)),
        Err(Failure::Fault(fault)) => return Err(fault),
    };
    conclude(conn, results, failure)
}

/// Ends the entry's savepoint. `failure` has the position of the failed op.
fn conclude(
    conn: &Connection,
    results: Vec<OpDone>,
    failure: Option<(u32, SqlError)>,
) -> Result<EntryResult, EngineFault> {
    let was_aborted = conn.is_autocommit();
    let Some((failed, error)) = failure else {
        if was_aborted {
            return Err(EngineFault::Io(
                "the transaction ended without an error".to_owned(),
            ));
        }
        internal(conn, "RELEASE entry", &[])?;
        return Ok(EntryResult::Completed {
            outcome: SqlOutcome::Committed(results),
            effects: conn.take_effects(),
            scratch_exhausted: false,
        });
    };
    let scratch_exhausted = conn.scratch_exhausted();
    let outcome = SqlOutcome::RolledBack {
        failed,
        error,
        before: results,
    };
    if was_aborted || conn.used_search() {
        // Roll back the whole transaction, because only that makes every full-text table drop its buffered terms.
        if !was_aborted {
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

/// The checks that follow the last statement of a migration or an import.
#[derive(Default)]
struct FinalChecks {
    is_migration: bool,
    triggers: Option<TriggerGuard>,
    counters: Option<CounterGuard>,
}

impl FinalChecks {
    fn begin(conn: &Connection, checks: SchemaChecks) -> Result<Self, Failure> {
        let keeps_triggers = checks.migration.is_some_and(|it| !it.allows_trigger_loss);
        let triggers = keeps_triggers.then(|| TriggerGuard::begin(conn));
        let counters = checks.counters.map(|mode| CounterGuard::begin(conn, mode));
        Ok(Self {
            is_migration: checks.migration.is_some(),
            triggers: triggers.transpose()?,
            counters: counters.transpose()?,
        })
    }

    fn before(&mut self, conn: &Connection, op: &SqlOp, rules: SqlRules) -> Result<(), Failure> {
        if let Some(triggers) = &mut self.triggers {
            triggers.before(conn, statement_of(op, rules).2)?;
        }
        if let Some(counters) = &mut self.counters {
            counters.before(conn, statement_of(op, rules).2)?;
        }
        Ok(())
    }

    fn run(self, conn: &Connection, rules: SqlRules) -> Result<(), Failure> {
        if let Some(triggers) = self.triggers {
            triggers.end(conn)?;
        }
        if self.is_migration {
            recount_violations(conn, rules)?;
        }
        self.counters.map_or(Ok(()), |counters| counters.end(conn))
    }
}

/// Clears SQLite's count of deferred violations if the rows have none. Dropping a parent raises that count, and renaming
/// its copy into place does not lower it. That is how migrations for D1 rebuild a table.
fn recount_violations(conn: &Connection, rules: SqlRules) -> Result<(), Failure> {
    if !raw::foreign_keys_violated(conn.sql()) {
        return Ok(());
    }
    let check = SqlOp {
        kind: OpKind::Exec,
        sql: "SELECT 1 FROM pragma_foreign_key_check LIMIT 1".to_owned(),
        args: Vec::new(),
    };
    let mut bytes_left = SQL_TRANSACTION_RESULT_MAX_BYTES;
    let found = run_op(conn, &check, rules, false, &mut bytes_left)?;
    if found.rows.is_some_and(|rows| rows.count == 0) {
        conn.settle_foreign_keys()?;
    }
    Ok(())
}

/// Checks the schema if the first of `ops` is the tenant's, and the next is the platform's. That one is not authorized,
/// so a new foreign key to its table would fire the tenant's triggers with the platform's rights.
fn verify_before_platform(
    conn: &Connection,
    ops: &[SqlOp],
    rules: SqlRules,
) -> Result<(), Failure> {
    match ops {
        [op, next, ..]
            if op.kind != OpKind::Own
                && next.kind == OpKind::Own
                && rules >= SqlRules::DurableObjects =>
        {
            conn.verify_names()
        }
        _ => Ok(()),
    }
}
