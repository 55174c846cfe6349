//! Detects changed files in a directory by polling. That works on every file system, including container bind mounts,
//! and is cheap because a project has few files.

use std::collections::{BTreeMap, BTreeSet};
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

#[derive(Debug, Clone)]
struct File {
    /// The time of its last change, and its length.
    mtime_and_size: (Option<SystemTime>, u64),
    /// A hash of its content, since a build may rewrite a file without changing it.
    content_hash: Option<u64>,
    /// See [`named_tests`].
    named_tests: BTreeSet<String>,
}

impl SourceFiles {
    /// Scans the directory again. Only files that were modified since `self` are read.
    pub(super) fn rescan(&self, dir: &Path) -> Self {
        let mut current = Self::default();
        let watched = orama_cli::development::watched_paths(dir);
        let mut dirs = watched.roots;
        let mut tests = Vec::new();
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
                {
                    continue;
                }
                // Symbolic links to directories are not followed, since they may form a cycle.
                if entry.file_type().is_ok_and(|kind| kind.is_dir()) {
                    // Skips a node's data directory, which has a `FORMAT` file and changes all the time.
                    if !path.join("FORMAT").exists() {
                        dirs.push(path);
                    }
                } else if orama_cli::development::is_test_file(&path) {
                    tests.push(path);
                } else if let Some(file) = self.file(&path) {
                    current.0.insert(path, file);
                }
                if current.is_full() {
                    return current;
                }
            }
        }
        // A file that is only named like a test is a source, and may import more such files.
        while let Some(position) = current.first_named(&tests).filter(|_| !current.is_full()) {
            let path = tests.swap_remove(position);
            current.0.extend(self.file(&path).map(|file| (path, file)));
        }
        current
    }

    /// The position of the first of `tests` that one of these files names.
    fn first_named(&self, tests: &[PathBuf]) -> Option<usize> {
        let names: BTreeSet<&str> = self
            .0
            .values()
            .flat_map(|file| &file.named_tests)
            .map(String::as_str)
            .collect();
        tests.iter().position(|path| {
            let stem = path.file_stem().and_then(|stem| stem.to_str());
            stem.is_some_and(|stem| names.contains(stem))
        })
    }

    fn file(&self, path: &Path) -> Option<File> {
        let stat = fs::metadata(path).ok().filter(fs::Metadata::is_file)?;
        let mtime_and_size = (stat.modified().ok(), stat.len());
        if let Some(previous) = self.0.get(path)
            && previous.mtime_and_size == mtime_and_size
        {
            return Some(previous.clone());
        }
        let bytes = (stat.len() <= HASHED_MAX_BYTES)
            .then(|| fs::read(path).ok())
            .flatten();
        let content_hash = bytes.as_deref().map(|bytes| {
            let mut hasher = DefaultHasher::new();
            hasher.write(bytes);
            hasher.finish()
        });
        Some(File {
            mtime_and_size,
            content_hash,
            named_tests: bytes.as_deref().map(named_tests).unwrap_or_default(),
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

/// The stems of the test files that a source seems to import, such as `openapi.spec`. A false match only costs a deploy.
fn named_tests(source: &[u8]) -> BTreeSet<String> {
    let text = std::str::from_utf8(source).unwrap_or_default();
    let stems = text
        .split(['"', '\'', '`', '/'])
        .filter_map(|name| {
            // An import may leave out the extension.
            let without_extension = name.rsplit_once('.').map_or(name, |(stem, _)| stem);
            let mut stems = [name, without_extension].into_iter();
            stems.find(|stem| matches!(stem.rsplit_once('.'), Some((_, "test" | "spec"))))
        })
        .filter(|stem| !stem.contains(['\n', '(', '=']));
    stems.map(str::to_owned).collect()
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

    #[test]
    fn an_imported_file_is_watched_although_it_is_named_like_a_test() {
        let dir = tempfile::tempdir().unwrap();
        let write = |name: &str, text: &str| fs::write(dir.path().join(name), text).unwrap();
        write("index.js", "import './api.spec.js';");
        write("api.spec.js", "import \"./paths.spec\";");
        write("paths.spec.ts", "1");
        write("index.test.js", "1");
        let before = SourceFiles::default().rescan(dir.path());
        write("paths.spec.ts", "22");
        write("index.test.js", "22");
        let current = before.rescan(dir.path());
        let changed = Vec::from_iter(current.changed_since(&before));
        assert_eq!(changed, [&dir.path().join("paths.spec.ts")]);
    }
}
