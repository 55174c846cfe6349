//! The guest's writes and transactions, and their limits.

use bytes::Bytes;
use orama_proto::limits::{DURABLE_TURN_MAX_BYTES, KIB, MIB};

use super::layer::{Written, key_cost, page_cost, stored_key_size, stored_page_size};
use super::overlay::{Overlay, TransactionKind};
use super::{Inner, ObjectState};
use crate::runtime::Stop;
use crate::runtime::import::HostResult;

/// Deletes and SQLite's rollbacks cannot be rejected, so they may pass the limit of a turn, up to this size.
const TURN_STOP_BYTES: usize = 2 * DURABLE_TURN_MAX_BYTES;
const TRANSACTION_DEPTH_MAX: usize = 1000;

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
        let size = stored_key_size(&key, Some(&value));
        if !self.surely_fits_share(size) {
            let added = size.saturating_sub(stored_key_size(&key, self.get(&key).await?.as_ref()));
            if added > 0 && !self.fits_share(added).await {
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

    /// A page that is deleted, that this turn has written, or that stays as it is, is always accepted, so a rollback cannot fail.
    pub(super) async fn write_page(
        &self,
        number: u32,
        page: Written,
    ) -> HostResult<Option<Rejection>> {
        let size = stored_page_size(page.as_ref());
        if page.is_some() && !self.is_dirty(number) {
            let fits_turn = self.fits_turn(page_cost(page.as_ref()));
            if !fits_turn || !self.surely_fits_share(size) {
                let stored = self.pages(number, 1).await?.pop().flatten();
                let is_deleting = self.inner.lock().is_deleting;
                if stored == page {
                    return Ok(None);
                } else if !fits_turn {
                    return Ok(Some(Rejection::TurnTooLarge));
                } else if is_deleting && let Some(ceiling) = self.deletion_ceiling().await {
                    // A search index first records what is deleted, and frees the room later.
                    self.write(|overlay| overlay.exceed_share(ceiling))?;
                } else if stored.is_none() && !self.fits_share(size).await {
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
        self.inner.lock().turn_bytes() + bytes <= DURABLE_TURN_MAX_BYTES
    }

    /// Changes the open turn, and reserves its memory.
    pub(super) fn write(&self, change: impl FnOnce(&mut Overlay)) -> HostResult<()> {
        let mut inner = self.lock_intact()?;
        change(&mut inner.turns.overlay);
        let uncommitted = inner.turns.overlay.uncommitted();
        inner.uncommitted.set(uncommitted);
        if inner.turn_bytes() > TURN_STOP_BYTES {
            return Err(Misuse::TurnTooLarge.into());
        }
        if !inner.memory.grow_to(inner.turns.overlay.bytes()) {
            return Err(Stop::NodeMemory.into());
        }
        Ok(())
    }
}

impl Inner {
    /// The size that counts toward the limit of a turn. Deleting all stored pages is free, so any table can be dropped.
    fn turn_bytes(&self) -> usize {
        let overlay = &self.turns.overlay;
        let stored_bytes = self.row.as_ref().map_or(0, |row| row.bytes);
        let stored_pages = usize::try_from(stored_bytes).unwrap_or(usize::MAX) / KIB;
        overlay.turn_bytes() - overlay.open().deleted_pages().min(stored_pages) * page_cost(None)
    }
}
