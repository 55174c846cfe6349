//! Sends the transactions of imports and migrations with their checks, or without them to a cluster that has none.

use std::cell::Cell;

use orama_proto::sql::{Counters, SchemaChecks};
use orama_sql::SqlErrorKind;

use super::{Batch, TRANSACTION};
use crate::App;
use crate::client::Client;
use crate::db::STATEMENT_TIMEOUT;
use crate::error::{CliError, Result};

pub(in crate::db) const UNCHECKED_DROP: &str = "until all nodes run release 0.3.20, a table that is dropped and created \
    again loses its triggers and its AUTOINCREMENT counter, so the IDs of deleted rows can be issued again";

/// Sends a transaction. Returns `false`, and has changed nothing, if the cluster is too old for the checks.
pub(in crate::db) async fn send_checked(
    client: &Client,
    batch: &Batch,
    checks: SchemaChecks,
) -> Result<bool> {
    let body = batch.body_with(checks);
    match client
        .bytes(&TRANSACTION, &[], body, STATEMENT_TIMEOUT)
        .await
    {
        Ok(_) => Ok(true),
        Err(CliError::Api(failure)) if failure.sql_kind() == Some(SqlErrorKind::NoSchemaChecks) => {
            Ok(false)
        }
        Err(error) => Err(error),
    }
}

/// Sends transactions that keep `AUTOINCREMENT` counters, if the cluster can.
pub(in crate::db) struct CounterKeeper<'a> {
    client: &'a Client,
    is_cluster_older: Cell<bool>,
    has_unchecked_drop: Cell<bool>,
}

impl<'a> CounterKeeper<'a> {
    pub(in crate::db) fn new(client: &'a Client) -> Self {
        Self {
            client,
            is_cluster_older: Cell::new(false),
            has_unchecked_drop: Cell::new(false),
        }
    }

    pub(in crate::db) async fn send(&self, batch: Batch, counters: Counters) -> Result<()> {
        let checks = SchemaChecks {
            migration: None,
            counters: Some(counters),
        };
        if !self.is_cluster_older.get() && send_checked(self.client, &batch, checks).await? {
            return Ok(());
        }
        self.is_cluster_older.set(true);
        if batch.drops_table {
            self.has_unchecked_drop.set(true);
        }
        batch.send(self.client).await
    }

    /// Warns if a counter may have been lost.
    pub(in crate::db) fn finish(&self, app: &mut App) {
        if self.has_unchecked_drop.get() {
            app.out.warn(UNCHECKED_DROP);
        }
    }
}
