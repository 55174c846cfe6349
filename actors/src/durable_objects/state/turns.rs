//! Decides which commit or confirmation resolves each ticket of the output gate.
//!
//! Tickets are numbered. A round takes all sealed turns, and all tickets that wait for no later write. It commits the
//! turns, or only confirms the token if there are none. Either began after its tickets were taken.

use std::ops::RangeInclusive;
use std::sync::Arc;

use orama_proto::limits::KIB;

use super::layer::Layer;
use super::overlay::{Overlay, TransactionKind};
use crate::durable_objects::store::AttachedSize;
use crate::runtime::gate::GateBroken;

/// Turns are merged up to this size, which fits into one entry of the log. A further turn waits for the committer.
const MERGED_MAX_BYTES: usize = 512 * KIB;

/// What has become of the tickets.
#[derive(Default)]
pub(super) struct Verdicts {
    /// The last ticket of the last round that succeeded.
    pub(super) released: u64,
    /// One range for each discard. An instance ends with a discard, so there are few.
    pub(super) discarded: Vec<RangeInclusive<u64>>,
    pub(super) is_broken: bool,
}

impl Verdicts {
    /// `None` while the ticket waits.
    pub(super) fn of(&self, ticket: u64) -> Option<Result<(), GateBroken>> {
        if self.discarded.iter().any(|range| range.contains(&ticket)) {
            Some(Err(GateBroken))
        } else if ticket <= self.released {
            Some(Ok(()))
        } else {
            self.is_broken.then_some(Err(GateBroken))
        }
    }
}

pub(super) struct Round {
    pub(super) writes: Option<Arc<Layer>>,
    pub(super) last_ticket: u64,
}

pub(super) struct Turns {
    pub(super) overlay: Overlay,
    last_issued: u64,
    /// The tickets after it wait for the open turn.
    last_sealed: u64,
    /// The last ticket that a round has taken.
    last_proposed: u64,
}

impl Turns {
    pub(super) fn new(overlay: Overlay) -> Self {
        Self {
            overlay,
            last_issued: 0,
            last_sealed: 0,
            last_proposed: 0,
        }
    }

    pub(super) fn issue_ticket(&mut self) -> u64 {
        // An asynchronous transaction may await the output, so that cannot wait for the transaction's writes.
        // In a synchronous one, SQLite has not written its pages yet.
        let needs_open_turn = match self.overlay.transactions().next() {
            Some(kind) => kind == TransactionKind::Sync,
            None => !self.overlay.open().is_empty(),
        };
        // After a rollback the turn may be empty again, while earlier tickets still wait for its end.
        if !needs_open_turn && self.last_sealed == self.last_issued {
            self.last_sealed += 1;
        }
        self.last_issued += 1;
        self.last_issued
    }

    /// Whether the open turn should wait until the committer has taken the sealed ones.
    pub(super) fn has_backpressure(&self) -> bool {
        let open = self.overlay.open();
        let sealed = self.overlay.sealed();
        let would_merge = !self.overlay.in_transaction() && !open.is_empty() && !sealed.is_empty();
        would_merge && open.bytes() + sealed.bytes() > MERGED_MAX_BYTES
    }

    /// Whether the open turn can take more attachments, and still be merged with the sealed turns.
    pub(super) fn has_room_for(&self, added: AttachedSize) -> bool {
        let open = self.overlay.open().attached();
        let sealed = self.overlay.sealed().attached();
        open.plus(sealed).plus(added).fits_one_commit()
    }

    /// Ends the turn, unless a transaction is open.
    pub(super) fn seal(&mut self) {
        if !self.overlay.in_transaction() {
            self.overlay.seal();
            self.last_sealed = self.last_issued;
        }
    }

    pub(super) fn begin(&mut self, kind: TransactionKind) {
        if kind == TransactionKind::Async {
            self.seal();
        }
        self.overlay.begin(kind);
    }

    pub(super) fn needs_round(&self) -> bool {
        self.last_sealed > self.last_proposed || !self.overlay.sealed().is_empty()
    }

    /// The previous round must have ended.
    pub(super) fn start_round(&mut self) -> Option<Round> {
        if !self.needs_round() {
            return None;
        }
        self.last_proposed = self.last_sealed;
        Some(Round {
            writes: self.overlay.propose(),
            last_ticket: self.last_sealed,
        })
    }

    /// Returns the tickets that fail.
    pub(super) fn discard_unsealed(&mut self) -> RangeInclusive<u64> {
        let failed = self.last_sealed + 1..=self.last_issued;
        self.overlay.discard_open();
        self.last_sealed = self.last_issued;
        failed
    }

    /// Like [`Self::discard_unsealed`], but seals the turn up to its last `deleteAll`, if it has one.
    pub(super) fn discard_after_clear(&mut self) -> RangeInclusive<u64> {
        let kept = self.overlay.open().attachments_before_clear();
        let failed = self.discard_unsealed();
        if let Some(attachments) = kept {
            self.overlay.attach(attachments);
            self.overlay.clear();
            self.seal();
        }
        failed
    }
}
