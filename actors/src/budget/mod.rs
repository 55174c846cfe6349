//! The memory of this node that functions, compilers and the bodies of requests share.
//!
//! Whoever uses memory holds a [`Reservation`] for it, which is made before a function or compiler starts. A
//! caller that holds none yet may wait for one. A caller that holds one and needs more gets it at once or is
//! refused, because two holders that waited for more would wait for each other.
//!
//! No holder gets everything: its limit depends on what stays free for the others. One alone gets up to three
//! quarters of the whole, two get three sevenths each, and the next one still finds some.

mod idle;
mod recent;

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

use orama_proto::metrics::Counters;
use prometheus::core::{Collector, Desc};
use prometheus::proto::MetricFamily;
use prometheus::{IntCounter, IntGauge, IntGaugeVec, Opts, Registry};
use tokio::sync::{Mutex, Notify};

pub(crate) use idle::IdleMemory;
pub(crate) use recent::RecentPeak;

/// When something starts, its holder has at most this many times the memory that stays free.
const TIMES_FREE: usize = 3;

/// The purpose of a demand for memory.
#[derive(Debug, Clone, Copy)]
enum Demand {
    Start,
    /// A running function needs more. It gets whatever is free, because a refusal would end it.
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
    /// The part of `used` that idle instances hold.
    idle: AtomicUsize,
    evict: OnceLock<idle::Evict>,
    /// How many holders wait for memory. Most reservations end while nobody waits, and then notify nobody.
    waiting: AtomicUsize,
    freed: Notify,
    refused: [IntCounter; 3],
}

impl Shared {
    /// The memory that holders have, which leaves out that of idle instances.
    fn held(&self) -> usize {
        let idle = self.idle.load(Ordering::SeqCst);
        self.used.load(Ordering::SeqCst).saturating_sub(idle)
    }

    fn release(&self, bytes: usize) {
        // `wait_for` does this in the opposite order, so that at least one of the two sees the other.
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
        let refused = Counters::register(
            registry,
            "orama_memory_refused_total",
            "Memory reservations rejected because the budget was exhausted: for functions (not started, or \
             stopped), compilations and request bodies.",
            &[("of", &HolderKind::ALL.map(HolderKind::label))],
        )?;
        let shared = Arc::new(Shared {
            total,
            used: AtomicUsize::new(0),
            idle: AtomicUsize::new(0),
            evict: OnceLock::new(),
            waiting: AtomicUsize::new(0),
            freed: Notify::new(),
            refused: HolderKind::ALL.map(|kind| refused.with_label_values(&[kind.label()])),
        });
        let budget = Self {
            compilers: Holder::new(&shared, HolderKind::Compilers),
            bodies: Holder::new(&shared, HolderKind::Bodies),
            shared,
        };
        registry.register(Box::new(Reserved::new(&budget)?))?;
        let limit = IntGauge::new(
            "orama_memory_budget_bytes",
            "Memory budget that functions, compilers and request bodies share on this node.",
        )?;
        limit.set(gauge(total));
        registry.register(Box::new(limit))?;
        Ok(Arc::new(budget))
    }

    /// A new holder, for a namespace or anything else that runs functions.
    pub(crate) fn holder(&self) -> Arc<Holder> {
        Holder::new(&self.shared, HolderKind::Functions)
    }
}

/// A namespace, the compilers or the bodies of requests, which reserve memory.
pub(crate) struct Holder {
    shared: Arc<Shared>,
    kind: HolderKind,
    used: AtomicUsize,
    /// Held by the first caller that waits; the others queue behind it.
    turn: Mutex<()>,
}

impl Holder {
    fn new(shared: &Arc<Shared>, kind: HolderKind) -> Arc<Self> {
        Arc::new(Self {
            shared: Arc::clone(shared),
            kind,
            used: AtomicUsize::new(0),
            turn: Mutex::new(()),
        })
    }

    /// The most memory that the holder can ever have.
    pub(crate) fn most(&self) -> usize {
        self.shared.total / 8 * 7
    }

    /// Reserves memory for something that is to start, if it is free now. Demands for more than five eighths of
    /// everything count as that much, so that they can start on a small node too, where hardly anything else is
    /// used.
    pub(crate) fn reserve(self: &Arc<Self>, bytes: usize) -> Option<Reservation> {
        let bytes = bytes.min(self.shared.total / 8 * 5);
        self.take(bytes, Demand::Start).then(|| Reservation {
            holder: Arc::clone(self),
            bytes: AtomicUsize::new(bytes),
            needed: AtomicUsize::new(0),
            recent: OnceLock::new(),
        })
    }

    /// Waits until memory can be reserved, for callers that hold none yet. Callers of one holder are served in
    /// order.
    pub(crate) async fn wait_for(self: &Arc<Self>, bytes: usize) -> Reservation {
        let _first = self.turn.lock().await;
        let _waiting = Waiting::new(&self.shared.waiting);
        loop {
            let freed = self.shared.freed.notified();
            tokio::pin!(freed);
            // Registered before the check, so that memory freed in between is not missed.
            freed.as_mut().enable();
            if let Some(reservation) = self.reserve(bytes) {
                return reservation;
            }
            freed.await;
        }
    }

