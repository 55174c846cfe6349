//! The statements that writes and reads allow.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::{Duration, Instant};

use orama_proto::Timestamp;
use orama_proto::sql::{SqlLimits, SqlRules, Stamp};

use super::super::connection::{Connection, Failure};
use super::functions::{ALTER_FUNCTIONS, FUNCTIONS, READ_FUNCTIONS};
use super::*;

const SCHEMA: &str = "CREATE TABLE t (id INTEGER PRIMARY KEY AUTOINCREMENT, a, b);
    CREATE INDEX i ON t (a);
    CREATE VIEW v AS SELECT a FROM t;
    CREATE VIEW sneaky AS SELECT hash FROM _orama_state;
    CREATE VIEW versions AS SELECT sqlite_version();
    ANALYZE;";

const ALLOWED: &str = "";
const RESERVED: &str = "_orama_ are reserved";
const CHANGES_DATABASE: &str = "changes the database";

/// A statement, its expected error in a write, and its expected error in a read.
#[rustfmt::skip]
const CASES: &[(&str, &str, &str)] = &[
    ("SELECT * FROM t", ALLOWED, ALLOWED),
    ("INSERT INTO t (a) VALUES (1) RETURNING id", ALLOWED, CHANGES_DATABASE),
    ("UPDATE t SET a = 1", ALLOWED, CHANGES_DATABASE),
    ("DELETE FROM t", ALLOWED, CHANGES_DATABASE),
    ("WITH x AS (SELECT 1 AS n) SELECT n FROM x", ALLOWED, ALLOWED),
    ("WITH RECURSIVE c(x) AS (SELECT 1 UNION ALL SELECT x + 1 FROM c LIMIT 3) SELECT x FROM c", ALLOWED, ALLOWED),
    ("CREATE TABLE u (a)", ALLOWED, CHANGES_DATABASE),
    ("CREATE TABLE u AS SELECT * FROM t", ALLOWED, CHANGES_DATABASE),
    ("CREATE INDEX j ON t (b)", ALLOWED, CHANGES_DATABASE),
    ("CREATE TRIGGER tr AFTER INSERT ON t BEGIN DELETE FROM t; SELECT 1; END", ALLOWED, CHANGES_DATABASE),
    ("CREATE VIEW w AS SELECT 1", ALLOWED, CHANGES_DATABASE),
    ("ALTER TABLE t RENAME TO s", ALLOWED, CHANGES_DATABASE),
    ("ALTER TABLE t RENAME COLUMN b TO c", ALLOWED, CHANGES_DATABASE),
    ("ALTER TABLE t ADD COLUMN c DEFAULT 1", ALLOWED, CHANGES_DATABASE),
    ("ALTER TABLE t DROP COLUMN b", ALLOWED, CHANGES_DATABASE),
    ("ALTER TABLE t ADD COLUMN log TEXT CHECK (length(log) < 9)", ALLOWED, CHANGES_DATABASE),
    ("ALTER TABLE t ADD COLUMN log_id INTEGER REFERENCES log (id)", ALLOWED, CHANGES_DATABASE),
    ("ALTER TABLE t ADD COLUMN c CHECK (total_changes() > 9)", "can differ between nodes", CHANGES_DATABASE),
    ("ALTER TABLE t ADD COLUMN c AS (\"LN\" /* ) */ (a))", "can differ between nodes", CHANGES_DATABASE),
    ("ALTER TABLE t ADD CHECK (random() % 2 = 0)", "cannot be added", CHANGES_DATABASE),
    ("ALTER TABLE t ALTER COLUMN b SET NOT NULL", "cannot be added", CHANGES_DATABASE),
    ("DROP TABLE t", ALLOWED, CHANGES_DATABASE),
    ("DROP INDEX i", ALLOWED, CHANGES_DATABASE),
    ("ANALYZE", ALLOWED, CHANGES_DATABASE),
    ("ANALYZE t", ALLOWED, CHANGES_DATABASE),
    ("REINDEX", ALLOWED, CHANGES_DATABASE),
    ("REINDEX t", ALLOWED, CHANGES_DATABASE),
    ("/* a */ -- b\n ; EXPLAIN SELECT 1", "EXPLAIN", ALLOWED),
    (" \x0bEXPLAIN SELECT 1", "EXPLAIN", ALLOWED),
    ("EXPLAIN QUERY PLAN SELECT * FROM t", "EXPLAIN", ALLOWED),
    ("EXPLAIN QUERY PLAN UPDATE t SET a = 1 WHERE b = 2", "EXPLAIN", ALLOWED),
    ("EXPLAIN DELETE FROM t", "EXPLAIN", ALLOWED),
    ("EXPLAIN DROP TABLE t", "EXPLAIN", CHANGES_DATABASE),
    ("EXPLAIN UPDATE _orama_state SET applied = 0", "EXPLAIN", RESERVED),

    // Statements that affect other files, the connection or the transaction.
    ("ATTACH 'x.db' AS x", "ATTACH", "ATTACH"),
    ("DETACH main", "ATTACH", "ATTACH"),
    ("VACUUM", "VACUUM", "VACUUM"),
    ("VACUUM INTO 'x.db'", "VACUUM", "VACUUM"),
    // VACUUM is detected after any prefix that SQLite skips. `Vacuum_1` has always been rejected as VACUUM.
    (";\u{feff};/*/ ; */\x0c--*/\r\n\x0bVacuum_1", "VACUUM", "VACUUM"),
    ("; -- VACUUM\n \u{feff}/* VACUUM", "no statement", "no statement"),
    ("BEGIN", "SAVEPOINT are not", "SAVEPOINT are not"),
    ("COMMIT", "SAVEPOINT are not", "SAVEPOINT are not"),
    ("END", "SAVEPOINT are not", "SAVEPOINT are not"),
    ("ROLLBACK", "SAVEPOINT are not", "SAVEPOINT are not"),
    ("SAVEPOINT s", "SAVEPOINT are not", "SAVEPOINT are not"),
    ("RELEASE entry", "SAVEPOINT are not", "SAVEPOINT are not"),
    ("ROLLBACK TO entry", "SAVEPOINT are not", "SAVEPOINT are not"),
    ("CREATE TEMP TABLE u (a)", "temporary", "temporary"),
    ("CREATE TEMP VIEW u AS SELECT 1", "temporary", "temporary"),
    ("CREATE TEMP TRIGGER tr AFTER INSERT ON t BEGIN SELECT 1; END", "temporary", "temporary"),
    ("CREATE TABLE temp.u (a)", "temporary", "temporary"),
    ("CREATE TABLE TEMP.u AS SELECT 1", "temporary", "temporary"),
    ("CREATE VIEW temp.u AS SELECT 1", "temporary", "temporary"),
    ("CREATE TRIGGER temp.tr AFTER INSERT ON t BEGIN SELECT 1; END", "temporary", CHANGES_DATABASE),
    ("CREATE VIRTUAL TABLE u USING fts5(a)", ALLOWED, CHANGES_DATABASE),
    ("CREATE VIRTUAL TABLE temp.u USING fts5(a)", "temporary", "temporary"),
    ("CREATE VIRTUAL TABLE _orama_u USING fts5(a)", RESERVED, CHANGES_DATABASE),
    ("CREATE VIRTUAL TABLE u USING fts4(a)", "virtual", CHANGES_DATABASE),
    ("CREATE VIRTUAL TABLE u USING rtree(a, b, c)", "virtual", CHANGES_DATABASE),
    ("SELECT load_extension('x')", "load_extension", "load_extension"),
    ("SELECT fts3_tokenizer('simple')", "fts3_tokenizer", "fts3_tokenizer"),
    ("SELECT * FROM dbstat", "dbstat", "dbstat"),
    ("SELECT count(*) FROM dbstat", "dbstat", "dbstat"),
    ("SELECT * FROM sqlite_dbpage", "sqlite_dbpage", "sqlite_dbpage"),
    ("SELECT * FROM sqlite_temp_master", ALLOWED, ALLOWED),

    // The platform's tables.
    ("SELECT * FROM _orama_state", RESERVED, RESERVED),
    ("SELECT count(*) FROM _ORAMA_state", RESERVED, RESERVED),
    ("SELECT * FROM main.\"_Orama_State\"", RESERVED, RESERVED),
    ("SELECT * FROM sneaky", RESERVED, RESERVED),
    ("SELECT (SELECT hash FROM _orama_state)", RESERVED, RESERVED),
    ("UPDATE _orama_state SET applied = 0", RESERVED, RESERVED),
    ("DELETE FROM _orama_state", RESERVED, RESERVED),
    ("INSERT INTO _orama_state VALUES (2, 0, x'', 1)", RESERVED, RESERVED),
    ("DROP TABLE _orama_state", RESERVED, CHANGES_DATABASE),
    ("ALTER TABLE _orama_state RENAME TO s", RESERVED, RESERVED),
    ("ALTER TABLE _orama_state ADD COLUMN c", RESERVED, RESERVED),
    ("CREATE INDEX j ON _orama_state (hash)", RESERVED, CHANGES_DATABASE),
    ("CREATE TRIGGER tr AFTER UPDATE ON _orama_state BEGIN SELECT 1; END", RESERVED, RESERVED),
    ("CREATE TABLE _orama_x (a)", RESERVED, CHANGES_DATABASE),
    ("CREATE INDEX _orama_i ON t (a)", RESERVED, CHANGES_DATABASE),
    ("CREATE VIEW _orama_v AS SELECT 1", RESERVED, CHANGES_DATABASE),
    // A read gets no rows.
    ("PRAGMA table_info(_orama_state)", RESERVED, ALLOWED),
    ("PRAGMA index_list(_orama_state)", RESERVED, ALLOWED),
    ("PRAGMA quick_check(_orama_state)", RESERVED, RESERVED),

    // SQLite's own tables.
    ("SELECT name FROM sqlite_schema", ALLOWED, ALLOWED),
    ("SELECT * FROM sqlite_sequence", ALLOWED, ALLOWED),
    ("UPDATE sqlite_sequence SET seq = 7", ALLOWED, CHANGES_DATABASE),
    ("DELETE FROM sqlite_schema", "may not be modified", "sqlite"),
    ("UPDATE sqlite_master SET sql = ''", "may not be modified", "sqlite"),
    ("SELECT * FROM sqlite_stat1", ALLOWED, ALLOWED),
    ("UPDATE sqlite_stat1 SET stat = '1 1'", "use ANALYZE", CHANGES_DATABASE),
    ("INSERT INTO sqlite_stat1 VALUES ('t', 'i', '1 1')", "use ANALYZE", CHANGES_DATABASE),
    ("DELETE FROM sqlite_stat1", "use ANALYZE", CHANGES_DATABASE),
    ("DROP TABLE sqlite_stat1", "use ANALYZE", CHANGES_DATABASE),

    // PRAGMA.
    ("PRAGMA table_info(t)", "ask it with a query", ALLOWED),
    // Authorized only when it runs; see below.
    ("SELECT * FROM pragma_table_info('t')", ALLOWED, ALLOWED),
    ("PRAGMA table_list", "ask it with a query", ALLOWED),
    ("PRAGMA index_list(t)", ALLOWED, ALLOWED),
    ("PRAGMA foreign_key_check", ALLOWED, ALLOWED),
    ("PRAGMA user_version", ALLOWED, ALLOWED),
    ("PRAGMA user_version = 3", ALLOWED, CHANGES_DATABASE),
    ("PRAGMA page_count", "not allowed here", ALLOWED),
    ("PRAGMA foreign_keys", "not allowed here", ALLOWED),
    ("PRAGMA foreign_keys = OFF", "first of a transaction's ops", CHANGES_DATABASE),
    ("PRAGMA foreign_keys = ON", "first of a transaction's ops", CHANGES_DATABASE),
    ("PRAGMA defer_foreign_keys = ON", ALLOWED, CHANGES_DATABASE),
    ("PRAGMA defer_foreign_keys(1)", ALLOWED, CHANGES_DATABASE),
    ("PRAGMA defer_foreign_keys = OFF", "not allowed here", CHANGES_DATABASE),
    ("PRAGMA defer_foreign_keys", "not allowed here", "not allowed here"),
    ("PRAGMA application_id = -7", ALLOWED, CHANGES_DATABASE),
    ("PRAGMA writable_schema = ON", "not allowed here", "not allowed here"),
    ("PRAGMA recursive_triggers = ON", "not allowed here", "not allowed here"),
    ("PRAGMA query_only = OFF", "not allowed here", "not allowed here"),
    ("PRAGMA case_sensitive_like = ON", "not allowed here", "not allowed here"),
    ("PRAGMA max_page_count = 1000000", "not allowed here", "not allowed here"),
    ("PRAGMA database_list", "not allowed here", "not allowed here"),
    ("PRAGMA wal_checkpoint", "not allowed here", "not allowed here"),
    ("PRAGMA optimize", "not allowed here", "not allowed here"),
    ("PRAGMA temp_store_directory = '/x'", "not allowed here", "not allowed here"),

    // Functions whose results may differ between nodes.
    ("SELECT floor(1.5), ceil(a), trunc(-1.5), sqrt(2), mod(7, 3), pi() FROM t", ALLOWED, ALLOWED),
    ("SELECT pow(2, 0.5), ln(2)", "can differ between nodes", ALLOWED),
    ("SELECT sqlite_version()", "can differ between nodes", ALLOWED),
    ("SELECT * FROM versions", "can differ between nodes", ALLOWED),
    ("SELECT sqlite_source_id()", "can differ between nodes", ALLOWED),
    ("SELECT total_changes()", "can differ between nodes", ALLOWED),
    ("SELECT changes(), last_insert_rowid(), random(), datetime('now')", ALLOWED, ALLOWED),
    ("SELECT json_extract('{\"a\":1}', '$.a'), '{}' ->> '$.a', value FROM json_each('[1]')", ALLOWED, ALLOWED),
    ("SELECT a LIKE 'x', a GLOB 'y', a || 'z', sum(a) OVER (ORDER BY id) FROM t", ALLOWED, ALLOWED),
    ("SELECT sqlite_rename_table(1, 2, 3, 4, 5, 6, 7)", "not allowed", "not allowed"),
];

