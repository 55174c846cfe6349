//! Rebuilds a fenced database from a copy and the log. The new file is built next to the old one, so its
//! queue pauses only for the last few entries and the file swap. Everything here blocks.

use std::io;
use std::path::Path;
use std::time::{Duration, Instant};

use orama_proto::sql::{DatabaseId, SqlTransaction, Stamp};

use super::apply::fault;
use super::command::Command;
use super::state_machine::DataStateMachine;
use orama_raft::CommandLog;
use orama_sql::{Databases, Exchanged, Item, SaveFault, Staged};

/// How many entries are applied at once, and how many bytes of them.
const BATCH_ENTRIES: usize = 256;
const BATCH_BYTES: usize = 8 << 20;
/// Applying may be held up once a round took no longer than this: the rest is what came meanwhile.
const LAST_ROUND: Duration = Duration::from_millis(100);
/// Applying is held up anyway after this many rounds: entries come faster than this can catch up.
const ROUNDS_MAX: usize = 16;
/// A database that proves damaged while an entry is applied is made again on the spot, with applying
/// held up, when it has at most this many bytes.
const ON_THE_SPOT_BYTES: u64 = 16 << 20;
/// The log may have at most this many entries to read for it, those of other databases included.
const ON_THE_SPOT_ENTRIES: u64 = 20_000;
/// And at most this many bytes, in all attempts together.
const ON_THE_SPOT_LOG_BYTES: usize = 64 << 20;
/// All attempts together may take this long. Entries may be slow, so only a few are begun at once.
const ON_THE_SPOT_TIMEOUT: Duration = Duration::from_secs(2);
const ON_THE_SPOT_BATCH: usize = 16;
/// How long the new file waits at most when the floor is just being raised.
const ON_THE_SPOT_FLOOR_TIMEOUT: Duration = Duration::from_secs(1);
/// A rebuild is given up when its new file was ready this many times while the floor was being
/// raised.
const EXCHANGES_MAX: usize = 8;

fn save_fault(error: SaveFault) -> io::Error {
    match error {
        SaveFault::Io(error) => error,
        SaveFault::Engine(error) => fault(error),
    }
}

/// A database that is being rebuilt.
struct Rebuild<'a> {
    databases: &'a Databases,
    id: &'a DatabaseId,
    log: &'a dyn CommandLog,
    staged: Staged,
    /// Everything of the log up to here is in it.
    after: u64,
    /// How many bytes of the log may still be read.
    budget: usize,
    /// When to give up, because applying waits.
    until: Option<Instant>,
}

