//! Backups move between releases: older CLIs and older nodes insert the rows again.

use orama_tests::cluster::{Cluster, Options};
use orama_tests::sql::Database;
use orama_tests::{Node, older_release, orama_binary};

use super::{KEY, numbers, operator, upload};

async fn older_cli(release: &str, node: &Node, args: &[&str]) {
    let mut command = tokio::process::Command::new(older_release(release));
    command
        .env_clear()
        .env("HOME", node.scratch())
        .env("ORAMA_API_URL", node.url());
    command
        .env("ORAMA_ADMIN_TOKEN", node.admin_token())
        .env("ORAMA_BACKUP_KEY", KEY);
    let output = command.args(args).output().await.unwrap();
    assert!(output.status.success(), "{output:?}");
}

/// Fills a node, and returns the check of a node that it was restored to.
async fn fill(node: &Node) -> impl AsyncFn(&Node) + use<> {
    let shop = node.tenant("shop").await;
    let create = "CREATE TABLE notes AS SELECT 7 AS n";
    Database::for_tenant(&shop)
        .exec(create, Vec::new())
        .await
        .done();
    let cid = upload(&shop, "note.txt", b"note".to_vec()).await;
    async move |restored| {
        let shop = restored.client_for(&shop);
        assert_eq!(numbers(&shop).await, [7].into());
        assert_eq!(
            shop.get(&format!("/v1/storage/get/{cid}")).await.text(),
            "note"
        );
        upload(&shop, "new.txt", b"new".to_vec()).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs older releases; `./check --full` runs it"]
async fn the_backup_of_each_release_verifies_and_restores() {
    for release in ["0.3.15", "0.3.12", "0.3.3", "0.2.18", "0.2.14", "0.2.9"] {
        let home = tempfile::tempdir().unwrap();
        let dir = home.path().to_str().unwrap();
        let source = Node::builder().binary(older_release(release)).start().await;
        let check = fill(&source).await;
        older_cli(release, &source, &["backup", dir]).await;
        let node = Node::start().await;
        operator(&node).ok(&["backup", "verify", dir]).await;
        operator(&node).ok(&["restore", dir]).await;
        check(&node).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs release 0.3.3; `./check --full` runs it"]
async fn a_cli_and_a_member_of_0_3_3_restore_a_new_backup() {
    let home = tempfile::tempdir().unwrap();
    let dir = home.path().to_str().unwrap();
    let source = Node::start().await;
    let check = fill(&source).await;
    for _ in 0..2 {
        operator(&source).ok(&["backup", dir]).await;
    }
    older_cli("0.3.3", &source, &["backup", "prune", dir, "--keep", "1"]).await;
    let node = Node::start().await;
    older_cli("0.3.3", &node, &["restore", dir]).await;
    check(&node).await;

    let options = Options {
        program: Some(older_release("0.3.3")),
        ..Options::default()
    };
    let mut cluster = Cluster::start(3, options).await;
    cluster.stop(0).await;
    cluster
        .node_mut(0)
        .reconfigure(|builder| builder.binary(orama_binary()));
    cluster.start_node(0).await;
    let output = operator(cluster.node(0))
        .run(&["restore", dir])
        .await
        .expect_code(0);
    assert!(output.stderr.contains("inserted again"), "{output:?}");
    for i in 0..3 {
        check(cluster.node(i)).await;
        operator(cluster.node(i)).ok(&["backup", dir]).await;
    }
    operator(&node).ok(&["backup", "verify", dir]).await;
}
