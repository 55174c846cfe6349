//! The statements of an interactive transaction. They run twice by these rules: on a private connection of the leader,
//! and when the entry is applied. The entry commits only if both runs have the same results.

use orama_proto::limits::SQL_TRANSACTION_RESULT_MAX_BYTES;
use orama_proto::sql::{
    CommitCheck, OpDone, OpKind, SavepointOp, SqlCode, SqlError, SqlOp, SqlRules,
};
use ring::digest::{Context, SHA256};

use super::drop_guard::DropGuard;
use super::entry::{key_pragma, rules_of_own_tables};
use super::statement::{Prepared, QUERY_WRITES, no_change, run_op, statement_of};
use super::trigger_guard::TriggerGuard;
use crate::authorizer::FirstWord;
use crate::connection::{Connection, Failure};
use crate::dump::KeyPragma;
use crate::error_kind::CONFLICT;
use crate::meter;

const USE_MIGRATION: &str = "change the table with `orama db migrate`";

/// The result of a statement after which the transaction continues.
pub type StatementResult = Result<OpDone, SqlError>;

/// One run of a transaction's statements.
pub(crate) struct Run {
    rules: SqlRules,
    digest: Context,
    bytes_left: usize,
    /// It exists from the first statement that can lead to the loss of a trigger.
    triggers: Option<TriggerGuard>,
    has_written: bool,
}

impl Run {
    pub(crate) fn new(rules: SqlRules) -> Self {
        Self {
            rules,
            digest: Context::new(&SHA256),
            bytes_left: SQL_TRANSACTION_RESULT_MAX_BYTES,
            triggers: None,
            has_written: false,
        }
    }

    /// Whether a statement that can write has run.
    pub(crate) fn has_written(&self) -> bool {
        self.has_written
    }

    /// The digest of all results so far.
    pub(crate) fn digest(&self) -> [u8; 32] {
        let mut digest = [0; 32];
        digest.copy_from_slice(self.digest.clone().finish().as_ref());
        digest
    }

    /// Runs the next op. After the outer error, the transaction must be rolled back.
    pub(crate) fn op(&mut self, conn: &Connection, op: &SqlOp) -> Result<StatementResult, Failure> {
        let result = self.run_op(conn, op);
        // What is left comes from compiling and from our own queries, and may depend on the connection's cache.
        meter::reset();
        result
    }

    fn run_op(&mut self, conn: &Connection, op: &SqlOp) -> Result<StatementResult, Failure> {
        if let Some(savepoint) = SavepointOp::of(op) {
            run_savepoint(conn, savepoint)?;
            return Ok(Ok(no_change(conn, op)));
        }
        let sql = statement_of(op, self.rules).2;
        let result = match key_pragma(op, self.rules) {
            // SQLite ignores it here, so the statements that rely on it would cascade.
            Some(KeyPragma::Enforce(false)) => {
                return Err(SqlError::invalid(format!(
                    "PRAGMA foreign_keys = OFF is not allowed in an open transaction: {USE_MIGRATION}, or send a list of statements"
                ))
                .into());
            }
            // Keys are on. Checks stay deferred, because SQLite would discard pending violations.
            Some(KeyPragma::Enforce(true) | KeyPragma::Defer(false)) => Ok(no_change(conn, op)),
            _ if may_list_columns(sql) => {
                conn.charge_schema()?;
                conn.describing_tables(|| self.statement(conn, op, sql))?
            }
            _ => self.statement(conn, op, sql)?,
        };
        self.add_to_digest(&result);
        Ok(result)
    }

    fn statement(
        &mut self,
        conn: &Connection,
        op: &SqlOp,
        sql: &str,
    ) -> Result<StatementResult, Failure> {
        let word = FirstWord::first(sql);
        if matches!(word, Some(FirstWord::Alter | FirstWord::Drop)) {
            conn.charge_schema()?;
            let triggers = match &mut self.triggers {
                Some(triggers) => triggers,
                none => none.insert(TriggerGuard::begin(conn)?),
            };
            triggers.before(conn, sql)?;
        }
        let prepared = match Prepared::new(conn, op, self.rules, false) {
            Ok(prepared) => prepared,
            Err(Failure::Statement(mut error)) if error.code == SqlCode::InvalidArgument => {
                if error.message == QUERY_WRITES {
                    "a read-only transaction cannot write".clone_into(&mut error.message);
                }
                return Ok(Err(error));
            }
            Err(failure) => return Err(failure),
        };
        self.has_written |= prepared.may_write();
        let mut drop_guard = DropGuard::default();
        match drop_guard.watch(conn, 0, sql, || prepared.run(&mut self.bytes_left)) {
            Ok(done) => match drop_guard.violation() {
                Some((_, error)) => Err(with_advice(error).into()),
                None => Ok(Ok(done)),
            },
            // `OR ROLLBACK` has ended the transaction, but `OR FAIL` has kept rows.
            Err(Failure::Statement(error))
                if error.code == SqlCode::ConstraintViolation && !conn.is_autocommit() =>
            {
                conn.verify_statement()?;
                conn.flush_search()?;
                conn.rolled_back_partly()?;
                Ok(Err(error))
            }
            Err(failure) => Err(failure),
        }
    }

