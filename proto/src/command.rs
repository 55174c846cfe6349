//! The commands that the metadata group replicates, and their results.
//!
//! A command contains everything that its effect depends on: the proposer chooses times, identifiers and ciphertext, so
//! that every replica reaches the same state. A command is either applied completely, or rejected without changing
//! anything.

use serde::{Deserialize, Serialize};

use crate::audit::AuditRecord;
use crate::credentials::CredentialCommand;
use crate::function::{FunctionOptions, FunctionSpec, FunctionVersion};
use crate::sealed::{SealedValue, WrappedKey};
use crate::topology::{ClusterId, Member, NodeState, Placement, Release};
use crate::trigger::{NewTrigger, TriggerRecord};
use crate::{
    ContentId, FunctionName, GroupId, KeyLimits, Namespace, NodeId, RequestId, SecretName,
    Timestamp,
};

/// The version of [`MetaEnvelope`] and everything in it, as stored in the log.
pub const COMMAND_VERSION: u8 = 1;

/// The name prefix of the settings that keep a version from being pruned.
pub const PIN_PREFIX: &str = "pin.";

/// A command with its request and time, for tracing.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MetaEnvelope {
    /// The request that caused it.
    pub request_id: RequestId,
    /// The time by the proposer's clock.
    pub at: Timestamp,
    pub command: MetaCommand,
}

