//! Which queries run inline, and that an abandoned attempt leaves no trace.

use super::*;

const SCHEMA: &str = "CREATE TABLE t(id INTEGER PRIMARY KEY, v, matches AS (v LIKE '%a%'));
    WITH RECURSIVE n(i) AS (VALUES(1) UNION ALL SELECT i + 1 FROM n WHERE i < 2000)
    INSERT INTO t(id, v) SELECT i, printf('%.*c', iif(i = 2000, 20000, 100), 'a') FROM n;
    CREATE VIEW lucky AS SELECT id, random() AS r FROM t";
const POINT: &str = "SELECT v FROM t WHERE id = ?";

struct Fixture {
    reader: Reader,
    writer: rusqlite::Connection,
    dir: tempfile::TempDir,
}

fn later() -> Instant {
    Instant::now() + Duration::from_secs(30)
}

impl Fixture {
    fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("a.db");
        drop(Connection::writer(&path).unwrap());
        let writer = rusqlite::Connection::open(&path).unwrap();
        writer.execute_batch(SCHEMA).unwrap();
        Self {
            reader: Reader::open(&path).unwrap(),
            writer,
            dir,
        }
    }

    fn on_thread(&mut self, sql: &str, arg: i64) -> Rows {
        let query = Query {
            sql: sql.to_owned(),
            args: vec![SqlValue::Integer(arg)],
            own: false,
        };
        let cancelled = Arc::default();
        let results = self
            .reader
            .run(&[query], 10_000, 1 << 20, later(), &cancelled);
        results.unwrap().remove(0).unwrap()
    }

    fn inline_until(&mut self, sql: &str, arg: i64, deadline: Instant) -> Option<Rows> {
        let args = [SqlValue::Integer(arg)];
        let queries = [(sql, args.as_slice())];
        let results = self.reader.run_inline(queries.into_iter(), deadline);
        assert!(self.reader.conn.is_autocommit());
        results.map(|mut results| results.remove(0))
    }

    fn inline(&mut self, sql: &str, arg: i64) -> Option<Rows> {
        self.inline_until(sql, arg, later())
    }

    /// Runs a query until it qualifies. On a busy machine a run may be too slow to count.
    fn becomes_inline(&mut self, sql: &str) -> bool {
        (0..100).any(|_| {
            let expected = self.on_thread(sql, 1);
            let rows = self.inline(sql, 1);
            rows.inspect(|rows| assert_eq!(*rows, expected)).is_some()
        })
    }
}

#[test]
fn only_known_statements_with_bounded_programs_run_inline() {
    let mut db = Fixture::new();
    assert_eq!(db.inline(POINT, 1), None);
    let long = format!("SELECT ?{}", ", v".repeat(300) + " FROM t WHERE id = 1");
    for (sql, qualifies) in [
        (POINT, true),
        ("SELECT count(*), max(length(v)) FROM t WHERE id <= ?", true),
        ("SELECT v FROM t WHERE id <= ? ORDER BY v LIMIT 5", true),
        ("SELECT ? FROM t a JOIN t b USING (id) WHERE id = 1", true),
        ("SELECT v LIKE 'a%b' FROM t WHERE id = ?", false),
        ("SELECT matches FROM t WHERE id = ?", false),
        ("SELECT typeof(r) FROM lucky WHERE id = ?", false),
        ("SELECT value FROM json_each(?)", false),
        // Without the patch in build.rs, SQLite compiles these two again for every run.
        ("SELECT v FROM t LIMIT ?", true),
        ("SELECT 1 FROM t a JOIN t b USING (id) WHERE id = ?", true),
        (long.as_str(), false),
    ] {
        assert_eq!(db.becomes_inline(sql), qualifies, "{sql}");
    }
}

#[test]
fn a_read_that_reaches_a_bound_is_abandoned() {
    let mut db = Fixture::new();
    let count_up = "WITH RECURSIVE n(i) AS (VALUES(1) UNION ALL SELECT i + 1 FROM n WHERE i < ?) \
        SELECT max(i) FROM n";
    assert!(db.becomes_inline(count_up));
    let soon = Instant::now() + Duration::from_millis(5);
    assert_eq!(db.inline_until(count_up, i64::MAX, soon), None);
    assert_eq!(db.inline(count_up, 1), None, "it has to qualify again");

    let range = "SELECT v FROM t WHERE id <= ?";
    for (sql, too_much, rows) in [(POINT, 2000, 1), (range, 900, 900)] {
        assert!(db.becomes_inline(sql));
        assert_eq!(db.inline(sql, too_much), None, "{sql}");
        assert_eq!(db.on_thread(sql, too_much).count, rows);
    }

    assert!(db.becomes_inline(POINT));
    db.reader.conn.sql().flush_prepared_statement_cache();
    assert_eq!(db.inline(POINT, 1), None, "nothing is compiled inline");
    assert!(db.becomes_inline(POINT));
}

#[test]
fn an_inline_read_sees_the_latest_rows_and_never_an_old_schema() {
    let mut db = Fixture::new();
    assert!(db.becomes_inline(POINT));
    db.writer
        .execute_batch("UPDATE t SET v = 7 WHERE id = 1")
        .unwrap();
    // If the file system lacks non-blocking reads, the changed page needs a reader thread.
    let rows = db
        .inline(POINT, 1)
        .unwrap_or_else(|| db.on_thread(POINT, 1));
    assert_eq!(rows.json, br#"[{"v":7}]"#);

    assert!(db.becomes_inline(POINT));
    let replace = "DROP VIEW lucky; DROP TABLE t; CREATE VIEW t AS SELECT 1 AS id, hex('a') AS v";
    db.writer.execute_batch(replace).unwrap();
    assert_eq!(db.inline(POINT, 1), None);
    assert_eq!(db.on_thread(POINT, 1).json, br#"[{"v":"61"}]"#);
    assert!(
        !db.becomes_inline(POINT),
        "its new program calls another function"
    );
}

#[test]
fn an_inline_read_does_not_wait_for_a_lock() {
    let mut db = Fixture::new();
    // Without a write-ahead log, a writer keeps readers out.
    db.reader = Reader::empty().unwrap();
    db.writer
        .pragma_update(None, "journal_mode", "DELETE")
        .unwrap();
    db.reader = Reader::open(&db.dir.path().join("a.db")).unwrap();
    while !db.reader.conn.may_run_inline(POINT, &[]) {
        db.on_thread(POINT, 1);
    }
    db.writer.execute_batch("BEGIN EXCLUSIVE").unwrap();
    let time_limit = Instant::now() + Duration::from_secs(20);
    assert_eq!(db.inline(POINT, 1), None);
    assert!(
        Instant::now() < time_limit,
        "it waited for the busy timeout"
    );
    db.writer.execute_batch("COMMIT").unwrap();
    assert_eq!(db.on_thread(POINT, 1).count, 1);
}

#[test]
fn inline_page_read_timeout_is_not_corruption() {
    let mut db = Fixture::new();
    assert!(db.becomes_inline(POINT));
    let conn = &db.reader.conn;
    assert!(conn.begin_inline(later()));
    let read = |id| {
        let args = [SqlValue::Integer(id)];
        let query = || conn.query_inline(RowFormat::of(POINT), &args, INLINE_CAPS);
        raw::without_waiting(Instant::now(), query)
    };
    assert!(read(1).is_some(), "its page is in the connection's cache");
    assert_eq!(read(1000), None);
    conn.end_read();
    assert_eq!(db.on_thread(POINT, 1000).count, 1);
}
