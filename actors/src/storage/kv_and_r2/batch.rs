//! Writes many small objects in one transaction.

use base64::prelude::{BASE64_STANDARD, Engine};
use data_encoding::HEXLOWER;
use md5::{Digest, Md5};
use orama_proto::api::kv_and_r2::{InvalidStore, NewObject, Store, StoreKind};
use orama_proto::limits::{OBJECT_BATCH_MAX, OBJECT_BATCH_MAX_BYTES, OBJECT_INLINE_MAX_BYTES};

use super::PutObject;
use crate::database::SqlCaller;
use crate::database::tables::GuardedTransaction;
use crate::metadata::NamespaceFlag;
use crate::storage::{Storage, StorageError};

impl Storage {
    /// Stores all of the objects or none.
    pub async fn put_objects(
        &self,
        caller: SqlCaller<'_>,
        store: &Store,
        objects: Vec<NewObject>,
    ) -> Result<(), StorageError> {
        let count = objects.len();
        if !(1..=OBJECT_BATCH_MAX).contains(&count) {
            let rule = format!("one request writes 1 to {OBJECT_BATCH_MAX} objects");
            return Err(StorageError::Invalid(rule));
        }
        if store.kind == StoreKind::Uploads {
            return Err(StorageError::Invalid(InvalidStore.to_string()));
        }
        self.0.check_writable(caller.namespace)?;
        let mut transaction = GuardedTransaction::default();
        let mut bytes = 0;
        for (index, object) in objects.into_iter().enumerate() {
            let invalid =
                |problem: &str| StorageError::Invalid(format!("objects[{index}]: {problem}"));
            let value = BASE64_STANDARD.decode(&object.value_base64);
            let value = value.map_err(|_| invalid("the value is not base64"))?;
            let size = value.len() as u64;
            bytes += object.key.len() + object.metadata.len() + value.len();
            if size > OBJECT_INLINE_MAX_BYTES {
                return Err(invalid(&format!(
                    "the value has more than {OBJECT_INLINE_MAX_BYTES} bytes; write it with PUT /v1/objects/value"
                )));
            } else if bytes > OBJECT_BATCH_MAX_BYTES {
                return Err(invalid(&format!(
                    "the keys, metadata and values up to here have more than {OBJECT_BATCH_MAX_BYTES} bytes"
                )));
            }
            let put = PutObject {
                store: store.clone(),
                key: object.key,
                metadata: object.metadata,
                expires: object.expires,
                condition: None,
                checksum: None,
            };
            let info = put.info(size, HEXLOWER.encode(&Md5::digest(&value)));
            put.check_metadata()
                .and_then(|()| put.replace_key(&mut transaction, &info, value))
                .map_err(|error| invalid(&error.to_string()))?;
        }
        self.0.set_flag(NamespaceFlag::FILES, caller).await?;
        self.0.commit_object(caller, transaction).await?;
        // The commit has counted one.
        self.0.metrics.objects_written.inc_by(count as u64 - 1);
        self.0.read_sessions.note_write(caller.namespace, store);
        Ok(())
    }
}
