//! Directory and free space helpers for all of a node's files. Writes are rejected before the disk is completely
//! full.

use std::fs::{DirBuilder, File};
use std::io::{self, ErrorKind};
use std::os::unix::fs::DirBuilderExt;
use std::path::Path;

/// Changes are refused when less than this is free. A write that fails for lack
/// of room stops the group until it is opened again; refusing earlier keeps the
/// group alive, and it takes changes again as soon as there is room.
/// Half of it is for sled, which fills up a segment of 16 MiB when it is
/// opened: a node must be able to start again on a full disk.
pub const RESERVED_BYTES: u64 = 32 << 20;

/// What takes much room (blobs, compiled modules, the journal) leaves this
/// free: the metadata's reserve, and as much again for changes of the metadata.
/// So a full disk is first of all one on which functions can still be deleted.
pub const BULK_RESERVED_BYTES: u64 = 2 * RESERVED_BYTES;

/// Whether `bytes` fit on the file system of `path` and the reserve stays. A
/// file system that does not answer is given the benefit of the doubt.
pub fn has_room(path: &Path, bytes: u64) -> bool {
    leaves(path, bytes, RESERVED_BYTES)
}

/// Whether `bytes` of a blob, a compiled module or the journal fit, and leave
/// the metadata its room.
pub fn has_space_for_bulk(path: &Path, bytes: u64) -> bool {
    leaves(path, bytes, BULK_RESERVED_BYTES)
}

/// Whether `bytes` of a tenant's file fit, and leave a tenth of the disk, up to 1 GiB: databases grow
/// there too, and a file can only be deleted while they take changes.
pub fn has_space_for_files(path: &Path, bytes: u64) -> bool {
    leaves(path, bytes, reserve_for_files(path))
}

/// The free space that tenants' files and histories leave.
pub(crate) fn reserve_for_files(path: &Path) -> u64 {
    let tenth = rustix::fs::statvfs(path).map_or(0, |s| s.f_blocks.saturating_mul(s.f_frsize) / 10);
    tenth.clamp(BULK_RESERVED_BYTES, 1 << 30)
}

/// Whether `reserve` stays free after `bytes` were written.
pub fn leaves(path: &Path, bytes: u64, reserve: u64) -> bool {
    free_bytes(path).is_none_or(|free| free >= reserve.saturating_add(bytes))
}

/// Bytes that are free on the file system of `path`, when it says so.
pub fn free_bytes(path: &Path) -> Option<u64> {
    let stat = rustix::fs::statvfs(path).ok()?;
    Some(stat.f_bavail.saturating_mul(stat.f_frsize))
}

/// Makes a directory and its parents, readable by this user alone. One that
/// is there already keeps its mode: it may be a volume that is not ours to change.
pub fn make_dir(path: &Path) -> io::Result<()> {
    match DirBuilder::new().recursive(true).mode(0o700).create(path) {
        Err(e) if e.kind() == ErrorKind::AlreadyExists => {
            Err(io::Error::new(ErrorKind::NotADirectory, "not a directory"))
        }
        other => other,
    }
}

/// Makes names created in, renamed into or removed from `dir` survive a power cut.
pub fn sync_dir(dir: &Path) -> io::Result<()> {
    File::open(dir)?.sync_all()
}

/// Deletes a directory with its contents, if it exists.
pub fn remove_dir(dir: &Path) -> io::Result<()> {
    match std::fs::remove_dir_all(dir) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn room_is_what_the_file_system_says_less_the_reserve() {
        let dir = tempfile::tempdir().unwrap();
        let stat = rustix::fs::statvfs(dir.path()).unwrap();
        let free = stat.f_bavail * stat.f_frsize;
        assert!(has_room(dir.path(), 0));
        assert!(!has_room(dir.path(), free));
        assert!(!has_room(dir.path(), u64::MAX));
        assert!(has_room(Path::new("/no/such/place"), 0));
    }
}
