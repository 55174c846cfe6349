//! The replicated metadata: proposing changes, reading from local memory.
//!
//! A change goes through the Raft group `meta`, and is applied to the catalog: the decoded state in memory that serves
//! all reads. `keys` defines the stored format, and `apply` the effects of commands. The consensus layer provides
//! durability.

mod api_keys;
mod apply;
mod audit_outbox;
mod audit_scope;
mod audit_subject;
mod canary;
mod catalog;
mod data_groups;
mod domains;
mod functions;
#[cfg(test)]
mod golden_tests;
mod keys;
mod machine;
#[cfg(test)]
mod model;
mod namespaces;
mod operators;
mod pins;
mod queries;
mod quotas;
#[cfg(test)]
mod random_commands;
pub(crate) mod recovered;
mod restore;
mod resync;
mod revocations;
mod sealed;
mod silent_workers;
mod size;
mod store;
#[cfg(test)]
mod tests;
mod topology;
mod triggers;

use orama_proto::command::{MetaCommand, MetaRejection};
use orama_proto::credentials::CredentialCommand;
use orama_proto::sealed::WrappedKey;
use orama_proto::topology::Release;
use orama_proto::{Namespace, Timestamp};

pub use audit_scope::{AuditScope, RequestAudit};
pub use catalog::{Trigger, TriggerKinds};
pub(crate) use machine::MetaMachine;
pub use pins::pin_setting;
pub use quotas::LimitedNamespace;
pub use restore::{OFFLINE, PAUSED, PAUSED_IN_BACKUP, RESTORING};
pub use resync::{NotCaughtUp, Resync};
pub use size::SizeLimits;
pub use store::MetaStore;

/// A change failed, or its outcome is unknown.
#[derive(Debug, thiserror::Error)]
pub enum ProposeError {
    /// The state machine rejected the command, and nothing changed.
    #[error(transparent)]
    Rejected(#[from] MetaRejection),
    /// There is no leader now; nothing was proposed.
    #[error("the metadata group has no leader")]
    NoLeader,
    /// The disk is full; nothing was acknowledged.
    #[error("the disk that holds the Raft log is full")]
    Full,
    /// The group has stopped after a storage fault and must be restarted.
    #[error("the metadata group has stopped: {0}")]
    Stopped(String),
    /// The leader did not respond, so the change may or may not have been applied.
    #[error("the outcome of the change is unknown: {0}")]
    Unknown(String),
    /// Nodes with an older release could not decode the command, or would ignore it.
    #[error("the cluster has nodes of an older release than {0}")]
    UpgradeRequired(Release),
    /// Too many audit records wait for the platform's database; nothing was proposed.
    #[error("the audit outbox is full")]
    AuditBacklog,
    /// The command exceeds the size limit of a log entry.
    #[error("the change has {bytes} bytes, the limit is {limit}")]
    TooLarge { bytes: usize, limit: usize },
}

/// The local metadata could not be confirmed to be up to date; reads may be stale.
#[derive(Debug, thiserror::Error)]
pub enum ConfirmError {
    /// No leader responded in time.
    #[error("no leader of the metadata group could be reached in time")]
    NoLeader,
    /// The group has stopped on this node.
    #[error("the metadata group has stopped: {0}")]
    Stopped(String),
}

/// A namespace as the state machine holds it.
#[derive(Debug, Clone)]
pub struct NamespaceEntry {
    pub name: Namespace,
    pub data_key: WrappedKey,
    /// The creation time by the proposer's clock, but later than that of every deleted namespace. It distinguishes
    /// namespaces that reuse a name.
    pub created_at: Timestamp,
}

/// A command's name, for logs.
fn command_name(command: &MetaCommand) -> &'static str {
    match command {
        MetaCommand::InitPlatformKeys { .. } => "InitPlatformKeys",
        MetaCommand::CreateNamespace { .. } => "CreateNamespace",
        MetaCommand::BeginRestore { .. } => "BeginRestore",
        MetaCommand::DeleteNamespace { .. } => "DeleteNamespace",
        MetaCommand::CreateApiKey { .. } => "CreateApiKey",
        MetaCommand::RevokeApiKey { .. } => "RevokeApiKey",
        MetaCommand::DeployFunction { .. } => "DeployFunction",
        MetaCommand::RollbackFunction { .. } => "RollbackFunction",
        MetaCommand::SetFunctionEnabled { .. } => "SetFunctionEnabled",
        MetaCommand::DeleteFunction { .. } => "DeleteFunction",
        MetaCommand::PutSecret { .. } => "PutSecret",
        MetaCommand::DeleteSecret { .. } => "DeleteSecret",
        MetaCommand::RewrapDataKey { .. } => "RewrapDataKey",
        MetaCommand::RewrapPlatformKeys { .. } => "RewrapPlatformKeys",
        MetaCommand::InitCluster { .. } => "InitCluster",
        MetaCommand::PutMember { .. } => "PutMember",
        MetaCommand::SetMemberState { .. } => "SetMemberState",
        MetaCommand::RemoveMember { .. } => "RemoveMember",
        MetaCommand::PlaceGroup { .. } => "PlaceGroup",
        MetaCommand::DeployFunctionWith { .. } => "DeployFunctionWith",
        MetaCommand::AddTrigger { .. } => "AddTrigger",
        MetaCommand::DeleteTrigger { .. } => "DeleteTrigger",
        MetaCommand::PutSetting { .. } => "PutSetting",
        MetaCommand::DeleteSetting { .. } => "DeleteSetting",
        MetaCommand::RestoreVersion { .. } => "RestoreVersion",
        MetaCommand::PauseFunction { .. } => "PauseFunction",
        MetaCommand::PublishTogether { .. } => "PublishTogether",
        MetaCommand::PutWorker { .. } => "PutWorker",
        MetaCommand::RemoveWorker { .. } => "RemoveWorker",
        MetaCommand::RemoveSilentWorker { .. } => "RemoveSilentWorker",
        MetaCommand::SetDefaultLimits { .. } => "SetDefaultLimits",
        MetaCommand::GrowDataGroups { .. } => "GrowDataGroups",
        MetaCommand::UpdateCanary(_) => "UpdateCanary",
        MetaCommand::Credentials(command) => match command {
            CredentialCommand::IssueApiKey { .. } => "IssueApiKey",
            CredentialCommand::RevokeLeakedKey { .. } => "RevokeLeakedKey",
            CredentialCommand::RevokeIssued { .. } => "RevokeIssued",
            CredentialCommand::RestoreRevocations { .. } => "RestoreRevocations",
            CredentialCommand::CreateOperator(_) => "CreateOperator",
            CredentialCommand::RevokeOperator { .. } => "RevokeOperator",
            CredentialCommand::PutSealed { .. } => "PutSealed",
        },
        MetaCommand::Audited { command, .. } | MetaCommand::InNamespace { command, .. } => {
            command_name(command)
        }
        MetaCommand::DrainAuditOutbox { .. } => "DrainAuditOutbox",
    }
}
