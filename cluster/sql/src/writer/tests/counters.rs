//! `AUTOINCREMENT` counters in imports and migrations.

use orama_proto::sql::{Counters, SchemaChecks};
use proptest::prelude::*;

use super::migrations::statements;
use super::*;

const COLUMNS: &str = "(id INTEGER PRIMARY KEY AUTOINCREMENT)";

fn keeping(script: &str, counters: Counters) -> Vec<SqlOp> {
    let checks = SchemaChecks {
        migration: None,
        counters: Some(counters),
    };
    let mut ops = statements(script);
    ops.extend(checks.ops());
    ops
}

fn next_id(db: &mut Db, table: &str) -> i64 {
    db.done(vec![exec(&format!("INSERT INTO {table} DEFAULT VALUES"))])[0].last_insert_id
}

/// The table `t`, which has issued the IDs up to 7 and has only the first.
fn with_deleted_rows() -> Db {
    let mut db = Db::new();
    let script = format!(
        "CREATE TABLE t{COLUMNS}; INSERT INTO t VALUES(1), (7); DELETE FROM t WHERE id = 7"
    );
    db.done(statements(&script));
    db
}

#[test]
fn a_deferred_counter_changes_no_id_until_it_is_kept() {
    let mut db = with_deleted_rows();
    db.done(keeping(
        &format!("DROP TABLE t; CREATE TABLE t{COLUMNS}"),
        Counters::Defer,
    ));
    assert_eq!(next_id(&mut db, "t"), 1);
    let done = db.done(keeping("INSERT INTO t DEFAULT VALUES", Counters::Keep));
    assert_eq!((done.len(), done[0].last_insert_id), (1, 2));
    assert_eq!(next_id(&mut db, "t"), 8);

    // The tenant's own statements still reset it, for good.
    db.done(statements("DELETE FROM t; DELETE FROM sqlite_sequence"));
    db.done(keeping("SELECT 1", Counters::Keep));
    assert_eq!(next_id(&mut db, "t"), 1);
}

#[test]
fn a_failed_transaction_keeps_the_saved_counters() {
    let mut db = with_deleted_rows();
    db.done(keeping("DROP TABLE t", Counters::Keep));
    let create = format!("CREATE TABLE t{COLUMNS}");
    db.fails(keeping(
        &format!("{create}; CREATE TABLE u(id REFERENCES _orama_state)"),
        Counters::Keep,
    ));
    db.fails(statements("DELETE FROM _orama_saved_counters"));
    db.done(keeping(&create, Counters::Keep));
    assert_eq!(next_id(&mut db, "t"), 8);
}

#[test]
fn a_rename_to_the_name_of_a_stale_counter_keeps_the_higher_one() {
    for stale in [3, 9] {
        let mut db = with_deleted_rows();
        db.done(statements(&format!(
            "INSERT INTO sqlite_sequence(rowid, name, seq) VALUES(0, 'u', {stale})"
        )));
        db.done(keeping("ALTER TABLE t RENAME TO u", Counters::Keep));
        assert_eq!(next_id(&mut db, "u"), stale.max(7) + 1);
    }
}

#[test]
fn a_table_that_is_renamed_and_rebuilt_keeps_its_counter() {
    let mut db = with_deleted_rows();
    let script = format!(
        "ALTER TABLE t RENAME TO u; CREATE TABLE new{COLUMNS}; INSERT INTO new SELECT id FROM u; DROP TABLE u;
         ALTER TABLE new RENAME TO u"
    );
    db.done(keeping(&script, Counters::Keep));
    assert_eq!(next_id(&mut db, "u"), 8);
}

/// Scripts after which `t` exists, in any spelling. `|` ends a transaction.
fn rebuilds() -> impl Strategy<Value = String> {
    prop::sample::select(vec![
        format!("CREATE TABLE new{COLUMNS}; INSERT INTO new SELECT id FROM t|DROP TABLE t|ALTER TABLE new RENAME TO T"),
        format!("ALTER TABLE t RENAME TO old|CREATE TABLE t{COLUMNS}|DROP TABLE old"),
        format!("DROP TABLE t|CREATE TABLE t(id INTEGER PRIMARY KEY)|DROP TABLE t|CREATE TABLE \"T\"{COLUMNS}"),
        "DELETE FROM t|DELETE FROM sqlite_sequence|INSERT INTO sqlite_sequence VALUES('t', 1), (NULL, 'x')".to_owned(),
        "DELETE FROM t|UPDATE sqlite_sequence SET seq = 'none'|INSERT INTO t DEFAULT VALUES".to_owned(),
    ])
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn no_id_is_issued_twice_and_replicas_agree(
        commands in prop::collection::vec((rebuilds(), any::<[bool; 3]>()), 1..5),
    ) {
        let mut warm = with_deleted_rows();
        let mut fresh = with_deleted_rows();
        let mut last_id = 7;
        for (script, [is_split, is_split_again, defers]) in commands {
            let script = script.replacen('|', if is_split { "\n" } else { ";" }, 1);
            let script = script.replace('|', if is_split_again { "\n" } else { ";" });
            let mut parts = script.lines().peekable();
            while let Some(part) = parts.next() {
                let mode = if defers && parts.peek().is_some() { Counters::Defer } else { Counters::Keep };
                fresh.writer = Writer::open(&fresh.path(), true).unwrap();
                prop_assert_eq!(warm.done(keeping(part, mode)), fresh.done(keeping(part, mode)));
            }
            let id = next_id(&mut warm, "t");
            prop_assert!(id > last_id, "{}", script);
            prop_assert_eq!(next_id(&mut fresh, "t"), id);
            prop_assert_eq!(warm.writer.mark(), fresh.writer.mark());
            last_id = id;
            for db in [&mut warm, &mut fresh] {
                db.done(statements("DELETE FROM t"));
            }
        }
    }
}
