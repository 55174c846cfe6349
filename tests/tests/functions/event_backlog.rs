//! Events stay queued while their function is disabled or failing, and are all delivered later.

use std::time::{Duration, Instant};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use orama_tests::cluster::{Cluster, Convergence, Options};
use orama_tests::sql::Database;
use orama_tests::{Deploy, Node, NodeBuilder, Orama, PATIENCE, Tenant, guests, setting, size};
use reqwest::Method;
use serde_json::{Value, json};

const BATCH: u64 = 100;

/// Publishes messages with these numbers.
async fn publish(tenant: &Tenant, topic: &str, numbers: std::ops::Range<u64>) {
    let to_message = |n| {
        let data = STANDARD.encode(format!("{{\"n\":{n}}}"));
        json!({"topic": topic, "data_base64": data})
    };
    let numbers: Vec<u64> = numbers.collect();
    for batch in numbers.chunks(BATCH as usize) {
        let messages: Vec<Value> = batch.iter().map(to_message).collect();
        let body = json!({"messages": messages});
        tenant
            .json(Method::POST, "/v1/pubsub/publish-batch", &body)
            .await
            .expect(200);
    }
}

/// Deploys a function that records its events in the table `seen`, and fails while the table is missing.
async fn deploy(tenant: &Tenant, name: &str, topic: &str, retries: u32) {
    let retries = json!(retries);
    let function = Deploy::new(name, &guests::c("event")).metadata("retry_count", retries);
    tenant.deploy(function).await;
    let path = format!("/v1/functions/{name}/triggers");
    let source = json!({"topic": topic});
    tenant.json(Method::POST, &path, &source).await.expect(201);
}

async fn make_table(tenant: &Tenant) {
    let table = "CREATE TABLE seen (n INTEGER, event TEXT, depth INTEGER)";
    let database = Database::for_tenant(tenant);
    database.exec(table, Vec::new()).await.done();
}

async fn delivered(tenant: &Tenant) -> u64 {
    let count = "SELECT count(DISTINCT n) FROM seen";
    let found = Database::for_tenant(tenant).value(count, Vec::new()).await;
    found.as_u64().unwrap()
}

