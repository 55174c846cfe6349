//! The memory limit of a statement, and the step cost of allocations.

use super::*;

const MIB: u64 = 1 << 20;

/// `n` values of a megabyte each, all different.
fn values(n: usize) -> String {
    let values: Vec<String> = (0..n)
        .map(|at| format!("hex(zeroblob(500000)) || {at}"))
        .collect();
    values.join(", ")
}

/// Asserts that the statement was rejected and freed its memory.
fn rejected_cleanly<T: std::fmt::Debug>(outcome: Result<T, Failure>, max: u64) -> SqlError {
    let error = rejected(outcome);
    let (peak, leaked) = raw::last_watched();
    assert!(peak <= max, "{peak} bytes");
    assert_eq!(leaked, 0, "leaked bytes");
    error
}

#[test]
fn a_row_of_many_large_values_is_rejected() {
    let db = TestFile::new();
    let conn = db.writer();
    entry(&conn, 1, "CREATE TABLE t (id INTEGER PRIMARY KEY, a)").unwrap();
    for sql in [
        format!("SELECT {}", values(300)),
        format!("INSERT INTO t (a) SELECT length(max({}))", values(200)),
        // A thousand aggregates of moderate size.
        format!(
            "WITH RECURSIVE c(x) AS (SELECT 1 UNION ALL SELECT x + 1 FROM c LIMIT 200)
             SELECT {} FROM c",
            (0..1000)
                .map(|at| format!("group_concat(hex(zeroblob(500)), x + {at})"))
                .collect::<Vec<_>>()
                .join(", ")
        ),
        // Each constant is computed once, into its own register.
        format!(
            "SELECT {} FROM t",
            (0..3000)
                .map(|at| format!("(a > hex(zeroblob({})))", 40000 + at))
                .collect::<Vec<_>>()
                .chunks(50)
                .map(|chunk| format!("({})", chunk.join(" + ")))
                .collect::<Vec<_>>()
                .join(" + ")
        ),
    ] {
        let error = rejected_cleanly(entry(&conn, 2, &sql), MEMORY_WRITE_MAX);
        let start = &sql[..60];
        assert_eq!(error.code, SqlCode::PayloadTooLarge, "{start}: {error}");
        assert!(error.message.contains("128 MiB"), "{error}");
        entry(&conn, 3, "INSERT INTO t (a) VALUES (1)").unwrap();
    }

    let reader = db.reader();
    let sql = format!("SELECT {}", values(300));
    let error = rejected_cleanly(read(&reader, &sql), MEMORY_READ_MAX);
    assert_eq!(error.code, SqlCode::PayloadTooLarge, "{error}");
    assert!(error.message.contains("64 MiB"), "{error}");
    let rows = read(&reader, "SELECT count(*) FROM t").unwrap();
    assert_eq!(rows, [[Value::Integer(4)]]);
}

#[test]
fn typical_uses_of_large_values_succeed() {
    let db = TestFile::new();
    let conn = db.writer();
    entry(&conn, 1, "CREATE TABLE t (id INTEGER PRIMARY KEY, a)").unwrap();
    let large_quota = SqlLimits {
        pages: 100_000,
        ..LIMITS
    };
    let blob = [Value::Blob(vec![7; MIB as usize - 4096])];
    for number in 2..52 {
        let insert = ("INSERT INTO t (a) VALUES (?1)", &blob[..]);
        entry_with(&conn, number, &large_quota, &[insert]).unwrap();
    }
    for (number, sql) in [
        "CREATE TABLE u AS SELECT * FROM t",
        "INSERT INTO t (a) SELECT a FROM u",
        "UPDATE u SET a = a || ''",
        "CREATE INDEX i ON u (a)",
        "DELETE FROM u",
        "SELECT length(group_concat(hex(substr(a, 1, 4500)))) FROM t",
        "SELECT length(json_group_array(hex(substr(a, 1, 4500)))) FROM t",
        "SELECT a FROM t LIMIT 3",
        "SELECT length(a) FROM t ORDER BY a, id LIMIT 3",
        "DROP TABLE t",
    ]
    .into_iter()
    .enumerate()
    {
        let result = entry_with(&conn, 60 + number as u64, &large_quota, &[(sql, &[])]);
        result.unwrap_or_else(|error| panic!("{sql}: {error:?}"));
        assert_eq!(raw::last_watched().1, 0, "{sql}");
    }
}

