//! The threads for invocations from other nodes and for events. Functions take CPU time, so they never run on
//! the threads of the mesh, and HTTP threads have their own work.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use actix::Arbiter;
use parking_lot::Mutex;

use crate::invoke::worker::Invoker;

/// One thread for each core, each with its worker.
pub(super) struct Threads(Vec<Thread>);

struct Thread {
    handle: actix::ArbiterHandle,
    /// Invocations that the thread was given and that have not ended.
    busy: Arc<AtomicUsize>,
    /// Kept to end the thread.
    arbiter: Mutex<Option<Arbiter>>,
}

/// Counts as an invocation of its thread until dropped.
pub(super) struct RunningJob(Arc<AtomicUsize>);

impl Drop for RunningJob {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

impl Threads {
    /// Starts the threads on the current actix system.
    pub(super) fn start(invoker: &Arc<Invoker>) -> std::io::Result<Self> {
        let count = std::thread::available_parallelism().map_or(1, usize::from);
        let thread = |number| {
            let arbiter = Arbiter::try_new()?;
            let invoker = Arc::clone(invoker);
            arbiter.spawn_fn(move || invoker.workers.start_forwarded(number));
            Ok(Thread {
                handle: arbiter.handle(),
                busy: Arc::default(),
                arbiter: Mutex::new(Some(arbiter)),
            })
        };
        (0..count).map(thread).collect::<Result<_, _>>().map(Self)
    }

    /// Runs `job` on the thread with the fewest jobs. The job may keep the guard for longer. Returns false if the
    /// threads have stopped. The concurrency limit bounds the number of jobs.
    pub(super) fn run(&self, job: impl FnOnce(RunningJob) + Send + 'static) -> bool {
        let job_count = |thread: &&Thread| thread.busy.load(Ordering::Relaxed);
        let Some(thread) = self.0.iter().min_by_key(job_count) else {
            return false;
        };
        thread.busy.fetch_add(1, Ordering::Relaxed);
        let busy = RunningJob(Arc::clone(&thread.busy));
        thread.handle.spawn_fn(move || job(busy))
    }

    /// Stops the threads and drops their tasks.
    pub(super) fn stop(&self) {
        for thread in &self.0 {
            if let Some(arbiter) = thread.arbiter.lock().take() {
                arbiter.stop();
            }
        }
    }
}
