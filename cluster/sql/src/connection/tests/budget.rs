//! Steps and deadlines.

use super::*;
use crate::connection::budget::TICK;

const COUNT: &str = "WITH RECURSIVE c(x) AS (SELECT 1 UNION ALL SELECT x + 1 FROM c LIMIT 3000)
     INSERT INTO t (a) SELECT x FROM c";

/// Ticks that `sql` takes on this connection.
fn ticks(conn: &Connection, number: u64, sql: &str) -> u64 {
    entry(conn, number, sql).unwrap();
    (LIMITS.steps - meter::left()).div_ceil(TICK)
}

fn with_ticks(ticks: u64) -> SqlLimits {
    SqlLimits {
        steps: ticks * TICK,
        ..LIMITS
    }
}

/// The budget ends a statement at the same step on a connection that has just opened the file,
/// and on one that has run it many times.
#[test]
fn the_budget_is_exact_and_the_same_on_a_fresh_and_a_warm_connection() {
    let db = TestFile::new();
    {
        let conn = db.writer();
        entry(&conn, 1, "CREATE TABLE t (id INTEGER PRIMARY KEY, a)").unwrap();
        entry(&conn, 2, "CREATE TABLE log (b)").unwrap();
        entry(
            &conn,
            3,
            "CREATE TRIGGER tr AFTER INSERT ON t BEGIN INSERT INTO log VALUES (new.a); END",
        )
        .unwrap();
    }
    let fresh = ticks(&db.writer(), 4, COUNT);
    assert!(fresh > 10, "{fresh} ticks are too few to compare");

    let warm = db.writer();
    for number in 5..10 {
        assert_eq!(ticks(&warm, number, COUNT), fresh);
    }
    for conn in [&warm, &db.writer()] {
        let enough = entry_with(conn, 20, &with_ticks(fresh), &[(COUNT, &[])]);
        enough.unwrap();
        let short = entry_with(conn, 21, &with_ticks(fresh - 1), &[(COUNT, &[])]);
        let error = rejected(short);
        assert_eq!(error.code, SqlCode::DeadlineExceeded);
        let steps = (fresh - 1) * TICK;
        assert!(error.message.contains(&format!("{steps} steps")), "{error}");
    }
}

/// A long statement costs the same steps whether or not it is cached.
#[test]
fn compiling_is_outside_of_the_budget() {
    let db = TestFile::new();
    let conn = db.writer();
    entry(&conn, 1, "CREATE TABLE t (a)").unwrap();
    let rows = vec!["(1)"; 20_000].join(",");
    let sql = format!("INSERT INTO t VALUES {rows}");
    let first = ticks(&conn, 2, &sql);
    assert_eq!(ticks(&conn, 3, &sql), first);
    // A schema change forces recompilation.
    entry(&conn, 4, "CREATE TABLE u (a)").unwrap();
    assert_eq!(ticks(&conn, 5, &sql), first);
    assert_eq!(ticks(&db.writer(), 6, &sql), first);
}

/// Expanding views costs steps even for a cached statement, so a hundred expensive statements exceed the budget.
#[test]
fn view_expansion_costs_the_same_when_cached() {
    let db = TestFile::new();
    let conn = db.writer();
    entry(&conn, 1, "CREATE TABLE t (a)").unwrap();
    let mut depth = 0;
    entry(&conn, 2, "CREATE VIEW v0 AS SELECT a FROM t").unwrap();
    while depth < 9 {
        let sql = format!(
            "CREATE VIEW v{} AS SELECT a FROM v{depth} UNION ALL SELECT a FROM v{depth}",
            depth + 1
        );
        entry(&conn, 3, &sql).unwrap();
        depth += 1;
    }
    let expensive = "INSERT INTO t SELECT 1 FROM v9 LIMIT 0";
    let first = ticks(&db.writer(), 4, expensive);
    assert!((4_000..25_000).contains(&first), "{first} ticks");
    let warm = db.writer();
    for number in 5..8 {
        assert_eq!(ticks(&warm, number, expensive), first);
    }
    let fresh = db.writer();
    for conn in [&warm, &fresh, &fresh] {
        let started_at = Instant::now();
        let statements: [(&str, &[Value]); 100] = [(expensive, &[]); 100];
        let error = rejected(entry_with(conn, 9, &LIMITS, &statements));
        assert_eq!(error.code, SqlCode::DeadlineExceeded);
        assert!(error.message.contains("20000000 steps"), "{error}");
        assert!(started_at.elapsed() < Duration::from_secs(20));
        entry_with(conn, 9, &LIMITS, &statements[..3]).unwrap();
    }
    // A statement without views has no expansion cost.
    let plain = "INSERT INTO t VALUES (1)";
    assert!(ticks(&warm, 10, plain) <= 1);
}

