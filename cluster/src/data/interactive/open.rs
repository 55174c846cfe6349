//! The transactions that are open on this node, and their time limits.

use std::collections::HashMap;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use orama_proto::GroupId;
use orama_proto::limits::{SQL_LOCK_HOLD_MAX_MILLIS, SQL_LOCK_IDLE_MAX_MILLIS};
use orama_proto::sql::{DatabaseId, SqlTransaction};
use orama_raft::AdmissionPermit;
use orama_sql::{Databases, PrivateTransaction};
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::super::limiter::{ConcurrencyLimiter, Limits, Permit};
use super::super::metrics::Metrics;
use super::super::scheduler::WriteScheduler;
use super::super::threads::Threads;
use super::super::wire::TransactionId;
use super::LIFETIME;

/// Each open transaction has a connection, and up to 16 MiB of pages. Read-only ones are counted apart, so that they delay no
/// write.
pub(super) const OPEN: Limits = Limits {
    per_node: 64,
    per_namespace: 8,
    waiting: 4096,
    exempt: 1,
};
const IDLE_MAX: Duration = Duration::from_millis(SQL_LOCK_IDLE_MAX_MILLIS);
const HOLD_MAX: Duration = Duration::from_millis(SQL_LOCK_HOLD_MAX_MILLIS);
/// How long a transaction may block a long write-ahead log. A truncation waits somewhat longer for it.
const LOG_BLOCK_MAX: Duration = Duration::from_millis(150);
/// How often the time limits are checked while a transaction is open.
const CHECK_INTERVAL: Duration = Duration::from_millis(50);

pub(in crate::data) struct OpenTransactions {
    open: Mutex<HashMap<TransactionId, Open>>,
    pub(super) writers: Arc<ConcurrencyLimiter>,
    pub(super) readers: Arc<ConcurrencyLimiter>,
    /// Not those of reads, so that no read waits for a transaction.
    pub(super) threads: Threads,
    opened: Arc<Notify>,
    metrics: Metrics,
}

/// A database's lock, which is released when this is dropped.
pub(super) struct Lock {
    pub(super) _permit: Option<AdmissionPermit>,
    pub(super) scheduler: Arc<WriteScheduler>,
    pub(super) database: DatabaseId,
}

struct Open {
    began_at: Instant,
    lock: Option<Lock>,
    /// Set until the caller has been told.
    lost_lock: bool,
    /// Its work, and since when it is idle. `None` while a call has it.
    idle: Option<(Work, Instant)>,
}

/// The state that moves to a thread for each call.
pub(super) struct Work {
    pub(super) group: GroupId,
    pub(super) databases: Arc<Databases>,
    pub(super) private: PrivateTransaction,
    /// The entry so far.
    pub(super) entry: SqlTransaction,
    pub(super) _slot: Permit,
}

/// A call of a transaction. Unless it is finished, dropping it ends the transaction.
pub(super) struct Call<'a> {
    transactions: &'a OpenTransactions,
    id: Option<TransactionId>,
}

impl Call<'_> {
    /// Makes the transaction idle. Returns whether it has lost the lock, or `None` if it has ended meanwhile.
    pub(super) fn finish(mut self, work: Work) -> Option<bool> {
        let id = self.id.take()?;
        if let Some(open) = self.transactions.open.lock().get_mut(&id) {
            open.idle = Some((work, Instant::now()));
            return Some(std::mem::take(&mut open.lost_lock));
        }
        self.transactions.discard(work);
        None
    }
}

impl Drop for Call<'_> {
    fn drop(&mut self) {
        if let Some(id) = self.id {
            self.transactions.roll_back(id);
        }
    }
}

impl OpenTransactions {
    /// Must be called within a runtime.
    pub(in crate::data) fn start(metrics: Metrics) -> Arc<Self> {
        let queued = metrics.queued_transactions.clone();
        let transactions = Arc::new(Self {
            open: Mutex::default(),
            writers: Arc::new(ConcurrencyLimiter::new(OPEN, queued.clone())),
            readers: Arc::new(ConcurrencyLimiter::new(OPEN, queued)),
            threads: Threads::new(3 * OPEN.per_node),
            opened: Arc::default(),
            metrics,
        });
        let opened = Arc::clone(&transactions.opened);
        tokio::spawn(enforce_limits(Arc::downgrade(&transactions), opened));
        transactions
    }

