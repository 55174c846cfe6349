//! The log's file layer: a directory of segments, behind a trait that tests replace.
//!
//! A segment is zero-filled and synced before it gets its name. Later writes thus change no metadata, and its
//! length reveals truncation.

use std::fs::{self, File, OpenOptions, TryLockError};
use std::io::{self, ErrorKind, Read, Write};
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::fault::StorageFault;
use orama_sql::disk::{make_dir, sync_dir};

/// Bytes of zeros per fsync. It is small, so that preallocation does not delay the log's own fsyncs.
const ZERO_FILL_BYTES: u64 = 1 << 20;
const SUFFIX: &str = ".log";
const UNFINISHED_SUFFIX: &str = ".new";

/// An open segment. Reads and writes are positional.
pub(super) trait SegmentFile: Send + Sync {
    fn size(&self) -> io::Result<u64>;
    fn read_at(&self, at: u64, out: &mut [u8]) -> io::Result<()>;
    fn write_at(&self, at: u64, bytes: &[u8]) -> io::Result<()>;
    /// Makes all earlier writes durable.
    fn sync(&self) -> io::Result<()>;
}

/// The storage of segments.
pub(super) trait Files: Send + Sync {
    /// A segment's path, for error messages.
    fn path(&self, number: u32) -> PathBuf;
    /// Lists the segment numbers in ascending order.
    fn list(&self) -> io::Result<Vec<u32>>;
    /// Atomically creates a durable segment of `size` bytes: `head`, then zeros.
    fn create(&self, number: u32, size: u64, head: &[u8]) -> io::Result<Arc<dyn SegmentFile>>;
    fn open(&self, number: u32) -> io::Result<Arc<dyn SegmentFile>>;
    /// Removes a segment. This need not be durable, because opening the log removes leftovers.
    fn remove(&self, number: u32) -> io::Result<()>;
}

impl SegmentFile for File {
    fn size(&self) -> io::Result<u64> {
        Ok(self.metadata()?.len())
    }
    fn read_at(&self, at: u64, out: &mut [u8]) -> io::Result<()> {
        self.read_exact_at(out, at)
    }
    fn write_at(&self, at: u64, bytes: &[u8]) -> io::Result<()> {
        self.write_all_at(bytes, at)
    }
    fn sync(&self) -> io::Result<()> {
        self.sync_data()
    }
}

/// The log's directory, which is locked until this value is dropped.
pub(super) struct Directory {
    path: PathBuf,
    _lock: File,
}

impl Directory {
    /// Opens or creates the directory, and removes partially created segments.
    pub(super) fn open(path: &Path) -> Result<Self, StorageFault> {
        make_dir(path).map_err(|e| StorageFault::io(path, e))?;
        if let Some(parent) = path.parent() {
            sync_dir(parent).map_err(|e| StorageFault::io(parent, e))?;
        }
        let lock = take_lock(path)?;
        let remove_unfinished = || -> io::Result<()> {
            for entry in fs::read_dir(path)? {
                let entry = entry?;
                let name = entry.file_name();
                if name.to_string_lossy().ends_with(UNFINISHED_SUFFIX) {
                    fs::remove_file(entry.path())?;
                }
            }
            Ok(())
        };
        remove_unfinished().map_err(|e| StorageFault::io(path, e))?;
        Ok(Self {
            path: path.to_owned(),
            _lock: lock,
        })
    }
}

fn take_lock(dir: &Path) -> Result<File, StorageFault> {
    let path = dir.join("LOCK");
    let lock = OpenOptions::new()
        .write(true)
        .create(true)
        .truncate(false)
        .mode(0o600)
        .open(&path)
        .map_err(|e| StorageFault::io(&path, e))?;
    match lock.try_lock() {
        Ok(()) => Ok(lock),
        Err(TryLockError::WouldBlock) => Err(StorageFault::Busy {
            path: dir.to_owned(),
        }),
        Err(TryLockError::Error(e)) => Err(StorageFault::io(&path, e)),
    }
}

/// Whether the log is open, in any process.
pub(super) fn is_locked(dir: &Path) -> bool {
    matches!(take_lock(dir), Err(StorageFault::Busy { .. }))
}

fn number(name: &str) -> Option<u32> {
    let number = u32::from_str_radix(name.strip_suffix(SUFFIX)?, 16).ok()?;
    (name == file_name(number)).then_some(number)
}

fn file_name(number: u32) -> String {
    format!("{number:08x}{SUFFIX}")
}

/// The segments in a directory, in order; none when there is no directory.
pub fn segments(dir: &Path) -> io::Result<Vec<u32>> {
    let entries = match fs::read_dir(dir) {
        Ok(entries) => entries,
        Err(e) if e.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
        Err(e) => return Err(e),
    };
    let mut numbers = Vec::new();
    for entry in entries {
        numbers.extend(number(&entry?.file_name().to_string_lossy()));
    }
    numbers.sort_unstable();
    Ok(numbers)
}

impl Files for Directory {
    fn path(&self, number: u32) -> PathBuf {
        self.path.join(file_name(number))
    }

    fn list(&self) -> io::Result<Vec<u32>> {
        segments(&self.path)
    }

    fn create(&self, number: u32, size: u64, head: &[u8]) -> io::Result<Arc<dyn SegmentFile>> {
        let name = self.path(number);
        let new = name.with_extension(&UNFINISHED_SUFFIX[1..]);
        let create = || -> io::Result<File> {
            let mut file = OpenOptions::new()
                .read(true)
                .write(true)
                .create(true)
                .truncate(true)
                .mode(0o600)
                .open(&new)?;
            file.write_all(head)?;
            let mut remaining = size.saturating_sub(head.len() as u64);
            while remaining > 0 {
                let step = remaining.min(ZERO_FILL_BYTES);
                // This writes small pieces. One large write would create a large folio, which slows every later sync.
                io::copy(&mut io::repeat(0).take(step), &mut file)?;
                file.sync_data()?;
                remaining -= step;
            }
            file.sync_all()?;
            fs::rename(&new, &name)?;
            sync_dir(&self.path)?;
            Ok(file)
        };
        let created = create();
        if created.is_err() {
            // Free the space if possible. The caller needs the original error.
            let _ = fs::remove_file(&new);
        }
        Ok(Arc::new(created?))
    }

    fn open(&self, number: u32) -> io::Result<Arc<dyn SegmentFile>> {
        let file = OpenOptions::new()
            .read(true)
            .write(true)
            .open(self.path(number))?;
        Ok(Arc::new(file))
    }

    fn remove(&self, number: u32) -> io::Result<()> {
        fs::remove_file(self.path(number))
    }
}
