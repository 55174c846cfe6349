//! The files of backups: encrypted chunks of at most 4 MiB, and a manifest for each backup. Paths and messages
//! call a chunk a "piece".
//!
//! | file | holds |
//! |---|---|
//! | `orama-backup` | a known text, which only the right key decrypts |
//! | `pieces/ab/abcd…` | a chunk. Its name follows from its content, so that an existing chunk is not written again |
//! | `details/TIME` | the [`Details`] of a backup, since release 0.3.4 |
//! | `backups/TIME` | a manifest, written after everything that it names |

use std::collections::BTreeSet;
use std::path::Path;

use orama_proto::backup::{BACKUP_VERSION, ChunkId, Manifest, NamespaceBackup};
use orama_proto::record;
use orama_proto::topology::Release;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::backend::{Access, Backend};
use super::bucket::Bucket;
use super::details::Details;
use super::key::BackupKey;
use super::window::Window;
use super::{BACKUPS_DIR, key_check};
use crate::error::{CliError, Result};
use crate::output::short_time;

/// The size of a chunk before encryption. An object's last chunk may be shorter.
pub const CHUNK_BYTES: usize = 4 << 20;
pub const DETAILS_DIR: &str = "details";
/// Backups of earlier releases have no [`Details`].
const FIRST_WITH_DETAILS: Release = Release(0, 3, 4);
pub const CHUNKS_DIR: &str = "pieces";

/// Identifies a cluster by the keys that hash its API keys. An empty cluster inherits this id from a restored backup.
pub type ClusterId = [u8; 32];

/// A chunk to read.
pub struct Wanted {
    pub id: ChunkId,
    /// Named in errors.
    pub owner: String,
    /// Its size, if known. Otherwise a bucket is listed to find it.
    pub bytes: Option<u64>,
}

impl Wanted {
    pub fn new(id: ChunkId, owner: &str) -> Self {
        Self {
            id,
            owner: owner.to_owned(),
            bytes: None,
        }
    }
}

/// The backups in one directory or bucket, open for one command.
pub struct Store {
    backend: Backend,
    key: BackupKey,
}

impl Store {
    /// Opens a directory or bucket that has backups.
    ///
    /// # Errors
    /// When there are no backups, or they were encrypted with a different key.
    pub fn open(location: &Path, key: BackupKey, access: Access) -> Result<Self> {
        let backend = Backend::open(location, access)?;
        key_check::verify(&backend, &key, location, access)?;
        Ok(Self { backend, key })
    }

    /// Opens a directory or bucket for a new backup, and prepares it when it is empty.
    ///
    /// # Errors
    /// When it contains unrelated files, or backups encrypted with a different key.
    pub fn create(location: &Path, key: BackupKey) -> Result<Self> {
        let backend = Backend::open(location, Access::Add)?;
        key_check::verify_or_write(&backend, &key, location)?;
        Ok(Self { backend, key })
    }

    /// See [`Backend::without_readers`].
    pub fn without_readers<T>(&self, delete: impl FnOnce() -> Result<T>) -> Result<Option<T>> {
        self.backend.without_readers(delete)
    }

    /// The key of these backups.
    pub fn key(&self) -> &BackupKey {
        &self.key
    }

    /// Whether a chunk exists. This does not read it.
    pub fn has(&self, id: ChunkId) -> Result<bool> {
        self.backend.has(&chunk_path(id))
    }