/// An entry redefines a view, and then fires a trigger that uses it.
#[test]
fn changed_schema_is_checked_before_the_next_statement() {
    let db = TestFile::new();
    let conn = db.writer();
    let names = vec!["SELECT a FROM v"; 150].join(" UNION ALL ");
    let trigger = format!(
        "CREATE TRIGGER x AFTER INSERT ON t BEGIN {}; END",
        vec![names; 6].join("; ")
    );
    let long = format!(
        "CREATE VIEW v AS SELECT 1 IN ({}) AS a",
        vec!["1"; 20_000].join(",")
    );
    for setup in [
        "CREATE TABLE t (a)",
        "CREATE VIEW v AS SELECT 1 AS a",
        &trigger,
    ] {
        entry(&conn, 1, setup).unwrap();
    }
    let statements: [(&str, &[Value]); 3] = [
        ("DROP VIEW v", &[]),
        (&long, &[]),
        ("INSERT INTO t VALUES (1)", &[]),
    ];
    let started_at = Instant::now();
    let error = rejected(entry_with(&conn, 2, &LIMITS, &statements));
    assert_eq!(error.code, SqlCode::PayloadTooLarge, "{error}");
    assert!(started_at.elapsed() < Duration::from_secs(10));
    entry(&conn, 3, "INSERT INTO t VALUES (1)").unwrap();
}

#[test]
fn statements_share_the_budget_and_each_entry_has_its_own() {
    let db = TestFile::new();
    let conn = db.writer();
    entry(&conn, 1, "CREATE TABLE t (id INTEGER PRIMARY KEY, a)").unwrap();
    let ticks_of_one = ticks(&conn, 2, COUNT);
    let outcome = entry_with(
        &conn,
        3,
        &with_ticks(ticks_of_one),
        &[(COUNT, &[]), (COUNT, &[])],
    );
    assert_eq!(code(outcome), SqlCode::DeadlineExceeded);
    entry_with(&conn, 4, &with_ticks(ticks_of_one), &[(COUNT, &[])]).unwrap();
}

#[test]
fn a_runaway_read_ends_at_its_deadline_or_when_cancelled() {
    let db = TestFile::new();
    drop(db.writer());
    let conn = db.reader();
    let runaway =
        "WITH RECURSIVE c(x) AS (SELECT 1 UNION ALL SELECT x + 1 FROM c) SELECT max(x) FROM c";
    let cancelled = Arc::new(AtomicBool::new(false));
    conn.begin_read(
        Instant::now() + Duration::from_millis(20),
        Arc::clone(&cancelled),
    );
    let error = rejected(step(&conn, runaway, &[]));
    conn.end_read();
    assert_eq!(error.code, SqlCode::DeadlineExceeded);
    assert!(error.message.contains("longer"), "{error}");

    cancelled.store(true, std::sync::atomic::Ordering::Relaxed);
    conn.begin_read(Instant::now() + Duration::from_secs(60), cancelled);
    let error = rejected(step(&conn, runaway, &[]));
    conn.end_read();
    assert!(error.message.contains("cancelled"), "{error}");
    assert_eq!(read(&conn, "SELECT 1").unwrap(), [[Value::Integer(1)]]);
}
