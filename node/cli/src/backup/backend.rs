//! The storage backend of backups: a directory or an S3 bucket. Both store small files by name.

use std::fs::{self, File, OpenOptions, TryLockError};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use super::bucket::Bucket;
use super::{KEY_CHECK_FILE, LOCK_FILE};
use crate::error::{CliError, Result};

/// The prefix of a bucket URL.
const S3: &str = "s3://";
/// The extension of a file that is still being written.
const PART: &str = "part";

/// What a command does with the backups.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Access {
    Read,
    /// Adds a backup, and makes the directory if it is missing.
    Add,
    Delete,
}

/// A directory or a bucket.
pub enum Backend {
    /// A directory. One command at a time writes to it, and holds the file `lock`. Readers share a lock on the key
    /// check file, which needs no write access, and a command that deletes holds that one alone.
    Directory { dir: PathBuf, _locks: Vec<File> },
    /// A bucket. One command at a time writes to it. Readers take no lock.
    Bucket(Box<Bucket>),
}

impl Backend {
    /// Opens a directory or bucket.
    pub fn open(location: &Path, access: Access) -> Result<Self> {
        let in_use = || {
            CliError::Failed(format!(
                "another command is using {}: wait for it to finish",
                location.display()
            ))
        };
        if let Some(bucket) = location.to_str().and_then(|text| text.strip_prefix(S3)) {
            let mut bucket = Bucket::open(bucket)?;
            if access != Access::Read && !bucket.lock()? {
                return Err(in_use());
            }
            return Ok(Self::Bucket(Box::new(bucket)));
        }
        if access == Access::Add {
            fs::create_dir_all(location).map_err(CliError::file("cannot create", location))?;
        } else if !location.is_dir() {
            let text = format!("there is no directory {}", location.display());
            return Err(CliError::NotFound(text));
        }
        let key_check = location.join(KEY_CHECK_FILE);
        let mut locks = Vec::new();
        if access != Access::Read {
            locks.push(lock(&location.join(LOCK_FILE))?.ok_or_else(in_use)?);
        }
        if access == Access::Delete && key_check.exists() {
            locks.push(lock(&key_check)?.ok_or_else(in_use)?);
        }
        // Reading the file reports why it cannot be opened. Read-only media may have no locks at all.
        if access == Access::Read
            && let Ok(file) = File::open(&key_check)
        {
            if let Err(TryLockError::WouldBlock) = file.try_lock_shared() {
                return Err(in_use());
            }
            locks.push(file);
        }
        Ok(Self::Directory {
            _locks: locks,
            dir: location.to_owned(),
        })
    }

    /// Runs `delete` for a command with [`Access::Add`], unless another command is reading.
    pub fn without_readers<T>(&self, delete: impl FnOnce() -> Result<T>) -> Result<Option<T>> {
        match self {
            Self::Directory { dir, .. } => lock(&dir.join(KEY_CHECK_FILE))?
                .map(|_held| delete())
                .transpose(),
            Self::Bucket(_) => delete().map(Some),
        }
    }

    /// The full name of a file, for messages.
    pub fn show(&self, name: &str) -> String {
        match self {
            Self::Directory { dir, .. } => dir.join(name).display().to_string(),
            Self::Bucket(bucket) => bucket.show(name),
        }
    }

    /// Reads a file; `None` when it does not exist.
    pub fn read(&self, name: &str) -> Result<Option<Vec<u8>>> {
        match self {
            Self::Directory { dir, .. } => match fs::read(dir.join(name)) {
                Ok(bytes) => Ok(Some(bytes)),
                Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
                Err(error) => Err(CliError::file("cannot read", dir.join(name))(error)),
            },
            Self::Bucket(bucket) => Ok(bucket.begin_read(name)?.wait()?),
        }
    }

    /// Whether a file exists.
    pub fn has(&self, name: &str) -> Result<bool> {
        match self {
            Self::Directory { dir, .. } => Ok(dir.join(name).is_file()),
            Self::Bucket(bucket) => Ok(bucket.size(name)?.is_some()),
        }
    }

    /// The bucket, whose requests are worth overlapping.
    pub fn bucket(&self) -> Option<&Bucket> {
        match self {
            Self::Directory { .. } => None,
            Self::Bucket(bucket) => Some(bucket),
        }
    }

