//! Three nodes form one cluster. A change made through one node is visible through all.

use std::time::{Duration, Instant};

use futures::future::join_all;
use orama_proto::api::{ClusterStatus, LogsResponse};
use orama_tests::cluster::{Cluster, Convergence, Options};
use orama_tests::{Deploy, PATIENCE, Tenant, guests};
use reqwest::Method;
use serde_json::json;

async fn start_three_nodes() -> Cluster {
    let cluster = Cluster::start(3, Options::default().several_data_groups()).await;
    let expected = Convergence {
        members: 3,
        voters: 3,
    };
    cluster.converged(expected).await;
    cluster
}

/// A client of the tenant for each node.
fn client_per_node(cluster: &Cluster, tenant: &Tenant) -> Vec<Tenant> {
    (0..cluster.len())
        .map(|i| cluster.node(i).client_for(tenant))
        .collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn three_nodes_form_a_cluster_and_report_its_status() {
    let cluster = start_three_nodes().await;
    let mut views: Vec<ClusterStatus> = Vec::new();
    for i in 0..3 {
        let mut status = cluster.status(i).await;
        let deadline = Instant::now() + PATIENCE;
        // Wait for the load reports, which nodes exchange a few times a second.
        while status.nodes.iter().any(|n| n.load.is_none()) && Instant::now() < deadline {
            tokio::time::sleep(Duration::from_millis(20)).await;
            status = cluster.status(i).await;
        }
        assert_eq!(status.cluster_id.len(), 32, "{status:?}");
        let names: Vec<_> = status.nodes.iter().map(|n| n.name.as_str()).collect();
        assert_eq!(names, ["n1", "n2", "n3"]);
        let leaders = status.nodes.iter().filter(|n| n.role == "leader").count();
        assert_eq!(leaders, 1, "{status:?}");
        for (index, node) in status.nodes.iter().enumerate() {
            let expected = cluster.mesh_multiaddr(index);
            assert!(node.addresses.contains(&expected), "{node:?}: {expected}");
            assert!(!node.version.is_empty() && node.load.is_some(), "{node:?}");
        }
        assert_eq!(status.groups[0].name, "meta");
        assert_eq!(
            status.groups.len(),
            5,
            "meta and four data groups: {status:?}"
        );
        views.push(status);
    }
    assert!(views.windows(2).all(|w| w[0].cluster_id == w[1].cluster_id));
    // The groups' leaders are spread: one node does not lead all of them.
    let leaders: std::collections::BTreeSet<_> =
        views[0].groups.iter().map(|g| g.leader.clone()).collect();
    assert!(leaders.len() > 1, "{:?}", views[0].groups);
}

#[tokio::test(flavor = "multi_thread")]
async fn changes_through_one_node_are_visible_on_all_nodes() {
    let cluster = start_three_nodes().await;
    let tenant = cluster.node(0).tenant("everywhere").await;
    let tenants = client_per_node(&cluster, &tenant);
    // Every node accepts the new API key immediately.
    for via in &tenants {
        assert_eq!(via.whoami().await.namespace.as_deref(), Some("everywhere"));
    }
    for round in 0..10 {
        let name = format!("hello-{round}");
        let deployer = &tenants[round % 3];
        deployer
            .deploy(Deploy::new(
                &name,
                &guests::constant(&format!("{{\"r\":{round}}}")),
            ))
            .await;
        // The function can be invoked immediately, through all nodes concurrently.
        let replies = join_all(tenants.iter().map(|t| t.invoke(&name, ""))).await;
        for reply in replies {
            assert_eq!(reply.output(), format!("{{\"r\":{round}}}").as_bytes());
        }
        tenants[(round + 1) % 3]
            .set_secret(&format!("S{round}"), "value")
            .await;
        assert_eq!(tenants[(round + 2) % 3].secrets().await.len(), round + 1);
    }
    // Deploy a new version, then delete the function.
    tenants[1]
        .deploy(Deploy::new("hello-0", &guests::constant("[2]")))
        .await;
    // Listing the functions makes a lagging node catch up.
    join_all(tenants.iter().map(Tenant::functions)).await;
    for reply in join_all(tenants.iter().map(|t| t.invoke("hello-0", ""))).await {
        assert_eq!(reply.output(), b"[2]");
    }
    let deleted = tenants[2]
        .call(Method::DELETE, "/v1/functions/hello-0", "")
        .await;
    deleted.expect(200);
    for via in &tenants {
        assert_eq!(via.functions().await.len(), 9);
        via.invoke("hello-0", "").await.expect(404);
    }
    // A key that is revoked on one node is rejected by another.
    let created = cluster
        .node(1)
        .admin(
            Method::POST,
            "/v1/admin/namespaces/everywhere/keys",
            Some(json!({ "label": "second" })),
        )
        .await
        .expect(201)
        .json();
    let second = tenants[2].with_credential(created["api_key"].as_str().unwrap());
    second.get("/v1/functions").await.expect(200);
    let path = format!(
        "/v1/admin/namespaces/everywhere/keys/{}",
        created["id"].as_str().unwrap()
    );
    cluster
        .node(0)
        .admin(Method::DELETE, &path, None)
        .await
        .expect(200);
    tenants[2].functions().await;
    second.get("/v1/functions").await.expect(401);
}

#[tokio::test(flavor = "multi_thread")]
async fn logs_and_stats_are_merged_and_name_unreachable_nodes() {
    let mut cluster = start_three_nodes().await;
    let tenant = cluster.node(0).tenant("logs").await;
    let tenants = client_per_node(&cluster, &tenant);
    tenants[0]
        .deploy(Deploy::new("echo", &guests::echo()))
        .await;
    let mut request_ids = Vec::new();
    for via in &tenants {
        let reply = via.invoke("echo", "{}").await;
        reply.output();
        request_ids.push(reply.request_id());
    }
    for via in &tenants {
        let began = std::time::Instant::now();
        loop {
            let logs = via.logs("echo").await;
            let has_record =
                |id: &String| logs.invocations.iter().any(|r| r.request_id.as_str() == id);
            if logs.silent.is_empty() && request_ids.iter().all(has_record) {
                let newest_first = |w: &[orama_proto::invocation::InvocationRecord]| {
                    // Ids are ordered by time of writing, across nodes.
                    w[0].id >= w[1].id
                };
                assert!(logs.invocations.windows(2).all(newest_first));
                break;
            }
            assert!(began.elapsed() < Duration::from_secs(10), "{logs:?}");
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }
    let stats = tenants[1].get("/v1/stats").await.expect(200).json();
    assert_eq!(stats["total"]["invocations"], 3, "{stats}");
    assert_eq!(stats["functions"][0]["invocations"], 3, "{stats}");
    cluster.kill(2);
    let admin = async |path| cluster.node(0).admin(Method::GET, path, None).await;
    let stats = admin("/v1/admin/stats").await.expect(200).json();
    assert_eq!(stats["silent"], json!(["n3"]));
    assert_eq!(stats["nodes"][1]["name"], "n2");
    // Removing the node is advised only once its groups have elected new leaders.
    let began = std::time::Instant::now();
    loop {
        let warnings = admin("/v1/admin/warnings").await.expect(200);
        let has_leaders = !warnings.text().contains("orama node recover");
        if warnings.text().contains("orama cluster leave n3") {
            assert!(has_leaders, "{warnings:?}");
            break;
        }
        assert!(began.elapsed() < PATIENCE, "{warnings:?}");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    let logs: LogsResponse = tenants[0].logs("echo").await;
    assert_eq!(logs.silent, ["n3"]);
    assert!(!logs.invocations.is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_missed_a_deploy_fetches_the_module() {
    let mut cluster = start_three_nodes().await;
    let tenant = cluster.node(0).tenant("missed").await;
    cluster.stop(2).await;
    tenant
        .deploy(Deploy::new("late", &guests::constant("\"here\"")))
        .await;
    cluster.start_node(2).await;
    let reply = cluster.node(2).client_for(&tenant).invoke("late", "").await;
    assert_eq!(reply.output(), b"\"here\"");
}
