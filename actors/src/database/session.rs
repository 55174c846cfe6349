//! Makes `last_insert_rowid()` and `changes()` work across the calls of an invocation, which may use different
//! connections and nodes. The current values are sent as a prefix of each statement that uses them.

use orama_cluster::{SessionUse, SqlQuery, turns_foreign_keys_off};
use orama_proto::sql::{OpKind, SessionState, SqlError, SqlOp, SqlOutcome};

use super::SqlCaller;
use crate::hostfn::sql_session::{SessionValues, SqlSession};

impl SqlSession {
    /// Updates the session after a transaction. Like SQLite, it keeps the rowid of an insert that was rolled back.
    pub(super) fn record(&self, uses: &[SessionUse], outcome: &SqlOutcome) {
        let (SqlOutcome::Committed(done) | SqlOutcome::RolledBack { before: done, .. }) = outcome;
        let mut values = self.values.lock();
        for (statement, done) in uses.iter().zip(done) {
            if statement.sets_rowid && done.last_insert_id != 0 {
                values.rowid = Some(done.last_insert_id);
            }
            if statement.sets_changes {
                values.changes = Some(done.rows_affected);
            }
        }
        if uses
            .get(done.len())
            .is_some_and(|failed| failed.sets_changes)
        {
            values.changes = Some(0);
        }
    }
}

/// The session's state during one call.
#[derive(Default)]
struct Call {
    values: SessionValues,
    has_inserted: bool,
    has_changed: bool,
}

impl Call {
    fn new(caller: SqlCaller<'_>) -> Self {
        let values = caller.session.map(|session| *session.values.lock());
        Self {
            values: values.unwrap_or_default(),
            ..Self::default()
        }
    }

    /// The state that the next statement needs, if the call's own statements have not set it.
    fn state_for(&mut self, statement: SessionUse) -> Result<SessionState, SqlError> {
        let needs_earlier = |function: &str, write: &str| {
            SqlError::invalid(format!(
                "{function}() needs an earlier {write} in the same transaction: use RETURNING to get what a write changed"
            ))
        };
        if statement.reads_total_changes {
            let message =
                "total_changes() is not available, because each call may use another connection";
            return Err(SqlError::invalid(message));
        }
        let mut state = SessionState::default();
        if statement.reads_rowid {
            // Pass the earlier rowid even after an INSERT in this call, because that INSERT may have been ignored.
            let rowid = self.values.rowid.or(self.has_inserted.then_some(0));
            state.rowid = rowid.ok_or_else(|| needs_earlier("last_insert_rowid", "INSERT"))?;
        }
        if statement.reads_changes && !self.has_changed {
            let changes = self.values.changes;
            state.changes = Some(changes.ok_or_else(|| needs_earlier("changes", "write"))?);
        }
        self.has_inserted |= statement.sets_rowid;
        self.has_changed |= statement.sets_changes;
        Ok(state)
    }
}

/// Attaches the session's state where needed. Returns each statement's use of it, for [`SqlSession::record`].
pub(super) fn prepare_writes(
    caller: SqlCaller<'_>,
    ops: &mut [SqlOp],
) -> Result<Vec<SessionUse>, SqlError> {
    let mut call = Call::new(caller);
    let mut uses = Vec::with_capacity(ops.len());
    let mut resembles_import = false;
    for op in ops {
        let statement = match op.kind {
            OpKind::Own => SessionUse::default(),
            _ => SessionUse::from_sql(&op.sql),
        };
        let state = call.state_for(statement)?;
        // Also attach a session to inserts that look like an import, so that replicas do not parse their text as a
        // dump's FTS token list.
        if state != SessionState::default() || (resembles_import && statement.sets_rowid) {
            op.sql.insert_str(0, &state.prefix());
        } else if caller.session.is_some() && !statement.sets_changes {
            resembles_import |= turns_foreign_keys_off(&op.sql);
        }
        uses.push(statement);
    }
    Ok(uses)
}

pub(super) fn prepare_reads(
    caller: SqlCaller<'_>,
    queries: &mut [SqlQuery],
) -> Result<(), SqlError> {
    let mut call = Call::new(caller);
    for query in queries {
        let state = call.state_for(SessionUse::from_sql(&query.sql))?;
        if state.rowid != 0 || state.changes.is_some_and(|count| count != 0) {
            query.sql.insert_str(0, &state.prefix());
        }
    }
    Ok(())
}
