//! The node's data directory: its layout, its lock, its identity.
//!
//! ```text
//! LOCK         held exclusively while a process uses the directory; holds its pid
//! node-key     the node's key and identity on the mesh; generated once, never changed
//! FORMAT       the layout's version; written last, so it proves that node-key is complete
//! starts       the start counters of this node and its peers (see `membership`)
//! erased-raft  the deletions that are erased from log and snapshots (see `membership`)
//! worker       marks a worker's directory, which has no data and is reset at each start
//! leaving      a Kubernetes scale-down has begun the node's departure, which may be unfinished
//! left         the node has left its cluster permanently, and other nodes have its data
//! erased       the deletions of namespaces that are erased here (see `membership`)
//! recovered    the node was recovered from quorum loss (see `recovery_marker`)
//! diverged     the cluster has lost entries that are committed here (see `divergence_marker`)
//! diverged-members   the other members that have reported that (see `membership`)
//! clock        the last time that the node trusted (see `clock_file`)
//! raft/ state/ snapshots/ databases/ blobs/ files/ compiled/ journal.redb    see the methods
//! ```
//!
//! A directory without `FORMAT` is new, or its creation was interrupted. A directory with `FORMAT` but without a
//! readable key is rejected, because a node that returned under a new identity would vote twice.

pub mod clock_file;
pub(crate) mod divergence_marker;
pub(crate) mod recovery_marker;
#[cfg(test)]
mod tests;

use std::fs::{self, File, OpenOptions, TryLockError};
use std::io::{self, ErrorKind, Read, Write};
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};

use data_encoding::HEXLOWER;
use orama_mesh::NodeKey;
use orama_proto::NodeId;
use orama_proto::atomic_file;
use orama_raft::Paths;
use orama_sql::disk::{make_dir, remove_dir, sync_dir};
use xxhash_rust::xxh3::xxh3_64;
use zeroize::Zeroizing;

/// The version of the layout that this binary reads and writes.
const FORMAT: u32 = 3;
/// The read limit for the small files, which hold one short line each.
const SMALL_FILE_MAX: u64 = 256;
/// The file with the node's key.
const KEY_FILE: &str = "node-key";
/// The file that marks a node whose departure a scale-down has begun.
const LEAVING_FILE: &str = "leaving";
/// The file that marks a node that has left its cluster.
const LEFT_FILE: &str = "left";
/// The file that marks the directory of a worker.
const WORKER_FILE: &str = "worker";

/// The data directory cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum DataDirError {
    /// Another process holds the lock.
    #[error("the data directory {path} is in use by another node process{}", pid.map(|p| format!(" (pid {p})")).unwrap_or_default())]
    InUse {
        path: PathBuf,
        /// The process that holds the lock, if known.
        pid: Option<u32>,
    },
    /// The directory has a format that this binary does not support.
    #[error("the data directory {path} has format {found}, this binary reads format {known}{}", if *older { "; that format was never released: start with an empty data directory and deploy again, or \
        use the binary that wrote it" } else { "" })]
    Format {
        path: PathBuf,
        found: String,
        known: u32,
        /// Whether the format predates the first release. Such formats are not migrated.
        older: bool,
    },
    /// No node has ever used the directory.
    #[error("{path} is not a node's data directory: it has no FORMAT file")]
    NoNode { path: PathBuf },
    /// A recovery was interrupted, or failed.
    #[error(
        "the recovery of the data directory {path} did not finish: run `orama node recover --yes` on it again"
    )]
    RecoveryUnfinished { path: PathBuf },
    /// A recovery gave its contents to another node.
    #[error(
        "a recovery moved the data in {path} to another node: start this node with an empty directory"
    )]
    Transferred { path: PathBuf },
    /// The cluster has lost entries that are committed in this directory.
    #[error(
        "the data directory {path} has diverged ({findings}): {}",
        divergence_marker::ADVICE
    )]
    Diverged { path: PathBuf, findings: String },
    /// A worker was started on the directory of a node with data, or the other way round.
    #[error("the data directory {path} belongs to a {}: choose another directory", if *worker { "worker, which holds no data" } else { "node with data, which a worker would delete" })]
    OtherKind { path: PathBuf, worker: bool },
    #[error("the data directory {path}: {source}")]
    Io {
        path: PathBuf,
        source: std::io::Error,
    },
}

impl DataDirError {
    pub(crate) fn io(path: &Path, source: io::Error) -> Self {
        Self::Io {
            path: path.to_owned(),
            source,
        }
    }
}