    /// Whether the holder could have this much if it had nothing else.
    pub(crate) fn is_blocked_by_own_usage(&self, bytes: usize) -> bool {
        let own = self.used.load(Ordering::Relaxed);
        let others = self.shared.held().saturating_sub(own);
        own > 0 && self.fits(others, 0, bytes, Demand::Start)
    }

    /// Counts a demand that was refused for good.
    pub(crate) fn refused(&self) {
        self.shared.refused[self.kind as usize].inc();
    }

    fn fits(&self, used: usize, own: usize, more: usize, demand: Demand) -> bool {
        let Some(free) = self.shared.total.checked_sub(used.saturating_add(more)) else {
            return false;
        };
        let most = match demand {
            Demand::Start => free.saturating_mul(TIMES_FREE),
            Demand::Growth => self.most(),
        };
        own.saturating_add(more) <= most
    }

    fn take(&self, more: usize, demand: Demand) -> bool {
        if more == 0 {
            return true;
        }
        // Two at the same moment may get a little more than their part, but never more than there is.
        let own = self.used.load(Ordering::Relaxed);
        let shared = &*self.shared;
        let try_take = || {
            let add = |used| self.fits(used, own, more, demand).then(|| used + more);
            let used = &shared.used;
            used.fetch_update(Ordering::SeqCst, Ordering::Relaxed, add)
                .is_ok()
        };
        let evict = || {
            let helps = self.fits(shared.held(), own, more, demand);
            helps && shared.evict.get().is_some_and(|evict| evict())
        };
        let mut taken = try_take();
        let mut may_evict = true;
        // There is one more try after the last eviction, since another thread may have evicted the rest.
        while !taken && may_evict {
            may_evict = evict();
            taken = try_take();
        }
        if taken {
            self.used.fetch_add(more, Ordering::Relaxed);
        }
        taken
    }

    fn give_back(&self, bytes: usize) {
        self.used.fetch_sub(bytes, Ordering::Relaxed);
        self.shared.release(bytes);
    }
}

struct Waiting<'a>(&'a AtomicUsize);

impl<'a> Waiting<'a> {
    fn new(count: &'a AtomicUsize) -> Self {
        count.fetch_add(1, Ordering::SeqCst);
        Self(count)
    }
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::SeqCst);
    }
}

/// Reserved memory, which is given back when this is dropped.
pub struct Reservation {
    holder: Arc<Holder>,
    bytes: AtomicUsize,
    /// The most memory that was ever asked for.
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
    /// The most to which this reservation can ever grow.
    pub(crate) fn most(&self) -> usize {
        self.holder.most()
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes.load(Ordering::Relaxed)
    }

    /// Splits off a part as a reservation of its own.
    pub(crate) fn split(&self, bytes: usize) -> Self {
        let part = bytes.min(self.bytes());
        self.bytes.fetch_sub(part, Ordering::Relaxed);
        Self {
            holder: Arc::clone(&self.holder),
            bytes: AtomicUsize::new(part),
            needed: AtomicUsize::new(0),
            recent: OnceLock::new(),
        }
    }

    /// Adds another reservation of the same holder to this one.
    pub(crate) fn merge(&self, mut other: Self) {
        let bytes = std::mem::take(other.bytes.get_mut());
        self.bytes.fetch_add(bytes, Ordering::Relaxed);
    }

    /// Lets the next call of the function know how much this one needed, refusals included.
    pub(crate) fn record_peak_in(&self, recent: &Arc<RecentPeak>) {
        // Set once: it is for one function.
        let _ = self.recent.set(Arc::clone(recent));
    }

    /// Grows the reservation to this size, at once or not at all. A refusal is counted, since the caller has to
    /// end.
    pub(crate) fn cover(&self, bytes: usize) -> bool {
        // Only the user of the memory calls this.
        if bytes > self.needed.load(Ordering::Relaxed) {
            self.needed.store(bytes, Ordering::Relaxed);
            if let Some(recent) = self.recent.get() {
                recent.rise(bytes);
            }
        }
        let more = bytes.saturating_sub(self.bytes());
        if more == 0 {
            return true;
        }
        let taken = self.holder.take(more, Demand::Growth);
        match taken {
            true => drop(self.bytes.fetch_add(more, Ordering::Relaxed)),
            false => self.holder.refused(),
        }
        taken
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        let needed = *self.needed.get_mut();
        if let (Some(recent), 1..) = (self.recent.get(), needed) {
            recent.note(needed);
        }
        self.holder.give_back(*self.bytes.get_mut());
    }
}

/// Metrics of reserved memory by kind, computed when they are read.
struct Reserved {
    gauges: IntGaugeVec,
    shared: Arc<Shared>,
    others: [Arc<Holder>; 2],
}

