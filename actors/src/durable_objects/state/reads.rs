//! Reads through the overlay, and then the replica.
//!
//! Only the reading guest adds to the overlay, so commits during a read change only entries that the read has already
//! taken from the overlay. Every other entry is the same in the replica before and after them.

use std::time::Duration;

use bytes::Bytes;
use orama_proto::sql::{SqlCode, SqlError};
use tokio::time::Instant;

use super::layer::Written;
use super::list::{Batch, Listing, Run};
use super::overlay::Overlay;
use super::{Broken, ObjectState, Unreadable};
use crate::durable_objects::store::{KeyRange, StorageId};
use crate::runtime::import::HostResult;

/// Longer than an election.
const RETRY_FOR: Duration = Duration::from_secs(10);
const RETRY_DELAY: Duration = Duration::from_millis(50);

/// Where the committed values are.
#[derive(Clone, Copy)]
struct Replica {
    storage: StorageId,
    at_least: u64,
}

/// Repeats a read while the database is unavailable.
pub(super) async fn retry<T, F>(read: impl Fn() -> F) -> Result<T, Unreadable>
where
    F: Future<Output = Result<T, SqlError>>,
{
    let deadline = Instant::now() + RETRY_FOR;
    loop {
        let error = match read().await {
            Ok(value) => return Ok(value),
            Err(error) => error,
        };
        let is_transient = matches!(
            error.code,
            SqlCode::Unavailable
                | SqlCode::Stale
                | SqlCode::OutcomeUnknown
                | SqlCode::DeadlineExceeded
        );
        if !is_transient || Instant::now() >= deadline {
            return Err(Unreadable(error));
        }
        tokio::time::sleep(RETRY_DELAY).await;
    }
}

impl ObjectState {
    /// Reads the overlay, and returns the replica below it, unless that is empty or hidden.
    fn snapshot<T>(
        &self,
        read: impl FnOnce(&Overlay) -> T,
    ) -> Result<(T, Option<Replica>), Broken> {
        let inner = self.lock_intact()?;
        let overlay = &inner.turns.overlay;
        let row = inner.row.as_ref().filter(|_| !overlay.hides_replica());
        // The committer raises the index before it removes a commit from the overlay.
        let replica = row.map(|row| Replica {
            storage: row.storage,
            at_least: self.lease.high_water().max(row.index),
        });
        Ok((read(overlay), replica))
    }

    pub(super) async fn get(&self, key: &[u8]) -> HostResult<Option<Bytes>> {
        let (written, replica) = self.snapshot(|overlay| overlay.key(key))?;
        let Some(Replica { storage, at_least }) = replica.filter(|_| written.is_none()) else {
            return Ok(written.flatten());
        };
        let database = self.lease.database();
        // Boxed, so that a read of the overlay does not pay for the size of this future.
        let stored = Box::pin(retry(|| self.store.get(database, storage, key, at_least)));
        Ok(stored.await?)
    }

    /// Consecutive pages, with `None` for a page of zeros.
    pub(super) async fn pages(&self, first: u32, count: u32) -> HostResult<Vec<Written>> {
        let numbers = || (first..=u32::MAX).take(count as usize);
        let (written, replica) = self.snapshot(|overlay| {
            let pages = numbers().map(|number| overlay.page(number));
            pages.collect::<Vec<_>>()
        })?;
        let Some(Replica { storage, at_least }) = replica.filter(|_| written.contains(&None))
        else {
            return Ok(written.into_iter().map(Option::flatten).collect());
        };
        let database = self.lease.database();
        let read = || self.store.pages(database, storage, first, count, at_least);
        let mut stored = Box::pin(retry(read)).await?;
        let pages = numbers().zip(written);
        Ok(pages
            .map(|(number, written)| written.unwrap_or_else(|| stored.remove(&number)))
            .collect())
    }

    /// The first entries of a list.
    pub(super) async fn list(&self, mut listing: Listing) -> HostResult<Batch> {
        while !listing.is_empty() {
            let (mut runs, replica) = self.snapshot(|overlay| overlay.runs(&listing))?;
            if let Some(replica) = replica {
                let limit = listing.replica_limit(&runs);
                runs.push(Box::pin(self.stored_run(replica, &listing, limit)).await?);
            }
            if let Some(batch) = listing.merge(runs) {
                return Ok(batch);
            }
            // A long range of deleted keys must not keep the thread from other guests.
            tokio::task::yield_now().await;
        }
        Ok(Batch::default())
    }

    async fn stored_run(
        &self,
        replica: Replica,
        listing: &Listing,
        limit: usize,
    ) -> Result<Run, Unreadable> {
        let Replica { storage, at_least } = replica;
        let database = self.lease.database();
        let range = KeyRange {
            start: &listing.start,
            end: listing.end.as_deref(),
        };
        let reverse = listing.reverse;
        let stored = retry(|| {
            self.store
                .list(database, storage, range, reverse, limit, at_least)
        })
        .await?;
        let entries = stored.entries.into_iter();
        Ok(Run {
            entries: entries.map(|(key, value)| (key, Some(value))).collect(),
            has_more: stored.more,
        })
    }
}
