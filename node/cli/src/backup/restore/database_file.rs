//! Decrypts a database of a backup into a temporary file, and sends its contents in batches.

use std::io::Write;
use std::path::Path;

use orama_proto::backup::ChunkId;
use orama_proto::limits::SQL_TRANSACTION_OPS_MAX;
use orama_proto::sql::{SqlOp, SqlValue};
use orama_sql::{Dump, DumpError, DumpStatement};
use tokio::sync::mpsc;

use super::super::store::Store;
use super::super::{PLATFORM_DATABASE, send};
use crate::client::Client;
use crate::error::{CliError, Result};
use crate::new_file::{PRIVATE_MODE, PartialFile};

/// Bytes of rows in one request. A log entry has at most 1 MiB.
const BATCH_BYTES: usize = 900 << 10;
/// Batches that are prepared in advance.
const PREFETCH_BATCHES: usize = 2;

/// A decrypted database file that only its owner can read. It is deleted on drop.
pub(super) struct DatabaseFile {
    pub(super) file: PartialFile,
    /// Names the database in errors.
    owner: String,
}

impl DatabaseFile {
    pub(super) fn decrypt(store: &Store, chunks: &[ChunkId], owner: &str) -> Result<Self> {
        let name = format!("orama-restore-{}.db", uuid::Uuid::new_v4());
        let path = std::env::temp_dir().join(name);
        let failed = || CliError::file("cannot write", &path);
        let (file, mut writer) =
            PartialFile::create_at(path.clone(), PRIVATE_MODE).map_err(failed())?;
        for id in chunks {
            writer
                .write_all(&store.get(*id, owner)?)
                .map_err(failed())?;
        }
        let owner = owner.to_owned();
        Ok(Self { file, owner })
    }

    /// Runs `read` on another thread, and passes its items to `send` in batches of at most `max`.
    pub(super) async fn in_batches<T: Send + 'static>(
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
        let path = self.file.0.clone();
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
pub(super) struct Batches<T> {
    sender: mpsc::Sender<Vec<T>>,
    max: usize,
    items: Vec<T>,
    bytes: usize,
}

impl<T> Batches<T> {
    pub(super) fn push(&mut self, bytes: usize, item: T) -> Result<(), DumpError> {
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
pub(super) fn size(values: &[SqlValue]) -> usize {
    /// The encoding overhead per value.
    const FRAME_BYTES: usize = 16;
    let sizes = values.iter().map(|value| match value {
        SqlValue::Text(text) => text.len(),
        SqlValue::Blob(bytes) => bytes.len(),
        SqlValue::Null | SqlValue::Integer(_) | SqlValue::Real(_) => 0,
    });
    sizes.map(|bytes| FRAME_BYTES + bytes).sum()
}

/// Merges the usage and the audit log of a backup into those of the cluster.
pub(super) async fn restore_platform_database(
    client: &Client,
    store: &Store,
    chunks: &[ChunkId],
) -> Result<()> {
    let database = DatabaseFile::decrypt(store, chunks, PLATFORM_DATABASE)?;
    let path = ["admin", "restore", "platform"];
    let merge = async |ops: Vec<SqlOp>| send(client, store, &path, &[], &ops).await.map(drop);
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
