//! The memory of this node that functions, compilers and the bodies of requests share.
//!
//! All use of memory is covered by a [`Reservation`], which is made before a function or compiler starts. A caller
//! without a reservation may wait for one. Growing a reservation succeeds or fails immediately, because two holders
//! that waited for more memory could deadlock.
//!
//! A holder's limit depends on the memory that stays free for other holders. A single holder gets up to three quarters
//! of the budget, two get three sevenths each, and some is always left for the next.

mod guarded;
mod idle;
mod recent;
mod resting;
mod saturation;

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

use orama_proto::metrics::{Counters, Metric};
use prometheus::core::{Collector, Desc};
use prometheus::proto::MetricFamily;
use prometheus::{IntCounter, IntGauge, IntGaugeVec, Opts, Registry};
use tokio::sync::{Mutex, Notify};

pub(crate) use guarded::with_guard;
pub(crate) use idle::IdleMemory;
pub(crate) use recent::RecentPeak;
pub(crate) use resting::{RestingMemory, Woken};

/// After a new reservation, a holder's total may be at most this multiple of the remaining free memory.
const FREE_MULTIPLE_MAX: usize = 3;

/// The purpose of a demand for memory.
#[derive(Debug, Clone, Copy)]
enum Demand {
    Start,
    /// One of many waiting instances continues. It leaves room for new work, such as its own calls.
    Wake,
    /// Running work sends a message. It has a little more room, because new work may have taken all of its own.
    Message,
    /// A running function needs more. It may use any free memory, because a rejection would stop it.
    Growth,
}

/// The kind of holder; a label of the metrics.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum HolderKind {
    Functions,
    Compilers,
    Bodies,
}

impl HolderKind {
    const ALL: [Self; 3] = [Self::Functions, Self::Compilers, Self::Bodies];

    fn label(self) -> &'static str {
        match self {
            Self::Functions => "functions",
            Self::Compilers => "compilers",
            Self::Bodies => "bodies",
        }
    }
}

struct Shared {
    total: usize,
    used: AtomicUsize,
    /// The part of `used` that stands for the metadata, which nobody can wait for.
    metadata: AtomicUsize,
    /// The part of `used` that idle instances hold.
    idle: AtomicUsize,
    /// The part of `used` that waiting instances hold.
    resting: AtomicUsize,
    /// The buffers of their operations, which have reservations of their own.
    resting_buffers: AtomicUsize,
    /// Asks the instance that has waited longest to pack itself.
    shortage: Notify,
    evictors: parking_lot::RwLock<Vec<idle::Evict>>,
    /// The number of holders that wait for memory. It is usually zero, which lets a release skip the notification.
    waiting: AtomicUsize,
    freed: Notify,
    rejected: [IntCounter; 3],
}

impl Shared {
    /// The memory that holders have reserved, excluding idle instances.
    fn held(&self) -> usize {
        let idle = self.idle.load(Ordering::SeqCst);
        self.used.load(Ordering::SeqCst).saturating_sub(idle)
    }

    fn available(&self) -> usize {
        self.total
            .saturating_sub(self.metadata.load(Ordering::Relaxed))
    }

    fn release(&self, bytes: usize) {
        // Update `used`, then read `waiting`. `wait_for` does the reverse, so no wakeup is lost.
        self.used.fetch_sub(bytes, Ordering::SeqCst);
        if self.waiting.load(Ordering::SeqCst) > 0 {
            self.freed.notify_waiters();
        }
    }
}

/// The node's memory, with the holders that are not namespaces.
pub struct MemoryBudget {
    shared: Arc<Shared>,
    pub(crate) compilers: Arc<Holder>,
    pub(crate) bodies: Arc<Holder>,
}

