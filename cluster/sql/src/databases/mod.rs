//! The databases of one data group on this node: their files, their open connections, and the index up to which they
//! are durable.
//!
//! ```text
//! DIR/group.db              registers, the floor, which databases there are and in which file
//! DIR/live/NAME.GEN.db      a database; GEN changes when it is rebuilt
//! DIR/backups/NAME-INDEX.N.db  a copy that a local snapshot names; never written again
//! DIR/history/NAME.BORN.GEN/   base copies and entries, for point-in-time recovery
//! DIR/damaged/              files that were set aside, the last few
//! DIR/restores/             past copies that restore entries need
//! DIR/salvage/NAME.BORN/    marks a damaged database, and keeps its earlier copies
//! DIR/staged/               files that are to replace others; none of them outlives the process
//! ```

mod apply;
mod awaiting_space;
mod backups;
mod damage;
mod durability;
mod erasure;
mod files;
#[cfg(test)]
mod golden_tests;
mod group_db;
mod handles;
mod history;
mod layout;
mod manifest;
mod metrics;
mod object_archive;
mod private;
mod read;
mod readers;
mod replace;
mod restores;
mod slot;
mod snapshot_stream;
mod table;
mod template;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

use orama_proto::GroupId;
use orama_proto::sql::DatabaseId;
use parking_lot::Mutex;

use self::backups::Backups;
pub use self::files::remove as remove_database;
pub(crate) use self::files::{fault as sqlite_fault, io_fault, sum as file_sum};
use self::group_db::{Durable, GroupDb, State};
pub use self::handles::DatabasesOptions;
use self::handles::Handles;
use self::history::HistoryState;
pub use self::history::{Histories, HistoryOptions, PastError};
pub use self::metrics::Metrics;
pub use self::private::PrivateTransaction;
use self::readers::Readers;
pub use self::replace::{Exchanged, Staged};
pub use self::restores::RestoreFiles;
pub(crate) use self::restores::{claim_restore_file, restore_file_bytes, scrub_version};
use self::slot::{Info, Slot};
use self::table::{Registers, Table};
use self::template::Template;
use super::{EngineFault, Mark, points};
use crate::disk::{make_dir, remove_dir, remove_file, sync_dir};

/// A group checkpoint. All entries up to `index` are durable in the files, and replay after a restart begins there.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Floor {
    /// The last durable entry.
    pub index: u64,
    /// The caller's encoded position and membership.
    pub opaque: Vec<u8>,
}

/// A database that differs from the other replicas', or whose file is damaged: nothing is
/// applied to it or read from it until it is rebuilt.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("the database {id} is fenced: {why}")]
pub struct Fenced {
    pub id: DatabaseId,
    /// The human-readable reason.
    pub why: String,
}

/// The state of a database that is known without opening it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DatabaseInfo {
    pub id: DatabaseId,
    /// The last entry applied to it, and the hash after that entry.
    pub mark: Mark,
    /// The hash at a recent boundary of the group's log, which other replicas have probably passed too. It is set only
    /// if the database was written since then.
    pub passed: Option<Mark>,
    /// Length of its file and its log.
    pub bytes: u64,
    /// Why it is fenced, if it is.
    pub fenced: Option<String>,
}

/// A copy of a database as a file of its own.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Backup {
    pub path: PathBuf,
    /// The last entry that the copy has, and the hash after it.
    pub mark: Mark,
    /// Length of the file.
    pub bytes: u64,
    /// xxh3-128 of the file.
    pub sum: u128,
}

