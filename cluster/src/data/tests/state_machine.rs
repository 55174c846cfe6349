//! The state machine alone: batches, replay, damage, with a log in memory.

mod disk_space;
mod disk_writes;
mod fenced;
mod queues;

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use parking_lot::Mutex;

use super::super::Expect;
use super::super::command::{Command, Reply};
use super::super::metrics::Metrics;
use super::super::scheduler::QueueBudget;
use super::super::state_machine::{DataStateMachine, NodeShared, StateMachineOptions};
use super::*;
use orama_raft::{CommandLog, CommittedEntry, DiskMachine, Position, ResumePoint};
use orama_sql::{DatabasesOptions, Query};

/// The creation time of databases whose namespaces were recreated.
const STALE: orama_proto::Timestamp = orama_proto::Timestamp(666);

/// An in-memory log, and the index up to which it is purged.
#[derive(Clone, Default)]
struct Log(Arc<Mutex<BTreeMap<u64, Vec<u8>>>>, Arc<Mutex<u64>>);

impl Log {
    fn purge(&self, to: u64) {
        *self.1.lock() = to;
    }
}

impl CommandLog for Log {
    fn commands(
        &self,
        after: u64,
        to: u64,
        each: &mut dyn FnMut(u64, &[u8]) -> io::Result<()>,
    ) -> io::Result<()> {
        if after < *self.1.lock() {
            return Err(io::Error::new(
                io::ErrorKind::NotFound,
                "the log begins later",
            ));
        }
        let log = self.0.lock().clone();
        for (index, command) in log.range(after + 1..=to) {
            each(*index, command)?;
        }
        Ok(())
    }
}

struct Fixture {
    machine: DataStateMachine,
    log: Log,
    next: u64,
    snapshots: Vec<orama_raft::Manifest>,
}

impl Fixture {
    fn open(dir: &Path, log: &Log) -> Self {
        Self::open_with_min_free(dir, log, 0)
    }

    /// Snapshots are postponed only while this many bytes are free.
    fn open_with_min_free(dir: &Path, log: &Log, postpone_min_free: u64) -> Self {
        let options = StateMachineOptions {
            snapshot_entries: 100,
            postpone_min_free,
            databases: DatabasesOptions::default(),
        };
        Self::open_with(dir, log, options)
    }

    fn open_with(dir: &Path, log: &Log, options: StateMachineOptions) -> Self {
        let registry = prometheus::Registry::new();
        let metrics = Metrics::register(&registry).unwrap();
        let machine = DataStateMachine::new(
            GroupId(1),
            dir.join("00000001"),
            options,
            NodeShared {
                counters: orama_sql::Metrics::register(&registry).unwrap(),
                waiting: QueueBudget::new(1 << 20, &metrics),
                metrics,
                fenced: Arc::default(),
                rules: Arc::new(|| SqlRules::NEWEST),
                own_writes: Arc::default(),
                sql_time: Arc::default(),
            },
            Box::new(|id| id.created_at == STALE),
        );
        let shared = Arc::new(log.clone());
        let resumed = machine.open(shared).unwrap().unwrap();
        let next = resumed.at.map_or(1, |at| at.index + 1);
        let log = log.clone();
        Self {
            machine,
            log,
            next,
            snapshots: Vec::new(),
        }
    }

    fn at(index: u64) -> Position {
        Position {
            term: 1,
            leader: 1,
            index,
        }
    }

    fn apply(&mut self, commands: &[Command]) -> Vec<Reply> {
        let entries = commands.iter().map(|command| {
            let mut bytes = command.encode().unwrap();
            self.machine.stamp(&mut bytes).unwrap();
            let index = self.next;
            self.next += 1;
            self.log.0.lock().insert(index, bytes.clone());
            CommittedEntry {
                at: Self::at(index),
                membership: None,
                command: Some(bytes),
                needs_reply: true,
            }
        });
        let entries = entries.collect();
        self.replies(entries)
    }

