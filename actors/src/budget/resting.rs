//! The memory of instances that wait for a long time.
//!
//! It does not count toward a holder's share for new work, so idle connections block no short request. It has shares of
//! its own instead: one for admitting a connection, and a larger one for those that grow later.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use tokio::sync::Mutex;
use tokio::time::{Instant, timeout_at};

use super::saturation::share_in_use;
use super::{Demand, FREE_MULTIPLE_MAX, Holder, Reservation, Shared, WaiterGuard};

/// A wake fails if no instance of its holder could wake for this long. Those that are awake may be waiting for it.
const WAKE_TIMEOUT: Duration = Duration::from_secs(30);
/// After this long, the first in the queue takes any free memory, or lets the others pass.
const WAKE_PATIENCE: Duration = Duration::from_secs(1);
/// Wakes precede new work until they have this fraction of the budget.
const WAKE_PRIORITY_DIVISOR: usize = 64;

/// The waiting instances of one holder.
#[derive(Default)]
pub(super) struct Account {
    bytes: AtomicUsize,
    buffers: AtomicUsize,
    /// The most that one of them needs to wake, since the last time that there were none.
    largest: AtomicUsize,
    /// The memory of those that have woken, and not rested again.
    woken: AtomicUsize,
    wakers: AtomicUsize,
    /// Held by the first that waits to wake. It has the time of the last wake.
    wake_queue: Mutex<Option<Instant>>,
}

impl Account {
    fn bytes_with_buffers(&self) -> usize {
        self.bytes() + self.buffers.load(Ordering::Relaxed)
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes.load(Ordering::Relaxed)
    }
}

impl Shared {
    fn resting_with_buffers(&self) -> usize {
        self.resting.load(Ordering::Relaxed) + self.resting_buffers.load(Ordering::Relaxed)
    }

    /// The memory of waiting instances up to which the node admits connections.
    pub(super) fn connections_max(&self) -> usize {
        self.total / 16 * 13
    }

    /// Whether somebody waits for memory, or half of one holder's limit is reserved.
    pub(super) fn is_short(&self) -> bool {
        self.held() > self.total / 8 * 3 || self.waiting.load(Ordering::Relaxed) > 0
    }
}

/// The charge of a waiting instance, which is released when this is dropped.
pub(crate) struct RestingMemory {
    holder: Arc<Holder>,
    bytes: usize,
    buffers: usize,
}

/// Counts an instance as woken until it is dropped.
pub(crate) struct Woken {
    holder: Arc<Holder>,
    bytes: usize,
}

impl Reservation {
    /// See [`Holder::startable`].
    pub(crate) fn startable(&self, estimate: usize) -> usize {
        self.holder.startable(estimate)
    }

    /// Resolves when waiting instances should be packed, for the one that has waited longest first.
    pub(crate) async fn shortage(&self) {
        let shared = &self.holder.shared;
        loop {
            let mut asked = pin!(shared.shortage.notified());
            asked.as_mut().enable();
            if shared.is_short() {
                break;
            }
            asked.await;
        }
        shared.shortage.notify_one();
    }

    /// Whether other instances of the holder wait for memory to continue.
    pub(crate) fn has_wakers(&self) -> bool {
        self.holder.resting.wakers.load(Ordering::Relaxed) > 0
    }

    /// Whether the holder's waiting instances leave room for another connection.
    pub(crate) fn admits_connection(&self) -> bool {
        let shared = &self.holder.shared;
        let free = shared
            .connections_max()
            .saturating_sub(shared.resting_with_buffers());
        let own = self.holder.resting.bytes_with_buffers();
        own <= free * FREE_MULTIPLE_MAX
            && own + self.holder.resting.largest.load(Ordering::Relaxed) <= shared.connections_max()
    }

    /// Whether the holder's waiting instances have more than a quarter of the budget.
    pub(crate) fn rests_heavily(&self) -> bool {
        self.holder.resting.bytes() > self.holder.shared.total / 4
    }

