//! File storage on the nodes' disks: streaming writes, checksummed chunked reads, and replication between nodes.
//! `orama-actors` records which nodes have which file in the namespace's database.

mod failed_reads;
mod net;
mod read;
mod stored;
#[cfg(test)]
mod tests;
mod wire;
mod write;

use std::collections::{HashMap, HashSet, VecDeque};
use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, SystemTime};

use orama_proto::NodeId;
use orama_proto::file::FileId;
use orama_proto::sql::DatabaseId;
use parking_lot::Mutex;
use tokio::sync::Semaphore;

use crate::membership::Cluster;
use orama_sql::disk::{make_dir, remove_dir};
use stored::StoredFile;

pub use read::{OpenFile, Verification};
pub use write::Writer;

/// How many files are kept open between reads of their chunks.
const OPEN_FILES_MAX: usize = 64;
/// The directory of files that are not complete yet.
const TEMPORARY: &str = "tmp";

/// Why a file cannot be stored or read.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum FileError {
    /// The disk has no space for the file.
    #[error("the node's disk is full")]
    Full,
    /// No reachable node has an intact copy.
    #[error("no reachable node has the file")]
    Missing,
    /// The disk failed, for this reason.
    #[error("the node's disk: {0}")]
    Disk(String),
}

impl FileError {
    fn from_io(error: io::Error) -> Self {
        match error.kind() {
            ErrorKind::StorageFull | ErrorKind::QuotaExceeded => Self::Full,
            ErrorKind::NotFound => Self::Missing,
            _ => Self::Disk(error.to_string()),
        }
    }
}

type Key = (DatabaseId, FileId);

struct Inner {
    dir: PathBuf,
    cluster: Cluster,
    /// Held while a file is moved to its final path, has its age reset, or is deleted.
    change_lock: Mutex<()>,
    open: Mutex<VecDeque<(Key, Arc<StoredFile>)>>,
    /// Damaged copies that are being replaced, with the node that has them.
    repairing: Mutex<HashSet<(NodeId, Key)>>,
    /// Files that none of the nodes that were asked could supply, with the chunk if the file could be opened.
    failed_reads: Mutex<HashMap<Key, Option<u64>>>,
    /// Limits the concurrent chunk requests to each node. Requests wait in FIFO order.
    request_slots: Mutex<HashMap<NodeId, Arc<Semaphore>>>,
    next_temporary: AtomicU64,
}

/// Access to the stored files on this node and on its peers. Cheap to clone.
#[derive(Clone)]
pub struct Files(Arc<Inner>);

impl Files {
    /// Opens the directory and serves its files to other nodes.
    pub fn open(dir: &Path, cluster: Cluster) -> io::Result<Self> {
        let temporary = dir.join(TEMPORARY);
        make_dir(&temporary)?;
        // Delete incomplete files that a crash left behind.
        for entry in fs::read_dir(&temporary)? {
            fs::remove_file(entry?.path())?;
        }
        let files = Self(Arc::new(Inner {
            dir: dir.to_owned(),
            cluster,
            change_lock: Mutex::new(()),
            open: Mutex::default(),
            repairing: Mutex::default(),
            failed_reads: Mutex::default(),
            request_slots: Mutex::default(),
            next_temporary: AtomicU64::new(0),
        }));
        net::serve(&files.0);
        Ok(files)
    }

    /// Starts writing a file.
    pub async fn write(&self) -> Result<Writer, FileError> {
        let files = self.clone();
        let begun = tokio::task::spawn_blocking(move || Writer::begin(&files)).await;
        begun.map_err(|error| FileError::Disk(error.to_string()))?
    }

    fn dir(&self) -> &Path {
        &self.0.dir
    }

    fn temporary(&self) -> PathBuf {
        let number = self.0.next_temporary.fetch_add(1, Ordering::Relaxed);
        self.0.dir.join(TEMPORARY).join(number.to_string())
    }

    fn path(&self, database: &DatabaseId, id: FileId) -> PathBuf {
        self.0.dir.join(database.to_string()).join(id.to_string())
    }

