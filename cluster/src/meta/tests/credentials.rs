//! Tests of API keys that create keys, revocations, operators, and writes during a data key's rotation.

use std::collections::BTreeMap;

use orama_proto::audit::AuditRecord;
use orama_proto::command::{ApiKeyRecord, MetaCommand, MetaRejection, MetaResponse};
use orama_proto::credentials::{
    ApiKeyOrigin, CredentialCommand, OperatorRecord, OperatorScope, Revocations, SealedSlot, Signed,
};
use orama_proto::sealed::SealedValue;
use orama_proto::topology::{ClusterId, Member, NodeState};
use orama_proto::{NodeId, SecretName, Timestamp, limits};

use super::super::audit_subject::request_record;
use super::super::machine::MetaMachine;
use super::super::model::Kind;
use super::super::random_commands::wrapped;
use super::commands::apply;
use super::{create, ns, secret};

/// A state machine with the namespace `acme`, whose commands all have the time 100.
#[derive(Default)]
struct State {
    machine: MetaMachine,
    stored: BTreeMap<Vec<u8>, Vec<u8>>,
}

impl State {
    fn new() -> Self {
        let mut state = Self::default();
        assert_eq!(state.run(create("acme")), Kind::Done);
        state
    }

    fn respond(&mut self, command: MetaCommand) -> MetaResponse {
        apply(&self.machine, &mut self.stored, 100, command)
    }

    fn run(&mut self, command: MetaCommand) -> Kind {
        Kind::from(&self.respond(command))
    }

    fn key_ids(&self) -> Vec<String> {
        let catalog = self.machine.catalog.read();
        let keys = &catalog.namespaces[&ns("acme")].keys;
        assert_eq!(catalog.keys_by_hash.len(), keys.len());
        keys.keys().cloned().collect()
    }

    fn revocations(&self) -> Revocations {
        let catalog = self.machine.catalog.read();
        let stored = catalog.namespaces[&ns("acme")].revocations.as_deref();
        stored.cloned().unwrap_or_default()
    }

    fn audit(&self, command: &MetaCommand) -> Option<AuditRecord> {
        let catalog = self.machine.catalog.read();
        request_record(&catalog, command, AuditRecord::default())
    }
}

fn issue(id: &str, parent: Option<&str>) -> MetaCommand {
    MetaCommand::Credentials(CredentialCommand::IssueApiKey {
        key: ApiKeyRecord {
            id: id.into(),
            namespace: ns("acme"),
            hash: std::array::from_fn(|i| id.as_bytes().get(i).copied().unwrap_or(0)),
            label: "ci".into(),
            created_at: Timestamp(1),
        },
        origin: ApiKeyOrigin {
            created_by: parent.unwrap_or("operator").into(),
            parent: parent.map(String::from),
            last_chars: "abcd".into(),
        },
    })
}

fn leaked(id: &str) -> MetaCommand {
    MetaCommand::Credentials(CredentialCommand::RevokeLeakedKey {
        namespace: ns("acme"),
        key_id: id.into(),
    })
}

fn revoke_all(kind: Signed) -> MetaCommand {
    MetaCommand::Credentials(CredentialCommand::RevokeIssued {
        namespace: ns("acme"),
        kind,
    })
}

fn operator(n: usize) -> MetaCommand {
    MetaCommand::Credentials(CredentialCommand::CreateOperator(OperatorRecord {
        name: format!("op{n}"),
        hash: std::array::from_fn(|i| n.to_le_bytes()[i % 4]),
        scopes: vec![OperatorScope::Read, OperatorScope::Backup],
        expires_at: None,
        created_at: Timestamp(1),
        created_by: "operator".into(),
        last_chars: "abcd".into(),
    }))
}

/// Stores version 7 of the secret `S7`.
fn put_sealed(data_key: u8, replaces: Option<u64>) -> MetaCommand {
    MetaCommand::Credentials(CredentialCommand::PutSealed {
        namespace: ns("acme"),
        data_key: wrapped(data_key),
        slot: SealedSlot::Secret,
        name: SecretName::parse("S7").unwrap(),
        value: SealedValue {
            version: 7,
            nonce: vec![data_key; 12],
            ciphertext: vec![data_key; 20],
        },
        replaces,
    })
}