/// A change to the metadata.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum MetaCommand {
    /// Creates the cluster's own keys. Returns `Unchanged` if they already exist.
    InitPlatformKeys {
        /// The wrapped keys.
        sealed: WrappedKey,
    },
    /// Creates a namespace. Fails with `Exists` if the name is taken.
    CreateNamespace {
        namespace: Namespace,
        /// The namespace's wrapped data key.
        data_key: WrappedKey,
    },
    /// Removes a namespace with everything in it.
    DeleteNamespace { namespace: Namespace },
    /// Adds an API key.
    CreateApiKey {
        /// The record, which does not have the key itself.
        key: ApiKeyRecord,
    },
    /// Removes an API key and its descendants.
    RevokeApiKey {
        namespace: Namespace,
        key_id: String,
    },
    /// Adds the next version of a function, together with everything that belongs to it.
    DeployFunction {
        namespace: Namespace,
        name: FunctionName,
        /// The function's id, used if the name is new.
        new_function_id: String,
        wasm_cid: ContentId,
        wasm_bytes: u64,
        spec: FunctionSpec,
        /// The principal that deploys.
        created_by: String,
    },
    /// Copies an earlier version as the newest one.
    RollbackFunction {
        namespace: Namespace,
        name: FunctionName,
        /// The version to copy.
        to: u64,
        /// The principal that asks for it.
        created_by: String,
    },
    /// Enables or disables every version of a function.
    SetFunctionEnabled {
        namespace: Namespace,
        name: FunctionName,
        enabled: bool,
    },
    /// Deletes one version, or the function.
    DeleteFunction {
        namespace: Namespace,
        name: FunctionName,
        /// The version; `None` for all.
        version: Option<u64>,
    },
    /// Stores a secret. Fails with `Conflict` once the data key has rotated: use [`CredentialCommand::PutSealed`].
    PutSecret {
        namespace: Namespace,
        name: SecretName,
        value: SealedValue,
    },
    DeleteSecret {
        namespace: Namespace,
        name: SecretName,
    },
    /// Replaces a namespace's wrapped data key, in a rotation of the master key or of the data key itself.
    RewrapDataKey {
        namespace: Namespace,
        /// The current wrapping. Fails with `Conflict` when it has changed.
        replaces: WrappedKey,
        data_key: WrappedKey,
    },
    /// Replaces the platform's wrapped keys, in a rotation of the master key or of a signing key.
    RewrapPlatformKeys {
        /// The current wrapping. Fails with `Conflict` when it has changed.
        replaces: WrappedKey,
        sealed: WrappedKey,
    },
    /// Sets the cluster's id and the number of its data groups. Returns `Unchanged` when it has an id.
    InitCluster {
        cluster: ClusterId,
        /// The number of data groups at first.
        data_groups: u32,
        /// How many voters `meta` must have before the cluster is used for the first time.
        first_voters: u32,
    },
    /// Adds a member or updates its record. Returns `Unchanged` if nothing differs. Fails with `Exists` if another
    /// member has the name, unless `replaces` names that member. The state and the joining time of an existing member
    /// do not change.
    PutMember {
        member: Member,
        /// A lost member of the same name. It is removed, and the new member replaces it in every placement. Passing
        /// the member's own id makes the command update-only, so it cannot add back a member that was just removed.
        replaces: Option<NodeId>,
    },
    /// Sets a member's desired state. Leaving is final, and at least one member must remain.
    SetMemberState { node: NodeId, state: NodeState },
    /// Removes a member. Fails with `Conflict` while a placement names it.
    RemoveMember { node: NodeId },
    /// Sets the replicas of a data group. Fails with `Conflict` when the epoch has changed.
    PlaceGroup {
        group: GroupId,
        placement: Placement,
        /// The epoch of the topology on which the decision was based.
        epoch: u64,
    },
    /// Deploys a function with options and triggers, which `DeployFunction` has no fields for.
    DeployFunctionWith {
        /// A `DeployFunction`, or a `RollbackFunction`.
        deploy: Box<MetaCommand>,
        /// See [`crate::function::FunctionOptions::text`].
        options: String,
        /// The triggers that the function has after this. Existing ones with the same source are kept. `None`
        /// changes nothing.
        triggers: Option<Vec<NewTrigger>>,
    },
    /// Adds a trigger. Returns `Unchanged` when the function has one with the same source.
    AddTrigger {
        /// The trigger. Its function must exist.
        trigger: TriggerRecord,
    },
    DeleteTrigger {
        namespace: Namespace,
        /// The function that the trigger must belong to.
        function: FunctionName,
        /// The trigger's id.
        id: String,
    },
    /// Stores a setting that the platform keeps for a namespace. Tenants cannot see it by this name. An encrypted
    /// setting is rejected like `PutSecret`.
    PutSetting {
        namespace: Namespace,
        name: SecretName,
        value: SealedValue,
    },
    /// Removes such a setting. Returns `Unchanged` when there is none.
    DeleteSetting {
        namespace: Namespace,
        name: SecretName,
    },
    /// Restores a version from a backup, with its number, times and status. Fails with `Exists` if the function has a
    /// version with this number.
    RestoreVersion {
        /// The version, without the settings in `options`.
        version: Box<FunctionVersion>,
        /// See [`crate::function::FunctionOptions::text`].
        options: String,
        /// The number that the function's next version must have at least.
        next_version: u64,
    },
    /// Disables every version of a function. Unlike with `SetFunctionEnabled`, its events stay queued.
    PauseFunction {
        namespace: Namespace,
        name: FunctionName,
    },
    /// Publishes versions of several functions of one namespace atomically.
    PublishTogether {
        namespace: Namespace,
        /// The expected latest version of each function; 0 means that the function must not exist. The command fails
        /// with `Conflict` on a mismatch.
        expected: Vec<(FunctionName, u64)>,
        /// Commands that deploy, roll back or delete a function. Here a rollback keeps a function disabled, and deleting
        /// the whole function fails during a canary.
        versions: Vec<MetaCommand>,
    },
    /// Adds a worker, or updates its record. Names of workers need not be unique.
    PutWorker { worker: Member },
    /// Removes a worker. Returns `Unchanged` when there is none.
    RemoveWorker { node: NodeId },
    /// Applies a command and, if it changes anything, adds its records to the audit outbox.
    Audited {
        command: Box<MetaCommand>,
        /// See [`AuditRecord::for_response`].
        record: Box<AuditRecord>,
    },
    /// Removes records from the audit outbox after they were stored. Returns `Unchanged` when they are gone already.
    DrainAuditOutbox {
        /// The position of the last record to remove.
        through: u64,
    },
    /// Replaces the limits of namespaces that do not override them.
    SetDefaultLimits {
        /// See [`crate::quotas::NamespaceLimits::text`].
        limits: String,
    },
    /// Raises the total number of data groups, and the number that accept new namespaces. Neither ever decreases. Fails
    /// with `Conflict` if a group to open is not formed, or a node is too old.
    GrowDataGroups { total: u32, open: u32 },
    /// Changes the percentage of a running canary, or ends it. Returns `Unchanged` if it has already ended that way.
    UpdateCanary(CanaryUpdate),
    /// Changes operators, API keys, revocations or encrypted values.
    Credentials(CredentialCommand),
    /// Like `CreateNamespace`, in the state `restoring`, so that no interrupted restore looks complete.
    BeginRestore {
        namespace: Namespace,
        data_key: WrappedKey,
    },
    /// Applies a command only to the namespace that was created at this time. Fails with `Missing` otherwise.
    InNamespace {
        namespace: Namespace,
        created_at: Timestamp,
        command: Box<MetaCommand>,
    },
    /// Like `RemoveWorker`, and remembers that the worker may still be running.
    RemoveSilentWorker { node: NodeId },
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CanaryUpdate {
    pub namespace: Namespace,
    pub name: FunctionName,
    pub version: u64,
    /// The version's options with the new state. The proposer writes the text, so all releases store the same bytes.
    pub options: String,
    /// As in `DeployFunctionWith`.
    pub triggers: Option<Vec<NewTrigger>>,
}

