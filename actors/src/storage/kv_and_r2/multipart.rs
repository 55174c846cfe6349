//! Ends multipart uploads. An upload is the key `ID` of the store `uploads:BUCKET`, and its parts are the keys `ID/…`.

use std::collections::HashMap;

use orama_proto::api::kv_and_r2::{ObjectInfo, Store, StoreKind};
use orama_proto::sql::{SqlOp, SqlValue};
use serde::Deserialize;
use serde_json::json;

use super::write::Guard;
use super::{DELETE, PutObject, check_length, key_args};
use crate::database::SqlCaller;
use crate::database::tables::{GuardedTransaction, params, platform_op};
use crate::storage::{Inner, StorageError};

const ETAG_MAX_BYTES: usize = 64;

// '0' is the character after '/'.
const PARTS: &str = "SELECT version, size FROM _orama_objects WHERE store = ?1 AND key > ?2 || '/' AND key < ?2 || '0'";
const DELETE_PARTS: &str =
    "DELETE FROM _orama_objects WHERE store = ?1 AND key > ?2 || '/' AND key < ?2 || '0'";
/// A guard that fails unless the upload and all versions in ?4 still exist.
const CHECK_PARTS: &str = "UPDATE _orama_objects_freed SET bytes = NULL \
    WHERE NOT EXISTS (SELECT 1 FROM _orama_objects WHERE store = ?1 AND key = ?2 AND expires > ?3) \
    OR json_array_length(?4) <> (SELECT count(*) FROM _orama_objects \
    WHERE store = ?1 AND key > ?2 || '/' AND key < ?2 || '0' AND version IN (SELECT atom FROM json_each(?4)))";
const RELINK: &str = "UPDATE _orama_object_parts SET version = ?1, start = part.atom \
    FROM json_each(?2) AS part WHERE version = part.key";
const EXPIRE_WITH_UPLOAD: &str = "UPDATE _orama_objects \
    SET expires = (SELECT expires FROM _orama_objects WHERE store = ?1 AND key = ?2) WHERE store = ?1 AND key = ?3";

/// Joins the parts of an upload into an object.
#[derive(Deserialize)]
pub(super) struct Complete {
    #[serde(flatten)]
    put: PutObject,
    upload: String,
    /// The versions of the parts, in order.
    parts: Vec<String>,
    etag: String,
}

#[derive(Deserialize)]
struct Part {
    version: String,
    size: u64,
}

fn upload_args(bucket: &Store, upload: &str) -> Result<Vec<SqlValue>, StorageError> {
    if bucket.kind != StoreKind::R2 {
        return Err(StorageError::Invalid("the store is not a bucket".into()));
    }
    let uploads = Store {
        kind: StoreKind::Uploads,
        name: bucket.name.clone(),
    };
    key_args(&uploads, upload)
}

fn delete_upload(args: &[SqlValue]) -> [SqlOp; 2] {
    [DELETE, DELETE_PARTS].map(|sql| platform_op(sql, args.to_vec()))
}

impl PutObject {
    /// The upload of which this write is a part.
    pub(super) fn upload(&self) -> Option<&str> {
        let (upload, _) = self.key.split_once('/')?;
        (self.store.kind == StoreKind::Uploads).then_some(upload)
    }

    /// Adds the statements that keep a part from outliving its upload, which may end while the part is in flight.
    pub(super) fn tie_to_upload(&self, transaction: &mut GuardedTransaction<Guard>, now: u64) {
        let Some(upload) = self.upload() else {
            return;
        };
        let store = self.store.to_string();
        let check = params![&store, upload, now, json!([])];
        transaction.push_guard(Guard::UploadExists, platform_op(CHECK_PARTS, check));
        let expire = params![store, upload, &self.key];
        transaction.push(platform_op(EXPIRE_WITH_UPLOAD, expire));
    }
}

impl Inner {
    /// Returns `None` if the upload or one of the parts no longer exists.
    pub(super) async fn complete_upload(
        &self,
        caller: SqlCaller<'_>,
        request: Complete,
    ) -> Result<Option<ObjectInfo>, StorageError> {
        self.check_writable(caller.namespace)?;
        check_length("the ETag", &request.etag, ETAG_MAX_BYTES)?;
        let upload = upload_args(&request.put.store, &request.upload)?;
        let stored: Vec<Part> = self.rows(caller, PARTS, upload.clone()).await?;
        let sizes: HashMap<_, _> = stored
            .iter()
            .map(|part| (&part.version, part.size))
            .collect();
        let mut starts = HashMap::new();
        let mut size = 0u64;
        for version in &request.parts {
            let Some(part_size) = sizes.get(version) else {
                return Ok(None);
            };
            starts.insert(version, size);
            size += part_size;
        }
        let info = request.put.info(size, request.etag);
        let mut check = upload.clone();
        check.extend(params![info.uploaded, json!(request.parts)]);
        let mut transaction = GuardedTransaction::default();
        transaction.push_guard(Guard::UploadExists, platform_op(CHECK_PARTS, check));
        transaction.push(platform_op(RELINK, params![&info.version, json!(starts)]));
        transaction.extend(delete_upload(&upload));
        request
            .put
            .replace_key(&mut transaction, &info, Vec::new())?;
        let is_stored = self.commit_object(caller, transaction).await?;
        Ok(is_stored.then_some(info))
    }

    pub(super) async fn abort_upload(
        &self,
        caller: SqlCaller<'_>,
        store: &Store,
        upload: &str,
    ) -> Result<(), StorageError> {
        self.check_writable(caller.namespace)?;
        let ops = delete_upload(&upload_args(store, upload)?);
        self.maintain(&self.database(caller).await?, ops.into())
            .await
    }
}
