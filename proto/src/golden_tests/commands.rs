//! Commands of the metadata, and their results.

use super::{check_record, function, namespace};
use crate::audit::AuditRecord;
use crate::command::{
    ApiKeyRecord, COMMAND_VERSION, MetaCommand, MetaEnvelope, MetaRejection, MetaResponse,
};
use crate::function::{FunctionOptions, FunctionSpec, FunctionStatus, FunctionVersion};
use crate::golden::{Golden, has_every_variant};
use crate::sealed::{SealedValue, WrappedKey};
use crate::topology::{ClusterId, Member, NodeState, Placement};
use crate::trigger::{NewTrigger, TriggerRecord, TriggerSource};
use crate::{ContentId, GroupId, NodeId, RequestId, SecretName, Timestamp};

fn secret() -> SecretName {
    SecretName::parse("KEY").unwrap()
}

pub(super) fn wrapped(by: &str) -> WrappedKey {
    WrappedKey {
        master_key_id: by.into(),
        nonce: vec![1; 24],
        ciphertext: vec![2; 3],
    }
}

fn audit_record() -> AuditRecord {
    AuditRecord {
        id: "a-1".into(),
        at: Timestamp(4),
        namespace: Some(namespace()),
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
    }
}

fn spec() -> FunctionSpec {
    FunctionSpec {
        is_public: true,
        is_internal: false,
        memory_limit_mb: 64,
        timeout_seconds: 30,
        retry_count: 3,
        retry_delay_seconds: 5,
        env_vars: [("A".to_owned(), "1".to_owned())].into(),
        options: FunctionOptions::default(),
    }
}

fn version(status: FunctionStatus) -> MetaResponse {
    MetaResponse::Version(Box::new(version_7(status)))
}

pub(super) fn version_7(status: FunctionStatus) -> FunctionVersion {
    FunctionVersion {
        function_id: "f-1".into(),
        namespace: namespace(),
        name: function(),
        version: 7,
        wasm_cid: ContentId::of(b"wasm"),
        wasm_bytes: 4,
        spec: spec(),
        status,
        created_at: Timestamp(8),
        updated_at: Timestamp(9),
        created_by: "somebody".into(),
        rolled_back_from: Some(2),
    }
}

