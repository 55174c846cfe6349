//! The files of a namespace: quotas, records, and enough copies of each file. `orama_cluster::files` stores the
//! bytes.
//!
//! The namespace's database records each file and its *holders*, the nodes that store a copy. The record is written
//! only after the copies are complete, so every recorded file can be read. Only a restore leaves records without
//! holders, for the files that its backup lacks.

mod errors;
mod handover;
mod holders;
pub(crate) mod host;
mod kv_and_r2;
mod lost;
mod metrics;
mod placement;
mod public;
mod rebalance;
mod record;
mod replication;
mod sweep;
mod unfinished;
mod url_signature;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use orama_cluster::files::{OpenFile, Writer};
use orama_cluster::membership::stored::NodeData;
use orama_cluster::{Cluster, FileError, Files, ProposeError};
use orama_proto::api::kv_and_r2::PART_FILE_NAME;
use orama_proto::file::FileId;
use orama_proto::journal::UsedResource;
use orama_proto::limits::{FILE_COPIES, FILE_MAX_BYTES, FILE_NAME_MAX_BYTES};
use orama_proto::quotas::Limit;
use orama_proto::sql::{DatabaseId, SqlError};
use orama_proto::topology::NodeState;
use orama_proto::{Namespace, NodeId};
use prometheus::Registry;

pub use errors::api_error;

use crate::database::{Sql, SqlCaller};
use crate::last_uses::LastUses;
use crate::metadata::NamespaceFlag;
use crate::tenant_limit::{Permit, TenantLimit};
use handover::FileHandover;
use kv_and_r2::ReadSessions;
use metrics::Metrics;
use public::UrlKeys;
use unfinished::{Room, Unfinished};

pub use kv_and_r2::{ListObjects, ObjectWriter, PutObject};
pub use public::PublicUrl;
pub use record::FileRecord;
pub(crate) use url_signature::UrlKey;

/// The maximum number of concurrent uploads on a node.
const UPLOADS_MAX: usize = 64;
/// How many of them one namespace may have.
const UPLOADS_PER_NAMESPACE: usize = UPLOADS_MAX / 2;
/// How long an upload waits for a slot.
const SLOT_TIMEOUT: Duration = Duration::from_secs(10);
/// The random bytes at the end of every part. They give it a content id of its own, so that no file is ever shared.
const SALT_BYTES: u64 = 16;

#[derive(Debug, thiserror::Error)]
pub enum StorageError {
    /// The namespace has no such file.
    #[error("File not found: {0:?}")]
    NotFound(String),
    /// The contents are stored under a name that the upload must not replace.
    #[error("the same contents are already stored as {0:?}, and a file has only one name")]
    OtherName(String),
    /// The file is too long.
    #[error("a file has at most {FILE_MAX_BYTES} bytes")]
    TooLarge,
    #[error(
        "the files of the namespace may have {limit} bytes together, and this one does not fit"
    )]
    Quota { limit: u64 },
    /// Too much replaced content is in its grace period.
    #[error(
        "more than {0} bytes of objects were replaced or deleted in the last hour: try again later"
    )]
    Churn(u64),
    #[error("the object was replaced or deleted more than an hour ago, or has no such range")]
    VersionGone,
    /// A part arrived after its upload ended. Applications match on this message of Cloudflare.
    #[error("uploadPart: The specified multipart upload does not exist. (10024)")]
    UploadGone,
    #[error("the namespace is being restored")]
    Restoring,
    #[error("the contents were lost: the backup that this namespace was restored from lacks them")]
    Lost,
    /// A name, a key or an option is invalid.
    #[error("{0}")]
    Invalid(String),
    /// A public URL has an invalid signature, has expired, or was revoked.
    #[error("{0}")]
    Address(&'static str),
    /// A public URL names a key or an epoch that this node does not know. It may be valid once the node has caught up.
    #[error("the signature does not match this URL, or its key was retired")]
    UnknownSignature,
    /// A public URL cannot be signed.
    #[error(transparent)]
    Unsigned(Box<orama_proto::ApiError>),
    /// Too many uploads are in progress.
    #[error(
        "this node takes {UPLOADS_MAX} uploads at once, and {UPLOADS_PER_NAMESPACE} of one namespace"
    )]
    Busy,
    /// No second node, or none in a second zone, took a copy.
    #[error("no other node or zone could take a copy of the file: it was not stored")]
    NoCopy,
    /// The local disk or the file's replicas failed.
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
    uploads: Arc<TenantLimit>,
    unfinished: Unfinished,
    lost: parking_lot::Mutex<lost::LostFiles>,
    read_sessions: ReadSessions,
    uses: Arc<LastUses>,
    url_keys: UrlKeys,
}

