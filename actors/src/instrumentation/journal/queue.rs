//! The journal's queue: every invocation adds to it, and the actor empties it.
//!
//! A record wakes the actor only when it is the first of a batch or fills one. Waking it for each record would
//! cost every invocation a system call and the machine two thread switches, although the actor waits for a
//! whole batch anyway.

use orama_proto::invocation::InvocationRecord;
use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};
use tokio::time::Instant;

/// The records in the queue.
#[derive(Default)]
struct State {
    records: Vec<InvocationRecord>,
    /// Callers of `flush` that wait for all earlier records to be written.
    flushes: Vec<oneshot::Sender<()>>,
    closed: bool,
}

/// A queue with many writers and one reader.
pub(super) struct Queue {
    /// Locked only to add or swap records, never during slow work.
    state: Mutex<State>,
    wake: Notify,
    /// The maximum number of queued records.
    capacity: usize,
    /// Records in a batch.
    batch: usize,
}

impl Queue {
    pub(super) fn new(capacity: usize, batch: usize) -> Self {
        Self {
            state: Mutex::new(State::default()),
            wake: Notify::new(),
            capacity,
            batch: batch.max(1),
        }
    }

    /// Adds a record. Returns it when the queue is full or closed.
    pub(super) fn push(&self, record: InvocationRecord) -> Result<(), Box<InvocationRecord>> {
        let mut state = self.state.lock();
        if state.closed || state.records.len() >= self.capacity {
            return Err(Box::new(record));
        }
        state.records.push(record);
        let count = state.records.len();
        drop(state);
        if count == 1 || count == self.batch {
            self.wake.notify_one();
        }
        Ok(())
    }

    /// Resolves when all earlier records are written. `None` when the queue is closed.
    pub(super) fn flush(&self) -> Option<oneshot::Receiver<()>> {
        let (sender, receiver) = oneshot::channel();
        let mut state = self.state.lock();
        if state.closed {
            return None;
        }
        state.flushes.push(sender);
        drop(state);
        self.wake.notify_one();
        Some(receiver)
    }

    /// Stops accepting records. The reader drains the queue and exits.
    pub(super) fn close(&self) {
        self.state.lock().closed = true;
        self.wake.notify_one();
    }

    pub(super) fn is_closed(&self) -> bool {
        self.state.lock().closed
    }

    /// Waits until there is something to do. Returns false when the queue is closed and empty.
    pub(super) async fn ready(&self) -> bool {
        loop {
            {
                let state = self.state.lock();
                if !state.records.is_empty() || !state.flushes.is_empty() {
                    return true;
                }
                if state.closed {
                    return false;
                }
            }
            self.wake.notified().await;
        }
    }

    /// Waits until a batch is full, a flush is requested, or `deadline` has passed.
    pub(super) async fn wait_for_batch(&self, deadline: Instant) {
        loop {
            {
                let state = self.state.lock();
                let is_full = state.records.len() >= self.batch;
                if is_full || !state.flushes.is_empty() || state.closed {
                    return;
                }
            }
            let woken = tokio::time::timeout_at(deadline, self.wake.notified());
            if woken.await.is_err() {
                return;
            }
        }
    }

    /// Takes one batch. If that empties the queue, also takes the flush waiters. The preallocated `spare` becomes the
    /// new buffer, because growing a vector under the lock would delay invocations.
    pub(super) fn take(
        &self,
        spare: Vec<InvocationRecord>,
    ) -> (Vec<InvocationRecord>, Vec<oneshot::Sender<()>>) {
        let mut state = self.state.lock();
        if state.records.len() > self.batch {
            let rest = state.records.split_off(self.batch);
            let batch = std::mem::replace(&mut state.records, rest);
            return (batch, Vec::new());
        }
        (
            std::mem::replace(&mut state.records, spare),
            std::mem::take(&mut state.flushes),
        )
    }
}
