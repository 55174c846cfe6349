//! Scripts share their engine on disk.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use orama_proto::error::ErrorCode;
use orama_tests::cluster::{Cluster, Options};
use orama_tests::{Deploy, Node, PATIENCE, expect_success, guests};

fn entries(dir: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(dir).unwrap();
    entries.map(|entry| entry.unwrap().path()).collect()
}

fn allocated_bytes(path: &Path) -> u64 {
    let entry_bytes = fs::metadata(path).unwrap().blocks() * 512;
    if !path.is_dir() {
        return entry_bytes;
    }
    let children = entries(path);
    entry_bytes
        + children
            .iter()
            .map(|path| allocated_bytes(path))
            .sum::<u64>()
}

fn script(number: u32) -> Vec<u8> {
    guests::script(&format!("export default () => {number}"))
}

/// Deletes a stopped node's script snapshots, so that it has to read the blobs again.
fn remove_snapshots(node: &Node) {
    for dir in entries(&node.data_dir().join("compiled")) {
        for file in entries(&dir) {
            if !file.to_string_lossy().contains("-engine.") {
                fs::remove_file(file).unwrap();
            }
        }
    }
}

async fn restart_from_blobs(node: &mut Node) {
    node.kill();
    remove_snapshots(node);
    node.start_again().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_engine_is_stored_once_and_one_deploy_repairs_it() {
    let builder = Node::builder()
        .allow_error("corrupt")
        .allow_error("a module is not available");
    let mut node = builder.start().await;
    let shop = node.tenant("shop").await;
    let blobs = node.data_dir().join("blobs");
    // The scripts differ in length, which must not prevent them from sharing the engine.
    shop.deploy(Deploy::new("f1", &script(1))).await;
    let bytes_after_first = allocated_bytes(&blobs);
    shop.deploy(Deploy::new("f22", &script(22))).await;
    shop.deploy(Deploy::new("f333", &script(333))).await;
    let per_script = (allocated_bytes(&blobs) - bytes_after_first) / 2;
    assert!(
        per_script <= 32 << 10,
        "{per_script} bytes, first {bytes_after_first}"
    );

    restart_from_blobs(&mut node).await;
    let shop = node.client_for(&shop);
    assert_eq!(shop.invoke("f22", "").await.output(), b"22");

    let [shared] = &entries(&blobs.join("shared"))[..] else {
        panic!("the scripts have one shared part");
    };
    let mut bytes = fs::read(shared).unwrap();
    bytes[1000] ^= 1;
    fs::write(shared, bytes).unwrap();
    restart_from_blobs(&mut node).await;
    let shop = node.client_for(&shop);
    let reply = shop.invoke("f22", "").await;
    reply.expect_error(ErrorCode::FunctionUnavailable, &[]);
    assert_eq!(entries(&blobs.join("corrupt")).len(), 1);

    shop.deploy(Deploy::new("f4", &script(4))).await;
    assert_eq!(shop.invoke("f22", "").await.output(), b"22");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_engine_is_fetched() {
    let mut cluster = Cluster::start(2, Options::default()).await;
    let shared_parts = |node: &Node| entries(&node.data_dir().join("blobs/shared"));
    let shop = cluster.node(0).tenant("shop").await;
    shop.deploy(Deploy::new("split", &script(2))).await;
    assert_eq!(shared_parts(cluster.node(0)).len(), 1);

    cluster.stop(1).await;
    let shared = shared_parts(cluster.node(1)).remove(0);
    fs::remove_file(&shared).unwrap();
    remove_snapshots(cluster.node(1));
    cluster.start_node(1).await;
    let shop = cluster.node(1).client_for(&shop);
    assert_eq!(expect_success(&shop, "split", "").await.0.output(), b"2");
    // Wait for the engine to be fetched, because the invocation may have been forwarded to the other node.
    let began = Instant::now();
    while !shared.exists() {
        assert!(began.elapsed() < PATIENCE, "the engine was not fetched");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}
