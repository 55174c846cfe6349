//! Divides the memory that this node may use.
//!
//! The node itself, the caches and warm instance memory have fixed shares. The rest is one budget, from which
//! functions, compilers and request bodies reserve memory on demand.

use orama_proto::limits::{CACHE_MEMORY_BYTES, MIB};
use orama_proto::quantities::parse_size;

use super::layers::Layers;
use super::{ConfigError, resources};

/// The memory of an idle node, and a reserve for the kernel.
const NODE_BYTES: u64 = 160 * MIB as u64;
/// The node also gets this fraction of the total, for database connections, machine code and buffers.
const NODE_PART: u64 = 16;
/// The budget is at least this fraction of the total, regardless of the settings.
const BUDGET_PART: u64 = 8;
/// The assumed total if the machine does not report its memory.
const USABLE_IF_UNKNOWN: u64 = 4 << 30;

/// The bytes for each purpose.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct MemoryLayout {
    /// The budget for functions, compilers and bodies.
    pub(super) budget: u64,
    /// The memory that finished instances keep resident for reuse.
    pub(super) warm: u64,
    pub(super) cache: u64,
}

pub(super) fn layout(layers: &Layers<'_>) -> Result<MemoryLayout, ConfigError> {
    let total = match size(layers, "memory_limit", 64 * MIB as u64)? {
        Some(total) => total,
        None => resources::memory().unwrap_or(USABLE_IF_UNKNOWN),
    };
    let cache = size(layers, "cache_memory", MIB as u64)?;
    let warm = size(layers, "warm_memory", 0)?;
    Ok(divide(total, cache, warm))
}

fn divide(total: u64, cache: Option<u64>, warm: Option<u64>) -> MemoryLayout {
    let cache = cache.unwrap_or_else(|| (total / 8).min(CACHE_MEMORY_BYTES as u64));
    let rest = total.saturating_sub(NODE_BYTES + total / NODE_PART + cache);
    let warm = warm.unwrap_or(rest / 4);
    MemoryLayout {
        budget: rest.saturating_sub(warm).max(total / BUDGET_PART),
        warm,
        cache,
    }
}

fn size(layers: &Layers<'_>, name: &str, least: u64) -> Result<Option<u64>, ConfigError> {
    let Some(found) = layers.find(name) else {
        return Ok(None);
    };
    let size = parse_size(&found.text).filter(|bytes| (least..=1 << 40).contains(bytes));
    let problem = match least {
        0 => "must be a size up to 1024GiB such as 1073741824, 512MiB or 2GiB".to_owned(),
        _ => format!(
            "must be a size from {}MiB to 1024GiB such as 256MiB",
            least >> 20
        ),
    };
    size.map(Some).ok_or_else(|| found.invalid(&problem))
}

#[cfg(test)]
mod tests {
    use super::*;

    const MB: u64 = 1 << 20;

    #[test]
    fn shares_do_not_exceed_the_total() {
        for total in [512 * MB, 2048 * MB, 64 << 30] {
            let MemoryLayout {
                budget,
                warm,
                cache,
            } = divide(total, None, None);
            assert!(budget + warm + cache + NODE_BYTES <= total, "{total}");
            assert!(budget > total / 4 && warm > total / 16, "{total}");
        }
        // The chart's default: room for several of the largest functions at once.
        assert!(divide(2048 * MB, None, None).budget > 4 * 256 * MB);
    }

    #[test]
    fn configured_shares_reduce_the_budget_down_to_a_minimum() {
        let shares = divide(2048 * MB, Some(64 * MB), Some(1024 * MB));
        assert_eq!((shares.cache, shares.warm), (64 * MB, 1024 * MB));
        assert_eq!(shares.budget, (2048 - 160 - 128 - 64 - 1024) * MB);
        assert_eq!(divide(1024 * MB, None, Some(64 << 30)).budget, 128 * MB);
    }
}
