//! Command-level tests of point-in-time recovery. Tests with real nodes are in `tests/tests/databases/recovery/`.

use clap::Parser;
use serde_json::json;

use super::*;
use crate::args::{Cli, Command, DbCommand};
use crate::harness::run_mocked;

const AT: &str = "2026-01-31T18:00:00.120000Z";

fn parsed(at: &str) -> Result<Timestamp, String> {
    let line = ["orama", "db", "restore", &format!("--at={at}")].map(str::to_owned);
    match Cli::try_parse_from(line).map(|cli| cli.command) {
        Ok(Command::Db(DbCommand::Restore(args))) => Ok(args.at),
        Ok(other) => panic!("{other:?}"),
        Err(error) => Err(error.to_string()),
    }
}

#[test]
fn restore_at_requires_time_zone_or_duration_unit() {
    assert_eq!(
        exact_time(parsed("2026-01-31T19:00:00.12+01:00").unwrap()),
        AT
    );
    let before = Timestamp::now();
    let ago = parsed("10m").unwrap();
    let after = Timestamp::now();
    assert!((before.0..=after.0).contains(&(ago.0 + 600_000_000)));
    for local in ["2026-01-31T18:00:00", "2026-01-31 18:00:00.5", "2026-01-31"] {
        let error = parsed(local).unwrap_err();
        assert!(error.contains("no time zone"), "{error}");
    }
    // A bare number could be seconds ago or seconds since 1970.
    for wrong in ["", "600", "-5m", "yesterday", "2026-02-30T18:00:00Z"] {
        let error = parsed(wrong).unwrap_err();
        assert!(error.contains("expected a time"), "{error}");
    }
    let stale = ["orama", "db", "query", "S", "--at=1h", "--level=none"];
    assert!(Cli::try_parse_from(stale).is_err());
}

proptest::proptest! {
    #[test]
    fn printed_timestamp_round_trips(micros in 0..253_402_300_800_000_000_u64) {
        let at = Timestamp(micros);
        proptest::prop_assert_eq!(parsed(&exact_time(at)), Ok(at));
    }
}

#[tokio::test]
async fn a_statement_is_one_line_without_control_characters() {
    let statement = "DELETE FROM\n  \"a\u{1b}[2J\u{202e}\"";
    let change = json!({"at": AT, "kind": "rows", "rows_affected": 7, "statement": statement});
    let body = json!({"since": AT, "bytes": 1, "changes": [change, change]}).to_string();
    let outcome = run_mocked(&["db", "history", "--limit=1"], vec![(200, &body)]).await;
    outcome.result.unwrap();
    let lines: Vec<&str> = outcome.out.lines().collect();
    let expected = format!(r#"{AT}  rows    7     DELETE FROM "a\u{{1b}}[2J\u{{202e}}""#);
    assert_eq!(lines[1], expected);
    assert!(lines[2].starts_with("(1 more"), "{}", outcome.out);
}

#[tokio::test]
async fn the_undo_command_names_the_gateway_and_quotes_tables() {
    let name = "-it's $HOME";
    let flag = format!("--table={name}");
    let words = ["db", "restore", "--at", AT, "--table=a", &flag, "--yes"];
    let body = json!({"at": AT, "tables": ["a", name], "undo_at": AT}).to_string();
    let preview = (200, r#"{"dropped":[],"cascaded":[],"missing":[]}"#);
    let size = (200, r#"{"items":[{"page_count":524288}],"count":1}"#);
    let outcome = run_mocked(&words, vec![preview, size, (200, &body)]).await;
    outcome.result.unwrap();
    assert!(outcome.err.contains("all 2048 MiB"), "{}", outcome.err);
    let undo = format!(" db restore --at {AT} --table a --table='-it'\\''s $HOME'\n");
    assert!(outcome.out.ends_with(&undo), "{}", outcome.out);
    assert!(
        outcome.out.contains(": orama --api-url http"),
        "{}",
        outcome.out
    );

    for retryable in [true, false] {
        let body = json!({"error": {"message": "no", "retryable": retryable}}).to_string();
        let failed = run_mocked(&words, vec![preview, size, (503, &body)]).await;
        let error = failed.result.unwrap_err().to_string();
        assert_eq!(error.contains("db history"), !retryable, "{error}");
    }
}
