//! Metrics of usage and of the platform's database.

use prometheus::{IntCounter, IntGauge, IntGaugeVec};

orama_proto::metrics! {
    pub(super) struct Metrics {
        /// Hourly usage rows that this node has counted and not yet written.
        pub(super) backlog: IntGauge("orama_usage_backlog_rows"),
        /// Hourly usage rows that were lost because the backlog or the usage tables were full.
        pub(super) dropped: IntCounter("orama_usage_dropped_rows_total"),
        /// Rows in the usage tables, counted hourly. One node of the cluster reports it, the others 0.
        pub(super) rows: IntGauge("orama_usage_rows"),
        /// Size of the database with usage and the audit log. One node of the cluster reports it, the others 0.
        pub(super) database_bytes: IntGauge("orama_platform_database_bytes"),
        /// Storage of the 100 largest namespaces and of up to 100 more that are near a size limit, without replicas. One
        /// node of the cluster reports it.
        pub(super) storage: IntGaugeVec("orama_namespace_storage_bytes", &["namespace", "kind"]),
        /// The size limits in force for the same namespaces: their own, the default or the node's setting.
        pub(super) storage_limit: IntGaugeVec("orama_namespace_storage_limit_bytes", &["namespace", "kind"]),
    }
}
