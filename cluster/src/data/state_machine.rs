//! The Raft state machine of a data group. [`DataStateMachine`] applies log entries to the group's databases on
//! this node and reports its applied index.

mod fences;
mod floor;
#[cfg(test)]
mod golden_tests;
mod locks;
mod snapshots;

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher, RandomState};
use std::io;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use orama_proto::GroupId;
use orama_proto::sql::{DatabaseId, OpKind, SqlRules, SqlTransaction};
use parking_lot::{Mutex, RwLock};
use tokio::sync::Notify;

use super::apply::Batch;
use super::command::{self, Command, Stamper, Target};
use super::dropped::Tombstones;
use super::metrics::Metrics;
use super::registers::LIVE_RECORD_KEY;
use super::scheduler::{QueueBudget, WriteScheduler};
use super::shape::{self, Shape};
use floor::{floor_at, index_of, resumed};
use locks::DatabaseLocks;
use orama_raft::{
    Admission, CommandLog, CommittedEntry, DiskMachine, Manifest, MembershipRecord, Position,
    QueueKey, ResumePoint, Route, StorageFault,
};
use orama_sql::{Databases, DatabasesOptions, SaveFault};
pub(super) use snapshots::POSTPONE_MIN_FREE_BYTES;
use snapshots::{AT, Saved, without_index};

pub(super) fn save_fault(fault: SaveFault) -> io::Error {
    match fault {
        SaveFault::Io(error) => error,
        SaveFault::Engine(fault) => super::apply::fault(fault),
    }
}

/// When snapshots are made.
#[derive(Debug, Clone)]
pub(super) struct StateMachineOptions {
    pub(super) snapshot_entries: u64,
    /// While a database is fenced, snapshots are postponed as long as this many bytes stay free.
    pub(super) postpone_min_free: u64,
    pub(super) databases: DatabasesOptions,
}

/// Whether a database's namespace is known to have been deleted and recreated. Does not block.
pub(super) type IsStaleDatabase = Box<dyn Fn(&DatabaseId) -> bool + Send + Sync>;

/// The newest rules that all members support, according to local metadata. Does not block.
pub(super) type CurrentRules = Arc<dyn Fn() -> SqlRules + Send + Sync>;

/// State that all groups of a node share.
pub(super) struct NodeShared {
    pub(super) counters: orama_sql::Metrics,
    pub(super) metrics: Metrics,
    /// Notified when a database is fenced.
    pub(super) fenced: Arc<Notify>,
    pub(super) waiting: Arc<QueueBudget>,
    pub(super) rules: CurrentRules,
    pub(super) own_writes: OwnWrites,
    pub(super) sql_time: SqlTime,
}

/// Called for each database in which the platform's own tables changed on this node. Must not
/// block.
pub(super) type OwnWrites = Arc<OnceLock<Box<dyn Fn(&DatabaseId) + Send + Sync>>>;

/// Called with the time that a tenant's statements took in SQLite. Must not block.
pub(super) type SqlTime = Arc<OnceLock<Box<dyn Fn(&DatabaseId, Duration) + Send + Sync>>>;

/// Whether a transaction has platform statements that the [`OwnWrites`] listener must be notified of.
pub(super) fn affects_event_queue(transaction: &SqlTransaction) -> bool {
    let mut ops = transaction.ops.iter();
    ops.any(|op| op.kind == OpKind::Own && orama_sql::concerns_queue(&op.sql))
}

