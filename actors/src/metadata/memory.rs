//! Gives the metadata its part of the node's memory budget.

use std::sync::Arc;
use std::time::Duration;

use orama_cluster::{MetaStore, SizeLimits};
use orama_proto::limits::MIB;
use orama_proto::metrics::Metric;
use prometheus::{IntGauge, Registry};

use crate::budget::MemoryBudget;

/// The metadata is in memory decoded, in the store's cache, and in a snapshot while that is written or installed.
const COPIES: usize = 3;
/// All metadata may have the budget divided by this.
const BUDGET_DIVISOR: usize = 8;
const CHECK_INTERVAL: Duration = Duration::from_secs(2);

#[derive(Clone)]
pub(crate) struct MetadataMemory {
    meta: MetaStore,
    budget: Arc<MemoryBudget>,
    bytes: IntGauge,
}

impl MetadataMemory {
    /// Limits the changes that this node proposes.
    pub(crate) fn new(
        meta: &MetaStore,
        budget: &Arc<MemoryBudget>,
        namespace_bytes: u64,
        registry: &Registry,
    ) -> Result<Self, prometheus::Error> {
        let total_bytes = budget.total() / BUDGET_DIVISOR;
        meta.limit_size(SizeLimits {
            namespace_bytes: usize::try_from(namespace_bytes).unwrap_or(usize::MAX),
            total_bytes,
        });
        let help = "Size limit of the function versions, secrets and triggers of all namespaces, by this node's memory.";
        IntGauge::register(registry, "orama_metadata_limit_bytes", help, ())?
            .set(gauge(total_bytes));
        let help =
            "Size of the function versions, secrets, settings and triggers of all namespaces.";
        Ok(Self {
            meta: meta.clone(),
            budget: Arc::clone(budget),
            bytes: IntGauge::register(registry, "orama_metadata_bytes", help, ())?,
        })
    }

    pub(crate) fn restore_max_bytes(&self) -> usize {
        self.budget.total() / 2
    }

    pub(crate) async fn run(self) {
        let mut changes = self.meta.changes();
        loop {
            let bytes = self.meta.bytes();
            self.bytes.set(gauge(bytes));
            // The first MiB is within the memory of the node itself.
            self.budget
                .set_metadata_bytes((COPIES * bytes).saturating_sub(MIB));
            tokio::time::sleep(CHECK_INTERVAL).await;
            if changes.changed().await.is_err() {
                return;
            }
        }
    }
}

fn gauge(bytes: usize) -> i64 {
    i64::try_from(bytes).unwrap_or(i64::MAX)
}