impl MemoryBudget {
    pub fn register(total: usize, registry: &Registry) -> Result<Arc<Self>, prometheus::Error> {
        let rejected = Counters::register(
            registry,
            "orama_memory_refused_total",
            "Memory reservations rejected because the budget was exhausted: for functions (not started, or \
             stopped), compilations and request bodies.",
            &[("of", &HolderKind::ALL.map(HolderKind::label))],
        )?;
        let shared = Arc::new(Shared {
            total,
            used: AtomicUsize::new(0),
            metadata: AtomicUsize::new(0),
            idle: AtomicUsize::new(0),
            resting: AtomicUsize::new(0),
            resting_buffers: AtomicUsize::new(0),
            shortage: Notify::new(),
            evictors: parking_lot::RwLock::default(),
            waiting: AtomicUsize::new(0),
            freed: Notify::new(),
            rejected: HolderKind::ALL.map(|kind| rejected.with_label_values(&[kind.label()])),
        });
        let budget = Self {
            compilers: Holder::new(&shared, HolderKind::Compilers),
            bodies: Holder::new(&shared, HolderKind::Bodies),
            shared,
        };
        registry.register(Box::new(ReservedCollector::new(&budget)?))?;
        let limit = IntGauge::register(
            registry,
            "orama_memory_budget_bytes",
            "Memory budget that functions, compilers and request bodies share on this node.",
            (),
        )?;
        limit.set(gauge(total));
        let limit = IntGauge::register(
            registry,
            "orama_runtime_waiting_memory_limit_bytes",
            "Upper limit of orama_runtime_waiting_memory_bytes for new connections. One namespace gets 3/4 of it.",
            (),
        )?;
        limit.set(gauge(budget.shared.connections_max()));
        Ok(Arc::new(budget))
    }

    pub(crate) fn total(&self) -> usize {
        self.shared.total
    }

    /// Takes memory for the metadata out of the budget, but never more than half of it.
    pub(crate) fn set_metadata_bytes(&self, bytes: usize) {
        let shared = &self.shared;
        let bytes = bytes.min(shared.total / 2);
        let before = shared.metadata.swap(bytes, Ordering::SeqCst);
        shared
            .used
            .fetch_add(bytes.saturating_sub(before), Ordering::SeqCst);
        shared.release(before.saturating_sub(bytes));
    }

    /// Waits for a compiler's memory. It gets only what fits beside the bodies of requests, because those of deploys
    /// stay until they are compiled. Also returns the size of those bodies, if they have lowered the reservation.
    pub(crate) async fn wait_for_compiler(&self, bytes: usize) -> (Reservation, usize) {
        let compilers = &self.compilers;
        let _first = compilers.wait_queue.lock().await;
        let attempt = || {
            let bodies = self.bodies.used.load(Ordering::Relaxed);
            let fitting = self.shared.available().saturating_sub(bodies) / 3 * 2;
            let reserved = compilers.reserve(bytes.min(fitting))?;
            let is_lowered = reserved.bytes() == fitting;
            Some((reserved, if is_lowered { bodies } else { 0 }))
        };
        compilers.retry_when_freed(attempt).await
    }

    /// A new holder, for a namespace or anything else that runs functions.
    pub(crate) fn holder(&self) -> Arc<Holder> {
        Holder::new(&self.shared, HolderKind::Functions)
    }
}

/// An owner of reservations: a namespace, the compilers or the request bodies.
pub(crate) struct Holder {
    shared: Arc<Shared>,
    kind: HolderKind,
    used: AtomicUsize,
    /// Held by the first caller that waits; the others queue behind it.
    wait_queue: Mutex<()>,
    /// Its waiting instances, which are not a part of `used`.
    resting: resting::Account,
}

impl Holder {
    fn new(shared: &Arc<Shared>, kind: HolderKind) -> Arc<Self> {
        Arc::new(Self {
            shared: Arc::clone(shared),
            kind,
            used: AtomicUsize::new(0),
            wait_queue: Mutex::new(()),
            resting: resting::Account::default(),
        })
    }

    /// The maximum memory that the holder can reserve.
    pub(crate) fn max_bytes(&self) -> usize {
        self.shared.total / 8 * 7
    }

    /// Reserves memory for new work, if it is free now. The size is capped at five eighths of the budget, so that a
    /// large function can still start on a small, mostly idle node.
    pub(crate) fn reserve(self: &Arc<Self>, bytes: usize) -> Option<Reservation> {
        let bytes = bytes.min(self.shared.available() / 8 * 5);
        self.take(bytes, Demand::Start)
            .then(|| Reservation::new(self, bytes))
    }

    /// Reserves memory for a queued message, if it is free now.
    pub(crate) fn reserve_message(self: &Arc<Self>, bytes: usize) -> Option<Reservation> {
        self.take(bytes, Demand::Message)
            .then(|| Reservation::new(self, bytes))
    }

