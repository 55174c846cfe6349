//! Guarantees of workflows under fan-out, races, hanging steps, retries and limits.

use orama_tests::{Node, Orama};
use reqwest::Method;
use serde_json::{Value, json};

use super::{Shop, column, function_with_timeout, until};

/// A shop whose function `jobs` has the workflows of `durable-faults.js`.
async fn shop(node: &Node, timeout: u32) -> Shop {
    let shop = Shop::on(node).await;
    let jobs = function_with_timeout("jobs", "durable-faults.js", timeout);
    shop.0.deploy(jobs.metadata("reuse", json!(true))).await;
    shop
}

impl Shop {
    async fn run(&self, workflow: &str, status: &str) -> Value {
        self.start(workflow, workflow).await;
        self.await_status(workflow, status).await
    }

    /// How many times a side effect has run. `key` is the run's id and the effect's name, separated by a space.
    async fn effects(&self, key: &str) -> Value {
        self.0.invoke("jobs", key).await.expect(200).json()
    }

    async fn paused(&self, id: &str) -> Value {
        let path = format!("/v1/runs/{id}");
        let is_paused = |found: &Value| {
            found["run"]["status"] != "running" && found["run"]["error"].is_string()
        };
        until(async || self.get(&path).await, is_paused).await
    }
}

fn attempts(details: &Value) -> u64 {
    let steps = details["steps"].as_array().unwrap().iter();
    steps.map(|step| step["attempts"].as_u64().unwrap()).sum()
}