    /// Opens a file on this node's disk, or returns its cached handle.
    async fn stored(
        &self,
        database: &DatabaseId,
        id: FileId,
    ) -> Result<Arc<StoredFile>, FileError> {
        let key = (database.clone(), id);
        {
            let mut open = self.0.open.lock();
            if let Some(at) = open.iter().position(|(open_key, _)| *open_key == key)
                && let Some(found) = open.remove(at)
            {
                let file = Arc::clone(&found.1);
                open.push_back(found);
                return Ok(file);
            }
        }
        let path = self.path(database, id);
        let opened = tokio::task::spawn_blocking(move || StoredFile::open(&path, id))
            .await
            .map_err(|e| FileError::Disk(e.to_string()))?;
        if let Err(error) = &opened
            && error.kind() != ErrorKind::NotFound
        {
            tracing::error!(file = %id, %error, "a stored file is damaged; its other copies are used");
        }
        let file = Arc::new(opened.map_err(FileError::from_io)?);
        let mut open = self.0.open.lock();
        open.push_back((key, Arc::clone(&file)));
        if open.len() > OPEN_FILES_MAX {
            open.pop_front();
        }
        Ok(file)
    }

    fn close(&self, database: &DatabaseId, id: FileId) {
        let mut open = self.0.open.lock();
        open.retain(|((namespace, file), _)| namespace != database || *file != id);
    }

    /// The names of the namespaces' directories. Blocks.
    pub fn directories(&self) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for namespace in fs::read_dir(&self.0.dir)? {
            let namespace = namespace?;
            let name = namespace.file_name().to_string_lossy().into_owned();
            // Skip directories that are not namespaces, such as `lost+found`, which the node cannot read.
            if name.contains('@') && namespace.file_type()?.is_dir() {
                names.push(name);
            }
        }
        Ok(names)
    }

    /// The files on this node's disk that are older than `age`, by the name of their namespace's
    /// directory. Blocks.
    pub fn list(&self, age: Duration) -> io::Result<Vec<(String, HashSet<FileId>)>> {
        let mut by_directory = Vec::new();
        for name in self.directories()? {
            let mut files = HashSet::new();
            for file in fs::read_dir(self.0.dir.join(&name))? {
                let file = file?;
                let id = FileId::parse(&file.file_name().to_string_lossy()).ok();
                files.extend(id.filter(|_| is_older(&file.path(), age)));
            }
            by_directory.push((name, files));
        }
        Ok(by_directory)
    }

    /// Deletes a local file, unless it was rewritten or refreshed within `age`. Blocks.
    pub fn delete(&self, database: &DatabaseId, id: FileId, age: Duration) -> io::Result<bool> {
        let path = self.path(database, id);
        let _guard = self.0.change_lock.lock();
        if !is_older(&path, age) {
            return Ok(false);
        }
        fs::remove_file(&path)?;
        self.close(database, id);
        Ok(true)
    }

    /// Deletes all files of a deleted namespace. Blocks.
    pub fn delete_all(&self, directory: &str) -> io::Result<()> {
        remove_dir(&self.0.dir.join(directory))?;
        // Close the cached handles, because a deleted file uses disk space while it is open.
        let mut open = self.0.open.lock();
        open.retain(|((namespace, _), _)| namespace.to_string() != directory);
        Ok(())
    }

    /// Updates a file's mtime, so that it is not deleted before a new record refers to it. Blocks.
    fn refresh(&self, database: &DatabaseId, id: FileId) -> io::Result<()> {
        let _guard = self.0.change_lock.lock();
        let file = fs::OpenOptions::new()
            .write(true)
            .open(self.path(database, id))?;
        file.set_modified(SystemTime::now())
    }
}

fn is_older(path: &Path, age: Duration) -> bool {
    let modified = fs::metadata(path).and_then(|metadata| metadata.modified());
    modified.is_ok_and(|at| orama_proto::Timestamp::age_of_file(at) >= age)
}
