//! A group's key-value state in sled. It is derived from the snapshot and the log, and is never the only copy.
//!
//! Each group has one tree. Its applied record (position, membership, hash) is written in the same atomic batch as the
//! data, so the two always match. sled's flush does not survive power loss, so opening recomputes the hash of the whole
//! tree, and a state with missing or corrupt data is rebuilt.

#[cfg(test)]
mod golden_tests;

use std::collections::HashMap;
use std::fs::{self, File, TryLockError};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::sync::Arc;

use orama_proto::{GroupId, NodeId};
use orama_sql::disk;
use parking_lot::RwLock;
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::Xxh3;

use super::cell;
use super::fault::StorageFault;
use super::reserve::DELETION_RESERVE_BYTES;
use super::types::{MembershipRecord, Position};

/// Key of the applied record; data keys never begin with this byte.
const APPLIED: &[u8] = &[0];
const APPLIED_VERSION: u8 = 1;
/// Key of the node's id, in the tree that belongs to no group.
const OWNER: &[u8] = b"owner";
const OWNER_VERSION: u8 = 1;
/// sled stores a page larger than a quarter of a segment in a separate file that it never syncs. This segment size
/// avoids that, even for a page with sixteen of our largest values.
const SEGMENT_BYTES: usize = 16 << 20;
const CACHE_BYTES: u64 = 32 << 20;
/// The file in its directory that sled locks.
const SLED_LOCKED_FILE: &str = "db";

/// A key and its new value. `None` deletes the key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Change {
    pub key: Vec<u8>,
    pub value: Option<Vec<u8>>,
}

/// A stored pair; cheap to clone.
pub type Pair = (sled::IVec, sled::IVec);

/// One pair's contribution to the state hash, which is the sum over all pairs mod 2^128. The sum is independent of
/// order, and can be updated incrementally.
pub fn pair_hash(key: &[u8], value: &[u8]) -> u128 {
    let mut hash = Xxh3::new();
    hash.update(&(key.len() as u64).to_be_bytes());
    hash.update(key);
    hash.update(value);
    hash.digest128()
}

/// The hash of a whole state.
pub fn state_hash<'a>(pairs: impl Iterator<Item = (&'a [u8], &'a [u8])>) -> u128 {
    pairs.fold(0, |sum, (k, v)| sum.wrapping_add(pair_hash(k, v)))
}

#[derive(Debug, Serialize, Deserialize)]
struct AppliedRecord {
    at: Position,
    membership: MembershipRecord,
    hash: [u8; 16],
}

/// The open database of all groups of the node.
#[derive(Clone)]
pub struct StateDb {
    /// Every access takes the read lock, so that [`Self::rewrite`] can swap the database under the write lock.
    db: Arc<RwLock<sled::Db>>,
}

/// Why the stored state must be rebuilt.
#[derive(Debug, PartialEq, Eq)]
pub struct Unusable(pub String);

/// The state of one group. Clones share the tree, and only one clone may apply entries.
#[derive(Clone)]
pub struct PairsState {
    db: StateDb,
    tree_name: String,
    pub at: Option<Position>,
    pub membership: MembershipRecord,
    pub hash: u128,
}

fn catch_panic<T>(context: &str, work: impl FnOnce() -> sled::Result<T>) -> sled::Result<T> {
    // sled panics on some kinds of corruption.
    catch_unwind(AssertUnwindSafe(work)).unwrap_or_else(|_| {
        Err(sled::Error::Unsupported(format!(
            "its structure is inconsistent ({context})"
        )))
    })
}

fn config(path: &Path) -> sled::Config {
    sled::Config::new()
        .path(path)
        .segment_size(SEGMENT_BYTES)
        .cache_capacity(CACHE_BYTES)
        // No periodic flush is needed, because the state can be rebuilt. It is flushed at snapshots and at shutdown.
        .flush_every_ms(None)
}

fn to_io(error: sled::Error) -> io::Error {
    match error {
        sled::Error::Io(e) => e,
        other => io::Error::other(other),
    }
}

/// Fails while sled has the database open, which it may still have shortly after it was dropped. sled's own error for
/// that has no type, and would be mistaken for corruption.
fn check_unlocked(path: &Path) -> Result<(), StorageFault> {
    // If the file cannot be opened, sled creates it or reports why.
    let Ok(file) = File::open(path.join(SLED_LOCKED_FILE)) else {
        return Ok(());
    };
    match file.try_lock() {
        // Closing alone would leave the lock to a child process that was forked meanwhile.
        Ok(()) => file.unlock().map_err(|e| StorageFault::io(path, e)),
        Err(TryLockError::WouldBlock) => Err(StorageFault::Busy {
            path: path.to_owned(),
        }),
        Err(TryLockError::Error(e)) => Err(StorageFault::io(path, e)),
    }
}

/// sled fills the rest of its last segment when it reopens a file. A small state takes less space to rebuild.
fn needs_rebuild_for_space(path: &Path) -> bool {
    path.join(SLED_LOCKED_FILE).metadata().is_ok_and(|file| {
        let used = file.blocks() * 512;
        let padding = (SEGMENT_BYTES as u64).saturating_sub(used);
        used < padding && !disk::leaves_free(path, padding, DELETION_RESERVE_BYTES)
    })
}

