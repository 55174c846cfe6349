//! Splits databases, modules and files into the chunks that a backup stores.

use std::collections::BTreeMap;
use std::io::{self, Write};

use orama_proto::ContentId;
use orama_proto::api::kv_and_r2::PART_FILE_NAME;
use orama_proto::backup::{ChunkId, NamespaceBackup, StoredFile};

use super::archives::SHARED_CHUNK_BYTES;
use super::key::BackupKey;
use super::store::{CHUNK_BYTES, Store};
use crate::error::{CliError, Result};

/// A module or file. Its chunk names derive from its content id, so they are known before it is downloaded.
#[derive(Debug, Clone)]
pub struct Content<'a> {
    kind: &'static str,
    cid: String,
    bytes: u64,
    /// The name of the file, or of a function that has the module, for errors.
    name: &'a str,
    is_archive: bool,
}

impl<'a> Content<'a> {
    /// The module of a function.
    pub fn module(cid: ContentId, bytes: u64, function: &'a str) -> Self {
        Self {
            kind: "module",
            cid: cid.to_string(),
            bytes,
            name: function,
            is_archive: false,
        }
    }

    /// A file.
    pub fn file(file: &'a StoredFile) -> Self {
        Self {
            kind: "file",
            cid: file.cid.clone(),
            bytes: file.bytes,
            name: &file.name,
            is_archive: false,
        }
    }

    /// Its content id.
    pub fn cid(&self) -> &str {
        &self.cid
    }

    /// Whether it is an archive of static assets that is worth [sharing](super::archives) between versions.
    pub fn is_large_archive(&self) -> bool {
        self.is_archive && self.bytes > SHARED_CHUNK_BYTES as u64
    }

    /// The names of its chunks, in their order.
    pub fn chunks(&self, key: &BackupKey) -> Vec<ChunkId> {
        let count = self.bytes.div_ceil(CHUNK_BYTES as u64).max(1);
        let id = |n: u64| key.name(self.kind, &[self.cid.as_bytes(), &n.to_le_bytes()]);
        (0..count).map(id).collect()
    }

    /// Whether all of its chunks exist.
    pub fn is_in(&self, store: &Store) -> Result<bool> {
        store.has_all(&self.chunks(store.key()))
    }
}

impl std::fmt::Display for Content<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} {}", self.kind, self.cid)?;
        match self.name {
            "" => Ok(()),
            PART_FILE_NAME => write!(f, " (part of a KV or R2 value)"),
            name => write!(f, " ({name:?})"),
        }
    }
}

/// The distinct modules and static asset archives of a namespace.
pub fn modules(backup: &NamespaceBackup) -> Vec<Content<'_>> {
    let versions = backup
        .record
        .functions
        .iter()
        .flat_map(|function| &function.versions);
    let mut modules = BTreeMap::new();
    for record in versions {
        for (cid, bytes) in record.blobs() {
            modules.insert(
                cid,
                Content {
                    is_archive: cid != record.version.wasm_cid,
                    ..Content::module(cid, bytes, record.version.name.as_str())
                },
            );
        }
    }
    modules.into_values().collect()
}

/// A writer that splits its input into chunks and stores them.
pub struct ChunkWriter<'a> {
    store: &'a Store,
    /// The predetermined chunk names. Without them, each chunk is named by the hash of its bytes.
    expected_ids: Option<Vec<ChunkId>>,
    chunk: Vec<u8>,
    /// The chunks so far.
    ids: Vec<ChunkId>,
    /// Bytes of the chunks that did not exist before.
    written: u64,
}

impl<'a> ChunkWriter<'a> {
    /// Creates a writer for a database.
    pub fn new(store: &'a Store) -> Self {
        Self {
            store,
            expected_ids: None,
            chunk: Vec::with_capacity(CHUNK_BYTES),
            ids: Vec::new(),
            written: 0,
        }
    }

    /// Creates a writer for a module or a file.
    pub fn for_content(store: &'a Store, content: &Content<'_>) -> Self {
        Self {
            expected_ids: Some(content.chunks(store.key())),
            ..Self::new(store)
        }
    }

    fn put(&mut self) -> Result<()> {
        let (id, new_bytes) = match &self.expected_ids {
            None => self.store.put_data(&self.chunk)?,
            Some(names) => {
                let id = names.get(self.ids.len()).copied().ok_or_else(|| {
                    CliError::Failed("the node sent more bytes than it announced".into())
                })?;
                (id, self.store.put(id, &self.chunk)?)
            }
        };
        self.ids.push(id);
        self.written += new_bytes;
        self.chunk.clear();
        Ok(())
    }

    /// Stores the last chunk. Returns all chunk ids and the number of newly written bytes.
    pub fn end(mut self) -> Result<(Vec<ChunkId>, u64)> {
        if !self.chunk.is_empty() || self.ids.is_empty() {
            self.put()?;
        }
        match &self.expected_ids {
            Some(names) if names.len() != self.ids.len() => Err(CliError::Failed(
                "the node sent fewer bytes than it announced".into(),
            )),
            _ => Ok((self.ids, self.written)),
        }
    }
}

impl Write for ChunkWriter<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let length = bytes.len().min(CHUNK_BYTES - self.chunk.len());
        let (head, _) = bytes.split_at(length);
        self.chunk.extend_from_slice(head);
        if self.chunk.len() == CHUNK_BYTES {
            self.put().map_err(|error| match error {
                CliError::File { source, .. } => source,
                other => io::Error::other(other.to_string()),
            })?;
        }
        Ok(length)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
