//! Copies of whole databases: for clients that export one, for replicas that rebuild one.
//!
//! A copy is a file of its own, made by SQLite's backup while applying goes on. It is
//! deleted when nobody needs it, and at the next start after a crash.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use orama_proto::sql::DatabaseId;
use orama_proto::{GroupId, NodeId};
use prometheus::IntGauge;

use super::limiter::{ConcurrencyLimiter, Limits, Permit};
use super::transfers::Source;
use super::wire::{Copied, CopyFor, Request, Response};
use super::{DataError, DataGroups, Replica, share_of};
use crate::disk;
use orama_sql::{Backup, empty_file, make_plain, make_readable};

/// How many copies clients may have on a node; a copy counts until it was read.
pub(super) const CLIENT_COPIES: Limits = Limits {
    at_once: 4,
    of_one: 2,
    waiting: 64,
};
/// The same for other replicas. They have places of their own, so that no client keeps a replica
/// from being rebuilt.
const REPLICA_COPIES: Limits = Limits {
    at_once: 4,
    of_one: 4,
    waiting: 64,
};
/// A copy is handed out in pieces of at most this many bytes, so that a slow receiver asks often
/// enough: one that takes none for [`super::transfers::TRANSFER_TIMEOUT`] is given up.
const HANDED_BYTES: usize = 64 << 10;
/// Whether a copy can be made at all must be known within this time. Making it may take minutes.
const BEGIN_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a piece may take to arrive.
const PIECE_TIMEOUT: Duration = Duration::from_secs(10);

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
    pub(super) room: Option<Permit>,
}

impl TempCopy {
    pub(super) fn path(&self) -> &Path {
        &self.path
    }
}

impl Drop for TempCopy {
    fn drop(&mut self) {
        let (path, room) = (std::mem::take(&mut self.path), self.room.take());
        let delete = move || {
            if let Err(error) = std::fs::remove_file(&path)
                && error.kind() != io::ErrorKind::NotFound
            {
                tracing::warn!(path = %path.display(), %error, "a copy was not deleted");
            }
            // Its place is free when its bytes are.
            drop(room);
        };
        // A large file takes a while to delete: not on a thread that others wait for. Should the
        // runtime end before, the next start deletes it.
        match tokio::runtime::Handle::try_current() {
            Ok(runtime) => drop(runtime.spawn_blocking(delete)),
            Err(_) => delete(),
        }
    }
}

/// A database's copy.
pub(super) struct Made {
    pub(super) copy: TempCopy,
    pub(super) backup: Backup,
    /// Everything up to this entry is in it.
    pub(super) at: u64,
}

impl Copies {
    pub(super) fn new(groups: &Path, waiting: &IntGauge) -> Self {
        let gate = |limits| Arc::new(ConcurrencyLimiter::new(limits, waiting.clone()));
        Self {
            dir: groups.join("copies"),
            for_clients: gate(CLIENT_COPIES),
            for_replicas: gate(REPLICA_COPIES),
            next: AtomicU64::new(0),
        }
    }

    /// Deletes what an earlier process left behind. Blocks.
    pub(super) fn sweep(&self) -> io::Result<()> {
        match std::fs::remove_dir_all(&self.dir) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            _ => Ok(()),
        }
    }

    /// A path for a new file. Blocks.
    pub(super) fn place(&self, room: Option<Permit>) -> io::Result<TempCopy> {
        disk::make_dir(&self.dir)?;
        let number = self.next.fetch_add(1, Ordering::Relaxed);
        Ok(TempCopy {
            path: self.dir.join(format!("{number}.db")),
            room,
        })
    }

    fn gate(&self, copy_for: CopyFor) -> &Arc<ConcurrencyLimiter> {
        match copy_for {
            CopyFor::Client | CopyFor::Backup => &self.for_clients,
            CopyFor::Replica(_) => &self.for_replicas,
        }
    }

    /// How many copies clients may have made at present.
    #[cfg(test)]
    pub(super) fn free_for_clients(&self) -> usize {
        self.for_clients.free()
    }

    pub(super) fn has_room(&self, bytes: u64) -> bool {
        let dir = self.dir.parent().unwrap_or(&self.dir);
        disk::leaves(dir, bytes, disk::BULK_RESERVED_BYTES)
    }
}

