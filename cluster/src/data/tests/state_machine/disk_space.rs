//! A database that lacks disk space waits alone, and never counts as lost.

use super::*;
use crate::blobs::small_disk::SmallDisk;
use crate::data::compact::maintenance_transaction;
use crate::data::rebuild;

const FILL: &str = "WITH RECURSIVE c(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM c WHERE n < 16)
    INSERT INTO t SELECT zeroblob(250000) FROM c";

/// Leaves space for ordinary writes but not for a rewrite or a rebuild, until the returned file is dropped.
fn fill(disk: &SmallDisk) -> tempfile::NamedTempFile {
    let free = orama_sql::disk::free_bytes(disk.path()).unwrap();
    let mut ballast = tempfile::NamedTempFile::new_in(disk.path()).unwrap();
    let mut zeros = io::Read::take(io::repeat(0), free - (56 << 20));
    io::copy(&mut zeros, &mut ballast).unwrap();
    ballast
}

fn scrub(id: &DatabaseId) -> Command {
    let request_id = orama_proto::RequestId::random();
    let steps = orama_proto::limits::SQL_STEPS_MAX;
    Command::Transaction(maintenance_transaction(
        id,
        request_id,
        orama_sql::SCRUB,
        steps,
    ))
}

#[test]
fn a_rewrite_without_space_holds_back_one_database_and_the_snapshots() {
    let Some(disk) = SmallDisk::mount(112 << 10) else {
        return;
    };
    let log = Log::default();
    let mut fixture = Fixture::open(disk.path(), &log);
    let one = id("one");
    let two = id("two");
    fixture.apply(&[sql(&one, "CREATE TABLE t (n)"), sql(&one, FILL)]);
    fixture.snapshot();
    log.purge(fixture.next - 1);
    let ballast = fill(&disk);

    assert_eq!(fixture.apply(&[scrub(&one)]), [Reply::NotKnown]);
    let replies = fixture.apply(&[
        sql(&one, "INSERT INTO t VALUES (1)"),
        sql(&two, "CREATE TABLE t (n)"),
    ]);
    assert_eq!(replies[0], Reply::NotKnown);
    assert!(committed(&replies[1]));
    assert!(fixture.machine.is_fenced(&one));
    assert!(
        !fixture
            .machine
            .is_snapshot_due(u64::MAX, u64::MAX, u64::MAX)
    );

    fixture.machine.close();
    drop(fixture);
    let mut fixture = Fixture::open(disk.path(), &log);
    fixture.replay();
    assert!(fixture.machine.awaits_space(&one));
    let databases = fixture.machine.databases().unwrap();
    let error = rebuild::resume(&fixture.machine, &databases, &one).unwrap_err();
    assert_eq!(error.kind(), io::ErrorKind::StorageFull);

    drop(ballast);
    rebuild::resume(&fixture.machine, &databases, &one).unwrap();
    assert!(!fixture.machine.is_fenced(&one));
    assert_eq!(fixture.count(&one), r#"[{"c":17}]"#);
    assert!(fixture.machine.is_snapshot_due(100, 0, 0));
    fixture.machine.close();
}

#[test]
fn a_rebuild_fails_permanently_only_if_no_copy_can_ever_serve() {
    let Some(disk) = SmallDisk::mount(96 << 10) else {
        return;
    };
    let log = Log::default();
    let mut fixture = Fixture::open(disk.path(), &log);
    let one = id("one");
    fixture.apply(&[sql(&one, "CREATE TABLE t (n)")]);
    fixture.snapshot();
    fixture.apply(&[sql(&one, "INSERT INTO t VALUES (1)")]);
    fixture.snapshot();
    // Only the newer snapshot can serve now.
    log.purge(fixture.next - 1);
    fixture.apply(&[sql(&one, "INSERT INTO t VALUES (2)")]);
    fixture.machine.fence(&one, "for a test").unwrap();
    let databases = fixture.machine.databases().unwrap();
    let rebuild_error = || rebuild::locally(&fixture.machine, &databases, &one).unwrap_err();

    let ballast = fill(&disk);
    assert!(!rebuild::is_permanent(&rebuild_error()));
    drop(ballast);
    log.purge(fixture.next - 1);
    assert!(rebuild::is_permanent(&rebuild_error()));
    fixture.machine.close();
}
