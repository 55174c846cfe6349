//! Reading: queries run on a pooled connection to the file that is live now.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Instant;

use orama_proto::sql::{DatabaseId, Rows, SqlCode, SqlError, SqlValue, StatementStats};

use super::super::{EngineFault, Query, durable_object_tables};
use super::apply::WriterError;
use super::readers::ReaderError;
use super::slot::Slot;
use super::{Databases, Fenced, files};

/// How often a read starts again because its file was replaced. More attempts would indicate a bug.
const ATTEMPTS: usize = 16;

impl Databases {
    /// Runs queries in one read transaction. A database that was never written to is empty.
    pub fn read(
        &self,
        id: &DatabaseId,
        queries: &[Query],
        rows: usize,
        bytes: usize,
        deadline: Instant,
        cancelled: &Arc<AtomicBool>,
    ) -> Result<Result<Vec<Result<Rows, SqlError>>, Fenced>, EngineFault> {
        for _ in 0..ATTEMPTS {
            self.check_open()?;
            let slot = self.table.get(id).filter(|slot| slot.info.lock().named);
            if let Some(slot) = &slot
                && let Err(why) = self.ready(slot)?
            {
                let id = id.clone();
                return Ok(Err(Fenced { id, why }));
            }
            let pooled = self.readers.checkout(slot.as_ref(), deadline, cancelled);
            let fault = match pooled {
                Ok(mut pooled) => {
                    // A file that was replaced meanwhile would return stale rows.
                    if let Some(slot) = slot.as_ref().filter(|slot| slot.retired()) {
                        drop(pooled);
                        Self::wait_until_removed(slot);
                        continue;
                    }
                    let Some(reader) = pooled.reader() else {
                        continue;
                    };
                    let results = reader.run(queries, rows, bytes, deadline, cancelled);
                    let timings = reader.take_timings();
                    if let Some(slot) = slot.as_ref().filter(|_| !timings.is_empty()) {
                        slot.statements.lock().add(timings);
                    }
                    match results {
                        Ok(results) => {
                            pooled.release();
                            // Retry if the file was retired: the queries may have run without its write-ahead log.
                            if let Some(slot) = slot.as_ref().filter(|slot| slot.retired()) {
                                Self::wait_until_removed(slot);
                                continue;
                            }
                            return Ok(Ok(results));
                        }
                        Err(fault) => fault,
                    }
                }
                Err(ReaderError::TimedOut) => {
                    let why = "timed out waiting for a read connection";
                    let timeout_error = SqlError::new(SqlCode::DeadlineExceeded, why);
                    return Ok(Ok(vec![Err(timeout_error); queries.len()]));
                }
                Err(ReaderError::Fault(fault)) => fault,
            };
            let Some(slot) = slot else { return Err(fault) };
            if slot.retired() {
                Self::wait_until_removed(&slot);
                continue;
            }
            let EngineFault::Damaged(why) = fault else {
                return Err(fault);
            };
            let mut work = slot.work.lock();
            if !slot.retired() {
                self.fence_slot(&slot, &mut work, &why)?;
                let id = id.clone();
                return Ok(Err(Fenced { id, why }));
            }
        }
        Err(EngineFault::Io("its file keeps being replaced".into()))
    }

    /// Like [`Self::read`], but does not block, and stops at the deadline. With `own`, the queries are the platform's.
    /// Returns `None` if a query is not known to be cheap, or if anything is unusual. Call [`Self::read`] then.
    pub fn read_inline<'a>(
        &self,
        id: &DatabaseId,
        queries: impl Iterator<Item = (&'a str, &'a [SqlValue])> + Clone,
        own: bool,
        deadline: Instant,
    ) -> Option<Vec<Rows>> {
        let mut texts = queries.clone().map(|(sql, _)| sql);
        if own && !texts.all(durable_object_tables::may_read_inline) {
            return None;
        }
        self.check_open().ok()?;
        let slot = self.table.get(id)?;
        let is_readable = || {
            let info = slot.info.lock();
            info.named
                && info.verified
                && !info.retired
                && info.fenced.is_none()
                && !info.incomplete()
        };
        if !is_readable() {
            return None;
        }
        let mut pooled = self.readers.checkout_idle(&slot)?;
        let reader = pooled.reader()?;
        let results = if own {
            reader.run_own_inline(queries, deadline)
        } else {
            reader.run_inline(queries, deadline)
        };
        let timings = reader.take_timings();
        pooled.release();
        // The file may have been replaced or fenced meanwhile.
        let results = results.filter(|_| is_readable())?;
        slot.statements.lock().add(timings);
        self.metrics.inline_reads.inc();
        Some(results)
    }

    /// The statistics of a database's statements on this node.
    pub fn statements(&self, id: &DatabaseId) -> Vec<StatementStats> {
        let slot = self.table.get(id);
        slot.map_or_else(Vec::new, |slot| slot.statements.lock().all())
    }

    /// The pages of a database, and how many of them are free.
    pub fn pages(&self, id: &DatabaseId) -> Option<(u64, u64)> {
        let slot = self.table.get(id).filter(|slot| !slot.retired())?;
        let file = files::open(&slot.path, false).ok()?;
        let count = |pragma: &str| file.query_row(pragma, [], |row| row.get::<_, i64>(0));
        let total = count("PRAGMA page_count");
        let free = count("PRAGMA freelist_count");
        Some((
            u64::try_from(total.ok()?).ok()?,
            u64::try_from(free.ok()?).ok()?,
        ))
    }

    /// Waits for the removal of a retired slot by taking its `work` lock. Then deletes any write-ahead log that a
    /// remaining connection has recreated.
    pub(super) fn wait_until_removed(slot: &Slot) {
        let _work = slot.work.lock();
        if !slot.path.exists() {
            // The next startup deletes leftovers.
            let _ = files::remove(&slot.path);
        }
    }

    /// Checks the file if it was not used since the start. The inner error means that the database
    /// is fenced.
    pub(super) fn ready(&self, slot: &Arc<Slot>) -> Result<Result<(), String>, EngineFault> {
        {
            let info = slot.info.lock();
            if let Some(why) = &info.fenced {
                return Ok(Err(why.to_string()));
            }
            // The copy is installed, but the entries after it are not applied yet.
            if !info.retired && info.verified && info.incomplete() {
                return Ok(Err("it is being rebuilt".to_owned()));
            }
            if info.retired || info.verified {
                return Ok(Ok(()));
            }
        }
        let mut work = slot.work.lock();
        self.check_open()?;
        if slot.retired() {
            return Ok(Ok(()));
        }
        match self.writer(slot, &mut work) {
            Ok(_) => Ok(Ok(())),
            Err(WriterError::Fenced(why)) => Ok(Err(why)),
            Err(WriterError::Fault(fault)) => Err(fault),
        }
    }
}
