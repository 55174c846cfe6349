//! The writes of an object that are not committed yet, in three layers above the replica: the open turn, the sealed
//! turns, and the commit in flight.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;

use bytes::Bytes;

use super::layer::{AlarmVersion, Layer, Written, key_cost};
use super::list::{Listing, Run};
use crate::durable_objects::ownership::Uncommitted;
use crate::durable_objects::store::{Alarm, Attachment, StagedRows};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum TransactionKind {
    Sync,
    Async,
}

/// Restores the keys, the alarm and the attachments of the open turn. SQLite restores its pages itself.
struct Savepoint {
    kind: TransactionKind,
    /// The open turn's entry for each key that was written since, if it had one.
    keys: BTreeMap<Bytes, Option<Written>>,
    alarm: Option<AlarmVersion>,
    attachment_count: usize,
}

fn undo_cost(key: &[u8], entry: Option<&Written>) -> usize {
    key_cost(key, entry.and_then(Option::as_ref))
}

pub(super) struct Overlay {
    open: Layer,
    sealed: Layer,
    in_flight: Option<Arc<Layer>>,
    savepoints: Vec<Savepoint>,
    /// The memory of the savepoints.
    undo_bytes: usize,
    committed_alarm: AlarmVersion,
    last_generation: u64,
}

impl Overlay {
    pub(super) fn new(committed_alarm: Option<Alarm>) -> Self {
        Self {
            open: Layer::default(),
            sealed: Layer::default(),
            in_flight: None,
            savepoints: Vec::new(),
            undo_bytes: 0,
            committed_alarm: AlarmVersion {
                alarm: committed_alarm,
                generation: 0,
            },
            last_generation: 0,
        }
    }

    /// The layers, newest first.
    fn layers(&self) -> impl Iterator<Item = &Layer> {
        [&self.open, &self.sealed]
            .into_iter()
            .chain(self.in_flight.as_deref())
    }

    /// `None` if no uncommitted write covers it, so the caller must read the replica.
    pub(super) fn key(&self, key: &[u8]) -> Option<Written> {
        self.layers().map(Layer::changes).find_map(|changes| {
            let written = changes.keys.get(key).cloned();
            written.or(changes.clear.then_some(None))
        })
    }

    /// `None` if no uncommitted write covers it, so the caller must read the replica.
    pub(super) fn page(&self, number: u32) -> Option<Written> {
        self.layers().map(Layer::changes).find_map(|changes| {
            let written = changes.pages.get(&number).cloned();
            written.or(changes.clear.then_some(None))
        })
    }

    pub(super) fn alarm(&self) -> AlarmVersion {
        let written = self.layers().find_map(Layer::alarm);
        written.unwrap_or(self.committed_alarm)
    }

    pub(super) fn committed_alarm(&self) -> AlarmVersion {
        self.committed_alarm
    }

    /// Whether a `deleteAll` is not committed yet. Its commit changes the storage id, so the replica must not be read.
    pub(super) fn hides_replica(&self) -> bool {
        self.layers().any(|layer| layer.changes().clear)
    }

    /// The first entries of each visible layer, newest layer first.
    pub(super) fn runs(&self, listing: &Listing) -> Vec<Run> {
        let mut runs = Vec::new();
        for changes in self.layers().map(Layer::changes) {
            runs.push(listing.scan(&changes.keys));
            if changes.clear {
                break;
            }
        }
        runs
    }

    pub(super) fn write_key(&mut self, key: Bytes, value: Written) {
        let previous = self.open.set_key(&key, value);
        self.remember(key, previous);
    }

    /// Adds a key's former entry to the innermost savepoint, unless that has an older one.
    fn remember(&mut self, key: Bytes, previous: Option<Written>) {
        if let Some(savepoint) = self.savepoints.last_mut()
            && let Entry::Vacant(entry) = savepoint.keys.entry(key)
        {
            self.undo_bytes += undo_cost(entry.key(), previous.as_ref());
            entry.insert(previous);
        }
    }

    pub(super) fn write_page(&mut self, number: u32, page: Written) {
        self.open.set_page(number, page);
    }

