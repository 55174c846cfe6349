//! Staging tables, which make an import atomic although it needs many transactions.
//!
//! The rows are loaded into a staging table. One final transaction moves them to the target table and removes the
//! staging table. So the outcome is known even if its response is lost: if the staging table can still be dropped, the
//! final transaction did not commit, and no longer can.

use super::{Statement, exec};
use crate::client::Client;
use crate::error::CliError;

/// The state of an import after an attempt to abort it.
pub(super) enum AbortOutcome {
    /// No row was imported.
    Aborted,
    /// The final transaction had already committed.
    Committed,
    /// The staging table could not be dropped, and may still exist.
    Unknown(CliError),
}

/// Aborts an import by dropping its staging table. `table` is already quoted if it needs to be.
pub(super) async fn abort(client: &Client, table: &str, may_have_committed: bool) -> AbortOutcome {
    match exec(client, &Statement::plain(&format!("DROP TABLE {table}"))).await {
        Ok(_) => AbortOutcome::Aborted,
        Err(CliError::Api(failure)) if failure.message.contains("no such table") => {
            match may_have_committed {
                true => AbortOutcome::Committed,
                false => AbortOutcome::Aborted,
            }
        }
        Err(error) => AbortOutcome::Unknown(error),
    }
}
