//! The status of the node, and its end.

use std::collections::HashMap;
use std::time::Duration;

use orama_cluster::ProposeError;
use orama_proto::api::ActorInfo;
use orama_proto::invocation::first_id_at;
use orama_proto::journal::{FunctionCalls, JournalQuery, JournalRange, Used};
use orama_proto::limits::LOGS_MAX;
use orama_proto::topology::Release;
use orama_proto::{ApiError, FunctionName, Namespace, Timestamp};

use super::events::SETTLE_TIMEOUT;
use super::{Inner, Logs, Platform};
use crate::budget::MemoryBudget;
use crate::errors;

/// How long a drain waits for the journal.
const LAST_FLUSH_TIMEOUT: Duration = Duration::from_secs(10);

impl Platform {
    /// Whether the connection of the response at hand is to be closed, because this node stays much busier than
    /// a peer. It is true for a bounded number of calls a second.
    pub fn sheds_connection(&self) -> bool {
        self.inner.router.sheds_connection()
    }

    /// Deletes records of invocations on every member. Returns how many, and the names of members that did not
    /// answer and may still have them.
    ///
    /// # Errors
    /// An error for the client.
    pub async fn delete_logs(&self, range: JournalRange) -> Result<(u64, Vec<String>), ApiError> {
        let inner = &self.inner;
        let deleted = inner.gather.delete(&inner.cluster, range).await;
        deleted.map_err(|error| errors::journal(&error))
    }

    /// How the functions of a namespace were called in the last day, and the names of members that did not answer.
    ///
    /// # Errors
    /// An error for the client.
    pub async fn calls(
        &self,
        namespace: &Namespace,
    ) -> Result<(HashMap<FunctionName, FunctionCalls>, Vec<String>), ApiError> {
        let inner = &self.inner;
        let calls = inner.gather.calls(&inner.cluster, namespace).await;
        calls.map_err(|error| errors::journal(&error))
    }

    /// When a namespace last used its functions, secrets and files, and the names of members that did not answer.
    ///
    /// # Errors
    /// An error for the client.
    pub async fn uses(
        &self,
        namespace: &Namespace,
    ) -> Result<(HashMap<Used, Timestamp>, Vec<String>), ApiError> {
        let inner = &self.inner;
        let uses = inner.gather.uses(&inner.cluster, namespace).await;
        let (mut uses, silent) = uses.map_err(|error| errors::journal(&error))?;
        // An earlier namespace with the same name may have had secrets with these names.
        let born = inner.meta.namespace(namespace).map(|e| e.created_at);
        uses.retain(|_, at| Some(*at) >= born);
        Ok((uses, silent))
    }

    /// The memory that functions, compilers and bodies share.
    pub fn memory(&self) -> &MemoryBudget {
        self.inner.invoker.admission.memory()
    }
}

impl Inner {
    pub(super) async fn logs(&self, mut query: JournalQuery) -> Result<Logs, ApiError> {
        query.limit = query.limit.min(LOGS_MAX);
        if query.for_older().is_none() && !self.meta.topology().all_know(Release::LOGS) {
            return Err(errors::propose(ProposeError::TooEarly(Release::LOGS)));
        }
        // A new namespace must not show records of an earlier one with the same name, which a node that was
        // away may still have on disk.
        let born = self.meta.namespace(&query.namespace).map(|e| e.created_at);
        let first = born.map(|at| first_id_at(at.0 / 1_000));
        query.after = query.after.max(first);
        let gathered = self.gather.logs(&self.cluster, query).await;
        let (found, silent) = gathered.map_err(|error| errors::journal(&error))?;
        Ok(Logs {
            records: found.records,
            next: found.next,
            since: found.since.max(born.filter(|_| found.since.is_some())),
            silent,
        })
    }

    pub(super) fn actors(&self) -> Vec<ActorInfo> {
        let mut all = self.invoker.workers.info();
        all.push(self.router.info());
        all.push(self.journal.info());
        all.extend(self.vaults.info());
        all
    }

    pub(super) async fn step_down(&self) {
        self.router.leave();
        self.cluster.step_down().await;
    }

    pub(super) async fn drain(&self, limit: Duration) -> usize {
        self.invoker.admission.close();
        self.deploys.close();
        let left = self.invoker.admission.idle(limit).await;
        if left > 0 {
            tracing::warn!(
                left,
                "invocations were still running at the end of the drain"
            );
        }
        self.events.stop(SETTLE_TIMEOUT).await;
        self.router.stop();
        for task in self.upkeep.lock().drain(..) {
            task.abort();
        }
        if !self.journal.flush(LAST_FLUSH_TIMEOUT).await {
            tracing::error!("the journal could not be written out before the end");
        }
        let journal = self.journal.clone();
        let written = tokio::task::spawn_blocking(move || journal.write_uses()).await;
        if let Ok(Err(error)) = written {
            tracing::warn!(%error, "when functions, secrets and files were last used is not known of the last minute");
        }
        self.journal.stop();
        self.vaults.stop();
        // This comes last, because the node leads groups and answers its peers until here.
        self.cluster.shutdown().await;
        left
    }
}
