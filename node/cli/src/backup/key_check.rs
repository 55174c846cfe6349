//! Checks that a location holds backups, and that they are encrypted with the given key.
//!
//! The file `orama-backup` shows both. It is the oldest object, so a lifecycle rule of a bucket deletes it first. Every
//! other file opens only with the right key too, and then takes its place.

use std::path::Path;

use super::backend::{Access, Backend};
use super::key::BackupKey;
use super::store::{CHUNKS_DIR, DETAILS_DIR};
use super::{BACKUPS_DIR, KEY_CHECK_FILE};
use crate::error::{CliError, Result};

const KEY_CHECK_TEXT: &[u8] = b"a backup of Orama";
/// Files that may be in a directory before its first backup.
const OTHER_FILES: [&str; 2] = [super::LOCK_FILE, "orama-backup.part"];
/// How many files are tried without the key check file, since some may be damaged.
const TRIED_MAX: usize = 8;

/// For a command that needs existing backups. It writes nothing.
pub fn verify(backend: &Backend, key: &BackupKey, location: &Path, access: Access) -> Result<()> {
    if let Some(sealed) = backend.read(KEY_CHECK_FILE)? {
        return verify_file(backend, key, location, &sealed);
    }
    let mut manifests = names(backend.list(BACKUPS_DIR)?);
    manifests.retain(|name| is_manifest(name));
    if manifests.is_empty() {
        let text = format!("{} has no backups", location.display());
        return Err(CliError::NotFound(text));
    }
    verify_by_others(backend, key, location, manifests)?;
    if access == Access::Delete && backend.bucket().is_none() {
        return Err(CliError::Failed(format!(
            "{} is missing, and readers lock that file: run `orama backup`, which writes it again",
            backend.show(KEY_CHECK_FILE)
        )));
    }
    Ok(())
}

/// For a new backup. Writes the key check file if the location is empty, or has only backups with this key.
pub fn verify_or_write(backend: &Backend, key: &BackupKey, location: &Path) -> Result<()> {
    // Some services return 403 for reading a missing object, so the listing decides.
    if backend.has(KEY_CHECK_FILE)? {
        return verify(backend, key, location, Access::Add);
    }
    let mut files = names(backend.list("")?);
    files.retain(|name| !OTHER_FILES.contains(&name.as_str()));
    if let Some(other) = files.iter().find(|name| !is_of_backups(name)) {
        return Err(CliError::Usage(format!(
            "{} contains other files, such as {other}: backups need a dedicated directory or prefix",
            location.display()
        )));
    }
    // A first backup that was interrupted has no manifest.
    if files.iter().any(|name| is_manifest(name)) {
        files.retain(|name| is_manifest(name));
    }
    if !files.is_empty() {
        verify_by_others(backend, key, location, files)?;
    }
    backend.write(KEY_CHECK_FILE, key.seal(KEY_CHECK_FILE, KEY_CHECK_TEXT)?)
}

fn names(files: Vec<(String, u64)>) -> Vec<String> {
    files.into_iter().map(|(name, _)| name).collect()
}

/// Whether a file is a complete manifest, and not an unfinished one or a file such as `.DS_Store`.
pub fn is_manifest(file: &str) -> bool {
    file.split_once('/')
        .is_some_and(|(dir, name)| dir == BACKUPS_DIR && is_backup_name(name))
}

fn is_backup_name(name: &str) -> bool {
    name.starts_with(|c: char| c.is_ascii_digit()) && !name.contains(['.', '/'])
}

fn is_of_backups(file: &str) -> bool {
    let file = file.strip_suffix(".part").unwrap_or(file);
    match file.split('/').collect::<Vec<_>>()[..] {
        [BACKUPS_DIR | DETAILS_DIR, name] => is_backup_name(name),
        [CHUNKS_DIR, _, name] => name.len() == 64 && name.bytes().all(|c| c.is_ascii_hexdigit()),
        _ => false,
    }
}

fn verify_file(backend: &Backend, key: &BackupKey, location: &Path, sealed: &[u8]) -> Result<()> {
    match key.open(KEY_CHECK_FILE, sealed) {
        Some(text) if text == KEY_CHECK_TEXT => Ok(()),
        _ => Err(wrong_key(location, &backend.show(KEY_CHECK_FILE))),
    }
}

/// Tries the newest manifests first.
fn verify_by_others(
    backend: &Backend,
    key: &BackupKey,
    location: &Path,
    mut files: Vec<String>,
) -> Result<()> {
    files.sort_unstable();
    for name in files.iter().rev().take(TRIED_MAX) {
        let sealed = backend.read(name)?;
        if sealed.is_some_and(|sealed| key.open(name, &sealed).is_some()) {
            return Ok(());
        }
    }
    let newest = files.last().map_or("", String::as_str);
    Err(wrong_key(location, &backend.show(newest)))
}

fn wrong_key(location: &Path, tried: &str) -> CliError {
    CliError::Failed(format!(
        "the backups in {} were encrypted with a different key than ORAMA_BACKUP_KEY, or {tried} is damaged",
        location.display()
    ))
}
