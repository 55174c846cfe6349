//! Tests of commands, applied directly and through the Raft group.

use std::collections::BTreeMap;

use orama_proto::command::{
    ApiKeyRecord, COMMAND_VERSION, MetaCommand, MetaRejection, MetaResponse,
};
use orama_proto::function::FunctionStatus;
use orama_proto::{RequestId, Timestamp, limits, record};
use proptest::prelude::*;

use super::super::ProposeError;
use super::super::machine::{MetaMachine, decode_response};
use super::super::model::topology::at_epoch;
use super::super::model::{Kind, Model};
use super::super::random_commands::{commands, credential_commands, deploy, envelope};
use super::{Node, create, func, ns, put, secret};
use orama_raft::Machine;
use orama_raft::testing::state_hash;

pub(super) fn apply(
    machine: &MetaMachine,
    stored: &mut BTreeMap<Vec<u8>, Vec<u8>>,
    at: u64,
    command: MetaCommand,
) -> MetaResponse {
    let bytes = record::encode(COMMAND_VERSION, &envelope(at, command)).unwrap();
    let applied = machine.apply(&bytes).unwrap();
    for change in applied.changes {
        match change.value {
            Some(value) => stored.insert(change.key, value),
            None => stored.remove(&change.key),
        };
    }
    decode_response(&applied.reply).unwrap()
}

pub(super) fn pairs(stored: &BTreeMap<Vec<u8>, Vec<u8>>) -> impl Iterator<Item = (&[u8], &[u8])> {
    stored.iter().map(|(k, v)| (&k[..], &v[..]))
}

fn command_lists() -> impl Strategy<Value = Vec<MetaCommand>> {
    prop_oneof![
        3 => prop::collection::vec(commands(), 1..120),
        1 => prop::collection::vec(credential_commands(), 1..200),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(400))]
    #[test]
    fn commands_match_the_reference_model(list in command_lists()) {
        let one = MetaMachine::default();
        let two = MetaMachine::default();
        let mut stored = BTreeMap::new();
        let mut other = BTreeMap::new();
        let mut model = Model::default();
        for (at, command) in list.into_iter().enumerate() {
            let before = stored.clone();
            let command = at_epoch(command, model.topology.epoch);
            let reply = apply(&one, &mut stored, at as u64, command.clone());
            prop_assert_eq!(&reply, &apply(&two, &mut other, at as u64, command.clone()));
            let kind = model.apply(&envelope(at as u64, command));
            prop_assert_eq!(Kind::from(&reply), kind);
            if matches!(reply, MetaResponse::Rejected(_) | MetaResponse::Unchanged) {
                prop_assert_eq!(&before, &stored, "a rejected command changed something");
            }
        }
        prop_assert_eq!(&stored, &other);
        prop_assert_eq!(state_hash(pairs(&stored)), state_hash(pairs(&other)));
        model.assert_equals(&one.catalog.read());
        // The stored pairs are enough to rebuild the catalog.
        let reloaded = MetaMachine::default();
        reloaded.load(&mut pairs(&stored)).unwrap();
        model.assert_equals(&reloaded.catalog.read());
    }
}