/// A statement fails at the same allocation and step, regardless of the connection's history.
#[test]
fn memory_limit_is_equal_on_fresh_and_warm_connections() {
    let warm_file = TestFile::new();
    let fresh_file = TestFile::new();
    // While this connection is open, a new one need not read the whole write-ahead log to rebuild its index.
    let _idle = fresh_file.writer();
    let warm = warm_file.writer();
    warm.memory.set(raw::Allowance {
        bytes: u64::MAX,
        kind: raw::StatementKind::Write,
    });
    let mut number = 0;
    let mut outcomes = std::collections::HashSet::new();
    let mut run_on_both = |sql: &str, bytes: u64, steps: u64| {
        number += 1;
        let run = |conn: &Connection| {
            let kind = raw::StatementKind::Write;
            conn.memory.set(raw::Allowance { bytes, kind });
            let limits = SqlLimits { steps, ..LIMITS };
            let result = entry_with(conn, number, &limits, &[(sql, &[])])
                .map_err(|failure| format!("{failure:?}"));
            (result, meter::left(), raw::last_watched())
        };
        let first = run(&warm);
        assert_eq!(
            first,
            run(&fresh_file.writer()),
            "{sql} with {bytes} and {steps}"
        );
        outcomes.insert((first.0.is_ok(), first.1));
        first.0.is_ok()
    };
    for sql in [
        "CREATE TABLE t (id INTEGER PRIMARY KEY, a, b UNIQUE)",
        "CREATE TABLE log (a)",
        "CREATE TRIGGER tr AFTER UPDATE ON t BEGIN INSERT INTO log VALUES (old.a || new.a); END",
        "WITH RECURSIVE c(x) AS (SELECT 1 UNION ALL SELECT x + 1 FROM c LIMIT 40)
         INSERT INTO t SELECT x, hex(randomblob(x * 2000)), hex(randomblob(x * 700)) FROM c",
    ] {
        assert!(run_on_both(sql, MEMORY_WRITE_MAX, LIMITS.steps), "{sql}");
    }
    // How a buffer grows depends on how it began.
    let printf = format!(
        "SELECT length(printf('{}', {})) FROM t WHERE id < 4",
        "%s".repeat(180),
        vec!["substr(a, id, 131)"; 180].join(", ")
    );
    let statements = [
        printf.as_str(),
        "WITH RECURSIVE c(x) AS (SELECT 1 UNION ALL SELECT x + 1 FROM c LIMIT 100000)
         SELECT length(group_concat('yyy', '')) FROM c",
        "SELECT length(json_group_array(json_array(id, b))) FROM t WHERE id < 10",
        "SELECT a, b FROM t ORDER BY b",
        "SELECT DISTINCT substr(a, 1, 30000) FROM t",
        "UPDATE t SET a = a || 'x' WHERE id % 2",
        "UPDATE OR FAIL t SET a = b, b = a",
        "INSERT INTO t (a, b) SELECT a, a || 'z' FROM t WHERE id > 30",
        "INSERT OR ROLLBACK INTO t (a, b) SELECT b, b FROM t WHERE id > 20",
        "DELETE FROM t WHERE id % 7 = 0 RETURNING a",
        "CREATE TABLE v AS SELECT a FROM t",
        "CREATE INDEX i ON t (a, b)",
        "ANALYZE",
        "SELECT count(*) FROM t AS x JOIN t AS y ON x.a = y.a || 'q'",
        "DROP INDEX i",
        "DROP TABLE v",
        "SELECT printf('%.*c', 500000, 'x') || hex(zeroblob(200000))",
        "SELECT group_concat(a) OVER (ORDER BY id ROWS 2 PRECEDING) FROM t",
    ];
    for sql in statements {
        // Run other statements to fill the connection's caches.
        for at in 0..30 {
            let other = format!("SELECT {at}, length(a), (SELECT b) FROM t WHERE id = {at}");
            entry(&warm, 1_000_000, &other).unwrap();
        }
        for bytes in (0..8).map(|power| (9 << 10) * 3_u64.pow(power)) {
            run_on_both(sql, bytes, LIMITS.steps);
        }
        for steps in (0..8).map(|power| 300 * 5_u64.pow(power)) {
            run_on_both(sql, MEMORY_WRITE_MAX, steps);
        }
        run_on_both(sql, MEMORY_WRITE_MAX, LIMITS.steps);
    }
    assert!(
        outcomes.len() > 80,
        "only {} distinct outcomes",
        outcomes.len()
    );
    assert_eq!(
        read(
            &warm_file.reader(),
            "SELECT count(*), sum(length(a)) FROM t"
        )
        .unwrap(),
        read(
            &fresh_file.reader(),
            "SELECT count(*), sum(length(a)) FROM t"
        )
        .unwrap(),
    );
}

