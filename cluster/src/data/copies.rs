//! Copies of whole databases, for exports and for rebuilding replicas.
//!
//! SQLite's backup API writes each copy to a temporary file while writes continue. The file is deleted after use, or at
//! the next startup after a crash.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use orama_proto::durable_objects::ObjectKey;
use orama_proto::sql::DatabaseId;
use orama_proto::{GroupId, NodeId, boxed_future};
use orama_sql::disk::{remove_dir, remove_file};
use prometheus::IntGauge;

use super::limiter::{ConcurrencyLimiter, Limits, Permit};
use super::transfers::Source;
use super::wire::{Copied, CopyFor, Request, Response};
use super::{DataError, DataGroups, Replica, attempt_deadline};
use orama_sql::disk;
use orama_sql::{Backup, EngineFault, SaveFault, empty_file, make_plain, make_readable};

/// Limits of concurrent copies for clients. A copy holds its slot until it is downloaded or expires.
pub(super) const CLIENT_COPIES: Limits = Limits {
    per_node: 4,
    per_namespace: 2,
    waiting: 64,
    exempt: 0,
};
/// Copies for other replicas have separate limits, so that clients cannot block a rebuild.
const REPLICA_COPIES: Limits = Limits {
    per_node: 4,
    per_namespace: 4,
    waiting: 64,
    exempt: 0,
};
/// The chunk size of an export. It is small, so that a slow client still reads often enough to stay within
/// [`super::transfers::TRANSFER_TIMEOUT`].
const EXPORT_CHUNK_BYTES: usize = 64 << 10;
/// How long a copy may wait to start. Writing it may take minutes.
const BEGIN_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a chunk may take to arrive.
const CHUNK_TIMEOUT: Duration = Duration::from_secs(10);

/// The directory for copies, and how many may be made at a time.
pub(super) struct Copies {
    dir: PathBuf,
    pub(super) for_clients: Arc<ConcurrencyLimiter>,
    for_replicas: Arc<ConcurrencyLimiter>,
    next: AtomicU64,
}

/// A file that is deleted when this is dropped.
pub(super) struct TempCopy {
    path: PathBuf,
    pub(super) permit: Option<Permit>,
}

impl TempCopy {
    pub(super) fn path(&self) -> &Path {
        &self.path
    }
}

impl Drop for TempCopy {
    fn drop(&mut self) {
        let path = std::mem::take(&mut self.path);
        let permit = self.permit.take();
        let delete = move || {
            if let Err(error) = remove_file(&path) {
                tracing::warn!(path = %path.display(), %error, "a copy was not deleted");
            }
            // Release the permit only after the disk space is free.
            drop(permit);
        };
        // Deleting a large file is slow, so do it on the blocking pool. If the runtime stops first, the next startup
        // deletes the file.
        match tokio::runtime::Handle::try_current() {
            Ok(runtime) => drop(runtime.spawn_blocking(delete)),
            Err(_) => delete(),
        }
    }
}

/// A database's copy.
pub(super) struct DatabaseCopy {
    pub(super) copy: TempCopy,
    pub(super) backup: Backup,
    /// Everything up to this entry is in it.
    pub(super) at: u64,
}

impl Copies {
    pub(super) fn new(groups: &Path, waiting: &IntGauge) -> Self {
        let limiter = |limits| Arc::new(ConcurrencyLimiter::new(limits, waiting.clone()));
        Self {
            dir: groups.join("copies"),
            for_clients: limiter(CLIENT_COPIES),
            for_replicas: limiter(REPLICA_COPIES),
            next: AtomicU64::new(0),
        }
    }

    /// Deletes the copies of an earlier process. Blocks.
    pub(super) fn sweep(&self) -> io::Result<()> {
        remove_dir(&self.dir)
    }

    /// A path for a new file. Blocks.
    pub(super) fn new_file(&self, permit: Option<Permit>) -> io::Result<TempCopy> {
        disk::make_subdir(&self.dir)?;
        let number = self.next.fetch_add(1, Ordering::Relaxed);
        Ok(TempCopy {
            path: self.dir.join(format!("{number}.db")),
            permit,
        })
    }

