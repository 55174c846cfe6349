//! Metrics of usage and of the platform's database.

use prometheus::{IntCounter, IntGauge, IntGaugeVec, Opts, Registry};

pub(super) struct Metrics {
    pub(super) backlog: IntGauge,
    pub(super) dropped: IntCounter,
    pub(super) rows: IntGauge,
    pub(super) database_bytes: IntGauge,
    pub(super) storage: IntGaugeVec,
}

impl Metrics {
    pub(super) fn register(registry: &Registry) -> Result<Self, prometheus::Error> {
        let storage = Opts::new(
            "orama_namespace_storage_bytes",
            "Storage of the 100 largest namespaces, without replicas. One node of the cluster reports it.",
        );
        let metrics = Self {
            backlog: IntGauge::new(
                "orama_usage_backlog_rows",
                "Hourly usage rows that this node has counted and not yet written.",
            )?,
            dropped: IntCounter::new(
                "orama_usage_dropped_rows_total",
                "Hourly usage rows that were lost because the backlog or the usage tables were full.",
            )?,
            rows: IntGauge::new(
                "orama_usage_rows",
                "Rows in the usage tables, counted hourly. One node of the cluster reports it, the others 0.",
            )?,
            database_bytes: IntGauge::new(
                "orama_platform_database_bytes",
                "Size of the database with usage and the audit log. One node of the cluster reports it, the others 0.",
            )?,
            storage: IntGaugeVec::new(storage, &["namespace", "kind"])?,
        };
        registry.register(Box::new(metrics.backlog.clone()))?;
        registry.register(Box::new(metrics.dropped.clone()))?;
        registry.register(Box::new(metrics.rows.clone()))?;
        registry.register(Box::new(metrics.database_bytes.clone()))?;
        registry.register(Box::new(metrics.storage.clone()))?;
        Ok(metrics)
    }
}
