//! One damaged item, in the cluster or in a backup, costs only itself.

use std::fs;
use std::path::{Path, PathBuf};

use orama_proto::ErrorCode;
use orama_tests::{Deploy, Node, Reply, Tenant, guests};
use serde_json::json;

use super::{PARTIAL, chunk_files, operator, output_of, state, upload};

async fn download(node: &Node, tenant: &Tenant, cid: &str) -> Reply {
    let path = format!("/v1/storage/get/{cid}");
    node.client_for(tenant).get(&path).await
}

fn flip_a_bit(file: &Path) {
    let mut bytes = fs::read(file).unwrap();
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    fs::write(file, bytes).unwrap();
}

/// The files in the subdirectories of a part of the data directory.
fn stored(node: &Node, part: &str) -> Vec<PathBuf> {
    let dirs = fs::read_dir(node.data_dir().join(part)).unwrap();
    let files = dirs
        .flat_map(|dir| fs::read_dir(dir.unwrap().path()))
        .flatten();
    files.map(|file| file.unwrap().path()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_piece_of_a_file_costs_only_that_file() {
    let home = tempfile::tempdir().unwrap();
    let dir = home.path().to_str().unwrap();
    let source = Node::start().await;
    let shop = source.tenant("shop").await;
    let content = vec![7; 900_000];
    let photo = upload(&shop, "photo.jpg", content.clone()).await;
    let note = upload(&shop, "note.txt", b"note".to_vec()).await;
    operator(&source).ok(&["backup", dir]).await;
    let chunks = chunk_files(home.path()).into_iter();
    let chunk = chunks
        .max_by_key(|file| file.metadata().unwrap().len())
        .unwrap();
    flip_a_bit(&chunk);

    let node = Node::start().await;
    let output = operator(&node)
        .run(&["restore", dir])
        .await
        .expect_code(PARTIAL);
    for text in ["photo.jpg", chunk.to_str().unwrap()] {
        assert!(output.stderr.contains(text), "{output:?}");
    }
    assert_eq!(state(&node, "shop").await, "paused");
    assert_eq!(download(&node, &shop, &note).await.text(), "note");
    download(&node, &shop, &photo)
        .await
        .expect_error(ErrorCode::Internal, &["lost"]);
    upload(&node.client_for(&shop), "photo.jpg", content.clone()).await;
    assert!(download(&node, &shop, &photo).await.body == content);
}

#[tokio::test(flavor = "multi_thread")]
async fn what_the_cluster_cannot_read_is_named_and_the_last_complete_copy_is_kept() {
    let home = tempfile::tempdir().unwrap();
    let dir = home.path().to_str().unwrap();
    let mut source = Node::start().await;
    source.allow_error("damaged");
    source.allow_error("module");
    let shop = source.tenant("shop").await;
    source.tenant("zoo").await;
    let complete = operator(&source).json(&["backup", dir]).await["backup"].clone();
    let damaged = upload(&shop, "damaged.jpg", vec![1; 50_000]).await;
    stored(&source, "files")
        .iter()
        .for_each(|file| flip_a_bit(file));
    let missing = upload(&shop, "missing.jpg", vec![2; 50_000]).await;
    shop.deploy(Deploy::new("gone", &guests::constant("gone")))
        .await;
    source.stop().await;
    let files = stored(&source, "files").into_iter();
    for file in files
        .filter(|file| file.ends_with(&missing))
        .chain(stored(&source, "blobs"))
    {
        fs::remove_file(file).unwrap();
    }
    source.start_again().await;
    let note = upload(&shop, "note.txt", b"note".to_vec()).await;
    shop.deploy(Deploy::new("greet", &guests::constant("hello")))
        .await;

    let node = Node::start().await;
    for (through, args) in [
        (&source, &["backup", dir, "--keep", "1"][..]),
        (&source, &["backup", "verify", dir]),
        (&node, &["restore", dir]),
        (&node, &["restore", dir]),
    ] {
        let output = operator(through).run(args).await.expect_code(PARTIAL);
        for name in ["damaged.jpg", "missing.jpg", "\"gone\""] {
            assert!(output.stderr.contains(name), "{output:?}");
        }
    }
    let listed = operator(&node).json(&["backup", "list", dir]).await;
    assert_eq!(listed["backups"][0]["backup"], complete);
    assert_eq!(listed["backups"][1]["complete"], false);
    assert_eq!(listed["backups"][1]["copies"]["zoo"]["lost"], json!([]));
    assert_eq!(download(&node, &shop, &note).await.text(), "note");
    assert_eq!(
        output_of(&node.client_for(&shop), "greet", "").await,
        b"\"hello\""
    );
    for cid in [damaged, missing] {
        download(&node, &shop, &cid)
            .await
            .expect_error(ErrorCode::Internal, &["lost"]);
    }

    // One node has failed to read the files, and the other has records without holders.
    for node in [&source, &node] {
        node.await_metric("orama_files_lost", 2.0).await;
        let status = operator(node).ok(&["cluster", "status"]).await;
        assert!(status.contains("2 stored file(s) of shop"), "{status}");
    }

    fs::remove_dir_all(home.path().join("details")).unwrap();
    let copy = ["restore", dir, "-n", "shop", "--as", "copy"];
    let output = operator(&node).run(&copy).await.expect_code(PARTIAL);
    assert!(output.stderr.contains("missing.jpg"), "{output:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_manifest_costs_only_its_backup() {
    let home = tempfile::tempdir().unwrap();
    let dir = home.path().to_str().unwrap();
    let node = Node::start().await;
    node.tenant("shop").await;
    let orama = operator(&node);
    let intact = orama.json(&["backup", dir]).await;
    let damaged = orama.json(&["backup", dir]).await;
    let damaged = damaged["backup"].as_str().unwrap();
    flip_a_bit(&home.path().join("backups").join(damaged));
    fs::write(home.path().join("backups/.DS_Store"), "").unwrap();

    for args in [
        &["backup", "list", dir][..],
        &["backup", "prune", dir, "--keep", "1"],
        &["restore", dir, "-n", "shop", "--as", "copy"],
        &["backup", dir, "-n", "shop", "--keep", "1"],
    ] {
        let output = orama.run(args).await.expect_code(PARTIAL);
        assert!(output.stderr.contains(damaged), "{output:?}");
    }
    assert_eq!(state(&node, "copy").await, "paused");
    let pruned = &orama.json(&["backup", dir, "--keep", "1"]).await["pruned"];
    assert_eq!(pruned["deleted"][0], damaged);
    assert_eq!(pruned["deleted"][1], intact["backup"]);
    assert_eq!(orama.json(&["backup", "verify", dir]).await["backups"], 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_namespace_that_was_not_restored_stays_in_the_backups_but_a_deleted_one_expires() {
    let home = tempfile::tempdir().unwrap();
    let dir = home.path().to_str().unwrap();
    let source = Node::start().await;
    source.tenant("blog").await;
    source.tenant("zoo").await;
    operator(&source).ok(&["backup", dir]).await;
    let node = Node::start().await;
    let orama = operator(&node);
    orama.ok(&["restore", dir]).await;
    source.tenant("shop").await;
    operator(&source).ok(&["backup", dir]).await;

    let backup = ["backup", dir, "--keep", "1"];
    let output = orama.run(&backup).await.expect_code(PARTIAL);
    assert!(output.stderr.contains("lacks shop"), "{output:?}");
    orama.ok(&["namespace", "delete", "zoo", "--force"]).await;
    orama.run(&backup).await.expect_code(PARTIAL);
    // Otherwise the source's last backup stays, and with it the newest copy of each of its namespaces.
    let prune = ["backup", "prune", dir, "--keep", "1", "--all-clusters"];
    orama.ok(&prune).await;
    let listed = orama.json(&["backup", "list", dir]).await;
    let [newest] = &listed["backups"].as_array().unwrap()[..] else {
        panic!("{listed}");
    };
    assert_eq!(newest["namespaces"], json!(["blog", "shop"]));
    orama
        .run(&["restore", dir, "-n", "shop"])
        .await
        .expect_code(PARTIAL);
    assert_eq!(orama.json(&backup).await["namespaces"], 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_last_backup_without_a_damaged_piece_is_not_pruned() {
    let home = tempfile::tempdir().unwrap();
    let dir = home.path().to_str().unwrap();
    let node = Node::start().await;
    let shop = node.tenant("shop").await;
    let orama = operator(&node);
    let backup = ["backup", dir, "--keep", "2"];
    let intact = orama.json(&backup).await;
    upload(&shop, "photo.jpg", vec![7; 900_000]).await;
    orama.ok(&backup).await;
    let chunks = chunk_files(home.path()).into_iter();
    let chunk = chunks
        .max_by_key(|file| file.metadata().unwrap().len())
        .unwrap();
    flip_a_bit(&chunk);
    for _ in 0..2 {
        let output = orama.run(&backup).await.expect_code(PARTIAL);
        assert!(output.stderr.contains("photo.jpg"), "{output:?}");
    }
    let intact = intact["backup"].as_str().unwrap();
    orama.ok(&["backup", "verify", dir, "--from", intact]).await;

    fs::remove_file(chunk).unwrap();
    assert_eq!(orama.json(&backup).await["pruned"]["deleted"][0], intact);
}