/// An open data directory; the lock is held until this is dropped.
#[derive(Debug)]
pub struct DataDir {
    path: PathBuf,
    key: NodeKey,
    node_id: NodeId,
    /// Closing the file releases the lock. The kernel does that even after a kill.
    _lock: File,
}

impl DataDir {
    /// Opens or creates the directory (mode 0700) and takes its lock.
    pub fn open(path: &Path) -> Result<Self, DataDirError> {
        let dir = Self::lock_and_open(path, false)?;
        recovery_marker::check(path)?;
        divergence_marker::check(path)?;
        Ok(dir)
    }

    /// Opens a worker's directory, which is reset at each start: the worker gets a new identity, and keeps only its
    /// modules.
    pub fn open_for_worker(path: &Path) -> Result<Self, DataDirError> {
        Self::lock_and_open(path, true)
    }

    /// Records that a scale-down has begun the node's departure. The mark alone never causes data to be set aside.
    pub fn mark_leaving(path: &Path) -> Result<(), DataDirError> {
        write_atomically(path, LEAVING_FILE, "").map_err(|e| DataDirError::io(path, e))
    }

    /// Whether the directory has the mark of [`Self::mark_leaving`].
    pub fn is_leaving(path: &Path) -> bool {
        path.join(LEAVING_FILE).exists()
    }

    /// Durably removes the mark of [`Self::mark_leaving`], if there is one.
    pub fn unmark_leaving(path: &Path) -> Result<(), DataDirError> {
        let removed = match fs::remove_file(path.join(LEAVING_FILE)) {
            Ok(()) => sync_dir(path),
            Err(e) if e.kind() == ErrorKind::NotFound => Ok(()),
            Err(e) => Err(e),
        };
        removed.map_err(|e| DataDirError::io(path, e))
    }

    /// Records that the node has left its cluster, and that other nodes have its data.
    pub fn mark_left(path: &Path) -> Result<(), DataDirError> {
        write_atomically(path, LEFT_FILE, "").map_err(|e| DataDirError::io(path, e))
    }

    /// If the node has left its cluster, renames its directory to `PATH.left`, so that it starts as a new node. An
    /// earlier `PATH.left` is deleted.
    pub fn set_aside_if_left(path: &Path) -> Result<(), DataDirError> {
        if !path.join(LEFT_FILE).exists() {
            return Ok(());
        }
        // After a forced deletion of a pod, its process may still be running.
        let _lock = take_lock(path)?;
        let aside = path.with_added_extension("left");
        let io = |e| DataDirError::io(&aside, e);
        remove_dir(&aside).map_err(io)?;
        fs::rename(path, &aside).map_err(io)?;
        tracing::warn!(from = %path.display(), to = %aside.display(), "this node had left its cluster: it starts as a new node, and its old data is set aside");
        Ok(())
    }

    /// Deletes the directory that [`Self::set_aside_if_left`] made, if there is one.
    pub(crate) fn remove_left(path: &Path) -> io::Result<()> {
        let aside = path.with_added_extension("left");
        if !aside.join(LEFT_FILE).exists() {
            return Ok(());
        }
        // The marker is deleted last, so that an interrupted removal is retried.
        remove_all_but(&aside, &[LEFT_FILE])?;
        fs::remove_dir_all(&aside)
    }

    /// Opens an existing node's directory for inspection or recovery.
    pub fn open_existing(path: &Path) -> Result<Self, DataDirError> {
        let format = path.join("FORMAT");
        match format.try_exists() {
            Ok(true) => Self::lock_and_open(path, false),
            Ok(false) => Err(DataDirError::NoNode {
                path: path.to_owned(),
            }),
            Err(e) => Err(DataDirError::io(&format, e)),
        }
    }

