//! Stores an archive of static assets in chunks that its other versions share, and an index that lists them.
//!
//! Releases before 0.3.13 stored it like a module. That form takes precedence, so their backups stay as they are.

use std::ops::Range;

use orama_proto::backup::ChunkId;
use orama_proto::{ContentId, asset_pieces};

use super::chunks::Content;
use super::store::{CHUNK_BYTES, Store};
use crate::error::{CliError, Result};

/// A larger asset has chunks of its own. Smaller ones share chunks of about this size, because each chunk costs an fsync
/// or a request.
pub const SHARED_CHUNK_BYTES: usize = 64 << 10;

/// Cuts at places that depend only on the assets beside them, so that an edit leaves the other chunks as they are.
fn cut(archive: &[u8]) -> Vec<Range<usize>> {
    let mut cuts = vec![0];
    for piece in asset_pieces::cut(archive).unwrap_or_default() {
        let digest = piece.id.digest();
        let draw = usize::from(u16::from_le_bytes([digest[0], digest[1]]));
        if piece.range.len() >= SHARED_CHUNK_BYTES {
            cuts.extend([piece.range.start, piece.range.end]);
        } else if draw % SHARED_CHUNK_BYTES < piece.range.len() {
            cuts.push(piece.range.end);
        }
    }
    cuts.push(archive.len());
    cuts.windows(2).map(|pair| pair[0]..pair[1]).collect()
}

/// Writes the chunks that are new, and then the index. Returns the number of bytes that were written.
pub fn put(store: &Store, content: &Content<'_>, archive: &[u8]) -> Result<u64> {
    if ContentId::of(archive).to_string() != content.cid() {
        return Err(CliError::Failed(format!(
            "the node sent other bytes than those of {content}"
        )));
    }
    let mut index = Vec::new();
    let mut written = 0;
    for chunk in cut(archive)
        .into_iter()
        .flat_map(|range| archive[range].chunks(CHUNK_BYTES))
    {
        let (id, new_bytes) = store.put_data(chunk)?;
        index.extend(id.0);
        written += new_bytes;
    }
    Ok(written + store.replace(index_name(store, content), &index)?)
}

/// The index of a module or file, if it is an archive that is stored in this form.
pub fn index_of(store: &Store, content: &Content<'_>) -> Result<Option<ChunkId>> {
    if !content.is_large_archive() || content.is_in(store)? {
        return Ok(None);
    }
    let index = index_name(store, content);
    Ok(store.has(index)?.then_some(index))
}

/// The chunks with the bytes of any module or file, in order. `owner` is named in errors.
pub fn chunks_of(store: &Store, content: &Content<'_>, owner: &str) -> Result<Vec<ChunkId>> {
    let Some(index) = index_of(store, content)? else {
        return Ok(content.chunks(store.key()));
    };
    let index = store.get(index, owner)?;
    Ok(index.as_chunks().0.iter().copied().map(ChunkId).collect())
}

/// Whether all chunks of a module or file exist, in either form.
pub fn is_stored(store: &Store, content: &Content<'_>) -> Result<bool> {
    match chunks_of(store, content, content.cid()) {
        Ok(chunks) => store.has_all(&chunks),
        Err(CliError::Damaged(_)) => Ok(false),
        Err(error) => Err(error),
    }
}

fn index_name(store: &Store, content: &Content<'_>) -> ChunkId {
    store
        .key()
        .name("archive index", &[content.cid().as_bytes()])
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use orama_proto::asset_archive;
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(16))]
        #[test]
        fn an_edit_changes_only_the_chunks_around_it(sizes in prop::collection::vec(0..100_000usize, 1..30), edited: prop::sample::Index) {
            let mut files = BTreeMap::from_iter(sizes.iter().enumerate().map(|(n, size)| (n.to_string(), vec![1; *size])));
            let before = asset_archive::pack(&files).unwrap();
            files.insert(edited.index(sizes.len()).to_string(), vec![2; 5000]);
            let after = asset_archive::pack(&files).unwrap();
            let [old, new] = [&before, &after].map(|archive| Vec::from_iter(cut(archive).into_iter().map(|range| &archive[range])));
            prop_assert!(new.concat() == after);
            prop_assert!(new.iter().filter(|chunk| !chunk.is_empty() && !old.contains(chunk)).count() <= 4);
        }
    }
}
