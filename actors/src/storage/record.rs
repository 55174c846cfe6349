//! The records of files in the namespace's own database.

use std::time::{Duration, Instant};

use orama_proto::file::FileId;
use orama_proto::limits::{FILE_UNPINNED_HOURS, FILES_LISTED, OBJECT_BACKUP_MAX_SECS};
use orama_proto::sql::{DatabaseId, OpDone, ReadOptions, SqlCode, SqlOp, SqlValue};
use orama_proto::topology::Release;
use orama_proto::{NodeId, RequestId, Timestamp};
use serde::Deserialize;
use serde::de::DeserializeOwned;

use super::holders::Holders;
use super::{Inner, Storage, StorageError, check_name};
use crate::database::SqlCaller;
use crate::database::tables::{Headroom, committed, params, platform_op, platform_query};

/// The timeout of each request to the database.
pub(super) const DATABASE_TIMEOUT: Duration = Duration::from_secs(10);

/// The `ends` of a pinned file that several uploads have stored. It is no count, because nothing tells a repeated delete
/// from that of another user.
const SHARED: u64 = i64::MAX as u64 - 1;
/// The same, if the uploads had different names.
const SHARED_UNDER_NAMES: u64 = SHARED + 1;

/// The insert itself checks the quota, so that concurrent uploads cannot exceed it together. ?8 is [`SHARED`], or NULL.
/// With ?9, it renames only a file that has expired.
const PUT: &str = "INSERT INTO _orama_files (cid, name, bytes, at, ends, holders) \
    SELECT ?1, ?2, ?3, ?4, ?5, ?6 \
    WHERE EXISTS (SELECT 1 FROM _orama_files WHERE cid = ?1) \
    OR (SELECT bytes FROM _orama_files_total) + ?3 <= ?7 \
    ON CONFLICT (cid) DO UPDATE SET name = excluded.name, holders = excluded.holders, \
    ends = CASE WHEN ends IS NULL OR ends >= ?8 OR excluded.ends IS NULL \
    THEN max(ifnull(ends, 0), ?8 + (name <> excluded.name)) ELSE excluded.ends END \
    WHERE NOT ?9 OR name = excluded.name OR ends <= ?4";
/// A restored database already has the file's name and dates.
const RESTORE: &str = "INSERT INTO _orama_files (cid, name, bytes, at, ends, holders) \
    VALUES (?1, ?2, ?3, ?4, ?5, ?6) ON CONFLICT (cid) DO UPDATE SET holders = excluded.holders";
const USED: &str = "SELECT bytes AS n FROM _orama_files_total";
const FIND: &str = "SELECT cid, name, bytes, at, ends, holders FROM _orama_files \
    WHERE cid = ?1 AND (ends IS NULL OR ends > ?2)";
/// `char(1)` is the name of the parts of objects. They are left out if ?4 is NULL.
const LIST: &str = "SELECT cid, name, bytes, at, ends, holders FROM _orama_files \
    WHERE cid > ?1 AND (ends IS NULL OR ends > ?2) \
    AND (name <> char(1) OR ifnull(ends, ?4) >= ?4) ORDER BY cid LIMIT ?3";
const LIST_BY_NAME: &str = "SELECT cid, name, bytes, at, ends, holders FROM _orama_files \
    WHERE substr(name, 1, length(?1)) = ?1 AND (name, cid) > (?2, ?3) AND (ends IS NULL OR ends > ?4) \
    AND name <> char(1) ORDER BY name, cid LIMIT ?5";
/// A second pin may be for another upload.
const PIN: &str = "UPDATE _orama_files SET name = coalesce(?2, name), \
    ends = CASE WHEN ends IS NULL OR ends >= ?3 THEN max(ifnull(ends, 0), ?3 + (name <> coalesce(?2, name))) END \
    WHERE cid = ?1";
const REMOVE: &str = "DELETE FROM _orama_files WHERE cid = ?1";
const REMOVE_UNSHARED: &str = "DELETE FROM _orama_files WHERE cid = ?1 AND ifnull(ends, 0) < ?2";

/// The record of a file.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub struct FileRecord {
    pub cid: String,
    pub name: String,
    pub bytes: u64,
    at: u64,
    ends: Option<u64>,
    pub(super) holders: Holders,
}

