//! `db.transaction` with a callback, and `BEGIN` on `env.DB`.

use futures::future::join_all;
use orama_tests::{Node, await_record};
use serde_json::json;

use super::{counter, create_tables, deploy_script, expect_failure, run, run_with};

#[tokio::test(flavor = "multi_thread")]
async fn scripts_read_decide_and_write() {
    let node = Node::start().await;
    let tenant = node.tenant("shop").await;
    deploy_script(&tenant).await;

    // The database has no file yet.
    let migrated = join_all((0..4).map(|_| run(&tenant, "start-up migration"))).await;
    let count = |result: &str| migrated.iter().filter(|it| *it == result).count();
    assert_eq!(
        (count("migrated"), count("current")),
        (1, 3),
        "{migrated:?}"
    );

    let database = create_tables(&tenant).await;
    assert_eq!(run(&tenant, "parallel").await, 10);
    let invalid = "INVALID_ARGUMENT";
    let expected = json!(["thrown", invalid, invalid, 7, invalid, 11]);
    assert_eq!(run(&tenant, "errors").await, expected);
    let expected = json!([12, 11, "batch failed", true, "fulfilled", 13]);
    assert_eq!(run(&tenant, "binding").await, expected);

    let input = json!({"name": "leave open"}).to_string();
    let reply = tenant.invoke("script", input).await.expect(200);
    let record = await_record(&tenant, "script", &reply.request_id()).await;
    let is_logged = record
        .wasm_logs
        .iter()
        .any(|it| it.message.contains("left open"));
    assert!(is_logged, "{record:?}");
    assert_eq!(run(&tenant, "parallel").await, 23);
    // The second half of a transaction does not commit in the next invocation.
    run(&tenant, "resume later").await;
    assert_eq!(run(&tenant, "wake up").await, 23);

    for (case, argument, code, words) in [
        ("nested", 0, invalid, "only one at a time"),
        ("commit inside", 0, invalid, "the code that began it"),
        ("statements", 2001, "TOO_MANY_STATEMENTS", "at most 2000"),
        ("pages", 20, "PAYLOAD_TOO_LARGE", "16 MiB"),
    ] {
        let result = run_with(&tenant, case, json!(argument)).await;
        expect_failure(result.as_str().unwrap(), code, words);
    }
    assert_eq!(counter(&database).await, 23);
    let notes = "SELECT count(*) FROM notes";
    assert_eq!(database.value(notes, Vec::new()).await, 0);
    for (result, count) in [("too_large", 2.0), ("abandoned", 2.0), ("conflict", 0.0)] {
        let metric = format!("orama_sql_interactive_total{{result=\"{result}\"}}");
        assert_eq!(node.metric(&metric).await, count, "{result}");
    }
    node.await_metric("orama_sql_interactive_open", 0.0).await;
}
