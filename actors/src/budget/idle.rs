//! The memory of idle instances. It is part of the budget, but any other demand reclaims it.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::{MemoryBudget, Reservation, Shared};

/// Frees some [`IdleMemory`]. Returns false if there was none.
pub(super) type Evict = Box<dyn Fn() -> bool + Send + Sync>;

/// Reserved memory that counts for no holder. It is released when this is dropped.
pub(crate) struct IdleMemory {
    shared: Arc<Shared>,
    bytes: usize,
}

impl MemoryBudget {
    /// Adds a function that evicts an idle instance. It is used once the earlier ones have nothing to evict.
    pub(crate) fn evict_with(&self, evict: impl Fn() -> bool + Send + Sync + 'static) {
        self.shared.evictors.write().push(Box::new(evict));
    }
}

impl Reservation {
    /// Splits off a part for an instance that becomes idle. Drop the rest only after the instance can be evicted,
    /// because that wakes the callers that wait for memory.
    pub(crate) fn split_idle(&self, bytes: usize) -> IdleMemory {
        let bytes = bytes.min(self.bytes());
        self.bytes.fetch_sub(bytes, Ordering::Relaxed);
        self.holder.used.fetch_sub(bytes, Ordering::Relaxed);
        let shared = Arc::clone(&self.holder.shared);
        shared.idle.fetch_add(bytes, Ordering::Relaxed);
        IdleMemory { shared, bytes }
    }
}

impl Drop for IdleMemory {
    fn drop(&mut self) {
        // This order ensures that the memory is never attributed to a holder.
        self.shared.release(self.bytes);
        self.shared.idle.fetch_sub(self.bytes, Ordering::SeqCst);
    }
}

#[cfg(test)]
mod tests {
    use parking_lot::Mutex;

    use super::*;

    #[test]
    fn reservations_evict_only_as_much_idle_memory_as_needed() {
        let budget = MemoryBudget::register(800, &prometheus::Registry::new()).unwrap();
        let park = || budget.holder().reserve(50).unwrap().split_idle(50);
        let idle = Arc::new(Mutex::new(Vec::from([(); 14].map(|()| park()))));
        let evicted = Arc::clone(&idle);
        budget.evict_with(move || evicted.lock().pop().is_some());

        let body = budget.bodies.reserve(150).unwrap();
        assert_eq!(idle.lock().len(), 12);
        let compiler = budget.compilers.reserve(150).unwrap();
        assert_eq!(idle.lock().len(), 9);
        assert!(!compiler.grow_to(700));
        assert_eq!(idle.lock().len(), 9, "evicting would not have helped");
        assert!(compiler.grow_to(650));
        assert_eq!(idle.lock().len(), 0);
        drop((body, compiler));
        assert_eq!(budget.shared.used.load(Ordering::Relaxed), 0);
    }
}
