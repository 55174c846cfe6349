//! Metrics of files.

use prometheus::{IntCounter, IntGauge};

orama_proto::metrics! {
    pub(super) struct Metrics {
        /// Bytes of files uploaded through this node.
        pub(super) uploaded: IntCounter("orama_files_uploaded_bytes_total"),
        /// Bytes that functions' unfinished streaming uploads have written on this node.
        pub(super) unfinished: IntGauge("orama_files_unfinished_bytes"),
        /// File replicas created to repair under-replicated files.
        pub(super) copied: IntCounter("orama_files_copied_total"),
        /// Files moved to other members after members or zones changed.
        pub(super) moved: IntCounter("orama_files_moved_total"),
        /// Namespaces whose files this node is checking and moving after members or zones changed.
        pub(super) rebalancing: IntGauge("orama_files_rebalancing"),
        /// Missing file replicas, in the namespaces whose data group this node leads.
        pub(super) missing: IntGauge("orama_files_copies_missing"),
        /// Stored files of which no member has an intact copy, as far as this node has found.
        pub(super) lost: IntGauge("orama_files_lost"),
        /// Bytes of stored files, without replicas, in the namespaces whose data group this node leads.
        pub(super) bytes: IntGauge("orama_files_bytes"),
        /// KV values, R2 objects and parts of multipart uploads written through this node.
        pub(super) objects_written: IntCounter("orama_objects_written_total"),
        /// Expired KV values and entries of abandoned multipart uploads that this node deleted.
        pub(super) objects_expired: IntCounter("orama_objects_expired_total"),
        /// Writes to KV and R2 rejected because too much replaced content was waiting to be deleted.
        pub(super) objects_throttled: IntCounter("orama_objects_throttled_total"),
        /// Namespaces for which this node keeps a read session, for KV reads with `cacheTtl`.
        pub(super) kv_read_sessions: IntGauge("orama_objects_read_sessions"),
    }
}