impl Reserved {
    fn new(budget: &MemoryBudget) -> Result<Self, prometheus::Error> {
        let about = Opts::new(
            "orama_memory_reserved_bytes",
            "Currently reserved part of the memory budget.",
        );
        Ok(Self {
            gauges: IntGaugeVec::new(about, &["of"])?,
            shared: Arc::clone(&budget.shared),
            others: [Arc::clone(&budget.compilers), Arc::clone(&budget.bodies)],
        })
    }
}

impl Collector for Reserved {
    fn desc(&self) -> Vec<&Desc> {
        self.gauges.desc()
    }

    fn collect(&self) -> Vec<MetricFamily> {
        let mut functions = self.shared.held();
        let set = |kind: HolderKind, bytes| {
            let gauge_of = self.gauges.with_label_values(&[kind.label()]);
            gauge_of.set(gauge(bytes));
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
mod tests {
    use super::*;

    fn budget(total: usize) -> Arc<MemoryBudget> {
        MemoryBudget::register(total, &Registry::new()).unwrap()
    }

    fn used(budget: &MemoryBudget) -> usize {
        budget.shared.used.load(Ordering::Relaxed)
    }

    #[test]
    fn nobody_takes_everything() {
        let budget = budget(800);
        let [greedy, second, third] = [(); 3].map(|()| budget.holder());
        let held: Vec<_> = std::iter::from_fn(|| greedy.reserve(100)).collect();
        assert_eq!(held.len(), 6, "three quarters");
        let theirs: Vec<_> = std::iter::from_fn(|| second.reserve(10)).collect();
        assert_eq!(theirs.len(), 15, "three quarters of the rest");
        assert!(third.reserve(30).is_some(), "and there is something left");
        drop((held, theirs));
        assert_eq!(used(&budget), 0);
        // More than it can have is as much as it can have.
        assert!(greedy.reserve(10_000).is_some());
    }

    #[test]
    fn what_runs_gets_free_memory_at_once_or_is_refused() {
        let budget = budget(800);
        let holder = budget.holder();
        let (guest, other) = (holder.reserve(500).unwrap(), holder.reserve(100));
        assert!(holder.reserve(10).is_none(), "no more starts");
        assert!(guest.cover(400) && guest.cover(600));
        assert_eq!((used(&budget), guest.most()), (700, 700));
        assert!(!guest.cover(601));
        assert_eq!(used(&budget), 700, "a refusal takes nothing");
        assert_eq!(budget.shared.refused[0].get(), 1);
        drop((guest, other));
        assert_eq!(used(&budget), 0);
    }

    #[tokio::test]
    async fn who_waits_gets_what_is_given_back_and_leaves_nothing_behind() {
        let budget = budget(800);
        let (greedy, modest) = (budget.holder(), budget.holder());
        let first = (greedy.reserve(500).unwrap(), greedy.reserve(100).unwrap());
        let mut later = Box::pin(greedy.wait_for(500));
        let mut last = Box::pin(greedy.wait_for(10));
        assert!(futures::poll!(&mut later).is_pending() && futures::poll!(&mut last).is_pending());
        assert!(greedy.is_blocked_by_own_usage(500) && !modest.is_blocked_by_own_usage(500));
        assert!(modest.reserve(100).is_some(), "others pass");
        drop(first);
        let second = later.await;
        assert!(futures::poll!(&mut last).is_ready());
        let mut gone = Box::pin(greedy.wait_for(600));
        assert!(futures::poll!(&mut gone).is_pending());
        drop((gone, second));
        assert_eq!(used(&budget), 0);
        assert_eq!(budget.shared.waiting.load(Ordering::Relaxed), 0);
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn nothing_is_lost_or_given_twice_under_contention() {
        let budget = budget(1_000);
        let holders: Vec<_> = (0..4).map(|_| budget.holder()).collect();
        let tasks: Vec<_> = (0..400_usize)
            .map(|i| {
                let (budget, holder) = (Arc::clone(&budget), Arc::clone(&holders[i % 4]));
                tokio::spawn(async move {
                    let reservation = holder.wait_for(50 + i % 200).await;
                    reservation.cover(100 + i % 300);
                    assert!(used(&budget) <= 1_000);
                    tokio::task::yield_now().await;
                })
            })
            .collect();
        for task in tasks {
            task.await.unwrap();
        }
        assert_eq!(used(&budget), 0);
    }

    #[test]
    fn the_metrics_say_who_has_what() {
        let registry = Registry::new();
        let budget = MemoryBudget::register(800, &registry).unwrap();
        let _held = (budget.holder().reserve(30), budget.bodies.reserve(20));
        let families = registry.gather();
        let reserved = families
            .iter()
            .find(|family| family.name() == "orama_memory_reserved_bytes")
            .unwrap();
        let value = |of: &str| {
            let metrics = reserved.get_metric().iter();
            let of_kind = metrics.filter(|m| m.get_label()[0].value() == of);
            of_kind.map(|m| m.get_gauge().get_value()).sum::<f64>()
        };
        assert_eq!(
            ["functions", "compilers", "bodies"].map(value),
            [30.0, 0.0, 20.0]
        );
    }
}
