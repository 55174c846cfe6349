//! Lists stores and keys, with one index lookup for each result.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use orama_proto::api::kv_and_r2::{ObjectInfo, ObjectPage, Store, StoreKind};
use orama_proto::limits::{MIB, OBJECT_KEY_MAX_BYTES, OBJECTS_LISTED};
use serde::Deserialize;

use super::{check_length, key_args, now_millis};
use crate::database::SqlCaller;
use crate::database::tables::params;
use crate::storage::{Storage, StorageError};

/// A page ends early once it has this much metadata.
const PAGE_METADATA_BYTES: usize = 2 * MIB;

const STORES: &str = "WITH RECURSIVE walk (name) AS (SELECT min(store) FROM _orama_objects UNION ALL \
    SELECT (SELECT min(store) FROM _orama_objects WHERE store > name) FROM walk WHERE name < ?1 LIMIT ?2) \
    SELECT name FROM walk WHERE name < ?1";

/// Walks the keys with the prefix ?2, starting at ?4. From a key that contains the delimiter ?3, it jumps past all keys
/// with the same common prefix: 0xff sorts after every byte of UTF-8. The row after a full page is marked as `extra`.
const KEYS: &str = "WITH RECURSIVE walk (id, position, bytes) AS ( \
        SELECT (SELECT id FROM _orama_objects WHERE store = ?1 AND key >= CAST(?4 AS TEXT) \
            AND key < ?2 || x'ff' AND (expires IS NULL OR expires > ?5) ORDER BY key LIMIT 1), 0, 0 \
        UNION ALL \
        SELECT (SELECT id FROM _orama_objects WHERE store = ?1 AND key > ifnull(substr(CAST(previous.key AS BLOB), 1, \
                octet_length(?2) + nullif(instr(substr(CAST(previous.key AS BLOB), octet_length(?2) + 1), ?3), 0) \
                + length(?3) - 1) || x'ff', previous.key) \
            AND key < ?2 || x'ff' AND (expires IS NULL OR expires > ?5) ORDER BY key LIMIT 1), \
            position + 1, bytes + octet_length(previous.metadata) \
        FROM walk CROSS JOIN _orama_objects AS previous USING (id) WHERE position < ?6 AND bytes < ?7) \
    SELECT key, version, size, etag, uploaded, expires, metadata, position >= ?6 OR bytes >= ?7 AS extra \
    FROM walk CROSS JOIN _orama_objects USING (id)";

/// Selects a page of keys. An empty text has no effect.
#[derive(Deserialize)]
pub struct ListObjects {
    pub store: Store,
    #[serde(default)]
    pub prefix: String,
    #[serde(default)]
    pub delimiter: String,
    /// Only keys that sort after this one.
    #[serde(default)]
    pub after: String,
    #[serde(default)]
    pub cursor: String,
    pub limit: Option<u64>,
}

#[derive(Deserialize)]
struct Row {
    #[serde(flatten)]
    info: ObjectInfo,
    extra: u8,
}

impl ListObjects {
    /// The lower bound of the page's keys.
    fn start(&self) -> Result<Vec<u8>, StorageError> {
        let cursor = URL_SAFE_NO_PAD
            .decode(&self.cursor)
            .map_err(|_| StorageError::Invalid("the cursor is invalid".into()))?;
        let mut after = self.after.clone().into_bytes();
        after.extend((!self.after.is_empty()).then_some(0u8));
        Ok(cursor.max(after).max(self.prefix.clone().into_bytes()))
    }

    fn common_prefix<'a>(&self, key: &'a str) -> Option<&'a str> {
        let rest = key
            .strip_prefix(&self.prefix)
            .filter(|_| !self.delimiter.is_empty())?;
        key.get(..self.prefix.len() + rest.find(&self.delimiter)? + self.delimiter.len())
    }
}

impl Storage {
    /// The KV namespaces and buckets that have keys.
    pub async fn list_stores(&self, caller: SqlCaller<'_>) -> Result<Vec<String>, StorageError> {
        #[derive(Deserialize)]
        struct StoreRow {
            name: String,
        }
        // The stores of multipart uploads sort last, and are left out.
        let args = params![StoreKind::Uploads.prefix(), OBJECTS_LISTED];
        let stores: Vec<StoreRow> = self.0.rows(caller, STORES, args).await?;
        Ok(stores.into_iter().map(|store| store.name).collect())
    }

    /// Returns a page of keys from one snapshot of the store.
    pub async fn list_objects(
        &self,
        caller: SqlCaller<'_>,
        list: &ListObjects,
    ) -> Result<ObjectPage, StorageError> {
        let limit = list.limit.unwrap_or(OBJECTS_LISTED as u64);
        if !(1..=OBJECTS_LISTED as u64).contains(&limit) {
            let rule = format!("limit must be from 1 to {OBJECTS_LISTED}");
            return Err(StorageError::Invalid(rule));
        }
        check_length("the delimiter", &list.delimiter, OBJECT_KEY_MAX_BYTES)?;
        let mut args = key_args(&list.store, &list.prefix)?;
        let delimiter = Some(list.delimiter.as_bytes()).filter(|bytes| !bytes.is_empty());
        args.extend(params![
            delimiter,
            list.start()?,
            now_millis(),
            limit,
            PAGE_METADATA_BYTES
        ]);
        let mut page = ObjectPage::default();
        let mut next_start = Vec::<u8>::new();
        for Row { info, extra } in self.0.rows::<Row>(caller, KEYS, args).await? {
            if extra == 1 {
                page.cursor = Some(URL_SAFE_NO_PAD.encode(&next_start));
            } else if let Some(prefix) = list.common_prefix(&info.key) {
                next_start = [prefix.as_bytes(), &[0xff]].concat();
                page.prefixes.push(prefix.to_owned());
            } else {
                next_start = [info.key.as_bytes(), &[0]].concat();
                page.objects.push(info);
            }
        }
        Ok(page)
    }
}
