//! Sends one migration as a transaction that also records it, and finds out whether that was committed.

use std::collections::BTreeSet;
use std::time::Duration;

use orama_proto::limits::SQL_INDEX_MAX_SECS;
use orama_proto::sql::SchemaChecks;
use orama_sql::SqlErrorKind;
use tokio::time::{Instant, sleep};

use super::database::{self, CREATE_TABLE, op};
use super::names::unpadded;
use crate::App;
use crate::client::Client;
use crate::db::import::{Batch, ForeignKeys, Script};
use crate::db::{Statement, exec};
use crate::error::{CliError, Result};

/// This fails if a concurrent run has applied the file, also under another name. ?3 lists the names that are no such name.
const RECORD: &str = "INSERT INTO orama_migrations(name, digest) VALUES(?1, CASE WHEN NOT EXISTS \
    (SELECT 1 FROM orama_migrations WHERE (digest = ?2 OR ltrim(name, '0') = ltrim(?1, '0')) \
    AND name NOT IN (SELECT value FROM json_each(?3))) THEN ?2 END)";
/// How long to wait behind a migration whose response was lost.
const PATIENCE: Duration = Duration::from_secs(5 * SQL_INDEX_MAX_SECS);
const RETRY_DELAY: Duration = Duration::from_secs(1);

const KEYS_OFF_ADVICE: &str = "if the file rebuilds a table, or was written for a connection without foreign keys, begin \
    it with `PRAGMA foreign_keys=OFF;`";
const CASCADE_ADVICE: &str = "the file does not show whether its tool has foreign keys on. Begin it with \
    `PRAGMA foreign_keys=OFF;` to keep those rows, or with `PRAGMA foreign_keys=ON;` to accept the change";
const DEPENDENT_ADVICE: &str = "if the file rebuilds a table that this view or trigger uses, drop that before the \
    rebuild, and create it again afterwards";
const TRIGGERS_ADVICE: &str = "to remove a trigger, add DROP TRIGGER to the file, or pass --allow-trigger-loss. To keep \
    it, add this after the rebuild:";

/// A migration that is ready to be sent.
pub(super) struct Pending {
    pub(super) name: String,
    pub(super) digest: String,
    pub(super) script: Script,
    /// Whether neither the file nor its tool says if foreign keys are on.
    pub(super) has_unknown_keys: bool,
}

/// Applies a migration, unless a concurrent run does.
pub(super) async fn apply(
    app: &mut App,
    client: &Client,
    migration: &Pending,
    checks: SchemaChecks,
    known_names: &BTreeSet<String>,
) -> Result<()> {
    let Err(error) = migration
        .transaction(known_names)
        .send_checked(client, checks)
        .await
    else {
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
    let recorded = database::applied_digests(client).await.map(|digests| {
        let is_same_file = |(other, digest): &(String, String)| {
            other == name
                || !known_names.contains(other)
                    && (*digest == migration.digest || unpadded(other) == unpadded(name))
        };
        digests
            .into_iter()
            .find(is_same_file)
            .map(|(_, digest)| digest)
    });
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
    Err(explain(error, migration).and(outcome))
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
fn explain(error: CliError, migration: &Pending) -> CliError {
    let name = &migration.name;
    let CliError::Api(mut failure) = error else {
        return error.at(name);
    };
    if failure.sql_kind() == Some(SqlErrorKind::CascadingDrop) {
        failure.advice = Some(format!(
            "{KEYS_OFF_ADVICE}; to accept the loss, add --allow-data-loss"
        ));
    } else if failure.sql_kind() == Some(SqlErrorKind::Cascade) {
        failure.advice = Some(CASCADE_ADVICE.to_owned());
    } else if failure.sql_kind() == Some(SqlErrorKind::LostTriggers) {
        let end_of_names = failure.message.find('\n').unwrap_or(failure.message.len());
        let statements = failure.message.split_off(end_of_names);
        failure.advice = Some(format!("{TRIGGERS_ADVICE}{statements}"));
    } else if failure.sql_kind() == Some(SqlErrorKind::BrokenDependent) {
        failure.advice = Some(DEPENDENT_ADVICE.to_owned());
    } else if failure.is_from_foreign_key() {
        failure.advice = Some(KEYS_OFF_ADVICE.to_owned());
    }
    let step = failure
        .failed_index
        .and_then(|index| migration.script.steps.get(index));
    CliError::Api(failure).at(match step {
        Some(step) => format!("{name}, {}", step.position),
        None => name.to_owned(),
    })
}

impl Pending {
    fn transaction(&self, known_names: &BTreeSet<String>) -> Batch {
        let mut batch = Batch::with_max_size(ForeignKeys::default());
        for step in &self.script.steps {
            batch.push_op(&step.op);
        }
        batch.push_op(&op(CREATE_TABLE, &[]));
        let known_names = serde_json::json!(known_names).to_string();
        batch.push_op(&op(RECORD, &[&self.name, &self.digest, &known_names]));
        batch
    }
}
