//! A scrub leaves no trace of deleted rows, and has the same result on every replica.

use super::*;
use crate::{COMPACT, SCRUB};

/// FTS5 and indexes store it whole, because no other term begins like it.
const MARKER: &str = "zqdeletedword";

fn has_marker(db: &Db) -> bool {
    let file = rusqlite::Connection::open(db.path()).unwrap();
    let checkpoint = "PRAGMA wal_checkpoint(TRUNCATE)";
    assert_eq!(file.query_row(checkpoint, [], |row| row.get(0)), Ok(0));
    let bytes = std::fs::read(db.path()).unwrap();
    String::from_utf8_lossy(&bytes).contains(MARKER)
}

#[test]
fn scrub_erases_deleted_values_that_survive_compaction() {
    let search = [
        "CREATE VIRTUAL TABLE t USING fts5(a)",
        "CREATE VIRTUAL TABLE terms USING fts5vocab(t, row)",
    ];
    let statistics = ["CREATE TABLE t(a)", "CREATE INDEX by_a ON t(a)"];
    for schema in [search, statistics] {
        let insert = format!("INSERT INTO t VALUES ('kept'), ('{MARKER}')");
        let delete = format!("DELETE FROM t WHERE a = '{MARKER}'");
        let steps = schema.into_iter().chain([&*insert, "ANALYZE", &*delete]);
        let mut entries: Vec<_> = steps.map(|sql| transaction(vec![exec(sql)])).collect();
        entries.push(transaction(vec![op(OpKind::Own, COMPACT, vec![])]));
        let mut db = Db::new();
        for transaction in &entries {
            db.done(transaction.ops.clone());
        }
        assert!(has_marker(&db), "{schema:?}");
        for next in [
            op(OpKind::Own, SCRUB, vec![]),
            exec("INSERT INTO t VALUES ('new')"),
        ] {
            entries.push(transaction(vec![next.clone()]));
            db.done(vec![next]);
        }
        assert!(!has_marker(&db), "{schema:?}");

        let mut other = Db::new();
        let items = entries.iter().zip(1..).map(|(entry, at)| item(at, entry));
        other.writer.apply(&items.collect::<Vec<_>>()).unwrap();
        assert_eq!(other.writer.mark(), db.writer.mark());
        assert_eq!(
            db.json("SELECT a FROM t ORDER BY a"),
            r#"[{"a":"kept"},{"a":"new"}]"#
        );
        if schema == search {
            assert_eq!(db.json("SELECT rowid FROM t('kept')"), r#"[{"rowid":1}]"#);
        }
        // The database, its log and the log's index.
        assert_eq!(std::fs::read_dir(db.dir.path()).unwrap().count(), 3);
    }
}

/// The last round has empty levels above all segments. Without our patch, FTS5 then keeps deleted terms in a merge.
#[test]
fn a_scrub_erases_terms_from_an_index_that_has_shrunk() {
    let many = "INSERT INTO t(rowid, a)
        WITH RECURSIVE n(i) AS (SELECT 100 UNION ALL SELECT i + 1 FROM n WHERE i < 3000) SELECT i, 'word' || i FROM n";
    let insert = format!("INSERT INTO t(rowid, a) VALUES (2, '{MARKER}')");
    let rounds = [
        [many, "INSERT INTO t(rowid, a) VALUES (1, 'kept')"],
        [&insert, "DELETE FROM t WHERE rowid = 2"],
        [&insert, "DELETE FROM t WHERE rowid > 1"],
    ];
    let mut db = Db::new();
    db.done(vec![exec("CREATE VIRTUAL TABLE t USING fts5(a)")]);
    for (round, statements) in rounds.into_iter().enumerate() {
        for sql in statements {
            db.done(vec![exec(sql)]);
        }
        assert_eq!(has_marker(&db), round > 0);
        db.done(vec![op(OpKind::Own, SCRUB, vec![])]);
        assert!(!has_marker(&db), "round {round}");
    }
    assert_eq!(db.json("SELECT rowid FROM t('kept')"), r#"[{"rowid":1}]"#);
}
