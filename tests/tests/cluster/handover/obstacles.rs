//! A leave finishes although a member is full, drained or dead, or else says what it waits for.

use orama_tests::Acknowledged;
use orama_tests::cluster::{Cluster, Convergence, Options, SmallDisk};
use orama_tests::disk_faults::{Area, DiskFaults};
use serde_json::json;

use super::{THREE_NODES, add_held_back};

#[tokio::test(flavor = "multi_thread")]
async fn a_member_with_a_full_disk_can_leave() {
    if !SmallDisk::is_permitted() {
        return;
    }
    let options = Options {
        small_disks: vec![(2, 256)],
        ..Options::default()
    };
    let mut cluster = Cluster::start(3, options).await;
    cluster.converged(THREE_NODES).await;
    let mut shop = Acknowledged::create(cluster.node(0), "shop").await;
    shop.deploy("site").await;
    shop.upload().await;
    cluster
        .operate(0, "/nodes/n3/drain", json!({}))
        .await
        .expect(200);
    // From now on it accepts no entry, so it never learns that it is leaving.
    cluster.node(2).allow_error("the disk is full");
    cluster.disk(2).fill(20);
    shop.write().await;

    cluster.begin_leave(0, 2);
    cluster.await_left(0, 2).await;
    shop.verify().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_drained_member_takes_files_if_no_other_can() {
    let faults = DiskFaults::default();
    let mut cluster = Cluster::founder(faults.options(1)).await;
    let mut shop = Acknowledged::create(cluster.node(0), "shop").await;
    shop.upload().await;
    for _ in 0..2 {
        add_held_back(&mut cluster, &faults, &[Area::Files]).await;
    }
    cluster.converged(THREE_NODES).await;
    cluster
        .operate(1, "/nodes/n3/drain", json!({}))
        .await
        .expect(200);

    cluster.begin_leave(1, 0);
    cluster.await_waiting_for(1, &[0], "(by n2, n3)").await;
    let state = async |i: usize| {
        let node = cluster.node(i);
        let health = node.anonymous(reqwest::Method::GET, "/v1/health", "");
        health.await.expect(200).json()["state"].clone()
    };
    let reported = async {
        while state(2).await != "draining" {
            tokio::time::sleep(std::time::Duration::from_millis(100)).await;
        }
    };
    let reported = tokio::time::timeout(orama_tests::PATIENCE, reported).await;
    reported.expect("the drained node reports its state");
    assert!(state(1).await.is_null());
    faults.heal(Area::Files);
    cluster.await_left(1, 0).await;
    shop.connect(cluster.node(1));
    shop.verify().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn leave_names_the_dead_member_that_is_to_take_over_a_vote() {
    let mut cluster = Cluster::start(3, Options::default()).await;
    cluster.converged(THREE_NODES).await;
    let spare = cluster.add().await;
    let four_nodes = Convergence {
        members: 4,
        voters: 3,
    };
    cluster.converged(four_nodes).await;
    cluster.kill(spare);
    cluster.await_unreachable(0, spare).await;

    cluster.begin_leave(0, 2);
    cluster.await_waiting_for(0, &[2], "n4 to respond").await;
    cluster.remove_dead(0, spare, json!({})).await;
    cluster.await_left(0, 2).await;
}
