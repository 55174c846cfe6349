//! Reading: queries run on a pooled connection to the file that is live now.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Instant;

use orama_proto::sql::{DatabaseId, Rows, SqlCode, SqlError, SqlValue, StatementUse};

use super::super::{EngineFault, Query};
use super::apply::NoWriter;
use super::readers::NoReader;
use super::slot::Slot;
use super::{Databases, Fenced, files};

/// A file may be replaced while it is being opened. When that happens more often than this
/// something is wrong.
const TRIES: usize = 16;

impl Databases {
    /// Runs queries on one moment of the database. One that was never written to is empty.
    pub fn read(
        &self,
        id: &DatabaseId,
        queries: &[Query],
        rows: usize,
        bytes: usize,
        deadline: Instant,
        cancelled: &Arc<AtomicBool>,
    ) -> Result<Result<Vec<Result<Rows, SqlError>>, Fenced>, EngineFault> {
        for _ in 0..TRIES {
            self.check_open()?;
            let slot = self.table.get(id).filter(|slot| slot.info.lock().named);
            if let Some(slot) = &slot
                && let Err(why) = self.ready(slot)?
            {
                return Ok(Err(Fenced {
                    id: id.clone(),
                    why,
                }));
            }
            let lent = self.readers.lend(slot.as_ref(), deadline, cancelled);
            let fault = match lent {
                Ok(mut lent) => {
                    // One that was replaced meanwhile would answer from the past.
                    if let Some(slot) = slot.as_ref().filter(|slot| slot.gone()) {
                        drop(lent);
                        Self::wait_until_gone(slot);
                        continue;
                    }
                    let Some(reader) = lent.reader() else {
                        continue;
                    };
                    let answers = reader.run(queries, rows, bytes, deadline, cancelled);
                    let notes = reader.take_notes();
                    if let Some(slot) = slot.as_ref().filter(|_| !notes.is_empty()) {
                        slot.statements.lock().add(notes);
                    }
                    match answers {
                        Ok(answers) => {
                            lent.give_back();
                            // Its log may have been deleted before the first query opened it.
                            if let Some(slot) = slot.as_ref().filter(|slot| slot.gone()) {
                                Self::wait_until_gone(slot);
                                continue;
                            }
                            return Ok(Ok(answers));
                        }
                        Err(fault) => fault,
                    }
                }
                Err(NoReader::Late) => {
                    let why = "timed out waiting for a read connection";
                    let late = SqlError::new(SqlCode::DeadlineExceeded, why);
                    return Ok(Ok(queries.iter().map(|_| Err(late.clone())).collect()));
                }
                Err(NoReader::Fault(fault)) => fault,
            };
            let Some(slot) = slot else { return Err(fault) };
            if slot.gone() {
                Self::wait_until_gone(&slot);
                continue;
            }
            let EngineFault::Damaged(why) = fault else {
                return Err(fault);
            };
            let mut work = slot.work.lock();
            if !slot.gone() {
                self.fence_slot(&slot, &mut work, &why)?;
                return Ok(Err(Fenced {
                    id: id.clone(),
                    why,
                }));
            }
        }
        Err(EngineFault::Io("its file keeps being replaced".into()))
    }

    /// Like [`Self::read`] for a tenant's queries (text and arguments), but does not block, and stops at the deadline.
    /// Returns `None` if a query is not known to be cheap, or if anything is unusual. Call [`Self::read`] then.
    pub fn read_inline<'a>(
        &self,
        id: &DatabaseId,
        queries: impl Iterator<Item = (&'a str, &'a [SqlValue])> + Clone,
        deadline: Instant,
    ) -> Option<Vec<Rows>> {
        self.check_open().ok()?;
        let slot = self.table.get(id)?;
        let is_readable = || {
            let info = slot.info.lock();
            info.named && info.verified && !info.gone && info.fenced.is_none() && !info.incomplete()
        };
        if !is_readable() {
            return None;
        }
        let mut lent = self.readers.lend_idle(&slot)?;
        let reader = lent.reader()?;
        let answers = reader.run_inline(queries, deadline);
        let notes = reader.take_notes();
        lent.give_back();
        // The file may have been replaced or fenced meanwhile.
        let answers = answers.filter(|_| is_readable())?;
        slot.statements.lock().add(notes);
        self.metrics.inline_reads.inc();
        Some(answers)
    }

    /// What the statements of a database took on this node.
    pub fn statements(&self, id: &DatabaseId) -> Vec<StatementUse> {
        let slot = self.table.get(id);
        slot.map_or_else(Vec::new, |slot| slot.statements.lock().all())
    }

    /// The pages of a database, and how many of them are free.
    pub fn pages(&self, id: &DatabaseId) -> Option<(u64, u64)> {
        let slot = self.table.get(id).filter(|slot| !slot.gone())?;
        let file = files::open(&slot.path, false).ok()?;
        let count = |pragma: &str| file.query_row(pragma, [], |row| row.get::<_, i64>(0));
        let (all, free) = (count("PRAGMA page_count"), count("PRAGMA freelist_count"));
        Some((
            u64::try_from(all.ok()?).ok()?,
            u64::try_from(free.ok()?).ok()?,
        ))
    }

    /// Who deletes a database holds its `work` until nothing names it. A connection that was opened
    /// before and used after that has made a log anew, for a file that is no more: it goes too.
    pub(super) fn wait_until_gone(slot: &Slot) {
        let _work = slot.work.lock();
        if !slot.path.exists() {
            // What stays behind is swept at the next start.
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
            // Its copy is there, and what came after the copy is not yet.
            if !info.gone && info.verified && info.incomplete() {
                return Ok(Err("it is being rebuilt".to_owned()));
            }
            if info.gone || info.verified {
                return Ok(Ok(()));
            }
        }
        let mut work = slot.work.lock();
        self.check_open()?;
        if slot.gone() {
            return Ok(Ok(()));
        }
        match self.writer(slot, &mut work) {
            Ok(_) => Ok(Ok(())),
            Err(NoWriter::Fenced(why)) => Ok(Err(why)),
            Err(NoWriter::Fault(fault)) => Err(fault),
        }
    }
}
