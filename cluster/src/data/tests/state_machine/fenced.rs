//! Fenced databases: snapshots wait for them, and they are rebuilt while others are written to.

use super::*;
use crate::data::rebuild;

#[test]
fn snapshots_wait_for_fenced_databases_but_not_for_ever() {
    let dir = tempfile::tempdir().unwrap();
    let mut fixture = Fixture::open(dir.path(), &Log::default());
    let one = id("one");
    fixture.apply(&[sql(&one, "CREATE TABLE t (n)")]);
    let machine = &fixture.machine;
    machine.fence(&one, "for a test").unwrap();
    assert_eq!(
        machine.postponed_for(),
        Duration::ZERO,
        "no snapshot is due yet"
    );
    assert!(
        !machine.is_snapshot_due(99, 0, 0)
            && !machine.is_snapshot_due(100, 0, 0)
            && !machine.is_snapshot_due(1, 1 << 30, 900)
    );
    while machine.postponed_for() == Duration::ZERO {
        std::thread::yield_now();
    }
    assert!(machine.is_snapshot_due(1000, 0, 0) && machine.is_snapshot_due(100, 4 << 30, 0));
    assert!(!machine.is_snapshot_due(100, 0, 0));
    rebuild::locally(machine, &machine.databases().unwrap(), &one).unwrap();
    assert_eq!(machine.postponed_for(), Duration::ZERO);
    assert!(machine.is_snapshot_due(100, 0, 0));
    machine.close();
}

#[test]
fn snapshots_do_not_wait_for_fenced_databases_on_a_disk_that_is_nearly_full() {
    let dir = tempfile::tempdir().unwrap();
    let mut fixture = Fixture::open_with_min_free(dir.path(), &Log::default(), u64::MAX);
    let one = id("one");
    fixture.apply(&[sql(&one, "CREATE TABLE t (n)")]);
    fixture.machine.fence(&one, "for a test").unwrap();
    assert!(
        !fixture.machine.is_snapshot_due(99, 0, 0),
        "no snapshot is due below the entry limit"
    );
    assert!(fixture.machine.is_snapshot_due(100, 0, 0));
    assert_eq!(fixture.machine.postponed_for(), Duration::ZERO);
    fixture.machine.close();
}

