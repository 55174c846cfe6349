//! The audit log of a cluster: while its database is down, and while a member has an older release.

use std::time::{Duration, Instant};

use orama_proto::audit::AuditPage;
use orama_tests::cluster::{Cluster, Convergence, Options};
use orama_tests::{PATIENCE, Tenant};
use reqwest::Method;
use serde_json::json;

const NOT_STORED_MESSAGE: &str = "an audit record cannot be stored now";

async fn until(description: &str, condition: impl AsyncFn() -> bool) {
    let began = Instant::now();
    while !condition().await {
        assert!(began.elapsed() < PATIENCE, "{description}");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

/// The action and resource of each record, oldest first. Empty while the log is unavailable.
async fn records(reader: &Tenant, query: &str) -> Vec<String> {
    let reply = reader.get(&format!("/v1/audit?{query}")).await;
    if reply.status == 503 {
        return Vec::new();
    }
    let events = reply.expect(200).parse::<AuditPage>().events.into_iter();
    let summaries = events.map(|event| format!("{} {}", event.action, event.resource));
    summaries.rev().collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn audit_records_survive_an_outage_of_their_database() {
    let options = Options {
        env: vec![("ORAMA_DATA_GROUPS".into(), "1".into())],
        ..Options::default()
    };
    let mut cluster = Cluster::start(5, options).await;
    let converged = Convergence {
        members: 5,
        voters: 5,
    };
    cluster.converged(converged).await;
    let shop = cluster.node(0).tenant("shop").await;
    shop.set_secret("BEFORE", "1").await;
    let via_other_node = cluster.node(1).client_for(&shop);
    let expected = ["secret.set BEFORE"];
    assert_eq!(records(&via_other_node, "action=secret").await, expected);

    // Two of the three replicas fail. The metadata keeps its quorum and its leader.
    let status = cluster.status(0).await;
    let leader = cluster.leader(0, 0).await.unwrap();
    let data_group = status.groups.iter().find(|group| group.id == 1).unwrap();
    let replicas = status
        .nodes
        .iter()
        .filter(|n| data_group.voters.contains(&n.id))
        .map(|node| cluster.index(&node.name));
    let failed_nodes: Vec<_> = replicas.filter(|i| *i != leader).take(2).collect();
    for i in &failed_nodes {
        cluster.kill(*i);
    }
    let shop = cluster.node(leader).client_for(&shop);
    shop.set_secret("DURING", "1").await;
    let name = cluster.name(failed_nodes[0]);
    let drain = format!("/nodes/{name}/drain");
    cluster.operate(leader, &drain, json!({})).await.expect(200);
    let user = json!({"subject": "ann"});
    let issued = shop.json(Method::POST, "/v1/auth/tokens", &user).await;
    let id = issued.expect(201).request_id();
    let is_logged = |line: &str| line.contains(NOT_STORED_MESSAGE) && line.contains(&id);
    let log_has_record = async || cluster.node(leader).log().lines().any(is_logged);
    until("the token's record is logged", log_has_record).await;

    cluster.kill(leader);
    for i in failed_nodes.into_iter().chain([leader]) {
        cluster.spawn(i);
    }
    cluster.await_ready(leader).await;
    let expected = ["secret.set BEFORE", "secret.set DURING"];
    let is_stored = async || records(&shop, "action=secret").await == expected;
    until("the outbox is stored", is_stored).await;
    let operator = shop.with_credential(cluster.node(leader).admin_token());
    let drained = [format!("node.drain {name}")];
    let is_stored = async || records(&operator, "action=node.drain").await == drained;
    until("the drain has a record", is_stored).await;
    let outbox_is_empty = async || {
        cluster
            .node(leader)
            .metric("orama_audit_outbox_records")
            .await
            == 0.0
    };
    until("the outbox is drained", outbox_is_empty).await;
}
