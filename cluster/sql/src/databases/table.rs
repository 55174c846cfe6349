//! The databases of a group in memory: their slots by id, totals over them, and the registers. It
//! also writes their rows into `group.db`.

use std::collections::BTreeMap;
use std::sync::Arc;

use orama_proto::sql::DatabaseId;
use parking_lot::{Mutex, RwLock};

use super::super::EngineFault;
use super::group_db::{Change, Durable, GroupDb, State};
use super::metrics::{Metrics, Share};
use super::slot::{Info, Part, Slot, register_hash};

/// The registers, and the index of the last entry that changed them.
#[derive(Debug, Default, Clone)]
pub(super) struct Registers {
    pub(super) values: BTreeMap<String, String>,
    pub(super) applied: u64,
}

impl Registers {
    pub(super) fn hash(&self) -> u128 {
        let hashes = self.values.iter().map(|(k, v)| register_hash(k, v));
        hashes.fold(0, u128::wrapping_add)
    }
}

#[derive(Default)]
struct Totals {
    sum: Part,
    registers: u128,
}

/// Lock order: a slot's `work`, then `group.db`, then the table, a slot's `info`, the totals.
pub(super) struct Table {
    slots: RwLock<BTreeMap<DatabaseId, Arc<Slot>>>,
    pub(super) registers: Mutex<Registers>,
    totals: Mutex<Totals>,
    /// Slots with changes that may not be durable.
    dirty: Mutex<Vec<Arc<Slot>>>,
    /// `None` when closed.
    group_db: Mutex<Option<GroupDb>>,
    shares: GaugeShares,
}

struct GaugeShares {
    databases: Share,
    bytes: Share,
    log_bytes: Share,
    fenced: Share,
}

pub(super) fn closed() -> EngineFault {
    EngineFault::Io("the databases are closed".into())
}

impl Table {
    pub(super) fn new(group_db: GroupDb, registers: Registers, metrics: &Metrics) -> Self {
        let totals = Totals {
            sum: Part::default(),
            registers: registers.hash(),
        };
        Self {
            slots: RwLock::default(),
            registers: Mutex::new(registers),
            totals: Mutex::new(totals),
            dirty: Mutex::default(),
            group_db: Mutex::new(Some(group_db)),
            shares: GaugeShares {
                databases: Share::new(&metrics.databases),
                bytes: Share::new(&metrics.bytes),
                log_bytes: Share::new(&metrics.log_bytes),
                fenced: Share::new(&metrics.fenced),
            },
        }
    }

    pub(super) fn get(&self, id: &DatabaseId) -> Option<Arc<Slot>> {
        self.slots.read().get(id).cloned()
    }
    pub(super) fn all(&self) -> Vec<Arc<Slot>> {
        self.slots.read().values().cloned().collect()
    }
    /// Returns a database's slot, and calls `make` if there is none.
    pub(super) fn get_or(&self, id: &DatabaseId, make: impl FnOnce() -> Arc<Slot>) -> Arc<Slot> {
        let mut slots = self.slots.write();
        Arc::clone(slots.entry(id.clone()).or_insert_with(make))
    }
    /// Inserts a slot, and retires the slot that it replaces.
    pub(super) fn put(&self, slot: &Arc<Slot>) -> Option<Arc<Slot>> {
        // Count it before another thread can change it.
        self.add(slot);
        let mut slots = self.slots.write();
        // Retire the old slot before the new slot is visible.
        if let Some(old) = slots.get(&slot.id) {
            self.change(old, |info| info.retired = true);
        }
        slots.insert(slot.id.clone(), Arc::clone(slot))
    }
    /// Adds a new slot to the totals.
    fn add(&self, slot: &Slot) {
        let info = slot.info.lock();
        self.count(Part::default(), info.part(&slot.id));
    }
    /// Removes a retired slot.
    pub(super) fn remove(&self, slot: &Arc<Slot>) {
        let mut slots = self.slots.write();
        if slots.get(&slot.id).is_some_and(|s| Arc::ptr_eq(s, slot)) {
            slots.remove(&slot.id);
        }
    }

    /// Changes a slot's state, and updates the totals.
    pub(super) fn change<T>(&self, slot: &Slot, change: impl FnOnce(&mut Info) -> T) -> T {
        let mut info = slot.info.lock();
        let before = info.part(&slot.id);
        let result = change(&mut info);
        self.count(before, info.part(&slot.id));
        result
    }

