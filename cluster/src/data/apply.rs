//! Applies a batch of committed entries from one queue: each database gets its entries in one call, and registers are
//! written once. A drop first applies the pending entries of its database.
//!
//! Batches of different queues run concurrently. Only one of them at a time has register writes or drops.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::time::{Duration, Instant};

use orama_proto::sql::{DatabaseId, OpKind, SqlOp, SqlTransaction, Stamp};

use super::command::{Command, Reply};
use super::dropped;
use super::shape::{self, Shape};
use super::state_machine::{DataStateMachine, affects_event_queue};
use super::{Expect, KEY_MAX_BYTES, REGISTERS_MAX, VALUE_MAX_BYTES};
use orama_raft::CommittedEntry;
use orama_sql::{Applied, Databases, EngineFault, Item};

/// Converts an engine fault to an I/O error whose kind lets Raft distinguish a full disk from a broken disk.
pub(super) fn fault(fault: EngineFault) -> io::Error {
    match fault {
        EngineFault::Full => io::Error::new(io::ErrorKind::StorageFull, "the disk is full"),
        other => io::Error::other(other),
    }
}

/// A transaction that waits until its database's other entries of the batch are collected.
struct PendingTransaction {
    /// Its position in the batch.
    position: usize,
    index: u64,
    stamp: Stamp,
    transaction: SqlTransaction,
    needs_reply: bool,
}

/// A batch of entries that is being applied. If a database proves damaged, `try_repair` tries to rebuild it
/// immediately, and returns whether it is healthy and has all entries before the given index.
pub(super) struct Batch<'a> {
    machine: &'a DataStateMachine,
    databases: &'a Databases,
    replies: Vec<Reply>,
    waiting: BTreeMap<DatabaseId, Vec<PendingTransaction>>,
    /// Databases with a transaction that contains platform statements.
    with_platform_writes: BTreeSet<DatabaseId>,
    registers: Registers,
}

/// The batch's changes to registers.
#[derive(Default)]
struct Registers {
    changes: BTreeMap<String, String>,
    added: usize,
    index: u64,
}

impl<'a> Batch<'a> {
    pub(super) fn new(machine: &'a DataStateMachine, databases: &'a Databases) -> Self {
        Self {
            machine,
            databases,
            replies: Vec::new(),
            waiting: BTreeMap::new(),
            with_platform_writes: BTreeSet::new(),
            registers: Registers::default(),
        }
    }

    /// Applies the entries. Returns a reply for each (empty without a command), and the databases whose platform tables
    /// may have changed.
    pub(super) fn run(
        mut self,
        entries: &[CommittedEntry],
    ) -> io::Result<(Vec<Vec<u8>>, BTreeSet<DatabaseId>)> {
        let registers_applied = self.databases.registers_applied();
        self.replies = vec![Reply::Done; entries.len()];
        for (position, entry) in entries.iter().enumerate() {
            let Some(bytes) = &entry.command else {
                continue;
            };
            let index = entry.at.index;
            let (command, stamp) = Command::decode(bytes).map_err(|e| {
                let message = format!("entry {index} cannot be applied: {e}");
                io::Error::new(io::ErrorKind::InvalidData, message)
            })?;
            match command {
                Command::Transaction(transaction) => {
                    let dropped_by = self.machine.dropped.lock().by(&transaction.database);
                    if let Some(drop_index) = dropped_by {
                        // An entry from before the drop is a replay, and its effects were deleted.
                        self.replies[position] = if index > drop_index {
                            Reply::Outcome(dropped::outcome())
                        } else {
                            Reply::NotKnown
                        };
                        continue;
                    }
                    let id = transaction.database.clone();
                    if affects_event_queue(&transaction) {
                        self.with_platform_writes.insert(id.clone());
                    }
                    let pending = PendingTransaction {
                        position,
                        index,
                        stamp,
                        transaction,
                        needs_reply: entry.needs_reply,
                    };
                    self.waiting.entry(id).or_default().push(pending);
                }
                Command::Drop(id) => {
                    if let Some(waiting) = self.waiting.remove(&id) {
                        self.apply(&id, &waiting)?;
                    }
                    let locked = self.machine.locks.lock(&id);
                    self.databases.remove(&id, index).map_err(fault)?;
                    locked.passed(index);
                    drop(locked);
                    if index > registers_applied {
                        self.machine.dropped.lock().record_drop(index, id);
                        self.registers.index = index;
                    }
                }
                // Skip replayed register writes. Databases check their own applied index.
                Command::Register { .. } if index <= registers_applied => {}
                Command::Register { key, value, expect } => {
                    self.replies[position] =
                        self.registers
                            .set(self.databases, index, key, value, &expect);
                }
            }
        }
        for (id, waiting) in std::mem::take(&mut self.waiting) {
            self.apply(&id, &waiting)?;
        }
        let mut changes = self.registers.changes;
        let index = self.registers.index;
        // Only a batch with drops or register writes stores tombstones. Any other batch could pick up those of a
        // concurrent drop.
        if index > 0 {
            changes.extend(self.machine.dropped.lock().changed());
        }
        if !changes.is_empty() {
            let changes: Vec<_> = changes.into_iter().collect();
            self.databases
                .set_registers(index, &changes)
                .map_err(fault)?;
        }
        let replies = self
            .replies
            .into_iter()
            .zip(entries)
            .map(|(reply, entry)| match entry.command {
                Some(_) => reply.encode().map_err(io::Error::other),
                None => Ok(Vec::new()),
            })
            .collect::<io::Result<_>>()?;
        Ok((replies, self.with_platform_writes))
    }

