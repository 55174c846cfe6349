//! Sends one migration as a transaction that also records it, and finds out whether that was committed.

use std::time::Duration;

use orama_proto::limits::SQL_INDEX_MAX_SECS;
use orama_proto::sql::{SchemaChecks, SqlOp, quote_identifier};
use orama_sql::SqlErrorKind;
use tokio::time::{Instant, sleep};

use super::data_loss::dropped_table;
use super::database::{self, CREATE_TABLE, op};
use crate::App;
use crate::client::Client;
use crate::db::import::{
    Batch, ForeignKeys, Script, StatementPosition, UNCHECKED_DROP, send_checked,
};
use crate::db::sql_tokens::leading_words;
use crate::db::{Statement, exec};
use crate::error::{CliError, Result};

const RECORD: &str = "INSERT INTO orama_migrations(name, digest) VALUES(?, ?)";
/// How long to wait behind a migration whose response was lost.
const PATIENCE: Duration = Duration::from_secs(5 * SQL_INDEX_MAX_SECS);
const RETRY_DELAY: Duration = Duration::from_secs(1);

const KEYS_OFF_ADVICE: &str = "if the file rebuilds a table, or was written for a connection without foreign keys, begin \
    it with `PRAGMA foreign_keys=OFF;`";
const MAY_CASCADE: &str = "DROP TABLE may delete or change rows of a table that refers to it, which the cluster can tell \
    only once all its nodes run release 0.3.20";
const DEPENDENT_ADVICE: &str = "if the file rebuilds a table that this view or trigger uses, drop that before the \
    rebuild, and create it again afterwards";
const TRIGGERS_ADVICE: &str = "to remove a trigger, add DROP TRIGGER to the file, or pass --allow-trigger-loss. To keep \
    it, add this after the rebuild:";

/// A migration that is ready to be sent.
pub(super) struct Pending {
    pub(super) name: String,
    pub(super) digest: String,
    pub(super) script: Script,
}

/// What an op of the transaction stands for.
#[derive(Clone, Copy)]
enum Origin {
    Statement(StatementPosition),
    /// The check before a `DROP TABLE`.
    Guard(StatementPosition),
}

/// Applies a migration, unless a concurrent run does.
pub(super) async fn apply(
    app: &mut App,
    client: &Client,
    migration: &Pending,
    checks: SchemaChecks,
    was_empty: bool,
) -> Result<()> {
    let (batch, mut origins) = migration.transaction(false);
    let result = match send_checked(client, &batch, checks).await {
        Ok(false) => {
            if batch.drops_table && !was_empty {
                app.out
                    .warn(format_args!("{}: {UNCHECKED_DROP}", migration.name));
            }
            let guards_drops = checks.migration.is_some_and(|it| !it.allows_data_loss);
            let guarded;
            (guarded, origins) = migration.transaction(guards_drops);
            guarded.send(client).await
        }
        result => result.map(drop),
    };
    let Err(error) = result else {
        return Ok(());
    };
    let name = &migration.name;
    let has_failed = matches!(&error, CliError::Api(failure) if failure.changed_nothing());
    if !has_failed {
        app.out.progress(format_args!(
            "The outcome of {name} is not known yet; waiting for the database."
        ));
    }
    let is_settled = has_failed || wait_behind_writes(client).await;
    let recorded = database::applied_digests(client)
        .await
        .map(|mut digests| digests.remove(name));
    let outcome = match recorded {
        Ok(Some(digest)) if digest == migration.digest => return Ok(()),
        Ok(Some(_)) => format!("another run has applied a different {name}"),
        _ if has_failed => format!("{name} was rolled back; earlier migrations stay applied"),
        // The request itself may be delayed in the network.
        Ok(None) if is_settled => format!(
            "{name} is not applied now, and it is unknown whether its request failed or is delayed; run the command \
             again, which never applies a migration twice"
        ),
        _ => format!(
            "it is unknown whether {name} was applied; run the command again, which never applies a migration twice"
        ),
    };
    Err(explain(error, name, &origins).and(outcome))
}

