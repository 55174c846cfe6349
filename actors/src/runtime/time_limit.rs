//! Ends a guest whose time is up.
//!
//! Most invocations end at their function's timeout. A long request (`long_requests: true`, or a streamed body) may
//! pass it. Its other limits are first checked at that timeout, so it costs next to nothing if it ends earlier.
//! A WebSocket upgrade is a long request while its guest reads a socket that it has accepted.

mod sockets;

use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::Poll;
use std::time::{Duration, Instant};

use orama_proto::function::FunctionVersion;
use orama_proto::metrics::Metric;
use prometheus::{IntGauge, Registry};
use rustix::time::{ClockId, clock_gettime};

use super::HttpExchange;
use super::call::Call;
use super::failure::Failure;
use super::waiting::packing_cpu_time;
use sockets::SocketWatch;

/// How often a request that is past its timeout is checked.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The first polls of a guest are not measured, because reading the CPU clock is a system call. A poll lasts one tick
/// at most, so this adds a few milliseconds to the limit.
const UNMEASURED_POLLS: u32 = 16;
/// How much later than [`TimeLimit`] the guest's own deadline is, so that the error names the limit that was reached.
const DEADLINE_MARGIN: Duration = Duration::from_secs(5);

/// Why a long request was ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum LongRequestLimit {
    #[error("it used {} s of CPU time, the limit that its `timeout` sets", .0.as_secs())]
    CpuTime(Duration),
    #[error("the request lasted {} s, the longer of --max-request-duration and its `timeout`", .0.as_secs())]
    Total(Duration),
    #[error("its function was disabled or deleted, or its namespace was suspended")]
    Withdrawn,
}

type CurrentVersion = dyn Fn(&FunctionVersion) -> Option<u64> + Send + Sync;

/// A node's rules for requests that last longer than their function's timeout.
pub struct LongRequests {
    max_duration: Duration,
    current_version: Box<CurrentVersion>,
    sockets: sockets::Metrics,
    is_draining: AtomicBool,
    past_timeout: IntGauge,
}

impl LongRequests {
    /// `current_version` returns the version that new requests get in place of the given one. A request continues past
    /// its timeout only while there is one.
    pub(crate) fn new(
        max_duration: Duration,

        current_version: impl Fn(&FunctionVersion) -> Option<u64> + Send + Sync + 'static,
        registry: &Registry,
    ) -> Result<Arc<Self>, prometheus::Error> {
        let past_timeout = IntGauge::register(
            registry,
            "orama_invocations_long_running",
            "HTTP invocations that have run for longer than their function's timeout.",
            (),
        )?;
        Ok(Arc::new(Self {
            max_duration,
            current_version: Box::new(current_version),
            sockets: sockets::Metrics::register(registry)?,
            is_draining: AtomicBool::new(false),
            past_timeout,
        }))
    }

    /// Closes the sockets that guests serve. The gateway closes its own, but an object may hold one to a service.
    pub(crate) fn begin_drain(&self) {
        self.is_draining.store(true, Ordering::Relaxed);
    }

    fn is_draining(&self) -> bool {
        self.is_draining.load(Ordering::Relaxed)
    }

    /// The longest wall time of one attempt.
    pub(crate) fn max_duration(&self, timeout: Duration) -> Duration {
        self.max_duration.max(timeout)
    }
}

impl Call {
    /// The time after which the guest is stopped, whatever it does.
    pub(super) fn time_to_deadline(&self) -> Duration {
        match &self.long_requests {
            Some(rules) => rules.max_duration(self.timeout()) + DEADLINE_MARGIN,
            None => self.timeout(),
        }
    }
}

/// The time that one attempt may take.
pub(super) enum TimeLimit {
    Timeout(Duration),
    Long(LongRequest),
}

impl TimeLimit {
    pub(super) fn of(call: &Call) -> Self {
        match &call.long_requests {
            None => Self::Timeout(call.timeout()),
            Some(rules) => Self::Long(LongRequest {
                rules: Arc::clone(rules),
                function: Arc::clone(&call.function),
                http: call.client.clone(),
                socket: SocketWatch::of(rules, call),
                is_past_timeout: false,
            }),
        }
    }

    /// Runs the guest until it ends or its time is up. This also stops a guest that computes, since it yields at each
    /// tick.
    pub(super) async fn enforce<F: Future>(self, guest: Pin<&mut F>) -> Result<F::Output, Failure> {
        match self {
            Self::Timeout(limit) => tokio::time::timeout(limit, guest)
                .await
                .map_err(|_| Failure::Timeout),
            Self::Long(mut request) => request.supervise(guest).await,
        }
    }
}

