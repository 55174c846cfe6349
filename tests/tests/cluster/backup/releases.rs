//! The last release's CLI backs up and restores this release, whose own CLI reads those backups.

use orama_tests::sql::Database;
use orama_tests::{LAST_RELEASE, Node, Orama, older_release};

use super::{numbers, operator, upload};

fn last_cli(node: &Node) -> Orama {
    operator(node).binary(older_release(LAST_RELEASE))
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
#[ignore = "needs the last release; `./check --full` runs it"]
async fn each_cli_restores_the_backup_of_the_other() {
    let source = Node::start().await;
    let check = fill(&source).await;
    let clis: [fn(&Node) -> Orama; 2] = [last_cli, operator];
    for (writer, reader) in [(clis[0], clis[1]), (clis[1], clis[0])] {
        let home = tempfile::tempdir().unwrap();
        let dir = home.path().to_str().unwrap();
        writer(&source).ok(&["backup", dir]).await;
        let node = Node::start().await;
        reader(&node).ok(&["backup", "verify", dir]).await;
        reader(&node).ok(&["restore", dir]).await;
        check(&node).await;
    }
}
