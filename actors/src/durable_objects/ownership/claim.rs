//! Claims a shard when it is needed.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use orama_proto::durable_objects::Shard;
use orama_proto::sql::DatabaseId;
use tokio::sync::oneshot;

use super::namespace::NamespaceShards;
use super::policy::{ClaimReason, Decision, GONE_AFTER};
use super::route::WAIT_INTERVAL;
use super::{NotOwner, Ownership, ShardLease, random_token};
use crate::durable_objects::store::Claim;

/// The most writes for one claim. More conflicts than this mean that another node is taking the shard.
const ATTEMPTS_MAX: u32 = 3;

impl Ownership {
    /// A lease of a shard that this node owns already, or claims now.
    pub(crate) async fn acquire(
        &self,
        database: &DatabaseId,
        shard: Shard,
    ) -> Result<ShardLease, NotOwner> {
        let namespace = self.namespace(database).map_err(|_| NotOwner)?;
        // A call that starts on a former owner fails, whereas a rejected call is sent again.
        if !namespace.keep_fresh().await {
            return Err(NotOwner);
        }
        let lease = match namespace.lease(shard) {
            Some(lease) => lease,
            None => {
                let claimed = self.join_claim(&namespace, shard).await;
                claimed.unwrap_or(Err(NotOwner))?
            }
        };
        if lease.is_stopping() {
            return Err(NotOwner);
        }
        Ok(lease)
    }

    /// Waits for the shard's claim, and starts it if none is in flight.
    fn join_claim(
        &self,
        namespace: &Arc<NamespaceShards>,
        shard: Shard,
    ) -> oneshot::Receiver<Result<ShardLease, NotOwner>> {
        let (sender, receiver) = oneshot::channel();
        let mut claiming = namespace.claiming.lock();
        if let Some(waiters) = claiming.get_mut(&shard) {
            waiters.push(sender);
            return receiver;
        }
        claiming.insert(shard, vec![sender]);
        drop(claiming);
        let ownership = self.clone();
        let namespace = Arc::clone(namespace);
        self.0.services.runtime.spawn(async move {
            let result = ownership.claim(&namespace, shard).await;
            let waiters = namespace.claiming.lock().remove(&shard);
            for waiter in waiters.unwrap_or_default() {
                let _ = waiter.send(result.clone());
            }
        });
        receiver
    }

    async fn claim(
        &self,
        namespace: &Arc<NamespaceShards>,
        shard: Shard,
    ) -> Result<ShardLease, NotOwner> {
        let deadline = Instant::now() + GONE_AFTER + Duration::from_secs(1);
        let mut attempts = 0;
        let mut is_row_current = false;
        loop {
            if let Some(lease) = namespace.lease(shard) {
                return Ok(lease);
            }
            if namespace.holdings.lock().is_offered(shard, Instant::now()) {
                return Err(NotOwner);
            }
            let row = namespace.row(shard);
            let seen = row.as_ref().map(|claim| claim.token);
            let owner = row.as_ref().map(|claim| claim.node);
            let decision = self.view(&namespace.database).decide(owner);
            match decision {
                Decision::Claim(reason) if attempts < ATTEMPTS_MAX => {
                    attempts += 1;
                    if let Some(lease) = self.write_claim(namespace, shard, seen, reason).await {
                        return Ok(lease);
                    }
                }
                Decision::Release => {
                    if let Some(token) = seen {
                        namespace.holdings.lock().queue_release(shard, token);
                        namespace.release_given_up();
                    }
                    return Err(NotOwner);
                }
                Decision::Wait if Instant::now() < deadline => {
                    tokio::time::sleep(WAIT_INTERVAL).await;
                }
                // The owner may have released the shard since the row was read.
                Decision::Decline if !is_row_current => {}
                Decision::Claim(_) | Decision::Wait | Decision::Decline => return Err(NotOwner),
            }
            if !namespace.refresh().await {
                return Err(NotOwner);
            }
            is_row_current = true;
        }
    }

    /// Replaces the token `seen` with a new one. If the outcome is unknown, the new token is never used: the row is read
    /// back, and if it names this node, it is claimed again like any abandoned row.
    async fn write_claim(
        &self,
        namespace: &Arc<NamespaceShards>,
        shard: Shard,
        seen: Option<i64>,
        reason: ClaimReason,
    ) -> Option<ShardLease> {
        let services = &self.0.services;
        let database = &namespace.database;
        let token = random_token();
        let claim = Claim {
            node: self.0.cluster.node_id(),
            boot: self.0.boot,
            token,
        };
        let index = match services.store.claim(database, shard, seen, claim).await {
            Ok(index) => index,
            Err(error) => {
                tracing::debug!(%database, %shard, %error, "a shard of Durable Objects was not claimed");
                return None;
            }
        };
        namespace.high_water.fetch_max(index, Ordering::AcqRel);
        services.metrics.count_claim(reason);
        let held = namespace
            .holdings
            .lock()
            .insert(shard, token, Instant::now())?;
        Some(ShardLease {
            namespace: Arc::clone(namespace),
            held,
        })
    }
}
