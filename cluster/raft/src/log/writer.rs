//! The single thread that writes the log of all groups (group commit).
//!
//! It takes everything queued, writes it as one durable frame, and only then notifies the waiters. The next batch
//! accumulates during the sync, so the batch size grows with the load.

use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::{Duration, Instant};

use openraft::storage::IOFlushed;
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot};

use super::appender::Appender;
use super::engine::Op;
use super::tail::Tail;
use crate::fault::HaltReason;
use crate::metrics::Metrics;
use crate::types::Types;

/// The capacity of the operation queue. Appends wait while it is full.
pub(super) const QUEUE_LEN: usize = 1024;
/// The size limit of a batch's records. A batch has at least one append.
const BATCH_BYTES: usize = 8 << 20;

/// How long a commit waits for more entries while several writers are active, so that they share one fsync and the
/// resulting Raft messages.
const GATHER_DELAY: Duration = Duration::from_micros(250);
/// Several writers are assumed to be active once commits average this many awaited entries. Commit marks are not
/// counted, because they would make a single writer look like several and delay each of its writes.
const CONCURRENT_WRITERS_THRESHOLD: f64 = 1.5;

/// Who is notified when an operation is durable.
pub(super) enum Done {
    /// openraft is notified that the entries up to `last` are durable.
    Appended {
        callback: IOFlushed<Types>,
        tail: Arc<Mutex<Tail>>,
        last: u64,
    },
    /// The caller.
    Reply(oneshot::Sender<io::Result<()>>),
    /// There is no waiter, so the operation is deferred until the next awaited commit.
    Lazy,
}

impl Done {
    /// The number of awaited items in an operation. An append counts each entry, because openraft merges concurrent
    /// proposals into one append.
    fn awaited(&self, op: &Op) -> u64 {
        match (self, op) {
            (Self::Lazy, _) => 0,
            (Self::Appended { last, .. }, Op::Append { first, .. }) => {
                last.saturating_sub(*first).saturating_add(1)
            }
            _ => 1,
        }
    }
}

/// An operation in the queue.
pub(super) enum Request {
    /// A change of the file.
    Write { op: Op, done: Done },
    /// Writes the deferred operations and stops the thread.
    Close(oneshot::Sender<io::Result<()>>),
}

/// The writer's queue. The writer sleeps on `wake`, so a deferred operation is queued in order without waking it.
#[derive(Clone)]
pub(super) struct Queue {
    requests: mpsc::Sender<Request>,
    wake: mpsc::Sender<()>,
    /// When the write that is running began.
    pub(super) committing_since: Arc<Mutex<Option<Instant>>>,
}

impl Queue {
    /// Waits while the queue is full. Fails if the writer has stopped.
    pub(super) async fn send(&self, request: Request) -> Result<(), ()> {
        let is_lazy = matches!(&request, Request::Write { done, .. } if matches!(done, Done::Lazy));
        self.requests.send(request).await.map_err(drop)?;
        if !is_lazy || self.requests.capacity() < QUEUE_LEN / 2 {
            self.wake();
        }
        Ok(())
    }

    /// Makes the writer take what is queued, if anything.
    pub(super) fn wake(&self) {
        // If the channel is full, a wake-up is already pending.
        let _ = self.wake.try_send(());
    }
}

#[expect(
    clippy::disallowed_methods,
    reason = "the writer's own thread has nothing else to do"
)]
fn linger() {
    std::thread::sleep(GATHER_DELAY);
}

fn clone_error(error: &io::Error) -> io::Error {
    io::Error::new(error.kind(), error.to_string())
}

/// Converts a panic into an error, because the waiters would otherwise wait for ever.
fn catch_panic<T>(work: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
    catch_unwind(AssertUnwindSafe(work))
        .unwrap_or_else(|_| Err(io::Error::other("the writer of the Raft log panicked")))
}

struct Writer {
    appender: Appender,
    halt: HaltReason,
    metrics: Metrics,
    committing_since: Arc<Mutex<Option<Instant>>>,
    /// The first failure. Writing stops then, because the file's contents after the last acknowledged commit are
    /// unknown.
    failure: Option<io::Error>,
    ops: Vec<Op>,
    waiting: Vec<Done>,
    /// The number of entries in the current batch that callers are waiting for.
    awaited: u64,
    /// The exponential moving average of `awaited` per commit.
    average_awaited: f64,
}

impl Writer {
    fn gather(&mut self, op: Op, done: Done) -> usize {
        let bytes = op.size();
        self.awaited += done.awaited(&op);
        self.ops.push(op);
        self.waiting.push(done);
        bytes
    }

