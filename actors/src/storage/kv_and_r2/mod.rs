//! The object store behind KV and R2: keys in the namespace's database, and large values in files. The guarantees are
//! in `../OVERVIEW.md`.

mod batch;
pub(super) mod host;
mod list;
mod local_reads;
mod metadata;
mod multipart;
mod read;
mod usage;
mod write;

use std::time::{Duration, Instant};

use orama_proto::api::kv_and_r2::Store;
use orama_proto::limits::{OBJECT_KEY_MAX_BYTES, OBJECT_STORE_MAX_BYTES, OBJECTS_LISTED};
use orama_proto::sql::{DatabaseId, SqlOp, SqlValue};
use orama_proto::{Namespace, RequestId, Timestamp};
use serde::de::IgnoredAny;

use super::{Inner, Storage, StorageError};
use crate::database::SqlCaller;
use crate::database::tables::{params, platform_op};
use crate::metadata::NamespaceFlag;

pub use list::ListObjects;
pub(super) use local_reads::ReadSessions;
pub use write::{ObjectWriter, PutObject};

/// Keys that one transaction deletes. This many of the longest keys fit into a log entry.
const DELETE_BATCH: usize = 500;
/// The time limit for deleting one database's expired objects, so that repairs are not delayed.
const EXPIRY_TIMEOUT: Duration = Duration::from_secs(5);

const DELETE: &str = "DELETE FROM _orama_objects WHERE store = ?1 AND key = ?2";
const EXPIRED: &str = "SELECT id FROM _orama_objects WHERE expires <= ?1 LIMIT ?2";
const DELETE_EXPIRED: &str = "DELETE FROM _orama_objects \
    WHERE id IN (SELECT id FROM _orama_objects WHERE expires <= ?1 ORDER BY expires, id LIMIT ?2)";

fn now_millis() -> u64 {
    Timestamp::now().0 / 1000
}

fn check_length(what: &str, value: &str, limit: usize) -> Result<(), StorageError> {
    match value.len() {
        bytes if bytes > limit => Err(StorageError::Invalid(format!(
            "{what} has {bytes} bytes, the limit is {limit}"
        ))),
        _ => Ok(()),
    }
}

/// Validates a store and a key, and returns them as the first two arguments of a statement.
fn key_args(store: &Store, key: &str) -> Result<Vec<SqlValue>, StorageError> {
    let store = store.to_string();
    check_length("the store's name", &store, OBJECT_STORE_MAX_BYTES)?;
    check_length("the key", key, OBJECT_KEY_MAX_BYTES)?;
    Ok(params![store, key])
}

impl Storage {
    /// Deletes the keys that exist.
    pub async fn delete_objects(
        &self,
        caller: SqlCaller<'_>,
        store: &Store,
        keys: &[String],
    ) -> Result<(), StorageError> {
        if keys.len() > OBJECTS_LISTED {
            let rule = format!("one call deletes at most {OBJECTS_LISTED} keys");
            return Err(StorageError::Invalid(rule));
        }
        let ops = keys
            .iter()
            .map(|key| Ok(platform_op(DELETE, key_args(store, key)?)))
            .collect::<Result<Vec<SqlOp>, StorageError>>()?;
        self.0.check_writable(caller.namespace)?;
        let database = self.0.database(caller).await?;
        for batch in ops.chunks(DELETE_BATCH) {
            self.0.maintain(&database, batch.to_vec()).await?;
            self.0.read_sessions.note_write(caller.namespace, store);
        }
        Ok(())
    }
}

impl Inner {
    fn check_writable(&self, namespace: &Namespace) -> Result<(), StorageError> {
        // A restore sends keys before their files, and a file that arrives after its key is gone would never be freed.
        let setting = |name| self.cluster.meta().setting(namespace, &name);
        match NamespaceFlag::RESTORING.name().and_then(setting) {
            Some(_) => Err(StorageError::Restoring),
            None => Ok(()),
        }
    }

    /// Frees the space of expired objects, which reads already skip.
    pub(super) async fn delete_expired_objects(
        &self,
        database: &DatabaseId,
    ) -> Result<(), StorageError> {
        if self.check_writable(&database.namespace).is_err() {
            return Ok(());
        }
        let request_id = RequestId::random();
        let caller = SqlCaller::new(&database.namespace, &request_id);
        let args = params![Timestamp::settled().0 / 1000, DELETE_BATCH];
        let deadline = Instant::now() + EXPIRY_TIMEOUT;
        while Instant::now() < deadline {
            let expired: Vec<IgnoredAny> = self.rows(caller, EXPIRED, args.clone()).await?;
            if expired.is_empty() {
                break;
            }
            let delete = platform_op(DELETE_EXPIRED, args.clone());
            self.maintain(database, vec![delete]).await?;
            self.metrics.objects_expired.inc_by(expired.len() as u64);
        }
        Ok(())
    }
}
