//! The node's data directory: its layout, its lock, its identity.
//!
//! ```text
//! LOCK         held exclusively while a process uses the directory; holds its pid
//! node-key     the node's key on the mesh, and so who it is: drawn once, never changed
//! FORMAT       number of the layout; written last, so it vouches for node-key
//! starts       counts the starts of the node and of the others (`crate::membership`)
//! erased-raft  the deletions that are erased from log and snapshots (`crate::membership`)
//! worker       the directory is a worker's: it has no data, and is begun anew at each start
//! left         the node has left its cluster for good, and others have what it held
//! erased       the deletions of namespaces that are erased here (`crate::membership`)
//! recovered    the node was recovered from quorum loss (`crate::recovery`)
//! raft/ state/ snapshots/ databases/ blobs/ files/ compiled/ journal.redb    see the methods
//! ```
//!
//! A directory without `FORMAT` is one whose creation was interrupted, or a
//! new one. One with `FORMAT` and without a readable identity is refused: a
//! node that came back under a new identity would vote twice.

use std::fs::{self, File, OpenOptions, TryLockError};
use std::io::{self, ErrorKind, Read, Write};
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};

use crate::disk::{make_dir, sync_dir};
use crate::recovery::mark;
use orama_mesh::NodeKey;
use orama_proto::NodeId;
use orama_raft::Paths;
use xxhash_rust::xxh3::xxh3_64;
use zeroize::Zeroizing;

/// The layout this program reads and writes.
const FORMAT: u32 = 3;
/// Longest of the small files that is read: they hold one short line.
const SMALL_FILE_MAX: u64 = 256;
/// The file with the node's key.
const KEY_FILE: &str = "node-key";
/// The file that says that the node has left its cluster.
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
        /// The holder, when it could be read.
        pid: Option<u32>,
    },
    /// Written by a version of this program that is not known here.
    #[error("the data directory {path} has format {found}, this binary reads format {known}{}", if *older { "; that format was never released: start with an empty data directory and deploy again, or \
        use the binary that wrote it" } else { "" })]
    Format {
        path: PathBuf,
        found: String,
        known: u32,
        /// It is one of the layouts before the first release, which nothing migrates.
        older: bool,
    },
    /// Nobody has ever run a node on it.
    #[error("{path} is not a node's data directory: it has no FORMAT file")]
    NoNode { path: PathBuf },
    /// A recovery was interrupted, or failed.
    #[error(
        "the recovery of the data directory {path} did not finish: run `orama node recover --yes` on it again"
    )]
    HalfRecovered { path: PathBuf },
    /// A recovery gave its contents to another node.
    #[error(
        "a recovery moved the data in {path} to another node: start this node with an empty directory"
    )]
    GivenAway { path: PathBuf },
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
    /// Its lock goes when the file is closed, by the kernel even after a kill.
    _lock: File,
}

impl DataDir {
    /// Opens or creates the directory (mode 0700) and takes its lock.
    pub fn open(path: &Path) -> Result<Self, DataDirError> {
        let dir = Self::enter(path, false)?;
        mark::check(path)?;
        Ok(dir)
    }

    /// The same for a worker, which begins anew at each start: it gets a new identity, and only modules stay.
    pub fn open_for_worker(path: &Path) -> Result<Self, DataDirError> {
        Self::enter(path, true)
    }

    /// Notes that the node has left its cluster, and that others have what the directory holds.
    pub fn note_left(path: &Path) -> Result<(), DataDirError> {
        write_small(path, LEFT_FILE, "").map_err(|e| DataDirError::io(path, e))
    }

