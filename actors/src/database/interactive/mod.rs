//! Runs statements as one SQLite connection would, including those that begin and end transactions and savepoints.
//!
//! A request names the transaction that it continues, so a statement never commits alone because its transaction has
//! ended. The data groups run the transaction itself.

mod savepoints;
mod transaction;

use std::fmt;
use std::time::Instant;

use orama_cluster::{SqlQuery, TransactionControl, first_word};
use orama_proto::sql::{MigrationChecks, OpDone, OpKind, SqlError, SqlOutcome};
use parking_lot::Mutex;

use super::failure::NOTHING_CHANGED;
use super::statements::{outcome_per_text, split};
use super::{InteractiveRequest, ReadOrWrite, Sql, SqlCaller};
use crate::runtime::transaction::OpenTransaction;
use transaction::{Options, Transaction, failed_at};

/// Holds an invocation's transaction between its calls.
#[derive(Default)]
pub struct TransactionSlot(Mutex<Option<Transaction>>);

impl fmt::Debug for TransactionSlot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("TransactionSlot")
    }
}

impl TransactionSlot {
    fn is_taken(&self) -> bool {
        self.0.lock().as_ref().is_some_and(Transaction::is_open)
    }
}

impl OpenTransaction for TransactionSlot {
    fn is_urgent(&self) -> bool {
        self.0.lock().as_ref().is_some_and(Transaction::is_urgent)
    }

    fn release_lock(&self) {
        if let Some(transaction) = &mut *self.0.lock() {
            transaction.release_lock();
        }
    }

    fn abandon(&self) -> bool {
        let transaction = self.0.lock().take();
        transaction.is_some_and(|it| it.is_open())
    }
}

/// How a request's statements ran.
pub enum Ran {
    /// They have nothing to do with a transaction, and ran atomically.
    Alone(ReadOrWrite),
    Interactive(InteractiveResponse),
}

/// The result of statements that concern a transaction.
pub struct InteractiveResponse {
    /// A result for each text, or the first failure. Here `Committed` says only that all have run.
    pub outcome: SqlOutcome,
    /// The transaction that the next request must name, until it has committed or rolled back.
    pub transaction: Option<u64>,
    /// Whether nothing has run, because the invocation has another transaction.
    pub is_busy: bool,
    /// The index of the entry that the statements committed, or 0.
    pub written: u64,
    /// Whether the transaction has lost the database's lock since its last call.
    pub lost_lock: bool,
}

/// One request on its way through its statements.
struct Call<'a> {
    sql: &'a Sql,
    caller: SqlCaller<'a>,
    slot: &'a TransactionSlot,
    options: Options,
    keeps_open: bool,
    deadline: Instant,
    open: Option<Transaction>,
    done: Vec<OpDone>,
    is_busy: bool,
    written: u64,
}

fn control_of(statement: &SqlQuery) -> Option<Result<TransactionControl, SqlError>> {
    let control = TransactionControl::parse(&statement.sql).transpose()?;
    Some(control.and_then(|control| match statement.args.len() {
        0 => Ok(control),
        _ => Err(SqlError::invalid(
            "BEGIN, COMMIT and savepoints take no arguments",
        )),
    }))
}

/// Rejects a `DROP TABLE` that cascades, as a transaction does. Libraries turn foreign keys off in a call of its own
/// before it, and ignore that this fails.
fn guarding_drops<'a>(mut caller: SqlCaller<'a>, statements: &[SqlQuery]) -> SqlCaller<'a> {
    let is_drop = |it: &SqlQuery| first_word(&it.sql).eq_ignore_ascii_case("drop");
    if statements.iter().any(is_drop) {
        caller.checks.migration = Some(MigrationChecks {
            allows_trigger_loss: true,
            ..MigrationChecks::default()
        });
    }
    caller
}

impl Sql {
    pub(super) async fn run_interactive(
        &self,
        caller: SqlCaller<'_>,
        slot: &TransactionSlot,
        request: InteractiveRequest,
        deadline: Instant,
    ) -> Ran {
        let only_asks = request.queries.is_empty() && request.failure.is_none();
        let split = match (split(request.queries), request.transaction) {
            (Err(error), None) => return Ran::Alone(ReadOrWrite::Read(Err(error))),
            (Ok((statements, ends)), None)
                if statements.iter().all(|it| control_of(it).is_none()) =>
            {
                let caller = guarding_drops(caller, &statements);
                let ran = self.run_split(caller, statements, &ends, request.read, deadline);
                return Ran::Alone(ran.await);
            }
            (split, _) => split,
        };
        let open = request.transaction.and_then(|id| {
            let known = slot.0.lock().take_if(|it| it.id == id);
            known.or_else(|| (!only_asks).then(|| Transaction::gone(self, id)))
        });
        let call = Call {
            sql: self,
            caller,
            slot,
            options: Options {
                is_read_only: request.is_read_only,
                is_strict: request.is_strict,
                began_with_savepoint: false,
            },
            keeps_open: request.keeps_open,
            deadline,
            open,
            done: Vec::new(),
            is_busy: false,
            written: 0,
        };
        let split = match request.failure {
            Some(failure) => Err(SqlError::invalid(failure)),
            None => split,
        };
        Ran::Interactive(Box::pin(call.respond(split)).await)
    }
}

