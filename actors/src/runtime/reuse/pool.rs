//! The idle instances of this node.
//!
//! Each thread has its own shard, so locks are rarely contended. A thread accesses other shards only to evict, or when
//! its own shard has no instance of a function.

use std::collections::{HashMap, VecDeque};
use std::num::NonZero;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use orama_cluster::MetaStore;
use orama_proto::Namespace;
use orama_proto::function::FunctionVersion;
use parking_lot::Mutex;
use wasmtime::{Engine, PoolingAllocatorMetrics};

use super::instance::Reusable;
use super::metrics::{Discard, Metrics};
use crate::budget::{IdleMemory, MemoryBudget, Reservation};
use crate::runtime::call::Call;

const IDLE_TIMEOUT: Duration = Duration::from_secs(60);
/// A shard keeps this many instances of a function for [`IDLE_TIMEOUT`]. The others are left from a burst.
const KEPT_PER_SHARD: usize = 2;
const SURPLUS_TIMEOUT: Duration = Duration::from_secs(10);
const SWEEP_INTERVAL: Duration = Duration::from_secs(1);
/// Idle instances leave this many of the engine's slots free: for instances that other threads are creating, and for
/// snapshots, which evict nothing.
const SPARE_SLOTS: usize = 16;

struct Idle {
    _memory: Option<IdleMemory>,
    instance: Reusable,
    bytes: usize,
    since: Instant,
}

/// Idle instances by [`key`], the least recently used first. Aligned so that two shards share no cache line.
#[derive(Default)]
#[repr(align(128))]
struct Shard(Mutex<HashMap<usize, VecDeque<Idle>>>);

/// Identifies a function version by its pointer. Instances keep the `Arc` alive, so the address is unique even if the
/// namespace is deleted and recreated.
fn key(function: &Arc<FunctionVersion>) -> usize {
    Arc::as_ptr(function).addr()
}

pub(crate) struct IdlePool {
    shards: Box<[Shard]>,
    engine: Option<PoolingAllocatorMetrics>,
    /// Idle instances are evicted while the engine has this many instances.
    slots: usize,
    /// Unset in a runtime without a cluster.
    meta: OnceLock<MetaStore>,
    metrics: Metrics,
}

impl IdlePool {
    pub(crate) fn new(
        engine: &Engine,
        max_instances: u32,
        budget: &MemoryBudget,
        registry: &prometheus::Registry,
    ) -> Result<Arc<Self>, prometheus::Error> {
        let threads = std::thread::available_parallelism().map_or(1, NonZero::get);
        let slots = max_instances as usize;
        let pool = Arc::new(Self {
            shards: (0..threads).map(|_| Shard::default()).collect(),
            engine: engine.pooling_allocator_metrics(),
            slots: slots - SPARE_SLOTS.min(slots / 2),
            meta: OnceLock::new(),
            metrics: Metrics::register(registry)?,
        });
        let weak = Arc::downgrade(&pool);
        budget.evict_with(move || {
            weak.upgrade()
                .is_some_and(|pool| pool.evict(Discard::Memory))
        });
        Ok(pool)
    }

    /// Attaches the metadata store, and returns the task that discards expired instances.
    pub(crate) fn follow(self: Arc<Self>, meta: MetaStore) -> impl Future<Output = ()> {
        let _ = self.meta.set(meta);
        async move {
            loop {
                tokio::time::sleep(SWEEP_INTERVAL).await;
                if self.metrics.idle.get() > 0 {
                    let pool = Arc::clone(&self);
                    let _ = tokio::task::spawn_blocking(move || pool.sweep(Instant::now())).await;
                }
            }
        }
    }

    pub(crate) fn meta(&self) -> Option<&MetaStore> {
        self.meta.get()
    }

    pub(super) fn secrets_version(&self, namespace: &Namespace) -> u64 {
        let meta = self.meta.get();
        meta.map_or(0, |meta| meta.secrets_version(namespace))
    }

    fn own_shard(&self) -> usize {
        static THREADS: AtomicUsize = AtomicUsize::new(0);
        thread_local!(static THREAD: usize = THREADS.fetch_add(1, Ordering::Relaxed));
        THREAD.with(|thread| thread % self.shards.len())
    }