    /// Keeps `bytes` as the charge of a waiting instance and releases the rest, unless that exceeds a share.
    pub(crate) fn rest(&self, bytes: usize) -> Option<RestingMemory> {
        let holder = &self.holder;
        let shared = &holder.shared;
        let bytes = bytes.min(self.bytes());
        if holder.resting.bytes() + bytes > shared.total / 4 * 3
            || shared.resting.load(Ordering::Relaxed) + bytes > shared.total / 8 * 7
        {
            return None;
        }
        holder.resting.bytes.fetch_add(bytes, Ordering::Relaxed);
        shared.resting.fetch_add(bytes, Ordering::Relaxed);
        holder.used.fetch_sub(bytes, Ordering::Relaxed);
        holder.release(self.bytes.swap(0, Ordering::Relaxed) - bytes);
        Some(RestingMemory {
            buffers: 0,
            holder: Arc::clone(holder),
            bytes,
        })
    }

    /// Turns the charge of a waiting instance into a reservation of `bytes` again. If this returns `None` or is
    /// cancelled, the charge stays as it is.
    pub(crate) async fn wake(&self, resting: &mut RestingMemory, bytes: usize) -> Option<Woken> {
        let holder = &self.holder;
        let missing = bytes.saturating_sub(resting.bytes);
        if missing > 0 && !holder.take_to_wake(missing).await {
            holder.count_rejection();
            return None;
        }
        let kept = resting.take();
        holder.used.fetch_add(kept, Ordering::Relaxed);
        self.bytes.fetch_add(kept + missing, Ordering::Relaxed);
        holder.resting.woken.fetch_add(missing, Ordering::Relaxed);
        Some(Woken {
            holder: Arc::clone(holder),
            bytes: missing,
        })
    }
}

impl Holder {
    /// Reaches 1 when [`Reservation::admits_connection`] turns false.
    pub(super) fn resting_saturation(&self) -> f64 {
        let own = self.resting.bytes_with_buffers();
        let max = self.shared.connections_max();
        let when_woken = own + self.resting.largest.load(Ordering::Relaxed);
        share_in_use(own, self.shared.resting_with_buffers(), max)
            .max(when_woken as f64 / max as f64)
    }

    /// Caps an estimate at what can start beside the waiting instances, which may stay for hours.
    pub(crate) fn startable(&self, estimate: usize) -> usize {
        let resting = self.shared.resting.load(Ordering::Relaxed)
            + self.shared.resting_buffers.load(Ordering::Relaxed);
        if resting == 0 {
            return estimate;
        }
        let own = self
            .max_bytes()
            .saturating_sub(self.resting.bytes_with_buffers());
        estimate.min(own.min(self.shared.total.saturating_sub(resting)) / 2)
    }

    async fn take_to_wake(&self, bytes: usize) -> bool {
        let since = Instant::now();
        let _waker = WaiterGuard::new(&self.resting.wakers);
        let mut last_wake = self.resting.wake_queue.lock().await;
        let beside_new_work = self.retry_when_freed(|| {
            let has_priority = self.resting.woken.load(Ordering::Relaxed)
                < self.shared.total / WAKE_PRIORITY_DIVISOR;
            let demand = if has_priority {
                Demand::Growth
            } else {
                Demand::Wake
            };
            self.take(bytes, demand).then_some(())
        });
        let deadline = last_wake.map_or(since, |at| at.max(since)) + WAKE_TIMEOUT;
        if timeout_at(
            deadline.min(Instant::now() + WAKE_PATIENCE),
            beside_new_work,
        )
        .await
        .is_ok()
            || self.take(bytes, Demand::Growth)
        {
            *last_wake = Some(Instant::now());
            return true;
        }
        drop(last_wake);
        let growth = self.retry_when_freed(|| self.take(bytes, Demand::Growth).then_some(()));
        timeout_at(deadline, growth).await.is_ok()
    }
}

impl RestingMemory {
    pub(crate) fn bytes(&self) -> usize {
        self.bytes + self.buffers
    }

    /// Makes new connections leave room for the instance's buffers, and for its wake.
    pub(crate) fn keep_room(&mut self, buffers: usize, awake_bytes: usize) {
        self.buffers += buffers;
        self.holder
            .resting
            .buffers
            .fetch_add(buffers, Ordering::Relaxed);
        self.holder
            .shared
            .resting_buffers
            .fetch_add(buffers, Ordering::Relaxed);
        self.holder
            .resting
            .largest
            .fetch_max(awake_bytes.saturating_sub(self.bytes), Ordering::Relaxed);
    }