    /// Waits until memory can be reserved, for callers that hold none yet. Callers of one holder are served in
    /// order.
    pub(crate) async fn wait_for(self: &Arc<Self>, bytes: usize) -> Reservation {
        let _first = self.wait_queue.lock().await;
        self.retry_when_freed(|| self.reserve(bytes)).await
    }

    async fn retry_when_freed<T>(&self, attempt: impl Fn() -> Option<T>) -> T {
        if let Some(reserved) = attempt() {
            return reserved;
        }
        let _waiting = WaiterGuard::new(&self.shared.waiting);
        self.shared.shortage.notify_one();
        loop {
            let freed = self.shared.freed.notified();
            tokio::pin!(freed);
            // Registered before the check, so that memory freed in between is not missed.
            freed.as_mut().enable();
            if let Some(reserved) = attempt() {
                return reserved;
            }
            freed.await;
        }
    }

    /// Whether the reservation would fit if the holder released its other reservations.
    pub(crate) fn is_blocked_by_own_usage(&self, bytes: usize) -> bool {
        let holder_bytes = self.used.load(Ordering::Relaxed);
        let others = self.shared.held().saturating_sub(holder_bytes);
        holder_bytes > 0 && self.fits(others, 0, bytes, Demand::Start)
    }

    /// Whether a reservation would fit now.
    pub(crate) fn has_room_for(&self, bytes: usize) -> bool {
        let holder_bytes = self.used.load(Ordering::Relaxed);
        self.fits(self.shared.held(), holder_bytes, bytes, Demand::Start)
    }

    /// Counts a final rejection in the metrics.
    pub(crate) fn count_rejection(&self) {
        self.shared.rejected[self.kind as usize].inc();
    }

    fn running_max(&self) -> usize {
        self.max_bytes().saturating_sub(self.resting.bytes())
    }

    /// Growth needs room beyond this, also when waiting instances have most of the holder's limit.
    fn start_max(&self) -> usize {
        let available = self.running_max();
        available - available / 7
    }

    fn fits(&self, used: usize, holder_bytes: usize, extra_bytes: usize, demand: Demand) -> bool {
        let needed = used.saturating_add(extra_bytes);
        let Some(free) = self.shared.total.checked_sub(needed) else {
            return false;
        };
        let available = self.running_max();
        let to_start = free.saturating_mul(FREE_MULTIPLE_MAX).min(self.start_max());
        let limit = match demand {
            Demand::Start => to_start,
            Demand::Wake => to_start / 4 * 3,
            Demand::Message => (to_start + self.shared.total / 32).min(available),
            Demand::Growth => available,
        };
        holder_bytes.saturating_add(extra_bytes) <= limit
    }

    fn take(&self, extra_bytes: usize, demand: Demand) -> bool {
        if extra_bytes == 0 {
            return true;
        }
        // Concurrent calls may slightly exceed the holder's share, but never the total.
        let holder_bytes = self.used.load(Ordering::Relaxed);
        let shared = &*self.shared;
        let try_take = || {
            let add = |used| {
                self.fits(used, holder_bytes, extra_bytes, demand)
                    .then(|| used + extra_bytes)
            };
            let used = &shared.used;
            used.fetch_update(Ordering::SeqCst, Ordering::Relaxed, add)
                .is_ok()
        };
        let evict = || {
            let would_help = self.fits(shared.held(), holder_bytes, extra_bytes, demand);
            would_help && shared.evictors.read().iter().any(|evict| evict())
        };
        let mut is_reserved = try_take();
        let mut may_evict = true;
        // There is one more try after the last eviction, since another thread may have evicted the rest.
        while !is_reserved && may_evict {
            may_evict = evict();
            is_reserved = try_take();
        }
        if is_reserved {
            self.used.fetch_add(extra_bytes, Ordering::Relaxed);
            if shared.is_short() {
                shared.shortage.notify_one();
            }
        }
        is_reserved
    }

    fn release(&self, bytes: usize) {
        self.used.fetch_sub(bytes, Ordering::Relaxed);
        self.shared.release(bytes);
    }
}

struct WaiterGuard<'a>(&'a AtomicUsize);

impl<'a> WaiterGuard<'a> {
    fn new(count: &'a AtomicUsize) -> Self {
        count.fetch_add(1, Ordering::SeqCst);
        Self(count)
    }
}

impl Drop for WaiterGuard<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::SeqCst);
    }
}