fn verdict<T>(outcome: Result<T, Failure>) -> String {
    match outcome {
        Ok(_) => String::new(),
        Err(Failure::Statement(error)) => error.message,
        Err(Failure::Fault(fault)) => format!("FAULT {fault}"),
    }
}

#[test]
fn statements_are_allowed_or_rejected_as_listed() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("t.db");
    let writer = Connection::writer(&path).unwrap();
    writer.sql().execute_batch(SCHEMA).unwrap();
    let reader = Connection::reader(&path).unwrap();
    let stamp = Stamp {
        clock: Timestamp(1),
        seed: [0; 16],
        rules: SqlRules::NEWEST,
    };
    let limits = SqlLimits {
        pages: 1000,
        steps: 1_000_000,
    };
    let mut mismatches = Vec::new();
    let mut check = |mode: &str, sql: &str, result: &str, expected: &str| {
        if result.contains(expected) && (expected.is_empty() == result.is_empty()) {
            return;
        }
        mismatches.push(format!("{mode}: {sql}: `{result}`, expected `{expected}`"));
    };
    for (sql, write, read) in CASES {
        writer.begin_entry(&stamp, &limits).unwrap();
        check("write", sql, &verdict(writer.prepare(sql)), write);
        writer.end_entry();
        let deadline = Instant::now() + Duration::from_secs(10);
        reader.begin_read(deadline, Arc::new(AtomicBool::new(false)));
        check("read", sql, &verdict(reader.prepare(sql)), read);
        reader.end_read();
    }
    assert!(mismatches.is_empty(), "{}", mismatches.join("\n"));
}

