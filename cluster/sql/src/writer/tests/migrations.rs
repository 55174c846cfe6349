//! What a replica checks in a migration.

use orama_proto::sql::{MigrationChecks, SchemaChecks};

use super::*;
use crate::SqlErrorKind;

const SETUP: &str =
    "CREATE TABLE parent(id INTEGER PRIMARY KEY, up REFERENCES parent ON DELETE CASCADE);
    CREATE TABLE child(id INTEGER PRIMARY KEY, p REFERENCES parent ON DELETE CASCADE);
    CREATE VIEW children AS SELECT * FROM child;
    CREATE TABLE owner(id INTEGER PRIMARY KEY);
    CREATE TABLE pet(id PRIMARY KEY, o REFERENCES owner ON DELETE SET NULL) WITHOUT ROWID;
    CREATE TABLE shelf(id INTEGER PRIMARY KEY);
    CREATE TABLE book(s REFERENCES shelf);
    CREATE TABLE note(n);
    CREATE TRIGGER \"Its; Own\" AFTER INSERT ON Note BEGIN SELECT 1; END;
    CREATE TRIGGER adds INSTEAD OF INSERT ON children BEGIN SELECT 2; END;
    INSERT INTO parent VALUES(1, NULL), (2, 1); INSERT INTO child VALUES(1, 1);
    INSERT INTO owner VALUES(1); INSERT INTO pet VALUES(1, 1);
    INSERT INTO shelf VALUES(1); INSERT INTO book VALUES(1)";

pub(super) fn statements(script: &str) -> Vec<SqlOp> {
    crate::sql_statements(script)
        .map(|it| exec(it.sql))
        .collect()
}

fn migration(script: &str, allows_data_loss: bool) -> SqlTransaction {
    let checks = MigrationChecks {
        allows_data_loss,
        allows_trigger_loss: true,
        rejects_cascades: false,
    };
    checked(script, checks)
}

fn checked(script: &str, migration: MigrationChecks) -> SqlTransaction {
    let checks = SchemaChecks {
        migration: Some(migration),
        counters: None,
    };
    let mut ops = statements(script);
    ops.extend(checks.ops());
    transaction(ops)
}

/// Applies a migration in one batch with the setup, and on a new connection. Asserts that the results are equal.
fn failure(migration: &SqlTransaction) -> Option<(u32, String)> {
    let setup = transaction(statements(&format!("{SETUP}; SELECT * FROM child")));
    let items = [item(1, &setup), item(2, migration)];
    let mut warm = Db::new();
    let batched = warm.writer.apply(&items).unwrap().remove(1);
    let mut fresh = Db::new();
    fresh.writer.apply(&items[..1]).unwrap();
    let before = dump(&fresh.path());
    fresh.writer = Writer::open(&fresh.path(), true).unwrap();
    assert_eq!(fresh.writer.apply(&items[1..]).unwrap()[0], batched);
    match batched.outcome.unwrap() {
        SqlOutcome::Committed(_) => None,
        SqlOutcome::RolledBack { failed, error, .. } => {
            assert_eq!(dump(&warm.path()), before);
            Some((failed, error.message))
        }
    }
}

#[test]
fn a_migration_can_reject_the_actions_of_foreign_keys() {
    let checks = MigrationChecks {
        rejects_cascades: true,
        ..MigrationChecks::default()
    };
    for (script, expected) in [
        ("SELECT 1; DELETE FROM parent", Some((1, "child"))),
        ("REPLACE INTO owner VALUES(1)", Some((0, "pet"))),
        ("DELETE FROM child; DELETE FROM parent WHERE id = 2", None),
        (
            "DELETE FROM child; REPLACE INTO parent VALUES(1, NULL)",
            Some((1, "parent")),
        ),
        (
            "UPDATE parent SET up = NULL; INSERT INTO note VALUES(1)",
            None,
        ),
        ("PRAGMA foreign_keys=OFF; DELETE FROM parent", None),
    ] {
        let message = |table| format!("{}: {table}", crate::error_kind::CASCADE);
        let expected = expected.map(|(at, table)| (at, message(table)));
        assert_eq!(failure(&checked(script, checks)), expected, "{script}");
    }
}

