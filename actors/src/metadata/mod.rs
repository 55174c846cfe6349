//! Reads and changes the cluster's metadata on behalf of clients, and converts errors for them.
//!
//! A change is visible on all reachable nodes before it is acknowledged. A read uses this node's copy, and contacts the
//! leader only if an entry is missing there.

pub(crate) mod memory;
mod namespace_flag;
mod provenance;
pub(crate) mod record_start;
mod visibility;

use std::ops::Deref;
use std::sync::Arc;
use std::time::{Duration, Instant};

use orama_cluster::{Cluster, MetaStore, NamespaceEntry, ProposeError};
use orama_proto::command::{MetaCommand, MetaResponse};
use orama_proto::topology::Release;
use orama_proto::{ApiError, Namespace, NodeId, RequestId, boxed_future};
use prometheus::Registry;

use crate::errors;
pub(crate) use namespace_flag::NamespaceFlag;
pub(crate) use provenance::{Provenance, Standing};
use visibility::Visibility;

/// How many older nodes an error names.
const NAMED_NODES_MAX: usize = 10;

/// How long a reader waits for the leader to confirm that the metadata is up to date.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(2);

/// Dereferences to the store, for reads of this node's copy. Cheap to clone.
#[derive(Clone)]
pub struct Metadata {
    store: MetaStore,
    visibility: Arc<Visibility>,
}

impl Deref for Metadata {
    type Target = MetaStore;

    fn deref(&self) -> &MetaStore {
        &self.store
    }
}

impl Metadata {
    pub(crate) fn new(cluster: &Cluster, registry: &Registry) -> Result<Self, prometheus::Error> {
        Ok(Self {
            store: cluster.meta().clone(),
            visibility: Visibility::serve(cluster, registry)?,
        })
    }

    /// Waits until every change that any node acknowledged before this call is visible here.
    ///
    /// # Errors
    /// `SERVICE_UNAVAILABLE` when no leader can be reached.
    pub async fn catch_up(&self) -> Result<(), ApiError> {
        let confirmed = self.store.confirm(Instant::now() + CONFIRM_TIMEOUT).await;
        confirmed.map_err(|error| errors::confirm(&error))
    }

    /// A namespace in this node's copy, or `NOT_FOUND`.
    pub(crate) fn existing_namespace(
        &self,
        namespace: &Namespace,
    ) -> Result<Arc<NamespaceEntry>, ApiError> {
        let entry = self.store.namespace(namespace);
        entry.ok_or_else(|| errors::not_found("namespace", namespace.as_str()))
    }

    /// Like [`Self::existing_namespace`], but catches up with the leader before it reports `NOT_FOUND`.
    pub(crate) async fn namespace_confirmed(
        &self,
        namespace: &Namespace,
    ) -> Result<Arc<NamespaceEntry>, ApiError> {
        if let Some(entry) = self.store.namespace(namespace) {
            return Ok(entry);
        }
        self.catch_up().await?;
        self.existing_namespace(namespace)
    }

    /// Fails if a bound name's namespace was deleted. This guards data that is kept by name, such as statistics.
    ///
    /// # Errors
    /// `NOT_FOUND`.
    pub fn check_not_deleted(&self, namespace: &Namespace) -> Result<(), ApiError> {
        if self.store.is_deleted(namespace) {
            return Err(errors::not_found("namespace", namespace.as_str()));
        }
        Ok(())
    }

    /// Fails with 503, and the names of the older nodes, until every member and worker runs `release` or a later one.
    pub(crate) fn require_everywhere(&self, release: Release) -> Result<(), ApiError> {
        let topology = self.store.topology();
        let older = Vec::from_iter(topology.all_nodes().filter(|node| node.release() < release));
        if older.is_empty() {
            return Ok(());
        }
        let named = older.iter().take(NAMED_NODES_MAX);
        let mut names =
            Vec::from_iter(named.map(|node| format!("{} ({})", node.name, node.version)));
        if older.len() > NAMED_NODES_MAX {
            names.push(format!("{} more", older.len() - NAMED_NODES_MAX));
        }
        let mut error = errors::propose(ProposeError::UpgradeRequired(release));
        error.message = format!("{}. Older nodes: {}", error.message, names.join(", "));
        Err(error)
    }

    /// Proposes a command, and waits briefly until the other nodes have applied it.
    pub(crate) async fn propose_everywhere(
        &self,
        request_id: &RequestId,
        command: MetaCommand,
    ) -> Result<MetaResponse, ProposeError> {
        let reply = self.store.propose(request_id, command).await?;
        self.settle().await;
        Ok(reply)
    }

    /// [`Self::propose_everywhere`] for a command whose response is not needed.
    pub(crate) async fn change(
        &self,
        request_id: &RequestId,
        command: MetaCommand,
    ) -> Result<(), ApiError> {
        let reply = self.propose_everywhere(request_id, command).await;
        reply.map(drop).map_err(errors::propose)
    }

    /// Waits briefly until the other nodes have applied everything that this one has.
    pub(crate) async fn settle(&self) {
        self.visibility.settle().await;
    }

    /// The names of the members and workers that do not confirm that they have applied everything that this node has.
    /// It includes the workers that were recently removed for silence, without waiting for them.
    #[boxed_future]
    pub async fn unconfirmed_nodes(&self) -> Vec<String> {
        let topology = self.store.topology();
        let index = self.store.applied_index();
        let deadline = Instant::now() + CONFIRM_TIMEOUT;
        let lagging = topology.all_nodes().map(|node| async move {
            let has_applied = self.applied_on(node.id, index, deadline).await;
            (!has_applied).then(|| node.name.clone())
        });
        let lagging = futures::future::join_all(lagging).await;
        let mut names = Vec::from_iter(lagging.into_iter().flatten());
        names.extend(self.store.silent_workers());
        names.sort();
        names.dedup();
        names
    }

    /// Whether a member has applied the metadata up to `index` by the deadline.
    pub(crate) async fn applied_on(&self, member: NodeId, index: u64, deadline: Instant) -> bool {
        self.visibility.applied_on(member, index, deadline).await
    }
}

/// The warning about nodes that may not know a new trigger on a topic.
pub fn unconfirmed_trigger_warning(nodes: &[String]) -> Option<String> {
    (!nodes.is_empty()).then(|| {
        format!(
            "the trigger is not confirmed by {}: messages that are published on a node that is cut off skip it until \
             the node reconnects",
            nodes.join(", ")
        )
    })
}
