//! Checks a private copy of the database in a backup, and prepares it for another cluster.

use std::path::{Path, PathBuf};

use orama_proto::api::kv_and_r2::PART_FILE_NAME;
use orama_proto::sql::SqlError;
use rusqlite::{OpenFlags, OptionalExtension};

use super::{RestoreError, checks, merge};
use crate::connection::PAGE_BYTES;
use crate::databases::{file_sum, io_fault};
use crate::file_swap::OpenFile;
use crate::{Writer, raw};

/// For each table that names nodes of the former cluster, the statement that clears it.
const FORGET_NODES: [(&str, &str); 4] = [
    ("_orama_actor_shards", "DELETE FROM _orama_actor_shards"),
    ("_orama_actor_retries", "DELETE FROM _orama_actor_retries"),
    ("_orama_dispatch", "UPDATE _orama_dispatch SET owner = 0"),
    // A record keeps its name and dates, and gets holders when the contents are uploaded.
    ("_orama_files", "UPDATE _orama_files SET holders = ''"),
];

/// A stored file, as the database records it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RecordedFile {
    pub cid: String,
    pub name: String,
    pub bytes: u64,
    pub is_pinned: bool,
}

impl RecordedFile {
    /// Whether it holds a value of KV or R2.
    pub fn is_part(&self) -> bool {
        self.name == PART_FILE_NAME
    }
}

/// All methods block, and need a stack of [`crate::SQL_STACK_BYTES`].
pub struct BackupDatabase {
    sqlite: OpenFile,
    path: PathBuf,
}

impl BackupDatabase {
    /// Opens the file without checking it.
    pub fn open(path: &Path) -> Result<Self, RestoreError> {
        raw::register()?;
        raw::take_disk_full();
        raw::limit_scratch(raw::ScratchLimits::none(path.parent().map(Into::into)));
        let sqlite = merge::open(path, OpenFlags::SQLITE_OPEN_READ_WRITE)?;
        // The file is discarded on failure. The first pragma also merges a write-ahead log.
        sqlite.pragma(None, "journal_mode", "OFF", |_| Ok(()))?;
        sqlite.execute_batch("PRAGMA synchronous=OFF; PRAGMA foreign_keys=OFF")?;
        let path = path.to_owned();
        Ok(Self { sqlite, path })
    }

    /// Opens the file, if a replica could use it: its pages are intact, and its schema is within the limits and has only
    /// platform tables that this release knows.
    pub fn check(path: &Path) -> Result<Self, RestoreError> {
        drop(Writer::open(path, true)?);
        checks::schema_limits(path).map_err(|error| match error {
            RestoreError::Rejected(error) => SqlError::invalid(format!(
                "this release cannot use its schema, which may be that of a newer release: {}",
                error.message
            ))
            .into(),
            fault => fault,
        })?;
        let database = Self::open(path)?;
        let sqlite = &database.sqlite;
        let page_bytes: u32 = sqlite.query_row("PRAGMA page_size", [], |row| row.get(0))?;
        if u64::from(page_bytes) != PAGE_BYTES {
            let message = format!("its pages have {page_bytes} bytes instead of {PAGE_BYTES}");
            return Err(SqlError::invalid(message).into());
        }
        Ok(database)
    }

    /// Deletes the records of the stored files that `keep` rejects, and returns the others.
    pub fn retain_files(
        &self,
        keep: impl Fn(&RecordedFile) -> bool,
    ) -> Result<Vec<RecordedFile>, RestoreError> {
        if !self.sqlite.table_exists(None, "_orama_files")? {
            return Ok(Vec::new());
        }
        // The largest time marks a pinned file that several uploads have stored.
        let select =
            "SELECT cid, name, bytes, ends IS NULL OR ends = 9223372036854775807 FROM _orama_files";
        let mut select = self.sqlite.prepare(select)?;
        let mut files = select
            .query_map([], |row| {
                Ok(RecordedFile {
                    cid: row.get(0)?,
                    name: row.get(1)?,
                    bytes: row.get::<_, i64>(2)?.cast_unsigned(),
                    is_pinned: row.get(3)?,
                })
            })?
            .collect::<Result<Vec<_>, _>>()?;
        let delete = "DELETE FROM _orama_files WHERE cid = ?1";
        let mut delete = self.sqlite.prepare(delete)?;
        for file in files.extract_if(.., |file| !keep(file)) {
            delete.execute([file.cid])?;
        }
        Ok(files)
    }

    /// The store and key of the KV or R2 value that has this file as a part.
    pub fn key_with_part(&self, cid: &str) -> Result<Option<(String, String)>, RestoreError> {
        let sql = "SELECT store, key FROM _orama_object_parts CROSS JOIN _orama_objects USING (version) WHERE cid = ?1";
        let store_and_key = |row: &rusqlite::Row<'_>| Ok((row.get(0)?, row.get(1)?));
        let found = self.sqlite.query_row(sql, [cid], store_and_key);
        Ok(found.optional()?)
    }

    /// Removes the references to the former cluster, and gives the file the scrub version of the database that it will
    /// replace. Returns its length and checksum.
    pub fn prepare(self, scrub_version: u32) -> Result<(u64, u128), RestoreError> {
        let Self { sqlite, path } = self;
        for (table, statement) in FORGET_NODES {
            if sqlite.table_exists(None, table)? {
                sqlite.execute(statement, [])?;
            }
        }
        sqlite.execute("UPDATE _orama_state SET version = ?1", [scrub_version])?;
        drop(sqlite);
        Ok(file_sum(&path).map_err(|error| io_fault(&path, &error))?)
    }
}
