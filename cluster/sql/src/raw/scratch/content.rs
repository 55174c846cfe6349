//! The bytes of one scratch file, which move from memory to disk when the memory limit is reached.

use std::ffi::c_int;
use std::fs::File as DiskFile;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use rusqlite::ffi;

use super::{CURRENT, ON_DISK, Scratch};
use crate::raw::alloc::{self, Denied, READS};
use crate::raw::writes;

/// The minimum spare capacity of a growing file.
const SLACK: usize = 64 << 10;

pub(super) struct Content {
    bytes: Bytes,
    journal: bool,
    /// What a transaction's journal has taken from the memory of reads. It is returned when the file is closed.
    shared_bytes: u64,
    scratch: Arc<Scratch>,
}

/// Where the bytes of a scratch file are.
enum Bytes {
    Memory(Vec<u8>),
    /// A file without a name, and its length.
    Disk(DiskFile, u64),
}

impl Content {
    /// An empty file that counts against this thread's current limits.
    pub(super) fn new(journal: bool) -> Self {
        Self {
            bytes: Bytes::Memory(Vec::new()),
            journal,
            shared_bytes: 0,
            scratch: CURRENT.with_borrow(Arc::clone),
        }
    }

    pub(super) fn len(&self) -> u64 {
        match &self.bytes {
            Bytes::Memory(bytes) => bytes.len() as u64,
            Bytes::Disk(_, len) => *len,
        }
    }

    /// Grows the file to at least `end` bytes, within the limits. The error is an SQLite code.
    pub(super) fn grow(&mut self, end: u64) -> Result<(), c_int> {
        let Some(extra_bytes) = end
            .checked_sub(self.len())
            .filter(|extra_bytes| *extra_bytes > 0)
        else {
            return Ok(());
        };
        // Check a journal against the current entry's journal limit. Each entry reuses the file from the start, so
        // growth by earlier entries must not count.
        if self.journal {
            let current = CURRENT.with_borrow(Arc::clone);
            if end > current.limits.journal {
                return Err(current.deny(Denied::Statement));
            }
            if current.limits.read && end > self.shared_bytes {
                if !READS.take(end - self.shared_bytes) {
                    return Err(current.deny(Denied::Reads));
                }
                self.shared_bytes = end;
            }
            return self.lengthen(end);
        }
        let scratch = Arc::clone(&self.scratch);
        let used = scratch.used.fetch_add(extra_bytes, Ordering::Relaxed);
        let result = if used.saturating_add(extra_bytes) > scratch.limits.all {
            Err(scratch.deny(Denied::Statement))
        } else {
            self.grow_by(&scratch, extra_bytes, end)
        };
        if result.is_err() {
            scratch.used.fetch_sub(extra_bytes, Ordering::Relaxed);
        }
        result
    }

    fn grow_by(&mut self, scratch: &Scratch, extra_bytes: u64, end: u64) -> Result<(), c_int> {
        if matches!(self.bytes, Bytes::Memory(_)) {
            match scratch.take_memory(extra_bytes) {
                Ok(()) => {
                    let result = self.lengthen(end);
                    if result.is_err() {
                        scratch.release_memory(extra_bytes);
                    }
                    return result;
                }
                Err(why) => self.move_to_disk(scratch, why)?,
            }
        }
        if let Bytes::Disk(_, len) = &mut self.bytes {
            scratch
                .take_disk(extra_bytes, end)
                .map_err(|why| scratch.deny(why))?;
            *len = end;
        }
        Ok(())
    }

    /// Makes the file longer in memory.
    fn lengthen(&mut self, end: u64) -> Result<(), c_int> {
        let Bytes::Memory(bytes) = &mut self.bytes else {
            return Ok(());
        };
        let Ok(end) = usize::try_from(end) else {
            return Err(ffi::SQLITE_FULL);
        };
        // Reserve an eighth extra, where a `Vec` would double.
        let extra_bytes = end.saturating_sub(bytes.len()) + (end / 8).max(SLACK);
        if end > bytes.capacity() && !reserve(bytes, extra_bytes) {
            alloc::note_failed_allocation();
            return Err(ffi::SQLITE_IOERR_NOMEM);
        }
        bytes.resize(end, 0);
        Ok(())
    }

    /// Spills the file to disk. Fails with the memory denial `why` if there is no directory to spill to.
    fn move_to_disk(&mut self, scratch: &Scratch, why: Denied) -> Result<(), c_int> {
        let (Some(dir), Bytes::Memory(bytes)) = (&scratch.limits.dir, &self.bytes) else {
            return Err(scratch.deny(why));
        };
        let len = bytes.len() as u64;
        scratch
            .take_disk(len, len)
            .map_err(|why| scratch.deny(why))?;
        let created = unlinked_file(dir).and_then(|file| {
            file.write_all_at(bytes, 0)?;
            Ok(file)
        });
        match created {
            Ok(file) => {
                self.bytes = Bytes::Disk(file, len);
                scratch.release_memory(len);
                Ok(())
            }
            Err(error) => {
                ON_DISK.credit(len);
                Err(error_code(scratch, &error))
            }
        }
    }

