//! A cluster gains data groups. New namespaces use them, and existing data stays where it is.

use std::collections::BTreeMap;

use futures::future::join_all;
use orama_proto::api::{ClusterStatus, NamespaceList};
use orama_tests::cluster::{Cluster, Convergence, Options};
use orama_tests::sql::Database;
use orama_tests::{Node, Orama, Tenant};
use reqwest::Method;
use serde_json::json;

use crate::network::until;

fn operator(node: &Node) -> Orama {
    Orama::new()
        .env("ORAMA_API_URL", node.url())
        .env("ORAMA_ADMIN_TOKEN", node.admin_token())
}

async fn groups(node: &Node) -> BTreeMap<String, u32> {
    let list: NamespaceList = node
        .admin(Method::GET, "/v1/admin/namespaces", None)
        .await
        .expect(200)
        .parse();
    list.namespaces
        .into_iter()
        .map(|it| (it.name, it.data_group.unwrap()))
        .collect()
}

/// Creates a namespace whose database contains the namespace's name.
async fn tenant_with_marker(node: &Node, name: String) -> Tenant {
    let tenant = node.tenant(&name).await;
    let create = format!("CREATE TABLE t AS SELECT 'marker-{name}' AS name");
    Database::for_tenant(&tenant)
        .exec(&create, vec![])
        .await
        .done();
    tenant
}

