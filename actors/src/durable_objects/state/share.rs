//! Keeps a namespace's objects within their share of its database.
//!
//! A write fails in the guest unless it fits beside all that is committed, and all that this node has accepted. Other
//! nodes may accept writes for the same room, so near the limit each commit checks the share again.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use super::ObjectState;
use super::layer::Layer;
use crate::durable_objects::ownership::Uncommitted;

/// How often an object of a full namespace checks whether space was freed.
const USAGE_REFRESH: Duration = Duration::from_millis(200);
/// How long a write waits for other commits, which may turn out to replace data and not to add any.
const COMMITS_TIMEOUT: Duration = Duration::from_secs(2);
const COMMITS_CHECK_INTERVAL: Duration = Duration::from_millis(5);
/// A commit needs no check while this many times the node's uncommitted writes would fit.
const UNCHECKED_MULTIPLE: u64 = 16;

/// One object's part of its namespace's uncommitted writes.
pub(super) struct UncommittedPart {
    namespace: Arc<Mutex<Uncommitted>>,
    own: Uncommitted,
}

impl UncommittedPart {
    pub(super) fn of(namespace: &Arc<Mutex<Uncommitted>>) -> Self {
        Self {
            namespace: Arc::clone(namespace),
            own: Uncommitted::default(),
        }
    }

    pub(super) fn set(&mut self, own: Uncommitted) {
        let before = std::mem::replace(&mut self.own, own);
        if before != own {
            let mut all = self.namespace.lock();
            all.open = all.open + own.open - before.open;
            all.sealed = all.sealed + own.sealed - before.sealed;
        }
    }
}

impl Drop for UncommittedPart {
    fn drop(&mut self) {
        self.set(Uncommitted::default());
    }
}

impl ObjectState {
    fn fits_beside(&self, counted: impl FnOnce(Uncommitted) -> u64, added: u64) -> bool {
        // A commit is added to the usage before it leaves this count.
        let uncommitted = *self.lease.uncommitted().lock();
        let mut usage = self.lease.usage();
        usage.bytes += counted(uncommitted);
        self.store.has_room(self.lease.database(), usage, added)
    }

    /// Whether there is room, even if no uncommitted write replaces any data.
    pub(super) fn surely_fits_share(&self, added: u64) -> bool {
        self.fits_beside(|it| it.open + it.sealed, added)
    }

    pub(super) async fn fits_share(&self, added: u64) -> bool {
        let deadline = Instant::now() + COMMITS_TIMEOUT;
        // Commits report the usage, but a full namespace may have none after another node has freed space.
        if self.may_refresh_usage() {
            // A confirmation reads it too. If that fails, the instance is about to be reset.
            let _ = Box::pin(self.lease.confirm()).await;
        }
        while !self.surely_fits_share(added) {
            if !self.fits_beside(|it| it.open, added) || Instant::now() >= deadline {
                return false;
            }
            sleep(COMMITS_CHECK_INTERVAL).await;
        }
        true
    }

    /// How far a deletion may add pages beyond the share. Only its commit can check that, because it frees pages later.
    pub(super) async fn deletion_ceiling(&self) -> Option<u64> {
        let granted = self.inner.lock().turns.overlay.open().deletion_ceiling;
        if granted.is_some() {
            return granted;
        }
        let usage = self.lease.usage();
        self.store
            .deletion_ceiling(self.lease.database(), usage)
            .await
    }

    fn may_refresh_usage(&self) -> bool {
        let mut inner = self.inner.lock();
        let is_due = inner
            .usage_read_at
            .is_none_or(|at| at.elapsed() >= USAGE_REFRESH);
        if is_due {
            inner.usage_read_at = Some(Instant::now());
        }
        is_due
    }

    /// The size that a commit must check, if it could take the objects beyond their share.
    pub(super) fn ceiling_for(&self, writes: &Layer) -> Option<u64> {
        if writes.deletion_ceiling.is_some() {
            return writes.deletion_ceiling;
        }
        let is_near = writes.stored_bytes() > 0
            && !self.fits_beside(|it| UNCHECKED_MULTIPLE * (it.open + it.sealed), 0);
        (is_near || writes.changes().staged.is_some())
            .then(|| self.store.ceiling(self.lease.database()))
    }
}