impl StateDb {
    /// Opens or creates the database. The caller holds the log's lock, so no other process opens it meanwhile. Blocks.
    pub fn open(path: &Path) -> Result<Result<Self, Unusable>, StorageFault> {
        check_unlocked(path)?;
        if needs_rebuild_for_space(path) {
            return Ok(Err(Unusable("the disk is too full to reopen it".into())));
        }
        match catch_panic("while opening", || config(path).open()) {
            Ok(db) => Ok(Ok(Self {
                db: Arc::new(RwLock::new(db)),
            })),
            Err(sled::Error::Io(e))
                if matches!(
                    e.kind(),
                    io::ErrorKind::PermissionDenied
                        | io::ErrorKind::StorageFull
                        | io::ErrorKind::ReadOnlyFilesystem
                ) =>
            {
                Err(StorageFault::io(path, e))
            }
            Err(other) => Ok(Err(Unusable(format!("it cannot be opened: {other}")))),
        }
    }

    /// A group's state with its hash verified. Blocks.
    pub fn group(&self, group: GroupId) -> Result<PairsState, Unusable> {
        let work = || -> Result<PairsState, Unusable> {
            let unusable = |e: sled::Error| Unusable(format!("it cannot be read: {e}"));
            let db = self.db.read();
            let tree = db.open_tree(tree_name(group)).map_err(unusable)?;
            let mut hash = 0u128;
            let mut is_empty = true;
            let mut applied: Option<AppliedRecord> = None;
            for item in &tree {
                let (key, value) = item.map_err(unusable)?;
                if key == APPLIED {
                    applied = Some(
                        cell::open(APPLIED, APPLIED_VERSION, &value)
                            .map_err(|e| Unusable(format!("its applied record: {e}")))?,
                    );
                } else {
                    is_empty = false;
                    hash = hash.wrapping_add(pair_hash(&key, &value));
                }
            }
            let mut state = PairsState {
                db: self.clone(),
                tree_name: tree_name(group),
                at: None,
                membership: MembershipRecord::default(),
                hash,
            };
            match applied {
                None if is_empty => Ok(state),
                None => Err(Unusable("it has data and no applied record".into())),
                Some(record) if u128::from_be_bytes(record.hash) != hash => {
                    Err(Unusable("its contents do not match its checksum".into()))
                }
                Some(record) => {
                    state.at = Some(record.at);
                    state.membership = record.membership;
                    Ok(state)
                }
            }
        };
        catch_unwind(AssertUnwindSafe(work))
            .unwrap_or_else(|_| Err(Unusable("its structure is inconsistent".into())))
    }
}

const TREE_PREFIX: &str = "group-";

fn tree_name(group: GroupId) -> String {
    format!("{TREE_PREFIX}{:08x}", group.0)
}

impl StateDb {
    /// Loads and verifies the state of every group. Blocks.
    pub fn all(&self) -> Result<HashMap<GroupId, PairsState>, Unusable> {
        let names = catch_unwind(AssertUnwindSafe(|| self.db.read().tree_names()))
            .map_err(|_| Unusable("its structure is inconsistent".into()))?;
        names
            .iter()
            .filter_map(|name| std::str::from_utf8(name).ok())
            .filter_map(|name| u32::from_str_radix(name.strip_prefix(TREE_PREFIX)?, 16).ok())
            .map(|id| Ok((GroupId(id), self.group(GroupId(id))?)))
            .collect()
    }

    /// Deletes a group's state. Blocks.
    pub fn erase(&self, group: GroupId) -> io::Result<()> {
        let work = || self.db.read().drop_tree(tree_name(group)).map(|_| ());
        catch_panic("while erasing", work).map_err(to_io)
    }

    /// Returns the node that owns the directory. If there is none, records `node` as the owner and returns `None`.
    pub fn owner(&self, node: NodeId) -> io::Result<Option<NodeId>> {
        let db = self.db.read();
        let stored = db.get(OWNER).map_err(to_io)?;
        match stored.map(|cell| cell::open::<u64>(OWNER, OWNER_VERSION, &cell)) {
            Some(Ok(owner)) => Ok(Some(NodeId(owner))),
            // The record only guards against mixed-up directories, so an unreadable record is replaced.
            Some(Err(_)) | None => {
                let cell = cell::seal(OWNER, OWNER_VERSION, &node.0).map_err(io::Error::other)?;
                db.insert(OWNER, cell).map_err(to_io)?;
                Ok(None)
            }
        }
    }
}

impl PairsState {
    fn applied_cell(
        at: Position,
        membership: &MembershipRecord,
        hash: u128,
    ) -> io::Result<Vec<u8>> {
        let record = AppliedRecord {
            at,
            membership: membership.clone(),
            hash: hash.to_be_bytes(),
        };
        cell::seal(APPLIED, APPLIED_VERSION, &record).map_err(io::Error::other)
    }

