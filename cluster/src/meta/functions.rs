//! Applies the commands that deploy, roll back, enable, disable and delete functions.

use std::collections::BTreeMap;
use std::sync::Arc;

use orama_proto::command::{MetaCommand, MetaRejection, MetaResponse};
use orama_proto::function::{FunctionOptions, FunctionStatus, FunctionVersion};
use orama_proto::trigger::NewTrigger;
use orama_proto::{FunctionName, Namespace, limits};
use orama_raft::Change;

use super::apply::{Applier, ApplyError, Outcome, check_limit, conflict, missing, put, remove};
use super::catalog::{Function, NamespaceContents};
use super::keys::{self, NameRecord};
use super::{canary, pins, triggers};

/// The maximum number of function names that a namespace may ever use. Deleted functions count, because they keep their
/// counters so that no version number is reused.
const NAMES_PER_NAMESPACE: usize = 10 * limits::FUNCTIONS_PER_NAMESPACE;

impl Applier<'_> {
    /// Deploys or rolls back with options and triggers.
    pub(super) fn deploy_with(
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
            let message = format!("{} deploys nothing", super::command_name(&deploy));
            return Err(ApplyError::Fault(message));
        };
        let namespace = namespace.clone();
        let name = name.clone();
        if let Some(wanted) = &triggers {
            triggers::check_replacement(self.catalog.namespace_mut(&namespace)?, &name, wanted)?;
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
    pub(super) fn publish_together(
        &mut self,
        namespace: &Namespace,
        expected: &[(FunctionName, u64)],
        commands: Vec<MetaCommand>,
    ) -> Outcome {
        let contents = self.catalog.namespace_mut(namespace)?;
        for (name, version) in expected {
            let newest = contents.functions.get(name).and_then(Function::latest);
            if newest.map_or(0, |newest| newest.version) != *version {
                return Err(conflict(&format!("function {name}")));
            }
        }
        let old_contents = contents.clone();
        let old_changes_len = self.changes.len();
        let mut versions = Vec::with_capacity(commands.len());
        for command in commands {
            match self.run_together(namespace, command) {
                Ok(MetaResponse::Version(version)) => versions.push(*version),
                Ok(_) => {}
                Err(error) => {
                    self.catalog
                        .namespaces
                        .insert(namespace.clone(), old_contents);
                    self.changes.truncate(old_changes_len);
                    return Err(error);
                }
            }
        }
        Ok(MetaResponse::Versions(versions))
    }

    /// Runs one command of [`Self::publish_together`].
    fn run_together(&mut self, namespace: &Namespace, command: MetaCommand) -> Outcome {
        let functions = &self.catalog.namespace_mut(namespace)?.functions;
        if let MetaCommand::DeleteFunction {
            name,
            version: None,
            ..
        } = &command
            && let Some(function) = functions.get(name)
        {
            function.check_no_canary()?;
        }
        let replaced = command
            .rolled_back()
            .and_then(|name| functions.get(name)?.latest().cloned());
        let applier = Applier {
            catalog: self.catalog,
            at: self.at,
            changes: self.changes,
        };
        let mut response = applier.run(command)?;
        if let MetaResponse::Version(copy) = &mut response
            && let Some(replaced) = replaced.filter(|it| it.status != FunctionStatus::Active)
        {
            self.set_status(namespace, &copy.name, replaced.status)?;
            copy.status = replaced.status;
        }
        Ok(response)
    }

    /// Deploys, rolls back or deletes a function. `options` apply to the new version, if the command creates one.
    pub(super) fn run_function(
        &mut self,
        command: MetaCommand,
        options: Option<FunctionOptions>,
    ) -> Outcome {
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
                let contents = self.catalog.namespace_mut(&namespace)?;
                check_function_limit(contents, &name)?;
                let record = name_record(contents, &name, new_function_id)?;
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
                let function = deployed_function(self.catalog.namespace_mut(&namespace)?, &name)?;
                let source = function
                    .versions
                    .get(&to)
                    .ok_or_else(|| missing("version", format!("{name}@{to}")))?;
                if source.is_aborted() {
                    let message =
                        format!("{name}@{to} is an aborted canary: deploy it again instead");
                    return Err(MetaRejection::Canary(message).into());
                }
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
                let function = deployed_function(self.catalog.namespace_mut(&namespace)?, &name)?;
                if version == function.latest().map(|stable| stable.version) {
                    function.check_no_canary()?;
                }
                // Aborted versions are deleted with the last version that can run.
                let is_last = |number: &u64| {
                    let usable = function.versions.values().filter(|v| !v.is_aborted());
                    usable.map(|v| v.version).eq([*number])
                };
                let removed: Vec<u64> = match version.filter(|number| !is_last(number)) {
                    None => function.versions.keys().copied().collect(),
                    Some(v) if function.versions.contains_key(&v) => vec![v],
                    Some(v) => return Err(missing("version", format!("{name}@{v}"))),
                };
                for version in removed.iter().filter_map(|v| function.versions.remove(v)) {
                    remove_version(&version, self.changes);
                }
                let is_deleted = function.versions.is_empty();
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
        let contents = self.catalog.namespace_mut(&version.namespace)?;
        canary::check_deploy(contents.functions.get(&version.name), &version.spec)?;
        add_version(contents, version, record, self.changes)
    }

    /// Gives every version of a function this status, except aborted canaries.
    pub(super) fn set_status(
        &mut self,
        namespace: &Namespace,
        name: &FunctionName,
        wanted: FunctionStatus,
    ) -> Outcome {
        let at = self.at;
        let mut changed = Vec::new();
        let function = deployed_function(self.catalog.namespace_mut(namespace)?, name)?;
        for version in function.versions.values_mut() {
            if version.status != wanted && !version.is_aborted() {
                let next = FunctionVersion {
                    status: wanted,
                    updated_at: at,
                    ..FunctionVersion::clone(version)
                };
                let key = keys::version(namespace, name, next.version);
                put(&mut changed, key, &next)?;
                *version = Arc::new(next);
            }
        }
        let reply = if changed.is_empty() {
            MetaResponse::Unchanged
        } else {
            MetaResponse::Done
        };
        self.changes.append(&mut changed);
        Ok(reply)
    }
}

