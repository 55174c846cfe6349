//! Applies commands to the catalog, and collects the resulting changes to the stored key-value pairs.
//!
//! Applying uses no clock, randomness or I/O, so every replica reaches the same state. A command checks everything
//! before it changes anything.

use std::collections::BTreeMap;
use std::sync::Arc;

use orama_proto::command::{MetaCommand, MetaEnvelope, MetaRefusal, MetaResponse};
use orama_proto::function::{FunctionOptions, FunctionStatus, FunctionVersion};
use orama_proto::limits;
use orama_proto::trigger::NewTrigger;
use orama_proto::{FunctionName, Namespace, Timestamp};
use serde::Serialize;

use super::catalog::{Catalog, Function, NamespaceContents};
use super::keys::{self, NameRecord};
use super::{pins, restore, topology, triggers};
use orama_raft::Change;

/// The maximum number of function names that a namespace may ever use. Deleted functions count, because they keep their
/// counters so that no version number is reused.
pub(super) const NAMES_PER_NAMESPACE: usize = 10 * limits::FUNCTIONS_PER_NAMESPACE;

/// Why a command was not applied.
#[derive(Debug)]
pub(super) enum ApplyError {
    /// A rule forbids the command. Nothing changed, and every replica rejects it too.
    Rejected(MetaRefusal),
    /// An internal error, after which the group must stop.
    Fault(String),
}

impl From<MetaRefusal> for ApplyError {
    fn from(rejection: MetaRefusal) -> Self {
        Self::Rejected(rejection)
    }
}

pub(super) type Outcome = Result<MetaResponse, ApplyError>;

pub(super) fn missing(what: &str, name: impl ToString) -> ApplyError {
    ApplyError::Rejected(MetaRefusal::Missing {
        what: what.into(),
        name: name.to_string(),
    })
}

pub(super) fn exists(what: &str, name: impl ToString) -> ApplyError {
    ApplyError::Rejected(MetaRefusal::Exists {
        what: what.into(),
        name: name.to_string(),
    })
}

pub(super) fn check_limit(what: &str, count: usize, limit: usize) -> Result<(), ApplyError> {
    if count < limit {
        return Ok(());
    }
    Err(ApplyError::Rejected(MetaRefusal::LimitReached {
        what: what.into(),
        limit: limit as u64,
    }))
}

/// Applies a command. A rejected command appends nothing to `changes`.
///
/// # Errors
/// After an error the group must stop.
pub(super) fn apply(
    catalog: &mut Catalog,
    envelope: MetaEnvelope,
    changes: &mut Vec<Change>,
) -> Result<MetaResponse, String> {
    let applier = Applier {
        catalog,
        at: envelope.at,
        changes,
    };
    match applier.run(envelope.command) {
        Ok(reply) => Ok(reply),
        Err(ApplyError::Rejected(rejection)) => Ok(MetaResponse::Refused(rejection)),
        Err(ApplyError::Fault(what)) => Err(what),
    }
}

pub(super) struct Applier<'a> {
    pub(super) catalog: &'a mut Catalog,
    pub(super) at: Timestamp,
    pub(super) changes: &'a mut Vec<Change>,
}

pub(super) fn put<T: Serialize>(
    changes: &mut Vec<Change>,
    key: Vec<u8>,
    value: &T,
) -> Result<(), ApplyError> {
    let value = Some(keys::encode(value).map_err(ApplyError::Fault)?);
    changes.push(Change { key, value });
    Ok(())
}

pub(super) fn remove(changes: &mut Vec<Change>, key: Vec<u8>) {
    changes.push(Change { key, value: None });
}

pub(super) fn deployed_function<'a>(
    contents: &'a mut NamespaceContents,
    name: &FunctionName,
) -> Result<&'a mut Function, ApplyError> {
    contents
        .functions
        .get_mut(name)
        .filter(|f| !f.versions.is_empty())
        .ok_or_else(|| missing("function", name))
}

