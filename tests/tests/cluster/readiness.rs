//! A node that says it is ready does whatever a client asks next: it writes and reads
//! databases of every data group, takes deploys and runs functions. New nodes are asked
//! the moment `/readyz` turns true, because that is when something may still be missing.

use orama_tests::cluster::{Cluster, Options};
use orama_tests::sql::Database;
use orama_tests::{Deploy, Node, guests, size};
use reqwest::Method;
use serde_json::json;

/// As the node's default.
const DATA_GROUPS: u32 = 4;

/// The first requests through a node, none of which may fail. `name` is not used yet.
async fn serves_at_once(node: &Node, name: &str) {
    // All groups at the same moment, the shortest way: a namespace would take time to be made.
    let writes = (1..=DATA_GROUPS).map(|group| async move {
        let path = format!("/v1/admin/cluster/groups/{group}/registers/{name}");
        let value = json!({ "value": "first" });
        node.admin(Method::PUT, &path, Some(value)).await
    });
    for reply in futures::future::join_all(writes).await {
        assert!([200, 201, 204].contains(&reply.status), "{name}: {reply:?}");
    }
    let tenant = node.tenant(name).await;
    let database = Database::of(&tenant);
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
async fn new_nodes_for_themselves_write_at_once() {
    for round in 0..size(3, 10) {
        let node = Node::builder().several_data_groups().start().await;
        serves_at_once(&node, &format!("alone-{round}")).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn new_clusters_of_one_write_at_once() {
    for round in 0..size(3, 10) {
        let cluster = Cluster::founder(Options::default().several_data_groups()).await;
        serves_at_once(cluster.node(0), &format!("founder-{round}")).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn new_clusters_of_three_write_at_once_through_every_node() {
    for round in 0..size(2, 6) {
        let mut cluster = Cluster::begin_all(3, Options::default().several_data_groups());
        // Each is the first one in turn: those that are awaited later have had more time.
        for place in 0..3 {
            let i = (round + place) % 3;
            cluster.await_ready(i).await;
            serves_at_once(cluster.node(i), &format!("three-{round}-{i}")).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_joins_or_comes_back_writes_at_once() {
    let mut cluster = Cluster::start(3, Options::default().several_data_groups()).await;
    let joined = cluster.add().await;
    serves_at_once(cluster.node(joined), "joined").await;
    for i in [0, 1] {
        cluster.kill(i);
        cluster.start_node(i).await;
        serves_at_once(cluster.node(i), &format!("back-{i}")).await;
    }
    cluster.kill_all();
    for i in 0..cluster.len() {
        cluster.begin(i);
    }
    for i in 0..cluster.len() {
        cluster.await_ready(i).await;
        serves_at_once(cluster.node(i), &format!("again-{i}")).await;
    }
}
