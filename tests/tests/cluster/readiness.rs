//! A ready node can serve any request: reads and writes in every data group, deploys and invocations. The tests send
//! requests as soon as `/readyz` succeeds, when a missing dependency is most likely to show.

use orama_tests::cluster::{Cluster, Options};
use orama_tests::sql::Database;
use orama_tests::{Deploy, Node, guests, size};
use reqwest::Method;
use serde_json::json;

/// The default number of data groups.
const DATA_GROUPS: u32 = 4;

fn options() -> Options {
    Options {
        eager_readiness: true,
        ..Options::default().several_data_groups()
    }
}

/// Sends a node its first requests, which must all succeed. `name` must be unused.
async fn assert_serves(node: &Node, name: &str) {
    // Write to all groups first. Creating a namespace would give them time to start.
    let writes = (1..=DATA_GROUPS).map(|group| async move {
        let path = format!("/v1/admin/cluster/groups/{group}/registers/{name}");
        let value = json!({ "value": "first" });
        node.admin(Method::PUT, &path, Some(value)).await
    });
    for reply in futures::future::join_all(writes).await {
        assert!([200, 201, 204].contains(&reply.status), "{name}: {reply:?}");
    }
    let tenant = node.tenant(name).await;
    let database = Database::for_tenant(&tenant);
    database.exec("CREATE TABLE t(x)", vec![]).await.done();
    let insert = database.exec("INSERT INTO t VALUES (?)", vec![json!(7)]);
    assert_eq!(insert.await.done().rows_affected, 1);
    assert_eq!(database.value("SELECT x FROM t", vec![]).await, 7);
    tenant
        .deploy(Deploy::new("seven", &guests::constant("7")))
        .await;
    assert_eq!(tenant.invoke("seven", "").await.output(), b"7");
}

#[tokio::test(flavor = "multi_thread")]
async fn standalone_node_serves_as_soon_as_it_is_ready() {
    for round in 0..size(3, 10) {
        let builder = Node::builder().several_data_groups().eager_readiness();
        let node = builder.start().await;
        assert_serves(&node, &format!("alone-{round}")).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn single_node_cluster_serves_as_soon_as_it_is_ready() {
    for round in 0..size(3, 10) {
        let cluster = Cluster::founder(options()).await;
        assert_serves(cluster.node(0), &format!("founder-{round}")).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn each_node_of_a_new_cluster_serves_as_soon_as_it_is_ready() {
    for round in 0..size(2, 6) {
        let mut cluster = Cluster::spawn_all(3, options());
        // Rotate which node is checked first, because later nodes have had more time to start.
        for offset in 0..3 {
            let i = (round + offset) % 3;
            cluster.await_ready(i).await;
            assert_serves(cluster.node(i), &format!("three-{round}-{i}")).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn joined_or_restarted_node_serves_as_soon_as_it_is_ready() {
    let mut cluster = Cluster::start(3, options()).await;
    let joined = cluster.add().await;
    assert_serves(cluster.node(joined), "joined").await;
    for i in [0, 1] {
        cluster.kill(i);
        cluster.start_node(i).await;
        assert_serves(cluster.node(i), &format!("back-{i}")).await;
    }
    cluster.kill_all();
    for i in 0..cluster.len() {
        cluster.spawn(i);
    }
    for i in 0..cluster.len() {
        cluster.await_ready(i).await;
        assert_serves(cluster.node(i), &format!("again-{i}")).await;
    }
}
