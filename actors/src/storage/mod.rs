//! The files of a namespace: quotas, records, and enough copies of each file. `orama_cluster::files` stores the
//! bytes.
//!
//! A file is recorded in the namespace's own database, with the nodes that have it. It is recorded only when
//! they have all of it, so that every recorded file can be read.

mod errors;
pub(crate) mod host;
mod metrics;
mod public;
mod record;
mod replication;
mod sweep;

use std::collections::BTreeSet;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures::future::join_all;
use orama_cluster::files::{OpenFile, Writer};
use orama_cluster::{Cluster, FileError, Files, ProposeError};
use orama_proto::file::FileId;
use orama_proto::journal::Used;
use orama_proto::limits::{FILE_COPIES, FILE_MAX_BYTES, FILE_NAME_MAX_BYTES};
use orama_proto::quotas::Limit;
use orama_proto::sql::SqlError;
use orama_proto::topology::{NodeState, Release};
use orama_proto::{Namespace, NodeId};
use prometheus::Registry;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use xxhash_rust::xxh3::xxh3_64;

pub use errors::api_error;
pub use host::FileStore;

use crate::database::{Sql, SqlCaller};
use crate::last_uses::Uses;
use crate::metadata::NamespaceFlag;
use metrics::Metrics;

pub use public::PublicUrl;
pub(crate) use public::Signer;
pub use record::FileRecord;

