//! What a backup lacks, and how old its parts are. This is a file beside the manifest, so that older releases can
//! still restore the backup.

use std::collections::{BTreeMap, BTreeSet};

use orama_proto::{Namespace, Timestamp};
use serde::{Deserialize, Serialize};

/// Stored as JSON, so fields can be added.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Details {
    pub copies: BTreeMap<Namespace, CopyDetails>,
    /// The namespaces that could not be copied, and had no earlier copy.
    pub left_out: BTreeSet<Namespace>,
    /// Whether the platform's database could not be copied, so that the backup has an earlier copy or none.
    pub platform_failed: bool,
    /// Whether a chunk was already gone when the backup ended.
    #[serde(default)]
    pub lacked_chunks: bool,
    /// The members that had acknowledged changes which the cluster lacked.
    #[serde(default)]
    pub diverged: Vec<String>,
}

/// The details of one namespace's copy.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct CopyDetails {
    /// The start of the backup that made the copy.
    pub copied_at: Timestamp,
    /// The id of the cluster that it was copied from, if that reports one. A restored cluster has a new id.
    pub cluster_id: Option<String>,
    /// The version of the database just before it was copied, if the cluster reports one.
    pub database_version: Option<String>,
    /// The modules and files that the cluster could not read: their content ids, and their descriptions.
    pub lost: BTreeMap<String, String>,
}

impl CopyDetails {
    pub fn new(copied_at: Timestamp) -> Self {
        Self {
            copied_at,
            cluster_id: None,
            database_version: None,
            lost: BTreeMap::new(),
        }
    }
}
