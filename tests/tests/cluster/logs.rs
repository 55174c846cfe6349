//! What happened is found, wherever it happened.

use std::collections::HashSet;
use std::time::{Duration, Instant};

use orama_proto::ErrorCode;
use orama_tests::cluster::{Cluster, Options};
use orama_tests::{Deploy, Orama, PATIENCE, Tenant, guests, orama_binary};
use reqwest::Method;
use serde_json::{Value, json};

const TRACE: &str = "0af7651916cd43dd8448eb211c80319c";

/// A shop on three nodes whose orders start its mailer.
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
        .map(|node| cluster.node(node).tenant_of(&tenant))
        .collect()
}

/// Waits until so many records match.
async fn until(tenant: &Tenant, query: &str, count: usize) -> Vec<Value> {
    let deadline = Instant::now() + PATIENCE;
    loop {
        let page = tenant.get(&format!("/v1/logs?{query}")).await;
        let page = page.expect(200).json();
        let found = page["invocations"].as_array().expect("a list").clone();
        if found.len() == count {
            return found;
        }
        assert!(Instant::now() < deadline, "{query}: {page:#}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

#[tokio::test]
async fn an_order_that_never_arrived_is_found_with_one_command() {
    let cluster = Cluster::start(3, Options::default()).await;
    let tenants = shop(&cluster).await;
    for customer in 4_700..4_730 {
        let through = &tenants[customer % 3];
        through
            .invoke("order", customer.to_string())
            .await
            .expect(200);
    }
    until(&tenants[1], "function=mailer&limit=500", 30).await;

    let orama = Orama::of(&tenants[2]);
    let told = orama
        .ok(&["trace", "--text", "customer 4711", "--since", "1d"])
        .await;
    let lines: Vec<&str> = told.lines().collect();
    let at = |words: &str| {
        let found = lines.iter().position(|line| line.contains(words));
        found.unwrap_or_else(|| panic!("no {words:?} in\n{told}"))
    };
    let story = [
        at("─ order  success"),
        at("order of customer 4711"),
        at("   └─ mailer  error"),
        at("error: the function exited with code 1: the mailbox is full"),
        at("mail to customer 4711"),
    ];
    assert!(story.is_sorted(), "{told}");
    assert!(!told.contains("customer 4712"), "{told}");

    // Counted on all nodes.
    let listed = tenants[0].get("/v1/functions?calls=1").await.expect(200);
    let listed = listed.json();
    let of = |name: &str| {
        let functions = listed["functions"].as_array().expect("a list");
        let found = functions.iter().find(|one| one["name"] == name);
        let calls = &found.expect("the function")["calls"];
        (calls["count"].as_u64(), calls["failed"].as_u64())
    };
    assert_eq!(of("order"), (Some(30), Some(0)), "{listed:#}");
    assert_eq!(of("mailer"), (Some(30), Some(1)), "{listed:#}");

    // The same, beginning with what failed.
    let failed = orama
        .ok(&["logs", "--status", "failed", "--function", "mailer"])
        .await;
    assert!(failed.contains("Showing 1 invocation(s); there are logs since 20"));
    assert!(failed.contains("the mailbox is full"), "{failed}");
}

#[tokio::test]
async fn a_trace_from_outside_goes_on_through_events() {
    let cluster = Cluster::start(3, Options::default()).await;
    let tenants = shop(&cluster).await;
    let header = format!("00-{TRACE}-b7ad6b7169203331-01");
    let order = tenants[1].request(Method::POST, "/v1/functions/order/invoke");
    let reply = order.header("traceparent", &header).body("7").send();
    let reply = reply.await.expect("an answer");
    let id = reply.headers()["x-request-id"].to_str().unwrap().to_owned();
    assert!(reply.status() == 200 && id.len() == 36, "{id}");
    tenants[0].invoke("order", "8").await.expect(200);
    for trace in [TRACE, &id, &header] {
        let found = until(&tenants[2], &format!("trace={trace}"), 2).await;
        let of = |name: &str| found.iter().find(|one| one["function"] == name);
        assert_eq!(of("order").expect("the order")["request_id"], json!(id));
        assert!(of("mailer").is_some(), "{found:#?}");
    }
    until(&tenants[0], "", 4).await;
}

#[tokio::test]
async fn a_secret_is_taken_out_of_the_logs_of_all_nodes() {
    let mut cluster = Cluster::start(3, Options::default()).await;
    let tenants = shop(&cluster).await;
    for node in 0..6 {
        tenants[node % 3].invoke("order", "5").await.expect(200);
    }
    until(&tenants[0], "", 12).await;
    let orama = Orama::of(&tenants[0]);
    let unsure = orama.run(&["logs", "delete", "-f"]).await;
    assert_eq!(unsure.code, 2, "{unsure:?}");
    let none = orama.ok(&["logs", "delete", "--before", "1h", "-f"]).await;
    assert_eq!(none, "0 invocation(s) deleted.\n");
    let some = [
        "logs",
        "delete",
        "--function",
        "order",
        "--since",
        "1h",
        "-f",
    ];
    assert_eq!(orama.ok(&some).await, "6 invocation(s) deleted.\n");
    for tenant in &tenants {
        let left = until(tenant, "", 6).await;
        assert!(left.iter().all(|one| one["function"] == "mailer"));
    }
    // Whoever relies on it learns that a node may still have some.
    cluster.kill(2);
    let rest = orama.run(&["logs", "delete", "--all", "-f"]).await;
    assert!(rest.code == 1 && rest.stderr.contains("n3"), "{rest:?}");
}

/// A node that would ignore a part of a search is not asked. What it can answer is answered all the while, and ids
/// go through its queue.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs release 0.2.3; `./check --full` runs it"]
async fn older_nodes_pass_ids_on_and_searches_wait_for_them() {
    let older = orama_tests::older_release("0.2.3");
    let options = Options {
        program: Some(older),
        ..Options::default()
    };
    let mut cluster = Cluster::start(3, options).await;
    let tenants = shop(&cluster).await;
    let mut customers = 0;
    for upgraded in [2, 1, 0] {
        cluster.stop(upgraded).await;
        let node = cluster.node_mut(upgraded);
        node.reconfigure(|builder| builder.binary(orama_binary()));
        cluster.start_node(upgraded).await;
        let new = cluster.node(upgraded).tenant_of(&tenants[0]);
        if upgraded > 0 {
            let refused = new.get("/v1/logs").await;
            refused.expect_error(ErrorCode::ServiceUnavailable, &[]);
        }
        let header = format!("00-{TRACE}-b7ad6b7169203331-01");
        let order = new.request(Method::POST, "/v1/functions/order/invoke");
        let reply = order.header("traceparent", &header).body("7").send();
        assert_eq!(reply.await.expect("an answer").status(), 200);
        customers += 1;
        // Through nodes of both releases, whichever ran the functions.
        for node in 0..3 {
            let through = cluster.node(node).tenant_of(&tenants[0]);
            for function in ["order", "mailer"] {
                let deadline = Instant::now() + PATIENCE;
                while through.logs(function).await.count < customers {
                    assert!(Instant::now() < deadline, "{function} through {node}");
                    tokio::time::sleep(Duration::from_millis(50)).await;
                }
            }
        }
    }
    let through = cluster.node(1).tenant_of(&tenants[0]);
    let deadline = Instant::now() + PATIENCE;
    loop {
        let page = through.get(&format!("/v1/logs?trace={TRACE}")).await;
        let page = page.expect(200).json();
        // A leader change may deliver an event again. That is another record with the same request id.
        let records = page["invocations"].as_array().expect("a list");
        let distinct = |key| HashSet::<&Value>::from_iter(records.iter().map(|r| &r[key])).len();
        let orders = records.iter().filter(|r| r["function"] == "order").count();
        if (orders, distinct("request_id"), distinct("id")) == (3, 6, records.len()) {
            break;
        }
        assert!(Instant::now() < deadline, "{page:#}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}
