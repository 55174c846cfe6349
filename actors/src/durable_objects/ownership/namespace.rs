//! What this node knows about the shards of one namespace.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use orama_proto::NodeId;
use orama_proto::durable_objects::Shard;
use orama_proto::sql::DatabaseId;
use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::confirm::Reads;
use super::holdings::Holdings;
use super::{NotOwner, Services, ShardLease};
use crate::durable_objects::store::{Claim, ShardTable, Usage};

const RELEASE_RETRY_DELAY: Duration = Duration::from_millis(500);

type ClaimWaiter = oneshot::Sender<Result<ShardLease, NotOwner>>;

/// By how much the uncommitted writes on this node may grow a namespace's objects.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Uncommitted {
    pub(crate) open: u64,
    /// The sealed turns, and the commits in flight.
    pub(crate) sealed: u64,
}

pub(super) struct NamespaceShards {
    pub(super) database: DatabaseId,
    pub(super) services: Arc<Services>,
    pub(super) high_water: AtomicU64,
    pub(super) usage: Mutex<Usage>,
    pub(super) uncommitted: Arc<Mutex<Uncommitted>>,
    /// The shard table as it was last read. It may be out of date, so it only guides calls and claims.
    pub(super) table: Mutex<Option<Arc<ShardTable>>>,
    pub(super) reads: Mutex<Reads>,
    pub(super) holdings: Mutex<Holdings>,
    /// The callers that wait for each claim in flight.
    pub(super) claiming: Mutex<BTreeMap<Shard, Vec<ClaimWaiter>>>,
    /// When a node recently did not take a call for a shard.
    pub(super) declines: Mutex<BTreeMap<(Shard, NodeId), Instant>>,
    pub(super) used_at: Mutex<Instant>,
    /// How long this node has seen its replica unusable, not counting time for which the process was suspended.
    pub(super) unusable_for: Mutex<Duration>,
    is_releasing: AtomicBool,
}

impl NamespaceShards {
    pub(super) fn new(database: DatabaseId, services: Arc<Services>) -> Self {
        Self {
            database,
            services,
            high_water: AtomicU64::new(0),
            usage: Mutex::default(),
            uncommitted: Arc::default(),
            table: Mutex::default(),
            reads: Mutex::default(),
            holdings: Mutex::default(),
            claiming: Mutex::default(),
            declines: Mutex::default(),
            used_at: Mutex::new(Instant::now()),
            unusable_for: Mutex::default(),
            is_releasing: AtomicBool::new(false),
        }
    }

    pub(super) fn row(&self, shard: Shard) -> Option<Claim> {
        let table = self.table.lock();
        *table.as_ref()?.claims.get(usize::from(shard.0))?
    }

    pub(super) fn report_storage(&self, owns_shards: bool) {
        let gauges = &self.services.metrics.storage;
        let labels = [self.database.namespace.as_str()];
        if !owns_shards {
            // It fails if there is no such series.
            let _ = gauges.remove_label_values(&labels);
            return;
        }
        let usage = *self.usage.lock();
        let room = self
            .services
            .store
            .room(&self.database, Usage { bytes: 0, ..usage });
        let ratio = if room == 0 {
            1.0
        } else {
            usage.bytes as f64 / room as f64
        };
        gauges.with_label_values(&labels).set(ratio);
    }

    /// A lease of a shard that is held, even if it is being handed over.
    pub(super) fn lease(self: &Arc<Self>, shard: Shard) -> Option<ShardLease> {
        let held = Arc::clone(self.holdings.lock().get(shard)?);
        Some(ShardLease {
            namespace: Arc::clone(self),
            held,
        })
    }

    /// Starts to release the rows of the shards that were given up, so that other replicas may claim them.
    pub(super) fn release_given_up(self: &Arc<Self>) {
        let tokens = self.holdings.lock().unreleased();
        if tokens.is_empty() || self.is_releasing.swap(true, Ordering::AcqRel) {
            return;
        }
        let namespace = Arc::clone(self);
        self.services.runtime.spawn(async move {
            let database = &namespace.database;
            match namespace.services.store.release(database, &tokens).await {
                Ok(()) => {
                    namespace.holdings.lock().released(&tokens, Instant::now());
                    namespace.reads.lock().expire();
                }
                Err(error) => {
                    tracing::debug!(%database, %error, "shards of Durable Objects were not released");
                    tokio::time::sleep(RELEASE_RETRY_DELAY).await;
                }
            }
            namespace.is_releasing.store(false, Ordering::Release);
        });
    }
}
