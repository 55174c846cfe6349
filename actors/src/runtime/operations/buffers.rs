//! Counts the buffers of operations against the function's memory limit and the node's memory budget.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use orama_proto::limits::MIB;

use super::{Failed, metrics};
use crate::budget::Reservation;
use crate::runtime::limiter::MemoryAccount;

/// The minimum buffer allowance. Linear memory never shrinks, so a guest that once neared its limit would otherwise get
/// none.
const ALLOWANCE_MIN_BYTES: usize = MIB;

/// The buffers of one invocation.
pub(super) struct Buffers {
    limit_mb: u32,
    /// The memory limit minus the guest's linear memory and files.
    allowance: AtomicUsize,
    used: AtomicUsize,
    /// An empty reservation, from which each buffer's reservation is split.
    budget: Option<Reservation>,
}

/// Counts a buffer until it is dropped.
pub(crate) struct BufferReservation {
    buffers: Arc<Buffers>,
    bytes: usize,
    _reserved: Option<Reservation>,
}

impl Buffers {
    pub(super) fn new(account: &MemoryAccount) -> Self {
        Self {
            limit_mb: account.limit_mb(),
            allowance: AtomicUsize::new(0),
            used: AtomicUsize::new(0),
            budget: account.separate_reservation(),
        }
    }

    #[cfg(test)]
    pub(super) fn unlimited() -> Self {
        Self {
            limit_mb: u32::MAX,
            allowance: AtomicUsize::new(usize::MAX),
            used: AtomicUsize::new(0),
            budget: None,
        }
    }

    pub(super) fn used(&self) -> usize {
        self.used.load(Ordering::Relaxed)
    }

    /// Updates the limit of the buffers from the size of the guest's linear memory.
    pub(super) fn follow(&self, account: &MemoryAccount) {
        let allowance = (self.limit_mb as usize * MIB).saturating_sub(account.peak + account.files);
        self.allowance
            .store(allowance.max(ALLOWANCE_MIN_BYTES), Ordering::Relaxed);
    }

    pub(super) fn hold(self: &Arc<Self>, bytes: usize) -> Result<BufferReservation, Failed> {
        // This check cannot race with the update below, because the guest and its tasks share a thread.
        if self.used.load(Ordering::Relaxed) + bytes > self.allowance.load(Ordering::Relaxed) {
            metrics::rejected("memory");
            return Err(Failed(format!(
                "memory limit exceeded ({} MB): it includes pending requests and unread responses",
                self.limit_mb
            )));
        }
        let reserved = self.budget.as_ref().map(|budget| budget.split(0));
        if reserved.as_ref().is_some_and(|part| !part.grow_to(bytes)) {
            metrics::rejected("memory");
            return Err(Failed("this node has no more memory for it now".into()));
        }
        self.used.fetch_add(bytes, Ordering::Relaxed);
        Ok(BufferReservation {
            buffers: Arc::clone(self),
            bytes,
            _reserved: reserved,
        })
    }
}

impl BufferReservation {
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Keeps the reservation until the last copy or slice of `bytes` is dropped.
    pub(crate) fn attach(self, bytes: Bytes) -> Bytes {
        Bytes::from_owner(Counted {
            bytes,
            _reservation: self,
        })
    }
}

struct Counted {
    bytes: Bytes,
    _reservation: BufferReservation,
}

impl AsRef<[u8]> for Counted {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Drop for BufferReservation {
    fn drop(&mut self) {
        self.buffers.used.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}
