//! Decides when an instance stops.

use std::ops::ControlFlow;
use std::pin::pin;
use std::time::{Duration, Instant};

use futures::FutureExt;
use futures::future::{Fuse, FusedFuture};
use orama_proto::limits::{
    DURABLE_ALARM_MAX_SECONDS, DURABLE_BACKGROUND_MAX_SECONDS, DURABLE_IDLE_SECONDS,
    DURABLE_RETIRE_SECONDS,
};

use super::Rejected;
use super::instance::Instance;

const IDLE_TIMEOUT: Duration = Duration::from_secs(DURABLE_IDLE_SECONDS);
pub(super) const BACKGROUND_MAX: Duration = Duration::from_secs(DURABLE_BACKGROUND_MAX_SECONDS);
const ALARM_MAX: Duration = Duration::from_secs(DURABLE_ALARM_MAX_SECONDS);
pub(super) const RETIRE_GRACE: Duration = Duration::from_secs(DURABLE_RETIRE_SECONDS);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum StopReason {
    Idle,
    /// It served no caller, and the node needed its memory or its instance.
    Evicted,
    /// It had only timers, operations or events without a caller for too long.
    Expired,
    /// Its version, a secret or the state of its namespace has changed.
    Outdated,
    /// It has used up its descriptor numbers, or events without a caller keep new ones from starting.
    WornOut,
    /// Its shard moves, or the node stops.
    Handover,
    Deleted,
    Aborted,
    /// The guest trapped, exited or exceeded a limit.
    Failed,
    AlarmTimeout,
    /// An event of a socket has exceeded the timeout that the object has set.
    SocketTimeout,
    /// The shard's token is lost, or a commit was rejected.
    Storage,
}

impl StopReason {
    pub(super) const ALL: [Self; 12] = [
        Self::Idle,
        Self::Evicted,
        Self::Expired,
        Self::Outdated,
        Self::WornOut,
        Self::Handover,
        Self::Deleted,
        Self::Aborted,
        Self::Failed,
        Self::AlarmTimeout,
        Self::SocketTimeout,
        Self::Storage,
    ];

    pub(super) fn label(self) -> &'static str {
        match self {
            Self::Idle => "idle",
            Self::Evicted => "evicted",
            Self::Expired => "expired",
            Self::Outdated => "outdated",
            Self::WornOut => "worn_out",
            Self::Handover => "handover",
            Self::Deleted => "deleted",
            Self::Aborted => "aborted",
            Self::Failed => "failed",
            Self::AlarmTimeout => "alarm_timeout",
            Self::SocketTimeout => "socket_timeout",
            Self::Storage => "storage",
        }
    }

    /// Whether running events, timers and operations get time to end.
    pub(super) fn is_retirement(self) -> bool {
        matches!(self, Self::Outdated | Self::WornOut | Self::Handover)
    }
}

/// The times that limit an instance.
pub(super) struct Lifetime {
    /// Once this is set, the instance takes no more events.
    stop: Option<(StopReason, Instant)>,
    /// When an event was last running for somebody.
    pub(super) needed_at: Instant,
    pub(super) idle_since: Option<Instant>,
    pub(super) alarm_started: Option<Instant>,
    /// The earliest deadline of an event of a socket. The event may have ended since the last review.
    pub(super) socket_deadline: Option<Instant>,
}

impl Lifetime {
    pub(super) fn new(now: Instant) -> Self {
        Self {
            stop: None,
            needed_at: now,
            idle_since: None,
            alarm_started: None,
            socket_deadline: None,
        }
    }

    pub(super) fn is_stopping(&self) -> bool {
        self.stop.is_some()
    }

    pub(super) fn retirement(&self) -> Option<StopReason> {
        self.stop
            .map(|(reason, _)| reason)
            .filter(|it| it.is_retirement())
    }

    /// The reason with the earliest deadline counts.
    pub(super) fn request_stop(&mut self, reason: StopReason, now: Instant) {
        let deadline = if reason.is_retirement() {
            now + RETIRE_GRACE
        } else {
            now
        };
        if self.stop.is_none_or(|(_, earlier)| deadline < earlier) {
            self.stop = Some((reason, deadline));
        }
    }

