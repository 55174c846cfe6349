//! Service bindings: `fetch` and RPC from one function to another of its namespace. See `OVERVIEW.md`.

mod call;
mod callee;
mod error;
pub(crate) mod host;
mod message;
mod metrics;
mod reply;

use std::sync::Arc;

use prometheus::Registry;

use crate::assets::AssetCache;
use crate::invoke::nested::SpareSlots;
use crate::invoke::router::Router;
use metrics::Metrics;

/// The service behind the host functions of service bindings.
pub struct ServiceCalls {
    router: Router,
    assets: Arc<AssetCache>,
    spare_slots: Arc<SpareSlots>,
    metrics: Metrics,
}

impl ServiceCalls {
    /// `node_slots` and `namespace_slots` are the node's concurrency limits.
    pub(crate) fn new(
        router: Router,
        assets: Arc<AssetCache>,
        node_slots: usize,
        namespace_slots: usize,
        registry: &Registry,
    ) -> Result<Self, prometheus::Error> {
        let metrics = Metrics::register(registry)?;
        let used = metrics.spare_slots.clone();
        Ok(Self {
            router,
            assets,
            spare_slots: Arc::new(SpareSlots::new(
                node_slots,
                namespace_slots,
                used,
                registry,
            )?),
            metrics,
        })
    }
}
