//! Gives up the shards that this node should no longer own, and forgets idle namespaces.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use orama_proto::durable_objects::Shard;
use orama_proto::sql::DatabaseId;

use super::Ownership;
use super::holdings::{HandoverReason, STOP_TIMEOUT};
use super::liveness::GAP_MAX;
use super::namespace::NamespaceShards;
use super::policy::{DECLINE_TTL, Decision};
use crate::invoke::router::Router;

const REVIEW_INTERVAL: Duration = Duration::from_millis(200);
/// How often a stopping node checks whether its handovers are complete.
const SETTLE_CHECK_INTERVAL: Duration = Duration::from_millis(10);
/// How long a stopping node tries to release its rows. Without a quorum it cannot.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(1);
/// Shards are lost when their replica is unusable for this many Raft heartbeats. An election takes about half as long.
const UNUSABLE_HEARTBEATS_MAX: u32 = 25;
/// A namespace without live objects or calls is forgotten after this long.
const IDLE_TIMEOUT: Duration = Duration::from_secs(600);
/// With more cached namespaces than this, idle ones are forgotten after [`CROWDED_IDLE_TIMEOUT`].
const CROWDED_NAMESPACES: usize = 1024;
const CROWDED_IDLE_TIMEOUT: Duration = Duration::from_secs(5);

impl Ownership {
    /// Gives this node's shards to other replicas, if there are any, and waits until their objects have stopped.
    pub(crate) async fn hand_over(&self) {
        self.0.is_stopping.store(true, Ordering::SeqCst);
        self.settle().await;
    }

    /// Gives up all shards, claims no more, and waits until their objects have stopped.
    pub(crate) async fn stop(&self) {
        self.0.is_stopped.store(true, Ordering::SeqCst);
        self.settle().await;
    }

    /// Releases the rows that name this node for shards that it neither holds nor would claim, such as those of its
    /// earlier process. No other replica takes them while this node responds.
    pub(crate) async fn release_stale_rows(&self, database: &DatabaseId) {
        let Ok(namespace) = self.namespace(database) else {
            return;
        };
        if !namespace.refresh().await {
            return;
        }
        let view = self.view(database);
        for shard in Shard::all() {
            // A claim stays in `claiming` until it is held, so the checks come in this order.
            if let Some(row) = namespace.row(shard)
                && view.decide(Some(row.node)) == Decision::Release
                && !namespace.claiming.lock().contains_key(&shard)
                && namespace.lease(shard).is_none()
            {
                namespace.holdings.lock().queue_release(shard, row.token);
            }
        }
        namespace.release_given_up();
    }

    pub(super) fn is_stopping(&self) -> bool {
        self.0.is_stopping.load(Ordering::SeqCst)
    }

    pub(super) fn is_stopped(&self) -> bool {
        self.0.is_stopped.load(Ordering::SeqCst)
    }

    async fn settle(&self) {
        let deadline = Instant::now() + STOP_TIMEOUT + RELEASE_TIMEOUT;
        let mut release_deadline = Instant::now() + RELEASE_TIMEOUT;
        loop {
            // Claims are checked before the review, so that the review sees each claim that is no longer in flight.
            let namespaces = self.cached_namespaces();
            let mut is_pending = namespaces.iter().any(|it| !it.claiming.lock().is_empty());
            self.review_all();
            let now = Instant::now();
            for namespace in namespaces {
                let holdings = namespace.holdings.lock();
                let has_stopping_shards = holdings.has_stopping_shards();
                if has_stopping_shards {
                    release_deadline = now + RELEASE_TIMEOUT;
                }
                is_pending |= has_stopping_shards || !holdings.unreleased().is_empty();
            }
            if !is_pending || now >= deadline.min(release_deadline) {
                return;
            }
            tokio::time::sleep(SETTLE_CHECK_INTERVAL).await;
        }
    }