    /// Waits for the queued writes and deletions.
    fn flush(&self) -> Result<()> {
        self.bucket().map_or(Ok(()), Bucket::flush)
    }

    /// Writes a file after all queued ones. It is either complete and durable afterwards, or does not exist.
    pub fn write(&self, name: &str, bytes: Vec<u8>) -> Result<()> {
        self.flush()?;
        self.queue_write(name, bytes)?;
        self.flush()
    }

    /// Like [`Self::write`], but in a bucket it overlaps with others, and a later call may report its failure.
    pub fn queue_write(&self, name: &str, bytes: Vec<u8>) -> Result<()> {
        match self {
            Self::Directory { dir, .. } => {
                let path = dir.join(name);
                write(&path, &bytes).map_err(CliError::file("cannot write", path))
            }
            Self::Bucket(bucket) => bucket.queue_write(name, bytes),
        }
    }

    /// Deletes a file after all queued changes.
    pub fn delete(&self, name: &str) -> Result<()> {
        self.flush()?;
        self.queue_delete(name)?;
        self.flush()
    }

    /// Deletes a file, at the latest with the next [`Self::sync`].
    pub fn queue_delete(&self, name: &str) -> Result<()> {
        match self {
            Self::Directory { dir, .. } => {
                let path = dir.join(name);
                fs::remove_file(&path).map_err(CliError::file("cannot delete", path))
            }
            Self::Bucket(bucket) => bucket.queue_delete(name),
        }
    }

    /// Makes the deletions in a directory durable.
    pub fn sync(&self, prefix: &str) -> Result<()> {
        match self {
            Self::Directory { dir, .. } if dir.join(prefix).is_dir() => {
                let synced = File::open(dir.join(prefix)).and_then(|dir| dir.sync_all());
                synced.map_err(CliError::file("cannot sync", dir))
            }
            _ => self.flush(),
        }
    }

    /// Lists the files under a directory recursively, with their sizes.
    pub fn list(&self, prefix: &str) -> Result<Vec<(String, u64)>> {
        match self {
            Self::Directory { dir, .. } => {
                let mut found = Vec::new();
                let listed = list(dir, &dir.join(prefix), &mut found);
                listed.map_err(CliError::file("cannot read", dir))?;
                Ok(found)
            }
            Self::Bucket(bucket) => bucket.list(prefix),
        }
    }
}

/// Takes an exclusive lock, for which NFS needs write access. `None` if another command has the lock.
fn lock(path: &Path) -> Result<Option<File>> {
    let file = OpenOptions::new()
        .create(true)
        .truncate(false)
        .write(true)
        .open(path)
        .map_err(CliError::file("cannot open", path))?;
    match file.try_lock() {
        Ok(()) => Ok(Some(file)),
        Err(TryLockError::WouldBlock) => Ok(None),
        Err(TryLockError::Error(error)) => Err(CliError::file("cannot lock", path)(error)),
    }
}

fn write(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let dir = path.parent().unwrap_or(Path::new("."));
    if !dir.is_dir() {
        fs::create_dir_all(dir)?;
        // Sync the parents so that the new directories are durable too. The path is made absolute because the last
        // ancestor of a relative path is empty and cannot be opened.
        for ancestor in std::path::absolute(dir)?.ancestors().skip(1).take(2) {
            File::open(ancestor)?.sync_all()?;
        }
    }
    orama_proto::atomic_file::replace(path, &path.with_extension(PART), bytes)
}

fn list(root: &Path, dir: &Path, found: &mut Vec<(String, u64)>) -> io::Result<()> {
    let files = match fs::read_dir(dir) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        files => files?,
    };
    for file in files {
        let file = file?;
        let path = file.path();
        let meta = match file.metadata() {
            // A concurrent backup has renamed its unfinished file.
            Err(error) if error.kind() == ErrorKind::NotFound => continue,
            meta => meta?,
        };
        if meta.is_dir() {
            list(root, &path, found)?;
        } else if let Ok(name) = path.strip_prefix(root) {
            found.push((name.to_string_lossy().into_owned(), meta.len()));
        }
    }
    Ok(())
}
