//! Applies commands to the catalog, and collects the resulting changes to the stored key-value pairs.
//!
//! Applying uses no clock, randomness or I/O, so every replica reaches the same state. A command checks everything
//! before it changes anything.

use std::sync::Arc;

use orama_proto::command::{MetaCommand, MetaEnvelope, MetaRejection, MetaResponse};
use orama_proto::credentials::{CredentialCommand, SealedSlot};
use orama_proto::function::{FunctionOptions, FunctionStatus};
use orama_proto::limits;
use orama_proto::sealed::{SealedValue, WrappedKey};
use orama_proto::topology::Release;
use orama_proto::{Namespace, SecretName, Timestamp};
use serde::Serialize;

use super::catalog::{Catalog, NamespaceContents};
use super::keys;
use super::{restore, topology, triggers};
use orama_raft::Change;

/// Why a command was not applied.
#[derive(Debug, derive_more::From)]
pub(super) enum ApplyError {
    /// A rule forbids the command. Nothing changed, and every replica rejects it too.
    #[from]
    Rejected(MetaRejection),
    /// An internal error, after which the group must stop.
    Fault(String),
}

pub(super) type Outcome = Result<MetaResponse, ApplyError>;

pub(super) fn missing(what: &str, name: impl ToString) -> ApplyError {
    ApplyError::Rejected(MetaRejection::Missing {
        what: what.into(),
        name: name.to_string(),
    })
}

pub(super) fn exists(what: &str, name: impl ToString) -> ApplyError {
    ApplyError::Rejected(MetaRejection::Exists {
        what: what.into(),
        name: name.to_string(),
    })
}

