//! Exports and imports a whole object, as an [archive](orama_proto::object_archive).

use std::io::{self, Read};
use std::pin::pin;
use std::time::Instant;

use bytes::{Buf, Bytes};
use futures::{Stream, TryStreamExt};
use orama_cluster::Export;
use orama_proto::api::durable_objects::DurableObjectImported;
use orama_proto::durable_objects::ObjectKey;
use orama_proto::limits::{DURABLE_OBJECT_NAME_MAX_BYTES, DURABLE_VALUE_MAX_BYTES, MIB};
use orama_proto::object_archive::{self, Item, Manifest};
use orama_proto::sql::ReadOptions;
use orama_proto::{ApiError, ErrorCode};
use tokio::sync::mpsc;

use super::{ClassName, ObjectAdmin};
use crate::block_on::block_on;
use crate::database::{EXPORT_TIMEOUT, api_error, read_failed};
use crate::durable_objects::ids::Ids;
use crate::durable_objects::instances::Maintenance;
use crate::durable_objects::store::{StagedObject, Staging, StagingError};

/// The most memory of an import: the largest value as a line, as text and decoded. Reserving it also limits the threads.
pub const IMPORT_MEMORY_BYTES: usize = 4 * DURABLE_VALUE_MAX_BYTES;

impl From<StagingError> for ApiError {
    fn from(error: StagingError) -> Self {
        match error {
            StagingError::Duplicate | StagingError::Expired => Self::validation(error.to_string()),
            StagingError::TooLarge(_) => {
                Self::new(ErrorCode::StorageQuotaExceeded, error.to_string())
            }
            StagingError::Sql(error) => api_error(&error),
        }
    }
}

impl ObjectAdmin<'_> {
    /// One committed state of the object's SQL database, keys and alarm.
    pub async fn export_archive(&self, key: ObjectKey) -> Result<Export, ApiError> {
        // The limit may have been lowered since the object grew.
        let max_bytes = self.archive_max_bytes().max(self.row(key).await?.bytes);
        let deadline = Instant::now() + EXPORT_TIMEOUT;
        let export = self
            .objects
            .data
            .export_object(&self.database, key, max_bytes, deadline);
        export.await.map_err(|error| api_error(&read_failed(error)))
    }

    /// The largest archive. Its free pages and its base64 take no room in the database.
    pub fn archive_max_bytes(&self) -> u64 {
        self.limit_bytes().saturating_mul(3).max(1024 * MIB as u64)
    }

    /// Replaces the object atomically. `name` is the one from which the request derived its id.
    pub async fn import_archive(
        &self,
        class: &ClassName,
        key: ObjectKey,
        name: Option<String>,
        archive: impl Stream<Item = Result<Bytes, ApiError>>,
    ) -> Result<DurableObjectImported, ApiError> {
        let _permit = self.transfer_permit()?;
        let store = self.objects.store.clone();
        let staging = Staging::new(store, self.database.clone(), self.room_for(key).await?);
        let (mut staging, manifest) = stage(staging, archive).await?;

        let ids = Ids::new(&self.class(class).await?.key);
        let is_its_name = |name: &String| {
            name.len() <= DURABLE_OBJECT_NAME_MAX_BYTES && ids.named(name.as_bytes()) == key.id
        };
        let content = StagedObject {
            rows: staging.flush().await?,
            name: name.or(manifest.name).filter(is_its_name),
            alarm: manifest.alarm,
        };
        let replaced = self
            .maintain(key, &Maintenance::Import(content))
            .await
            .map_err(|mut error| {
                error.message += ". The object has either all its old data or all of the import";
                error
            })?;
        Ok(DurableObjectImported {
            id: key.id.to_string(),
            replaced,
        })
    }

    /// The size that the object may have. It may keep its size in a full namespace.
    async fn room_for(&self, key: ObjectKey) -> Result<u64, ApiError> {
        let store = &self.objects.store;
        let found = tokio::try_join!(
            store.inspect(&self.database, key),
            store.shards(&self.database, ReadOptions::default(), None)
        );
        let (row, table) = found.map_err(|error| api_error(&error))?;
        Ok(store.room(&self.database, table.usage) + row.map_or(0, |it| it.bytes))
    }
}

/// Parses the archive on a thread that may block, and stages its rows while they arrive.
async fn stage(
    mut staging: Staging,
    archive: impl Stream<Item = Result<Bytes, ApiError>>,
) -> Result<(Staging, Manifest), ApiError> {
    let (sender, chunks) = mpsc::channel(1);
    let parser = tokio::task::spawn_blocking(move || {
        let mut failure = None;
        let mut add = |item| {
            let added = match item {
                Item::Page { number, page } => block_on(staging.add_page(number, &page)),
                Item::Key { key, value } => block_on(staging.add_key(&key, &value)),
            };
            let added = match added {
                Ok(added) => added.map_err(ApiError::from),
                Err(stopped) => Err(ApiError::new(
                    ErrorCode::ServiceUnavailable,
                    stopped.to_string(),
                )),
            };
            added.map_err(|error| {
                failure = Some(error);
                io::ErrorKind::Other.into()
            })
        };
        match object_archive::read(
            &mut ChunkReader {
                chunks,
                rest: Bytes::new(),
            },
            &mut add,
        ) {
            Ok(manifest) => Ok((staging, manifest)),
            Err(error) => Err(failure.unwrap_or_else(|| ApiError::validation(error.to_string()))),
        }
    });
    let mut archive = pin!(archive);
    while let Some(chunk) = archive.try_next().await? {
        // After an error, the rest is read and discarded, so that the client gets the response.
        let _ = sender.send(chunk).await;
    }
    drop(sender);
    parser
        .await
        .map_err(|_| ApiError::new(ErrorCode::ServiceUnavailable, "the import was interrupted"))?
}

struct ChunkReader {
    chunks: mpsc::Receiver<Bytes>,
    rest: Bytes,
}

impl Read for ChunkReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.rest.is_empty()
            && let Some(chunk) = self.chunks.blocking_recv()
        {
            self.rest = chunk;
        }
        (&mut self.rest).reader().read(buffer)
    }
}
