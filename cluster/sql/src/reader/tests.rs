use std::time::Duration;

use super::*;

fn file(sql: &str) -> (tempfile::TempDir, std::path::PathBuf) {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("a.db");
    let conn = Connection::writer(&path).unwrap();
    drop(conn);
    let conn = rusqlite::Connection::open(&path).unwrap();
    conn.execute_batch(sql).unwrap();
    (dir, path)
}

fn run_read(reader: &mut Reader, sqls: &[&str]) -> Vec<Result<Rows, SqlError>> {
    let queries: Vec<Query> = sqls
        .iter()
        .map(|sql| Query {
            sql: (*sql).to_owned(),
            args: vec![],
            own: false,
        })
        .collect();
    let deadline = Instant::now() + Duration::from_secs(10);
    let cancelled = Arc::new(AtomicBool::new(false));
    reader
        .run(&queries, 1000, 1 << 20, deadline, &cancelled)
        .unwrap()
}

fn json(result: &Result<Rows, SqlError>) -> &str {
    std::str::from_utf8(&result.as_ref().unwrap().json).unwrap()
}

#[test]
fn each_query_has_its_own_result() {
    let (_dir, path) = file("CREATE TABLE t(a); INSERT INTO t VALUES(1), (2)");
    let mut reader = Reader::open(&path).unwrap();
    let results = run_read(
        &mut reader,
        &[
            "SELECT a FROM t",
            "SELECT nonsense",
            "SELECT sum(a) AS s FROM t",
        ],
    );
    assert_eq!(json(&results[0]), r#"[{"a":1},{"a":2}]"#);
    assert_eq!(
        results[1].as_ref().unwrap_err().code,
        SqlCode::InvalidArgument
    );
    assert_eq!(json(&results[2]), r#"[{"s":3}]"#);
    assert!(run_read(&mut reader, &[]).is_empty());
}

#[test]
fn writes_are_rejected_with_a_hint() {
    let (_dir, path) = file("CREATE TABLE t(a); CREATE INDEX i ON t(a)");
    let mut reader = Reader::open(&path).unwrap();
    for sql in [
        "INSERT INTO t VALUES(1)",
        "INSERT INTO t VALUES(1) RETURNING a",
        "WITH x AS (SELECT 1) DELETE FROM t",
        "CREATE TABLE u(a)",
        "CREATE TABLE IF NOT EXISTS t(a)",
        "DROP TABLE t",
        "UPDATE t SET a = 2",
        "ALTER TABLE t ADD COLUMN b",
        "ANALYZE",
        "REINDEX",
    ] {
        let results = run_read(&mut reader, &[sql]);
        let Err(error) = &results[0] else {
            panic!("{sql}");
        };
        assert_eq!(error.code, SqlCode::InvalidArgument, "{sql}");
        assert_eq!(error.hint, Some(SqlHint::Execute), "{sql}: {error}");
    }
    for sql in [
        "PRAGMA writable_schema = ON",
        "ATTACH 'x.db' AS x",
        "BEGIN",
        "COMMIT",
    ] {
        let results = run_read(&mut reader, &[sql]);
        let error = results[0].as_ref().unwrap_err();
        assert_eq!(error.code, SqlCode::InvalidArgument, "{sql}: {error}");
    }
    assert_eq!(json(&run_read(&mut reader, &["SELECT * FROM t"])[0]), "[]");
}

#[test]
fn queries_of_one_read_share_a_snapshot() {
    let (_dir, path) = file("CREATE TABLE t(a)");
    let mut reader = Reader::open(&path).unwrap();
    let stop = Arc::new(AtomicBool::new(false));
    let writer = std::thread::spawn({
        let path = path.clone();
        let stop = stop.clone();
        move || {
            let conn = rusqlite::Connection::open(path).unwrap();
            while !stop.load(Ordering::Relaxed) {
                conn.execute("INSERT INTO t VALUES(1)", []).unwrap();
            }
        }
    });
    for _ in 0..200 {
        let results = run_read(&mut reader, &["SELECT count(*) AS n FROM t"; 3]);
        assert_eq!(results[0], results[1]);
        assert_eq!(results[0], results[2]);
    }
    stop.store(true, Ordering::Relaxed);
    writer.join().unwrap();
    // The reader does not keep its snapshot afterwards.
    let n = json(&run_read(&mut reader, &["SELECT count(*) AS n FROM t"])[0]).to_owned();
    let conn = rusqlite::Connection::open(path).unwrap();
    let row_count: i64 = conn
        .query_row("SELECT count(*) FROM t", [], |r| r.get(0))
        .unwrap();
    assert_eq!(n, format!("[{{\"n\":{row_count}}}]"));
}

const ENDLESS: &str =
    "WITH RECURSIVE c(x) AS (SELECT 1 UNION ALL SELECT x + 1 FROM c) SELECT sum(x) FROM c";

fn endless(deadline: Duration, cancelled: &Arc<AtomicBool>) -> Vec<Result<Rows, SqlError>> {
    let mut reader = Reader::empty().unwrap();
    let query = |sql: &str| Query {
        sql: sql.to_owned(),
        args: vec![],
        own: false,
    };
    let deadline = Instant::now() + deadline;
    let results = reader
        .run(
            &[query("SELECT 1 AS a"), query(ENDLESS), query("SELECT 2")],
            10,
            1000,
            deadline,
            cancelled,
        )
        .unwrap();
    assert_eq!(
        json(&run_read(&mut reader, &["SELECT 3 AS a"])[0]),
        r#"[{"a":3}]"#
    );
    results
}

#[test]
fn endless_query_stops_at_deadline_or_cancellation() {
    let cancelled = Arc::new(AtomicBool::new(false));
    let results = endless(Duration::from_millis(200), &cancelled);
    assert_eq!(json(&results[0]), r#"[{"a":1}]"#);
    for late in &results[1..] {
        assert_eq!(late.as_ref().unwrap_err().code, SqlCode::DeadlineExceeded);
    }
    let canceller = std::thread::spawn({
        let cancelled = cancelled.clone();
        move || {
            std::thread::park_timeout(Duration::from_millis(50));
            cancelled.store(true, Ordering::Relaxed);
        }
    });
    let results = endless(Duration::from_secs(60), &cancelled);
    canceller.join().unwrap();
    assert!(results[1].is_err() && results[2].is_err());
}

#[test]
fn caps_are_shared_by_all_queries() {
    let mut reader = Reader::empty().unwrap();
    let numbers = "WITH RECURSIVE c(x) AS (SELECT 1 UNION ALL SELECT x + 1 FROM c LIMIT 1000000)
         SELECT x FROM c";
    let queries = vec![
        Query {
            sql: numbers.to_owned(),
            args: vec![],
            own: false
        };
        3
    ];
    let deadline = Instant::now() + Duration::from_secs(60);
    let cancelled = Arc::new(AtomicBool::new(false));
    let results = reader
        .run(&queries, 100, 1500, deadline, &cancelled)
        .unwrap();
    let summary = |at: usize| {
        let rows: &Rows = results[at].as_ref().unwrap();
        (rows.count, rows.truncated)
    };
    assert_eq!(summary(0), (100, true));
    assert!(summary(1).0 < 80 && summary(1).1);
    assert!(summary(2).0 < 3 && summary(2).1);
    let bytes: usize = results.iter().flatten().map(|r| r.json.len()).sum();
    assert!(bytes <= 1502, "{bytes}");
}

#[test]
fn a_damaged_page_is_a_fault() {
    let (_dir, path) = file(
        "PRAGMA journal_mode = DELETE; CREATE TABLE t(a);
         WITH RECURSIVE c(x) AS (SELECT 1 UNION ALL SELECT x + 1 FROM c LIMIT 9999)
         INSERT INTO t SELECT hex(x) FROM c",
    );
    let mut bytes = std::fs::read(&path).unwrap();
    bytes[4096 * 5..4096 * 6].fill(0xa5);
    std::fs::write(&path, bytes).unwrap();
    let mut reader = Reader::open(&path).unwrap();
    let query = Query {
        sql: "SELECT sum(length(a)) FROM t".to_owned(),
        args: vec![],
        own: false,
    };
    let deadline = Instant::now() + Duration::from_secs(10);
    let cancelled = Arc::new(AtomicBool::new(false));
    let fault = reader
        .run(&[query], 10, 1000, deadline, &cancelled)
        .unwrap_err();
    assert!(matches!(fault, EngineFault::Damaged(_)), "{fault:?}");
}

/// Running out of memory ends the read transaction, and later queries must not see a different snapshot.
#[test]
fn queries_after_an_out_of_memory_error_are_not_run() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("a.db");
    drop(crate::Writer::open(&path, false).unwrap());
    let columns = vec!["hex(zeroblob(500000)) || random()"; 100].join(", ");
    let queries = [
        "SELECT 1 AS a".to_owned(),
        format!("SELECT {columns} FROM sqlite_schema"),
        "SELECT 2 AS a".to_owned(),
    ]
    .map(|sql| Query {
        sql,
        args: vec![],
        own: false,
    });
    let mut reader = Reader::open(&path).unwrap();
    for _ in 0..2 {
        let deadline = Instant::now() + std::time::Duration::from_secs(60);
        let cancelled = Arc::new(AtomicBool::new(false));
        let results = reader
            .run(&queries, 10, 1 << 20, deadline, &cancelled)
            .unwrap();
        let codes: Vec<_> = results
            .iter()
            .map(|result| result.as_ref().err().map(|error| error.code))
            .collect();
        assert_eq!(
            codes,
            [
                None,
                Some(SqlCode::PayloadTooLarge),
                Some(SqlCode::PayloadTooLarge)
            ]
        );
    }
}

/// A schema change invalidates a reader's cached estimates.
#[test]
fn redefined_view_is_checked_again() {
    let (_dir, path) = file("CREATE TABLE t(a); CREATE VIEW v AS SELECT a FROM t");
    let mut reader = Reader::open(&path).unwrap();
    let long = format!(
        "SELECT a FROM v WHERE a IN (SELECT a FROM v){}",
        " OR a = 1".repeat(100)
    );
    let sql = long.as_str();
    for _ in 0..3 {
        assert!(run_read(&mut reader, &[sql])[0].is_ok());
    }
    let writer = rusqlite::Connection::open(&path).unwrap();
    let columns = vec!["a"; 30_000].join("+");
    writer
        .execute_batch(&format!(
            "DROP VIEW v; CREATE VIEW v AS SELECT a FROM t WHERE a IN ({}) OR a IN ({})",
            columns.replace('+', ","),
            columns.replace('+', ",")
        ))
        .unwrap();
    let error = run_read(&mut reader, &[sql]).remove(0).unwrap_err();
    assert!(error.message.contains("50000 columns"), "{error}");
    writer
        .execute_batch("DROP VIEW v; CREATE VIEW v AS SELECT a FROM t")
        .unwrap();
    assert!(run_read(&mut reader, &[sql])[0].is_ok());
    let mut views = "CREATE VIEW v0 AS SELECT a FROM t;".to_owned();
    for n in 1..20 {
        views += &format!(
            "CREATE VIEW v{n} AS SELECT a FROM v{} UNION ALL SELECT a FROM v{};",
            n - 1,
            n - 1
        );
    }
    writer
        .execute_batch(&format!(
            "DROP VIEW v; {views} CREATE VIEW v AS SELECT a FROM v19"
        ))
        .unwrap();
    let error = run_read(&mut reader, &[sql]).remove(0).unwrap_err();
    assert_eq!(error.code, SqlCode::PayloadTooLarge, "{error}");
}

#[test]
fn introspection_skips_the_tables_of_the_platform() {
    let (_dir, path) = file(
        "CREATE TABLE t(a REFERENCES t); CREATE INDEX i ON t(a); CREATE INDEX _orama_i ON _orama_state(hash)",
    );
    let mut reader = Reader::open(&path).unwrap();
    for (pragma, name) in [
        ("table_info", "t"),
        ("table_xinfo", "t"),
        ("table_list", "t"),
        ("index_list", "t"),
        ("foreign_key_list", "t"),
        ("index_info", "i"),
    ] {
        let joined = format!("SELECT m.name FROM sqlite_master m, pragma_{pragma}(m.name)");
        let direct = format!("PRAGMA {pragma}('_orama_state')");
        // The second run of a statement comes from the cache.
        let results = run_read(&mut reader, &[&joined, &direct, &direct]);
        let expected = format!(r#"[{{"name":"{name}"}}]"#);
        assert_eq!(json(&results[0]), expected, "{pragma}");
        assert_eq!([json(&results[1]), json(&results[2])], ["[]"; 2]);
    }
}

#[test]
fn array_rows_keep_types_and_equal_column_names() {
    let mut reader = Reader::empty().unwrap();
    let sql = "\0SELECT 'AP8=' a, x'00ff' a, -1e999 b, 9007199254740993 c, NULL d";
    let results = run_read(&mut reader, &[sql, "\0SELECT 1 a, 2 a WHERE 0"]);
    assert_eq!(
        json(&results[0]),
        r#"[["AP8=",{"blob":"AP8="},-1e999,9007199254740993,null]]"#
    );
    assert_eq!(json(&results[1]), "[]");
    assert_eq!(results[1].as_ref().unwrap().columns, ["a", "a"]);
}

#[test]
fn a_missing_platform_table_is_no_fault_while_the_schema_changes() {
    let (_dir, path) = file("CREATE TABLE t(a)");
    let mut reader = Reader::open(&path).unwrap();
    let migration = std::thread::spawn(move || {
        let conn = rusqlite::Connection::open(path).unwrap();
        conn.pragma_update(None, "synchronous", "OFF").unwrap();
        for number in 0..1_000 {
            conn.execute_batch(&format!("CREATE TABLE t{number}(a)"))
                .unwrap();
        }
    });
    let queries = [Query {
        sql: "SELECT id FROM _orama_objects".into(),
        args: Vec::new(),
        own: true,
    }];
    while !migration.is_finished() {
        let deadline = Instant::now() + Duration::from_secs(60);
        let results = reader.run(&queries, 1, 1 << 10, deadline, &Arc::default());
        let error = results.unwrap().remove(0).unwrap_err();
        assert_eq!(error.message, "no such table: _orama_objects");
    }
    migration.join().unwrap();
}
