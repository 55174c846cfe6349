//! Response bodies for warnings about a cluster.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::Timestamp;

/// The response to `GET /v1/admin/warnings`.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct WarningList {
    /// The worst problem, or a sentence that says that the cluster is healthy.
    pub summary: String,
    /// When the last complete backup of the whole cluster started; null if there is none, or if it cannot be read now.
    pub last_backup_at: Option<Timestamp>,
    /// Problems, worst first, followed by notes.
    pub warnings: Vec<Warning>,
}

/// Something about the cluster that the operator should know.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct Warning {
    /// The kind of warning, for programs, such as `BACKUP` or `NO_LEADER`.
    pub code: String,
    /// Whether the operator must act.
    pub severity: Severity,
    /// The finding.
    pub message: String,
    /// What to do about it.
    pub advice: String,
    /// The command that the advice refers to, if there is one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub command: Option<String>,
}

/// A `problem` needs action, and a `note` may be intended.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "lowercase")]
pub enum Severity {
    Problem,
    Note,
}
