//! Load that arrives at one node spreads over the cluster, and overload is queued or shed.

use std::time::{Duration, Instant};

use futures::future::join_all;
use orama_proto::error::ErrorCode;
use orama_tests::cluster::{Cluster, Options};
use orama_tests::sql::Database;
use orama_tests::{Deploy, Node, PATIENCE, Reply, Tenant, eventually, gate, guests};
use reqwest::Method;
use serde_json::json;

/// The header that names the node that ran an invocation.
const RAN_ON: &str = "x-orama-node";

/// A function that computes for about 20 ms.
fn work() -> Deploy {
    Deploy::new("work", &guests::computes(20_000_000, 0)).timeout(120)
}

fn options(args: &[&str]) -> Options {
    Options {
        args: args.iter().map(|arg| (*arg).to_owned()).collect(),
        ..Options::default()
    }
}

async fn member_and_worker(args: &[&str]) -> (Cluster, Tenant) {
    let mut cluster = Cluster::founder(options(args)).await;
    cluster.add_worker().await;
    let tenant = cluster.node(0).tenant("shop").await;
    (cluster, tenant)
}

async fn burst(tenant: &Tenant, function: &str, count: usize) -> Vec<Reply> {
    join_all((0..count).map(|_| tenant.invoke(function, ""))).await
}

/// Sends bursts of invocations until a response meets `condition`. Every invocation must succeed.
async fn until_response(tenant: &Tenant, function: &str, condition: impl Fn(&Reply) -> bool) {
    let began = Instant::now();
    loop {
        let replies: Vec<Reply> = burst(tenant, function, 12)
            .await
            .into_iter()
            .map(|reply| reply.expect(200))
            .collect();
        if replies.iter().any(&condition) {
            return;
        }
        assert!(
            began.elapsed() < PATIENCE,
            "no response meets the condition: {replies:?}"
        );
    }
}

