//! File names, which are built only from numbers and validated namespaces.

use std::collections::BTreeSet;
use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};

use orama_proto::Namespace;
use orama_proto::sql::DatabaseId;

use super::files;
use super::group_db::Saved;
use crate::disk::{make_subdir, remove_file, sync_dir};
use crate::file_swap;

/// How many quarantined files are kept. The oldest are deleted first.
const QUARANTINED_MAX: usize = 4;

pub(super) fn group_db(dir: &Path) -> PathBuf {
    dir.join("group.db")
}
/// A `group.db` that is still being created.
pub(super) fn group_db_new(dir: &Path) -> PathBuf {
    dir.join("group.db.new")
}
/// If this file exists and `group.db` does not, a rebuild was interrupted.
pub(super) fn group_db_damaged(dir: &Path) -> PathBuf {
    dir.join("group.db.damaged")
}
pub(super) fn live(dir: &Path) -> PathBuf {
    dir.join("live")
}
pub(super) fn backups(dir: &Path) -> PathBuf {
    dir.join("backups")
}
pub(super) fn history(dir: &Path) -> PathBuf {
    dir.join("history")
}
/// A history belongs to one file: a replaced database starts a new one.
pub(super) fn history_name(id: &DatabaseId, generation: u64) -> String {
    format!("{}.{}.{generation}", id.namespace, id.created_at.0)
}
/// The directory for replacement files that are being prepared.
pub(super) fn staged(dir: &Path) -> PathBuf {
    dir.join("staged")
}
/// A name that no other group of this process gets.
pub(super) fn staged_name() -> String {
    static NEXT: AtomicU64 = AtomicU64::new(0);
    format!("{}.db", NEXT.fetch_add(1, Ordering::Relaxed))
}
pub(super) fn quarantine(dir: &Path) -> PathBuf {
    dir.join("damaged")
}
pub(super) fn salvage(dir: &Path) -> PathBuf {
    dir.join("salvage")
}
pub(super) fn salvage_of(dir: &Path, id: &DatabaseId) -> PathBuf {
    salvage(dir).join(format!("{}.{}", id.namespace, id.created_at.0))
}
/// The name of an erased group's directory while its files are being deleted.
pub(super) fn erased(dir: &Path) -> PathBuf {
    files::sidecar(dir, ".erased")
}

pub(super) fn live_name(namespace: &Namespace, generation: u64) -> String {
    format!("{namespace}.{generation}.db")
}
pub(super) fn live_file(dir: &Path, namespace: &Namespace, generation: u64) -> PathBuf {
    live(dir).join(live_name(namespace, generation))
}
/// The temporary file from which the template is read. No database has this name, so startup deletes a leftover.
pub(super) fn template(dir: &Path) -> PathBuf {
    live(dir).join("empty.db")
}
pub(super) fn backup_name(id: &DatabaseId, saved: &Saved) -> String {
    format!("{}-{}.{}.db", id.namespace, saved.applied, saved.serial)
}
pub(super) fn backup_file(dir: &Path, id: &DatabaseId, saved: &Saved) -> PathBuf {
    backups(dir).join(backup_name(id, saved))
}
/// The serial number in a backup's name.
pub(super) fn serial(name: &str) -> Option<u64> {
    name.strip_suffix(".db")?.rsplit('.').next()?.parse().ok()
}

/// Makes the directories, durably.
pub(super) fn make(dir: &Path) -> io::Result<()> {
    for sub in [live(dir), backups(dir)] {
        make_subdir(&sub)?;
    }
    sync_dir(dir)?;
    dir.parent().map_or(Ok(()), sync_dir)
}

/// Names of the files in a directory; none when it is missing.
pub(super) fn names(dir: &Path) -> io::Result<Vec<String>> {
    let entries = match fs::read_dir(dir) {
        Err(e) if e.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
        other => other?,
    };
    let mut names = Vec::new();
    for entry in entries {
        names.push(entry?.file_name().to_string_lossy().into_owned());
    }
    Ok(names)
}

/// Deletes the files in `live` that belong to no listed database, and finishes interrupted swaps. Call it before any
/// database is opened.
pub(super) fn sweep(dir: &Path, referenced: &BTreeSet<String>) -> io::Result<usize> {
    let live = live(dir);
    let mut swept = 0;
    for name in names(&live)? {
        if !referenced.contains(files::owner(&name)) {
            remove_file(&live.join(&name))?;
            swept += 1;
        } else if let Some(database) = name.strip_suffix(file_swap::PENDING_SUFFIX) {
            file_swap::finish(&live.join(database))?;
        }
    }
    if swept > 0 {
        sync_dir(&live)?;
    }
    Ok(swept)
}

/// Moves a database's files aside for inspection. The caller must have [`trim_quarantine`] run later,
/// when no request is waiting, because deleting large files is slow.
pub(super) fn move_to_quarantine(dir: &Path, file: &Path) -> io::Result<()> {
    let quarantine_dir = quarantine(dir);
    make_subdir(&quarantine_dir)?;
    for suffix in ["", "-wal"] {
        let from = files::sidecar(file, suffix);
        let Some(name) = from.file_name() else {
            continue;
        };
        crate::disk::ignore_missing(fs::rename(&from, quarantine_dir.join(name)))?;
    }
    files::remove(file)
}

/// Deletes the oldest quarantined files beyond the limit, and returns how many remain.
pub(super) fn trim_quarantine(dir: &Path) -> io::Result<usize> {
    let quarantine_dir = quarantine(dir);
    let mut existing = Vec::new();
    for name in names(&quarantine_dir)? {
        if name == files::owner(&name) {
            let modified_at = fs::metadata(quarantine_dir.join(&name)).and_then(|m| m.modified());
            existing.push((modified_at.ok(), name));
        }
    }
    existing.sort();
    let extra = existing.len().saturating_sub(QUARANTINED_MAX);
    for (_, name) in existing.drain(..extra) {
        files::remove(&quarantine_dir.join(name))?;
    }
    Ok(existing.len())
}

/// The number of quarantined files.
pub(super) fn quarantined_count(dir: &Path) -> usize {
    let names = names(&quarantine(dir)).unwrap_or_default();
    names
        .iter()
        .filter(|n| n.as_str() == files::owner(n))
        .count()
}
