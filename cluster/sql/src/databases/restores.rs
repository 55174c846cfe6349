//! Keeps the past copies that restore entries need, for as long as an entry can be applied or replayed here.
//!
//! ```text
//! DIR/restores/NAME.BORN.EXPIRES.VERSION.SUM        waits for its entry
//! DIR/restores/NAME.BORN.EXPIRES.VERSION.SUM.INDEX  was used by the entry INDEX
//! ```

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use orama_proto::sql::{DatabaseId, SqlError, SqlRules};
use orama_proto::{Namespace, Timestamp};
use parking_lot::MutexGuard;

use super::backups::Backups;
use super::{Databases, files, io_error, layout, points};
use crate::compaction::used_bytes;
use crate::disk::{self, has_space_for_files, make_subdir, sync_dir};
use crate::restore::{RestoreError, RestoreFile, adopts, check_index_sources, merge, restores};
use crate::{EngineFault, Item, raw};

const DIR: &str = "restores";
/// An entry that was stamped just before its copy expired has this long to be committed.
const COMMIT_MICROS: u64 = 60_000_000;

fn name_of(id: &DatabaseId, file: RestoreFile) -> String {
    let name = &id.namespace;
    let created_at = id.created_at.0;
    let expires = file.expires.0;
    format!(
        "{name}.{created_at}.{expires}.{}.{:032x}",
        file.version, file.sum
    )
}

/// The database, the copy and the index of the entry that used it.
fn parse(name: &str) -> Option<(DatabaseId, RestoreFile, Option<u64>)> {
    let mut parts = name.split('.');
    let id = DatabaseId {
        namespace: Namespace::parse(parts.next()?).ok()?,
        created_at: Timestamp(parts.next()?.parse().ok()?),
    };
    let file = RestoreFile {
        expires: Timestamp(parts.next()?.parse().ok()?),
        version: parts.next()?.parse().ok()?,
        sum: u128::from_str_radix(parts.next()?, 16).ok()?,
    };
    Some((id, file, parts.next().and_then(|index| index.parse().ok())))
}

/// A number in a database file that every scrub increments.
pub(crate) fn scrub_version(database: &Path) -> Result<u32, EngineFault> {
    let sql = "SELECT version FROM _orama_state WHERE id = 1";
    let version = files::open(database, false)?.query_row(sql, [], |row| row.get(0));
    version.map_err(|error| files::fault(&error))
}

/// The directory of the past copies for the live or staged file `database`.
fn dir_for(database: &Path) -> PathBuf {
    database.parent().unwrap_or(database).with_file_name(DIR)
}

/// The bytes that an entry takes from the file that it restores. 0 if it is no restore, or if the file is missing.
pub(crate) fn restore_file_bytes(database: &Path, item: &Item<'_>) -> u64 {
    let transaction = item.transaction;
    let op = transaction.ops.first().filter(|_| restores(transaction));
    let Some((file, _)) = op.and_then(|op| RestoreFile::split_args(&op.args)) else {
        return 0;
    };
    let name = name_of(&transaction.database, file);
    let names = [format!("{name}.{}", item.index), name];
    let paths = names.map(|name| dir_for(database).join(name));
    let existing = paths.iter().find(|path| path.exists());
    match existing {
        Some(path) if adopts(transaction) => files::sizes(path).0,
        Some(path) => used_bytes(path),
        None => 0,
    }
}

