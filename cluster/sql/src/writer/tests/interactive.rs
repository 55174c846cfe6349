//! Interactive transactions: on a private connection, and as entries.

use std::sync::Arc;
use std::time::{Duration, Instant};

use orama_proto::sql::SavepointOp;

use super::*;
use crate::connection::Connection;
use crate::private::{Private, PrivateError};
use crate::{SqlErrorKind, StatementResult};

/// A private transaction with the ops that it has run.
pub(super) struct Open {
    pub(super) private: Private,
    entry: SqlTransaction,
}

impl Open {
    pub(super) fn on(conn: Connection, schema_changes: u64, entry: SqlTransaction) -> Self {
        let private = Private::begin(conn, schema_changes, stamp(1 << 20), &entry.limits).unwrap();
        Self { private, entry }
    }

    fn new(db: &Db) -> Self {
        let mut entry = transaction(Vec::new());
        entry.limits.pages = 1 << 18;
        entry.limits.steps = 20 * STEPS;
        Self::on(Connection::private(&db.path()).unwrap(), 0, entry)
    }

    pub(super) fn op(&mut self, op: SqlOp) -> Result<StatementResult, SqlError> {
        let deadline = Instant::now() + Duration::from_secs(60);
        self.entry.ops.push(op.clone());
        match self.private.run(&[op], deadline, &Arc::default()) {
            Ok(mut results) => Ok(results.remove(0)),
            Err(PrivateError::Statement(error)) => Err(error),
            Err(PrivateError::Fault(fault)) => panic!("{fault}"),
        }
    }

    fn run(&mut self, sql: &str) -> OpDone {
        self.op(exec(sql)).unwrap().unwrap()
    }

    fn json(&mut self, sql: &str) -> String {
        String::from_utf8(self.run(sql).rows.unwrap().json).unwrap()
    }

    fn savepoint(&mut self, op: SavepointOp) {
        self.op(op.op()).unwrap().unwrap();
    }

    pub(super) fn entry(&self) -> SqlTransaction {
        let mut entry = self.entry.clone();
        entry.ops.push(self.private.commit_check().op());
        entry
    }

    fn commit(self, db: &mut Db) -> Result<(), SqlError> {
        match db.apply(&self.entry()).unwrap() {
            SqlOutcome::Committed(_) => Ok(()),
            SqlOutcome::RolledBack { error, .. } => Err(error),
        }
    }
}

fn database(statements: &[&str]) -> Db {
    let mut db = Db::new();
    db.done(statements.iter().map(|sql| exec(sql)).collect());
    db
}

fn accounts() -> Db {
    database(&[
        "CREATE TABLE a(id INTEGER PRIMARY KEY, cents CHECK (cents >= 0))",
        "INSERT INTO a VALUES (1, 10), (2, 0)",
    ])
}

fn is_conflict(result: Result<(), SqlError>) -> bool {
    result.is_err_and(|error| SqlErrorKind::of(&error.message) == Some(SqlErrorKind::Conflict))
}

