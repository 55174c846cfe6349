//! Writes an object: first its content, then its key and the content's record in one transaction.

use std::time::Instant;

use bytes::Bytes;
use data_encoding::HEXLOWER;
use md5::{Digest, Md5};
use orama_cluster::files::Writer;
use orama_proto::api::kv_and_r2::{ObjectInfo, Store, StoreKind};
use orama_proto::file::CHUNK_BYTES;
use orama_proto::limits::{
    FILE_MAX_BYTES, OBJECT_INLINE_MAX_BYTES, OBJECT_METADATA_MAX_BYTES, OBJECT_UPLOAD_DAYS,
};
use orama_proto::sql::SqlValue;
use ring::digest;
use serde::Deserialize;
use serde_json::json;
use uuid::Uuid;

use super::{DELETE, check_length, key_args, now_millis};
use crate::database::SqlCaller;
use crate::database::tables::{GuardedTransaction, Headroom, params, platform_op};
use crate::metadata::NamespaceFlag;
use crate::storage::record::DATABASE_TIMEOUT;
use crate::storage::unfinished::{Room, Share};
use crate::storage::{FileRecord, Inner, SALT_BYTES, Storage, StorageError};
use crate::tenant_limit::Permit;

/// The limit for recording a part. [`Guard::Quota`] checks the quota instead, because it rolls the whole write back.
const NO_LIMIT: u64 = u64::MAX;

const INSERT: &str = "INSERT INTO _orama_objects VALUES (NULL, ?, ?, ?, ?, ?, ?, ?, ?, ?)";
const INSERT_PART: &str = "INSERT INTO _orama_object_parts VALUES (?1, ?2, 0, ?3)";
const SPACE: &str = "SELECT bytes AS freed, (SELECT ifnull(sum(bytes), 0) FROM _orama_objects \
    CROSS JOIN _orama_object_parts USING (version) CROSS JOIN _orama_files USING (cid) \
    WHERE store = ?1 AND key = ?2) AS replaced FROM _orama_objects_freed";

// The statements of the guards.
const CHECK_QUOTA: &str = "UPDATE _orama_files_total SET bytes = NULL WHERE bytes > ?1";
const CHECK_CONDITION: &str = "UPDATE _orama_objects_freed SET bytes = NULL WHERE NOT ifnull(( \
    SELECT (?4 IS NULL OR EXISTS (SELECT 1 FROM json_each(?4) WHERE atom IN (etag, '*'))) \
    AND NOT EXISTS (SELECT 1 FROM json_each(?5) WHERE atom IN (etag, '*')) \
    AND ifnull(uploaded < ?6, 1) AND ifnull(uploaded > ?7, 1) \
    FROM _orama_objects WHERE store = ?1 AND key = ?2 AND (expires IS NULL OR expires > ?3) \
    ), ?4 IS NULL AND ?7 IS NULL)";

/// A precondition of a write.
#[derive(Debug, Clone, Copy)]
pub(super) enum Guard {
    /// The current object passes the write's [`Condition`].
    Condition,
    /// The multipart upload, and the parts that the write names, still exist.
    UploadExists,
    /// The namespace's files are within their quota.
    Quota,
}

/// A write, without its content.
#[derive(Deserialize)]
pub struct PutObject {
    pub store: Store,
    #[serde(default)]
    pub key: String,
    #[serde(default)]
    pub metadata: String,
    /// In Unix milliseconds.
    pub expires: Option<u64>,
    pub condition: Option<Condition>,
    pub checksum: Option<Checksum>,
}

/// Tests of the current object's ETag and upload time, which must all pass. A missing object fails `matches` and
/// `after`.
#[derive(Deserialize)]
pub struct Condition {
    matches: Option<Vec<String>>,
    differs: Option<Vec<String>>,
    before: Option<i64>,
    after: Option<i64>,
}

/// The digest that the content must have.
#[derive(Deserialize)]
pub struct Checksum {
    algorithm: String,
    pub(super) hex: String,
}

impl Checksum {
    /// The algorithm, or `None` for MD5, which every write computes.
    pub(super) fn sha(&self) -> Result<Option<&'static digest::Algorithm>, StorageError> {
        match self.algorithm.as_str() {
            "md5" => Ok(None),
            "sha1" => Ok(Some(&digest::SHA1_FOR_LEGACY_USE_ONLY)),
            "sha256" => Ok(Some(&digest::SHA256)),
            "sha384" => Ok(Some(&digest::SHA384)),
            "sha512" => Ok(Some(&digest::SHA512)),
            _ => Err(StorageError::Invalid("unknown checksum algorithm".into())),
        }
    }
}

