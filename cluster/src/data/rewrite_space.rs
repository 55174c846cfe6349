//! Asks the replicas for disk space before a compaction or a scrub is proposed. The check is advisory: a replica that
//! lacks the space later fences the database until it has it.

use std::time::{Duration, Instant};

use orama_proto::sql::DatabaseId;
use orama_proto::{GroupId, NodeId};
use orama_sql::disk;

use super::wire::{self, Request, Response};
use super::{DataError, DataGroups};

/// A replica must have this multiple of the database's data free. A scrub writes two copies, and the rest is a margin
/// for what is written until the entry is applied.
pub(super) const COPIES: u64 = 3;
pub(super) const PAGE_BYTES: u64 = 4096;
/// How long a replica waits for other rewrites and copies to release their space.
const RESERVE_TIMEOUT: Duration = Duration::from_secs(3);
const CALL_TIMEOUT: Duration = Duration::from_secs(5);

impl DataGroups {
    /// Fails with `Full` if a replica reports that it lacks the space to rewrite a database. Replicas that cannot be
    /// reached do not object.
    pub(super) async fn check_rewrite_space(
        &self,
        group: GroupId,
        id: &DatabaseId,
    ) -> Result<(), DataError> {
        let peers = self.peers_with_replica(group).into_iter();
        let objections = peers.map(|node| self.peer_lacks_space(node, group, id));
        let (here, objections) = tokio::join!(
            self.check_rewrite_space_here(group, id),
            futures::future::join_all(objections)
        );
        if objections.contains(&true) {
            return Err(DataError::Full(group));
        }
        here
    }

    async fn peer_lacks_space(&self, node: NodeId, group: GroupId, id: &DatabaseId) -> bool {
        let database = id.clone();
        let Ok(body) = wire::encode(&Request::RewriteSpace { group, database }) else {
            return false;
        };
        let response = self.call_node(node, body, Instant::now() + CALL_TIMEOUT);
        matches!(response.await, Ok(Response::Full))
    }

    /// Fails with `Full` if this node has a replica, and lacks the space to rewrite the database.
    pub(super) async fn check_rewrite_space_here(
        &self,
        group: GroupId,
        id: &DatabaseId,
    ) -> Result<(), DataError> {
        let replica = self.replica(group);
        let Some(databases) = replica.and_then(|replica| replica.machine.databases()) else {
            return Ok(());
        };
        let dir = self.0.options.dir.clone();
        let database = id.clone();
        let lacks_space = tokio::task::spawn_blocking(move || {
            let (pages, free) = databases.pages(&database).unwrap_or_default();
            let bytes = COPIES * pages.saturating_sub(free) * PAGE_BYTES;
            disk::reserve_within(&dir, bytes, disk::BULK_RESERVED_BYTES, RESERVE_TIMEOUT).is_err()
        });
        if lacks_space.await.unwrap_or(false) {
            return Err(DataError::Full(group));
        }
        Ok(())
    }
}
