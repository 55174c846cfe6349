//! Metrics of usage and of the platform's database.

use prometheus::{GaugeVec, IntCounter, IntGauge, IntGaugeVec};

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
        /// Storage of the 100 largest namespaces, without replicas. One node of the cluster reports it.
        pub(super) storage: IntGaugeVec("orama_namespace_storage_bytes", &["namespace", "kind"]),
        /// The share in use of the size limit in force, for the 100 fullest namespaces. Near the limit, it leaves out a
        /// database's free pages and write-ahead log. One node of the cluster reports it.
        pub(super) storage_ratio: GaugeVec("orama_namespace_storage_ratio", &["namespace", "kind"]),
    }
}
