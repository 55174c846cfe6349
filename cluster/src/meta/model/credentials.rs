//! API keys, revocations, operators and encrypted values in the reference model, and random commands for them.

use orama_proto::command::{ApiKeyRecord, MetaCommand};
use orama_proto::credentials::{
    ApiKeyOrigin, CredentialCommand, OperatorRecord, OperatorScope, Revocations, SealedSlot, Signed,
};
use orama_proto::sealed::SealedValue;
use orama_proto::{KeyLimits, Namespace, Scope, SecretName, Timestamp, limits};
use proptest::prelude::*;
use proptest::sample::select;

use super::{Kind, Model};
use crate::meta::random_commands::{namespaces, wrapped};

impl Model {
    pub(super) fn credentials(&mut self, command: CredentialCommand, at: Timestamp) -> Kind {
        match command {
            CredentialCommand::RevokeLeakedKey { namespace, .. }
            | CredentialCommand::RevokeIssued { namespace, .. }
            | CredentialCommand::RestoreRevocations { namespace, .. }
            | CredentialCommand::PutSealed { namespace, .. }
                if !self.has(&namespace) =>
            {
                Kind::Missing
            }
            CredentialCommand::IssueApiKey { key, origin } => self.issue_key(key, origin),
            CredentialCommand::RevokeLeakedKey { namespace, key_id } => {
                self.revoke_leaked_key(&namespace, &key_id, at)
            }
            CredentialCommand::RevokeIssued { namespace, kind } => {
                let mut revoked = self.revoked(&namespace);
                let at = later(&revoked, at);
                match kind {
                    Signed::Tokens => revoked.tokens_epoch = at,
                    Signed::Urls => revoked.urls_epoch = at,
                }
                let epochs = [revoked.tokens_epoch, revoked.urls_epoch];
                let leaked = &mut revoked.leaked_keys;
                leaked.retain(|_, at| epochs.iter().any(|epoch| *epoch < *at));
                self.set_revoked(&namespace, revoked)
            }
            CredentialCommand::RestoreRevocations {
                namespace,
                revocations,
            } => self.set_revoked(&namespace, revocations),
            CredentialCommand::CreateOperator(new) => {
                let is_taken = |it: &OperatorRecord| it.name == new.name || it.hash == new.hash;
                if self.operators.iter().any(is_taken) {
                    return Kind::Exists;
                }
                self.operators.push(new);
                Kind::Done
            }
            CredentialCommand::RevokeOperator { name } => {
                let Some(index) = self.operators.iter().position(|it| it.name == name) else {
                    return Kind::Missing;
                };
                self.operators.remove(index);
                Kind::Done
            }
            CredentialCommand::PutSealed {
                namespace,
                data_key,
                slot,
                name,
                value,
                replaces,
            } => {
                let mut all = self.namespaces.iter();
                if !all.any(|it| it.0 == namespace && it.1 == data_key) {
                    return Kind::Conflict;
                }
                let values = match slot {
                    SealedSlot::Secret => &mut self.secrets,
                    SealedSlot::Setting => &mut self.settings,
                };
                let stored = values.iter().find(|it| it.0 == namespace && it.1 == name);
                if let Some(version) = replaces
                    && stored.is_none_or(|it| it.2.version != version)
                {
                    return Kind::Unchanged;
                }
                values.retain(|it| !(it.0 == namespace && it.1 == name));
                values.push((namespace, name, value));
                Kind::Done
            }
        }
    }

    pub(super) fn has_rotated(&self, namespace: &Namespace) -> bool {
        let mut all = self.namespaces.iter();
        all.any(|it| it.0 == *namespace && it.1.ciphertext.len() != 48)
    }

    fn has_key(&self, namespace: &Namespace, id: &str) -> bool {
        let mut all = self.keys.iter();
        all.any(|key| key.namespace == *namespace && key.id == id)
    }

    fn depth(&self, namespace: &Namespace, id: &str) -> usize {
        let mut origins = self.origins.iter();
        let origin = origins.find(|it| it.0 == *namespace && it.1 == id);
        let parent = origin.and_then(|it| it.2.parent.as_deref());
        1 + parent.map_or(0, |parent| self.depth(namespace, parent))
    }

    pub(super) fn create_key(&mut self, key: ApiKeyRecord) -> Kind {
        if !self.has(&key.namespace) {
            return Kind::Missing;
        }
        if self.has_key(&key.namespace, &key.id) || self.keys.iter().any(|it| it.hash == key.hash) {
            return Kind::Exists;
        }
        self.keys.push(key);
        Kind::Done
    }

    fn issue_key(&mut self, key: ApiKeyRecord, origin: ApiKeyOrigin) -> Kind {
        if let Some(parent) = &origin.parent {
            if !self.has_key(&key.namespace, parent) {
                return Kind::Missing;
            }
            let allowed = KeyLimits::from_id(parent);
            if !(allowed.allow(Scope::Keys) && allowed.include(key.limits())) {
                return Kind::Forbidden;
            }
            if self.depth(&key.namespace, parent) == limits::KEY_LINEAGE_MAX {
                return Kind::Limit;
            }
        }
        let kind = self.create_key(key.clone());
        if kind == Kind::Done {
            self.origins.push((key.namespace, key.id, origin));
        }
        kind
    }

    pub(super) fn revoke_key(&mut self, namespace: &Namespace, id: &str) -> Kind {
        if !self.has_key(namespace, id) {
            return Kind::Missing;
        }
        self.keys
            .retain(|it| !(it.namespace == *namespace && it.id == id));
        self.origins
            .retain(|it| !(it.0 == *namespace && it.1 == id));
        for (of, child, origin) in self.origins.clone() {
            if of == *namespace && origin.parent.as_deref() == Some(id) {
                self.revoke_key(namespace, &child);
            }
        }
        Kind::Done
    }