impl<'a> Rebuild<'a> {
    /// Begins with `copy` (or with nothing), which has everything up to the entry `after` in it.
    fn begin(
        keeper: &'a DataStateMachine,
        databases: &'a Databases,
        id: &'a DatabaseId,
        copy: Option<&Path>,
        after: u64,
        to: u64,
    ) -> io::Result<Self> {
        let closed = || io::Error::other("the log is not open");
        let log = keeper.log().ok_or_else(closed)?.as_ref();
        // Nothing is copied for a log that does not reach back.
        if after < to {
            log.commands(after, after + 1, &mut |_, _| Ok(()))?;
        }
        let staged = databases.stage(id, copy).map_err(save_fault)?;
        // What is between was for other databases.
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

    /// Puts the new file in place. Answers `self` when the floor is being raised for longer than
    /// `within`.
    fn exchange(self, within: Duration) -> io::Result<Option<Self>> {
        let exchanged = self.databases.exchange(self.staged, within);
        match exchanged.map_err(save_fault)? {
            Exchanged::Done => Ok(None),
            Exchanged::Busy(staged) => Ok(Some(Self { staged, ..self })),
        }
    }

    fn replay(&mut self, to: u64) -> io::Result<()> {
        let mut collected = Collected {
            bytes: 0,
            entries: Vec::new(),
        };
        let Self {
            log,
            staged,
            id,
            budget,
            until,
            ..
        } = self;
        let at_once = until.map_or(BATCH_ENTRIES, |_| ON_THE_SPOT_BATCH);
        log.commands(self.after, to, &mut |index, bytes| {
            *budget = budget.checked_sub(bytes.len()).ok_or_else(|| {
                io::Error::other("the log has too many bytes of entries to replay immediately")
            })?;
            let (command, stamp) = Command::decode(bytes).map_err(io::Error::other)?;
            match command {
                Command::Transaction(transaction) if transaction.database == **id => {
                    collected.bytes += bytes.len();
                    collected.entries.push((index, stamp, transaction));
                    if collected.entries.len() >= at_once || collected.bytes >= BATCH_BYTES {
                        collected.flush(staged)?;
                        if until.is_some_and(|until| Instant::now() > until) {
                            return Err(io::Error::other(
                                "its entries take too long to replay immediately",
                            ));
                        }
                    }
                }
                Command::Drop(dropped) if dropped == **id => {
                    // Nothing comes after it, and the removal is applied like everything else.
                    return Err(io::Error::other("it was dropped"));
                }
                _ => {}
            }
            Ok(())
        })?;
        collected.flush(staged)
    }
}

/// Replaces a fenced database by `copy` (or by nothing), which has everything up to the entry
/// `after` in it, and by what the log adds to it. When that fails it stays fenced as it is.
pub(super) fn beside(
    keeper: &DataStateMachine,
    databases: &Databases,
    id: &DatabaseId,
    copy: Option<&Path>,
    after: u64,
) -> io::Result<()> {
    let to = keeper.passed(id);
    let mut rebuild = Rebuild::begin(keeper, databases, id, copy, after, to)?;
    // When the other replicas do not have the database, it does not count how far this one was.
    let complete = copy.is_some() || after == 0;
    for _ in 0..EXCHANGES_MAX {
        for _ in 0..ROUNDS_MAX {
            let (to, begun) = (keeper.passed(id), Instant::now());
            rebuild.catch_up(to)?;
            if begun.elapsed() <= LAST_ROUND {
                break;
            }
        }
        // Most of what is to be written to the disk is written before anybody waits for it.
        rebuild.staged.seal().map_err(save_fault)?;
        // Nothing is applied to this database from here on.
        let paused = (keeper.locks.lock(id), keeper.replacing.lock());
        // Meanwhile the state may have become another one: from a snapshot, or because the
        // database was removed.
        if !keeper.is_fenced(id) || !databases.is_fenced(id) {
            return Err(io::Error::other("it is no longer fenced"));
        }
        rebuild.catch_up(keeper.passed(id))?;
        if complete && let Some(entry) = rebuild.staged.lacks() {
            let what = format!("the copy and the log do not have its entry {entry}");
            return Err(io::Error::other(what));
        }
        // Whoever raises the floor may take seconds: then applying goes on meanwhile.
        let Some(again) = rebuild.exchange(Duration::ZERO)? else {
            keeper.mark_repaired(id);
            drop(paused);
            databases.trim();
            return Ok(());
        };
        drop(paused);
        rebuild = again;
        databases.wait_for_floor();
    }
    Err(io::Error::other(
        "group checkpoints keep blocking the file swap",
    ))
}

/// Tries this node's copies of a database, the newest first, then the whole log. Everything up to
/// the entry `now` was applied, or skipped because it is fenced.
fn each_copy(
    keeper: &DataStateMachine,
    databases: &Databases,
    id: &DatabaseId,
    now: u64,
    mut attempt: impl FnMut(Option<&Path>, u64) -> io::Result<()>,
) -> io::Result<u64> {
    let mut failed = None;
    for saved in keeper.saved() {
        let done = databases.saved(&saved.pairs, id).and_then(|backup| {
            let path = backup.as_ref().map(|b| b.path.as_path());
            attempt(path, saved.at)
        });
        match done {
            Ok(()) => return Ok(saved.at),
            Err(error) => failed = Some(error),
        }
    }
    // Snapshots that were made while it was fenced have none, and the log may begin after the one
    // that had. Without entries since then it is all there is to know.
    match databases.last_copy(id) {
        Ok(None) => {}
        Ok(Some(backup)) => match attempt(Some(&backup.path), now) {
            Ok(()) => return Ok(backup.mark.applied),
            Err(error) => failed = Some(error),
        },
        Err(error) => failed = Some(error),
    }
    // A young log has it all.
    match attempt(None, 0) {
        Ok(()) => Ok(0),
        Err(error) => Err(failed.unwrap_or(error)),
    }
}

/// Rebuilds a fenced database from this node's copies of it and the log. Answers the index its
/// copy came from.
pub(super) fn locally(
    keeper: &DataStateMachine,
    databases: &Databases,
    id: &DatabaseId,
) -> io::Result<u64> {
    let locked = keeper.locks.lock(id);
    let now = keeper.passed(id);
    drop(locked);
    each_copy(keeper, databases, id, now, |copy, after| {
        beside(keeper, databases, id, copy, after)
    })
}

/// The same up to the entry `to`, with applying held up: only when it is short.
pub(super) fn on_the_spot(
    keeper: &DataStateMachine,
    databases: &Databases,
    id: &DatabaseId,
    to: u64,
) -> io::Result<u64> {
    let bytes = databases.bytes_of(id);
    if bytes > ON_THE_SPOT_BYTES {
        let what = format!("at {bytes} bytes it is too large to rebuild immediately");
        return Err(io::Error::other(what));
    }
    let mut budget = ON_THE_SPOT_LOG_BYTES;
    let until = Instant::now() + ON_THE_SPOT_TIMEOUT;
    each_copy(keeper, databases, id, to, |copy, after| {
        let entries = to.saturating_sub(after);
        if entries > ON_THE_SPOT_ENTRIES {
            let what = format!("{entries} log entries are too many to replay immediately");
            return Err(io::Error::other(what));
        }
        let mut rebuild = Rebuild::begin(keeper, databases, id, copy, after, to)?;
        rebuild.budget = budget;
        rebuild.until = Some(until);
        let caught_up = rebuild.catch_up(to);
        budget = rebuild.budget;
        caught_up?;
        match rebuild.exchange(ON_THE_SPOT_FLOOR_TIMEOUT)? {
            None => Ok(()),
            Some(_) => Err(io::Error::other("a group checkpoint is in progress")),
        }
    })
}

struct Collected {
    bytes: usize,
    entries: Vec<(u64, Stamp, SqlTransaction)>,
}

impl Collected {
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
                asked: false,
            })
            .collect();
        staged.apply(&items).map(drop).map_err(fault)
    }
}
