//! Limits the live objects of the node and of each namespace, and evicts idle ones for instances and for memory.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use hashlink::LinkedHashMap;
use orama_proto::Namespace;
use parking_lot::Mutex;
use prometheus::Registry;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout};

use super::lifetime::RETIRE_GRACE;
use crate::budget::IdleMemory;
use crate::keyed_semaphore::KeyedSemaphore;
use crate::tenant_limit::{Permit, TenantLimit};

/// The range of the limit on live objects. Each takes 4 GiB of address space, and eight memory mappings.
const LIVE_OBJECTS_RANGE: (usize, usize) = (64, 6_144);
/// How often an object that cannot start looks for one whose grace has ended.
const EVICTION_INTERVAL: Duration = Duration::from_millis(100);

/// The most live objects of a node with this many concurrency slots.
pub(crate) fn live_objects_max(slots: usize) -> usize {
    (slots - slots / 4).clamp(LIVE_OBJECTS_RANGE.0, LIVE_OBJECTS_RANGE.1)
}

/// An idle instance. Its memory counts for no namespace.
struct Parked {
    _memory: IdleMemory,
    evicted: Arc<Notify>,
}

/// An instance that has only timers or background work.
struct Unattended {
    namespace: Namespace,
    since: Instant,
    evicted: Arc<Notify>,
}

#[derive(Default)]
struct Usage {
    /// By instance id, the least recently used first.
    parked: LinkedHashMap<u64, Parked>,
    /// In the same order.
    unattended: LinkedHashMap<u64, Unattended>,
    has_waiters: bool,
}

pub(super) struct Capacity {
    limit: Arc<TenantLimit>,
    usage: Mutex<Usage>,
    /// Notified when an instance has ended, or can be evicted.
    changed: Notify,
    /// Only one object of each namespace waits and evicts at a time.
    queues: KeyedSemaphore<Namespace>,
}

/// Permission for one live instance.
pub(super) struct InstanceSlot {
    capacity: Arc<Capacity>,
    /// Released before the waiters are woken.
    permit: Option<Permit>,
}

impl Capacity {
    pub(super) fn register(max: usize, registry: &Registry) -> prometheus::Result<Arc<Self>> {
        Ok(Arc::new(Self {
            limit: TenantLimit::register("live_objects", max, max - max / 4, registry)?,
            usage: Mutex::default(),
            changed: Notify::new(),
            queues: KeyedSemaphore::new(1),
        }))
    }

    /// Waits for one of the node's instances, and evicts idle objects to get it.
    pub(super) async fn acquire(self: &Arc<Self>, namespace: &Namespace) -> InstanceSlot {
        let queue = self.queues.for_key(namespace);
        let _first = queue.acquire().await;
        loop {
            let mut changed = pin!(self.changed.notified());
            changed.as_mut().enable();
            if let Some(slot) = self.try_acquire(namespace) {
                return slot;
            }
            if self.evict() || self.evict_unattended(namespace) {
                changed.await;
            } else {
                let _ = timeout(EVICTION_INTERVAL, changed).await;
            }
        }
    }

    fn try_acquire(self: &Arc<Self>, namespace: &Namespace) -> Option<InstanceSlot> {
        let mut usage = self.usage.lock();
        let permit = self.limit.try_acquire(namespace).ok();
        usage.has_waiters |= permit.is_none();
        Some(InstanceSlot {
            permit: Some(permit?),
            capacity: Arc::clone(self),
        })
    }

    /// Offers an idle instance for eviction, which notifies `evicted`.
    pub(super) fn park(&self, instance: u64, memory: IdleMemory, evicted: Arc<Notify>) {
        let parked = Parked {
            _memory: memory,
            evicted,
        };
        let mut usage = self.usage.lock();
        usage.parked.insert(instance, parked);
        self.wake_waiters(&mut usage);
    }

    /// Withdraws the offer, and releases the idle memory. Returns false if the instance was evicted.
    pub(super) fn unpark(&self, instance: u64) -> bool {
        self.usage.lock().parked.remove(&instance).is_some()
    }

    pub(super) fn is_parked(&self, instance: u64) -> bool {
        self.usage.lock().parked.contains_key(&instance)
    }