#[test]
fn pragma_rejection_matches_the_authorizer() {
    let pragmas = CASES
        .iter()
        .filter(|(sql, write, _)| sql.starts_with("PRAGMA") && *write != RESERVED);
    for (sql, write, _) in pragmas {
        let rejected = pragma_rejection(sql);
        assert_eq!(rejected.is_none(), write.is_empty(), "{sql}: {rejected:?}");
        assert!(rejected.unwrap_or_default().contains(write), "{sql}");
    }
    for sql in [
        "SELECT 1",
        "/* a */ pragma main . \"user_version\" = 3",
        "PRAGMA defer_foreign_keys = 'on'",
        "",
    ] {
        assert_eq!(pragma_rejection(sql), None, "{sql}");
    }
}

/// The names that SQLite generates for the columns of a view must not be stored.
#[test]
fn column_pragmas_are_rejected_in_writes() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("t.db");
    let writer = Connection::writer(&path).unwrap();
    writer.sql().execute_batch(SCHEMA).unwrap();
    let stamp = Stamp {
        clock: Timestamp(1),
        seed: [0; 16],
        rules: SqlRules::NEWEST,
    };
    let limits = SqlLimits {
        pages: 1000,
        steps: 1_000_000,
    };
    for table in ["table_info", "table_list", "table_xinfo"] {
        writer.begin_entry(&stamp, &limits).unwrap();
        let sql = format!("SELECT name FROM pragma_{table}('t')");
        let mut statement = writer.prepare(&sql).unwrap();
        let outcome = writer.run_tenant(|| statement.raw_query().next().map(drop));
        let result = verdict(outcome.map_err(|error| writer.failure(error)));
        assert!(result.contains("ask it with a query"), "{result}");
        drop(statement);
        writer.end_entry();
    }
}

