//! Applies log entries to one database. A batch is one transaction with a savepoint per entry. The applied index
//! and the effect hash are updated in the same transaction.
//!
//! An entry's effect must not depend on which entries share its transaction, because other replicas batch
//! differently. SQLite aborts the whole transaction on `OR ROLLBACK`, `RAISE(ROLLBACK)`, an interrupt (the step
//! budget) and a full database. We abort it when an entry runs out of scratch memory, which earlier entries may
//! have used. The earlier entries are then applied again, the offending entry runs in its own transaction, and the
//! batch continues. An entry that uses a full-text table is the last of its transaction.

mod counters;
mod drop_guard;
pub(crate) mod entry;
mod integrity;
pub(crate) mod interactive;
mod restore;
mod scrub;
mod statement;
mod trigger_guard;

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use orama_proto::sql::{OpDone, OpKind, SqlOutcome, SqlTransaction, Stamp};

use self::entry::EntryResult;
use super::compaction::{self, COMPACT};
use super::connection::Connection;
use super::databases::{io_fault, restore_file_bytes, sqlite_fault};
use super::raw::SpaceGuard;
use super::restore::{ADOPT, RESTORE};
use super::{EngineFault, SCRUB, disk, effects, file_swap, restores, scrubs, statements};

/// A database's applied index and hash, as stored in its file.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, serde::Serialize, serde::Deserialize)]
pub struct Mark {
    /// Index of the last entry applied to it; 0 before the first.
    pub applied: u64,
    /// Rolling hash of all effects so far.
    pub hash: u128,
}

/// One entry to apply.
#[derive(Debug, Clone, Copy)]
pub struct Item<'a> {
    /// Its index in the log.
    pub index: u64,
    /// The leader's clock and seed.
    pub stamp: Stamp,
    pub transaction: &'a SqlTransaction,
    /// Whether a caller on this node waits for the result. Otherwise its rows are discarded, because a batch may have
    /// gigabytes of them.
    pub needs_reply: bool,
}

impl Item<'_> {
    /// Whether applying it replaces the database's file.
    pub(crate) fn rewrites_file(&self) -> bool {
        rewrites(self.transaction)
    }
}

/// The result of applying one entry.
#[derive(Debug, Clone)]
pub struct Applied {
    /// Its index in the log.
    pub index: u64,
    /// `None` if the entry was already applied (replay after a restart).
    pub outcome: Option<SqlOutcome>,
    /// The rolling hash after it.
    pub hash: u128,
    /// How long its statements ran here. For an entry that aborted a batch, this includes the wasted time of the
    /// earlier entries.
    pub took: Duration,
}

/// The time that an entry took is not part of the comparison: it differs from replica to replica.
impl PartialEq for Applied {
    fn eq(&self, other: &Self) -> bool {
        let key = |a: &Self| (a.index, a.hash);
        key(self) == key(other) && self.outcome == other.outcome
    }
}

/// The connection through which a database changes. Blocks.
pub(crate) struct Writer {
    conn: Connection,
    path: PathBuf,
    mark: Mark,
    /// Set after a fault: a transaction may be open, and the mark must be read from the file again.
    needs_recovery: bool,
    /// Whether an entry has changed the schema or the statistics since [`Self::take_schema_change`].
    changed_schema: bool,
}

/// The result of applying a batch.
enum Batch {
    /// This many entries are in the file.
    Committed(usize),
    /// The entry at this position aborted the transaction after this long, and must run alone. Nothing was committed.
    Aborted(usize, Duration),
}

impl Writer {
    pub(crate) fn release_cache(&self) {
        self.conn.release_cache();
    }

    /// Opens or creates the file. With `check`, it first runs `quick_check`.
    pub(crate) fn open(path: &Path, check: bool) -> Result<Self, EngineFault> {
        let conn = Connection::writer(path)?;
        if check {
            integrity::quick_check(&conn)?;
        }
        let mark = read_mark(&conn)?;
        Ok(Self {
            conn,
            path: path.to_owned(),
            mark,
            needs_recovery: false,
            changed_schema: false,
        })
    }

    /// The statement timings since the last call.
    pub(crate) fn take_timings(&self) -> Vec<statements::StatementTiming> {
        self.conn.take_timings()
    }

    pub(crate) fn take_schema_change(&mut self) -> bool {
        std::mem::take(&mut self.changed_schema)
    }

    /// The applied index and hash.
    pub(crate) fn mark(&self) -> Mark {
        self.mark
    }

