//! Tests of a cluster of several nodes in one process.

use std::collections::BTreeSet;
use std::fs;
use std::time::Duration;

use orama_actors::auth::{KeySelector, RevokeKey};
use orama_actors::platform::StartError;
use orama_actors::secrets::MasterKeys;
use orama_proto::RequestId;
use orama_proto::function::FunctionSpec;
use tempfile::TempDir;

use crate::support::*;

/// Waits for a condition.
async fn wait_until(description: &str, condition: impl Fn() -> bool) {
    let waited = tokio::time::timeout(Duration::from_secs(240), async {
        while !condition() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    });
    assert!(waited.await.is_ok(), "{description}");
}

async fn start_cluster(dirs: &[TempDir; 3], settings: &Settings) -> [Node; 3] {
    let one = Node::start(dirs[0].path(), &settings.linked("one", None)).await;
    let two = Node::start(dirs[1].path(), &settings.linked("two", Some(&one))).await;
    let three = Node::start(dirs[2].path(), &settings.linked("three", Some(&one))).await;
    let nodes = [one, two, three];
    wait_until("all vote and are linked", || {
        nodes.iter().all(|node| {
            let cluster = node.platform.cluster();
            cluster.voters().len() == 3 && cluster.linked().len() == 2
        })
    })
    .await;
    nodes
}

fn dirs() -> [TempDir; 3] {
    [(); 3].map(|()| tempfile::tempdir().unwrap())
}

/// The blobs on disk.
fn blobs(dir: &TempDir) -> BTreeSet<String> {
    let shards = fs::read_dir(dir.path().join("blobs"))
        .unwrap()
        .map(|e| e.unwrap().path());
    let files = shards.filter(|p| p.file_name().unwrap().len() == 2);
    files
        .flat_map(|shard| fs::read_dir(shard).unwrap())
        .map(|e| e.unwrap().file_name().into_string().unwrap())
        .collect()
}

