//! Keeps an object's sockets open between its instances, for as long as the next instance would continue seamlessly.

use std::sync::Arc;

use futures::FutureExt;
use prometheus::IntGauge;

use super::super::instance::Instance;
use super::super::lifetime::StopReason;
use super::super::mailbox::Mailbox;
use super::super::object::ObjectTask;
use super::super::program::{Environment, Program};
use super::super::{Inner, Rejected};
use super::CloseCause;
use crate::durable_objects::ownership::WatchedLease;

/// The conditions under which the sockets were accepted. They close when one changes.
pub(super) struct Basis {
    lease: WatchedLease,
    program: Program,
    environment: Environment,
}

impl Basis {
    pub(super) fn of(instance: &Instance) -> Self {
        Self {
            lease: instance.lease.watched(),
            program: instance.program.clone(),
            environment: instance.environment.clone(),
        }
    }

    fn change(&self, node: &Inner) -> Option<CloseCause> {
        if self.lease.is_lost() {
            return Some(CloseCause::Reset);
        }
        if self.lease.is_stopping() || node.is_stopping() {
            return Some(CloseCause::Handover);
        }
        let environment = Environment::read(&node.meta, &self.lease.database().namespace);
        let is_current = self.program.is_current(&node.meta) && environment == self.environment;
        (!is_current).then_some(CloseCause::Outdated)
    }

    /// How a new instance differs. From then on, its own checks cover the sockets.
    fn difference(&self, instance: &Instance) -> Option<CloseCause> {
        if self.lease.token() != instance.lease.token() {
            return Some(CloseCause::Reset);
        }
        let is_same = Arc::ptr_eq(&self.program.function, &instance.program.function)
            && self.environment == instance.environment;
        (!is_same).then_some(CloseCause::Outdated)
    }
}

impl ObjectTask {
    /// Waits until the object has work, or no sockets.
    pub(in super::super) async fn hibernate(&self) {
        let count = self.object.sockets.lock().sockets.len();
        if count == 0 {
            return;
        }
        let _hibernating = Hibernating::new(&self.node.metrics.hibernating_sockets, count);
        self.object.mailbox.lock().shrink();
        self.watch_sockets(Mailbox::has_work).await;
    }

    /// Runs the start of an instance, which may take seconds. The sockets must not hold up a handover meanwhile.
    pub(in super::super) async fn watching_sockets<T>(&self, start: impl Future<Output = T>) -> T {
        let watch = async {
            self.watch_sockets(|_| false).await;
            std::future::pending::<T>().await
        };
        tokio::select! {
            biased;
            started = start => started,
            never = watch => never,
        }
    }

    /// Closes the sockets when their basis changes. Returns when there are none, or the mailbox `is_done`. No instance
    /// may run, because this takes its notifications.
    async fn watch_sockets(&self, is_done: fn(&Mailbox) -> bool) {
        let object = &self.object;
        let basis = object.sockets.lock().basis.clone();
        let Some(basis) = basis else {
            return;
        };
        let mut changes = self.node.meta.changes();
        loop {
            if let Some(cause) = basis.change(&self.node) {
                object.close_sockets(cause, &self.node.metrics);
                return;
            }
            if is_done(&object.mailbox.lock()) {
                return;
            }
            tokio::select! {
                () = basis.lease.stopping() => {}
                Ok(()) = changes.changed() => {}
                () = object.doorbell.notified() => {}
                () = object.attention.notified() => {}
            }
        }
    }

    /// Closes the sockets if an instance could not start for one of their messages. A rejected call loses them nothing.
    pub(in super::super) fn reject_messages(&self, rejected: &Rejected) {
        if !self.object.mailbox.lock().has_messages() {
            return;
        }
        let cause = match rejected {
            Rejected::Failed(failure) if failure.overloaded => CloseCause::Overloaded,
            Rejected::UnknownClass => CloseCause::Deleted,
            Rejected::Failed(_) | Rejected::NotOwner => CloseCause::Reset,
        };
        self.object.close_sockets(cause, &self.node.metrics);
    }
}

impl Instance {
    /// Before the guest runs, closes the sockets of another version or owner.
    pub(in super::super) fn inherit_sockets(&self) {
        let basis = self.object.sockets.lock().basis.clone();
        if let Some(cause) = basis.and_then(|basis| basis.difference(self)) {
            self.object.close_sockets(cause, &self.node.metrics);
        }
    }

    /// Set once only timers keep a retiring instance. It takes no more messages, so its peers must reconnect now.
    pub(in super::super) fn reason_to_close_sockets(&self) -> Option<StopReason> {
        let events = self.events.lock();
        let reason = events.lifetime.retirement()?;
        (events.unfinished == 0 && !self.object.sockets.lock().is_empty()).then_some(reason)
    }

    /// After the last event, closes the sockets unless the instance was only evicted. Its messages leave the output
    /// gate first, so neither the Close nor a message of the next instance overtakes them.
    pub(in super::super) async fn leave_sockets(&self, reason: StopReason, lacks_resources: bool) {
        let unsent = self.object.sockets.lock().unsent.clone();
        let has_sent_all = match unsent {
            Some(unsent) => unsent.flushed().await,
            None => true,
        };
        let has_lost_nothing = matches!(reason, StopReason::Idle | StopReason::Evicted)
            && has_sent_all
            && self.events.lock().is_guest_idle
            && self.state.broken().now_or_never().is_none();
        let mut table = self.object.sockets.lock();
        table.unsent = None;
        if has_lost_nothing && !table.is_empty() && !table.pins_instance() {
            return;
        }
        drop(table);
        let cause = match reason {
            _ if lacks_resources => CloseCause::Overloaded,
            StopReason::Outdated => CloseCause::Outdated,
            StopReason::Handover => CloseCause::Handover,
            StopReason::Deleted => CloseCause::Deleted,
            _ => CloseCause::Reset,
        };
        self.object.close_sockets(cause, &self.node.metrics);
    }
}

/// Counts sockets as hibernating until it is dropped.
struct Hibernating<'a> {
    gauge: &'a IntGauge,
    count: i64,
}

impl<'a> Hibernating<'a> {
    fn new(gauge: &'a IntGauge, count: usize) -> Self {
        let count = i64::try_from(count).unwrap_or(0);
        gauge.add(count);
        Self { gauge, count }
    }
}

impl Drop for Hibernating<'_> {
    fn drop(&mut self) {
        self.gauge.sub(self.count);
    }
}
