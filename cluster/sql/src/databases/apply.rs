//! Applies entries to databases: finds the writer, validates a file before its first use, and fences it if
//! validation fails.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use orama_proto::sql::DatabaseId;

use super::super::{Applied, EngineFault, Item, Writer};
use super::group_db::{Change, Durable};
use super::slot::{Info, Slot, Work};
use super::{Databases, Fenced, files, layout, points};

/// After an unclean shutdown, files up to this size get an integrity check before their first use.
const CHECKED_MAX_BYTES: u64 = 64 << 20;

/// Why there is no writer to apply with.
#[derive(derive_more::From)]
pub(super) enum WriterError {
    Fenced(String),
    #[from]
    Fault(EngineFault),
}

impl Databases {
    /// Applies entries to one database in order, and creates it if it is missing. A file that proves damaged is fenced,
    /// as is a database that lacks disk space for a rewrite. A fenced database skips the entries (the inner `Err`).
    /// After the outer `Err` the group must stop.
    pub fn apply(
        &self,
        id: &DatabaseId,
        items: &[Item<'_>],
    ) -> Result<Result<Vec<Applied>, Fenced>, EngineFault> {
        let Some(last_index) = items.last().map(|item| item.index) else {
            return Ok(Ok(Vec::new()));
        };
        loop {
            let slot = self.table.get_or(id, || {
                self.slot(id.clone(), self.next_generation(), Info::default())
            });
            let mut work = slot.work.lock();
            self.check_open()?;
            if slot.retired() {
                continue;
            }
            let applied = self.apply_to(&slot, &mut work, items);
            return match applied {
                Ok(applied) => Ok(Ok(applied)),
                Err(WriterError::Fault(fault)) => Err(fault),
                Err(WriterError::Fenced(why)) => {
                    self.table.change(&slot, |info| {
                        if last_index > info.mark.applied {
                            info.missed = info.missed.max(last_index);
                        }
                    });
                    self.table.mark_dirty(&slot);
                    let id = id.clone();
                    Ok(Err(Fenced { id, why }))
                }
            };
        }
    }

    fn apply_to(
        &self,
        slot: &Arc<Slot>,
        work: &mut Work,
        items: &[Item<'_>],
    ) -> Result<Vec<Applied>, WriterError> {
        let required = {
            let info = slot.info.lock();
            (info.incomplete() && info.resume_at.is_none()).then_some(info.required)
        };
        // Fence the database if its rebuild left entries missing, because applying a later entry would hide the gap.
        if let Some(required) = required
            && items.first().is_some_and(|item| item.index > required)
        {
            return Err(self.fence_slot(slot, work, "its rebuild did not end")?);
        }
        if let Some(why) = slot.fence() {
            return Err(WriterError::Fenced(why));
        }
        match (self.write_items(slot, work, items), items.first()) {
            (Err(WriterError::Fault(EngineFault::Full)), Some(first))
                if items.iter().any(Item::rewrites_file) && slot.info.lock().named =>
            {
                Err(self.await_space(slot, first.index))
            }
            (result, _) => result,
        }
    }

    /// Applies entries to a slot's file, regardless of a fence.
    pub(super) fn write_items(
        &self,
        slot: &Arc<Slot>,
        work: &mut Work,
        items: &[Item<'_>],
    ) -> Result<Vec<Applied>, WriterError> {
        let writer = self.writer_ignoring_fence(slot, work)?;
        let applied = self.histories().apply_and_record(slot, writer, items);
        let mark = writer.mark();
        let changed_schema = writer.take_schema_change();
        if items.iter().any(Item::rewrites_file) {
            self.readers.close_old();
        }
        let timings = writer.take_timings();
        if !timings.is_empty() {
            slot.statements.lock().add(timings);
        }
        let (bytes, log_bytes) = files::sizes(&slot.path);
        self.table.change(slot, |info| {
            info.mark = mark;
            info.bytes = bytes + log_bytes;
            info.log_bytes = log_bytes;
            info.schema_changes += u64::from(changed_schema);
            info.may_have_scrubbed_pages |= items.iter().any(|it| crate::scrubs(it.transaction));
            if let Ok(applied) = &applied {
                info.remember_all(applied);
            }
        });
        self.table.mark_dirty(slot);
        match applied {
            Ok(applied) => Ok(applied),
            Err(EngineFault::Damaged(why)) => Err(self.fence_slot(slot, work, &why)?),
            Err(fault) => {
                // The applied index is read from the file when it is reopened.
                self.handles.close(work);
                Err(fault.into())
            }
        }
    }

    /// Returns the writer of a live slot. The first call after startup validates the file.
    pub(super) fn writer<'a>(
        &self,
        slot: &Arc<Slot>,
        work: &'a mut Work,
    ) -> Result<&'a mut Writer, WriterError> {
        if let Some(why) = slot.fence() {
            return Err(WriterError::Fenced(why));
        }
        self.writer_ignoring_fence(slot, work)
    }

    fn writer_ignoring_fence<'a>(
        &self,
        slot: &Arc<Slot>,
        work: &'a mut Work,
    ) -> Result<&'a mut Writer, WriterError> {
        if work.writer.is_none() {
            let named = slot.info.lock().named;
            let opened = if named {
                self.open_writer(slot, work)?
            } else {
                self.create(slot)?
            };
            let mark = opened.mark();
            let (bytes, log_bytes) = files::sizes(&slot.path);
            let needs_sync = self.table.change(slot, |info| {
                info.mark = mark;
                info.verified = true;
                info.bytes = bytes + log_bytes;
                info.log_bytes = log_bytes;
                info.remember(mark);
                mark != info.safe || !info.hardened
            });
            if needs_sync {
                self.table.mark_dirty(slot);
            }
            work.writer = Some(Box::new(opened));
        }
        self.handles.used(slot, work);
        match work.writer.as_deref_mut() {
            Some(writer) => Ok(writer),
            None => Err(EngineFault::Io("the writer is gone".into()).into()),
        }
    }

    /// The highest index applied to any database or register. After a crash a file may be ahead of its row in
    /// `group.db`, so each file is opened once.
    pub fn reach(&self) -> Result<u64, EngineFault> {
        let mut reach = self.registers_applied();
        for slot in self.table.all() {
            // A fenced database is not an error here, and its index still counts.
            let _fenced = self.ready(&slot)?;
            reach = reach.max(slot.info.lock().reached());
        }
        Ok(reach)
    }

    /// Creates the file and then its row, so a crash in between leaves only an unreferenced file. After a power loss
    /// either may be missing: see [`Self::open_writer`].
    fn create(&self, slot: &Arc<Slot>) -> Result<Writer, EngineFault> {
        let writer = self.make_file(slot)?;
        points::reached("file made");
        self.table.change(slot, |info| info.named = true);
        let row_result =
            self.table
                .write_rows(Durable::Later, std::slice::from_ref(slot), |state| {
                    state.generation = state.generation.max(slot.generation);
                });
        if let Err(fault) = row_result {
            self.table.change(slot, |info| info.named = false);
            return Err(fault);
        }
        points::reached("file named");
        Ok(writer)
    }

    fn make_file(&self, slot: &Slot) -> Result<Writer, EngineFault> {
        self.handles
            .open_with_retry(|| self.template.make(&self.dir, &slot.path))
    }

    fn open_writer(&self, slot: &Arc<Slot>, work: &mut Work) -> Result<Writer, WriterError> {
        let (is_first_open, is_new, min_index) = {
            let info = slot.info.lock();
            // A database that was created after the floor can be recreated by replay. This also applies after a clean
            // shutdown, because an earlier crash may have lost the file unnoticed.
            let is_new = !info.hardened && info.required == 0;
            // During a rebuild, the file may be behind its required index.
            let min_index = if info.verified {
                info.mark.applied
            } else {
                info.at_least()
            };
            (!info.verified, is_new, min_index)
        };
        let bytes = match std::fs::metadata(&slot.path) {
            Ok(meta) => meta.len(),
            Err(e) if e.kind() == io::ErrorKind::NotFound => 0,
            Err(e) => return Err(files::io_fault(&slot.path, &e).into()),
        };
        // Known damage must not fence a database before an intact copy is found.
        let needs_check = is_first_open
            && (self.unclean || is_new)
            && bytes <= CHECKED_MAX_BYTES
            && !self.is_damaged(&slot.id);
        let opened = match bytes {
            // An empty file is an error only if entries were applied to it.
            0 if min_index > 0 => Err("its file is missing or empty".to_owned()),
            0 => return Ok(self.make_file(slot)?),
            _ => match self
                .handles
                .open_with_retry(|| Writer::open(&slot.path, needs_check))
            {
                Ok(writer) if writer.mark().applied < min_index => Err(format!(
                    "its file is at entry {}, and was at {min_index}",
                    writer.mark().applied
                )),
                Ok(writer) => Ok(writer),
                Err(EngineFault::Damaged(why)) => Err(why),
                Err(fault) => return Err(fault.into()),
            },
        };
        match opened {
            Ok(writer) => Ok(writer),
            Err(why) if is_first_open && is_new => {
                tracing::warn!(database = %slot.id, why, "a new database was lost in an unclean shutdown; recreating it from the log");
                Ok(self.make_file(slot)?)
            }
            Err(why) => Err(self.fence_slot(slot, work, &why)?),
        }
    }

    /// Durably fences a live slot.
    pub(super) fn fence_slot(
        &self,
        slot: &Arc<Slot>,
        work: &mut Work,
        why: &str,
    ) -> Result<WriterError, EngineFault> {
        self.handles.close(work);
        let is_newly_fenced = self.table.change(slot, |info| {
            info.verified = true;
            let is_newly_fenced = info.damage().is_none();
            if info.resume_at.take().is_some() {
                info.required = info.required.max(info.missed);
            }
            // Its replacement must reach at least the same index.
            info.required = info.required.max(info.mark.applied);
            info.fenced = Some(why.into());
            is_newly_fenced
        });
        if is_newly_fenced {
            self.metrics.fences.inc();
            tracing::error!(database = %slot.id, why, "a database is fenced");
        }
        self.readers.forget(slot);
        self.table
            .write_rows(Durable::Now, std::slice::from_ref(slot), |_| {})?;
        Ok(WriterError::Fenced(why.to_owned()))
    }

    /// Frees the disk space of a database that is about to be removed, and fences it until then.
    pub fn release(&self, id: &DatabaseId) -> Result<(), EngineFault> {
        const REASON: &str = "its namespace was deleted";
        let Some(slot) = self.table.get(id) else {
            return Ok(());
        };
        let _floor = self.floor.lock();
        let mut work = slot.work.lock();
        self.check_open()?;
        if slot.retired() {
            return Ok(());
        }
        // Set first, so that the fence is not reported as damage.
        self.table
            .change(&slot, |info| info.fenced = Some(REASON.into()));
        self.fence_slot(&slot, &mut work, REASON)?;
        self.histories().discard(&slot);
        files::remove(&slot.path).map_err(|e| files::io_fault(&slot.path, &e))
    }

    /// Deletes a database. Idempotent.
    pub fn remove(&self, id: &DatabaseId, index: u64) -> Result<(), EngineFault> {
        loop {
            let Some(slot) = self.table.get(id) else {
                return Ok(());
            };
            let mut work = slot.work.lock();
            self.check_open()?;
            if slot.retired() {
                continue;
            }
            let (named, verified) = {
                let info = slot.info.lock();
                (info.named, info.verified)
            };
            if named && !verified {
                // Only the file shows whether the database was recreated after this entry.
                match self.writer(&slot, &mut work) {
                    Ok(_) | Err(WriterError::Fenced(_)) => {}
                    Err(WriterError::Fault(fault)) => return Err(fault),
                }
            }
            // This is a replay, and the database was recreated after this entry.
            if slot.info.lock().reached() > index {
                return Ok(());
            }
            self.table.change(&slot, |info| info.retired = true);
            if named {
                self.table.group_db(|group_db| {
                    let state = group_db.state().clone();
                    group_db.commit(Durable::Later, state, &[Change::Delete(id)])
                })?;
            }
            points::reached("row deleted");
            self.forget_damage(id);
            self.discard(&slot, &mut work, false)?;
            return Ok(());
        }
    }

    /// Closes the connections of a retired slot, and deletes or quarantines its files.
    pub(super) fn discard(
        &self,
        slot: &Arc<Slot>,
        work: &mut Work,
        quarantine: bool,
    ) -> Result<(), EngineFault> {
        self.handles.close(work);
        self.readers.forget(slot);
        self.histories().discard(slot);
        self.table.remove(slot);
        let result = if quarantine {
            layout::move_to_quarantine(&self.dir, &slot.path)
                .map(|()| self.untrimmed.store(true, Ordering::Release))
        } else {
            files::remove(&slot.path)
        };
        result.map_err(|e| files::io_fault(&slot.path, &e))
    }

    /// The value of a register: small values that a group replicates beside its databases.
    pub fn register(&self, key: &str) -> Option<String> {
        self.table.registers.lock().values.get(key).cloned()
    }
    /// How many registers there are.
    pub fn registers(&self) -> usize {
        self.table.registers.lock().values.len()
    }
    /// Sets registers. The caller must skip entries up to [`Self::registers_applied`].
    pub fn set_registers(
        &self,
        index: u64,
        changes: &[(String, String)],
    ) -> Result<(), EngineFault> {
        self.table.set_registers(index, changes)
    }
    /// The last entry that changed registers here.
    pub fn registers_applied(&self) -> u64 {
        self.table.registers.lock().applied
    }
}
