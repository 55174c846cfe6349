//! Namespaces that are deleted, and groups that move between nodes.

use std::time::{Duration, Instant};

use orama_tests::PATIENCE;
use orama_tests::cluster::{Cluster, Convergence, Options};
use reqwest::Method;
use serde_json::json;

use super::{THREE_NODES, all_caught_up, database_via, files_below, three};

#[tokio::test(flavor = "multi_thread")]
async fn a_deleted_namespace_leaves_no_file_and_no_row() {
    let cluster = three(Options::default()).await;
    let tenant = cluster.node(0).tenant("short-lived").await;
    let database = database_via(&cluster, 0, &tenant);
    let create = "CREATE TABLE short_lived_rows(v TEXT)";
    database.exec(create, vec![]).await.done();
    // A searchable marker that is long enough to fill several pages.
    let secret = "a row of the first namespace of this name".repeat(20);
    let row = "INSERT INTO short_lived_rows VALUES (?)";
    for _ in 0..20 {
        database.exec(row, vec![json!(secret)]).await.done();
    }
    let group = cluster.group_of(0, "short-lived").await;
    let old_replicas = cluster.replicas_equal(0, "short-lived", 3, false).await;
    let path = "/v1/admin/namespaces/short-lived";
    cluster
        .node(1)
        .admin(Method::DELETE, path, None)
        .await
        .expect(200);

    // A namespace that is recreated at once with the same name sees none of the old data.
    let recreated = cluster.node(2).tenant("short-lived").await;
    for i in 0..3 {
        let database = database_via(&cluster, i, &recreated);
        for level in ["linearizable", "weak", "none"] {
            let tables = database
                .value_at(level, "SELECT count(*) AS n FROM sqlite_master WHERE name NOT LIKE '\\_orama%' ESCAPE '\\'", vec![])
                .await;
            assert_eq!(tables, 0, "{level} at n{}", i + 1);
        }
    }
    let database = database_via(&cluster, 1, &recreated);
    database
        .exec("CREATE TABLE other(v TEXT)", vec![])
        .await
        .done();
    let began = Instant::now();
    loop {
        let replicas = cluster.replicas_of(0, group, "short-lived").await;
        let old_count = replicas
            .iter()
            .filter(|d| d.generation == old_replicas[0].generation)
            .count();
        let mut files = Vec::new();
        for i in 0..3 {
            files_below(cluster.node(i).data_dir(), &mut files);
        }
        files.retain(|path| path.components().any(|part| part.as_os_str() == "live"));
        files.retain(|path| {
            let bytes = std::fs::read(path).unwrap_or_default();
            bytes
                .windows(32)
                .any(|part| part == &secret.as_bytes()[..32])
        });
        if old_count == 0 && files.is_empty() {
            assert_eq!(replicas.len(), 3, "{replicas:?}");
            break;
        }
        assert!(
            began.elapsed() < PATIENCE,
            "still there: {old_count} databases, {files:?}"
        );
        tokio::time::sleep(Duration::from_millis(250)).await;
    }
    cluster.replicas_equal(0, "short-lived", 3, false).await;
    cluster.dumps_equal(&[0, 1, 2], &recreated).await;
}

/// Splits the nodes by whether they have a replica of the group.
async fn holders(cluster: &Cluster, group: u32) -> (Vec<usize>, Vec<usize>) {
    let status = cluster.status(0).await;
    let voters = &status
        .groups
        .iter()
        .find(|g| g.id == group)
        .expect("the group")
        .voters;
    let holds = |i: &usize| {
        let name = cluster.name(*i);
        let node = status.nodes.iter().find(|n| n.name == name);
        node.is_some_and(|node| voters.contains(&node.id))
    };
    cluster.running().into_iter().partition(holds)
}

#[tokio::test(flavor = "multi_thread")]
async fn node_without_a_replica_forwards_queries_and_takes_over_a_moved_replica() {
    let options = Options {
        env: vec![("ORAMA_SNAPSHOT_EVERY".into(), "2".into())],
        ..Options::default()
    };
    let mut cluster = three(options).await;
    let tenant = cluster.node(0).tenant("moving").await;
    let database = database_via(&cluster, 0, &tenant);
    let create = "CREATE TABLE t(id INTEGER PRIMARY KEY, v TEXT DEFAULT (hex(randomblob(20))))";
    database.exec(create, vec![]).await.done();
    for _ in 0..120 {
        let insert = "INSERT INTO t DEFAULT VALUES";
        database.exec(insert, vec![]).await.done();
    }
    cluster.add().await;
    let four = Convergence {
        members: 4,
        voters: 3,
    };
    cluster.converged(four).await;
    let group = cluster.group_of(0, "moving").await;
    let (with_replica, without_replica) = holders(&cluster, group).await;
    assert_eq!(
        (with_replica.len(), without_replica.len()),
        (3, 1),
        "{with_replica:?} {without_replica:?}"
    );

    // A node without a replica forwards writes, and reads at every level.
    let non_replica = database_via(&cluster, without_replica[0], &tenant);
    let count = "SELECT count(*) AS n FROM t";
    for level in ["linearizable", "weak", "none"] {
        assert_eq!(
            non_replica.value_at(level, count, vec![]).await,
            120,
            "{level}"
        );
    }
    let done = non_replica
        .exec("INSERT INTO t DEFAULT VALUES", vec![])
        .await
        .done();
    assert_eq!((done.rows_affected, done.last_insert_id), (1, 121));
    assert_eq!(non_replica.value(count, vec![]).await, 121);
    let size = non_replica.export().await.expect(200).body.len();
    assert!(size >= 8192, "{size}");

    // When a node with a replica leaves, the replica moves to the node that had none.
    let leaver = *with_replica
        .iter()
        .find(|i| **i != 0)
        .expect("a replica on a node other than n1");
    let name = cluster.name(leaver);
    cluster
        .operate(0, &format!("/nodes/{name}/leave"), json!({}))
        .await
        .expect(200);
    cluster
        .wait_until(0, |status| {
            let is_member = status.nodes.iter().any(|n| n.name == name);
            is_member.then(|| format!("{name} is still a member"))
        })
        .await;
    let node = cluster.node_mut(leaver);
    node.terminate();
    node.wait(Duration::from_secs(40)).await;
    cluster.converged(THREE_NODES).await;
    let (with_replica, still_without_replica) = holders(&cluster, group).await;
    assert!(
        still_without_replica.is_empty(),
        "{still_without_replica:?}"
    );
    assert!(
        with_replica.contains(&without_replica[0]),
        "{with_replica:?}"
    );
    non_replica
        .exec("UPDATE t SET v = v || 'x' WHERE id % 3 = 0", vec![])
        .await
        .done();
    all_caught_up(&cluster, &tenant).await;
    cluster.replicas_equal(0, "moving", 3, false).await;
    cluster.dumps_equal(&with_replica, &tenant).await;
}