    fn apply(&mut self, id: &DatabaseId, waiting: &[PendingTransaction]) -> io::Result<()> {
        let items: Vec<Item<'_>> = waiting
            .iter()
            .map(|pending| Item {
                index: pending.index,
                stamp: pending.stamp,
                transaction: &pending.transaction,
                needs_reply: pending.needs_reply,
            })
            .collect();
        let (Some(first), Some(last)) = (items.first(), items.last()) else {
            return Ok(());
        };
        let machine = self.machine;
        let locked = machine.locks.lock(id);
        let mut started = Instant::now();
        let mut applied = self.databases.apply(id, &items).map_err(fault)?;
        if let Err(fenced) = &applied
            && machine.try_repair(self.databases, &fenced.id, &fenced.why, first.index)
        {
            // The time of a repair is charged to no entry.
            started = Instant::now();
            applied = self.databases.apply(id, &items).map_err(fault)?;
        }
        if applied.is_err() {
            // The entry may have fenced a database that was just rebuilt, as a restore without its copy does.
            machine.queue_repair(id);
        }
        locked.passed(last.index);
        drop(locked);
        match applied {
            Ok(applied) => {
                let (costs, billed) = costs(waiting, &applied, started.elapsed());
                machine.record_costs(id, &costs, billed);
                for (pending, result) in waiting.iter().zip(applied) {
                    self.replies[pending.position] =
                        result.outcome.map_or(Reply::NotKnown, Reply::Outcome);
                }
            }
            Err(_) => {
                for pending in waiting {
                    self.replies[pending.position] = Reply::NotKnown;
                }
            }
        }
        Ok(())
    }
}

/// The duration of each new entry, including its share of the overhead (opening, committing).
///
/// Also returns their billable time, excluding compactions. Only entries with a waiting caller count, so each is
/// billed once, on the leader.
fn costs(
    waiting: &[PendingTransaction],
    applied: &[Applied],
    total: Duration,
) -> (Vec<(Shape, Duration)>, Duration) {
    let new_entries = waiting
        .iter()
        .zip(applied)
        .filter(|(_, applied)| applied.outcome.is_some());
    let mut costs: Vec<_> = new_entries
        .clone()
        .map(|(pending, applied)| (shape::from_transaction(&pending.transaction), applied.took))
        .collect();
    let entries_time: Duration = costs.iter().map(|(_, took)| *took).sum();
    let count = u32::try_from(costs.len()).unwrap_or(u32::MAX).max(1);
    let overhead_share = total.saturating_sub(entries_time) / count;
    for (_, took) in &mut costs {
        *took += overhead_share;
    }
    let compacts = |op: &SqlOp| op.kind == OpKind::Own && op.sql == orama_sql::COMPACT;
    let billed: Duration = new_entries
        .zip(&costs)
        .filter(|((pending, _), _)| {
            pending.needs_reply && !pending.transaction.ops.iter().any(compacts)
        })
        .map(|(_, (_, took))| *took)
        .sum();
    (costs, billed)
}

impl Registers {
    fn set(
        &mut self,
        databases: &Databases,
        index: u64,
        key: String,
        value: String,
        expect: &Expect,
    ) -> Reply {
        let is_reserved = key.starts_with(dropped::RESERVED_PREFIX);
        if is_reserved || key.len() > KEY_MAX_BYTES || value.len() > VALUE_MAX_BYTES {
            return Reply::TooLong;
        }
        let changed = self.changes.get(&key).cloned();
        let current = changed.or_else(|| databases.register(&key));
        let is_expected = match expect {
            Expect::Anything => true,
            Expect::Absent => current.is_none(),
            Expect::Value(wanted) => current.as_ref() == Some(wanted),
        };
        if !is_expected {
            return Reply::Differs(current);
        }
        if current.is_none() {
            // The tombstone register does not count, because its creation time depends on the batching.
            let count = databases.registers() - dropped::registers(databases);
            if count + self.added >= REGISTERS_MAX {
                return Reply::Full;
            }
            self.added += 1;
        }
        self.changes.insert(key, value);
        self.index = index;
        Reply::Done
    }
}
