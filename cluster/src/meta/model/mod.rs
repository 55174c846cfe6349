//! A deliberately naive reference model of the commands, for tests: flat lists, linear searches, and no code shared
//! with `apply`.

mod audit;
mod compare;
pub(super) mod credentials;
mod functions;
pub(super) mod topology;

use orama_proto::command::{ApiKeyRecord, MetaCommand, MetaEnvelope, MetaResponse};
use orama_proto::credentials::{ApiKeyOrigin, OperatorRecord, Revocations};
use orama_proto::function::{FunctionOptions, FunctionStatus, FunctionVersion};
use orama_proto::sealed::{SealedValue, WrappedKey};
use orama_proto::trigger::TriggerRecord;
use orama_proto::{FunctionName, Namespace, SecretName, Timestamp};

use self::topology::TopologyModel;

#[derive(Debug, Clone, PartialEq, Default)]
pub(super) struct Model {
    platform: Option<WrappedKey>,
    default_limits: Option<String>,
    namespaces: Vec<(Namespace, WrappedKey, Timestamp)>,
    /// The creation times of the deleted namespaces.
    deleted: Vec<u64>,
    versions: Vec<FunctionVersion>,
    /// Highest version ever used, and the id, of each name.
    used: Vec<(Namespace, FunctionName, u64, String)>,
    keys: Vec<ApiKeyRecord>,
    origins: Vec<(Namespace, String, ApiKeyOrigin)>,
    revocations: Vec<(Namespace, Revocations)>,
    operators: Vec<OperatorRecord>,
    secrets: Vec<(Namespace, SecretName, SealedValue)>,
    settings: Vec<(Namespace, SecretName, SealedValue)>,
    triggers: Vec<TriggerRecord>,
    pub(super) topology: TopologyModel,
    /// The position and id of each audit record in the outbox, and the creation time of its namespace.
    outbox: Vec<(u64, String, Timestamp)>,
    /// How many audit records there have ever been.
    audited: u64,
}

/// A response without its details.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Done,
    Unchanged,
    Version(u64),
    Versions(usize),
    Missing,
    Exists,
    Conflict,
    Limit,
    Forbidden,
}

impl From<&MetaResponse> for Kind {
    fn from(reply: &MetaResponse) -> Self {
        use orama_proto::command::MetaRejection as R;
        match reply {
            MetaResponse::Done => Kind::Done,
            MetaResponse::Unchanged => Kind::Unchanged,
            MetaResponse::Version(v) => Kind::Version(v.version),
            MetaResponse::Versions(v) => Kind::Versions(v.len()),
            MetaResponse::Rejected(R::Missing { .. }) => Kind::Missing,
            MetaResponse::Rejected(R::Exists { .. }) => Kind::Exists,
            MetaResponse::Rejected(R::Conflict { .. } | R::Canary(_)) => Kind::Conflict,
            MetaResponse::Rejected(R::LimitReached { .. }) => Kind::Limit,
            MetaResponse::Rejected(R::ExceedsParent) => Kind::Forbidden,
        }
    }
}

impl Model {
    fn has(&self, ns: &Namespace) -> bool {
        self.namespaces.iter().any(|s| s.0 == *ns)
    }