#[test]
fn limits_are_enforced_and_versions_are_pruned() {
    let machine = MetaMachine::default();
    let mut stored = BTreeMap::new();
    let mut run = |at, command| apply(&machine, &mut stored, at, command);
    run(0, create("acme"));
    let namespace = ns("acme");
    let name = func("f");
    for n in 0..limits::VERSIONS_KEPT as u64 + 5 {
        run(n, deploy(&namespace, &name, 1));
        if n == 0 {
            // Version 1 stays the only active one for a while.
            continue;
        }
    }
    let versions = |machine: &MetaMachine| {
        let catalog = machine.catalog.read();
        let f = &catalog.namespaces[&ns("acme")].functions[&func("f")];
        f.versions.keys().copied().collect::<Vec<_>>()
    };
    assert_eq!(versions(&machine).len(), limits::VERSIONS_KEPT);
    assert_eq!(versions(&machine)[0], 6);
    for n in 0..limits::SECRETS_PER_NAMESPACE {
        assert_eq!(run(1, secret(n, 8)), MetaResponse::Done);
    }
    let is_limit_error = |reply: &MetaResponse| {
        matches!(
            reply,
            MetaResponse::Rejected(MetaRejection::LimitReached { .. })
        )
    };
    assert!(is_limit_error(&run(1, secret(9999, 8))));
    assert_eq!(
        run(1, secret(0, 9)),
        MetaResponse::Done,
        "replacing a secret is allowed at the limit"
    );
    let key = |n: usize| MetaCommand::CreateApiKey {
        key: ApiKeyRecord {
            id: format!("k{n}"),
            namespace: ns("acme"),
            hash: std::array::from_fn(|i| (n >> (8 * (i % 2))) as u8),
            label: String::new(),
            created_at: Timestamp(n as u64),
        },
    };
    for n in 0..limits::KEYS_PER_NAMESPACE {
        assert_eq!(run(1, key(n)), MetaResponse::Done);
    }
    assert!(is_limit_error(&run(1, key(777))));
    for n in 1..limits::FUNCTIONS_PER_NAMESPACE {
        run(1, deploy(&namespace, &func(&format!("g{n}")), 1));
    }
    assert!(is_limit_error(&run(
        1,
        deploy(&namespace, &func("one-more"), 1)
    )));
    let delete = MetaCommand::DeleteFunction {
        namespace: namespace.clone(),
        name: func("g1"),
        version: None,
    };
    assert_eq!(run(1, delete), MetaResponse::Done);
    assert!(!is_limit_error(&run(
        1,
        deploy(&namespace, &func("one-more"), 1)
    )));
    assert!(
        is_limit_error(&run(1, deploy(&namespace, &func("g1"), 1))),
        "redeploying a deleted function counts towards the limit"
    );
    assert_eq!(
        run(1, MetaCommand::DeleteNamespace { namespace }),
        MetaResponse::Done
    );
    let remaining: Vec<&[u8]> = stored.keys().map(Vec::as_slice).collect();
    assert_eq!(
        remaining,
        [b"b"],
        "only the creation time of the deleted namespace remains"
    );
}

