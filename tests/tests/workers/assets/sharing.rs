//! Versions share their unchanged static assets, on disk and in uploads.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;

use orama_proto::asset_archive;
use orama_proto::asset_pieces::Patch;
use orama_tests::cluster::{Cluster, Options};
use orama_tests::{Node, Orama, Tenant};
use reqwest::Method;

use super::DEPLOY;
use crate::projects::{visit, write};

const PIECES: &str = "/v1/functions/site/pages/pieces";

fn large() -> String {
    "unchanged ".repeat(30_000)
}

/// Returns the CLI's progress messages.
async fn deploy(tenant: &Tenant, command: &[&str], page: &str) -> String {
    let orama = Orama::for_tenant(tenant);
    let dir = orama.home().join("site");
    let manifest = ("function.yaml", "name: site\npublic: true");
    write(
        &dir,
        &[
            manifest,
            ("public/large.txt", &large()),
            ("public/page.txt", page),
        ],
    );
    orama.run_in(dir, command).await.expect_code(0).stderr
}

/// The files of the blob store that have the large asset.
fn copies(node: &Node) -> Vec<PathBuf> {
    let folders = fs::read_dir(node.data_dir().join("blobs"))
        .unwrap()
        .flatten();
    let files = folders
        .flat_map(|it| it.path().read_dir().unwrap())
        .flatten()
        .map(|it| it.path());
    files
        .filter(|it| {
            String::from_utf8_lossy(&fs::read(it).unwrap_or_default()).contains("unchanged ")
        })
        .collect()
}

async fn expect_site(node: &Node, tenant: &Tenant, version: &str, page: &str) {
    let owner = node.client_for(tenant);
    let site = format!("/v1/invoke/{}/site{version}", tenant.namespace);
    assert_eq!(owner.get(&format!("{site}/page.txt")).await.text(), page);
    assert!(owner.get(&format!("{site}/large.txt")).await.text() == large());
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unchanged_file_is_uploaded_stored_and_read_once() {
    let mut node = Node::start().await;
    let shop = node.tenant("shop").await;
    let is_whole = |progress: String| progress.contains(" (302");
    assert!(is_whole(deploy(&shop, DEPLOY, "1").await));
    assert!(!is_whole(deploy(&shop, DEPLOY, "2").await));
    assert!(!is_whole(deploy(&shop, &["deploy"], "3").await));
    assert_eq!(copies(&node).len(), 1);
    let sizes = shop.get("/v1/functions/site/versions?sizes=1").await.json();
    let added = |version: &str| sizes["added_asset_bytes"][version].as_u64().unwrap();
    assert!(added("1") > 300_000 && added("3") < 10_000, "{sizes}");

    visit(&node, &shop, "site/page.txt").await.expect(200);
    assert!(node.metric("orama_pages_bytes").await < 10_000.0);
    let whole_reads = node.metric("orama_blob_read_bytes_total").await;
    expect_site(&node, &shop, "", "3").await;
    assert_eq!(
        node.metric("orama_blob_read_bytes_total").await,
        whole_reads
    );

    // Another namespace cannot build on this archive, even if it knows the hashes.
    let guess =
        asset_archive::pack(&BTreeMap::from([("large.txt".to_owned(), large().into())])).unwrap();
    let patch = Patch::encode(&guess, &shop.get(PIECES).await.parse()).unwrap();
    let other = node.tenant("other").await;
    other
        .call(Method::POST, "/v1/pages", patch.clone())
        .await
        .expect(409);
    shop.call(Method::POST, "/v1/pages", patch)
        .await
        .expect(201);

    // The next deploy repairs a damaged file for all versions.
    fs::write(&copies(&node)[0], "damaged").unwrap();
    assert!(is_whole(deploy(&shop, DEPLOY, "4").await));
    node.crash_and_restart().await;
    expect_site(&node, &shop, "@1", "1").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_file_is_fetched_from_a_peer_and_a_new_member_gets_all_versions() {
    let mut cluster = Cluster::start(2, Options::default()).await;
    let shop = cluster.node(0).tenant("shop").await;
    for page in ["1", "2"] {
        deploy(&shop, DEPLOY, page).await;
    }
    // The peer may still be a learner, for whose copy a deploy does not wait.
    expect_site(cluster.node(1), &shop, "@1", "1").await;
    expect_site(cluster.node(1), &shop, "@2", "2").await;
    visit(cluster.node(0), &shop, "site/page.txt")
        .await
        .expect(200);
    let file = &copies(cluster.node(0))[0];
    fs::write(file, vec![0; fs::read(file).unwrap().len()]).unwrap();
    expect_site(cluster.node(0), &shop, "", "2").await;

    let new = cluster.add().await;
    expect_site(cluster.node(new), &shop, "@1", "1").await;
    expect_site(cluster.node(new), &shop, "@2", "2").await;
    assert_eq!(copies(cluster.node(new)).len(), 1);
}
