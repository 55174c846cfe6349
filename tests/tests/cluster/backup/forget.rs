//! `orama backup forget` removes a tenant from backups.

use std::collections::BTreeSet;

use orama_tests::{Deploy, Node, guests};
use reqwest::Method;
use serde_json::json;

use super::mock_s3::{Fault, MockS3};
use super::{chunk_files, operator, output_of, upload};

#[tokio::test(flavor = "multi_thread")]
async fn forget_removes_a_tenant_and_keeps_shared_chunks() {
    let home = tempfile::tempdir().unwrap();
    let dir = home.path().to_str().unwrap();
    let node = Node::start().await;
    let orama = operator(&node);
    let greet = || Deploy::new("greet", &guests::constant("hello"));
    let blog = node.tenant("blog").await;
    blog.deploy(greet()).await;
    let shared_cid = upload(&blog, "logo.png", b"shared".to_vec()).await;
    orama.ok(&["backup", dir, "-n", "blog"]).await;
    let stored_chunks = || BTreeSet::from_iter(chunk_files(home.path()));
    let blog_chunks = stored_chunks();

    let shop = node.tenant("shop").await;
    shop.deploy(greet()).await;
    upload(&shop, "logo.png", b"shared".to_vec()).await;
    upload(&shop, "orders.csv", b"private".to_vec()).await;
    let shop_backup = orama.json(&["backup", dir, "-n", "shop"]).await;
    let shop_chunks = &stored_chunks() - &blog_chunks;
    assert!(shop_chunks.len() >= 3, "{shop_chunks:?}");
    let full_backup = orama.json(&["backup", dir]).await;
    let all_chunks = stored_chunks();

    let forget = |name| ["backup", "forget", dir, "--force", "-n", name];
    let unnamed = orama.run(&forget("")[..4]).await.expect_code(2);
    assert!(unnamed.stderr.contains("--namespace"), "{unnamed:?}");
    let unconfirmed = orama.run(&["backup", "forget", dir, "-n", "shop"]).await;
    assert!(unconfirmed.expect_code(2).stderr.contains("--force"));
    orama.run(&forget("shpo")).await.expect_code(4);
    // Nothing is removed while a backup is unreadable, because that backup may refer to any chunk.
    let damaged = home.path().join("backups/2026-01-01T00-00-00Z");
    std::fs::write(&damaged, "?").unwrap();
    let rejected = orama.run(&forget("shop")).await.expect_code(1);
    assert!(
        rejected.stderr.contains("nothing was removed"),
        "{rejected:?}"
    );
    std::fs::remove_file(damaged).unwrap();
    assert_eq!(stored_chunks(), all_chunks);

    let report = orama.json(&forget("shop")).await;
    assert_eq!(report["changed"], json!([full_backup["backup"]]));
    assert_eq!(report["deleted"], json!([shop_backup["backup"]]));
    assert!(stored_chunks().is_disjoint(&shop_chunks) && stored_chunks().is_superset(&blog_chunks));
    assert_eq!(orama.json(&["backup", "verify", dir]).await["backups"], 2);

    let s3 = MockS3::start();
    let location = "s3://backups/orama";
    let bucket = s3
        .for_cli(operator(&node))
        .env("AWS_ACCESS_KEY_ID", "key")
        .env("AWS_SECRET_ACCESS_KEY", "secret");
    bucket.ok(&["backup", location]).await;
    let forget = ["backup", "forget", location, "--force", "-n", "shop"];
    // Make the command fail, first before and then after it changes the manifest. The backups must stay valid.
    for request in ["PUT /backups/orama/backups/", "DELETE "] {
        s3.fail(move |line| line.starts_with(request).then_some(Fault::Status(403)));
        bucket.run(&forget).await.expect_code(1);
        bucket.ok(&["backup", "verify", location]).await;
    }
    s3.fail(|_| None);
    assert_ne!(bucket.json(&forget).await["bytes_freed"], 0);
    bucket.ok(&["backup", "verify", location]).await;
    bucket.run(&forget).await.expect_code(4);

    for name in ["blog", "shop"] {
        let path = format!("/v1/admin/namespaces/{name}");
        node.admin(Method::DELETE, &path, None).await.expect(200);
    }
    let restored = orama.json(&["restore", dir]).await;
    assert_eq!(restored["restored"], json!(["blog"]));
    assert_eq!(output_of(&blog, "greet", "").await, b"\"hello\"");
    let file = blog.get(&format!("/v1/storage/get/{shared_cid}")).await;
    assert_eq!(file.expect(200).body, b"shared");
}
