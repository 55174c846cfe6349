//! A rewrite that runs out of disk space fences only its database, which continues later from its intact file.

use super::*;
use crate::{COMPACT, SCRUB, raw};

const ENOSPC: i32 = 28;
const FILL: &str = "WITH RECURSIVE c(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM c WHERE n < 40)
    INSERT INTO t SELECT randomblob(100000) FROM c";

/// The entries of one database. The third is the rewrite.
fn log_with(rewrite: &str) -> Vec<SqlTransaction> {
    let statements = [
        "CREATE TABLE t(a)",
        FILL,
        rewrite,
        "INSERT INTO t VALUES (1)",
    ];
    let mut log = statements.map(|sql| transaction(&id("shop"), &[sql.to_owned()]));
    log[2].ops[0].kind = OpKind::Own;
    log.into()
}

fn items(log: &[SqlTransaction]) -> Vec<Item<'_>> {
    let item = |(index, transaction)| Item {
        index,
        stamp: stamp(index),
        transaction,
        needs_reply: false,
    };
    (1..).zip(log).map(item).collect()
}

/// Applies the log with a disk that fills up during the rewrite.
fn run_out(dir: &Path, items: &[Item<'_>]) -> Databases {
    let databases = open(dir);
    let shop = id("shop");
    databases.apply(&shop, &items[..2]).unwrap().unwrap();
    databases.raise_floor(&floor(2)).unwrap();
    raw::fail_writes(dir.to_str().unwrap(), 5, ENOSPC);
    let applied = databases.apply(&shop, &items[2..3]);
    raw::stop_failing();
    assert!(applied.unwrap().is_err());
    assert!(databases.apply(&shop, &items[3..]).unwrap().is_err());
    assert_eq!(databases.resume_at(&shop), Some(3));
    databases
}

fn mark_and_checksum(databases: &Databases) -> (Mark, u128) {
    let dir = tempfile::tempdir().unwrap();
    let backup = databases
        .backup(&id("shop"), &dir.path().join("copy.db"))
        .unwrap()
        .unwrap();
    (backup.mark, backup.sum)
}

fn undisturbed(items: &[Item<'_>]) -> (Mark, u128) {
    let dir = tempfile::tempdir().unwrap();
    let databases = open(dir.path());
    for batch in [&items[..2], &items[2..3], &items[3..]] {
        databases.apply(&id("shop"), batch).unwrap().unwrap();
    }
    mark_and_checksum(&databases)
}

#[test]
fn a_database_resumes_with_the_same_pages_as_other_replicas() {
    for rewrite in [COMPACT, SCRUB] {
        let log = log_with(rewrite);
        let items = items(&log);
        let dir = tempfile::tempdir().unwrap();
        let databases = run_out(dir.path(), &items);
        let shop = id("shop");
        write_ok(&databases, &id("other"), 5, &["CREATE TABLE t(a)"]);
        assert!(run_read(&databases, &shop, "SELECT 1").is_err());
        assert!(databases.raise_floor(&floor(5)).is_err());
        assert!(databases.save().is_err());

        databases.apply_skipped(&shop, &items[2..3]).unwrap();
        assert!(!databases.resume(&shop), "an entry is missing");
        databases.apply_skipped(&shop, &items[3..]).unwrap();
        assert!(databases.resume(&shop));
        assert_eq!(mark_and_checksum(&databases), undisturbed(&items));
        databases.raise_floor(&floor(5)).unwrap();
        databases.save().unwrap();
    }
}

#[test]
fn a_restart_replays_the_skipped_entries() {
    let log = log_with(SCRUB);
    let items = items(&log);
    let root = tempfile::tempdir().unwrap();
    let stopped = root.path().join("stopped");
    let killed = root.path().join("killed");
    let databases = run_out(&stopped, &items);
    copy_dir(&stopped, &killed);
    databases.close();
    drop(databases);
    for dir in [stopped, killed] {
        let databases = open(&dir);
        assert_eq!(databases.floor(), Some(floor(2)));
        databases.apply(&id("shop"), &items[2..]).unwrap().unwrap();
        assert_eq!(mark_and_checksum(&databases), undisturbed(&items));
    }
}

#[test]
fn a_waiting_database_that_proves_damaged_needs_a_rebuild() {
    let log = log_with(COMPACT);
    let items = items(&log);
    let dir = tempfile::tempdir().unwrap();
    let databases = run_out(dir.path(), &items);
    let shop = id("shop");
    databases.fence(&shop, "for a test").unwrap();
    assert!(databases.apply_skipped(&shop, &items[2..]).is_err());
    assert!(!databases.resume(&shop));
    databases.raise_floor(&floor(4)).unwrap();
    assert_eq!(databases.stage(&shop, None).unwrap().lacks(), Some(4));
}

#[test]
fn a_guarded_copy_stops_before_the_disk_is_full() {
    let log = log_with(COMPACT);
    let dir = tempfile::tempdir().unwrap();
    let databases = open(dir.path());
    let shop = id("shop");
    databases.apply(&shop, &items(&log)[..2]).unwrap().unwrap();
    let copy = dir.path().join("copy.db");
    let guard = raw::SpaceGuard::new(u64::MAX);
    let result = databases.backup(&shop, &copy);
    assert!(matches!(result, Err(SaveFault::Engine(EngineFault::Full))));
    drop(guard);
    databases.backup(&shop, &copy).unwrap();
}
