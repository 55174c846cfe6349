//! File operations of the blob store. Everything here blocks.

mod shared;

use std::collections::HashSet;
use std::fs::{self, File, OpenOptions};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use orama_proto::ContentId;
use orama_proto::asset_pieces;
use orama_proto::limits::KIB;
use parking_lot::{Mutex, MutexGuard, RwLock};
use rustix::fs::{FallocateFlags, fallocate};
use rustix::io::Errno;

use super::layout::{OpenBlob, Split};
use super::metrics::Metrics;
use super::piece_table::{self, PieceTable};
use super::{BLOB_MAX_BYTES, BlobError, CORRUPT_KEPT};
use orama_sql::disk::{leaves_free, make_dir, make_subdir, remove_file, sync_dir};

/// The number of locks. It is large enough that two blobs in use at once seldom share a lock.
const STRIPES: usize = 64;
/// A smaller archive is stored whole.
const PIECES_FROM_BYTES: usize = 32 * KIB;

/// Directories and locks of the store.
pub(super) struct Files {
    dir: PathBuf,
    /// A blob's lock is held while its file is written, set aside or removed, which serializes these operations.
    stripes: Vec<Mutex<()>>,
    /// Counts the puts of split blobs, which share this lock. A sweep holds it alone to remove shared parts. It is taken
    /// after a blob's lock.
    split_puts: RwLock<AtomicU64>,
    /// Held from the check of a shared part until it is set aside, so that a repaired part stays.
    damaged_parts: Mutex<()>,
    /// Bytes that must stay free on the disk.
    reserve: u64,
    /// Held while disk space is checked and reserved, so that concurrent writers do not count on the same space.
    allocation: Mutex<()>,
    /// Counts temporary files, so that no two writers share one.
    next_temp: AtomicU64,
    metrics: Metrics,
}

impl std::fmt::Debug for Files {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.dir.fmt(f)
    }
}

impl Files {
    pub(super) fn open(dir: &Path, reserve: u64, metrics: Metrics) -> io::Result<Self> {
        let files = Self {
            dir: dir.to_owned(),
            reserve,
            allocation: Mutex::new(()),
            split_puts: RwLock::default(),
            damaged_parts: Mutex::new(()),
            stripes: (0..STRIPES).map(|_| Mutex::new(())).collect(),
            next_temp: AtomicU64::new(0),
            metrics,
        };
        make_dir(&files.temp_dir())?;
        make_dir(&files.corrupt_dir())?;
        make_dir(&files.shared_dir())?;
        // The data directory's lock guarantees that no other process is writing these files.
        for entry in fs::read_dir(files.temp_dir())? {
            fs::remove_file(entry?.path())?;
        }
        sync_dir(dir)?;
        Ok(files)
    }