impl FileRecord {
    pub(super) fn new(id: FileId, name: &str, bytes: u64, pin: bool, nodes: Vec<NodeId>) -> Self {
        let at = Timestamp::now().0;
        Self {
            cid: id.to_string(),
            name: name.to_owned(),
            bytes,
            at,
            ends: (!pin).then_some(at + FILE_UNPINNED_HOURS * 3_600_000_000),
            holders: Holders::new(nodes),
        }
    }

    /// The statement that records the file, unless all files would then exceed `limit`.
    pub(super) fn insert_op(&self, limit: u64) -> SqlOp {
        self.put_op(limit, None, false)
    }

    fn put_op(&self, limit: u64, shared: Option<u64>, keeps_name: bool) -> SqlOp {
        platform_op(
            PUT,
            [self.columns(), params![limit, shared, keeps_name]].concat(),
        )
    }

    /// The statement that records the file during a restore.
    pub(super) fn restore_op(&self) -> SqlOp {
        platform_op(RESTORE, self.columns())
    }

    fn columns(&self) -> Vec<SqlValue> {
        params![
            &self.cid,
            &self.name,
            self.bytes,
            self.at,
            self.ends,
            &self.holders
        ]
    }

    pub fn nodes(&self) -> Vec<NodeId> {
        self.holders.nodes()
    }

    pub fn stored_at(&self) -> Timestamp {
        Timestamp(self.at)
    }

    /// When the file expires, or `None` if it is pinned.
    pub fn expires_at(&self) -> Option<Timestamp> {
        self.ends.filter(|ends| *ends < SHARED).map(Timestamp)
    }

    /// Whether its name is that of only one of its uploads.
    pub fn has_several_names(&self) -> bool {
        self.ends == Some(SHARED_UNDER_NAMES)
    }
}

impl Inner {
    /// `None` until the upgrade has ended, because earlier releases would let a shared file expire.
    fn shared_mark(&self) -> Option<u64> {
        let is_upgraded = self.cluster.topology().all_nodes_support(Release::V0_4);
        is_upgraded.then_some(SHARED)
    }

    pub(super) async fn database(&self, caller: SqlCaller<'_>) -> Result<DatabaseId, StorageError> {
        let deadline = Instant::now() + DATABASE_TIMEOUT;
        let found = self.sql.database(caller.namespace, deadline).await;
        found.map_err(StorageError::Record)
    }

    pub(super) async fn rows<T: DeserializeOwned>(
        &self,
        caller: SqlCaller<'_>,
        sql: &'static str,
        args: Vec<SqlValue>,
    ) -> Result<Vec<T>, StorageError> {
        let read = ReadOptions::default();
        let deadline = Instant::now() + DATABASE_TIMEOUT;
        let query = platform_query(sql, args);
        let rows = self.sql.internal_rows(caller, query, read, deadline).await;
        rows.map_err(StorageError::Record)
    }

    pub(super) async fn change(
        &self,
        caller: SqlCaller<'_>,
        ops: Vec<SqlOp>,
    ) -> Result<Vec<OpDone>, StorageError> {
        let deadline = Instant::now() + DATABASE_TIMEOUT;
        let written = self
            .sql
            .execute_internal(caller, ops, Headroom::None, deadline)
            .await
            .map_err(StorageError::Record)?;
        committed(written.outcome).map_err(StorageError::Record)
    }

    /// Deletes rows or updates the holders of files. This may exceed the database's size limit: deletes free space, and
    /// the sweep deletes unrecorded copies.
    pub(super) async fn maintain(
        &self,
        database: &DatabaseId,
        ops: Vec<SqlOp>,
    ) -> Result<(), StorageError> {
        let request_id = RequestId::random();
        let deadline = Instant::now() + DATABASE_TIMEOUT;
        let written = self
            .sql
            .execute_in(database, &request_id, ops, Headroom::Platform, deadline)
            .await
            .map_err(StorageError::Record)?;
        committed(written.outcome).map_err(StorageError::Record)?;
        Ok(())
    }

    /// Bytes of all files of the namespace.
    pub(super) async fn used(&self, caller: SqlCaller<'_>) -> Result<u64, StorageError> {
        #[derive(Deserialize)]
        struct Sum {
            n: u64,
        }
        let sums: Vec<Sum> = self.rows(caller, USED, Vec::new()).await?;
        Ok(sums.first().map_or(0, |sum| sum.n))
    }