#[test]
fn a_key_never_exceeds_its_parent() {
    let mut state = State::new();
    let parent = "key_p-read-keys-until50";
    state.run(issue(parent, None));
    state.run(issue("key_admin", None));
    for (child, parent, expected) in [
        ("key_c-read", parent, Kind::Forbidden),
        ("key_c-read-until51", parent, Kind::Forbidden),
        ("key_c-deploy-until50", parent, Kind::Forbidden),
        ("key_c-read", "key_admin", Kind::Forbidden),
        ("key_c-read", "key_p-admin-keys", Kind::Missing),
        ("key_c-read-until50", parent, Kind::Done),
    ] {
        let kind = state.run(issue(child, Some(parent)));
        assert_eq!(kind, expected, "{child} by {parent}");
    }
}

#[test]
fn a_chain_of_keys_is_limited_and_revoked_from_the_middle_down() {
    let mut state = State::new();
    let id = |n: usize| format!("key_{n}-keys");
    state.run(issue(&id(0), None));
    for n in 1..limits::KEY_LINEAGE_MAX {
        assert_eq!(state.run(issue(&id(n), Some(&id(n - 1)))), Kind::Done);
    }
    let last = id(limits::KEY_LINEAGE_MAX - 1);
    assert_eq!(state.run(issue("key_x-keys", Some(&last))), Kind::Limit);
    state.run(issue("key_sibling-keys", Some(&id(0))));

    let revoke = MetaCommand::RevokeApiKey {
        namespace: ns("acme"),
        key_id: id(1),
    };
    let record = state.audit(&revoke).unwrap();
    assert_eq!(record.details["descendants"], "key_2-keys key_3-keys");
    assert_eq!(state.run(revoke), Kind::Done);
    assert_eq!(state.key_ids(), ["key_0-keys", "key_sibling-keys"]);
    assert_eq!(state.revocations(), Revocations::default());

    // An id without its limits names the same key, so the key cannot outlive its tokens.
    assert_eq!(state.run(leaked("key_0")), Kind::Done);
    assert_eq!(state.key_ids(), [""; 0]);
    let listed = BTreeMap::from([("key_0".to_owned(), Timestamp(100))]);
    assert_eq!(state.revocations().leaked_keys, listed);

    state.run(issue(&id(9), None));
    let namespace = ns("acme");
    state.run(MetaCommand::DeleteNamespace { namespace });
    assert_eq!(Vec::from_iter(state.stored.into_keys()), [b"b".to_vec()]);
}

#[test]
fn leaked_keys_are_limited_until_tokens_and_urls_are_revoked() {
    let mut state = State::new();
    let too_long = format!("key_{}", "0".repeat(100));
    for no_id in ["", "ak_secret:acme", too_long.as_str()] {
        assert_eq!(state.run(leaked(no_id)), Kind::Missing);
    }
    let limit = limits::LEAKED_KEYS_PER_NAMESPACE as u64;
    let restore = |count: u64| {
        let listed = (0..count).map(|n| (format!("key_{n}"), Timestamp(200 + n)));
        MetaCommand::Credentials(CredentialCommand::RestoreRevocations {
            namespace: ns("acme"),
            revocations: Revocations {
                leaked_keys: listed.collect(),
                ..Revocations::default()
            },
        })
    };
    assert_eq!(state.run(restore(limit + 1)), Kind::Limit);
    assert_eq!(state.run(restore(limit)), Kind::Done);
    assert_eq!(state.run(leaked("key_0")), Kind::Unchanged);

    state.run(issue("key_live", None));
    let response = state.respond(leaked("key_live"));
    let MetaResponse::Rejected(MetaRejection::LimitReached { what, .. }) = response else {
        panic!("{response:?}");
    };
    assert!(what.contains("revoke all its tokens and all its URLs"));
    assert_eq!(state.key_ids(), ["key_live"]);

    state.run(revoke_all(Signed::Tokens));
    assert_eq!(state.run(leaked("key_live")), Kind::Limit);
    state.run(revoke_all(Signed::Urls));
    assert_eq!(state.run(leaked("key_live")), Kind::Done);
    // The times increase although the proposer's clock is behind them.
    let expected = Revocations {
        tokens_epoch: Timestamp(200 + limit),
        urls_epoch: Timestamp(201 + limit),
        leaked_keys: [("key_live".to_owned(), Timestamp(202 + limit))].into(),
    };
    assert_eq!(state.revocations(), expected);
}

