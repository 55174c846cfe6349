//! How near a holder is to being refused memory. Idle instances and compilers do not count.

use std::sync::atomic::Ordering;

use super::{FREE_MULTIPLE_MAX, Holder, MemoryBudget};

/// The use of `total` by all, or of its share by one holder, whichever is higher.
pub(super) fn share_in_use(own: usize, all: usize, total: usize) -> f64 {
    let left_by_others = total.saturating_sub(all.saturating_sub(own));
    let share = left_by_others / (FREE_MULTIPLE_MAX + 1) * FREE_MULTIPLE_MAX;
    (own as f64 / share as f64).max(all as f64 / total as f64)
}

impl MemoryBudget {
    /// Reaches 1 when the holder can start no more work, or open no more connections. `ignored` bytes count as free.
    pub(crate) fn saturation(&self, holder: &Holder, ignored: usize) -> f64 {
        let own = holder.used.load(Ordering::Relaxed).saturating_sub(ignored);
        let compilers = self.compilers.used.load(Ordering::Relaxed);
        let all = self.shared.held().saturating_sub(compilers + ignored);
        share_in_use(own, all, self.shared.total)
            .max(own as f64 / holder.start_max() as f64)
            .max(holder.resting_saturation())
    }
}

#[cfg(test)]
mod tests {
    use prometheus::Registry;

    use super::*;

    #[test]
    fn a_refused_holder_is_saturated_unless_compilers_have_the_memory() {
        for other_bytes in [0, 1_000, 40_000] {
            let budget = MemoryBudget::register(80_000, &Registry::new()).unwrap();
            let _other = budget.holder().reserve(other_bytes).unwrap();
            let holder = budget.holder();
            let _own = Vec::from_iter(std::iter::from_fn(|| holder.reserve(100)));
            assert!(
                (0.99..=1.0).contains(&budget.saturation(&holder, 0)),
                "{other_bytes}"
            );
        }
        let budget = MemoryBudget::register(80_000, &Registry::new()).unwrap();
        let _compiler = budget.compilers.reserve(50_000).unwrap();
        assert_eq!(budget.saturation(&budget.holder(), 0), 0.0);
    }
}
