//! Tests of how a file is split into transactions, and of the error messages.

use orama_proto::limits::SQL_STATEMENT_MAX_BYTES;

use super::*;
use crate::harness::run_mocked;

#[test]
fn extension_selects_the_format() {
    for (file, kind) in [
        ("a.SQL", Kind::Sql),
        ("a.b.db", Kind::Database),
        ("a.sqlite3", Kind::Database),
    ] {
        assert_eq!(Kind::from_extension(Path::new(file)).unwrap(), kind);
    }
    for file in ["a", "a.csv", ".sql"] {
        assert!(Kind::from_extension(Path::new(file)).is_err(), "{file}");
    }
}

#[tokio::test]
async fn import_is_batched_and_skips_begin_and_commit() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("a.sql");
    let mut text = String::from("PRAGMA foreign_keys=OFF;\nBEGIN TRANSACTION;\n");
    for n in 0..150 {
        // Inserts into different tables are not merged.
        text.push_str(&format!("INSERT INTO t{n} VALUES({n});\n"));
    }
    text.push_str("COMMIT;\n");
    std::fs::write(&file, text).unwrap();
    let ok = r#"{"status":"ok"}"#;
    let path = file.display().to_string();
    let two_violations = r#"{"items":[{"n":2}],"columns":["n"]}"#;
    let no_triggers = r#"{"items":[],"columns":["name"]}"#;
    let responses = [no_triggers, ok, ok, two_violations].map(|body| (200, body));
    let responses = responses.to_vec();
    let outcome = run_mocked(&["db", "import", &path], responses).await;
    outcome.result.unwrap();
    assert_eq!(
        outcome.out,
        "Imported 150 statement(s) in 2 transaction(s).\n"
    );
    assert!(outcome.err.contains("2 statement(s)"), "{}", outcome.err);
    assert!(
        outcome.err.contains("2 row(s) violate a foreign key"),
        "{}",
        outcome.err
    );
    assert_eq!(outcome.requests.len(), 4);
    assert_eq!(outcome.requests[1].matches("INSERT").count(), 99);
    for request in &outcome.requests[1..3] {
        let body = request.split("\r\n\r\n").nth(1).unwrap();
        assert!(
            body.starts_with(r#"{"ops":[{"kind":"exec","sql":"PRAGMA foreign_keys=OFF"},{"#),
            "{body}"
        );
    }
    assert!(!outcome.requests.concat().contains("BEGIN"));
}

#[tokio::test]
async fn import_honors_foreign_keys_pragmas() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("a.sql");
    let path = file.display().to_string();
    let text = "CREATE TABLE t(a);\npragma foreign_keys = off;\nINSERT INTO t VALUES(1);\n\
         PRAGMA foreign_keys = ON;\nINSERT INTO t VALUES(2);\n";
    std::fs::write(&file, text).unwrap();
    let ok = r#"{"status":"ok"}"#;
    let no_violations = r#"{"items":[{"n":0}]}"#;
    let responses = vec![(200, ok), (200, ok), (200, no_violations)];
    let outcome = run_mocked(&["db", "import", &path], responses).await;
    outcome.result.unwrap();
    assert_eq!(outcome.requests.len(), 3);
    assert!(
        !outcome.requests[0].contains("PRAGMA"),
        "{}",
        outcome.requests[0]
    );
    // Statements after `foreign_keys = ON` stay in the same transaction and are checked again.
    let sent = [
        "foreign_keys=OFF",
        "VALUES(1)",
        "foreign_keys=ON",
        "VALUES(2)",
    ];
    let positions = sent.map(|part| outcome.requests[1].find(part).unwrap());
    assert!(positions.is_sorted(), "{}", outcome.requests[1]);
    assert!(outcome.out.contains("3 statement(s) in 2 transaction(s)"));
    assert!(!outcome.err.contains("violate"), "{}", outcome.err);
    // The failed index counts the leading pragma, which is not a statement of the file.
    let rollback = r#"{"status":"rollback","failed_index":1,"error":"no such table: t","code":"VALIDATION_FAILED"}"#;
    let failed = run_mocked(&["db", "import", &path], vec![(200, ok), (400, rollback)]).await;
    let error = failed.result.unwrap_err().to_string();
    assert!(error.contains("line 3: no such table: t"), "{error}");
}