impl MetaCommand {
    /// The existing namespace that the command changes.
    pub fn namespace(&self) -> Option<&Namespace> {
        match self {
            Self::DeleteNamespace { namespace }
            | Self::RevokeApiKey { namespace, .. }
            | Self::DeployFunction { namespace, .. }
            | Self::RollbackFunction { namespace, .. }
            | Self::SetFunctionEnabled { namespace, .. }
            | Self::DeleteFunction { namespace, .. }
            | Self::PutSecret { namespace, .. }
            | Self::DeleteSecret { namespace, .. }
            | Self::RewrapDataKey { namespace, .. }
            | Self::DeleteTrigger { namespace, .. }
            | Self::PutSetting { namespace, .. }
            | Self::DeleteSetting { namespace, .. }
            | Self::PauseFunction { namespace, .. }
            | Self::PublishTogether { namespace, .. }
            | Self::InNamespace { namespace, .. } => Some(namespace),
            Self::CreateApiKey { key } => Some(&key.namespace),
            Self::AddTrigger { trigger } => Some(&trigger.namespace),
            Self::RestoreVersion { version, .. } => Some(&version.namespace),
            Self::UpdateCanary(update) => Some(&update.namespace),
            Self::Credentials(command) => command.namespace(),
            Self::DeployFunctionWith {
                deploy: command, ..
            }
            | Self::Audited { command, .. } => command.namespace(),
            Self::InitPlatformKeys { .. }
            | Self::RewrapPlatformKeys { .. }
            | Self::CreateNamespace { .. }
            | Self::BeginRestore { .. }
            | Self::InitCluster { .. }
            | Self::PutMember { .. }
            | Self::SetMemberState { .. }
            | Self::RemoveMember { .. }
            | Self::PlaceGroup { .. }
            | Self::PutWorker { .. }
            | Self::RemoveWorker { .. }
            | Self::RemoveSilentWorker { .. }
            | Self::DrainAuditOutbox { .. }
            | Self::SetDefaultLimits { .. }
            | Self::GrowDataGroups { .. } => None,
        }
    }

    /// The function that this command rolls back.
    pub fn rolled_back(&self) -> Option<&FunctionName> {
        match self {
            Self::RollbackFunction { name, .. } => Some(name),
            Self::DeployFunctionWith { deploy, .. } => deploy.rolled_back(),
            _ => None,
        }
    }

    /// The release that every member and worker must run before the command is proposed.
    pub fn since(&self) -> Release {
        match self {
            Self::PublishTogether { versions, .. } => {
                let releases = versions.iter().map(|command| match command {
                    Self::DeleteFunction { .. } => Release::V0_4,
                    _ if command.rolled_back().is_some() => Release::V0_4,
                    _ => command.since(),
                });
                releases.max().unwrap_or(Release::OLDEST)
            }
            Self::DeployFunctionWith { options, .. } | Self::RestoreVersion { options, .. } => {
                FunctionOptions::read(options.clone()).since()
            }
            Self::Audited { command, .. } | Self::InNamespace { command, .. } => command.since(),
            _ => Release::OLDEST,
        }
    }
}

/// An API key as it is stored, with a hash of the key instead of the key itself.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ApiKeyRecord {
    /// The public id, which lists and logs show. It encodes the key's scopes and expiry.
    pub id: String,
    /// The namespace that the key belongs to.
    pub namespace: Namespace,
    /// The HMAC-SHA-256 of the key with the platform's pepper.
    pub hash: [u8; 32],
    /// A human-readable label.
    pub label: String,
    pub created_at: Timestamp,
}

impl ApiKeyRecord {
    pub fn limits(&self) -> KeyLimits {
        KeyLimits::from_id(&self.id)
    }
}

/// The result of applying a command.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum MetaResponse {
    Done,
    /// The state was already as requested.
    Unchanged,
    /// A new version was created.
    Version(Box<FunctionVersion>),
    /// The command was rejected and nothing changed.
    Rejected(MetaRejection),
    /// New versions were created, in the order of the command.
    Versions(Vec<FunctionVersion>),
}

/// Why a command was rejected.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum MetaRejection {
    /// Something that the command names does not exist.
    #[error("{what} {name:?} does not exist")]
    Missing {
        /// namespace, function, version, secret or API key.
        what: String,
        name: String,
    },
    /// Something that the command creates exists already.
    #[error("{what} {name:?} exists already")]
    Exists {
        /// namespace or API key.
        what: String,
        name: String,
    },
    /// Something has changed since the proposer read it.
    #[error("{what} changed meanwhile")]
    Conflict {
        /// What changed.
        what: String,
    },
    /// A limit is reached.
    #[error("{what}: the limit is {limit}")]
    LimitReached {
        /// What is limited.
        what: String,
        limit: u64,
    },
    /// The command breaks a rule of canary releases.
    #[error("{0}")]
    Canary(String),
    /// An API key may not create this key.
    #[error(
        "an API key needs the scope `keys`, and cannot create a key that has more scopes or expires later"
    )]
    ExceedsParent,
}
