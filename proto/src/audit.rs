//! Records of the audit log: as the metadata replicates them, and as the API returns them.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::command::MetaResponse;
use crate::function::FunctionVersion;
use crate::{Namespace, Timestamp};

/// The actor of a request with the admin token.
pub const OPERATOR: &str = "operator";
/// The actor of a change that the cluster makes by itself.
pub const SYSTEM: &str = "system";

/// A member joined the cluster.
pub const NODE_REGISTER: &str = "node.register";
/// A member was removed from the cluster.
pub const NODE_REMOVE: &str = "node.remove";
/// An API key was created.
pub const KEY_ISSUE: &str = "key.issue";

/// The default number of records per response.
pub const PAGE_DEFAULT: u32 = 50;
/// The maximum number of records per response.
pub const PAGE_MAX: u32 = 200;

/// Longest resource, label or user agent. Longer ones are truncated.
const TEXT_MAX_BYTES: usize = 512;
/// Longest value of a detail.
const DETAIL_MAX_BYTES: usize = 1024;

/// Whether an actor is the admin token or a named operator.
pub fn is_operator(actor: &str) -> bool {
    actor
        .strip_prefix(OPERATOR)
        .is_some_and(|rest| rest.is_empty() || rest.starts_with(':'))
}

/// The actor of a request with the token of a named operator.
pub fn operator_actor(name: &str) -> String {
    format!("{OPERATOR}:{name}")
}

/// Who did what. It never holds a credential, the value of a secret or SQL arguments.
///
/// It is stored with bincode and cannot gain fields, so put new information in `details`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AuditRecord {
    /// Unique across clusters, so that storing a record twice is harmless.
    pub id: String,
    pub at: Timestamp,
    /// `None` for a record about the cluster.
    pub namespace: Option<Namespace>,
    /// When that namespace was created, which distinguishes it from others of the same name.
    pub namespace_created_at: Timestamp,
    /// The id of an API key, or a word such as [`OPERATOR`].
    pub actor: String,
    /// The label of the API key, or the id of an end user.
    pub label: String,
    pub action: String,
    pub resource: String,
    /// The error code. Empty after a success.
    pub error: String,
    pub ip: String,
    pub user_agent: String,
    pub request_id: String,
    pub details: BTreeMap<String, String>,
}

impl AuditRecord {
    pub fn detail(&mut self, name: &str, value: impl ToString) {
        self.details.insert(name.to_owned(), value.to_string());
    }

    /// Completes a draft with a new id and the current time, and truncates the texts that a client chose.
    #[must_use]
    pub fn stamped(mut self) -> Self {
        let truncate = |text: &mut String, limit| text.truncate(text.floor_char_boundary(limit));
        self.id = crate::time_ordered_id();
        self.at = Timestamp::now();
        for text in [&mut self.label, &mut self.resource, &mut self.user_agent] {
            truncate(text, TEXT_MAX_BYTES);
        }
        for value in self.details.values_mut() {
            truncate(value, DETAIL_MAX_BYTES);
        }
        self
    }

    /// The records to store for a command's response: none if nothing changed, one per new function version, or else
    /// just this record. Every replica computes this, so the logic must never change.
    pub fn for_response(self, response: &MetaResponse) -> Vec<Self> {
        let for_version = |(index, version): (usize, &FunctionVersion)| {
            let mut record = Self {
                id: format!("{}-{index}", self.id),
                resource: version.name.to_string(),
                ..self.clone()
            };
            record.detail("version", version.version);
            record.detail("module", version.wasm_cid);
            record
        };
        match response {
            MetaResponse::Unchanged | MetaResponse::Rejected(_) => Vec::new(),
            MetaResponse::Version(version) => vec![for_version((0, version))],
            MetaResponse::Versions(all) if all.is_empty() => vec![self],
            MetaResponse::Versions(all) => all.iter().enumerate().map(for_version).collect(),
            MetaResponse::Done => vec![self],
        }
    }
}

/// A record of the audit log.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AuditEvent {
    /// The unique id of the record.
    pub id: String,
    /// Its position in the log, for the parameters `before` and `after`. Positions increase, with gaps.
    pub sequence: u64,
    /// When it happened.
    pub created_at: Timestamp,
    /// The namespace. Empty in a record about the cluster.
    pub namespace: String,
    /// The id of an API key, `operator:NAME`, `operator` for the admin token, `system`, `user` or `anonymous`.
    pub actor: String,
    /// The label of the API key, or the id of the end user.
    pub actor_label: String,
    /// What was done, such as `secret.delete`.
    pub action: String,
    /// What it was done to, such as the name of the secret.
    pub resource: String,
    /// `success` or `failure`.
    pub result: String,
    /// The error code of a failure.
    pub error: String,
    /// The client's address.
    pub ip: String,
    /// The client's `User-Agent` header.
    pub user_agent: String,
    /// The id of the request.
    pub request_id: String,
    /// Details such as a version number, as the text of a JSON object. Empty if there are none.
    pub metadata: String,
}

/// The response to `GET /v1/audit`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AuditPage {
    /// The namespace. Empty if the records are those of the whole cluster.
    pub namespace: String,
    /// The records: newest first, or oldest first with `after`.
    pub events: Vec<AuditEvent>,
    /// The number of records in this response.
    pub count: usize,
    /// Present if more records match. Pass it as `before`, or as `after` if the request had `after`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<u64>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn client_strings_are_truncated_at_char_boundaries() {
        let long = "€".repeat(1000);
        let mut draft = AuditRecord {
            label: long.clone(),
            resource: long.clone(),
            user_agent: long.clone(),
            ..AuditRecord::default()
        };
        draft.detail("value", long);
        let record = draft.clone().stamped();
        for text in [&record.label, &record.resource, &record.user_agent] {
            assert_eq!(*text, "€".repeat(TEXT_MAX_BYTES / 3));
        }
        assert_eq!(record.details["value"], "€".repeat(DETAIL_MAX_BYTES / 3));
        assert_ne!(record.id, draft.stamped().id);
    }
}