#[test]
fn a_drop_changes_no_row_of_a_table_that_outlives_the_migration() {
    let copy = "CREATE TABLE copy(id INTEGER PRIMARY KEY, p)";
    for (script, expected) in [
        ("SELECT 1; DROP TABLE parent; SELECT 2", Some((1, "child"))),
        ("DROP TABLE owner", Some((0, "pet"))),
        ("DROP TABLE parent; ALTER TABLE child RENAME TO other", Some((0, "child"))),
        ("ALTER TABLE child RENAME TO other; DROP TABLE parent", Some((1, "other"))),
        (&format!("{copy}; DROP TABLE parent; INSERT INTO copy SELECT * FROM child; DROP TABLE child"), Some((1, "child"))),
        ("DROP TABLE parent; CREATE TABLE copy AS SELECT * FROM children; DROP TABLE child", Some((0, "child"))),
        ("DROP TABLE parent; SELECT * FROM child; DROP TABLE child", Some((0, "child"))),
        (
            "CREATE TABLE log(n); CREATE TRIGGER logs AFTER DELETE ON child BEGIN INSERT INTO log VALUES(1); END;
             DROP TABLE parent; DROP TABLE child",
            Some((2, "log")),
        ),
        ("DROP TABLE parent; DROP TABLE child", None),
        ("DROP TABLE child; DROP TABLE parent", None),
        // The new table gets a root page of the dropped ones.
        ("DROP TABLE parent; DROP TABLE child; CREATE TABLE a(n); CREATE TABLE child(n); SELECT * FROM a, child", None),
        (&format!("{copy}; INSERT INTO copy SELECT * FROM child; DROP TABLE parent; DROP TABLE child"), None),
        ("DELETE FROM parent; DROP TABLE parent", None),
        ("PRAGMA foreign_keys=OFF; DROP TABLE parent", None),
    ] {
        let found = failure(&migration(script, false));
        let found = found.as_ref().map(|(at, message)| {
            assert_eq!(SqlErrorKind::of(message), Some(SqlErrorKind::CascadingDrop), "{script}: {message}");
            (*at, message.rsplit(' ').next().unwrap())
        });
        assert_eq!(found, expected, "{script}");
        assert_eq!(failure(&migration(script, true)), None, "{script}");
    }
    assert_eq!(failure(&transaction(statements("DROP TABLE parent"))), None);
}

#[test]
fn a_rebuild_loses_no_trigger_and_the_error_has_the_statements_that_keep_it() {
    let rebuild = "CREATE TABLE new(n, m); DROP TABLE note; ALTER TABLE new RENAME TO NOTE";
    let archive = "ALTER TABLE note RENAME TO old; CREATE TABLE note(n)";
    let view = "DROP VIEW children; CREATE VIEW children AS SELECT 1";
    let drop = "DROP /* it */ TRIGGER IF EXISTS main.[its; own]";
    for (script, lost) in [
        (rebuild, "Its; Own on Note"),
        (&format!("{archive}; DROP TABLE old"), "Its; Own on Note"),
        (archive, "Its; Own on Note"),
        (
            "ALTER TABLE note RENAME TO memo; DROP TABLE memo; CREATE TABLE memo(n)",
            "Its; Own on memo",
        ),
        (
            &format!(
                "{drop}; CREATE TRIGGER [Its; Own] AFTER INSERT ON note BEGIN SELECT 3; END; {rebuild}"
            ),
            "Its; Own on note",
        ),
        (
            &format!("{view}; {rebuild}"),
            "adds on children, Its; Own on Note",
        ),
        (
            &format!("{rebuild}; SELECT 'DROP TRIGGER adds'; DROP TRIGGER adds"),
            "Its; Own on Note",
        ),
        (&format!("{drop}; {rebuild}"), ""),
        (&format!("{rebuild}; {drop}"), ""),
        ("DROP TABLE note", ""),
        (
            "ALTER TABLE note RENAME TO other; CREATE VIEW note AS SELECT * FROM other",
            "",
        ),
        ("ALTER TABLE note RENAME n TO m", ""),
    ] {
        let strict = |script: &str| failure(&checked(script, MigrationChecks::default()));
        assert_eq!(failure(&migration(script, false)), None, "{script}");
        let Some((_, message)) = strict(script) else {
            assert_eq!(lost, "", "{script}");
            continue;
        };
        assert_eq!(
            SqlErrorKind::of(&message),
            Some(SqlErrorKind::LostTriggers),
            "{message}"
        );
        let (names, statements) = message.split_once('\n').unwrap();
        assert_eq!(names.split_once(": ").unwrap().1, lost, "{script}");
        assert_eq!(strict(&format!("{script}; {statements}")), None, "{script}");
    }
}

#[test]
fn deferred_keys_are_checked_against_the_rows() {
    let rebuild = |filter: &str| {
        format!(
            "PRAGMA defer_foreign_keys=ON; CREATE TABLE new(id INTEGER PRIMARY KEY, n);
             INSERT INTO new(id) SELECT id FROM shelf {filter}; DROP TABLE shelf; ALTER TABLE new RENAME TO shelf"
        )
    };
    let violation = Some((4, SqlError::deferred_violation().message));
    assert_eq!(failure(&migration(&rebuild(""), false)), None);
    assert_eq!(failure(&migration(&rebuild("WHERE 0"), false)), violation);
    assert_eq!(failure(&transaction(statements(&rebuild("")))), violation);
}

#[test]
fn under_older_rules_the_checks_are_a_syntax_error() {
    let entry = migration("CREATE TABLE t(n)", false);
    let mut older = item(1, &entry);
    older.stamp.rules = SqlRules::Adoption;
    let outcome = Db::new().writer.apply(&[older]).unwrap().remove(0).outcome;
    assert!(
        matches!(outcome, Some(SqlOutcome::RolledBack { failed: 1, .. })),
        "{outcome:?}"
    );
}