#[tokio::test]
async fn long_values_are_sent_as_arguments() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("a.sql");
    let path = file.display().to_string();
    let long = "it''s ".repeat(SQL_STATEMENT_MAX_BYTES / 4);
    std::fs::write(&file, format!("INSERT INTO t VALUES(1,'{long}');")).unwrap();
    let outcome = run_mocked(&["db", "import", &path], vec![(200, r#"{"status":"ok"}"#)]).await;
    outcome.result.unwrap();
    let request = &outcome.requests[0];
    assert!(
        request.contains(r#""sql":"INSERT INTO t VALUES(1,?)","args":["it's it's "#),
        "{}",
        &request[..500]
    );
}

#[tokio::test]
async fn content_that_does_not_match_the_extension_is_rejected() {
    let dir = tempfile::tempdir().unwrap();
    for (name, bytes, expected) in [
        ("a.db", &b""[..], "it is empty"),
        ("b.db", b"SELECT 1;", "it is not an SQLite database"),
        (
            "c.sql",
            b"SQLite format 3\0 and so on",
            "it is an SQLite database",
        ),
    ] {
        let file = dir.path().join(name);
        std::fs::write(&file, bytes).unwrap();
        let path = file.display().to_string();
        let rejected = run_mocked(&["db", "import", &path], Vec::new()).await;
        let error = rejected.result.unwrap_err().to_string();
        assert!(
            error.contains(expected) && error.ends_with("nothing was imported"),
            "{error}"
        );
    }
}

#[tokio::test]
async fn error_names_the_line_and_the_committed_statements() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("a.sql");
    let path = file.display().to_string();
    std::fs::write(&file, "INSERT INTO t VALUES(1);\n".repeat(103)).unwrap();
    let rollback = r#"{"status":"rollback","failed_index":1,"error":"UNIQUE constraint failed: t.a","code":"CONSTRAINT_VIOLATION"}"#;
    let failed = run_mocked(
        &["db", "import", &path],
        vec![(200, r#"{"status":"ok"}"#), (409, rollback)],
    )
    .await;
    let error = failed.result.unwrap_err().to_string();
    for part in [
        "line 102: UNIQUE constraint failed: t.a",
        "nothing from line 101 to line 103 was committed",
        "the 100 statement(s) before, up to line 100, are committed",
        "CONSTRAINT_VIOLATION",
    ] {
        assert!(error.contains(part), "{error}");
    }
    // After a lost response, the outcome is unknown.
    let lost = run_mocked(&["db", "import", &path], vec![(503, "{}")]).await;
    let error = lost.result.unwrap_err().to_string();
    assert!(
        error.contains(
            "unknown whether line 1 to line 100 were committed: check, then resume with \
             --from 1 or --from 101; this run committed no earlier statements"
        ),
        "{error}"
    );
    // An oversized statement is rejected before anything is sent.
    let long = format!(
        "SELECT 1;\n\nSELECT '{}';",
        "x".repeat(SQL_STATEMENT_MAX_BYTES)
    );
    std::fs::write(&file, long).unwrap();
    let rejected = run_mocked(&["db", "import", &path], Vec::new()).await;
    let error = rejected.result.unwrap_err().to_string();
    assert!(
        error.contains("a.sql: line 3: ") && error.ends_with("nothing was imported"),
        "{error}"
    );
    std::fs::write(&file, b"SELECT '\xff'").unwrap();
    let rejected = run_mocked(&["db", "import", &path], Vec::new()).await;
    assert!(rejected.result.unwrap_err().to_string().contains("byte 8"));
}