/// An attempt that may pass its timeout.
pub(super) struct LongRequest {
    rules: Arc<LongRequests>,
    function: Arc<FunctionVersion>,
    http: Option<Arc<HttpExchange>>,
    socket: Option<Box<SocketWatch>>,
    is_past_timeout: bool,
}

impl LongRequest {
    fn timeout(&self) -> Duration {
        Duration::from_secs(u64::from(self.function.spec.timeout_seconds))
    }

    async fn supervise<F: Future>(&mut self, mut guest: Pin<&mut F>) -> Result<F::Output, Failure> {
        let started = Instant::now();
        let timeout = self.timeout();
        let mut cpu = CpuUse::default();
        let mut next_check = match self.socket {
            Some(_) => started + CHECK_INTERVAL.min(timeout),
            None => started + timeout,
        };
        let mut timer = pin!(tokio::time::sleep_until(next_check.into()));
        poll_fn(|cx| {
            if let Poll::Ready(output) = cpu.measure(|| guest.as_mut().poll(cx)) {
                return Poll::Ready(Ok(output));
            }
            if let Some(socket) = &mut self.socket {
                socket.admit();
                // The limit is meant for a guest that is stuck, and not for the sum of many cheap messages.
                if socket.take_new_message() {
                    cpu.used = Duration::ZERO;
                }
            }
            if cpu.used >= timeout {
                return Poll::Ready(Err(Failure::Long(LongRequestLimit::CpuTime(timeout))));
            }
            // The timer only wakes the task. It stays pending while a busy guest uses up tokio's budget of each poll.
            let now = Instant::now();
            if now >= next_check {
                next_check = match self.check(started, now) {
                    Ok(next_check) => next_check,
                    Err(failure) => return Poll::Ready(Err(failure)),
                };
                timer.as_mut().reset(next_check.into());
            }
            if timer.as_mut().poll(cx).is_ready() {
                cx.waker().wake_by_ref();
            }
            Poll::Pending
        })
        .await
    }

    /// Checks the limits on wall time. Returns the time of the next check.
    fn check(&mut self, started: Instant, now: Instant) -> Result<Instant, Failure> {
        let timeout = self.timeout();
        let timeout_at = self.last_activity(now).unwrap_or(started).max(started) + timeout;
        if now >= timeout_at {
            return Err(Failure::Timeout);
        }
        let total = self.rules.max_duration(timeout);
        if let Some(socket) = &self.socket {
            socket.check((started + total).saturating_duration_since(now));
        }
        if now < started + timeout {
            return Ok((started + timeout).min(now + CHECK_INTERVAL));
        }
        if now >= started + total {
            return Err(Failure::Long(LongRequestLimit::Total(total)));
        }
        if (self.rules.current_version)(&self.function).is_none() {
            return Err(Failure::Long(LongRequestLimit::Withdrawn));
        }
        if !self.is_past_timeout {
            self.is_past_timeout = true;
            self.rules.past_timeout.inc();
        }
        Ok(timeout_at.min(started + total).min(now + CHECK_INTERVAL))
    }

    /// The last moment that restarts the timeout: the guest received a part of a streamed body, served a socket or,
    /// with `long_requests`, a client waited for the response.
    fn last_activity(&self, now: Instant) -> Option<Instant> {
        let http = self.http.as_deref();
        let client_waited = || http.and_then(HttpExchange::closed_at).unwrap_or(now);
        let client_waited = self.function.spec.options.long_requests.then(client_waited);
        let served_socket = http.and_then(|http| http.served_socket_at(now));
        let body_progress = http.and_then(HttpExchange::body_progress);
        client_waited.max(served_socket).max(body_progress)
    }
}

impl Drop for LongRequest {
    fn drop(&mut self) {
        if self.is_past_timeout {
            self.rules.past_timeout.dec();
        }
    }
}

/// The CPU time of a guest's polls. Its operations are tasks of their own, so they are not included. Nor is packing.
#[derive(Default)]
struct CpuUse {
    polls: u32,
    used: Duration,
}

impl CpuUse {
    fn measure<T>(&mut self, poll: impl FnOnce() -> T) -> T {
        let now = || {
            let of_thread =
                Duration::try_from(clock_gettime(ClockId::ThreadCPUTime)).unwrap_or_default();
            of_thread.saturating_sub(packing_cpu_time())
        };
        let before = (self.polls >= UNMEASURED_POLLS).then(now);
        self.polls = self.polls.saturating_add(1);
        let output = poll();
        if let Some(before) = before {
            self.used += now().saturating_sub(before);
        }
        output
    }
}