    fn lock_and_open(path: &Path, worker: bool) -> Result<Self, DataDirError> {
        make_dir(path).map_err(|e| DataDirError::io(path, e))?;
        warn_when_open_to_others(path);
        let lock = take_lock(path)?;
        let was_worker = path.join(WORKER_FILE).exists();
        if was_worker != worker && path.join("FORMAT").exists() {
            return Err(DataDirError::OtherKind {
                path: path.to_owned(),
                worker: was_worker,
            });
        }
        if worker {
            reset_for_worker(path).map_err(|e| DataDirError::io(path, e))?;
        }
        let key = read_or_initialize(path)?;
        let dir = Self {
            path: path.to_owned(),
            node_id: key.node_id(),
            key,
            _lock: lock,
        };
        let raft = dir.path.join("raft");
        for sub in [
            raft,
            dir.state(),
            dir.snapshots(),
            dir.databases(),
            dir.blobs(),
            dir.files(),
            dir.compiled(),
        ] {
            make_dir(&sub).map_err(|e| DataDirError::io(&sub, e))?;
        }
        sync_dir(path).map_err(|e| DataDirError::io(path, e))?;
        Ok(dir)
    }
    pub fn path(&self) -> &Path {
        &self.path
    }
    /// This node's identity, which is derived from its key.
    pub fn node_id(&self) -> NodeId {
        self.node_id
    }
    /// This node's key on the mesh, generated when the directory was created.
    pub fn key(&self) -> &NodeKey {
        &self.key
    }
    /// The storage paths of the Raft groups.
    pub(crate) fn groups(&self) -> Paths {
        Paths {
            log: self.raft_log(),
            state: self.state(),
            snapshots: self.snapshots(),
            databases: self.databases(),
        }
    }
    /// The Raft log: a directory of segments.
    pub(crate) fn raft_log(&self) -> PathBuf {
        self.path.join("raft").join("log")
    }
    /// The metadata state machine: a sled directory.
    pub fn state(&self) -> PathBuf {
        self.path.join("state")
    }
    /// Raft snapshots.
    pub fn snapshots(&self) -> PathBuf {
        self.path.join("snapshots")
    }
    /// The namespaces' databases: a directory for each group.
    pub fn databases(&self) -> PathBuf {
        self.path.join("databases")
    }
    /// Blobs by content id.
    pub fn blobs(&self) -> PathBuf {
        self.path.join("blobs")
    }
    /// Files of the namespaces.
    pub fn files(&self) -> PathBuf {
        self.path.join("files")
    }
    /// Compiled modules.
    pub fn compiled(&self) -> PathBuf {
        self.path.join("compiled")
    }
    /// The journal: one redb file.
    pub fn journal(&self) -> PathBuf {
        self.path.join("journal.redb")
    }
}

/// Marks the directory as a worker's, and deletes everything from an earlier run except modules.
fn reset_for_worker(dir: &Path) -> io::Result<()> {
    const PRESERVED: [&str; 5] = ["LOCK", "FORMAT", WORKER_FILE, "blobs", "compiled"];
    write_atomically(dir, WORKER_FILE, "")?;
    if !dir.join("FORMAT").exists() {
        // The directory is new or is not a data directory. The caller rejects the latter.
        return Ok(());
    }
    remove_all_but(dir, &PRESERVED)?;
    let key = generate_key()?;
    write_atomically(dir, KEY_FILE, &key_line(key.expose()))
}

fn remove_all_but(dir: &Path, names: &[&str]) -> io::Result<()> {
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        let name = entry.file_name();
        if names.iter().any(|preserved| name == *preserved) || name == "lost+found" {
            continue;
        }
        if entry.file_type()?.is_dir() {
            fs::remove_dir_all(entry.path())?;
        } else {
            fs::remove_file(entry.path())?;
        }
    }
    Ok(())
}

fn warn_when_open_to_others(path: &Path) {
    if let Ok(meta) = fs::metadata(path)
        && meta.permissions().mode() & 0o007 != 0
    {
        tracing::warn!(
            path = %path.display(),
            "the data directory is accessible to every user of this machine; chmod 0700 it"
        );
    }
}

fn take_lock(dir: &Path) -> Result<File, DataDirError> {
    let path = dir.join("LOCK");
    let io = |e| DataDirError::io(&path, e);
    let mut file = OpenOptions::new()
        .read(true)
        .write(true)
        .create(true)
        .truncate(false)
        .mode(0o600)
        .open(&path)
        .map_err(io)?;
    match file.try_lock() {
        Ok(()) => {}
        Err(TryLockError::WouldBlock) => {
            // The holder may not have written its pid yet.
            let pid = read_small(&path)
                .ok()
                .and_then(|text| text.trim().parse().ok());
            return Err(DataDirError::InUse {
                path: dir.to_owned(),
                pid,
            });
        }
        Err(TryLockError::Error(e)) => return Err(io(e)),
    }
    // The pid is only informational. A full disk must not keep a node from starting.
    let pid = std::process::id();
    if let Err(error) = file.set_len(0).and_then(|()| writeln!(file, "{pid}")) {
        tracing::warn!(path = %path.display(), %error, "the pid cannot be written");
    }
    Ok(file)
}