#[test]
fn operators_are_limited_and_audited_without_a_namespace() {
    let mut state = State::new();
    for n in 0..limits::OPERATORS_MAX {
        assert_eq!(state.run(operator(n)), Kind::Done);
    }
    assert_eq!(state.run(operator(0)), Kind::Exists);
    assert_eq!(state.run(operator(9999)), Kind::Limit);
    let name = "op0".to_owned();
    let revoke = CredentialCommand::RevokeOperator { name };
    assert_eq!(state.run(MetaCommand::Credentials(revoke)), Kind::Done);
    assert_eq!(state.run(operator(9999)), Kind::Done);

    let record = state.audit(&operator(1)).unwrap();
    assert_eq!(record.namespace, None);
    assert_eq!(record.resource, "op1");
    let details = BTreeMap::from([("scopes".to_owned(), "read backup".to_owned())]);
    assert_eq!(record.details, details);
}

#[test]
fn an_older_node_cannot_join_once_new_records_are_stored() {
    let node = |id: u64, version: &str| Member {
        id: NodeId(id),
        name: format!("n{id}"),
        addresses: Vec::new(),
        version: version.into(),
        state: NodeState::Active,
        joined_at: Timestamp(1),
    };
    let join = |id, version| MetaCommand::PutMember {
        member: node(id, version),
        replaces: None,
    };
    let rotate = MetaCommand::RewrapDataKey {
        namespace: ns("acme"),
        replaces: wrapped(1),
        data_key: wrapped(2),
    };
    for change in [issue("key_1", None), leaked("key_1"), operator(1), rotate] {
        let mut state = State::new();
        state.run(MetaCommand::InitCluster {
            cluster: ClusterId(1),
            data_groups: 1,
            first_voters: 1,
        });
        assert_eq!(state.run(join(1, "0.3.0")), Kind::Done);
        assert_eq!(state.run(join(1, "0.3.1")), Kind::Done);
        assert_eq!(state.run(change), Kind::Done);
        assert_eq!(state.run(join(1, "0.3.0")), Kind::Conflict);
        let worker = node(2, "0.3.0");
        assert_eq!(state.run(MetaCommand::PutWorker { worker }), Kind::Conflict);
        assert_eq!(state.run(join(2, "0.3.1")), Kind::Done);
    }
}

#[test]
fn a_rotation_rejects_stale_writes_and_overwrites_no_newer_value() {
    let mut state = State::new();
    assert_eq!(state.run(secret(7, 8)), Kind::Done);
    let rotate = MetaCommand::RewrapDataKey {
        namespace: ns("acme"),
        replaces: wrapped(1),
        data_key: wrapped(2),
    };
    assert_eq!(state.run(rotate), Kind::Done);
    assert_eq!(state.run(secret(7, 8)), Kind::Conflict);
    assert_eq!(state.run(put_sealed(1, None)), Kind::Conflict);
    assert_eq!(state.run(put_sealed(2, Some(6))), Kind::Unchanged);
    assert_eq!(state.run(put_sealed(2, Some(7))), Kind::Done);

    state.run(MetaCommand::DeleteSecret {
        namespace: ns("acme"),
        name: SecretName::parse("S7").unwrap(),
    });
    assert_eq!(state.run(put_sealed(2, Some(7))), Kind::Unchanged);
    assert_eq!(state.run(put_sealed(2, None)), Kind::Done);

    let flag = MetaCommand::PutSetting {
        namespace: ns("acme"),
        name: SecretName::parse("paused").unwrap(),
        value: SealedValue::flag(),
    };
    assert_eq!(state.run(flag), Kind::Done);

    assert_eq!(state.audit(&put_sealed(2, Some(7))), None);
    assert_eq!(state.audit(&put_sealed(2, None)).unwrap().resource, "S7");
}