    pub(super) fn shorten(&mut self, to: u64) -> io::Result<()> {
        let Some(freed_bytes) = self.len().checked_sub(to) else {
            return Ok(());
        };
        match &mut self.bytes {
            Bytes::Memory(bytes) => {
                bytes.truncate(usize::try_from(to).unwrap_or(usize::MAX));
                bytes.shrink_to_fit();
                if !self.journal {
                    self.scratch.release_memory(freed_bytes);
                }
            }
            Bytes::Disk(file, len) => {
                file.set_len(to)?;
                *len = to;
                ON_DISK.credit(freed_bytes);
            }
        }
        if !self.journal {
            self.scratch.used.fetch_sub(freed_bytes, Ordering::Relaxed);
        }
        Ok(())
    }

    /// Writes within the file's length.
    pub(super) fn put(&mut self, from: &[u8], at: u64) -> Result<(), c_int> {
        match &mut self.bytes {
            Bytes::Memory(bytes) => {
                let at = usize::try_from(at).unwrap_or(usize::MAX);
                let target = bytes.get_mut(at..).and_then(|b| b.get_mut(..from.len()));
                target.ok_or(ffi::SQLITE_IOERR_WRITE)?.copy_from_slice(from);
                Ok(())
            }
            Bytes::Disk(file, _) => {
                let written = file.write_all_at(from, at);
                written.map_err(|error| error_code(&self.scratch, &error))
            }
        }
    }

    /// Reads at an offset, and returns the number of bytes.
    pub(super) fn get(&self, to: &mut [u8], at: u64) -> io::Result<usize> {
        let available = self.len().saturating_sub(at);
        let length = to
            .len()
            .min(usize::try_from(available).unwrap_or(usize::MAX));
        let Some(to) = to.get_mut(..length) else {
            return Ok(0);
        };
        match &self.bytes {
            Bytes::Memory(bytes) => {
                let at = usize::try_from(at).unwrap_or(usize::MAX);
                if let Some(from) = bytes.get(at..).and_then(|b| b.get(..length)) {
                    to.copy_from_slice(from);
                }
            }
            // Unwritten bytes may lie beyond the end of the file on disk, and read as zeros.
            Bytes::Disk(file, _) => {
                let mut read = 0;
                while read < length {
                    match file.read_at(to.get_mut(read..).unwrap_or_default(), at + read as u64)? {
                        0 => break,
                        count => read += count,
                    }
                }
            }
        }
        Ok(length)
    }
}

/// Creates an unlinked file in this directory, which disappears when it is closed.
fn unlinked_file(dir: &Path) -> io::Result<DiskFile> {
    static NEXT: AtomicU64 = AtomicU64::new(0);
    let number = NEXT.fetch_add(1, Ordering::Relaxed);
    let path = dir.join(format!("scratch-{}-{number}", std::process::id()));
    let file = DiskFile::options()
        .read(true)
        .write(true)
        .create(true)
        .truncate(true)
        .open(&path)?;
    std::fs::remove_file(&path)?;
    Ok(file)
}

/// Converts a disk error to an SQLite code.
fn error_code(scratch: &Scratch, error: &io::Error) -> c_int {
    let full = [io::ErrorKind::StorageFull, io::ErrorKind::QuotaExceeded];
    if !full.contains(&error.kind()) {
        tracing::warn!(%error, "a temporary file of a statement cannot be written");
        return ffi::SQLITE_IOERR_WRITE;
    }
    if scratch.limits.read {
        return scratch.deny(Denied::Disk);
    }
    writes::note_disk_full();
    ffi::SQLITE_FULL
}

fn reserve(bytes: &mut Vec<u8>, extra_bytes: usize) -> bool {
    #[cfg(test)]
    if NO_MEMORY.get() {
        return false;
    }
    bytes.try_reserve_exact(extra_bytes).is_ok()
}

#[cfg(test)]
thread_local! {
    static NO_MEMORY: std::cell::Cell<bool> = const { std::cell::Cell::new(false) };
}

/// Simulates allocation failures for this thread's scratch files.
#[cfg(test)]
pub(crate) fn deny_scratch_memory(deny: bool) {
    NO_MEMORY.set(deny);
}

impl Drop for Content {
    fn drop(&mut self) {
        // Only the counters need updating. The buffer or file frees itself.
        let len = self.len();
        match self.bytes {
            Bytes::Memory(_) if self.journal => READS.credit(self.shared_bytes),
            Bytes::Memory(_) => self.scratch.release_memory(len),
            Bytes::Disk(..) => ON_DISK.credit(len),
        }
        if !self.journal {
            self.scratch.used.fetch_sub(len, Ordering::Relaxed);
        }
    }
}
