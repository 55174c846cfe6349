//! Sizes the instance pool. It exceeds the concurrency slots, because nested calls, connections and Durable Objects
//! hold none.

use rustix::process::{Resource, getrlimit};

use crate::durable_objects::instances::live_objects_max;
use crate::runtime::{ModuleLimits, PACKED_MIN_BYTES};

/// The minimum number of instances for nested calls, and for connections.
const SPARE_MIN: usize = 16;
/// The address space of an instance: 4 GiB for its memory, its guard pages, its table and its stack.
const INSTANCE_ADDRESS_BYTES: u64 = (4 << 30) + (64 << 20);
/// Extra instances for building snapshots.
const SNAPSHOT_INSTANCES: usize = 16;

pub(super) struct PoolSize {
    pub(super) instances: u32,
    /// The limit on the instances of connections.
    pub(super) waiting: usize,
}

impl PoolSize {
    pub(super) fn for_process(slots: usize, memory: usize) -> Self {
        let addressable = addressable_instances();
        let mappable = ModuleLimits::mappable_instances().min(addressable);
        let mut size = Self::new(slots, memory, mappable);
        let wanted = Self::new(slots, memory, addressable).instances;
        if size.instances < wanted {
            tracing::warn!(
                instances = size.instances,
                wanted,
                "the instance pool is smaller than --max-running needs: raise the sysctl vm.max_map_count"
            );
        }
        // For the instruction benchmark: Valgrind lacks the address space for the smallest regular pool.
        if let Ok(Ok(count)) = std::env::var("TEST_ORAMA_INSTANCES").map(|count| count.parse()) {
            size.instances = count;
        }
        size
    }

    fn new(slots: usize, memory: usize, mappable: usize) -> Self {
        let needed = slots + 2 * (slots / 2).max(SPARE_MIN) + live_objects_max(slots);
        let possible = needed.min(mappable);
        let in_budget = memory / PACKED_MIN_BYTES + SNAPSHOT_INSTANCES;
        Self {
            instances: u32::try_from(possible.min(in_budget)).unwrap_or(u32::MAX),
            waiting: (slots + slots / 2).max(SPARE_MIN) * possible / needed,
        }
    }
}

/// The concurrency slots that the address space has room for. An arm64 kernel with 39 bits has 512 GiB.
pub fn addressable_slots(wanted: usize) -> usize {
    let instances = addressable_instances();
    if wanted <= instances {
        return wanted;
    }
    let slots = (instances / 2).max(1);
    tracing::warn!(
        slots,
        wanted,
        "--max-running is lowered, because the process has too little address space"
    );
    slots
}

fn addressable_instances() -> usize {
    let limit = getrlimit(Resource::As).current.unwrap_or(u64::MAX);
    // Without /proc, creating the pool reports what does not fit.
    let maps = std::fs::read_to_string("/proc/self/maps").unwrap_or_default();
    let bytes = limit.min(largest_gap(&maps).unwrap_or(u64::MAX));
    // The rest is for the heap, threads and modules.
    usize::try_from(bytes / 8 * 7 / INSTANCE_ADDRESS_BYTES).map_or(usize::MAX, |count| count.max(1))
}

/// The largest range below a mapping that is free. The pool's memories are one mapping.
fn largest_gap(maps: &str) -> Option<u64> {
    let range = |line: &str| {
        let (start, end) = line.split(' ').next()?.split_once('-')?;
        i64::from_str_radix(start, 16)
            .ok()
            .zip(i64::from_str_radix(end, 16).ok())
    };
    // The kernel's own addresses are no i64, and so are left out.
    let ranges = maps.lines().filter_map(range);
    let gaps = ranges.scan(0, |previous, (start, end)| {
        Some(start - std::mem::replace(previous, end))
    });
    gaps.max()?.try_into().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pool_fits_below_the_program_with_39_address_bits() {
        let maps = "5580000000-5590000000 r-xp orama\n7f80000000-7f80021000 rw-p [stack]\n\
            ffffffffff600000-ffffffffff601000 --xp [vsyscall]";
        assert_eq!(largest_gap(maps), Some(342 << 30));
    }

    #[test]
    fn connections_grow_with_the_slots_and_leave_a_third_of_the_pool() {
        assert_eq!(PoolSize::new(2048, 1 << 30, 6_783).waiting, 3_072);
        assert_eq!(PoolSize::new(8192, usize::MAX, 100_000).waiting, 12_288);
        for slots in [1, 100, 2048, 5400, 16_384] {
            let size = PoolSize::new(slots, usize::MAX, 6_783);
            assert!(size.instances <= 6_783);
            assert!(size.waiting <= size.instances as usize / 3 * 2, "{slots}");
        }
    }
}
