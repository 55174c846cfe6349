//! Holds work on a node that has probably missed changes of the metadata: it has woken from a pause, or was removed.
//!
//! A thread that does nothing else notes the time. Load delays tasks and other threads, but only a stopped process or
//! machine keeps this one from running for seconds.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use orama_proto::{ApiError, ErrorCode};
use prometheus::IntCounter;
use rustix::time::{ClockId, clock_gettime};
use tokio::sync::{Notify, watch};

use super::MetaStore;

const TICK: Duration = Duration::from_millis(500);
/// A longer gap between two ticks is a pause.
const PAUSE_MILLIS: u64 = 3_000;
/// After a pause all links look broken, so the node gets this long to reconnect before it counts as cut off.
const RECONNECT_TIME: Duration = Duration::from_secs(5);
/// A quorum that is connected but confirms nothing for this long makes no changes either.
const GIVE_UP_AFTER: Duration = Duration::from_secs(30);
const HOLD_TIMEOUT: Duration = Duration::from_secs(10);
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The work was held for too long.
#[derive(Debug, thiserror::Error)]
#[error("this node was paused or removed, and has not caught up with its cluster yet; try again")]
pub struct NotCaughtUp;

impl From<NotCaughtUp> for ApiError {
    fn from(error: NotCaughtUp) -> Self {
        Self::new(ErrorCode::ServiceUnavailable, error.to_string()).after(1.0)
    }
}

/// Whether this node must catch up before it trusts its metadata. The default never must.
#[derive(Default)]
pub struct Resync {
    /// In milliseconds since boot, or 0 if nothing ticks.
    last_tick: AtomicU64,
    /// When the last pause was noticed, by the same clock.
    woken_at: AtomicU64,
    /// The number of reasons to catch up so far, and how many of them are dealt with.
    requested: AtomicU64,
    completed: AtomicU64,
    has_request: Notify,
    removals: watch::Sender<()>,
}

/// Unlike [`Instant`], this includes the time for which the machine was suspended.
fn millis_since_boot() -> u64 {
    let time = Duration::try_from(clock_gettime(ClockId::Boottime)).unwrap_or_default();
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

impl Resync {
    /// Returns at once, unless this node must catch up.
    ///
    /// # Errors
    /// If that takes too long.
    pub async fn wait(&self) -> Result<(), NotCaughtUp> {
        if self.is_pending() {
            // Boxed, because every request and every socket has this future.
            Box::pin(self.hold()).await?;
        }
        Ok(())
    }

    async fn hold(&self) -> Result<(), NotCaughtUp> {
        let deadline = Instant::now() + HOLD_TIMEOUT;
        while self.is_pending() {
            if Instant::now() >= deadline {
                return Err(NotCaughtUp);
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    pub(crate) fn is_pending(&self) -> bool {
        // After a pause, a request may run before the ticking thread does.
        let last_tick = self.last_tick.load(Ordering::SeqCst);
        last_tick != 0
            && (millis_since_boot() > last_tick + PAUSE_MILLIS
                || self.requested.load(Ordering::SeqCst) != self.completed.load(Ordering::SeqCst))
    }

    /// Whether this process was stopped for seconds, and has woken within the last `period`.
    pub fn was_paused_within(&self, period: Duration) -> bool {
        let now = millis_since_boot();
        // Timers may fire before the ticking thread runs.
        let last_tick = self.last_tick.load(Ordering::SeqCst);
        let woken_at = self.woken_at.load(Ordering::SeqCst);
        last_tick != 0 && now > last_tick + PAUSE_MILLIS
            || woken_at != 0 && Duration::from_millis(now.saturating_sub(woken_at)) <= period
    }

    /// How often this node had to catch up.
    pub(crate) fn requests(&self) -> u64 {
        self.requested.load(Ordering::SeqCst)
    }

    pub(crate) fn request(&self) {
        self.requested.fetch_add(1, Ordering::SeqCst);
        self.has_request.notify_one();
    }

    /// Changes whenever this worker learns that it was removed, before it joins again.
    pub fn removals(&self) -> watch::Receiver<()> {
        self.removals.subscribe()
    }

    pub(crate) fn announce_removal(&self) {
        self.removals.send_replace(());
    }

    /// Starts the thread that notices pauses. It ends when `self` is dropped. A node without peers misses nothing.
    pub(crate) fn watch_for_pauses(self: &Arc<Self>, has_peers: bool) -> std::io::Result<()> {
        let weak = Arc::downgrade(self);
        let run = move || {
            while let Some(resync) = weak.upgrade() {
                let now = millis_since_boot();
                let last_tick = resync.last_tick.load(Ordering::SeqCst);
                if last_tick != 0 && now > last_tick + PAUSE_MILLIS {
                    resync.woken_at.store(now, Ordering::SeqCst);
                    if has_peers {
                        resync.request();
                    }
                }
                resync.last_tick.store(now, Ordering::SeqCst);
                drop(resync);
                #[expect(clippy::disallowed_methods, reason = "a dedicated thread")]
                std::thread::sleep(TICK);
            }
        };
        std::thread::Builder::new()
            .name("pause-watch".into())
            .spawn(run)
            .map(drop)
    }
}

impl MetaStore {
    /// Serves the requests of [`Resync`], and counts them. `is_behind` is the node's periodic verdict on its metadata:
    /// until that has cleared too, the held requests would get 503.
    pub(crate) async fn resync_on_request(self, count: IntCounter, is_behind: impl Fn() -> bool) {
        let resync = self.resync();
        loop {
            resync.has_request.notified().await;
            let request = resync.requested.load(Ordering::SeqCst);
            let began = Instant::now();
            // A newer request starts over.
            while resync.requested.load(Ordering::SeqCst) == request {
                let confirmed = self.confirm(Instant::now() + CONFIRM_TIMEOUT).await;
                let caught_up = confirmed.is_ok() && !is_behind();
                let patience = if self.is_cut_off() {
                    RECONNECT_TIME
                } else {
                    GIVE_UP_AFTER
                };
                if caught_up || began.elapsed() >= patience {
                    count.inc();
                    resync.completed.store(request, Ordering::SeqCst);
                    tracing::info!(
                        caught_up,
                        "this node was paused or removed, and serves again"
                    );
                    break;
                }
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        }
    }
}
