//! A directory of backups: its readers, wrong dates, and the space that static assets take.

use std::fs::{self, File};
use std::path::Path;

use orama_tests::clock::Clock;
use orama_tests::{Node, Orama, Tenant};

use super::{chunk_files, operator};

const LARGE_BYTES: usize = 500_000;

fn count(dir: &Path) -> usize {
    fs::read_dir(dir.join("backups")).unwrap().count()
}

#[tokio::test(flavor = "multi_thread")]
async fn readers_write_nothing_and_hold_back_only_pruning() {
    let home = tempfile::tempdir().unwrap();
    let dir = home.path().to_str().unwrap();
    let node = Node::start().await;
    node.tenant("shop").await;
    let orama = operator(&node);
    orama.ok(&["backup", dir]).await;
    let reader = File::open(home.path().join("orama-backup")).unwrap();
    reader.lock_shared().unwrap();
    let output = orama
        .run(&["backup", dir, "--keep", "1"])
        .await
        .expect_code(0);
    assert!(output.stderr.contains("nothing was pruned"), "{output:?}");
    orama
        .run(&["backup", "prune", dir, "--keep", "1"])
        .await
        .expect_code(1);
    assert_eq!(count(home.path()), 2);

    // Not even root can open this for writing.
    fs::remove_file(home.path().join("lock")).unwrap();
    fs::create_dir(home.path().join("lock")).unwrap();
    orama.ok(&["backup", "list", dir]).await;
    orama.ok(&["backup", "verify", dir]).await;
    orama
        .ok(&["backup", "extract", dir, "shop.db", "-n", "shop"])
        .await;
    orama
        .ok(&["restore", dir, "-n", "shop", "--as", "copy"])
        .await;

    // A reader does not start during a prune.
    reader.lock().unwrap();
    orama.run(&["backup", "verify", dir]).await.expect_code(1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_from_the_future_replaces_none() {
    let home = tempfile::tempdir().unwrap();
    let dir = home.path().to_str().unwrap();
    let node = Node::start().await;
    node.tenant("shop").await;
    let clock = Clock::default();
    clock.set_ahead(30 * 24 * 3600);
    let ahead = clock
        .env()
        .into_iter()
        .fold(operator(&node), |cli, (name, value)| cli.env(&name, value));
    ahead.ok(&["backup", dir]).await;
    for _ in 0..2 {
        let taken = operator(&node).json(&["backup", dir, "--keep", "1"]).await;
        operator(&node)
            .ok(&["backup", "prune", dir, "--keep", "1"])
            .await;
        assert!(
            home.path()
                .join("backups")
                .join(taken["backup"].as_str().unwrap())
                .exists()
        );
        assert_eq!(count(home.path()), 2);
    }
}

async fn deploy_site(tenant: &Tenant, page: &str) {
    let orama = Orama::for_tenant(tenant);
    let dir = orama.home().join("site");
    fs::create_dir_all(dir.join("public")).unwrap();
    fs::write(dir.join("function.yaml"), "name: site\npublic: true").unwrap();
    fs::write(dir.join("public/a.txt"), page).unwrap();
    fs::write(dir.join("public/large.txt"), "x".repeat(LARGE_BYTES)).unwrap();
    orama.ok_in(dir, &["function", "deploy"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unchanged_asset_is_stored_once() {
    let home = tempfile::tempdir().unwrap();
    let dir = home.path().to_str().unwrap();
    let source = Node::start().await;
    let shop = source.tenant("shop").await;
    let page = |version: usize| "page".repeat(300 * version);
    let large_chunks = || {
        Vec::from_iter(
            chunk_files(home.path())
                .into_iter()
                .filter(|it| it.metadata().unwrap().len() > LARGE_BYTES as u64),
        )
    };
    for version in 1..=3 {
        deploy_site(&shop, &page(version)).await;
        operator(&source).ok(&["backup", dir, "--keep", "1"]).await;
        assert_eq!(large_chunks().len(), 1);
    }
    fs::remove_file(&large_chunks()[0]).unwrap();
    operator(&source)
        .run(&["backup", "verify", dir])
        .await
        .expect_code(1);
    operator(&source).ok(&["backup", dir, "--keep", "1"]).await;

    let node = Node::start().await;
    operator(&node).ok(&["restore", dir]).await;
    let shop = node.client_for(&shop);
    for version in 1..=3 {
        let site = format!("/v1/invoke/shop/site@{version}");
        assert_eq!(
            shop.get(&format!("{site}/a.txt")).await.text(),
            page(version)
        );
        assert_eq!(
            shop.get(&format!("{site}/large.txt")).await.body.len(),
            LARGE_BYTES
        );
    }
}
