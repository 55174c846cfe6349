//! A clock that is briefly ten minutes ahead must not stall schedules, events or workflows.

use orama_tests::clock::Clock;

use super::*;

async fn start_run(tenant: &Tenant, id: &str, delay: &str) {
    let input = json!({ "id": id, "delay": delay });
    let path = format!("/v1/functions/app/runs?id={id}");
    tenant.json(Method::POST, &path, &input).await.expect(202);
    let status =
        async || tenant.get(&format!("/v1/runs/{id}")).await.json()["run"]["status"].clone();
    until("the run sleeps", async || status().await != "running").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn schedules_and_sleeps_resume_after_the_clock_is_set_back() {
    let clock = Clock::default();
    let node = clock.install(Node::builder()).start().await;
    let shop = application(&node).await;
    clock.set_ahead(600);
    let ticks = row_count(&shop, "tick").await;
    until("cron runs while the clock is ahead", async || {
        row_count(&shop, "tick").await > ticks + 1
    })
    .await;
    start_run(&shop, "short", "5s").await;
    start_run(&shop, "long", "1h").await;
    clock.set_ahead(0);
    let ticks = row_count(&shop, "tick").await;
    until("cron runs again", async || {
        row_count(&shop, "tick").await > ticks + 1
    })
    .await;
    until("the short sleep ends", async || {
        row_count(&shop, "run").await == 1
    })
    .await;
    assert!(shop.get("/v1/runs/long").await.json()["run"]["ended_at"].is_null());
    for line in [
        "the clock was set back",
        "a schedule last ran by a clock that was ahead",
    ] {
        assert!(node.log().contains(line), "{}", node.log_tail());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn leader_with_clock_skew_steps_down_and_wakes_no_run_early() {
    let clock = Clock::default();
    let mut cluster = start_three_nodes(Options::default()).await;
    cluster.stop(0).await;
    cluster
        .node_mut(0)
        .reconfigure(|builder| clock.install(builder));
    cluster.start_node(0).await;
    let shop = application(cluster.node(0)).await;
    start_run(&shop, "later", "9m").await;
    for group in [0, cluster.group_of(0, "shop").await] {
        cluster.make_leader(1, group, 0).await;
    }
    clock.set_ahead(600);
    let n1_leads_nothing = |status: &ClusterStatus| {
        mismatch_unless(all_leaders_differ_from(status, "n1"), "n1 leads no group")
    };
    cluster.wait_until(1, n1_leads_nothing).await;
    // The event is stamped with the wrong time.
    let message = json!({"topic": "orders", "data_base64": "eA=="});
    let publish = async || {
        shop.json(Method::POST, "/v1/pubsub/publish", &message)
            .await
            .status
            == 200
    };
    until("the publish succeeds", publish).await;
    until("the event is delivered", async || {
        row_count(&shop, "event").await > 0
    })
    .await;
    let ticks = row_count(&shop, "tick").await;
    until("cron runs again", async || {
        row_count(&shop, "tick").await > ticks
    })
    .await;
    assert_eq!(row_count(&shop, "run").await, 0);
    assert!(
        cluster
            .node(0)
            .log()
            .contains("this node's clock disagrees")
    );
}
