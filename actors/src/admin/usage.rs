//! Disk usage by namespace.

use orama_proto::api::{NamespaceUsage, UsageList};
use orama_proto::{ApiError, RequestId};

use super::Admin;
use crate::errors;

impl Admin {
    /// The disk usage of each namespace, largest first. Replicated data counts once. Invocation records are not
    /// replicated, and are summed over all nodes.
    pub async fn usage(&self, request_id: &RequestId) -> Result<UsageList, ApiError> {
        let records = self.gather.sizes(&self.cluster).await;
        let (records, silent) = records.map_err(|error| errors::journal(&error))?;
        let (stored, _) = self.storage_usage.measure(request_id).await;
        let mut namespaces: Vec<NamespaceUsage> = stored
            .into_iter()
            .map(|size| NamespaceUsage {
                database_bytes: size.database_bytes,
                file_bytes: size.file_bytes,
                module_bytes: size.module_bytes,
                record_bytes: records.get(&size.id.namespace).copied().unwrap_or(0),
                name: size.id.namespace.into(),
            })
            .collect();
        namespaces.sort_by(|a, b| (b.total(), &a.name).cmp(&(a.total(), &b.name)));
        Ok(UsageList {
            count: namespaces.len(),
            namespaces,
            silent,
        })
    }
}
