//! Transactions that read, decide and write.

use super::{error_in, first_result, operations, Arg, Done, Row};
use crate::host::{call, take_json};
use crate::{Error, Json, Result};

/// An open transaction. Dropping it without [`commit`](Self::commit) rolls it back.
///
/// It continues after a constraint or syntax error. After any other error, all of its calls fail.
#[derive(Debug)]
#[must_use = "a transaction is rolled back when it is dropped"]
pub struct Transaction {
    id: i64,
    is_open: bool,
}

/// Begins a serializable transaction. Other writes of the namespace wait for it, so keep it short.
///
/// ```no_run
/// # use orama_fn::{args, db};
/// let mut tx = db::begin()?;
/// let rows = tx.query("SELECT cents FROM accounts WHERE id = ?", args![1])?;
/// if rows[0].get::<i64>("cents")? >= 500 {
///     tx.exec("UPDATE accounts SET cents = cents - 500 WHERE id = ?", args![1])?;
///     tx.commit()?;
/// }
/// # Ok::<(), orama_fn::Error>(())
/// ```
pub fn begin() -> Result<Transaction> {
    Transaction::begin("")
}

/// Begins a transaction that reads one snapshot, cannot write, and delays nothing.
pub fn begin_read_only() -> Result<Transaction> {
    Transaction::begin(r#""read_only":true,"#)
}

/// `members` are JSON members, each followed by a comma.
fn send(call: &str, members: &str, sql: &str, args: &[Arg]) -> Result<Json> {
    let ops = operations(call, "", &[(sql, args)])?;
    let request = format!("{{{members}{}", &ops[1..]);
    let response = take_json(call, call!(db_interactive(request)))?;
    error_in(call, &response).map(|()| response)
}

impl Transaction {
    fn begin(members: &str) -> Result<Self> {
        let response = send("begin", members, "BEGIN", &[])?;
        let no_id = || Error::with_code("begin", "INTERNAL", "the response names no transaction");
        let id = response["transaction"].as_i64().ok_or_else(no_id)?;
        Ok(Self { id, is_open: true })
    }

    fn run(&mut self, call: &str, sql: &str, args: &[Arg]) -> Result<Done> {
        let members = format!(r#""transaction":{},"keep_open":{},"#, self.id, self.is_open);
        first_result(send(call, &members, sql, args)?)
    }

    /// Runs a statement and returns its rows, which include the transaction's own changes.
    pub fn query(&mut self, sql: &str, args: &[Arg]) -> Result<Vec<Row>> {
        Ok(self.run("query", sql, args)?.rows)
    }

    /// Runs a write statement, or `SAVEPOINT`, `RELEASE` or `ROLLBACK TO`.
    pub fn exec(&mut self, sql: &str, args: &[Arg]) -> Result<Done> {
        self.run("exec", sql, args)
    }

    /// Applies all changes or none. After an error nothing was changed, unless it has `outcome_unknown`.
    pub fn commit(mut self) -> Result<()> {
        self.is_open = false;
        self.run("commit", "COMMIT", &[]).map(drop)
    }
}

impl Drop for Transaction {
    fn drop(&mut self) {
        if std::mem::take(&mut self.is_open) {
            // If this fails, the end of the invocation rolls it back.
            let _ = self.run("rollback", "ROLLBACK", &[]);
        }
    }
}
