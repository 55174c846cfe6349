//! The scheduler's state for one database: writes in flight and queued writes.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use orama_proto::sql::DatabaseId;
use tokio::sync::oneshot;

use super::super::shape::Shape;
use super::costs::Costs;
use super::queue_budget::Reservation;
use super::{
    BACKLOG, FORGET_DELAY, Ticket, WAITING_BYTES_MAX, WAITING_MAX, WINDOW_BYTES_MAX, WINDOW_MAX,
};
use orama_raft::AdmissionPermit;

/// A write that waits for its turn.
pub(super) struct Waiter {
    pub(super) to: oneshot::Sender<AdmissionPermit>,
    pub(super) shape: Shape,
    pub(super) reservation: Reservation,
}

/// The account of one database.
pub(super) struct Account {
    pub(super) costs: Costs,
    pub(super) in_flight: usize,
    /// The size of the in-flight writes.
    bytes: usize,
    /// Their total expected duration.
    expected: Duration,
    /// Writes that wait for their turn, in the order of their arrival.
    pub(super) waiting: VecDeque<Waiter>,
    waiting_bytes: usize,
    /// Whether the database is counted among those with waiting writes.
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
            bytes: 0,
            expected: Duration::ZERO,
            waiting: VecDeque::new(),
            waiting_bytes: 0,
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

    pub(super) fn begin(
        &mut self,
        id: &DatabaseId,
        term: u64,
        expected: Duration,
        bytes: usize,
    ) -> Ticket {
        self.in_flight += 1;
        self.expected += expected;
        self.bytes += bytes;
        Ticket {
            id: id.clone(),
            term,
            expected,
            bytes,
        }
    }

    pub(super) fn end(&mut self, ticket: &Ticket, now: Instant) {
        self.in_flight = self.in_flight.saturating_sub(1);
        self.expected = self.expected.saturating_sub(ticket.expected);
        self.bytes = self.bytes.saturating_sub(ticket.bytes);
        self.seen = now;
    }

    /// Whether the account can be removed.
    pub(super) fn is_idle(&self, now: Instant) -> bool {
        self.in_flight == 0 && now >= self.seen + FORGET_DELAY
    }

    fn is_full(&self, bytes: usize) -> bool {
        let has_waiters = !self.waiting.is_empty();
        self.waiting.len() >= WAITING_MAX
            || (has_waiters && self.waiting_bytes + bytes > WAITING_BYTES_MAX)
    }

    /// Whether another write may queue. A full queue first drops its abandoned writes.
    pub(super) fn has_room(&mut self, bytes: usize) -> bool {
        if self.is_full(bytes) {
            self.waiting.retain(|w| !w.to.is_closed());
            self.waiting_bytes = self.waiting.iter().map(|w| w.reservation.bytes).sum();
        }
        !self.is_full(bytes)
    }

    pub(super) fn enqueue(&mut self, waiter: Waiter) {
        self.waiting_bytes += waiter.reservation.bytes;
        self.waiting.push_back(waiter);
    }

    pub(super) fn dequeue(&mut self) -> Option<Waiter> {
        let waiter = self.waiting.pop_front()?;
        self.waiting_bytes = self.waiting_bytes.saturating_sub(waiter.reservation.bytes);
        Some(waiter)
    }

    /// Drops abandoned writes from the front of the queue, and returns their number.
    pub(super) fn drop_abandoned(&mut self) -> u64 {
        let mut dropped = 0;
        while self.waiting.front().is_some_and(|w| w.to.is_closed()) {
            self.dequeue();
            dropped += 1;
        }
        dropped
    }
}