/// Why a backup or the floor could not be written.
#[derive(Debug, thiserror::Error)]
pub enum SaveFault {
    #[error(transparent)]
    Io(#[from] io::Error),
    /// SQLite or a database file failed.
    #[error(transparent)]
    Engine(#[from] EngineFault),
}

/// The databases of one group, shared by the apply threads (one per database), readers and maintenance. All methods
/// lock internally, and may block.
pub struct Databases {
    dir: PathBuf,
    table: Table,
    handles: Handles,
    readers: Readers,
    template: Template,
    history_state: HistoryState,
    backups: Mutex<Backups>,
    /// Held while the floor is raised or files are swapped. It is locked after `backups`.
    floor: Mutex<()>,
    /// The last generation that was given to a file.
    generation: Mutex<u64>,
    /// Whether the last shutdown was unclean, so that files must be checked before use.
    unclean: bool,
    closed: AtomicBool,
    /// Whether there may be more quarantined files than the limit.
    untrimmed: AtomicBool,
    metrics: Metrics,
    quarantined: metrics::Share,
    /// See [`Self::damaged`]. No other lock is taken while it is held.
    damaged: Mutex<BTreeSet<DatabaseId>>,
    damaged_count: metrics::Share,
}

impl Databases {
    /// Opens a group's directory and deletes unreferenced files. The inner error means that `group.db` is corrupt and
    /// must be rebuilt with [`Self::reset_dir`].
    pub fn open(
        dir: &Path,
        group: GroupId,
        options: DatabasesOptions,
        metrics: &Metrics,
    ) -> io::Result<Result<Self, String>> {
        make_dir(dir)?;
        remove_erased(dir)?;
        layout::make(dir)?;
        let group_db = layout::group_db(dir);
        if !group_db.try_exists()? {
            if layout::group_db_damaged(dir).try_exists()? {
                return Ok(Err("a rebuild of it did not end".into()));
            }
            if !layout::names(&layout::live(dir))?.is_empty() {
                return Ok(Err(format!("{} is missing", group_db.display())));
            }
            GroupDb::create(dir, &State::default(), &[])?;
        }
        remove_file(&layout::group_db_damaged(dir))?;
        remove_dir(&layout::staged(dir))?;
        let (mut group_db, loaded) = match GroupDb::open(dir)? {
            Ok(opened) => opened,
            Err(why) => return Ok(Err(why)),
        };
        let mut state = group_db.state().clone();
        if let Some(other) = state.group.replace(group).filter(|other| *other != group) {
            return Ok(Err(format!("it belongs to group {other}")));
        }
        let unclean = !state.clean;
        state.clean = false;
        group_db
            .commit(Durable::Now, state.clone(), &[])
            .map_err(io_error)?;

        let rows = loaded.rows.iter();
        let live = rows.map(|(id, row)| layout::live_name(&id.namespace, row.generation));
        let swept = layout::sweep(dir, &live.collect::<BTreeSet<_>>())?;
        let highest = loaded.rows.iter().map(|(_, row)| row.generation).max();
        let existing: BTreeSet<String> =
            layout::names(&layout::backups(dir))?.into_iter().collect();
        let saved = loaded
            .rows
            .iter()
            .filter_map(|(_, row)| Some(row.saved.as_ref()?.serial));
        let registers = Registers {
            values: loaded.registers,
            applied: state.registers_applied,
        };
        let history_state = HistoryState::new(dir, &options, metrics);
        let handles = Handles::new(options.node, metrics);
        let databases = Self {
            table: Table::new(group_db, registers, metrics),
            readers: Readers::new(&handles, metrics),
            handles,
            template: Template::default(),
            history_state,
            backups: Mutex::new(Backups::new(&existing, saved.max().unwrap_or(0))),
            floor: Mutex::new(()),
            generation: Mutex::new(state.generation.max(highest.unwrap_or(0))),
            unclean,
            closed: AtomicBool::new(false),
            untrimmed: AtomicBool::new(true),
            metrics: metrics.clone(),
            quarantined: metrics::Share::new(&metrics.quarantined),
            damaged: Mutex::default(),
            damaged_count: metrics::Share::new(&metrics.damaged),
            dir: dir.to_owned(),
        };
        databases.quarantined.set(layout::quarantined_count(dir));
        for (id, row) in loaded.rows {
            let mut info = Info::from_row(&row);
            let path = layout::live_file(dir, &id.namespace, row.generation);
            info.may_have_scrubbed_pages = files::sizes(&path).1 > 0;
            // Deleting an old backup does not update its row.
            info.saved = info
                .saved
                .filter(|s| existing.contains(&layout::backup_name(&id, s)));
            databases
                .table
                .put(&databases.slot(id, row.generation, info));
        }
        databases.load_damage()?;
        databases.histories().sweep();
        let count = databases.table.all().len();
        tracing::info!(%group, databases = count, unclean, swept, "databases are open");
        Ok(Ok(databases))
    }

    /// Deletes everything of the group on this node.
    pub fn erase(dir: &Path) -> io::Result<()> {
        remove_erased(dir)?;
        // Rename first, so that a crash leaves no partial directory under the group's name.
        match fs::rename(dir, layout::erased(dir)) {
            Err(e) if e.kind() == ErrorKind::NotFound => return Ok(()),
            other => other?,
        }
        dir.parent().map_or(Ok(()), sync_dir)?;
        remove_erased(dir)
    }

    /// The floor from which a restart continues; `None` when none was set yet.
    pub fn floor(&self) -> Option<Floor> {
        self.table.state().ok()?.floor()
    }

    /// Sum over all databases and registers: equal on replicas with the same applied index.
    pub fn hash(&self) -> u128 {
        self.table.hash()
    }

    /// All databases, by id.
    pub fn list(&self) -> Vec<DatabaseInfo> {
        let slots = self.table.all().into_iter();
        slots.filter_map(|slot| slot.public_info()).collect()
    }

    /// The state of one database. Its file may be replaced at the same moment.
    pub fn find(&self, id: &DatabaseId) -> Option<DatabaseInfo> {
        loop {
            let slot = self.table.get(id)?;
            let public_info = slot.public_info();
            if public_info.is_some() || !slot.retired() {
                return public_info;
            }
            Self::wait_until_removed(&slot);
        }
    }

    /// The effect hash after the entry `index` (its last one, or a recent one).
    pub fn hash_at(&self, id: &DatabaseId, index: u64) -> Option<u128> {
        self.table.get(id)?.info.lock().hash_at(index)
    }

    /// Whether a database waits to be rebuilt.
    pub fn is_fenced(&self, id: &DatabaseId) -> bool {
        self.table
            .get(id)
            .is_some_and(|slot| slot.fence().is_some())
    }

    fn slot(&self, id: DatabaseId, generation: u64, info: Info) -> std::sync::Arc<Slot> {
        let path = layout::live_file(&self.dir, &id.namespace, generation);
        Slot::new(id, generation, path, info)
    }

    fn next_generation(&self) -> u64 {
        let mut generation = self.generation.lock();
        *generation += 1;
        *generation
    }

    fn check_open(&self) -> Result<(), EngineFault> {
        if self.closed.load(Ordering::Acquire) {
            Err(table::closed())
        } else {
            Ok(())
        }
    }
}

/// Converts a fault to an I/O error.
fn io_error(fault: EngineFault) -> io::Error {
    match fault {
        EngineFault::Full => ErrorKind::StorageFull.into(),
        EngineFault::Damaged(why) => io::Error::new(ErrorKind::InvalidData, why),
        other => io::Error::other(other),
    }
}

fn remove_erased(dir: &Path) -> io::Result<()> {
    remove_dir(&layout::erased(dir))
}
