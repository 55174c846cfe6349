//! Tests of `orama db migrate` against a mock gateway.

use crate::harness::run_mocked;

const NONE_YET: (u16, &str) = (
    400,
    r#"{"error":"no such table: orama_migrations","code":"VALIDATION_FAILED"}"#,
);
const NO_ROWS: (u16, &str) = (200, r#"{"items":[]}"#);
const OK: (u16, &str) = (200, r#"{"status":"ok"}"#);

#[tokio::test]
async fn each_migration_is_applied_and_recorded_in_one_transaction() {
    let dir = tempfile::tempdir().unwrap();
    let many: String = (0..150)
        .map(|n| format!("INSERT INTO t VALUES({n});\n"))
        .collect();
    std::fs::write(dir.path().join("002_rows.sql"), many).unwrap();
    std::fs::write(dir.path().join("001_t.sql"), "CREATE TABLE t(n);").unwrap();
    std::fs::write(dir.path().join("001_t.down.sql"), "DROP TABLE t;").unwrap();
    let prisma = "PRAGMA defer_foreign_keys=ON;\nPRAGMA foreign_keys=OFF;\nDROP TABLE t;\nPRAGMA foreign_keys=ON;\n";
    std::fs::write(dir.path().join("003_drop.sql"), prisma).unwrap();
    let path = dir.path().to_str().unwrap();
    let outcome = run_mocked(
        &["db", "migrate", path],
        vec![NONE_YET, NO_ROWS, OK, OK, OK],
    )
    .await;
    outcome.result.unwrap();
    assert_eq!(
        outcome.out,
        "Applied 001_t.sql\nApplied 002_rows.sql\nApplied 003_drop.sql\n"
    );
    assert_eq!(outcome.requests[3].matches("INSERT INTO t ").count(), 150);
    assert!(outcome.requests[3].contains(r#""args":["002_rows.sql""#));
    let body = outcome.requests[4].split("\r\n\r\n").nth(1).unwrap();
    let keys = r#"{"ops":[{"kind":"exec","sql":"PRAGMA defer_foreign_keys=ON"},{"kind":"exec","sql":"PRAGMA foreign_keys=OFF"},{"#;
    assert!(body.starts_with(keys), "{body}");
}

#[tokio::test]
async fn foreign_key_pragmas_apply_from_the_first_statement() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().to_str().unwrap();
    let deferred = "PRAGMA defer_foreign_keys=ON;\nINSERT INTO child VALUES(1);\nINSERT INTO parent VALUES(1);\n";
    std::fs::write(dir.path().join("1.sql"), deferred).unwrap();
    let outcome = run_mocked(&["db", "migrate", path], vec![NONE_YET, NO_ROWS, OK]).await;
    outcome.result.unwrap();
    let body = outcome.requests[2].split("\r\n\r\n").nth(1).unwrap();
    let first = r#"{"ops":[{"kind":"exec","sql":"PRAGMA defer_foreign_keys=ON"},{"kind":"exec","sql":"INSERT"#;
    assert!(body.starts_with(first), "{body}");
    // The pragma that re-enables foreign keys must not be dropped when the batch is full.
    let rows = "INSERT INTO t VALUES(1);\n".repeat(1_997);
    let full = format!("PRAGMA foreign_keys=OFF;\n{rows}PRAGMA foreign_keys=ON;\nSELECT 1;\n");
    std::fs::write(dir.path().join("1.sql"), full).unwrap();
    let rejected = run_mocked(&["db", "migrate", path], vec![NONE_YET, NO_ROWS]).await;
    let error = rejected.result.unwrap_err().to_string();
    assert!(error.contains("split the file"), "{error}");
}

#[tokio::test]
async fn digests_survive_line_ending_changes() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().to_str().unwrap();
    // The digests that release 0.2.10 recorded.
    let lf = "fb71b1e24d3d0c17a81e60fdfbc92d2712fb9afded731c53957eee39dd99092f";
    let crlf = "279ba5a51741d3e2e5f1b9c19deba75ab0805f739da2fc7ea9dcbbe6284ac645";
    let cr = "c812d3bbd7b6e2acc2bff01e6bcc4a14db476cdab6f90b84f0f609884ab5d705";
    let empty = "1291a65b32216cc022e6b0a7c8b0dea5d1c1f06d61657606b9958a212cf89e7e";
    for (text, digest, warns) in [
        ("CREATE TABLE t(\rn);\r", cr, false),
        ("CREATE TABLE t(\rn);\r", lf, false),
        ("CREATE TABLE t(\r\nn);\r\n", lf, false),
        ("CREATE TABLE t(\nn);\n", crlf, false),
        ("-- nothing\r", empty, false),
        ("-- t\rCREATE TABLE t(\rn);\r", empty, true),
        ("/* t\nCREATE TABLE t(\nn);\n", empty, true),
    ] {
        std::fs::write(dir.path().join("1.sql"), text).unwrap();
        let applied = format!(r#"{{"items":[{{"name":"1.sql","digest":"{digest}"}}]}}"#);
        let outcome = run_mocked(&["db", "migrate", path], vec![(200, &applied)]).await;
        assert!(
            outcome.out.contains("Nothing to do"),
            "{text:?}: {:?}",
            outcome.result
        );
        assert_eq!(outcome.err.contains("a comment hid"), warns, "{text:?}");
    }
}

#[tokio::test]
async fn modified_or_invalid_migration_changes_nothing() {
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join("1.sql"), "CREATE TABLE t(n);").unwrap();
    let path = dir.path().to_str().unwrap();
    let other = (200, r#"{"items":[{"name":"1.sql","digest":"00"}]}"#);
    let changed = run_mocked(&["db", "migrate", path], vec![other]).await;
    let error = changed.result.unwrap_err().to_string();
    assert!(
        error.contains("put the change in a new migration"),
        "{error}"
    );
    let failed = (
        409,
        r#"{"status":"rollback","failed_index":0,"error":"near \"TABEL\"","code":"VALIDATION_FAILED"}"#,
    );
    let wrong = run_mocked(
        &["db", "migrate", path],
        vec![NONE_YET, NO_ROWS, failed, NONE_YET],
    )
    .await;
    let error = wrong.result.unwrap_err().to_string();
    assert!(
        error.contains("1.sql, line 1") && error.contains("1.sql was rolled back"),
        "{error}"
    );
    // A dry run lists the migration as pending.
    let dry_run = run_mocked(
        &["db", "migrate", path, "--dry-run"],
        vec![NONE_YET, NO_ROWS],
    )
    .await;
    assert_eq!(dry_run.out, "To be applied: 1.sql\n");
}

#[tokio::test]
async fn after_an_unknown_outcome_the_record_is_read_behind_the_write() {
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join("1.sql"), "CREATE TABLE t(\nn);\n").unwrap();
    let command = ["db", "migrate", dir.path().to_str().unwrap()];
    let unknown = (
        503,
        r#"{"error":"not known","code":"SERVICE_UNAVAILABLE","retryable":false}"#,
    );
    let digest = "fb71b1e24d3d0c17a81e60fdfbc92d2712fb9afded731c53957eee39dd99092f";
    let record = format!(r#"{{"items":[{{"name":"1.sql","digest":"{digest}"}}]}}"#);
    let committed = run_mocked(
        &command,
        vec![NONE_YET, NO_ROWS, unknown, unknown, OK, (200, &record)],
    )
    .await;
    assert_eq!(committed.out, "Applied 1.sql\n", "{:?}", committed.result);
    assert!(committed.requests[4].contains("/v1/rqlite/exec"));
    for barrier in [OK, (502, "")] {
        let lost = run_mocked(
            &command,
            vec![NONE_YET, NO_ROWS, (504, ""), barrier, NONE_YET],
        )
        .await;
        let error = lost.result.unwrap_err().to_string();
        assert!(
            error.contains("unknown whether") && !error.contains("rolled back"),
            "{error}"
        );
    }
}
