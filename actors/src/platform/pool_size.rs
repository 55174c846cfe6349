//! Sizes the instance pool. It exceeds the concurrency slots, because nested calls, connections and Durable Objects
//! hold none.

use crate::durable_objects::instances::live_objects_max;
use crate::runtime::{ModuleLimits, PACKED_MIN_BYTES};

/// The minimum number of instances for nested calls, and for connections.
const SPARE_MIN: usize = 16;
/// The largest pool. It takes 112 of the 128 TiB of address space that a process has.
const INSTANCES_MAX: usize = 28_672;
/// Extra instances for building snapshots.
const SNAPSHOT_INSTANCES: usize = 16;

pub(super) struct PoolSize {
    pub(super) instances: u32,
    /// The limit on the instances of connections.
    pub(super) waiting: usize,
}

impl PoolSize {
    pub(super) fn for_process(slots: usize, memory: usize) -> Self {
        let mut size = Self::new(slots, memory, ModuleLimits::mappable_instances());
        let wanted = Self::new(slots, memory, usize::MAX).instances;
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
        let possible = needed.min(INSTANCES_MAX).min(mappable);
        let in_budget = memory / PACKED_MIN_BYTES + SNAPSHOT_INSTANCES;
        Self {
            instances: u32::try_from(possible.min(in_budget)).unwrap_or(u32::MAX),
            waiting: (slots + slots / 2).max(SPARE_MIN) * possible / needed,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
