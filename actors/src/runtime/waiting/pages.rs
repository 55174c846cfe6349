//! Replaces the pages that a guest has written with their compressed difference from its module's image.
//!
//! The image is what reappears when the pages are discarded, so this needs no knowledge of the module.

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::sync::LazyLock;

use orama_proto::limits::KIB;
use rustix::param::page_size;

use crate::runtime::warm_memory::discard;

/// The part of a memory that is packed at once. It is a multiple of every page size.
pub(super) const PIECE_BYTES: usize = 512 * KIB;

/// The start of a page is stored as it is, so that unpacking writes before it reads. That saves a page fault.
const PLAIN_BYTES: usize = size_of::<u128>();

// The bits of an entry of `/proc/self/pagemap`.
const PRESENT: u64 = 1 << 63;
const SWAPPED: u64 = 1 << 62;
const FILE_PAGE: u64 = 1 << 61;

/// `None` unless it shows a page that was just written. Some sandboxes have no such file, or an empty one.
static PAGEMAP: LazyLock<Option<File>> = LazyLock::new(|| {
    let file = File::open("/proc/self/pagemap").ok()?;
    let mut written = 1_u8;
    let address = std::hint::black_box(&raw mut written).addr();
    (read_private_pages(&file, address, 1)? == [0]).then_some(file)
});

fn read_private_pages(pagemap: &File, address: usize, count: usize) -> Option<Vec<usize>> {
    let mut entries = vec![[0; size_of::<u64>()]; count];
    let position = address / page_size() * size_of::<u64>();
    pagemap
        .read_exact_at(entries.as_flattened_mut(), position as u64)
        .ok()?;
    let is_private = |page: &usize| {
        let entry = u64::from_ne_bytes(entries[*page]);
        entry & SWAPPED != 0 || entry & (PRESENT | FILE_PAGE) == PRESENT
    };
    Some((0..count).filter(is_private).collect())
}

/// The pages of a range that may have been written, counted from its start.
pub(super) fn private_pages(address: usize, bytes: usize) -> Vec<usize> {
    let count = bytes / page_size();
    let known = PAGEMAP
        .as_ref()
        .and_then(|file| read_private_pages(file, address, count));
    known.unwrap_or_else(|| (0..count).collect())
}

fn xor(target: &mut [u8], other: &[u8]) {
    for (target, other) in target.as_chunks_mut().0.iter_mut().zip(other.as_chunks().0) {
        *target = (u128::from_ne_bytes(*target) ^ u128::from_ne_bytes(*other)).to_ne_bytes();
    }
}

/// The changed pages of one part of a memory.
pub(super) struct Piece {
    /// Where each page begins in the memory.
    offsets: Box<[usize]>,
    compressed: Box<[u8]>,
}

impl Piece {
    /// Takes the changes out of the part that begins at `start`. `None` if it has none.
    pub(super) fn pack(memory: &mut [u8], start: usize) -> Option<Self> {
        let end = memory.len().min(start + PIECE_BYTES);
        let part = &mut memory[start..end];
        let size = page_size();
        let pages = private_pages(part.as_ptr().addr(), part.len());
        if pages.is_empty() {
            return None;
        }
        let mut changes = Vec::with_capacity(pages.len() * size);
        for page in &pages {
            changes.extend_from_slice(&part[page * size..][..size]);
        }
        discard(part);
        let mut offsets = Vec::new();
        for (index, page) in pages.into_iter().enumerate() {
            let copy = index * size..(index + 1) * size;
            let image = &part[page * size..][..size];
            if changes[copy.clone()] != *image {
                xor(
                    &mut changes[copy.clone()][PLAIN_BYTES..],
                    &image[PLAIN_BYTES..],
                );
                changes.copy_within(copy, offsets.len() * size);
                offsets.push(start + page * size);
            }
        }
        (!offsets.is_empty()).then(|| Self {
            // Copied, because the allocator would not shrink the larger buffer.
            compressed: lz4_flex::block::compress(&changes[..offsets.len() * size])
                .as_slice()
                .into(),
            offsets: offsets.into(),
        })
    }

    pub(super) fn unpack(self, memory: &mut [u8]) -> Result<(), lz4_flex::block::DecompressError> {
        let mut changes = vec![0; self.unpacked_bytes()];
        lz4_flex::block::decompress_into(&self.compressed, &mut changes)?;
        for (offset, change) in self.offsets.iter().zip(changes.chunks_exact(page_size())) {
            let page = &mut memory[*offset..][..change.len()];
            page[..PLAIN_BYTES].copy_from_slice(&change[..PLAIN_BYTES]);
            xor(
                std::hint::black_box(&mut page[PLAIN_BYTES..]),
                &change[PLAIN_BYTES..],
            );
        }
        Ok(())
    }

    pub(super) fn bytes(&self) -> usize {
        self.compressed.len() + size_of_val(&*self.offsets)
    }

    pub(super) fn unpacked_bytes(&self) -> usize {
        self.offsets.len() * page_size()
    }
}