/// A copy of a database, to be read piece by piece. One of which nothing is taken for half a
/// minute is lost.
pub struct Export {
    /// Its length in bytes.
    pub bytes: u64,
    group: GroupId,
    offset: u64,
    /// Bytes that were fetched and not handed out yet.
    piece: Bytes,
    from: From,
}

enum From {
    /// Nothing is left to fetch: all of it is in `piece`.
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
    /// The transfer's file if it is on this node. Asking for it keeps it from being thrown away.
    fn here(&self) -> io::Result<Option<Arc<Source>>> {
        let here = self.groups.0.node;
        if self.node != here {
            return Ok(None);
        }
        let gone = || io::Error::other("it expired because it was not read in time");
        let source = self.groups.0.transfers.get(self.token, here);
        source.ok_or_else(gone).map(Some)
    }
}

impl Drop for Transfer {
    fn drop(&mut self) {
        // It would be thrown away after a while; this frees the place at once.
        let (groups, node, token) = (self.groups.clone(), self.node, self.token);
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
    /// The next piece; `None` at the end.
    ///
    /// # Errors
    /// If the replica that has the copy is lost, the export must be restarted.
    pub async fn next(&mut self) -> Result<Option<Bytes>, DataError> {
        if self.offset >= self.bytes {
            self.from = From::Nothing;
            return Ok(None);
        }
        let lost = |why: String| {
            tracing::info!(group = %self.group, why, "a copy of a database was lost");
            DataError::Unavailable(self.group)
        };
        if let From::Transfer(parcel) = &self.from {
            let here = parcel.here().map_err(|e| lost(e.to_string()))?;
            if self.piece.is_empty() {
                self.piece = match here {
                    Some(source) => {
                        let offset = self.offset;
                        tokio::task::spawn_blocking(move || source.piece(offset))
                            .await
                            .unwrap_or_else(|e| Err(io::Error::other(e)))
                            .map_err(|e| lost(e.to_string()))?
                    }
                    None => {
                        let deadline = Instant::now() + PIECE_TIMEOUT;
                        let (node, token) = (parcel.node, parcel.token);
                        let piece = parcel.groups.piece(node, token, self.offset, deadline);
                        piece.await.map_err(|e| lost(e.to_string()))?
                    }
                };
            }
        }
        let piece = self.piece.split_to(self.piece.len().min(HANDED_BYTES));
        if piece.is_empty() {
            return Err(lost("it is truncated".into()));
        }
        self.offset += piece.len() as u64;
        Ok(Some(piece))
    }
}

impl DataGroups {
    /// A consistent copy of a whole database, as an SQLite file; linearizable. Of a database
    /// that was never written to it is one with nothing in it.
    pub async fn export(
        &self,
        database: &DatabaseId,
        deadline: Instant,
    ) -> Result<Export, DataError> {
        self.copied_for(CopyFor::Client, database, deadline).await
    }

    /// The same with the tables that the platform keeps in it. Every member must know
    /// [`Release::BACKUPS`](orama_proto::topology::Release::BACKUPS).
    pub async fn export_whole(
        &self,
        database: &DatabaseId,
        deadline: Instant,
    ) -> Result<Export, DataError> {
        self.copied_for(CopyFor::Backup, database, deadline).await
    }

