//! Adoption entries, and the checks of a backup's file.

use super::*;

fn prepared(backup: &[u8]) -> Result<Vec<u8>, RestoreError> {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("backup.db");
    std::fs::write(&path, backup).unwrap();
    let (bytes, sum) = BackupDatabase::check(&path)?.prepare(1)?;
    let file = std::fs::read(path).unwrap();
    assert_eq!((bytes, sum), (file.len() as u64, xxh3_128(&file)));
    assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 1);
    Ok(file)
}

fn adopt(replica: &mut Replica, backup: &[u8], after: u64) -> Result<Timestamp, SqlError> {
    let file = replica.receive(&prepared(backup).unwrap(), EXPIRES);
    Restore::undo_at(replica.apply(vec![Adoption { file, after }.op()]).unwrap())
}

#[test]
fn no_row_is_executed_and_a_late_duplicate_erases_nothing() {
    let mut source = Replica::new();
    source.write(&[
        // The entries' clock is in 2023.
        "CREATE TABLE offers(ends CHECK (ends > CURRENT_TIMESTAMP), data)",
        "INSERT INTO offers VALUES ('2024-01-01', 'not JSON')",
        "ALTER TABLE offers ADD COLUMN price AS (data ->> 'price')",
        // An index that its owner has let drift from its table is no damage.
        "CREATE VIRTUAL TABLE search USING fts5(data, content = offers)",
        "INSERT INTO search(rowid, data) VALUES (1, 'a b'), (1, 'c'), (9, 'gone')",
        "INSERT INTO search(search, rowid, data) VALUES ('delete', 9, 'other')",
    ]);
    source.run(
        OpKind::Own,
        &[
            "INSERT INTO _orama_actor_shards VALUES (0, 1, 2, 3)",
            "UPDATE _orama_dispatch SET owner = 5, epoch = 7",
            "INSERT INTO _orama_files VALUES ('cid', 'a.txt', 3, 10, 20, '000000000000000a')",
        ],
    );
    let backup = source.copy();

    let mut replica = Replica::new();
    replica.write(&["SELECT 1"]);
    adopt(&mut replica, &backup, 1).unwrap();
    assert_eq!(replica.value("SELECT data FROM offers"), "not JSON");
    assert_eq!(
        replica.value("SELECT count(*) FROM _orama_actor_shards"),
        "0"
    );
    assert_eq!(
        replica.value("SELECT owner || ' ' || epoch FROM _orama_dispatch"),
        "0 7"
    );
    assert_eq!(
        replica.value("SELECT name || at || ends || holders FROM _orama_files"),
        "a.txt1020"
    );

    replica.write(&["CREATE TABLE later AS SELECT 8 AS n"]);
    let error = adopt(&mut replica, &backup, 1).unwrap_err();
    assert_eq!(error.code, SqlCode::Unavailable);
    assert_eq!(replica.value("SELECT n FROM later"), "8");
}

#[test]
fn a_corrupt_or_foreign_file_is_rejected() {
    prepared(&crate::empty_file()).unwrap();
    let (_, mut corrupt) = shop();
    let last_page = corrupt.len() - 4096;
    corrupt[last_page..].fill(0xff);
    for damaged in [&corrupt[..], &corrupt[..last_page], &[7; 4096]] {
        let result = prepared(damaged).map(drop);
        assert!(
            matches!(result, Err(RestoreError::Fault(EngineFault::Damaged(_)))),
            "{result:?}"
        );
    }
    for (sql, complaint) in [
        ("CREATE TABLE _orama_future(a)", "newer release"),
        ("PRAGMA page_size = 1024; CREATE TABLE t(a)", "1024 bytes"),
    ] {
        let file = tempfile::NamedTempFile::new().unwrap();
        let sqlite = rusqlite::Connection::open(file.path()).unwrap();
        sqlite.execute_batch(sql).unwrap();
        let error = prepared(&std::fs::read(file.path()).unwrap()).unwrap_err();
        assert!(error.to_string().contains(complaint), "{error}");
    }
}