    /// Applies entries in order, skipping any up to the mark. After a fault, the failed entry and later entries are not
    /// applied. Earlier entries are applied only if the batch was split into several transactions, which the mark
    /// shows.
    pub(crate) fn apply(&mut self, items: &[Item<'_>]) -> Result<Vec<Applied>, EngineFault> {
        if self.needs_recovery {
            self.recover()?;
        }
        let mut results = Vec::with_capacity(items.len());
        let replayed = items
            .iter()
            .take_while(|item| item.index <= self.mark.applied)
            .count();
        let (replayed, new_items) = items.split_at(replayed);
        results.extend(replayed.iter().map(|item| Applied {
            index: item.index,
            outcome: None,
            hash: self.mark.hash,
            took: Duration::ZERO,
        }));
        if let Err(fault) = self.run(new_items, &mut results) {
            self.needs_recovery = true;
            // If this fails, the next `apply` retries it.
            let _ = self.recover();
            return Err(fault);
        }
        Ok(results)
    }

    /// Rolls back a transaction that a fault left open, and rereads the mark.
    fn recover(&mut self) -> Result<(), EngineFault> {
        if !self.conn.is_autocommit() {
            self.internal("ROLLBACK", &[])?;
        }
        if self.conn.is_stale() {
            self.conn.reopen_writer(&self.path)?;
        }
        self.conn.take_effects();
        self.conn.rolled_back();
        self.mark = read_mark(&self.conn)?;
        self.needs_recovery = false;
        Ok(())
    }

    fn run(
        &mut self,
        mut items: &[Item<'_>],
        results: &mut Vec<Applied>,
    ) -> Result<(), EngineFault> {
        // A compaction, a restore or a scrub shares its transaction with no other entry.
        while let Some(at) = items.iter().position(Item::rewrites_file) {
            self.run_batches(&items[..at], results)?;
            results.push(self.rewrite(&items[at])?);
            items = &items[at + 1..];
        }
        self.run_batches(items, results)
    }

    /// Applies a compaction, a restore or a scrub. It fails with `Full` rather than use the disk space that other
    /// rewrites have reserved, or that ordinary writes need.
    fn rewrite(&mut self, item: &Item<'_>) -> Result<Applied, EngineFault> {
        let used = compaction::used_bytes(&self.path);
        let needed = if scrubs(item.transaction) {
            2 * used
        } else {
            used.max(restore_file_bytes(&self.path, item))
        };
        let _reservation = disk::reserve(&self.path, needed, disk::BULK_RESERVED_BYTES)
            .map_err(|error| io_fault(&self.path, &error))?;
        // The estimate may be too low, and not everything that writes to the disk reserves space.
        let _guard = SpaceGuard::new(disk::REWRITE_ABORT_BYTES);
        if restores(item.transaction) {
            self.restore(item)
        } else if scrubs(item.transaction) {
            self.scrub(item)
        } else {
            self.compact(item)
        }
    }

    fn run_batches(
        &mut self,
        mut items: &[Item<'_>],
        results: &mut Vec<Applied>,
    ) -> Result<(), EngineFault> {
        while !items.is_empty() {
            let (at, wasted) = match self.batch(items, results)? {
                Batch::Committed(count) => {
                    items = items.split_at(count).1;
                    continue;
                }
                Batch::Aborted(at, wasted) => (at, wasted),
            };
            self.run_batches(&items[..at], results)?;
            self.run_alone(&items[at], wasted, results)?;
            items = &items[at + 1..];
        }
        Ok(())
    }

    /// Applies the first entries in one transaction.
    fn batch(
        &mut self,
        items: &[Item<'_>],
        results: &mut Vec<Applied>,
    ) -> Result<Batch, EngineFault> {
        let first_result = results.len();
        let mut mark = self.mark;
        self.internal("BEGIN IMMEDIATE", &[])?;
        let started_at = Instant::now();
        let mut entry_started_at = started_at;
        for (at, item) in items.iter().enumerate() {
            match self.run_entry(item)? {
                EntryResult::Completed {
                    scratch_exhausted: true,
                    ..
                } if at > 0 => {
                    self.internal("ROLLBACK", &[])?;
                    self.conn.rolled_back();
                    results.truncate(first_result);
                    return Ok(Batch::Aborted(at, started_at.elapsed()));
                }
                EntryResult::Completed {
                    outcome, effects, ..
                } => {
                    let now = Instant::now();
                    let took = now - entry_started_at;
                    entry_started_at = now;
                    results.push(advance_mark(&mut mark, item, effects, outcome, took));
                    // End the batch, because FTS5 tables keep connection state until the transaction ends.
                    if self.conn.used_search() {
                        break;
                    }
                }
                EntryResult::Aborted(_) => {
                    self.conn.rolled_back();
                    results.truncate(first_result);
                    return Ok(Batch::Aborted(at, started_at.elapsed()));
                }
            }
        }
        self.commit(mark)?;
        Ok(Batch::Committed(results.len() - first_result))
    }

    /// Applies an entry in its own transaction. If SQLite aborts that, a second transaction records the entry.
    fn run_alone(
        &mut self,
        item: &Item<'_>,
        wasted: Duration,
        results: &mut Vec<Applied>,
    ) -> Result<(), EngineFault> {
        let mut mark = self.mark;
        self.internal("BEGIN IMMEDIATE", &[])?;
        let started_at = Instant::now();
        let (outcome, effects) = match self.run_entry(item)? {
            EntryResult::Completed {
                outcome, effects, ..
            } => (outcome, effects),
            EntryResult::Aborted(outcome) => {
                self.conn.rolled_back();
                self.internal("BEGIN IMMEDIATE", &[])?;
                entry::record(&self.conn, item.index)?;
                (outcome, 0)
            }
        };
        let took = wasted + started_at.elapsed();
        let applied = advance_mark(&mut mark, item, effects, outcome, took);
        self.commit(mark)?;
        results.push(applied);
        Ok(())
    }

    fn run_entry(&mut self, item: &Item<'_>) -> Result<EntryResult, EngineFault> {
        let result = entry::run(&self.conn, item);
        self.changed_schema |= self.conn.changed_schema();
        result
    }

    /// Rewrites the database without its free pages.
    fn compact(&mut self, item: &Item<'_>) -> Result<Applied, EngineFault> {
        let started_at = Instant::now();
        let op_done = OpDone {
            kind: OpKind::Own,
            rows_affected: 0,
            last_insert_id: 0,
            rows: None,
        };
        let mut mark = self.mark;
        let outcome = SqlOutcome::Committed(vec![op_done]);
        let mut applied = advance_mark(&mut mark, item, 0, outcome, Duration::ZERO);
        // If a crash leaves this file behind, the next startup deletes it as unreferenced.
        let copy = self.path.with_extension("compact");
        let _ = std::fs::remove_file(&copy);
        let replaced = compaction::write_compact(&self.path, &copy)
            .map_err(|error| self.conn.failure(error).into_fault())
            .and_then(|()| self.install(&copy, mark));
        for leftover in [&copy, &self.path.with_extension("compact-journal")] {
            let _ = std::fs::remove_file(leftover);
        }
        replaced?;
        applied.took = started_at.elapsed();
        Ok(applied)
    }

    /// Replaces the database with the file that a compaction, a restore or a scrub has built.
    fn install(&mut self, file: &Path, mark: Mark) -> Result<(), EngineFault> {
        compaction::prepare_replacement(&self.path, file, mark).map_err(|e| sqlite_fault(&e))?;
        file_swap::replace(&self.path, file).map_err(|e| io_fault(&self.path, &e))?;
        self.mark = mark;
        self.conn.reopen_writer(&self.path)
    }

    fn commit(&mut self, mark: Mark) -> Result<(), EngineFault> {
        let hash = mark.hash.to_be_bytes();
        self.internal(
            "UPDATE _orama_state SET hash = ?1 WHERE id = 1",
            &[&hash.as_slice()],
        )?;
        self.internal("COMMIT", &[])?;
        self.mark = mark;
        Ok(())
    }

    fn internal(
        &self,
        sql: &'static str,
        params: &[&dyn rusqlite::ToSql],
    ) -> Result<(), EngineFault> {
        entry::internal(&self.conn, sql, params)
    }
}

/// Whether a transaction replaces the database's file: it is a compaction, a restore or a scrub.
pub fn rewrites(transaction: &SqlTransaction) -> bool {
    matches!(&transaction.ops[..], [op] if op.kind == OpKind::Own && is_rewrite(&op.sql))
}

/// Whether a statement of the platform is the order to replace the database's file.
pub fn is_rewrite(sql: &str) -> bool {
    [COMPACT, RESTORE, ADOPT, SCRUB].contains(&sql)
}

fn advance_mark(
    mark: &mut Mark,
    item: &Item<'_>,
    effects: u128,
    outcome: SqlOutcome,
    took: Duration,
) -> Applied {
    mark.applied = item.index;
    mark.hash = effects::chain(mark.hash, item.index, effects, item.transaction, &outcome);
    let outcome = if item.needs_reply {
        outcome
    } else {
        without_rows(outcome)
    };
    Applied {
        index: item.index,
        outcome: Some(outcome),
        hash: mark.hash,
        took,
    }
}

fn without_rows(mut outcome: SqlOutcome) -> SqlOutcome {
    let (SqlOutcome::Committed(results)
    | SqlOutcome::RolledBack {
        before: results, ..
    }) = &mut outcome;
    for op in results {
        op.rows = None;
    }
    outcome
}

fn read_mark(conn: &Connection) -> Result<Mark, EngineFault> {
    let read = conn.sql().query_row(
        "SELECT applied, hash FROM _orama_state WHERE id = 1",
        [],
        |row| Ok((row.get::<_, i64>(0)?, row.get::<_, Vec<u8>>(1)?)),
    );
    let (applied, hash) = read.map_err(|e| match e {
        rusqlite::Error::SqliteFailure(..) => conn.failure(e).into_fault(),
        other => EngineFault::Damaged(format!("its own mark: {other}")),
    })?;
    let hash = <[u8; 16]>::try_from(hash)
        .map_err(|_| EngineFault::Damaged("its own mark: the hash is none".to_owned()))?;
    Ok(Mark {
        applied: applied.cast_unsigned(),
        hash: u128::from_be_bytes(hash),
    })
}

#[cfg(test)]
mod tests;
