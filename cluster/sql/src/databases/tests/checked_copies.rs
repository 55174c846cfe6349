//! A copy with a damaged page replaces no other copy, and its database keeps serving.

use std::os::unix::fs::FileExt;

use super::damage::{create_group, live_files};
use super::*;

pub(super) fn zero_middle_page(path: &Path) {
    let file = fs::File::options().write(true).open(path).unwrap();
    let middle = file.metadata().unwrap().len() / 8192 * 4096;
    file.write_all_at(&[0; 4096], middle).unwrap();
}

/// A group with a snapshot, after which `aa` was damaged and written to.
fn damaged_group(dir: &Path) -> (Databases, manifest::Pairs) {
    let databases = create_group(dir, false);
    let intact = databases.save().unwrap();
    databases.close();
    drop(databases);
    zero_middle_page(&live_files(dir)[0]);
    let databases = open(dir);
    write_ok(
        &databases,
        &id("aa"),
        5,
        &["CREATE TABLE later AS SELECT 1 AS n"],
    );
    (databases, intact)
}

fn salvaged(dir: &Path) -> Vec<PathBuf> {
    files_ending(&layout::salvage_of(dir, &id("aa")), ".db")
}

#[test]
fn damage_fails_backups_and_one_snapshot_and_costs_no_earlier_copy() {
    let home = tempfile::tempdir().unwrap();
    let dir = home.path().join("g");
    let (databases, intact) = damaged_group(&dir);
    assert!(databases.save().is_err());
    let copy = home.path().join("copy");
    let failed = databases.backup(&id("aa"), &copy);
    assert!(matches!(
        failed,
        Err(SaveFault::Engine(EngineFault::Damaged(_)))
    ));
    assert!(databases.backup(&id("bb"), &copy).unwrap().is_some());
    assert_eq!(databases.metrics.damage_found.get(), 1);

    databases.close();
    drop(databases);
    let databases = open(&dir);
    assert_eq!(databases.damaged(), [id("aa")].into());
    assert!(run_read(&databases, &id("aa"), "SELECT n FROM later").is_ok());
    let mut kept = [intact];
    for index in 6..9 {
        write_ok(
            &databases,
            &id("aa"),
            index,
            &["INSERT INTO later VALUES (2)"],
        );
        databases.salvage_backups(&kept).unwrap();
        kept = [databases.save().unwrap()];
        databases.keep(&kept).unwrap();
    }
    let [last_intact] = &salvaged(&dir)[..] else {
        panic!("only the copy from before the damage is kept");
    };
    assert_eq!(databases.find_damage(last_intact).unwrap(), None);

    databases.remove(&id("aa"), 9).unwrap();
    assert!(!last_intact.exists());
    assert_eq!(databases.metrics.damaged.get(), 0);
}

#[test]
fn a_damaged_backup_from_before_the_start_is_copied_again() {
    let home = tempfile::tempdir().unwrap();
    let dir = home.path().join("g");
    let databases = create_group(&dir, false);
    let first = databases.save().unwrap();
    zero_middle_page(&databases.saved(&first, &id("aa")).unwrap().unwrap().path);
    databases.close();
    drop(databases);
    let databases = open(&dir);
    let second = databases.save().unwrap();
    assert_eq!(databases.metrics.backups.get(), 1);
    for name in ["aa", "bb", "cc"] {
        assert!(databases.saved(&second, &id(name)).unwrap().is_some());
    }
}

#[test]
fn a_replica_keeps_its_file_when_a_snapshot_brings_damage() {
    let home = tempfile::tempdir().unwrap();
    let (sender, _) = damaged_group(&home.path().join("sender"));
    sender.save().unwrap_err();
    let mut body = Vec::new();
    sender
        .write_body(&sender.save().unwrap(), &mut body)
        .unwrap();

    let dir = home.path().join("receiver");
    let receiver = create_group(&dir, false);
    let manifest = receiver.unpack(&mut &body[..]).unwrap();
    receiver.reset(&manifest, Some(&floor(5))).unwrap();
    assert_eq!(receiver.damaged(), [id("aa")].into());
    let old = rusqlite::Connection::open(&salvaged(&dir)[0]).unwrap();
    assert_eq!(
        old.query_row("SELECT count(x) FROM t", [], |row| row.get(0)),
        Ok(500)
    );
}