    /// Programs branch on which constraint has failed, so those messages count, and a test pins their wording. Others are
    /// left out, because they may differ between releases.
    fn add_to_digest(&mut self, result: &StatementResult) {
        let mut add = |bytes: &[u8]| {
            self.digest.update(&(bytes.len() as u64).to_le_bytes());
            self.digest.update(bytes);
        };
        match result {
            Ok(done) => {
                add(&done.rows_affected.to_le_bytes());
                add(&done.last_insert_id.to_le_bytes());
                if let Some(rows) = &done.rows {
                    add(&(rows.columns.len() as u64).to_le_bytes());
                    rows.columns.iter().for_each(|name| add(name.as_bytes()));
                    add(&rows.json);
                }
            }
            Err(error) if error.code == SqlCode::ConstraintViolation => {
                add(error.code.as_str().as_bytes());
                add(error.message.as_bytes());
            }
            Err(error) => add(error.code.as_str().as_bytes()),
        }
        add(b"");
    }
}

fn may_list_columns(sql: &str) -> bool {
    memchr::memchr_iter(b'_', sql.as_bytes()).any(|at| {
        let has = |start: usize, text: &str| {
            let part = sql.as_bytes().get(start..start + text.len());
            part.is_some_and(|part| part.eq_ignore_ascii_case(text.as_bytes()))
        };
        at >= 5 && (has(at - 5, "table_info") || has(at - 5, "table_xinfo"))
    })
}

fn run_savepoint(conn: &Connection, savepoint: SavepointOp) -> Result<(), Failure> {
    match savepoint {
        SavepointOp::Create => conn.internal("SAVEPOINT tenant", &[]).map(drop),
        SavepointOp::Release => conn.internal("RELEASE tenant", &[]).map(drop),
        SavepointOp::RollBack => {
            conn.internal("ROLLBACK TO tenant", &[])?;
            conn.rolled_back_partly()
        }
    }
}

fn with_advice(error: SqlError) -> SqlError {
    let first_line = error.message.lines().next().unwrap_or_default();
    SqlError::new(error.code, format!("{first_line}; {USE_MIGRATION}"))
}

fn conflict() -> Failure {
    SqlError::new(SqlCode::Unavailable, CONFLICT).into()
}

/// Applies the ops before `check`: the tenant's, and then the platform's. Adds a result without rows for each that ran.
pub(super) fn replay(
    conn: &Connection,
    ops: &[SqlOp],
    check: &CommitCheck,
    rules: SqlRules,
    results: &mut Vec<OpDone>,
) -> Result<(), Failure> {
    let tenant_count = ops.iter().take_while(|op| op.kind != OpKind::Own).count();
    let (tenant_ops, platform_ops) = ops.split_at(tenant_count);
    let mut run = Run::new(rules);
    for op in tenant_ops {
        let done = match run.op(conn, op) {
            Ok(result) => result.unwrap_or_else(|_| no_change(conn, op)),
            // The first run did not end here, so it has seen other rows. The database may have filled up meanwhile.
            Err(Failure::Statement(error)) if error.code != SqlCode::StorageQuotaExceeded => {
                return Err(conflict());
            }
            Err(failure) => return Err(failure),
        };
        results.push(OpDone { rows: None, ..done });
    }
    if run.digest() != check.digest {
        return Err(conflict());
    }
    let checked = match run.triggers.map_or(Ok(()), |triggers| triggers.end(conn)) {
        Err(Failure::Statement(error)) => Err(with_advice(error).into()),
        // Before the platform's ops, which a new foreign key could otherwise reach.
        checked => checked.and_then(|()| conn.verify_entry()),
    };
    // Report it at the tenant's last op, so that nobody takes it for the failure of a platform's guard.
    checked.inspect_err(|_| drop(results.pop()))?;
    if !platform_ops.is_empty() {
        conn.create_platform_tables(rules_of_own_tables(ops, rules))?;
    }
    for op in platform_ops {
        results.push(run_op(conn, op, rules, false, &mut run.bytes_left)?);
    }
    Ok(())
}
