//! The scheduler's state for one database: writes in flight, queued writes, and the lock of interactive transactions.

use std::time::{Duration, Instant};

use orama_proto::sql::DatabaseId;

use super::super::shape::{Access, Write};
use super::super::wire::TransactionId;
use super::costs::Costs;
use super::queue::Queue;
use super::{BACKLOG, FORGET_DELAY, Holding, Ticket, WINDOW_BYTES_MAX, WINDOW_MAX};

/// The account of one database.
pub(super) struct Account {
    pub(super) costs: Costs,
    pub(super) in_flight: usize,
    /// Those of them that can change the tenant's tables.
    tenant_in_flight: usize,
    /// The size of the in-flight writes.
    bytes: usize,
    /// Their total expected duration.
    expected: Duration,
    /// Writes that wait for room in the window.
    pub(super) waiting: Queue,
    /// The transaction that has the lock.
    pub(super) holder: Option<TransactionId>,
    /// Transactions that wait for the lock.
    pub(super) transactions: Queue,
    /// The tenant's writes that wait until the holder, or else the first of those transactions, has ended.
    pub(super) blocked: Queue,
    /// Whether the database is counted among those with writes in `waiting`.
    pub(super) is_limited: bool,
    pub(super) seen: Instant,
    /// When throttling was last logged.
    pub(super) logged_at: Option<Instant>,
}

impl Account {
    pub(super) fn new(now: Instant) -> Self {
        Self {
            costs: Costs::new(),
            in_flight: 0,
            tenant_in_flight: 0,
            bytes: 0,
            expected: Duration::ZERO,
            waiting: Queue::default(),
            holder: None,
            transactions: Queue::default(),
            blocked: Queue::default(),
            is_limited: false,
            seen: now,
            logged_at: None,
        }
    }

    /// Whether one more write fits into the window while this many databases have writes in flight.
    pub(super) fn fits(&self, expected: Duration, bytes: usize, active: u32) -> bool {
        self.in_flight == 0
            || (self.in_flight < WINDOW_MAX
                && self.bytes + bytes <= WINDOW_BYTES_MAX
                && self.expected + expected <= BACKLOG / active.max(1))
    }

    /// Whether a new write must wait for a transaction.
    pub(super) fn blocks(&self, access: Access) -> bool {
        match access {
            Access::Platform => false,
            Access::Commit(id) if self.holder == Some(id) => false,
            Access::Commit(_) | Access::Tenant => {
                self.holder.is_some() || !self.transactions.is_empty()
            }
        }
    }

    /// Whether the lock is free, and the tenant's tables have all admitted writes.
    pub(super) fn can_be_locked(&self) -> bool {
        self.holder.is_none()
            && self.tenant_in_flight == 0
            && (self.waiting.iter()).all(|waiter| waiter.write.access == Access::Platform)
    }

    pub(super) fn begin(&mut self, id: &DatabaseId, term: u64, write: Write) -> Ticket {
        let expected = self.costs.estimate(write.shape);
        self.in_flight += 1;
        self.tenant_in_flight += usize::from(write.access != Access::Platform);
        self.expected += expected;
        self.bytes += write.bytes;
        Ticket {
            id: id.clone(),
            term,
            holding: Holding::Window { write, expected },
        }
    }

    pub(super) fn lock(&mut self, id: &DatabaseId, term: u64, access: Access) -> Ticket {
        if let Access::Commit(transaction) = access {
            self.holder = Some(transaction);
        }
        Ticket {
            id: id.clone(),
            term,
            holding: Holding::Lock,
        }
    }

    pub(super) fn end(&mut self, ticket: &Ticket, now: Instant) {
        self.seen = now;
        match ticket.holding {
            Holding::Window { write, expected } => {
                self.in_flight = self.in_flight.saturating_sub(1);
                let is_tenants = write.access != Access::Platform;
                self.tenant_in_flight = self.tenant_in_flight.saturating_sub(is_tenants.into());
                self.expected = self.expected.saturating_sub(expected);
                self.bytes = self.bytes.saturating_sub(write.bytes);
            }
            // The waiting writes go together between any two transactions, so that neither kind starves.
            Holding::Lock => {
                self.holder = None;
                self.waiting.append(&mut self.blocked);
            }
        }
    }

    /// Whether the account can be removed.
    pub(super) fn is_idle(&self, now: Instant) -> bool {
        self.in_flight == 0 && self.holder.is_none() && now >= self.seen + FORGET_DELAY
    }
}