/// Uploads that a node takes at once.
const UPLOADS: usize = 64;
/// How long further uploads wait.
const PLACE_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug, thiserror::Error)]
pub enum StorageError {
    /// The namespace has no such file.
    #[error("File not found: {0:?}")]
    NotFound(String),
    /// The file is too long.
    #[error("a file has at most {FILE_MAX_BYTES} bytes")]
    TooLarge,
    #[error(
        "the files of the namespace may have {limit} bytes together, and this one does not fit"
    )]
    Quota { limit: u64 },
    /// The name of the file, or what was asked of its address, is not valid.
    #[error("{0}")]
    Name(String),
    /// A public address was not made here, or has ended.
    #[error("{0}")]
    Address(&'static str),
    /// Too many uploads are in progress.
    #[error("this node takes {UPLOADS} uploads at once")]
    Busy,
    /// Some nodes have an older release, which cannot store files or serve their public URLs.
    #[error("a node of the cluster runs an older release; this works once all are upgraded")]
    OlderRelease,
    /// No second node took a copy.
    #[error("no other node could take a copy of the file: it was not stored")]
    NoCopy,
    /// The disk failed, or the nodes that have the file.
    #[error(transparent)]
    File(#[from] FileError),
    /// The file's record could not be read or written.
    #[error("{0}")]
    Record(SqlError),
    /// The flag of the namespace could not be set.
    #[error(transparent)]
    Unmarked(ProposeError),
}

/// The files of the namespaces. Cheap to clone.
#[derive(Clone)]
pub struct Storage(Arc<Inner>);

struct Inner {
    files: Files,
    cluster: Cluster,
    sql: Sql,
    max_bytes: u64,
    metrics: Metrics,
    uploads: Arc<Semaphore>,
    uses: Arc<Uses>,
    signer: Signer,
    /// Whether the node's files are still needed, as last checked while it leaves.
    needed: tokio::sync::Mutex<Option<(Instant, Result<(), String>)>>,
}

impl Storage {
    pub(crate) fn new(
        files: Files,
        cluster: Cluster,
        sql: Sql,
        uses: Arc<Uses>,
        signer: Signer,
        max_bytes: u64,
        registry: &Registry,
    ) -> Result<Self, prometheus::Error> {
        Ok(Self(Arc::new(Inner {
            files,
            cluster,
            sql,
            max_bytes,
            metrics: Metrics::register(registry)?,
            uploads: Arc::new(Semaphore::new(UPLOADS)),
            uses,
            signer,
            needed: tokio::sync::Mutex::default(),
        })))
    }

    /// The quota of a namespace that has no lower limit.
    pub(crate) fn max_bytes(&self) -> u64 {
        self.0.max_bytes
    }

    /// The bytes of all files of a namespace.
    pub async fn used(&self, caller: SqlCaller<'_>) -> Result<u64, StorageError> {
        self.0.used(caller).await
    }

    /// Begins an upload, whose length may be known.
    ///
    /// # Errors
    /// An upload that cannot fit is rejected here.
    pub async fn begin(
        &self,
        caller: SqlCaller<'_>,
        announced: Option<u64>,
    ) -> Result<Upload, StorageError> {
        let inner = &self.0;
        let topology = inner.cluster.topology();
        if !topology.all_know(Release::LIVE) {
            return Err(StorageError::OlderRelease);
        }
        let place = Arc::clone(&inner.uploads).acquire_owned();
        let Ok(Ok(place)) = tokio::time::timeout(PLACE_TIMEOUT, place).await else {
            return Err(StorageError::Busy);
        };
        let used = inner.used(caller).await?;
        let limit = inner.quota(caller.namespace);
        let upload = Upload {
            storage: self.clone(),
            writer: inner.files.write()?,
            limit,
            left: limit.saturating_sub(used),
            _place: place,
        };
        upload.check(announced.unwrap_or(0))?;
        Ok(upload)
    }

    /// Opens a file for reading.
    pub async fn open(
        &self,
        caller: SqlCaller<'_>,
        cid: &str,
    ) -> Result<(FileRecord, OpenFile), StorageError> {
        let (record, id) = self.0.find(caller, cid).await?;
        let of = self.0.database(caller).await?;
        let opened = self.0.files.read(&of, id, record.nodes()).await?;
        Ok((record, opened))
    }

    /// Notes that somebody read a file, which a backup is not.
    pub fn note_read(&self, namespace: &Namespace, record: &FileRecord) {
        self.0.uses.note(namespace, Used::File(record.cid.clone()));
    }

    /// The record of a file.
    pub async fn status(
        &self,
        caller: SqlCaller<'_>,
        cid: &str,
    ) -> Result<FileRecord, StorageError> {
        self.0.find(caller, cid).await.map(|(record, _)| record)
    }

    /// Lists files by their content ids, after a given one.
    pub async fn list(
        &self,
        caller: SqlCaller<'_>,
        after: &str,
    ) -> Result<Vec<FileRecord>, StorageError> {
        self.0.list(caller, after).await
    }

    /// Lists the files whose names start with `prefix`, by name and content id, after a given pair of these.
    pub async fn list_by_name(
        &self,
        caller: SqlCaller<'_>,
        prefix: &str,
        after: (&str, &str),
        limit: usize,
    ) -> Result<Vec<FileRecord>, StorageError> {
        self.0.list_by_name(caller, prefix, after, limit).await
    }

    /// Keeps a file until it is unpinned, and renames it if a name is given.
    pub async fn pin(
        &self,
        caller: SqlCaller<'_>,
        cid: &str,
        name: Option<&str>,
    ) -> Result<FileRecord, StorageError> {
        name.map_or(Ok(()), checked_name)?;
        self.0.find(caller, cid).await?;
        self.0.pin(caller, cid, name).await?;
        self.status(caller, cid).await
    }

    /// Removes a file from the namespace. Returns whether it existed.
    pub async fn remove(&self, caller: SqlCaller<'_>, cid: &str) -> Result<bool, StorageError> {
        self.0.remove(caller, cid).await
    }

    /// How many nodes should have each file now.
    pub fn copies(&self) -> usize {
        self.0.copies()
    }

    /// Starts the tasks that keep enough copies and delete unused files.
    pub(crate) fn start(&self) -> [tokio::task::AbortHandle; 2] {
        let inner = Arc::downgrade(&self.0);
        let (swept, leaving) = (Weak::clone(&inner), Weak::clone(&inner));
        self.0.cluster.before_leaving(Arc::new(move || {
            let inner = leaving.upgrade();
            Box::pin(async move {
                match inner {
                    Some(inner) => inner.may_leave().await,
                    None => Ok(()),
                }
            })
        }));
        [
            tokio::spawn(replication::run(inner)).abort_handle(),
            tokio::spawn(sweep::run(swept)).abort_handle(),
        ]
    }
}

fn checked_name(name: &str) -> Result<(), StorageError> {
    match name.len() > FILE_NAME_MAX_BYTES || name.contains(char::is_control) {
        true => Err(StorageError::Name(format!(
            "a file's name has at most {FILE_NAME_MAX_BYTES} bytes and no control characters"
        ))),
        false => Ok(()),
    }
}

/// An upload in progress. Dropped before its end, it leaves nothing behind.
pub struct Upload {
    storage: Storage,
    writer: Writer,
    limit: u64,
    /// Bytes that the namespace may still store.
    left: u64,
    _place: OwnedSemaphorePermit,
}

impl Upload {
    fn check(&self, bytes: u64) -> Result<(), StorageError> {
        if bytes > FILE_MAX_BYTES {
            return Err(StorageError::TooLarge);
        }
        match bytes > self.left {
            true => Err(StorageError::Quota { limit: self.limit }),
            false => Ok(()),
        }
    }

    /// Appends bytes to the file.
    pub async fn write(&mut self, bytes: Bytes) -> Result<(), StorageError> {
        self.check(self.writer.bytes() + bytes.len() as u64)?;
        Ok(self.writer.write(bytes).await?)
    }

    /// Stores the file. When this returns, the file is complete on at least two nodes (where there are two) and
    /// can be read through any. Without `pin` it is deleted after a day.
    pub async fn finish(
        self,
        caller: SqlCaller<'_>,
        name: &str,
        pin: bool,
    ) -> Result<FileRecord, StorageError> {
        checked_name(name)?;
        let inner = &self.storage.0;
        let marked = NamespaceFlag::FILES.set(inner.cluster.meta(), caller.namespace);
        marked.await.map_err(StorageError::Unmarked)?;
        let of = inner.database(caller).await?;
        let (id, bytes) = self.writer.finish(&of).await?;
        let here = inner.cluster.node_id();
        // A worker's copy does not count: it is deleted after a while.
        let kept_here = usize::from(!inner.cluster.is_worker());
        let mut others = inner.others(id);
        let further = others.split_off(others.len().min(inner.copies().saturating_sub(kept_here)));
        // If there are other nodes that stay, one of them must have the file too.
        let needed = inner.staying().len().min(2).saturating_sub(kept_here);
        let copies = others
            .iter()
            .map(|node| inner.files.copy_to(*node, &of, id, here));
        let copied = join_all(copies).await;
        let took = others.iter().zip(&copied).filter(|(_, done)| done.is_ok());
        let mut nodes: Vec<NodeId> = took.map(|(node, _)| *node).collect();
        for node in further {
            if nodes.len() >= needed.max(1) {
                break;
            }
            // Further nodes are tried, because the disks of the first ones may be full.
            let copied = inner.files.copy_to(node, &of, id, here).await;
            nodes.extend(copied.is_ok().then_some(node));
        }
        if nodes.len() < needed {
            return Err(StorageError::NoCopy);
        }
        nodes.extend((kept_here > 0).then_some(here));
        let record = FileRecord::new(id, name, bytes, pin, nodes);
        inner.record(caller, &record).await?;
        inner.metrics.uploaded.inc_by(bytes);
        Ok(record)
    }
}

impl Inner {
    fn quota(&self, namespace: &Namespace) -> u64 {
        let meta = self.cluster.meta();
        meta.size_limit(namespace, Limit::FileBytes, self.max_bytes)
    }

    /// Members that are not lost and do not leave.
    fn staying(&self) -> BTreeSet<NodeId> {
        let (topology, lost) = (self.cluster.topology(), self.cluster.lost());
        let members = topology.nodes.values();
        let stay = members.filter(|m| m.state != NodeState::Leaving && !lost.contains(&m.id));
        stay.map(|member| member.id).collect()
    }

    fn copies(&self) -> usize {
        let topology = self.cluster.topology();
        let nodes = topology.nodes.values();
        let stay = nodes.filter(|node| node.state != NodeState::Leaving);
        stay.count().clamp(1, FILE_COPIES)
    }

    /// All members, in an order that differs from file to file, so that each gets its share of the files.
    fn by_preference(&self, id: FileId) -> Vec<NodeId> {
        let mut nodes: Vec<NodeId> = self.cluster.topology().nodes.keys().copied().collect();
        nodes.sort_by_key(|node| xxh3_64(format!("{id}{node}").as_bytes()));
        nodes
    }

    /// Nodes that can take copies of a new file, besides this one. Those that take no new data come last.
    fn others(&self, id: FileId) -> Vec<NodeId> {
        let linked = self.cluster.linked();
        let state = |node: &NodeId| linked.iter().find(|m| m.id == *node).map(|m| m.state);
        let mut nodes = self.by_preference(id);
        nodes.retain(|node| state(node).is_some_and(|state| state != NodeState::Leaving));
        nodes.sort_by_key(|node| state(node) != Some(NodeState::Active));
        nodes
    }
}