    fn limiter(&self, copy_for: CopyFor) -> &Arc<ConcurrencyLimiter> {
        match copy_for {
            CopyFor::Client | CopyFor::Backup | CopyFor::Object { .. } => &self.for_clients,
            CopyFor::Replica(_) => &self.for_replicas,
        }
    }

    /// How many more copies clients may start.
    #[cfg(test)]
    pub(super) fn free_for_clients(&self) -> usize {
        self.for_clients.free()
    }

    pub(super) fn has_room(&self, bytes: u64) -> bool {
        let dir = self.dir.parent().unwrap_or(&self.dir);
        disk::leaves_free(dir, bytes, disk::BULK_RESERVED_BYTES)
    }
}

/// A copy of a database that is read in chunks. It expires after 30 seconds without a read.
pub struct Export {
    /// Its length in bytes.
    pub bytes: u64,
    group: GroupId,
    offset: u64,
    /// Bytes that were fetched and not handed out yet.
    chunk: Bytes,
    from: ExportSource,
}

enum ExportSource {
    /// Nothing is left to fetch: all of it is in `chunk`.
    Nothing,
    /// A transfer, on this node or another one.
    Transfer(Transfer),
}

struct Transfer {
    groups: DataGroups,
    node: NodeId,
    token: u128,
}

impl Transfer {
    /// The transfer's file, if it is on this node. The lookup resets its idle timeout.
    fn here(&self) -> io::Result<Option<Arc<Source>>> {
        let local_node = self.groups.0.node;
        if self.node != local_node {
            return Ok(None);
        }
        let expired = || io::Error::other("it expired because it was not read in time");
        let source = self.groups.0.transfers.get(self.token, local_node);
        source.ok_or_else(expired).map(Some)
    }
}

impl Drop for Transfer {
    fn drop(&mut self) {
        // Free the slot now rather than when the transfer expires.
        let groups = self.groups.clone();
        let node = self.node;
        let token = self.token;
        if node == groups.0.node {
            groups.0.transfers.release(token, node);
            return;
        }
        if let Ok(runtime) = tokio::runtime::Handle::try_current() {
            runtime.spawn(async move { groups.release(node, token).await });
        }
    }
}

impl std::fmt::Debug for Export {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Export({} of {} bytes)", self.offset, self.bytes)
    }
}

impl Export {
    /// The next chunk; `None` at the end.
    ///
    /// # Errors
    /// If the replica that has the copy is lost, the export must be restarted.
    pub async fn next(&mut self) -> Result<Option<Bytes>, DataError> {
        if self.offset >= self.bytes {
            self.from = ExportSource::Nothing;
            return Ok(None);
        }
        let lost_error = |why: String| {
            tracing::info!(group = %self.group, why, "a copy of a database was lost");
            DataError::Unavailable(self.group)
        };
        if let ExportSource::Transfer(transfer) = &self.from {
            let local_source = transfer.here().map_err(|e| lost_error(e.to_string()))?;
            if self.chunk.is_empty() {
                self.chunk = match local_source {
                    Some(source) => {
                        let offset = self.offset;
                        tokio::task::spawn_blocking(move || source.chunk(offset))
                            .await
                            .unwrap_or_else(|e| Err(io::Error::other(e)))
                            .map_err(|e| lost_error(e.to_string()))?
                    }
                    None => {
                        let deadline = Instant::now() + CHUNK_TIMEOUT;
                        let node = transfer.node;
                        let token = transfer.token;
                        let chunk = transfer.groups.chunk(node, token, self.offset, deadline);
                        chunk.await.map_err(|e| lost_error(e.to_string()))?
                    }
                };
            }
        }
        let len = self.chunk.len().min(EXPORT_CHUNK_BYTES);
        let chunk = self.chunk.split_to(len);
        if chunk.is_empty() {
            return Err(lost_error("it is truncated".into()));
        }
        self.offset += chunk.len() as u64;
        Ok(Some(chunk))
    }
}