async fn verify(node: &Node, tenants: &[Tenant]) {
    for tenant in tenants {
        let database = Database::for_tenant(&node.client_for(tenant));
        let name = database.value("SELECT name FROM t", vec![]).await;
        assert_eq!(name, format!("marker-{}", tenant.namespace));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn added_data_groups_support_placement_erasure_backup_and_recovery() {
    let env = [("ORAMA_DATA_GROUPS", "2"), ("ORAMA_ERASURE_DEADLINE", "5s")]
        .map(|(name, value)| (name.into(), value.into()))
        .into();
    let mut cluster = Cluster::start(
        3,
        Options {
            env,
            ..Options::default()
        },
    )
    .await;
    let worker = cluster.add_worker().await;
    let mut tenants =
        join_all((0..2).map(|n| tenant_with_marker(cluster.node(0), format!("old-{n}")))).await;
    let old_placement = groups(cluster.node(0)).await;
    let increment_and_expect = async |tenant: &Tenant, expected: u32| {
        for key in 0..8 {
            let body = json!({"dmap": "counts", "key": key.to_string()});
            let counted = tenant.json(Method::POST, "/v1/cache/incr", &body).await;
            assert_eq!(counted.expect(200).json()["value"], expected);
        }
    };
    increment_and_expect(&tenants[0], 1).await;

    let orama = operator(cluster.node(1));
    let has_four_groups = async || {
        orama
            .ok(&["cluster", "data-groups", "4"])
            .await
            .trim()
            .ends_with("has 4 data groups")
    };
    until("the cluster has four data groups", has_four_groups).await;
    let lowered = orama.run(&["cluster", "data-groups", "3"]).await;
    assert!(lowered.stderr.contains("cannot be removed"), "{lowered:?}");
    tenants.extend(
        join_all((0..9).map(|n| tenant_with_marker(cluster.node(n % 4), format!("new-{n}")))).await,
    );
    let placement = groups(cluster.node(2)).await;
    assert!(
        old_placement
            .iter()
            .all(|(name, group)| placement[name] == *group)
    );
    for group in 1..=4 {
        assert!(
            (2..=3).contains(&placement.values().filter(|it| **it == group).count()),
            "{placement:?}"
        );
    }
    assert_eq!(cluster.group_of(0, "new-0").await, placement["new-0"]);
    assert!(orama.ok(&["namespace", "list"]).await.contains("data-4"));
    verify(cluster.node(worker), &tenants).await;
    increment_and_expect(&tenants[0], 2).await;

    let erased = tenants
        .iter()
        .position(|it| placement[&it.namespace] == 4)
        .unwrap();
    let erased = tenants.remove(erased).namespace;
    let is_stored = || {
        let mut grep = std::process::Command::new("grep");
        grep.args(["-rqs", &format!("marker-{erased}")]);
        grep.args((0..3).map(|i| cluster.node(i).data_dir()))
            .status()
            .unwrap()
            .success()
    };
    assert!(is_stored());
    orama.ok(&["namespace", "delete", &erased, "--force"]).await;
    until("the namespace is erased", async || !is_stored()).await;

    // A backup does not depend on the number of groups.
    let backup = tempfile::tempdir().unwrap();
    let key = "A".repeat(43) + "=";
    let backup = backup.path().to_str().unwrap();
    orama
        .env("ORAMA_BACKUP_KEY", &key)
        .ok(&["backup", backup])
        .await;
    let other = Cluster::founder(Options::default()).await;
    let restorer = operator(other.node(0)).env("ORAMA_BACKUP_KEY", &key);
    restorer.ok(&["cluster", "data-groups", "6"]).await;
    restorer.ok(&["restore", backup]).await;
    verify(other.node(0), &tenants).await;

    cluster
        .converged(Convergence {
            members: 3,
            voters: 3,
        })
        .await;
    cluster.kill_all();
    let dirs = [0, 1, 2].map(|i| cluster.node(i).data_dir().to_str().unwrap().to_owned());
    let report = Orama::new()
        .ok(&[
            "node",
            "recover",
            "--data-dir",
            &dirs[0],
            &dirs[1],
            &dirs[2],
        ])
        .await;
    assert!(report.contains("data-4"), "{report}");
    // The report names the directory with the newest metadata.
    let newest = (0..3)
        .find(|i| report.contains(&format!("--data-dir {}", dirs[*i])))
        .unwrap();
    let mut recover = vec!["node", "recover", "--yes", "--data-dir", &dirs[newest]];
    recover.extend((0..3).filter(|i| *i != newest).map(|i| dirs[i].as_str()));
    // Files and modules are taken only from the directories that the suggested command names.
    assert!(report.contains(&recover.join(" ")), "{report}");
    Orama::new().ok(&recover).await;
    cluster
        .node_mut(newest)
        .reconfigure(|builder| builder.env("ORAMA_DATA_GROUPS", "9"));
    cluster.start_node(newest).await;
    verify(cluster.node(newest), &tenants).await;
    assert!(
        cluster
            .node(newest)
            .log()
            .contains("--data-groups applies only to a new cluster")
    );
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "starts nine nodes; `./check --full` runs it"]
async fn nine_members_share_the_writes_of_thirty_namespaces() {
    let mut cluster = Cluster::start(3, Options::default().several_data_groups()).await;
    for _ in 3..9 {
        cluster.add().await;
    }
    let imbalance = |status: &ClusterStatus| {
        let replica_count = |id| {
            status.groups[1..]
                .iter()
                .filter(|it| it.voters.contains(id))
                .count()
        };
        let counts = Vec::from_iter(status.nodes.iter().map(|node| replica_count(&node.id)));
        let is_moving = status.groups[1..].iter().any(|it| !it.learners.is_empty());
        (counts != [3; 9] || is_moving).then(|| format!("{counts:?}"))
    };
    cluster.wait_until(0, imbalance).await;
    let tenants =
        join_all((0..30).map(|n| tenant_with_marker(cluster.node(n % 9), format!("tenant-{n}"))))
            .await;
    let applied = async || {
        let node_metrics = async |i| cluster.node(i).metrics_text().await;
        let entries = |text: String| -> f64 {
            let lines = text
                .lines()
                .filter(|it| it.starts_with("orama_raft_applied_index{group=\"data-"));
            lines
                .map(|line| line.rsplit(' ').next().unwrap().parse::<f64>().unwrap())
                .sum()
        };
        Vec::from_iter(
            join_all((0..9).map(node_metrics))
                .await
                .into_iter()
                .map(entries),
        )
    };
    let before = applied().await;
    let write = async |tenant| {
        for _ in 0..50 {
            Database::for_tenant(tenant)
                .exec("INSERT INTO t VALUES ('')", vec![])
                .await
                .done();
        }
    };
    join_all(tenants.iter().map(write)).await;
    let writes = Vec::from_iter(
        applied()
            .await
            .iter()
            .zip(before)
            .map(|(after, before)| after - before),
    );
    let mean = writes.iter().sum::<f64>() / 9.0;
    println!("entries applied by each member: {writes:?}");
    assert!(mean > 450.0 && writes.iter().all(|count| *count <= 1.5 * mean));
}