    pub(super) async fn supervise(self, router: Router) {
        loop {
            let slept_at = Instant::now();
            tokio::time::sleep(REVIEW_INTERVAL).await;
            let was_suspended = slept_at.elapsed() > GAP_MAX;
            self.observe_members(&router);
            for namespace in self.cached_namespaces() {
                self.check_replica(&namespace, was_suspended);
                namespace.confirm_watched(REVIEW_INTERVAL);
            }
            self.review_all();
        }
    }

    fn cached_namespaces(&self) -> Vec<Arc<NamespaceShards>> {
        self.0.namespaces.lock().values().cloned().collect()
    }

    /// Loses a namespace's shards if its replica stays unusable, so that their callers stop waiting.
    fn check_replica(&self, namespace: &Arc<NamespaceShards>, was_suspended: bool) {
        if namespace.holdings.lock().count() == 0 {
            *namespace.unusable_for.lock() = Duration::ZERO;
            return;
        }
        let data = self.0.cluster.data();
        let is_usable = data.has_usable_replica(&namespace.database);
        let mut unusable_for = namespace.unusable_for.lock();
        // Objects that only run timers would not notice that another node has taken over.
        if was_suspended || (is_usable && !unusable_for.is_zero()) {
            drop(namespace.request_read());
        }
        if is_usable {
            *unusable_for = Duration::ZERO;
            return;
        }
        *unusable_for += REVIEW_INTERVAL;
        if *unusable_for >= data.heartbeat() * UNUSABLE_HEARTBEATS_MAX {
            namespace.holdings.lock().lose_all();
        }
    }

    fn review_all(&self) {
        let namespaces = self.cached_namespaces();
        let idle_timeout = if namespaces.len() > CROWDED_NAMESPACES {
            CROWDED_IDLE_TIMEOUT
        } else {
            IDLE_TIMEOUT
        };
        let mut owned = 0;
        for namespace in namespaces {
            let shards = if self.check_open(&namespace.database).is_ok() {
                self.review(&namespace, idle_timeout)
            } else {
                namespace.holdings.lock().close();
                0
            };
            namespace.report_storage(shards > 0);
            owned += shards;
        }
        let mut cached = self.0.namespaces.lock();
        cached.retain(|_, namespace| {
            let holdings = namespace.holdings.lock();
            // A lease, a claim, a read and a release each hold a reference.
            let is_unused = Arc::strong_count(namespace) == 1
                && holdings.count() == 0
                && namespace.used_at.lock().elapsed() >= idle_timeout;
            !is_unused && !holdings.is_closed()
        });
        let metrics = &self.0.services.metrics;
        metrics.owned.set(owned as i64);
        metrics.cached.set(cached.len() as i64);
    }

    /// Starts and completes the handovers of a namespace. Returns how many shards are still held.
    fn review(&self, namespace: &Arc<NamespaceShards>, idle_timeout: Duration) -> usize {
        let database = &namespace.database;
        let now = Instant::now();
        let is_recent = |at: &Instant| now < *at + DECLINE_TTL;
        namespace.declines.lock().retain(|_, at| is_recent(at));
        let mut count = namespace.holdings.lock().count();
        if count > 0 {
            let view = self.view(database);
            let mut holdings = namespace.holdings.lock();
            if holdings.has_leases() {
                *namespace.used_at.lock() = now;
            }
            let is_idle = now >= *namespace.used_at.lock() + idle_timeout;
            holdings.start_handovers(now, |shard, age| {
                if self.is_stopped() {
                    Some(HandoverReason::Drain)
                } else if is_idle {
                    Some(HandoverReason::Idle)
                } else {
                    view.handover(shard, age)
                }
            });
            let ended = holdings.collect_ended(now);
            count = holdings.count();
            drop(holdings);
            self.0.services.metrics.count_ended(&ended);
            if ended.lost > 0 {
                tracing::warn!(%database, shards = ended.lost, "this node lost shards of Durable Objects; their objects are reset");
            }
        }
        namespace.release_given_up();
        count
    }
}
