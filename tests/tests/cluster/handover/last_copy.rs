//! A member with the only copy of something is neither stopped nor removed by accident.

use orama_proto::ErrorCode;
use orama_tests::cluster::{Cluster, Convergence};
use orama_tests::disk_faults::{Area, DiskFaults};
use orama_tests::{Acknowledged, eventually};
use serde_json::json;

use super::{THREE_NODES, add_held_back, find_copy};

/// Three members, of which only the first has a module and a file of `shop`.
async fn with_only_copies_on_the_founder(faults: &DiskFaults) -> (Cluster, Acknowledged) {
    let mut cluster = Cluster::founder(faults.options(1)).await;
    let mut shop = Acknowledged::create(cluster.node(0), "shop").await;
    shop.deploy("site").await;
    shop.upload().await;
    for _ in 0..2 {
        add_held_back(&mut cluster, faults, &[Area::Blobs, Area::Files]).await;
    }
    cluster.converged(THREE_NODES).await;
    (cluster, shop)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_may_not_be_stopped_while_it_has_the_only_copy_of_a_module_or_file() {
    let faults = DiskFaults::default();
    let (mut cluster, mut shop) = with_only_copies_on_the_founder(&faults).await;
    cluster.await_may_stop(1, 2).await;
    let await_refusal = async |named: &[&str], not_named: &[&str]| {
        eventually(async || {
            let refusal = cluster.status_without(1, 0).await.expect_code(1).stderr;
            let is_named = |words: &&str| refusal.contains(*words);
            if named.iter().all(is_named) && !not_named.iter().any(is_named) {
                Ok(())
            } else {
                Err(refusal)
            }
        })
        .await;
    };
    await_refusal(&["n1 may not be stopped", "module", "file"], &[]).await;
    faults.heal(Area::Blobs);
    await_refusal(&["file"], &["module"]).await;

    faults.heal(Area::Files);
    cluster.await_may_stop(1, 0).await;
    cluster.kill(0);
    shop.connect(cluster.node(1));
    shop.verify().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn removing_a_dead_member_needs_consent_only_if_data_would_be_lost() {
    let faults = DiskFaults::default();
    let (mut cluster, mut shop) = with_only_copies_on_the_founder(&faults).await;
    let spare = add_held_back(&mut cluster, &faults, &[Area::Blobs, Area::Files]).await;
    let four_nodes = Convergence {
        members: 4,
        voters: 3,
    };
    cluster.converged(four_nodes).await;
    cluster.kill(spare);
    let response = cluster.remove_dead(1, spare, json!({})).await;
    assert_eq!(response.lost, [""; 0]);
    cluster.converged(THREE_NODES).await;

    cluster.kill(0);
    cluster.await_unreachable(1, 0).await;
    // The records of the files can be read once the database has a leader again.
    shop.connect(cluster.node(1));
    shop.write().await;
    let rejected = cluster.begin_leave(1, 0).await.unwrap().unwrap();
    let words = ["module", "file", "shop", "--accept-data-loss"];
    rejected.expect_error(ErrorCode::Conflict, &words);
    let member = cluster.member(1, 0).await.expect("n1 is still a member");
    assert_eq!(member.waiting_for, [""; 0], "n1 has not begun to leave");

    let consent = json!({"accept_data_loss": true});
    let response = cluster.remove_dead(1, 0, consent).await;
    let lost = response.lost.join(", ");
    assert!(lost.contains("module") && lost.contains("file"), "{lost}");
    shop.write().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn damaged_copies_do_not_stand_in_for_those_of_a_dead_member() {
    let mut cluster = Cluster::start(3, Default::default()).await;
    cluster.converged(THREE_NODES).await;
    cluster.allow_error("corrupt");
    cluster.allow_error("damaged");
    let mut shop = Acknowledged::create(cluster.node(0), "shop").await;
    let module = shop.deploy("site").await.wasm_cid;
    let file = shop.upload().await;
    let mut copies = Vec::new();
    for i in 0..2 {
        for cid in [&module, &file] {
            let find = async || {
                find_copy(cluster.node(i).data_dir(), cid).ok_or_else(|| format!("no {cid}"))
            };
            copies.push(eventually(find).await);
        }
    }
    cluster.kill(2);
    cluster.await_unreachable(0, 2).await;
    shop.write().await;
    for copy in copies {
        let mut bytes = std::fs::read(&copy).unwrap();
        bytes[0] ^= 1;
        std::fs::write(copy, bytes).unwrap();
    }

    let rejected = cluster.begin_leave(0, 2).await.unwrap().unwrap();
    rejected.expect_error(
        ErrorCode::Conflict,
        &["shop/site@1", "1 stored file(s) of shop"],
    );
}
