//! A dump of full-text tables recreates their indexes.

use super::*;

const TEXTS: &str =
    "(1, 'They agreed: running dogs | agreed'), (-5, 'Größe isn''t a ~size'), (7, ''), (9, 'dogs')";

fn imported(statements: &[String]) -> Vec<SqlOp> {
    let statements = statements.iter().map(|sql| exec(sql));
    [exec("PRAGMA foreign_keys=OFF")]
        .into_iter()
        .chain(statements)
        .collect()
}

/// Begins like a token list.
const LOOKALIKE: &str = "char(29, 28) || 'xRunning dogs'";

fn indexed_by_trigger() -> Db {
    let mut db = Db::new();
    db.done(execs(&[
        "CREATE TABLE notes(a)",
        "CREATE VIRTUAL TABLE f USING fts5(a, content=notes)",
        "CREATE TRIGGER added AFTER INSERT ON notes BEGIN INSERT INTO f(rowid, a) VALUES (new.rowid, new.a); END",
    ]));
    db
}

#[test]
fn a_users_text_is_never_taken_for_a_token_list() {
    let mut db = indexed_by_trigger();
    let insert =
        |table: &str, id: u32| format!("INSERT INTO {table}(rowid, a) VALUES ({id}, {LOOKALIKE})");
    let session_prefix = orama_proto::sql::SessionState::default().prefix();
    db.done(execs(&[
        "CREATE VIRTUAL TABLE bare USING fts5(a, content='')",
        "CREATE VIRTUAL TABLE parts USING fts5(a, content='', tokenize=trigram)",
        &insert("notes", 1),
        &insert("bare", 1),
        &insert("parts", 1),
    ]));
    db.done(imported(&[
        insert("notes", 2),
        "INSERT INTO f(f) VALUES ('rebuild')".into(),
        insert("notes", 3),
        "INSERT INTO bare(rowid, a) SELECT 2, a FROM notes LIMIT 1".into(),
        session_prefix + &insert("bare", 3),
    ]));
    let mut copy = Db::new();
    copy.done(imported(&dump(&db.path())));
    for db in [&mut db, &mut copy] {
        for table in ["f", "bare"] {
            let found = db.json(&format!(
                "SELECT count(*) AS n FROM {table}('xrunning dogs')"
            ));
            assert_eq!(found, r#"[{"n":3}]"#, "{table}");
        }
        assert_eq!(
            db.json("SELECT rowid FROM parts('xrun')"),
            r#"[{"rowid":1}]"#
        );
        db.done(execs(&[
            "INSERT INTO f(f, rank) VALUES ('integrity-check', 1)",
        ]));
    }
}

#[test]
fn older_entries_replay_as_before_and_a_rebuild_repairs_their_index() {
    let mut db = indexed_by_trigger();
    let old = transaction(vec![exec(&format!(
        "INSERT INTO notes VALUES ({LOOKALIKE})"
    ))]);
    let mut item = item(db.next, &old);
    item.stamp.rules = SqlRules::CheckedRestores;
    db.writer.apply(&[item]).unwrap();
    db.next += 1;
    assert_eq!(db.json("SELECT rowid FROM f('dogs')"), "[]");
    db.done(execs(&["INSERT INTO f(f) VALUES ('rebuild')"]));
    assert_eq!(db.json("SELECT rowid FROM f('dogs')"), r#"[{"rowid":1}]"#);
}

#[test]
fn every_kind_of_table_is_dumped_with_its_index() {
    let kinds = [
        "a",
        "a, tokenize=porter, columnsize=0",
        "a, content=source",
        "a, c=source, columnsize=0",
        "a, content='viewed', content_rowid=id, tokenize=porter",
        "a, content=gone",
        "a, content='', tokenize=porter",
        "a, content='', tokenize=trigram, prefix=2",
        "a, content='', contentless_delete=1",
        "x UNINDEXED, a, content='', detail=none, columnsize=0",
        "x, a, content='', detail=column",
        "x UNINDEXED, a, content='', contentless_unindexed=1",
        "a, content='', tokenize='trigram remove_diacritics 1'",
    ];
    let mut db = Db::new();
    db.done(execs(&[
        "CREATE TABLE source(id INTEGER PRIMARY KEY, a)",
        &format!("INSERT INTO source VALUES {TEXTS}, (20, 'dogs that are not indexed')"),
        "CREATE VIEW viewed AS SELECT * FROM source",
        // The tenant's own table, despite its name.
        "CREATE TABLE f2_content AS SELECT 1 AS kept",
    ]));
    for (n, kind) in kinds.iter().enumerate() {
        db.done(execs(&[
            &format!("CREATE VIRTUAL TABLE f{n} USING FTS5({kind})"),
            &format!("CREATE VIRTUAL TABLE v{n} USING fts5vocab(f{n}, instance)"),
            &format!("INSERT INTO f{n}(rowid, a) VALUES {TEXTS}"),
            &format!("INSERT INTO f{n}(f{n}, rank) VALUES ('rank', 'bm25(2.0)')"),
        ]));
    }
    db.done(execs(&[
        "INSERT INTO f11(rowid, x) VALUES (30, 'stored')",
        "CREATE INDEX by_text ON f0_content(c0)",
    ]));
    let compact = db.run(vec![op(OpKind::Own, crate::COMPACT, vec![])]);
    assert!(matches!(compact, SqlOutcome::Committed(_)));

    let exported = db.dir.path().join("exported.db");
    crate::compaction::write_compact(&db.path(), &exported).unwrap();
    crate::make_plain(&exported).unwrap();
    let statements = dump(&exported);
    let mut copy = Db::new();
    copy.done(imported(&statements));
    assert_eq!(dump(&copy.path()), statements);

    let mut queries = vec![
        "SELECT * FROM f2_content".to_owned(),
        "SELECT rowid, x FROM f11".to_owned(),
        "SELECT name FROM sqlite_schema ORDER BY name".to_owned(),
    ];
    for n in 0..kinds.len() {
        queries.push(format!("SELECT * FROM v{n}"));
        queries.push(format!("SELECT rowid, rank FROM f{n}('dogs')"));
    }
    for sql in queries {
        let rows = read(&db, &sql).unwrap();
        assert_ne!(rows, "[]", "{sql}");
        assert_eq!(read(&copy, &sql).unwrap(), rows, "{sql}");
    }
    copy.done(execs(&[
        "ALTER TABLE f11 RENAME TO moved",
        "DROP TABLE moved",
    ]));
    let leftovers = "SELECT name FROM sqlite_schema WHERE name GLOB 'f11*' OR name GLOB 'moved*'";
    assert_eq!(copy.json(leftovers), "[]");
    // The original text still deletes a document that came as a token list.
    for n in [6, 7, 9, 10] {
        let delete =
            format!("INSERT INTO f{n}(f{n}, rowid, a) SELECT 'delete', * FROM (VALUES {TEXTS})");
        copy.done(vec![exec(&delete)]);
        assert_eq!(copy.json(&format!("SELECT * FROM v{n}")), "[]");
    }
}