impl Call<'_> {
    async fn respond(
        mut self,
        split: Result<(Vec<SqlQuery>, Vec<usize>), SqlError>,
    ) -> InteractiveResponse {
        let continued = self.open.as_ref().map(|open| open.id);
        let outcome = match split {
            Ok((statements, ends)) => {
                let mut outcome = match self.run(statements).await {
                    Ok(()) => SqlOutcome::Committed(std::mem::take(&mut self.done)),
                    Err(error) => failed_at(self.done.len(), error),
                };
                outcome_per_text(&mut outcome, &ends);
                outcome
            }
            Err(error) => {
                if let Some(open) = &mut self.open {
                    open.savepoints.note_failure(&error);
                }
                failed_at(0, error)
            }
        };
        // Nobody would roll back a script such as `BEGIN; …; COMMIT` that fails halfway.
        if matches!(outcome, SqlOutcome::RolledBack { .. })
            && let Some(begun) = self.open.take_if(|open| Some(open.id) != continued)
        {
            begun.roll_back();
        }
        let transaction = self.open.as_ref().map(|open| open.id);
        let open = self.open.as_mut();
        let lost_lock = open.is_some_and(|open| std::mem::take(&mut open.lost_lock));
        // One that has ended is only kept for its error, and gives way to another.
        if self.open.is_some() && !self.slot.is_taken() {
            *self.slot.0.lock() = self.open;
        }
        InteractiveResponse {
            outcome,
            transaction,
            is_busy: self.is_busy,
            written: self.written,
            lost_lock,
        }
    }

    async fn run(&mut self, statements: Vec<SqlQuery>) -> Result<(), SqlError> {
        let mut ordinary = Vec::new();
        let count = statements.len();
        for (statement, number) in statements.into_iter().zip(1..) {
            let Some(control) = control_of(&statement) else {
                ordinary.push(statement);
                continue;
            };
            self.run_ordinary(std::mem::take(&mut ordinary)).await?;
            let result = match control {
                Ok(control) => self.control(control, number == count).await,
                Err(error) => Err(error),
            };
            // Libraries ignore the errors of savepoints, and would commit what they meant to undo.
            result.map_err(|error| match &mut self.open {
                Some(open) => open.fail(error),
                None => error,
            })?;
            self.done.push(without_change());
        }
        self.run_ordinary(ordinary).await
    }

    async fn run_ordinary(&mut self, statements: Vec<SqlQuery>) -> Result<(), SqlError> {
        if statements.is_empty() {
            return Ok(());
        }
        let open = self.open.as_mut().ok_or_else(|| {
            SqlError::invalid(format!(
                "a call with BEGIN, COMMIT or a savepoint among its statements must start with BEGIN; {NOTHING_CHANGED}"
            ))
        })?;
        match open.run(self.caller, statements, self.deadline).await {
            SqlOutcome::Committed(mut done) => {
                self.done.append(&mut done);
                Ok(())
            }
            SqlOutcome::RolledBack { failed, error, .. } => {
                let count = self.done.len() + failed as usize;
                self.done.resize(count, without_change());
                Err(error)
            }
        }
    }

    async fn control(
        &mut self,
        control: TransactionControl,
        is_last: bool,
    ) -> Result<(), SqlError> {
        match control {
            TransactionControl::Begin if self.open.is_some() => Err(SqlError::invalid(
                "cannot start a transaction within a transaction",
            )),
            TransactionControl::Begin => self.begin(self.options).await,
            TransactionControl::Commit => self.commit(is_last).await,
            TransactionControl::Rollback => {
                self.check_may_end(is_last)?;
                let open = self.open.take().ok_or_else(|| not_active("rollback"))?;
                open.roll_back();
                Ok(())
            }
            TransactionControl::Savepoint(name) => {
                if self.open.is_none() {
                    self.begin(Options {
                        began_with_savepoint: true,
                        ..self.options
                    })
                    .await?;
                }
                self.usable("create a savepoint")?.savepoints.create(name);
                Ok(())
            }
            TransactionControl::Release(name) => {
                let open = self.usable("release a savepoint")?;
                if open.savepoints.release(&name)? == 0 && open.options.began_with_savepoint {
                    self.commit(is_last).await?;
                }
                Ok(())
            }
            TransactionControl::RollbackTo(name) => {
                self.usable("rollback")?.savepoints.roll_back_to(&name)
            }
        }
    }

    fn usable(&mut self, verb: &str) -> Result<&mut Transaction, SqlError> {
        let open = self.open.as_mut().ok_or_else(|| not_active(verb))?;
        open.check()?;
        Ok(open)
    }

    async fn begin(&mut self, options: Options) -> Result<(), SqlError> {
        if self.slot.is_taken() {
            // The SDK sends the request again, which must not repeat a statement.
            self.is_busy = self.done.is_empty();
            return Err(SqlError::invalid(
                "another transaction is open, and an invocation can have only one at a time",
            ));
        }
        let begun = Transaction::begin(self.sql, self.caller, options, self.deadline);
        self.open = Some(begun.await?);
        Ok(())
    }

    /// A statement after the end would commit alone.
    fn check_may_end(&self, is_last: bool) -> Result<(), SqlError> {
        let rule = if self.keeps_open {
            "this transaction is ended by the code that began it, not by a COMMIT or ROLLBACK statement"
        } else if !is_last {
            "no statement may follow the end of a transaction in the same call"
        } else {
            return Ok(());
        };
        Err(SqlError::invalid(format!("{rule}; {NOTHING_CHANGED}")))
    }

    async fn commit(&mut self, is_last: bool) -> Result<(), SqlError> {
        self.check_may_end(is_last)?;
        let open = self.open.take().ok_or_else(|| not_active("commit"))?;
        self.written = Box::pin(open.commit(self.caller, self.deadline)).await?;
        Ok(())
    }
}

/// SQLite's own message, which some libraries look for.
fn not_active(verb: &str) -> SqlError {
    SqlError::invalid(format!("cannot {verb} - no transaction is active"))
}

fn without_change() -> OpDone {
    OpDone {
        kind: OpKind::Exec,
        rows_affected: 0,
        last_insert_id: 0,
        rows: None,
    }
}