    pub fn has_all(&self, ids: &[ChunkId]) -> Result<bool> {
        for id in ids {
            if !self.has(*id)? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// The full name of a chunk's file, for messages.
    pub fn show(&self, id: ChunkId) -> String {
        self.backend.show(&chunk_path(id))
    }

    /// Writes a chunk unless it exists. Returns the number of bytes that were written.
    pub fn put(&self, id: ChunkId, bytes: &[u8]) -> Result<u64> {
        if self.has(id)? {
            return Ok(0);
        }
        self.replace(id, bytes)
    }

    /// Like [`Self::put`], also if the chunk exists.
    pub fn replace(&self, id: ChunkId, bytes: &[u8]) -> Result<u64> {
        let name = chunk_path(id);
        let sealed = self.key.seal(&name, bytes)?;
        let written = sealed.len() as u64;
        self.backend.queue_write(&name, sealed)?;
        Ok(written)
    }

    /// Writes a chunk that is named by the hash of its bytes.
    pub fn put_data(&self, bytes: &[u8]) -> Result<(ChunkId, u64)> {
        let id = self.key.name("data", &[bytes]);
        Ok((id, self.put(id, bytes)?))
    }

    /// Reads a chunk. `owner` is named in errors.
    ///
    /// # Errors
    /// When the chunk is missing or damaged.
    pub fn get(&self, id: ChunkId, owner: &str) -> Result<Vec<u8>> {
        self.unseal(id, owner, self.backend.read(&chunk_path(id))?)
    }

    fn unseal(&self, id: ChunkId, owner: &str, sealed: Option<Vec<u8>>) -> Result<Vec<u8>> {
        let name = chunk_path(id);
        let failed = |problem: &str| {
            CliError::Damaged(format!(
                "{} is {problem}; it belongs to {owner}",
                self.backend.show(&name)
            ))
        };
        let sealed = sealed.ok_or_else(|| failed("missing"))?;
        self.key
            .open(&name, &sealed)
            .ok_or_else(|| failed("damaged"))
    }

    /// Like [`Self::get`] for many chunks, in their order. From a bucket, it reads ahead.
    pub fn get_all(
        &self,
        chunks: impl IntoIterator<Item = Wanted>,
    ) -> impl Iterator<Item = (ChunkId, Result<Vec<u8>>)> {
        let mut chunks = chunks.into_iter().peekable();
        let mut window = Window::default();
        std::iter::from_fn(move || {
            let Some(bucket) = self.backend.bucket() else {
                return chunks.next().map(|it| (it.id, self.get(it.id, &it.owner)));
            };
            while let Some(chunk) = chunks.peek() {
                let name = chunk_path(chunk.id);
                let size = match chunk.bytes {
                    Some(bytes) => Ok(bytes),
                    None => bucket.size(&name).map(Option::unwrap_or_default),
                };
                // After a failure, the next chunk waits until it has been reported.
                let bytes = *size.as_ref().unwrap_or(&(CHUNK_BYTES as u64));
                if !window.has_room(bytes) {
                    break;
                }
                let request = size.and_then(|_| bucket.begin_read(&name));
                window.push((chunks.next()?, request), bytes);
            }
            let (Wanted { id, owner, .. }, request) = window.pop()?;
            let read = request.and_then(|request| self.unseal(id, &owner, request.wait()?));
            Some((id, read))
        })
    }

    /// Makes [`Self::has`] notice what others have deleted since this command began. Returns false if that is certainly
    /// nothing.
    pub fn list_again(&self) -> Result<bool> {
        self.backend.bucket().map_or(Ok(true), Bucket::list_again)
    }

    /// Writes a record as chunks.
    pub fn put_record<T: Serialize>(&self, value: &T) -> Result<(Vec<ChunkId>, u64)> {
        let bytes = record::encode(BACKUP_VERSION, value).map_err(unwritable)?;
        let mut ids = Vec::new();
        let mut written = 0;
        for part in bytes.chunks(CHUNK_BYTES) {
            let (id, new_bytes) = self.put_data(part)?;
            // A damaged record would hide the chunks that it names, also from pruning.
            if new_bytes == 0 && matches!(self.get(id, "a record"), Err(CliError::Damaged(_))) {
                written += self.replace(id, part)?;
            }
            ids.push(id);
            written += new_bytes;
        }
        Ok((ids, written))
    }

    /// Reads a record that [`Self::put_record`] wrote.
    pub fn get_record<T: DeserializeOwned>(&self, ids: &[ChunkId], owner: &str) -> Result<T> {
        let mut bytes = Vec::new();
        for id in ids {
            bytes.extend_from_slice(&self.get(*id, owner)?);
        }
        orama_proto::backup::decode_record(&bytes).map_err(|error| unreadable(owner, &error))
    }

    /// Writes the manifest, which completes a backup. Returns the backup's name.
    pub fn publish(&self, manifest: &Manifest, details: &Details) -> Result<String> {
        let time = short_time(manifest.begun_at).replace(':', "-");
        let existing = self.backups()?;
        let numbered_names = (2..).map(|n| format!("{time}-{n}"));
        let mut names = std::iter::once(time.clone()).chain(numbered_names);
        // The name must sort after the other backups of this second, even if the first of them was pruned.
        let last = existing.iter().rfind(|name| name.starts_with(&time));
        let name = names.find(|name| Some(name) > last).unwrap_or(time);
        self.write_details(&name, details)?;
        self.write_manifest(&name, manifest)?;
        Ok(name)
    }

    /// Writes or atomically replaces the manifest of a backup.
    pub fn write_manifest(&self, name: &str, manifest: &Manifest) -> Result<()> {
        let file = format!("{BACKUPS_DIR}/{name}");
        let bytes = manifest.encode().map_err(unwritable)?;
        let sealed = self.key.seal(&file, &bytes)?;
        self.backend.write(&file, sealed)
    }

    /// Writes or atomically replaces the details of a backup.
    pub fn write_details(&self, name: &str, details: &Details) -> Result<()> {
        let file = format!("{DETAILS_DIR}/{name}");
        let bytes = serde_json::to_vec(details).map_err(unwritable)?;
        self.backend.write(&file, self.key.seal(&file, &bytes)?)
    }

    /// Reads the details of a backup. They are empty for a backup of an older release.
    pub fn details(&self, name: &str, manifest: &Manifest) -> Result<Details> {
        let file = format!("{DETAILS_DIR}/{name}");
        let sealed = self.backend.read(&file)?;
        if sealed.is_none() && Release::from_version(&manifest.release) < FIRST_WITH_DETAILS {
            return Ok(Details::default());
        }
        let shown = self.backend.show(&file);
        let bytes = sealed.and_then(|sealed| self.key.open(&file, &sealed)).ok_or_else(|| {
            CliError::Damaged(format!(
                "{shown} is missing or damaged, so it is unknown whether that backup lacks anything"
            ))
        })?;
        serde_json::from_slice(&bytes).map_err(|error| unreadable(&shown, &error))
    }

    /// The names of all complete backups, oldest first.
    pub fn backups(&self) -> Result<Vec<String>> {
        let files = self.backend.list(BACKUPS_DIR)?.into_iter();
        let manifests = files.filter(|(file, _)| key_check::is_manifest(file));
        let names = manifests.filter_map(|(file, _)| Some(file.split_once('/')?.1.to_owned()));
        let mut names: Vec<String> = names.collect();
        names.sort_unstable();
        Ok(names)
    }

    /// Reads the manifest of a backup.
    ///
    /// # Errors
    /// When the backup does not exist, or its manifest is damaged.
    pub fn manifest(&self, name: &str) -> Result<Manifest> {
        let file = format!("{BACKUPS_DIR}/{name}");
        let Some(sealed) = self.backend.read(&file)? else {
            return Err(no_such_backup(name));
        };
        let owner = format!("the backup {name}");
        match self.key.open(&file, &sealed) {
            Some(bytes) => Manifest::decode(&bytes).map_err(|error| unreadable(&owner, &error)),
            None => Err(CliError::Damaged(format!(
                "{} is damaged: {owner} cannot be read",
                self.backend.show(&file)
            ))),
        }
    }

    /// The cluster that a backup was taken from; `None` if the backup has no intact namespace record.
    pub fn cluster_of(&self, manifest: &Manifest) -> Result<Option<ClusterId>> {
        for (name, chunks) in &manifest.namespaces {
            match self.get_record::<NamespaceBackup>(chunks, &format!("namespace {name}")) {
                Ok(backup) => return Ok(Some(backup.record.key_issuer)),
                Err(CliError::Damaged(_)) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(None)
    }

    /// Deletes the manifest of a backup.
    pub fn delete_backup(&self, name: &str) -> Result<()> {
        self.backend.delete(&format!("{BACKUPS_DIR}/{name}"))
    }

    /// Deletes unfinished files, the details of deleted backups, and all chunks that are not `needed`. Returns the
    /// count and total size of the chunks.
    ///
    /// # Errors
    /// When there is a backup that is not `known`. An older CLI ignores a bucket's lock, and may have added one.
    pub fn sweep(&self, needed: &BTreeSet<ChunkId>, known: &[String]) -> Result<(u64, u64)> {
        // Sync first, so that a power failure cannot bring back a manifest whose chunks are deleted.
        self.backend.sync(BACKUPS_DIR)?;
        let needed: BTreeSet<String> = needed.iter().map(|id| chunk_path(*id)).collect();
        let mut unused = self.backend.list(CHUNKS_DIR)?;
        unused.retain(|(name, _)| !needed.contains(name));
        let details = self.backend.list(DETAILS_DIR)?;
        let backups = self.backups()?;
        if let Some(new) = backups.iter().find(|name| !known.contains(name)) {
            return Err(CliError::Failed(format!(
                "the backup {new} was added meanwhile, so no piece was deleted; run the command again"
            )));
        }
        let mut dirs = BTreeSet::new();
        let is_orphan = |(file, _): &&(String, u64)| {
            !backups
                .iter()
                .any(|name| *file == format!("{DETAILS_DIR}/{name}"))
        };
        for (name, _) in unused.iter().chain(details.iter().filter(is_orphan)) {
            self.backend.queue_delete(name)?;
            dirs.extend(name.rsplit_once('/').map(|(dir, _)| dir));
        }
        for dir in dirs {
            self.backend.sync(dir)?;
        }
        let bytes = unused.iter().map(|(_, size)| size).sum();
        Ok((unused.len() as u64, bytes))
    }
}

pub fn no_such_backup(name: &str) -> CliError {
    CliError::NotFound(format!(
        "there is no backup {name:?} here; `orama backup list` shows them"
    ))
}

fn unwritable(error: impl std::error::Error) -> CliError {
    CliError::Failed(format!("the backup cannot be written: {error}"))
}

fn unreadable(owner: &str, error: &impl std::error::Error) -> CliError {
    CliError::Failed(format!("this release cannot read {owner}: {error}"))
}

/// The name of a chunk's file.
fn chunk_path(id: ChunkId) -> String {
    let name = id.to_string();
    let group = name.get(..2).unwrap_or_default();
    format!("{CHUNKS_DIR}/{group}/{name}")
}