    pub(super) fn write_alarm(&mut self, alarm: Option<Alarm>) {
        self.last_generation += 1;
        self.open.set_alarm(Some(AlarmVersion {
            alarm,
            generation: self.last_generation,
        }));
    }

    pub(super) fn attach(&mut self, attachments: Vec<Attachment>) {
        self.open.attach(attachments);
    }

    /// Deletes all keys, all pages and the alarm. It ends open transactions.
    pub(super) fn clear(&mut self) {
        self.savepoints.clear();
        self.undo_bytes = 0;
        self.open.clear();
        self.write_alarm(None);
    }

    pub(super) fn import(&mut self, rows: StagedRows) {
        self.open.import(rows);
    }

    /// The open transactions, outermost first.
    pub(super) fn transactions(&self) -> impl ExactSizeIterator<Item = TransactionKind> {
        self.savepoints.iter().map(|savepoint| savepoint.kind)
    }

    pub(super) fn in_transaction(&self) -> bool {
        !self.savepoints.is_empty()
    }

    pub(super) fn begin(&mut self, kind: TransactionKind) {
        self.savepoints.push(Savepoint {
            kind,
            keys: BTreeMap::new(),
            alarm: self.open.alarm(),
            attachment_count: self.open.changes().attachments.len(),
        });
    }

    /// Ends the innermost transaction, if there is one, and keeps its writes.
    pub(super) fn release(&mut self) {
        let Some(savepoint) = self.savepoints.pop() else {
            return;
        };
        for (key, previous) in savepoint.keys {
            self.undo_bytes -= undo_cost(&key, previous.as_ref());
            self.remember(key, previous);
        }
    }

    /// Ends the innermost transaction, if there is one, and undoes all its writes except those of pages.
    pub(super) fn roll_back(&mut self) {
        let Some(savepoint) = self.savepoints.pop() else {
            return;
        };
        self.open.set_alarm(savepoint.alarm);
        self.open.truncate_attachments(savepoint.attachment_count);
        for (key, previous) in savepoint.keys {
            self.undo_bytes -= undo_cost(&key, previous.as_ref());
            match previous {
                Some(value) => {
                    self.open.set_key(&key, value);
                }
                None => self.open.forget_key(&key),
            }
        }
    }

    pub(super) fn open(&self) -> &Layer {
        &self.open
    }

    pub(super) fn sealed(&self) -> &Layer {
        &self.sealed
    }

    /// The size that counts toward the limit of a turn.
    pub(super) fn turn_bytes(&self) -> usize {
        self.open.bytes() + self.undo_bytes
    }

    pub(super) fn bytes(&self) -> usize {
        self.layers().map(Layer::bytes).sum::<usize>() + self.undo_bytes
    }

    pub(super) fn uncommitted(&self) -> Uncommitted {
        Uncommitted {
            open: self.open.stored_bytes(),
            sealed: self.layers().skip(1).map(Layer::stored_bytes).sum(),
        }
    }

    pub(super) fn exceed_share(&mut self, ceiling: u64) {
        self.open.deletion_ceiling = Some(ceiling);
    }

    /// Whether a sealed turn is not committed yet.
    pub(super) fn is_committing(&self) -> bool {
        self.in_flight.is_some() || !self.sealed.is_empty()
    }

    /// Merges the open turn into the sealed ones. No transaction may be open.
    pub(super) fn seal(&mut self) {
        self.sealed.merge(std::mem::take(&mut self.open));
    }

    /// Takes the sealed turns for a commit, if there are any. No commit may be in flight.
    pub(super) fn propose(&mut self) -> Option<Arc<Layer>> {
        if !self.sealed.is_empty() {
            self.in_flight = Some(Arc::new(std::mem::take(&mut self.sealed)));
        }
        self.in_flight.clone()
    }

    /// Removes the commit in flight, which reads of the replica now see.
    pub(super) fn committed(&mut self) {
        if let Some(alarm) = self.in_flight.take().and_then(|layer| layer.alarm()) {
            self.committed_alarm = alarm;
        }
    }

    pub(super) fn discard_open(&mut self) {
        self.open = Layer::default();
        self.savepoints.clear();
        self.undo_bytes = 0;
    }
}
