//! Replaces a database file under its own name while other connections have it open.
//!
//! SQLite opens a file's write-ahead log and its index by name, at a connection's first read, and uses only the
//! descriptors afterwards. A lock keeps that step apart from a swap, so no connection pairs one file with the other's
//! log. An older connection continues to read the unlinked files.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::RwLock;
use rusqlite::config::DbConfig;
use rusqlite::{Connection as Sqlite, OpenFlags, ffi};
use xxhash_rust::xxh3::xxh3_64;

use crate::disk::{remove_file, sidecar};
use crate::{points, raw};

/// The suffix of a complete replacement. If a crash leaves one, call [`finish`] before the database is opened.
pub(crate) const PENDING_SUFFIX: &str = "-next";

/// Shared by the files whose names hash to it. A collision only makes some readers reconnect.
struct Stripe {
    /// Locked while a file is opened or swapped. Lists the files whose swap failed halfway.
    incomplete: RwLock<Vec<PathBuf>>,
    swaps: AtomicU64,
}

fn stripe(path: &Path) -> &'static Stripe {
    static STRIPES: [Stripe; 256] = [const {
        Stripe {
            incomplete: RwLock::new(Vec::new()),
            swaps: AtomicU64::new(0),
        }
    }; 256];
    let hash = xxh3_64(path.file_name().unwrap_or_default().as_encoded_bytes());
    &STRIPES[usize::from(hash.to_le_bytes()[0])]
}

/// Detects that a file may have been replaced. Take it before the file is opened.
pub(crate) struct FileVersion {
    stripe: &'static Stripe,
    swaps: u64,
}

impl FileVersion {
    pub(crate) fn of(path: &Path) -> Self {
        let stripe = stripe(path);
        let swaps = stripe.swaps.load(Ordering::Acquire);
        Self { stripe, swaps }
    }

    pub(crate) fn is_stale(&self) -> bool {
        self.stripe.swaps.load(Ordering::Acquire) != self.swaps
    }
}

/// Opens a file together with its write-ahead log. Every connection to a live file must come from here.
pub(crate) fn open(
    path: &Path,
    mode: OpenFlags,
    busy_timeout: Duration,
) -> rusqlite::Result<Sqlite> {
    let incomplete = stripe(path).incomplete.read();
    if incomplete.iter().any(|file| file == path) {
        let why = "an I/O error interrupted the replacement of the file; restart the node";
        let code = ffi::Error::new(ffi::SQLITE_IOERR);
        return Err(rusqlite::Error::SqliteFailure(code, Some(why.into())));
    }
    let flags = mode | OpenFlags::SQLITE_OPEN_NO_MUTEX;
    let sqlite = Sqlite::open_with_flags_and_vfs(path, flags, raw::VFS)?;
    points::reached("file opened");
    sqlite.busy_timeout(busy_timeout)?;
    // Only maintenance checkpoints. A checkpoint on close would also delete the log by name.
    sqlite.set_db_config(DbConfig::SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, true)?;
    sqlite.query_row("PRAGMA schema_version", [], |_| Ok(()))?;
    Ok(sqlite)
}

/// Durably replaces `path` with a closed file in WAL mode from the same directory. The caller must prevent writes.
pub(crate) fn replace(path: &Path, replacement: &Path) -> io::Result<()> {
    File::open(replacement)?.sync_all()?;
    points::reached("replacement synced");
    fs::rename(replacement, sidecar(path, PENDING_SUFFIX))?;
    finish(path)
}

/// Moves the pending replacement of `path` into place. Each step is durable before the next, because the old file is
/// corrupt without its log, and the new file is corrupt with that log.
pub(crate) fn finish(path: &Path) -> io::Result<()> {
    let dir = File::open(path.parent().ok_or(io::ErrorKind::InvalidInput)?)?;
    dir.sync_all()?;
    points::reached("replacement pending");
    let stripe = stripe(path);
    let mut incomplete = stripe.incomplete.write();
    incomplete.push(path.to_owned());
    remove_file(&sidecar(path, "-wal"))?;
    remove_file(&sidecar(path, "-shm"))?;
    dir.sync_all()?;
    points::reached("old log deleted");
    fs::rename(sidecar(path, PENDING_SUFFIX), path)?;
    stripe.swaps.fetch_add(1, Ordering::Release);
    incomplete.retain(|file| file != path);
    drop(incomplete);
    points::reached("file swapped");
    dir.sync_all()
}
