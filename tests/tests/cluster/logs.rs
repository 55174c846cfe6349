//! Searching, tracing and deleting function logs across nodes.

use std::time::{Duration, Instant};

use orama_tests::cluster::{Cluster, Options};
use orama_tests::{Deploy, Orama, PATIENCE, Tenant, guests};
use reqwest::Method;
use serde_json::{Value, json};

const TRACE: &str = "0af7651916cd43dd8448eb211c80319c";

/// Deploys `order`, which triggers `mailer`, and returns a client for each of the three nodes.
async fn shop(cluster: &Cluster) -> Vec<Tenant> {
    let tenant = cluster.node(0).tenant("shop").await;
    let wasm = guests::c("shop");
    for name in ["order", "mailer"] {
        tenant.deploy(Deploy::new(name, &wasm)).await;
    }
    let source = json!({"topic": "orders:new"});
    let path = "/v1/functions/mailer/triggers";
    tenant.json(Method::POST, path, &source).await.expect(201);
    (0..3)
        .map(|node| cluster.node(node).client_for(&tenant))
        .collect()
}

/// Waits until `count` records match the query.
async fn await_records(tenant: &Tenant, query: &str, count: usize) -> Vec<Value> {
    let deadline = Instant::now() + PATIENCE;
    loop {
        let page = tenant
            .get(&format!("/v1/logs?{query}"))
            .await
            .expect(200)
            .json();
        let found = page["invocations"].as_array().expect("a list").clone();
        if found.len() == count {
            return found;
        }
        assert!(Instant::now() < deadline, "{query}: {page:#}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

#[tokio::test]
async fn trace_command_finds_a_failed_event_by_log_text() {
    let cluster = Cluster::start(3, Options::default()).await;
    let tenants = shop(&cluster).await;
    for customer in 4_700..4_730 {
        let via = &tenants[customer % 3];
        via.invoke("order", customer.to_string()).await.expect(200);
    }
    await_records(&tenants[1], "function=mailer&limit=500", 30).await;

    let orama = Orama::for_tenant(&tenants[2]);
    let trace = orama
        .ok(&["trace", "--text", "customer 4711", "--since", "1d"])
        .await;
    let lines: Vec<&str> = trace.lines().collect();
    let line_of = |words: &str| {
        let found = lines.iter().position(|line| line.contains(words));
        found.unwrap_or_else(|| panic!("no {words:?} in\n{trace}"))
    };
    let positions = [
        line_of("─ order  success"),
        line_of("order of customer 4711"),
        line_of("   └─ mailer  error"),
        line_of("error: the function exited with code 1: the mailbox is full"),
        line_of("mail to customer 4711"),
    ];
    assert!(positions.is_sorted(), "{trace}");
    assert!(!trace.contains("customer 4712"), "{trace}");

    // The call counts include all nodes.
    let listed = tenants[0]
        .get("/v1/functions?calls=1")
        .await
        .expect(200)
        .json();
    let by_function = |name: &str| {
        let functions = listed["functions"].as_array().expect("a list");
        let found = functions.iter().find(|item| item["name"] == name);
        let calls = &found.expect("the function")["calls"];
        (calls["count"].as_u64(), calls["failed"].as_u64())
    };
    assert_eq!(by_function("order"), (Some(30), Some(0)), "{listed:#}");
    assert_eq!(by_function("mailer"), (Some(30), Some(1)), "{listed:#}");

    // Every member applies the duration filter, together with the others.
    await_records(&tenants[0], "function=order&slower_than=1us", 30).await;
    await_records(&tenants[0], "slower_than=1h", 0).await;
    await_records(&tenants[0], "slower_than=1us&method=DELETE", 0).await;

    // A search by status finds the same failure.
    let failed = orama
        .ok(&["logs", "--status", "failed", "--function", "mailer"])
        .await;
    assert!(failed.contains("Showing 1 invocation(s); there are logs since 20"));
    assert!(failed.contains("the mailbox is full"), "{failed}");
}

#[tokio::test]
async fn incoming_trace_id_propagates_through_events() {
    let cluster = Cluster::start(3, Options::default()).await;
    let tenants = shop(&cluster).await;
    let header = format!("00-{TRACE}-b7ad6b7169203331-01");
    let order = tenants[1].request(Method::POST, "/v1/functions/order/invoke");
    let reply = order
        .header("traceparent", &header)
        .body("7")
        .send()
        .await
        .expect("a response");
    let id = reply.headers()["x-request-id"].to_str().unwrap().to_owned();
    assert!(reply.status() == 200 && id.len() == 36, "{id}");
    tenants[0].invoke("order", "8").await.expect(200);
    for trace in [TRACE, &id, &header] {
        let found = await_records(&tenants[2], &format!("trace={trace}"), 2).await;
        let by_function = |name: &str| found.iter().find(|item| item["function"] == name);
        assert_eq!(
            by_function("order").expect("the order")["request_id"],
            json!(id)
        );
        assert!(by_function("mailer").is_some(), "{found:#?}");
    }
    await_records(&tenants[0], "", 4).await;
}

#[tokio::test]
async fn logs_delete_removes_records_from_all_nodes() {
    let mut cluster = Cluster::start(3, Options::default()).await;
    let tenants = shop(&cluster).await;
    for node in 0..6 {
        tenants[node % 3].invoke("order", "5").await.expect(200);
    }
    await_records(&tenants[0], "", 12).await;
    let orama = Orama::for_tenant(&tenants[0]);
    let without_filter = orama.run(&["logs", "delete", "-f"]).await;
    assert_eq!(without_filter.code, 2, "{without_filter:?}");
    let none = orama.ok(&["logs", "delete", "--before", "1h", "-f"]).await;
    assert_eq!(none, "0 invocation(s) deleted.\n");
    let delete_orders = [
        "logs",
        "delete",
        "--function",
        "order",
        "--since",
        "1h",
        "-f",
    ];
    assert_eq!(orama.ok(&delete_orders).await, "6 invocation(s) deleted.\n");
    for tenant in &tenants {
        let remaining = await_records(tenant, "", 6).await;
        assert!(remaining.iter().all(|item| item["function"] == "mailer"));
    }
    // The command fails and names an unreachable node, which may still have records.
    cluster.kill(2);
    let rest = orama.run(&["logs", "delete", "--all", "-f"]).await;
    assert!(rest.code == 1 && rest.stderr.contains("n3"), "{rest:?}");
}
