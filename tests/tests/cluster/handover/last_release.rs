//! Members leave a cluster that also has members of the last release.

use orama_tests::cluster::{Cluster, Options};
use orama_tests::disk_faults::{Area, DiskFaults};
use orama_tests::{Acknowledged, LAST_RELEASE, older_release, orama_binary};
use serde_json::json;

use super::THREE_NODES;

fn use_this_release(cluster: &mut Cluster, i: usize) {
    let node = cluster.node_mut(i);
    node.reconfigure(|builder| builder.binary(orama_binary()));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the last release; `./check --full` runs it"]
async fn an_older_member_leaves_newer_members_all_of_its_data() {
    let faults = DiskFaults::default();
    let options = Options {
        program: Some(older_release(LAST_RELEASE)),
        ..faults.options(1)
    };
    let mut cluster = Cluster::founder(options).await;
    let mut shop = Acknowledged::create(cluster.node(0), "shop").await;
    shop.restore().await;
    shop.deploy("site").await;
    shop.deploy("site").await;
    shop.upload().await;
    for _ in 0..2 {
        let new = cluster.add_later();
        use_this_release(&mut cluster, new);
        faults.fail(cluster.node(new), Area::DatabaseCopies);
        faults.fail(cluster.node(new), Area::Blobs);
        cluster.spawn(new);
        // The third member is not ready until it can vote, for which it needs the database.
        let absence = |nodes: usize| (nodes <= new).then(|| "it has not joined".to_owned());
        cluster.wait_until(0, |it| absence(it.nodes.len())).await;
        if new == 1 {
            cluster.await_ready(new).await;
        }
    }

    cluster.begin_leave(1, 0);
    let reason = "to rebuild the database of shop";
    cluster.await_waiting_for(1, &[0], reason).await;
    faults.heal(Area::DatabaseCopies);
    cluster.await_waiting_for(1, &[0], "module").await;
    faults.heal(Area::Blobs);
    cluster.await_ready(2).await;
    cluster.await_left(1, 0).await;
    for i in [1, 2] {
        shop.connect(cluster.node(i));
        shop.verify().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the last release; `./check --full` runs it"]
async fn either_release_leads_a_mixed_cluster_and_a_dead_older_member_is_removed() {
    let options = Options {
        program: Some(older_release(LAST_RELEASE)),
        env: vec![("ORAMA_DATA_GROUPS".into(), "1".into())],
        ..Options::default()
    };
    let mut cluster = Cluster::start(3, options).await;
    let mut shop = Acknowledged::create(cluster.node(0), "shop").await;
    for i in [1, 2] {
        cluster.stop(i).await;
        use_this_release(&mut cluster, i);
        cluster.start_node(i).await;
    }
    cluster.converged(THREE_NODES).await;

    for (leader, follower) in [(0, 1), (1, 0)] {
        for group in [0, 1] {
            cluster.make_leader(follower, group, leader).await;
        }
        shop.connect(cluster.node(follower));
        shop.deploy("site").await;
        shop.upload().await;
        shop.restore().await;
        for via in [leader, follower] {
            let operator = cluster.operator(via);
            let status = operator.ok(&["cluster", "status", "--wait"]).await;
            assert!(status.contains("3 of 3 nodes respond"), "{status}");
            assert!(status.contains("different versions"), "{status}");
            for i in 0..3 {
                cluster.await_may_stop(via, i).await;
            }
            shop.connect(cluster.node(via));
            shop.verify().await;
        }
    }

    cluster.await_may_stop(1, 0).await;
    cluster.kill(0);
    let response = cluster.remove_dead(1, 0, json!({})).await;
    assert_eq!(response.lost, [""; 0]);
    shop.connect(cluster.node(2));
    shop.verify().await;
}
