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
struct Waiting {
    records: Vec<InvocationRecord>,
    /// Callers that wait until all records before their call are written, so that they can read them.
    flushes: Vec<oneshot::Sender<()>>,
    closed: bool,
}

/// A queue with many writers and one reader.
pub(super) struct Queue {
    /// Locked only to add or swap records, never during slow work.
    waiting: Mutex<Waiting>,
    wake: Notify,
    /// Most records in the queue.
    capacity: usize,
    /// Records in a batch.
    batch: usize,
}

impl Queue {
    pub(super) fn new(capacity: usize, batch: usize) -> Self {
        Self {
            waiting: Mutex::new(Waiting::default()),
            wake: Notify::new(),
            capacity,
            batch: batch.max(1),
        }
    }

    /// Adds a record. Returns it when the queue is full or closed.
    pub(super) fn push(&self, record: InvocationRecord) -> Result<(), Box<InvocationRecord>> {
        let mut waiting = self.waiting.lock();
        if waiting.closed || waiting.records.len() >= self.capacity {
            return Err(Box::new(record));
        }
        waiting.records.push(record);
        let count = waiting.records.len();
        drop(waiting);
        if count == 1 || count == self.batch {
            self.wake.notify_one();
        }
        Ok(())
    }

    /// Resolves when all earlier records are written. `None` when the queue is closed.
    pub(super) fn flush(&self) -> Option<oneshot::Receiver<()>> {
        let (done, when) = oneshot::channel();
        let mut waiting = self.waiting.lock();
        if waiting.closed {
            return None;
        }
        waiting.flushes.push(done);
        drop(waiting);
        self.wake.notify_one();
        Some(when)
    }

    /// Accepts no more records. The reader takes those that are left and ends.
    pub(super) fn close(&self) {
        self.waiting.lock().closed = true;
        self.wake.notify_one();
    }

    pub(super) fn is_closed(&self) -> bool {
        self.waiting.lock().closed
    }

    /// Waits until there is something to do. Returns false when the queue is closed and empty.
    pub(super) async fn ready(&self) -> bool {
        loop {
            {
                let waiting = self.waiting.lock();
                if !waiting.records.is_empty() || !waiting.flushes.is_empty() {
                    return true;
                }
                if waiting.closed {
                    return false;
                }
            }
            self.wake.notified().await;
        }
    }

    /// Waits until a batch is full, somebody waits for the disk, or it is `until`.
    pub(super) async fn wait_for_batch(&self, until: Instant) {
        loop {
            {
                let waiting = self.waiting.lock();
                let full = waiting.records.len() >= self.batch;
                if full || !waiting.flushes.is_empty() || waiting.closed {
                    return;
                }
            }
            if tokio::time::timeout_at(until, self.wake.notified())
                .await
                .is_err()
            {
                return;
            }
        }
    }

    /// Takes one batch, with the callers that wait for it if it is the last. Further records go into `spare`,
    /// an empty vector with enough capacity, because growing one under the lock would delay invocations.
    pub(super) fn take(
        &self,
        spare: Vec<InvocationRecord>,
    ) -> (Vec<InvocationRecord>, Vec<oneshot::Sender<()>>) {
        let mut waiting = self.waiting.lock();
        if waiting.records.len() > self.batch {
            let rest = waiting.records.split_off(self.batch);
            let batch = std::mem::replace(&mut waiting.records, rest);
            return (batch, Vec::new());
        }
        (
            std::mem::replace(&mut waiting.records, spare),
            std::mem::take(&mut waiting.flushes),
        )
    }
}
