//! The queue in which invocations wait for a concurrency slot, for memory and for the CPU. It is first in, first out
//! until a function's clients give up waiting, and then serves that function's newest invocations. See `OVERVIEW.md`.

mod line;
mod patience;
mod waiter;

use std::sync::Arc;
use std::time::Instant;

use parking_lot::Mutex;
use tokio::sync::oneshot;

pub(crate) use patience::Patience;
pub(crate) use waiter::{QueueMetrics, Waiter};

use line::{Key, Line, Timing};

/// A semaphore that hands each free permit to the waiter that its [`Line`] chooses. Its users bound the number of
/// waiters and their time.
pub(crate) struct Queue {
    permits: usize,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// At least `Queue::permits` while anybody waits.
    taken: usize,
    /// Created by the first wait. A waiter is sent whether it has overtaken others.
    line: Option<Box<Line<oneshot::Sender<bool>>>>,
}

impl Queue {
    pub(crate) fn new(permits: usize) -> Self {
        Self {
            permits,
            state: Mutex::default(),
        }
    }

    /// A permit, if one is free. None is free while anybody waits.
    pub(crate) fn try_acquire(self: Arc<Self>) -> Option<Permit> {
        let mut state = self.state.lock();
        if state.taken >= self.permits {
            return None;
        }
        state.taken += 1;
        drop(state);
        Some(Permit(self))
    }

    /// A permit at once, even beyond the limit.
    pub(crate) fn force_acquire(self: Arc<Self>) -> Permit {
        self.state.lock().taken += 1;
        Permit(self)
    }

    /// Waits for a permit. The caller drops the future at `deadline`, or at any other time.
    pub(crate) async fn acquire(self: Arc<Self>, waiter: &Waiter<'_>, deadline: Instant) -> Permit {
        if let Some((mut queued, granted)) = self.take_or_enqueue(waiter, deadline) {
            // The line keeps the sender until it grants the permit.
            if granted.await == Ok(true) {
                waiter.count_overtaking();
            }
            queued.key = None;
        }
        Permit(self)
    }

    /// Takes a permit and returns `None`, or else joins the line.
    fn take_or_enqueue<'a>(
        &'a self,
        waiter: &'a Waiter<'a>,
        deadline: Instant,
    ) -> Option<(Queued<'a>, oneshot::Receiver<bool>)> {
        let mut state = self.state.lock();
        if state.taken < self.permits {
            state.taken += 1;
            return None;
        }
        let now = Instant::now();
        let since = waiter.note_waiting(now);
        let (sender, granted) = oneshot::channel();
        let line = state.line.get_or_insert_default();
        let key = line.push(waiter.patience(), Timing { since, deadline }, sender, now);
        let queued = Queued {
            queue: self,
            waiter,
            key: Some(key),
        };
        Some((queued, granted))
    }

    fn release(&self) {
        let mut state = self.state.lock();
        let is_free = state.taken <= self.permits;
        let line = state.line.as_mut().filter(|_| is_free);
        let Some(next) = line.and_then(|line| line.pop(Instant::now())) else {
            state.taken -= 1;
            return;
        };
        drop(state);
        // If the waiter is being dropped, its `Queued` passes the permit on.
        let _ = next.value.send(next.overtakes);
    }

    pub(crate) fn taken(&self) -> usize {
        self.state.lock().taken
    }
}

/// A waiter's presence in the line.
struct Queued<'a> {
    queue: &'a Queue,
    waiter: &'a Waiter<'a>,
    /// `None` once the waiter has received its permit.
    key: Option<Key>,
}

impl Drop for Queued<'_> {
    fn drop(&mut self) {
        self.waiter.note_waiting(Instant::now());
        let Some(key) = self.key else {
            return;
        };
        let mut state = self.queue.state.lock();
        let sender = state.line.as_mut().and_then(|line| line.remove(key));
        drop(state);
        if sender.is_none() {
            self.queue.release();
        }
    }
}

/// A permit of a [`Queue`], which is released when this is dropped.
pub(crate) struct Permit(Arc<Queue>);

impl Drop for Permit {
    fn drop(&mut self) {
        self.0.release();
    }
}

#[cfg(test)]
mod tests;