    async fn copied_for(
        &self,
        copy_for: CopyFor,
        database: &DatabaseId,
        deadline: Instant,
    ) -> Result<Export, DataError> {
        let group = self.group_of(database)?;
        let fallback = match self.replica(group) {
            None => DataError::Unavailable(group),
            Some(replica) => {
                let try_until = share_of(deadline, self.tries());
                let made = self.copy_here(group, &replica, database, copy_for, try_until);
                match made.await.and_then(|made| self.local(group, made)) {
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
        match self.ask_read(group, &request, deadline, fallback).await? {
            (Response::Copied(copied), node) => {
                Ok(self.parcel(group, node, copied.token, copied.bytes))
            }
            (Response::NoDatabase { .. }, _) => self.local(group, None),
            _ => Err(DataError::Unavailable(group)),
        }
    }

    pub(super) fn parcel(&self, group: GroupId, node: NodeId, token: u128, bytes: u64) -> Export {
        let groups = self.clone();
        Export {
            bytes,
            group,
            offset: 0,
            piece: Bytes::new(),
            from: From::Transfer(Transfer {
                groups,
                node,
                token,
            }),
        }
    }

    /// An export of a copy that was made here. It waits to be fetched, like one for another node.
    fn local(&self, group: GroupId, made: Option<Made>) -> Result<Export, DataError> {
        let Some(made) = made else {
            let piece = empty_file();
            return Ok(Export {
                bytes: piece.len() as u64,
                group,
                offset: 0,
                piece,
                from: From::Nothing,
            });
        };
        let node = self.0.node;
        let token = self.0.transfers.put(Source::File(made.copy.into()), node);
        let token = token.ok_or(DataError::Unavailable(group))?;
        Ok(self.parcel(group, node, token, made.backup.bytes))
    }

    /// Copies a database of this node's replica; `None` when it does not exist.
    pub(super) async fn copy_here(
        &self,
        group: GroupId,
        replica: &Replica,
        id: &DatabaseId,
        copy_for: CopyFor,
        deadline: Instant,
    ) -> Result<Option<Made>, DataError> {
        let unavailable = || DataError::Unavailable(group);
        let begun = deadline.min(Instant::now() + BEGIN_TIMEOUT);
        match copy_for {
            CopyFor::Client | CopyFor::Backup => {
                let queue = replica.keeper.queue_of(id);
                let confirmed = replica.group.confirm_in(queue, begun).await;
                confirmed.map_err(|fault| DataError::of_read(group, fault))?;
            }
            CopyFor::Replica(index) => {
                if !replica.group.wait_applied(index, begun).await {
                    return Err(unavailable());
                }
            }
        }
        let gate = self.0.copies.gate(copy_for);
        let room = gate.turn(&id.namespace, begun).await;
        let room = room.map_err(|_| unavailable())?;
        let databases = replica.keeper.databases().ok_or_else(unavailable)?;
        // Before the copy is begun: it has at least this much.
        let at = replica.group.applied_index();
        let (groups, id) = (self.clone(), id.clone());
        let keeper = Arc::clone(&replica.keeper);
        let made = tokio::task::spawn_blocking(move || {
            let Some(known) = databases.find(&id) else {
                return Ok(None);
            };
            if let Some(why) = known.fenced {
                return Err(DataError::Fenced(why));
            }
            if !groups.0.copies.has_room(known.bytes) {
                return Err(DataError::Full(group));
            }
            let failed = |error: &dyn std::fmt::Display| {
                tracing::warn!(%group, database = %id, %error, "a database cannot be copied");
                DataError::Unavailable(group)
            };
            let copy = groups.0.copies.place(Some(room)).map_err(|e| failed(&e))?;
            let began = Instant::now();
            let backup = databases.backup(&id, copy.path()).map_err(|e| {
                keeper.noticed(&id);
                failed(&e)
            })?;
            let Some(mut backup) = backup else {
                return Ok(None);
            };
            match copy_for {
                CopyFor::Client => {
                    backup.bytes = make_plain(copy.path()).map_err(|e| failed(&e))?;
                    groups.bill(&id, began);
                }
                CopyFor::Backup => {
                    backup.bytes = make_readable(copy.path()).map_err(|e| failed(&e))?;
                }
                CopyFor::Replica(_) => {}
            }
            Ok(Some(Made { copy, backup, at }))
        });
        let made = made.await.unwrap_or_else(|_| Err(unavailable()))?;
        if made.is_some() {
            self.0.metrics.exports.inc();
        }
        Ok(made)
    }

    /// The same for another node, which fetches it.
    pub(super) async fn copy_for(
        &self,
        group: GroupId,
        id: &DatabaseId,
        copy_for: CopyFor,
        to: NodeId,
        deadline: Instant,
    ) -> Result<Response, DataError> {
        let unavailable = || DataError::Unavailable(group);
        let replica = self.replica(group).ok_or_else(unavailable)?;
        let at = replica.group.applied_index();
        let made = self.copy_here(group, &replica, id, copy_for, deadline);
        let Some(made) = made.await? else {
            return Ok(Response::NoDatabase { at });
        };
        let Backup { bytes, sum, .. } = made.backup;
        let token = self.0.transfers.put(Source::File(made.copy.into()), to);
        Ok(Response::Copied(Copied {
            token: token.ok_or_else(unavailable)?,
            bytes,
            sum,
            at: made.at,
        }))
    }
}
