//! Linearizable reads of the shard table. One read serves everyone who asked before it began.

use std::sync::Arc;
use std::time::{Duration, Instant};

use orama_proto::sql::{DatabaseId, ReadLevel, ReadOptions, SqlError};
use tokio::sync::oneshot;

use super::holdings::Phase;
use super::namespace::NamespaceShards;
use super::policy::GONE_AFTER;
use crate::durable_objects::store::{ShardTable, Store};

/// A table that is in use is read again in the background at this age, so that a busy namespace never waits for it.
const REFRESH_AFTER: Duration = Duration::from_secs(1);
/// A table of this age is not used, because an owner may have been replaced since.
pub(super) const TABLE_MAX_AGE: Duration = GONE_AFTER;
/// Longer than an election, and short enough that a read that hangs on a dead leader does not delay a failover.
const READ_TIMEOUT: Duration = Duration::from_secs(3);
/// Watched shards are lost when no read has succeeded for this long.
const UNCONFIRMED_MAX: Duration = Duration::from_secs(5);

/// What the watched shards of a namespace need.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Watch {
    Wait,
    Read,
    GiveUp,
}

#[derive(Default)]
pub(super) struct Reads {
    /// The callers that wait for the next read to begin.
    waiters: Vec<oneshot::Sender<bool>>,
    is_reading: bool,
    /// When the last successful read began.
    read_at: Option<Instant>,
    /// How long shards have been watched since a read succeeded, not counting time for which the process was suspended.
    unconfirmed_for: Duration,
}

impl Reads {
    /// Makes the next user of the table read it again.
    pub(super) fn expire(&mut self) {
        self.read_at = None;
    }

    fn watch(&mut self, has_watched_shards: bool, elapsed: Duration) -> Watch {
        let unconfirmed_for = std::mem::take(&mut self.unconfirmed_for) + elapsed;
        if !has_watched_shards {
            return Watch::Wait;
        }
        if unconfirmed_for >= UNCONFIRMED_MAX {
            return Watch::GiveUp;
        }
        self.unconfirmed_for = unconfirmed_for;
        if unconfirmed_for >= REFRESH_AFTER && !self.is_reading {
            Watch::Read
        } else {
            Watch::Wait
        }
    }
}

pub(super) async fn read_table(
    store: &Store,
    database: &DatabaseId,
    options: ReadOptions,
    earlier: Option<&ShardTable>,
) -> Option<ShardTable> {
    let read = tokio::time::timeout(READ_TIMEOUT, store.shards(database, options, earlier));
    let log_failure = |error: SqlError| tracing::debug!(%database, %error, "cannot read the owners of Durable Objects");
    read.await.ok()?.map_err(log_failure).ok()
}

impl NamespaceShards {
    /// Waits for a read that starts after this call, and returns whether it succeeded.
    pub(super) async fn refresh(self: &Arc<Self>) -> bool {
        self.request_read().await.unwrap_or(false)
    }

    /// Reads the table if it is too old. Returns whether it can be used.
    pub(super) async fn keep_fresh(self: &Arc<Self>) -> bool {
        let (age, is_reading) = {
            let reads = self.reads.lock();
            (reads.read_at.map(|at| at.elapsed()), reads.is_reading)
        };
        let Some(age) = age.filter(|age| *age < TABLE_MAX_AGE) else {
            return self.refresh().await;
        };
        if age >= REFRESH_AFTER && !is_reading {
            drop(self.request_read());
        }
        true
    }

    /// Keeps the tokens of watched shards confirmed. It reads only if nothing else has done so for a second.
    pub(super) fn confirm_watched(self: &Arc<Self>, elapsed: Duration) {
        let has_watched_shards = self.holdings.lock().watched().next().is_some();
        let watch = self.reads.lock().watch(has_watched_shards, elapsed);
        match watch {
            Watch::Wait => {}
            Watch::Read => drop(self.request_read()),
            Watch::GiveUp => {
                let holdings = self.holdings.lock();
                for held in holdings.watched() {
                    held.advance(Phase::Lost);
                }
            }
        }
    }

    /// Causes a read, even if the receiver is dropped.
    pub(super) fn request_read(self: &Arc<Self>) -> oneshot::Receiver<bool> {
        let (sender, receiver) = oneshot::channel();
        let mut reads = self.reads.lock();
        reads.waiters.push(sender);
        if !std::mem::replace(&mut reads.is_reading, true) {
            self.services.runtime.spawn(Arc::clone(self).serve_reads());
        }
        receiver
    }

    async fn serve_reads(self: Arc<Self>) {
        loop {
            let waiters = {
                let mut reads = self.reads.lock();
                reads.is_reading = !reads.waiters.is_empty();
                std::mem::take(&mut reads.waiters)
            };
            if waiters.is_empty() {
                return;
            }
            let was_read = self.read().await;
            self.services.metrics.count_confirmation(was_read);
            for waiter in waiters {
                let _ = waiter.send(was_read);
            }
        }
    }

    async fn read(&self) -> bool {
        let began = Instant::now();
        // The read need not see a claim that commits after it began, so only earlier claims are compared with it.
        let tokens = self.holdings.lock().tokens();
        let options = ReadOptions {
            level: ReadLevel::Linearizable,
            ..ReadOptions::default()
        };
        let earlier = self.table.lock().clone();
        let read = read_table(
            &self.services.store,
            &self.database,
            options,
            earlier.as_deref(),
        );
        let Some(table) = read.await else {
            return false;
        };
        for (shard, token) in tokens {
            let row = table.claims.get(usize::from(shard.0)).copied().flatten();
            if row.is_none_or(|claim| claim.token != token) {
                self.holdings.lock().lose(shard, token);
            }
        }
        *self.usage.lock() = table.usage;
        *self.table.lock() = Some(Arc::new(table));
        let mut reads = self.reads.lock();
        reads.read_at = Some(began);
        reads.unconfirmed_for = Duration::ZERO;
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_watched_shards_cause_reads_and_are_given_up() {
        let step = REFRESH_AFTER / 2;
        let mut reads = Reads::default();
        for _ in 0..100 {
            assert_eq!(reads.watch(false, step), Watch::Wait);
        }
        assert_eq!(reads.watch(true, step), Watch::Wait);
        assert_eq!(reads.watch(true, step), Watch::Read);
        reads.is_reading = true;
        assert_eq!(reads.watch(true, step), Watch::Wait);
        assert_eq!(reads.watch(true, UNCONFIRMED_MAX), Watch::GiveUp);
        assert_eq!(reads.watch(true, step), Watch::Wait);
    }
}
