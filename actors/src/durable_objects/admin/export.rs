//! Streams an object's SQL database as an SQLite file. The pages are the tenant's bytes, so they are only copied.

use std::collections::VecDeque;

use bytes::Bytes;
use orama_proto::durable_objects::ObjectKey;
use orama_proto::object_archive::{PAGE_BYTES, stated_page_count};
use orama_proto::sql::DatabaseId;
use orama_proto::{ApiError, ErrorCode};
use tokio::sync::OwnedSemaphorePermit;

use super::ObjectAdmin;
use crate::database::api_error;
use crate::durable_objects::store::{EXPORT_BATCH_PAGES, ObjectRow, Store};

/// The exports and imports that a node runs at once for one namespace. Each holds a batch of pages in memory.
pub(in crate::durable_objects) const EXPORTS_PER_NAMESPACE: usize = 4;
const CHUNK_PAGES: u32 = 256;
const START_ATTEMPTS: usize = 3;

/// A download of one committed state. If the object commits before its last batch is read, the download fails.
pub struct ObjectExport {
    store: Store,
    database: DatabaseId,
    key: ObjectKey,
    row: ObjectRow,
    file: SparseFile,
    _permit: OwnedSemaphorePermit,
}

impl ObjectAdmin<'_> {
    pub(super) fn transfer_permit(&self) -> Result<OwnedSemaphorePermit, ApiError> {
        let exports = self.objects.exports.for_key(&self.database.namespace);
        exports.try_acquire_owned().map_err(|_| {
            let message =
                format!("{EXPORTS_PER_NAMESPACE} objects are already being exported or imported");
            ApiError::new(ErrorCode::RateLimited, message).after(1.0)
        })
    }

    pub async fn export(&self, key: ObjectKey) -> Result<ObjectExport, ApiError> {
        let permit = self.transfer_permit()?;
        let store = &self.objects.store;
        for _ in 0..START_ATTEMPTS {
            let seen = self.row(key).await?;
            let start = store.start_export(&self.database, key, &seen).await;
            let Some((row, batch)) = start.map_err(|error| api_error(&error))? else {
                continue;
            };
            // The limit may have been lowered since the object grew.
            let max_bytes = self.limit_bytes().max(row.bytes);
            return Ok(ObjectExport {
                store: store.clone(),
                database: self.database.clone(),
                key,
                row,
                file: SparseFile::new(batch, max_bytes)?,
                _permit: permit,
            });
        }
        Err(changed())
    }
}

impl ObjectExport {
    /// The length of the file.
    pub fn bytes(&self) -> u64 {
        file_bytes(self.file.page_count)
    }

    /// The next part of the file, or `None` at its end.
    pub async fn next_chunk(&mut self) -> Result<Option<Bytes>, ApiError> {
        if self.file.needs_batch() {
            let first = u64::from(self.file.position);
            let store = &self.store;
            let batch = store
                .export_pages(&self.database, self.key, &self.row, first)
                .await
                .map_err(|error| api_error(&error))?;
            self.file.add_batch(batch.ok_or_else(changed)?);
        }
        Ok(self.file.next_chunk())
    }
}

fn changed() -> ApiError {
    let message = "the object was written during its export; try again";
    ApiError::new(ErrorCode::ServiceUnavailable, message)
}

fn file_bytes(page_count: u32) -> u64 {
    u64::from(page_count) * PAGE_BYTES as u64
}

/// Joins batches of stored pages, with zeros for the pages between them.
struct SparseFile {
    page_count: u32,
    /// The first page of the next chunk.
    position: u32,
    pending: VecDeque<(u32, Bytes)>,
    has_more_batches: bool,
}