    fn revoke_leaked_key(&mut self, namespace: &Namespace, id: &str, at: Timestamp) -> Kind {
        let unique = |id: &str| id.split('-').next().unwrap().to_owned();
        let mut revoked = self.revoked(namespace);
        let mut all = self.keys.clone().into_iter();
        let stored = all.find(|it| it.namespace == *namespace && unique(&it.id) == unique(id));
        if let Some(key) = stored {
            self.revoke_key(namespace, &key.id);
        } else if revoked.leaked_keys.contains_key(&unique(id)) {
            return Kind::Unchanged;
        } else if !id.starts_with("key_") {
            return Kind::Missing;
        }
        let at = later(&revoked, at);
        revoked.leaked_keys.insert(unique(id), at);
        self.set_revoked(namespace, revoked)
    }

    fn revoked(&self, namespace: &Namespace) -> Revocations {
        let stored = self.revocations.iter().find(|it| it.0 == *namespace);
        stored.map(|it| it.1.clone()).unwrap_or_default()
    }

    fn set_revoked(&mut self, namespace: &Namespace, revoked: Revocations) -> Kind {
        if self.revoked(namespace) == revoked {
            return Kind::Unchanged;
        }
        self.revocations.retain(|it| it.0 != *namespace);
        self.revocations.push((namespace.clone(), revoked));
        Kind::Done
    }
}

fn later(revoked: &Revocations, at: Timestamp) -> Timestamp {
    let mut times = vec![revoked.tokens_epoch, revoked.urls_epoch];
    times.extend(revoked.leaked_keys.values().copied());
    let after = times.iter().map(|time| time.0 + 1).max().unwrap();
    Timestamp(at.0.max(after))
}

fn key_ids() -> impl Strategy<Value = String> {
    let ids = vec![
        "key_0-admin-keys",
        "key_1-admin-keys",
        "key_2-admin-keys",
        "key_3-read-keys",
        "key_4-read-keys-until9",
        "key_5-read-until8",
        "key_6",
    ];
    select(ids).prop_map(String::from)
}

fn issues() -> impl Strategy<Value = CredentialCommand> {
    let parent = prop::option::weighted(0.7, key_ids());
    let parts = (namespaces(), key_ids(), parent, 0u8..60);
    parts.prop_map(
        |(namespace, id, parent, hash)| CredentialCommand::IssueApiKey {
            key: ApiKeyRecord {
                id,
                namespace,
                hash: [hash; 32],
                label: "l".into(),
                created_at: Timestamp(1),
            },
            origin: ApiKeyOrigin {
                created_by: format!("by{hash}"),
                parent,
                last_chars: "abcd".into(),
            },
        },
    )
}

fn revocations() -> impl Strategy<Value = CredentialCommand> {
    let odd_ids = select(vec!["key_0", "key_6-read", "k0"]).prop_map(String::from);
    let leaked = (namespaces(), prop_oneof![key_ids(), odd_ids])
        .prop_map(|(namespace, key_id)| CredentialCommand::RevokeLeakedKey { namespace, key_id });
    let issued = (namespaces(), select(vec![Signed::Tokens, Signed::Urls]))
        .prop_map(|(namespace, kind)| CredentialCommand::RevokeIssued { namespace, kind });
    // Most of these times are ahead of the commands' own, as if a clock had been fast.
    let restored = (namespaces(), 0u64..3).prop_map(|(namespace, n)| {
        let leaked = (0..n).map(|n| (format!("key_{n}"), Timestamp(150 + n)));
        CredentialCommand::RestoreRevocations {
            namespace,
            revocations: Revocations {
                tokens_epoch: Timestamp(n * 50),
                urls_epoch: Timestamp(0),
                leaked_keys: leaked.collect(),
            },
        }
    });
    prop_oneof![3 => leaked, 3 => issued, 1 => restored]
}

fn operators() -> impl Strategy<Value = CredentialCommand> {
    let names = || select(vec!["ann", "bob", "ann2"]).prop_map(String::from);
    let create = (names(), 0u8..4).prop_map(|(name, hash)| {
        CredentialCommand::CreateOperator(OperatorRecord {
            name,
            hash: [hash; 32],
            scopes: vec![OperatorScope::Read],
            expires_at: None,
            created_at: Timestamp(1),
            created_by: "operator".into(),
            last_chars: "abcd".into(),
        })
    });
    let revoke = names().prop_map(|name| CredentialCommand::RevokeOperator { name });
    prop_oneof![2 => create, 1 => revoke]
}

fn sealed_values() -> impl Strategy<Value = CredentialCommand> {
    let slot = select(vec![SealedSlot::Secret, SealedSlot::Setting]);
    let name = select(vec!["S", "T"]);
    let replaces = prop::option::of(0u64..2);
    let parts = (namespaces(), 0u8..3, slot, name, any::<u8>(), replaces);
    parts.prop_map(
        |(namespace, key, slot, name, n, replaces)| CredentialCommand::PutSealed {
            namespace,
            data_key: wrapped(key),
            slot,
            name: SecretName::parse(name).unwrap(),
            value: SealedValue {
                version: u64::from(n % 2),
                nonce: vec![n; 12],
                ciphertext: vec![n; 30],
            },
            replaces,
        },
    )
}

pub(in crate::meta) fn commands() -> impl Strategy<Value = MetaCommand> {
    let own =
        prop_oneof![8 => issues(), 2 => revocations(), 1 => operators(), 4 => sealed_values()];
    let revoke = (namespaces(), key_ids())
        .prop_map(|(namespace, key_id)| MetaCommand::RevokeApiKey { namespace, key_id });
    prop_oneof![15 => own.prop_map(MetaCommand::Credentials), 1 => revoke]
}
