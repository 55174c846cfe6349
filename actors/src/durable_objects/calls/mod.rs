//! Calls to Durable Objects: the caller's side, the way to the owner, and calls between nodes.
//!
//! A call runs at most once. It is sent again only if it certainly did not start. When that is not known, the caller
//! gets an error that says so.

mod bridge;
mod error;
pub(crate) mod host;
mod incoming;
mod metrics;
mod order;
mod outgoing;
mod remote;
mod retry;
mod upload;
mod wire;

use std::sync::Arc;

use orama_cluster::Cluster;
use orama_proto::NodeId;
use orama_proto::durable_objects::{ObjectId, ObjectKey};
use orama_proto::sql::DatabaseId;
use prometheus::Registry;

use super::classes::Classes;
use super::instances::{Instances, Maintenance, Rejected};
use super::ownership::{Ownership, RouteError};
use crate::invoke::BodyMemory;
use crate::invoke::nested::CallFailure;
use metrics::Metrics;
use remote::Remote;
use retry::{Miss, Retries};

/// The service behind the callers' host functions.
pub(crate) struct Calls {
    node: NodeId,
    classes: Classes,
    ownership: Ownership,
    instances: Instances,
    remote: Option<Remote>,
    metrics: Metrics,
}

impl Calls {
    /// Serves the calls of other nodes from now on. Their large messages count as `bodies`.
    pub(super) fn start(
        cluster: &Cluster,
        classes: Classes,
        ownership: Ownership,
        instances: Instances,
        bodies: Arc<BodyMemory>,
        registry: &Registry,
    ) -> Result<Self, prometheus::Error> {
        Ok(Self {
            node: cluster.node_id(),
            classes,
            ownership,
            remote: Remote::start(cluster, instances.clone(), bodies, registry)?,
            instances,
            metrics: Metrics::register(registry)?,
        })
    }

    /// Waits a limited time until other nodes have the last replies and Close frames of a node that stops.
    pub(super) async fn flush(&self) {
        if let Some(remote) = &self.remote {
            remote.flush().await;
        }
    }

    /// Has an object's owner change it. Returns whether it had any storage.
    pub(super) async fn maintain(
        &self,
        database: &DatabaseId,
        key: ObjectKey,
        change: &Maintenance,
    ) -> Result<bool, CallFailure> {
        let mut retries = Retries::new();
        loop {
            retries.check_deadline()?;
            match self
                .try_maintain(database, key, change.clone(), retries.declined_by)
                .await
            {
                Ok(had_storage) => return Ok(had_storage),
                Err(miss) => retries.pause_after(miss).await?,
            }
        }
    }

    async fn try_maintain(
        &self,
        database: &DatabaseId,
        key: ObjectKey,
        change: Maintenance,
        declined_by: Option<NodeId>,
    ) -> Result<bool, Miss> {
        let node = self.route(database, key.id, declined_by).await?;
        let result = match self.remote_for(node) {
            Some(remote) => remote.maintain(node, database, key, change).await,
            None => self.instances.maintain(database, key, change).await,
        };
        match result {
            Ok(had_storage) => Ok(had_storage),
            // Its objects went with the class.
            Err(Rejected::UnknownClass) => Ok(false),
            Err(Rejected::NotOwner) => Err(Miss::Declined(node)),
            Err(Rejected::Failed(failure)) => Err(Miss::Failed(failure)),
        }
    }

    async fn route(
        &self,
        database: &DatabaseId,
        id: ObjectId,
        declined_by: Option<NodeId>,
    ) -> Result<NodeId, Miss> {
        let route = self.ownership.route(database, id.shard(), declined_by);
        route.await.map_err(|error| match error {
            RouteError::Unavailable => Miss::Later,
            RouteError::Restoring => CallFailure::retryable(error.to_string()).into(),
            RouteError::Deleted => CallFailure::permanent(error.to_string()).into(),
        })
    }

    /// `None` for this node.
    fn remote_for(&self, node: NodeId) -> Option<&Remote> {
        self.remote.as_ref().filter(|_| node != self.node)
    }
}

fn unknown_outcome() -> CallFailure {
    CallFailure::retryable(
        "The connection to the Durable Object was lost. The outcome of the call is unknown: it may have run.",
    )
}
