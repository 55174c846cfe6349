//! Monitors one group: updates metrics, logs changes of leader and members, and triggers a snapshot by log size or
//! when the disk machine asks for one.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::Fatal;
use openraft::{RaftMetrics, ServerState};
use orama_proto::NodeId;

use super::apply_queues::State;
use super::group::{Group, Inner};
use super::log::{GroupLog, PurgeLimit};
use super::machine::{Published, blocking};
use super::members::CHANGE_TIMEOUT;
use super::metrics::Metrics;
use super::terms;
use super::types::{Position, Types};

/// A snapshot is also triggered after this many bytes of commands. Large commands would otherwise leave a log that
/// takes seconds to verify at the next start.
const SNAPSHOT_BYTES: u64 = 64 << 20;
/// How often a disk machine is asked whether a snapshot is due, and the contact with a quorum is checked.
const DUE_CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// How often a data group is observed under writes, each of which changes openraft's metrics several times.
const BUSY_INTERVAL: Duration = Duration::from_millis(10);

/// The part of a group's state whose changes are announced.
#[derive(PartialEq, Eq)]
struct ObservedState {
    leader: Option<u64>,
    term: u64,
    members: Option<Position>,
    committed_members: Option<Position>,
    stopped: bool,
}

impl ObservedState {
    fn from_metrics(status: &RaftMetrics<Types>) -> Self {
        Self {
            leader: status.current_leader,
            term: status.current_term,
            members: status.membership_config.log_id().map(Position::from),
            committed_members: status
                .committed_membership_config
                .log_id()
                .map(Position::from),
            stopped: status.running_state.is_err(),
        }
    }
}

pub(super) struct Observer {
    metrics: Metrics,
    group: String,
    observed: Option<ObservedState>,
    published: Arc<Published>,
    log: GroupLog,
    /// When the group was first seen in a committed joint configuration.
    joint_since: Option<Instant>,
    /// The index of the last requested purge.
    purged: u64,
    /// Whether shutdown was requested.
    stopping: Arc<AtomicBool>,
}

/// Whether the disk machine needs a snapshot. Also deletes an unused packed snapshot.
async fn is_due(inner: &Inner) -> bool {
    let Some(driver) = inner.driver.clone() else {
        return false;
    };
    let applied = *inner.published.applied.borrow();
    let bytes = inner.published.unsaved.load(Ordering::Relaxed);
    let inspect = move || {
        driver.delete_unused_body();
        driver.is_due(applied, bytes)
    };
    tokio::task::spawn_blocking(inspect).await.unwrap_or(false)
}

fn to_gauge(n: u64) -> i64 {
    i64::try_from(n).unwrap_or(i64::MAX)
}

impl Observer {
    /// Spawns the observer's task, which holds a weak reference and ends with the group.
    pub(super) fn spawn(group: &Group, log: GroupLog) {
        let mut changes = group.inner.raft.metrics();
        let mut role_changes = group.inner.raft.server_metrics();
        let mut last_index = None;
        let inner = Arc::downgrade(&group.inner);
        let mut observer = Self {
            metrics: group.inner.shared.metrics.clone(),
            group: group.inner.id.to_string(),
            observed: None,
            published: Arc::clone(&group.inner.published),
            log,
            joint_since: None,
            purged: 0,
            stopping: Arc::clone(&group.inner.stopping),
        };
        let has_disk_machine = group.inner.driver.is_some();
        let mut ticks = tokio::time::interval(DUE_CHECK_INTERVAL);
        ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        tokio::spawn(async move {
            loop {
                let has_changed = observer.observe(&changes.borrow_watched());
                if let Some(inner) = inner.upgrade() {
                    observer.purge(&inner).await;
                    if has_changed {
                        inner.views.send_modify(|version| *version += 1);
                    }
                    // This returns at once, and is ignored while a snapshot is in progress.
                    if !has_disk_machine
                        && inner.published.unsaved.load(Ordering::Relaxed) >= SNAPSHOT_BYTES
                    {
                        observer.snapshot(&inner).await;
                    }
                }
                let index = changes.borrow_watched().last_log_index;
                if std::mem::replace(&mut last_index, index) != index && has_disk_machine {
                    let _ = tokio::time::timeout(BUSY_INTERVAL, role_changes.changed()).await;
                }
                tokio::select! {
                    changed = changes.changed() => if changed.is_err() {
                        // A failed group keeps its gauges, so that its lag stays visible.
                        if observer.stopping.load(Ordering::Relaxed) {
                            observer.metrics.end(&observer.group);
                        }
                        return;
                    },
                    _ = ticks.tick() => {
                        let Some(inner) = inner.upgrade() else { return };
                        Group { inner: Arc::clone(&inner) }.check_quorum_contact();
                        // After a crash, only the commit mark tells acknowledged entries from an uncommitted tail.
                        if inner.shared.links.is_some() {
                            observer.log.write_commit_mark();
                        }
                        if observer.is_stuck_in_joint_config(&changes.borrow_watched()) {
                            tokio::spawn(async move { Group { inner }.complete_joint_change().await });
                        } else if has_disk_machine && is_due(&inner).await {
                            observer.snapshot(&inner).await;
                        }
                    }
                }
            }
        });
    }

