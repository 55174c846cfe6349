//! Derives the namespace, resource and details of each command's audit record.

use orama_proto::audit::{AuditRecord, KEY_ISSUE, NODE_REGISTER, NODE_REMOVE, SYSTEM};
use orama_proto::command::{ApiKeyRecord, MetaCommand};
use orama_proto::credentials::{CredentialCommand, SealedSlot};
use orama_proto::domain::Domain;
use orama_proto::function::FunctionOptions;
use orama_proto::topology::Topology;
use orama_proto::{Namespace, SecretName};

use super::catalog::{Catalog, NamespaceContents};

/// Internal settings that the platform changes while it handles a request. They are not audited.
const BOOKKEEPING: [&str; 3] = ["durable-objects", "events", "files"];

/// Completes a request's draft audit record for a command. Returns `None` if the command is not audited.
pub(super) fn request_record(
    catalog: &Catalog,
    command: &MetaCommand,
    mut record: AuditRecord,
) -> Option<AuditRecord> {
    use MetaCommand as C;
    let (namespace, resource) = match command {
        C::CreateNamespace { namespace, .. }
        | C::BeginRestore { namespace, .. }
        | C::DeleteNamespace { namespace }
        | C::RewrapDataKey { namespace, .. } => (namespace, namespace.to_string()),
        C::CreateApiKey { key } => {
            add_new_key(&mut record, key);
            (&key.namespace, key.id.clone())
        }
        C::RevokeApiKey { namespace, key_id } => {
            if let Some(contents) = catalog.contents(namespace) {
                add_revoked_key(&mut record, contents, key_id);
            }
            (namespace, key_id.clone())
        }
        C::Credentials(command) => return credentials_record(catalog, command, record),
        C::DeployFunctionWith {
            deploy, options, ..
        } => {
            add_canary(&mut record, options);
            return request_record(catalog, deploy, record);
        }
        C::UpdateCanary(update) => {
            record.detail("version", update.version);
            add_canary(&mut record, &update.options);
            (&update.namespace, update.name.to_string())
        }
        // Each new version in the response gets a copy of the record, with its own name.
        C::PublishTogether { versions, .. } => {
            let add = |record, command| request_record(catalog, command, record);
            return versions.iter().try_fold(record, add);
        }
        C::RestoreVersion { version, .. } => (&version.namespace, version.name.to_string()),
        C::DeployFunction {
            namespace, name, ..
        }
        | C::SetFunctionEnabled {
            namespace, name, ..
        }
        | C::PauseFunction { namespace, name } => (namespace, name.to_string()),
        C::RollbackFunction {
            namespace,
            name,
            to,
            ..
        } => {
            record.detail("copy_of", to);
            (namespace, name.to_string())
        }
        C::DeleteFunction {
            namespace,
            name,
            version,
        } => {
            if let Some(version) = version {
                record.detail("version", version);
            }
            (namespace, name.to_string())
        }
        C::AddTrigger { trigger } => {
            record.detail("trigger", &trigger.id);
            record.detail("source", trigger.source.as_str());
            (&trigger.namespace, trigger.function.to_string())
        }
        C::DeleteTrigger {
            namespace,
            function,
            id,
        } => {
            record.detail("trigger", id);
            (namespace, function.to_string())
        }
        C::PutSecret {
            namespace, name, ..
        }
        | C::DeleteSecret { namespace, name } => (namespace, name.to_string()),
        C::PutSetting {
            namespace,
            name,
            value,
        } => {
            // Record only unencrypted values (they have no nonce), such as access rules and limits.
            let text = str::from_utf8(&value.ciphertext).unwrap_or_default();
            if value.nonce.is_empty() && !text.is_empty() {
                record.detail("value", text);
            }
            (namespace, setting_resource(namespace, name, &record)?)
        }
        C::DeleteSetting { namespace, name } => {
            (namespace, setting_resource(namespace, name, &record)?)
        }
        C::SetMemberState { node, state } => {
            if let Some(member) = catalog.topology.nodes.get(node) {
                record.resource.clone_from(&member.name);
            }
            record.detail("id", node);
            record.detail("state", state.as_str());
            return Some(record);
        }
        C::SetDefaultLimits { limits } => {
            record.detail("value", limits);
            return Some(record);
        }
        C::GrowDataGroups { total, .. } => {
            record.detail("count", total);
            return Some(record);
        }
        C::RewrapPlatformKeys { .. } => return Some(record),
        // No request proposes these.
        C::InitPlatformKeys { .. }
        | C::InitCluster { .. }
        | C::PutMember { .. }
        | C::RemoveMember { .. }
        | C::PlaceGroup { .. }
        | C::PutWorker { .. }
        | C::RemoveWorker { .. }
        | C::RemoveSilentWorker { .. }
        | C::Audited { .. }
        | C::InNamespace { .. }
        | C::DrainAuditOutbox { .. } => return None,
    };
    record.namespace = Some(namespace.clone());
    record.resource = resource;
    Some(record)
}

