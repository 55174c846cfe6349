//! Replaces a database file under its own name while other connections have it open.
//!
//! SQLite opens a file's write-ahead log and its index by name, at a connection's first read, and uses only the
//! descriptors afterwards. A lock keeps that step apart from a swap, so no connection pairs one file with the other's
//! log. An older connection continues to read the unlinked files.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::{Mutex, RwLock};
use rusqlite::config::DbConfig;
use rusqlite::{Connection as Sqlite, OpenFlags};
use xxhash_rust::xxh3::xxh3_64;

use crate::disk::{remove_file, sidecar};
use crate::{points, raw};

/// The suffix of a complete replacement. If a crash leaves one, call [`finish`] before the database is opened.
pub(crate) const PENDING_SUFFIX: &str = "-next";

/// Shared by the files whose names hash to it.
struct Stripe {
    /// Read while a file is opened, and written while one is swapped.
    names: RwLock<()>,
    /// Closed connections are removed when the next one opens.
    connections: Mutex<Vec<Weak<Registration>>>,
}

struct Registration {
    path: PathBuf,
    is_stale: AtomicBool,
}

fn stripe(path: &Path) -> &'static Stripe {
    static STRIPES: [Stripe; 256] = [const {
        Stripe {
            names: RwLock::new(()),
            connections: Mutex::new(Vec::new()),
        }
    }; 256];
    let hash = xxh3_64(path.file_name().unwrap_or_default().as_encoded_bytes());
    &STRIPES[usize::from(hash.to_le_bytes()[0])]
}

fn connections_to(path: &Path) -> Vec<Arc<Registration>> {
    let connections = stripe(path).connections.lock();
    let open = connections.iter().filter_map(Weak::upgrade);
    open.filter(|connection| connection.path == path).collect()
}

/// Whether a connection keeps a replaced version of this file on disk.
pub(crate) fn has_stale_connections(path: &Path) -> bool {
    connections_to(path)
        .iter()
        .any(|it| it.is_stale.load(Ordering::Acquire))
}

/// A connection that is told when its file is replaced.
#[derive(derive_more::Deref)]
pub(crate) struct OpenFile {
    #[deref]
    pub(crate) sqlite: Sqlite,
    registration: Arc<Registration>,
}

impl OpenFile {
    pub(crate) fn is_stale(&self) -> bool {
        self.registration.is_stale.load(Ordering::Acquire)
    }
}

/// Opens a file together with its write-ahead log. Every connection to a live file must come from here.
pub(crate) fn open(
    path: &Path,
    mode: OpenFlags,
    busy_timeout: Duration,
) -> rusqlite::Result<OpenFile> {
    let stripe = stripe(path);
    let _opening = stripe.names.read();
    let flags = mode | OpenFlags::SQLITE_OPEN_NO_MUTEX;
    let sqlite = Sqlite::open_with_flags_and_vfs(path, flags, raw::VFS)?;
    points::reached("file opened");
    sqlite.busy_timeout(busy_timeout)?;
    // Only maintenance checkpoints. A checkpoint on close would also delete the log by name.
    sqlite.set_db_config(DbConfig::SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, true)?;
    sqlite.query_row("PRAGMA schema_version", [], |_| Ok(()))?;
    let registration = Arc::new(Registration {
        path: path.to_owned(),
        is_stale: AtomicBool::new(false),
    });
    let mut connections = stripe.connections.lock();
    connections.retain(|connection| connection.strong_count() > 0);
    connections.push(Arc::downgrade(&registration));
    Ok(OpenFile {
        sqlite,
        registration,
    })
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
    let swapping = stripe(path).names.write();
    // The file goes first, so that nothing can open it without its log after an error.
    for suffix in ["", "-wal", "-shm"] {
        remove_file(&sidecar(path, suffix))?;
    }
    dir.sync_all()?;
    points::reached("old log deleted");
    fs::rename(sidecar(path, PENDING_SUFFIX), path)?;
    for connection in connections_to(path) {
        connection.is_stale.store(true, Ordering::Release);
    }
    drop(swapping);
    points::reached("file swapped");
    dir.sync_all()
}