impl DataGroups {
    /// Exports a linearizable copy of a database as an SQLite file. It is empty if the database was never written to.
    #[boxed_future]
    pub async fn export(
        &self,
        database: &DatabaseId,
        deadline: Instant,
    ) -> Result<Export, DataError> {
        self.export_for(CopyFor::Client, database, deadline).await
    }

    /// Like [`Self::export`], including the platform's tables.
    #[boxed_future]
    pub async fn export_whole(
        &self,
        database: &DatabaseId,
        deadline: Instant,
    ) -> Result<Export, DataError> {
        self.export_for(CopyFor::Backup, database, deadline).await
    }

    /// Like [`Self::export`], for the archive of one Durable Object whose SQL database has at most `max_bytes`.
    #[boxed_future]
    pub async fn export_object(
        &self,
        database: &DatabaseId,
        key: ObjectKey,
        max_bytes: u64,
        deadline: Instant,
    ) -> Result<Export, DataError> {
        self.export_for(CopyFor::Object { key, max_bytes }, database, deadline)
            .await
    }

    async fn export_for(
        &self,
        copy_for: CopyFor,
        database: &DatabaseId,
        deadline: Instant,
    ) -> Result<Export, DataError> {
        let group = self.group_of(database)?;
        let fallback = match self.serving_replica(group) {
            None => DataError::Unavailable(group),
            Some(replica) => {
                let try_until = attempt_deadline(deadline, self.tries());
                let copied = self.copy_here(group, &replica, database, copy_for, try_until);
                match copied.await.and_then(|copy| self.export_local(group, copy)) {
                    Ok(export) => return Ok(export),
                    Err(error) => error,
                }
            }
        };
        let request = Request::Copy {
            group,
            database: database.clone(),
            copy_for,
        };
        let forwarded = self.forward_read(group, &request, deadline, fallback);
        match forwarded.await? {
            (Response::Copied(copied), node) => {
                Ok(self.export_transfer(group, node, copied.token, copied.bytes))
            }
            (Response::NoDatabase { .. }, _) => self.export_local(group, None),
            _ => Err(DataError::Unavailable(group)),
        }
    }

    pub(super) fn export_transfer(
        &self,
        group: GroupId,
        node: NodeId,
        token: u128,
        bytes: u64,
    ) -> Export {
        let groups = self.clone();
        Export {
            bytes,
            group,
            offset: 0,
            chunk: Bytes::new(),
            from: ExportSource::Transfer(Transfer {
                groups,
                node,
                token,
            }),
        }
    }

    /// Exports a local copy through a transfer, as for another node.
    fn export_local(
        &self,
        group: GroupId,
        database_copy: Option<DatabaseCopy>,
    ) -> Result<Export, DataError> {
        let Some(database_copy) = database_copy else {
            let chunk = empty_file();
            return Ok(Export {
                bytes: chunk.len() as u64,
                group,
                offset: 0,
                chunk,
                from: ExportSource::Nothing,
            });
        };
        let node = self.0.node;
        let source = Source::File(database_copy.copy.into());
        let token = self
            .0
            .transfers
            .put(source, node)
            .ok_or(DataError::Unavailable(group))?;
        Ok(self.export_transfer(group, node, token, database_copy.backup.bytes))
    }