    fn replies(&self, entries: Vec<CommittedEntry>) -> Vec<Reply> {
        let last = entries.last().map(|entry| entry.at);
        let replies = self.machine.apply(entries).unwrap();
        if last.is_some() {
            self.machine
                .finished(last, &ResumePoint::default().membership);
        }
        replies.iter().map(|r| Reply::decode(r).unwrap()).collect()
    }

    /// Replays the entries after the floor, as a restart does.
    fn replay(&mut self) {
        let log = self.log.0.lock().clone();
        let entries: Vec<_> = log
            .range(self.next..)
            .map(|(index, command)| CommittedEntry {
                at: Self::at(*index),
                membership: None,
                command: Some(command.clone()),
                needs_reply: true,
            })
            .collect();
        self.next = log.keys().max().map_or(1, |last| last + 1);
        self.replies(entries);
    }

    /// Makes a snapshot and keeps the last two, as the consensus layer does.
    fn snapshot(&mut self) {
        let at = ResumePoint {
            at: Some(Self::at(self.next - 1)),
            ..ResumePoint::default()
        };
        self.snapshots.insert(0, self.machine.save(&at).unwrap());
        self.snapshots.truncate(2);
        self.machine.retain_snapshots(&self.snapshots).unwrap();
    }

    fn count(&self, id: &DatabaseId) -> String {
        let query = Query {
            sql: "SELECT count(*) AS c FROM t".into(),
            args: Vec::new(),
            own: false,
        };
        let databases = self.machine.databases().unwrap();
        let read = databases.read(id, &[query], 10, 1000, soon(5), &Arc::default());
        let rows = read.unwrap().unwrap().remove(0).unwrap();
        String::from_utf8(rows.json).unwrap()
    }
}

fn id(name: &str) -> DatabaseId {
    DatabaseId {
        namespace: Namespace::parse(name).unwrap(),
        created_at: orama_proto::Timestamp(1),
    }
}

fn sql(id: &DatabaseId, sql: &str) -> Command {
    Command::Transaction(transaction(id, vec![op(sql, Vec::new())]))
}

fn register(key: &str, value: &str, expect: Expect) -> Command {
    Command::Register {
        key: key.into(),
        value: value.into(),
        expect,
    }
}

fn committed(reply: &Reply) -> bool {
    matches!(reply, Reply::Outcome(SqlOutcome::Committed(_)))
}

#[test]
fn a_batch_keeps_the_order_within_each_database() {
    let dir = tempfile::tempdir().unwrap();
    let mut fixture = Fixture::open(dir.path(), &Log::default());
    let one = id("one");
    let two = id("two");
    let replies = fixture.apply(&[
        sql(&one, "CREATE TABLE t (n)"),
        register("k", "1", Expect::Absent),
        sql(&two, "INSERT INTO t VALUES (1)"),
        sql(&one, "INSERT INTO t VALUES (1)"),
        register("k", "2", Expect::Value("1".into())),
        register("k", "3", Expect::Absent),
        sql(&two, "CREATE TABLE t (n)"),
        Command::Drop(one.clone()),
        sql(&one, "CREATE TABLE t (n)"),
    ]);
    assert!(committed(&replies[0]) && committed(&replies[3]));
    assert!(!committed(&replies[2]), "the insert precedes its table");
    assert!(committed(&replies[6]));
    assert_eq!(replies[4], Reply::Done);
    assert_eq!(replies[5], Reply::Differs(Some("2".into())));
    assert!(!committed(&replies[8]), "the database was dropped");
    let databases = fixture.machine.databases().unwrap();
    assert_eq!(databases.list().len(), 1);
    assert_eq!(databases.register("k").as_deref(), Some("2"));
    fixture.machine.close();
}

