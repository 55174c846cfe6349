//! Tasks that outlive their connection, such as an invocation's `waitUntil`.
//!
//! A draining HTTP thread stops as soon as it has no connection, and drops its tasks. So while it has such tasks, one
//! of its closed connections keeps counting as open.

use std::cell::Cell;

use tokio::sync::watch;

thread_local! {
    /// Each task holds a receiver.
    static TASKS: watch::Sender<()> = watch::Sender::new(());
    static IS_KEPT: Cell<bool> = const { Cell::new(false) };
}

/// Runs a task on this thread. A drain waits for it as for a request.
pub(super) fn spawn(task: impl Future<Output = ()> + 'static) {
    let running = TASKS.with(watch::Sender::subscribe);
    actix_web::rt::spawn(async move {
        task.await;
        drop(running);
    });
}

/// Called when a connection has closed. Waits for this thread's tasks, unless another connection does.
pub(super) async fn keep_thread() {
    if TASKS.with(watch::Sender::is_closed) || IS_KEPT.replace(true) {
        return;
    }
    TASKS.with(watch::Sender::clone).closed().await;
    IS_KEPT.set(false);
}
