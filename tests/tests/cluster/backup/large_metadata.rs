//! A namespace that is over the limit of its metadata is backed up and restored whole.

use orama_tests::Node;
use orama_tests::sql::Database;

use super::operator;

#[tokio::test(flavor = "multi_thread")]
async fn a_namespace_with_40_mb_of_secrets_comes_back() {
    const SECRETS: usize = 620;
    let roomy = ["--memory-limit=4GiB", "--metadata-max-bytes=64MiB"];
    let node = Node::builder().arg(roomy[0]).arg(roomy[1]).start().await;
    let shop = node.tenant("shop").await;
    let create = "CREATE TABLE orders AS SELECT 7 AS id";
    Database::for_tenant(&shop)
        .exec(create, vec![])
        .await
        .done();
    let value = "s".repeat(65_000);
    for number in 0..SECRETS {
        shop.set_secret(&format!("KEY_{number}"), &value).await;
    }
    let dir = tempfile::tempdir().unwrap();
    let location = dir.path().to_str().unwrap();
    operator(&node).ok(&["backup", location]).await;
    drop(node);

    let small = Node::builder().arg("--memory-limit=256MiB").start().await;
    let refused = operator(&small).run(&["restore", location]).await;
    assert!(
        refused.code != 0 && refused.stderr.contains("--memory-limit"),
        "{refused:?}"
    );
    drop(small);

    // The namespace is larger than the limit of all metadata here.
    let node = Node::builder().arg("--memory-limit=512MiB").start().await;
    operator(&node).ok(&["restore", location]).await;
    let blog = node.tenant("blog").await;
    for name in ["A", "B", "C"] {
        blog.set_secret(name, &value).await;
    }
    let shop = node.client_for(&shop);
    let secrets = shop.get("/v1/functions/secrets").await.expect(200).json();
    assert_eq!(secrets["secrets"].as_array().unwrap().len(), SECRETS);
    let order = Database::for_tenant(&shop);
    assert_eq!(order.value("SELECT id FROM orders", vec![]).await, 7);
    // Only growth is rejected.
    shop.set_secret("KEY_0", "rotated").await;
    let added = shop.set_secret_if_alive("NEW", "1").await;
    added.unwrap().expect(409);
}