/// Catches up all nodes, because a change waits only briefly for the other nodes.
async fn all_up_to_date(nodes: &[Node]) {
    for node in nodes {
        let caught_up = async {
            while node.platform.meta().catch_up().await.is_err() {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        };
        let waited = tokio::time::timeout(Duration::from_secs(240), caught_up);
        assert!(waited.await.is_ok(), "the node catches up");
    }
}

#[test]
fn acknowledged_changes_are_visible_on_every_node() {
    run_in_actix_system(async {
        let dirs = dirs();
        let nodes = start_cluster(&dirs, &Settings::default()).await;
        let [one, two, three] = &nodes;
        let id = RequestId::random();
        let key = one
            .platform
            .admin()
            .create_namespace(&id, &ns("shop"))
            .await
            .unwrap();
        for node in &nodes {
            // The key is valid immediately, at the latest after catching up with the leader.
            let owner = node
                .platform
                .auth()
                .authenticate_confirmed(&key)
                .await
                .unwrap();
            assert_eq!(owner.namespace(), Some(&ns("shop")));
        }
        let version = two
            .deploy("shop", "echo", ECHO, FunctionSpec::default())
            .await;
        let cid = version.wasm_cid.to_string();
        all_up_to_date(&nodes).await;
        let holders = dirs.iter().filter(|dir| blobs(dir).contains(&cid));
        assert!(holders.count() >= 2);
        for node in &nodes {
            let found = node
                .platform
                .meta()
                .resolve(&ns("shop"), &function("echo"), None);
            assert_eq!(found.unwrap().version, 1);
            let owner = node.platform.auth().authenticate(&key).unwrap();
            let done = node.call("shop", "echo", owner, b"hello").await.unwrap();
            assert_eq!(done.output, "hello");
        }
        wait_until("every node has prefetched the module", || {
            let loaded = |n: &Node| n.counter("orama_modules_prefetched_total", "loaded");
            nodes.iter().all(|node| loaded(node) >= 1.0)
        })
        .await;
        assert!(dirs.iter().all(|dir| blobs(dir).contains(&cid)));
        // Each node ran one invocation, and returns the records of all three.
        for node in &nodes {
            let logs = node.all_logs("shop", "echo").await;
            assert_eq!((logs.invocations.len(), logs.silent.len()), (3, 0));
            assert!(logs.invocations.is_sorted_by(|a, b| a.id > b.id));
        }
        // A key made on one node is revoked on another.
        let (record, extra) = three
            .platform
            .auth()
            .create_key(
                &id,
                &ns("shop"),
                "extra",
                orama_proto::KeyLimits::NONE,
                "operator",
                None,
            )
            .await
            .unwrap();
        assert!(
            one.platform
                .auth()
                .authenticate_confirmed(&extra)
                .await
                .is_ok()
        );
        one.platform
            .auth()
            .revoke_key(
                &id,
                RevokeKey {
                    key: KeySelector::Id(&record.id),
                    namespace: Some(&ns("shop")),
                    leaked: false,
                    caller: None,
                },
            )
            .await
            .unwrap();
        all_up_to_date(&nodes).await;
        assert!(
            three
                .platform
                .auth()
                .authenticate_confirmed(&extra)
                .await
                .is_err()
        );
        // A deleted namespace leaves no records on any node.
        two.platform
            .admin()
            .delete_namespace(&id, &ns("shop"))
            .await
            .unwrap();
        one.platform
            .admin()
            .create_namespace(&id, &ns("shop"))
            .await
            .unwrap();
        all_up_to_date(&nodes).await;
        for node in &nodes {
            assert!(node.logs("shop", "echo").await.is_empty());
        }
        for node in nodes {
            node.stop().await;
        }
    });
}

#[test]
fn offline_node_is_reported_and_catches_up_after_restart() {
    run_in_actix_system(async {
        let dirs = dirs();
        let settings = Settings::default();
        let [one, two, three] = start_cluster(&dirs, &settings).await;
        let id = RequestId::random();
        let key = one
            .platform
            .admin()
            .create_namespace(&id, &ns("shop"))
            .await
            .unwrap();
        let spec = FunctionSpec::default;
        one.deploy("shop", "echo", ECHO, spec()).await;
        let owner = three
            .platform
            .auth()
            .authenticate_confirmed(&key)
            .await
            .unwrap();
        three
            .call("shop", "echo", owner.clone(), b"x")
            .await
            .unwrap();
        three.stop().await;
        wait_until("the link is gone", || {
            one.platform.cluster().linked().len() == 1
        })
        .await;
        let logs = one.all_logs("shop", "echo").await;
        assert_eq!(logs.silent, ["three"]);
        assert!(logs.invocations.is_empty());
        // Two of three nodes are a quorum.
        let version = two.deploy("shop", "late", EXIT, spec()).await;
        let cid = version.wasm_cid.to_string();
        assert!(blobs(&dirs[0]).contains(&cid) && !blobs(&dirs[2]).contains(&cid));
        // A node that lost its blobs while offline fetches both the lost and the new blobs.
        for file in fs::read_dir(dirs[2].path().join("blobs")).unwrap() {
            let path = file.unwrap().path();
            if path.file_name().unwrap().len() == 2 {
                fs::remove_dir_all(path).unwrap();
            }
        }
        let three = Node::start(dirs[2].path(), &settings.linked("three", Some(&one))).await;
        wait_until("the restarted node has all blobs", || {
            blobs(&dirs[2]).len() == 2
        })
        .await;
        // A member that is not connected yet would be listed as silent.
        wait_until("all are linked", || {
            let nodes = [&one, &two, &three];
            nodes
                .iter()
                .all(|n| n.platform.cluster().linked().len() == 2)
        })
        .await;
        for node in [&one, &three] {
            let logs = node.all_logs("shop", "echo").await;
            assert_eq!((logs.invocations.len(), logs.silent.len()), (1, 0));
        }
        for node in [one, two, three] {
            node.stop().await;
        }
    });
}

#[test]
fn a_node_with_another_master_key_does_not_start() {
    run_in_actix_system(async {
        let dirs = dirs();
        let settings = Settings::default();
        let one = Node::start(dirs[0].path(), &settings.linked("one", None)).await;
        let other = Settings {
            master_keys: format!("other:{}", MasterKeys::generate().as_str()),
            ..settings
        };
        let rejected = Node::try_start(dirs[1].path(), &other.linked("two", Some(&one))).await;
        let error = rejected.err().unwrap();
        assert!(matches!(error, StartError::Vault(_)), "{error}");
        assert!(error.to_string().contains("master key"), "{error}");
        one.stop().await;
    });
}