async fn until_metric(node: &Node, name: &str, at_least: f64) {
    let began = Instant::now();
    while node.metric(name).await < at_least {
        assert!(began.elapsed() < PATIENCE, "{name} stays below {at_least}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

/// Adds a trigger on the topic that is named after the function.
fn with_topic_trigger(deploy: Deploy, name: &str) -> Deploy {
    deploy.metadata("pubsub_topics", json!([name]))
}

async fn publish(tenant: &Tenant, topic: &str, count: usize) {
    let messages = vec![json!({"topic": topic, "data_base64": "e30="}); count];
    let path = "/v1/pubsub/publish-batch";
    let body = json!({ "messages": messages });
    tenant.json(Method::POST, path, &body).await.expect(200);
}

#[tokio::test(flavor = "multi_thread")]
async fn node_forwards_to_a_new_worker_only_when_busy() {
    let (cluster, tenant) = member_and_worker(&["--http-threads", "1"]).await;
    tenant.deploy(work()).await;
    until_response(&tenant, "work", |reply| reply.header(RAN_ON) == "n2").await;
    let member = cluster.node(0);
    let cpu_forwards = r#"orama_forwarded_total{reason="cpu"}"#;
    assert!(member.metric(cpu_forwards).await >= 1.0);
    for _ in 0..10 {
        assert_eq!(tenant.invoke("work", "").await.header(RAN_ON), "n1");
    }

    // A streaming response cannot be forwarded, however busy the node is.
    tenant.deploy(work().metadata("stream", json!(true))).await;
    let before = member.metric(cpu_forwards).await;
    for reply in burst(&tenant, "work", 12).await {
        reply.expect(200);
    }
    assert_eq!(member.metric(cpu_forwards).await, before);
}

#[tokio::test(flavor = "multi_thread")]
async fn sleeping_invocations_do_not_count_as_cpu_load() {
    let (cluster, tenant) = member_and_worker(&[]).await;
    let sleeper = Deploy::new("sleeper", &guests::sleeper(100_000)).timeout(120);
    tenant.deploy(sleeper).await;
    let member = cluster.node(0);
    let settled = async {
        until_metric(member, "orama_invocations_running", 50.0).await;
        while member.metric("orama_cpu_queue_seconds").await > 0.0 {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    tokio::select! {
        replies = burst(&tenant, "sleeper", 50) => panic!("sleeping invocations count as load: {replies:?}"),
        () = settled => {}
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backlog_of_events_reaches_a_new_worker() {
    let (cluster, tenant) = member_and_worker(&["--http-threads", "1"]).await;
    tenant.deploy(with_topic_trigger(work(), "work")).await;
    let member = cluster.node(0);
    let began = Instant::now();
    let mut published = 0.0;
    while cluster.node(1).metric("orama_invocations_total").await == 0.0 {
        assert!(began.elapsed() < PATIENCE, "the member keeps all events");
        publish(&tenant, "work", 50).await;
        published += 50.0;
        until_metric(member, r#"orama_events_total{result="done"}"#, published).await;
    }
    let on_worker = cluster.node(1).metric("orama_invocations_total").await;
    let on_member = member.metric("orama_invocations_total").await;
    assert_eq!(on_member + on_worker, published, "each event must run once");
}

#[tokio::test(flavor = "multi_thread")]
async fn function_concurrency_limit_applies_to_events_cluster_wide() {
    let cluster = Cluster::start(3, Options::default()).await;
    let tenant = cluster.node(0).tenant("shop").await;
    let mail =
        with_topic_trigger(gate::function("mail", ""), "mail").metadata("concurrency", json!(3));
    assert_eq!(tenant.deploy(mail).await.options.concurrency, Some(3));
    let other = with_topic_trigger(Deploy::new("other", &guests::echo()), "other");
    tenant.deploy(other).await;
    for node in 0..3 {
        publish(&cluster.node(node).client_for(&tenant), "mail", 3).await;
    }
    for round in 1..=3 {
        gate::await_guests(&tenant, 3).await;
        // A later event of another function overtakes the backlog. Once it has run, the leader has seen the whole
        // backlog.
        publish(&tenant, "other", 1).await;
        let began = Instant::now();
        while tenant.logs("other").await.invocations.len() < round {
            assert!(
                began.elapsed() < PATIENCE,
                "the other function's event waits behind the backlog"
            );
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        assert_eq!(gate::waiting(&tenant).await, 3);
        gate::release(&tenant).await;
    }

    // HTTP invocations are not limited.
    let released = async {
        gate::await_guests(&tenant, 5).await;
        gate::release(&tenant).await;
    };
    for reply in tokio::join!(burst(&tenant, "mail", 5), released).0 {
        reply.expect(200);
    }
    let zero_limit = tenant.try_deploy(work().metadata("concurrency", json!(0)));
    zero_limit
        .await
        .expect_error(ErrorCode::ValidationFailed, &["concurrency", "1 and"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_burst_runs_in_order_and_is_not_shed_by_default() {
    let node = Node::builder().env("ORAMA_HTTP_THREADS", "1").start().await;
    let tenant = node.tenant("shop").await;
    tenant.deploy(work()).await;
    for reply in burst(&tenant, "work", 40).await {
        reply.expect(200);
    }
    let records = tenant.logs("work").await.invocations;
    let running_at = |time| {
        let all = records.iter();
        all.filter(|r| (r.started_at..r.completed_at).contains(&time))
            .count()
    };
    let peak_concurrency = records.iter().map(|r| running_at(r.started_at)).max();
    assert!(
        records.len() > 20 && peak_concurrency < Some(10),
        "{peak_concurrency:?} at once"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn shedding_rejects_the_heaviest_namespace_and_never_events() {
    let builder = Node::builder().env("ORAMA_HTTP_THREADS", "1");
    let node = builder.env("ORAMA_SHED_ABOVE", "100ms").start().await;
    let heavy = node.tenant("heavy").await;
    let light = node.tenant("light").await;
    for tenant in [&heavy, &light] {
        tenant.deploy(with_topic_trigger(work(), "work")).await;
        tenant.invoke("work", "").await.expect(200);
    }
    let flood = join_all((0..40).map(|_| async {
        loop {
            let reply = heavy.invoke("work", "").await;
            if reply.status != 200 {
                reply.expect_error(ErrorCode::ServiceUnavailable, &["overloaded", "heavy"]);
                assert_eq!(reply.header("retry-after"), "1");
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
        }
    }));
    let other_traffic = async {
        let shed = r#"orama_invocations_refused_total{reason="overloaded"}"#;
        until_metric(&node, shed, 50.0).await;
        publish(&heavy, "work", 5).await;
        for _ in 0..5 {
            light.invoke("work", "").await.expect(200);
        }
        until_metric(&node, r#"orama_events_total{result="done"}"#, 5.0).await;
    };
    tokio::select! {
        _ = flood => unreachable!(),
        () = other_traffic => {}
    }
    assert_eq!(
        node.metric("orama_events_total").await,
        5.0,
        "no event was postponed"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn shedding_bounds_the_wait_of_a_function_whose_cost_is_unknown() {
    let builder = Node::builder().env("ORAMA_HTTP_THREADS", "1");
    let node = builder.env("ORAMA_SHED_ABOVE", "100ms").start().await;
    let tenant = node.tenant("shop").await;
    let slow = Deploy::new("slow", &guests::computes(300_000_000, 0)).timeout(120);
    tenant.deploy(slow).await;
    // All calls arrive before the first finishes, so the node underestimates their total cost as 30 ms.
    let replies = burst(&tenant, "slow", 30).await;
    let count = |status| replies.iter().filter(|r| r.status == status).count();
    assert!(count(200) > 0 && count(503) > 15, "{replies:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn busy_node_rebalances_connections_without_failing_requests() {
    let (cluster, tenant) = member_and_worker(&["--http-threads", "1"]).await;
    tenant.deploy(work().metadata("stream", json!(true))).await;
    let closes = |reply: &Reply| reply.header("connection") == "close";
    for _ in 0..3 {
        until_response(&tenant, "work", closes).await;
    }
    let closed = cluster.node(0).metric("orama_connections_rebalanced_total");
    assert!(closed.await >= 3.0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_yields_only_while_workers_wait_for_its_data() {
    const FORWARDED: &str = r#"orama_forwarded_total{reason="yield"}"#;
    const HELD: &str = "orama_yield_seconds_count";
    const SLOW_QUERY: &str = "WITH RECURSIVE t (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM t WHERE n < 30000) \
                              SELECT max(n) FROM t";
    let (cluster, tenant) = member_and_worker(&["--http-threads", "1"]).await;
    let member = cluster.node(0);
    let worker = cluster.node(1);
    tenant.deploy(work()).await;
    let stream = Deploy::new("stream", &guests::computes(20_000_000, 0));
    tenant
        .deploy(stream.timeout(120).metadata("stream", json!(true)))
        .await;
    let invoke = async |function: &str| {
        for reply in burst(&tenant, function, 12).await {
            reply.expect(200);
        }
    };
    for function in ["work", "stream"] {
        invoke(function).await;
    }
    assert_eq!(
        member.metric(FORWARDED).await + member.metric(HELD).await,
        0.0
    );

    let database = Database::for_tenant(&worker.client_for(&tenant));
    let reads = join_all((0..8).map(|_| async {
        loop {
            assert_eq!(database.value(SLOW_QUERY, vec![]).await, 30_000);
        }
    }));
    let invocations = async {
        for (function, metric) in [("stream", HELD), ("work", FORWARDED)] {
            let began = Instant::now();
            while member.metric(metric).await == 0.0 {
                assert!(began.elapsed() < PATIENCE, "{metric} stays at 0");
                // The streams keep the member busy, whatever is forwarded.
                tokio::join!(invoke("stream"), invoke(function));
            }
        }
    };
    tokio::select! {
        _ = reads => unreachable!("the reads never end"),
        () = invocations => {}
    }
    assert!(worker.metric("orama_worker_burst_calls_count").await > 0.0);

    eventually(async || {
        let held = member.metric(HELD).await;
        invoke("stream").await;
        let more = member.metric(HELD).await - held;
        (more == 0.0)
            .then_some(())
            .ok_or(format!("{more} were held"))
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn invocations_that_wait_for_one_thread_saturate_the_node() {
    let node = Node::builder().env("ORAMA_HTTP_THREADS", "1").start().await;
    let tenant = node.tenant("shop").await;
    tenant.deploy(work()).await;
    let began = Instant::now();
    // One thread uses at most half of the CPU of a machine with two cores.
    while node
        .metric(r#"orama_resource_saturation_ratio{resource="cpu"}"#)
        .await
        < 0.6
    {
        assert!(began.elapsed() < PATIENCE, "the saturation stays low");
        burst(&tenant, "work", 24).await;
    }
}
