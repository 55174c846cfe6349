//! Bills the CPU time of guests that no [`Meter`](super::Meter) measures, usually without a system call.

use std::cell::Cell;
use std::future::{Future, poll_fn};
use std::pin::Pin;
use std::time::{Duration, Instant};

use rustix::time::ClockId;

use super::{CHEAP, cpu_time};
use crate::instrumentation::metering::FunctionAccount;
use crate::runtime::operations;

thread_local! {
    /// The last value that was read from this thread's CPU clock.
    static LAST_READING: Cell<Duration> = const { Cell::new(Duration::ZERO) };
}

/// Reads this thread's CPU clock, which is a system call.
pub(crate) fn thread_cpu_time() -> Duration {
    let now = cpu_time(ClockId::ThreadCPUTime);
    LAST_READING.set(now);
    now
}

/// Counts an invocation, and bills the wall time of each poll of its guest. Waiting between polls is not billed.
pub(crate) fn billed<F: Future>(
    account: &FunctionAccount,
    guest: Pin<&mut F>,
) -> impl Future<Output = F::Output> {
    account.started();
    bill_polls(account, guest)
}

/// Like [`billed`], but counts no invocation.
pub(crate) fn bill_polls<F: Future>(
    account: &FunctionAccount,
    mut guest: Pin<&mut F>,
) -> impl Future<Output = F::Output> {
    poll_fn(move |context| {
        let started_at = Instant::now();
        let poll = guest.as_mut().poll(context);
        let mut time = started_at.elapsed();
        if time > CHEAP {
            // Wall time includes preemption, so cap it at the thread's CPU time since the previous reading.
            let previous_reading = LAST_READING.get();
            time = time.min(thread_cpu_time().saturating_sub(previous_reading));
        }
        account.used_cpu(time + operations::take_unbilled());
        poll
    })
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use orama_proto::{FunctionName, Namespace};

    use super::*;
    use crate::instrumentation::metering::{Metering, Quantity};

    const WORK: Duration = Duration::from_millis(10);
    const PAUSE: Duration = Duration::from_millis(200);

    #[tokio::test]
    async fn cpu_time_is_billed_per_poll_but_waiting_is_not() {
        let metering = Metering::default();
        let namespace = Namespace::parse("shop");
        let name = FunctionName::parse("f");
        let account = metering.function(&namespace.unwrap(), &name.unwrap());
        let mut midway_cursor = metering.cursor();
        let mut final_cursor = metering.cursor();
        let now = || cpu_time(ClockId::ThreadCPUTime);
        let start = thread_cpu_time();
        let guest = pin!(async {
            let until = now() + WORK;
            while now() < until {}
            tokio::time::sleep(PAUSE).await;
            let billed_midway = midway_cursor.take()[0].1[Quantity::CpuMicros];
            std::thread::park_timeout(PAUSE);
            Duration::from_micros(billed_midway)
        });
        let billed_midway = billed(&account, guest).await;
        let totals = final_cursor.take()[0].1;
        let billed_total = Duration::from_micros(totals[Quantity::CpuMicros]);
        assert!(billed_midway >= WORK.mul_f64(0.99), "{billed_midway:?}");
        assert!(billed_total <= now() - start + WORK, "{billed_total:?}");
        assert_eq!(totals[Quantity::Invocations], 1);
    }
}