    pub(super) async fn find(
        &self,
        caller: SqlCaller<'_>,
        cid: &str,
    ) -> Result<(FileRecord, FileId), StorageError> {
        let missing = || StorageError::NotFound(cid.chars().take(100).collect());
        let id = FileId::parse(cid).map_err(|_| missing())?;
        let args = params![cid, Timestamp::now()];
        let mut found: Vec<FileRecord> = self.rows(caller, FIND, args).await?;
        found.pop().map(|record| (record, id)).ok_or_else(missing)
    }

    pub(super) async fn record(
        &self,
        caller: SqlCaller<'_>,
        record: &FileRecord,
        keeps_name: bool,
    ) -> Result<(), StorageError> {
        let limit = self.quota(caller.namespace);
        let put = record.put_op(limit, self.shared_mark(), keeps_name);
        let results = self.change(caller, vec![put]).await?;
        if results.first().is_some_and(|op| op.rows_affected > 0) {
            return Ok(());
        }
        Err(match self.find(caller, &record.cid).await {
            Ok((stored, _)) if keeps_name => StorageError::OtherName(stored.name),
            Ok(_) | Err(StorageError::NotFound(_)) => StorageError::Quota { limit },
            Err(error) => error,
        })
    }
}

impl Storage {
    /// Lists files in content ID order, starting after the cursor `after`. Parts of objects are listed only for
    /// a backup, which passes the age of its database snapshot in seconds.
    pub async fn list(
        &self,
        caller: SqlCaller<'_>,
        after: &str,
        snapshot_age: Option<u64>,
    ) -> Result<Vec<FileRecord>, StorageError> {
        let now = Timestamp::now();
        // A backup needs only the parts that were freed after its snapshot, or not at all.
        let earliest_end = snapshot_age
            .map(|age| (now.secs() + OBJECT_BACKUP_MAX_SECS).saturating_sub(age) * 1_000_000);
        let args = params![after, now, FILES_LISTED, earliest_end];
        self.0.rows(caller, LIST, args).await
    }

    /// Lists the files whose names start with `prefix`, ordered by name and content ID. `(name, cid)` is the
    /// pagination cursor.
    pub async fn list_by_name(
        &self,
        caller: SqlCaller<'_>,
        prefix: &str,
        (name, cid): (&str, &str),
        limit: usize,
    ) -> Result<Vec<FileRecord>, StorageError> {
        let args = params![prefix, name, cid, Timestamp::now(), limit];
        self.0.rows(caller, LIST_BY_NAME, args).await
    }

    /// Keeps a file until it is unpinned, and renames it if a name is given.
    pub async fn pin(
        &self,
        caller: SqlCaller<'_>,
        cid: &str,
        name: Option<&str>,
    ) -> Result<FileRecord, StorageError> {
        name.map_or(Ok(()), check_name)?;
        self.status(caller, cid).await?;
        let args = params![cid, name, self.0.shared_mark()];
        self.0.change(caller, vec![platform_op(PIN, args)]).await?;
        self.status(caller, cid).await
    }

    /// Removes a file from the namespace. Returns whether it existed.
    pub async fn remove(&self, caller: SqlCaller<'_>, cid: &str) -> Result<bool, StorageError> {
        // Look the file up first, because even an empty DELETE would create the platform's tables.
        match self.status(caller, cid).await {
            Err(StorageError::NotFound(_)) => return Ok(false),
            found => found?,
        };
        let ops = vec![platform_op(REMOVE, params![cid])];
        let results = self.0.change(caller, ops).await?;
        Ok(results.first().is_some_and(|op| op.rows_affected > 0))
    }

    /// Like [`Self::remove`], but it keeps a file that several uploads have stored. Returns whether the file is gone.
    pub(super) async fn remove_unshared(
        &self,
        caller: SqlCaller<'_>,
        cid: &str,
    ) -> Result<bool, StorageError> {
        let find = async || match self.status(caller, cid).await {
            Err(StorageError::NotFound(_)) => Ok(None),
            found => found.map(Some),
        };
        if find().await?.is_none() {
            return Ok(true);
        }
        let ops = vec![platform_op(REMOVE_UNSHARED, params![cid, SHARED])];
        let results = self.0.change(caller, ops).await?;
        let is_removed = results.first().is_some_and(|op| op.rows_affected > 0);
        Ok(is_removed || find().await?.is_none_or(|it| it.ends < Some(SHARED)))
    }
}

/// Whether the error means that the database cannot be reached at the moment.
pub(super) fn is_transient(error: &StorageError) -> bool {
    matches!(error, StorageError::Record(error)
        if matches!(error.code, SqlCode::Unavailable | SqlCode::Stale | SqlCode::OutcomeUnknown))
}
