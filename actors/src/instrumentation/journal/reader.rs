//! Queries the invocation records of all members.

use std::collections::HashMap;
use std::sync::Arc;

use orama_cluster::Cluster;
use orama_proto::api::LogsPage;
use orama_proto::invocation::first_id_at;
use orama_proto::journal::{FunctionCalls, JournalQuery, JournalRange, UsedResource};
use orama_proto::limits::LOGS_MAX;
use orama_proto::{ApiError, FunctionName, Namespace, Timestamp, boxed_future};

use super::Gather;
use crate::errors;
use crate::metadata::{Metadata, record_start};

pub struct LogReader {
    pub(crate) cluster: Cluster,
    pub(crate) meta: Metadata,
    pub(crate) gather: Arc<Gather>,
}

impl LogReader {
    /// Peers keep records by name, so a node that has missed a deletion must not reach those of a later namespace.
    async fn check_current(&self, namespace: &Namespace) -> Result<(), ApiError> {
        if !self.cluster.linked().is_empty() && !self.cluster.progress().is_quorum_faulty() {
            self.meta.try_to_confirm().await;
        }
        self.meta.check_not_deleted(namespace)
    }

    /// Deletes records of invocations on every member. Returns how many, and the names of members that did not
    /// respond and may still have them.
    #[boxed_future]
    pub async fn delete(&self, range: JournalRange) -> Result<(u64, Vec<String>), ApiError> {
        self.check_current(&range.namespace).await?;
        let deleted = self.gather.delete(&self.cluster, range).await;
        deleted.map_err(|error| errors::journal(&error))
    }

    /// The invocation statistics of a namespace's functions for the last day, and the names of unresponsive members.
    #[boxed_future]
    pub async fn calls(
        &self,
        namespace: &Namespace,
    ) -> Result<(HashMap<FunctionName, FunctionCalls>, Vec<String>), ApiError> {
        let calls = self.gather.calls(&self.cluster, namespace).await;
        calls.map_err(|error| errors::journal(&error))
    }

    /// When a namespace last used its functions, secrets and files, and the names of unresponsive members.
    #[boxed_future]
    pub async fn uses(
        &self,
        namespace: &Namespace,
    ) -> Result<(HashMap<UsedResource, Timestamp>, Vec<String>), ApiError> {
        let uses = self.gather.uses(&self.cluster, namespace).await;
        let (mut uses, silent) = uses.map_err(|error| errors::journal(&error))?;
        // Drop entries of a deleted namespace that had the same name.
        let created_at = record_start::of(&self.meta, namespace);
        uses.retain(|_, at| Some(*at) >= created_at);
        Ok((uses, silent))
    }

    /// The invocation records of all members that respond. They include every invocation that completed before this
    /// call.
    #[boxed_future]
    pub async fn query(&self, mut query: JournalQuery) -> Result<LogsPage, ApiError> {
        query.limit = query.limit.min(LOGS_MAX);
        // A new namespace must not show records of an earlier one with the same name, which a node that was
        // offline may still have on disk.
        let created_at = record_start::of(&self.meta, &query.namespace);
        let first_id = created_at.map(|at| first_id_at(at.0 / 1_000));
        query.after = query.after.max(first_id);
        let namespace = query.namespace.clone();
        let gathered = self.gather.logs(&self.cluster, query).await;
        self.check_current(&namespace).await?;
        let (page, silent) = gathered.map_err(|error| errors::journal(&error))?;
        Ok(LogsPage {
            count: page.records.len(),
            invocations: page.records,
            next: page.next,
            since: page.since.max(created_at.filter(|_| page.since.is_some())),
            silent,
        })
    }
}
