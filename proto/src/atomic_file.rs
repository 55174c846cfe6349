//! Replaces a file, so that after a crash it has its old or its new contents.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
use std::path::Path;

/// Writes `bytes` to `temporary`, and durably renames that to `path` in the same directory. Only the owner can read the
/// file. The old file is unlinked and never written to, so it may be open or mapped.
///
/// The temporary name is fixed, so that crashes leave at most one such file. Two callers must not use it at once.
pub fn replace(path: &Path, temporary: &Path, bytes: &[u8]) -> io::Result<()> {
    let dir = match path.parent() {
        Some(dir) if !dir.as_os_str().is_empty() => dir,
        _ => Path::new("."),
    };
    match fs::remove_file(temporary) {
        Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    let mut file = tempfile::Builder::new()
        .prefix(temporary.file_name().ok_or(ErrorKind::InvalidFilename)?)
        .rand_bytes(0)
        .tempfile_in(dir)?;
    file.as_file_mut().write_all(bytes)?;
    file.as_file().sync_all()?;
    file.persist(path)?;
    File::open(dir)?.sync_all()
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[test]
    fn the_file_is_private_and_a_leftover_is_not_followed() {
        let dir = tempfile::tempdir().unwrap();
        let [path, temporary, other] = ["key", "key.new", "other"].map(|it| dir.path().join(it));
        fs::write(&path, "old").unwrap();
        fs::write(&other, "other").unwrap();
        std::os::unix::fs::symlink(&other, &temporary).unwrap();
        replace(&path, &temporary, b"new").unwrap();
        assert_eq!(fs::read(&path).unwrap(), b"new");
        assert_eq!(fs::read(&other).unwrap(), b"other");
        assert_eq!(path.metadata().unwrap().permissions().mode() & 0o777, 0o600);
        assert_eq!(fs::read_dir(&dir).unwrap().count(), 2);
    }

    #[test]
    fn a_failure_leaves_no_temporary_file() {
        let dir = tempfile::tempdir().unwrap();
        let [path, temporary] = ["key", "key.new"].map(|it| dir.path().join(it));
        fs::create_dir(&path).unwrap();
        replace(&path, &temporary, b"new").unwrap_err();
        assert!(!temporary.exists());
    }
}
