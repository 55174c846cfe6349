//! Runs a future on a blocking thread, and gives up when its runtime shuts down.
//!
//! With tokio's own `block_on`, a timer panics then.

use std::future::{Future, pending, poll_fn};
use std::pin::pin;
use std::sync::Arc;
use std::task::{Poll, Waker};

use parking_lot::Mutex;
use tokio::runtime::Handle;

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("this node is shutting down")]
pub(crate) struct Stopped;

/// The waker of the blocking thread, or `None` once the runtime shuts down. It is locked during each poll.
type Running = Arc<Mutex<Option<Waker>>>;

/// A runtime drops its tasks before it stops its timers, so a task that holds this learns of the shutdown in time.
struct StopOnDrop(Running);

impl Drop for StopOnDrop {
    fn drop(&mut self) {
        if let Some(waker) = self.0.lock().take() {
            waker.wake();
        }
    }
}

/// Call it only within `spawn_blocking`.
pub(crate) fn block_on<F: Future>(future: F) -> Result<F::Output, Stopped> {
    let running = Arc::new(Mutex::new(Some(Waker::noop().clone())));
    let stop = StopOnDrop(Arc::clone(&running));
    let watcher = tokio::spawn(async move {
        let _stop = stop;
        pending::<()>().await;
    });
    let mut future = pin!(future);
    let output = Handle::current().block_on(poll_fn(|context| {
        let mut running = running.lock();
        let Some(waker) = running.as_mut() else {
            return Poll::Ready(Err(Stopped));
        };
        waker.clone_from(context.waker());
        future.as_mut().poll(context).map(Ok)
    }));
    watcher.abort();
    output
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;
    use std::time::Duration;

    use tokio::runtime::Builder;

    use super::*;

    #[test]
    fn a_shutdown_ends_a_timer_without_a_panic() {
        for mut builder in [Builder::new_current_thread(), Builder::new_multi_thread()] {
            let runtime = builder.enable_time().build().unwrap();
            let (started, has_started) = mpsc::channel();
            let (results, ended) = mpsc::channel();
            runtime.spawn_blocking(move || {
                results.send(block_on(async { 1 })).unwrap();
                let interrupted = block_on(async {
                    started.send(()).unwrap();
                    tokio::time::sleep(Duration::from_secs(3600)).await;
                    2
                });
                results.send(interrupted).unwrap();
                results.send(block_on(async { 3 })).unwrap();
            });
            has_started.recv().unwrap();
            drop(runtime);
            assert_eq!(Vec::from_iter(ended), [Ok(1), Err(Stopped), Err(Stopped)]);
        }
    }
}
