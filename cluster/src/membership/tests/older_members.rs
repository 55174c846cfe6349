//! Starts beside a member whose release is too old.

use orama_mesh::{Mesh, MeshOptions};
use orama_proto::ClusterId;
use orama_proto::command::MetaCommand;
use orama_proto::sql::SqlRules;
use orama_proto::topology::Member;

use super::*;

const TOO_OLD: &str = "0.3.22";
const SUPPORTED: &str = "0.3.23";

/// Stands in for a running member that is too old. Other nodes never get beyond its hello.
async fn run_old_member(site: &TestNode, cluster: ClusterId) -> Mesh {
    let links = site.options(&[], 0).links.unwrap();
    let options = MeshOptions {
        key: site.key.clone(),
        name: site.name.clone(),
        version: TOO_OLD.into(),
        listen: links.listen,
        advertise: Vec::new(),
        secrets: links.secrets,
    };
    let registry = prometheus::Registry::new();
    let mesh = Mesh::start(options, &registry).await.unwrap();
    mesh.set_cluster_id(cluster);
    mesh
}

/// A cluster of three, whose last member is stopped and recorded as too old. Returns the two running members.
async fn cluster_with_an_old_record() -> (Vec<TestNode>, Vec<Cluster>, ClusterId) {
    let sites: Vec<TestNode> = ["a", "b", "c"].map(TestNode::new).into();
    let starts = sites.iter().map(|site| {
        let seeds: Vec<&TestNode> = sites.iter().filter(|it| it.name != site.name).collect();
        let mut options = site.options(&seeds, 3);
        options.version = SUPPORTED.into();
        site.start(options)
    });
    let mut nodes: Vec<Cluster> = futures::future::join_all(starts)
        .await
        .into_iter()
        .map(Result::unwrap)
        .collect();
    settled(&nodes[0], 3).await;
    nodes.pop().unwrap().shutdown().await;
    let topology = nodes[0].topology();
    let mut member = topology.nodes[&sites[2].id()].clone();
    member.version = TOO_OLD.into();
    let command = MetaCommand::PutMember {
        member,
        replaces: Some(sites[2].id()),
    };
    nodes[0].core.propose(command).await.unwrap();
    until("both members have the old record", || {
        nodes
            .iter()
            .all(|node| version_of(node, &sites[2]) == TOO_OLD)
    })
    .await;
    (sites, nodes, topology.cluster.unwrap())
}

fn version_of(node: &Cluster, site: &TestNode) -> String {
    node.topology().nodes[&site.id()].version.clone()
}

fn assert_stopped_by(result: Result<Cluster, ClusterError>, old: &TestNode) {
    match result {
        Err(ClusterError::OlderMember { name, version }) => {
            assert_eq!(name, old.name);
            assert_eq!(version, TOO_OLD);
        }
        Err(other) => panic!("{other}"),
        Ok(_) => panic!("the node started beside an old member"),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_running_old_member_stops_an_upgraded_member_a_fresh_node_and_a_worker() {
    let (sites, mut nodes, cluster) = cluster_with_an_old_record().await;
    let old = run_old_member(&sites[2], cluster).await;
    for is_worker in [false, true] {
        let newcomer = TestNode::new("d");
        let mut options = newcomer.options(&[&sites[2]], 0);
        options.worker = is_worker;
        assert_stopped_by(newcomer.start(options).await, &sites[2]);
    }
    nodes.pop().unwrap().shutdown().await;
    // Without seeds, it finds the old member by its record.
    let upgraded = sites[1].start(sites[1].options(&[], 0)).await;
    assert_stopped_by(upgraded, &sites[2]);
    assert_eq!(version_of(&nodes[0], &sites[1]), SUPPORTED);
    assert_eq!(nodes[0].topology().all_nodes().count(), 3);
    old.shutdown().await;
    nodes[0].shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_running_old_worker_stops_an_upgraded_member() {
    let [site, worker] = ["a", "w"].map(TestNode::new);
    let mut options = site.options(&[], 1);
    options.version = SUPPORTED.into();
    let member = site.start(options).await.unwrap();
    let topology = member.topology();
    let old = run_old_member(&worker, topology.cluster.unwrap()).await;
    let record = Member {
        id: worker.id(),
        name: worker.name.clone(),
        addresses: vec![format!("/ip4/127.0.0.1/tcp/{}", worker.port)],
        version: TOO_OLD.into(),
        ..topology.nodes[&site.id()].clone()
    };
    let command = MetaCommand::PutWorker { worker: record };
    member.core.propose(command).await.unwrap();
    member.shutdown().await;
    drop(member);
    assert_stopped_by(site.start(site.options(&[], 0)).await, &worker);
    old.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stopped_old_member_stops_a_rolling_upgrade() {
    let (sites, mut nodes, _) = cluster_with_an_old_record().await;
    let worker = TestNode::new("w");
    let mut options = worker.options(&[&sites[0]], 0);
    options.worker = true;
    let refusal = worker.start(options).await.err();
    assert!(
        matches!(refusal, Some(ClusterError::StoppedOlderMember { .. })),
        "{refusal:?}"
    );
    nodes.pop().unwrap().shutdown().await;
    match sites[1].start(sites[1].options(&[], 0)).await {
        Err(ClusterError::StoppedOlderMember { name, .. }) => assert_eq!(name, sites[2].name),
        Err(other) => panic!("{other}"),
        Ok(_) => panic!("the upgrade began although the old member can return"),
    }
    assert_eq!(version_of(&nodes[0], &sites[1]), SUPPORTED);
    nodes[0].shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stopped_cluster_upgrades_without_its_dead_member_and_then_keeps_it_out() {
    let (sites, nodes, cluster) = cluster_with_an_old_record().await;
    for node in nodes {
        node.shutdown().await;
    }
    let no_seeds: &[&TestNode] = &[];
    let (a, b) = tokio::join!(sites[0].join(no_seeds), sites[1].join(no_seeds));
    until("both members are recorded as upgraded", || {
        let is_upgraded = |site| version_of(&b, site) == env!("CARGO_PKG_VERSION");
        sites[..2].iter().all(is_upgraded)
    })
    .await;
    assert_eq!(b.topology().sql_rules(), SqlRules::DeclaredTypes);

    let old = run_old_member(&sites[2], cluster).await;
    let address = ([127, 0, 0, 1], sites[0].port).into();
    let why = old.dial(address, soon(30)).await.unwrap_err().to_string();
    assert!(
        why.contains("only with 0.3.23 and later: upgrade c"),
        "{why}"
    );

    // It stops neither a restart nor a join, even as a seed.
    b.shutdown().await;
    drop(b);
    let b = sites[1].join(&[&sites[2]]).await;
    let newcomer = TestNode::new("d");
    let d = newcomer.join(&[&sites[2], &sites[0]]).await;
    assert!(!a.mesh().unwrap().linked(sites[2].id()));
    old.shutdown().await;
    for node in [a, b, d] {
        node.shutdown().await;
    }
}
