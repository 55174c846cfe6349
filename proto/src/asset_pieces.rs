//! Cuts an archive of static assets into pieces that versions can share, on disk and in uploads.
//!
//! A piece is a run of whole tar entries. The cuts depend only on each file's own path and size, so a changed file
//! leaves the other pieces as they are.

use std::collections::HashMap;
use std::ops::Range;

use serde::{Deserialize, Serialize};

use crate::api::sites::{PagesPiece, PagesPieces};
use crate::limits::{ASSET_FILES_MAX, ASSETS_MAX_BYTES, KIB, MIB};
use crate::{ApiError, ContentId, asset_archive, record};

/// A smaller file shares its piece with its neighbours, because a piece takes at least one block of the disk.
const OWN_PIECE_BYTES: usize = 4 * KIB;
/// The average number of small files in a piece.
const SMALL_FILES_PER_PIECE: u8 = 8;
const TAR_BLOCK_BYTES: usize = 512;
/// The last piece has the archive's end marker.
pub const PIECES_MAX: usize = ASSET_FILES_MAX + 1;

/// A tar archive starts with a file's name, or has only zeros.
const PATCH_MAGIC: &[u8] = b"\0orama-patch";
const PATCH_VERSION: u8 = 1;

pub struct Piece {
    pub id: ContentId,
    pub range: Range<usize>,
}

/// The pieces that make up the archive, in order. `None` if it is not a valid archive.
pub fn cut(archive: &[u8]) -> Option<Vec<Piece>> {
    let mut files = Vec::from_iter(asset_archive::index(archive).ok()?);
    files.sort_by_key(|(_, content)| content.start);
    let mut cuts = vec![0];
    let mut entry_start = 0;
    for (path, content) in files {
        let entry_end = content
            .end
            .next_multiple_of(TAR_BLOCK_BYTES)
            .min(archive.len());
        if content.len() >= OWN_PIECE_BYTES {
            cuts.extend([entry_start, entry_end]);
        } else if ContentId::of(path.as_bytes()).digest()[0].is_multiple_of(SMALL_FILES_PER_PIECE) {
            cuts.push(entry_end);
        }
        entry_start = entry_end;
    }
    cuts.push(archive.len());
    cuts.dedup();
    let pieces = cuts.windows(2).map(|pair| Piece {
        id: ContentId::of(&archive[pair[0]..pair[1]]),
        range: pair[0]..pair[1],
    });
    Some(pieces.collect())
}

/// Describes a stored archive to a client that makes a [`Patch`].
pub fn describe(cid: ContentId, archive: &[u8]) -> PagesPieces {
    let pieces = cut(archive).into_iter().flatten().map(|piece| PagesPiece {
        cid: piece.id.to_string(),
        offset: piece.range.start,
    });
    PagesPieces {
        cid: cid.to_string(),
        pieces: pieces.collect(),
    }
}

/// An archive as its difference from a stored one. On the wire, its new bytes follow it.
#[derive(Debug, Serialize, Deserialize)]
pub struct Patch {
    pub base: ContentId,
    /// The content id of the whole archive.
    pub result: ContentId,
    pub steps: Vec<Step>,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct Step {
    /// Where the base has these bytes. Without an offset, they are the next new bytes.
    pub offset: Option<usize>,
    pub length: usize,
}

impl Patch {
    /// The upload that replaces `archive`, if that is smaller.
    pub fn encode(archive: &[u8], base: &PagesPieces) -> Option<Vec<u8>> {
        let offsets: HashMap<&str, usize> = base
            .pieces
            .iter()
            .map(|it| (it.cid.as_str(), it.offset))
            .collect();
        let mut steps = Vec::<Step>::new();
        let mut new_bytes = Vec::new();
        for Piece { id, range } in cut(archive)? {
            let offset = offsets.get(id.to_string().as_str()).copied();
            let length = range.len();
            if offset.is_none() {
                new_bytes.extend_from_slice(&archive[range]);
            }
            match steps.last_mut() {
                Some(last) if last.offset.map(|at| at.saturating_add(last.length)) == offset => {
                    last.length += length
                }
                _ => steps.push(Step { offset, length }),
            }
        }
        let patch = Self {
            base: ContentId::parse(&base.cid).ok()?,
            result: ContentId::of(archive),
            steps,
        };
        let head = record::encode(PATCH_VERSION, &patch).ok()?;
        let head_length = u32::try_from(head.len()).ok()?.to_le_bytes();
        let upload = [PATCH_MAGIC, &head_length, &head, &new_bytes].concat();
        (upload.len() < archive.len()).then_some(upload)
    }