    pub(super) fn apply(&mut self, envelope: &MetaEnvelope) -> Kind {
        let at = envelope.at;
        if let Some(kind) = self.topology.apply(&envelope.command) {
            return kind;
        }
        match envelope.command.clone() {
            MetaCommand::Audited { command, record } => {
                let inner = MetaEnvelope {
                    command: *command,
                    ..envelope.clone()
                };
                self.audited(&inner, &record)
            }
            MetaCommand::InNamespace {
                namespace,
                created_at,
                command,
            } => {
                if !self
                    .namespaces
                    .iter()
                    .any(|(name, _, at)| *name == namespace && *at == created_at)
                {
                    return Kind::Missing;
                }
                self.apply(&MetaEnvelope {
                    command: *command,
                    ..envelope.clone()
                })
            }
            MetaCommand::DrainAuditOutbox { through } => self.drain_outbox(through),
            MetaCommand::InitPlatformKeys { sealed } => match self.platform {
                Some(_) => Kind::Unchanged,
                None => {
                    self.platform = Some(sealed);
                    Kind::Done
                }
            },
            MetaCommand::RewrapPlatformKeys { replaces, sealed } => match &self.platform {
                None => Kind::Missing,
                Some(p) if *p == sealed => Kind::Unchanged,
                Some(p) if *p != replaces => Kind::Conflict,
                Some(_) => {
                    self.platform = Some(sealed);
                    Kind::Done
                }
            },
            MetaCommand::CreateNamespace { namespace, .. }
            | MetaCommand::BeginRestore { namespace, .. }
                if self.has(&namespace) =>
            {
                Kind::Exists
            }
            MetaCommand::BeginRestore {
                namespace,
                data_key,
            } => {
                let flag = SecretName::parse(crate::meta::RESTORING).unwrap();
                self.settings
                    .push((namespace.clone(), flag, SealedValue::flag()));
                let command = MetaCommand::CreateNamespace {
                    namespace,
                    data_key,
                };
                self.apply(&MetaEnvelope {
                    command,
                    ..envelope.clone()
                })
            }
            MetaCommand::CreateNamespace {
                namespace,
                data_key,
            } => {
                let after = self.deleted.iter().max().map_or(1, |newest| newest + 1);
                let created_at = Timestamp(at.0.max(after));
                self.namespaces.push((namespace, data_key, created_at));
                Kind::Done
            }
            MetaCommand::CreateApiKey { key } => self.create_key(key),
            MetaCommand::Credentials(command) => self.credentials(command, at),
            MetaCommand::DeleteNamespace { namespace: ns }
            | MetaCommand::RewrapDataKey { namespace: ns, .. }
            | MetaCommand::RevokeApiKey { namespace: ns, .. }
            | MetaCommand::DeployFunction { namespace: ns, .. }
            | MetaCommand::RollbackFunction { namespace: ns, .. }
            | MetaCommand::SetFunctionEnabled { namespace: ns, .. }
            | MetaCommand::PauseFunction { namespace: ns, .. }
            | MetaCommand::DeleteFunction { namespace: ns, .. }
            | MetaCommand::PutSecret { namespace: ns, .. }
            | MetaCommand::DeleteSecret { namespace: ns, .. }
            | MetaCommand::DeleteTrigger { namespace: ns, .. }
            | MetaCommand::PutSetting { namespace: ns, .. }
            | MetaCommand::DeleteSetting { namespace: ns, .. }
                if !self.has(&ns) =>
            {
                Kind::Missing
            }
            MetaCommand::PutSecret { namespace, .. } if self.has_rotated(&namespace) => {
                Kind::Conflict
            }
            MetaCommand::PutSetting {
                namespace, value, ..
            } if self.has_rotated(&namespace) && !value.nonce.is_empty() => Kind::Conflict,
            MetaCommand::DeployFunctionWith {
                deploy,
                options,
                triggers,
            } => {
                let deployed = MetaEnvelope {
                    command: *deploy,
                    ..envelope.clone()
                };
                let kind = self.apply(&deployed);
                let (Kind::Version(_), Some(version)) = (kind, self.versions.last_mut()) else {
                    return kind;
                };
                version.spec.options = FunctionOptions::read(options);
                let namespace = version.namespace.clone();
                let function = version.name.clone();
                let Some(wanted) = triggers else {
                    return kind;
                };
                self.triggers.retain(|t| {
                    t.namespace != namespace
                        || t.function != function
                        || wanted.iter().any(|w| w.source == t.source)
                });
                for new in wanted {
                    self.add_trigger(TriggerRecord {
                        id: new.id,
                        namespace: namespace.clone(),
                        function: function.clone(),
                        source: new.source,
                        created_at: at,
                    });
                }
                kind
            }
            MetaCommand::PublishTogether {
                namespace,
                expected,
                versions,
            } => {
                if !self.has(&namespace) {
                    return Kind::Missing;
                }
                let newest = |name| {
                    self.versions_of(&namespace, name)
                        .iter()
                        .map(|v| v.version)
                        .max()
                };
                if expected
                    .iter()
                    .any(|(name, version)| newest(name).unwrap_or(0) != *version)
                {
                    return Kind::Conflict;
                }
                let before = self.clone();
                let count = versions.len();
                for command in versions {
                    let replaced = command.rolled_back().and_then(|name| {
                        let versions = self.versions_of(&namespace, name).into_iter();
                        let newest = versions.max_by_key(|v| v.version)?;
                        Some((name.clone(), newest.status))
                    });
                    let single = MetaEnvelope {
                        command,
                        ..envelope.clone()
                    };
                    let kind = self.apply(&single);
                    if !matches!(kind, Kind::Version(_)) {
                        *self = before;
                        return kind;
                    }
                    if let Some((name, status)) = replaced
                        && status != FunctionStatus::Active
                    {
                        self.set_status(&namespace, &name, status, at);
                    }
                }
                Kind::Versions(count)
            }
            MetaCommand::RestoreVersion {
                version,
                options,
                next_version,
            } => self.restore(*version, options, next_version),
            MetaCommand::AddTrigger { trigger } => {
                if self
                    .versions_of(&trigger.namespace, &trigger.function)
                    .is_empty()
                {
                    Kind::Missing
                } else {
                    self.add_trigger(trigger)
                }
            }
            MetaCommand::DeleteTrigger {
                namespace,
                function,
                id,
            } => {
                let before = self.triggers.len();
                self.triggers.retain(|t| {
                    !(t.namespace == namespace && t.function == function && t.id == id)
                });
                if self.triggers.len() < before {
                    Kind::Done
                } else {
                    Kind::Missing
                }
            }
            MetaCommand::PutSetting {
                namespace,
                name,
                value,
            } => {
                self.settings.retain(|s| !(s.0 == namespace && s.1 == name));
                self.settings.push((namespace, name, value));
                Kind::Done
            }
            MetaCommand::SetDefaultLimits { limits } => {
                self.default_limits = Some(limits);
                Kind::Done
            }
            MetaCommand::DeleteSetting { namespace, name } => {
                let before = self.settings.len();
                self.settings.retain(|s| !(s.0 == namespace && s.1 == name));
                if self.settings.len() < before {
                    Kind::Done
                } else {
                    Kind::Unchanged
                }
            }
            MetaCommand::DeleteNamespace { namespace } => {
                let mut matching = self.namespaces.iter().filter(|s| s.0 == namespace);
                self.deleted.extend(matching.next().map(|s| s.2.0));
                self.namespaces.retain(|s| s.0 != namespace);
                self.versions.retain(|v| v.namespace != namespace);
                self.used.retain(|u| u.0 != namespace);
                self.keys.retain(|k| k.namespace != namespace);
                self.origins.retain(|o| o.0 != namespace);
                self.revocations.retain(|r| r.0 != namespace);
                self.secrets.retain(|s| s.0 != namespace);
                self.settings.retain(|s| s.0 != namespace);
                self.triggers.retain(|t| t.namespace != namespace);
                Kind::Done
            }
            MetaCommand::RewrapDataKey {
                namespace,
                replaces,
                data_key,
            } => {
                let contents = self
                    .namespaces
                    .iter_mut()
                    .find(|s| s.0 == namespace)
                    .unwrap();
                if contents.1 == data_key {
                    Kind::Unchanged
                } else if contents.1 != replaces {
                    Kind::Conflict
                } else {
                    contents.1 = data_key;
                    Kind::Done
                }
            }
            MetaCommand::RevokeApiKey { namespace, key_id } => self.revoke_key(&namespace, &key_id),
            MetaCommand::PutSecret {
                namespace,
                name,
                value,
            } => {
                self.secrets.retain(|s| !(s.0 == namespace && s.1 == name));
                self.secrets.push((namespace, name, value));
                Kind::Done
            }
            MetaCommand::DeleteSecret { namespace, name } => {
                let before = self.secrets.len();
                self.secrets.retain(|s| !(s.0 == namespace && s.1 == name));
                if self.secrets.len() < before {
                    Kind::Done
                } else {
                    Kind::Missing
                }
            }
            MetaCommand::DeployFunction {
                namespace,
                name,
                new_function_id,
                wasm_cid,
                wasm_bytes,
                spec,
                created_by,
            } => self.add(
                FunctionVersion {
                    function_id: String::new(),
                    namespace,
                    name,
                    version: 0,
                    wasm_cid,
                    wasm_bytes,
                    spec,
                    status: FunctionStatus::Active,
                    created_at: at,
                    updated_at: at,
                    created_by,
                    rolled_back_from: None,
                },
                &new_function_id,
            ),
            MetaCommand::RollbackFunction {
                namespace,
                name,
                to,
                created_by,
            } => {
                let source = self.versions_of(&namespace, &name);
                let Some(source) = source.into_iter().find(|v| v.version == to) else {
                    return Kind::Missing;
                };
                let copy = FunctionVersion {
                    status: FunctionStatus::Active,
                    created_at: at,
                    updated_at: at,
                    created_by,
                    rolled_back_from: Some(to),
                    ..source.clone()
                };
                self.add(copy, "")
            }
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
                self.set_status(&namespace, &name, wanted, at)
            }
            MetaCommand::PauseFunction { namespace, name } => {
                self.set_status(&namespace, &name, FunctionStatus::Paused, at)
            }
            MetaCommand::DeleteFunction {
                namespace,
                name,
                version,
            } => {
                let before = self.versions.len();
                self.versions.retain(|v| {
                    !(v.namespace == namespace
                        && v.name == name
                        && version.is_none_or(|n| n == v.version))
                });
                if self.versions_of(&namespace, &name).is_empty() {
                    self.triggers
                        .retain(|t| !(t.namespace == namespace && t.function == name));
                }
                if self.versions.len() < before {
                    Kind::Done
                } else {
                    Kind::Missing
                }
            }
            MetaCommand::InitCluster { .. }
            | MetaCommand::PutMember { .. }
            | MetaCommand::SetMemberState { .. }
            | MetaCommand::RemoveMember { .. }
            | MetaCommand::PutWorker { .. }
            | MetaCommand::RemoveWorker { .. }
            | MetaCommand::RemoveSilentWorker { .. }
            | MetaCommand::GrowDataGroups { .. }
            | MetaCommand::PlaceGroup { .. } => unreachable!(),
            MetaCommand::UpdateCanary { .. } => unreachable!("tests/canary.rs has its own model"),
        }
    }
}
