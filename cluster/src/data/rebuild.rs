//! Rebuilds a fenced database from a copy and the log. The new file is built next to the old one, so its
//! queue pauses only for the last few entries and the file swap. Everything here blocks.

use std::io;
use std::path::Path;
use std::time::{Duration, Instant};

use orama_proto::sql::{DatabaseId, SqlTransaction, Stamp};

use super::apply::fault;
use super::command::Command;
use super::state_machine::{DataStateMachine, save_fault};
use orama_raft::CommandLog;
use orama_sql::{Databases, Exchanged, Item, Staged};

/// How many entries are applied at once, and how many bytes of them.
const BATCH_ENTRIES: usize = 256;
const BATCH_BYTES: usize = 8 << 20;
/// Applying is paused once a catch-up round takes at most this long, because few entries remain then.
const LAST_ROUND: Duration = Duration::from_millis(100);
/// Applying is paused anyway after this many rounds, because entries arrive faster than they are replayed.
const ROUNDS_MAX: usize = 16;
/// A database up to this size that proves damaged during a write is rebuilt immediately, while applying waits.
const IMMEDIATE_MAX_BYTES: u64 = 16 << 20;
/// The most log entries that an immediate rebuild reads, including entries of other databases.
const IMMEDIATE_MAX_ENTRIES: u64 = 20_000;
/// The most log bytes that it reads over all attempts.
const IMMEDIATE_MAX_LOG_BYTES: usize = 64 << 20;
/// The timeout over all attempts. Entries may be slow, so batches are small.
const IMMEDIATE_TIMEOUT: Duration = Duration::from_secs(2);
const IMMEDIATE_BATCH: usize = 16;
/// How long the file swap waits for a group checkpoint.
const IMMEDIATE_FLOOR_TIMEOUT: Duration = Duration::from_secs(1);
/// A rebuild fails after group checkpoints have blocked its file swap this many times.
const EXCHANGES_MAX: usize = 8;

/// A database that is being rebuilt.
struct Rebuild<'a> {
    databases: &'a Databases,
    id: &'a DatabaseId,
    log: &'a dyn CommandLog,
    staged: Staged,
    /// The staged file has all entries up to this index.
    after: u64,
    /// How many bytes of the log may still be read.
    budget: usize,
    /// The deadline of an immediate rebuild, which blocks the apply queue.
    until: Option<Instant>,
}

impl<'a> Rebuild<'a> {
    /// Starts from `copy`, or from an empty database, which has all entries up to `after`.
    fn begin(
        machine: &'a DataStateMachine,
        databases: &'a Databases,
        id: &'a DatabaseId,
        copy: Option<&Path>,
        after: u64,
        to: u64,
    ) -> io::Result<Self> {
        let closed = || io::Error::other("the log is not open");
        let log = machine.log().ok_or_else(closed)?.as_ref();
        // Fail before copying if the log does not reach back far enough.
        if after < to {
            log.commands(after, after + 1, &mut |_, _| Ok(()))?;
        }
        let staged = databases.stage(id, copy).map_err(save_fault)?;
        // Resume at the later index. Any entries between the copy's mark and `after` belong to other databases.
        let after = after.max(staged.mark().applied);
        Ok(Self {
            databases,
            id,
            log,
            staged,
            after,
            budget: usize::MAX,
            until: None,
        })
    }

    fn catch_up(&mut self, to: u64) -> io::Result<()> {
        if self.after < to {
            self.replay(to)?;
            self.after = to;
        }
        Ok(())
    }

    /// Installs the new file. Returns `self` if a group checkpoint blocks that for longer than `within`.
    fn exchange(self, within: Duration) -> io::Result<Option<Self>> {
        let exchanged = self.databases.exchange(self.staged, within);
        match exchanged.map_err(save_fault)? {
            Exchanged::Done => Ok(None),
            Exchanged::Busy(staged) => Ok(Some(Self { staged, ..self })),
        }
    }

    fn replay(&mut self, to: u64) -> io::Result<()> {
        let mut batch = ReplayBatch::default();
        let batch_size = self.until.map_or(BATCH_ENTRIES, |_| IMMEDIATE_BATCH);
        self.log.commands(self.after, to, &mut |index, bytes| {
            self.budget = self.budget.checked_sub(bytes.len()).ok_or_else(|| {
                io::Error::other("the log has too many bytes of entries to replay immediately")
            })?;
            let (command, stamp) = Command::decode(bytes).map_err(io::Error::other)?;
            match command {
                Command::Transaction(transaction) if transaction.database == *self.id => {
                    batch.bytes += bytes.len();
                    batch.entries.push((index, stamp, transaction));
                    if batch.entries.len() >= batch_size || batch.bytes >= BATCH_BYTES {
                        batch.flush(&mut self.staged)?;
                        if self.until.is_some_and(|until| Instant::now() > until) {
                            return Err(io::Error::other(
                                "its entries take too long to replay immediately",
                            ));
                        }
                    }
                }
                Command::Drop(dropped) if dropped == *self.id => {
                    // No entry follows a drop, and the normal apply path removes the database.
                    return Err(io::Error::other("it was dropped"));
                }
                _ => {}
            }
            Ok(())
        })?;
        batch.flush(&mut self.staged)
    }
}

