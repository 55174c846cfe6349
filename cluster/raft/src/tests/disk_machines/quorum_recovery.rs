//! One of three nodes is left, and is recovered from quorum loss.

use super::*;
use crate::{OfflineStorage, QuorumRecovery};

fn files(dir: &std::path::Path) -> Vec<(std::path::PathBuf, Vec<u8>)> {
    let files = fs::read_dir(dir).unwrap().flatten();
    files
        .map(|file| (file.path(), fs::read(file.path()).unwrap()))
        .collect()
}

async fn force_new_cluster(dir: &TempDir, node: NodeId) {
    let metrics = Metrics::register(&prometheus::Registry::new()).unwrap();
    let paths = Node::paths(dir);
    let mut survivor = QuorumRecovery::open(&paths, node, node, metrics)
        .await
        .unwrap();
    let file_machine = FileMachine::new(paths.files_of(GROUP), NEVER);
    let last = command("last", "word");
    survivor
        .reset_disk_group(GROUP, file_machine, last)
        .await
        .unwrap();
    survivor.finish().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn quorum_recovery_preserves_state_that_is_ahead_of_the_log() {
    let net = Arc::<FakeNetwork>::default();
    let mut nodes = three_voters(&net, NEVER).await;
    nodes[0].set("a", "1").await.unwrap();
    assert_converged(&nodes).await;
    let third = nodes.pop().unwrap();
    let log = third.dir.path().join("raft").join("log");
    let dir = third.stop().await;
    let old_segments = files(&log);
    let third = DiskNode::start_in(dir, &net, NodeId(3), StartMode::Wait, NEVER, None).await;
    nodes.push(third);
    // These entries will be missing from the survivor's log, as if it had crashed before writing them.
    for n in 0..20 {
        nodes[0].set(&format!("b{n}"), "2").await.unwrap();
    }
    assert_converged(&nodes).await;
    let applied_index = nodes[2].group.applied_index();
    let dir = nodes.pop().unwrap().stop().await;
    for node in nodes {
        node.stop().await;
    }
    fs::remove_dir_all(&log).unwrap();
    fs::create_dir(&log).unwrap();
    for (path, bytes) in old_segments {
        fs::write(path, bytes).unwrap();
    }

    let log_end = || {
        let storage = OfflineStorage::open(&Node::paths(&dir)).unwrap();
        storage.log_end(GROUP).unwrap().unwrap()
    };
    let restored_end = log_end();
    assert!(restored_end.last.index < applied_index);
    assert_eq!(restored_end.newest_command.unwrap()[STAMP_BYTES..], *b"a=1");
    // Recovery can be repeated, for example after an interruption.
    force_new_cluster(&dir, NodeId(3)).await;
    force_new_cluster(&dir, NodeId(3)).await;
    assert!(log_end().last.index > applied_index);

    let third = DiskNode::start_in(dir, &net, NodeId(3), StartMode::Wait, NEVER, None).await;
    assert_eq!(third.group.view().voters, BTreeSet::from([NodeId(3)]));
    assert_eq!(third.file_machine.rebuilds.load(Ordering::Acquire), 0);
    assert_eq!(third.get("b19").await.as_deref(), Some("2"));
    assert_eq!(third.get("last").await.as_deref(), Some("word"));
    third.set("c", "3").await.unwrap();
    // A new node also receives the entries that the log never had.
    let fourth = DiskNode::start(&net, 4, StartMode::Wait, NEVER).await;
    admit_disk_node(&third, NodeId(4)).await;
    let nodes = [third, fourth];
    assert_converged(&nodes).await;
    assert_eq!(nodes[1].file_machine.get("b19").as_deref(), Some("2"));
    assert_eq!(nodes[1].file_machine.get("c").as_deref(), Some("3"));
}
