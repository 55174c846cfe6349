//! The disk space of restores.

use super::*;

#[test]
fn space_is_reserved_until_the_restore_is_applied() {
    let (mut db, past) = shop();
    db.receive(&past, EXPIRES);
    assert!(db.databases.restore_files().reserved_bytes() > 2 * past.len() as u64);
    db.restore(&past, &[]).unwrap();
    assert_eq!(db.databases.restore_files().reserved_bytes(), 0);
}
