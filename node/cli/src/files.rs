//! The CLI's home directory, `~/.orama`. Its files are replaced atomically under a lock, and only the user can read
//! them.

use std::fs::{self, File, OpenOptions};
use std::io::ErrorKind;
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::error::{CliError, Result};

/// A sanity limit: the CLI never writes files this large.
const FILE_MAX_BYTES: u64 = 4 * 1024 * 1024;

/// The directory of environments and credentials.
#[derive(Debug, Clone)]
pub struct Home(PathBuf);

/// Locks the directory while its files are changed. It is released when dropped, also by a crash.
pub struct HomeLock(#[allow(dead_code)] File);

impl Home {
    /// `ORAMA_HOME`, or else `~/.orama`.
    ///
    /// # Errors
    /// When there is no home directory either.
    pub fn from_env() -> Result<Self> {
        if let Some(dir) = std::env::var_os("ORAMA_HOME").filter(|d| !d.is_empty()) {
            return Ok(Self(PathBuf::from(dir)));
        }
        match std::env::home_dir().filter(|d| !d.as_os_str().is_empty()) {
            Some(dir) => Ok(Self(dir.join(".orama"))),
            None => Err(CliError::Usage(
                "there is no home directory; set ORAMA_HOME".into(),
            )),
        }
    }

    #[cfg(test)]
    pub fn at(dir: impl Into<PathBuf>) -> Self {
        Self(dir.into())
    }

    pub fn path(&self) -> &Path {
        &self.0
    }

    /// Reads a file, or returns the default if there is none.
    pub fn read<T: DeserializeOwned + Default>(&self, name: &str) -> Result<T> {
        let path = self.0.join(name);
        if fs::metadata(&path).is_ok_and(|meta| meta.len() > FILE_MAX_BYTES) {
            return Err(CliError::Failed(format!(
                "{} is larger than {FILE_MAX_BYTES} bytes",
                path.display()
            )));
        }
        let bytes = match fs::read(&path) {
            Ok(bytes) => bytes,
            Err(e) if e.kind() == ErrorKind::NotFound => return Ok(T::default()),
            Err(e) => return Err(CliError::file("cannot read", path)(e)),
        };
        // Report only the position of the error, because the content may be an API key.
        let damaged = |position: String| {
            CliError::Failed(format!(
                "{} is damaged ({position}); repair or remove it",
                path.display()
            ))
        };
        let text = crate::text::decode(&bytes).map_err(|e| damaged(e.to_string()))?;
        serde_json::from_str(&text)
            .map_err(|e| damaged(format!("line {}, column {}", e.line(), e.column())))
    }

    /// Waits until no other process changes files here. Creates the directory.
    pub fn lock(&self) -> Result<HomeLock> {
        fs::DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(&self.0)
            .map_err(CliError::file("cannot create", &self.0))?;
        let path = self.0.join(".lock");
        let file = OpenOptions::new()
            .create(true)
            .truncate(false)
            .write(true)
            .mode(0o600)
            .open(&path)
            .map_err(CliError::file("cannot open", &path))?;
        file.lock().map_err(CliError::file("cannot lock", &path))?;
        Ok(HomeLock(file))
    }

    /// Replaces a file atomically, so that readers see either the old or the new contents, even after a crash. The mode
    /// is 0600.
    ///
    /// # Errors
    /// When it cannot be written; the old content is then still there.
    pub fn write<T: Serialize>(&self, _lock: &HomeLock, name: &str, value: &T) -> Result<()> {
        let path = self.0.join(name);
        let mut text =
            serde_json::to_vec_pretty(value).map_err(|e| CliError::Failed(e.to_string()))?;
        text.push(b'\n');
        // The lock guarantees that no other process uses this name.
        let part = self.0.join(format!(".{name}.part"));
        orama_proto::atomic_file::replace(&path, &part, &text)
            .map_err(CliError::file("cannot write", path))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt;

    #[test]
    fn write_is_private_and_leaves_no_temporary_file() {
        let dir = tempfile::tempdir().unwrap();
        let home = Home::at(dir.path().join("deep/.orama"));
        assert_eq!(home.read::<Vec<u32>>("x.json").unwrap(), Vec::<u32>::new());
        let lock = home.lock().unwrap();
        // A world-readable file becomes private with the next write.
        fs::write(home.path().join("x.json"), "[1]").unwrap();
        fs::set_permissions(home.path().join("x.json"), PermissionsExt::from_mode(0o644)).unwrap();
        home.write(&lock, "x.json", &vec![1, 2, 3]).unwrap();
        drop(lock);
        assert_eq!(home.read::<Vec<u32>>("x.json").unwrap(), [1, 2, 3]);
        let mode = |p: &Path| fs::metadata(p).unwrap().permissions().mode() & 0o777;
        assert_eq!(mode(&home.path().join("x.json")), 0o600);
        assert_eq!(mode(home.path()), 0o700);
        let names: Vec<_> = fs::read_dir(home.path())
            .unwrap()
            .map(|e| e.unwrap().file_name().into_string().unwrap())
            .collect();
        assert_eq!(names.len(), 2, "{names:?}");
    }

    #[test]
    fn a_failed_write_keeps_the_old_content() {
        let dir = tempfile::tempdir().unwrap();
        let home = Home::at(dir.path());
        let lock = home.lock().unwrap();
        home.write(&lock, "x.json", &vec![1]).unwrap();
        // A directory in the way of the temporary file.
        fs::create_dir(dir.path().join(".x.json.part")).unwrap();
        assert!(home.write(&lock, "x.json", &vec![2]).is_err());
        assert_eq!(home.read::<Vec<u32>>("x.json").unwrap(), [1]);
    }

    #[test]
    fn damage_is_reported_without_the_content() {
        let dir = tempfile::tempdir().unwrap();
        let home = Home::at(dir.path());
        fs::write(dir.path().join("x.json"), "[\"ak_secret").unwrap();
        let e = home.read::<Vec<u32>>("x.json").unwrap_err().to_string();
        assert!(e.contains("x.json") && !e.contains("ak_secret"), "{e}");
    }
}