pub(super) fn check_limit(what: &str, count: usize, limit: usize) -> Result<(), ApplyError> {
    if count < limit {
        return Ok(());
    }
    Err(ApplyError::Rejected(MetaRejection::LimitReached {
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
        Err(ApplyError::Rejected(rejection)) => Ok(MetaResponse::Rejected(rejection)),
        Err(ApplyError::Fault(message)) => Err(message),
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

impl Catalog {
    pub(super) fn namespace_mut(
        &mut self,
        namespace: &Namespace,
    ) -> Result<&mut NamespaceContents, ApplyError> {
        let contents = self.namespaces.get_mut(namespace);
        contents.ok_or_else(|| missing("namespace", namespace))
    }

    /// Whether anything is stored that releases before 0.3.1 could not read.
    fn needs_key_rotation(&self) -> bool {
        let is_newer = |contents: &NamespaceContents| {
            !contents.origins.is_empty()
                || contents.revocations.is_some()
                || contents.entry.data_key.has_rotated()
        };
        !self.operators.is_empty() || self.namespaces.values().any(is_newer)
    }
}

impl Applier<'_> {
    pub(super) fn run(mut self, command: MetaCommand) -> Outcome {
        match command {
            MetaCommand::Audited { command, record } => self.run_audited(*command, *record),
            MetaCommand::InNamespace {
                namespace,
                created_at,
                command,
            } => {
                let namespace = namespace.bound_to(created_at);
                if self.catalog.contents(&namespace).is_none() {
                    return Err(missing("namespace", namespace));
                }
                self.run(*command)
            }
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
                    Some(current) if *current == sealed => return Ok(MetaResponse::Unchanged),
                    Some(current) if *current != replaces => return Err(conflict("platform keys")),
                    Some(_) => {}
                }
                put(self.changes, keys::PLATFORM.to_vec(), &sealed)?;
                self.catalog.platform = Some(Arc::new(sealed));
                Ok(MetaResponse::Done)
            }
            MetaCommand::CreateNamespace {
                namespace,
                data_key,
            } => self.create_namespace(&namespace, data_key),
            MetaCommand::BeginRestore {
                namespace,
                data_key,
            } => {
                let flag = SecretName::parse(super::RESTORING)
                    .map_err(|error| ApplyError::Fault(error.to_string()))?;
                self.create_namespace(&namespace, data_key)?;
                self.put_without_data_key(
                    &namespace,
                    SealedSlot::Setting,
                    flag,
                    SealedValue::flag(),
                )
            }
            MetaCommand::RewrapDataKey {
                namespace,
                replaces,
                data_key,
            } => {
                let entry = Arc::clone(&self.catalog.namespace_mut(&namespace)?.entry);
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
            MetaCommand::RevokeApiKey { namespace, key_id } => self.revoke_key(&namespace, &key_id),
            MetaCommand::Credentials(command) => self.run_credentials(command),
            MetaCommand::PutSecret {
                namespace,
                name,
                value,
            } => self.put_without_data_key(&namespace, SealedSlot::Secret, name, value),
            MetaCommand::DeleteSecret { namespace, name } => {
                let contents = self.catalog.namespace_mut(&namespace)?;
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
                let wanted = if enabled {
                    FunctionStatus::Active
                } else {
                    FunctionStatus::Inactive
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
            MetaCommand::UpdateCanary(update) => self.update_canary(update),
            MetaCommand::AddTrigger { trigger } => {
                let contents = self.catalog.namespace_mut(&trigger.namespace)?;
                triggers::add(contents, trigger, self.changes)
            }
            MetaCommand::DeleteTrigger {
                namespace,
                function,
                id,
            } => {
                let contents = self.catalog.namespace_mut(&namespace)?;
                triggers::delete(contents, &namespace, &function, &id, self.changes)
            }
            MetaCommand::PutSetting {
                namespace,
                name,
                value,
            } => self.put_without_data_key(&namespace, SealedSlot::Setting, name, value),
            MetaCommand::SetDefaultLimits { limits } => {
                put(self.changes, keys::DEFAULT_LIMITS.to_vec(), &limits)?;
                self.catalog.default_limits = Some(limits);
                Ok(MetaResponse::Done)
            }
            MetaCommand::DeleteSetting { namespace, name } => {
                let contents = self.catalog.namespace_mut(&namespace)?;
                if contents.settings.remove(&name).is_none() {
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
                let contents = self.catalog.namespace_mut(&version.namespace)?;
                restore::version(contents, *version, next_version, self.changes)
            }
            // Stored logs have entries that this rule rejected: nodes before 0.3.1 ignored revocations.
            MetaCommand::PutMember { member: node, .. }
            | MetaCommand::PutWorker { worker: node }
                if node.is_recorded_before(Release(0, 3, 1))
                    && self.catalog.needs_key_rotation() =>
            {
                Err(conflict("the release of a node"))
            }
            command @ (MetaCommand::InitCluster { .. }
            | MetaCommand::PutMember { .. }
            | MetaCommand::SetMemberState { .. }
            | MetaCommand::RemoveMember { .. }
            | MetaCommand::PutWorker { .. }
            | MetaCommand::RemoveWorker { .. }
            | MetaCommand::GrowDataGroups { .. }
            | MetaCommand::PlaceGroup { .. }) => {
                let response = topology::apply(&mut self.catalog.topology, command, self.changes)?;
                if !matches!(response, MetaResponse::Unchanged) {
                    self.forget_rejoined_workers()?;
                }
                Ok(response)
            }
            MetaCommand::RemoveSilentWorker { node } => self.remove_silent_worker(node),
        }
    }

    fn create_namespace(&mut self, namespace: &Namespace, data_key: WrappedKey) -> Outcome {
        if self.catalog.namespaces.contains_key(namespace) {
            return Err(exists("namespace", namespace));
        }
        let count = self.catalog.namespaces.len();
        check_limit("namespaces", count, limits::NAMESPACES_MAX)?;
        let creation_time = self.creation_time();
        self.put_namespace(namespace.clone(), data_key, creation_time)?;
        self.assign_group(namespace).map(|()| MetaResponse::Done)
    }

    fn run_credentials(&mut self, command: CredentialCommand) -> Outcome {
        match command {
            CredentialCommand::IssueApiKey { key, origin } => self.issue_key(key, origin),
            CredentialCommand::RevokeLeakedKey { namespace, key_id } => {
                self.revoke_leaked_key(&namespace, &key_id)
            }
            CredentialCommand::RevokeIssued { namespace, kind } => {
                self.revoke_issued(&namespace, kind)
            }
            CredentialCommand::RestoreRevocations {
                namespace,
                revocations,
            } => self.restore_revocations(&namespace, revocations),
            CredentialCommand::CreateOperator(operator) => self.create_operator(operator),
            CredentialCommand::RevokeOperator { name } => self.revoke_operator(&name),
            CredentialCommand::PutSealed {
                namespace,
                data_key,
                slot,
                name,
                value,
                replaces,
            } => self.put_sealed(&namespace, &data_key, slot, name, value, replaces),
        }
    }
}

pub(super) fn conflict(what: &str) -> ApplyError {
    ApplyError::Rejected(MetaRejection::Conflict { what: what.into() })
}
