//! Decides which databases this node serves: the databases of the data groups that it leads. So exactly one node starts
//! each event, and another node takes over soon after that node fails.

use std::collections::{BTreeSet, HashSet};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;

use orama_proto::api::NamespaceState;
use orama_proto::sql::DatabaseId;
use orama_proto::{GroupId, Namespace};

use super::state::DatabaseServer;
use super::sweep::delete_expired_in;
use super::wrong_clock::{self, ClockWatch};
use super::{Dispatcher, serve};
use crate::events::schedules::ScheduleStates;
use crate::metadata::NamespaceFlag;

/// How often leaderships and schedules are checked.
const ROUND_INTERVAL: Duration = Duration::from_millis(200);

/// Tracks the groups that this node leads, until the dispatcher is stopped or dropped.
pub(super) async fn run(dispatcher: Weak<Dispatcher>) {
    let mut schedules = ScheduleStates::default();
    let mut clock = ClockWatch::new();
    // The databases that this node has scanned since it became their leader.
    let mut scanned: HashSet<DatabaseId> = HashSet::new();
    let mut last_index = None;
    let mut ticks = tokio::time::interval(ROUND_INTERVAL);
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        let Some(dispatcher) = dispatcher.upgrade() else {
            return;
        };
        if dispatcher.stopped.load(Ordering::Relaxed) {
            return;
        }
        let led_now: BTreeSet<GroupId> =
            dispatcher.cluster.data().led_groups().into_iter().collect();
        let leadership_changed = *dispatcher.led.read() != led_now;
        *dispatcher.led.write() = led_now;
        // A namespace may have been paused and resumed between two rounds.
        let interrupted = std::mem::take(&mut *dispatcher.interrupted.lock());
        let mut was_interrupted = false;
        for database in &interrupted {
            was_interrupted |= scanned.remove(database);
        }
        // Update `led` before scanning, so that `on_write` catches any write that the scan misses.
        let index = dispatcher.meta.applied_index();
        if leadership_changed || was_interrupted || last_index != Some(index) {
            last_index = Some(index);
            let active = dispatcher.active_databases();
            let unscanned: Vec<DatabaseId> = active.difference(&scanned).cloned().collect();
            unscanned
                .iter()
                .for_each(|database| dispatcher.wake(database));
            if !unscanned.is_empty() {
                // The previous leader's clock may have been wrong.
                tokio::spawn(wrong_clock::correct_all(
                    Arc::downgrade(&dispatcher),
                    unscanned.clone(),
                ));
                // Delete results that expired during downtime, or were already expired when a backup was restored.
                tokio::spawn(delete_expired_in(Arc::downgrade(&dispatcher), unscanned));
            }
            scanned = active;
            // Rescan databases with held events, since their function may have been enabled or redeployed.
            let servers = dispatcher.servers.lock();
            let held = servers
                .values()
                .filter(|s| s.held.load(Ordering::Relaxed) > 0);
            held.for_each(|server| server.wakeup.notify_one());
        }
        dispatcher.update_oldest_metric();
        clock.round(&dispatcher);
        if !dispatcher.has_wrong_clock() {
            let source = &dispatcher.sources.schedules;
            source.round(&mut schedules, |database| dispatcher.serves(database));
        }
    }
}

impl Dispatcher {
    /// The databases that may have events, of the groups that this node leads.
    pub(super) fn led_databases(&self) -> Vec<DatabaseId> {
        let led_databases = NamespaceFlag::EVENTS.databases(&self.meta, &self.led.read());
        led_databases.into_iter().collect()
    }

    /// Like [`Self::led_databases`], but without paused and suspended namespaces.
    fn active_databases(&self) -> HashSet<DatabaseId> {
        let led_databases = self.led_databases().into_iter();
        led_databases
            .filter(|database| self.is_active(&database.namespace))
            .collect()
    }

    /// Whether this node serves a database.
    pub(super) fn serves(&self, database: &DatabaseId) -> bool {
        self.leads(database) && self.is_active(&database.namespace)
    }

    /// Whether this node is running and leads a database that still exists.
    pub(super) fn leads(&self, database: &DatabaseId) -> bool {
        !self.stopped.load(Ordering::Relaxed)
            && self.leads_group_of(database)
            && self.queue.exists(database)
    }

    fn leads_group_of(&self, database: &DatabaseId) -> bool {
        let group = self.meta.group_of(database);
        group.is_some_and(|group| self.led.read().contains(&group))
    }

    /// Whether a namespace's events may start functions. They wait while it is paused or suspended.
    pub(super) fn is_active(&self, namespace: &Namespace) -> bool {
        self.meta.namespace_state(namespace) == NamespaceState::Active
            && !self.meta.is_suspended(namespace)
    }

    /// Called when the platform's own tables of a database have changed on this node.
    pub(super) fn on_write(self: &Arc<Self>, database: &DatabaseId) {
        if self.leads_group_of(database) {
            self.wake(database);
        }
    }

    /// Triggers a scan of a database, and starts its server if there is none.
    fn wake(self: &Arc<Self>, database: &DatabaseId) {
        let mut servers = self.servers.lock();
        if let Some(server) = servers.get(database) {
            server.wakeup.notify_one();
            return;
        }
        let server = Arc::<DatabaseServer>::default();
        servers.insert(database.clone(), Arc::clone(&server));
        let serving = serve::run(Arc::clone(self), database.clone(), server);
        self.runtime.spawn(serving);
    }
}
