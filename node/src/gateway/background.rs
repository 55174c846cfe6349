//! Tasks that outlive their connection, such as an invocation's `waitUntil` or a WebSocket's close handler.
//!
//! A draining HTTP thread stops as soon as it has no connection, and drops its tasks. To prevent that, one closed
//! connection stays counted as open until the tasks have finished.

use std::cell::Cell;

use tokio::sync::watch;

thread_local! {
    /// Counts the running tasks: each task holds a receiver of this channel.
    static TASKS: watch::Sender<()> = watch::Sender::new(());
    static IS_KEPT_ALIVE: Cell<bool> = const { Cell::new(false) };
}

/// Makes a drain wait for this thread until it is dropped. It must exist before the task's connection closes.
pub(super) struct Running {
    _counted: watch::Receiver<()>,
}

impl Running {
    pub(super) fn begin() -> Self {
        Self {
            _counted: TASKS.with(watch::Sender::subscribe),
        }
    }
}

/// Runs a task on this thread. A drain waits for it as for a request.
pub(super) fn spawn(task: impl Future<Output = ()> + 'static) {
    let running = Running::begin();
    actix_web::rt::spawn(async move {
        task.await;
        drop(running);
    });
}

/// Called when a connection has closed. Waits for this thread's tasks, unless another connection is already waiting for
/// them.
pub(super) async fn keep_thread() {
    if TASKS.with(watch::Sender::is_closed) || IS_KEPT_ALIVE.replace(true) {
        return;
    }
    TASKS.with(watch::Sender::clone).closed().await;
    IS_KEPT_ALIVE.set(false);
}
