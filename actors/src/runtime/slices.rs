//! Fairness within one worker thread.
//!
//! A guest runs in slices of one tick, and yields to the thread's other tasks after each slice. After its first few
//! slices, a guest counts as long-running and needs the thread's single slow-lane permit. Short guests therefore wait
//! for at most one long-running guest. Within the slow lane, namespaces are scheduled round-robin.

use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::{Duration, Instant};

use orama_proto::Namespace;
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::yield_now;
use wasmtime::{AsContextMut, Caller, StoreContextMut, UpdateDeadline};

use super::call::BoxFuture;
use super::failure::Stop;
use super::go_stack;
use super::guest::{Guest, Stopwatch};
use super::recent_slices::{RecentSlices, SlicesByNamespace};
use super::waits::WaitKind;
use crate::keyed_semaphore::KeyedSemaphore;

/// Slices of a guest before it must enter the slow lane.
pub(crate) const FREE_SLICES: u32 = 2;

/// A Go program's position is noted after this many slices, because its timeout may find it waiting for the next.
const SLICES_PER_POSITION: u32 = 64;
/// How much earlier than its deadline the timer around a guest may end it.
const TIMER_MARGIN: Duration = Duration::from_millis(5);

/// Lets the long guests of one thread run one at a time.
#[derive(Debug)]
pub struct SlowLane {
    pub(crate) turn: Arc<Semaphore>,
    /// Only one guest of each namespace waits for the permit at a time.
    namespaces: KeyedSemaphore<Namespace>,
    objects: SlicesByNamespace,
}

impl Default for SlowLane {
    fn default() -> Self {
        Self {
            turn: Arc::new(Semaphore::new(1)),
            namespaces: KeyedSemaphore::new(1),
            objects: SlicesByNamespace::default(),
        }
    }
}

/// The state of a running guest that CPU accounting reads.
#[derive(Debug, Default)]
pub struct Activity {
    waiting: AtomicBool,
    sql_calls: AtomicU32,
}

impl Activity {
    /// Whether the guest waits for a host function or timer, and not for the CPU.
    pub(crate) fn is_waiting(&self) -> bool {
        self.waiting.load(Ordering::Relaxed)
    }

    pub(crate) fn sql_calls(&self) -> u32 {
        self.sql_calls.load(Ordering::Relaxed)
    }

    pub(crate) fn count_sql_call(&self) {
        self.sql_calls.fetch_add(1, Ordering::Relaxed);
    }
}

/// The permits of the thread and of its namespace, while the guest has them.
type HeldPermits = Arc<Mutex<Option<(OwnedSemaphorePermit, OwnedSemaphorePermit)>>>;

/// The state of one guest in its thread's slow lane.
pub(crate) struct Lane {
    shared: Arc<SlowLane>,
    /// The semaphore of its namespace, once the guest has entered the slow lane.
    namespace_gate: Option<Arc<Semaphore>>,
    slices: u32,
    /// For a Durable Object, these count in place of `slices`.
    recent: Option<Arc<RecentSlices>>,
    /// Created when the guest first enters the slow lane. Most never do.
    held_permits: Option<HeldPermits>,
    /// Its waits for the permits. Created with `held_permits`.
    queue_time: Option<Arc<Mutex<Stopwatch>>>,
}

impl Lane {
    pub(crate) fn new(shared: Arc<SlowLane>) -> Self {
        Self {
            shared,
            namespace_gate: None,
            slices: 0,
            recent: None,
            held_permits: None,
            queue_time: None,
        }
    }

    /// Makes the guest long-running only while its namespace's objects keep the thread busy.
    pub(super) fn make_resident(&mut self, namespace: &Namespace) {
        self.recent = Some(self.shared.objects.get(namespace));
    }

    /// Releases the permits, if the guest has them.
    pub(crate) fn release(&self) {
        if let Some(held_permits) = &self.held_permits {
            held_permits.lock().take();
        }
    }

    /// How long a guest that has ended waited in the slow lane. A wait that was cut short counts.
    pub(super) fn queue_time(&self, ended: Instant) -> Duration {
        self.queue_time.as_ref().map_or(Duration::ZERO, |time| {
            let mut time = time.lock();
            time.stop_at(ended);
            time.stop()
        })
    }

    /// Returns the future that the guest awaits before its next slice.
    fn next_turn(&mut self, namespace: &Namespace) -> BoxFuture<'static, ()> {
        self.release();
        self.slices = self.slices.saturating_add(1);
        if let Some(recent) = &self.recent {
            recent.count(Instant::now());
        }
        if self.is_long() {
            self.turn(namespace)
        } else {
            Box::pin(yield_now())
        }
    }

    fn is_long(&self) -> bool {
        match &self.recent {
            Some(recent) => recent.are_many(Instant::now()),
            None => self.slices > FREE_SLICES,
        }
    }

    /// Waits for the permits of the slow lane.
    fn turn(&mut self, namespace: &Namespace) -> BoxFuture<'static, ()> {
        let held_permits = self.held_permits.get_or_insert_default().clone();
        let queue_time = self.queue_time.get_or_insert_default().clone();
        queue_time.lock().start_at(Instant::now());
        let namespace_gate = self
            .namespace_gate
            .get_or_insert_with(|| self.shared.namespaces.for_key(namespace));
        let namespace_gate = Arc::clone(namespace_gate);
        let turn = Arc::clone(&self.shared.turn);
        Box::pin(async move {
            // The semaphore is closed only when the worker ends, and then the guest may run on.
            let namespace_permit = namespace_gate.acquire_owned().await.ok();
            let permits = turn.acquire_owned().await.ok().zip(namespace_permit);
            // Yield after acquiring the permits. Otherwise one tick would wake all long guests, and they would run back
            // to back. tokio's yield lets the I/O driver run before this task.
            yield_now().await;
            *held_permits.lock() = permits;
            queue_time.lock().stop();
        })
    }
}

