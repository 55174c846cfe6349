//! Sends a database of a backup as batches of rows. The platform's database is merged this way, and so is a
//! namespace's while a node is too old to install its file.

use std::path::Path;

use orama_proto::backup::{ChunkId, PlatformRow, PlatformRows};
use orama_proto::limits::{SQL_OPS_MAX, SQL_TRANSACTION_OPS_MAX};
use orama_proto::sql::{SqlOp, SqlValue};
use orama_sql::{Dump, DumpError, DumpStatement};
use tokio::sync::mpsc;

use super::super::database_file::DatabaseFile;
use super::super::retry::retrying;
use super::super::store::Store;
use super::super::{PLATFORM_DATABASE, send};
use crate::App;
use crate::client::Client;
use crate::db::import_through;
use crate::error::{CliError, Result};

/// Bytes of rows in one request. A log entry has at most 1 MiB.
const BATCH_BYTES: usize = 900 << 10;
/// Batches that are prepared in advance.
const PREFETCH_BATCHES: usize = 2;

impl DatabaseFile {
    /// Runs `read` on another thread, and passes its items to `send` in batches of at most `max`.
    async fn in_batches<T: Send + 'static>(
        &self,
        max: usize,
        read: fn(&Path, &mut Batches<T>) -> Result<(), DumpError>,
        send: impl AsyncFn(Vec<T>) -> Result<()>,
    ) -> Result<()> {
        let (sender, mut ready) = mpsc::channel(PREFETCH_BATCHES);
        let mut batches = Batches {
            sender,
            max,
            items: Vec::new(),
            bytes: 0,
        };
        let path = self.path();
        let reader_task = tokio::task::spawn_blocking(move || {
            read(&path, &mut batches)?;
            batches.flush()
        });
        while let Some(batch) = ready.recv().await {
            send(batch).await?;
        }
        let owner = &self.owner;
        let failed = |error: String| CliError::Failed(format!("{owner} cannot be read: {error}"));
        let read = reader_task
            .await
            .map_err(|error| failed(error.to_string()))?;
        read.map_err(|error| failed(error.to_string()))
    }
}

/// Groups rows or statements into batches that fit into one transaction each.
struct Batches<T> {
    sender: mpsc::Sender<Vec<T>>,
    max: usize,
    items: Vec<T>,
    bytes: usize,
}

impl<T> Batches<T> {
    fn push(&mut self, bytes: usize, item: T) -> Result<(), DumpError> {
        if self.items.len() == self.max || self.bytes + bytes > BATCH_BYTES {
            self.flush()?;
        }
        self.bytes += bytes;
        self.items.push(item);
        Ok(())
    }

    fn flush(&mut self) -> Result<(), DumpError> {
        if self.items.is_empty() {
            return Ok(());
        }
        self.bytes = 0;
        let sent = self.sender.blocking_send(std::mem::take(&mut self.items));
        sent.map_err(|_| DumpError::File("the restore has ended".into()))
    }
}

/// An upper bound on the size of these values in a log entry.
fn size(values: &[SqlValue]) -> usize {
    values.iter().map(SqlValue::log_bytes).sum()
}

/// Merges the usage and the audit log of a backup into those of the cluster.
pub(super) async fn platform_database(
    client: &Client,
    store: &Store,
    chunks: &[ChunkId],
) -> Result<()> {
    let database = DatabaseFile::decrypt(store, chunks, PLATFORM_DATABASE).await?;
    let path = ["admin", "restore", "platform"];
    let merge = async |ops: Vec<SqlOp>| {
        retrying(async || send(client, store, &path, &[], &ops).await.map(drop)).await
    };
    database
        .in_batches(SQL_TRANSACTION_OPS_MAX, read_dump, merge)
        .await
}

fn read_dump(path: &Path, batches: &mut Batches<SqlOp>) -> Result<(), DumpError> {
    Dump::open(path)?.each(|statement: DumpStatement| {
        let op = statement.into_op();
        batches.push(op.sql.len() + size(&op.args), op)
    })
}

/// Sends the tenant's tables and then the platform's. `namespace` is the path of the namespace's restore routes.
pub(super) async fn namespace_database(
    app: &mut App,
    client: &Client,
    store: &Store,
    database: &DatabaseFile,
    namespace: &[&str],
) -> Result<()> {
    let path = [namespace, &["transaction"]].concat();
    import_through(app, client, &database.path(), &path).await?;
    let path = [namespace, &["rows"]].concat();
    let write = async |rows: Vec<PlatformRow>| {
        let sent = send(client, store, &path, &[], &PlatformRows { rows }).await;
        sent.map(drop)
    };
    database.in_batches(SQL_OPS_MAX, read_rows, write).await
}

fn read_rows(database: &Path, batches: &mut Batches<PlatformRow>) -> Result<(), DumpError> {
    orama_sql::PlatformRows::open(database)?.each(|row| batches.push(size(&row.values), row))
}
