//! Scrubs and compactions on disks with little free space. They never keep other databases from accepting writes.

use std::time::{Duration, Instant};

use orama_tests::cluster::{Cluster, Convergence, Options, SmallDisk};
use orama_tests::sql::Database;
use orama_tests::{Node, PATIENCE, Reply, Tenant};
use reqwest::Method;

const THREE_NODES: Convergence = Convergence {
    members: 3,
    voters: 3,
};

async fn until(description: &str, mut condition: impl AsyncFnMut() -> bool) {
    let began = Instant::now();
    while !condition().await {
        assert!(
            began.elapsed() < PATIENCE,
            "timed out waiting until {description}"
        );
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

async fn exec(tenant: &Tenant, sql: &str) {
    let database = Database::for_tenant(tenant).timeout(PATIENCE);
    database.exec(sql, vec![]).await.done();
}

async fn create_table(tenant: &Tenant, table: &str, mib: u64) {
    exec(tenant, &format!("CREATE TABLE {table}(v)")).await;
    let insert = format!(
        "WITH RECURSIVE c(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM c WHERE n < {mib} * 2) \
         INSERT INTO {table} SELECT zeroblob(524288) FROM c"
    );
    exec(tenant, &insert).await;
}

/// Creates a namespace whose database has a table `t` of this size.
async fn tenant_with(node: &Node, namespace: &str, mib: u64) -> Tenant {
    let tenant = node.tenant(namespace).await;
    create_table(&tenant, "t", mib).await;
    tenant
}

/// Waits until the large write-ahead logs are truncated, because that changes the free space.
async fn await_short_logs(node: &Node) {
    until("the write-ahead logs are short", async || {
        node.metric("orama_sql_log_bytes").await < 8e6
    })
    .await;
}

async fn scrub(tenant: &Tenant) -> Reply {
    tenant.call(Method::POST, "/v1/rqlite/scrub", "").await
}

#[tokio::test(flavor = "multi_thread")]
async fn six_scrubs_that_do_not_fit_together_take_turns() {
    if !SmallDisk::is_permitted() {
        return;
    }
    let options = Options {
        small_disks: vec![(0, 512)],
        ..Options::default()
    };
    let cluster = Cluster::founder(options).await;
    let node = cluster.node(0);
    let other = tenant_with(node, "other", 0).await;
    let mut tenants = Vec::new();
    for number in 0..6 {
        tenants.push(tenant_with(node, &format!("large-{number}"), 16).await);
    }
    await_short_logs(node).await;

    cluster.disk(0).fill(80);
    scrub(&tenants[0]).await.expect(507);
    exec(&tenants[0], "INSERT INTO t VALUES (1)").await;

    // Each scrub writes 32 MiB.
    cluster.disk(0).free();
    cluster.disk(0).fill(136);
    let mut scrubs = std::pin::pin!(futures::future::join_all(tenants.iter().map(scrub)));
    let replies = loop {
        let write = exec(&other, "UPDATE t SET v = random()");
        tokio::select! {
            replies = &mut scrubs => break replies,
            () = write => {}
        }
    };
    for reply in replies {
        reply.expect(200);
    }
    cluster.disk(0).free();
    for tenant in tenants.iter().chain([&other]) {
        exec(tenant, "INSERT INTO t VALUES (2)").await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_compaction_waits_until_the_followers_have_space() {
    if !SmallDisk::is_permitted() {
        return;
    }
    let options = Options {
        small_disks: vec![(1, 384), (2, 384)],
        ..Options::default()
    };
    let cluster = Cluster::start(3, options).await;
    cluster.converged(THREE_NODES).await;
    let leader = cluster.node(0);
    let other = tenant_with(leader, "other", 0).await;
    let shop = tenant_with(leader, "shop", 50).await;
    create_table(&shop, "gone", 18).await;
    let group = cluster.group_of(0, "shop").await;
    cluster.make_leader(0, group, 0).await;
    cluster.replicas_equal(0, "shop", 3, false).await;
    for follower in [1, 2] {
        await_short_logs(cluster.node(follower)).await;
        cluster.disk(follower).fill(46);
    }

    exec(&shop, "DROP TABLE gone").await;
    until("the compaction is postponed", async || {
        leader.log().contains("a compaction is postponed")
    })
    .await;
    for tenant in [&other, &shop] {
        exec(tenant, "INSERT INTO t VALUES (1)").await;
    }

    cluster.disk(1).free();
    cluster.disk(2).free();
    until("every replica is compacted", async || {
        let replicas = cluster.replicas_equal(0, "shop", 3, false).await;
        replicas.iter().all(|replica| replica.bytes < 60 << 20)
    })
    .await;
    cluster.replicas_equal(0, "other", 3, false).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replica_without_space_for_a_scrub_catches_up_when_it_has_some() {
    if !SmallDisk::is_permitted() {
        return;
    }
    let options = Options {
        small_disks: vec![(2, 256)],
        ..Options::default()
    };
    let mut cluster = Cluster::start(3, options).await;
    cluster.converged(THREE_NODES).await;
    let other = tenant_with(cluster.node(0), "other", 0).await;
    let shop = tenant_with(cluster.node(0), "shop", 16).await;
    cluster.replicas_equal(0, "shop", 3, false).await;
    await_short_logs(cluster.node(2)).await;
    // A replica that is down cannot object to the scrub.
    cluster.stop(2).await;
    cluster.disk(2).fill(84);
    let group = cluster.group_of(0, "shop").await;
    cluster.make_leader(0, group, 0).await;
    scrub(&shop).await.expect(200);
    exec(&shop, "INSERT INTO t VALUES (1)").await;

    for is_killed in [true, false] {
        cluster.start_node(2).await;
        until("the replica waits for space", async || {
            let replicas = cluster.replicas_of(2, group, "shop").await;
            replicas.iter().any(|replica| replica.fenced.is_some())
        })
        .await;
        exec(&other, "INSERT INTO t VALUES (1)").await;
        cluster.replicas_equal(0, "other", 3, false).await;
        if is_killed {
            cluster.kill(2);
        }
    }

    cluster.disk(2).free();
    cluster.replicas_equal(0, "shop", 3, true).await;
    let count = "SELECT count(*) AS n FROM t";
    cluster.query_results_equal(&[0, 1, 2], &shop, count).await;
}
