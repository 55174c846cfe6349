//! Periodic maintenance of a node's databases: runs WAL and group checkpoints, moves leadership away from fenced
//! databases, and drops the databases of deleted namespaces.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use orama_proto::sql::DatabaseId;
use orama_proto::{GroupId, NodeId};
use tokio::task::JoinHandle;

use super::command::Command;
use super::state_machine::DataStateMachine;
use super::wire::{self, Request, Response};
use super::{DataGroups, Inner, compact, compare, repair};

/// How often a group's leadership is given away at most.
const HAND_OVER_INTERVAL: Duration = Duration::from_secs(5);
/// How many entries a replica may be behind to take a group over.
const HAND_OVER_BEHIND: u64 = 1000;
const HAND_OVER_TIMEOUT: Duration = Duration::from_secs(3);
/// How long another replica may take to say whether it is sound.
const SOUND_TIMEOUT: Duration = Duration::from_secs(1);
/// Databases of a group that are dropped in one round.
const DROPS_AT_ONCE: usize = 64;
/// How long it may take to confirm that a namespace was deleted.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(2);
/// How long one drop may take.
const DROP_TIMEOUT: Duration = Duration::from_secs(10);
/// How often a failure that lasts is logged.
const LOG_INTERVAL: Duration = Duration::from_secs(60);

/// Begins the tasks. They end with the last handle of the groups.
pub(super) fn spawn(inner: &Arc<Inner>) {
    let options = &inner.options;
    if let Err(error) = inner.copies.sweep() {
        tracing::warn!(%error, "old copies of databases were not deleted");
    }
    tokio::spawn(tending(Arc::downgrade(inner), options.tend_every));
    tokio::spawn(dropping(Arc::downgrade(inner), options.drop_every));
    tokio::spawn(compare::run(Arc::downgrade(inner), options.compare_every));
    tokio::spawn(repair::run(Arc::downgrade(inner)));
    tokio::spawn(compact::run(Arc::downgrade(inner), options.compact_every));
}

/// When something was done last, by group.
type Last = BTreeMap<GroupId, Instant>;

/// Whether it is time again; if so, notes that it is done now.
fn due(last: &mut Last, group: GroupId, every: Duration) -> bool {
    let now = Instant::now();
    let due = last
        .get(&group)
        .is_none_or(|at| now.duration_since(*at) >= every);
    if due {
        last.insert(group, now);
    }
    due
}

async fn tending(inner: Weak<Inner>, every: Duration) {
    let (mut complained, mut handed) = (Last::new(), Last::new());
    // Each group by itself: one whose entry runs for minutes must not let the others' logs grow.
    let mut under_way = BTreeMap::<GroupId, JoinHandle<io::Result<()>>>::new();
    loop {
        tokio::time::sleep(every).await;
        let Some(inner) = inner.upgrade() else { return };
        let groups = DataGroups(inner);
        groups.0.transfers.sweep();
        let mut put_off = 0;
        let keepers: Vec<Arc<DataStateMachine>> =
            groups.0.keepers.read().values().cloned().collect();
        for keeper in keepers {
            let group = keeper.group;
            // Between a start's beginning and a stop's end they are not open.
            if keeper.databases().is_none() {
                continue;
            }
            if under_way.get(&group).is_none_or(JoinHandle::is_finished) {
                let tended = Arc::clone(&keeper);
                let next = tokio::task::spawn_blocking(move || tended.tend());
                if let Some(last) = under_way.insert(group, next)
                    && let Ok(Err(error)) = last.await
                    && due(&mut complained, group, LOG_INTERVAL)
                {
                    tracing::warn!(%group, %error, "cannot checkpoint databases; the log grows meanwhile");
                }
            }
            let seconds = keeper.put_off_for().as_secs();
            put_off = put_off.max(i64::try_from(seconds).unwrap_or(i64::MAX));
            if keeper.fenced_count() > 0 && due(&mut handed, group, HAND_OVER_INTERVAL) {
                groups.give_away(group).await;
            }
        }
        groups.0.metrics.put_off_seconds.set(put_off);
    }
}