/// Rebuilds a fenced database from `copy` (or from scratch) and the log entries after `after`. On failure it stays
/// fenced and unchanged.
pub(super) fn in_background(
    machine: &DataStateMachine,
    databases: &Databases,
    id: &DatabaseId,
    copy: Option<&Path>,
    after: u64,
) -> io::Result<()> {
    let to = machine.passed(id);
    let mut rebuild = Rebuild::begin(machine, databases, id, copy, after, to)?;
    // Require the new file to reach the old file's index, unless another replica reported that the database does not
    // exist.
    let must_reach_old_index = copy.is_some() || after == 0;
    for _ in 0..EXCHANGES_MAX {
        for _ in 0..ROUNDS_MAX {
            let (to, started) = (machine.passed(id), Instant::now());
            rebuild.catch_up(to)?;
            if started.elapsed() <= LAST_ROUND {
                break;
            }
        }
        // Sync most of the data before pausing writes.
        rebuild.staged.seal().map_err(save_fault)?;
        // Nothing is applied to this database from here on.
        let pause_guards = (machine.locks.lock(id), machine.replacing.lock());
        // A snapshot may have been installed meanwhile, or the database dropped.
        if !machine.is_fenced(id) || !databases.is_fenced(id) {
            return Err(io::Error::other("it is no longer fenced"));
        }
        rebuild.catch_up(machine.passed(id))?;
        if must_reach_old_index && let Some(entry) = rebuild.staged.lacks() {
            let message = format!("the copy and the log do not have its entry {entry}");
            return Err(io::Error::other(message));
        }
        // A group checkpoint may take seconds, so resume applying while waiting for it.
        let Some(blocked) = rebuild.exchange(Duration::ZERO)? else {
            machine.mark_repaired(id);
            drop(pause_guards);
            databases.trim();
            return Ok(());
        };
        drop(pause_guards);
        rebuild = blocked;
        databases.wait_for_floor();
    }
    Err(io::Error::other(
        "group checkpoints keep blocking the file swap",
    ))
}

/// Tries this node's copies of a database, the newest first, then the whole log. Everything up to
/// the entry `now` was applied, or skipped because it is fenced.
fn try_each_copy(
    machine: &DataStateMachine,
    databases: &Databases,
    id: &DatabaseId,
    now: u64,
    mut attempt: impl FnMut(Option<&Path>, u64) -> io::Result<()>,
) -> io::Result<u64> {
    let mut last_error = None;
    for saved in machine.saved() {
        let result = databases.saved(&saved.pairs, id).and_then(|backup| {
            let path = backup.as_ref().map(|b| b.path.as_path());
            attempt(path, saved.at)
        });
        match result {
            Ok(()) => return Ok(saved.at),
            Err(error) => last_error = Some(error),
        }
    }
    // Next try the database's last backup, which suffices if no entries followed it. It may be in no retained snapshot,
    // because snapshots omit fenced databases.
    match databases.last_copy(id) {
        Ok(None) => {}
        Ok(Some(backup)) => match attempt(Some(&backup.path), now) {
            Ok(()) => return Ok(backup.mark.applied),
            Err(error) => last_error = Some(error),
        },
        Err(error) => last_error = Some(error),
    }
    // Finally replay from an empty database, which works if the log was never purged.
    match attempt(None, 0) {
        Ok(()) => Ok(0),
        Err(error) => Err(last_error.unwrap_or(error)),
    }
}

/// Rebuilds a fenced database from local backups and the log. Returns the index of the backup that was used.
pub(super) fn locally(
    machine: &DataStateMachine,
    databases: &Databases,
    id: &DatabaseId,
) -> io::Result<u64> {
    let locked = machine.locks.lock(id);
    let now = machine.passed(id);
    drop(locked);
    try_each_copy(machine, databases, id, now, |copy, after| {
        in_background(machine, databases, id, copy, after)
    })
}

/// Like [`locally`], up to the entry `to` and while applying waits. Fails unless the rebuild is quick.
pub(super) fn immediately(
    machine: &DataStateMachine,
    databases: &Databases,
    id: &DatabaseId,
    to: u64,
) -> io::Result<u64> {
    let bytes = databases.bytes_of(id);
    if bytes > IMMEDIATE_MAX_BYTES {
        let message = format!("at {bytes} bytes it is too large to rebuild immediately");
        return Err(io::Error::other(message));
    }
    let mut budget = IMMEDIATE_MAX_LOG_BYTES;
    let until = Instant::now() + IMMEDIATE_TIMEOUT;
    try_each_copy(machine, databases, id, to, |copy, after| {
        let entries = to.saturating_sub(after);
        if entries > IMMEDIATE_MAX_ENTRIES {
            let message = format!("{entries} log entries are too many to replay immediately");
            return Err(io::Error::other(message));
        }
        let mut rebuild = Rebuild::begin(machine, databases, id, copy, after, to)?;
        rebuild.budget = budget;
        rebuild.until = Some(until);
        let caught_up = rebuild.catch_up(to);
        budget = rebuild.budget;
        caught_up?;
        match rebuild.exchange(IMMEDIATE_FLOOR_TIMEOUT)? {
            None => Ok(()),
            Some(_) => Err(io::Error::other("a group checkpoint is in progress")),
        }
    })
}

#[derive(Default)]
struct ReplayBatch {
    bytes: usize,
    entries: Vec<(u64, Stamp, SqlTransaction)>,
}

impl ReplayBatch {
    fn flush(&mut self, staged: &mut Staged) -> io::Result<()> {
        let entries = std::mem::take(&mut self.entries);
        self.bytes = 0;
        if entries.is_empty() {
            return Ok(());
        }
        let items: Vec<Item<'_>> = entries
            .iter()
            .map(|(index, stamp, transaction)| Item {
                index: *index,
                stamp: *stamp,
                transaction,
                needs_reply: false,
            })
            .collect();
        staged.apply(&items).map(drop).map_err(fault)
    }
}