    /// Takes the instance for a call, preferably the one that this thread used last. Its memory moves to the call's
    /// reservation.
    pub(super) fn take(&self, call: &Call, secrets: u64) -> Option<Reusable> {
        let (before, own_and_after) = self.shards.split_at(self.own_shard());
        let key = key(&call.function);
        let pop = |shard: &Shard| shard.0.lock().get_mut(&key)?.pop_back();
        let idle = own_and_after.iter().chain(before).find_map(pop)?;
        let bytes = idle.bytes;
        let instance = self.leave(idle);
        if instance.secrets != secrets {
            self.count(Discard::Secret);
            return None;
        }
        if !call.memory.as_ref().is_none_or(|call| call.grow_to(bytes)) {
            self.count(Discard::Memory);
            return None;
        }
        self.metrics.reused.inc();
        Some(instance)
    }

    /// Adds an idle instance, which keeps `bytes` of its last call's reservation.
    pub(super) fn put(&self, instance: Reusable, bytes: usize, memory: Option<&Reservation>) {
        self.metrics.idle.inc();
        self.metrics.idle_bytes.add(bytes as i64);
        let key = key(&instance.function);
        let idle = Idle {
            _memory: memory.map(|memory| memory.split_idle(bytes)),
            instance,
            bytes,
            since: Instant::now(),
        };
        let shard = &self.shards[self.own_shard()];
        shard.0.lock().entry(key).or_default().push_back(idle);
        self.make_room();
    }

    /// Releases the memory of an instance that was removed from its shard.
    fn leave(&self, idle: Idle) -> Reusable {
        self.metrics.idle.dec();
        self.metrics.idle_bytes.sub(idle.bytes as i64);
        idle.instance
    }

    pub(super) fn count(&self, reason: Discard) {
        self.metrics.discarded[reason as usize].inc();
    }

    /// Evicts idle instances until the engine has slots for new ones.
    pub(crate) fn make_room(&self) {
        let is_full = |engine: &PoolingAllocatorMetrics| engine.memories() > self.slots;
        while self.metrics.idle.get() > 0
            && self.engine.as_ref().is_some_and(is_full)
            && self.evict(Discard::Slots)
        {}
    }

    /// Discards the least recently used instance. Returns false if none is idle.
    fn evict(&self, reason: Discard) -> bool {
        let oldest_of = |(shard_index, shard): (usize, &Shard)| {
            let lists = shard.0.lock();
            let oldest_entries = lists
                .iter()
                .filter_map(|(key, list)| Some((list.front()?.since, shard_index, *key)));
            oldest_entries.min()
        };
        // Retry if another thread takes the instance between the search and the removal.
        while let Some((_, shard_index, key)) =
            self.shards.iter().enumerate().filter_map(oldest_of).min()
        {
            let shard = &self.shards[shard_index];
            let removed = shard.0.lock().get_mut(&key).and_then(VecDeque::pop_front);
            if let Some(idle) = removed {
                self.count(reason);
                drop(self.leave(idle));
                return true;
            }
        }
        false
    }

    /// Discards the instances that have expired or that no invocation can use any more.
    pub(crate) fn sweep(&self, now: Instant) {
        for shard in &self.shards {
            let mut expired = Vec::new();
            shard.0.lock().retain(|_, list| {
                // Stop at the first valid instance: a list holds one version, least recently used first.
                while let Some(reason) = self.expiry(list, now) {
                    expired.extend(list.pop_front().map(|idle| (idle, reason)));
                }
                !list.is_empty()
            });
            // Release all reservations before dropping any instance, because eviction can no longer reclaim them.
            let leave = |(idle, reason)| {
                self.count(reason);
                self.leave(idle)
            };
            drop(expired.into_iter().map(leave).collect::<Vec<_>>());
        }
    }

    /// Why the first instance of a list must go.
    fn expiry(&self, list: &VecDeque<Idle>, now: Instant) -> Option<Discard> {
        let idle = list.front()?;
        let timeout = if list.len() > KEPT_PER_SHARD {
            SURPLUS_TIMEOUT
        } else {
            IDLE_TIMEOUT
        };
        let Reusable {
            function, module, ..
        } = &idle.instance;
        let is_served = |meta: &MetaStore| {
            let served = meta.resolve(&function.namespace, &function.name, Some(function.version));
            served.is_some_and(|served| Arc::ptr_eq(&served, function))
        };
        if !self.meta.get().is_none_or(is_served) {
            Some(Discard::Undeployed)
        } else if idle.instance.secrets != self.secrets_version(&function.namespace) {
            Some(Discard::Secret)
        } else if module.strong_count() == 0 {
            Some(Discard::Unloaded)
        } else {
            (now.saturating_duration_since(idle.since) >= timeout).then_some(Discard::Idle)
        }
    }
}
