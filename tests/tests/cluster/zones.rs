//! Replicas and voters are spread over zones, so that a cluster goes on without any one of them.

use std::collections::BTreeSet;

use orama_proto::api::ClusterStatus;
use orama_tests::Orama;
use orama_tests::cluster::{Cluster, Options};

/// The first group whose voters are not in three zones.
fn crowded(status: &ClusterStatus) -> Option<String> {
    let zone = |id: &String| {
        let node = status.nodes.iter().find(|node| node.id == *id)?;
        node.zone.clone()
    };
    status.groups.iter().find_map(|group| {
        let zones: BTreeSet<String> = group.voters.iter().filter_map(zone).collect();
        let is_spread = zones.len() == 3 && group.voters.len() == 3;
        let is_settled = group.id == 0 || group.learners.is_empty();
        (!is_spread || !is_settled).then(|| format!("{} is in {zones:?}", group.name))
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_goes_on_without_the_zone_that_has_half_of_its_nodes() {
    let options = Options {
        env: vec![("ORAMA_ZONE".into(), "north".into())],
        ..Options::default()
    };
    let mut cluster = Cluster::founder(options.several_data_groups()).await;
    for zone in ["north", "south", "west"] {
        let node = cluster.add_later();
        let in_zone = cluster.node_mut(node);
        in_zone.reconfigure(|builder| builder.env("ORAMA_ZONE", zone));
        cluster.start_node(node).await;
    }
    cluster.wait_until(2, crowded).await;
    let orama = Orama::new()
        .env("ORAMA_API_URL", cluster.node(2).url())
        .env("ORAMA_ADMIN_TOKEN", cluster.node(2).admin_token());
    let shown = orama.ok(&["cluster", "status", "--wait"]).await;
    assert!(shown.contains("ZONE") && shown.contains("west"), "{shown}");

    let (lost, left) = (cluster.node(0).url(), cluster.node(3).url());
    let (lost, left) = (lost.to_string(), left.to_string());
    cluster.kill(0);
    cluster.kill(1);
    let leaderless = |status: &ClusterStatus| {
        let mut there = status.nodes.iter().filter(|n| n.state == "active");
        let there: Vec<_> = there.by_ref().map(|node| Some(&node.id)).collect();
        let is_led = |leader: &Option<String>| there.contains(&leader.as_ref());
        let all_led = status.groups.iter().all(|group| is_led(&group.leader));
        (there.len() > 2 || !all_led).then(|| "a group has no leader that is left".to_owned())
    };
    cluster.wait_until(2, leaderless).await;
    let checked = orama.json(&["cluster", "check", "--through", &left]).await;
    assert_eq!(checked["checked"].as_array().map(Vec::len), Some(2));

    // The check names a node that does not work, and leaves nothing behind.
    let failed = orama.run(&["cluster", "check", "--through", &lost]).await;
    assert!(
        failed.code != 0 && failed.stderr.contains(&lost),
        "{failed:?}"
    );
    let namespaces = orama.ok(&["namespace", "list"]).await;
    assert!(!namespaces.contains("check-"), "{namespaces}");
}
