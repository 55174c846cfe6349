//! Generates random metadata commands for tests.

use orama_proto::audit::AuditRecord;
use orama_proto::command::{ApiKeyRecord, MetaCommand, MetaEnvelope};
use orama_proto::function::{FunctionSpec, FunctionStatus, FunctionVersion};
use orama_proto::sealed::{SealedValue, WrappedKey};
use orama_proto::trigger::{NewTrigger, TriggerRecord, TriggerSource};
use orama_proto::{ContentId, FunctionName, Namespace, RequestId, SecretName, Timestamp};
use proptest::prelude::*;

use super::model::{credentials, topology};

/// From 2 on, the key has the length of a rotated data key.
pub(super) fn wrapped(n: u8) -> WrappedKey {
    WrappedKey {
        master_key_id: format!("mk{n}"),
        nonce: vec![n; 24],
        ciphertext: vec![n; if n < 2 { 48 } else { 88 }],
    }
}

fn restored(namespace: Namespace, name: FunctionName, version: u64) -> FunctionVersion {
    FunctionVersion {
        function_id: format!("old-{namespace}-{name}"),
        namespace,
        name,
        version,
        wasm_cid: ContentId::of(b"old"),
        wasm_bytes: 3,
        spec: FunctionSpec::default(),
        status: FunctionStatus::Inactive,
        created_at: Timestamp(1),
        updated_at: Timestamp(2),
        created_by: "old".into(),
        rolled_back_from: None,
    }
}

pub(super) fn deploy(ns: &Namespace, name: &FunctionName, n: u8) -> MetaCommand {
    MetaCommand::DeployFunction {
        namespace: ns.clone(),
        name: name.clone(),
        new_function_id: format!("id-{ns}-{name}-{n}"),
        wasm_cid: ContentId::of(&[n]),
        wasm_bytes: u64::from(n),
        spec: FunctionSpec::default(),
        created_by: format!("by{n}"),
    }
}

/// The commands use few names, so that they often affect the same objects.
pub(super) fn commands() -> impl Strategy<Value = MetaCommand> {
    let drain = (0u64..12).prop_map(|through| MetaCommand::DrainAuditOutbox { through });
    prop_oneof![9 => metadata(), 10 => topology::commands(), 6 => audited(), 3 => bound(), 1 => drain]
}

/// Mostly commands about credentials, so that keys get children and grandchildren.
pub(super) fn credential_commands() -> impl Strategy<Value = MetaCommand> {
    let create = (namespaces(), 0u8..3).prop_map(|(namespace, n)| MetaCommand::CreateNamespace {
        namespace,
        data_key: wrapped(n),
    });
    prop_oneof![1 => create, 2 => metadata(), 10 => credentials::commands()]
}

fn bound() -> impl Strategy<Value = MetaCommand> {
    let parts = (metadata(), namespaces(), 1u64..12);
    parts.prop_map(
        |(command, namespace, created_at)| MetaCommand::InNamespace {
            namespace,
            created_at: Timestamp(created_at),
            command: Box::new(command),
        },
    )
}

fn audited() -> impl Strategy<Value = MetaCommand> {
    let parts = (metadata(), prop::option::of(namespaces()), any::<u16>());
    parts.prop_map(|(command, namespace, id)| MetaCommand::Audited {
        command: Box::new(command),
        record: Box::new(AuditRecord {
            id: id.to_string(),
            namespace,
            ..AuditRecord::default()
        }),
    })
}

pub(super) fn namespaces() -> impl Strategy<Value = Namespace> {
    prop::sample::select(vec!["aa", "ab", "a-b"]).prop_map(|n| Namespace::parse(n).unwrap())
}

fn functions() -> impl Strategy<Value = FunctionName> {
    prop::sample::select(vec!["f", "fn", "f-1"]).prop_map(|n| FunctionName::parse(n).unwrap())
}

/// Commands that create a version, with options and triggers.
fn deploys_with(namespace: Namespace) -> impl Strategy<Value = MetaCommand> {
    let triggers = prop::option::of(prop::collection::vec(source(), 0..3));
    let rollback_to = prop::option::weighted(0.3, 1u64..6);
    (
        functions(),
        any::<u8>(),
        any::<bool>(),
        rollback_to,
        triggers,
    )
        .prop_map(move |(name, n, raw, rollback_to, triggers)| {
            let new_trigger = |(at, source)| NewTrigger {
                id: format!("{namespace}-{name}-{n}-{at}"),
                source,
            };
            MetaCommand::DeployFunctionWith {
                deploy: Box::new(match rollback_to {
                    None => deploy(&namespace, &name, n),
                    Some(to) => MetaCommand::RollbackFunction {
                        namespace: namespace.clone(),
                        name: name.clone(),
                        to,
                        created_by: "r".into(),
                    },
                }),
                options: if raw {
                    r#"{"raw_http_response":true,"of":"later"}"#.into()
                } else {
                    String::new()
                },
                triggers: triggers
                    .map(|sources| sources.into_iter().enumerate().map(new_trigger).collect()),
            }
        })
}

