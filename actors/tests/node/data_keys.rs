//! Data key rotations that are interrupted, or that meet a damaged value.

use std::sync::Arc;

use orama_actors::secrets::{MasterKeys, SecretStore};
use orama_proto::command::MetaCommand;
use orama_proto::sealed::SealedValue;
use orama_proto::{RequestId, SecretName};
use zeroize::Zeroizing;

use crate::support::*;

/// Enough for three batches of a rotation.
const SECRETS: usize = 40;

fn name(n: usize) -> SecretName {
    SecretName::parse(&format!("KEY_{n}")).unwrap()
}

async fn create_namespace_with_secrets(node: &Node, count: usize) {
    let id = RequestId::random();
    let namespace = ns("aa");
    node.platform
        .admin()
        .create_namespace(&id, &namespace)
        .await
        .unwrap();
    for n in 0..count {
        let value = Zeroizing::new(format!("value-{n}").into_bytes());
        let secrets = node.platform.secrets();
        secrets
            .set_secret(&id, &namespace, &name(n), value)
            .await
            .unwrap();
    }
}

async fn expect_secrets(node: &Node, count: usize) {
    for n in 0..count {
        let value = node.platform.secrets().secret(&ns("aa"), &name(n)).await;
        assert_eq!(*value.unwrap().unwrap(), format!("value-{n}").into_bytes());
    }
}

fn stored_values(node: &Node) -> Vec<Arc<SealedValue>> {
    let stored = |n| node.platform.meta().secret(&ns("aa"), &name(n)).unwrap();
    (0..SECRETS).map(stored).collect()
}

fn changed_since(node: &Node, before: &[Arc<SealedValue>]) -> usize {
    let now = stored_values(node);
    now.iter()
        .zip(before)
        .filter(|(now, before)| now != before)
        .count()
}

fn unfinished(node: &Node) -> Vec<String> {
    node.platform
        .admin()
        .master_key_status()
        .unfinished_rotations
}

/// Starts a rotation, and abandons it once it has encrypted this many values.
async fn interrupt_rotation(node: &Node, after_values: usize) {
    let id = RequestId::random();
    let namespace = ns("aa");
    let before = stored_values(node);
    let reached = async {
        while unfinished(node).is_empty() || changed_since(node, &before) < after_values {
            tokio::task::yield_now().await;
        }
    };
    tokio::select! {
        biased;
        () = reached => {}
        result = node.platform.admin().rotate_data_key(&id, &namespace) => panic!("not interrupted: {result:?}"),
    }
}

#[test]
fn an_interrupted_data_key_rotation_survives_a_new_master_key_and_can_be_repeated() {
    run_in_actix_system(async {
        let dir = tempfile::tempdir().unwrap();
        let with = |master_keys: String| Settings {
            master_keys,
            ..Settings::default()
        };
        let id = RequestId::random();
        let mut master = MasterKeys::generate();
        let mut node = Node::start(dir.path(), &with(format!("old:{}", *master))).await;
        create_namespace_with_secrets(&node, SECRETS).await;
        for after_values in [0, 1, SECRETS] {
            interrupt_rotation(&node, after_values).await;
            expect_secrets(&node, SECRETS).await;
            node.stop().await;

            let next_master = MasterKeys::generate();
            let both = with(format!("new:{},old:{}", *next_master, *master));
            master = next_master;
            node = Node::start(dir.path(), &both).await;
            let admin = node.platform.admin();
            assert_eq!(admin.rotate_master_key(&id).await.unwrap().rewrapped, 2);
            assert_eq!(unfinished(&node), ["aa"]);
            expect_secrets(&node, SECRETS).await;

            let before = stored_values(&node);
            let rotation = admin.rotate_data_key(&id, &ns("aa")).await.unwrap();
            assert_eq!(rotation.values, SECRETS as u64);
            assert!(unfinished(&node).is_empty());
            assert_eq!(changed_since(&node, &before), SECRETS);
            expect_secrets(&node, SECRETS).await;
        }
        node.stop().await;
    });
}

#[test]
fn a_damaged_secret_is_reported_and_does_not_stop_the_rotation() {
    run_in_actix_system(async {
        let dir = tempfile::tempdir().unwrap();
        let node = Node::start(dir.path(), &Settings::default()).await;
        let id = RequestId::random();
        let namespace = ns("aa");
        create_namespace_with_secrets(&node, 2).await;
        let meta = node.platform.meta();
        let mut value = SealedValue::clone(&meta.secret(&namespace, &name(1)).unwrap());
        value.ciphertext[0] ^= 1;
        let command = MetaCommand::PutSecret {
            namespace: namespace.clone(),
            name: name(1),
            value,
        };
        meta.propose(&id, command).await.unwrap();

        let rotation = node
            .platform
            .admin()
            .rotate_data_key(&id, &namespace)
            .await
            .unwrap();
        assert_eq!(rotation.values, 1);
        assert_eq!(rotation.damaged, ["KEY_1"]);
        assert!(unfinished(&node).is_empty());
        expect_secrets(&node, 1).await;
        node.stop().await;
    });
}