    fn temp_dir(&self) -> PathBuf {
        self.dir.join("tmp")
    }
    fn corrupt_dir(&self) -> PathBuf {
        self.dir.join("corrupt")
    }
    fn shared_dir(&self) -> PathBuf {
        self.dir.join("shared")
    }
    fn shared_path(&self, id: ContentId) -> PathBuf {
        self.shared_dir().join(id.to_string())
    }
    pub(super) fn path(&self, cid: ContentId) -> PathBuf {
        let name = cid.to_string();
        // All ids share a prefix, so the shard comes from the end, which is part of the hash.
        let shard = name.get(name.len().saturating_sub(2)..).unwrap_or_default();
        self.dir.join(shard).join(&name)
    }
    fn lock(&self, cid: ContentId) -> MutexGuard<'_, ()> {
        self.stripes[usize::from(cid.digest()[0]) % STRIPES].lock()
    }

    /// Stores the bytes durably. Returns whether they had to be written.
    pub(super) fn put(&self, cid: ContentId, bytes: &[u8]) -> Result<bool, BlobError> {
        let to_blob_error = |source| failure(cid, source);
        if bytes.len() > BLOB_MAX_BYTES {
            let why = format!("{} bytes, a blob has at most {BLOB_MAX_BYTES}", bytes.len());
            return Err(to_blob_error(io::Error::new(ErrorKind::FileTooLarge, why)));
        }
        let path = self.path(cid);
        let _guard = self.lock(cid);
        let set_aside = |problem: &str| self.set_aside_blob(cid, &path, problem);
        if is_equal(self.read(cid, &path), bytes, set_aside).map_err(to_blob_error)? {
            refresh(&path).map_err(to_blob_error)?;
            sync_dir(path.parent().unwrap_or(&self.dir)).map_err(to_blob_error)?;
            return Ok(false);
        }
        let written = if let Some(split) = Split::new(cid, bytes) {
            self.write_split(
                &path,
                &split.own,
                [(split.shared_id, &*split.shared)].into(),
            )
        } else if bytes.len() >= PIECES_FROM_BYTES
            && let Some(pieces) = asset_pieces::cut(bytes)
        {
            let parts = pieces.iter().map(|it| (it.id, &bytes[it.range.clone()]));
            self.write_split(&path, &piece_table::encode(cid, &pieces), parts.collect())
        } else {
            self.write(&path, bytes)
        };
        written.map(|()| true).map_err(to_blob_error)
    }

    fn temp_path(&self) -> PathBuf {
        let number = self.next_temp.fetch_add(1, Ordering::Relaxed);
        self.temp_dir().join(number.to_string())
    }

    fn write(&self, path: &Path, bytes: &[u8]) -> io::Result<()> {
        let temp = self.temp_path();
        let written = self
            .create_temp(&temp, bytes.len() as u64)
            .and_then(|file| write_synced(file, bytes))
            .and_then(|()| self.publish(&temp, path, path.parent().unwrap_or(&self.dir)));
        if written.is_err() {
            // This fails if the rename succeeded. The blob is then complete, and merely unreferenced.
            let _ = fs::remove_file(&temp);
        }
        written
    }

    /// Reads at most one byte past the size limit, because a longer file is corrupt anyway.
    fn read(&self, cid: ContentId, path: &Path) -> io::Result<Vec<u8>> {
        Ok(self.read_range(cid, path, 0, BLOB_MAX_BYTES + 1)?.0)
    }

    /// Also returns the blob's size.
    fn read_range(
        &self,
        cid: ContentId,
        path: &Path,
        offset: u64,
        len: usize,
    ) -> io::Result<(Vec<u8>, u64)> {
        if let Some(table) = PieceTable::open(cid, path)? {
            return Ok((table.read(&self.shared_dir(), offset, len)?, table.size()?));
        }
        let stored = OpenBlob::open(cid, path, &self.shared_dir())?;
        Ok((stored.read(offset, len)?, stored.size()))
    }

    /// Creates a temporary file and allocates `bytes` for it, unless that would use the disk's reserve.
    fn create_temp(&self, temp: &Path, bytes: u64) -> io::Result<File> {
        let _guard = self.allocation.lock();
        if !leaves_free(&self.dir, bytes, self.reserve) {
            return Err(ErrorKind::StorageFull.into());
        }
        let file = OpenOptions::new()
            .write(true)
            .create_new(true)
            .mode(0o600)
            .open(temp)?;
        if bytes > 0 {
            match fallocate(&file, FallocateFlags::empty(), 0, bytes) {
                // Some file systems cannot preallocate. Other writers may then count on the same space.
                Ok(()) | Err(Errno::OPNOTSUPP | Errno::NOSYS | Errno::INVAL) => {}
                Err(e) => return Err(e.into()),
            }
        }
        Ok(file)
    }

    fn publish(&self, temp: &Path, path: &Path, shard: &Path) -> io::Result<()> {
        if !shard.is_dir() {
            make_subdir(shard)?;
            sync_dir(&self.dir)?;
        }
        fs::rename(temp, path)?;
        sync_dir(shard)
    }

    /// Reads and verifies a blob.
    pub(super) fn get(&self, cid: ContentId) -> Result<Bytes, BlobError> {
        let path = self.path(cid);
        let to_blob_error = |e| read_failure(cid, e);
        let bytes = self.read(cid, &path).map_err(to_blob_error)?;
        if ContentId::of(&bytes) == cid {
            return Ok(bytes.into());
        }
        // A put may be replacing the file right now, so check again under the lock.
        let _guard = self.lock(cid);
        self.read_or_set_aside(cid, &path).map(Bytes::from)
    }

    /// Reads a blob, and sets it aside if it does not match its hash. The caller holds the blob's lock.
    fn read_or_set_aside(&self, cid: ContentId, path: &Path) -> Result<Vec<u8>, BlobError> {
        let to_blob_error = |e| read_failure(cid, e);
        let bytes = self.read(cid, path).map_err(to_blob_error)?;
        let found = ContentId::of(&bytes);
        if found == cid {
            return Ok(bytes);
        }
        self.set_aside_blob(cid, path, &format!("hashes to {found}"))
            .map_err(to_blob_error)?;
        Err(BlobError::Corrupt { cid, found })
    }

    pub(super) fn size(&self, cid: ContentId) -> Result<Option<u64>, BlobError> {
        let path = self.path(cid);
        let size = PieceTable::open(cid, &path).and_then(|table| match table {
            Some(table) => table
                .check_complete(&self.shared_dir())
                .and_then(|()| table.size()),
            None => Ok(OpenBlob::open(cid, &path, &self.shared_dir())?.size()),
        });
        match size {
            Ok(size) => Ok(Some(size)),
            Err(e) if e.kind() == ErrorKind::IsADirectory => Ok(None),
            Err(e) if e.kind() == ErrorKind::NotFound => Ok(None),
            Err(e) => Err(failure(cid, e)),
        }
    }

    /// Returns an unverified range of the blob, and the blob's size.
    pub(super) fn read_at(
        &self,
        cid: ContentId,
        offset: u64,
        len: usize,
    ) -> Result<(Vec<u8>, u64), BlobError> {
        self.read_range(cid, &self.path(cid), offset, len)
            .map_err(|e| read_failure(cid, e))
    }

    /// Verifies and fsyncs the file, and updates its mtime.
    pub(super) fn verify_and_refresh(&self, cid: ContentId) -> Result<(), BlobError> {
        let path = self.path(cid);
        let shard = path.parent().unwrap_or(&self.dir);
        let _guard = self.lock(cid);
        self.read_or_set_aside(cid, &path)?;
        let refreshed = refresh(&path).and_then(|()| sync_dir(shard));
        refreshed.map_err(|e| read_failure(cid, e))
    }

    pub(super) fn has_space(&self, bytes: u64) -> bool {
        leaves_free(&self.dir, bytes, self.reserve)
    }

    /// Moves a damaged file aside for inspection, so that it is no longer read as a blob.
    fn set_aside(&self, cid: ContentId, path: &Path, problem: &str) -> io::Result<()> {
        let now = UNIX_EPOCH.elapsed().unwrap_or_default().as_secs();
        let new_path = self.corrupt_dir().join(format!("{cid}.{now}"));
        fs::rename(path, &new_path)?;
        self.metrics.corrupt.inc();
        tracing::warn!(blob = %cid, kept = %new_path.display(), "a blob's file {problem}; it was set aside");
        if let Err(error) = self.trim_corrupt() {
            tracing::warn!(%error, "cannot delete old damaged blobs that were set aside");
        }
        Ok(())
    }

    fn trim_corrupt(&self) -> io::Result<()> {
        let mut corrupt_files = Vec::new();
        for entry in fs::read_dir(self.corrupt_dir())? {
            let path = entry?.path();
            let at = path.extension().and_then(|e| e.to_str());
            corrupt_files.push((at.and_then(|t| t.parse::<u64>().ok()), path));
        }
        corrupt_files.sort();
        let surplus = corrupt_files.len().saturating_sub(CORRUPT_KEPT);
        for (_, path) in corrupt_files.drain(..surplus) {
            // A concurrent call may have removed the file already.
            remove_file(&path)?;
        }
        Ok(())
    }

    pub(super) fn sweep_corrupt(&self, keep: &HashSet<ContentId>) -> io::Result<()> {
        for entry in fs::read_dir(self.corrupt_dir())? {
            let path = entry?.path();
            let name = path.file_stem().unwrap_or_default().to_string_lossy();
            if ContentId::parse(&name).is_ok_and(|cid| !keep.contains(&cid)) {
                // A directory that had a blob's name may have been set aside too.
                if path.is_dir() {
                    fs::remove_dir_all(&path)?;
                } else {
                    fs::remove_file(&path)?;
                }
            }
        }
        Ok(())
    }

    pub(super) fn sweep(&self, keep: &HashSet<ContentId>, min_age: Duration) -> io::Result<u64> {
        let mut removed = 0;
        for (cid, path) in self.list_blobs()? {
            if !keep.contains(&cid) && self.remove_if_old(cid, &path, min_age)? {
                removed += 1;
            }
        }
        self.metrics.swept.inc_by(removed);
        self.sweep_shared()?;
        Ok(removed)
    }

    fn list_blobs(&self) -> io::Result<Vec<(ContentId, PathBuf)>> {
        let mut blobs = Vec::new();
        for shard in fs::read_dir(&self.dir)? {
            let shard = shard?;
            // Shards have two letters; the other directories have more.
            if shard.file_name().len() == 2 && shard.file_type()?.is_dir() {
                blobs.extend(list(&shard.path())?);
            }
        }
        Ok(blobs)
    }

    /// Removes a blob that is at least `min_age` old. The blob's lock prevents a race with a put that resets its age.
    fn remove_if_old(&self, cid: ContentId, path: &Path, min_age: Duration) -> io::Result<bool> {
        let _guard = self.lock(cid);
        let ignore_missing = |e: io::Error| match e.kind() {
            ErrorKind::NotFound => Ok(false),
            _ => Err(e),
        };
        let modified = match fs::metadata(path).and_then(|m| m.modified()) {
            Ok(at) => at,
            Err(e) => return ignore_missing(e),
        };
        if orama_proto::Timestamp::age_of_file(modified) < min_age {
            return Ok(false);
        }
        fs::remove_file(path).map_or_else(ignore_missing, |()| Ok(true))
    }
}