async fn dropping(inner: Weak<Inner>, every: Duration) {
    loop {
        tokio::time::sleep(every).await;
        let Some(inner) = inner.upgrade() else { return };
        let groups = DataGroups(inner);
        let here: Vec<GroupId> = groups.0.keepers.read().keys().copied().collect();
        for group in here {
            groups.end_keeping(group).await;
            groups.drop_orphans(group).await;
        }
    }
}

impl DataGroups {
    /// The leader answers what became of a transaction. While its copy of a database is
    /// fenced it cannot, so another one leads if it can.
    pub(super) async fn give_away(&self, group: GroupId) {
        let Some(replica) = self.replica(group) else {
            return;
        };
        let view = replica.group.view();
        if view.leader != Some(self.0.node) {
            return;
        }
        let Ok(body) = wire::encode(&Request::Sound { group }) else {
            return;
        };
        let able =
            |node: &NodeId| view.voters.contains(node) && view.caught_up(*node, HAND_OVER_BEHIND);
        for node in self.others_with(group).into_iter().filter(able) {
            let deadline = Instant::now() + SOUND_TIMEOUT;
            let response = self.ask_node(node, body.clone(), deadline).await;
            if !matches!(response, Ok(Response::Sound(true))) {
                continue;
            }
            let deadline = Instant::now() + HAND_OVER_TIMEOUT;
            match replica.group.transfer(node, deadline).await {
                Ok(()) => {
                    tracing::warn!(%group, to = %node, "transferred leadership because a database on this node is fenced");
                    return;
                }
                Err(error) => {
                    tracing::info!(%group, to = %node, %error, "the leadership transfer failed");
                }
            }
        }
    }

    pub(super) fn is_orphan(&self, id: &DatabaseId) -> bool {
        let entry = self.0.meta.namespace(&id.namespace);
        !id.is_platform() && entry.is_none_or(|entry| entry.created_at != id.born)
    }

    /// Drops the databases of deleted namespaces on all replicas. The leader's task, for ever: an
    /// entry that was under way when the namespace went makes one anew.
    pub(super) async fn drop_orphans(&self, group: GroupId) {
        let Some(replica) = self.replica(group) else {
            return;
        };
        if replica.group.view().leader != Some(self.0.node) || self.orphan_cleanup_paused(group) {
            return;
        }
        let Some(databases) = replica.keeper.databases() else {
            return;
        };
        let Ok(listed) = tokio::task::spawn_blocking(move || databases.list()).await else {
            return;
        };
        let ids = listed.into_iter().map(|d| d.id);
        let orphans: Vec<DatabaseId> = ids
            .filter(|id| self.is_orphan(id))
            .take(DROPS_AT_ONCE)
            .collect();
        if orphans.is_empty() {
            return;
        }
        // What is known here may be old: a namespace that was made meanwhile, and written to
        // through another node, must not be taken for one that is gone.
        let deadline = Instant::now() + CONFIRM_TIMEOUT;
        if self.0.meta.confirm(deadline).await.is_err() {
            return;
        }
        for id in orphans.into_iter().filter(|id| self.is_orphan(id)) {
            // The whole group waits for a drop, so it must not queue behind a long entry.
            if replica.group.is_applying(replica.keeper.queue_of(&id)) {
                continue;
            }
            let command = match Command::Drop(id.clone()).encode() {
                Ok(command) => command,
                Err(error) => {
                    tracing::warn!(%group, database = %id, %error, "a database is not dropped");
                    continue;
                }
            };
            let deadline = Instant::now() + DROP_TIMEOUT;
            match self.propose(group, &replica, command, deadline).await {
                Ok(_) => {
                    self.0.metrics.dropped.inc();
                    tracing::info!(%group, database = %id, "the database of a deleted namespace was dropped");
                }
                Err(error) => {
                    tracing::info!(%group, database = %id, %error, "cannot drop a database now; will retry");
                    return;
                }
            }
        }
    }
}