/// Reserved memory, which is released when this is dropped.
pub struct Reservation {
    holder: Arc<Holder>,
    bytes: AtomicUsize,
    /// The largest size that was requested.
    needed: AtomicUsize,
    /// The recent peak of the function that this is for.
    recent: OnceLock<Arc<RecentPeak>>,
}

impl std::fmt::Debug for Reservation {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Reservation").field(&self.bytes).finish()
    }
}

impl Reservation {
    fn new(holder: &Arc<Holder>, bytes: usize) -> Self {
        Self {
            holder: Arc::clone(holder),
            bytes: AtomicUsize::new(bytes),
            needed: AtomicUsize::new(0),
            recent: OnceLock::new(),
        }
    }

    /// The maximum size to which this reservation can grow.
    pub(crate) fn max_bytes(&self) -> usize {
        self.holder.max_bytes()
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes.load(Ordering::Relaxed)
    }

    /// Splits off a part as a reservation of its own.
    pub(crate) fn split(&self, bytes: usize) -> Self {
        let part = bytes.min(self.bytes());
        self.bytes.fetch_sub(part, Ordering::Relaxed);
        Self::new(&self.holder, part)
    }

    /// Adds another reservation of the same holder to this one.
    pub(crate) fn merge(&self, mut other: Self) {
        let bytes = std::mem::take(other.bytes.get_mut());
        self.bytes.fetch_add(bytes, Ordering::Relaxed);
    }

    /// Records the requested sizes, including rejected ones, for the function's next invocation.
    pub(crate) fn record_peak_in(&self, recent: &Arc<RecentPeak>) {
        // A reservation belongs to one function, so this is set only once.
        let _ = self.recent.set(Arc::clone(recent));
    }

    /// Grows the reservation to this size without waiting. A failure is final, so it counts as a rejection in the
    /// metrics.
    pub(crate) fn grow_to(&self, bytes: usize) -> bool {
        // A separate load and store is safe, because only the reservation's owner calls this.
        if bytes > self.needed.load(Ordering::Relaxed) {
            self.needed.store(bytes, Ordering::Relaxed);
            if let Some(recent) = self.recent.get() {
                recent.raise(bytes);
            }
        }
        let extra_bytes = bytes.saturating_sub(self.bytes());
        if extra_bytes == 0 {
            return true;
        }
        let is_reserved = self.holder.take(extra_bytes, Demand::Growth);
        if is_reserved {
            self.bytes.fetch_add(extra_bytes, Ordering::Relaxed);
        } else {
            self.holder.count_rejection();
        }
        is_reserved
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        let needed = *self.needed.get_mut();
        if let (Some(recent), 1..) = (self.recent.get(), needed) {
            recent.record(needed);
        }
        self.holder.release(*self.bytes.get_mut());
    }
}

/// Metrics of reserved memory by kind, computed when they are read.
struct ReservedCollector {
    gauges: IntGaugeVec,
    shared: Arc<Shared>,
    others: [Arc<Holder>; 2],
}

impl ReservedCollector {
    fn new(budget: &MemoryBudget) -> Result<Self, prometheus::Error> {
        let options = Opts::new(
            "orama_memory_reserved_bytes",
            "Currently reserved part of the memory budget.",
        );
        Ok(Self {
            gauges: IntGaugeVec::new(options, &["of"])?,
            shared: Arc::clone(&budget.shared),
            others: [Arc::clone(&budget.compilers), Arc::clone(&budget.bodies)],
        })
    }
}

impl Collector for ReservedCollector {
    fn desc(&self) -> Vec<&Desc> {
        self.gauges.desc()
    }

    fn collect(&self) -> Vec<MetricFamily> {
        let metadata = self.shared.metadata.load(Ordering::Relaxed);
        self.gauges
            .with_label_values(&["metadata"])
            .set(gauge(metadata));
        let mut functions = self.shared.held().saturating_sub(metadata);
        let set = |kind: HolderKind, bytes| {
            let series = self.gauges.with_label_values(&[kind.label()]);
            series.set(gauge(bytes));
        };
        for holder in &self.others {
            let bytes = holder.used.load(Ordering::Relaxed);
            functions = functions.saturating_sub(bytes);
            set(holder.kind, bytes);
        }
        set(HolderKind::Functions, functions);
        self.gauges.collect()
    }
}

fn gauge(bytes: usize) -> i64 {
    i64::try_from(bytes).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests;
