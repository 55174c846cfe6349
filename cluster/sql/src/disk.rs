//! Directory and free space helpers for all of a node's files. Writes are rejected before the disk is completely
//! full.

mod reservations;

use std::fs::{DirBuilder, File};
use std::io::{self, ErrorKind};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use rustix::fs::{StatVfs, statvfs};

pub use reservations::{Reservation, reserve, reserve_within};

/// Writes are rejected when less than this is free. A write that hits a full disk stops its group until it is reopened,
/// whereas a group that rejects writes resumes as soon as there is space. Half of the reserve is for the 16 MiB segment
/// that sled allocates on open, so that a node can restart on a full disk.
pub const RESERVED_BYTES: u64 = orama_proto::cluster_health::DISK_RESERVED_BYTES;

/// Bulk data (blobs, compiled modules, the journal) leaves this much free: the reserve, and as much again for metadata
/// changes. Functions can therefore still be deleted on a full disk.
pub const BULK_RESERVED_BYTES: u64 = 2 * RESERVED_BYTES;

/// A running rewrite is aborted when less than this is free, which is before other databases' writes are rejected.
pub(crate) const REWRITE_ABORT_BYTES: u64 = RESERVED_BYTES + RESERVED_BYTES / 2;

/// A checkpoint leaves this much of the reserve, for a restart and the deletion of a namespace.
pub(crate) const CHECKPOINT_RESERVED_BYTES: u64 = 20 << 20;

/// With these bounds, [`RESERVED_BYTES`] stand for 32 to 2,048 inodes.
const BYTES_PER_INODE_MIN: u64 = 16 << 10;
const BYTES_PER_INODE_MAX: u64 = 1 << 20;

/// Whether `bytes` fit on the file system of `path` besides the reserve. True if the free space is unknown.
pub fn has_room(path: &Path, bytes: u64) -> bool {
    leaves_free(path, bytes, RESERVED_BYTES)
}

/// Whether `bytes` of bulk data fit besides the space reserved for metadata.
pub fn has_space_for_bulk(path: &Path, bytes: u64) -> bool {
    leaves_free(path, bytes, BULK_RESERVED_BYTES)
}

/// Whether `bytes` of a tenant's file fit and leave a tenth of the disk, up to 1 GiB. Databases need that space, and
/// deleting a file is a database write.
pub fn has_space_for_files(path: &Path, bytes: u64) -> bool {
    leaves_free(path, bytes, reserve_for_files(path))
}

/// The disk space that tenants' files and histories must leave free.
pub fn reserve_for_files(path: &Path) -> u64 {
    let tenth = statvfs(path).map_or(0, |s| s.f_blocks.saturating_mul(s.f_frsize) / 10);
    tenth.clamp(BULK_RESERVED_BYTES, 1 << 30)
}

/// Whether `reserve` stays free after `bytes` were written, and the same share of the inodes is free.
pub fn leaves_free(path: &Path, bytes: u64, reserve: u64) -> bool {
    statvfs(path)
        .ok()
        .is_none_or(|stat| fits(&stat, bytes, reserve))
}

fn fits(stat: &StatVfs, bytes: u64, reserve: u64) -> bool {
    // A file system without a limit of inodes, such as btrfs, reports a total of zero.
    let has_inodes = stat
        .f_blocks
        .saturating_mul(stat.f_frsize)
        .checked_div(stat.f_files)
        .is_none_or(|bytes_per_inode| {
            stat.f_favail
                >= reserve / bytes_per_inode.clamp(BYTES_PER_INODE_MIN, BYTES_PER_INODE_MAX)
        });
    has_inodes && stat.f_bavail.saturating_mul(stat.f_frsize) >= reserve.saturating_add(bytes)
}

/// The free share of the bytes or of the inodes on the file system of `path`, whichever is less.
pub fn free_ratio(path: &Path) -> Option<f64> {
    let stat = statvfs(path).ok()?;
    [
        (stat.f_bavail, stat.f_blocks),
        (stat.f_favail, stat.f_files),
    ]
    .into_iter()
    .filter(|(_, total)| *total > 0)
    .map(|(free, total)| free as f64 / total as f64)
    .reduce(f64::min)
}

/// The free bytes on the file system of `path`, if known.
pub fn free_bytes(path: &Path) -> Option<u64> {
    let stat = statvfs(path).ok()?;
    Some(stat.f_bavail.saturating_mul(stat.f_frsize))
}

/// A file beside `path`, with a suffix added to its name.
pub(crate) fn sidecar(path: &Path, suffix: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(suffix);
    PathBuf::from(name)
}

/// Like [`make_dir`], but creates at most the directory and its parent. A running node must not recreate a data
/// directory that has disappeared.
pub fn make_subdir(path: &Path) -> io::Result<()> {
    std::path::absolute(path)?
        .ancestors()
        .nth(2)
        .map(Path::metadata)
        .transpose()?;
    make_dir(path)
}

/// Creates a directory and its parents with mode 0700. An existing directory keeps its mode, because it may be a
/// mounted volume.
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
    ignore_missing(std::fs::remove_dir_all(dir))
}

/// Deletes a file, if it exists.
pub fn remove_file(path: &Path) -> io::Result<()> {
    ignore_missing(std::fs::remove_file(path))
}

pub(crate) fn ignore_missing(result: io::Result<()>) -> io::Result<()> {
    match result {
        Err(error) if error.kind() != ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn inodes_count_if_the_file_system_has_a_total() {
        let mut stat = statvfs(".").unwrap();
        stat.f_frsize = 4096;
        stat.f_blocks = 1 << 22;
        stat.f_bavail = 1 << 21;
        for (total, free, expected) in [
            (0, 0, true),
            (1 << 20, 2048, true),
            (1 << 20, 2047, false),
            (100, 31, false),
            (u64::MAX, 1 << 20, true),
        ] {
            stat.f_files = total;
            stat.f_favail = free;
            assert_eq!(
                fits(&stat, 1 << 30, RESERVED_BYTES),
                expected,
                "{free} of {total}"
            );
        }
    }

    #[test]
    fn available_space_excludes_the_reserve() {
        let dir = tempfile::tempdir().unwrap();
        let stat = statvfs(dir.path()).unwrap();
        let free = stat.f_bavail * stat.f_frsize;
        assert!(has_room(dir.path(), 0));
        assert!(!has_room(dir.path(), free));
        assert!(!has_room(dir.path(), u64::MAX));
        assert!(has_room(Path::new("/no/such/place"), 0));
    }
}