#[test]
fn late_entries_do_not_recreate_a_dropped_database() {
    let dir = tempfile::tempdir().unwrap();
    let log = Log::default();
    let one = id("one");
    let two = id("two");
    let mut fixture = Fixture::open(dir.path(), &log);
    fixture.apply(&[
        sql(&one, "CREATE TABLE t (n)"),
        sql(&two, "CREATE TABLE t (n)"),
    ]);
    fixture.apply(&[Command::Drop(one.clone())]);
    let assert_late_write_fails = |fixture: &mut Fixture| {
        let replies = fixture.apply(&[sql(&one, "CREATE TABLE t (n)")]);
        let Reply::Outcome(SqlOutcome::RolledBack { error, .. }) = &replies[0] else {
            panic!("{replies:?}");
        };
        assert_eq!(error.code, orama_proto::sql::SqlCode::Unavailable);
        assert!(error.message.contains("deleted"), "{error}");
        let listed = fixture.machine.databases().unwrap().list();
        assert_eq!(listed.len(), 1, "{listed:?}");
    };
    assert_late_write_fails(&mut fixture);
    let hash = fixture.machine.hash();
    // After a kill, the whole log is replayed in one batch.
    drop(fixture);
    let mut restarted = Fixture::open(dir.path(), &log);
    restarted.next = 1;
    restarted.replay();
    assert_eq!(restarted.machine.hash(), hash);
    assert_late_write_fails(&mut restarted);
    // A snapshot has the tombstone too.
    let at = ResumePoint {
        at: Some(Fixture::at(restarted.next - 1)),
        ..ResumePoint::default()
    };
    let manifest = restarted.machine.save(&at).unwrap();
    restarted.machine.rebuild(Some((&manifest, &at))).unwrap();
    assert_late_write_fails(&mut restarted);
    let recreated = DatabaseId {
        created_at: orama_proto::Timestamp(2),
        ..one.clone()
    };
    assert!(committed(
        &restarted.apply(&[sql(&recreated, "CREATE TABLE t (n)")])[0]
    ));
    restarted.machine.close();
}

#[test]
fn leader_rejects_stale_and_undecodable_commands() {
    let dir = tempfile::tempdir().unwrap();
    let fixture = Fixture::open(dir.path(), &Log::default());
    let rejected = |bytes: &[u8]| {
        let mut stamped = bytes.to_vec();
        let why = fixture.machine.stamp(&mut stamped).unwrap_err();
        assert_eq!(stamped, bytes);
        why
    };
    let good = sql(&id("one"), "CREATE TABLE t (n)").encode().unwrap();
    fixture.machine.stamp(&mut good.clone()).unwrap();
    let mut newer = good.clone();
    newer[0] = u8::MAX;
    assert!(rejected(&newer).contains("version"));
    let mut other = good.clone();
    other[1] = 77;
    assert!(rejected(&other).contains("unknown kind 77"));
    rejected(&good[..good.len() - 1]);
    rejected(b"");
    let old = DatabaseId {
        created_at: STALE,
        ..id("one")
    };
    assert!(rejected(&sql(&old, "SELECT 1").encode().unwrap()).contains("recreated"));
    // Dropping a stale database is allowed.
    let mut drop = Command::Drop(old).encode().unwrap();
    fixture.machine.stamp(&mut drop).unwrap();
    fixture.machine.close();
}

