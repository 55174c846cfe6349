//! What loaded modules cost, and how much of that a node can afford.
//!
//! Machine code and data images are clean pages of a mapped file, which the kernel drops when it needs memory.
//! Unloading a module would not free them, so only the memory that the kernel cannot reclaim is counted.

use std::ops::{AddAssign, SubAssign};

use orama_proto::limits::KIB;
use rustix::process::{Resource, getrlimit};
use wasmtime::Module;

use crate::runtime::engine;
use crate::runtime::prepared::PreparedModule;

/// The heap and page tables of any file. A small script with a state of 1.3 MiB was measured at 62 KiB.
const FILE_BYTES: usize = 48 * KIB;
/// Metadata grows with the file. A Go module and its snapshot, 20 MiB together, were measured at 375 KiB.
const FILE_SIZE_DIVISOR: usize = 64;
/// Modules get the open file limit divided by this. The rest is for databases, clients, peers and blobs.
const FILE_LIMIT_DIVISOR: usize = 4;
/// A mapped file is split into its code and the parts before and after that.
const MAPPINGS_PER_FILE: usize = 3;
/// Mappings for threads, heaps and databases.
const OTHER_MAPPINGS: usize = 4_096;
/// The files for which the instance pool leaves room.
const MAPPED_FILES_MIN: usize = 1_024;
/// The kernel's default for `vm.max_map_count`.
const DEFAULT_MAPPINGS_MAX: usize = 65_530;

/// The limits of all loaded modules together. The module that was loaded last stays, even if it exceeds them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ModuleLimits {
    /// The memory that the kernel cannot reclaim.
    pub bytes: usize,
    /// The compiled files of modules, snapshots and script engines. Each is open and mapped.
    pub files: usize,
}

impl ModuleLimits {
    /// The largest pool that leaves mappings for modules. A process that runs out of them aborts.
    pub(crate) fn mappable_instances() -> usize {
        let free =
            mappings_max().saturating_sub(OTHER_MAPPINGS + MAPPED_FILES_MIN * MAPPINGS_PER_FILE);
        (1..=u16::MAX)
            .take_while(|count| engine::mappings((*count).into()) <= free)
            .count()
            .max(1)
    }

    /// Allows as many files as this process can open and map beside a pool of `max_instances`.
    pub fn for_process(bytes: usize, max_instances: u32) -> Self {
        let open_files = getrlimit(Resource::Nofile)
            .current
            .and_then(|limit| usize::try_from(limit).ok());
        let files = files_max(
            open_files.unwrap_or(usize::MAX),
            mappings_max(),
            max_instances,
        );
        Self { bytes, files }
    }
}

fn mappings_max() -> usize {
    let mappings = std::fs::read_to_string("/proc/sys/vm/max_map_count")
        .ok()
        .and_then(|text| text.trim().parse().ok());
    mappings.unwrap_or(DEFAULT_MAPPINGS_MAX)
}

fn files_max(open_files: usize, mappings: usize, max_instances: u32) -> usize {
    let free_mappings = mappings.saturating_sub(engine::mappings(max_instances) + OTHER_MAPPINGS);
    let mapped = (free_mappings / MAPPINGS_PER_FILE).max(MAPPED_FILES_MIN);
    mapped.min(open_files / FILE_LIMIT_DIVISOR)
}

/// The estimated use of [`ModuleLimits`].
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Footprint {
    pub(super) bytes: usize,
    pub(super) files: usize,
}

impl Footprint {
    pub(super) fn of_file(module: &Module) -> Self {
        let image = module.image_range();
        let file_size = image.end.addr() - image.start.addr();
        Self {
            bytes: FILE_BYTES + file_size / FILE_SIZE_DIVISOR,
            files: 1,
        }
    }

    /// A module with its snapshots. A script's engine is shared, and not included.
    pub(super) fn of_module(module: &PreparedModule) -> Self {
        let mut total = Self::of_file(module.pre.module());
        for snapshot in module.starts.snapshots() {
            total += Self::of_file(snapshot.pre.module());
        }
        total
    }

    pub(super) fn fits(self, limits: ModuleLimits) -> bool {
        self.bytes <= limits.bytes && self.files <= limits.files
    }
}

impl AddAssign for Footprint {
    fn add_assign(&mut self, other: Self) {
        self.bytes += other.bytes;
        self.files += other.files;
    }
}

impl SubAssign for Footprint {
    fn sub_assign(&mut self, other: Self) {
        self.bytes -= other.bytes;
        self.files -= other.files;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The pool of a node with the default `--max-running`.
    const INSTANCES: u32 = 4_096;

    #[test]
    fn files_follow_the_scarcer_of_descriptors_and_mappings() {
        assert_eq!(files_max(1_024, DEFAULT_MAPPINGS_MAX, INSTANCES), 256);
        assert_eq!(files_max(524_288, DEFAULT_MAPPINGS_MAX, INSTANCES), 8_190);
        assert_eq!(files_max(524_288, 1_048_576, INSTANCES), 131_072);
        let large_pool = files_max(usize::MAX, DEFAULT_MAPPINGS_MAX, 3 * INSTANCES);
        assert_eq!(large_pool, MAPPED_FILES_MIN);
    }
}
