//! Atomic file writes: a file is either complete or absent, even if the command is interrupted.

use std::fs::{self, File, OpenOptions};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use rustix::fs::{CWD, RenameFlags, renameat_with};

use super::error::{CliError, Result};

/// How many temporary names are tried. A killed process leaves its file behind.
const NAME_ATTEMPTS: u32 = 16;
/// The permissions of a file that only its owner can read.
pub const PRIVATE_MODE: u32 = 0o600;

/// The file to write.
pub struct Target {
    /// The path without symbolic links.
    file: PathBuf,
    /// Whether an existing file may be replaced.
    force: bool,
    /// The permissions of a new file, before the umask.
    mode: u32,
}

impl Target {
    /// Checks before any request to the gateway whether the file can be written. `example` is a file name for
    /// the error when the path is a directory.
    pub fn check(path: &Path, force: bool, example: &str) -> Result<Self> {
        let usage = |problem: String| Err(CliError::Usage(format!("{}{problem}", path.display())));
        let meta = match fs::symlink_metadata(path) {
            Err(e) if e.kind() == ErrorKind::NotFound => None,
            Err(e) => return Err(CliError::file("cannot access", path)(e)),
            // Follow a symlink, so that its target is replaced and the link is kept.
            Ok(meta) if meta.is_symlink() => match fs::metadata(path) {
                Ok(meta) => Some(meta),
                Err(_) => {
                    return usage(
                        " is a dangling symbolic link; remove it, or give the path of a file"
                            .into(),
                    );
                }
            },
            Ok(meta) => Some(meta),
        };
        if meta.as_ref().is_some_and(fs::Metadata::is_dir) {
            return usage(format!(
                " is a directory; name a file in it, such as {example}"
            ));
        }
        let file = match meta {
            None => path.to_owned(),
            Some(meta) if !meta.is_file() => return usage(" is not a file".into()),
            Some(_) if !force => return usage(" exists; add --force to replace it".into()),
            Some(_) => fs::canonicalize(path).map_err(CliError::file("cannot access", path))?,
        };
        let target = Self {
            file,
            force,
            mode: 0o666,
        };
        let dir = target.dir();
        match fs::metadata(dir) {
            Ok(meta) if meta.is_dir() => Ok(target),
            Ok(_) => Err(CliError::Usage(format!(
                "{} is not a directory",
                dir.display()
            ))),
            Err(e) => Err(CliError::file("cannot write to directory", dir)(e)),
        }
    }

    /// Makes a new file readable by its owner only.
    pub fn private(mut self) -> Self {
        self.mode = PRIVATE_MODE;
        self
    }

    fn dir(&self) -> &Path {
        parent_dir(&self.file)
    }
}

/// Writes a file, creating its parent directories if needed.
pub fn write_with_parents(path: &Path, content: impl AsRef<[u8]>) -> Result<()> {
    path.parent()
        .map_or(Ok(()), fs::create_dir_all)
        .and_then(|()| fs::write(path, content))
        .map_err(CliError::file("cannot write", path))
}

fn parent_dir(file: &Path) -> &Path {
    match file.parent() {
        Some(dir) if !dir.as_os_str().is_empty() => dir,
        _ => Path::new("."),
    }
}

/// An unfinished file, which is deleted unless it is published.
pub struct PartialFile(pub PathBuf);

impl PartialFile {
    /// Creates the file at a path that must not exist.
    pub fn create_at(path: PathBuf, mode: u32) -> io::Result<(Self, File)> {
        let mut options = OpenOptions::new();
        let file = options
            .create_new(true)
            .write(true)
            .mode(mode)
            .open(&path)?;
        Ok((Self(path), file))
    }

    /// Creates the file in the target's directory, so that it can be renamed.
    pub fn create(target: &Target, extension: &str) -> Result<(Self, File)> {
        let name = target.file.file_name().unwrap_or_default();
        let mut attempt = 0;
        loop {
            let mut hidden_name = std::ffi::OsString::from(".");
            hidden_name.push(name);
            hidden_name.push(format!(".{}-{attempt}.{extension}", std::process::id()));
            let path = target.file.with_file_name(hidden_name);
            match Self::create_at(path, target.mode) {
                Ok(created) => return Ok(created),
                Err(e) if e.kind() == ErrorKind::AlreadyExists && attempt < NAME_ATTEMPTS => {
                    attempt += 1;
                }
                Err(e) => {
                    return Err(CliError::file("cannot write to directory", target.dir())(e));
                }
            }
        }
    }