    fn commit(&mut self) -> io::Result<()> {
        let result = match &self.failure {
            Some(error) => Err(clone_error(error)),
            None => {
                let start = Instant::now();
                *self.committing_since.lock() = Some(start);
                let result = catch_panic(|| self.appender.commit(&self.ops));
                *self.committing_since.lock() = None;
                let metrics = &self.metrics;
                metrics.sync_seconds.observe(start.elapsed().as_secs_f64());
                metrics.batch_operations.observe(self.ops.len() as f64);
                result.map(|entries| {
                    metrics.batch_entries.observe(entries as f64);
                    metrics.log_bytes.set(self.appender.disk_bytes());
                })
            }
        };
        if let Err(error) = &result
            && self.failure.is_none()
        {
            tracing::error!(error = %error, "the Raft log cannot be written; stopping all Raft groups on this node");
            self.halt.set_io(error);
            self.failure = Some(clone_error(error));
        }
        self.average_awaited += (self.awaited as f64 - self.average_awaited) / 8.0;
        self.ops.clear();
        self.awaited = 0;
        for done in self.waiting.drain(..) {
            let result = result.as_ref().copied().map_err(clone_error);
            match done {
                Done::Appended {
                    callback,
                    tail,
                    last,
                } => {
                    if result.is_ok() {
                        tail.lock().durable_through(last);
                    }
                    callback.io_completed(result);
                }
                // The waiter may have been dropped.
                Done::Reply(reply) => drop(reply.send(result)),
                Done::Lazy => {}
            }
        }
        result
    }

    fn run(mut self, mut queue: mpsc::Receiver<Request>, mut woken: mpsc::Receiver<()>) {
        loop {
            while queue.capacity() == QUEUE_LEN && woken.blocking_recv().is_some() {}
            let Some(first) = queue.blocking_recv() else {
                break;
            };
            if self.average_awaited >= CONCURRENT_WRITERS_THRESHOLD {
                linger();
            }
            let mut next = Some(first);
            let mut bytes = 0;
            while let Some(request) = next.take() {
                match request {
                    Request::Write { op, done } => bytes += self.gather(op, done),
                    Request::Close(reply) => {
                        let result = self.finish();
                        // The caller may have stopped waiting.
                        drop(reply.send(result));
                        return;
                    }
                }
                if self.ops.len() < QUEUE_LEN && bytes < BATCH_BYTES {
                    next = queue.try_recv().ok();
                }
            }
            // Skip the fsync if the batch holds only a few deferred marks.
            if self.awaited > 0 || self.ops.len() >= QUEUE_LEN {
                drop(self.commit());
            }
        }
        // There is no caller left to notify, and a failure has been logged.
        drop(self.finish());
    }

    /// Writes the deferred operations and the close marker, and releases the files.
    fn finish(mut self) -> io::Result<()> {
        let written = if self.ops.is_empty() {
            Ok(())
        } else {
            self.commit()
        };
        let healthy = self.failure.is_none();
        written.and(catch_panic(|| self.appender.close(healthy)))
    }
}

/// Starts the thread, which runs until the log is closed or every sender is dropped.
pub(super) fn start(appender: Appender, halt: HaltReason, metrics: Metrics) -> io::Result<Queue> {
    let (requests, queue) = mpsc::channel(QUEUE_LEN);
    let (wake, woken) = mpsc::channel(1);
    let committing_since = Arc::default();
    let writer = Writer {
        committing_since: Arc::clone(&committing_since),
        appender,
        halt,
        metrics,
        failure: None,
        ops: Vec::new(),
        waiting: Vec::new(),
        awaited: 0,
        average_awaited: 1.0,
    };
    std::thread::Builder::new()
        .name("raft-log".into())
        .spawn(move || writer.run(queue, woken))?;
    Ok(Queue {
        requests,
        wake,
        committing_since,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::Position;
    use orama_proto::GroupId;

    #[tokio::test]
    async fn commit_marks_wake_the_writer_only_before_they_fill_the_queue() {
        let (requests, mut queued) = mpsc::channel(QUEUE_LEN);
        let (wake, mut woken) = mpsc::channel(1);
        let queue = Queue {
            requests,
            wake,
            committing_since: Arc::default(),
        };
        for count in 1..=QUEUE_LEN {
            let at = Position {
                term: 1,
                leader: 1,
                index: count as u64,
            };
            let op = Op::Committed {
                group: GroupId(1),
                at,
            };
            queue
                .send(Request::Write {
                    op,
                    done: Done::Lazy,
                })
                .await
                .unwrap();
            assert_eq!(woken.try_recv().is_ok(), count > QUEUE_LEN / 2);
        }
        while queued.try_recv().is_ok() {}
        queue
            .send(Request::Close(oneshot::channel().0))
            .await
            .unwrap();
        assert!(woken.try_recv().is_ok());
    }

    #[test]
    fn awaited_counts_entries_and_replies_but_not_commit_marks() {
        let group = GroupId(1);
        let at = Position {
            term: 1,
            leader: 1,
            index: 7,
        };
        assert_eq!(Done::Lazy.awaited(&Op::Committed { group, at }), 0);
        let (reply, _response) = oneshot::channel();
        assert_eq!(Done::Reply(reply).awaited(&Op::Erase { group }), 1);
        let append = Op::Append {
            group,
            first: 5,
            records: Vec::new(),
        };
        let done = Done::Appended {
            callback: IOFlushed::noop(),
            tail: Arc::default(),
            last: 7,
        };
        assert_eq!(done.awaited(&append), 3);
    }
}
