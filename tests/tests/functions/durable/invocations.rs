//! The options of asynchronous invocations, and the quota that they share with workflow runs.

use orama_proto::{ErrorCode, Timestamp};
use orama_tests::Node;
use reqwest::Method;
use serde_json::{Value, json};

use super::{Shop, column, invocation_path, note, until};

#[tokio::test(flavor = "multi_thread")]
async fn async_invocations_honour_delays_ids_keys_and_quotas() {
    let node = Node::builder()
        .arg("--database-max-bytes=8MiB")
        .start()
        .await;
    let shop = Shop::on(&node).await;
    // These routes must work before the internal tables for durable work exist.
    shop.0.get("/v1/runs/none").await.expect(404);
    shop.post("/v1/invocations/none/cancel", "")
        .await
        .expect(404);
    assert_eq!(shop.get("/v1/runs").await["runs"], json!([]));

    invocations_with_the_same_key_run_serially(&shop).await;
    per_key_order_survives_failures(&shop).await;
    delayed_invocation_never_runs_early(&shop).await;
    delayed_invocation_can_be_cancelled(&shop).await;
    an_id_is_accepted_once(&shop).await;
    invalid_options_are_rejected(&shop).await;
    full_quota_does_not_block_plain_async_invocations(&shop).await;
}

async fn invocations_with_the_same_key_run_serially(shop: &Shop) {
    let mut first = note("held", "1");
    first["gate"] = json!("held");
    for input in [first, note("held", "2"), note("held", "3")] {
        shop.queue(&[("key", "held")], input).await.expect(202);
    }
    shop.queue(&[("key", "free")], note("free", "1"))
        .await
        .expect(202);
    shop.await_notes("free", json!(["1"])).await;
    shop.await_notes("held", json!(["1"])).await;
    shop.open_gate("held").await;
    shop.await_notes("held", json!(["1", "2", "3"])).await;
}

async fn per_key_order_survives_failures(shop: &Shop) {
    for (key, failures) in [("flaky", 1), ("broken", 100)] {
        let mut first = note(key, "1");
        first["failures"] = json!(failures);
        for input in [first, note(key, "2"), note(key, "3")] {
            shop.queue(&[("key", key)], input).await.expect(202);
        }
    }
    for key in ["flaky", "broken"] {
        shop.await_notes(key, json!(["1", "1", "2", "3"])).await;
    }
    let dead = shop.get("/v1/functions/jobs/dead-letters").await;
    assert_eq!(column(&dead["dead_letters"], "key"), json!(["broken"]));
}

async fn delayed_invocation_never_runs_early(shop: &Shop) {
    let due = Timestamp(Timestamp::now().0 + 1_000_000);
    let at = json!(due);
    let mut paths = Vec::new();
    for option in [("delay", "1s"), ("at", at.as_str().unwrap())] {
        let accepted = shop.queue(&[option], json!({"job": "now"})).await;
        paths.push(invocation_path(&accepted.expect(202).json()));
    }
    for path in paths {
        let state = until(
            async || shop.get(&path).await,
            |state| state["status"] == "success",
        )
        .await;
        let ran_at_ms: u64 = state["output"].as_str().unwrap().trim().parse().unwrap();
        assert!(ran_at_ms >= due.0 / 1_000, "{state} was due at {at}");
        let late = shop.post(&format!("{path}/cancel"), "").await;
        late.expect_error(ErrorCode::Conflict, &["not due yet"]);
    }
}

async fn delayed_invocation_can_be_cancelled(shop: &Shop) {
    let accepted = shop
        .queue(&[("delay", "365d")], note("never", "1"))
        .await
        .expect(202)
        .json();
    assert_eq!(accepted["status"], "scheduled");
    let path = invocation_path(&accepted);
    assert!(shop.get(&path).await["run_at"].is_string());
    for _ in 0..2 {
        let cancelled = shop.post(&format!("{path}/cancel"), "").await;
        assert_eq!(cancelled.expect(200).json()["status"], "cancelled");
    }
    assert_eq!(shop.get(&path).await["status"], "cancelled");

    let from_function = shop.call(json!({"job": "schedule"})).await;
    assert_eq!(
        from_function,
        json!({"duplicates": [false, true], "same": true})
    );
    shop.await_notes("scheduled", json!(["kept"])).await;
}

async fn an_id_is_accepted_once(shop: &Shop) {
    let options = [("invocation-id", "payment-7"), ("key", "once")];
    let burst = (0..8).map(|_| shop.queue(&options, note("once", "payment")));
    let replies: Vec<Value> = futures::future::join_all(burst)
        .await
        .iter()
        .map(|reply| reply.json())
        .collect();
    assert_eq!(
        replies
            .iter()
            .filter(|reply| reply["duplicate"] == true)
            .count(),
        7,
        "{replies:?}"
    );
    assert!(
        replies
            .iter()
            .all(|reply| invocation_path(reply) == invocation_path(&replies[0]))
    );
    shop.await_notes("once", json!(["payment"])).await;
    assert_eq!(
        shop.queue(&options, note("once", "payment")).await.json()["duplicate"],
        true
    );
    // With the same key, this runs after any duplicate that was queued.
    shop.queue(&options[1..], note("once", "last"))
        .await
        .expect(202);
    shop.await_notes("once", json!(["payment", "last"])).await;
}

async fn invalid_options_are_rejected(shop: &Shop) {
    let long = "x".repeat(257);
    for (options, word) in [
        (vec![("delay", "soon")], "duration"),
        (vec![("delay", "367d")], "366"),
        (vec![("at", "2200-01-01T00:00:00Z")], "366"),
        (vec![("at", "tomorrow")], "at"),
        (
            vec![("delay", "1s"), ("at", "2020-01-01T00:00:00Z")],
            "not both",
        ),
        (vec![("key", long.as_str())], "256"),
        (vec![("invocation-id", long.as_str())], "256"),
    ] {
        let reply = shop.queue(&options, note("never", "1")).await;
        reply.expect_error(ErrorCode::ValidationFailed, &[word]);
    }
}

/// The quota is 2 MiB, which ten of these inputs fit into.
async fn full_quota_does_not_block_plain_async_invocations(shop: &Shop) {
    let input = json!({"workflow": "release", "padding": "x".repeat(200_000)});
    let delay = async || shop.queue(&[("delay", "1d")], input.clone()).await;
    let start = async |n: u32| {
        let path = format!("/v1/functions/jobs/runs?id=large-{n}");
        shop.post(&path, &input.to_string()).await
    };
    let delayed = invocation_path(&delay().await.expect(202).json());
    for n in 0..9 {
        start(n).await.expect(202);
    }
    start(9)
        .await
        .expect_error(ErrorCode::RateLimited, &["quota"]);
    delay()
        .await
        .expect_error(ErrorCode::RateLimited, &["quota"]);
    shop.queue(&[], note("spared", "1")).await.expect(202);
    shop.await_notes("spared", json!(["1"])).await;

    shop.post(&format!("{delayed}/cancel"), "")
        .await
        .expect(200);
    start(9).await.expect(202);
    shop.signal("large-0", "go", "").await;
    shop.await_status("large-0", "completed").await;
    shop.0
        .call(Method::DELETE, "/v1/runs/large-0", "")
        .await
        .expect(200);
    delay().await.expect(202);
    assert_eq!(shop.notes("never").await, json!([]));
}