#[test]
fn a_new_namespace_is_newer_than_deleted_namespaces_despite_clock_skew() {
    let mut machine = MetaMachine::default();
    let mut stored = BTreeMap::new();
    let created_at = |machine: &MetaMachine, stored: &mut BTreeMap<_, _>, at, name| {
        assert_eq!(apply(machine, stored, at, create(name)), MetaResponse::Done);
        machine.catalog.read().namespaces[&ns(name)]
            .entry
            .created_at
    };
    let delete = |name| MetaCommand::DeleteNamespace {
        namespace: ns(name),
    };
    assert_eq!(
        created_at(&machine, &mut stored, 100, "one"),
        Timestamp(100)
    );
    assert_eq!(created_at(&machine, &mut stored, 90, "two"), Timestamp(90));
    // A fast clock does not affect other namespaces.
    assert_eq!(
        created_at(&machine, &mut stored, 5000, "ahead"),
        Timestamp(5000)
    );
    for name in ["one", "two"] {
        apply(&machine, &mut stored, 8, delete(name));
    }
    // The latest creation time of a deleted namespace survives a restart or a snapshot.
    let reloaded = MetaMachine::default();
    reloaded.load(&mut pairs(&stored)).unwrap();
    machine = reloaded;
    assert_eq!(created_at(&machine, &mut stored, 9, "two"), Timestamp(101));
    for next in 102..105 {
        apply(&machine, &mut stored, 9, delete("two"));
        assert_eq!(
            created_at(&machine, &mut stored, 100, "two"),
            Timestamp(next)
        );
    }
    assert_eq!(
        created_at(&machine, &mut stored, 500, "one"),
        Timestamp(500)
    );
    // Rejected commands change nothing.
    let before = stored.clone();
    apply(&machine, &mut stored, 900, create("one"));
    apply(&machine, &mut stored, 900, delete("nobody"));
    assert_eq!(before, stored);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_function_is_deployed_disabled_rolled_back_and_deleted() {
    let node = Node::new();
    let meta = node.open(5000).await;
    let mut changes = meta.changes();
    put(&meta, create("acme")).await;
    let namespace = ns("acme");
    let name = func("hello");
    let MetaResponse::Version(first) = put(&meta, deploy(&namespace, &name, 1)).await else {
        panic!()
    };
    put(&meta, deploy(&namespace, &name, 2)).await;
    assert_eq!(meta.resolve(&namespace, &name, None).unwrap().version, 2);
    assert_eq!(meta.resolve(&namespace, &name, Some(1)).unwrap().version, 1);
    assert!(meta.resolve(&namespace, &name, Some(99)).is_none());
    let enable = |enabled| MetaCommand::SetFunctionEnabled {
        namespace: ns("acme"),
        name: func("hello"),
        enabled,
    };
    assert_eq!(put(&meta, enable(false)).await, MetaResponse::Done);
    assert_eq!(put(&meta, enable(false)).await, MetaResponse::Unchanged);
    assert!(meta.resolve(&namespace, &name, None).is_none());
    assert_eq!(
        meta.function(&namespace, &name, None).unwrap().status,
        FunctionStatus::Inactive
    );
    // Deploying a disabled function creates an active version. The older versions stay disabled.
    put(&meta, deploy(&namespace, &name, 3)).await;
    assert_eq!(meta.resolve(&namespace, &name, None).unwrap().version, 3);
    assert!(meta.resolve(&namespace, &name, Some(2)).is_none());
    let rollback = MetaCommand::RollbackFunction {
        namespace: namespace.clone(),
        name: name.clone(),
        to: 1,
        created_by: "me".into(),
    };
    let MetaResponse::Version(rolled_back) = put(&meta, rollback).await else {
        panic!()
    };
    assert_eq!(
        (
            rolled_back.version,
            rolled_back.rolled_back_from,
            rolled_back.status
        ),
        (4, Some(1), FunctionStatus::Active)
    );
    assert_eq!(rolled_back.wasm_cid, first.wasm_cid);
    let delete = || MetaCommand::DeleteFunction {
        namespace: ns("acme"),
        name: func("hello"),
        version: None,
    };
    put(&meta, delete()).await;
    assert!(meta.versions(&namespace, &name).is_none() && meta.functions(&namespace).is_empty());
    let error = meta
        .propose(&RequestId::from("t"), delete())
        .await
        .unwrap_err();
    assert!(
        matches!(error, ProposeError::Rejected(MetaRejection::Missing { .. })),
        "{error}"
    );
    let MetaResponse::Version(redeployed) = put(&meta, deploy(&namespace, &name, 5)).await else {
        panic!()
    };
    assert_eq!(
        (redeployed.version, &redeployed.function_id),
        (5, &first.function_id)
    );
    assert_eq!(meta.referenced_blobs().len(), 1);
    assert_eq!(meta.namespaces()[0].functions, 1);
    assert!(*changes.borrow_and_update() >= 9);
    let big = meta
        .propose(&RequestId::from("t"), secret(1, 2 << 20))
        .await
        .unwrap_err();
    assert!(
        matches!(
            big,
            ProposeError::TooLarge {
                limit: 1_048_576,
                ..
            }
        ),
        "{big}"
    );
    meta.shutdown().await;
    let stopped = meta
        .propose(&RequestId::from("t"), delete())
        .await
        .unwrap_err();
    assert!(matches!(stopped, ProposeError::Stopped(_)), "{stopped}");
}