/// Finds and verifies the copy for the entry `index` of the live or staged file `database`. Without the copy this
/// replica cannot follow the others, so the database counts as damaged.
pub(crate) fn claim_restore_file(
    database: &Path,
    id: &DatabaseId,
    file: RestoreFile,
    index: u64,
) -> Result<PathBuf, EngineFault> {
    let dir = dir_for(database);
    let name = name_of(id, file);
    let claimed_path = dir.join(format!("{name}.{index}"));
    let renamed = match fs::rename(dir.join(name), &claimed_path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        renamed => renamed.and_then(|()| sync_dir(&dir)),
    };
    points::reached("restore claimed");
    let unusable = |why| EngineFault::Damaged(format!("the past copy for entry {index} is {why}"));
    match renamed.and_then(|()| files::sum(&claimed_path)) {
        Ok((_, sum)) if sum == file.sum => Ok(claimed_path),
        Ok(_) => Err(unusable("corrupt")),
        Err(error) if error.kind() == ErrorKind::NotFound => Err(unusable("missing")),
        Err(error) => Err(files::io_fault(&claimed_path, &error)),
    }
}

/// The largest size of a database that takes each table, with its indexes, from either file. Reads both files.
fn merged_bytes(paths: [&Path; 2]) -> Option<u64> {
    let sql = "SELECT lower(ifnull(tbl_name, name)), sum(pgsize)
        FROM dbstat('main', 1) LEFT JOIN sqlite_schema USING (name) GROUP BY 1";
    raw::limit_scratch(raw::ScratchLimits::none(paths[0].parent().map(Into::into)));
    let mut tables = BTreeMap::<String, i64>::new();
    for path in paths {
        let connection = files::open(path, false).ok()?;
        let mut statement = connection.prepare(sql).ok()?;
        let mut rows = statement.raw_query();
        while let Some(row) = rows.next().ok()? {
            let bytes = tables.entry(row.get(0).ok()?).or_default();
            *bytes = i64::max(*bytes, row.get(1).ok()?);
        }
    }
    Some(tables.values().sum::<i64>().cast_unsigned())
}

/// The past copies that a group keeps for its restore entries. All methods may block.
pub struct RestoreFiles<'a> {
    databases: &'a Databases,
}

impl Databases {
    /// The past copies for restores of these databases.
    pub fn restore_files(&self) -> RestoreFiles<'_> {
        RestoreFiles { databases: self }
    }
}

