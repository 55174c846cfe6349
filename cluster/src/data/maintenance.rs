//! Periodic maintenance of a node's databases: runs WAL and group checkpoints, and drops the databases of deleted
//! namespaces.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use orama_proto::GroupId;
use orama_proto::sql::DatabaseId;
use orama_sql::disk;
use tokio::task::JoinHandle;

use super::command::Command;
use super::{DataGroups, Inner, compact, compare, repair};
use crate::data_dir::recovery_marker;

/// Databases of a group that are dropped in one round.
const DROPS_PER_ROUND: usize = 64;
/// How long it may take to confirm that a namespace was deleted.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(2);
/// How long one drop may take.
const DROP_TIMEOUT: Duration = Duration::from_secs(10);
/// How often a persistent failure is logged.
const LOG_INTERVAL: Duration = Duration::from_secs(60);

/// Starts the tasks. They stop when the last handle of the groups is dropped.
pub(super) fn spawn(inner: &Arc<Inner>) {
    let options = &inner.options;
    let weak = || Arc::downgrade(inner);
    if let Err(error) = inner.copies.sweep() {
        tracing::warn!(%error, "old copies of databases were not deleted");
    }
    tokio::spawn(run_checkpoints(weak(), options.checkpoint_every));
    tokio::spawn(run_orphan_cleanup(weak(), options.drop_every));
    tokio::spawn(compare::run(weak(), options.compare_every));
    tokio::spawn(repair::run(weak()));
    tokio::spawn(compact::run(weak(), options.compact_every));
}

/// When a task last ran, by group.
type LastRun = BTreeMap<GroupId, Instant>;

/// Returns whether the interval has passed, and restarts it if so.
fn due(last: &mut LastRun, group: GroupId, interval: Duration) -> bool {
    let now = Instant::now();
    let due = last
        .get(&group)
        .is_none_or(|at| now.duration_since(*at) >= interval);
    if due {
        last.insert(group, now);
    }
    due
}

async fn run_checkpoints(inner: Weak<Inner>, interval: Duration) {
    let mut last_warning = LastRun::new();
    // Each group has its own task, so that an entry that runs for minutes does not let other groups' logs grow.
    let mut in_flight = BTreeMap::<GroupId, JoinHandle<io::Result<()>>>::new();
    while let Some(groups) = DataGroups::next_round(&inner, interval).await {
        groups.0.transfers.sweep();
        let mut max_postponed_secs = 0;
        let machines: Vec<_> = groups.0.machines.read().values().cloned().collect();
        for machine in machines {
            let group = machine.group;
            // The databases are closed while the group starts or stops.
            if machine.databases().is_none() {
                continue;
            }
            if in_flight.get(&group).is_none_or(JoinHandle::is_finished) {
                let maintained = Arc::clone(&machine);
                let next = tokio::task::spawn_blocking(move || maintained.maintain());
                if let Some(last) = in_flight.insert(group, next)
                    && let Ok(Err(error)) = last.await
                    && due(&mut last_warning, group, LOG_INTERVAL)
                {
                    tracing::warn!(%group, %error, "cannot checkpoint databases; the log grows meanwhile");
                }
            }
            let seconds = machine.postponed_for().as_secs();
            max_postponed_secs = max_postponed_secs.max(i64::try_from(seconds).unwrap_or(i64::MAX));
        }
        groups.0.metrics.postponed_seconds.set(max_postponed_secs);
    }
}

async fn run_orphan_cleanup(inner: Weak<Inner>, interval: Duration) {
    let mut known = BTreeSet::new();
    while let Some(groups) = DataGroups::next_round(&inner, interval).await {
        groups.release_deleted(&mut known).await;
        for group in groups.local_groups() {
            groups.resume_orphan_cleanup(group).await;
            groups.drop_orphans(group).await;
        }
    }
}

impl DataGroups {
    pub(super) fn is_orphan(&self, id: &DatabaseId) -> bool {
        let entry = self.0.meta.namespace(&id.namespace);
        !id.is_platform() && entry.is_none_or(|entry| entry.created_at != id.created_at)
    }

    /// Frees the space of deleted databases on a full disk. Their drops may be behind more entries than fit.
    ///
    /// A full node may be unable to confirm its metadata. It then trusts only deletions that it has seen happen: `known`
    /// has the databases whose namespaces existed in an earlier round.
    async fn release_deleted(&self, known: &mut BTreeSet<DatabaseId>) {
        let is_full = !disk::has_room(&self.0.options.dir, orama_raft::APPEND_MAX_BYTES as u64);
        let mut deleted = self.undropped();
        let is_confirmed = is_full
            && deleted.iter().any(|id| !known.contains(id))
            && !recovery_marker::orphan_cleanup_paused(&self.0.options.dir)
            && !self
                .local_groups()
                .into_iter()
                .any(|group| self.orphan_cleanup_paused(group))
            && self
                .0
                .meta
                .confirm(Instant::now() + CONFIRM_TIMEOUT)
                .await
                .is_ok();
        deleted.retain(|id| self.is_orphan(id) && (is_confirmed || known.contains(id)));
        let existing = self
            .0
            .meta
            .namespace_entries()
            .into_iter()
            .map(|entry| DatabaseId {
                namespace: entry.name.clone(),
                created_at: entry.created_at,
            });
        *known = existing.chain(deleted.iter().cloned()).collect();
        if deleted.is_empty() || !is_full {
            return;
        }
        let machines = Vec::from_iter(self.0.machines.read().values().cloned());
        let released = tokio::task::spawn_blocking(move || {
            for machine in machines {
                for id in &deleted {
                    if machine.databases().is_some_and(|it| it.find(id).is_some()) {
                        machine.release(id)?;
                    }
                }
            }
            io::Result::Ok(())
        });
        if let Ok(Err(error)) = released.await {
            tracing::warn!(%error, "cannot free the space of a deleted database; will retry");
        }
    }

    /// Drops the databases of deleted namespaces on all replicas. The leader repeats this periodically, because an
    /// entry that was in flight during the deletion can recreate a database.
    pub(super) async fn drop_orphans(&self, group: GroupId) {
        let Some(replica) = self.replica(group) else {
            return;
        };
        if replica.group.view().leader != Some(self.0.node) || self.orphan_cleanup_paused(group) {
            return;
        }
        let Some(listed) = replica.list_databases().await else {
            return;
        };
        let ids = listed.into_iter().map(|d| d.id);
        let orphans = Vec::from_iter(ids.filter(|id| self.is_orphan(id)).take(DROPS_PER_ROUND));
        if orphans.is_empty() {
            return;
        }
        // The local metadata may be stale. A namespace that was just created and written to through another node must
        // not be mistaken for a deleted namespace.
        let deadline = Instant::now() + CONFIRM_TIMEOUT;
        if self.0.meta.confirm(deadline).await.is_err() {
            return;
        }
        for id in orphans.into_iter().filter(|id| self.is_orphan(id)) {
            // Skip a busy database: a drop blocks the whole group, so it must not wait behind a long entry.
            if replica.group.is_applying(replica.machine.queue_of(&id)) {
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