/// Removes the oldest versions beyond the limit, except the running version. Pinned versions stay, and do not count.
fn prune(function: &mut Function, pinned: &[u64], changes: &mut Vec<Change>) {
    let is_unpinned = |version: &&u64| !pinned.contains(version);
    while function.versions.keys().filter(is_unpinned).count() > limits::VERSIONS_KEPT {
        let running = function.latest_active().map(|v| v.version);
        let mut unpinned = function.versions.keys().filter(is_unpinned);
        let oldest = unpinned.find(|v| Some(**v) != running);
        let Some(removed) = oldest.copied().and_then(|v| function.versions.remove(&v)) else {
            return;
        };
        remove_version(&removed, changes);
    }
}

pub(super) fn remove_version(removed: &FunctionVersion, changes: &mut Vec<Change>) {
    let (namespace, name) = (&removed.namespace, &removed.name);
    remove(changes, keys::version(namespace, name, removed.version));
    if !removed.spec.options.text().is_empty() {
        remove(changes, keys::options(namespace, name, removed.version));
    }
}

/// Adds a version whose number was taken from the function's counter.
pub(super) fn add_version(
    contents: &mut NamespaceContents,
    version: FunctionVersion,
    record: NameRecord,
    changes: &mut Vec<Change>,
) -> Outcome {
    let (namespace, name) = (&version.namespace, &version.name);
    put(changes, keys::name(namespace, name), &record)?;
    put(
        changes,
        keys::version(namespace, name, version.version),
        &version,
    )?;
    let options = version.spec.options.text();
    if !options.is_empty() {
        let key = keys::options(namespace, name, version.version);
        put(changes, key, &options)?;
    }
    let function = contents
        .functions
        .entry(name.clone())
        .or_insert_with(|| Function {
            record: record.clone(),
            versions: BTreeMap::new(),
        });
    function.record = record;
    function
        .versions
        .insert(version.version, Arc::new(version.clone()));
    let pinned = contents.settings.keys().filter_map(pins::pinned);
    let pinned =
        pinned.filter_map(|(function_name, number)| (function_name == *name).then_some(number));
    prune(function, &pinned.collect::<Vec<_>>(), changes);
    Ok(MetaResponse::Version(Box::new(version)))
}

fn take_version_number(record: &NameRecord) -> (u64, NameRecord) {
    let next = NameRecord {
        function_id: record.function_id.clone(),
        next_version: record.next_version.saturating_add(1),
    };
    (record.next_version, next)
}

