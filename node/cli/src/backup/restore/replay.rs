//! Merges the platform's database of a backup into that of the cluster, as batches of statements.

use std::path::Path;

use orama_proto::backup::ChunkId;
use orama_proto::limits::SQL_TRANSACTION_OPS_MAX;
use orama_proto::sql::{SqlOp, SqlValue};
use orama_sql::{Dump, DumpError, DumpStatement};
use tokio::sync::mpsc;

use super::super::database_file::DatabaseFile;
use super::super::retry::retrying;
use super::super::store::Store;
use super::super::{PLATFORM_DATABASE, send};
use crate::client::Client;
use crate::error::{CliError, Result};

/// Bytes of rows in one request. A log entry has at most 1 MiB.
const BATCH_BYTES: usize = 900 << 10;
/// Batches that are prepared in advance.
const PREFETCH_BATCHES: usize = 2;

/// Merges the usage and the audit log of a backup into those of the cluster.
pub(super) async fn platform_database(
    client: &Client,
    store: &Store,
    chunks: &[ChunkId],
) -> Result<()> {
    let database = DatabaseFile::decrypt(store, chunks, PLATFORM_DATABASE).await?;
    let (sender, mut batches) = mpsc::channel(PREFETCH_BATCHES);
    let file = database.path();
    let reader_task = tokio::task::spawn_blocking(move || read_batches(&file, &sender));
    let path = ["admin", "restore", "platform"];
    while let Some(ops) = batches.recv().await {
        retrying(async || send(client, store, &path, &[], &ops).await).await?;
    }
    let failed =
        |error: String| CliError::Failed(format!("{PLATFORM_DATABASE} cannot be read: {error}"));
    let read = reader_task
        .await
        .map_err(|error| failed(error.to_string()))?;
    read.map_err(|error| failed(error.to_string()))
}

/// Groups the statements of a dump into batches that fit into one transaction each. Blocks.
fn read_batches(file: &Path, sender: &mpsc::Sender<Vec<SqlOp>>) -> Result<(), DumpError> {
    let flush = |batch: Vec<SqlOp>| {
        if batch.is_empty() {
            return Ok(());
        }
        sender
            .blocking_send(batch)
            .map_err(|_| DumpError::File("the restore has ended".into()))
    };
    let mut batch = Vec::new();
    let mut batch_bytes = 0;
    Dump::open(file)?.each(|statement: DumpStatement| -> Result<(), DumpError> {
        let op = statement.into_op();
        let bytes = op.sql.len() + op.args.iter().map(SqlValue::log_bytes).sum::<usize>();
        if batch.len() == SQL_TRANSACTION_OPS_MAX || batch_bytes + bytes > BATCH_BYTES {
            flush(std::mem::take(&mut batch))?;
            batch_bytes = 0;
        }
        batch_bytes += bytes;
        batch.push(op);
        Ok(())
    })?;
    flush(batch)
}
