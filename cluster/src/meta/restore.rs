//! Backup and restore of a namespace's metadata, and the settings that pause a namespace.

use std::collections::BTreeMap;
use std::sync::Arc;

use orama_proto::api::NamespaceState;
use orama_proto::backup::{FunctionRecord, NamespaceRecord, VersionRecord};
use orama_proto::function::FunctionVersion;
use orama_proto::sealed::SealedValue;
use orama_proto::{Namespace, SecretName};

use super::MetaStore;
use super::apply::{Outcome, exists};
use super::catalog::{Function, NamespaceContents};
use super::functions::{add_version, check_function_limit, name_record};
use orama_raft::Change;

/// The setting that marks a paused namespace.
pub const PAUSED: &str = "paused";
/// The setting that marks a restored namespace which was already paused when it was backed up.
pub const PAUSED_IN_BACKUP: &str = "paused_in_backup";
/// The setting that marks a namespace during its restore, which also pauses it.
pub const RESTORING: &str = "restoring";
/// The setting that marks a namespace which was restored under another name and has not been resumed yet.
pub const OFFLINE: &str = "offline";

impl NamespaceContents {
    pub(super) fn state(&self) -> NamespaceState {
        if self.settings.contains_key(RESTORING) {
            NamespaceState::Restoring
        } else if self.settings.contains_key(PAUSED) {
            NamespaceState::Paused
        } else {
            NamespaceState::Active
        }
    }
}

impl MetaStore {
    /// Whether a namespace accepts only its own API keys, and no anonymous callers or end users.
    pub fn is_offline(&self, namespace: &str) -> bool {
        self.read(|catalog| {
            let settings = catalog
                .namespaces
                .get(namespace)
                .map(|contents| &contents.settings);
            settings.is_some_and(|all| all.contains_key(OFFLINE) || all.contains_key(RESTORING))
        })
    }

    /// Whether a namespace serves nobody, because parts of its backup are still missing.
    pub fn is_restoring(&self, namespace: &str) -> bool {
        self.read(|catalog| {
            let contents = catalog.namespaces.get(namespace);
            contents.is_some_and(|contents| contents.settings.contains_key(RESTORING))
        })
    }

    /// Whether schedules, triggers and queued events start the functions of a namespace.
    pub fn namespace_state(&self, namespace: &Namespace) -> NamespaceState {
        self.read(|catalog| {
            let contents = catalog.contents(namespace);
            contents.map_or(NamespaceState::Active, NamespaceContents::state)
        })
    }

    /// A consistent snapshot of a namespace's metadata. The data key stays wrapped as it is stored, and `key_issuer` is
    /// left zero.
    pub fn namespace_record(&self, namespace: &Namespace) -> Option<NamespaceRecord> {
        self.read_namespace(namespace, |contents| {
            Some(NamespaceRecord {
                name: namespace.clone(),
                created_at: contents.entry.created_at,
                data_key: contents.entry.data_key.clone(),
                key_issuer: [0; 32],
                functions: contents.deployed_functions().map(function).collect(),
                secrets: values(&contents.secrets),
                settings: values(&contents.settings),
                triggers: contents
                    .triggers
                    .values()
                    .map(|t| t.record.clone())
                    .collect(),
                api_keys: contents.keys.values().map(|key| (**key).clone()).collect(),
            })
        })
    }
}

fn values(map: &BTreeMap<SecretName, Arc<SealedValue>>) -> Vec<(SecretName, SealedValue)> {
    let values = map.iter();
    values
        .map(|(name, value)| (name.clone(), (**value).clone()))
        .collect()
}

fn function(function: &Function) -> FunctionRecord {
    let versions = function.versions.values().map(|version| VersionRecord {
        version: (**version).clone(),
        options: version.spec.options.text().to_owned(),
    });
    FunctionRecord {
        next_version: function.record.next_version,
        versions: versions.collect(),
    }
}

/// Restores a version under its original number.
pub(super) fn version(
    contents: &mut NamespaceContents,
    mut version: FunctionVersion,
    next_version: u64,
    changes: &mut Vec<Change>,
) -> Outcome {
    let existing = contents.functions.get(&version.name);
    if existing.is_some_and(|function| function.versions.contains_key(&version.version)) {
        let name = format!("{}@{}", version.name, version.version);
        return Err(exists("version", name));
    }
    let mut record = name_record(contents, &version.name, version.function_id.clone())?;
    check_function_limit(contents, &version.name)?;
    let after_this = version.version.saturating_add(1);
    record.next_version = record.next_version.max(next_version).max(after_this);
    version.function_id = record.function_id.clone();
    add_version(contents, version, record, changes)
}