/// Called when the epoch has advanced while a guest runs.
pub(crate) fn at_tick(
    mut store: StoreContextMut<'_, Guest>,
) -> Result<UpdateDeadline, wasmtime::Error> {
    let guest = store.data();
    let is_late = Instant::now() >= guest.deadline.at;
    if guest.may_be_go && (is_late || (guest.lane.slices + 1).is_multiple_of(SLICES_PER_POSITION)) {
        store.data_mut().running_functions = go_stack::running(&store);
    }
    let guest = store.data_mut();
    if is_late {
        return Err(Stop::Timeout.into());
    }
    let turn = if guest.has_urgent_transaction() {
        guest.lane.release();
        Box::pin(yield_now())
    } else {
        guest.lane.next_turn(&guest.function.namespace)
    };
    Ok(UpdateDeadline::YieldCustom(1, turn))
}

/// Waits for a future on behalf of a guest. Meanwhile the guest leaves the slow lane, and is charged no slices. A long
/// guest must re-enter the lane before it continues. Otherwise, many guests that alternate short sleeps and short
/// bursts of work would starve the others.
///
/// The invocation's record counts this among its other calls.
pub(crate) fn wait<F: Future>(
    caller: &mut Caller<'_, Guest>,
    future: F,
) -> impl Future<Output = F::Output> {
    caller.data_mut().waits.count_call(WaitKind::Other);
    wait_as(caller, WaitKind::Other, future)
}

/// Like [`wait`], but it counts no call, and the time goes to `kind`.
pub(crate) fn wait_as<F: Future>(
    caller: &mut Caller<'_, Guest>,
    kind: WaitKind,
    future: F,
) -> impl Future<Output = F::Output> {
    caller.data_mut().restarts_read_session = true;
    wait_in_session_as(caller, kind, future)
}

/// Like [`wait`], but it counts no call, and the session of the guest's SQL reads continues.
pub(crate) fn wait_in_session<F: Future>(
    caller: &mut Caller<'_, Guest>,
    future: F,
) -> impl Future<Output = F::Output> {
    wait_in_session_as(caller, WaitKind::Other, future)
}

/// Like [`wait_in_session`], but the time goes to `kind`.
pub(crate) async fn wait_in_session_as<F: Future>(
    caller: &mut Caller<'_, Guest>,
    kind: WaitKind,
    future: F,
) -> F::Output {
    let held_permits = caller.data().lane.held_permits.clone();
    let activity = caller.data().activity.clone();
    let mut waited = false;
    let mut future = std::pin::pin!(future);
    let output = std::future::poll_fn(|cx| {
        let poll = future.as_mut().poll(cx);
        if let Some(activity) = &activity {
            activity.waiting.store(poll.is_pending(), Ordering::Relaxed);
        }
        // The timer around a guest polls it once more before it ends it.
        if poll.is_pending()
            && waited
            && caller.data().may_be_go
            && Instant::now() + TIMER_MARGIN >= caller.data().deadline.at
        {
            caller.data_mut().running_functions = go_stack::running(&*caller);
        }
        if poll.is_pending() && !waited {
            waited = true;
            caller.data_mut().running_functions.clear();
            caller.data_mut().waits.begin(kind, Instant::now);
            if let Some(held_permits) = &held_permits {
                held_permits.lock().take();
            }
        }
        poll
    })
    .await;
    // A call that returned immediately must not extend the slice, or a guest could keep the thread by calling it in a
    // loop.
    if waited {
        let guest = caller.data_mut();
        guest.waits.end(Instant::now());
        if guest.lane.is_long() && !guest.has_urgent_transaction() {
            guest.lane.turn(&guest.function.namespace).await;
        }
        caller.as_context_mut().set_epoch_deadline(1);
    }
    output
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    #[tokio::test]
    async fn namespaces_take_turns_however_many_guests_they_have() {
        let shared = Arc::new(SlowLane::default());
        let turns = [Cell::new(0), Cell::new(0)];
        let run_guest = async |tenant: usize| {
            let namespace = Namespace::parse(["busy", "other"][tenant]).unwrap();
            let mut lane = Lane::new(Arc::clone(&shared));
            while turns.iter().map(Cell::get).sum::<u32>() < 1000 {
                lane.turn(&namespace).await;
                turns[tenant].set(turns[tenant].get() + 1);
                lane.release();
            }
        };
        let guests = [0, 0, 0, 0, 0, 0, 0, 0, 0, 1].map(run_guest);
        futures::future::join_all(guests).await;
        let [busy, other] = turns.map(|turns| turns.get());
        assert!((400..=600).contains(&other), "{busy} and {other}");
    }
}
