//! The journal on a full disk.

use std::fs;

use super::super::{JournalError, JournalStore};
use super::{NO_SIZE_LIMIT, T0, query_for, record, with_logs};
use crate::blobs::small_disk::SmallDisk;

/// Appends until the disk is full. Returns the number of records, including the `count` earlier records.
fn fill_disk(store: &JournalStore, mut count: u64) -> u64 {
    let error = loop {
        match store.append(&[with_logs(record("aa", "f", T0 + count, count), 200 * 1024)]) {
            Ok(()) => count += 1,
            Err(error) => break error,
        }
        assert!(count < 1_000, "the disk never filled");
    };
    assert!(matches!(error, JournalError::Full), "{error}");
    assert!(count > 3, "{count}");
    count
}

#[test]
fn appends_fail_on_a_full_disk_and_resume_with_free_space() {
    let Some(disk) = SmallDisk::mount(8 * 1024) else {
        return;
    };
    let store =
        JournalStore::open_with(&disk.path().join("journal.redb"), NO_SIZE_LIMIT, 0).unwrap();
    let ballast = disk.path().join("ballast");
    store.append(&[record("aa", "f", T0, 0)]).unwrap();
    fs::write(&ballast, vec![0; 2 * 1024 * 1024]).unwrap();
    let count = fill_disk(&store, 1);
    // Still full, still readable.
    let retry = store.append(&[with_logs(record("aa", "f", T0 + count, count), 900 * 1024)]);
    assert!(matches!(retry, Err(JournalError::Full)), "{retry:?}");
    assert_eq!(
        store.query(&query_for("aa", "f", 1)).unwrap()[0].version,
        count - 1
    );
    fs::remove_file(&ballast).unwrap();
    store
        .append(&[with_logs(record("aa", "f", T0 + count, count), 200 * 1024)])
        .unwrap();
    assert_eq!(store.stats().unwrap().records, count + 1);
    assert_eq!(store.stats().unwrap().set_aside, 0);
    assert_eq!(
        store.query(&query_for("aa", "f", 500)).unwrap().len() as u64,
        count + 1
    );
}

#[test]
fn the_journal_respects_the_disk_reserve() {
    let Some(disk) = SmallDisk::mount(72 << 10) else {
        return;
    };
    let store = JournalStore::open(&disk.path().join("journal.redb"), NO_SIZE_LIMIT).unwrap();
    let count = fill_disk(&store, 0);
    let stat = rustix::fs::statvfs(disk.path()).unwrap();
    let free = stat.f_bavail * stat.f_frsize;
    // The file grows in steps, so the last append may have used part of the bulk reserve.
    assert!(free >= orama_sql::disk::RESERVED_BYTES, "{free} bytes left");
    assert_eq!(store.stats().unwrap().records, count);
}

#[test]
fn an_existing_journal_is_searchable_on_a_full_disk() {
    let Some(disk) = SmallDisk::mount(8 << 10) else {
        return;
    };
    let file = disk.path().join("journal.redb");
    let store = JournalStore::open_with(&file, NO_SIZE_LIMIT, 0).unwrap();
    store.append(&[record("aa", "f", T0, 0)]).unwrap();
    drop(store);
    let stat = rustix::fs::statvfs(disk.path()).unwrap();
    let free = usize::try_from(stat.f_bavail * stat.f_frsize).unwrap();
    fs::write(disk.path().join("ballast"), vec![1; free]).unwrap();
    let store = JournalStore::open(&file, NO_SIZE_LIMIT).unwrap();
    assert_eq!(store.query(&query_for("aa", "f", 5)).unwrap().len(), 1);
    let full = store.append(&[record("aa", "f", T0 + 1, 1)]);
    assert!(matches!(full, Err(JournalError::Full)), "{full:?}");
    assert_eq!(store.query(&query_for("aa", "f", 5)).unwrap().len(), 1);
}
