//! Limits concurrent reads, database copies and open transactions, per node and per namespace, so that one busy namespace cannot
//! starve the others.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Instant;

use orama_proto::Namespace;
use parking_lot::Mutex;
use prometheus::IntGauge;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Limits of running and waiting reads or copies.
#[derive(Debug, Clone, Copy)]
pub(super) struct Limits {
    /// How many run at once on a node.
    pub(super) per_node: usize,
    /// How many of them may belong to one namespace.
    pub(super) per_namespace: usize,
    /// How many may wait on a node, at most half of them from one namespace. Further requests are rejected.
    pub(super) waiting: usize,
    /// How many of each namespace are exempt from the node's limit.
    pub(super) exempt: usize,
}

/// The limits of reads.
pub(super) const READS: Limits = Limits {
    per_node: 64,
    per_namespace: 32,
    waiting: 4096,
    exempt: 0,
};

/// Why no permit was granted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum NoPermit {
    /// The queue is full.
    QueueFull,
    /// The deadline passed while waiting.
    TimedOut,
}

#[derive(Clone)]
struct Share {
    semaphore: Arc<Semaphore>,
    /// The namespace's own slots beside those of the node.
    exempt: Arc<Semaphore>,
    users: usize,
}

/// Grants permits within the [`Limits`].
pub(super) struct ConcurrencyLimiter {
    limits: Limits,
    node_slots: Arc<Semaphore>,
    shares: Mutex<HashMap<Namespace, Share>>,
    waiting: AtomicUsize,
    gauge: IntGauge,
}

/// A concurrency slot, released on drop.
pub(super) struct Permit {
    _reservation: Reservation,
    _share: OwnedSemaphorePermit,
    _node_slot: OwnedSemaphorePermit,
}

impl Permit {
    fn new(reservation: Reservation, slots: (OwnedSemaphorePermit, OwnedSemaphorePermit)) -> Self {
        Self {
            _reservation: reservation,
            _share: slots.0,
            _node_slot: slots.1,
        }
    }
}

/// One running or waiting read, counted for its namespace until this is dropped.
struct Reservation {
    limiter: Arc<ConcurrencyLimiter>,
    namespace: Namespace,
}

impl Drop for Reservation {
    fn drop(&mut self) {
        let mut shares = self.limiter.shares.lock();
        if let Some(share) = shares.get_mut(&self.namespace) {
            share.users -= 1;
            if share.users == 0 {
                shares.remove(&self.namespace);
            }
        }
    }
}

/// Counts as waiting until it is dropped.
struct Waiting<'a>(&'a ConcurrencyLimiter);

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.0.waiting.fetch_sub(1, Ordering::AcqRel);
        self.0.gauge.dec();
    }
}

impl ConcurrencyLimiter {
    /// `gauge` counts the waiting requests.
    pub(super) fn new(limits: Limits, gauge: IntGauge) -> Self {
        Self {
            limits,
            node_slots: Arc::new(Semaphore::new(limits.per_node)),
            shares: Mutex::default(),
            waiting: AtomicUsize::new(0),
            gauge,
        }
    }

    /// How many more may start now.
    #[cfg(test)]
    pub(super) fn free(&self) -> usize {
        self.node_slots.available_permits()
    }

    /// Counts a request for its namespace. Also returns the namespace's share as it was before.
    fn enter(self: &Arc<Self>, namespace: &Namespace) -> (Reservation, Share) {
        let mut shares = self.shares.lock();
        let share = shares.entry(namespace.clone()).or_insert_with(|| Share {
            semaphore: Arc::new(Semaphore::new(self.limits.per_namespace)),
            exempt: Arc::new(Semaphore::new(self.limits.exempt)),
            users: 0,
        });
        let before = share.clone();
        share.users += 1;
        let reservation = Reservation {
            limiter: Arc::clone(self),
            namespace: namespace.clone(),
        };
        (reservation, before)
    }

    /// Takes a slot of the namespace and one of the node, if both are free.
    fn free_slots(&self, share: &Share) -> Option<(OwnedSemaphorePermit, OwnedSemaphorePermit)> {
        let take = |slots: &Arc<Semaphore>| Arc::clone(slots).try_acquire_owned().ok();
        let own = take(&share.semaphore)?;
        Some((own, take(&share.exempt).or_else(|| take(&self.node_slots))?))
    }

    /// Returns a permit if that needs no waiting.
    pub(super) fn try_acquire(self: &Arc<Self>, namespace: &Namespace) -> Option<Permit> {
        let (reservation, share) = self.enter(namespace);
        Some(Permit::new(reservation, self.free_slots(&share)?))
    }