#[test]
fn commit_fails_only_if_a_result_has_changed() {
    for (other, conflicts) in [
        ("UPDATE a SET cents = 5 WHERE id = 2", false),
        ("UPDATE a SET cents = 5 WHERE id = 1", true),
        ("DELETE FROM a WHERE id = 2", true),
        ("INSERT INTO a VALUES (7, 0)", true),
        ("ALTER TABLE a RENAME cents TO euros", true),
        ("CREATE TABLE missing(x)", true),
    ] {
        let mut db = accounts();
        let mut open = Open::new(&db);
        let read = "SELECT cents FROM a WHERE id = 1";
        assert_eq!(open.json(read), r#"[{"cents":10}]"#);
        // The writer does not wait, and the snapshot stays.
        open.run("UPDATE a SET cents = cents + 1 WHERE id = 2");
        db.done(vec![exec(other)]);
        assert_eq!(open.json(read), r#"[{"cents":10}]"#);
        assert_eq!(
            open.run("INSERT INTO a(cents) VALUES (0)").last_insert_id,
            3
        );
        assert!(open.op(exec("SELECT * FROM missing")).unwrap().is_err());
        let before = dump(&db.path());
        let result = open.commit(&mut db);
        assert_eq!(
            is_conflict(result.clone()),
            conflicts,
            "{other}: {result:?}"
        );
        assert_eq!(dump(&db.path()) == before, conflicts, "{other}");
    }
}

#[test]
fn failure_of_another_constraint_is_a_conflict() {
    let mut db = database(&[
        "CREATE TABLE shop AS SELECT 'sold out' AS state",
        "CREATE TABLE orders(x)",
        "CREATE TRIGGER t BEFORE INSERT ON orders BEGIN SELECT raise(ABORT, state) FROM shop; END",
    ]);
    let mut open = Open::new(&db);
    let failed = open.op(exec("INSERT INTO orders VALUES (1)")).unwrap();
    assert_eq!(failed.unwrap_err().message, "sold out");
    db.done(vec![exec("UPDATE shop SET state = 'closed'")]);
    assert!(is_conflict(open.commit(&mut db)));
}

/// They are part of the digest, so another wording needs new `SqlRules`, or replicas of two releases would diverge.
#[test]
fn messages_of_constraints_never_change() {
    let db = database(&[
        "CREATE TABLE t(id INTEGER PRIMARY KEY, a INT NOT NULL CHECK (a > 0), b INT REFERENCES t, UNIQUE (a, b)) STRICT",
        "CREATE UNIQUE INDEX by_square ON t(a * a) WHERE b IS NULL",
        "INSERT INTO t VALUES (1, 1, 1), (2, 2, NULL)",
        "CREATE VIRTUAL TABLE f USING fts5(x)",
        "INSERT INTO f VALUES ('x')",
    ]);
    let mut open = Open::new(&db);
    let inserts = [
        "t VALUES (1, 3, 1)",
        "t VALUES (3, 1, 1)",
        "t VALUES (3, 2, NULL)",
        "t VALUES (3, NULL, 1)",
        "t VALUES (3, 0, 1)",
        "t VALUES (3, 3, 9)",
        "t VALUES (3, 'x', 1)",
        "f(rowid, x) VALUES (1, 'y')",
    ];
    let messages = inserts.map(|values| {
        let failed = open.op(exec(&format!("INSERT INTO {values}")));
        failed.unwrap().unwrap_err().message
    });
    let expected = [
        "UNIQUE constraint failed: t.id",
        "UNIQUE constraint failed: t.a, t.b",
        "UNIQUE constraint failed: index 'by_square'",
        "NOT NULL constraint failed: t.a",
        "CHECK constraint failed: a > 0",
        "FOREIGN KEY constraint failed",
        "cannot store TEXT value in INT column t.a",
        "constraint failed",
    ];
    assert_eq!(messages, expected);
}

#[test]
fn statements_keep_their_clock_and_random_numbers_on_any_thread() {
    let mut db = database(&["CREATE TABLE t(at, r)"]);
    let mut open = Open::new(&db);
    let insert = "INSERT INTO t VALUES (unixepoch('subsec'), random())";
    open.run(insert);
    std::thread::scope(|scope| scope.spawn(|| open.run(insert)).join().unwrap());
    let seen = open.json("SELECT * FROM t");
    open.commit(&mut db).unwrap();
    assert_eq!(db.json("SELECT * FROM t"), seen);
    let distinct = "SELECT count(DISTINCT at) AS at, count(DISTINCT r) AS r FROM t";
    assert_eq!(db.json(distinct), r#"[{"at":1,"r":2}]"#);
}

#[test]
fn transaction_continues_after_constraint_and_compile_errors_only() {
    let mut db = accounts();
    let mut open = Open::new(&db);
    for sql in [
        "INSERT INTO a VALUES (3, 1), (4, -1)",
        "INSERT OR FAIL INTO a VALUES (5, 1), (6, -1)",
        "SELEC 1",
        "SELECT ?",
        "SAVEPOINT entry",
    ] {
        assert!(open.op(exec(sql)).unwrap().is_err(), "{sql}");
    }
    open.commit(&mut db).unwrap();
    let ids = "SELECT group_concat(id) AS ids FROM a";
    assert_eq!(db.json(ids), r#"[{"ids":"1,2,5"}]"#);
    for sql in [
        "INSERT OR ROLLBACK INTO a VALUES (1, 1)",
        "INSERT INTO a VALUES (9223372036854775807, 1)",
        "UPDATE a SET cents = abs(-9223372036854775807 - id)",
        "PRAGMA foreign_keys = OFF",
    ] {
        assert!(Open::new(&db).op(exec(sql)).is_err(), "{sql}");
    }
}

#[test]
fn savepoints_undo_rows_and_schema_changes() {
    let mut db = accounts();
    let mut open = Open::new(&db);
    open.run("INSERT INTO a VALUES (3, 3)");
    open.savepoint(SavepointOp::Create);
    open.run("CREATE TABLE b(x)");
    open.run("ALTER TABLE a ADD note");
    assert!(open.op(exec("ALTER TABLE a ADD note")).unwrap().is_err());
    open.run("DELETE FROM a");
    open.savepoint(SavepointOp::RollBack);
    assert!(open.op(exec("SELECT * FROM b")).unwrap().is_err());
    open.run("INSERT INTO a VALUES (4, 4)");
    open.savepoint(SavepointOp::Create);
    open.commit(&mut db).unwrap();
    assert_eq!(db.json("SELECT sum(cents) AS n FROM a"), r#"[{"n":17}]"#);

    // No savepoint of the tenant outlives its entry.
    let mut open = Open::new(&db);
    open.run("DELETE FROM a");
    open.entry.ops.push(SavepointOp::Release.op());
    assert!(open.commit(&mut db).is_err());
    assert_eq!(db.json("SELECT sum(cents) AS n FROM a"), r#"[{"n":17}]"#);
}

#[test]
fn limits_count_over_all_statements() {
    let db = database(&["CREATE TABLE t(x)"]);
    let mut open = Open::new(&db);
    let insert = || exec("INSERT INTO t VALUES (zeroblob(1000000))");
    let error = (0..20).find_map(|n| Some((n, open.op(insert()).err()?)));
    let (count, error) = error.unwrap();
    assert_eq!((count, error.code), (16, SqlCode::PayloadTooLarge));
    assert!(error.message.contains("16 MiB"), "{error}");

    let mut open = Open::new(&db);
    let count = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 200000) SELECT max(i) FROM n";
    let error = (0..20).find_map(|n| Some((n, open.op(exec(count)).err()?)));
    assert!(matches!(error, Some((2.., e)) if e.code == SqlCode::DeadlineExceeded));

    let mut open = Open::new(&db);
    let late = open
        .private
        .run(&[exec(count)], Instant::now(), &Arc::default());
    assert!(matches!(late, Err(PrivateError::Statement(e)) if e.code == SqlCode::DeadlineExceeded));
}

#[test]
fn pages_kept_for_savepoints_count_as_memory_of_reads() {
    let rows = "INSERT INTO t SELECT zeroblob(500000) FROM json_each('[1,2,3,4,5,6,7,8]')";
    let db = database(&["CREATE TABLE t(x)", rows]);
    let mut open = Open::new(&db);
    for _ in 0..5 {
        open.savepoint(SavepointOp::Create);
        open.run("UPDATE t SET x = randomblob(500000)");
    }
    let held = crate::raw::read_memory();
    assert!(held >= 20_000_000, "{held}");
}

#[test]
fn rebuilding_a_table_keeps_other_rows_and_triggers_or_fails() {
    let rebuild = [
        "CREATE TABLE new(id INTEGER PRIMARY KEY, name NOT NULL)",
        "INSERT INTO new SELECT * FROM users",
        "DROP TABLE users",
        "ALTER TABLE new RENAME TO users",
    ];
    for (other, cause) in [
        ("CREATE TABLE pets AS SELECT 1 AS owner", None),
        (
            "CREATE TABLE pets(owner REFERENCES users ON DELETE CASCADE)",
            Some("would delete or change rows"),
        ),
        (
            "CREATE TABLE pets(owner REFERENCES users ON DELETE SET NULL)",
            Some("would delete or change rows"),
        ),
        (
            "CREATE TABLE pets(owner REFERENCES users)",
            Some("FOREIGN KEY"),
        ),
        (
            "CREATE TABLE pets(owner REFERENCES users DEFERRABLE INITIALLY DEFERRED)",
            Some("FOREIGN KEY"),
        ),
        (
            "CREATE TRIGGER t AFTER INSERT ON users BEGIN SELECT 1; END",
            Some("lose triggers"),
        ),
    ] {
        let mut db = database(&[
            "CREATE TABLE users(id INTEGER PRIMARY KEY, name)",
            "INSERT INTO users VALUES (1, 'Ada')",
            other,
            "CREATE TABLE IF NOT EXISTS pets(owner)",
            "INSERT INTO pets VALUES (1)",
        ]);
        let before = dump(&db.path());
        let mut open = Open::new(&db);
        let ran = rebuild
            .iter()
            .try_for_each(|sql| open.op(exec(sql))?.map(drop));
        match (ran.and_then(|()| open.commit(&mut db)), cause) {
            (Ok(()), None) => assert_ne!(dump(&db.path()), before),
            (Err(error), Some(cause)) => {
                assert!(error.message.contains(cause), "{other}: {error}");
                assert_eq!(dump(&db.path()), before);
            }
            (result, _) => panic!("{other}: {result:?}"),
        }
    }
}

#[test]
fn columns_of_ordinary_tables_can_be_listed() {
    let mut db = database(&["CREATE TABLE T(a)", "CREATE VIEW v AS SELECT * FROM t"]);
    let mut open = Open::new(&db);
    let names = |table| format!("SELECT name FROM pragma_table_info('{table}')");
    assert_eq!(open.json(&names("t")), r#"[{"name":"a"}]"#);
    open.run("ALTER TABLE t ADD b");
    assert_eq!(open.run("PRAGMA Table_XInfo(t)").rows.unwrap().count, 2);
    for hidden in ["missing", "_orama_state", "dbstat"] {
        assert_eq!(open.json(&names(hidden)), "[]");
    }
    assert!(open.op(exec("PRAGMA table_info(v)")).unwrap().is_err());
    open.run("PRAGMA table_info(t)");
    open.commit(&mut db).unwrap();
    // The writer has compiled the same text.
    db.fails(vec![exec("PRAGMA table_info(t)")]);
}

#[test]
fn reused_connection_follows_new_statistics() {
    let mut db = database(&[
        "CREATE TABLE t(a, b)",
        "CREATE INDEX by_a ON t(a, b DESC)",
        "CREATE INDEX by_b ON t(b, a)",
        "ANALYZE",
        "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 2000)
         INSERT INTO t SELECT i, -i FROM n",
    ]);
    let mut conn = Connection::private(&db.path()).unwrap();
    let mut changes = 0;
    for change in ["SELECT 1", "UPDATE t SET b = a WHERE a > 9", "ANALYZE"] {
        db.done(vec![exec(change)]);
        changes += u64::from(db.writer.take_schema_change());
        let mut open = Open::on(conn, changes, transaction(Vec::new()));
        open.run("SELECT a FROM t WHERE a > 0 AND b < 0");
        open.run("SELECT a FROM t WHERE a < 5 AND b > -9999");
        let entry = open.entry();
        conn = open.private.end().unwrap();
        let outcome = db.apply(&entry).unwrap();
        assert!(matches!(outcome, SqlOutcome::Committed(_)), "{change}");
    }
    assert_eq!(changes, 2);
}

#[test]
fn older_rules_reject_the_entry() {
    let mut db = accounts();
    let mut open = Open::new(&db);
    open.run("DELETE FROM a");
    let entry = open.entry();
    let mut item = item(db.next, &entry);
    item.stamp.rules = SqlRules::Cascades;
    let outcome = db.writer.apply(&[item]).unwrap().remove(0).outcome;
    assert!(matches!(outcome, Some(SqlOutcome::RolledBack { .. })));
}