    /// Copies a database of this node's replica; `None` when it does not exist.
    pub(super) async fn copy_here(
        &self,
        group: GroupId,
        replica: &Replica,
        id: &DatabaseId,
        copy_for: CopyFor,
        deadline: Instant,
    ) -> Result<Option<DatabaseCopy>, DataError> {
        let unavailable = || DataError::Unavailable(group);
        let start_by = deadline.min(Instant::now() + BEGIN_TIMEOUT);
        match copy_for {
            CopyFor::Client | CopyFor::Backup | CopyFor::Object { .. } => {
                let queue = replica.machine.queue_of(id);
                let confirmed = replica.group.confirm_in(queue, start_by).await;
                confirmed.map_err(|fault| DataError::from_read_fault(group, fault))?;
            }
            CopyFor::Replica(index) => {
                if !replica.group.wait_applied(index, start_by).await {
                    return Err(unavailable());
                }
            }
        }
        let limiter = self.0.copies.limiter(copy_for);
        let permit = limiter
            .acquire(&id.namespace, start_by)
            .await
            .map_err(|_| unavailable())?;
        let databases = replica.machine.databases().ok_or_else(unavailable)?;
        // Read the index first, so that the copy contains at least these entries.
        let at = replica.group.applied_index();
        let groups = self.clone();
        let id = id.clone();
        let machine = Arc::clone(&replica.machine);
        let database_copy = tokio::task::spawn_blocking(move || {
            let Some(info) = databases.find(&id) else {
                return Ok(None);
            };
            if let Some(why) = info.fenced {
                return Err(DataError::Fenced(why));
            }
            if !groups.0.copies.has_room(info.bytes) {
                return Err(DataError::Full(group));
            }
            let copy_error = |error: &dyn std::fmt::Display| {
                tracing::warn!(%group, database = %id, %error, "a database cannot be copied");
                DataError::Unavailable(group)
            };
            let copy = groups
                .0
                .copies
                .new_file(Some(permit))
                .map_err(|e| copy_error(&e))?;
            let began = Instant::now();
            let backup = match copy_for {
                CopyFor::Object { key, max_bytes } => {
                    databases.archive_object(&id, key, max_bytes, copy.path())
                }
                CopyFor::Client => databases.export(&id, copy.path()),
                CopyFor::Backup | CopyFor::Replica(_) => databases.backup(&id, copy.path()),
            };
            let backup = backup.map_err(|e| {
                machine.queue_repair(&id);
                match e {
                    SaveFault::Engine(EngineFault::Damaged(_)) => {
                        DataError::Fenced("its file is damaged".into())
                    }
                    SaveFault::Engine(EngineFault::Full) => DataError::Full(group),
                    SaveFault::Io(error) if error.kind() == io::ErrorKind::StorageFull => {
                        DataError::Full(group)
                    }
                    other => copy_error(&other),
                }
            })?;
            let Some(mut backup) = backup else {
                return Ok(None);
            };
            match copy_for {
                CopyFor::Client => {
                    backup.bytes = make_plain(copy.path()).map_err(|e| copy_error(&e))?;
                    groups.bill(&id, began);
                }
                CopyFor::Backup => {
                    backup.bytes = make_readable(copy.path()).map_err(|e| copy_error(&e))?;
                }
                CopyFor::Object { .. } => groups.bill(&id, began),
                CopyFor::Replica(_) => {}
            }
            Ok(Some(DatabaseCopy { copy, backup, at }))
        })
        .await
        .unwrap_or_else(|_| Err(unavailable()))?;
        if database_copy.is_some() {
            self.0.metrics.exports.inc();
        }
        Ok(database_copy)
    }

    /// Copies a database for another node to fetch.
    pub(super) async fn copy_for(
        &self,
        group: GroupId,
        id: &DatabaseId,
        copy_for: CopyFor,
        to: NodeId,
        deadline: Instant,
    ) -> Result<Response, DataError> {
        let replica = self.require_replica(group)?;
        let at = replica.group.applied_index();
        let database_copy = self.copy_here(group, &replica, id, copy_for, deadline);
        let Some(database_copy) = database_copy.await? else {
            return Ok(Response::NoDatabase { at });
        };
        let Backup { bytes, sum, .. } = database_copy.backup;
        let source = Source::File(database_copy.copy.into());
        let token = self.0.transfers.put(source, to);
        Ok(Response::Copied(Copied {
            token: token.ok_or(DataError::Unavailable(group))?,
            bytes,
            sum,
            at: database_copy.at,
        }))
    }
}