impl Storage {
    pub(crate) fn new(
        files: Files,
        cluster: Cluster,
        sql: Sql,
        uses: Arc<LastUses>,
        url_keys: UrlKeys,
        max_bytes: u64,
        registry: &Registry,
    ) -> Result<Self, prometheus::Error> {
        let metrics = Metrics::register(registry)?;
        Ok(Self(Arc::new(Inner {
            files,
            cluster,
            sql,
            max_bytes,
            unfinished: Unfinished::new(metrics.unfinished.clone()),
            lost: parking_lot::Mutex::default(),
            read_sessions: ReadSessions::new(metrics.kv_read_sessions.clone()),
            metrics,
            uploads: TenantLimit::register(
                "uploads",
                UPLOADS_MAX,
                UPLOADS_PER_NAMESPACE,
                registry,
            )?,
            uses,
            url_keys,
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

    /// Begins an upload. `announced` is its length, if known.
    ///
    /// # Errors
    /// An upload that cannot fit is rejected here.
    pub async fn begin(
        &self,
        caller: SqlCaller<'_>,
        announced: Option<u64>,
    ) -> Result<Upload, StorageError> {
        let slot = self.0.upload_slot(caller.namespace).await?;
        let mut upload = self.begin_without_slot(caller, announced).await?;
        upload.slot = Some(slot);
        Ok(upload)
    }

    /// Begins an upload that takes its slot only in [`Upload::finish`]. The caller bounds the number of such uploads.
    async fn begin_without_slot(
        &self,
        caller: SqlCaller<'_>,
        announced: Option<u64>,
    ) -> Result<Upload, StorageError> {
        let inner = &self.0;
        let used = inner.used(caller).await?;
        let upload = Upload {
            storage: self.clone(),
            writer: inner.files.write().await?,
            room: Room {
                quota: inner.quota(caller.namespace),
                used,
                replaced: 0,
            },
            slot: None,
            is_restore: inner.cluster.meta().is_restoring(caller.namespace.as_str()),
            keeps_name: false,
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
        let database = self.0.database(caller).await?;
        let opened = self
            .0
            .files
            .read(&database, id, record.holders.for_reading()?)
            .await?;
        Ok((record, opened))
    }

    /// Records a read as the file's last use. Backups do not call this.
    pub fn record_read(&self, namespace: &Namespace, record: &FileRecord) {
        self.0
            .uses
            .record(namespace, UsedResource::File(record.cid.clone()));
    }

    /// The record of a file.
    pub async fn status(
        &self,
        caller: SqlCaller<'_>,
        cid: &str,
    ) -> Result<FileRecord, StorageError> {
        match self.0.find(caller, cid).await? {
            // Parts of objects cannot be pinned, shared or removed as files.
            (record, _) if record.name == PART_FILE_NAME => Err(StorageError::NotFound(record.cid)),
            (record, _) => Ok(record),
        }
    }

    /// How many nodes should have each file now.
    pub fn copies(&self) -> usize {
        self.0.copies()
    }

    /// Starts the tasks that keep enough copies, count lost files and delete unused files.
    pub(crate) fn start(&self) -> [tokio::task::AbortHandle; 3] {
        let inner = Arc::downgrade(&self.0);
        let for_sweep = Weak::clone(&inner);
        let handover = Arc::new(FileHandover::new(Weak::clone(&inner)));
        self.0.cluster.register_store(NodeData::Files, handover);
        [
            tokio::spawn(lost::run(Weak::clone(&inner))).abort_handle(),
            tokio::spawn(replication::run(inner)).abort_handle(),
            tokio::spawn(sweep::run(for_sweep)).abort_handle(),
        ]
    }
}

fn check_name(name: &str) -> Result<(), StorageError> {
    if name.len() > FILE_NAME_MAX_BYTES || name.contains(char::is_control) {
        Err(StorageError::Invalid(format!(
            "a file's name has at most {FILE_NAME_MAX_BYTES} bytes and no control characters"
        )))
    } else {
        Ok(())
    }
}

/// An upload in progress. Dropped before its end, it leaves nothing behind.
pub struct Upload {
    storage: Storage,
    writer: Writer,
    room: Room,
    slot: Option<Permit>,
    is_restore: bool,
    keeps_name: bool,
}

impl Upload {
    fn check(&self, bytes: u64) -> Result<(), StorageError> {
        // A restore uploads the parts of objects as files, with their salt.
        if bytes > FILE_MAX_BYTES + SALT_BYTES {
            return Err(StorageError::TooLarge);
        }
        if bytes > self.room.for_one_write() {
            Err(StorageError::Quota {
                limit: self.room.quota,
            })
        } else {
            Ok(())
        }
    }

    /// Whether [`Self::finish`] fails instead of renaming a file that has the same contents.
    pub fn keep_name(&mut self, keeps_name: bool) {
        self.keeps_name = keeps_name;
    }

    /// Appends bytes to the file.
    pub async fn write(&mut self, bytes: Bytes) -> Result<(), StorageError> {
        self.check(self.writer.bytes() + bytes.len() as u64)?;
        Ok(self.writer.write(bytes).await?)
    }

    /// Stores the file. When this returns, the file is complete on at least two nodes in two zones (where there are two)
    /// and can be read through any node. Without `pin` it is deleted after a day.
    pub async fn finish(
        self,
        caller: SqlCaller<'_>,
        name: &str,
        pin: bool,
    ) -> Result<FileRecord, StorageError> {
        check_name(name)?;
        let inner = &self.storage.0;
        let _slot = match self.slot {
            Some(slot) => slot,
            None => inner.upload_slot(caller.namespace).await?,
        };
        inner.set_flag(NamespaceFlag::FILES, caller).await?;
        let database = inner.database(caller).await?;
        let (id, bytes) = self.writer.finish(&database).await?;
        let nodes = inner.replicate(&database, id).await?;
        let record = FileRecord::new(id, name, bytes, pin, nodes);
        if self.is_restore {
            inner.change(caller, vec![record.restore_op()]).await?;
        } else {
            inner.record(caller, &record, self.keeps_name).await?;
        }
        inner.metrics.uploaded.inc_by(bytes);
        Ok(record)
    }
}

impl Inner {
    async fn upload_slot(&self, namespace: &Namespace) -> Result<Permit, StorageError> {
        let slot = tokio::time::timeout(SLOT_TIMEOUT, self.uploads.acquire(namespace)).await;
        slot.map_err(|_| StorageError::Busy)
    }

    async fn set_flag(
        &self,
        flag: NamespaceFlag,
        caller: SqlCaller<'_>,
    ) -> Result<(), StorageError> {
        let marked = flag.set(self.cluster.meta(), caller.namespace).await;
        marked.map_err(StorageError::Unmarked)
    }

    fn quota(&self, namespace: &Namespace) -> u64 {
        let meta = self.cluster.meta();
        meta.size_limit(namespace, Limit::FileBytes, self.max_bytes)
    }

    /// The members that are neither lost nor leaving.
    fn staying(&self) -> BTreeSet<NodeId> {
        let topology = self.cluster.topology();
        let lost = self.cluster.replaceable_members();
        let members = topology.nodes.values();
        let staying = members.filter(|m| m.state != NodeState::Leaving && !lost.contains(&m.id));
        staying.map(|member| member.id).collect()
    }

    fn copies(&self) -> usize {
        let topology = self.cluster.topology();
        let nodes = topology.nodes.values();
        let staying = nodes.filter(|node| node.state != NodeState::Leaving);
        staying.count().clamp(1, FILE_COPIES)
    }

    /// The members that can take a copy of a new file now, with their states.
    fn reachable(&self) -> BTreeMap<NodeId, NodeState> {
        let topology = self.cluster.topology();
        let this_node = self.cluster.node_id();
        let linked = self.cluster.linked().into_iter();
        let members = linked.chain(topology.nodes.get(&this_node).cloned());
        let staying = members.filter(|member| {
            member.state != NodeState::Leaving && !self.cluster.is_impaired(member.id)
        });
        staying.map(|member| (member.id, member.state)).collect()
    }

    /// Replicates a new file from this node, and returns its holders. If this node is not a holder, the sweep deletes
    /// its copy.
    async fn replicate(
        &self,
        database: &DatabaseId,
        id: FileId,
    ) -> Result<Vec<NodeId>, StorageError> {
        let this_node = self.cluster.node_id();
        let locations = self.cluster.locations(false).await;
        let copy = async |node| {
            let files = &self.files;
            node == this_node || files.copy_to(node, database, id, this_node).await.is_ok()
        };
        let members = self.reachable();
        let is_draining = |node| members.get(&node) != Some(&NodeState::Active);
        let healthy = members
            .keys()
            .copied()
            .filter(|node| self.cluster.is_healthy(*node));
        let preferred = placement::by_preference(id, healthy, &[], &locations, is_draining);
        let mut tried = Vec::from_iter(preferred.take(FILE_COPIES));
        let copied = join_all(tried.iter().map(|node| copy(*node))).await;
        let holders = tried
            .iter()
            .zip(copied)
            .filter_map(|(node, has_copy)| has_copy.then_some(*node));
        let mut holders = Vec::from_iter(holders);
        // Try more nodes until there are enough copies and zones. The preferred nodes may have full disks.
        loop {
            let mut candidates = Vec::from_iter(self.reachable().into_keys());
            // A member that began to leave during the copying may be gone before the record names it.
            holders.retain(|node| candidates.contains(node));
            let zones = placement::zones(&candidates, &locations).min(2);
            let copies = self.staying().len().clamp(1, 2);
            if holders.len() >= copies && placement::zones(&holders, &locations) >= zones {
                return Ok(holders);
            }
            candidates.retain(|node| !tried.contains(node));
            let next = placement::by_preference(id, candidates, &holders, &locations, is_draining)
                .next()
                .ok_or(StorageError::NoCopy)?;
            tried.push(next);
            holders.extend(copy(next).await.then_some(next));
        }
    }
}