    /// Moves a directory aside that has that note, so that the node begins anew. It becomes `PATH.left`, in place of
    /// one that left before.
    pub fn set_aside_if_left(path: &Path) -> Result<(), DataDirError> {
        if !path.join(LEFT_FILE).exists() {
            return Ok(());
        }
        let aside = path.with_added_extension("left");
        let io = |e| DataDirError::io(&aside, e);
        match fs::remove_dir_all(&aside) {
            Err(e) if e.kind() != ErrorKind::NotFound => return Err(io(e)),
            _ => {}
        }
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
        // The note goes last, so that an interrupted removal is continued.
        remove_all_but(&aside, &[LEFT_FILE])?;
        fs::remove_dir_all(&aside)
    }

    /// Opens the directory of a node that has run, to look into it or to recover it.
    pub fn open_existing(path: &Path) -> Result<Self, DataDirError> {
        let format = path.join("FORMAT");
        match format.try_exists() {
            Ok(true) => Self::enter(path, false),
            Ok(false) => Err(DataDirError::NoNode {
                path: path.to_owned(),
            }),
            Err(e) => Err(DataDirError::io(&format, e)),
        }
    }

    fn enter(path: &Path, worker: bool) -> Result<Self, DataDirError> {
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
            clear(path).map_err(|e| DataDirError::io(path, e))?;
        }
        let key = read_or_begin(path)?;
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
    /// This node's identity: it follows from its key.
    pub fn node_id(&self) -> NodeId {
        self.node_id
    }
    /// This node's key on the mesh, made with the directory.
    pub fn key(&self) -> &NodeKey {
        &self.key
    }
    /// Where the groups have what they store.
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

/// Marks the directory as a worker's, and deletes what an earlier one left but its modules.
fn clear(dir: &Path) -> io::Result<()> {
    const STAYS: [&str; 5] = ["LOCK", "FORMAT", WORKER_FILE, "blobs", "compiled"];
    write_small(dir, WORKER_FILE, "")?;
    if !dir.join("FORMAT").exists() {
        // It is new, or nobody's data directory, which is refused below.
        return Ok(());
    }
    remove_all_but(dir, &STAYS)?;
    let key = draw_key()?;
    write_small(dir, KEY_FILE, &key_line(key.expose()))
}

fn remove_all_but(dir: &Path, names: &[&str]) -> io::Result<()> {
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        let name = entry.file_name();
        if names.iter().any(|stays| name == *stays) || name == "lost+found" {
            continue;
        }
        match entry.file_type()?.is_dir() {
            true => fs::remove_dir_all(entry.path())?,
            false => fs::remove_file(entry.path())?,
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
            // The holder may be between its lock and its pid, then nobody is named.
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
    // The lock is what counts. A full disk must not keep a node from starting.
    if let Err(error) = file
        .set_len(0)
        .and_then(|()| writeln!(file, "{}", std::process::id()))
    {
        tracing::warn!(path = %path.display(), %error, "the pid cannot be written");
    }
    Ok(file)
}

/// Answers the identity of an existing directory, or makes a new one of an empty one.
fn read_or_begin(dir: &Path) -> Result<NodeKey, DataDirError> {
    let format_path = dir.join("FORMAT");
    let key_path = dir.join(KEY_FILE);
    let wrong_format = |found: &str| DataDirError::Format {
        path: dir.to_owned(),
        found: found.to_owned(),
        known: FORMAT,
        older: found
            .trim_matches('"')
            .parse()
            .is_ok_and(|found: u32| found < FORMAT),
    };
    match read_small(&format_path) {
        Ok(text) if text.trim() == FORMAT.to_string() => {
            return read_key(&key_path).map_err(|e| DataDirError::io(&key_path, e));
        }
        Ok(text) => return Err(wrong_format(&format!("{:?}", text.trim()))),
        Err(e) if e.kind() == ErrorKind::NotFound => {}
        Err(e) => return Err(DataDirError::io(&format_path, e)),
    }
    if let Some(stranger) = first_stranger(dir).map_err(|e| DataDirError::io(dir, e))? {
        return Err(wrong_format(&format!(
            "none (it contains {stranger:?} and no FORMAT file, so it is not a data directory)"
        )));
    }
    let key = match read_key(&key_path) {
        Ok(key) => key,
        // Nothing else exists yet, so nobody knows this node: a torn file is drawn again.
        Err(e) if matches!(e.kind(), ErrorKind::NotFound | ErrorKind::InvalidData) => {
            let key = draw_key().map_err(|e| DataDirError::io(&key_path, e))?;
            write_small(dir, KEY_FILE, &key_line(key.expose()))
                .map_err(|e| DataDirError::io(&key_path, e))?;
            key
        }
        Err(e) => return Err(DataDirError::io(&key_path, e)),
    };
    write_small(dir, "FORMAT", &format!("{FORMAT}\n"))
        .map_err(|e| DataDirError::io(&format_path, e))?;
    Ok(key)
}

/// A file that no interrupted start of ours explains. Hidden ones and
/// `lost+found` belong to the file system and are nobody's data.
fn first_stranger(dir: &Path) -> io::Result<Option<String>> {
    const OURS: [&str; 6] = [
        "LOCK",
        KEY_FILE,
        "node-key.new",
        "FORMAT.new",
        WORKER_FILE,
        "worker.new",
    ];
    for entry in fs::read_dir(dir)? {
        let name = entry?.file_name().to_string_lossy().into_owned();
        if !OURS.contains(&name.as_str()) && name != "lost+found" && !name.starts_with('.') {
            return Ok(Some(name));
        }
    }
    Ok(None)
}

fn draw_key() -> io::Result<NodeKey> {
    loop {
        let key = NodeKey::generate()?;
        // Zero reads as "no node" in places; one draw in 2^64 is thrown away.
        if key.node_id() != NodeId(0) {
            return Ok(key);
        }
    }
}

/// The key in hexadecimal digits, and a checksum that guards against rot.
fn key_line(seed: &[u8; 32]) -> Zeroizing<String> {
    // Reserved at once: a string that grows leaves copies behind.
    let mut line = Zeroizing::new(String::with_capacity(2 * seed.len() + 18));
    for byte in seed {
        for digit in [byte >> 4, byte & 15] {
            line.push(char::from_digit(digit.into(), 16).unwrap_or('0'));
        }
    }
    line.push_str(&format!(" {:016x}\n", xxh3_64(seed)));
    line
}

fn read_key(path: &Path) -> io::Result<NodeKey> {
    let text = Zeroizing::new(read_small(path)?);
    let damaged = || io::Error::new(ErrorKind::InvalidData, "the node's key is damaged");
    let mut seed = Zeroizing::new([0; 32]);
    let digits = text.as_bytes().get(..64).ok_or_else(damaged)?;
    for (byte, pair) in seed.iter_mut().zip(digits.chunks_exact(2)) {
        for digit in pair {
            let digit = char::from(*digit).to_digit(16).ok_or_else(damaged)?;
            *byte = *byte << 4 | u8::try_from(digit).map_err(|_| damaged())?;
        }
    }
    if *text != *key_line(&seed) {
        return Err(damaged());
    }
    Ok(NodeKey::from_bytes(seed))
}

pub(crate) fn read_small(path: &Path) -> io::Result<String> {
    // Reserved at once: the key passes through here.
    let mut text = String::with_capacity(SMALL_FILE_MAX as usize);
    File::open(path)?
        .take(SMALL_FILE_MAX)
        .read_to_string(&mut text)?;
    Ok(text)
}

/// Writes a small file that is there whole or not at all, power cut or not.
pub(crate) fn write_small(dir: &Path, name: &str, text: &str) -> io::Result<()> {
    let new = dir.join(format!("{name}.new"));
    let mut file = OpenOptions::new()
        .write(true)
        .create(true)
        .truncate(true)
        .mode(0o600)
        .open(&new)?;
    file.write_all(text.as_bytes())?;
    file.sync_all()?;
    fs::rename(&new, dir.join(name))?;
    sync_dir(dir)
}

#[cfg(test)]
#[path = "data_dir_tests.rs"]
mod tests;