#[tokio::test(flavor = "multi_thread")]
async fn function_timeout_applies_per_step_not_per_run() {
    let node = Node::start().await;
    let shop = shop(&node, 2).await;
    // Together, the steps exceed the function's timeout. On a stalled machine, a single step may time out too.
    let details = shop.run("fanOut", "completed").await;
    assert_eq!(column(&details["steps"], "status"), json!(vec!["done"; 24]));
    assert_eq!(shop.effects("fanOut charge").await, attempts(&details));

    let details = shop.run("backedOff", "sleeping").await;
    let step = &details["steps"][0];
    assert_eq!(step["error"], r#"step "call" timed out after 2000 ms"#);
    assert_eq!(details["run"]["wakes_at"], step["due_at"]);
    assert_eq!(shop.effects("backedOff call").await, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn timeout_counts_as_an_attempt_but_a_crash_after_progress_does_not() {
    let node = Node::start().await;
    let shop = shop(&node, 120).await;
    let output = shop.run("hanging", "completed").await["output"].clone();
    for (n, name) in ["waits", "blocks"].into_iter().enumerate() {
        let message = format!("step {name:?} timed out after 500 ms");
        assert_eq!(output[n], json!(["TimeoutError", "TIMEOUT", message]));
        assert_eq!(shop.effects(&format!("hanging {name}")).await, 2);
    }
    assert_ne!(shop.effects("hanging abort").await, 0);
    assert_eq!(attempts(&shop.run("crashing", "completed").await), 6);
}

#[tokio::test(flavor = "multi_thread")]
async fn replay_keeps_the_order_and_details_of_results() {
    let node = Node::start().await;
    let shop = shop(&node, 120).await;
    shop.run("branches", "sleeping").await;
    shop.signal("branches", "go", "").await;
    assert_eq!(shop.output("branches").await, "fast");
    assert_eq!(shop.effects("branches fast").await, 1);
    assert_eq!(shop.effects("branches slow").await, 0);

    // The signal and the timer are delivered while a step is running.
    shop.start("races", "races").await;
    shop.signal("races", "go", "").await;
    assert_eq!(shop.output("races").await, json!([1, 1, 1]));

    let details = shop.run("sleeps", "completed").await;
    assert_eq!(column(&details["steps"], "status"), json!(vec!["done"; 6]));
    assert_eq!(
        shop.run("limiter", "completed").await["output"],
        json!([0, 1])
    );

    let map = "a Map cannot be stored as JSON: convert it to an array";
    let expected = json!({
        "errors": [
            ["NonRetryableError", "card_declined", "declined"],
            ["TypeError", null, "not a card"],
            ["TypeError", "INVALID_ARGUMENT", map],
        ],
        "classes": [[true, true], [true, false], [true, false]],
        "stored": [{"name": "RangeError", "message": "kept"}, "failed", "failed", "failed", "failed"],
    });
    assert_eq!(shop.run("values", "completed").await["output"], expected);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_retry_repeats_only_unhandled_failures_and_a_cancellation_stops_a_fan_out() {
    let node = Node::start().await;
    let shop = shop(&node, 120).await;
    let orama = Orama::for_tenant(&shop.0);
    let failed = shop.run("compensated", "failed").await;
    assert_eq!(column(&failed["steps"], "name"), json!(["ship", "refund"]));
    let start_again = ["workflow", "start", "jobs", "--id", "compensated"];
    assert!(
        orama
            .ok(&start_again)
            .await
            .contains("exists and has failed")
    );
    let search = async || shop.get("/v1/logs?text=compensated&status=error").await;
    until(search, |found| {
        found.to_string().contains(r#"run \"compensated\" failed"#)
    })
    .await;
    shop.run("settled", "failed").await;

    let retry = [
        "workflow",
        "retry",
        "compensated",
        "settled",
        "--version",
        "2",
    ];
    let output = orama.run(&retry).await.expect_code(0).all();
    assert_eq!(
        output.matches("that are repeated: 1").count(),
        2,
        "{output}"
    );
    assert_eq!(
        output.matches("begun to handle it: 1").count(),
        1,
        "{output}"
    );
    assert_eq!(shop.output("compensated").await, "refunded");
    assert_eq!(shop.effects("compensated ship").await, 1);
    assert_eq!(
        attempts(&shop.await_status("settled", "completed").await),
        40
    );
    assert_eq!(shop.effects("settled send").await, 2);
    let audit = async || shop.get("/v1/audit?action=run.retry").await;
    until(audit, |found| {
        found["events"][0]["metadata"]
            .to_string()
            .contains("version")
    })
    .await;
    shop.run("unknown", "failed").await;
    let output = orama.run(&["workflow", "retry", "unknown"]).await.all();
    assert!(output.contains("No failed step is repeated"), "{output}");

    shop.run("cancelled", "cancelled").await;
    let warns = |found: &Value| found.to_string().contains("superseded");
    until(async || shop.get("/v1/logs?text=cancelled").await, warns).await;
    assert_eq!(shop.effects("cancelled charge").await, 16);

    shop.run("branches", "sleeping").await;
    let output = orama
        .run(&["function", "delete", "jobs@2", "--force"])
        .await;
    assert!(
        output.stderr.contains("fails 1 unfinished"),
        "{}",
        output.all()
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn running_steps_are_still_recorded_after_the_result_limit_is_exceeded() {
    let node = Node::start().await;
    let shop = shop(&node, 120).await;
    let details = shop.run("manyResults", "failed").await;
    shop.expect_failure("manyResults", &["results of the run", "33554432"])
        .await;
    // The 48th result exceeds the limit. Up to 16 steps that are already running are still recorded.
    let steps = details["steps"].as_array().unwrap();
    assert!((48..=64).contains(&steps.len()), "{}", steps.len());
    assert!(steps.iter().all(|step| step["status"] == "done"));
    assert_eq!(shop.effects("manyResults step").await, steps.len());
    let steps_with_output = steps.iter().filter(|step| step["output"].is_string());
    assert_eq!(
        steps_with_output.count(),
        11,
        "only 8 MiB of step outputs are returned"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn run_pauses_with_a_reason_when_the_database_is_full() {
    let node = Node::start().await;
    let shop = shop(&node, 120).await;
    let set_database_limit = async |bytes: &str| {
        let body = Some(json!({"limits": {"database_bytes": bytes}, "force": true}));
        let path = "/v1/admin/namespaces/shop/limits";
        node.admin(Method::PATCH, path, body).await.expect(200);
    };
    for (id, effect, cause, [before, after]) in [
        (
            "overQuota",
            "overQuota step",
            "half of the database",
            [3, 5],
        ),
        ("fills", "fills fill", "is full", [1, 1]),
    ] {
        set_database_limit("1MiB").await;
        shop.start(id, id).await;
        let paused = shop.paused(id).await;
        let error = paused["run"]["error"].as_str().unwrap();
        assert!(
            error.starts_with("paused") && error.contains(cause),
            "{error}"
        );
        assert_eq!(attempts(&paused), before);
        assert_eq!(shop.effects(effect).await, before);

        set_database_limit("default").await;
        shop.signal(id, "wake", "").await;
        assert!(shop.await_status(id, "completed").await["run"]["error"].is_null());
        assert_eq!(shop.effects(effect).await, after);
        let path = format!("/v1/runs/{id}");
        shop.0.call(Method::DELETE, &path, "").await.expect(200);
    }
}
