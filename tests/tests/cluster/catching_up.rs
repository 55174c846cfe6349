//! A member that returns is ready only when it can serve and vote, and says so if it has no room to catch up.

use orama_tests::cluster::{Cluster, Convergence, Options, SmallDisk};
use orama_tests::sql::Database;
use orama_tests::{Tenant, eventually};

const THREE_NODES: Convergence = Convergence {
    members: 3,
    voters: 3,
};
/// A write that takes long to apply, although its entry is small.
const BACKFILL: &str =
    "INSERT INTO sums WITH n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 300000)
    SELECT sum(i) FROM n";
const BACKFILLS: u64 = 20;

async fn start(options: Options) -> (Cluster, Tenant) {
    let cluster = Cluster::start(3, options).await;
    cluster.converged(THREE_NODES).await;
    let tenant = cluster.node(0).tenant("shop").await;
    write(&tenant, "CREATE TABLE sums(n)", 1).await;
    for group in cluster.data_groups(0).await.into_iter().chain([0]) {
        cluster.make_leader(0, group, 0).await;
    }
    (cluster, tenant)
}

async fn write(tenant: &Tenant, sql: &str, times: u64) {
    for _ in 0..times {
        Database::for_tenant(tenant).exec(sql, vec![]).await.done();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_ready_member_has_applied_what_it_missed_and_holds_its_votes() {
    let options = Options {
        eager_readiness: true,
        ..Options::default()
    };
    let (mut cluster, tenant) = start(options).await;
    cluster.kill(2);
    write(&tenant, BACKFILL, BACKFILLS).await;
    for is_wiped in [false, true] {
        if is_wiped {
            cluster.kill(2);
            cluster.wipe(2);
        }
        cluster.start_node(2).await;
        let own_copy = Database::for_tenant(&cluster.node(2).client_for(&tenant));
        let rows = own_copy.value_at("none", "SELECT count(*) FROM sums", vec![]);
        assert_eq!(rows.await, BACKFILLS, "wiped: {is_wiped}");
    }
    // As Kubernetes does. This needs the new member's vote in the metadata's group and in a data group.
    cluster.kill(1);
    cluster.node(0).tenant("blog").await;
    let database = Database::for_tenant(&tenant);
    eventually(async || {
        let written = database.exec("DELETE FROM sums", vec![]).await;
        written.ok().ok_or("the write fails".into())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_without_room_for_a_snapshot_names_the_space_that_it_needs() {
    const NEEDED: &str = "orama_cluster_space_needed_bytes";
    if !SmallDisk::is_permitted() {
        return;
    }
    let args = ["--snapshot-every", "1", "--database-history-max-age", "0s"];
    let options = Options {
        args: args.map(String::from).into(),
        small_disks: [(2, 400)].into_iter().collect(),
        ..Options::default()
    };
    let (mut cluster, tenant) = start(options).await;
    cluster.stop(2).await;
    write(&tenant, "INSERT INTO sums VALUES (zeroblob(1000000))", 40).await;
    let group = cluster.group_of(0, "shop").await;
    let built = format!(r#"orama_raft_snapshots_total{{group="data-{group}",result="built"}}"#);
    let before = cluster.node(0).metric(&built).await;
    while cluster.node(0).metric(&built).await < before + 3.0 {
        write(&tenant, "INSERT INTO sums VALUES (1)", 10).await;
    }
    cluster.disk(2).leave_exactly(90);
    cluster.spawn(2);
    // A node announces its addresses only when it is ready.
    let address = eventually(async || {
        let log = cluster.node(2).log();
        let rest = log.split(r#""metrics":""#).nth(2).ok_or(log.clone())?;
        Ok(rest.split('"').next().unwrap().to_owned())
    })
    .await;
    let get = async |path: &str| {
        reqwest::get(format!("http://{address}{path}"))
            .await
            .unwrap()
    };
    eventually(async || {
        let status = cluster.operator(0).run(&["cluster", "status"]).await;
        let is_named = status.code != 0 && status.all().contains("n3 cannot catch up: it needs");
        is_named.then_some(()).ok_or(status.all())
    })
    .await;
    eventually(async || {
        let metrics = get("/metrics").await.text().await.unwrap();
        let needed = metrics
            .lines()
            .find_map(|line| line.strip_prefix(NEEDED)?.trim().parse().ok());
        (needed > Some(80e6))
            .then_some(())
            .ok_or(format!("{needed:?}"))
    })
    .await;
    let log = cluster.node(2).log();
    assert!(log.contains("bytes of free disk space"), "{log}");
    assert_eq!(get("/readyz").await.status(), 503);

    cluster.disk(2).free();
    cluster.await_ready(2).await;
    cluster.replicas_equal(0, "shop", 3, false).await;
    cluster.node(2).await_metric(NEEDED, 0.0).await;
}
