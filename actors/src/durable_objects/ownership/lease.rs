//! The right of a live object to use its shard's token.

use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use orama_proto::sql::DatabaseId;
use parking_lot::Mutex;

use super::holdings::{HeldShard, Phase};
use super::namespace::NamespaceShards;
use super::{AlarmNote, Lost, Uncommitted};
use crate::durable_objects::store::Usage;

/// A shard is given up when its token cannot be read for this long, although the replica seems usable.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(30);
const CONFIRM_RETRY_DELAY: Duration = Duration::from_millis(50);

/// A shard that this process has claimed. A handover waits until all its leases are dropped. A lease does not expire,
/// and does not prove ownership: only a commit or [`Self::confirm`] does.
#[derive(Clone)]
pub(crate) struct ShardLease {
    pub(super) namespace: Arc<NamespaceShards>,
    pub(super) held: Arc<HeldShard>,
}

impl ShardLease {
    pub(crate) fn database(&self) -> &DatabaseId {
        &self.namespace.database
    }

    pub(crate) fn token(&self) -> i64 {
        self.held.token
    }

    /// The log index that local reads must wait for. It covers the claim, and so all commits of earlier owners.
    pub(crate) fn high_water(&self) -> u64 {
        self.namespace.high_water.load(Ordering::Acquire)
    }

    /// Records the index of a commit.
    pub(crate) fn raise(&self, index: u64) {
        self.namespace.high_water.fetch_max(index, Ordering::AcqRel);
    }

    /// The namespace's usage, as of the last commit or confirmation on this node.
    pub(crate) fn usage(&self) -> Usage {
        *self.namespace.usage.lock()
    }

    pub(crate) fn uncommitted(&self) -> &Arc<Mutex<Uncommitted>> {
        &self.namespace.uncommitted
    }

    pub(crate) fn note_usage(&self, usage: Usage) {
        *self.namespace.usage.lock() = usage;
    }

    /// Tells the scheduler about a committed alarm, so that it runs on time. `due_ms` counts from 1970.
    pub(crate) fn note_alarm(&self, due_ms: i64) {
        let note = AlarmNote {
            database: self.database().clone(),
            due_ms,
        };
        let _ = self.namespace.services.alarm_notes.try_send(note);
    }

    /// Whether the shard is being handed over, or is lost.
    pub(crate) fn is_stopping(&self) -> bool {
        self.held.is_stopping()
    }

    /// Waits until [`Self::is_stopping`].
    pub(crate) async fn stopping(&self) {
        self.held.reached(Phase::Stopping).await;
    }

    /// Gives the token up, as after a commit that was fenced.
    pub(crate) fn mark_lost(&self) {
        self.held.advance(Phase::Lost);
    }

    pub(crate) fn is_lost(&self) -> bool {
        self.held.is_lost()
    }

    /// Waits until [`Self::is_lost`].
    pub(crate) async fn lost(&self) {
        self.held.reached(Phase::Lost).await;
    }

    /// A lease for an object that has sockets.
    pub(crate) fn watched(&self) -> WatchedLease {
        self.held.watchers.fetch_add(1, Ordering::Relaxed);
        WatchedLease(self.clone())
    }

    /// Succeeds when a linearizable read that started after this call has seen the token.
    pub(crate) async fn confirm(&self) -> Result<(), Lost> {
        let deadline = Instant::now() + CONFIRM_TIMEOUT;
        while !self.is_lost() {
            let was_read = tokio::select! {
                was_read = self.namespace.refresh() => was_read,
                () = self.lost() => break,
            };
            // A read marks the shards with another token as lost before it reports.
            if was_read && !self.is_lost() {
                return Ok(());
            }
            if Instant::now() >= deadline {
                self.mark_lost();
            }
            if !self.is_lost() {
                tokio::time::sleep(CONFIRM_RETRY_DELAY).await;
            }
        }
        Err(Lost)
    }
}

/// While this exists, the token is confirmed in the background, and lost if that fails for a few seconds. A quiet socket
/// takes no tickets, so it would otherwise stay open after another node has taken over.
pub(crate) struct WatchedLease(ShardLease);

impl Deref for WatchedLease {
    type Target = ShardLease;

    fn deref(&self) -> &ShardLease {
        &self.0
    }
}

impl Drop for WatchedLease {
    fn drop(&mut self) {
        self.0.held.watchers.fetch_sub(1, Ordering::Relaxed);
    }
}
