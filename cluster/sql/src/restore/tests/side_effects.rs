//! A restore issues no id twice, and breaks no trigger, view or search index.

use std::collections::BTreeSet;

use super::*;

fn create(table: &str) -> String {
    format!("CREATE TABLE IF NOT EXISTS {table}(id INTEGER PRIMARY KEY AUTOINCREMENT)")
}

fn next_id(db: &mut Replica, table: &str) -> String {
    db.write(&[
        &create(table),
        &format!("INSERT INTO {table} DEFAULT VALUES"),
    ]);
    db.value(&format!("SELECT max(id) FROM {table}"))
}

proptest::proptest! {
    #![proptest_config(proptest::test_runner::Config::with_cases(12))]
    #[test]
    fn no_id_is_issued_twice(actions in proptest::collection::vec((0..7, 0..2_usize, 0..99_usize), 10..30)) {
        let mut db = Replica::new();
        db.write(&["CREATE TABLE plain(a)"]);
        let mut copies = vec![db.copy()];
        let mut issued = BTreeSet::new();
        for (action, table, copy) in actions {
            let table = ["Users", "orders"][table];
            let past = copies[copy % copies.len()].clone();
            match action {
                0 => drop(db.restore(&past, &[]).unwrap()),
                // It is rejected if the table has never existed.
                1 => drop(db.restore(&past, &[table])),
                2 => db.run(OpKind::Own, &[crate::COMPACT]),
                _ => assert!(issued.insert((table, next_id(&mut db, table))), "{table}: {issued:?}"),
            }
            copies.push(db.copy());
        }
    }
}

#[test]
fn renamed_table_keeps_its_id_counter_except_under_older_rules() {
    for (rules, next) in [(SqlRules::Search, "2"), (SqlRules::CheckedRestores, "3")] {
        let mut db = Replica::new();
        db.rules = rules;
        next_id(&mut db, "users");
        let past = db.copy();
        db.write(&["ALTER TABLE users RENAME TO members"]);
        assert_eq!(next_id(&mut db, "members"), "2");
        db.restore(&past, &[]).unwrap();
        assert_eq!(next_id(&mut db, "users"), next);
        if rules == SqlRules::CheckedRestores {
            db.write(&["DELETE FROM users", "ALTER TABLE users RENAME TO members"]);
            assert_eq!(next_id(&mut db, "members"), "4");
            db.restore(&past, &[]).unwrap();
            db.write(&["ALTER TABLE users RENAME TO members"]);
            assert_eq!(next_id(&mut db, "members"), "5");
        }
    }
}

#[test]
fn a_table_restore_must_not_break_a_trigger_or_a_view() {
    let mut db = Replica::new();
    db.write(&[
        "CREATE TABLE users(id)",
        "CREATE TABLE orders(user)",
        "CREATE TABLE gone(a)",
        "CREATE VIEW broken AS SELECT a FROM gone, users",
        "DROP TABLE gone",
    ]);
    let past = db.copy();
    db.write(&[
        "ALTER TABLE users ADD spent",
        "CREATE TRIGGER counted AFTER UPDATE OF user ON orders BEGIN UPDATE users SET spent = 1; END",
        "CREATE VIEW spending AS SELECT spent FROM users",
    ]);
    let advice = r#"restore table "orders" too, or first drop its trigger (counted)"#;
    db.rejects(&past, &["users"], advice);
    db.rejects(&past, &["users", "orders"], r#"drop the view "spending""#);
    db.write(&["DROP VIEW spending"]);
    let with_trigger = db.copy();
    db.restore(&past, &["users", "orders"]).unwrap();
    db.rejects(
        &with_trigger,
        &["orders"],
        "tables that its triggers use too (counted)",
    );
    db.write(&["UPDATE orders SET user = 1"]);
}

#[test]
fn an_index_that_triggers_maintain_is_restored_with_their_table() {
    let mut db = Replica::new();
    db.write(&[
        "CREATE TABLE posts(body)",
        "CREATE VIRTUAL TABLE search USING fts5(body, content = '')",
        "CREATE TRIGGER added AFTER INSERT ON posts BEGIN INSERT INTO Search(rowid, body) VALUES (new.rowid, new.body); END",
    ]);
    let past = db.copy();
    db.write(&["INSERT INTO posts VALUES ('red fox')"]);
    db.rejects(&past, &["posts"], "restore table \"search\" too");
    db.rejects(&past, &["search"], "restore table \"posts\" too");
    db.restore(&past, &["posts", "search"]).unwrap();
    assert_eq!(db.value("SELECT count(*) FROM search('red')"), "0");
}

/// The rehearsal's error, or an empty text, for a restore of `tables` beside `posts`, `other` and this schema.
fn rehearsal_error(schema: &[&str], tables: &[&str]) -> String {
    let mut db = Replica::new();
    db.write(&["CREATE TABLE posts(body)", "CREATE TABLE other(search)"]);
    db.write(schema);
    let dir = tempfile::tempdir().unwrap();
    let past = dir.path().join("past");
    std::fs::write(&past, db.copy()).unwrap();
    let tables = Vec::from_iter(tables.iter().map(|table| (*table).to_owned()));
    let scratch = dir.path().join("scratch");
    let files = db.databases.restore_files();
    let rehearsed = files.rehearse(&id(), &past, &tables, db.quota, &scratch);
    rehearsed.map_or_else(|error| error.to_string(), |_| String::new())
}

#[test]
fn the_rehearsal_finds_the_table_behind_nested_views_and_any_trigger() {
    let through_views = [
        "CREATE VIEW inner_view AS SELECT rowid AS id, body FROM posts",
        "CREATE VIEW outer_view AS SELECT * FROM inner_view",
        "CREATE VIRTUAL TABLE search USING fts5(body, content = outer_view, content_rowid = id)",
    ];
    let through_a_trigger = [
        "CREATE VIRTUAL TABLE search USING fts5(body)",
        "CREATE TRIGGER edited AFTER UPDATE ON posts BEGIN UPDATE OR REPLACE search SET body = new.body; END",
        "CREATE TRIGGER unrelated AFTER UPDATE ON other WHEN new.search IS DISTINCT FROM old.search BEGIN SELECT 1; END",
    ];
    let through_a_views_trigger = [
        "CREATE VIRTUAL TABLE search USING fts5(body)",
        "CREATE VIEW entry AS SELECT body FROM posts",
        "CREATE TRIGGER added INSTEAD OF INSERT ON entry BEGIN \
         INSERT INTO posts VALUES (new.body); INSERT INTO search VALUES (new.body); END",
    ];
    for schema in [through_views, through_a_trigger, through_a_views_trigger] {
        for (table, missing) in [("Posts", "search"), ("search", "posts")] {
            let error = rehearsal_error(&schema, &[table]);
            let advice = format!("restore table {missing:?} too");
            assert!(error.contains(&advice), "{schema:?}: {error}");
        }
        for tables in [&["posts", "search"][..], &["other"], &[]] {
            assert_eq!(rehearsal_error(&schema, tables), "", "{schema:?}");
        }
    }
}

#[test]
fn an_index_on_a_join_is_restored_with_all_its_tables() {
    let schema = [
        "CREATE VIEW joined AS SELECT posts.rowid AS id, body FROM posts JOIN other ON posts.rowid = other.rowid",
        "CREATE VIRTUAL TABLE search USING fts5(body, content = joined, content_rowid = id)",
    ];
    let error = rehearsal_error(&schema, &["posts", "search"]);
    assert!(error.contains("restore table \"other\" too"), "{error}");
    assert_eq!(rehearsal_error(&schema, &["posts", "search", "other"]), "");
}