#[derive(Default, Deserialize)]
struct Space {
    /// Bytes in their grace period.
    freed: u64,
    /// Bytes that this write will free.
    replaced: u64,
}

impl PutObject {
    /// Describes the object as a new version.
    pub(super) fn info(&self, size: u64, etag: String) -> ObjectInfo {
        let uploaded = now_millis();
        ObjectInfo {
            key: self.key.clone(),
            version: Uuid::new_v4().simple().to_string(),
            size,
            etag,
            uploaded,
            expires: if self.store.kind == StoreKind::Uploads {
                Some(uploaded + OBJECT_UPLOAD_DAYS * 86_400_000)
            } else {
                self.expires
            },
            metadata: self.metadata.clone(),
        }
    }

    /// Adds the statements that check the condition and replace the key.
    pub(super) fn replace_key(
        &self,
        transaction: &mut GuardedTransaction<Guard>,
        info: &ObjectInfo,
        value: Vec<u8>,
    ) -> Result<(), StorageError> {
        check_length("the metadata", &info.metadata, OBJECT_METADATA_MAX_BYTES)?;
        let key = key_args(&self.store, &self.key)?;
        let op =
            |sql, args: Vec<SqlValue>| platform_op(sql, key.iter().cloned().chain(args).collect());
        if let Some(condition) = &self.condition {
            let args = params![
                info.uploaded,
                condition.matches.as_ref().map(|etags| json!(etags)),
                condition.differs.as_ref().map(|etags| json!(etags)),
                condition.before,
                condition.after,
            ];
            transaction.push_guard(Guard::Condition, op(CHECK_CONDITION, args));
        }
        let row = params![
            &info.version,
            info.size,
            &info.etag,
            info.uploaded,
            info.expires,
            &info.metadata,
            value,
        ];
        transaction.extend([op(DELETE, Vec::new()), op(INSERT, row)]);
        Ok(())
    }
}

/// A write in progress. Dropped before its end, it changes nothing.
pub struct ObjectWriter<'a> {
    inner: &'a Inner,
    caller: SqlCaller<'a>,
    put: PutObject,
    pub(super) size: u64,
    md5: Md5,
    sha: Option<digest::Context>,
    /// The content while it is small enough for the database.
    inline: Vec<u8>,
    /// The file that holds larger content, and the quota at its start.
    file: Option<(Writer, Room)>,
    slot: Option<Permit>,
}

impl Storage {
    /// Begins to write an object.
    pub fn put_object<'a>(
        &'a self,
        caller: SqlCaller<'a>,
        put: PutObject,
    ) -> Result<ObjectWriter<'a>, StorageError> {
        self.0.check_writable(caller.namespace)?;
        let sha = put.checksum.as_ref().map_or(Ok(None), Checksum::sha)?;
        Ok(ObjectWriter {
            inner: &self.0,
            caller,
            put,
            size: 0,
            md5: Md5::new(),
            sha: sha.map(digest::Context::new),
            inline: Vec::new(),
            file: None,
            slot: None,
        })
    }
}