/// A function that a new SQLite adds must be reviewed and listed.
#[test]
fn every_sqlite_function_is_classified() {
    const REJECTED: &[&str] = &[
        "bm25",
        "fts3_tokenizer",
        "fts5",
        "fts5_get_locale",
        "fts5_insttoken",
        "fts5_locale",
        "fts5_source_id",
        "highlight",
        "load_extension",
        "match",
        "matchinfo",
        "offsets",
        "optimize",
        "rtreecheck",
        "rtreedepth",
        "rtreenode",
        "snippet",
        "sqlite_log",
    ];
    assert!(FUNCTIONS.is_sorted() && READ_FUNCTIONS.is_sorted() && ALTER_FUNCTIONS.is_sorted());
    let conn = Connection::empty().unwrap();
    let mut statement = conn
        .sql()
        .prepare("SELECT DISTINCT lower(name) FROM pragma_function_list ORDER BY 1")
        .unwrap();
    let names: Vec<String> = statement
        .query_map([], |row| row.get(0))
        .unwrap()
        .collect::<Result<_, _>>()
        .unwrap();
    let unknown: Vec<&String> = names
        .iter()
        .filter(|name| !crate::functions::vector::is_vector_function(name))
        .filter(|name| {
            let name = name.as_str();
            ![&FUNCTIONS[..], &READ_FUNCTIONS, &ALTER_FUNCTIONS, REJECTED]
                .iter()
                .any(|list| list.contains(&name))
        })
        .collect();
    assert!(unknown.is_empty(), "{unknown:?}");
    let missing: Vec<&&str> = FUNCTIONS
        .iter()
        .filter(|name| !names.iter().any(|known| known == **name))
        .collect();
    assert!(missing.is_empty(), "{missing:?}");
}
