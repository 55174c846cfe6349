//! Rebuilds a fenced database from a copy and the log. The new file is built next to the old one, so its
//! queue pauses only for the last few entries and the file swap. A database that only waits for disk space keeps its
//! file, and needs only the log. Everything here blocks.

use std::io::{self, ErrorKind};
use std::path::Path;
use std::time::{Duration, Instant};

use orama_proto::sql::{DatabaseId, SqlTransaction, Stamp};

use super::command::Command;
use super::state_machine::{DataStateMachine, save_fault};
use orama_raft::CommandLog;
use orama_sql::{Databases, EngineFault, Exchanged, Item, SaveFault, Staged, rewrites};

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

/// Why a database is fenced that has served in spite of its damage.
pub(super) const REPLACEABLE: &str = "it is damaged, and an intact copy exists";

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
        let staged = databases.stage(id, copy).map_err(rebuild_error)?;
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
        match exchanged.map_err(rebuild_error)? {
            Exchanged::Done => Ok(None),
            Exchanged::Busy(staged) => Ok(Some(Self { staged, ..self })),
        }
    }

    fn replay(&mut self, to: u64) -> io::Result<()> {
        let replay = Replay {
            log: self.log,
            id: self.id,
            until: self.until,
        };
        replay.run(self.after, to, &mut self.budget, |items| {
            self.staged.apply(items).map(drop)
        })
    }
}

/// Reads one database's entries from the log.
struct Replay<'a> {
    log: &'a dyn CommandLog,
    id: &'a DatabaseId,
    /// The deadline of an immediate rebuild.
    until: Option<Instant>,
}