pub(super) fn commands() -> Vec<(&'static str, MetaCommand)> {
    let namespace = namespace();
    let name = function();
    let member = Member {
        id: NodeId(11),
        name: "n1".into(),
        addresses: vec!["/ip4/127.0.0.1/tcp/1".into()],
        version: "0.1.0".into(),
        state: NodeState::Draining,
        joined_at: Timestamp(12),
    };
    let placement = Placement {
        replicas: vec![NodeId(11), NodeId(300)],
        founder: NodeId(11),
        formed: true,
    };
    vec![
        (
            "init-platform-keys",
            MetaCommand::InitPlatformKeys {
                sealed: wrapped("k1"),
            },
        ),
        (
            "create-namespace",
            MetaCommand::CreateNamespace {
                namespace: namespace.clone(),
                data_key: wrapped("k1"),
            },
        ),
        (
            "begin-restore",
            MetaCommand::BeginRestore {
                namespace: namespace.clone(),
                data_key: wrapped("k1"),
            },
        ),
        (
            "delete-namespace",
            MetaCommand::DeleteNamespace {
                namespace: namespace.clone(),
            },
        ),
        (
            "create-api-key",
            MetaCommand::CreateApiKey {
                key: ApiKeyRecord {
                    id: "id".into(),
                    namespace: namespace.clone(),
                    hash: [3; 32],
                    label: "for people".into(),
                    created_at: Timestamp(4),
                },
            },
        ),
        (
            "revoke-api-key",
            MetaCommand::RevokeApiKey {
                namespace: namespace.clone(),
                key_id: "id".into(),
            },
        ),
        (
            "deploy-function",
            MetaCommand::DeployFunction {
                namespace: namespace.clone(),
                name: name.clone(),
                new_function_id: "f-1".into(),
                wasm_cid: ContentId::of(b"wasm"),
                wasm_bytes: 4,
                spec: spec(),
                created_by: "somebody".into(),
            },
        ),
        (
            "rollback-function",
            MetaCommand::RollbackFunction {
                namespace: namespace.clone(),
                name: name.clone(),
                to: 2,
                created_by: "somebody".into(),
            },
        ),
        (
            "set-function-enabled",
            MetaCommand::SetFunctionEnabled {
                namespace: namespace.clone(),
                name: name.clone(),
                enabled: true,
            },
        ),
        (
            "delete-function",
            MetaCommand::DeleteFunction {
                namespace: namespace.clone(),
                name: name.clone(),
                version: Some(3),
            },
        ),
        (
            "put-secret",
            MetaCommand::PutSecret {
                namespace: namespace.clone(),
                name: secret(),
                value: SealedValue {
                    version: 5,
                    nonce: vec![6; 12],
                    ciphertext: vec![7; 4],
                },
            },
        ),
        (
            "delete-secret",
            MetaCommand::DeleteSecret {
                namespace: namespace.clone(),
                name: secret(),
            },
        ),
        (
            "rewrap-data-key",
            MetaCommand::RewrapDataKey {
                namespace: namespace.clone(),
                replaces: wrapped("k1"),
                data_key: wrapped("k2"),
            },
        ),
        (
            "rewrap-platform-keys",
            MetaCommand::RewrapPlatformKeys {
                replaces: wrapped("k1"),
                sealed: wrapped("k2"),
            },
        ),
        (
            "init-cluster",
            MetaCommand::InitCluster {
                cluster: ClusterId(0x1234),
                data_groups: 32,
                first_voters: 3,
            },
        ),
        (
            "put-worker",
            MetaCommand::PutWorker {
                worker: member.clone(),
            },
        ),
        (
            "put-member",
            MetaCommand::PutMember {
                member,
                replaces: Some(NodeId(10)),
            },
        ),
        (
            "set-member-state",
            MetaCommand::SetMemberState {
                node: NodeId(11),
                state: NodeState::Leaving,
            },
        ),
        (
            "set-member-active",
            MetaCommand::SetMemberState {
                node: NodeId(11),
                state: NodeState::Active,
            },
        ),
        (
            "remove-member",
            MetaCommand::RemoveMember { node: NodeId(11) },
        ),
        (
            "set-default-limits",
            MetaCommand::SetDefaultLimits {
                limits: r#"{"requests":"100/s"}"#.into(),
            },
        ),
        (
            "update-canary",
            MetaCommand::UpdateCanary(crate::command::CanaryUpdate {
                namespace: super::namespace(),
                name: super::function(),
                version: 2,
                options: "{}".into(),
                triggers: None,
            }),
        ),
        (
            "grow-data-groups",
            MetaCommand::GrowDataGroups { total: 9, open: 6 },
        ),
        (
            "remove-worker",
            MetaCommand::RemoveWorker { node: NodeId(11) },
        ),
        (
            "place-group",
            MetaCommand::PlaceGroup {
                group: GroupId(2),
                placement,
                epoch: 9,
            },
        ),
        (
            "deploy-function-with",
            MetaCommand::DeployFunctionWith {
                deploy: Box::new(MetaCommand::DeployFunction {
                    namespace: namespace.clone(),
                    name: name.clone(),
                    new_function_id: "f-1".into(),
                    wasm_cid: ContentId::of(b"wasm"),
                    wasm_bytes: 4,
                    spec: spec(),
                    created_by: "somebody".into(),
                }),
                options: r#"{"raw_http_response":true}"#.into(),
                triggers: Some(vec![NewTrigger {
                    id: "t-1".into(),
                    source: TriggerSource::Topic("calls:*".into()),
                }]),
            },
        ),
        (
            "rollback-function-with",
            MetaCommand::DeployFunctionWith {
                deploy: Box::new(MetaCommand::RollbackFunction {
                    namespace: namespace.clone(),
                    name: name.clone(),
                    to: 3,
                    created_by: "somebody".into(),
                }),
                options: r#"{"origin":{"by":"ci"}}"#.into(),
                triggers: Some(Vec::new()),
            },
        ),
        (
            "publish-together",
            MetaCommand::PublishTogether {
                namespace: namespace.clone(),
                expected: vec![(name.clone(), 4)],
                versions: vec![MetaCommand::RollbackFunction {
                    namespace: namespace.clone(),
                    name: name.clone(),
                    to: 3,
                    created_by: "somebody".into(),
                }],
            },
        ),
        (
            "add-trigger",
            MetaCommand::AddTrigger {
                trigger: TriggerRecord {
                    id: "t-2".into(),
                    namespace: namespace.clone(),
                    function: name.clone(),
                    source: TriggerSource::Schedule("*/5 * * * *".into()),
                    created_at: Timestamp(4),
                },
            },
        ),
        (
            "delete-trigger",
            MetaCommand::DeleteTrigger {
                namespace: namespace.clone(),
                function: name.clone(),
                id: "t-2".into(),
            },
        ),
        (
            "put-setting",
            MetaCommand::PutSetting {
                namespace: namespace.clone(),
                name: secret(),
                value: SealedValue {
                    version: 5,
                    nonce: vec![6; 12],
                    ciphertext: vec![7; 4],
                },
            },
        ),
        (
            "delete-setting",
            MetaCommand::DeleteSetting {
                namespace: namespace.clone(),
                name: secret(),
            },
        ),
        (
            "restore-version",
            MetaCommand::RestoreVersion {
                version: Box::new(version_7(FunctionStatus::Inactive)),
                options: r#"{"raw_http_response":true}"#.into(),
                next_version: 9,
            },
        ),
        (
            "restore-paused-version",
            MetaCommand::RestoreVersion {
                version: Box::new(version_7(FunctionStatus::Paused)),
                options: String::new(),
                next_version: 9,
            },
        ),
        (
            "audited",
            MetaCommand::Audited {
                command: Box::new(MetaCommand::DeleteSecret {
                    namespace: namespace.clone(),
                    name: secret(),
                }),
                record: Box::new(audit_record()),
            },
        ),
        (
            "in-namespace",
            MetaCommand::InNamespace {
                namespace: namespace.clone(),
                created_at: Timestamp(3),
                command: Box::new(MetaCommand::DeleteNamespace {
                    namespace: namespace.clone(),
                }),
            },
        ),
        (
            "remove-silent-worker",
            MetaCommand::RemoveSilentWorker { node: NodeId(7) },
        ),
        (
            "drain-audit-outbox",
            MetaCommand::DrainAuditOutbox { through: 7 },
        ),
        (
            "pause-function",
            MetaCommand::PauseFunction {
                namespace: namespace.clone(),
                name: name.clone(),
            },
        ),
    ]
}

