//! The concurrency slots of callees. `OVERVIEW.md` has the rules.

use std::collections::HashMap;
use std::sync::Arc;

use orama_proto::Namespace;
use orama_proto::invocation::Principal;
use parking_lot::Mutex;
use prometheus::IntGauge;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::admission::quotas::Running;
use crate::invoke::worker::{FREE_SLOT_INTERVAL, Invoker, Request, Slot};

/// Even a node with a few slots has this many spare ones.
const SPARE_MIN: usize = 16;

/// The right of a callee to run, until dropped.
pub(super) enum CalleeSlot {
    /// The caller's slot.
    Borrowed {
        _permit: OwnedSemaphorePermit,
    },
    Own {
        /// `None` once the invocation has taken it.
        slot: Option<Slot>,
        _quota: Option<Running>,
    },
    Spare {
        _spare: Spare,
    },
}

impl CalleeSlot {
    /// Waits for `callers_slot` or a free slot. Without `callers_slot`, a spare one will do, but not while the
    /// namespace is over its CPU time or SQL time.
    pub(super) async fn acquire(
        invoker: &Invoker,
        request: &Request,
        callers_slot: Option<Arc<Semaphore>>,
        spare_slots: &Arc<SpareSlots>,
    ) -> Self {
        let namespace = request.function.namespace.as_str();
        let spare_slots = callers_slot.is_none().then_some(spare_slots);
        let borrow = async {
            match callers_slot {
                Some(slot) => slot.acquire_owned().await.ok(),
                None => None,
            }
        };
        let find = async {
            loop {
                let is_out_of_time = *request.principal != Principal::Admin
                    && invoker.quotas.is_out_of_time(namespace);
                let spare_slots = spare_slots.filter(|_| !is_out_of_time);
                match Self::try_acquire(invoker, request, request.memory, spare_slots) {
                    Some(slot) => return slot,
                    None => tokio::time::sleep(FREE_SLOT_INTERVAL).await,
                }
            }
        };
        tokio::select! {
            biased;
            Some(permit) = borrow => Self::Borrowed { _permit: permit },
            slot = find => slot,
        }
    }

    /// A free slot with `memory` bytes, or else one of `spare_slots`.
    pub(super) fn try_acquire(
        invoker: &Invoker,
        request: &Request,
        memory: usize,
        spare_slots: Option<&Arc<SpareSlots>>,
    ) -> Option<Self> {
        let namespace = &request.function.namespace;
        if let Some((slot, quota)) = invoker.free_slot(namespace, &request.principal, memory) {
            return Some(Self::Own {
                slot: Some(slot),
                _quota: quota,
            });
        }
        let spare_slots = spare_slots?;
        let quota = match *request.principal {
            Principal::Admin => usize::MAX,
            _ => invoker.quotas.concurrency(namespace.as_str()),
        };
        let spare = spare_slots.try_acquire(namespace, quota)?;
        Some(Self::Spare { _spare: spare })
    }

    pub(super) fn is_borrowed(&self) -> bool {
        matches!(self, Self::Borrowed { .. })
    }

    /// The slot for the invocation, with its memory. Without one, the invocation reserves its memory itself.
    pub(super) fn take_own(&mut self) -> Option<Slot> {
        match self {
            Self::Own { slot, .. } => slot.take(),
            Self::Borrowed { .. } | Self::Spare { .. } => None,
        }
    }
}

/// Slots beyond the concurrency limits, for callees that cannot use their caller's slot. Waiting for a regular slot
/// could deadlock, because callers may hold all of them.
pub(super) struct SpareSlots {
    node_max: usize,
    namespace_max: usize,
    used: Mutex<Used>,
    gauge: IntGauge,
}

#[derive(Default)]
struct Used {
    total: usize,
    /// Has no entry of 0.
    namespaces: HashMap<Namespace, usize>,
}

pub(super) struct Spare {
    slots: Arc<SpareSlots>,
    namespace: Namespace,
}

impl SpareSlots {
    /// The node has as many as its pool has instances for nested calls, and a namespace up to half of its own limit.
    pub(super) fn new(node_slots: usize, namespace_slots: usize, gauge: IntGauge) -> Self {
        Self {
            node_max: (node_slots / 2).max(SPARE_MIN),
            namespace_max: (namespace_slots / 2).max(SPARE_MIN),
            used: Mutex::default(),
            gauge,
        }
    }

    /// `quota` is the operator's limit on the namespace's concurrency.
    fn try_acquire(self: &Arc<Self>, namespace: &Namespace, quota: usize) -> Option<Spare> {
        let namespace_max = self.namespace_max.min((quota / 2).max(SPARE_MIN));
        let mut used = self.used.lock();
        let of_namespace = used.namespaces.get(namespace).copied().unwrap_or(0);
        if used.total >= self.node_max || of_namespace >= namespace_max {
            return None;
        }
        used.total += 1;
        used.namespaces.insert(namespace.clone(), of_namespace + 1);
        self.gauge.inc();
        Some(Spare {
            slots: Arc::clone(self),
            namespace: namespace.clone(),
        })
    }
}

impl Drop for Spare {
    fn drop(&mut self) {
        let mut used = self.slots.used.lock();
        used.total -= 1;
        if let Some(count) = used.namespaces.get_mut(&self.namespace) {
            *count -= 1;
            if *count == 0 {
                used.namespaces.remove(&self.namespace);
            }
        }
        self.slots.gauge.dec();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spare_slots_are_bounded_for_a_namespace_and_for_the_node() {
        let gauge = IntGauge::new("used", "help").unwrap();
        let slots = Arc::new(SpareSlots::new(100, 40, gauge.clone()));
        let take_all = |name: &str| {
            let namespace = Namespace::parse(name).unwrap();
            Vec::from_iter(std::iter::from_fn(|| {
                slots.try_acquire(&namespace, usize::MAX)
            }))
        };
        let taken = ["one", "two", "three"].map(take_all);
        assert_eq!(taken.each_ref().map(Vec::len), [20, 20, 10]);
        assert_eq!(gauge.get(), 50);
        drop(taken);
        assert_eq!(gauge.get(), 0);
        assert!(slots.used.lock().namespaces.is_empty());
        assert_eq!(take_all("three").len(), 20);
    }

    #[test]
    fn a_concurrency_quota_bounds_the_spare_slots() {
        let gauge = IntGauge::new("used", "help").unwrap();
        let slots = Arc::new(SpareSlots::new(2048, 1024, gauge));
        let namespace = Namespace::parse("shop").unwrap();
        for (quota, expected) in [(2, SPARE_MIN), (100, 50), (5000, 512)] {
            let taken = Vec::from_iter(std::iter::from_fn(|| slots.try_acquire(&namespace, quota)));
            assert_eq!(taken.len(), expected);
        }
    }
}
