//! The storage of one live object: its uncommitted writes, their commits, and its output gate.
//!
//! The guest writes to an overlay in memory, and reads through it. A task commits sealed turns behind the guest.

mod alarm;
pub(crate) mod commit_with;
mod committer;
pub(crate) mod host;
mod layer;
mod list;
mod metrics;
mod overlay;
mod reads;
mod share;
#[cfg(test)]
mod tests;
mod turns;
mod writes;

use std::ops::RangeInclusive;
use std::sync::{Arc, Weak};

use orama_proto::durable_objects::ObjectKey;
use orama_proto::sql::SqlError;
use parking_lot::{Mutex, MutexGuard};
use tokio::runtime::Handle;
use tokio::sync::{Notify, SetOnce, watch};
use tokio::time::Instant;

use super::ownership::ShardLease;
use super::store::{AttachmentError, ObjectRow, StagedObject, Store};
use crate::budget::Reservation;
use crate::runtime::gate::{GateBroken, InTransaction, OutputGate, Ticket};
use crate::runtime::guest::Guest;
pub(crate) use alarm::{AlarmRun, RunResult};
pub(crate) use metrics::StateMetrics;
use overlay::{Overlay, TransactionKind};
use share::UncommittedPart;
use turns::{Turns, Verdicts};

/// Why an object can commit nothing more. The text is for its callers.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Broken {
    #[error("the Durable Object was reset because it moved to another node")]
    Lost,
    #[error("the Durable Object was reset because its class or storage was deleted or changed")]
    Rejected,
    #[error("the Durable Object was reset because the namespace's database is full")]
    Full,
    /// The commit was not applied.
    #[error(
        "the Durable Object was reset because the Durable Objects of this namespace have used up their share of its database: SQLITE_FULL"
    )]
    OverShare,
    /// This too proves that the commit was not applied.
    #[error("the Durable Object was reset because {0}")]
    Attachment(AttachmentError),
}

/// The replica could not be read, even after retries.
#[derive(Debug, thiserror::Error)]
#[error("the Durable Object's storage cannot be read: {0}")]
pub(crate) struct Unreadable(SqlError);

pub(crate) struct ObjectState {
    this: Weak<Self>,
    store: Store,
    lease: ShardLease,
    key: ObjectKey,
    name: Option<String>,
    metrics: Arc<StateMetrics>,
    /// Where the committer runs.
    runtime: Handle,
    inner: Mutex<Inner>,
    verdicts: watch::Sender<Verdicts>,
    /// Notified after each round of the committer, when it has taken the next or has ended.
    progress: Notify,
    broken: SetOnce<Broken>,
}

struct Inner {
    turns: Turns,
    /// The result of the last commit.
    row: Option<ObjectRow>,
    has_committer: bool,
    /// The generation of the alarm whose handler is running.
    running_alarm: Option<u64>,
    /// The generation of the alarm whose handler has started last.
    started_alarm: Option<u64>,
    /// False if the guest aborts, and wants no retry of the running alarm.
    retries_alarm: bool,
    usage_read_at: Option<Instant>,
    uncommitted: UncommittedPart,
    /// Whether the pages that the guest writes come from statements that delete.
    is_deleting: bool,
    /// Covers the overlay.
    memory: Reservation,
}

impl ObjectState {
    /// Reads the object's row. No commit of an earlier instance may be in flight. The overlay is charged to the holder
    /// of `memory`.
    pub(crate) async fn open(
        store: Store,
        lease: ShardLease,
        key: ObjectKey,
        name: Option<String>,
        memory: Arc<Reservation>,
        metrics: Arc<StateMetrics>,
    ) -> Result<Arc<Self>, Unreadable> {
        let row = reads::retry(|| store.load(lease.database(), key, lease.high_water())).await?;
        if let Some(row) = &row {
            lease.raise(row.index);
        }
        let name = name.or_else(|| row.as_ref()?.name.clone());
        let alarm = row.as_ref().and_then(|row| row.alarm);
        let uncommitted = UncommittedPart::of(lease.uncommitted());
        Ok(Arc::new_cyclic(|this| Self {
            this: Weak::clone(this),
            store,
            lease,
            key,
            name,
            metrics,
            runtime: Handle::current(),
            inner: Mutex::new(Inner {
                turns: Turns::new(Overlay::new(alarm)),
                row,
                has_committer: false,
                running_alarm: None,
                started_alarm: None,
                retries_alarm: true,
                usage_read_at: None,
                uncommitted,
                is_deleting: false,
                memory: memory.split(0),
            }),
            verdicts: watch::Sender::default(),
            progress: Notify::new(),
            broken: SetOnce::new(),
        }))
    }

    /// Gives the guest its output gate and its storage functions.
    pub(crate) fn attach(self: &Arc<Self>, guest: &mut Guest) {
        guest.gate = Some(Arc::clone(self) as Arc<dyn OutputGate>);
        *guest.host_state.get_or_default::<Option<Arc<Self>>>() = Some(Arc::clone(self));
    }

