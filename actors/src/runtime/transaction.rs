//! What the runtime does for a guest's open SQL transaction, which other writes of its database wait for.

use std::future::Future;
use std::sync::Arc;

use super::guest::Guest;

/// The slot for an invocation's interactive transaction. Each method does nothing while it is empty.
pub(crate) trait OpenTransaction: std::fmt::Debug + Send + Sync {
    /// Whether the transaction has just got the database's lock, so that its guest should not queue for the thread.
    fn is_urgent(&self) -> bool;

    /// Lets other writes go ahead.
    fn release_lock(&self);

    /// Rolls it back, and returns whether it was open.
    fn abandon(&self) -> bool;
}

impl Guest {
    pub(super) fn has_urgent_transaction(&self) -> bool {
        self.transaction.as_ref().is_some_and(|it| it.is_urgent())
    }

    /// Call this when an invocation or an object's event has ended.
    pub(super) fn abandon_transaction(&mut self) {
        if self.transaction.as_ref().is_some_and(|it| it.abandon()) {
            self.log
                .warn("an SQL transaction was left open, and is rolled back");
        }
    }
}

/// Awaits something that the client decides. If it is not ready, the lock is released, so that a slow client cannot
/// stop the namespace's writes.
pub(crate) async fn without_lock<F: Future>(
    mut transaction: Option<Arc<dyn OpenTransaction>>,
    future: F,
) -> F::Output {
    let mut future = std::pin::pin!(future);
    std::future::poll_fn(|cx| {
        let poll = future.as_mut().poll(cx);
        if let Some(transaction) = transaction.take_if(|_| poll.is_pending()) {
            transaction.release_lock();
        }
        poll
    })
    .await
}
