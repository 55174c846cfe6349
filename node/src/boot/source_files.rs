//! Detects changed files in a directory by polling. That works on every file system, including container bind mounts,
//! and is cheap because a project has few files.

use std::collections::BTreeMap;
use std::fs;
use std::hash::{DefaultHasher, Hasher};
use std::path::{Path, PathBuf};
use std::time::SystemTime;

/// Directories with build output.
const SKIPPED_DIRS: [&str; 3] = ["target", "node_modules", "__pycache__"];
/// The suffixes of log files and editor backups.
const SKIPPED_SUFFIXES: [&str; 2] = [".log", "~"];
/// The maximum number of files that are watched.
pub(super) const FILES_MAX: usize = 20_000;
/// Larger files are not hashed, so every write to them counts as a change.
const HASHED_MAX_BYTES: u64 = 32 << 20;

/// The files of a directory at one moment.
#[derive(Debug, Default)]
pub(super) struct SourceFiles(BTreeMap<PathBuf, File>);

#[derive(Debug, Clone, Copy)]
struct File {
    /// The time of its last change, and its length.
    mtime_and_size: (Option<SystemTime>, u64),
    /// A hash of its content, since a build may rewrite a file without changing it.
    content_hash: Option<u64>,
}

impl SourceFiles {
    /// Scans the directory again. Only files that were modified since `self` are read.
    pub(super) fn rescan(&self, dir: &Path) -> Self {
        let mut current = Self::default();
        let watched = orama_cli::development::watched_paths(dir);
        let mut dirs = watched.roots;
        while let Some(dir) = dirs.pop() {
            current
                .0
                .extend(self.file(&dir).map(|file| (dir.clone(), file)));
            // A file that disappears during the scan is simply reported as deleted.
            for entry in fs::read_dir(dir).into_iter().flatten().flatten() {
                let path = entry.path();
                let name = entry.file_name();
                let name = name.to_string_lossy();
                if name.starts_with('.')
                    || watched.skipped.contains(&path)
                    || SKIPPED_DIRS.contains(&&*name)
                    || SKIPPED_SUFFIXES.iter().any(|suffix| name.ends_with(suffix))
                    || orama_cli::development::is_test_file(&path)
                {
                    continue;
                }
                // Symbolic links to directories are not followed, since they may form a cycle.
                if entry.file_type().is_ok_and(|kind| kind.is_dir()) {
                    // Skips a node's data directory, which has a `FORMAT` file and changes all the time.
                    if !path.join("FORMAT").exists() {
                        dirs.push(path);
                    }
                } else if let Some(file) = self.file(&path) {
                    current.0.insert(path, file);
                }
                if current.is_full() {
                    return current;
                }
            }
        }
        current
    }

    fn file(&self, path: &Path) -> Option<File> {
        let stat = fs::metadata(path).ok().filter(fs::Metadata::is_file)?;
        let mtime_and_size = (stat.modified().ok(), stat.len());
        if let Some(previous) = self.0.get(path)
            && previous.mtime_and_size == mtime_and_size
        {
            return Some(*previous);
        }
        let bytes = (stat.len() <= HASHED_MAX_BYTES).then(|| fs::read(path).ok());
        let content_hash = bytes.flatten().map(|bytes| {
            let mut hasher = DefaultHasher::new();
            hasher.write(&bytes);
            hasher.finish()
        });
        Some(File {
            mtime_and_size,
            content_hash,
        })
    }

    pub(super) fn is_full(&self) -> bool {
        self.0.len() >= FILES_MAX
    }

    /// The files that were added, deleted or changed since `before`.
    pub(super) fn changed_since<'a>(
        &'a self,
        before: &'a Self,
    ) -> impl Iterator<Item = &'a PathBuf> {
        let is_same = |a: &File, b: &File| {
            a.mtime_and_size == b.mtime_and_size
                || (a.content_hash.is_some() && a.content_hash == b.content_hash)
        };
        let differs = move |(path, file): &(&PathBuf, &File)| {
            before.0.get(*path).is_none_or(|old| !is_same(old, file))
        };
        let deleted = before.0.keys().filter(|path| !self.0.contains_key(*path));
        let modified = self.0.iter().filter(differs).map(|(path, _)| path);
        modified.chain(deleted)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_content_changes_of_source_files_are_reported() {
        let dir = tempfile::tempdir().unwrap();
        let write = |name: &str, text: &str| {
            let path = dir.path().join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        };
        for name in ["same.go", "edited.go", "gone.go"] {
            write(name, "1");
        }
        let before = SourceFiles::default().rescan(dir.path());
        write("edited.go", "22");
        fs::remove_file(dir.path().join("gone.go")).unwrap();
        for name in [
            "same.go",
            "public/new.html",
            ".git/HEAD",
            "target/a",
            "dev.log",
            "src/a.test.ts",
            "a.spec.js",
            "a_test.go",
            "data/FORMAT",
        ] {
            write(name, "1");
        }
        let current = before.rescan(dir.path());
        let changed = current
            .changed_since(&before)
            .map(|path| path.file_name().unwrap());
        assert_eq!(
            changed.collect::<Vec<_>>(),
            ["edited.go", "new.html", "gone.go"]
        );
    }
}