/// Reads the key of an existing directory, or initializes an empty directory with a new key.
fn read_or_initialize(dir: &Path) -> Result<NodeKey, DataDirError> {
    let format_path = dir.join("FORMAT");
    let key_path = dir.join(KEY_FILE);
    let key_error = |e| DataDirError::io(&key_path, e);
    let wrong_format = |found: &str| DataDirError::Format {
        path: dir.to_owned(),
        found: found.to_owned(),
        known: FORMAT,
        older: matches!(found.trim_matches('"').parse::<u32>(), Ok(found) if found < FORMAT),
    };
    match read_small(&format_path) {
        Ok(text) if text.trim() == FORMAT.to_string() => {
            return read_key(&key_path).map_err(key_error);
        }
        Ok(text) => return Err(wrong_format(&format!("{:?}", text.trim()))),
        Err(e) if e.kind() == ErrorKind::NotFound => {}
        Err(e) => return Err(DataDirError::io(&format_path, e)),
    }
    if let Some(unexpected) = first_unexpected_file(dir).map_err(|e| DataDirError::io(dir, e))? {
        return Err(wrong_format(&format!(
            "none (it contains {unexpected:?} and no FORMAT file, so it is not a data directory)"
        )));
    }
    let key = match read_key(&key_path) {
        Ok(key) => key,
        // No peer can know this node yet, so a partly written key is safe to replace.
        Err(e) if matches!(e.kind(), ErrorKind::NotFound | ErrorKind::InvalidData) => {
            let key = generate_key().map_err(key_error)?;
            write_atomically(dir, KEY_FILE, &key_line(key.expose())).map_err(key_error)?;
            key
        }
        Err(e) => return Err(key_error(e)),
    };
    write_atomically(dir, "FORMAT", &format!("{FORMAT}\n"))
        .map_err(|e| DataDirError::io(&format_path, e))?;
    Ok(key)
}

/// Finds a file that an interrupted initialization cannot have left. Hidden files and `lost+found` belong to the file
/// system, and are ignored.
fn first_unexpected_file(dir: &Path) -> io::Result<Option<String>> {
    const EXPECTED: [&str; 6] = [
        "LOCK",
        KEY_FILE,
        "node-key.new",
        "FORMAT.new",
        WORKER_FILE,
        "worker.new",
    ];
    for entry in fs::read_dir(dir)? {
        let name = entry?.file_name().to_string_lossy().into_owned();
        if !EXPECTED.contains(&name.as_str()) && name != "lost+found" && !name.starts_with('.') {
            return Ok(Some(name));
        }
    }
    Ok(None)
}

fn generate_key() -> io::Result<NodeKey> {
    loop {
        let key = NodeKey::generate()?;
        // Some code reads id 0 as "no node", so one key in 2^64 is discarded.
        if key.node_id() != NodeId(0) {
            return Ok(key);
        }
    }
}

/// The key in hexadecimal, with a checksum that detects corruption.
fn key_line(seed: &[u8; 32]) -> Zeroizing<String> {
    // The string is preallocated, because growing it would leave copies of the key in memory.
    let mut line = Zeroizing::new(String::with_capacity(2 * seed.len() + 18));
    HEXLOWER.encode_append(seed, &mut line);
    line.push_str(&format!(" {:016x}\n", xxh3_64(seed)));
    line
}

fn read_key(path: &Path) -> io::Result<NodeKey> {
    let text = Zeroizing::new(read_small(path)?);
    let damaged = || io::Error::new(ErrorKind::InvalidData, "the node's key is damaged");
    let mut seed = Zeroizing::new([0; 32]);
    let digits = text.as_bytes().get(..64).ok_or_else(damaged)?;
    HEXLOWER
        .decode_mut(digits, &mut *seed)
        .map_err(|_| damaged())?;
    if *text != *key_line(&seed) {
        return Err(damaged());
    }
    Ok(NodeKey::from_bytes(seed))
}

pub(crate) fn read_small(path: &Path) -> io::Result<String> {
    // Preallocate, because the text may be the key, and growing the string would leave copies in memory.
    let mut text = String::with_capacity(SMALL_FILE_MAX as usize);
    File::open(path)?
        .take(SMALL_FILE_MAX)
        .read_to_string(&mut text)?;
    Ok(text)
}

/// Writes a small file atomically and durably.
pub(crate) fn write_atomically(dir: &Path, name: &str, text: &str) -> io::Result<()> {
    let new = dir.join(format!("{name}.new"));
    atomic_file::replace(&dir.join(name), &new, text.as_bytes())
}
