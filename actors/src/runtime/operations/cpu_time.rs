//! Measures the CPU time of operations, such as decompression. Only polls of the guest's future are billed, and
//! operations run in separate tasks, so their time is added to one of the guest's polls.

use std::cell::Cell;
use std::future::poll_fn;
use std::pin::Pin;
use std::time::Duration;

use parking_lot::Mutex;
use rustix::time::{ClockId, clock_gettime};

thread_local! {
    static UNBILLED: Cell<Duration> = const { Cell::new(Duration::ZERO) };
}

/// Takes the CPU time that the operations of the guest just polled have used.
pub(crate) fn take_unbilled() -> Duration {
    UNBILLED.take()
}

/// The time that one invocation's operations have used and that is not billed yet.
#[derive(Default)]
pub(crate) struct CpuTime(Mutex<Duration>);

impl CpuTime {
    pub(crate) fn total(&self) -> Duration {
        *self.0.lock()
    }

    pub(crate) async fn measure<F: Future>(&self, mut task: Pin<Box<F>>) -> F::Output {
        let now = || Duration::try_from(clock_gettime(ClockId::ThreadCPUTime)).unwrap_or_default();
        poll_fn(|cx| {
            let before = now();
            let poll = task.as_mut().poll(cx);
            *self.0.lock() += now().saturating_sub(before);
            poll
        })
        .await
    }

    /// Adds the measured time to the current poll's bill. Call it only while this guest is polled, or another guest is
    /// billed.
    pub(super) fn hand_over(&self) {
        UNBILLED.set(UNBILLED.get() + std::mem::take(&mut *self.0.lock()));
    }
}