    /// Evicts the least recently used idle instance, if there is one. Its memory counts as free at once, and its own
    /// thread stops it a moment later.
    pub(super) fn evict(&self) -> bool {
        let Some((_, parked)) = self.usage.lock().parked.pop_front() else {
            return false;
        };
        parked.evicted.notify_one();
        true
    }

    /// Lets other objects of the namespace evict a busy instance after the grace, which notifies `evicted`.
    pub(super) fn mark_unattended(
        &self,
        instance: u64,
        namespace: &Namespace,
        evicted: Arc<Notify>,
    ) {
        let unattended = Unattended {
            namespace: namespace.clone(),
            since: Instant::now(),
            evicted,
        };
        self.usage.lock().unattended.insert(instance, unattended);
    }

    pub(super) fn unmark_unattended(&self, instance: u64) {
        let mut usage = self.usage.lock();
        if usage.unattended.remove(&instance).is_none() {
            // An event has come before the eviction, so the waiter needs another instance.
            self.wake_waiters(&mut usage);
        }
    }

    pub(super) fn is_unattended(&self, instance: u64) -> bool {
        self.usage.lock().unattended.contains_key(&instance)
    }

    fn evict_unattended(&self, namespace: &Namespace) -> bool {
        let unattended = &mut self.usage.lock().unattended;
        let oldest = unattended.iter().find(|(_, it)| it.namespace == *namespace);
        let due = oldest.filter(|(_, it)| it.since.elapsed() >= RETIRE_GRACE);
        let Some(victim) = due.map(|(id, _)| *id).and_then(|id| unattended.remove(&id)) else {
            return false;
        };
        victim.evicted.notify_one();
        true
    }

    /// Awaits the memory for an instance, and evicts unattended ones of its namespace meanwhile.
    pub(super) async fn make_room_for<T>(
        &self,
        namespace: &Namespace,
        memory: impl Future<Output = T>,
    ) -> T {
        let mut memory = pin!(memory);
        let mut patience = Duration::ZERO;
        loop {
            if let Ok(reserved) = timeout(patience, &mut memory).await {
                return reserved;
            }
            self.evict_unattended(namespace);
            patience = EVICTION_INTERVAL;
        }
    }

    fn wake_waiters(&self, usage: &mut Usage) {
        if std::mem::take(&mut usage.has_waiters) {
            self.changed.notify_waiters();
        }
    }
}

impl Drop for InstanceSlot {
    fn drop(&mut self) {
        let mut usage = self.capacity.usage.lock();
        self.permit = None;
        self.capacity.wake_waiters(&mut usage);
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;
    use crate::budget::MemoryBudget;

    fn fill(capacity: &Arc<Capacity>, namespace: &str) -> Vec<InstanceSlot> {
        let namespace = Namespace::parse(namespace).unwrap();
        std::iter::from_fn(|| capacity.try_acquire(&namespace)).collect()
    }

    #[test]
    fn namespace_gets_a_thousand_objects_by_default_and_leaves_room_for_others() {
        let capacity = Capacity::register(live_objects_max(2048), &Registry::new()).unwrap();
        let first = fill(&capacity, "first");
        let second = fill(&capacity, "second");
        assert_eq!(first.len(), 1152);
        assert_eq!(second.len(), 288);
        drop((first, second));
        assert_eq!(capacity.limit.used(), 0);
    }

    #[tokio::test]
    async fn waiting_object_evicts_the_least_recently_used() {
        let budget = MemoryBudget::register(800, &Registry::new()).unwrap();
        let capacity = Capacity::register(4, &Registry::new()).unwrap();
        let namespace = Namespace::parse("shop").unwrap();
        let mut slots = fill(&capacity, "shop");
        let mut waiting = pin!(capacity.acquire(&namespace));
        assert!(waiting.as_mut().now_or_never().is_none());

        let evicted = Arc::new(Notify::new());
        for instance in [1, 2] {
            let memory = budget.holder().reserve(50).unwrap().split_idle(50);
            capacity.park(instance, memory, Arc::clone(&evicted));
        }
        assert!(waiting.as_mut().now_or_never().is_none());
        evicted.notified().await;
        assert!(!capacity.unpark(1));
        assert!(capacity.is_parked(2));
        slots.pop();
        assert!(waiting.now_or_never().is_some());
    }
}
