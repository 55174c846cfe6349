//! Command-level tests of `orama db query` and `orama db exec`.

use clap::Parser;

use crate::args::Cli;
use crate::error::Exit;
use crate::harness::run_mocked;

#[test]
fn command_lines_parse() {
    let parsed = |line: &str| Cli::try_parse_from(line.split(' '));
    for line in [
        "orama db query SELECT --level none --freshness 2s --freshness-strict",
        "orama db query SELECT 1 -2 x --json",
        "orama db query -",
        "orama db exec INSERT --args [1] -n shop",
        "orama db shell --level weak",
        "orama db import a.sql",
        "orama db export a.db --force",
    ] {
        assert!(parsed(line).is_ok(), "{line}");
    }
    for line in [
        "orama db",
        "orama db query",
        "orama db query SELECT --level fresh",
        "orama db query SELECT --freshness-strict",
        "orama db exec INSERT 1 --args [1]",
        "orama db exec INSERT --level none",
        "orama db import",
    ] {
        assert!(parsed(line).is_err(), "{line}");
    }
    // Flattened argument groups do not replace the command's own description.
    let help = Cli::try_parse_from(["orama", "db", "query", "--help"])
        .unwrap_err()
        .to_string();
    assert!(help.starts_with("Run a read-only statement"), "{help}");
}

#[tokio::test]
async fn query_prints_a_table_or_raw_json() {
    let body = r#"{"items":[{"id":1,"t":"x"},{"id":2,"t":null}],"count":2,"columns":["id","t"]}"#;
    let outcome = run_mocked(
        &[
            "db",
            "query",
            "SELECT ?, ?, ?",
            "7",
            "-1.5",
            "null",
            "--level",
            "none",
            "--freshness",
            "2s",
        ],
        vec![(200, body)],
    )
    .await;
    outcome.result.unwrap();
    let lines: Vec<&str> = outcome.out.lines().collect();
    assert_eq!(lines[..4], ["id  t", "--  ----", " 1  x", " 2  NULL"]);
    assert!(lines[4].starts_with("(2 rows, "), "{}", lines[4]);
    assert!(outcome.requests[0].starts_with("POST /v1/rqlite/query "));
    assert!(
        outcome.requests[0].ends_with(
            r#"{"sql":"SELECT ?, ?, ?","level":"none","freshness":"2s","args":[7,-1.5,null]}"#
        ),
        "{}",
        outcome.requests[0]
    );
    let raw = run_mocked(&["db", "query", "SELECT 1", "--json"], vec![(200, body)]).await;
    assert_eq!(raw.out, format!("{body}\n"));
}

#[tokio::test]
async fn exec_prints_returned_rows_and_affected_count() {
    let body = r#"{"rows_affected":2,"last_insert_id":9,"execution_state":"ok","rows":[{"id":8},{"id":9}]}"#;
    let outcome = run_mocked(
        &["db", "exec", "INSERT …", "--args", "[9223372036854775807]"],
        vec![(200, body)],
    )
    .await;
    outcome.result.unwrap();
    assert!(
        outcome
            .out
            .starts_with("id\n--\n 8\n 9\n(2 rows affected, last insert id 9, "),
        "{}",
        outcome.out
    );
    assert!(outcome.requests[0].ends_with(r#""args":[9223372036854775807]}"#));
}

#[tokio::test]
async fn gateway_errors_are_passed_through() {
    let body = r#"{"ok":false,"error":{"code":"CONFLICT","message":"UNIQUE constraint failed: t.a","retryable":false}}"#;
    let failed = run_mocked(&["db", "exec", "INSERT"], vec![(409, body)]).await;
    let error = failed.result.unwrap_err();
    assert_eq!(error.exit(), Some(Exit::Error));
    assert!(error.to_string().contains("t.a"));
    let body = r#"{"ok":false,"error":{"code":"VALIDATION_FAILED","message":"this changes the database: use /v1/rqlite/exec","retryable":false}}"#;
    let writes = run_mocked(&["db", "query", "INSERT"], vec![(400, body)]).await;
    let hint = writes.result.unwrap_err().hint().unwrap();
    assert!(hint.contains("orama db exec"), "{hint}");
    let wrong = run_mocked(&["db", "query", "S", "--args", "{}"], Vec::new()).await;
    assert_eq!(wrong.result.unwrap_err().exit(), Some(Exit::Usage));
}