    /// Whether a joint consensus is stuck after its first entry, for example because its leader died.
    fn is_stuck_in_joint_config(&mut self, status: &RaftMetrics<Types>) -> bool {
        let members = &status.membership_config;
        let is_joint = status.state == ServerState::Leader
            && members.get_joint_config().len() > 1
            && members.log_id() == status.committed_membership_config.log_id();
        let since = *self.joint_since.get_or_insert_with(Instant::now);
        if !is_joint {
            self.joint_since = None;
        } else if since.elapsed() >= CHANGE_TIMEOUT {
            self.joint_since = None;
            return true;
        }
        false
    }

    /// Purges the entries that both retained snapshots cover.
    async fn purge(&mut self, inner: &Inner) {
        let PurgeLimit::Snapshot(Some(purge_limit)) = self.log.purge_limit() else {
            return;
        };
        if purge_limit.index <= self.purged {
            return;
        }
        let dir = inner.history.snapshot_dir.clone();
        let log = self.log.clone();
        let group = inner.id;
        let record = move || terms::record_purged(&dir, group, &log, purge_limit);
        // The log is purged anyway, because that frees space on a full disk.
        if let Err(error) = blocking(record).await {
            tracing::warn!(%group, %error, "cannot store the terms of the entries that are purged");
        }
        let trigger = inner.raft.trigger();
        if trigger.purge_log(purge_limit.index).await.is_ok() {
            self.purged = purge_limit.index;
        }
    }

    async fn snapshot(&self, inner: &Inner) {
        if let Err(error) = inner.raft.trigger().snapshot().await {
            tracing::debug!(group = self.group, %error, "no snapshot");
        }
    }

    fn observe(&mut self, status: &RaftMetrics<Types>) -> bool {
        let labels = [self.group.as_str()];
        let applied = *self.published.applied.borrow();
        let queued = self.published.queues.inspect(State::unfinished);
        let last_index = status.last_log_index.unwrap_or(0);
        let is_leader = status.state == ServerState::Leader;
        let gauges = [
            (&self.metrics.applied_index, applied),
            (&self.metrics.queued_entries, queued as u64),
            (&self.metrics.last_log_index, last_index),
            (&self.metrics.term, status.current_term),
            (&self.metrics.leading, u64::from(is_leader)),
        ];
        for (gauge, value) in gauges {
            gauge.with_label_values(&labels).set(to_gauge(value));
        }
        let observed = ObservedState::from_metrics(status);
        if self.observed.as_ref() == Some(&observed) {
            return false;
        }
        let previous = self.observed.as_ref();
        // An apply queue that fails has openraft stopped, and logs the cause itself.
        if let Err(fatal) = &status.running_state
            && !matches!(fatal, Fatal::Stopped)
            && !self.stopping.load(Ordering::Relaxed)
            && previous.is_none_or(|b| !b.stopped)
        {
            tracing::error!(group = self.group, error = %fatal, "the group has stopped; the node must be restarted");
        }
        if observed.leader.is_some()
            && previous.is_none_or(|b| b.leader.is_none() || b.term != observed.term)
        {
            tracing::info!(
                group = self.group,
                leader = %NodeId(observed.leader.unwrap_or(0)),
                term = observed.term,
                "the group has a leader"
            );
            self.metrics.elections.with_label_values(&labels).inc();
        }
        self.observed = Some(observed);
        true
    }
}