#[test]
fn the_last_copy_of_a_fenced_database_outlives_snapshots_without_it() {
    let dir = tempfile::tempdir().unwrap();
    let log = Log::default();
    let mut fixture = Fixture::open(dir.path(), &log);
    let one = id("one");
    let two = id("two");
    let backups = || {
        let dir = dir.path().join("00000001").join("backups");
        let names = std::fs::read_dir(dir)
            .unwrap()
            .map(|e| e.unwrap().file_name().to_string_lossy().into_owned());
        names.filter(|name| name.starts_with("one-")).count()
    };
    for id in [&one, &two] {
        fixture.apply(&[
            sql(id, "CREATE TABLE t (n)"),
            sql(id, "INSERT INTO t VALUES (1)"),
        ]);
    }
    fixture.snapshot();
    fixture.machine.fence(&one, "for a test").unwrap();
    for _ in 0..3 {
        fixture.apply(&[sql(&two, "INSERT INTO t VALUES (2)")]);
        fixture.snapshot();
    }
    assert_eq!(backups(), 1, "the backup outlives its manifests");
    // Purge the entries that the snapshots contain.
    log.purge(fixture.next - 2);
    let databases = fixture.machine.databases().unwrap();
    // The backup is found after a restart too.
    fixture.machine.close();
    drop((fixture, databases));
    let mut fixture = Fixture::open(dir.path(), &log);
    let databases = fixture.machine.databases().unwrap();
    rebuild::locally(&fixture.machine, &databases, &one).unwrap();
    assert_eq!(fixture.count(&one), r#"[{"c":1}]"#);
    // Once rebuilt, it is saved again, and the old copy is deleted.
    fixture.apply(&[sql(&one, "INSERT INTO t VALUES (2)")]);
    fixture.snapshot();
    assert_eq!(
        (backups(), fixture.count(&one).as_str()),
        (1, r#"[{"c":2}]"#)
    );
    // A copy that lacks purged entries is not installed.
    fixture.machine.fence(&one, "for a test").unwrap();
    fixture.apply(&[sql(&one, "INSERT INTO t VALUES (3)")]);
    fixture.snapshot();
    log.purge(fixture.next - 1);
    assert!(rebuild::locally(&fixture.machine, &databases, &one).is_err());
    assert!(fixture.machine.is_fenced(&one));
    assert_eq!(backups(), 1, "it is kept for inspection");
    fixture.apply(&[Command::Drop(one.clone())]);
    fixture.snapshot();
    assert_eq!(backups(), 0);
    fixture.machine.close();
}

#[test]
fn immediate_rebuild_limits_replayed_bytes() {
    let dir = tempfile::tempdir().unwrap();
    let mut fixture = Fixture::open(dir.path(), &Log::default());
    let one = id("one");
    let two = id("two");
    fixture.apply(&[
        sql(&one, "CREATE TABLE t (n)"),
        sql(&one, "INSERT INTO t VALUES (1)"),
    ]);
    // Large entries of another database, which need not be applied.
    let large = SqlValue::Blob(vec![7; 1_000_000]);
    let large = Command::Transaction(transaction(&two, vec![op("SELECT ?", vec![large])]));
    let mut bytes = large.encode().unwrap();
    fixture.machine.stamp(&mut bytes).unwrap();
    for _ in 0..70 {
        fixture.log.0.lock().insert(fixture.next, bytes.clone());
        fixture.next += 1;
    }
    fixture.apply(&[sql(&two, "CREATE TABLE t (n)")]);
    let databases = fixture.machine.databases().unwrap();
    databases.fence(&one, "for a test").unwrap();
    let to = fixture.next - 1;
    let error = rebuild::immediately(&fixture.machine, &databases, &one, to).unwrap_err();
    assert!(error.to_string().contains("too many bytes"), "{error}");
    fixture.machine.queue_repair(&one);
    // A background rebuild has no such limit.
    rebuild::locally(&fixture.machine, &databases, &one).unwrap();
    assert_eq!(fixture.count(&one), r#"[{"c":1}]"#);
    databases.fence(&one, "for a test").unwrap();
    fixture.log.purge(0);
    let removed_entries = fixture.log.0.lock().split_off(&10);
    rebuild::immediately(&fixture.machine, &databases, &one, 9).unwrap();
    assert!(!databases.is_fenced(&one) && removed_entries.len() > 60);
    fixture.machine.close();
}

#[test]
fn applying_continues_while_a_file_swap_waits() {
    let dir = tempfile::tempdir().unwrap();
    let mut fixture = Fixture::open(dir.path(), &Log::default());
    let one = id("one");
    let two = id("two");
    fixture.apply(&[
        sql(&one, "CREATE TABLE t (n)"),
        sql(&one, "INSERT INTO t VALUES (1)"),
        sql(&two, "CREATE TABLE t (n)"),
    ]);
    fixture.machine.fence(&one, "for a test").unwrap();
    let databases = fixture.machine.databases().unwrap();
    let floor_guard = databases.lock_floor();
    let (sender, receiver) = std::sync::mpsc::channel();
    let machine = &fixture.machine;
    std::thread::scope(|scope| {
        let databases = &databases;
        let one = &one;
        scope.spawn(move || {
            sender
                .send(rebuild::locally(machine, databases, one))
                .unwrap();
        });
        let is_blocked = || receiver.recv_timeout(Duration::from_millis(300)).is_err();
        assert!(is_blocked(), "the swap waits for the floor lock");
        let deadline = soon(5);
        while machine.locks.is_locked(one) {
            assert!(Instant::now() < deadline, "applying is held up");
            std::thread::yield_now();
        }
        drop(floor_guard);
        let result = receiver.recv_timeout(Duration::from_secs(20)).unwrap();
        assert_eq!(result.unwrap(), 0);
    });
    assert_eq!(fixture.count(&one), r#"[{"c":1}]"#);
    // The files that were replaced are kept, but not all of them.
    for _ in 0..6 {
        fixture.machine.fence(&one, "for a test").unwrap();
        rebuild::locally(&fixture.machine, &databases, &one).unwrap();
    }
    let aside = std::fs::read_dir(dir.path().join("00000001").join("damaged")).unwrap();
    assert_eq!(aside.count(), 4);
    // An immediate rebuild waits only briefly.
    databases.fence(&one, "for a test").unwrap();
    let floor_guard = databases.lock_floor();
    let error = rebuild::immediately(&fixture.machine, &databases, &one, 3).unwrap_err();
    assert!(error.to_string().contains("group checkpoint"), "{error}");
    drop(floor_guard);
    assert!(databases.is_fenced(&one));
    fixture.machine.close();
}

#[test]
fn a_database_is_rebuilt_while_others_are_written_to() {
    let dir = tempfile::tempdir().unwrap();
    let mut fixture = Fixture::open(dir.path(), &Log::default());
    let one = id("one");
    let two = id("two");
    fixture.apply(&[
        sql(&one, "CREATE TABLE t (n)"),
        sql(&one, "INSERT INTO t VALUES (1)"),
        sql(&two, "CREATE TABLE t (n)"),
    ]);
    let databases = fixture.machine.databases().unwrap();
    let copy = dir.path().join("copy.db");
    databases.backup(&one, &copy).unwrap().unwrap();
    fixture.apply(&[sql(&one, "INSERT INTO t VALUES (2)")]);
    fixture.machine.fence(&one, "for a test").unwrap();
    // A FIFO simulates a slow copy.
    let slow = dir.path().join("slow");
    let status = std::process::Command::new("mkfifo").arg(&slow).status();
    assert!(status.unwrap().success());
    let (sender, receiver) = std::sync::mpsc::channel();
    std::thread::scope(|scope| {
        let machine = &fixture.machine;
        let fenced_id = one.clone();
        let databases = &databases;
        let from = slow.clone();
        scope.spawn(move || {
            let result = rebuild::in_background(machine, databases, &fenced_id, Some(&from), 3);
            sender.send(result).unwrap();
        });
        // Opening the FIFO blocks until the rebuild reads it.
        let mut fifo = std::fs::File::options().write(true).open(&slow).unwrap();
        assert!(!machine.locks.is_locked(&one));
        let mut bytes = sql(&two, "INSERT INTO t VALUES (3)").encode().unwrap();
        machine.stamp(&mut bytes).unwrap();
        fixture.log.0.lock().insert(fixture.next, bytes.clone());
        let entry = CommittedEntry {
            at: Fixture::at(fixture.next),
            membership: None,
            command: Some(bytes),
            needs_reply: true,
        };
        let replies = machine.apply(vec![entry]).unwrap();
        assert!(committed(&Reply::decode(&replies[0]).unwrap()));
        assert!(receiver.try_recv().is_err());
        std::io::Write::write_all(&mut fifo, &std::fs::read(&copy).unwrap()).unwrap();
        drop(fifo);
        receiver
            .recv_timeout(Duration::from_secs(20))
            .unwrap()
            .unwrap();
    });
    assert_eq!(fixture.count(&one), r#"[{"c":2}]"#);
    assert_eq!(fixture.count(&two), r#"[{"c":1}]"#);
    assert!(fixture.machine.all_fenced().is_empty());
    fixture.next += 1;
    assert!(committed(
        &fixture.apply(&[sql(&one, "INSERT INTO t VALUES (4)")])[0]
    ));
    // A database that was dropped meanwhile is not replaced.
    fixture.machine.fence(&one, "for a test").unwrap();
    let staged = databases.stage(&one, Some(&copy)).unwrap();
    assert!(staged.lacks().is_some());
    fixture.apply(&[Command::Drop(one.clone())]);
    assert!(databases.exchange(staged, Duration::ZERO).is_err());
    assert!(databases.list().iter().all(|d| d.id != one));
    let staged_files = std::fs::read_dir(dir.path().join("00000001").join("staged"));
    assert_eq!(staged_files.unwrap().count(), 0);
    fixture.machine.close();
}

#[test]
fn damage_that_a_read_finds_is_rebuilt() {
    let dir = tempfile::tempdir().unwrap();
    let log = Log::default();
    let one = id("one");
    let mut fixture = Fixture::open(dir.path(), &log);
    let fill = "WITH RECURSIVE c(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM c WHERE n < 500)
        INSERT INTO t SELECT printf('%0500d', n) FROM c";
    fixture.apply(&[sql(&one, "CREATE TABLE t (n)"), sql(&one, fill)]);
    fixture.machine.close();
    drop(fixture);
    let mut fixture = Fixture::open(dir.path(), &log);
    fixture.next = 3;
    let live = dir.path().join("00000001").join("live");
    for entry in std::fs::read_dir(live).unwrap() {
        let path = entry.unwrap().path();
        let mut bytes = std::fs::read(&path).unwrap();
        // All but the first page.
        bytes[4096..].fill(7);
        std::fs::write(&path, bytes).unwrap();
    }
    let databases = fixture.machine.databases().unwrap();
    let query = Query {
        sql: "SELECT count(*) FROM t".into(),
        args: Vec::new(),
        own: false,
    };
    let read = databases.read(&one, &[query], 10, 1000, soon(5), &Arc::default());
    let fenced = read.unwrap().unwrap_err();
    fixture.machine.queue_repair(&fenced.id);
    assert!(fixture.machine.is_fenced(&one));
    rebuild::locally(&fixture.machine, &databases, &one).unwrap();
    assert_eq!(fixture.count(&one), r#"[{"c":500}]"#);
    // A late report from an earlier read does not fence it again.
    fixture.machine.queue_repair(&fenced.id);
    assert!(!fixture.machine.is_fenced(&one));
    fixture.machine.close();
}