    /// Adds a transaction whose first call is running.
    pub(super) fn insert(&self, id: TransactionId, lock: Option<Lock>) -> Call<'_> {
        let open = Open {
            began_at: Instant::now(),
            lock,
            lost_lock: false,
            idle: None,
        };
        self.open.lock().insert(id, open);
        self.metrics.open_transactions.inc();
        self.opened.notify_one();
        Call {
            transactions: self,
            id: Some(id),
        }
    }

    /// Starts the next call of an idle transaction.
    pub(super) fn resume(&self, id: TransactionId) -> Option<(Call<'_>, Work)> {
        let (work, _) = self.open.lock().get_mut(&id)?.idle.take()?;
        let call = Call {
            transactions: self,
            id: Some(id),
        };
        Some((call, work))
    }

    /// Removes a transaction, which frees it from the time limits. Its work is `None` during a call.
    pub(super) fn remove(&self, id: TransactionId) -> Option<(Option<Work>, Option<Lock>)> {
        let open = self.open.lock().remove(&id)?;
        self.metrics.open_transactions.dec();
        Some((open.idle.map(|(work, _)| work), open.lock))
    }

    pub(super) fn roll_back(&self, id: TransactionId) {
        if let Some((Some(work), _lock)) = self.remove(id) {
            self.discard(work);
        }
    }

    pub(super) fn release_lock(&self, id: TransactionId) {
        let lock = self.open.lock().get_mut(&id).and_then(|it| it.lock.take());
        drop(lock);
    }

    /// Ends the private connection's transaction, on a thread. Its slot is free at once, for the lock's next holder.
    pub(super) fn discard(&self, work: Work) {
        let Work {
            databases, private, ..
        } = work;
        let end = move || databases.end_private(private);
        self.threads.submit(Box::new(end));
    }

    /// Takes the locks that others have waited too long for, and ends expired transactions. Returns whether any is open.
    fn check_limits(&self) -> bool {
        let mut lost_locks = Vec::new();
        let mut expired = Vec::new();
        let mut all = self.open.lock();
        for (id, open) in all.iter_mut() {
            let age = open.began_at.elapsed();
            let is_idle = (open.idle.as_ref()).is_some_and(|(_, at)| at.elapsed() >= IDLE_MAX);
            let is_wanted = |lock: &mut Lock| lock.scheduler.is_lock_wanted(&lock.database);
            if age >= LIFETIME {
                expired.push(*id);
            } else if age >= LOG_BLOCK_MAX
                && (open.idle.as_ref()).is_some_and(|(work, _)| work.private.blocks_long_log())
            {
                expired.push(*id);
                let limits = &self.metrics.transaction_limits;
                limits.with_label_values(&["log"]).inc();
            } else if (is_idle || age >= HOLD_MAX)
                && let Some(lock) = open.lock.take_if(is_wanted)
            {
                open.lost_lock = true;
                lost_locks.push((lock, if is_idle { "idle" } else { "hold" }));
            }
        }
        let is_any_open = !all.is_empty();
        drop(all);
        for (_lock, limit) in lost_locks {
            let limits = &self.metrics.transaction_limits;
            limits.with_label_values(&[limit]).inc();
        }
        expired.into_iter().for_each(|id| self.roll_back(id));
        is_any_open
    }
}

impl Drop for OpenTransactions {
    fn drop(&mut self) {
        self.opened.notify_one();
    }
}

async fn enforce_limits(transactions: Weak<OpenTransactions>, opened: Arc<Notify>) {
    loop {
        match transactions.upgrade().map(|it| it.check_limits()) {
            None => return,
            Some(false) => opened.notified().await,
            Some(true) => {}
        }
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}