#[test]
fn nothing_is_applied_twice_after_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    let log = Log::default();
    let one = id("one");
    let mut fixture = Fixture::open(dir.path(), &log);
    fixture.apply(&[
        sql(&one, "CREATE TABLE t (n)"),
        register("k", "1", Expect::Absent),
    ]);
    fixture.apply(&[
        sql(&one, "INSERT INTO t VALUES (1)"),
        register("k", "2", Expect::Anything),
    ]);
    let hash = fixture.machine.hash();
    // A kill leaves all data in the files, but no floor.
    drop(fixture);
    let mut restarted = Fixture::open(dir.path(), &log);
    restarted.replay();
    assert_eq!(restarted.count(&one), r#"[{"c":1}]"#);
    assert_eq!(restarted.machine.hash(), hash);
    restarted.apply(&[sql(&one, "INSERT INTO t VALUES (2)")]);
    let at = ResumePoint {
        at: Some(Fixture::at(restarted.next - 1)),
        ..ResumePoint::default()
    };
    let manifest = restarted.machine.save(&at).unwrap();
    restarted
        .machine
        .retain_snapshots(std::slice::from_ref(&manifest))
        .unwrap();
    restarted.machine.close();
    drop(restarted);
    let third = Fixture::open(dir.path(), &log);
    assert_eq!(third.next, 6, "the floor is at the snapshot");
    assert_eq!(third.count(&one), r#"[{"c":2}]"#);
    third.machine.retain_snapshots(&[manifest]).unwrap();
    assert_eq!(
        third.machine.saved()[0].at,
        5,
        "a manifest records its log index"
    );
    third.machine.close();
}

#[test]
fn a_file_that_is_damaged_is_rebuilt_while_entries_are_applied() {
    let dir = tempfile::tempdir().unwrap();
    let log = Log::default();
    let one = id("one");
    let two = id("two");
    let mut fixture = Fixture::open(dir.path(), &log);
    for id in [&one, &two] {
        fixture.apply(&[
            sql(id, "CREATE TABLE t (n)"),
            sql(id, "INSERT INTO t VALUES (1)"),
        ]);
    }
    let at = ResumePoint {
        at: Some(Fixture::at(fixture.next - 1)),
        ..ResumePoint::default()
    };
    let manifest = fixture.machine.save(&at).unwrap();
    fixture
        .machine
        .retain_snapshots(std::slice::from_ref(&manifest))
        .unwrap();
    fixture.apply(&[sql(&one, "INSERT INTO t VALUES (2)")]);
    fixture.machine.close();
    drop(fixture);
    let live = dir.path().join("00000001").join("live");
    for entry in std::fs::read_dir(live).unwrap() {
        let path = entry.unwrap().path();
        std::fs::write(path, vec![7; 8192]).unwrap();
    }
    let mut restarted = Fixture::open(dir.path(), &log);
    restarted.machine.retain_snapshots(&[manifest]).unwrap();
    restarted.replay();
    let replies = restarted.apply(&[
        sql(&one, "INSERT INTO t VALUES (3)"),
        sql(&two, "INSERT INTO t VALUES (3)"),
    ]);
    assert!(replies.iter().all(committed), "{replies:?}");
    assert_eq!(restarted.count(&one), r#"[{"c":3}]"#);
    assert_eq!(restarted.count(&two), r#"[{"c":2}]"#);
    assert!(restarted.machine.all_fenced().is_empty());
    restarted.machine.close();
}

#[test]
fn a_snapshot_is_due_by_entries_bytes_and_time() {
    let dir = tempfile::tempdir().unwrap();
    let fixture = Fixture::open(dir.path(), &Log::default());
    let machine = &fixture.machine;
    assert!(!machine.is_snapshot_due(99, 1 << 20, 800) && !machine.is_snapshot_due(0, 0, 10_000));
    assert!(
        machine.is_snapshot_due(100, 0, 0)
            && machine.is_snapshot_due(1, 64 << 20, 0)
            && machine.is_snapshot_due(1, 0, 900)
    );
    machine.close();
}

#[test]
fn entry_from_a_newer_release_stops_the_group() {
    let dir = tempfile::tempdir().unwrap();
    let fixture = Fixture::open(dir.path(), &Log::default());
    let mut command = sql(&id("one"), "CREATE TABLE t (n)").encode().unwrap();
    command[0] = 77;
    let entry = CommittedEntry {
        at: Fixture::at(1),
        membership: None,
        command: Some(command),
        needs_reply: true,
    };
    let error = fixture.machine.apply(vec![entry]).unwrap_err().to_string();
    assert!(
        error.contains("entry 1") && error.contains("version 77"),
        "{error}"
    );
    fixture.machine.close();
}