    /// Empties the charge. Its bytes are still reserved on the node.
    fn take(&mut self) -> usize {
        let Holder {
            resting, shared, ..
        } = &*self.holder;
        let buffers = std::mem::take(&mut self.buffers);
        resting.buffers.fetch_sub(buffers, Ordering::Relaxed);
        shared.resting_buffers.fetch_sub(buffers, Ordering::Relaxed);
        shared.resting.fetch_sub(self.bytes, Ordering::Relaxed);
        if resting.bytes.fetch_sub(self.bytes, Ordering::Relaxed) == self.bytes {
            resting.largest.store(0, Ordering::Relaxed);
        }
        std::mem::take(&mut self.bytes)
    }
}

impl Drop for RestingMemory {
    fn drop(&mut self) {
        let bytes = self.take();
        self.holder.shared.release(bytes);
    }
}

impl Drop for Woken {
    fn drop(&mut self) {
        self.holder
            .resting
            .woken
            .fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use futures::future::join_all;

    use super::*;
    use crate::budget::MemoryBudget;

    const AWAKE: usize = 100;
    const PACKED: usize = 10;

    fn fill(holder: &Arc<Holder>) -> Vec<(Reservation, RestingMemory)> {
        let connect = || {
            let memory = holder
                .reserve(AWAKE)
                .filter(Reservation::admits_connection)?;
            let resting = memory.rest(PACKED)?;
            Some((memory, resting))
        };
        std::iter::from_fn(connect).collect()
    }

    #[tokio::test]
    async fn all_instances_wake_in_turn_and_block_no_request() {
        let budget = MemoryBudget::register(16_000, &prometheus::Registry::new()).unwrap();
        let holders = [(); 3].map(|()| budget.holder());
        let connections = holders.each_ref().map(fill);
        assert_eq!(connections.each_ref().map(Vec::len), [976, 244, 61]);
        let [first, others @ ..] = connections;
        let rested = join_all(first.into_iter().map(async |(memory, mut resting)| {
            let _woken = memory.wake(&mut resting, AWAKE).await.unwrap();
            assert_eq!(memory.bytes(), AWAKE);
            assert!(holders.iter().all(|holder| holder.has_room_for(AWAKE)));
            tokio::time::sleep(Duration::from_millis(1)).await;
            memory.rest(PACKED).unwrap()
        }));
        drop((rested.await, others));
        assert_eq!(budget.shared.held(), 0);
        assert_eq!(budget.shared.resting.load(Ordering::Relaxed), 0);
    }

    #[tokio::test]
    async fn a_wake_that_cannot_fit_lets_others_pass() {
        let budget = MemoryBudget::register(16_000, &prometheus::Registry::new()).unwrap();
        let mut connections = fill(&budget.holder());
        let [large, small] = connections.first_chunk_mut().unwrap();
        tokio::select! {
            biased;
            _ = large.0.wake(&mut large.1, 8_000) => panic!("it has held up the other"),
            passed = small.0.wake(&mut small.1, AWAKE) => assert!(passed.is_some()),
        }
        assert_eq!((large.0.bytes(), large.1.bytes()), (0, PACKED));
    }

    #[test]
    fn connections_leave_room_for_buffers_the_largest_sleeper_and_any_estimate() {
        for (buffers, awake_bytes, expected) in [(5_000, 0, 475), (0, 8_010, 500)] {
            let budget = MemoryBudget::register(16_000, &prometheus::Registry::new()).unwrap();
            let holder = budget.holder();
            let _buffers = holder.reserve(buffers).unwrap();
            let mut first = holder.reserve(AWAKE).unwrap().rest(PACKED).unwrap();
            first.keep_room(buffers, awake_bytes);
            let connections = fill(&holder);
            assert_eq!(connections.len(), expected);
            assert!(holder.reserve(holder.startable(14_000)).is_some());
        }
    }
}
