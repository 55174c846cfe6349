//! Nodes that crash, restart or are replaced.

use orama_proto::Namespace;
use orama_proto::command::MetaCommand;
use orama_proto::sealed::WrappedKey;

use super::*;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_dead_voter_is_replaced() {
    let (sites, mut nodes) = start_three_nodes().await;
    settled(&nodes[0], 3).await;
    let spare = TestNode::new("d");
    nodes.push(spare.join(&[&sites[0]]).await);
    let dead = nodes.remove(2);
    let id = dead.node_id();
    kill(dead).await;
    until("the spare votes instead", || {
        let voters = nodes[0].voters();
        voters.len() == 3 && !voters.contains(&id) && voters.contains(&spare.id())
    })
    .await;
    until("the replicas moved", || {
        let topology = nodes[0].topology();
        topology.groups.values().all(|p| !p.replicas.contains(&id))
    })
    .await;
    settled(&nodes[0], 3).await;
    registers_agree(&nodes.iter().collect::<Vec<_>>(), "replaced").await;
    assert!(
        nodes[0].topology().nodes.contains_key(&id),
        "a dead node stays a member"
    );
    let restarted = sites[2].join(&[&sites[0]]).await;
    nodes.push(restarted);
    registers_agree(&nodes.iter().collect::<Vec<_>>(), "back").await;
    stop(nodes).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_with_an_empty_disk_replaces_the_member_of_its_name() {
    let (sites, mut nodes) = start_three_nodes().await;
    settled(&nodes[0], 3).await;
    registers_agree(&nodes.iter().collect::<Vec<_>>(), "before").await;
    let old = nodes.pop().unwrap();
    let old_id = old.node_id();
    kill(old).await;
    let fresh = TestNode::new("c");
    nodes.push(fresh.join(&[&sites[0], &sites[1]]).await);
    until("the new node replaces the old node", || {
        let topology = nodes[0].topology();
        let voters = nodes[0].voters();
        !topology.nodes.contains_key(&old_id)
            && voters.len() == 3
            && voters.contains(&fresh.id())
            && !voters.contains(&old_id)
    })
    .await;
    settled(&nodes[0], 3).await;
    registers_agree(&nodes.iter().collect::<Vec<_>>(), "after").await;
    stop(nodes).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_cluster_recovers_when_all_addresses_change() {
    let (mut sites, nodes) = start_three_nodes().await;
    settled(&nodes[0], 3).await;
    registers_agree(&nodes.iter().collect::<Vec<_>>(), "before").await;
    let cluster = nodes[0].topology().cluster;
    stop(nodes).await;
    for site in &mut sites {
        site.port = free_port();
    }
    // The second node is the only seed.
    let starts = sites.iter().enumerate().map(|(n, site)| {
        let seeds: Vec<&TestNode> = if n == 1 { vec![] } else { vec![&sites[1]] };
        site.start(site.options(&seeds, 0))
    });
    let nodes: Vec<Cluster> = futures::future::join_all(starts)
        .await
        .into_iter()
        .map(Result::unwrap)
        .collect();
    assert!(nodes.iter().all(|n| n.topology().cluster == cluster));
    until("all nodes are linked", || {
        nodes.iter().all(|n| n.linked().len() == 2)
    })
    .await;
    until("the addresses are recorded", || {
        let topology = nodes[0].topology();
        sites
            .iter()
            .all(|s| topology.nodes[&s.id()].addresses.contains(&s.address()))
    })
    .await;
    registers_agree(&nodes.iter().collect::<Vec<_>>(), "after").await;
    stop(nodes).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_directory_of_another_cluster_is_rejected() {
    let one = TestNode::new("one");
    let two = TestNode::new("two");
    let first = one.start(one.options(&[], 1)).await.unwrap();
    let second = two.start(two.options(&[], 1)).await.unwrap();
    assert_ne!(first.topology().cluster, second.topology().cluster);
    second.shutdown().await;
    drop(second);
    let rejected = two.start(two.options(&[&one], 0)).await.err().unwrap();
    let text = rejected.to_string();
    assert!(matches!(rejected, ClusterError::Rejected(_)), "{text}");
    assert!(text.contains("one"), "{text}");
    let unconfigured = TestNode::new("three");
    let rejected = unconfigured
        .start(unconfigured.options(&[], 0))
        .await
        .err()
        .unwrap();
    assert!(matches!(rejected, ClusterError::Settings(_)), "{rejected}");
    first.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn diverged_metadata_is_detected() {
    let (sites, mut nodes) = start_three_nodes().await;
    settled(&nodes[0], 3).await;
    let command = MetaCommand::CreateNamespace {
        namespace: Namespace::parse("half-there").unwrap(),
        data_key: WrappedKey {
            master_key_id: "k".into(),
            nonce: vec![0; 24],
            ciphertext: vec![0; 48],
        },
    };
    let deadline = soon(30);
    while let Err(error) = nodes[0].meta().propose(&rid(), command.clone()).await {
        assert!(Instant::now() < deadline, "{error}");
    }
    let damaged = nodes.pop().unwrap();
    let id = damaged.node_id();
    let state = sites[2].dir.path().join("state");
    damaged.shutdown().await;
    drop(damaged);
    assert!(orama_raft::testing::lose_pairs(&state, b"half-there").unwrap() > 0);
    nodes.push(sites[2].join(&[&sites[0]]).await);
    let differing = async |node: &Cluster| {
        let status = node.status(soon(5)).await;
        let nodes = status.nodes.into_iter().filter(|n| n.metadata_differ);
        nodes.map(|n| n.id).collect::<Vec<_>>()
    };
    while differing(&nodes[0]).await != [id.to_string()] {
        assert!(Instant::now() < deadline, "the divergence was not detected");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    // The damaged node reports both peers as different, once it is linked to them.
    while differing(&nodes[2]).await.len() != 2 {
        assert!(
            Instant::now() < deadline,
            "the damaged node did not detect the divergence"
        );
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    stop(nodes).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_divergence_that_reaches_one_member_is_passed_on() {
    let (_sites, nodes) = start_three_nodes().await;
    settled(&nodes[0], 3).await;
    let request = crate::membership::wire::Request::Diverged;
    let within = Duration::from_secs(60);
    let report = nodes[2].core.call(nodes[1].node_id(), &request, within);
    report.await.unwrap();
    until("the other member knows it", || {
        nodes[0].core.diverged.names() == [nodes[2].core.options.name.clone()]
    })
    .await;
    stop(nodes).await;
}
