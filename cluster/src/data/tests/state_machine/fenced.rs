//! Fenced databases: snapshots wait for them, and they are rebuilt while others are written to.

use super::*;
use crate::data::rebuild;

#[test]
fn snapshots_wait_for_fenced_databases_but_not_for_ever() {
    let dir = tempfile::tempdir().unwrap();
    let mut bench = Bench::open(dir.path(), &Log::default());
    let one = id("one");
    bench.apply(&[sql(&one, "CREATE TABLE t (n)")]);
    let keeper = &bench.keeper;
    keeper.fence(&one, "for a test").unwrap();
    assert_eq!(keeper.put_off_for(), Duration::ZERO, "none is due yet");
    assert!(!keeper.due(99, 0, 0) && !keeper.due(100, 0, 0) && !keeper.due(1, 1 << 30, 900));
    while keeper.put_off_for() == Duration::ZERO {
        std::thread::yield_now();
    }
    assert!(keeper.due(1000, 0, 0) && keeper.due(100, 4 << 30, 0));
    assert!(!keeper.due(100, 0, 0));
    rebuild::locally(keeper, &keeper.databases().unwrap(), &one).unwrap();
    assert_eq!(keeper.put_off_for(), Duration::ZERO);
    assert!(keeper.due(100, 0, 0));
    keeper.close();
}

#[test]
fn snapshots_do_not_wait_for_fenced_databases_on_a_disk_that_is_nearly_full() {
    let dir = tempfile::tempdir().unwrap();
    let mut bench = Bench::open_leaving(dir.path(), &Log::default(), u64::MAX);
    let one = id("one");
    bench.apply(&[sql(&one, "CREATE TABLE t (n)")]);
    bench.keeper.fence(&one, "for a test").unwrap();
    assert!(!bench.keeper.due(99, 0, 0), "only what is due");
    assert!(bench.keeper.due(100, 0, 0));
    assert_eq!(bench.keeper.put_off_for(), Duration::ZERO);
    bench.keeper.close();
}