    /// Renames the file to its final name.
    pub fn publish(&self, target: &Target) -> Result<()> {
        let file = &target.file;
        let moved = if target.force {
            // The new file keeps the permissions of the old one.
            fs::metadata(file)
                .and_then(|old| fs::set_permissions(&self.0, old.permissions()))
                .or_else(|e| match e.kind() {
                    ErrorKind::NotFound => Ok(()),
                    _ => Err(e),
                })
                .and_then(|()| fs::rename(&self.0, file))
        } else {
            // Never replace a file that was created after the check.
            rename_no_replace(&self.0, file, &RENAME_METHODS)
        };
        moved
            .and_then(|()| File::open(target.dir())?.sync_all())
            .map_err(CliError::file("cannot write", file))
    }
}

/// A method to rename a file that never replaces another one.
type RenameMethod = fn(&Path, &Path) -> io::Result<()>;

/// Tried in order, because not every file system supports all of them.
const RENAME_METHODS: [RenameMethod; 3] = [by_renameat, by_hard_link, by_placeholder];

/// Renames `from` to `to` by the first method that works. An existing file stays.
fn rename_no_replace(from: &Path, to: &Path, methods: &[RenameMethod]) -> io::Result<()> {
    let mut result = Err(ErrorKind::Unsupported.into());
    for method in methods {
        result = method(from, to);
        match &result {
            Err(e) if e.kind() != ErrorKind::AlreadyExists => {}
            _ => break,
        }
    }
    result
}

fn by_renameat(from: &Path, to: &Path) -> io::Result<()> {
    Ok(renameat_with(CWD, from, CWD, to, RenameFlags::NOREPLACE)?)
}

/// Hard-links the new name. The old name is deleted when the [`PartialFile`] is dropped.
fn by_hard_link(from: &Path, to: &Path) -> io::Result<()> {
    fs::hard_link(from, to)
}

/// Reserves the name by exclusively creating an empty file, then renames over that file.
fn by_placeholder(from: &Path, to: &Path) -> io::Result<()> {
    OpenOptions::new().create_new(true).write(true).open(to)?;
    fs::rename(from, to).inspect_err(|_| {
        let _ = fs::remove_file(to);
    })
}

impl Drop for PartialFile {
    fn drop(&mut self) {
        // The file does not exist any more if it was renamed.
        let _ = fs::remove_file(&self.0);
    }
}

/// Syncs a file to disk.
pub fn sync_file(mut file: File, name: &Path) -> Result<()> {
    file.flush()
        .and_then(|()| file.sync_all())
        .map_err(CliError::file("cannot write", name))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn concurrently_created_file_is_not_replaced() {
        fn unsupported(_: &Path, _: &Path) -> io::Result<()> {
            Err(ErrorKind::InvalidInput.into())
        }
        let dir = tempfile::tempdir().unwrap();
        let from = dir.path().join("part");
        let to = dir.path().join("a.db");
        let text = |path: &Path| fs::read_to_string(path).unwrap();
        for methods in [
            &RENAME_METHODS[..],
            &[unsupported, by_hard_link, by_placeholder],
            &[unsupported, unsupported, by_placeholder],
        ] {
            fs::write(&from, "new").unwrap();
            fs::write(&to, "somebody's").unwrap();
            let error = rename_no_replace(&from, &to, methods).unwrap_err();
            assert_eq!(error.kind(), ErrorKind::AlreadyExists);
            assert_eq!(
                (text(&from), text(&to)),
                ("new".into(), "somebody's".into())
            );
            fs::remove_file(&to).unwrap();
            rename_no_replace(&from, &to, methods).unwrap();
            assert_eq!(text(&to), "new");
            drop(PartialFile(from.clone()));
            fs::remove_file(&to).unwrap();
            assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 0);
            // A failed rename leaves no empty file.
            rename_no_replace(&from, &to, methods).unwrap_err();
            assert!(!to.exists());
        }
        assert!(rename_no_replace(&from, &to, &[unsupported]).is_err());
    }
}
