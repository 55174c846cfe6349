//! Decides which databases this node serves: those of the data groups that it leads. So each event has one node
//! that starts its function, and another node soon after that one is gone.

use std::collections::{BTreeSet, HashSet};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;

use orama_proto::api::NamespaceState;
use orama_proto::sql::DatabaseId;
use orama_proto::{ApiError, GroupId, Namespace, Timestamp};

use super::schedules::Schedules;
use super::serve::{self, DatabaseServer};
use super::wrong_clock::{self, ClockWatch};
use super::{Events, Inner, results};
use crate::errors;
use crate::metadata::NamespaceFlag;

/// How often leaderships and schedules are checked.
const ROUND_INTERVAL: Duration = Duration::from_millis(200);
/// How often a node that stops checks whether all results are recorded.
const SETTLE_CHECK_INTERVAL: Duration = Duration::from_millis(5);

/// Follows the leaderships of this node for as long as the events exist.
pub(super) async fn run(events: Weak<Inner>) {
    let (mut schedules, mut clock) = (Schedules::default(), ClockWatch::new());
    // Databases that were searched for events since this node leads their groups.
    let mut looked: HashSet<DatabaseId> = HashSet::new();
    let mut applied = None;
    let mut ticks = tokio::time::interval(ROUND_INTERVAL);
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        let Some(events) = events.upgrade() else {
            return;
        };
        if events.stopped.load(Ordering::Relaxed) {
            return;
        }
        let now: BTreeSet<GroupId> = events.data.led().into_iter().collect();
        let changed = *events.led.read() != now;
        *events.led.write() = now;
        // Read after the leadership is known, because later writes are noticed anyway.
        let index = events.meta.applied_index();
        if changed || applied != Some(index) {
            applied = Some(index);
            let mine = events.with_events();
            let new: Vec<DatabaseId> = mine.difference(&looked).cloned().collect();
            new.iter().for_each(|new| events.wake(new));
            if !new.is_empty() {
                // The previous leader's clock may have been wrong.
                tokio::spawn(wrong_clock::correct_all(
                    Arc::downgrade(&events),
                    new.clone(),
                ));
                // Results may have expired while the node was down, or in a backup.
                tokio::spawn(results::delete_expired_in(Arc::downgrade(&events), new));
            }
            looked = mine;
            // A function may have been enabled, or have a new version.
            let servers = events.servers.lock();
            let held = servers
                .values()
                .filter(|s| s.held.load(Ordering::Relaxed) > 0);
            held.for_each(|server| server.woken.notify_one());
        }
        events.show_age();
        clock.round(&events);
        if !events.has_wrong_clock() {
            schedules.round(&events);
        }
    }
}

impl Inner {
    /// The databases that may have events, of the groups that this node leads.
    pub(super) fn flagged(&self) -> Vec<DatabaseId> {
        let flagged = NamespaceFlag::EVENTS.databases(&self.meta, &self.led.read());
        flagged.into_iter().collect()
    }

    /// The same without paused namespaces.
    fn with_events(&self) -> HashSet<DatabaseId> {
        let flagged = self.flagged().into_iter();
        flagged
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
            && self.exists(database)
    }

    fn leads_group_of(&self, database: &DatabaseId) -> bool {
        let group = self.meta.group_of(database);
        group.is_some_and(|group| self.led.read().contains(&group))
    }

    /// Whether a namespace's events may start functions: those of one that is paused or suspended wait.
    pub(super) fn is_active(&self, namespace: &Namespace) -> bool {
        self.meta.namespace_state(namespace) == NamespaceState::Active
            && !self.meta.is_suspended(namespace)
    }

    /// Whether the database still belongs to a namespace.
    pub(super) fn exists(&self, database: &DatabaseId) -> bool {
        let current = self.meta.namespace(&database.namespace);
        current.is_some_and(|entry| entry.created_at == database.born)
    }

    /// Called when the platform's own tables of a database have changed on this node.
    pub(super) fn changed(self: &Arc<Self>, database: &DatabaseId) {
        if self.leads_group_of(database) {
            self.wake(database);
        }
    }

    /// Starts looking for events in a database.
    fn wake(self: &Arc<Self>, database: &DatabaseId) {
        let mut servers = self.servers.lock();
        if let Some(server) = servers.get(database) {
            server.woken.notify_one();
            return;
        }
        let server = Arc::<DatabaseServer>::default();
        servers.insert(database.clone(), Arc::clone(&server));
        let serving = serve::run(Arc::clone(self), database.clone(), server);
        self.runtime.spawn(serving);
    }

    fn show_age(&self) {
        let due = |server: &Arc<DatabaseServer>| match server.oldest.load(Ordering::Relaxed) {
            0 => None,
            at => Some(at),
        };
        let oldest = self.servers.lock().values().filter_map(due).min();
        let age = oldest.map_or(0, |at| Timestamp::now().0.saturating_sub(at));
        self.metrics.oldest.set(age as f64 / 1e6);
    }
}

impl Events {
    /// Makes every leader of a namespace's database look for events in it. This is called before the first
    /// event can exist.
    pub(crate) async fn expect_events(&self, namespace: &Namespace) -> Result<(), ApiError> {
        let marked = NamespaceFlag::EVENTS.set(&self.0.meta, namespace);
        marked.await.map_err(errors::propose)
    }

    /// Starts no more functions, and waits until the results of handled events are recorded. The functions must
    /// have ended.
    pub(crate) async fn stop(&self, within: Duration) {
        self.0.stopped.store(true, Ordering::Relaxed);
        let settled = async {
            while self.0.unsettled.load(Ordering::SeqCst) > 0 {
                tokio::time::sleep(SETTLE_CHECK_INTERVAL).await;
            }
        };
        if tokio::time::timeout(within, settled).await.is_err() {
            tracing::warn!(
                events = self.0.unsettled.load(Ordering::SeqCst),
                "failed to record the results of events; another node will redeliver them"
            );
        }
    }
}

/// Counts an event as handled but not yet recorded, until it is dropped.
pub(super) struct Unsettled(Arc<Inner>);

impl Unsettled {
    pub(super) fn new(events: &Arc<Inner>) -> Self {
        events.unsettled.fetch_add(1, Ordering::SeqCst);
        Self(Arc::clone(events))
    }
}

impl Drop for Unsettled {
    fn drop(&mut self) {
        self.0.unsettled.fetch_sub(1, Ordering::SeqCst);
    }
}
