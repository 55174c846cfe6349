//! Golden tests of the metadata's stored format.

use orama_proto::audit::AuditRecord;
use orama_proto::command::ApiKeyRecord;
use orama_proto::credentials::{ApiKeyOrigin, OperatorRecord, OperatorScope, Revocations};
use orama_proto::function::{FunctionOptions, FunctionSpec, FunctionStatus, FunctionVersion};
use orama_proto::sealed::{SealedValue, WrappedKey};
use orama_proto::topology::{ClusterId, Member, NodeState, Placement};
use orama_proto::trigger::{TriggerRecord, TriggerSource};
use orama_proto::{ContentId, FunctionName, GroupId, Namespace, NodeId, SecretName, Timestamp};

use super::keys::{self, Item, NameRecord, NamespaceValue, TopologyRecord};
use crate::golden::Golden;

fn wrapped() -> WrappedKey {
    WrappedKey {
        master_key_id: "k1".into(),
        nonce: vec![1; 24],
        ciphertext: vec![2; 3],
    }
}

fn items() -> Vec<(&'static str, Item)> {
    let namespace = Namespace::parse("acme").unwrap();
    let name = FunctionName::parse("hello").unwrap();
    let contents = NamespaceValue {
        data_key: wrapped(),
        created_at: Timestamp(4),
    };
    let named = NameRecord {
        function_id: "f-1".into(),
        next_version: 8,
    };
    let function = name.clone();
    let version = FunctionVersion {
        function_id: "f-1".into(),
        namespace: namespace.clone(),
        name: name.clone(),
        version: 7,
        wasm_cid: ContentId::of(b"wasm"),
        wasm_bytes: 4,
        spec: FunctionSpec {
            env_vars: [("A".to_owned(), "1".to_owned())].into(),
            ..FunctionSpec::default()
        },
        status: FunctionStatus::Deleted,
        created_at: Timestamp(8),
        updated_at: Timestamp(9),
        created_by: "somebody".into(),
        rolled_back_from: Some(2),
    };
    let key = ApiKeyRecord {
        id: "id".into(),
        namespace: namespace.clone(),
        hash: [3; 32],
        label: "for people".into(),
        created_at: Timestamp(4),
    };
    let sealed = SealedValue {
        version: 5,
        nonce: vec![6; 12],
        ciphertext: vec![7; 4],
    };
    let topology = TopologyRecord {
        cluster: Some(ClusterId(0x1234)),
        data_groups: 32,
        first_voters: 3,
        epoch: 9,
    };
    let member = Member {
        id: NodeId(300),
        name: "n1".into(),
        addresses: vec!["/ip4/127.0.0.1/tcp/1".into()],
        version: "0.1.0".into(),
        state: NodeState::Active,
        joined_at: Timestamp(4),
    };
    let placement = Placement {
        replicas: vec![NodeId(300), NodeId(301)],
        founder: NodeId(300),
        formed: true,
    };
    let secret = SecretName::parse("KEY").unwrap();
    let audited = AuditRecord {
        id: "a-1".into(),
        at: Timestamp(4),
        namespace: Some(namespace.clone()),
        namespace_created_at: Timestamp(3),
        actor: "key_1".into(),
        label: "ci".into(),
        action: "secret.delete".into(),
        resource: "KEY".into(),
        error: "CONFLICT".into(),
        ip: "192.0.2.1".into(),
        user_agent: "curl".into(),
        request_id: "r-1".into(),
        details: [("version".to_owned(), "7".to_owned())].into(),
    };
    let origin = ApiKeyOrigin {
        created_by: "somebody".into(),
        parent: Some("key_1-keys".into()),
        last_chars: "abcd".into(),
    };
    let revocations = Revocations {
        tokens_epoch: Timestamp(5),
        urls_epoch: Timestamp(6),
        leaked_keys: [("key_2".to_owned(), Timestamp(7))].into(),
    };
    let operator = OperatorRecord {
        name: "ann".into(),
        hash: [8; 32],
        scopes: OperatorScope::ALL.to_vec(),
        expires_at: Some(Timestamp(9)),
        created_at: Timestamp(4),
        created_by: "operator".into(),
        last_chars: "abcd".into(),
    };
    vec![
        (
            "origin",
            Item::Origin(namespace.clone(), "id".into(), origin),
        ),
        (
            "revocations",
            Item::Revocations(namespace.clone(), revocations),
        ),
        ("operator", Item::Operator(operator)),
        ("audit-record", Item::AuditRecord(8, Box::new(audited))),
        ("audit-drained", Item::AuditDrained(7)),
        ("platform", Item::Platform(wrapped())),
        ("namespace", Item::Namespace(namespace.clone(), contents)),
        (
            "gone",
            Item::NewestDeleted(Timestamp(1_700_000_000_000_000)),
        ),
        ("name", Item::Name(namespace.clone(), name, named)),
        ("version", Item::Version(Box::new(version))),
        ("api-key", Item::Key(key)),
        (
            "secret",
            Item::Secret(namespace.clone(), secret.clone(), sealed.clone()),
        ),
        (
            "options",
            Item::Options(
                namespace.clone(),
                function.clone(),
                7,
                FunctionOptions::read(r#"{"dlq_topic":"failed"}"#.into()),
            ),
        ),
        (
            "trigger",
            Item::Trigger(TriggerRecord {
                id: "t-1".into(),
                namespace: namespace.clone(),
                function,
                source: TriggerSource::Schedule("*/5 * * * *".into()),
                created_at: Timestamp(8),
            }),
        ),
        ("setting", Item::Setting(namespace, secret, sealed)),
        (
            "default-limits",
            Item::DefaultLimits(r#"{"requests":"100/s"}"#.into()),
        ),
        ("topology", Item::Topology(topology)),
        (
            "added-groups",
            Item::AddedGroups(orama_proto::topology::AddedGroups {
                original: 4,
                open: 6,
            }),
        ),
        (
            "group",
            Item::Group(Namespace::parse("shop").unwrap(), GroupId(5)),
        ),
        (
            "silent-workers",
            Item::SilentWorkers(vec![super::silent_workers::SilentWorker {
                id: member.id,
                name: "worker-1".into(),
                removed_at: Timestamp(3),
            }]),
        ),
        ("worker", Item::Worker(member.clone())),
        ("member", Item::Member(member)),
        ("placement", Item::Placement(GroupId(5), placement)),
    ]
}

/// Length of the key (one byte), key, value.
fn pair(item: &Item) -> Vec<u8> {
    let (key, value) = match item {
        Item::Platform(value) => (keys::PLATFORM.to_vec(), keys::encode(value)),
        Item::Namespace(namespace, value) => (keys::namespace(namespace), keys::encode(value)),
        Item::AuditRecord(position, value) => (keys::audit_record(*position), keys::encode(value)),
        Item::AuditDrained(value) => (keys::AUDIT_DRAINED.to_vec(), keys::encode(value)),
        Item::DefaultLimits(value) => (keys::DEFAULT_LIMITS.to_vec(), keys::encode(value)),
        Item::AddedGroups(value) => (keys::ADDED_GROUPS.to_vec(), keys::encode(value)),
        Item::Group(namespace, value) => (keys::group(namespace), keys::encode(value)),
        Item::NewestDeleted(value) => (keys::NEWEST_DELETED.to_vec(), keys::encode(value)),
        Item::Name(namespace, name, value) => (keys::name(namespace, name), keys::encode(value)),
        Item::Version(value) => (
            keys::version(&value.namespace, &value.name, value.version),
            keys::encode(value.as_ref()),
        ),
        Item::Key(value) => (
            keys::api_key(&value.namespace, &value.id),
            keys::encode(value),
        ),
        Item::Secret(namespace, name, value) => {
            (keys::secret(namespace, name), keys::encode(value))
        }
        Item::Options(namespace, name, version, value) => (
            keys::options(namespace, name, *version),
            keys::encode(&value.text()),
        ),
        Item::Trigger(value) => (
            keys::trigger(&value.namespace, &value.id),
            keys::encode(value),
        ),
        Item::Setting(namespace, name, value) => {
            (keys::setting(namespace, name), keys::encode(value))
        }
        Item::Origin(namespace, id, value) => (keys::origin(namespace, id), keys::encode(value)),
        Item::Revocations(namespace, value) => (keys::revocations(namespace), keys::encode(value)),
        Item::Operator(value) => (keys::operator(&value.name), keys::encode(value)),
        Item::SilentWorkers(value) => (keys::SILENT_WORKERS.to_vec(), keys::encode(value)),
        Item::Topology(value) => (keys::TOPOLOGY.to_vec(), keys::encode(value)),
        Item::Member(value) => (keys::member(value.id), keys::encode(value)),
        Item::Worker(value) => (keys::worker(value.id), keys::encode(value)),
        Item::Placement(group, value) => (keys::placement(*group), keys::encode(value)),
    };
    let length = u8::try_from(key.len()).unwrap();
    [vec![length], key, value.unwrap()].concat()
}

#[test]
fn golden_metadata_records() {
    let mut golden = Golden::open("metadata");
    for (sample, item) in items() {
        golden.holds(sample, &pair(&item), |bytes| {
            let (key, value) = bytes[1..].split_at(usize::from(bytes[0]));
            pair(&keys::decode(key, value).unwrap())
        });
    }
}