fn failure(cid: ContentId, source: io::Error) -> BlobError {
    match source.kind() {
        ErrorKind::StorageFull | ErrorKind::QuotaExceeded => BlobError::Full(cid),
        _ => BlobError::Io { cid, source },
    }
}

fn read_failure(cid: ContentId, error: io::Error) -> BlobError {
    match error.kind() {
        ErrorKind::NotFound => BlobError::Missing(cid),
        _ => failure(cid, error),
    }
}

/// Whether a file has these bytes. A different file is set aside.
fn is_equal(
    read: io::Result<Vec<u8>>,
    bytes: &[u8],
    set_aside: impl FnOnce(&str) -> io::Result<()>,
) -> io::Result<bool> {
    match read {
        // The whole file is compared, so that a corrupt file cannot make a deploy succeed.
        Ok(existing) if existing == bytes => return Ok(true),
        Err(e) if e.kind() == ErrorKind::NotFound => {}
        Ok(existing) => set_aside(&format!("hashes to {}", ContentId::of(&existing)))?,
        Err(e) if is_damage(&e) => set_aside(&format!("cannot be read: {e}"))?,
        // Keep the file: other errors (descriptors, memory, permissions) do not mean that it is damaged.
        Err(e) => return Err(e),
    }
    Ok(false)
}

/// The files of a directory that are named by a content id.
fn list(dir: &Path) -> io::Result<Vec<(ContentId, PathBuf)>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        let name = entry.file_name();
        if let Some(cid) = name.to_str().and_then(|t| ContentId::parse(t).ok()) {
            files.push((cid, entry.path()));
        }
    }
    Ok(files)
}

/// Whether a read error means that the file is damaged: a sector is unreadable, or the path is a directory.
pub(super) fn is_damage(error: &io::Error) -> bool {
    let eio = Some(Errno::IO.raw_os_error());
    error.raw_os_error() == eio || error.kind() == ErrorKind::IsADirectory
}

fn write_synced(mut file: File, bytes: &[u8]) -> io::Result<()> {
    file.write_all(bytes)?;
    file.sync_all()
}

/// Updates the file's mtime, so that no sweep removes it before it is referenced. Also fsyncs it, in case the put that
/// created it was interrupted.
fn refresh(path: &Path) -> io::Result<()> {
    let file = OpenOptions::new().write(true).open(path)?;
    file.set_modified(SystemTime::now())?;
    file.sync_all()
}
