//! Stops a node. Readiness becomes false at once. Clients are still served for a while, because load balancers
//! notice that late. Then the listeners close, other nodes take over the groups that this node leads, and
//! running requests finish.

use std::sync::Arc;
use std::time::{Duration, Instant};

use actix_web::dev::ServerHandle;
use orama_actors::Platform;

use super::signals::{StopSignal, StopSignals, stop_now};
use crate::gateway::Sockets;
use crate::gateway::health::Health;
use crate::metrics::MetricsServer;

/// The minimum time for the platform's own drain, even if requests have used the whole drain timeout.
const PLATFORM_DRAIN_MIN: Duration = Duration::from_secs(2);

/// Why a node stops.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Reason {
    /// It received a signal.
    Signal(StopSignal),
    /// It was removed from its cluster.
    Removed,
    /// Its cluster rejects it, for example because a copy of it has taken its place.
    Rejected,
}

impl Reason {
    /// How long clients are still accepted. After Ctrl-C this is 0, because a user is waiting and there is no load
    /// balancer. A rejected node would serve outdated data.
    fn delay(self, configured: Duration) -> Duration {
        match self {
            Self::Signal(StopSignal::Interrupt) | Self::Rejected => Duration::ZERO,
            Self::Signal(StopSignal::Terminate) | Self::Removed => configured,
        }
    }
}

#[derive(Debug, Clone, Copy)]
pub(super) struct StopTimes {
    /// How long clients are accepted after readiness became false.
    pub(super) delay: Duration,
    /// How long running requests may take after that.
    pub(super) drain: Duration,
}

/// The parts of a node to stop.
pub(super) struct Parts {
    pub(super) platform: Platform,
    pub(super) gateway: ServerHandle,
    pub(super) sockets: Arc<Sockets>,
    pub(super) metrics: MetricsServer,
    pub(super) health: Health,
}

/// Shuts a running node down gracefully. Another signal ends the process immediately.
pub(super) async fn stop(
    parts: &Parts,
    reason: Reason,
    times: StopTimes,
    signals: &mut StopSignals,
) {
    let delay = reason.delay(times.delay);
    match reason {
        Reason::Signal(signal) => {
            tracing::info!(%signal, ?delay, limit = ?times.drain, "draining");
            parts.health.set_draining();
        }
        Reason::Removed => {
            tracing::warn!(
                ?delay,
                limit = ?times.drain,
                "this node was removed from its cluster: draining, then stopping permanently"
            );
            parts.health.set_removed();
        }
        Reason::Rejected => parts.health.set_draining(),
    }
    // After a removal, the first signal does not force an exit, because the operator may also stop the removed node.
    let mut is_signalled = matches!(reason, Reason::Signal(_));
    // Leadership is not transferred yet, because the cluster would assign it back to a node that still serves.
    if !delay.is_zero() {
        tokio::select! {
            () = tokio::time::sleep(delay) => {}
            signal = signals.next() => {
                tracing::info!(%signal, "no more clients are accepted");
                is_signalled = true;
            }
        }
    }
    tokio::select! {
        cut = drain(parts, times.drain) => {
            if cut > 0 {
                tracing::warn!(cut, "invocations were cut off by the drain limit");
            }
            tracing::info!("stopped");
        }
        signal = second_signal(signals, is_signalled) => {
            tracing::warn!(%signal, "second stop signal: stopping immediately");
            stop_now()
        }
    }
}

/// Returns how many invocations were cut off.
async fn drain(parts: &Parts, limit: Duration) -> usize {
    let start = Instant::now();
    parts.sockets.close();
    // Listeners close at once, and running requests continue up to the gateway's limit. Meanwhile other nodes take
    // over the groups and send no more work.
    tokio::join!(parts.gateway.stop(true), parts.platform.step_down());
    let remaining = limit.saturating_sub(start.elapsed());
    // Transfers this node's leaderships, then closes the links.
    let cut = parts
        .platform
        .drain(remaining.max(PLATFORM_DRAIN_MIN))
        .await;
    parts.metrics.handle.stop(false).await;
    cut
}

/// Waits for the second signal, which forces an immediate exit.
async fn second_signal(signals: &mut StopSignals, is_signalled: bool) -> StopSignal {
    if !is_signalled {
        let signal = signals.next().await;
        tracing::info!(%signal, "draining already");
    }
    signals.next().await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_ctrl_c_and_a_rejection_skip_the_drain_delay() {
        let delay = Duration::from_secs(5);
        let delay_for = |reason: Reason| reason.delay(delay);
        assert_eq!(
            delay_for(Reason::Signal(StopSignal::Interrupt)),
            Duration::ZERO
        );
        assert_eq!(delay_for(Reason::Signal(StopSignal::Terminate)), delay);
        assert_eq!(delay_for(Reason::Removed), delay);
        assert_eq!(delay_for(Reason::Rejected), Duration::ZERO);
    }
}
