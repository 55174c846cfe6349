//! Finds the chunks that backups refer to.

use std::collections::{BTreeSet, HashSet};

use orama_proto::Namespace;
use orama_proto::backup::{ChunkId, NamespaceBackup, StoredFile};

use super::catalog::Backup;
use super::chunks::{Content, modules};
use super::store::{Store, Wanted};
use super::{PLATFORM_DATABASE, archives};
use crate::error::{CliError, Result};

/// What a walk finds. The text names the owner.
pub enum Reference<'a> {
    Chunk(ChunkId, &'a str),
    /// The chunks of an SQLite file, which were each reported before.
    Database(&'a [ChunkId], &'a str),
    /// A record cannot be read, so the chunks that it names are unknown.
    Unreadable(CliError),
}

pub struct Walk<'a, V> {
    store: &'a Store,
    visit: V,
    /// Most lists of files are in many backups, and are read only once.
    seen_lists: HashSet<(Namespace, ChunkId)>,
}

impl<'a, V: FnMut(Reference<'_>)> Walk<'a, V> {
    pub fn new(store: &'a Store, visit: V) -> Self {
        Self {
            store,
            visit,
            seen_lists: HashSet::new(),
        }
    }

    pub fn backup(&mut self, backup: &Backup) {
        let manifest = &backup.manifest;
        if !manifest.platform_database.is_empty() {
            self.database(&manifest.platform_database, PLATFORM_DATABASE);
        }
        for (name, chunks) in &manifest.namespaces {
            self.namespace(backup, name, chunks);
        }
    }

    pub fn namespace(&mut self, backup: &Backup, name: &Namespace, chunks: &[ChunkId]) {
        let owner = format!("namespace {name}");
        self.chunks(chunks, &owner);
        let copy: NamespaceBackup = match self.store.get_record(chunks, &owner) {
            Ok(copy) => copy,
            Err(error) => return (self.visit)(Reference::Unreadable(error)),
        };
        self.database(&copy.database, &format!("the database of {owner}"));
        let lost = backup.copy_of(name).lost;
        for module in modules(&copy) {
            if !lost.contains_key(module.cid()) {
                self.content(&module, &owner);
            }
        }
        let lists = format!("the files of {owner}");
        for list in copy.files {
            if !self.seen_lists.insert((name.clone(), list)) {
                continue;
            }
            self.chunks(&[list], &lists);
            match self.store.get_record::<Vec<StoredFile>>(&[list], &lists) {
                Ok(files) => {
                    for file in &files {
                        self.content(&Content::file(file), &owner);
                    }
                }
                Err(error) => (self.visit)(Reference::Unreadable(error)),
            }
        }
    }

    fn database(&mut self, chunks: &[ChunkId], owner: &str) {
        self.chunks(chunks, owner);
        (self.visit)(Reference::Database(chunks, owner));
    }

    fn content(&mut self, content: &Content<'_>, owner: &str) {
        let owner = format!("{content} of {owner}");
        let chunks = archives::index_of(self.store, content).and_then(|index| {
            self.chunks(index.as_slice(), &owner);
            archives::chunks_of(self.store, content, &owner)
        });
        match chunks {
            Ok(chunks) => self.chunks(&chunks, &owner),
            Err(error) => (self.visit)(Reference::Unreadable(error)),
        }
    }

    fn chunks(&mut self, chunks: &[ChunkId], owner: &str) {
        for id in chunks {
            (self.visit)(Reference::Chunk(*id, owner));
        }
    }
}

/// All chunks of these backups.
///
/// # Errors
/// When a chunk that references other chunks cannot be read.
pub fn needed_chunks(store: &Store, backups: &[Backup]) -> Result<BTreeSet<ChunkId>> {
    let mut needed = BTreeSet::new();
    let mut result = Ok(());
    let mut walk = Walk::new(store, |reference| match reference {
        Reference::Chunk(id, _) => drop(needed.insert(id)),
        Reference::Database(..) => {}
        Reference::Unreadable(error) => result = Err(error),
    });
    backups.iter().for_each(|backup| walk.backup(backup));
    result.map(|()| needed)
}

/// The chunks of a namespace's copy, as far as its records can be read.
pub fn chunks_of_copy(store: &Store, backup: &Backup, name: &Namespace) -> BTreeSet<ChunkId> {
    let mut found = BTreeSet::new();
    let mut walk = Walk::new(store, |reference| {
        if let Reference::Chunk(id, _) = reference {
            found.insert(id);
        }
    });
    walk.namespace(backup, name, backup.chunks_of(name).unwrap_or_default());
    found
}

/// Whether a backup has a copy of a namespace that lacks nothing. Records and the chunks `to_read` are read; other chunks
/// must exist.
///
/// # Errors
/// [`CliError::Damaged`] for a chunk of `to_read`.
pub fn has_complete_copy(
    store: &Store,
    backup: &Backup,
    name: &Namespace,
    to_read: &BTreeSet<ChunkId>,
) -> Result<bool> {
    let Some(chunks) = backup.chunks_of(name) else {
        return Ok(false);
    };
    if backup.details_damage.is_some() || !backup.copy_of(name).lost.is_empty() {
        return Ok(false);
    }
    let mut is_complete = Ok(true);
    let mut wanted = Vec::new();
    let mut walk = Walk::new(store, |reference| {
        if matches!(is_complete, Ok(true)) {
            is_complete = match reference {
                Reference::Chunk(id, owner) if to_read.contains(&id) => {
                    wanted.push(Wanted::new(id, owner));
                    Ok(true)
                }
                Reference::Chunk(id, _) => store.has(id),
                Reference::Database(..) => Ok(true),
                Reference::Unreadable(CliError::Damaged(_)) => Ok(false),
                Reference::Unreadable(error) => Err(error),
            };
        }
    });
    walk.namespace(backup, name, chunks);
    for (_, chunk) in store.get_all(wanted) {
        chunk?;
    }
    is_complete
}

/// Describes what a backup lacks of the chunks that it refers to, which a lifecycle rule of a bucket may have deleted.
pub fn missing_chunks(store: &Store, backup: &Backup) -> Result<Option<String>> {
    let may_have_lost_chunks = store.list_again()?;
    let mut missing = Ok(None);
    let mut walk = Walk::new(store, |reference| {
        if matches!(missing, Ok(None)) {
            missing = match reference {
                Reference::Chunk(id, owner) => store.has(id).map(|exists| {
                    (!exists)
                        .then(|| format!("{} is missing; it belongs to {owner}", store.show(id)))
                }),
                Reference::Database(..) => Ok(None),
                Reference::Unreadable(CliError::Damaged(damage)) => Ok(Some(damage)),
                Reference::Unreadable(error) => Err(error),
            };
        }
    });
    if may_have_lost_chunks {
        walk.backup(backup);
    } else {
        // A new copy has found or written each of its chunks.
        for (name, chunks) in &backup.manifest.namespaces {
            if backup.copy_of(name).copied_at != backup.manifest.begun_at {
                walk.namespace(backup, name, chunks);
            }
        }
    }
    missing
}
