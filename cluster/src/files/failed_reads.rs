//! Remembers the reads that found no intact copy. The files' records decide whether they are lost.

use orama_proto::NodeId;
use orama_proto::file::FileId;
use orama_proto::sql::DatabaseId;

use super::{FileError, Files, Key};

/// Further files are not remembered, and so not counted as lost.
const FAILED_READS_MAX: usize = 100;

impl Files {
    /// Records a failed read, and returns its error.
    pub(super) fn read_failed(
        &self,
        database: &DatabaseId,
        id: FileId,
        chunk: Option<u64>,
    ) -> FileError {
        let mut failed = self.0.failed_reads.lock();
        if failed.len() < FAILED_READS_MAX {
            failed.insert((database.clone(), id), chunk);
        }
        FileError::Missing
    }

    /// Each file with the chunk that failed, or `None` if it could not be opened.
    pub fn failed_reads(&self) -> Vec<(Key, Option<u64>)> {
        self.0.failed_reads.lock().clone().into_iter().collect()
    }

    pub fn forget_failed_read(&self, file: &Key) {
        self.0.failed_reads.lock().remove(file);
    }

    /// Repeats a failed read with these holders.
    pub async fn is_readable(
        &self,
        database: &DatabaseId,
        id: FileId,
        holders: Vec<NodeId>,
        chunk: Option<u64>,
    ) -> bool {
        match (self.read(database, id, holders).await, chunk) {
            (Ok(file), Some(chunk)) => file.chunk(chunk).await.is_ok(),
            (opened, _) => opened.is_ok(),
        }
    }
}