    fn count(&self, before: Part, after: Part) {
        if before == after {
            return;
        }
        let mut totals = self.totals.lock();
        let sum = &mut totals.sum;
        sum.hash = sum.hash.wrapping_sub(before.hash).wrapping_add(after.hash);
        sum.databases = sum.databases + after.databases - before.databases;
        sum.bytes = sum.bytes + after.bytes - before.bytes;
        sum.log_bytes = sum.log_bytes + after.log_bytes - before.log_bytes;
        sum.unsaved = sum.unsaved + after.unsaved - before.unsaved;
        sum.fenced = sum.fenced + after.fenced - before.fenced;
        self.shares.databases.set(sum.databases);
        self.shares.bytes.set(sum.bytes);
        self.shares.log_bytes.set(sum.log_bytes);
        self.shares.fenced.set(sum.fenced);
    }

    pub(super) fn hash(&self) -> u128 {
        let totals = self.totals.lock();
        totals.sum.hash.wrapping_add(totals.registers)
    }
    pub(super) fn unsaved(&self) -> u64 {
        self.totals.lock().sum.unsaved
    }

    /// Records that a slot has changes that may not be durable.
    pub(super) fn mark_dirty(&self, slot: &Arc<Slot>) {
        if !std::mem::replace(&mut slot.info.lock().dirty, true) {
            self.dirty.lock().push(Arc::clone(slot));
        }
    }
    /// Takes the dirty slots. A later change marks a slot as dirty again.
    pub(super) fn take_dirty(&self) -> Vec<Arc<Slot>> {
        let taken = std::mem::take(&mut *self.dirty.lock());
        for slot in &taken {
            slot.info.lock().dirty = false;
        }
        taken
    }
    pub(super) fn dirty(&self) -> Vec<Arc<Slot>> {
        self.dirty.lock().clone()
    }

    /// Runs `action` on the open `group.db`.
    pub(super) fn group_db<T>(
        &self,
        action: impl FnOnce(&mut GroupDb) -> Result<T, EngineFault>,
    ) -> Result<T, EngineFault> {
        action(self.group_db.lock().as_mut().ok_or_else(closed)?)
    }
    pub(super) fn state(&self) -> Result<State, EngineFault> {
        self.group_db(|group_db| Ok(group_db.state().clone()))
    }
    pub(super) fn close_group_db(&self) -> Result<(), EngineFault> {
        let group_db = self.group_db.lock().take();
        group_db.map_or(Ok(()), GroupDb::close)
    }

    /// Writes the current rows of these slots, skipping retired slots.
    pub(super) fn write_rows(
        &self,
        durable: Durable,
        slots: &[Arc<Slot>],
        change: impl FnOnce(&mut State),
    ) -> Result<(), EngineFault> {
        self.group_db(|group_db| {
            let mut changes = Vec::with_capacity(slots.len());
            for slot in slots {
                let info = slot.info.lock();
                if !info.retired && info.named {
                    changes.push(Change::Put(&slot.id, info.row(slot.generation)));
                }
            }
            let mut state = group_db.state().clone();
            change(&mut state);
            group_db.commit(durable, state, &changes)
        })
    }

    /// Sets registers atomically.
    pub(super) fn set_registers(
        &self,
        index: u64,
        changes: &[(String, String)],
    ) -> Result<(), EngineFault> {
        self.group_db(|group_db| {
            let mut state = group_db.state().clone();
            state.registers_applied = index;
            let rows: Vec<_> = changes
                .iter()
                .map(|(k, v)| Change::Register(k, v))
                .collect();
            group_db.commit(Durable::Later, state, &rows)?;
            let mut registers = self.registers.lock();
            let mut totals = self.totals.lock();
            for (key, value) in changes {
                let new = register_hash(key, value);
                let old = registers
                    .values
                    .insert(key.clone(), value.clone())
                    .map_or(0, |old| register_hash(key, &old));
                totals.registers = totals.registers.wrapping_sub(old).wrapping_add(new);
            }
            registers.applied = index;
            Ok(())
        })
    }

    /// Replaces the whole state and returns the old slots. They are retired before any new slot is visible, so no read
    /// sees an old file after a new file.
    pub(super) fn replace_all(&self, slots: &[Arc<Slot>], registers: Registers) -> Vec<Arc<Slot>> {
        for slot in slots {
            self.add(slot);
        }
        let new = slots.iter().map(|s| (s.id.clone(), Arc::clone(s)));
        let old: Vec<_> = {
            let mut current = self.slots.write();
            for slot in current.values() {
                self.change(slot, |info| info.retired = true);
            }
            std::mem::replace(&mut *current, new.collect())
                .into_values()
                .collect()
        };
        self.dirty.lock().clear();
        self.totals.lock().registers = registers.hash();
        *self.registers.lock() = registers;
        old
    }
}
