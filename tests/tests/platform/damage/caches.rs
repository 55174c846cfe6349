//! Damage to recoverable data: blobs, compiled modules and the state directory.

use orama_proto::error::ErrorCode;
use orama_tests::{Deploy, Node, Rng, expect_success, guests, seed};

use super::{corrupt_bytes, files_under, populate, state};

#[tokio::test(flavor = "multi_thread")]
async fn corrupt_blob_is_detected_and_repaired_by_a_redeploy() {
    // The first read quarantines the corrupt blob, and later reads find it missing.
    let mut node = Node::builder()
        .allow_error("corrupt")
        .allow_error("a module is not available")
        .start()
        .await;
    let tenant = populate(&node, "blobs").await;
    let bytes = guests::constant("precious");
    let info = tenant.deploy(Deploy::new("hurt", &bytes)).await;
    let before = state(&tenant).await;
    node.stop().await;
    let blob = files_under(&node.data_dir().join("blobs"))
        .into_iter()
        .find(|path| {
            path.file_name()
                .is_some_and(|n| n == info.wasm_cid.as_str())
        })
        .expect("the blob's file is named by its content id");
    let mut content = std::fs::read(&blob).unwrap();
    assert_eq!(content, bytes);
    let middle = content.len() / 2;
    content[middle] ^= 1;
    std::fs::write(&blob, content).unwrap();
    // Without the compiled file the node must read the blob.
    std::fs::remove_dir_all(node.data_dir().join("compiled")).unwrap();

    node.start_again().await;
    let reply = tenant.invoke("hurt", "").await;
    let error = reply.expect_error(ErrorCode::FunctionUnavailable, &[]);
    assert!(error.retryable);
    // The node keeps running, and recompiles the other modules.
    let after = state(&tenant).await;
    assert_eq!(after.outputs, before.outputs);
    assert!(after.functions.iter().any(|f| f.name == "hurt"));

    // Deploying the same bytes again repairs every version that uses them.
    let healed = tenant.deploy(Deploy::new("hurt", &bytes)).await;
    assert_eq!((healed.version, healed.wasm_cid), (2, info.wasm_cid));
    for name in ["hurt", "hurt@1"] {
        let (reply, _) = expect_success(&tenant, name, "").await;
        assert_eq!(reply.json()["output"], "precious");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn corrupt_compiled_files_are_rebuilt() {
    let mut node = Node::builder()
        .own_compiler()
        .allow_error("compiled")
        .start()
        .await;
    let mut rng = Rng::new(seed());
    let tenant = populate(&node, "compiled").await;
    let before = state(&tenant).await;
    node.stop().await;
    for file in files_under(&node.data_dir().join("compiled")) {
        corrupt_bytes(&file, &mut rng, 3);
    }
    node.start_again().await;
    assert_eq!(state(&tenant).await, before);
}

#[tokio::test(flavor = "multi_thread")]
async fn damaged_state_directory_is_rebuilt_from_the_log() {
    let mut node = Node::builder()
        .allow_error("state")
        .allow_error("sled")
        .start()
        .await;
    let mut rng = Rng::new(seed());
    let tenant = populate(&node, "views").await;
    let before = state(&tenant).await;
    let dir = node.data_dir().join("state");
    for damage in 0..4 {
        if damage % 2 == 0 {
            node.stop().await;
        } else {
            node.kill();
        }
        match damage {
            0 => std::fs::remove_dir_all(&dir).unwrap(),
            1 => {
                let largest = files_under(&dir)
                    .into_iter()
                    .max_by_key(|f| f.metadata().unwrap().len())
                    .unwrap();
                println!(
                    "flipped in {}: {:?}",
                    largest.display(),
                    corrupt_bytes(&largest, &mut rng, 20)
                );
            }
            2 => {
                for file in files_under(&dir) {
                    std::fs::write(file, "").unwrap();
                }
            }
            _ => {
                let file = files_under(&dir)
                    .into_iter()
                    .max_by_key(|f| f.metadata().unwrap().len())
                    .unwrap();
                let half = file.metadata().unwrap().len() / 2;
                std::fs::OpenOptions::new()
                    .write(true)
                    .open(file)
                    .unwrap()
                    .set_len(half)
                    .unwrap();
            }
        }
        node.start_again().await;
        assert_eq!(state(&tenant).await, before, "damage {damage}");
    }
}