/// Applies a group's log to its databases on this node.
pub(super) struct DataStateMachine {
    pub(super) group: GroupId,
    dir: PathBuf,
    options: StateMachineOptions,
    node: NodeShared,
    stamper: Stamper,
    is_stale: IsStaleDatabase,
    pub(super) scheduler: Arc<WriteScheduler>,
    log: OnceLock<Arc<dyn CommandLog>>,
    databases: RwLock<Option<Arc<Databases>>>,
    /// Seeded at random, so that a tenant cannot choose a name that shares another tenant's queue.
    queue_keys: RandomState,
    /// The lock order is `locks`, `replacing`, `progress`, `dropped`.
    pub(super) locks: DatabaseLocks,
    /// Held while a rebuilt file is installed, and while a snapshot replaces all databases.
    pub(super) replacing: Mutex<()>,
    /// The entry up to which all databases have finished applying, and the members at that point.
    progress: Mutex<ResumePoint>,
    /// Tombstones of recently dropped databases.
    pub(super) dropped: Mutex<Tombstones>,
    /// The snapshots that are kept, newest first.
    saved: Mutex<Vec<Saved>>,
    /// The floor's index, and when it was last set. Held while it is raised.
    floor: Mutex<(u64, Instant)>,
    /// Fenced databases that could not be rebuilt immediately, and wait for `repair`.
    awaiting_repair: Mutex<BTreeSet<DatabaseId>>,
    /// Those of them that this node has failed to rebuild from its own copies and log.
    unrecoverable: Mutex<BTreeSet<DatabaseId>>,
    /// The damaged databases of which no replica has an intact copy, and when that was found. They stay in service.
    irreparable: Mutex<BTreeMap<DatabaseId, Instant>>,
    /// Since when a due snapshot has been postponed.
    postponed: Mutex<Option<Instant>>,
}

impl DataStateMachine {
    pub(super) fn new(
        group: GroupId,
        dir: PathBuf,
        options: StateMachineOptions,
        node: NodeShared,
        is_stale: IsStaleDatabase,
    ) -> Self {
        Self {
            group,
            dir,
            options,
            scheduler: WriteScheduler::new(group, node.metrics.clone(), Arc::clone(&node.waiting)),
            node,
            stamper: Stamper::default(),
            is_stale,
            log: OnceLock::new(),
            databases: RwLock::default(),
            queue_keys: RandomState::new(),
            locks: DatabaseLocks::default(),
            replacing: Mutex::default(),
            progress: Mutex::default(),
            dropped: Mutex::default(),
            saved: Mutex::default(),
            floor: Mutex::new((0, Instant::now())),
            awaiting_repair: Mutex::default(),
            unrecoverable: Mutex::default(),
            irreparable: Mutex::default(),
            postponed: Mutex::default(),
        }
    }

    /// The databases while they are open.
    pub(super) fn databases(&self) -> Option<Arc<Databases>> {
        self.databases.read().clone()
    }

    pub(super) fn opened(&self) -> io::Result<Arc<Databases>> {
        let closed = || io::Error::other("the databases are closed");
        self.databases().ok_or_else(closed)
    }

    pub(super) fn log(&self) -> Option<&Arc<dyn CommandLog>> {
        self.log.get()
    }

    /// The apply queue of a database.
    pub(super) fn queue_of(&self, id: &DatabaseId) -> QueueKey {
        QueueKey(self.queue_keys.hash_one(id))
    }

    /// The index up to which a database has applied its entries, or skipped them while it was fenced. While the
    /// database is locked, it has seen no later entry.
    pub(super) fn passed(&self, id: &DatabaseId) -> u64 {
        // Read `locks` before `progress`, because `finished` advances `progress` before it removes a database from
        // `locks`.
        let last = self.locks.last(id);
        last.max(index_of(&self.progress.lock()))
    }

    pub(super) fn saved(&self) -> Vec<Saved> {
        self.saved.lock().clone()
    }

    /// Called with the duration of each newly applied entry, and the total billable time.
    pub(super) fn record_costs(
        &self,
        id: &DatabaseId,
        costs: &[(Shape, Duration)],
        billed: Duration,
    ) {
        self.scheduler.applied(id, costs);
        if let Some(listener) = self.node.sql_time.get().filter(|_| !billed.is_zero()) {
            listener(id, billed);
        }
    }

    fn try_open(&self) -> io::Result<Result<ResumePoint, String>> {
        let options = self.options.databases.clone();
        let databases = match Databases::open(&self.dir, self.group, options, &self.node.counters)?
        {
            Ok(databases) => databases,
            Err(why) => return Ok(Err(why)),
        };
        let floor = databases.floor();
        let resumed = match floor.as_ref().map(resumed).transpose() {
            Ok(resumed) => resumed.unwrap_or_default(),
            Err(why) => {
                databases.close();
                return Ok(Err(why));
            }
        };
        self.load_state(&databases, &resumed, &mut self.progress.lock());
        *self.databases.write() = Some(Arc::new(databases));
        Ok(Ok(resumed))
    }

