//! Divides the memory that this node may use.
//!
//! The node itself, the caches and warm instance memory have fixed shares. The rest is one budget, from which
//! functions, compilers and request bodies reserve memory on demand.

use orama_proto::limits::MIB;
use orama_proto::node_settings::Settings;

use super::resources;

/// The memory of an idle node, and a reserve for the kernel.
const NODE_BYTES: u64 = 160 * MIB as u64;
/// The part of the caches of storage that [`NODE_BYTES`] includes, and the most that they get.
const INCLUDED_STORAGE_BYTES: u64 = 64 * MIB as u64;
const STORAGE_MAX_BYTES: u64 = 2 << 30;
/// The node also gets `total / NODE_DIVISOR`, for loaded modules and buffers, and as much for the caches of storage.
const NODE_DIVISOR: u64 = 16;
/// The budget is at least `total / MIN_BUDGET_DIVISOR`, regardless of the settings.
const MIN_BUDGET_DIVISOR: u64 = 8;
/// The assumed total if the machine does not report its memory.
const FALLBACK_TOTAL_BYTES: u64 = 4 << 30;

/// The bytes for each purpose.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MemoryLayout {
    /// The budget for functions, compilers and bodies.
    pub budget: u64,
    /// The memory that finished instances keep resident for reuse.
    pub warm: u64,
    pub cache: u64,
    /// The most that loaded modules take of the node's own share.
    pub modules: u64,
    /// For database connections and the newest entries of the Raft log.
    pub storage: u64,
}

pub(super) fn layout(settings: &Settings, is_cache_set: bool) -> MemoryLayout {
    let total = settings
        .memory_limit
        .or_else(resources::memory)
        .unwrap_or(FALLBACK_TOTAL_BYTES);
    let cache = if is_cache_set {
        settings.cache_memory
    } else {
        settings.cache_memory.min(total / 8)
    };
    let rest = total.saturating_sub(NODE_BYTES + total / NODE_DIVISOR + cache);
    let storage = (total / NODE_DIVISOR).min(STORAGE_MAX_BYTES);
    let extra_storage = storage.saturating_sub(INCLUDED_STORAGE_BYTES);
    let warm = settings
        .warm_memory
        .unwrap_or((rest / 4).saturating_sub(extra_storage));
    MemoryLayout {
        budget: rest
            .saturating_sub(warm.saturating_add(extra_storage))
            .max(total / MIN_BUDGET_DIVISOR),
        warm,
        cache,
        modules: total / NODE_DIVISOR,
        storage,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MB: u64 = 1 << 20;

    fn divide(total: u64, cache: Option<u64>, warm: Option<u64>) -> MemoryLayout {
        let environment = |name: &str| match name {
            "ORAMA_MEMORY_LIMIT" => Some(total.to_string()),
            "ORAMA_CACHE_MEMORY" => Some(cache?.to_string()),
            "ORAMA_WARM_MEMORY" => Some(warm?.to_string()),
            _ => None,
        };
        let config = crate::config::Config::for_dev(&Default::default(), &environment);
        config.unwrap().memory
    }

    #[test]
    fn shares_do_not_exceed_the_total() {
        for total in [512 * MB, 2048 * MB, 64 << 30] {
            let MemoryLayout {
                budget,
                warm,
                cache,
                modules,
                storage,
            } = divide(total, None, None);
            let shares =
                budget + warm + cache + modules + storage.saturating_sub(INCLUDED_STORAGE_BYTES);
            assert!(shares + NODE_BYTES <= total, "{total}");
            assert!(budget > total / 4 && warm > total / 16, "{total}");
        }
        // The chart's default: room for several of the largest functions at once.
        assert!(divide(2048 * MB, None, None).budget > 4 * 256 * MB);
    }

    #[test]
    fn configured_shares_reduce_the_budget_down_to_a_minimum() {
        let shares = divide(2048 * MB, Some(64 * MB), Some(1024 * MB));
        assert_eq!((shares.cache, shares.warm), (64 * MB, 1024 * MB));
        assert_eq!(shares.budget, (2048 - 160 - 128 - 64 - 64 - 1024) * MB);
        assert_eq!(divide(1024 * MB, None, Some(64 << 30)).budget, 128 * MB);
    }
}
