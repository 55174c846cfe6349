//! Forming, growing, draining, leaving.

use super::*;
use crate::membership::replicas::hand_over;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_standalone_node_forms_a_single_node_cluster() {
    let site = TestNode::new("solo");
    let options = || ClusterOptions {
        links: None,
        ..site.options(&[], 1)
    };
    let node = site.start(options()).await.unwrap();
    let topology = node.topology();
    assert_eq!((topology.nodes.len(), topology.groups.len()), (1, 4));
    assert!(topology.groups.values().all(|p| p.formed));
    registers_agree(&[&node], "one").await;
    let rejected = node
        .leave(&rid(), "solo", false, soon(1))
        .await
        .unwrap_err();
    assert!(
        matches!(rejected, OperationError::Rejected(_)),
        "{rejected}"
    );
    let missing = node.data().register(GroupId(9), "k", soon(1)).await;
    assert!(matches!(missing, Err(crate::data::DataError::NoGroup(_))));
    node.shutdown().await;
    drop(node);
    let restarted = site.start(options()).await.unwrap();
    assert_eq!(
        restarted.topology().epoch,
        topology.epoch,
        "nothing is written again"
    );
    let found = restarted
        .data()
        .register(GroupId(1), "k", soon(5))
        .await
        .unwrap();
    assert_eq!(found.as_deref(), Some("one-0"));
    restarted.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn three_nodes_form_a_cluster_and_others_join_and_leave() {
    let (sites, mut nodes) = start_three_nodes().await;
    let cluster = nodes[0].topology().cluster;
    assert!(cluster.is_some() && nodes.iter().all(|n| n.topology().cluster == cluster));
    assert!(voters_are(&nodes[0], 3));
    settled(&nodes[0], 3).await;
    registers_agree(&nodes.iter().collect::<Vec<_>>(), "three").await;

    let more: Vec<TestNode> = ["d", "e"].map(TestNode::new).into();
    for site in &more {
        nodes.push(site.join(&[&sites[1]]).await);
    }
    until("five voters", || nodes.iter().all(|n| voters_are(n, 5))).await;
    settled(&nodes[4], 3).await;
    registers_agree(&nodes.iter().collect::<Vec<_>>(), "five").await;
    let status = nodes[3].status(soon(2)).await;
    assert_eq!(status.nodes.len(), 5);
    assert!(status.silent.is_empty() && status.nodes.iter().all(|n| n.state == "active"));

    let twin = TestNode::new("a");
    let rejected = twin
        .start(twin.options(&[&sites[1]], 0))
        .await
        .err()
        .unwrap();
    assert!(matches!(rejected, ClusterError::Rejected(_)), "{rejected}");

    // A drained node leads nothing.
    nodes[1].drain(&rid(), "a", false).await.unwrap();
    let a = sites[0].id();
    until("a leads nothing", || {
        let views =
            (0..=4).filter_map(|g| super::super::replicas::running(&nodes[0].core, GroupId(g)));
        views.into_iter().all(|g| g.view().leader != Some(a))
    })
    .await;
    let transfer = nodes[2].transfer(&rid(), GroupId::META, "a", soon(3)).await;
    assert!(
        matches!(transfer, Err(OperationError::Rejected(_))),
        "{transfer:?}"
    );
    nodes[1].drain(&rid(), "a", true).await.unwrap();
    until("a is active again", || {
        nodes[0].topology().nodes[&a].state == orama_proto::topology::NodeState::Active
    })
    .await;
    let mut result = nodes[2].transfer(&rid(), GroupId::META, "a", soon(3)).await;
    for _ in 0..20 {
        if result.is_ok() {
            break;
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
        result = nodes[2].transfer(&rid(), GroupId::META, "a", soon(3)).await;
    }
    result.unwrap();

    // The leader removes itself, and then a member removes another member.
    nodes[0].leave(&rid(), "a", false, soon(30)).await.unwrap();
    let mut removed = nodes[0].removed();
    tokio::time::timeout(Duration::from_secs(20), removed.wait_for(|r| *r))
        .await
        .expect("node a learns of its removal")
        .unwrap();
    let departed = nodes.remove(0);
    departed.shutdown().await;
    nodes[0].leave(&rid(), "e", false, soon(30)).await.unwrap();
    until("three members", || nodes[0].topology().nodes.len() == 3).await;
    let last = nodes.pop().unwrap();
    last.shutdown().await;
    drop((departed, last));
    until("three voters", || nodes.iter().all(|n| voters_are(n, 3))).await;
    settled(&nodes[0], 3).await;
    registers_agree(&nodes.iter().collect::<Vec<_>>(), "three again").await;

    // A node that has left cannot return with its old disk.
    let rejoin = sites[0].start(sites[0].options(&[&sites[1]], 0)).await;
    assert!(
        matches!(rejoin, Err(ClusterError::Removed)),
        "{:?}",
        rejoin.err()
    );
    stop(nodes).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_transfer_that_loses_to_another_names_the_cause() {
    let (_sites, nodes) = start_three_nodes().await;
    settled(&nodes[0], 3).await;
    let deadline = soon(240);
    // An election on a busy machine can spoil an attempt.
    for first in (0..3).cycle() {
        assert!(Instant::now() < deadline, "no transfer names the cause");
        let [from, winner, loser] = [0, 1, 2].map(|n| &nodes[(first + n) % 3].core);
        let mut losing = Box::pin(hand_over(from, GroupId::META, loser.node));
        if futures::poll!(&mut losing).is_pending()
            && hand_over(from, GroupId::META, winner.node).await.is_ok()
            && let Err(why) = losing.await
        {
            assert_ne!(why, "there is no leader");
            if why.contains("changed meanwhile") {
                break;
            }
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    stop(nodes).await;
}
