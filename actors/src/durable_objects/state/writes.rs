//! The guest's writes and transactions, and their limits.

use std::time::Duration;

use bytes::Bytes;
use orama_proto::limits::{DURABLE_TURN_MAX_BYTES, MIB};
use tokio::time::Instant;

use super::ObjectState;
use super::layer::{Written, key_cost, page_cost};
use super::overlay::{Overlay, TransactionKind};
use crate::runtime::Stop;
use crate::runtime::import::HostResult;

/// Deletes and SQLite's rollbacks cannot be rejected, so they may pass the limit of a turn, up to this size.
const TURN_STOP_BYTES: usize = 2 * DURABLE_TURN_MAX_BYTES;
const TRANSACTION_DEPTH_MAX: usize = 1000;
/// How often an object of a full namespace checks whether space was freed.
const USAGE_REFRESH: Duration = Duration::from_millis(200);

/// Why a write was rejected. The number is the status that the guest gets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Rejection {
    NamespaceFull = 1,
    TurnTooLarge = 2,
    ValueTooLarge = 3,
}

/// Stops the guest.
#[derive(Debug, thiserror::Error)]
enum Misuse {
    #[error("the Durable Object changed more than {} MiB of its storage in one turn", TURN_STOP_BYTES / MIB)]
    TurnTooLarge,
    #[error("transactions are nested more than {TRANSACTION_DEPTH_MAX} deep")]
    TooDeep,
    #[error("no transaction is open")]
    NoTransaction,
    #[error("deleteAll() cannot be called inside a transaction")]
    DeleteAllInTransaction,
}

impl ObjectState {
    pub(super) async fn put(&self, key: Bytes, value: Bytes) -> HostResult<Option<Rejection>> {
        if !self.fits_turn(key_cost(&key, Some(&value))) {
            return Ok(Some(Rejection::TurnTooLarge));
        }
        if self.is_full().await {
            let stored = self.get(&key).await?;
            if stored.is_none_or(|stored| stored.len() < value.len()) {
                return Ok(Some(Rejection::NamespaceFull));
            }
        }
        self.write(|overlay| overlay.write_key(key, Some(value)))?;
        Ok(None)
    }

    /// Returns whether the key existed.
    pub(super) async fn delete(&self, key: Bytes) -> HostResult<bool> {
        let exists = self.get(&key).await?.is_some();
        if exists {
            self.write(|overlay| overlay.write_key(key, None))?;
        }
        Ok(exists)
    }

    /// A page that this turn has written, or that stays as it is, is always accepted, so a rollback cannot fail.
    pub(super) async fn write_page(
        &self,
        number: u32,
        page: Written,
    ) -> HostResult<Option<Rejection>> {
        if !self.is_dirty(number) {
            let fits_turn = self.fits_turn(page_cost(page.as_ref()));
            if !fits_turn || (page.is_some() && self.is_full().await) {
                let stored = self.pages(number, 1).await?.pop().flatten();
                if stored == page {
                    return Ok(None);
                } else if !fits_turn {
                    return Ok(Some(Rejection::TurnTooLarge));
                } else if stored.is_none() {
                    return Ok(Some(Rejection::NamespaceFull));
                }
            }
        }
        self.write(|overlay| overlay.write_page(number, page))?;
        Ok(None)
    }

    pub(super) fn clear(&self) -> HostResult<()> {
        if self.lock_intact()?.turns.overlay.in_transaction() {
            return Err(Misuse::DeleteAllInTransaction.into());
        }
        self.delete_all();
        Ok(())
    }

    pub(super) async fn begin(&self, kind: TransactionKind) -> HostResult<()> {
        if self.lock_intact()?.turns.overlay.transactions().len() >= TRANSACTION_DEPTH_MAX {
            return Err(Misuse::TooDeep.into());
        }
        if kind == TransactionKind::Async {
            // `Turns::begin` seals too, but without backpressure.
            self.seal().await;
        }
        self.update(|turns| turns.begin(kind));
        Ok(())
    }

    /// Ends the innermost transaction with [`Overlay::release`] or [`Overlay::roll_back`].
    pub(super) fn end_transaction(&self, end: fn(&mut Overlay)) -> HostResult<()> {
        if !self.lock_intact()?.turns.overlay.in_transaction() {
            return Err(Misuse::NoTransaction.into());
        }
        self.write(end)
    }

    fn is_dirty(&self, page: u32) -> bool {
        let inner = self.inner.lock();
        inner
            .turns
            .overlay
            .open()
            .changes()
            .pages
            .contains_key(&page)
    }

    fn fits_turn(&self, bytes: usize) -> bool {
        self.inner.lock().turns.overlay.turn_bytes() + bytes <= DURABLE_TURN_MAX_BYTES
    }

    /// Changes the open turn, and reserves its memory.
    pub(super) fn write(&self, change: impl FnOnce(&mut Overlay)) -> HostResult<()> {
        let mut inner = self.lock_intact()?;
        change(&mut inner.turns.overlay);
        if inner.turns.overlay.turn_bytes() > TURN_STOP_BYTES {
            return Err(Misuse::TurnTooLarge.into());
        }
        if !inner.memory.grow_to(inner.turns.overlay.bytes()) {
            return Err(Stop::NodeMemory.into());
        }
        Ok(())
    }

    async fn is_full(&self) -> bool {
        let seems_full = || {
            // Uncommitted writes count too, or one turn could take all of a small database.
            let mut usage = self.lease.usage();
            usage.bytes += self.inner.lock().turns.overlay.bytes() as u64;
            self.store.is_full(self.lease.database(), usage)
        };
        if !seems_full() {
            return false;
        }
        // Commits report the usage, but a full namespace may have none after another node has freed space.
        if self.may_refresh_usage() {
            // A confirmation reads it too. If that fails, the instance is about to be reset.
            let _ = Box::pin(self.lease.confirm()).await;
        }
        seems_full()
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
}
