//! Atomic file writes: a file is either complete or absent, even if the command is interrupted.

use std::fs::{self, File, Permissions};
use std::io::ErrorKind;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use tempfile::TempPath;

use super::error::{CliError, Result};

/// The permissions of a file that only its owner can read.
const PRIVATE_MODE: u32 = 0o600;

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
        match self.file.parent() {
            Some(dir) if !dir.as_os_str().is_empty() => dir,
            _ => Path::new("."),
        }
    }
}

/// Writes a file, creating its parent directories if needed.
pub fn write_with_parents(path: &Path, content: impl AsRef<[u8]>) -> Result<()> {
    path.parent()
        .map_or(Ok(()), fs::create_dir_all)
        .and_then(|()| fs::write(path, content))
        .map_err(CliError::file("cannot write", path))
}

/// An unfinished file, which is deleted unless it is published.
pub struct PartialFile(pub TempPath);

impl PartialFile {
    /// Creates the file in the target's directory, so that it can be renamed.
    pub fn create(target: &Target, extension: &str) -> Result<(Self, File)> {
        let name = target.file.file_name().unwrap_or_default();
        let (file, path) = tempfile::Builder::new()
            .prefix(&format!(".{}.", name.display()))
            .suffix(&format!(".{extension}"))
            .permissions(Permissions::from_mode(target.mode))
            .tempfile_in(target.dir())
            .map_err(CliError::file("cannot write to directory", target.dir()))?
            .into_parts();
        Ok((Self(path), file))
    }

    /// Syncs the file, and renames it to its final name.
    pub fn publish(self, target: &Target) -> Result<()> {
        let file = &target.file;
        let rename = || {
            File::open(&self.0)?.sync_all()?;
            if target.force {
                // The new file keeps the permissions of the old one.
                match fs::metadata(file) {
                    Ok(old) => fs::set_permissions(&self.0, old.permissions())?,
                    Err(error) if error.kind() == ErrorKind::NotFound => {}
                    Err(error) => return Err(error),
                }
                self.0.persist(file)?;
            } else {
                // Never replace a file that was created after the check.
                self.0.persist_noclobber(file)?;
            }
            File::open(target.dir())?.sync_all()
        };
        rename().map_err(CliError::file("cannot write", file))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn concurrently_created_file_is_not_replaced() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("a.db");
        let target = Target::check(&path, false, "").unwrap();
        let (partial, _) = PartialFile::create(&target, "part").unwrap();
        fs::write(&path, "somebody's").unwrap();
        partial.publish(&target).unwrap_err();
        assert_eq!(fs::read_to_string(&path).unwrap(), "somebody's");
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1);
    }
}