impl RestoreFiles<'_> {
    /// Enough disk space for any restore from `past`: both databases, in a new file and in the history's copy.
    fn worst_case_bytes(&self, id: &DatabaseId, past: &Path) -> u64 {
        2 * (files::sizes(past).0 + self.databases.bytes_of(id))
    }

    /// Checks disk space in advance, because the database is unavailable while its entry waits for space. If space is
    /// scarce, the returned guard keeps snapshots from taking it.
    fn reserve(&self, id: &DatabaseId, past: &Path) -> io::Result<Option<MutexGuard<'_, Backups>>> {
        if has_space_for_files(&self.databases.dir, self.worst_case_bytes(id, past)) {
            return Ok(None);
        }
        let slot = self.databases.table.get(id).ok_or(ErrorKind::StorageFull)?;
        let merged = merged_bytes([&slot.path, past]).ok_or(ErrorKind::StorageFull)?;
        let guard = self.databases.backups.lock();
        self.databases.histories().sync(&slot);
        // The new file, half as much for sorting indexes, and the part of the history's copy that exceeds the old file.
        let needed = merged + merged / 2 + merged.saturating_sub(files::sizes(&slot.path).0);
        if has_space_for_files(&self.databases.dir, needed) {
            Ok(Some(guard))
        } else {
            Err(ErrorKind::StorageFull.into())
        }
    }

    /// The disk space that snapshots and histories must leave for restores that are not applied yet.
    pub(crate) fn reserved_bytes(&self) -> u64 {
        let dir = self.databases.dir.join(DIR);
        let names = layout::names(&dir).unwrap_or_default();
        let pending = names.iter().filter_map(|name| {
            let (id, _, index) = parse(name)?;
            let info = self.databases.table.get(&id)?.public_info()?;
            let is_pending = index.is_none_or(|index| index > info.mark.applied);
            (is_pending && info.fenced.is_none())
                .then(|| self.worst_case_bytes(&id, &dir.join(name)))
        });
        pending.max().unwrap_or(0)
    }

    /// Tries a restore from the copy `past` in the new file `scratch`, which the caller deletes after an error.
    /// Returns the copy's length, checksum and [`RestoreFile::version`].
    pub fn rehearse(
        &self,
        id: &DatabaseId,
        past: &Path,
        tables: &[String],
        quota: u32,
        scratch: &Path,
    ) -> Result<(u64, u128, u32), RestoreError> {
        let never_written = || SqlError::invalid("nothing was ever written to the database");
        let slot = self.databases.table.get(id).ok_or_else(never_written)?;
        let fault = |error| files::io_fault(past, &error);
        let _reserved = self.reserve(id, past).map_err(fault)?;
        let needed = used_bytes(&slot.path).max(used_bytes(past));
        let _reservation = disk::reserve(past, needed, disk::BULK_RESERVED_BYTES).map_err(fault)?;
        let _guard = raw::SpaceGuard::new(disk::REWRITE_ABORT_BYTES);
        let merged = merge(&slot.path, past, tables, quota, SqlRules::NEWEST, scratch)
            .and_then(|()| check_index_sources(&slot.path, scratch, tables));
        if slot.retired() {
            return Err(EngineFault::Io("the database was dropped or replaced".into()).into());
        }
        merged?;
        // The result can exceed the estimate, because copied rows store the defaults of added columns.
        let current_bytes = self.databases.bytes_of(id);
        let growth = files::sizes(scratch).0.saturating_sub(current_bytes);
        if !has_space_for_files(&self.databases.dir, growth) {
            return Err(EngineFault::Full.into());
        }
        files::remove(scratch).map_err(fault)?;
        let (bytes, sum) = files::sum(past).map_err(fault)?;
        Ok((bytes, sum, scrub_version(past)?))
    }

    /// Durably moves the verified copy `from` to where its restore entry finds it, if there is space to apply it.
    pub fn keep(&self, id: &DatabaseId, file: RestoreFile, from: &Path) -> io::Result<()> {
        let _reserved = self.reserve(id, from)?;
        let dir = self.databases.dir.join(DIR);
        make_subdir(&dir)?;
        File::open(from)?.sync_all()?;
        fs::rename(from, dir.join(name_of(id, file)))?;
        sync_dir(&dir)?;
        sync_dir(&self.databases.dir)
    }

    /// The database of each past copy that is kept.
    pub fn owners(&self) -> io::Result<Vec<DatabaseId>> {
        Ok(self.list()?.into_iter().map(|(id, ..)| id).collect())
    }

    /// Each past copy that is kept, with its database and the index of the entry that used it.
    pub fn list(&self) -> io::Result<Vec<(DatabaseId, RestoreFile, Option<u64>)>> {
        let names = layout::names(&self.databases.dir.join(DIR))?;
        Ok(names.iter().filter_map(|name| parse(name)).collect())
    }

    /// The past copies that can be deleted. The caller guarantees that no replay starts before the entry `snapshot`,
    /// and that every entry committed by `now` is applied.
    pub fn unneeded(&self, snapshot: u64, now: Timestamp) -> io::Result<Vec<PathBuf>> {
        let dir = self.databases.dir.join(DIR);
        let mut unneeded = Vec::new();
        for name in layout::names(&dir)? {
            let Some((id, file, index)) = parse(&name) else {
                continue;
            };
            let is_unneeded = match (self.databases.table.get(&id), index) {
                (None, _) => true,
                // A fenced database may need the copy when its rebuild applies the skipped entries.
                (Some(slot), _) if slot.fence().is_some() => false,
                (_, Some(index)) => index <= snapshot,
                // An unused copy can go once it has expired or predates a scrub, because its entry would be rejected.
                (Some(slot), None) => {
                    file.expires.0.saturating_add(COMMIT_MICROS) < now.0
                        || file.version < scrub_version(&slot.path).map_err(io_error)?
                }
            };
            unneeded.extend(is_unneeded.then(|| dir.join(name)));
        }
        Ok(unneeded)
    }
}
