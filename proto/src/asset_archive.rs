//! A version's static assets: the project's `public/` directory as one tar archive, stored in the same way as a module.

use std::collections::BTreeMap;
use std::ops::Range;

use serde::{Deserialize, Serialize};

use crate::limits::{
    ASSET_FILES_MAX, ASSET_PATH_MAX_BYTES, ASSET_RULES_MAX, ASSET_RULES_MAX_BYTES, ASSETS_MAX_BYTES,
};
use crate::{ApiError, ContentId, ErrorCode};

/// A reference to a version's archive.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct AssetArchive {
    pub cid: ContentId,
    pub bytes: u64,
}

/// An archive cannot be created or read.
#[derive(Debug, thiserror::Error)]
pub enum AssetArchiveError {
    #[error("the static assets must be an uncompressed tar archive: {0}")]
    Format(#[from] std::io::Error),
    #[error("the archive of static assets has more than {ASSETS_MAX_BYTES} bytes")]
    TooLarge,
    #[error("the archive of static assets has more than {ASSET_FILES_MAX} files")]
    TooMany,
    #[error("the static asset {path:?} {problem}")]
    Entry { path: String, problem: &'static str },
    #[error("{0} has more than {ASSET_RULES_MAX} rules or {ASSET_RULES_MAX_BYTES} bytes")]
    TooManyRules(&'static str),
    #[error("{file}, line {line}: {problem}")]
    Rule {
        file: &'static str,
        line: usize,
        problem: &'static str,
    },
}

impl From<AssetArchiveError> for ApiError {
    fn from(error: AssetArchiveError) -> Self {
        let code = match error {
            AssetArchiveError::TooLarge
            | AssetArchiveError::TooMany
            | AssetArchiveError::TooManyRules(_) => ErrorCode::PayloadTooLarge,
            AssetArchiveError::Format(_)
            | AssetArchiveError::Entry { .. }
            | AssetArchiveError::Rule { .. } => ErrorCode::ValidationFailed,
        };
        // Strips control characters, because the tar library's errors quote raw bytes from the archive.
        Self::new(code, error.to_string().replace(char::is_control, ""))
    }
}

/// Creates the archive of these files. It has no timestamps or owners, so the same files give the same archive.
pub fn pack(files: &BTreeMap<String, Vec<u8>>) -> Result<Vec<u8>, AssetArchiveError> {
    let mut archive = tar::Builder::new(Vec::new());
    for (path, content) in files {
        let mut header = tar::Header::new_gnu();
        header.set_size(content.len() as u64);
        header.set_mode(0o644);
        archive.append_data(&mut header, path, content.as_slice())?;
    }
    let archive = archive.into_inner()?;
    index(&archive)?;
    Ok(archive)
}

/// The byte range of each file in an archive, by paths such as `css/site.css`. No path escapes the directory.
pub fn index(archive: &[u8]) -> Result<BTreeMap<String, Range<usize>>, AssetArchiveError> {
    if archive.len() > ASSETS_MAX_BYTES {
        return Err(AssetArchiveError::TooLarge);
    }
    let mut files = BTreeMap::new();
    let mut reader = tar::Archive::new(std::io::Cursor::new(archive));
    for entry in reader.entries_with_seek()? {
        let entry = entry?;
        let kind = entry.header().entry_type();
        if kind.is_dir() || kind.is_pax_global_extensions() {
            continue;
        }
        let path = entry.path_bytes();
        let invalid = |problem| AssetArchiveError::Entry {
            path: String::from_utf8_lossy(&path).chars().take(200).collect(),
            problem,
        };
        if !kind.is_file() {
            return Err(invalid(
                "is a link or a device: only regular files are allowed",
            ));
        }
        let path =
            std::str::from_utf8(&path).map_err(|_| invalid("has a path that is not UTF-8"))?;
        let path = path.strip_prefix("./").unwrap_or(path);
        if !is_plain(path) {
            return Err(invalid(
                "has a path that is invalid, too long or outside the directory",
            ));
        }
        let begin = entry.raw_file_position();
        let end = begin.saturating_add(entry.size());
        if end > archive.len() as u64 {
            return Err(invalid("is truncated"));
        }
        files.insert(path.to_owned(), begin as usize..end as usize);
        if files.len() > ASSET_FILES_MAX {
            return Err(AssetArchiveError::TooMany);
        }
    }
    Ok(files)
}

fn is_plain(path: &str) -> bool {
    path.len() <= ASSET_PATH_MAX_BYTES
        && !path.contains(|c: char| c.is_control() || c == '\\')
        && path.split('/').all(|part| !matches!(part, "" | "." | ".."))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// An archive with one entry, whatever its name is.
    fn with_entry(name: &str, kind: tar::EntryType) -> Vec<u8> {
        let mut header = tar::Header::new_old();
        header.as_old_mut().name[..name.len()].copy_from_slice(name.as_bytes());
        header.set_entry_type(kind);
        header.set_size(1);
        header.set_cksum();
        let mut archive = tar::Builder::new(Vec::new());
        archive.append(&header, &b"x"[..]).unwrap();
        archive.into_inner().unwrap()
    }

    #[test]
    fn only_regular_files_inside_the_directory_are_accepted() {
        let file = |name| with_entry(name, tar::EntryType::Regular);
        assert_eq!(index(&file("./a/b.css")).unwrap()["a/b.css"], 512..513);
        for name in ["../a", "/etc/a", "a//b", "a/../b", "a\\b", "a\nb", "a/."] {
            let result = index(&file(name));
            assert!(
                matches!(result, Err(AssetArchiveError::Entry { .. })),
                "{name}"
            );
        }
        assert!(index(&with_entry("a", tar::EntryType::Symlink)).is_err());
        assert!(index(&file("a")[..512]).is_err());
    }

    proptest! {
        #[test]
        fn files_round_trip_through_an_archive(
            files in prop::collection::btree_map("[a-zé ]{1,80}(/[a-z]{1,80}){0,2}", any::<Vec<u8>>(), 0..5)
        ) {
            let archive = pack(&files).unwrap();
            let found: BTreeMap<_, _> = index(&archive).unwrap().into_iter().map(|(path, at)| (path, archive[at].to_vec())).collect();
            prop_assert_eq!(found, files);
        }

        #[test]
        fn corrupt_archive_never_yields_out_of_bounds_ranges(at in 0_usize..1024, byte: u8, length in 0_usize..2048) {
            let mut archive = with_entry("a", tar::EntryType::Regular);
            archive[at] = byte;
            archive.truncate(length);
            for range in index(&archive).unwrap_or_default().into_values() {
                prop_assert!(range.end <= archive.len());
            }
        }
    }
}
