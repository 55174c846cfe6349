//! Records what each namespace uses per hour in the platform's database, and reports it. This module's `OVERVIEW.md`
//! explains the design.

mod backlog;
mod flush;
mod metrics;
mod report;
mod retention;
mod storage;
mod tables;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use orama_cluster::Cluster;
use parking_lot::Mutex;
use prometheus::Registry;
use tokio::task::AbortHandle;

use crate::instrumentation::metering::Metering;
use crate::metadata::Metadata;
use crate::reports::platform_db::PlatformDb;
use crate::reports::storage_usage::StorageUsage;
use backlog::Backlog;
use flush::Writer;
use metrics::Metrics;
pub use report::{UsageQuery, UsageScope};

pub struct Usage {
    cluster: Cluster,
    meta: Metadata,
    db: PlatformDb,
    backlog: Mutex<Backlog>,
    /// Held during a flush, so that this node has one batch in flight.
    writer: tokio::sync::Mutex<Writer>,
    metrics: Metrics,
}

impl Usage {
    pub(crate) fn new(
        cluster: &Cluster,
        meta: &Metadata,
        db: &PlatformDb,
        metering: &Metering,
        registry: &Registry,
    ) -> Result<Arc<Self>, prometheus::Error> {
        let usage = Arc::new(Self {
            cluster: cluster.clone(),
            meta: meta.clone(),
            db: db.clone(),
            backlog: Mutex::new(Backlog::new(metering.cursor(), meta)),
            writer: tokio::sync::Mutex::new(Writer::new()),
            metrics: Metrics::register(registry)?,
        });
        usage.serve_flush_requests();
        Ok(usage)
    }

    /// Starts the background tasks.
    pub(crate) fn start(self: &Arc<Self>, storage_usage: StorageUsage) -> [AbortHandle; 3] {
        [
            tokio::spawn(Arc::clone(self).follow_namespaces()),
            tokio::spawn(Arc::clone(self).flush_periodically()),
            tokio::spawn(Arc::clone(self).sample_storage(storage_usage)),
        ]
        .map(|task| task.abort_handle())
    }
}
