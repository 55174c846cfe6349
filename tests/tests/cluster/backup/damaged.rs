//! Restores from a damaged backup.

use orama_tests::Node;

use super::{chunk_files, operator, state, upload};

#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_or_missing_file_fails_only_its_namespace() {
    let home = tempfile::tempdir().unwrap();
    let dir = home.path().to_str().unwrap();
    let source = Node::start().await;
    let shop = source.tenant("shop").await;
    source.tenant("zoo").await;
    let mut content = vec![0; 900_000];
    getrandom::fill(&mut content).unwrap();
    let cid = upload(&shop, "photo.jpg", content.clone()).await;
    operator(&source).ok(&["backup", dir]).await;
    let chunks = chunk_files(home.path()).into_iter();
    let chunk = chunks
        .max_by_key(|file| file.metadata().unwrap().len())
        .unwrap();
    let original = std::fs::read(&chunk).unwrap();

    let node = Node::start().await;
    let orama = operator(&node);
    let restore_fails = async || {
        let output = orama.run(&["restore", dir]).await.expect_code(1);
        let name = chunk.file_name().unwrap().to_str().unwrap();
        for text in ["shop was not restored", "photo.jpg", name] {
            assert!(output.stderr.contains(text), "{output:?}");
        }
        assert_eq!(state(&node, "shop").await, "restoring");
        assert_eq!(state(&node, "zoo").await, "paused");
    };
    std::fs::write(&chunk, &original[..original.len() - 1]).unwrap();
    restore_fails().await;
    std::fs::remove_file(&chunk).unwrap();
    restore_fails().await;

    std::fs::write(&chunk, original).unwrap();
    orama.ok(&["restore", dir]).await;
    let shop = node.client_for(&shop);
    let file = shop.get(&format!("/v1/storage/get/{cid}")).await;
    assert!(file.expect(200).body == content);
}
