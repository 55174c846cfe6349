//! Finds the node to which a call is sent.

use std::time::{Duration, Instant};

use orama_proto::NodeId;
use orama_proto::durable_objects::Shard;
use orama_proto::sql::DatabaseId;

use super::policy::{Destination, GONE_AFTER};
use super::{Ownership, RouteError};

/// How often the links are checked while an owner does not respond.
pub(super) const WAIT_INTERVAL: Duration = Duration::from_millis(100);

impl Ownership {
    /// The owner of a shard, or the node that should claim it. `failed` has just responded that it is not the owner, or
    /// could not be reached. The same node may be returned again, as during a handover, so callers pause between
    /// attempts. While the owner does not respond, this waits until it returns or may be replaced.
    pub(crate) async fn route(
        &self,
        database: &DatabaseId,
        shard: Shard,
        failed: Option<NodeId>,
    ) -> Result<NodeId, RouteError> {
        let cluster = &self.0.cluster;
        if cluster.mesh().is_none() {
            return self.check_open(database).map(|()| cluster.node_id());
        }
        let namespace = self.namespace(database)?;
        let is_current = match failed {
            Some(node) => {
                namespace
                    .declines
                    .lock()
                    .insert((shard, node), Instant::now());
                namespace.refresh().await
            }
            None => namespace.keep_fresh().await,
        };
        if !is_current {
            return Err(RouteError::Unavailable);
        }
        let deadline = Instant::now() + GONE_AFTER + Duration::from_secs(1);
        loop {
            if namespace.lease(shard).is_some() {
                return Ok(cluster.node_id());
            }
            let owner = namespace.row(shard).map(|claim| claim.node);
            let declined_ago = |node| {
                let declines = namespace.declines.lock();
                declines.get(&(shard, node)).map(Instant::elapsed)
            };
            let destination = self.view(database).destination(shard, owner, declined_ago);
            match destination {
                Destination::Node(node) => return Ok(node),
                Destination::Wait if Instant::now() < deadline => {}
                Destination::Wait | Destination::Nowhere => return Err(RouteError::Unavailable),
            }
            tokio::time::sleep(WAIT_INTERVAL).await;
        }
    }
}
