//! Metrics of files.

use prometheus::{IntCounter, IntGauge, Registry};

pub(super) struct Metrics {
    pub(super) uploaded: IntCounter,
    pub(super) copied: IntCounter,
    pub(super) moved: IntCounter,
    pub(super) rebalancing: IntGauge,
    pub(super) missing: IntGauge,
    pub(super) bytes: IntGauge,
}

impl Metrics {
    pub(super) fn register(registry: &Registry) -> Result<Self, prometheus::Error> {
        let metrics = Self {
            uploaded: IntCounter::new(
                "orama_files_uploaded_bytes_total",
                "Bytes of files uploaded through this node.",
            )?,
            copied: IntCounter::new(
                "orama_files_copied_total",
                "File replicas created to repair under-replicated files.",
            )?,
            moved: IntCounter::new(
                "orama_files_moved_total",
                "Files moved to other members after members or zones changed.",
            )?,
            rebalancing: IntGauge::new(
                "orama_files_rebalancing",
                "Namespaces whose files this node is checking and moving after members or zones changed.",
            )?,
            missing: IntGauge::new(
                "orama_files_copies_missing",
                "Missing file replicas, in the namespaces whose data group this node leads.",
            )?,
            bytes: IntGauge::new(
                "orama_files_bytes",
                "Bytes of stored files, without replicas, in the namespaces whose data group this node leads.",
            )?,
        };
        registry.register(Box::new(metrics.uploaded.clone()))?;
        registry.register(Box::new(metrics.copied.clone()))?;
        registry.register(Box::new(metrics.missing.clone()))?;
        registry.register(Box::new(metrics.bytes.clone()))?;
        registry.register(Box::new(metrics.moved.clone()))?;
        registry.register(Box::new(metrics.rebalancing.clone()))?;
        Ok(metrics)
    }
}
