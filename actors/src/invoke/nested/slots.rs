//! The concurrency slots of callees. Callers may hold all slots of a namespace, so no callee depends on a free one.

use std::sync::Arc;
use std::time::Duration;

use orama_proto::Namespace;
use orama_proto::invocation::Principal;
use prometheus::{IntGauge, Registry};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::admission::quotas::Running;
use crate::invoke::worker::{Invoker, Request, Slot};
use crate::runtime::guest::Guest;
use crate::tenant_limit::{Permit, TenantLimit};

/// Even a node with a few slots has this many spare ones.
const SPARE_MIN: usize = 16;
/// How often a waiting call looks for a free slot. It stays out of the admission queue, which is for clients.
pub(crate) const FREE_SLOT_INTERVAL: Duration = Duration::from_millis(20);

/// The caller's concurrency slot, which its nested calls can borrow one at a time.
struct CallersSlot(Arc<Semaphore>);

impl Default for CallersSlot {
    fn default() -> Self {
        Self(Arc::new(Semaphore::new(1)))
    }
}

/// Has one permit, which a nested call holds while it runs in the guest's slot.
pub(crate) fn callers_slot(guest: &mut Guest) -> Arc<Semaphore> {
    Arc::clone(&guest.host_state.get_or_default::<CallersSlot>().0)
}

/// What a callee needs a slot for.
#[derive(Clone, Copy)]
pub(crate) struct Demand<'a> {
    pub(crate) namespace: &'a Namespace,
    pub(crate) principal: &'a Principal,
    pub(crate) memory: usize,
}

impl<'a> Demand<'a> {
    pub(crate) fn of(request: &'a Request) -> Self {
        Self {
            namespace: &request.function.namespace,
            principal: &request.principal,
            memory: request.memory,
        }
    }
}

/// Where a callee can run besides in a free slot.
pub(crate) enum Fallback<'a> {
    /// In its [caller's slot](callers_slot), which it prefers.
    Caller(Arc<Semaphore>),
    /// In a spare slot, unless the namespace is over its CPU time or SQL time.
    Spare(&'a Arc<SpareSlots>),
}

/// The right of a callee to run, until dropped.
pub(crate) enum CalleeSlot {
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
        _spare: Permit,
    },
}

impl CalleeSlot {
    pub(crate) async fn acquire(
        invoker: &Invoker,
        demand: Demand<'_>,
        fallback: Fallback<'_>,
    ) -> Self {
        let namespace = demand.namespace.as_str();
        let (callers_slot, spare_slots) = match fallback {
            Fallback::Caller(slot) => (Some(slot), None),
            Fallback::Spare(slots) => (None, Some(slots)),
        };
        let borrow = async {
            match callers_slot {
                Some(slot) => slot.acquire_owned().await.ok(),
                None => None,
            }
        };
        let find = async {
            loop {
                let is_out_of_time = *demand.principal != Principal::Admin
                    && invoker.quotas.is_out_of_time(namespace);
                let spare_slots = spare_slots.filter(|_| !is_out_of_time);
                match Self::try_acquire(invoker, demand, spare_slots) {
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

    /// A slot of this node, and of the cluster if the namespace has a concurrency quota.
    fn free(invoker: &Invoker, demand: Demand<'_>) -> Option<Self> {
        let slot = invoker
            .admission
            .try_acquire_slot(demand.namespace, demand.memory)?;
        let quota = match demand.principal {
            Principal::Admin => None,
            _ => invoker
                .quotas
                .try_start_invocation(demand.namespace.as_str())?,
        };
        Some(Self::Own {
            slot: Some(slot),
            _quota: quota,
        })
    }

    /// A free slot, or else one of `spare_slots`.
    pub(crate) fn try_acquire(
        invoker: &Invoker,
        demand: Demand<'_>,
        spare_slots: Option<&Arc<SpareSlots>>,
    ) -> Option<Self> {
        if let Some(slot) = Self::free(invoker, demand) {
            return Some(slot);
        }
        let namespace = demand.namespace;
        let spare_slots = spare_slots?;
        let quota = match *demand.principal {
            Principal::Admin => usize::MAX,
            _ => invoker.quotas.concurrency(namespace.as_str()),
        };
        let spare = spare_slots.try_acquire(namespace, quota)?;
        Some(Self::Spare { _spare: spare })
    }

    /// For a callee that has become a connection. It still counts toward the concurrency quota.
    pub(crate) fn release(&mut self) {
        match self {
            Self::Own { slot, .. } => *slot = None,
            Self::Borrowed { .. } | Self::Spare { .. } => {
                *self = Self::Own {
                    slot: None,
                    _quota: None,
                }
            }
        }
    }

    pub(crate) fn is_borrowed(&self) -> bool {
        matches!(self, Self::Borrowed { .. })
    }

    /// The slot for the invocation, with its memory. Without one, the invocation reserves its memory itself.
    pub(crate) fn take_own(&mut self) -> Option<Slot> {
        match self {
            Self::Own { slot, .. } => slot.take(),
            Self::Borrowed { .. } | Self::Spare { .. } => None,
        }
    }
}

/// Slots beyond the concurrency limits, for callees that cannot use their caller's slot. Waiting for a regular slot
/// could deadlock, because callers may hold all of them.
pub(crate) struct SpareSlots(Arc<TenantLimit>);

impl SpareSlots {
    /// The node has as many as its pool has instances for nested calls, and a namespace up to half of its own limit.
    pub(crate) fn new(
        node_slots: usize,
        namespace_slots: usize,
        gauge: IntGauge,
        registry: &Registry,
    ) -> prometheus::Result<Self> {
        let node_max = (node_slots / 2).max(SPARE_MIN);
        let namespace_max = (namespace_slots / 2).max(SPARE_MIN);
        let limit = TenantLimit::register("spare_slots", node_max, namespace_max, registry)?;
        limit.report_use(gauge);
        Ok(Self(limit))
    }

    /// `quota` is the operator's limit on the namespace's concurrency.
    fn try_acquire(&self, namespace: &Namespace, quota: usize) -> Option<Permit> {
        self.0
            .try_acquire_within(namespace, (quota / 2).max(SPARE_MIN))
            .ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_concurrency_quota_bounds_the_spare_slots() {
        let gauge = IntGauge::new("used", "help").unwrap();
        let slots = SpareSlots::new(2048, 1024, gauge, &Registry::new()).unwrap();
        let namespace = Namespace::parse("shop").unwrap();
        for (quota, expected) in [(2, SPARE_MIN), (100, 50), (5000, 512)] {
            let taken = Vec::from_iter(std::iter::from_fn(|| slots.try_acquire(&namespace, quota)));
            assert_eq!(taken.len(), expected);
        }
    }
}