fn credentials_record(
    catalog: &Catalog,
    command: &CredentialCommand,
    mut record: AuditRecord,
) -> Option<AuditRecord> {
    use CredentialCommand as C;
    let (namespace, resource) = match command {
        C::IssueApiKey { key, origin } => {
            add_new_key(&mut record, key);
            if let Some(parent) = &origin.parent {
                record.detail("parent", parent);
            }
            (Some(&key.namespace), key.id.clone())
        }
        C::RevokeLeakedKey { namespace, key_id } => {
            record.detail("leaked", true);
            if let Some(contents) = catalog.contents(namespace)
                && let Some(key) = contents.key_like(key_id)
            {
                add_revoked_key(&mut record, contents, &key.id);
            }
            (Some(namespace), key_id.clone())
        }
        C::RevokeIssued { namespace, .. } | C::RestoreRevocations { namespace, .. } => {
            (Some(namespace), namespace.to_string())
        }
        C::CreateOperator(operator) => {
            let scopes: Vec<_> = operator.scopes.iter().map(|it| it.as_str()).collect();
            record.detail("scopes", scopes.join(" "));
            if let Some(expiry) = operator.expires_at {
                record.detail("expires_at", expiry);
            }
            (None, operator.name.clone())
        }
        C::RevokeOperator { name } => (None, name.clone()),
        // Encrypting a value again does not change it. The rotation has its own records.
        C::PutSealed {
            replaces: Some(_), ..
        } => return None,
        C::PutSealed {
            namespace,
            slot,
            name,
            ..
        } => {
            let resource = match slot {
                SealedSlot::Secret => name.to_string(),
                SealedSlot::Setting => setting_resource(namespace, name, &record)?,
            };
            (Some(namespace), resource)
        }
    };
    record.namespace = namespace.cloned();
    record.resource = resource;
    Some(record)
}

fn add_new_key(record: &mut AuditRecord, key: &ApiKeyRecord) {
    // Override the request's action, because creating a namespace also issues its first key.
    record.action = KEY_ISSUE.to_owned();
    record.detail("label", &key.label);
}

fn add_revoked_key(record: &mut AuditRecord, contents: &NamespaceContents, id: &str) {
    if let Some(key) = contents.keys.get(id) {
        record.detail("label", &key.label);
    }
    let descendants = contents.descendants(id);
    if !descendants.is_empty() {
        record.detail("descendants", descendants.join(" "));
    }
}

fn add_canary(record: &mut AuditRecord, options: &str) {
    if let Some(canary) = FunctionOptions::read(options.to_owned()).canary() {
        record.detail("canary", canary.percent);
    }
}

/// The resource name to audit for a changed setting, or `None` if it is not audited. The setting's own name is not
/// used, because it is internal.
fn setting_resource(
    namespace: &Namespace,
    name: &SecretName,
    draft: &AuditRecord,
) -> Option<String> {
    match Domain::from_setting(name) {
        _ if BOOKKEEPING.contains(&name.as_str()) || super::pins::pinned(name).is_some() => None,
        Some(domain) => Some(domain.to_string()),
        None if draft.resource.is_empty() => Some(namespace.to_string()),
        None => Some(draft.resource.clone()),
    }
}

/// The record of a command outside any request: a member that joins a formed cluster, or that is removed.
pub(super) fn membership_record(topology: &Topology, command: &MetaCommand) -> Option<AuditRecord> {
    let (action, member) = match command {
        MetaCommand::PutMember { member, .. } if !topology.knows(member.id) => {
            (NODE_REGISTER, member)
        }
        MetaCommand::RemoveMember { node } => (NODE_REMOVE, topology.nodes.get(node)?),
        _ => return None,
    };
    if topology.groups.is_empty() {
        return None;
    }
    let mut record = AuditRecord {
        actor: SYSTEM.to_owned(),
        action: action.to_owned(),
        resource: member.name.clone(),
        ..AuditRecord::default()
    };
    record.detail("id", member.id);
    record.detail("addresses", member.addresses.join(" "));
    Some(record)
}