    /// Writes the changes and the applied record atomically.
    pub fn apply(
        &mut self,
        changes: Vec<Change>,
        at: Position,
        membership: MembershipRecord,
    ) -> io::Result<()> {
        let db = self.db.db.read();
        let tree = db.open_tree(&self.tree_name).map_err(to_io)?;
        let mut hash = self.hash;
        let mut latest_values: HashMap<Vec<u8>, Option<Vec<u8>>> = HashMap::new();
        for Change { key, value } in changes {
            let old = match latest_values.get(&key) {
                Some(earlier) => earlier.as_deref().map(|v| pair_hash(&key, v)),
                None => tree.get(&key).map_err(to_io)?.map(|v| pair_hash(&key, &v)),
            };
            hash = hash.wrapping_sub(old.unwrap_or(0));
            if let Some(value) = &value {
                hash = hash.wrapping_add(pair_hash(&key, value));
            }
            latest_values.insert(key, value);
        }
        let mut batch = sled::Batch::default();
        for (key, value) in latest_values {
            match value {
                Some(value) => batch.insert(key, value),
                None => batch.remove(key),
            }
        }
        batch.insert(APPLIED, Self::applied_cell(at, &membership, hash)?);
        tree.apply_batch(batch).map_err(to_io)?;
        self.hash = hash;
        self.at = Some(at);
        self.membership = membership;
        Ok(())
    }

    /// Replaces everything. A crash halfway leaves data without an applied
    /// record, which is noticed at the next open. Blocks.
    pub fn replace(
        &mut self,
        pairs: &[(Vec<u8>, Vec<u8>)],
        at: Option<Position>,
        membership: MembershipRecord,
    ) -> io::Result<()> {
        let db = self.db.db.read();
        let tree = db.open_tree(&self.tree_name).map_err(to_io)?;
        tree.remove(APPLIED).map_err(to_io)?;
        tree.clear().map_err(to_io)?;
        let mut hash = 0u128;
        for chunk in pairs.chunks(256) {
            let mut batch = sled::Batch::default();
            for (key, value) in chunk {
                hash = hash.wrapping_add(pair_hash(key, value));
                batch.insert(key.as_slice(), value.as_slice());
            }
            tree.apply_batch(batch).map_err(to_io)?;
        }
        if let Some(at) = at {
            let cell = Self::applied_cell(at, &membership, hash)?;
            tree.insert(APPLIED, cell).map_err(to_io)?;
        }
        self.hash = hash;
        self.at = at;
        self.membership = membership;
        Ok(())
    }

    /// Returns all pairs in order, sharing memory with sled's cache. It is called between batches, so the result is
    /// consistent.
    pub fn pairs(&self) -> io::Result<Vec<Pair>> {
        let db = self.db.db.read();
        let tree = db.open_tree(&self.tree_name).map_err(to_io)?;
        tree.iter()
            .filter(|item| !matches!(item, Ok((key, _)) if key == APPLIED))
            .map(|item| item.map_err(to_io))
            .collect()
    }

    /// A handle for flushing from another thread.
    pub fn db(&self) -> StateDb {
        self.db.clone()
    }
}

impl StateDb {
    /// Flushes sled's buffers. Blocks.
    pub fn flush(&self) -> io::Result<()> {
        self.db.read().flush().map(|_| ()).map_err(to_io)
    }

    /// Copies the live pairs to a new directory and deletes the old one, because sled may keep deleted data
    /// indefinitely. A crash midway leaves a missing or invalid state, which the next startup rebuilds. Blocks.
    pub fn rewrite(&self, path: &Path) -> io::Result<()> {
        let old = path.with_extension("old");
        let mut db = self.db.write();
        // Read everything before the rename, because sled opens large pages by path.
        let mut trees = Vec::new();
        for name in db.tree_names() {
            if name.starts_with(TREE_PREFIX.as_bytes()) {
                let tree = db.open_tree(&name).map_err(to_io)?;
                let pairs: sled::Result<Vec<Pair>> = tree.iter().collect();
                trees.push((name, pairs.map_err(to_io)?));
            }
        }
        let owner = db.get(OWNER).map_err(to_io)?;
        db.flush().map_err(to_io)?;
        disk::remove_dir(&old)?;
        fs::rename(path, &old)?;
        let fill = || {
            let new = config(path).open()?;
            if let Some(owner) = owner {
                new.insert(OWNER, owner)?;
            }
            for (name, pairs) in trees {
                let tree = new.open_tree(name)?;
                for (key, value) in pairs {
                    tree.insert(key, value)?;
                }
            }
            new.flush()?;
            Ok(new)
        };
        match catch_panic("while rewriting", fill) {
            Ok(new) => *db = new,
            Err(error) => {
                disk::remove_dir(path)?;
                fs::rename(&old, path)?;
                return Err(to_io(error));
            }
        }
        disk::remove_dir(&old)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn state_that_sled_has_open_is_busy_and_not_unusable() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("state");
        let _open = StateDb::open(&path).unwrap().unwrap();
        let again = StateDb::open(&path);
        assert!(matches!(again, Err(StorageFault::Busy { path: busy }) if busy == path));
    }
}