impl SparseFile {
    fn new(first_batch: Vec<(u32, Bytes)>, max_bytes: u64) -> Result<Self, ApiError> {
        let Some((0, header)) = first_batch.first() else {
            let message = "the object has no SQL database, and an export does not include keys";
            return Err(ApiError::not_found(message));
        };
        let page_count = stated_page_count(header).filter(|it| file_bytes(*it) <= max_bytes).ok_or_else(|| {
            let message = format!(
                "the header of the object's SQL database is malformed, or states more than {max_bytes} bytes"
            );
            ApiError::new(ErrorCode::Conflict, message)
        })?;
        let mut file = Self {
            page_count,
            position: 0,
            pending: VecDeque::new(),
            has_more_batches: true,
        };
        file.add_batch(first_batch);
        Ok(file)
    }

    fn needs_batch(&self) -> bool {
        self.has_more_batches && self.pending.is_empty() && self.position < self.page_count
    }

    fn add_batch(&mut self, batch: Vec<(u32, Bytes)>) {
        self.has_more_batches = batch.len() == EXPORT_BATCH_PAGES;
        self.pending = batch.into();
    }

    fn next_chunk(&mut self) -> Option<Bytes> {
        let start = self.position;
        let mut end = start.saturating_add(CHUNK_PAGES).min(self.page_count);
        if self.has_more_batches
            && let Some((last, _)) = self.pending.back()
        {
            // The pages after this batch are not known to be zeros.
            end = end.min(last.saturating_add(1));
        }
        if start >= end {
            return None;
        }
        let mut chunk = vec![0; (end - start) as usize * PAGE_BYTES];
        for (number, target) in (start..end).zip(chunk.chunks_exact_mut(PAGE_BYTES)) {
            if self.pending.front().is_some_and(|page| page.0 == number)
                && let Some((_, page)) = self.pending.pop_front()
                && page.len() == PAGE_BYTES
            {
                target.copy_from_slice(&page);
            }
        }
        self.position = end;
        Some(chunk.into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn header(page_bytes: u16, page_count: u32) -> (u32, Bytes) {
        let mut page = vec![0; PAGE_BYTES];
        page[16..18].copy_from_slice(&page_bytes.to_be_bytes());
        page[28..32].copy_from_slice(&page_count.to_be_bytes());
        (0, page.into())
    }

    #[test]
    fn absent_pages_are_zeros_and_the_header_decides_the_length() {
        // The file ends in the first batch, at its end, in the second batch, and after the last stored page.
        for page_count in [1, 8191, 8500, 9600] {
            let mut stored = vec![header(1024, page_count)];
            stored.extend((1..4500).map(|n| (2 * n, Bytes::from(vec![7; PAGE_BYTES]))));
            let mut batches = stored.chunks(EXPORT_BATCH_PAGES).map(<[_]>::to_vec);
            let mut file = SparseFile::new(batches.next().unwrap(), u64::MAX).unwrap();
            let mut actual = Vec::new();
            while let Some(chunk) = file.next_chunk() {
                actual.extend_from_slice(&chunk);
                if file.needs_batch() {
                    file.add_batch(batches.next().unwrap());
                }
            }
            let mut expected = vec![0; 9600 * PAGE_BYTES];
            for (number, page) in &stored {
                expected[*number as usize * PAGE_BYTES..][..PAGE_BYTES].copy_from_slice(page);
            }
            expected.truncate(page_count as usize * PAGE_BYTES);
            assert!(actual == expected, "{page_count}");
        }
    }

    #[test]
    fn missing_malformed_and_oversized_headers_are_rejected() {
        for (batch, code) in [
            (vec![], ErrorCode::NotFound),
            (vec![(1, Bytes::new())], ErrorCode::NotFound),
            (vec![(0, Bytes::new())], ErrorCode::Conflict),
            (vec![header(4096, 1)], ErrorCode::Conflict),
            (vec![header(1024, 0)], ErrorCode::Conflict),
            (vec![header(1024, u32::MAX)], ErrorCode::Conflict),
        ] {
            let error = SparseFile::new(batch, 1 << 30).err().unwrap();
            assert_eq!(error.code, code);
        }
    }
}
