//! Joins the regions of memory that a guest has written to, so that the pool keeps all of them.
//!
//! The pool keeps only the first 32 regions of a finished instance resident, and the next call has a page fault for
//! each page beyond them. Eight of those cost a script a third of its calls. Writing to the pages between two regions
//! makes them one. That lasts, since a page that the pool has kept counts as written from then on.

use std::fs::File;
use std::hint::black_box;
use std::ops::Range;
use std::os::unix::fs::FileExt;

use orama_proto::limits::MIB;

use super::warm_memory::HOST_PAGE;

/// `MAX_REGIONS` in wasmtime's `pagemap.rs`.
const REGIONS_KEPT: usize = 32;
/// Fewer are aimed at, since later calls write to some other pages.
const REGIONS_WANTED: usize = 28;
/// Resetting this many pages takes no longer than one page fault.
const PAGES_PER_FAULT: usize = 8;
/// Looking at a larger memory would take longer than most calls.
const MEMORY_MAX_BYTES: usize = 32 * MIB;

/// The bits of an entry of `/proc/self/pagemap` (see proc_pid_pagemap(5)). A written page is present, belongs to no
/// file, and is not the shared page of zeros.
const PRESENT: u64 = 1 << 63;
const OF_FILE: u64 = 1 << 61;
const EXCLUSIVE: u64 = 1 << 56;
const ENTRY_BYTES: usize = size_of::<u64>();

/// Tells which pages of this process were written to.
pub(super) struct PageMap(File);

impl PageMap {
    pub(super) fn open() -> std::io::Result<Self> {
        File::open("/proc/self/pagemap").map(Self)
    }

    /// Joins regions of a guest's memory, if all of them then have at most `most_bytes`. Its contents stay the same.
    pub(super) fn join_regions(&self, memory: &mut [u8], most_bytes: usize) {
        if memory.len() > MEMORY_MAX_BYTES {
            return;
        }
        // Without the map the next call is only slower.
        let regions = self.written(memory).unwrap_or_default();
        let gaps = gaps_to_fill(&regions, most_bytes / HOST_PAGE);
        for page in gaps.into_iter().flatten() {
            let byte = &mut memory[page * HOST_PAGE];
            *byte = black_box(*byte);
        }
    }

    /// The written regions, in pages from the beginning of the memory.
    fn written(&self, memory: &[u8]) -> std::io::Result<Vec<Range<usize>>> {
        let mut entries = vec![0; memory.len() / HOST_PAGE * ENTRY_BYTES];
        let first = memory.as_ptr().addr() / HOST_PAGE * ENTRY_BYTES;
        self.0.read_exact_at(&mut entries, first as u64)?;
        let mut regions: Vec<Range<usize>> = Vec::new();
        for (page, entry) in entries.as_chunks().0.iter().enumerate() {
            let bits = u64::from_ne_bytes(*entry) & (PRESENT | OF_FILE | EXCLUSIVE);
            match regions.last_mut() {
                _ if bits != PRESENT | EXCLUSIVE => {}
                Some(last) if last.end == page => last.end += 1,
                _ => regions.push(page..page + 1),
            }
        }
        Ok(regions)
    }
}

/// The smallest gaps that leave few enough regions. None when that gains nothing, or would keep too many pages.
fn gaps_to_fill(regions: &[Range<usize>], most_pages: usize) -> Vec<Range<usize>> {
    let pages = |regions: &[Range<usize>]| regions.iter().map(Range::len).sum::<usize>();
    let faults = pages(regions.get(REGIONS_KEPT..).unwrap_or_default());
    let pairs = regions.windows(2);
    let mut gaps: Vec<_> = pairs.map(|pair| pair[0].end..pair[1].start).collect();
    gaps.sort_by_key(Range::len);
    gaps.truncate(regions.len().saturating_sub(REGIONS_WANTED));
    if pages(&gaps) > faults * PAGES_PER_FAULT || pages(regions) + pages(&gaps) > most_pages {
        gaps.clear();
    }
    gaps
}

#[cfg(test)]
mod tests {
    use wasmtime::{Engine, Memory, MemoryType, Store};

    use super::*;

    /// Regions of one page each, with gaps of these sizes between them.
    fn regions(gaps: &[usize]) -> Vec<Range<usize>> {
        let mut end = 0;
        let next = |gap: &usize| {
            end += gap + 1;
            end - 1..end
        };
        [0].iter().chain(gaps).map(next).collect()
    }

    #[test]
    fn the_smallest_gaps_are_filled_when_that_pays_and_fits() {
        let filled = |gaps: &[usize], most| {
            let filled = gaps_to_fill(&regions(gaps), most);
            filled.iter().map(Range::len).collect::<Vec<_>>()
        };
        let mixed = [[50, 1]; 20].concat();
        assert_eq!(filled(&mixed, 54), [1; 13]);
        assert!(filled(&mixed, 53).is_empty(), "more than a slot keeps");
        assert!(filled(&[1; 31], 1000).is_empty(), "all are kept anyway");
        assert!(filled(&[50; 40], 1000).is_empty(), "faults are cheaper");
    }

    #[test]
    fn joined_memory_has_fewer_regions_and_the_same_bytes() {
        let mut store = Store::new(&Engine::default(), ());
        // Less than a huge page, which would be one region.
        let memory = Memory::new(&mut store, MemoryType::new(16, None)).unwrap();
        let (memory, map) = (memory.data_mut(&mut store), PageMap::open().unwrap());
        for page in (0..120).step_by(2) {
            memory[page * HOST_PAGE] = 7;
        }
        // Reading a page does not make it written.
        let before = memory.to_vec();
        assert_eq!(map.written(memory).unwrap().len(), 60);
        map.join_regions(memory, MIB);
        assert_eq!(map.written(memory).unwrap().len(), REGIONS_WANTED);
        assert!(memory == before);
    }
}
