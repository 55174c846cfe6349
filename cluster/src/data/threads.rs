//! The thread pool for reads, since SQLite blocks its thread.
//!
//! With 10 µs reads and 64 readers on two cores, this pool has 1.4 to 1.8 times the throughput of tokio's blocking
//! pool (at 30 µs there is no difference). Threads start on demand, up to the concurrency limit of reads
//! (`limiter`), and exit when idle.

use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Condvar, Mutex};
use tokio::sync::oneshot;

use orama_sql::SQL_STACK_BYTES;

/// A thread without work ends after this long.
const IDLE_TIMEOUT: Duration = Duration::from_secs(10);

type Work = Box<dyn FnOnce() + Send>;

/// The thread pool. Its threads exit when it is dropped.
pub(super) struct Threads {
    shared: Arc<Shared>,
    max: usize,
}

#[derive(Default)]
struct Shared {
    state: Mutex<State>,
    ready: Condvar,
}

#[derive(Default)]
struct State {
    queue: VecDeque<Work>,
    threads: usize,
    idle: usize,
    stop: bool,
}

impl Drop for Threads {
    fn drop(&mut self) {
        self.shared.state.lock().stop = true;
        self.shared.ready.notify_all();
    }
}

impl Threads {
    /// Creates a pool of up to `max` threads. The caller must bound the queued work.
    pub(super) fn new(max: usize) -> Self {
        Self {
            shared: Arc::default(),
            max,
        }
    }

    /// Runs `work`; `None` when it panicked, or no thread could be started.
    pub(super) async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Option<T> {
        let (sender, receiver) = oneshot::channel();
        self.submit(Box::new(move || {
            // The caller may have stopped waiting.
            let _ = sender.send(work());
        }));
        receiver.await.ok()
    }

    /// Runs `work` without waiting for it.
    pub(super) fn submit(&self, work: Work) {
        let mut state = self.shared.state.lock();
        state.queue.push_back(work);
        // A notified thread counts as idle until it wakes. Each job needs its own idle thread, or it would wait behind
        // another job.
        if state.idle >= state.queue.len() {
            drop(state);
            self.shared.ready.notify_one();
            return;
        }
        if state.threads >= self.max {
            return;
        }
        state.threads += 1;
        drop(state);
        let shared = Arc::clone(&self.shared);
        let thread = std::thread::Builder::new()
            .name("orama-read".into())
            .stack_size(SQL_STACK_BYTES);
        if let Err(error) = thread.spawn(move || shared.work()) {
            let mut state = self.shared.state.lock();
            state.threads -= 1;
            if state.threads == 0 {
                // No thread exists to run the queued work.
                state.queue.clear();
            }
            drop(state);
            tracing::error!(%error, "cannot start a reader thread");
        }
    }
}

impl Shared {
    fn work(&self) {
        let mut state = self.state.lock();
        loop {
            if let Some(work) = state.queue.pop_front() {
                drop(state);
                // The closed channel reports a panic to the caller, and the panic hook has logged it.
                let _ = catch_unwind(AssertUnwindSafe(work));
                state = self.state.lock();
                continue;
            }
            if state.stop {
                break;
            }
            state.idle += 1;
            let waited = self.ready.wait_for(&mut state, IDLE_TIMEOUT);
            state.idle -= 1;
            if waited.timed_out() && state.queue.is_empty() {
                break;
            }
        }
        state.threads -= 1;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::mpsc;

    #[tokio::test]
    async fn jobs_do_not_queue_below_the_thread_limit() {
        let threads = Threads::new(3);
        assert_eq!(threads.run(|| 1).await, Some(1));
        let mut gates = Vec::new();
        let mut blocked_jobs = Vec::new();
        for _ in 0..2 {
            let (open, gate) = mpsc::channel::<()>();
            gates.push(open);
            let mut run = Box::pin(threads.run(move || gate.recv().is_err()));
            assert!(futures::poll!(&mut run).is_pending());
            blocked_jobs.push(run);
        }
        assert_eq!(threads.run(|| 2).await, Some(2), "the third thread is free");
        assert_eq!(threads.shared.state.lock().threads, 3);
        drop(gates);
        for run in blocked_jobs {
            assert_eq!(run.await, Some(true));
        }
    }

    #[tokio::test]
    async fn panicking_job_returns_none_and_keeps_its_thread() {
        let threads = Threads::new(1);
        assert_eq!(threads.run(|| panic!("on purpose")).await, None::<()>);
        assert_eq!(threads.run(|| 3).await, Some(3));
        let shared = Arc::clone(&threads.shared);
        drop(threads);
        while shared.state.lock().threads > 0 {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    }
}