#[test]
fn the_last_copy_of_a_fenced_database_outlives_snapshots_without_it() {
    let (dir, log) = (tempfile::tempdir().unwrap(), Log::default());
    let mut bench = Bench::open(dir.path(), &log);
    let (one, two) = (id("one"), id("two"));
    let backups = || {
        let dir = dir.path().join("00000001").join("backups");
        let names = std::fs::read_dir(dir).unwrap();
        let names = names.map(|e| e.unwrap().file_name().to_string_lossy().into_owned());
        names.filter(|name| name.starts_with("one-")).count()
    };
    for id in [&one, &two] {
        bench.apply(&[
            sql(id, "CREATE TABLE t (n)"),
            sql(id, "INSERT INTO t VALUES (1)"),
        ]);
    }
    bench.snapshot();
    bench.keeper.fence(&one, "for a test").unwrap();
    for _ in 0..3 {
        bench.apply(&[sql(&two, "INSERT INTO t VALUES (2)")]);
        bench.snapshot();
    }
    assert_eq!(backups(), 1, "no manifest names it any more");
    // What the snapshots have is not in the log any more.
    log.purge(bench.next - 2);
    let databases = bench.keeper.databases().unwrap();
    // A restart knows of it too.
    bench.keeper.close();
    drop((bench, databases));
    let mut bench = Bench::open(dir.path(), &log);
    let databases = bench.keeper.databases().unwrap();
    rebuild::locally(&bench.keeper, &databases, &one).unwrap();
    assert_eq!(bench.count(&one), r#"[{"c":1}]"#);
    // Sound again, it is saved again, and the old copy goes.
    bench.apply(&[sql(&one, "INSERT INTO t VALUES (2)")]);
    bench.snapshot();
    assert_eq!((backups(), bench.count(&one).as_str()), (1, r#"[{"c":2}]"#));
    // One that lacks entries which nobody has any more is not put in its place.
    bench.keeper.fence(&one, "for a test").unwrap();
    bench.apply(&[sql(&one, "INSERT INTO t VALUES (3)")]);
    bench.snapshot();
    log.purge(bench.next - 1);
    assert!(rebuild::locally(&bench.keeper, &databases, &one).is_err());
    assert!(bench.keeper.is_fenced(&one));
    assert_eq!(backups(), 1, "a person may still look at it");
    bench.apply(&[Command::Drop(one.clone())]);
    bench.snapshot();
    assert_eq!(backups(), 0);
    bench.keeper.close();
}

#[test]
fn what_the_log_has_to_add_on_the_spot_is_bounded_in_bytes() {
    let dir = tempfile::tempdir().unwrap();
    let mut bench = Bench::open(dir.path(), &Log::default());
    let (one, two) = (id("one"), id("two"));
    bench.apply(&[
        sql(&one, "CREATE TABLE t (n)"),
        sql(&one, "INSERT INTO t VALUES (1)"),
    ]);
    // Of others, and large; that they are applied does not matter here.
    let large = SqlValue::Blob(vec![7; 1_000_000]);
    let large = Command::Transaction(transaction(&two, vec![op("SELECT ?", vec![large])]));
    let mut bytes = large.encode().unwrap();
    bench.keeper.stamp(&mut bytes).unwrap();
    for _ in 0..70 {
        bench.log.0.lock().insert(bench.next, bytes.clone());
        bench.next += 1;
    }
    bench.apply(&[sql(&two, "CREATE TABLE t (n)")]);
    let databases = bench.keeper.databases().unwrap();
    databases.fence(&one, "for a test").unwrap();
    let to = bench.next - 1;
    let error = rebuild::on_the_spot(&bench.keeper, &databases, &one, to).unwrap_err();
    assert!(error.to_string().contains("too many bytes"), "{error}");
    bench.keeper.noticed(&one);
    // Beside, nobody waits for it.
    rebuild::locally(&bench.keeper, &databases, &one).unwrap();
    assert_eq!(bench.count(&one), r#"[{"c":1}]"#);
    databases.fence(&one, "for a test").unwrap();
    bench.log.purge(0);
    let few = bench.log.0.lock().split_off(&10);
    rebuild::on_the_spot(&bench.keeper, &databases, &one, 9).unwrap();
    assert!(!databases.is_fenced(&one) && few.len() > 60);
    bench.keeper.close();
}

#[test]
fn applying_goes_on_while_an_exchange_waits_for_the_floor() {
    let dir = tempfile::tempdir().unwrap();
    let mut bench = Bench::open(dir.path(), &Log::default());
    let (one, two) = (id("one"), id("two"));
    bench.apply(&[
        sql(&one, "CREATE TABLE t (n)"),
        sql(&one, "INSERT INTO t VALUES (1)"),
        sql(&two, "CREATE TABLE t (n)"),
    ]);
    bench.keeper.fence(&one, "for a test").unwrap();
    let databases = bench.keeper.databases().unwrap();
    let raising = databases.raising();
    let (ended, done) = std::sync::mpsc::channel();
    let keeper = &bench.keeper;
    std::thread::scope(|scope| {
        let (databases, one) = (&databases, &one);
        scope.spawn(move || {
            ended
                .send(rebuild::locally(keeper, databases, one))
                .unwrap();
        });
        let waits = || done.recv_timeout(Duration::from_millis(300)).is_err();
        assert!(waits(), "somebody raises the floor");
        let deadline = soon(5);
        while keeper.locks.is_locked(one) {
            assert!(Instant::now() < deadline, "applying is held up");
            std::thread::yield_now();
        }
        drop(raising);
        let done = done.recv_timeout(Duration::from_secs(20)).unwrap();
        assert_eq!(done.unwrap(), 0);
    });
    assert_eq!(bench.count(&one), r#"[{"c":1}]"#);
    // The files that were replaced are kept, but not all of them.
    for _ in 0..6 {
        bench.keeper.fence(&one, "for a test").unwrap();
        rebuild::locally(&bench.keeper, &databases, &one).unwrap();
    }
    let aside = std::fs::read_dir(dir.path().join("00000001").join("damaged")).unwrap();
    assert_eq!(aside.count(), 4);
    // On the spot it does not wait for long.
    databases.fence(&one, "for a test").unwrap();
    let raising = databases.raising();
    let error = rebuild::on_the_spot(&bench.keeper, &databases, &one, 3).unwrap_err();
    assert!(error.to_string().contains("group checkpoint"), "{error}");
    drop(raising);
    assert!(databases.is_fenced(&one));
    bench.keeper.close();
}

#[test]
fn a_database_is_rebuilt_while_others_are_written_to() {
    let dir = tempfile::tempdir().unwrap();
    let mut bench = Bench::open(dir.path(), &Log::default());
    let (one, two) = (id("one"), id("two"));
    bench.apply(&[
        sql(&one, "CREATE TABLE t (n)"),
        sql(&one, "INSERT INTO t VALUES (1)"),
        sql(&two, "CREATE TABLE t (n)"),
    ]);
    let databases = bench.keeper.databases().unwrap();
    let copy = dir.path().join("copy.db");
    databases.backup(&one, &copy).unwrap().unwrap();
    bench.apply(&[sql(&one, "INSERT INTO t VALUES (2)")]);
    bench.keeper.fence(&one, "for a test").unwrap();
    // A copy that comes slowly: nothing comes out of it before it is written to.
    let slow = dir.path().join("slow");
    let made = std::process::Command::new("mkfifo").arg(&slow).status();
    assert!(made.unwrap().success());
    let (done, ended) = std::sync::mpsc::channel();
    std::thread::scope(|scope| {
        let (keeper, one_again) = (&bench.keeper, one.clone());
        let databases = &databases;
        let from = slow.clone();
        scope.spawn(move || {
            let done_now = rebuild::beside(keeper, databases, &one_again, Some(&from), 3);
            done.send(done_now).unwrap();
        });
        // It is opened only when somebody reads it.
        let mut end = std::fs::File::options().write(true).open(&slow).unwrap();
        assert!(!keeper.locks.is_locked(&one));
        let mut bytes = sql(&two, "INSERT INTO t VALUES (3)").encode().unwrap();
        keeper.stamp(&mut bytes).unwrap();
        bench.log.0.lock().insert(bench.next, bytes.clone());
        let entry = CommittedEntry {
            at: Bench::at(bench.next),
            membership: None,
            command: Some(bytes),
            asked: true,
        };
        let replies = keeper.apply(vec![entry]).unwrap();
        assert!(committed(&Reply::decode(&replies[0]).unwrap()));
        assert!(ended.try_recv().is_err());
        std::io::Write::write_all(&mut end, &std::fs::read(&copy).unwrap()).unwrap();
        drop(end);
        ended
            .recv_timeout(Duration::from_secs(20))
            .unwrap()
            .unwrap();
    });
    assert_eq!(bench.count(&one), r#"[{"c":2}]"#);
    assert_eq!(bench.count(&two), r#"[{"c":1}]"#);
    assert!(bench.keeper.all_fenced().is_empty());
    bench.next += 1;
    assert!(committed(
        &bench.apply(&[sql(&one, "INSERT INTO t VALUES (4)")])[0]
    ));
    // What is not the same database any more is not replaced.
    bench.keeper.fence(&one, "for a test").unwrap();
    let staged = databases.stage(&one, Some(&copy)).unwrap();
    assert!(staged.lacks().is_some());
    bench.apply(&[Command::Drop(one.clone())]);
    assert!(databases.exchange(staged, Duration::ZERO).is_err());
    assert!(databases.list().iter().all(|d| d.id != one));
    let left = std::fs::read_dir(dir.path().join("00000001").join("staged"));
    assert_eq!(left.unwrap().count(), 0);
    bench.keeper.close();
}

#[test]
fn damage_that_a_read_finds_is_rebuilt() {
    let (dir, log) = (tempfile::tempdir().unwrap(), Log::default());
    let one = id("one");
    let mut bench = Bench::open(dir.path(), &log);
    let fill = "WITH RECURSIVE c(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM c WHERE n < 500)
        INSERT INTO t SELECT printf('%0500d', n) FROM c";
    bench.apply(&[sql(&one, "CREATE TABLE t (n)"), sql(&one, fill)]);
    bench.keeper.close();
    drop(bench);
    let mut bench = Bench::open(dir.path(), &log);
    bench.next = 3;
    let live = dir.path().join("00000001").join("live");
    for entry in std::fs::read_dir(live).unwrap() {
        let path = entry.unwrap().path();
        let mut bytes = std::fs::read(&path).unwrap();
        // All but the first page.
        bytes[4096..].fill(7);
        std::fs::write(&path, bytes).unwrap();
    }
    let databases = bench.keeper.databases().unwrap();
    let query = Query {
        sql: "SELECT count(*) FROM t".into(),
        args: Vec::new(),
        own: false,
    };
    let read = databases.read(&one, &[query], 10, 1000, soon(5), &Arc::default());
    let fenced = read.unwrap().unwrap_err();
    bench.keeper.noticed(&fenced.id);
    assert!(bench.keeper.is_fenced(&one));
    rebuild::locally(&bench.keeper, &databases, &one).unwrap();
    assert_eq!(bench.count(&one), r#"[{"c":500}]"#);
    // A read that was on its way says it once more: it is sound, and stays so.
    bench.keeper.noticed(&fenced.id);
    assert!(!bench.keeper.is_fenced(&one));
    bench.keeper.close();
}