    /// Breaks if the instance must stop now. Otherwise returns when to ask again.
    pub(super) fn check(&self, has_work: bool, now: Instant) -> ControlFlow<StopReason, Instant> {
        let limits = [
            self.stop
                .map(|(reason, deadline)| (reason, if has_work { deadline } else { now })),
            self.idle_since
                .map(|since| (StopReason::Idle, since + IDLE_TIMEOUT)),
            self.alarm_started
                .map(|started| (StopReason::AlarmTimeout, started + ALARM_MAX)),
            self.socket_deadline
                .map(|deadline| (StopReason::SocketTimeout, deadline)),
            Some((StopReason::Expired, self.needed_at + BACKGROUND_MAX)),
        ];
        // Only the deadline of a socket's event can begin later and end before this, so other events need not move the timer.
        let mut next_check = now + IDLE_TIMEOUT;
        for (reason, deadline) in limits.into_iter().flatten() {
            if deadline <= now {
                return ControlFlow::Break(reason);
            }
            next_check = next_check.min(deadline);
        }
        ControlFlow::Continue(next_check)
    }
}

/// A version without the class may be a rollback, after which the instance has its grace, or may have deleted the class.
async fn until_class_deleted(instance: &Instance) {
    let node = &instance.node;
    let object = &instance.object;
    let mut changes = node.meta.changes();
    while changes.changed().await.is_ok() {
        if instance.program.has_lost_class(&node.meta) {
            let found = node.programs.resolve(&object.database, object.key.class);
            if matches!(Box::pin(found).await, Err(Rejected::UnknownClass)) {
                return;
            }
        }
    }
    std::future::pending().await
}

/// Waits until the instance must stop.
pub(super) async fn until_stopped(instance: &Instance) -> StopReason {
    let mut changes = instance.node.meta.changes();
    let mut broken = pin!(instance.state.broken());
    let mut handover = pin!(instance.lease.stopping().fuse());
    let mut deleted = pin!(until_class_deleted(instance));
    let mut closing = pin!(Fuse::terminated());
    loop {
        let next_check = match instance.review() {
            ControlFlow::Continue(next_check) => next_check,
            ControlFlow::Break(reason) => return reason,
        };
        if closing.is_terminated()
            && let Some(reason) = instance.reason_to_close_sockets()
        {
            closing.set(instance.leave_sockets(reason, false).fuse());
        }
        tokio::select! {
            biased;
            _ = &mut broken => return StopReason::Storage,
            () = &mut deleted => return StopReason::Deleted,
            () = &mut handover => {}
            () = &mut closing => {}
            Ok(()) = changes.changed() => {}
            () = instance.object.attention.notified() => {}
            () = tokio::time::sleep_until(next_check.into()) => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Follows the checks until the instance stops.
    fn run(lifetime: &Lifetime, has_work: bool, start: Instant) -> (StopReason, Duration) {
        let mut now = start;
        loop {
            match lifetime.check(has_work, now) {
                ControlFlow::Continue(next) => now = next,
                ControlFlow::Break(reason) => return (reason, now - start),
            }
        }
    }

    #[test]
    fn instance_without_events_stops_sooner_if_it_is_idle() {
        let start = Instant::now();
        let mut lifetime = Lifetime::new(start);
        assert_eq!(
            run(&lifetime, false, start),
            (StopReason::Expired, BACKGROUND_MAX)
        );
        lifetime.idle_since = Some(start);
        assert_eq!(
            run(&lifetime, false, start),
            (StopReason::Idle, IDLE_TIMEOUT)
        );
    }

    #[test]
    fn retirement_waits_only_for_events_and_is_never_extended() {
        let start = Instant::now();
        let mut lifetime = Lifetime::new(start);
        lifetime.request_stop(StopReason::Outdated, start);
        lifetime.request_stop(StopReason::Handover, start + RETIRE_GRACE / 2);
        assert_eq!(
            run(&lifetime, true, start),
            (StopReason::Outdated, RETIRE_GRACE)
        );
        assert_eq!(
            run(&lifetime, false, start),
            (StopReason::Outdated, Duration::ZERO)
        );
        lifetime.request_stop(StopReason::Deleted, start);
        assert_eq!(
            run(&lifetime, true, start),
            (StopReason::Deleted, Duration::ZERO)
        );
    }

    #[test]
    fn event_of_a_socket_stops_the_instance_at_its_deadline() {
        let start = Instant::now();
        let timeout = Duration::from_millis(50);
        let mut lifetime = Lifetime::new(start);
        lifetime.socket_deadline = Some(start + timeout);
        assert_eq!(
            run(&lifetime, true, start),
            (StopReason::SocketTimeout, timeout)
        );
    }

    #[test]
    fn alarm_has_a_limit_although_it_is_needed() {
        let start = Instant::now();
        let mut lifetime = Lifetime::new(start + ALARM_MAX);
        lifetime.alarm_started = Some(start);
        assert_eq!(
            run(&lifetime, true, start),
            (StopReason::AlarmTimeout, ALARM_MAX)
        );
    }
}
