//! A bounded queue of one database's writes.

use std::collections::VecDeque;

use orama_raft::AdmissionPermit;
use tokio::sync::oneshot;

use super::super::shape::Write;
use super::queue_budget::Reservation;
use super::{WAITING_BYTES_MAX, WAITING_MAX};

/// A write that waits for its turn.
pub(super) struct Waiter {
    pub(super) to: oneshot::Sender<AdmissionPermit>,
    pub(super) write: Write,
    pub(super) _reservation: Reservation,
}

/// Writes in the order of their arrival.
#[derive(Default)]
pub(super) struct Queue {
    waiters: VecDeque<Waiter>,
    bytes: usize,
}

impl Queue {
    pub(super) fn len(&self) -> usize {
        self.waiters.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.waiters.is_empty()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Waiter> {
        self.waiters.iter()
    }

    fn is_full(&self, bytes: usize) -> bool {
        self.len() >= WAITING_MAX || (!self.is_empty() && self.bytes + bytes > WAITING_BYTES_MAX)
    }

    /// Whether another write may queue. A full queue first drops its abandoned writes.
    pub(super) fn has_room(&mut self, bytes: usize) -> bool {
        if self.is_full(bytes) {
            self.waiters.retain(|waiter| !waiter.to.is_closed());
            self.bytes = self.iter().map(|waiter| waiter.write.bytes).sum();
        }
        !self.is_full(bytes)
    }

    pub(super) fn push(&mut self, waiter: Waiter) {
        self.bytes += waiter.write.bytes;
        self.waiters.push_back(waiter);
    }

    pub(super) fn pop(&mut self) -> Option<Waiter> {
        let waiter = self.waiters.pop_front()?;
        self.bytes = self.bytes.saturating_sub(waiter.write.bytes);
        Some(waiter)
    }

    /// Moves all writes of `other` to the end of this queue.
    pub(super) fn append(&mut self, other: &mut Self) {
        self.waiters.append(&mut other.waiters);
        self.bytes += std::mem::take(&mut other.bytes);
    }

    /// Drops abandoned writes from the front, and returns their number.
    pub(super) fn drop_abandoned(&mut self) -> u64 {
        let mut dropped = 0;
        while self.waiters.front().is_some_and(|it| it.to.is_closed()) {
            self.pop();
            dropped += 1;
        }
        dropped
    }
}