    /// Waits for a permit of the namespace, and then for a permit of the node.
    pub(super) async fn acquire(
        self: &Arc<Self>,
        namespace: &Namespace,
        deadline: Instant,
    ) -> Result<Permit, NoPermit> {
        let (reservation, share) = self.enter(namespace);
        if let Some(slots) = self.free_slots(&share) {
            return Ok(Permit::new(reservation, slots));
        }
        let already_waiting = self.waiting.fetch_add(1, Ordering::AcqRel);
        self.gauge.inc();
        let _waiting = Waiting(self);
        let per_namespace = self.limits.per_namespace;
        let waiting = self.limits.waiting;
        if already_waiting >= waiting || share.users >= per_namespace + waiting / 2 {
            return Err(NoPermit::QueueFull);
        }
        let acquire_both = async {
            let own = share.semaphore.acquire_owned().await.ok()?;
            let node_slot = tokio::select! {
                biased;
                slot = share.exempt.acquire_owned() => slot,
                slot = Arc::clone(&self.node_slots).acquire_owned() => slot,
            };
            Some((own, node_slot.ok()?))
        };
        match tokio::time::timeout_at(deadline.into(), acquire_both).await {
            Ok(Some(slots)) => Ok(Permit::new(reservation, slots)),
            _ => Err(NoPermit::TimedOut),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    fn limiter() -> Arc<ConcurrencyLimiter> {
        Arc::new(ConcurrencyLimiter::new(
            READS,
            IntGauge::new("waiting", "of a test").unwrap(),
        ))
    }
    fn name(text: &str) -> Namespace {
        Namespace::parse(text).unwrap()
    }
    fn soon() -> Instant {
        Instant::now() + Duration::from_millis(20)
    }

    #[tokio::test]
    async fn one_namespace_leaves_room_for_others() {
        let limiter = limiter();
        let greedy = name("greedy");
        let other = name("other");
        let mut permits = Vec::new();
        for _ in 0..READS.per_namespace {
            permits.push(limiter.acquire(&greedy, soon()).await.ok().unwrap());
        }
        assert_eq!(
            limiter.acquire(&greedy, soon()).await.err(),
            Some(NoPermit::TimedOut)
        );
        let other_permit = limiter.acquire(&other, soon()).await.ok().unwrap();
        drop(permits.pop());
        assert!(limiter.acquire(&greedy, soon()).await.is_ok());
        drop((permits, other_permit));
        assert!(
            limiter.shares.lock().is_empty(),
            "idle namespaces are removed"
        );
        assert_eq!(limiter.waiting.load(Ordering::Relaxed), 0);
    }

    #[tokio::test]
    async fn exempt_slot_passes_to_the_next_of_its_namespace() {
        let limits = Limits {
            per_node: 1,
            exempt: 1,
            ..READS
        };
        let gauge = IntGauge::new("waiting", "of a test").unwrap();
        let limiter = Arc::new(ConcurrencyLimiter::new(limits, gauge));
        let greedy = name("greedy");
        let other = name("other");
        let held = [(); 3].map(|()| limiter.try_acquire(&greedy));
        assert_eq!(held.iter().flatten().count(), 2);
        let first = limiter.try_acquire(&other).unwrap();
        let mut second =
            Box::pin(limiter.acquire(&other, Instant::now() + Duration::from_secs(60)));
        assert!(futures::poll!(&mut second).is_pending());
        drop(first);
        assert!(second.await.is_ok());
    }

    #[tokio::test]
    async fn queue_is_bounded_per_node_and_per_namespace() {
        let limiter = limiter();
        let far_deadline = Instant::now() + Duration::from_secs(60);
        let mut permits = Vec::new();
        let mut waiting = Vec::new();
        for namespace in [name("greedy"), name("other")] {
            for _ in 0..READS.per_namespace {
                permits.push(limiter.acquire(&namespace, soon()).await.ok().unwrap());
            }
            for _ in 0..READS.waiting / 2 {
                let limiter = Arc::clone(&limiter);
                let namespace = namespace.clone();
                let mut acquire =
                    Box::pin(async move { limiter.acquire(&namespace, far_deadline).await });
                assert!(futures::poll!(&mut acquire).is_pending());
                waiting.push(acquire);
            }
            assert_eq!(
                limiter.acquire(&namespace, far_deadline).await.err(),
                Some(NoPermit::QueueFull)
            );
        }
        let third = limiter.acquire(&name("third"), far_deadline).await;
        assert_eq!(third.err(), Some(NoPermit::QueueFull));
        drop(waiting);
        assert_eq!(limiter.waiting.load(Ordering::Relaxed), 0);
        drop(permits);
        assert!(limiter.acquire(&name("third"), far_deadline).await.is_ok());
    }
}
