//! Which backup a restore chooses, and which backups pruning deletes.

use orama_tests::cluster::{Cluster, Convergence, Options, Outage};
use orama_tests::{Node, Orama, eventually};
use reqwest::Method;
use serde_json::json;

use super::{PARTIAL, operator};

/// Runs `orama backup` and returns the name of the backup.
async fn backup(orama: &Orama, args: &[&str]) -> String {
    let result = orama.json(&[&["backup"], args].concat()).await;
    result["backup"].as_str().unwrap().to_owned()
}

#[tokio::test(flavor = "multi_thread")]
async fn pruning_on_a_new_cluster_keeps_the_lost_clusters_backup() {
    let home = tempfile::tempdir().unwrap();
    let dir = home.path().to_str().unwrap();
    let prune = ["backup", "prune", dir, "--keep", "1"];
    let node = Node::start().await;
    for name in ["blog", "chat", "shop"] {
        node.tenant(name).await;
    }
    let orama = operator(&node);

    // With --namespace, only the backups of that namespace are pruned.
    let prune_shop = [&prune[..], &["-n", "shop"]].concat();
    let first = backup(&orama, &[dir]).await;
    orama.run(&prune_shop).await.expect_code(4);
    let shop = backup(&orama, &[dir, "-n", "shop"]).await;
    backup(&orama, &[dir, "-n", "shop"]).await;
    let with_data = backup(&orama, &[dir]).await;
    let listed = orama.json(&["backup", "list", dir, "-n", "blog"]).await;
    assert_eq!(listed["backups"].as_array().unwrap().len(), 2);
    assert_eq!(
        orama.json(&["backup", "verify", dir, "-n", "blog"]).await["backups"],
        2
    );
    assert_eq!(orama.json(&prune_shop).await["deleted"], json!([shop]));
    assert_eq!(orama.json(&prune).await["deleted"][0], first);
    drop(node);

    // The nightly job runs on the new cluster before the restore.
    let node = Node::start().await;
    let orama = operator(&node);
    backup(&orama, &[dir]).await;
    let empty = backup(&orama, &[dir]).await;
    assert_eq!(orama.json(&prune).await["kept"], json!([with_data, empty]));
    let advice = format!("--from {with_data}");
    for args in [&["restore", dir][..], &["restore", dir, "--from", &empty]] {
        let rejected = orama.run(args).await.expect_code(1);
        assert!(rejected.stderr.contains(&advice), "{rejected:?}");
    }

    // The job runs again after a namespace has been created on the new cluster.
    node.tenant("shop").await;
    let other = backup(&orama, &[dir]).await;
    assert_eq!(orama.json(&prune).await["kept"], json!([with_data, other]));
    for args in [
        &["restore", dir][..],
        &["restore", dir, "-n", "shop", "--as", "copy"],
    ] {
        let rejected = orama.run(args).await.expect_code(1);
        assert!(rejected.stderr.contains(&advice), "{rejected:?}");
    }
    orama.ok(&["namespace", "delete", "shop", "--force"]).await;

    // The job runs during an unfinished restore: `blog` is complete, `chat` is not, and `shop` is still missing.
    let restore = ["restore", dir, "--from", &with_data];
    let without_tmpdir = operator(&node).env("TMPDIR", "/nowhere");
    without_tmpdir.run(&restore).await.expect_code(1);
    let failed = orama.run(&["backup", dir]).await.expect_code(1);
    assert!(
        failed.stderr.contains("no backup was created"),
        "{failed:?}"
    );
    orama.ok(&[&restore[..], &["-n", "blog"]].concat()).await;
    orama.ok(&["namespace", "delete", "shop", "--force"]).await;
    orama.run(&["backup", dir]).await.expect_code(PARTIAL);
    let listed = orama.json(&["backup", "list", dir]).await;
    let [original, .., partial] = &listed["backups"].as_array().unwrap()[..] else {
        panic!("{listed}");
    };
    assert_eq!(partial["copies"]["blog"]["copied_at"], partial["begun_at"]);
    assert_eq!(partial["copies"]["chat"]["copied_at"], original["begun_at"]);

    // The restored cluster continues the lost cluster's series, but may lack what the last backup of that has.
    let output = orama.run(&prune).await.expect_code(0);
    let warning = format!("{with_data} is kept, because it is the last before a recovery");
    assert!(output.stderr.contains(&warning), "{output:?}");
    let pruned = orama
        .json(&[&prune[..], &["--all-clusters"]].concat())
        .await;
    assert_eq!(pruned["deleted"], json!([with_data, other]));
    let output = orama.run(&["restore", dir]).await.expect_code(PARTIAL);
    assert!(
        output.stdout.contains("Restored 2 namespace(s)"),
        "{output:?}"
    );
    assert!(
        output.stderr.contains("shop is an older copy"),
        "{output:?}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn nothing_is_pruned_while_a_member_is_unreachable() {
    let mut cluster = Cluster::start(3, Options::default()).await;
    let all = Convergence {
        members: 3,
        voters: 3,
    };
    cluster.converged(all).await;
    cluster.node(0).tenant("shop").await;
    let orama = operator(cluster.node(0));
    let keep_one = ["backup", "backups", "--keep", "1"];
    orama.ok(&keep_one).await;
    orama.ok(&keep_one).await;
    let first = orama.json(&["backup", "list", "backups"]).await["backups"].take();
    assert_eq!(first.as_array().unwrap().len(), 1);

    // Its link stays up for a while.
    cluster.begin_outage(2, Outage::Pause);
    eventually(async || {
        let list = cluster
            .node(0)
            .admin(Method::GET, "/v1/admin/namespaces?diverged=1", None)
            .await;
        let is_known = list.status == 200 && list.json()["unreachable"][0] == "n3";
        is_known.then_some(()).ok_or(list.text().to_owned())
    })
    .await;
    let output = orama.run(&keep_one).await.expect_code(0);
    assert!(output.stderr.contains("n3 cannot be reached"), "{output:?}");
    let listed = orama.json(&["backup", "list", "backups"]).await;
    assert_eq!(listed["backups"][0], first[0]);
    cluster.end_outage(2, Outage::Pause).await;
}