fn together() -> impl Strategy<Value = MetaCommand> {
    let expected = prop::option::weighted(0.3, (functions(), 0u64..4));
    (namespaces(), expected).prop_flat_map(|(namespace, expected)| {
        let versions = prop::collection::vec(deploys_with(namespace.clone()), 1..4);
        versions.prop_map(move |versions| MetaCommand::PublishTogether {
            namespace: namespace.clone(),
            expected: expected.clone().into_iter().collect(),
            versions,
        })
    })
}

fn metadata() -> impl Strategy<Value = MetaCommand> {
    let ns = namespaces;
    let function = functions;
    let secret =
        || prop::sample::select(vec!["S", "S.1", "T"]).prop_map(|n| SecretName::parse(n).unwrap());
    let key = || (0u8..3).prop_map(wrapped);
    prop_oneof![
        3 => (ns(), key()).prop_map(|(namespace, data_key)| MetaCommand::CreateNamespace { namespace, data_key }),
        1 => (ns(), key()).prop_map(|(namespace, data_key)| MetaCommand::BeginRestore { namespace, data_key }),
        1 => ns().prop_map(|namespace| MetaCommand::DeleteNamespace { namespace }),
        1 => key().prop_map(|sealed| MetaCommand::InitPlatformKeys { sealed }),
        1 => (key(), key()).prop_map(|(replaces, sealed)| MetaCommand::RewrapPlatformKeys { replaces, sealed }),
        1 => (ns(), key(), key()).prop_map(|(namespace, replaces, data_key)| MetaCommand::RewrapDataKey { namespace, replaces, data_key }),
        2 => (ns(), 0u8..4, 0u8..6).prop_map(|(namespace, id, hash)| MetaCommand::CreateApiKey {
            key: ApiKeyRecord { id: format!("k{id}"), namespace, hash: [hash; 32], label: "l".into(), created_at: Timestamp(1) },
        }),
        1 => (ns(), 0u8..4).prop_map(|(namespace, id)| MetaCommand::RevokeApiKey { namespace, key_id: format!("k{id}") }),
        8 => (ns(), function(), any::<u8>()).prop_map(|(ns, name, n)| deploy(&ns, &name, n)),
        2 => (ns(), function(), 1u64..6, 1u64..9).prop_map(|(namespace, name, version, next_version)| MetaCommand::RestoreVersion {
            version: Box::new(restored(namespace, name, version)),
            options: r#"{"raw_http_response":true}"#.into(), next_version,
        }),
        2 => (ns(), function(), 1u64..6).prop_map(|(namespace, name, to)| MetaCommand::RollbackFunction { namespace, name, to, created_by: "r".into() }),
        2 => (ns(), function(), any::<bool>()).prop_map(|(namespace, name, enabled)| MetaCommand::SetFunctionEnabled { namespace, name, enabled }),
        1 => (ns(), function()).prop_map(|(namespace, name)| MetaCommand::PauseFunction { namespace, name }),
        3 => (ns(), function(), prop::option::of(1u64..6)).prop_map(|(namespace, name, version)| MetaCommand::DeleteFunction { namespace, name, version }),
        3 => (ns(), secret(), any::<u8>()).prop_map(|(namespace, name, n)| MetaCommand::PutSecret {
            namespace, name, value: SealedValue { version: u64::from(n), nonce: vec![n; 12], ciphertext: vec![n; 30] },
        }),
        1 => (ns(), secret()).prop_map(|(namespace, name)| MetaCommand::DeleteSecret { namespace, name }),
        1 => (ns(), secret(), any::<u8>()).prop_map(|(namespace, name, n)| MetaCommand::PutSetting {
            namespace, name, value: SealedValue { version: u64::from(n), nonce: vec![n; 12], ciphertext: vec![n; 30] },
        }),
        1 => (ns(), secret()).prop_map(|(namespace, name)| MetaCommand::DeleteSetting { namespace, name }),
        3 => ns().prop_flat_map(deploys_with),
        3 => together(),
        4 => credentials::commands(),
        1 => "[a-z]{0,3}".prop_map(|limits| MetaCommand::SetDefaultLimits { limits }),
        4 => (ns(), function(), source(), 0u8..6).prop_map(|(namespace, function, source, id)| MetaCommand::AddTrigger {
            trigger: TriggerRecord { id: format!("t{id}"), namespace, function, source, created_at: Timestamp(1) },
        }),
        2 => (ns(), function(), 0u8..6).prop_map(|(namespace, function, id)| MetaCommand::DeleteTrigger {
            namespace, function, id: format!("t{id}"),
        }),
    ]
}

fn source() -> impl Strategy<Value = TriggerSource> {
    prop::sample::select(vec![
        TriggerSource::Topic("a".into()),
        TriggerSource::Topic("a*".into()),
        TriggerSource::Schedule("* * * * *".into()),
    ])
}

pub(super) fn envelope(at: u64, command: MetaCommand) -> MetaEnvelope {
    MetaEnvelope {
        request_id: RequestId::from("r"),
        at: Timestamp(at),
        command,
    }
}