impl Replay<'_> {
    /// Passes the entries in `after + 1 ..= to` to `apply` in batches. Reads at most `budget` bytes of the log.
    fn run(
        &self,
        after: u64,
        to: u64,
        budget: &mut usize,
        mut apply: impl FnMut(&[Item<'_>]) -> Result<(), EngineFault>,
    ) -> io::Result<()> {
        let mut batch = ReplayBatch::default();
        let batch_size = self.until.map_or(BATCH_ENTRIES, |_| IMMEDIATE_BATCH);
        self.log.commands(after, to, &mut |index, bytes| {
            *budget = budget.checked_sub(bytes.len()).ok_or_else(|| {
                io::Error::other("the log has too many bytes of entries to replay immediately")
            })?;
            let (command, stamp) = Command::decode(bytes).map_err(io::Error::other)?;
            match command {
                Command::Transaction(transaction) if transaction.database == *self.id => {
                    // A rewrite may lack disk space, so try it before reading more of the log.
                    let is_rewrite = rewrites(&transaction);
                    batch.bytes += bytes.len();
                    batch.entries.push((index, stamp, transaction));
                    if is_rewrite || batch.entries.len() >= batch_size || batch.bytes >= BATCH_BYTES
                    {
                        batch.flush(&mut apply)?;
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
        batch.flush(&mut apply)
    }
}

/// Converts a fault to an error that [`is_permanent`] can classify.
fn rebuild_error(fault: impl Into<SaveFault>) -> io::Error {
    match fault.into() {
        SaveFault::Engine(damage @ EngineFault::Damaged(_)) => {
            io::Error::new(ErrorKind::InvalidData, damage)
        }
        other => save_fault(other),
    }
}

/// Whether a rebuild failed because a copy or a log entry is missing or corrupt. Any other cause may pass, such as a
/// full disk or a lack of file descriptors.
pub(super) fn is_permanent(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        ErrorKind::NotFound | ErrorKind::InvalidData | ErrorKind::UnexpectedEof
    )
}

/// Applies the entries that a database skipped for lack of disk space to its intact file, and lifts its fence.
pub(super) fn resume(
    machine: &DataStateMachine,
    databases: &Databases,
    id: &DatabaseId,
) -> io::Result<()> {
    let not_waiting = || io::Error::other("it no longer waits for disk space");
    let closed = || io::Error::other("the log is not open");
    let replay = Replay {
        log: machine.log().ok_or_else(closed)?.as_ref(),
        id,
        until: None,
    };
    let first = databases.resume_at(id).ok_or_else(not_waiting)?;
    let mut after = first.saturating_sub(1);
    let mut budget = usize::MAX;
    let mut catch_up = || -> io::Result<()> {
        let to = machine.passed(id);
        if after < to {
            let apply = |items: &[Item<'_>]| databases.apply_skipped(id, items);
            replay.run(after, to, &mut budget, apply)?;
            after = to;
        }
        Ok(())
    };
    for _ in 0..ROUNDS_MAX {
        let started = Instant::now();
        catch_up()?;
        if started.elapsed() <= LAST_ROUND {
            break;
        }
    }
    // The database skips no further entry from here on.
    let _paused = machine.locks.lock(id);
    catch_up()?;
    let _replacing = machine.replacing.lock();
    if !databases.resume(id) {
        return Err(not_waiting());
    }
    machine.mark_repaired(id);
    Ok(())
}

/// Rebuilds a fenced or damaged database from `copy` (or from scratch) and the log entries after `after`. On failure it
/// stays as it was.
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
            let to = machine.passed(id);
            let started = Instant::now();
            rebuild.catch_up(to)?;
            if started.elapsed() <= LAST_ROUND {
                break;
            }
        }
        // Sync most of the data before pausing writes.
        rebuild.staged.seal().map_err(rebuild_error)?;
        // Nothing is applied to this database from here on.
        let pause_guards = (machine.locks.lock(id), machine.replacing.lock());
        // A snapshot may have been installed meanwhile, or the database dropped.
        let is_fenced = machine.is_fenced(id) && databases.is_fenced(id);
        if !is_fenced && !databases.is_damaged(id) {
            return Err(io::Error::other("it is no longer fenced"));
        }
        rebuild.catch_up(machine.passed(id))?;
        if must_reach_old_index && let Some(entry) = rebuild.staged.lacks() {
            let message = format!("the copy and the log do not have its entry {entry}");
            return Err(io::Error::new(ErrorKind::NotFound, message));
        }
        if !is_fenced {
            machine.fence(id, REPLACEABLE)?;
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
/// the entry `now` was applied, or skipped because it is fenced. The error is permanent only if every attempt's was.
fn try_each_copy(
    machine: &DataStateMachine,
    databases: &Databases,
    id: &DatabaseId,
    now: u64,
    mut attempt: impl FnMut(Option<&Path>, u64) -> io::Result<()>,
) -> io::Result<u64> {
    let mut errors = Vec::new();
    for saved in machine.saved() {
        let result = databases.saved(&saved.pairs, id).and_then(|backup| {
            let path = backup.as_ref().map(|b| b.path.as_path());
            attempt(path, saved.at)
        });
        match result {
            Ok(()) => return Ok(saved.at),
            Err(error) => errors.push(error),
        }
    }
    // Next try the database's last backup, which suffices if no entries followed it. It may be in no retained snapshot,
    // because snapshots omit fenced databases.
    match databases.last_copy(id) {
        Ok(None) => {}
        Ok(Some(backup)) => match attempt(Some(&backup.path), now) {
            Ok(()) => return Ok(backup.mark.applied),
            Err(error) => errors.push(error),
        },
        Err(error) => errors.push(error),
    }
    // Finally replay from an empty database, which works if the log was never purged.
    let Err(error) = attempt(None, 0) else {
        return Ok(0);
    };
    // The last attempt's error says the least, because most logs have been purged.
    errors.reverse();
    errors.push(error);
    let passing = errors.iter().position(|error| !is_permanent(error));
    Err(errors.swap_remove(passing.unwrap_or(0)))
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
    fn flush(
        &mut self,
        apply: &mut impl FnMut(&[Item<'_>]) -> Result<(), EngineFault>,
    ) -> io::Result<()> {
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
        apply(&items).map_err(rebuild_error)
    }
}