/// Waits until the database has applied all writes that it has accepted, which a read does not. Returns whether it has.
async fn wait_behind_writes(client: &Client) -> bool {
    let deadline = Instant::now() + PATIENCE;
    loop {
        match exec(client, &Statement::plain("SELECT 1")).await {
            Ok(_) => return true,
            Err(CliError::Api(failure))
                if matches!(failure.status, 503 | 504) && Instant::now() < deadline =>
            {
                sleep(RETRY_DELAY).await;
            }
            Err(_) => return false,
        }
    }
}

/// Adds the failing line to an error, and advice.
fn explain(error: CliError, name: &str, origins: &[Origin]) -> CliError {
    let CliError::Api(mut failure) = error else {
        return error.at(name);
    };
    let origin = failure.failed_index.and_then(|index| origins.get(index));
    let is_guard = matches!(origin, Some(Origin::Guard(_)));
    if is_guard || failure.sql_kind() == Some(SqlErrorKind::CascadingDrop) {
        failure.advice = Some(format!(
            "{KEYS_OFF_ADVICE}; to accept the loss, add --allow-data-loss"
        ));
    } else if failure.sql_kind() == Some(SqlErrorKind::LostTriggers) {
        let end_of_names = failure.message.find('\n').unwrap_or(failure.message.len());
        let statements = failure.message.split_off(end_of_names);
        failure.advice = Some(format!("{TRIGGERS_ADVICE}{statements}"));
    } else if failure.sql_kind() == Some(SqlErrorKind::BrokenDependent) {
        failure.advice = Some(DEPENDENT_ADVICE.to_owned());
    } else if failure.is_from_foreign_key() {
        failure.advice = Some(KEYS_OFF_ADVICE.to_owned());
    }
    if is_guard {
        MAY_CASCADE.clone_into(&mut failure.message);
    }
    CliError::Api(failure).at(match origin {
        Some(Origin::Statement(position) | Origin::Guard(position)) => {
            format!("{name}, {position}")
        }
        None => name.to_owned(),
    })
}

impl Pending {
    /// `guards_drops` is for a cluster that cannot check a migration itself.
    fn transaction(&self, guards_drops: bool) -> (Batch, Vec<Origin>) {
        let mut batch = Batch::with_max_size(ForeignKeys::default());
        let mut origins = Vec::new();
        let steps = &self.script.steps;
        for (at, step) in steps.iter().enumerate() {
            if guards_drops && !step.has_keys_off {
                let dropped =
                    Vec::from_iter(steps[at..].iter().map_while(|it| dropped_table(&it.op.sql)));
                // An earlier drop may have emptied this table already, and a statement cannot name a missing one.
                let follows_drop = steps[..at]
                    .last()
                    .is_some_and(|it| dropped_table(&it.op.sql).is_some());
                let may_be_missing = leading_words(&step.op.sql, 3)
                    .last()
                    .is_some_and(|word| word == "if");
                if let Some(guard) = drop_guard(&dropped, !follows_drop && !may_be_missing) {
                    batch.push_op(&guard);
                    origins.push(Origin::Guard(step.position));
                }
            }
            batch.push_op(&step.op);
            origins.push(Origin::Statement(step.position));
        }
        batch.push_op(&op(CREATE_TABLE, &[]));
        batch.push_op(&op(RECORD, &[&self.name, &self.digest]));
        (batch, origins)
    }
}

/// A statement that overflows if a foreign key with an `ON DELETE` action refers to the first of the tables that are
/// `dropped` next, and its own table is not among them.
fn drop_guard(dropped: &[String], only_with_rows: bool) -> Option<SqlOp> {
    let table = dropped.first()?;
    let has_rows = if only_with_rows {
        format!("AND EXISTS (SELECT 1 FROM {})", quote_identifier(table))
    } else {
        String::new()
    };
    let sql = format!(
        "SELECT abs(-9223372036854775807 - min(count(*), 1)) \
         FROM sqlite_schema AS child, pragma_foreign_key_list(child.name) AS reference \
         WHERE child.type = 'table' AND child.name NOT GLOB '_orama_*' \
         AND lower(child.name) NOT IN (SELECT value FROM json_each(?2)) \
         AND lower(reference.\"table\") = ?1 AND reference.on_delete NOT IN ('NO ACTION', 'RESTRICT') {has_rows}"
    );
    Some(op(&sql, &[table, &serde_json::json!(dropped).to_string()]))
}
