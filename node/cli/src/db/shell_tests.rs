//! Tests of how the shell splits its input into statements and sends them.

use super::*;
use crate::args::GlobalArgs;
use crate::error::Exit;
use crate::files::Home;
use crate::harness;
use crate::scripted::ScriptedGateway;

struct CommandOutcome {
    result: Result<(), CliError>,
    out: String,
    err: String,
    requests: Vec<String>,
}

/// Runs a script.
async fn run_script(lines: &[&str], responses: Vec<(u16, &str)>) -> CommandOutcome {
    let lines = lines.iter().map(|l| Event::Line((*l).to_owned())).collect();
    run_shell(false, lines, responses).await
}

async fn run_shell(
    terminal: bool,
    events: Vec<Event>,
    responses: Vec<(u16, &str)>,
) -> CommandOutcome {
    let responses = responses
        .into_iter()
        .map(|(status, body)| (status, body.to_owned()));
    let server = ScriptedGateway::start(responses.collect()).await;
    let dir = tempfile::tempdir().unwrap();
    let (mut app, out, err) = harness::app(Home::at(dir.path()), GlobalArgs::default());
    let client = Client::new(reqwest::Url::parse(&server.url).unwrap(), None).unwrap();
    let mut shell = Shell::new(ReadArgs::default(), terminal);
    shell.timer = false;
    let result = shell
        .run(&mut app, &client, Input::Scripted(events.into()))
        .await;
    CommandOutcome {
        result,
        out: out.text(),
        err: err.text(),
        requests: server.requests(),
    }
}

