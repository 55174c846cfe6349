//! Replicas, voters and files are spread over zones, so that a cluster survives the loss of any one zone.

use std::collections::BTreeSet;

use futures::future::join_all;
use orama_proto::api::ClusterStatus;
use orama_tests::Orama;
use orama_tests::cluster::{Cluster, Options, free_port};
use reqwest::Method;
use reqwest::multipart::{Form, Part};
use serde_json::Value;

use crate::network::until;

/// The first group whose voters are not in three zones.
fn unspread_group(status: &ClusterStatus) -> Option<String> {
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
async fn cluster_survives_losing_the_zone_with_half_of_its_nodes() {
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
    cluster.wait_until(2, unspread_group).await;
    let orama = Orama::new()
        .env("ORAMA_API_URL", cluster.node(2).url())
        .env("ORAMA_ADMIN_TOKEN", cluster.node(2).admin_token());
    let output = orama.ok(&["cluster", "status", "--wait"]).await;
    assert!(
        output.contains("ZONE") && output.contains("west"),
        "{output}"
    );

    // Not the address of a killed node, whose port another test may get.
    let dead_url = format!("http://{}", free_port());
    let surviving_url = cluster.node(3).url();
    cluster.kill(0);
    cluster.kill(1);
    let leaderless = |status: &ClusterStatus| {
        let mut active = status.nodes.iter().filter(|n| n.state == "active");
        let active: Vec<_> = active.by_ref().map(|node| Some(&node.id)).collect();
        let is_led = |leader: &Option<String>| active.contains(&leader.as_ref());
        let all_led = status.groups.iter().all(|group| is_led(&group.leader));
        (active.len() > 2 || !all_led).then(|| "a group has no surviving leader".to_owned())
    };
    cluster.wait_until(2, leaderless).await;
    let checked = orama
        .json(&["cluster", "check", "--through", &surviving_url])
        .await;
    assert_eq!(checked["checked"].as_array().map(Vec::len), Some(2));

    // The check names a node that does not work, and leaves nothing behind.
    let failed = orama
        .run(&["cluster", "check", "--through", &dead_url])
        .await;
    assert!(
        failed.code != 0 && failed.stderr.contains(&dead_url),
        "{failed:?}"
    );
    let namespaces = orama.ok(&["namespace", "list"]).await;
    assert!(!namespaces.contains("check-"), "{namespaces}");
}

#[tokio::test(flavor = "multi_thread")]
async fn files_move_to_new_zones_and_survive_the_loss_of_the_first() {
    let options = Options {
        env: vec![("ORAMA_ZONE".into(), "north".into())],
        ..Options::default()
    };
    let mut cluster = Cluster::start(3, options).await;
    let shop = cluster.node(0).tenant("shop").await;
    let upload = async |n: usize| {
        let form = Form::new().part("file", Part::text(n.to_string()).file_name("f"));
        let request = shop
            .request(Method::POST, "/v1/storage/upload")
            .multipart(form);
        let stored: Value = request.send().await.unwrap().json().await.unwrap();
        stored["cid"]
            .as_str()
            .unwrap_or_else(|| panic!("{stored}"))
            .to_owned()
    };
    let mut files = join_all((0..8).map(upload)).await;
    for zone in ["south", "west"] {
        let node = cluster.add_later();
        cluster
            .node_mut(node)
            .reconfigure(|builder| builder.env("ORAMA_ZONE", zone));
        cluster.start_node(node).await;
    }
    let unspread_data_group = |status: &ClusterStatus| {
        let groups = status.groups[1..].to_vec();
        unspread_group(&ClusterStatus {
            groups,
            ..status.clone()
        })
    };
    cluster.wait_until(3, unspread_data_group).await;
    let has_file = |node: usize, cid: &String| {
        let dirs = std::fs::read_dir(cluster.node(node).data_dir().join("files")).unwrap();
        dirs.flatten().any(|dir| dir.path().join(cid).exists())
    };
    until("both new zones have every file", async || {
        files.iter().all(|cid| has_file(3, cid) && has_file(4, cid))
    })
    .await;
    let is_idle = async |node| cluster.node(node).metric("orama_files_rebalancing").await == 0.0;
    until("rebalancing has finished", async || {
        !join_all((0..5).map(is_idle)).await.contains(&false)
    })
    .await;
    files.extend(join_all((8..16).map(upload)).await);

    for north in 0..3 {
        cluster.kill(north);
    }
    let via = cluster.node(4).client_for(&shop);
    for (n, cid) in files.iter().enumerate() {
        let path = format!("/v1/storage/get/{cid}");
        until(cid, async || via.get(&path).await.text() == n.to_string()).await;
    }
}
