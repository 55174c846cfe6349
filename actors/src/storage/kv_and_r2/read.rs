//! Looks up an object, and streams its content.

use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use futures::{Stream, StreamExt, TryStreamExt, stream};
use orama_cluster::FileError;
use orama_cluster::files::Verification;
use orama_proto::api::kv_and_r2::{ObjectInfo, Store};
use orama_proto::file::{CHUNK_BYTES, FileId};
use serde::Deserialize;

use super::{key_args, now_millis};
use crate::database::SqlCaller;
use crate::database::tables::{blob, params};
use crate::storage::holders::Holders;
use crate::storage::{Storage, StorageError};

const FIND: &str = "SELECT key, version, size, etag, uploaded, expires, metadata, iif(?4, value, x'') AS value \
    FROM _orama_objects WHERE store = ?1 AND key = ?2 AND (expires IS NULL OR expires > ?3)";
const PART_AT: &str = "SELECT cid, holders, start, size FROM _orama_object_parts CROSS JOIN _orama_files USING (cid) \
    WHERE version = ?1 AND start <= ?2 ORDER BY start DESC LIMIT 1";

#[derive(Deserialize)]
struct Row {
    #[serde(flatten)]
    info: ObjectInfo,
    #[serde(deserialize_with = "blob")]
    value: Bytes,
}

#[derive(Deserialize)]
struct Part {
    cid: String,
    holders: Holders,
    start: u64,
    size: u64,
}

impl Storage {
    /// Looks up an object. The bytes are its value if that is requested and stored inline, and otherwise empty.
    pub async fn find_object(
        &self,
        caller: SqlCaller<'_>,
        store: &Store,
        key: &str,
        with_value: bool,
    ) -> Result<Option<(ObjectInfo, Bytes)>, StorageError> {
        self.find_recent_object(caller, store, key, with_value, None)
            .await
    }

    /// Like [`Self::find_object`]. With `max_age`, it may miss the writes of that last period through other nodes.
    pub(super) async fn find_recent_object(
        &self,
        caller: SqlCaller<'_>,
        store: &Store,
        key: &str,
        with_value: bool,
        max_age: Option<Duration>,
    ) -> Result<Option<(ObjectInfo, Bytes)>, StorageError> {
        let mut args = key_args(store, key)?;
        args.extend(params![now_millis(), with_value]);
        let mut rows: Vec<Row> = match max_age {
            Some(max_age) => self.0.recent_rows(caller, FIND, args, max_age).await?,
            None => self.0.rows(caller, FIND, args).await?,
        };
        Ok(rows.pop().map(|row| (row.info, row.value)))
    }

    /// Streams a range of a version that is stored in files. It stays readable for the grace period after an overwrite.
    pub fn read_object(
        &self,
        caller: SqlCaller<'_>,
        version: String,
        range: Range<u64>,
    ) -> impl Stream<Item = Result<Bytes, StorageError>> + use<> {
        let until = range.end;
        let source = (
            self.clone(),
            caller.namespace.clone(),
            caller.request_id.clone(),
            version,
        );
        let parts = stream::try_unfold(range.start, move |from| {
            let (Self(inner), namespace, request_id, version) = source.clone();
            async move {
                if from >= until {
                    return Ok::<_, StorageError>(None);
                }
                let caller = SqlCaller::new(&namespace, &request_id);
                let args = params![version, from];
                let mut parts: Vec<Part> = inner.rows(caller, PART_AT, args).await?;
                let part = parts
                    .pop()
                    .filter(|part| from < part.start + part.size)
                    .ok_or(StorageError::VersionGone)?;
                let id = FileId::parse(&part.cid).map_err(|_| FileError::Missing)?;
                let database = inner.database(caller).await?;
                let file = inner
                    .files
                    .read(&database, id, part.holders.for_reading()?)
                    .await?;
                let end = until.min(part.start + part.size);
                let chunks = stream::iter(file.range(from - part.start, end - part.start)).then(
                    move |(index, begin, end)| {
                        let file = file.clone();
                        async move {
                            let part = file.part(index, begin..end, Verification::Fast).await?;
                            if part.len() == CHUNK_BYTES {
                                return Ok::<_, StorageError>(part);
                            }
                            // Copy, because a slice may keep the whole chunk in memory.
                            Ok(Bytes::copy_from_slice(&part))
                        }
                    },
                );
                Ok(Some((chunks, end)))
            }
        });
        parts.try_flatten()
    }
}