#[tokio::test]
async fn reads_use_query_and_writes_use_exec() {
    let exec_response = r#"{"rows_affected":1,"last_insert_id":5,"execution_state":"ok"}"#;
    let rejected = r#"{"ok":false,"error":{"code":"VALIDATION_FAILED","message":"this changes the database: use POST /v1/rqlite/exec (orama db exec)","retryable":false}}"#;
    let outcome = run_script(
        &[
            "-- first",
            "select 1 AS a;",
            "INSERT INTO t VALUES(1); WITH x AS (SELECT 1)",
            "INSERT INTO t SELECT * FROM x;",
            ".LEVEL NONE",
            "VALUES(2)",
        ],
        vec![
            (200, r#"{"items":[{"a":1}],"count":1,"columns":["a"]}"#),
            (200, exec_response),
            (400, rejected),
            (200, exec_response),
            (200, r#"{"items":[],"count":0,"columns":["column1"]}"#),
        ],
    )
    .await;
    outcome.result.unwrap();
    assert_eq!(
        outcome.out,
        "a\n-\n1\n(1 row)\n(1 row affected, last insert id 5)\n(1 row affected, last insert id 5)\ncolumn1\n-------\n(0 rows)\n"
    );
    let paths: Vec<&str> = outcome
        .requests
        .iter()
        .map(|r| r.split_whitespace().nth(1).unwrap())
        .collect();
    assert_eq!(
        paths,
        ["query", "exec", "query", "exec", "query"].map(|p| format!("/v1/rqlite/{p}"))
    );
    assert!(outcome.requests[4].ends_with(r#"{"sql":"VALUES(2)","level":"none"}"#));
}

const NO_TABLE: &str = r#"{"ok":false,"error":{"code":"VALIDATION_FAILED","message":"no such table: t","retryable":false}}"#;

#[tokio::test]
async fn script_stops_at_first_error() {
    let script = ["-- first", "SELECT 1; SELECT *", "FROM t;", "SELECT 2;"];
    let one_row = r#"{"items":[{"1":1}]}"#;
    let failed = run_script(&script, vec![(200, one_row), (400, NO_TABLE)]).await;
    let error = failed.result.unwrap_err();
    assert_eq!(error.exit(), Some(Exit::Error));
    let error = error.to_string();
    assert!(error.contains("line 2: no such table: t"), "{error}");
    assert_eq!(failed.requests.len(), 2);
    assert!(failed.out.contains("(1 row)"), "{}", failed.out);
    for (script, prefix) in [
        (&["", ".nonsense", "SELECT 2;"][..], "line 2: "),
        (&[".level sometimes"], "line 1: "),
        (&["-- a", "", "SELECT '1;", "SELECT 2;"], "line 3: "),
        (&["/* a"], "line 1: "),
    ] {
        let failed = run_script(script, Vec::new()).await;
        let error = failed.result.unwrap_err().to_string();
        assert!(error.starts_with(prefix), "{script:?}: {error}");
        assert!(failed.requests.is_empty());
    }
}

#[tokio::test]
async fn foreign_keys_pragma_applies_to_later_statements() {
    let script = [
        "PRAGMA defer_foreign_keys=ON;",
        "PRAGMA foreign_keys=OFF;--> statement-breakpoint",
        "DROP TABLE t;",
        "SELECT 1;",
        "PRAGMA foreign_keys=ON;",
        "DROP TABLE u;",
    ];
    let writes = r#"{"ok":false,"error":{"code":"VALIDATION_FAILED","message":"this changes the database","retryable":false}}"#;
    let exec_response = r#"{"rows_affected":0,"last_insert_id":0,"execution_state":"ok"}"#;
    let transaction_response = r#"{"status":"ok","results":[{"rows_affected":0,"last_insert_id":0},{"rows_affected":3,"last_insert_id":0}]}"#;
    let one_row = r#"{"items":[{"1":1}]}"#;
    let responses = vec![
        (400, writes),
        (200, exec_response),
        (200, transaction_response),
        (200, one_row),
        (400, writes),
        (200, exec_response),
        (200, exec_response),
    ];
    let outcome = run_script(&script, responses).await;
    outcome.result.unwrap();
    assert!(outcome.out.contains("(3 rows affected)"), "{}", outcome.out);
    let off: Vec<bool> = outcome
        .requests
        .iter()
        .map(|r| r.contains("=OFF"))
        .collect();
    assert_eq!(off, [false, false, true, false, false, false, false]);
    let body = r#"{"ops":[{"kind":"exec","sql":"PRAGMA foreign_keys=OFF"},{"kind":"exec","sql":"DROP TABLE t"}],"return_results":true}"#;
    assert!(
        outcome.requests[2].ends_with(body),
        "{}",
        outcome.requests[2]
    );
}

#[tokio::test]
async fn interactive_shell_continues_after_an_error() {
    let typed = [
        "SELECT * FROM t;",
        ".nonsense",
        "SELECT 1;",
        ".QUIT",
        "SELECT 2;",
    ]
    .map(|line| Event::Line(line.to_owned()))
    .into();
    let responses = vec![(400, NO_TABLE), (200, r#"{"items":[{"1":1}]}"#)];
    let outcome = run_shell(true, typed, responses).await;
    outcome.result.unwrap();
    assert_eq!(outcome.requests.len(), 2);
    assert!(outcome.err.contains("no such table: t"), "{}", outcome.err);
    assert!(outcome.err.contains(".nonsense"), "{}", outcome.err);
    assert!(outcome.out.contains("(1 row)"), "{}", outcome.out);
}

#[tokio::test]
async fn interrupt_abandons_the_current_statement() {
    let line = |text: &str| Event::Line(text.to_owned());
    let events = vec![
        line("DELETE FROM t"),
        Event::Interrupt,
        line(".level"),
        line("UPDATE t SET a = 1;"),
        Event::Interrupt,
        line("DROP TABLE t"),
    ];
    let outcome = run_shell(true, events, Vec::new()).await;
    outcome.result.unwrap();
    assert_eq!(outcome.out, "linearizable\n");
    for expected in [
        "unknown whether it was committed",
        "unfinished statement was not run",
    ] {
        assert!(outcome.err.contains(expected), "{}", outcome.err);
    }
}

#[tokio::test]
async fn commands_show_tables_and_schema() {
    let outcome = run_script(
        &[
            ".tables",
            ".schema \"T\"",
            ".help",
            ".level",
            ".timer on",
            "SELECT 1;",
        ],
        vec![
            (
                200,
                r#"{"items":[{"name":"t","type":"table"}],"columns":["name","type"]}"#,
            ),
            (200, r#"{"items":[{"sql":"CREATE TABLE t(a)"}]}"#),
            (200, r#"{"items":[],"columns":["1"]}"#),
        ],
    )
    .await;
    outcome.result.unwrap();
    assert!(
        outcome
            .out
            .contains("name  type\n----  -----\nt     table\n"),
        "{}",
        outcome.out
    );
    assert!(outcome.out.contains("CREATE TABLE t(a);\n"));
    assert!(outcome.out.contains(".quit") && outcome.out.contains("linearizable\n"));
    assert!(outcome.out.ends_with(" ms)\n"), "{}", outcome.out);
    assert!(
        outcome.requests[1].ends_with(r#","args":["T"]}"#),
        "{}",
        outcome.requests[1]
    );
}