impl Applier<'_> {
    pub(super) fn namespace_mut(
        &mut self,
        namespace: &Namespace,
    ) -> Result<&mut NamespaceContents, ApplyError> {
        self.catalog
            .namespaces
            .get_mut(namespace)
            .ok_or_else(|| missing("namespace", namespace))
    }

    pub(super) fn run(mut self, command: MetaCommand) -> Outcome {
        match command {
            MetaCommand::Audited { command, record } => self.run_audited(*command, *record),
            MetaCommand::DrainAuditOutbox { through } => self.drain_outbox(through),
            MetaCommand::InitPlatformKeys { sealed } => {
                if self.catalog.platform.is_some() {
                    return Ok(MetaResponse::Unchanged);
                }
                put(self.changes, keys::PLATFORM.to_vec(), &sealed)?;
                self.catalog.platform = Some(Arc::new(sealed));
                Ok(MetaResponse::Done)
            }
            MetaCommand::RewrapPlatformKeys { replaces, sealed } => {
                match self.catalog.platform.as_deref() {
                    None => return Err(missing("platform keys", "cluster")),
                    Some(present) if *present == sealed => return Ok(MetaResponse::Unchanged),
                    Some(present) if *present != replaces => return Err(conflict("platform keys")),
                    Some(_) => {}
                }
                put(self.changes, keys::PLATFORM.to_vec(), &sealed)?;
                self.catalog.platform = Some(Arc::new(sealed));
                Ok(MetaResponse::Done)
            }
            MetaCommand::CreateNamespace {
                namespace,
                data_key,
            } => {
                if self.catalog.namespaces.contains_key(&namespace) {
                    return Err(exists("namespace", &namespace));
                }
                check_limit(
                    "namespaces",
                    self.catalog.namespaces.len(),
                    limits::NAMESPACES_MAX,
                )?;
                let creation_time = self.creation_time();
                self.put_namespace(namespace.clone(), data_key, creation_time)?;
                self.assign_group(&namespace).map(|()| MetaResponse::Done)
            }
            MetaCommand::RewrapDataKey {
                namespace,
                replaces,
                data_key,
            } => {
                let entry = Arc::clone(&self.namespace_mut(&namespace)?.entry);
                if entry.data_key == data_key {
                    return Ok(MetaResponse::Unchanged);
                }
                if entry.data_key != replaces {
                    return Err(conflict("data key"));
                }
                self.put_namespace(namespace, data_key, entry.created_at)
            }
            MetaCommand::DeleteNamespace { namespace } => self.delete_namespace(&namespace),
            MetaCommand::CreateApiKey { key } => self.create_key(key),
            MetaCommand::RevokeApiKey { namespace, key_id } => {
                let contents = self.namespace_mut(&namespace)?;
                let key = contents.keys.remove(&key_id);
                let key = key.ok_or_else(|| missing("API key", &key_id))?;
                self.catalog.keys_by_hash.remove(&key.hash);
                remove(self.changes, keys::api_key(&namespace, &key_id));
                Ok(MetaResponse::Done)
            }
            MetaCommand::PutSecret {
                namespace,
                name,
                value,
            } => {
                let contents = self.namespace_mut(&namespace)?;
                if !contents.secrets.contains_key(&name) {
                    let count = contents.secrets.len();
                    check_limit(
                        "secrets of a namespace",
                        count,
                        limits::SECRETS_PER_NAMESPACE,
                    )?;
                }
                let key = keys::secret(&namespace, &name);
                let stored = Arc::new(value.clone());
                contents.secrets.insert(name, stored);
                put(self.changes, key, &value)?;
                Ok(MetaResponse::Done)
            }
            MetaCommand::DeleteSecret { namespace, name } => {
                let contents = self.namespace_mut(&namespace)?;
                if contents.secrets.remove(&name).is_none() {
                    return Err(missing("secret", &name));
                }
                remove(self.changes, keys::secret(&namespace, &name));
                Ok(MetaResponse::Done)
            }
            command @ (MetaCommand::DeployFunction { .. }
            | MetaCommand::RollbackFunction { .. }
            | MetaCommand::DeleteFunction { .. }) => self.run_function(command, None),
            MetaCommand::SetFunctionEnabled {
                namespace,
                name,
                enabled,
            } => {
                let wanted = match enabled {
                    true => FunctionStatus::Active,
                    false => FunctionStatus::Inactive,
                };
                self.set_status(&namespace, &name, wanted)
            }
            MetaCommand::PauseFunction { namespace, name } => {
                self.set_status(&namespace, &name, FunctionStatus::Paused)
            }
            MetaCommand::DeployFunctionWith {
                deploy,
                options,
                triggers,
            } => self.deploy_with(*deploy, options, triggers),
            MetaCommand::PublishTogether {
                namespace,
                expected,
                versions,
            } => self.publish_together(&namespace, &expected, versions),
            MetaCommand::AddTrigger { trigger } => {
                let contents = self.catalog.namespaces.get_mut(&trigger.namespace);
                let contents = contents.ok_or_else(|| missing("namespace", &trigger.namespace))?;
                triggers::add(contents, trigger, self.changes)
            }
            MetaCommand::DeleteTrigger {
                namespace,
                function,
                id,
            } => {
                let contents = self.catalog.namespaces.get_mut(&namespace);
                let contents = contents.ok_or_else(|| missing("namespace", &namespace))?;
                triggers::delete(contents, &namespace, &function, &id, self.changes)
            }
            MetaCommand::PutSetting {
                namespace,
                name,
                value,
            } => {
                let contents = self.namespace_mut(&namespace)?;
                if !contents.settings.contains_key(&name) {
                    let pinned = contents.settings.keys().filter_map(pins::pinned).count();
                    if pins::pinned(&name).is_some() {
                        check_limit(
                            "versions that workflow runs use",
                            pinned,
                            limits::PINS_PER_NAMESPACE,
                        )?;
                    } else {
                        let count = contents.settings.len() - pinned;
                        check_limit(
                            "settings of a namespace",
                            count,
                            limits::SETTINGS_PER_NAMESPACE,
                        )?;
                    }
                }
                let key = keys::setting(&namespace, &name);
                contents
                    .settings
                    .insert(name.clone(), Arc::new(value.clone()));
                self.catalog.setting_changed(&name);
                put(self.changes, key, &value)?;
                Ok(MetaResponse::Done)
            }
            MetaCommand::SetDefaultLimits { limits } => {
                put(self.changes, keys::DEFAULT_LIMITS.to_vec(), &limits)?;
                self.catalog.default_limits = Some(limits);
                Ok(MetaResponse::Done)
            }
            MetaCommand::DeleteSetting { namespace, name } => {
                if self
                    .namespace_mut(&namespace)?
                    .settings
                    .remove(&name)
                    .is_none()
                {
                    return Ok(MetaResponse::Unchanged);
                }
                self.catalog.setting_changed(&name);
                remove(self.changes, keys::setting(&namespace, &name));
                Ok(MetaResponse::Done)
            }
            MetaCommand::RestoreVersion {
                mut version,
                options,
                next_version,
            } => {
                version.spec.options = FunctionOptions::read(options);
                let contents = self.catalog.namespaces.get_mut(&version.namespace);
                let contents = contents.ok_or_else(|| missing("namespace", &version.namespace))?;
                restore::version(contents, *version, next_version, self.changes)
            }
            command @ (MetaCommand::InitCluster { .. }
            | MetaCommand::PutMember { .. }
            | MetaCommand::SetMemberState { .. }
            | MetaCommand::RemoveMember { .. }
            | MetaCommand::PutWorker { .. }
            | MetaCommand::RemoveWorker { .. }
            | MetaCommand::GrowDataGroups { .. }
            | MetaCommand::PlaceGroup { .. }) => {
                topology::apply(&mut self.catalog.topology, command, self.changes)
            }
        }
    }

    /// Deploys or rolls back with options and triggers.
    fn deploy_with(
        &mut self,
        deploy: MetaCommand,
        options: String,
        triggers: Option<Vec<NewTrigger>>,
    ) -> Outcome {
        let (MetaCommand::DeployFunction {
            namespace, name, ..
        }
        | MetaCommand::RollbackFunction {
            namespace, name, ..
        }) = &deploy
        else {
            let what = format!("{} deploys nothing", super::command_name(&deploy));
            return Err(ApplyError::Fault(what));
        };
        let (namespace, name) = (namespace.clone(), name.clone());
        if let Some(wanted) = &triggers {
            triggers::check_replacement(self.namespace_mut(&namespace)?, &name, wanted)?;
        }
        let reply = self.run_function(deploy, Some(FunctionOptions::read(options)))?;
        if let Some(wanted) = triggers
            && let Some(contents) = self.catalog.namespaces.get_mut(&namespace)
        {
            triggers::replace(contents, &namespace, &name, wanted, self.at, self.changes)?;
        }
        Ok(reply)
    }

    /// Applies these commands atomically. If one is rejected, none takes effect.
    fn publish_together(
        &mut self,
        namespace: &Namespace,
        expected: &[(FunctionName, u64)],
        commands: Vec<MetaCommand>,
    ) -> Outcome {
        let contents = self.namespace_mut(namespace)?;
        for (name, version) in expected {
            let newest = contents.functions.get(name).and_then(Function::latest);
            if newest.map_or(0, |newest| newest.version) != *version {
                return Err(conflict(&format!("function {name}")));
            }
        }
        let (before, unchanged) = (contents.clone(), self.changes.len());
        let mut versions = Vec::with_capacity(commands.len());
        for command in commands {
            let applier = Applier {
                catalog: self.catalog,
                at: self.at,
                changes: self.changes,
            };
            match applier.run(command) {
                Ok(MetaResponse::Version(version)) => versions.push(*version),
                Ok(_) => {}
                Err(error) => {
                    self.catalog.namespaces.insert(namespace.clone(), before);
                    self.changes.truncate(unchanged);
                    return Err(error);
                }
            }
        }
        Ok(MetaResponse::Versions(versions))
    }

    /// Deploys, rolls back or deletes a function. `options` apply to the new version, if the command creates one.
    fn run_function(&mut self, command: MetaCommand, options: Option<FunctionOptions>) -> Outcome {
        let at = self.at;
        match command {
            MetaCommand::DeployFunction {
                namespace,
                name,
                new_function_id,
                wasm_cid,
                wasm_bytes,
                mut spec,
                created_by,
            } => {
                spec.options = options.unwrap_or_default();
                let contents = self.namespace_mut(&namespace)?;
                let known = contents.functions.get(&name);
                if known.is_none_or(|f| f.versions.is_empty()) {
                    let (count, max) = (
                        contents.deployed_functions().count(),
                        limits::FUNCTIONS_PER_NAMESPACE,
                    );
                    check_limit("functions of a namespace", count, max)?;
                }
                let record = match known {
                    Some(function) => function.record.clone(),
                    None => {
                        let what = "function names a namespace ever used";
                        check_limit(what, contents.functions.len(), NAMES_PER_NAMESPACE)?;
                        NameRecord {
                            function_id: new_function_id,
                            next_version: 1,
                        }
                    }
                };
                let (number, record) = take_version_number(&record);
                let version = FunctionVersion {
                    function_id: record.function_id.clone(),
                    namespace,
                    name,
                    version: number,
                    wasm_cid,
                    wasm_bytes,
                    spec,
                    status: FunctionStatus::Active,
                    created_at: at,
                    updated_at: at,
                    created_by,
                    rolled_back_from: None,
                };
                self.add(version, record)
            }
            MetaCommand::RollbackFunction {
                namespace,
                name,
                to,
                created_by,
            } => {
                let function = deployed_function(self.namespace_mut(&namespace)?, &name)?;
                let source = function.versions.get(&to);
                let source = source.ok_or_else(|| missing("version", format!("{name}@{to}")))?;
                let (number, record) = take_version_number(&function.record);
                let mut version = FunctionVersion {
                    version: number,
                    status: FunctionStatus::Active,
                    created_at: at,
                    updated_at: at,
                    created_by,
                    rolled_back_from: Some(to),
                    ..FunctionVersion::clone(source)
                };
                if let Some(options) = options {
                    version.spec.options = options;
                }
                self.add(version, record)
            }
            MetaCommand::DeleteFunction {
                namespace,
                name,
                version,
            } => {
                let function = deployed_function(self.namespace_mut(&namespace)?, &name)?;
                let removed: Vec<u64> = match version {
                    None => function.versions.keys().copied().collect(),
                    Some(v) if function.versions.contains_key(&v) => vec![v],
                    Some(v) => return Err(missing("version", format!("{name}@{v}"))),
                };
                let removed: Vec<_> = removed
                    .iter()
                    .filter_map(|v| function.versions.remove(v))
                    .collect();
                let is_deleted = function.versions.is_empty();
                for version in removed {
                    remove_version(&version, self.changes);
                }
                if is_deleted && let Some(contents) = self.catalog.namespaces.get_mut(&namespace) {
                    triggers::remove_matching(contents, &namespace, &name, self.changes, |_| true);
                }
                Ok(MetaResponse::Done)
            }
            other => Err(ApplyError::Fault(format!(
                "{} is no function command",
                super::command_name(&other)
            ))),
        }
    }

    fn add(&mut self, version: FunctionVersion, record: NameRecord) -> Outcome {
        let contents = self
            .catalog
            .namespaces
            .get_mut(&version.namespace)
            .ok_or_else(|| missing("namespace", &version.namespace))?;
        add_version(contents, version, record, self.changes)
    }
}

pub(super) fn conflict(what: &str) -> ApplyError {
    ApplyError::Rejected(MetaRefusal::Conflict { what: what.into() })
}