/// Checks that the namespace has room for this function, unless it is already deployed.
pub(super) fn check_function_limit(
    contents: &NamespaceContents,
    name: &FunctionName,
) -> Result<(), ApplyError> {
    let existing = contents.functions.get(name);
    if existing.is_some_and(|f| !f.versions.is_empty()) {
        return Ok(());
    }
    let count = contents.deployed_functions().count();
    let max = limits::FUNCTIONS_PER_NAMESPACE;
    check_limit("functions of a namespace", count, max)
}

/// The record of a function's name. A name that was never used gets `function_id`.
pub(super) fn name_record(
    contents: &NamespaceContents,
    name: &FunctionName,
    function_id: String,
) -> Result<NameRecord, ApplyError> {
    if let Some(function) = contents.functions.get(name) {
        return Ok(function.record.clone());
    }
    let limit_name = "function names a namespace ever used";
    check_limit(limit_name, contents.functions.len(), NAMES_PER_NAMESPACE)?;
    Ok(NameRecord {
        function_id,
        next_version: 1,
    })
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
/// Aborted canaries go first, so that they do not displace the targets of a rollback.
fn prune(function: &mut Function, pinned: &[u64], changes: &mut Vec<Change>) {
    while let Some(oldest) = oldest_beyond(function, pinned, limits::VERSIONS_KEPT)
        && let Some(removed) = function.versions.remove(&oldest)
    {
        remove_version(&removed, changes);
    }
}

fn oldest_beyond(function: &Function, pinned: &[u64], kept: usize) -> Option<u64> {
    let mut unpinned = function.versions.keys().filter(|it| !pinned.contains(it));
    unpinned.clone().nth(kept)?;
    let running = function.latest_active().map(|v| v.version);
    let aborted = unpinned
        .clone()
        .find(|v| function.versions[*v].is_aborted());
    aborted
        .or_else(|| unpinned.find(|v| Some(**v) != running))
        .copied()
}

fn pinned_versions(contents: &NamespaceContents, name: &FunctionName) -> Vec<u64> {
    let pins = contents.settings.keys().filter_map(pins::pinned);
    Vec::from_iter(pins.filter_map(|(function, number)| (function == *name).then_some(number)))
}

pub(super) fn pruned_by_next_version<'a>(
    contents: &'a NamespaceContents,
    name: &FunctionName,
) -> Option<&'a FunctionVersion> {
    let function = contents.functions.get(name)?;
    let oldest = oldest_beyond(
        function,
        &pinned_versions(contents, name),
        limits::VERSIONS_KEPT - 1,
    )?;
    function.versions.get(&oldest).map(Arc::as_ref)
}

pub(super) fn remove_version(removed: &FunctionVersion, changes: &mut Vec<Change>) {
    let namespace = &removed.namespace;
    let name = &removed.name;
    remove(changes, keys::version(namespace, name, removed.version));
    if !removed.spec.options.text().is_empty() {
        remove(changes, keys::options(namespace, name, removed.version));
    }
}

/// Adds or replaces a version whose number was taken from the function's counter.
pub(super) fn add_version(
    contents: &mut NamespaceContents,
    mut version: FunctionVersion,
    record: NameRecord,
    changes: &mut Vec<Change>,
) -> Outcome {
    version.namespace = contents.bound_name();
    let namespace = &version.namespace;
    let name = &version.name;
    put(changes, keys::name(namespace, name), &record)?;
    let key = keys::version(namespace, name, version.version);
    put(changes, key, &version)?;
    let options = version.spec.options.text();
    if !options.is_empty() {
        let key = keys::options(namespace, name, version.version);
        put(changes, key, &options)?;
    }
    let pinned = pinned_versions(contents, name);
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
    prune(function, &pinned, changes);
    Ok(MetaResponse::Version(Box::new(version)))
}

fn take_version_number(record: &NameRecord) -> (u64, NameRecord) {
    let next = NameRecord {
        function_id: record.function_id.clone(),
        next_version: record.next_version.saturating_add(1),
    };
    (record.next_version, next)
}
