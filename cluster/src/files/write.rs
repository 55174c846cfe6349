//! Stores a file while its bytes arrive.

use std::fs::{self, File, OpenOptions};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use bytes::{Bytes, BytesMut};
use orama_proto::file::{CHUNK_BYTES, FileId, sha256};
use orama_proto::sql::DatabaseId;
use tokio::task::JoinHandle;

use super::stored::{Checksum, Index, checksums};
use super::{FileError, Files};
use orama_sql::disk::{has_space_for_files, make_subdir, sync_dir};

/// A file that is being written. Dropping the writer before [`Self::finish`] deletes the file.
pub struct Writer {
    files: Files,
    /// The temporary path, until the file is complete.
    temporary: TempFileGuard,
    index: Index,
    checksums: Vec<Checksum>,
    chunk: BytesMut,
    /// The background write of the previous chunk.
    writing: Option<JoinHandle<io::Result<WrittenChunk>>>,
    file: Option<File>,
}

/// The file after a chunk was appended, and that chunk's hashes.
struct WrittenChunk {
    file: File,
    digest: [u8; 32],
    checksums: Vec<Checksum>,
}

/// Deletes an incomplete file.
struct TempFileGuard(PathBuf);

impl Drop for TempFileGuard {
    fn drop(&mut self) {
        let path = std::mem::take(&mut self.0);
        // A finished file has been renamed, so this may fail.
        let delete = move || drop(fs::remove_file(path));
        // A disk that hangs must not block an async thread.
        match tokio::runtime::Handle::try_current() {
            Ok(runtime) => drop(runtime.spawn_blocking(delete)),
            Err(_) => delete(),
        }
    }
}

fn write_chunk(mut file: File, dir: &Path, chunk: &[u8]) -> io::Result<File> {
    if !has_space_for_files(dir, chunk.len() as u64) {
        return Err(ErrorKind::StorageFull.into());
    }
    file.write_all(chunk)?;
    // On dirty pages this advice only starts the writeback, which leaves the final fsync little to wait for.
    #[cfg(target_os = "linux")]
    if chunk.len() == CHUNK_BYTES {
        let start = io::Seek::stream_position(&mut file)? - CHUNK_BYTES as u64;
        let _ = rustix::fs::fadvise(&file, start, None, rustix::fs::Advice::DontNeed);
    }
    Ok(file)
}

impl Writer {
    pub(super) fn begin(files: &Files) -> Result<Self, FileError> {
        let path = files.temporary();
        let mut options = OpenOptions::new();
        let file = options.write(true).create_new(true).mode(0o600).open(&path);
        Ok(Self {
            files: files.clone(),
            temporary: TempFileGuard(path),
            index: Index {
                bytes: 0,
                digests: Vec::new(),
            },
            checksums: Vec::new(),
            chunk: BytesMut::with_capacity(CHUNK_BYTES),
            writing: None,
            file: Some(file.map_err(FileError::from_io)?),
        })
    }

    /// The number of bytes received so far.
    pub fn bytes(&self) -> u64 {
        self.index.bytes
    }

    /// Appends bytes to the file.
    pub async fn write(&mut self, mut bytes: Bytes) -> Result<(), FileError> {
        self.index.bytes += bytes.len() as u64;
        while !bytes.is_empty() {
            let count = bytes.len().min(CHUNK_BYTES - self.chunk.len());
            self.chunk.extend_from_slice(&bytes.split_to(count));
            if self.chunk.len() == CHUNK_BYTES {
                self.flush_chunk().await?;
            }
        }
        Ok(())
    }

    /// Appends a whole chunk without copying or hashing it again. Must not be mixed with [`Self::write`].
    pub(super) async fn write_verified(
        &mut self,
        chunk: Bytes,
        digest: [u8; 32],
    ) -> Result<(), FileError> {
        self.index.bytes += chunk.len() as u64;
        self.spawn_write(chunk, Some(digest)).await
    }

    async fn flush_chunk(&mut self) -> Result<(), FileError> {
        let next = BytesMut::with_capacity(CHUNK_BYTES);
        let chunk = std::mem::replace(&mut self.chunk, next).freeze();
        self.spawn_write(chunk, None).await
    }

    /// Writes a chunk in the background while the next chunk arrives.
    async fn spawn_write(
        &mut self,
        chunk: Bytes,
        known: Option<[u8; 32]>,
    ) -> Result<(), FileError> {
        let file = self.wait_for_write().await?;
        let dir = self.files.dir().to_owned();
        let write = move || {
            let file = write_chunk(file, &dir, &chunk)?;
            Ok(WrittenChunk {
                file,
                digest: known.unwrap_or_else(|| sha256(&chunk)),
                checksums: checksums(&chunk).collect(),
            })
        };
        self.writing = Some(tokio::task::spawn_blocking(write));
        Ok(())
    }

    /// Waits for the background write, and returns the file.
    async fn wait_for_write(&mut self) -> Result<File, FileError> {
        if let Some(writing) = self.writing.take() {
            let written = writing
                .await
                .map_err(|e| FileError::Disk(e.to_string()))?
                .map_err(FileError::from_io)?;
            self.index.digests.push(written.digest);
            self.checksums.extend(written.checksums);
            self.file = Some(written.file);
        }
        let aborted = || FileError::Disk("the upload was already aborted".into());
        self.file.take().ok_or_else(aborted)
    }

    /// Stores the file durably under its id.
    pub async fn finish(mut self, database: &DatabaseId) -> Result<(FileId, u64), FileError> {
        if !self.chunk.is_empty() {
            self.flush_chunk().await?;
        }
        let file = self.wait_for_write().await?;
        let id = self.index.id();
        let path = self.files.path(database, id);
        let files = self.files.clone();
        let work = move || {
            self.index.write(&self.checksums, &file)?;
            file.sync_all()?;
            let dir = path.parent().unwrap_or(self.files.dir());
            if !dir.is_dir() {
                make_subdir(dir)?;
                sync_dir(self.files.dir())?;
            }
            let _guard = self.files.0.change_lock.lock();
            fs::rename(&self.temporary.0, &path)?;
            sync_dir(dir)?;
            Ok(self.index.bytes)
        };
        let stored = tokio::task::spawn_blocking(work)
            .await
            .map_err(|e| FileError::Disk(e.to_string()))?;
        let bytes = stored.map_err(FileError::from_io)?;
        // Drop any cached handle, because it still points to the replaced file, which may be damaged.
        files.close(database, id);
        Ok((id, bytes))
    }
}