    /// The name that the id was derived from, as the caller gave it or as it is stored.
    pub(crate) fn name(&self) -> Option<&str> {
        self.name.as_deref()
    }

    /// A ticket of the output gate. If the turn has written, it resolves only after [`Self::seal`].
    pub(crate) fn ticket(&self) -> Ticket {
        let number = self.update(Turns::issue_ticket);
        let mut verdicts = self.verdicts.subscribe();
        Box::pin(async move {
            let decided = verdicts.wait_for(|all| all.of(number).is_some()).await;
            let verdict = decided.ok().and_then(|all| all.of(number));
            verdict.unwrap_or(Err(GateBroken))
        })
    }

    /// Ends the turn, unless a transaction is open. It waits while much is sealed that the committer has not taken.
    pub(crate) async fn seal(&self) {
        if self.inner.lock().turns.has_backpressure() {
            self.metrics.backpressure.inc();
            self.wait_until(|turns| !turns.has_backpressure()).await;
        }
        self.update(Turns::seal);
    }

    /// Returns when the token is lost or a commit is rejected. The instance must be stopped then.
    pub(crate) async fn broken(&self) -> Broken {
        tokio::select! {
            biased;
            broken = self.broken.wait() => broken.clone(),
            () = self.lease.lost() => Broken::Lost,
        }
    }

    /// Drops the open turn and its transactions, and fails the tickets that wait for it. The guest must not run again.
    pub(crate) fn discard_unsealed(&self) {
        self.discard(Turns::discard_unsealed);
    }

    /// Like [`Self::discard_unsealed`], but the turn still commits up to its last `deleteAll`.
    pub(crate) fn discard_after_delete_all(&self) {
        self.discard(Turns::discard_after_clear);
    }

    fn discard(&self, discard: fn(&mut Turns) -> RangeInclusive<u64>) {
        self.update(|turns| {
            let failed = discard(turns);
            // The verdict comes under the lock, before a round can release these tickets.
            if !failed.is_empty() {
                self.verdicts.send_modify(|all| all.discarded.push(failed));
            }
        });
        self.progress.notify_waiters();
    }

    /// Deletes the keys, the pages and the alarm, as a part of the open turn.
    pub(crate) fn delete_all(&self) {
        self.update(|turns| turns.overlay.clear());
    }

    /// Makes staged rows the content of an object that the open turn has cleared. No guest may run.
    pub(crate) fn import(&self, content: &StagedObject) {
        self.update(|turns| turns.overlay.import(content.rows));
        self.set_alarm(content.alarm);
    }

    /// Seals what the host has written, and returns when no commit is in flight or waiting. If the guest was stopped
    /// inside a turn, call [`Self::discard_unsealed`] first.
    pub(crate) async fn close(&self) {
        if self.inner.lock().turns.overlay.in_transaction() {
            self.discard_unsealed();
        }
        self.update(Turns::seal);
        self.wait_until(|turns| !turns.overlay.is_committing())
            .await;
    }

    /// Also returns if the object is broken, because its committer has ended then.
    async fn wait_until(&self, condition: impl Fn(&Turns) -> bool) {
        loop {
            let progress = self.progress.notified();
            if self.broken.initialized() || condition(&self.inner.lock().turns) {
                return;
            }
            progress.await;
        }
    }

    /// Changes the turns, and starts the committer if that gives it work.
    fn update<T>(&self, change: impl FnOnce(&mut Turns) -> T) -> T {
        let mut inner = self.inner.lock();
        let result = change(&mut inner.turns);
        inner.release_unused();
        let needs_committer =
            !inner.has_committer && inner.turns.needs_round() && !self.broken.initialized();
        inner.has_committer |= needs_committer;
        drop(inner);
        if needs_committer && let Some(this) = self.this.upgrade() {
            self.runtime.spawn(committer::run(this));
        }
        result
    }

    /// The state for a read or write of the guest.
    fn lock_intact(&self) -> Result<MutexGuard<'_, Inner>, Broken> {
        let inner = self.inner.lock();
        self.broken
            .get()
            .map_or(Ok(inner), |broken| Err(broken.clone()))
    }
}

impl Inner {
    /// Returns the memory and the part of the share that the overlay no longer needs.
    fn release_unused(&mut self) {
        self.uncommitted.set(self.turns.overlay.uncommitted());
        let excess = self
            .memory
            .bytes()
            .saturating_sub(self.turns.overlay.bytes());
        if excess > 0 {
            drop(self.memory.split(excess));
        }
    }
}

impl OutputGate for ObjectState {
    fn ticket(&self) -> Ticket {
        Self::ticket(self)
    }

    fn seal_for_output(&self) -> Result<Ticket, InTransaction> {
        self.update(|turns| {
            let is_sync = |kind| kind == TransactionKind::Sync;
            if turns.overlay.transactions().any(is_sync) {
                return Err(InTransaction);
            }
            // The guest now waits for the commit, so there is no need for backpressure.
            turns.seal();
            Ok(())
        })?;
        Ok(Self::ticket(self))
    }
}