/// Moving megabytes in a few steps is charged by size.
#[test]
fn allocated_bytes_cost_steps() {
    let db = TestFile::new();
    let conn = db.writer();
    entry(&conn, 1, "CREATE TABLE t (id INTEGER PRIMARY KEY, a)").unwrap();
    let cost = |number: u64, sql: &str| {
        entry(&conn, number, sql).unwrap();
        LIMITS.steps - meter::left()
    };
    let small = cost(2, "INSERT INTO t (a) VALUES (hex(zeroblob(50)))");
    let large = cost(3, "INSERT INTO t (a) VALUES (hex(zeroblob(500000)))");
    assert!(small < 10, "{small}");
    assert!(large > 2 * 1_000_000 / meter::BYTES_PER_STEP, "{large}");

    // Each of these steps allocates a megabyte.
    let endless = "WITH RECURSIVE c(x) AS (SELECT 1 UNION ALL SELECT x + 1 FROM c)
         SELECT sum(length(hex(zeroblob(500000 + x % 2)) || x)) FROM c";
    let error = rejected_cleanly(entry(&conn, 4, endless), 4 * MIB);
    assert_eq!(error.code, SqlCode::DeadlineExceeded, "{error}");
    assert!(error.message.contains("20000000 steps"), "{error}");

    // Each of many short statements pays for itself.
    let one = cost(5, "SELECT hex(zeroblob(50000))");
    let ten = [("SELECT hex(zeroblob(50000))", &[][..]); 10];
    entry_with(&conn, 6, &LIMITS, &ten).unwrap();
    assert_eq!(LIMITS.steps - meter::left(), 10 * one);
    let one_step_short = SqlLimits {
        steps: 10 * one - 1,
        ..LIMITS
    };
    let error = rejected(entry_with(&conn, 7, &one_step_short, &ten));
    assert_eq!(error.code, SqlCode::DeadlineExceeded);
}

/// Sorts count against the memory of all reads until they end.
#[test]
fn scratch_files_of_reads_are_counted_together() {
    let db = TestFile::new();
    drop(db.writer());
    let conn = db.reader();
    let sort = "WITH RECURSIVE c(x) AS (SELECT 1 UNION ALL SELECT x + 1 FROM c LIMIT 20)
         SELECT x, zeroblob(500000) AS b FROM c ORDER BY x % 7";
    let deadline = Instant::now() + Duration::from_secs(60);
    conn.begin_read(deadline, Arc::new(AtomicBool::new(false)));
    {
        let mut statement = conn.prepare(sort).unwrap();
        let mut rows = statement.raw_query();
        assert!(rows.next().unwrap().is_some());
        // Only a lower bound, because concurrent tests share the counter.
        assert!(raw::read_memory() >= 8 * MIB, "{}", raw::read_memory());
    }
    conn.end_read();
}

/// "Out of memory" is a fault only if a system allocation failed and our allocator denied none.
#[test]
fn host_out_of_memory_is_a_replica_fault() {
    use rusqlite::ffi;
    let db = TestFile::new();
    let conn = db.writer();
    let no_memory = || rusqlite::Error::SqliteFailure(ffi::Error::new(ffi::SQLITE_NOMEM), None);
    let after_a_failed_allocation = || {
        raw::note_failed_allocation();
        no_memory()
    };
    let fault = conn.failure(after_a_failed_allocation());
    assert!(
        matches!(fault, Failure::Fault(EngineFault::Io(_))),
        "{fault:?}"
    );
    // No allocation failed, so this is SQLite's own limit.
    let sqlite_limit = conn.failure(no_memory());
    assert!(
        matches!(sqlite_limit, Failure::Statement(_)),
        "{sqlite_limit:?}"
    );
    conn.denied.set(Some(raw::Denied::Statement));
    let rejected = conn.failure(no_memory());
    assert!(matches!(rejected, Failure::Statement(_)), "{rejected:?}");
    let again = conn.failure(after_a_failed_allocation());
    assert!(
        matches!(again, Failure::Fault(_)),
        "a denial applies to only one error: {again:?}"
    );
    // Corruption takes precedence over a denial.
    conn.denied.set(Some(raw::Denied::Statement));
    let corrupt = rusqlite::Error::SqliteFailure(ffi::Error::new(ffi::SQLITE_CORRUPT), None);
    let damaged = conn.failure(corrupt);
    assert!(
        matches!(damaged, Failure::Fault(EngineFault::Damaged(_))),
        "{damaged:?}"
    );
    // A denial fails the statement even if SQLite continued.
    conn.denied.set(Some(raw::Denied::Statement));
    assert!(matches!(
        conn.verify_statement(),
        Err(Failure::Statement(_))
    ));
    conn.verify_statement().unwrap();
}