    /// The patch and exactly the new bytes that its steps take. `None` if the upload is a whole archive.
    pub fn decode(upload: &[u8]) -> Result<Option<(Self, &[u8])>, ApiError> {
        let Some(rest) = upload.strip_prefix(PATCH_MAGIC) else {
            return Ok(None);
        };
        let invalid = || ApiError::validation("the patch of the static assets is invalid");
        let (length, rest) = rest.split_first_chunk().ok_or_else(invalid)?;
        let (head, new_bytes) = rest
            .split_at_checked(u32::from_le_bytes(*length) as usize)
            .ok_or_else(invalid)?;
        let patch =
            record::decode_at_most::<Self, MIB>(PATCH_VERSION, head).map_err(|_| invalid())?;
        let is_bounded =
            |step: &Step| step.length.max(step.offset.unwrap_or(0)) <= ASSETS_MAX_BYTES;
        let new_steps = patch.steps.iter().filter(|step| step.offset.is_none());
        let is_valid = patch.steps.len() <= PIECES_MAX
            && patch.steps.iter().all(is_bounded)
            && patch.result_bytes() <= ASSETS_MAX_BYTES
            && new_steps.map(|step| step.length).sum::<usize>() == new_bytes.len();
        if is_valid {
            Ok(Some((patch, new_bytes)))
        } else {
            Err(invalid())
        }
    }

    pub fn result_bytes(&self) -> usize {
        self.steps.iter().map(|step| step.length).sum()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;

    fn files() -> impl Strategy<Value = BTreeMap<String, Vec<u8>>> {
        let content = (any::<u8>(), 0..9_000_usize).prop_map(|(byte, length)| vec![byte; length]);
        prop::collection::btree_map("[a-e]{1,2}|z{120}", content, 0..20)
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 64, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn a_patch_gives_the_archive_without_an_unchanged_file(
            mut site in files(),
            changes in files(),
            damaged in 0..200_usize,
        ) {
            site.insert("c/unchanged".to_owned(), b"unchanged".repeat(500));
            let base = asset_archive::pack(&site).unwrap();
            site.extend(changes);
            let archive = asset_archive::pack(&site).unwrap();
            prop_assert!(Patch::decode(&archive).unwrap().is_none());

            let mut upload = Patch::encode(&archive, &describe(ContentId::of(&base), &base)).unwrap();
            prop_assert!(!String::from_utf8_lossy(&upload).contains("unchanged"));
            let (patch, mut new_bytes) = Patch::decode(&upload).unwrap().unwrap();
            let mut result = Vec::<u8>::new();
            for Step { offset, length } in patch.steps {
                result.extend(match offset {
                    Some(offset) => &base[offset..][..length],
                    None => new_bytes.split_off(..length).unwrap(),
                });
            }
            prop_assert!(result == archive);

            prop_assert!(Patch::decode(&upload[..upload.len() - 1]).is_err());
            let damaged = damaged % upload.len();
            upload[damaged] = 0xfd;
            if let Ok(Some((patch, _))) = Patch::decode(&upload) {
                prop_assert!(patch.result_bytes() <= ASSETS_MAX_BYTES);
            }
        }
    }
}