    /// Loads the in-memory state after the files were opened or replaced.
    fn load_state(&self, databases: &Databases, at: &ResumePoint, progress: &mut ResumePoint) {
        *progress = at.clone();
        self.locks.forget_up_to(u64::MAX);
        *self.dropped.lock() = Tombstones::read(databases);
        *self.floor.lock() = (index_of(at), Instant::now());
        let fenced = databases.list().into_iter().filter(|d| d.fenced.is_some());
        *self.awaiting_repair.lock() = fenced.map(|d| d.id).collect();
        self.unrecoverable.lock().clear();
        self.irreparable.lock().clear();
        self.node.fenced.notify_one();
    }
}

impl DiskMachine for DataStateMachine {
    fn open(&self, log: Arc<dyn CommandLog>) -> Result<Result<ResumePoint, String>, StorageFault> {
        let _ = self.log.set(log);
        self.try_open()
            .map_err(|e| StorageFault::io(self.dir.clone(), e))
    }

    fn rebuild(&self, snapshot: Option<(&Manifest, &ResumePoint)>) -> io::Result<()> {
        if let Some(databases) = self.databases.write().take() {
            databases.close();
        }
        let floor = snapshot.map(|(_, at)| floor_at(at)).transpose()?;
        let pairs = snapshot.map_or_else(Manifest::new, |(manifest, _)| without_index(manifest));
        Databases::reset_dir(&self.dir, &pairs, floor.as_ref())?;
        self.try_open()?.map(drop).map_err(io::Error::other)?;
        let saved = snapshot.map(|(_, at)| Saved {
            at: index_of(at),
            pairs,
        });
        *self.saved.lock() = saved.into_iter().collect();
        Ok(())
    }

    fn highest_applied_index(&self) -> io::Result<u64> {
        self.opened()?.reach().map_err(super::apply::fault)
    }

    fn route(&self, command: &[u8]) -> Route {
        match command::target(command) {
            Some(Target::Registers) => Route::Queue(QueueKey::GROUP),
            // Order a write to a dropped database with the drops, because a later drop may evict its tombstone.
            Some(Target::Database(id)) if self.dropped.lock().by(&id).is_some() => {
                Route::Queue(QueueKey::GROUP)
            }
            Some(Target::Database(id)) => Route::Queue(self.queue_of(&id)),
            Some(Target::Drop(id)) => Route::Exclusive(self.queue_of(&id)),
            // An undecodable entry stops the group. Run it exclusively, so that no database moves past it before a
            // newer release can apply it.
            None => Route::Exclusive(QueueKey::GROUP),
        }
    }

    fn apply(&self, entries: Vec<CommittedEntry>) -> io::Result<Vec<Vec<u8>>> {
        let databases = self.opened()?;
        let (replies, with_platform_writes) = Batch::new(self, &databases).run(&entries)?;
        if let Some(listener) = self.node.own_writes.get() {
            with_platform_writes.iter().for_each(listener);
        }
        Ok(replies)
    }

    fn finished(&self, at: Option<Position>, membership: &MembershipRecord) {
        let mut progress = self.progress.lock();
        progress.at = at;
        if progress.membership != *membership {
            progress.membership = membership.clone();
        }
        self.locks.forget_up_to(index_of(&progress));
    }

    fn hash(&self) -> u128 {
        self.databases().map_or(0, |databases| databases.hash())
    }

    fn save(&self, at: &ResumePoint) -> io::Result<Manifest> {
        let databases = self.opened()?;
        self.raise(&databases, at)?;
        let earlier = Vec::from_iter(self.saved().into_iter().map(|saved| saved.pairs));
        databases.salvage_backups(&earlier)?;
        let mut manifest = databases
            .save()
            .inspect_err(|_| self.node.fenced.notify_one())
            .map_err(save_fault)?;
        let index = index_of(at);
        let pairs = manifest.clone();
        self.saved.lock().insert(0, Saved { at: index, pairs });
        manifest.push((AT.to_vec(), index.to_be_bytes().to_vec()));
        Ok(manifest)
    }

    fn retain_snapshots(&self, manifests: &[Manifest]) -> io::Result<()> {
        let mut retained: Vec<Saved> = manifests.iter().map(Saved::read).collect();
        {
            let mut saved = self.saved.lock();
            // A manifest from another replica does not contain its index.
            for retained in retained.iter_mut().filter(|k| k.at == 0) {
                let known = saved.iter().find(|s| s.pairs == retained.pairs);
                retained.at = known.map_or(0, |s| s.at);
            }
            retained.sort_by_key(|s| std::cmp::Reverse(s.at));
            *saved = retained.clone();
        }
        let pairs: Vec<Manifest> = retained.into_iter().map(|s| s.pairs).collect();
        self.opened()?.keep(&pairs)
    }