#[test]
fn golden_commands_of_the_metadata() {
    let mut golden = Golden::open("commands");
    let mut commands = commands();
    commands.extend(super::credentials::commands());
    has_every_variant(commands.iter().map(|(_, it)| it));
    has_every_variant(commands.iter().filter_map(|(_, it)| match it {
        MetaCommand::PutMember { member, .. } => Some(&member.state),
        MetaCommand::SetMemberState { state, .. } => Some(state),
        _ => None,
    }));
    for (sample, command) in commands {
        let envelope = MetaEnvelope {
            request_id: RequestId::from("r-1"),
            at: Timestamp(1_700_000_000_000_000),
            command,
        };
        check_record(&mut golden, sample, COMMAND_VERSION, &envelope);
    }
}

#[test]
fn golden_replies_of_the_metadata() {
    let mut golden = Golden::open("replies");
    let what = || "function".to_owned();
    let name = || "hello".to_owned();
    let replies = [
        (
            "canary",
            MetaResponse::Rejected(MetaRejection::Canary(what())),
        ),
        (
            "exceeds-parent",
            MetaResponse::Rejected(MetaRejection::ExceedsParent),
        ),
        ("done", MetaResponse::Done),
        ("unchanged", MetaResponse::Unchanged),
        ("version", version(FunctionStatus::Inactive)),
        ("version-active", version(FunctionStatus::Active)),
        ("version-deleted", version(FunctionStatus::Deleted)),
        ("version-paused", version(FunctionStatus::Paused)),
        (
            "versions",
            MetaResponse::Versions(vec![version_7(FunctionStatus::Active)]),
        ),
        (
            "missing",
            MetaResponse::Rejected(MetaRejection::Missing {
                what: what(),
                name: name(),
            }),
        ),
        (
            "exists",
            MetaResponse::Rejected(MetaRejection::Exists {
                what: what(),
                name: name(),
            }),
        ),
        (
            "conflict",
            MetaResponse::Rejected(MetaRejection::Conflict { what: what() }),
        ),
        (
            "limit",
            MetaResponse::Rejected(MetaRejection::LimitReached {
                what: what(),
                limit: 7,
            }),
        ),
    ];
    has_every_variant(replies.iter().map(|(_, it)| it));
    has_every_variant(replies.iter().filter_map(|(_, it)| match it {
        MetaResponse::Rejected(rejection) => Some(rejection),
        _ => None,
    }));
    has_every_variant(replies.iter().filter_map(|(_, it)| match it {
        MetaResponse::Version(version) => Some(&version.status),
        _ => None,
    }));
    for (sample, reply) in replies {
        // The version of a reply is the metadata machine's.
        check_record(&mut golden, sample, 1, &reply);
    }
}