async fn until(description: &str, limit: Duration, mut condition: impl AsyncFnMut() -> bool) {
    let deadline = Instant::now() + limit;
    while !condition().await {
        assert!(Instant::now() < deadline, "{description}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

#[tokio::test]
async fn events_of_a_disabled_function_stay_queued_through_failovers() {
    let mut cluster = Cluster::start(3, Options::default().several_data_groups()).await;
    let tenant = cluster.node(0).tenant("shop").await;
    make_table(&tenant).await;
    deploy(&tenant, "mailer", "orders:*", 0).await;
    deploy(&tenant, "other", "other", 0).await;
    let orama = Orama::for_tenant(&tenant);
    let output = orama.ok(&["function", "disable", "mailer"]).await;
    assert!(
        output.contains("mailer is disabled") && output.contains(": 0 now"),
        "{output}"
    );
    publish(&tenant, "orders:new", 0..200).await;
    // The events stay queued when the database's leader changes.
    for node in [1, 2] {
        cluster.kill(node);
        let via = cluster.node(3 - node).client_for(&tenant);
        let first = node as u64 * 200;
        let publish_succeeds = async || {
            let body = json!({"topic": "orders:new", "data_base64": STANDARD.encode(format!("{{\"n\":{first}}}"))});
            let sent = via.json(Method::POST, "/v1/pubsub/publish", &body);
            sent.await.status == 200
        };
        until("a leader is missing", PATIENCE, publish_succeeds).await;
        publish(&via, "orders:new", first..first + 200).await;
        cluster.start_node(node).await;
    }
    let three = Convergence {
        members: 3,
        voters: 3,
    };
    cluster.converged(three).await;

    // They do not block the events of other functions.
    publish(&tenant, "other", 1_000..1_010).await;
    until(
        "other events are blocked",
        Duration::from_secs(20),
        async || delivered(&tenant).await == 10,
    )
    .await;
    let again = orama.json(&["function", "disable", "mailer"]).await;
    assert!(again["waiting"].as_u64().unwrap() >= 600, "{again}");
    let enabled = orama.ok(&["function", "enable", "mailer"]).await;
    assert!(enabled.contains("events were queued"), "{enabled}");
    until("events were lost", PATIENCE, async || {
        delivered(&tenant).await == 610
    })
    .await;
}

#[tokio::test]
async fn failing_function_loses_no_events_and_blocks_no_other_function() {
    let events = setting("ORAMA_OUTAGE_EVENTS", size(1_000, 3_000));
    let node = NodeBuilder::default().start().await;
    let tenant = node.tenant("shop").await;
    // Simulate an outage: the function fails until the table `seen` is created.
    deploy(&tenant, "mailer", "orders", 3).await;
    tenant.deploy(Deploy::new("echo", &guests::echo())).await;
    let source = json!({"topic": "other"});
    let path = "/v1/functions/echo/triggers";
    tenant.json(Method::POST, path, &source).await.expect(201);
    publish(&tenant, "orders", 0..100).await;
    let resident = node.resident_bytes();

    let began = Instant::now();
    publish(&tenant, "orders", 100..events).await;
    println!("{events} events published in {:?}", began.elapsed());
    until(
        "the failing function's events are not held back",
        Duration::from_secs(20),
        async || node.metric("orama_events_held").await as u64 > events / 2,
    )
    .await;
    publish(&tenant, "other", 0..20).await;
    until(
        "other events are blocked",
        Duration::from_secs(10),
        async || tenant.logs("echo").await.invocations.len() == 20,
    )
    .await;
    let attempts = node.metric(r#"orama_events_total{result="failed"}"#).await;
    // The events that are running when the breaker opens count too, and a namespace runs up to 192.
    assert!(attempts < 400.0, "{attempts} attempts during the outage");
    assert_eq!(
        node.metric(r#"orama_events_total{result="dead"}"#).await,
        0.0
    );

    make_table(&tenant).await;
    let began = Instant::now();
    let limit = PATIENCE + Duration::from_secs(events / 100);
    until("events were lost", limit, async || {
        delivered(&tenant).await == events
    })
    .await;
    let grown = node.resident_bytes().saturating_sub(resident) >> 20;
    let rate = events as f64 / began.elapsed().as_secs_f64();
    println!(
        "all handled after {:?}, {rate:.0} a second; {grown} MiB more than before",
        began.elapsed()
    );
    assert!(grown < 100, "the node's memory grew by {grown} MiB");
}

/// The numbers of queued events, dead letters and dropped dead letters.
async fn counts(node: &Node, tenant: &Tenant) -> (u64, u64, u64) {
    let dead_letters = tenant
        .get("/v1/functions/mailer/dead-letters")
        .await
        .expect(200)
        .json();
    let waiting = node.metric("orama_events_waiting").await as u64;
    let count = |name: &str| dead_letters[name].as_u64().unwrap_or_default();
    (waiting, count("total"), count("dropped"))
}

/// Publishes large messages until one is rejected or `count` are accepted. Returns their number, and the rejection.
async fn publish_large(tenant: &Tenant, count: u64) -> (u64, String) {
    let data = STANDARD.encode(vec![b'x'; 200 * 1024]);
    let body = json!({"topic": "orders", "data_base64": data});
    let mut accepted = 0;
    while accepted < count {
        let reply = tenant.json(Method::POST, "/v1/pubsub/publish", &body).await;
        match reply.status {
            200 => accepted += 1,
            429 => return (accepted, reply.text().to_owned()),
            // Large writes may be throttled.
            status => assert_eq!(status, 503),
        }
    }
    (accepted, String::new())
}

#[tokio::test]
async fn a_full_queue_rejects_publishers_and_loses_no_event() {
    // With this database size, each function may queue about 16 MiB of events.
    let builder = NodeBuilder::default().env("ORAMA_DATABASE_MAX_BYTES", "128000000");
    let node = builder.start().await;
    let tenant = node.tenant("shop").await;
    deploy(&tenant, "mailer", "orders", 0).await;
    let orama = Orama::for_tenant(&tenant);
    orama.ok(&["function", "disable", "mailer"]).await;
    let await_usage = async |kind: &str| {
        let labels = format!(r#"function="mailer",kind="{kind}",namespace="shop""#);
        let series = format!("orama_event_queue_usage_ratio{{{labels}}} 0.");
        until("the alert has no series", PATIENCE, async || {
            node.metrics_text().await.contains(&series)
        })
        .await;
    };
    assert_eq!(publish_large(&tenant, 50).await.0, 50);
    await_usage("events").await;

    let (more, rejection) = publish_large(&tenant, 200).await;
    let accepted = 50 + more;
    let way_out = "function disable mailer --discard";
    assert!(rejection.contains(way_out), "{accepted}: {rejection}");
    let queues = tenant.get("/v1/queues").await.expect(200).json();
    assert!(queues["queues"][0]["usage"].as_f64().unwrap() >= 1.0);
    until("an event is missing", PATIENCE, async || {
        counts(&node, &tenant).await == (accepted, 0, 0)
    })
    .await;

    // Dead letters reject no publisher, and their oldest are deleted at the limit.
    orama.ok(&Vec::from_iter(way_out.split(' '))).await;
    until("the counts do not add up", PATIENCE, async || {
        let (waiting, dead, dropped) = counts(&node, &tenant).await;
        waiting == 0 && dropped > 0 && dead + dropped == accepted
    })
    .await;
    await_usage("dead_letters").await;
    assert_eq!(publish_large(&tenant, 20).await.0, 20);
}

#[tokio::test]
async fn dead_letters_are_listed_retried_and_discarded_by_filter() {
    let node = NodeBuilder::default().start().await;
    let tenant = node.tenant("shop").await;
    deploy(&tenant, "mailer", "orders", 0).await;
    let path = "/v1/functions/mailer";
    let total = async || {
        let dead_letters = tenant.get(&format!("{path}/dead-letters")).await;
        dead_letters.expect(200).json()["total"]
            .as_u64()
            .unwrap_or(0)
    };
    publish(&tenant, "orders", 0..1).await;
    until("no dead letter", Duration::from_secs(20), async || {
        total().await == 1
    })
    .await;
    // `--discard` turns queued events into dead letters, and drops later events.
    let orama = Orama::for_tenant(&tenant);
    orama.ok(&["function", "disable", "mailer"]).await;
    publish(&tenant, "orders", 1..251).await;
    let output = orama
        .ok(&["function", "disable", "mailer", "--discard"])
        .await;
    assert!(output.contains("discarded"), "{output}");
    publish(&tenant, "orders", 251..260).await;
    until(
        "some dead letters are missing",
        Duration::from_secs(30),
        async || total().await == 251,
    )
    .await;

    let dead_letters = ["function", "dead-letters"];
    let run = async |args: &[&str]| orama.ok(&[&dead_letters[..], args].concat()).await;
    let listed = run(&["list", "mailer"]).await;
    assert!(
        listed.contains("--all") && listed.lines().count() == 102,
        "{listed}"
    );
    let all: Vec<Value> = run(&["list", "mailer", "--all", "--input"])
        .await
        .lines()
        .map(|line| serde_json::from_str(line).unwrap())
        .collect();
    let mut numbers: Vec<u64> = all
        .iter()
        .map(|dead_letter| {
            let input: Value =
                serde_json::from_str(dead_letter["input"].as_str().unwrap()).unwrap();
            input["data"]["n"].as_u64().unwrap()
        })
        .collect();
    numbers.reverse();
    numbers.sort_unstable();
    assert_eq!(numbers, (0..251).collect::<Vec<_>>());
    assert_eq!(
        run(&["list", "mailer", "--all", "--error", "code 1", "--input"])
            .await
            .lines()
            .count(),
        1
    );
    let old = run(&["list", "mailer", "--until", "1h"]).await;
    assert!(old.contains("No dead letters"), "{old}");

    let discard_path = format!("{path}/dead-letters/discard-chosen");
    let empty_filter = json!({});
    tenant
        .json(Method::POST, &discard_path, &empty_filter)
        .await
        .expect(400);
    let delete_with_filter = format!("{path}/dead-letters?error=x");
    tenant
        .call(Method::DELETE, &delete_with_filter, "")
        .await
        .expect(400);
    make_table(&tenant).await;
    orama.ok(&["function", "enable", "mailer"]).await;
    let sent = run(&["retry", "mailer", "--error", "is disabled", "--since", "1h"]).await;
    assert_eq!(sent.trim(), "250 dead letter(s) sent again");
    until(
        "the retries never ran",
        Duration::from_secs(30),
        async || delivered(&tenant).await == 250,
    )
    .await;
    let discarded = run(&["discard", "mailer", "--error", "code 1", "--force"]).await;
    assert_eq!(discarded.trim(), "1 dead letter(s) discarded");
    assert_eq!(total().await, 0);
}