impl ObjectWriter<'_> {
    /// Takes one of the node's upload slots if the content is in a file. Otherwise [`Self::finish`] takes it.
    pub async fn take_slot(&mut self) -> Result<(), StorageError> {
        if self.file.is_some() && self.slot.is_none() {
            self.slot = Some(self.inner.upload_slot(self.caller.namespace).await?);
        }
        Ok(())
    }

    /// Appends bytes to the content.
    pub async fn write(&mut self, bytes: Bytes) -> Result<(), StorageError> {
        self.size += bytes.len() as u64;
        // Completing a multipart upload only relinks files, so even a small part needs one.
        let inline_max = if self.put.store.kind == StoreKind::Uploads {
            0
        } else {
            OBJECT_INLINE_MAX_BYTES
        };
        if self.file.is_none() && self.size > inline_max {
            self.move_to_file().await?;
        }
        // Hashing a large value in one go would block the thread.
        for chunk in bytes.chunks(CHUNK_BYTES) {
            self.md5.update(chunk);
            self.sha.iter_mut().for_each(|sha| sha.update(chunk));
            match &mut self.file {
                None => self.inline.extend_from_slice(chunk),
                _ if self.size > FILE_MAX_BYTES => return Err(StorageError::TooLarge),
                Some((_, room)) if self.size + SALT_BYTES > room.for_one_write() => {
                    let limit = self.inner.quota(self.caller.namespace);
                    return Err(StorageError::Quota { limit });
                }
                Some((file, _)) => file.write(bytes.slice_ref(chunk)).await?,
            }
        }
        Ok(())
    }

    /// Counts the content among the namespace's unfinished streams, unless it is inline.
    pub(super) fn count_in(&self, share: &mut Share<'_>) -> Result<(), StorageError> {
        if let Some((_, room)) = &self.file
            && !share.grow_to(self.size, *room)
        {
            let limit = self.inner.quota(self.caller.namespace);
            return Err(StorageError::Quota { limit });
        }
        Ok(())
    }

    async fn move_to_file(&mut self) -> Result<(), StorageError> {
        let inner = self.inner;
        let caller = self.caller;
        let space = inner.rows::<Space>(caller, SPACE, key_args(&self.put.store, &self.put.key)?);
        let (mut space, used) = futures::try_join!(space, inner.used(caller))?;
        let space = space.pop().unwrap_or_default();
        if space.freed > inner.max_bytes {
            inner.metrics.objects_throttled.inc();
            return Err(StorageError::Churn(inner.max_bytes));
        }
        let room = Room {
            quota: inner.quota(caller.namespace),
            used,
            replaced: space.replaced,
        };
        let mut file = inner.files.write().await?;
        file.write(std::mem::take(&mut self.inline).into()).await?;
        self.file = Some((file, room));
        Ok(())
    }

    /// Stores the object. Returns `None` if its condition failed.
    pub async fn finish(mut self) -> Result<Option<ObjectInfo>, StorageError> {
        self.take_slot().await?;
        let inner = self.inner;
        let caller = self.caller;
        let etag = HEXLOWER.encode(&self.md5.finalize());
        let info = self.put.info(self.size, etag);
        if let Some(expected) = &self.put.checksum {
            let sha = self.sha.map(|sha| HEXLOWER.encode(sha.finish().as_ref()));
            let actual = sha.as_ref().unwrap_or(&info.etag);
            if !expected.hex.eq_ignore_ascii_case(actual) {
                let message = format!("checksum mismatch: the content has {actual}");
                return Err(StorageError::Invalid(message));
            }
        }
        let mut transaction = GuardedTransaction::default();
        self.put.replace_key(&mut transaction, &info, self.inline)?;
        self.put.tie_to_upload(&mut transaction, info.uploaded);
        inner.set_flag(NamespaceFlag::FILES, caller).await?;
        if let Some((mut file, _)) = self.file {
            inner.set_flag(NamespaceFlag::OBJECT_PARTS, caller).await?;
            let salt: [u8; SALT_BYTES as usize] = Uuid::new_v4().into_bytes();
            file.write(salt.to_vec().into()).await?;
            let database = inner.database(caller).await?;
            let (id, bytes) = file.finish(&database).await?;
            let holders = inner.replicate(&database, id).await?;
            let record = FileRecord::new(id, "", bytes, true, holders);
            let part = params![&record.cid, &info.version, info.size];
            transaction.push(platform_op(INSERT_PART, part));
            transaction.push(record.insert_op(NO_LIMIT));
            let quota = params![inner.quota(caller.namespace)];
            transaction.push_guard(Guard::Quota, platform_op(CHECK_QUOTA, quota));
            inner.metrics.uploaded.inc_by(bytes);
        }
        let is_stored = inner.commit_object(caller, transaction).await?;
        let store = &self.put.store;
        inner.read_sessions.note_write(caller.namespace, store);
        if !is_stored && self.put.upload().is_some() {
            return Err(StorageError::UploadGone);
        }
        Ok(is_stored.then_some(info))
    }
}

impl Inner {
    /// Commits a write. Returns false if its condition failed, or if its upload has ended.
    pub(super) async fn commit_object(
        &self,
        caller: SqlCaller<'_>,
        transaction: GuardedTransaction<Guard>,
    ) -> Result<bool, StorageError> {
        let deadline = Instant::now() + DATABASE_TIMEOUT;
        let written = self
            .sql
            .execute_guarded(caller, transaction, Headroom::None, deadline);
        let Err(failure) = written.await else {
            self.metrics.objects_written.inc();
            return Ok(true);
        };
        match failure.guard {
            Some(Guard::Condition | Guard::UploadExists) => Ok(false),
            Some(Guard::Quota) => Err(StorageError::Quota {
                limit: self.quota(caller.namespace),
            }),
            None => Err(StorageError::Record(failure.error)),
        }
    }
}
