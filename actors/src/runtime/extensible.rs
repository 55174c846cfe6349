//! Runs a guest with a movable deadline and a completion callback. Workflows need both, and Durable Objects the first.

use std::future::{Future, poll_fn};
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Instant;

use orama_proto::invocation::Lineage;
use parking_lot::Mutex;

use super::call::{BoxFuture, Outcome};
use super::guest::{Guest, HostState};

/// Runs after the guest has ended, and may change its outcome.
pub(crate) type Epilogue =
    Box<dyn for<'a> FnOnce(&'a mut HostState, &'a mut Outcome) -> BoxFuture<'a, ()> + Send>;

/// The additional state of a guest with a movable deadline.
pub(crate) struct Extension {
    /// A copy of the guest's deadline, which can be read while the guest runs.
    deadline: Arc<Mutex<Instant>>,
    pub(crate) epilogue: Option<Epilogue>,
    /// Since when an object runs an event during which it takes no other.
    pub(super) exclusive_since: Option<Instant>,
    /// What an object continues with after its next wait, unless an event starts first.
    pub(crate) background_lineage: Option<Lineage>,
}

impl Guest {
    /// Makes the deadline movable, and returns it.
    pub(super) fn extend(&mut self) -> Arc<Mutex<Instant>> {
        let deadline = Arc::new(Mutex::new(self.deadline.at));
        self.extension = Some(Extension {
            deadline: Arc::clone(&deadline),
            epilogue: None,
            exclusive_since: None,
            background_lineage: None,
        });
        deadline
    }

    /// Moves the deadline. Does nothing unless the deadline was made movable.
    pub(crate) fn move_deadline(&mut self, to: Instant) {
        if let Some(extension) = &self.extension {
            self.deadline.at = to;
            *extension.deadline.lock() = to;
        }
    }
}

/// The future's result, or `None` at the deadline. Only `future` moves the deadline, so resetting the timer after each
/// poll is enough.
pub(super) async fn until<F: Future>(deadline: &Mutex<Instant>, future: F) -> Option<F::Output> {
    let mut future = pin!(future);
    let mut timer = pin!(tokio::time::sleep_until(Instant::now().into()));
    poll_fn(|cx| {
        if let Poll::Ready(output) = future.as_mut().poll(cx) {
            return Poll::Ready(Some(output));
        }
        timer.as_mut().reset((*deadline.lock()).into());
        timer.as_mut().poll(cx).map(|()| None)
    })
    .await
}
