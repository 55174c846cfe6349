//! The disk space of restores.

use std::os::unix::fs::MetadataExt;

use rusqlite::Connection;

use super::*;

#[test]
fn taking_contents_copies_every_page_and_frees_the_source() {
    crate::raw::register().unwrap();
    // One row per page, for sizes around the end of a step.
    for rows in (506..514).chain([0, 3000]) {
        let dir = tempfile::tempdir().unwrap();
        let (from, to) = (dir.path().join("from"), dir.path().join("to"));
        let fill = format!(
            "PRAGMA synchronous=OFF; CREATE TABLE t AS
             WITH n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT {rows}) SELECT randomblob(4000) FROM n"
        );
        Connection::open(&from)
            .unwrap()
            .execute_batch(&fill)
            .unwrap();
        let expected = std::fs::read(&from).unwrap();
        let mut target = Connection::open(&to).unwrap();
        target.pragma_update(None, "journal_mode", "WAL").unwrap();
        let _ = crate::compaction::take_contents(&from, &mut target).unwrap();
        drop(target);
        // The headers differ.
        assert!(
            std::fs::read(&to).unwrap()[100..] == expected[100..],
            "{rows}"
        );
        if crate::disk::punch_hole(&to, 0, 1) {
            assert!(from.metadata().unwrap().blocks() * 512 < 3 << 20, "{rows}");
        }
    }
}

#[test]
fn space_is_reserved_until_the_restore_is_applied() {
    let (mut db, past) = shop();
    db.receive(&past, EXPIRES);
    assert!(db.databases.restore_files().reserved_bytes() > 2 * past.len() as u64);
    db.restore(&past, &[]).unwrap();
    assert_eq!(db.databases.restore_files().reserved_bytes(), 0);
}