    fn is_snapshot_due(&self, entries: u64, bytes: u64, seconds: u64) -> bool {
        // A snapshot would let the log be purged of the entries that such a database has skipped.
        let awaits_space = || {
            let databases = self.databases();
            databases.is_some_and(|databases| databases.check_none_awaits_space().is_err())
        };
        self.snapshot_due(entries, bytes, seconds) && !awaits_space()
    }

    fn save_bytes(&self) -> u64 {
        self.databases().map_or(0, |d| d.unsaved_bytes())
    }

    fn body_bytes(&self, manifest: &Manifest) -> io::Result<u64> {
        Ok(self.opened()?.body_bytes(&without_index(manifest)))
    }

    fn write_body(&self, manifest: &Manifest, out: &mut dyn io::Write) -> io::Result<()> {
        self.opened()?.write_body(&without_index(manifest), out)
    }

    fn unpack(&self, body: &mut dyn io::Read) -> io::Result<Manifest> {
        self.opened()?.unpack(body)
    }

    fn adopt(&self, manifest: &Manifest, at: &ResumePoint) -> io::Result<()> {
        let databases = self.opened()?;
        let pairs = without_index(manifest);
        let floor = floor_at(at)?;
        // The lock keeps a concurrent rebuild from installing a file that predates this snapshot.
        let _replacing = self.replacing.lock();
        let mut progress = self.progress.lock();
        databases.reset(&pairs, Some(&floor)).map_err(save_fault)?;
        self.load_state(&databases, at, &mut progress);
        drop(progress);
        let at = floor.index;
        *self.saved.lock() = vec![Saved { at, pairs }];
        Ok(())
    }

    fn stamp(&self, command: &mut Vec<u8>) -> Result<(), String> {
        // An undecodable entry would stop the group on every replica. Decode all of it, because a newer release may
        // have extended a known kind.
        let (decoded, _) = Command::decode(command)
            .map_err(|error| format!("the leader cannot read the command: {error}"))?;
        let mut rules = (self.node.rules)();
        if let Command::Transaction(transaction) = &decoded {
            if (self.is_stale)(&transaction.database) {
                return Err("the namespace was deleted and recreated".into());
            }
            // Do not lower the rules if tenant statements may need full-text search. The writer then chooses which
            // platform tables to create (`rules_of_own_tables`).
            if transaction.ops.iter().all(|op| op.kind == OpKind::Own) {
                let needed = transaction
                    .ops
                    .iter()
                    .map(|op| orama_sql::rules_for(&op.sql));
                rules = rules.min(needed.max().unwrap_or(rules));
            }
        }
        self.stamper.stamp(command, rules);
        Ok(())
    }

    fn admit(&self, command: &[u8], term: u64) -> Admission {
        // Only transactions cost enough to be throttled.
        match shape::from_entry(command) {
            // The outcome comes from the leader's database, so the write would commit and be reported as unknown.
            Some((id, _)) if self.is_fenced(&id) => Admission::OtherLeader,
            Some((id, write)) => self.scheduler.admit(id, write, term),
            None => Admission::Now(None),
        }
    }

    fn may_use_reserve(&self, command: &[u8]) -> bool {
        match command::target(command) {
            Some(Target::Drop(_)) => true,
            // A new leader serves the cache only after it has written this register.
            Some(Target::Registers) => matches!(
                Command::decode(command),
                Ok((Command::Register { key, .. }, _)) if key == LIVE_RECORD_KEY
            ),
            Some(Target::Database(_)) | None => false,
        }
    }

    fn close(&self) {
        let Some(databases) = self.databases.write().take() else {
            return;
        };
        let progress = self.progress.lock().clone();
        if let Err(error) = self.raise(&databases, &progress) {
            tracing::warn!(group = %self.group, %error, "the group checkpoint failed; the missing entries will be replayed from the log");
        }
        databases.close();
    }

    fn erase(&self) -> io::Result<()> {
        Databases::erase(&self.dir)
    }
}
